//! The stash: the changes that IndexedDB had not stored when their page was hidden, their document closed or a later release upgraded it. They are kept in
//! `localStorage` until a tab replays them.
//!
//! WebKit drops the transactions of a page that unloads, and any browser's IndexedDB may be failing. An entry is a [`record`]
//! with one byte per character.
//!
//! The replica IDs of stashed changes are retired until the database has no entry left. A tab that leased such an ID could
//! otherwise reuse the dots of changes that it has not read.

use std::future::Future;
use std::rc::Rc;

use driftwood_client_core::Acks;
use driftwood_client_core::driver::Removal as _;
use driftwood_client_core::storage::copy::Head;
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::layout::CopyId;
use driftwood_client_core::storage::record::{self, Format, Kind, Unreadable};
use driftwood_client_core::storage::removal::{self, Removal};
use driftwood_client_core::storage::view::View;
use driftwood_client_core::storage::{self, destination};
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{Delta, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, deletion};

use crate::platform::error::Failure;
use crate::platform::{host, local_storage};
use crate::setup::Owner;
use crate::storage::{indexeddb, retired_ids};

const PREFIX: &str = "driftwood-stash:";
/// The limit for all entries of a site. Browsers give `localStorage` about 5 MiB, which the app needs too.
pub(crate) const BYTES_MAX: usize = 1 << 20;
/// The [`Changes::removals_seen`] of a document that was never read from the database.
pub(crate) const ALL_REMOVALS: u64 = u64::MAX;

/// The flags of [`Changes`].
const NEEDS_RELAY: u8 = 1;
const ENCRYPTED: u8 = 2;

/// The unstored changes of one document.
#[derive(Clone, PartialEq)]
pub(crate) struct Changes {
    pub(crate) name: DocumentName,
    pub(crate) owner: Owner,
    /// How much of the removal log the tab had applied. A later removal of the document covers these changes.
    pub(crate) removals_seen: u64,
    /// Whether the stored copy has everything before these changes. If it reaches their version, the tab's write has committed after all.
    pub(crate) extends_copy: bool,
    /// The encoded outbox entry. It is empty without a relay.
    pub(crate) outbox: Vec<u8>,
    pub(crate) delta: Vec<u8>,
    /// The version that the delta leads to.
    pub(crate) version: VersionVector,
    /// Whether the delta builds on a download that was not stored.
    pub(crate) needs_relay: bool,
    pub(crate) format: Format,
}

impl Changes {
    fn write(&self, out: &mut Writer) {
        out.str(self.name.as_str());
        out.str(self.owner.as_deref().unwrap_or_default());
        out.u64_le(self.removals_seen);
        let extends_copy = &[1][..self.extends_copy.into()];
        for field in [extends_copy, &self.outbox, &self.delta] {
            out.bytes(field);
        }
        self.version.write(out);
        let is_encrypted = self.format == Format::Encrypted;
        out.byte(u8::from(self.needs_relay) * NEEDS_RELAY + u8::from(is_encrypted) * ENCRYPTED);
    }

    fn read(input: &mut Reader<'_>) -> Option<Self> {
        let (name, owner) = (input.str().ok()?, input.str().ok()?);
        let mut changes = Self {
            name: DocumentName::new(name).ok()?,
            owner: (!owner.is_empty()).then(|| owner.into()),
            removals_seen: input.u64_le().ok()?,
            // Version 0.1 wrote a marker here, which is longer.
            extends_copy: input.bytes().ok()? == [1],
            outbox: input.bytes().ok()?.to_vec(),
            delta: input.bytes().ok()?.to_vec(),
            version: VersionVector::read(input).ok()?,
            needs_relay: false,
            format: Format::Plain,
        };
        let flags = input.byte().ok()?;
        changes.needs_relay = flags & NEEDS_RELAY != 0;
        if flags & ENCRYPTED != 0 {
            changes.format = Format::Encrypted;
        }
        Some(changes)
    }

    /// Whether `user` may open the copy that the changes belong to.
    pub(crate) fn is_visible_to(&self, user: Option<&str>) -> bool {
        self.owner.is_none() || self.owner.as_deref() == user
    }

    /// The key and the bytes of the record that stores the changes, and the version entries that it raises, unless there are none.
    pub(crate) fn record(&self) -> Option<(Rc<str>, Vec<u8>, VersionVector)> {
        let delta = Delta::decode(&self.delta)
            .ok()
            .filter(|it| !it.is_empty())?;
        let mut key = record::key(Kind::Delta, delta.from(), delta.to(), &self.delta);
        if self.needs_relay {
            key.replace_range(..1, record::AWAITS_RELAY);
        }
        let record = self.format.encode(Kind::Delta, &self.delta);
        Some((key.into(), record, delta.to().clone()))
    }

    fn replaces(&self, older: &Self) -> bool {
        self.name == older.name
            && self.format == older.format
            && older.is_visible_to(self.owner.as_deref())
            && self.version.includes(&older.version)
    }

    /// Adds the changes to a transaction, unless their copy has them or was removed.
    fn store(&self, view: &View<'_>, changes: &mut storage::changes::Changes, random: [u64; 2]) {
        let id = CopyId::new(self.owner.as_deref(), &self.name);
        let (head, mut log) = (
            Head::read(view, &id),
            removal::read_log(view, 0).into_iter(),
        );
        let is_removed = log.any(|(index, removal)| {
            index as u64 >= self.removals_seen && removal.covers(&self.name, self.owner.as_deref())
        });
        let is_stored = self.extends_copy && head.version.includes(&self.version);
        let Some((key, record, to)) = self.record().filter(|_| !is_removed && !is_stored) else {
            return;
        };
        let copy = changes.copy(&id);
        copy.delete_view();
        copy.put_record(&key, &record, &to);
        if deletion::removes_stored_content(&self.delta) {
            copy.set_erased(true);
        }
        if let Some(entry) = destination::decode(&self.outbox) {
            copy.set_outbox_entry(&random[0].to_string().into(), Some(&entry));
        }
        if head.metadata.is_none() {
            copy.set_metadata(&Acks::default(), random[1]);
        }
    }
}

/// The prefix of a database's keys. A namespace can contain any character, so its name is hashed.
pub(crate) fn key_prefix(database: &str) -> String {
    format!("{PREFIX}{}:", host::fingerprint(&[database]))
}

fn encode(documents: &[Changes]) -> String {
    let (mut out, mut format) = (Writer::new(), Format::Plain);
    for changes in documents {
        changes.write(&mut out);
        if changes.format == Format::Encrypted {
            format = Format::Encrypted;
        }
    }
    let record = format.encode(Kind::Stash, &out.into_vec());
    record.into_iter().map(char::from).collect()
}

/// Decodes an entry. A damaged one has no documents, and one of a later release gives `None`.
pub(crate) fn decode(value: &str) -> Option<Vec<Changes>> {
    let bytes: Vec<u8> = value.chars().map(|it| it as u8).collect();
    let payload = match record::decode(&bytes) {
        Ok((Kind::Stash, payload)) => payload,
        Err(Unreadable::TooNew) => return None,
        _ => {
            host::warn(
                "driftwood-sync: the last edits of a closed page are damaged in localStorage, and were skipped",
            );
            &[]
        }
    };
    let mut input = Reader::new(payload);
    Some(std::iter::from_fn(|| Changes::read(&mut input)).collect())
}

fn entries(database: &str) -> Vec<(String, String)> {
    // Node warns about any use of its `localStorage`.
    if indexeddb::exists() {
        local_storage::entries(&key_prefix(database))
    } else {
        Vec::new()
    }
}

/// The stashed changes of a database.
pub(crate) fn documents(database: &str) -> Vec<Changes> {
    let entries = entries(database).into_iter();
    entries
        .filter_map(|(_, value)| decode(&value))
        .flatten()
        .collect()
}

/// The result of [`write`].
pub(crate) struct Written {
    pub(crate) key: String,
    /// Whether every document has fitted.
    pub(crate) is_whole: bool,
}

/// Writes an entry in place of the one at `previous`. A document that does not fit is left out, with a warning.
pub(crate) fn write(
    database: &str,
    previous: &str,
    documents: &[Changes],
    replicas: &[ReplicaId],
) -> Written {
    let mut used = 0;
    for (key, value) in local_storage::entries(PREFIX) {
        used += if key == previous {
            0
        } else {
            value.chars().count()
        };
    }
    // The key is new, so that a tab which is replaying the previous entry does not remove this one.
    let key = key_prefix(database) + &host::random_u64().to_string();
    let mut kept = Vec::new();
    let mut left_out = None;
    for changes in documents {
        let size = encode(std::slice::from_ref(changes)).chars().count();
        if used + size <= BYTES_MAX {
            used += size;
            kept.push(changes.clone());
        } else {
            left_out = Some(changes);
        }
    }
    if kept.is_empty() || local_storage::set(&key, &encode(&kept)) {
        local_storage::remove(previous);
    } else {
        left_out = documents.first();
        kept.clear();
    }
    retired_ids::retire_until_replay(database, replicas);
    if let Some(Changes { name, .. }) = left_out {
        retired_ids::end_replay(database, false);
        host::warn(&format!(
            "driftwood-sync: the unsaved edits of \"{name}\" do not fit into localStorage; wait for saved(\"local\") before leaving the page"
        ));
    }
    // Erased content must leave the older entries even if its replacement did not fit.
    kept.extend(
        documents
            .iter()
            .filter(|it| Delta::is_erasing(&it.delta))
            .cloned(),
    );
    remove_where(database, &key, &|old| {
        kept.iter().any(|new| new.replaces(old))
    });
    let is_whole = left_out.is_none();
    Written { key, is_whole }
}

/// Queues a transaction that stores the stashed changes. The future waits for it, and then removes their entries.
pub(crate) fn replay(
    database: &Database,
    name: &str,
) -> impl Future<Output = Result<(), Failure>> + use<> {
    let (mut keys, mut documents) = (Vec::new(), Vec::new());
    for (key, value) in entries(name) {
        if let Some(changes) = decode(&value) {
            keys.push(key);
            documents.extend(changes);
        }
    }
    let queued = (!documents.is_empty()).then(|| {
        database.update(move |view| {
            let mut all = storage::changes::Changes::default();
            for changes in &documents {
                changes.store(view, &mut all, [host::random_u64(), host::random_u64()]);
            }
            Ok(all)
        })
    });
    let name = name.to_owned();
    async move {
        if let Some(queued) = queued {
            queued.await?;
        }
        for key in keys {
            local_storage::remove(&key);
        }
        release_ids(&name);
        Ok(())
    }
}

/// Removes the stashed changes of deleted copies.
pub(crate) fn remove(database: &str, removal: &Removal) {
    if removal.is_wipe() {
        for (key, _) in entries(database) {
            local_storage::remove(&key);
        }
    }
    remove_where(database, "", &|it| {
        removal.covers(&it.name, it.owner.as_deref())
    });
}

/// Removes changes from all entries but the one at `except`.
fn remove_where(database: &str, except: &str, is_obsolete: &dyn Fn(&Changes) -> bool) {
    for (key, value) in entries(database) {
        let Some(mut documents) = decode(&value).filter(|_| key != except) else {
            continue;
        };
        documents.retain(|it| !is_obsolete(it));
        if documents.is_empty() || !local_storage::set(&key, &encode(&documents)) {
            local_storage::remove(&key);
        }
    }
    release_ids(database);
}

fn release_ids(database: &str) {
    if indexeddb::exists() && entries(database).is_empty() {
        retired_ids::end_replay(database, true);
    }
}
