//! The in-memory copy of a document, shared by its handles and the engine.
//!
//! The engine never holds the lock while it waits for the data folder or an fsync, so reads and edits stay fast.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::{Delta, Doc};

use crate::event::{Change, Subscribers};
use crate::status::DocumentStatus;

#[derive(Clone)]
pub(crate) struct SharedReplica(Arc<Mutex<Replica>>);

pub(crate) struct Replica {
    pub(crate) doc: Doc,
    /// Local commits that the engine has not collected yet.
    pub(crate) outbox: Vec<Arc<[u8]>>,
    /// Unreported changes, in the order in which they were applied.
    pub(crate) changes: Vec<Change>,
    pub(crate) subscribers: Subscribers<Change>,
    pub(crate) status: DocumentStatus,
    pub(crate) closed: bool,
}

impl SharedReplica {
    pub(crate) fn new(doc: Doc) -> Self {
        Self(Arc::new(Mutex::new(Replica {
            doc,
            outbox: Vec::new(),
            changes: Vec::new(),
            status: DocumentStatus::default(),
            subscribers: Subscribers::default(),
            closed: false,
        })))
    }

    /// Ignores poisoning: a panic in an app's closure happens between operations, and leaves the document valid.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Replica> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    pub(crate) fn queue(&mut self, delta: &Delta) {
        if !delta.is_empty() {
            self.outbox.push(delta.encode().into());
            self.status.saved = None;
        }
    }
}
