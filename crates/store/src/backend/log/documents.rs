//! The in-memory table of the log's documents.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, RwLock};

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

use super::head::Head;
use crate::base::error::StoreError;
use crate::base::lock;
use crate::store::{Stored, check_intact};

#[derive(Default)]
pub(super) struct Documents {
    /// The newest entry for each document name. A name has older entries only if their logs are corrupt.
    pub(super) by_name: BTreeMap<DocumentName, Arc<Entry>>,
    pub(super) by_number: BTreeMap<u32, Arc<Entry>>,
    /// The version that each corrupt document had before it was given a new, empty log.
    pub(super) before: BTreeMap<DocumentName, VersionVector>,
    /// The highest document number assigned so far.
    pub(super) last: u32,
}

/// One document of the store.
pub(super) struct Entry {
    pub(super) number: u32,
    pub(super) name: DocumentName,
    /// Read-locked while the document's records are read. Write-locked while reads switch to a new base (snapshot) record.
    pub(super) gate: RwLock<()>,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) head: Head,
    /// The reason why the document is corrupt, if it is.
    pub(super) damaged: Option<&'static str>,
    /// The checksum of the document's entry in the on-disk index, if it has one.
    pub(super) indexed: Option<u32>,
    /// Whether the index entry is out of date.
    pub(super) changed: bool,
    /// Whether the document was purged.
    pub(super) gone: bool,
}

impl Entry {
    pub(super) fn is_discarded(&self) -> bool {
        driftwood_sync::deletion::is_discarded(&lock(&self.state).head.version)
    }

    pub(super) fn is_intact(&self) -> bool {
        lock(&self.state).damaged.is_none()
    }
}

impl State {
    pub(super) fn check(&self, document: &DocumentName) -> Result<(), StoreError> {
        check_intact(self.damaged, document)
    }
}

impl Documents {
    /// Adds a document, replacing any earlier entry of that name.
    pub(super) fn add(&mut self, number: u32, name: DocumentName, state: State) -> Arc<Entry> {
        let entry = Arc::new(Entry {
            number,
            name: name.clone(),
            gate: RwLock::default(),
            state: Mutex::new(state),
        });
        if let Some(old) = self.by_name.insert(name.clone(), Arc::clone(&entry)) {
            let held = lock(&old.state).head.version.clone();
            self.before.entry(name).or_default().merge(&held);
        }
        self.by_number.insert(number, Arc::clone(&entry));
        self.last = self.last.max(number);
        entry
    }

    pub(super) fn stored(&self, entry: &Entry) -> Stored {
        let state = lock(&entry.state);
        let before = self.before.get(&entry.name);
        Stored {
            name: entry.name.clone(),
            version: state.head.version.clone(),
            bytes: state.head.bytes + state.head.state_bytes,
            damaged: state.damaged.is_some(),
            healing: before.is_some_and(|held| !state.head.version.includes(held)),
        }
    }
}
