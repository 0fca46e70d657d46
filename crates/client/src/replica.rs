//! The in-memory copy of a document, shared by its handles and the engine.
//!
//! The engine never holds the lock while it waits for the data folder or an fsync, so reads and edits stay fast.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_client_core::journal::Backlog;
use driftwood_client_core::undo::UndoManagers;
use driftwood_crdt::{Delta, Doc, ReplicaId};

use crate::event::{Change, Subscribers};
use crate::status::DocumentStatus;

#[derive(Clone)]
pub(crate) struct SharedReplica(Arc<Mutex<Replica>>);

pub(crate) struct Replica {
    pub(crate) doc: Doc,
    /// Encoded local deltas that the engine's thread has not taken for storing and sending yet.
    pub(crate) outbox: Vec<Arc<[u8]>>,
    /// Change events that subscribers have not received yet, in the order in which the changes were applied.
    pub(crate) changes: Vec<Change>,
    pub(crate) subscribers: Subscribers<Change>,
    pub(crate) status: DocumentStatus,
    pub(crate) closed: bool,
    pub(crate) undo: UndoManagers,
    /// The replica IDs of the restores that wait for the relay's answer. They are local changes, although the relay may send them first.
    pub(crate) restoring: Vec<ReplicaId>,
    /// The deltas that the stored journal lacks. `None` unless the app has opened the journal.
    pub(crate) journal: Option<Backlog>,
}

impl SharedReplica {
    pub(crate) fn new(mut doc: Doc) -> Self {
        // The cache loads a document at any time, and that repeats the merges which have reported these edits.
        doc.take_newly_hidden();
        Self(Arc::new(Mutex::new(Replica {
            doc,
            outbox: Vec::new(),
            changes: Vec::new(),
            status: DocumentStatus::default(),
            subscribers: Subscribers::default(),
            closed: false,
            undo: UndoManagers::default(),
            restoring: Vec::new(),
            journal: None,
        })))
    }

    /// Ignores poisoning: an edit whose closure panics is rolled back, so the document stays valid.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Replica> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    /// Queues a local delta that is already applied, to be stored and sent.
    pub(crate) fn queue(&mut self, delta: &Delta) {
        if !delta.is_empty() {
            let encoded = delta.encode().into();
            self.on_applied(&encoded);
            self.outbox.push(encoded);
            self.status.saved = None;
        }
    }

    /// Updates the undo managers and the journal after a local, remote or stored delta was applied to the document.
    pub(crate) fn on_applied(&mut self, delta: &Arc<[u8]>) {
        if Delta::is_erasing(delta) {
            self.undo.forget_erased(&self.doc);
        }
        if let Some(backlog) = &mut self.journal {
            backlog.push(Arc::clone(delta));
        }
    }
}
