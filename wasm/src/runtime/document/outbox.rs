//! The outbox: a stored marker for each document with changes that no relay has acknowledged.
//!
//! An entry is written in the same transaction as the change. Entries have random keys and are never updated. A tab
//! deletes only entries whose changes it holds, so it cannot clear the entry of another tab's unsent edit.

use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_sync::Level;

use crate::platform::host;
use crate::runtime::document::Document;
use crate::storage::layout::Key;
use crate::storage::outbox_entry::Entry;

/// The outbox state of an open document.
#[derive(Default)]
pub(crate) struct Outbox {
    /// The stored entries whose changes this document holds.
    keys: Vec<Rc<str>>,
    /// The version that a relay must acknowledge before they are deleted.
    version: VersionVector,
}

impl Document {
    /// Records that changes up to `version` need uploading. Call it before the store commits their records.
    pub(crate) fn mark_unsent(&self, version: &VersionVector) {
        let setup = self.client.setup.borrow();
        if setup.relays.is_empty() || self.is_version_saved(Level::Relay, version) {
            return;
        }
        let mut outbox = self.outbox.borrow_mut();
        outbox.version.merge(version);
        let Some(store) = self.client.store().filter(|_| self.persistent.get()) else {
            return;
        };
        let key = |key: &Rc<str>| Key::Outbox(self.name.clone(), key.clone());
        if outbox
            .keys
            .last()
            .is_some_and(|it| store.is_queued(key(it)))
        {
            return;
        }
        // Another tab may have read the older entries, and deletes them when it has uploaded their changes.
        for old in outbox.keys.drain(..) {
            store.delete(key(&old));
        }
        let new = host::random_u64().to_string().into();
        store.put(key(&new), Entry::new(&setup).encode());
        outbox.keys.push(new);
    }

    /// As [`Self::mark_unsent`], for everything that the document holds.
    pub(crate) fn mark_all_unsent(&self) {
        let version = self.doc.borrow().version().clone();
        self.mark_unsent(&version);
    }

    /// Takes over the entries that were read together with the records of `version`.
    pub(crate) fn inherit_outbox(&self, entries: Vec<(Rc<str>, Entry)>, version: &VersionVector) {
        let mut outbox = self.outbox.borrow_mut();
        for (key, entry) in entries {
            if entry.shares_relay_with(&self.client.setup.borrow()) && !outbox.keys.contains(&key) {
                outbox.keys.insert(0, key);
                outbox.version.merge(version);
            }
        }
        if outbox.keys.is_empty() {
            // The changes were stored without a relay, or in layout 1.
            drop(outbox);
            self.mark_unsent(version);
        }
    }

    pub(crate) fn has_outbox_entry(&self) -> bool {
        !self.outbox.borrow().keys.is_empty()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.is_version_saved(Level::Relay, &self.outbox.borrow().version)
    }

    /// Queues the deletion of the entries if a relay has acknowledged their changes.
    pub(crate) fn clear_sent(&self) {
        if self.has_unsent() {
            return;
        }
        let keys = self.outbox.take().keys;
        if let Some(store) = self.client.store() {
            for key in keys {
                store.delete(Key::Outbox(self.name.clone(), key));
            }
        }
    }
}
