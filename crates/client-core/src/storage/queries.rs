//! The reads of copies and of the outbox that the driver asks of a shell.

use driftwood_crdt::VersionVector;
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, KeyUse};

use super::backend::{Key, Range, Result};
use super::copy::{Head, StoredCopy, small_records};
use super::database::Freshness;
use super::layout::{CopyId, KEY_HISTORY, RECORDS};
use super::loading::Records;
use super::store::Store;
use super::view::View;
use crate::driver::io::{self, Found};

/// The content of a stored copy, before it is [loaded](super::loading::load).
#[derive(Clone, Default)]
pub struct Content {
    /// The document. It is `None` if storage could not be read.
    pub name: Option<DocumentName>,
    /// The snapshots and deltas.
    pub records: Records,
    /// See [`Head::version`].
    pub version: VersionVector,
    /// The journal's record, if it was asked for.
    pub journal: Option<Vec<u8>>,
}

impl Content {
    /// Adds the records of another copy.
    pub fn combine(&mut self, other: Self) {
        self.records.extend(other.records);
        self.version.merge(&other.version);
    }
}

impl StoredCopy {
    /// Returns the copy as the driver sees it.
    pub fn for_driver(self, name: &DocumentName) -> io::StoredCopy<Content> {
        io::StoredCopy {
            exists: self.exists(),
            bytes: self.records.iter().map(|it| it.1.len()).sum(),
            owner: self.owner,
            metadata: self.head.metadata,
            outbox: self.outbox,
            origin: self.head.origin,
            records: Content {
                name: Some(name.clone()),
                records: self.records,
                version: self.head.version,
                journal: None,
            },
        }
    }
}

/// Reads the [key history](driftwood_sync::Node::key_history).
pub fn key_history(view: &View<'_>) -> Vec<KeyUse> {
    let keys = view.keys(Range::under(Key::new(&[KEY_HISTORY])));
    keys.filter_map(|it| KeyUse::parse(it.text(1))).collect()
}

impl Store {
    /// Reads a copy after its queued writes, and looks for a guest copy. For a reserved name it reads the key history too.
    ///
    /// # Errors
    /// The backend's failure, as for all reads.
    pub async fn find(&self, id: &CopyId) -> Result<(Found<Content>, Option<Vec<KeyUse>>)> {
        if self.has_queued(&id.name) {
            self.commit_before_reading();
        }
        let guest = CopyId::new(None, &id.name);
        let query = |view: &View<'_>| {
            let found = Found {
                own: StoredCopy::read(view, id).for_driver(&id.name),
                has_guest_copy: id.owner.is_some()
                    && (Head::read(view, &guest).metadata.is_some()
                        || !small_records(view, &guest).is_empty()),
            };
            if !view.is_complete() {
                // The head is still unknown, and asking for its large records only then would take a second transaction.
                view.rows(Range::under(id.row(RECORDS)));
            }
            let history = is_reserved(id.name.as_str()).then(|| key_history(view));
            (found, history)
        };
        self.read(Freshness::Latest, query).await
    }

    /// Reads many copies of an owner after the queued writes. They may lack another tab's latest changes.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn read_all(
        &self,
        names: &[DocumentName],
        owner: Option<&str>,
        is_exact: bool,
    ) -> Result<Vec<StoredCopy>> {
        self.commit_before_reading();
        let query = |view: &View<'_>| {
            let read = |name| StoredCopy::read(view, &CopyId::new(owner, name));
            names.iter().map(read).collect()
        };
        let freshness = if is_exact {
            Freshness::Latest
        } else {
            Freshness::Own
        };
        self.read(freshness, query).await
    }

    /// Reads a copy's row in a [section](super::layout), such as its journal.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn read_row(&self, id: &CopyId, section: &str) -> Result<Option<Vec<u8>>> {
        let query = |view: &View<'_>| Some(view.row(id.row(section))?.bytes().into_owned());
        self.database().read(query).await
    }

    /// Queues an entry of the key history.
    pub fn queue_key_use(&self, entry: &KeyUse) {
        self.queue_row(Key::new(&[KEY_HISTORY, &entry.to_string()]), &[]);
    }

    /// Queues a write that needs no open document, for a client of this connection.
    pub fn queue_record(
        &self,
        owner: Option<&str>,
        connection: &crate::account::Destination,
        record: &io::Record<'_>,
    ) {
        match record {
            io::Record::Comparison(state) => {
                super::comparison::put(self, owner, connection, state);
            }
            io::Record::Related(home) => {
                super::provenance::put_related(self, &connection.relays, home);
            }
            io::Record::Outbox(name, key, entry) => {
                let id = CopyId::new(owner, name);
                self.queue_for(&id, |it| it.set_outbox_entry(key, Some(entry)));
            }
            io::Record::Refused(name, id, entry) => self.queue_refused(owner, name, *id, *entry),
            io::Record::NoFiles(name) => self.queue_deletion_of_files(&CopyId::new(owner, name)),
            io::Record::Used(name, time) => self.queue_use(&CopyId::new(owner, name), *time),
        }
    }
}
