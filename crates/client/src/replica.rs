//! The in-memory copy of a document, shared by its handles and the engine.
//!
//! The engine never holds the lock while it waits for the data folder or an fsync, so reads and edits stay fast. They
//! wait longer only while a refusal replaces the content, or its retry is stored.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use driftwood_client_core::journal::Backlog;
use driftwood_client_core::undo::UndoManagers;
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId};

use crate::error::Error;
use crate::event::{Change, Subscribers};
use crate::status::DocumentStatus;

#[derive(Clone)]
pub(crate) struct SharedReplica(Arc<Shared>);

struct Shared {
    replica: Mutex<Replica>,
    resumed: Condvar,
}

/// Keeps the app's threads from a document, until dropped.
pub(crate) struct Pause<'a>(&'a SharedReplica);

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.lock().is_paused = false;
        self.0.0.resumed.notify_all();
    }
}

/// The local edits that the next wait for a relay answers for.
#[derive(Default)]
pub(crate) struct Unconfirmed {
    /// The first and the last sequence number under each replica ID, of the commits that the relay may still refuse.
    pub(crate) edits: BTreeMap<ReplicaId, (u64, u64)>,
    /// Why one of the commits has left the document.
    pub(crate) refusal: Option<Error>,
}

impl Unconfirmed {
    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> {
        let all = self.edits.iter();
        all.flat_map(|(&id, &(first, last))| (first..=last).map(move |seq| Dot::new(id, seq)))
    }
}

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
    pub(crate) unconfirmed: Unconfirmed,
    /// Whether the engine is replacing the content or retrying refused work. Both take several steps.
    pub(crate) is_paused: bool,
}

impl SharedReplica {
    pub(crate) fn new(mut doc: Doc) -> Self {
        // The cache loads a document at any time, and that repeats the merges which have reported these edits.
        doc.take_newly_hidden();
        let replica = Mutex::new(Replica {
            doc,
            outbox: Vec::new(),
            changes: Vec::new(),
            status: DocumentStatus::default(),
            subscribers: Subscribers::default(),
            closed: false,
            undo: UndoManagers::default(),
            restoring: Vec::new(),
            journal: None,
            unconfirmed: Unconfirmed::default(),
            is_paused: false,
        });
        let resumed = Condvar::new();
        Self(Arc::new(Shared { replica, resumed }))
    }

    /// Ignores poisoning: an edit whose closure panics is rolled back, so the document stays valid.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Replica> {
        (self.0.replica.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the lock on one of the app's threads, once the document is not paused.
    pub(crate) fn lock_for_app(&self) -> MutexGuard<'_, Replica> {
        let resumed = self.0.resumed.wait_while(self.lock(), |it| it.is_paused);
        resumed.unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn pause(&self) -> Pause<'_> {
        self.lock().is_paused = true;
        Pause(self)
    }
}

impl Replica {
    /// Queues a local delta that is already applied, to be stored and sent.
    pub(crate) fn queue(&mut self, delta: &Delta) {
        if !delta.is_empty() {
            let encoded = delta.encode().into();
            self.on_applied(&encoded);
            self.outbox.push(encoded);
            for (id, seq) in delta.to().iter() {
                let run = self.unconfirmed.edits.entry(id).or_insert((seq, seq));
                run.1 = run.1.max(seq);
            }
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
