//! The keys of the IndexedDB database, and the operations on whole stored documents.
//!
//! ```text
//! ["doc", name]            acknowledgements and salt; exists while the document is stored
//! ["rec", name, key]       a snapshot or a delta
//! ["log", name]            the journal
//! ["gc", name]             the progress of garbage collection                   (layout 2)
//! ["id", replica]          the replica ID pool ("worker-id" in workers)
//! ["out", name, key]       an outbox entry                                      (layout 2)
//! ["batch", user, key]     one outbox entry for the documents of a running upload (optional)
//! ["att…", name, hash, …]  attachments; see `ts/attachments/store.ts`           (layout 2)
//! ["att-lost", user, relays]  these relays have lost data; see `ts/attachment-hooks.ts` (layout 2)
//! ["rev", name]            the revision marker, replaced by every write         (layout 2)
//! ["idx", name, prefix]    a workspace's index row                              (layout 2)
//! ["ws", prefix, relays]   a workspace's listing                                (layout 2)
//! ["rel", name]            the relays that the copy was last synced with        (optional)
//! ["cmp", user, relays]    the state of the comparison with these relays        (optional)
//! ["exp", name]            a snapshot from before the document expired          (optional)
//! ["erased", name]         the records still hold erased content                (optional)
//! ["view", name]           the revision marker and the stored view              (optional)
//! ["hidden", prefix]       the indexed copies that a workspace does not list    (optional)
//! ["pack", prefix, number] copies of index rows; any removal deletes them all   (optional)
//! ["keys", entry]          an entry of the key history, for all owners          (optional)
//! ["kin", relays, home]    these relays may have the copies of `home`           (optional)
//! ["login", expiry, hash]  a token that a relay has accepted, on a server       (optional)
//! ["grants", user, hash]   the grants of a user's tokens, on a server           (optional)
//! ["moved"]                the namespace has its user's earlier copies          (optional)
//! ["user", ""]             the user who signed in last                          (layout 2)
//! ["removed", index]       the removal log                                      (layout 2)
//! ```
//!
//! In layout 2 the first part of a document's keys names its owner, as in `"rec@ada"`. A guest's keys have no suffix, so
//! layout 1 reads as guest data. The IndexedDB schema version stays 1, because an open tab could block an upgrade.
//! Earlier releases neither read nor write the optional keys, and ignore the empty object store whose
//! random name identifies the database. `ts/preview.ts` reads some keys without this module.

use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::driver::io::OutboxRow;
use driftwood_sync::DocumentName;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::Owner;
use crate::storage::database::{Database, Operation, Rows, between, only, prefix, starting_with};
use crate::storage::loading::{Metadata, Records};
use crate::storage::outbox_entry;

pub(crate) const DOCUMENTS: &str = "doc";
pub(super) const REVISIONS: &str = "rev";
const INDEX: &str = "idx";
pub(super) const LISTINGS: &str = "ws";
pub(super) const RECORDS: &str = "rec";
const JOURNALS: &str = "log";
const OUTBOX: &str = "out";
pub(super) const BATCHES: &str = "batch";
const TOMBSTONES: &str = "gc";
pub(super) const ORIGINS: &str = "rel";
pub(super) const COMPARISONS: &str = "cmp";
const EXPIRED: &str = "exp";
const ERASED: &str = "erased";
const VIEWS: &str = "view";
pub(super) const PACKS: &str = "pack";
pub(super) const RELATED: &str = "kin";
const USERS: &str = "user";
pub(crate) const KEY_HISTORY: &str = "keys";
const ATTACHMENTS: &str = "att";
const ATTACHMENT_PARTS: &str = "att-part";
const ATTACHMENT_OUTBOX: &str = "att-out";
const COPY_SECTIONS: [&str; 5] = [DOCUMENTS, RECORDS, OUTBOX, REVISIONS, ORIGINS];
pub(super) const ALL_SECTIONS: [&str; 14] = [
    ERASED,
    VIEWS,
    EXPIRED,
    ORIGINS,
    TOMBSTONES,
    DOCUMENTS,
    RECORDS,
    JOURNALS,
    OUTBOX,
    ATTACHMENTS,
    ATTACHMENT_PARTS,
    ATTACHMENT_OUTBOX,
    REVISIONS,
    INDEX,
];

/// The prefix of the revision marker of an adopted copy that had none; see [`crate::storage::first_release`].
pub(super) const FIRST_RELEASE: &str = "0.1.0 ";

/// The prefix of a revision marker that is a [receipt](driftwood_client_core::driver::io::Write::Receipt). The digest follows.
pub(crate) const RECEIPT: &str = "=";

/// Identifies a record within its owner's data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// The document's metadata.
    Document(DocumentName),
    /// A snapshot or a delta.
    Record(DocumentName, Rc<str>),
    /// A random value that every write replaces. A workspace's index entry is current only if it has the same value.
    Revision(DocumentName),
    /// The journal.
    Journal(DocumentName),
    /// The progress of garbage collection.
    Tombstones(DocumentName),
    /// An outbox entry.
    Outbox(DocumentName, Rc<str>),
    /// The relays that the copy was last synced with. They are empty once a relay has purged the document.
    Origin(DocumentName),
    /// The snapshot from which an expired document can be recovered.
    Expired(DocumentName),
    /// A marker that exists from an erasure until the compaction that follows it.
    Erased(DocumentName),
    /// The stored view, for previews.
    View(DocumentName),
    /// The state of a comparison. It belongs to no document, so a fingerprint of the user takes the place of the name.
    Comparison(DocumentName, Rc<str>),
    /// The outbox entry of many documents, under a fingerprint of the user too.
    Batch(DocumentName, Rc<str>),
    /// The record that some relays, whose fingerprint takes the place of the name, may have the copies of others.
    Related(DocumentName, Rc<str>),
    /// An entry of the key history, whose text takes the place of the name.
    History(DocumentName),
}

impl Key {
    fn parts(&self) -> (&str, &DocumentName, Option<&str>) {
        match self {
            Self::Document(name) => (DOCUMENTS, name, None),
            Self::Record(name, key) => (RECORDS, name, Some(key)),
            Self::Tombstones(name) => (TOMBSTONES, name, None),
            Self::Revision(name) => (REVISIONS, name, None),
            Self::Journal(name) => (JOURNALS, name, None),
            Self::Outbox(name, key) => (OUTBOX, name, Some(key)),
            Self::Origin(name) => (ORIGINS, name, None),
            Self::Expired(name) => (EXPIRED, name, None),
            Self::Erased(name) => (ERASED, name, None),
            Self::View(name) => (VIEWS, name, None),
            Self::Comparison(user, relays) => (COMPARISONS, user, Some(relays)),
            Self::Batch(user, key) => (BATCHES, user, Some(key)),
            Self::Related(relays, home) => (RELATED, relays, Some(home)),
            Self::History(entry) => (KEY_HISTORY, entry, None),
        }
    }

    pub(crate) fn document(&self) -> &DocumentName {
        self.parts().1
    }

    pub(crate) fn to_js(&self, owner: Option<&str>) -> JsValue {
        let (kind, name, rest) = self.parts();
        let key = Array::of2(&section(kind, owner).into(), &name.as_str().into());
        if let Some(rest) = rest {
            key.push(&rest.into());
        }
        key.into()
    }
}

pub(super) fn section(kind: &str, owner: Option<&str>) -> String {
    owner.map_or_else(|| kind.to_owned(), |owner| format!("{kind}@{owner}"))
}

pub(crate) fn part(key: &JsValue, index: u32) -> String {
    let parts = key.unchecked_ref::<Array>();
    parts.get(index).as_string().unwrap_or_default()
}

/// Reads all rows of one kind that belong to an owner.
pub(super) async fn read_section(
    database: &Database,
    kind: &str,
    owner: Option<&str>,
) -> Result<Rows, Failure> {
    database.read(&[prefix(&[&section(kind, owner)])?]).await
}

pub(crate) fn bytes_of(value: &JsValue) -> Option<Vec<u8>> {
    value.dyn_ref::<Uint8Array>().map(Uint8Array::to_vec)
}

fn ranges(
    kinds: &[&str],
    owner: Option<&str>,
    name: &DocumentName,
) -> Result<Vec<IdbKeyRange>, Failure> {
    let range = |kind: &&str| {
        let key = Array::of2(&section(kind, owner).into(), &name.as_str().into());
        match *kind {
            DOCUMENTS | REVISIONS | ORIGINS => Ok(only(&key)),
            _ => starting_with(&key),
        }
    };
    kinds.iter().map(range).collect()
}

/// The key ranges of everything that is stored of one copy.
pub(crate) fn all_ranges(
    owner: Option<&str>,
    name: &DocumentName,
) -> Result<Vec<IdbKeyRange>, Failure> {
    let range = |kind: &&str| prefix(&[&section(kind, owner), name.as_str()]);
    ALL_SECTIONS.iter().map(range).collect()
}

/// One owner's stored copy of a document, without its journal.
#[derive(Clone, Default)]
pub(crate) struct StoredCopy {
    /// Empty if the copy has no revision marker.
    pub(crate) revision: String,
    pub(crate) owner: Owner,
    pub(crate) metadata: Option<Vec<u8>>,
    pub(crate) records: Records,
    pub(crate) outbox: Vec<(Rc<str>, Destination)>,
    pub(crate) origin: Option<Destination>,
}

impl StoredCopy {
    /// The key ranges to read for [`Self::from_rows`].
    pub(crate) fn ranges(
        owner: Option<&str>,
        name: &DocumentName,
    ) -> Result<Vec<IdbKeyRange>, Failure> {
        ranges(&COPY_SECTIONS, owner, name)
    }

    /// As [`Self::ranges`], for all documents from `first` to `last`.
    pub(crate) fn span_ranges(
        owner: Option<&str>,
        first: &DocumentName,
        last: &DocumentName,
    ) -> Result<Vec<IdbKeyRange>, Failure> {
        let range = |kind: &&str| span(kind, owner, first, last);
        COPY_SECTIONS.iter().map(range).collect()
    }

    /// As [`Self::ranges`], without the outbox entries.
    pub(crate) fn ranges_without_outbox(
        owner: Option<&str>,
        name: &DocumentName,
    ) -> Result<Vec<IdbKeyRange>, Failure> {
        ranges(&[DOCUMENTS, RECORDS, REVISIONS, ORIGINS], owner, name)
    }

    /// The part of [`Self::ranges`] that has the metadata and the records.
    pub(crate) fn content_ranges(
        owner: Option<&str>,
        name: &DocumentName,
    ) -> Result<Vec<IdbKeyRange>, Failure> {
        ranges(&[DOCUMENTS, RECORDS], owner, name)
    }

    /// Collects the rows that belong to `owner`.
    pub(crate) fn from_rows(owner: Owner, rows: &[(JsValue, JsValue)]) -> Self {
        let [metadata, records, outbox, revision, origin] =
            COPY_SECTIONS.map(|kind| section(kind, owner.as_deref()));
        let mut copy = Self {
            owner,
            ..Self::default()
        };
        for (key, value) in rows {
            let section = part(key, 0);
            if section == metadata {
                copy.metadata = bytes_of(value);
            } else if section == records {
                // A value that is not bytes becomes an empty record, which is reported as damaged.
                let bytes = bytes_of(value).unwrap_or_default();
                copy.records.push((part(key, 2).into(), bytes));
            } else if section == revision {
                copy.revision = bytes_of(value)
                    .and_then(|it| String::from_utf8(it).ok())
                    .unwrap_or_default();
            } else if section == outbox {
                let entry = outbox_entry::decode(value).map(|entry| (part(key, 2).into(), entry));
                copy.outbox.extend(entry);
            } else if section == origin {
                copy.origin = outbox_entry::decode(value);
            }
        }
        copy
    }

    /// Adds the batches that list this document to its outbox entries.
    pub(crate) fn with_batches(mut self, name: &DocumentName, batches: &[OutboxRow]) -> Self {
        for row in batches.iter().filter(|it| it.name == *name) {
            let key = row.batch.iter().map(|(_, key)| key.clone());
            self.outbox
                .extend(key.map(|it| (it, row.destination.clone())));
        }
        self
    }

    pub(crate) fn exists(&self) -> bool {
        self.metadata.is_some() || !self.records.is_empty()
    }
}

/// The key range of the outbox entries of all documents from `first` to `last`.
pub(crate) fn outbox_range(
    owner: Option<&str>,
    first: &DocumentName,
    last: &DocumentName,
) -> Result<IdbKeyRange, Failure> {
    span(OUTBOX, owner, first, last)
}

fn span(
    kind: &str,
    owner: Option<&str>,
    first: &DocumentName,
    last: &DocumentName,
) -> Result<IdbKeyRange, Failure> {
    let section = section(kind, owner).into();
    let lower = Array::of2(&section, &first.as_str().into());
    between(
        &lower,
        &Array::of3(&section, &last.as_str().into(), &Array::new()),
    )
}

/// The key ranges of a document's journal and then of its records, for [`journal_and_records`].
pub(crate) fn journal_ranges(
    owner: Option<&str>,
    name: &DocumentName,
) -> Result<Vec<IdbKeyRange>, Failure> {
    ranges(&[JOURNALS, RECORDS], owner, name)
}

/// Separates the stored journal, if there is one, from the document's records.
pub(crate) fn journal_and_records(
    owner: Owner,
    rows: &[(JsValue, JsValue)],
) -> (Option<Vec<u8>>, Records) {
    let journals = section(JOURNALS, owner.as_deref());
    let journal = rows.iter().find(|(key, _)| part(key, 0) == journals);
    let journal = journal.and_then(|(_, value)| bytes_of(value));
    (journal, StoredCopy::from_rows(owner, rows).records)
}

/// Starts a transaction that moves the guest copy of a document to `user`. If the user has a copy too, the records are
/// combined, which merges the two; the user's metadata and journal are kept.
pub(crate) fn adopt(
    database: &Database,
    name: &DocumentName,
    user: Rc<str>,
) -> Result<crate::storage::database::Queued, Failure> {
    let mut read = all_ranges(None, name)?;
    read.extend(ranges(
        &[DOCUMENTS, JOURNALS, TOMBSTONES],
        Some(&user),
        name,
    )?);
    let revision = Key::Revision(name.clone()).to_js(Some(&user));
    Ok(database.update(&read, move |rows| {
        let (guest, kept): (Vec<_>, Vec<_>) = rows
            .into_iter()
            .partition(|(key, _)| ALL_SECTIONS.contains(&&*part(key, 0)));
        let mut operations: Vec<Operation> = Vec::new();
        let has_revision = guest.iter().any(|(key, _)| part(key, 0) == REVISIONS);
        for (key, mut value) in guest {
            let kind = part(&key, 0);
            let target = section(&kind, Some(&user));
            if kind == DOCUMENTS {
                // The user's copy gets a new salt for its replica IDs, because a guest tab may still write under the old one.
                let acks = Metadata::decode(bytes_of(&value).as_deref()).map(|it| it.0);
                let metadata = Metadata::encode(&acks.unwrap_or_default(), host::random_u64());
                value = Uint8Array::from(&*metadata).into();
            }
            if !kept.iter().any(|(key, _)| part(key, 0) == target) {
                let moved = Array::from(&key);
                moved.set(0, target.into());
                operations.push((moved.into(), Some(value)));
            }
            operations.push((key, None));
        }
        if !operations.is_empty() {
            // A new revision marker invalidates the workspace index entries of both copies, since neither describes the merged
            // document.
            let mut marker = String::from(if has_revision { "" } else { FIRST_RELEASE });
            marker.push_str(&host::random_u64().to_string());
            operations.push((
                revision.clone(),
                Some(Uint8Array::from(marker.as_bytes()).into()),
            ));
        }
        operations
    }))
}

pub(crate) fn listing_key(owner: Option<&str>, prefix: &str, relays: &[String]) -> JsValue {
    Array::of3(
        &section(LISTINGS, owner).into(),
        &prefix.into(),
        &relays.join(" ").into(),
    )
    .into()
}

pub(crate) fn index_key(owner: Option<&str>, name: &DocumentName, prefix: &str) -> JsValue {
    Array::of3(
        &section(INDEX, owner).into(),
        &name.as_str().into(),
        &prefix.into(),
    )
    .into()
}

/// The key ranges of the revision markers, and then of the workspace index entries, for some documents. The documents are given
/// as pairs of a first and a last name.
pub(crate) fn index_ranges(
    user: Option<&str>,
    prefix: &str,
    bounds: &[String],
) -> Result<Vec<IdbKeyRange>, Failure> {
    let mut ranges = Vec::new();
    for kind in [REVISIONS, INDEX] {
        for owner in visible_to(user) {
            let section = section(kind, owner).into();
            for pair in bounds.as_chunks::<2>().0 {
                let first = Array::of2(&section, &pair[0].as_str().into());
                let last = Array::of3(&section, &pair[1].as_str().into(), &prefix.into());
                ranges.push(between(&first, &last)?);
            }
        }
    }
    Ok(ranges)
}

pub(crate) fn key_history_range() -> Result<IdbKeyRange, Failure> {
    prefix(&[KEY_HISTORY])
}

fn user_key() -> JsValue {
    Array::of2(&USERS.into(), &"".into()).into()
}

/// The user who signed in last.
pub(crate) async fn last_user(database: &Database) -> Result<Owner, Failure> {
    let rows = database.read(&[only(&user_key())]).await?;
    Ok(rows.first().and_then(|it| it.1.as_string()).map(Rc::from))
}

/// The operations that record `user` for [`last_user`], and delete the views of all other owners.
pub(crate) fn set_last_user(user: &str) -> Result<[Operation; 3], Failure> {
    let own = section(VIEWS, Some(user)).into();
    let before = between(&Array::of1(&VIEWS.into()), &Array::of1(&own))?;
    // "A" is the character after "@".
    let after = between(
        &Array::of2(&own, &Array::new()),
        &Array::of1(&"viewA".into()),
    )?;
    Ok([
        (user_key(), Some(user.into())),
        (before.into(), None),
        (after.into(), None),
    ])
}

/// The names of the documents stored by `user` or by a guest.
pub(crate) async fn list(database: &Database, user: Option<&str>) -> Result<Vec<String>, Failure> {
    names_in(DOCUMENTS, database, user).await
}

/// The users who have stored documents or attachments.
pub(crate) async fn owners(database: &Database) -> Result<Vec<String>, Failure> {
    let mut owners = Vec::new();
    for kind in [DOCUMENTS, ATTACHMENTS] {
        // "A" is the character after "@".
        let bound = |end: char| Array::of1(&format!("{kind}{end}").into());
        for key in database.keys(&between(&bound('@'), &bound('A'))?).await? {
            let owner = part(&key, 0).split_off(kind.len() + 1);
            if !owners.contains(&owner) {
                owners.push(owner);
            }
        }
    }
    Ok(owners)
}

/// As [`list`], for the documents with attachments that await uploading. Names may repeat.
pub(crate) async fn unsent_attachments(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<String>, Failure> {
    let mut names = names_in(ATTACHMENT_OUTBOX, database, user).await?;
    // A file that was attached without a relay has no outbox entry.
    for owner in visible_to(user) {
        for (key, file) in read_section(database, ATTACHMENTS, owner).await? {
            let is_local = host::member(&file, "state") == "local";
            if is_local || host::member(&file, "isWanted").is_truthy() {
                names.push(part(&key, 1));
            }
        }
    }
    Ok(names)
}

/// As [`list`], for the documents that have a snapshot from before their expiry. Names may repeat.
pub(crate) async fn expired(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<String>, Failure> {
    names_in(EXPIRED, database, user).await
}

/// As [`list`], for the documents whose records still hold erased content. Names may repeat.
pub(crate) async fn erased(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<String>, Failure> {
    names_in(ERASED, database, user).await
}

async fn names_in(
    kind: &str,
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<String>, Failure> {
    names_of(kind, database, visible_to(user).collect()).await
}

/// The names in the rows of one kind that belong to some owners.
pub(crate) async fn names_of(
    kind: &str,
    database: &Database,
    owners: Vec<Option<&str>>,
) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for owner in owners {
        let range = prefix(&[&section(kind, owner)])?;
        names.extend(database.keys(&range).await?.iter().map(|key| part(key, 1)));
    }
    Ok(names)
}

/// The outbox entries stored by `user` or by a guest.
pub(crate) async fn outbox(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<OutboxRow>, Failure> {
    let mut ranges = batch_ranges(user)?;
    for owner in visible_to(user) {
        ranges.push(prefix(&[&section(OUTBOX, owner)])?);
    }
    let rows = database.read(&ranges).await?;
    let entry = |(key, value): &(JsValue, JsValue)| {
        Some(OutboxRow {
            destination: outbox_entry::decode(value)?,
            name: DocumentName::new(&part(key, 1)).ok()?,
            batch: None,
        })
    };
    let mut entries = batches(&rows);
    entries.extend(rows.iter().filter_map(entry));
    Ok(entries)
}

/// The key ranges to read for [`outbox_copies`].
pub(super) fn outbox_ranges_of_all() -> Result<Vec<IdbKeyRange>, Failure> {
    let mut ranges = Vec::new();
    for kind in [OUTBOX, BATCHES, ATTACHMENT_OUTBOX] {
        // "A" is the character after "@".
        let bound = |end: char| Array::of1(&format!("{kind}{end}").into());
        ranges.extend([prefix(&[kind])?, between(&bound('@'), &bound('A'))?]);
    }
    Ok(ranges)
}

/// The copies whose changes or files the outbox rows among some rows list. They may repeat.
pub(super) fn outbox_copies(rows: &[(JsValue, JsValue)]) -> Vec<(DocumentName, Owner)> {
    let mut copies = Vec::new();
    for row in batches(rows) {
        copies.push((row.name, row.batch.and_then(|it| it.0)));
    }
    for (key, value) in rows {
        let section = part(key, 0);
        let (kind, owner) = (section.split_once('@')).map_or((&*section, None), |(kind, owner)| {
            (kind, Some(Rc::from(owner)))
        });
        if kind == ATTACHMENT_OUTBOX || kind == OUTBOX && outbox_entry::decode(value).is_some() {
            copies.extend(DocumentName::new(&part(key, 1)).ok().map(|it| (it, owner)));
        }
    }
    copies
}

/// The key ranges to read for [`batches`].
pub(crate) fn batch_ranges(user: Option<&str>) -> Result<Vec<IdbKeyRange>, Failure> {
    let range = |owner| prefix(&[&section(BATCHES, owner)]);
    visible_to(user).map(range).collect()
}

pub(crate) fn is_batch(section: &str) -> bool {
    section.starts_with(BATCHES)
}

/// The documents that the batches among some rows list.
pub(crate) fn batches(rows: &[(JsValue, JsValue)]) -> Vec<OutboxRow> {
    let mut entries = Vec::new();
    for (key, value) in rows {
        let section = part(key, 0);
        let batch = is_batch(&section).then(|| outbox_entry::decode_batch(value));
        if let Some((names, destination)) = batch.flatten() {
            let owner = section.get(BATCHES.len() + 1..).map(Rc::from);
            let batch = Some((owner, part(key, 2).into()));
            entries.extend(names.into_iter().map(|name| OutboxRow {
                name,
                destination: destination.clone(),
                batch: batch.clone(),
            }));
        }
    }
    entries
}

/// The owners whose copies `user` may open.
pub(crate) fn visible_to(user: Option<&str>) -> impl Iterator<Item = Option<&str>> {
    std::iter::once(None).chain(user.map(Some))
}
