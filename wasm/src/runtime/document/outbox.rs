//! The outbox: a stored marker for each document with changes that no relay has acknowledged.
//!
//! An entry is written in the same transaction as the change. Entries have random keys and are never updated. A tab
//! deletes only entries whose changes it holds, so it cannot clear the entry of another tab's unsent edit.

use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::Fault;
use driftwood_crdt::VersionVector;
use driftwood_sync::{ErrorCode, Level};

use crate::platform::host;
use crate::runtime::document::Document;
use crate::storage::layout::Key;
use crate::storage::{outbox_entry, record};

impl Document {
    /// Queues an outbox entry, which marks the document as having unsent changes. Call it before the store commits those changes.
    pub(crate) fn put_outbox_entry(&self) {
        let Some(store) = self
            .client
            .storage
            .store()
            .filter(|_| self.persistent.get())
        else {
            return;
        };
        let mut keys = self.outbox.borrow_mut();
        let key = |key: &Rc<str>| Key::Outbox(self.name.clone(), key.clone());
        if keys.last().is_some_and(|it| store.is_queued(key(it))) {
            return;
        }
        // Replace the older entries with a new one. Another tab may have read them, and deletes them after uploading only the
        // older changes.
        for old in keys.drain(..) {
            store.delete(key(&old));
        }
        let new = host::random_u64().to_string().into();
        store.put(
            key(&new),
            outbox_entry::encode(&self.client.setup.borrow().destination()),
        );
        keys.push(new);
    }

    /// Records that everything in the document needs uploading, unless a relay has acknowledged it.
    pub(crate) fn mark_all_unsent(&self) {
        let is_unsent = self
            .client
            .driver
            .core_mut()
            .mark_unsent(&self.name, self.doc.borrow().version());
        if is_unsent {
            self.put_outbox_entry();
        }
    }

    /// Takes responsibility for the outbox entries that were read with a stored copy at `version`, so that this tab deletes them
    /// after the upload.
    pub(crate) fn inherit_outbox(
        &self,
        entries: Vec<(Rc<str>, Destination)>,
        version: &VersionVector,
    ) {
        let connection = self.client.setup.borrow().destination();
        for (key, entry) in entries {
            let mut keys = self.outbox.borrow_mut();
            if entry.shares_relay_with(&connection) && !keys.contains(&key) {
                keys.insert(0, key);
            }
        }
        let is_unsent = self
            .client
            .driver
            .core_mut()
            .mark_unsent(&self.name, version);
        if is_unsent && !self.has_outbox_entry() {
            // The unsent changes have no outbox entry, because they were stored without a relay or by a release that had no
            // outbox.
            self.put_outbox_entry();
        }
    }

    /// Queues the copy's origin if it has changed; see [`crate::storage::comparison`]. A purged copy belongs to no relay, so that
    /// it is not uploaded to a relay that has lost its purge record.
    pub(crate) fn put_origin(&self) {
        let (node, mut stored) = (self.client.driver.node(), self.stored.borrow_mut());
        let origin = match self.progress().fault {
            Some(Fault::Protocol(error)) if error.code == ErrorCode::Purged => {
                Destination::default()
            }
            _ if node.is_synced(&self.name) || !node.saved(&self.name, Level::Relay).is_empty() => {
                Destination {
                    grants: String::new(),
                    ..self.client.setup.borrow().destination()
                }
            }
            _ => return,
        };
        let is_due = self.persistent.get()
            && stored.listed
            && !self.client.links.sockets().is_empty()
            && stored.origin.as_ref() != Some(&origin);
        if let Some(store) = self.client.storage.store().filter(|_| is_due) {
            store.put(
                Key::Origin(self.name.clone()),
                outbox_entry::encode(&origin),
            );
            stored.origin = Some(origin);
        }
    }

    pub(crate) fn has_outbox_entry(&self) -> bool {
        !self.outbox.borrow().is_empty()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        self.progress().unsent() > 0
    }

    /// Queues the deletion of the document's outbox entries, if a relay has acknowledged all of its changes.
    pub(crate) fn clear_sent(&self) {
        let awaits_relay = |key: &Rc<str>| key.starts_with(record::AWAITS_RELAY);
        let is_sent = !self.has_unsent() && !self.stored.borrow().damaged.iter().any(awaits_relay);
        if let Some(store) = self.client.storage.store().filter(|_| is_sent) {
            for key in self.outbox.take() {
                store.delete(Key::Outbox(self.name.clone(), key));
            }
        }
    }
}
