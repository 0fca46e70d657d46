//! The guards under which a tab merges [early changes](super::early_changes).

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_crdt::ReplicaId;

use crate::net::tabs::Challenge;
use crate::platform::locks::SharedLock;
use crate::storage::store::Store;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    Unconfirmed,
    Confirmed,
    Closed,
}

/// Keeps another tab's replica ID from being leased again, until this tab has stored the changes that it received early under
/// that ID.
pub(super) struct Guard {
    pub(super) tab: String,
    pub(super) challenge: Challenge,
    pub(super) phase: Cell<Phase>,
    /// The store's count of queued records after the last early change. The guard can end once that many records are written.
    pub(super) records: Cell<u64>,
    pub(super) is_retired: Cell<bool>,
    pub(super) lock: RefCell<Option<SharedLock>>,
}

impl Guard {
    /// Whether the next holder of the guarded ID could reuse a dot that this tab has merged.
    pub(super) fn is_needed(&self, store: Option<&Store>) -> bool {
        let is_unstored =
            store.is_some_and(|store| !store.has_written(self.records.get()) && !store.is_idle());
        is_unstored && !self.is_retired.get()
    }
}

/// The guards that a client has requested and not released yet.
#[derive(Default)]
pub(crate) struct Guards(pub(super) RefCell<Vec<Rc<Guard>>>);

impl Guards {
    pub(super) fn find_open(&self, is: &dyn Fn(&Guard) -> bool) -> Option<Rc<Guard>> {
        let guards = self.0.borrow();
        let mut open = guards.iter().filter(|it| it.phase.get() != Phase::Closed);
        open.find(|it| is(it)).cloned()
    }

    /// Records that the writer has answered a guard's challenge.
    pub(super) fn confirm(&self, challenge: Challenge) {
        if let Some(guard) = self.find_open(&|it| it.challenge == challenge) {
            guard.phase.set(Phase::Confirmed);
        }
    }

    /// The siblings' IDs that must be retired before this tab may send unstored changes.
    pub(crate) fn needed_ids(&self, store: Option<&Store>) -> Vec<ReplicaId> {
        let guards = self.0.borrow();
        let needed = guards.iter().filter(|guard| guard.is_needed(store));
        needed.map(|guard| guard.challenge.lease).collect()
    }

    /// Records that a guarded ID has left the pool.
    pub(crate) fn retire(&self, replica: ReplicaId) {
        for guard in self.0.borrow().iter() {
            if guard.challenge.lease == replica {
                guard.is_retired.set(true);
            }
        }
    }
}
