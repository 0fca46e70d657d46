//! Shows an edit in sibling tabs before it is durable.
//!
//! The writer broadcasts each small delta at once, and sends it again over the protocol after its commit. If the writer
//! crashes in between, the next holder of its replica ID must still find the change, or it would reuse the dot. A sibling
//! therefore merges early changes only under a *guard*:
//!
//! 1. It queues for the lock of the writer's ID. Locks are granted in order, so no tab can lease the ID before it.
//! 2. The writer confirms that it still holds the lock, so the request is not queued behind a later holder.
//! 3. When the lock is granted, the sibling accepts no more changes, and releases it once it has stored the accepted ones.
//!
//! `sync/tests/suite/early_changes.rs` runs these rules in the seeded world.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use driftwood_crdt::ReplicaId;
use driftwood_sync::DocumentName;

use crate::net::tabs::{Challenge, EarlyChange};
use crate::platform::host;
use crate::platform::locks::{self, SharedLock};
use crate::runtime::client::{Client, Endpoint};
use crate::storage::replica_pool::{self, Lease};

/// A larger delta is sent to other tabs only after it is stored, so that it is not copied and decoded twice.
const DELTA_BYTES_MAX: usize = 4_096;

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Unconfirmed,
    Confirmed,
    Closed,
}

/// Keeps another tab's replica ID from being leased again, until this tab has stored the changes that it received early under
/// that ID.
pub(crate) struct Guard {
    tab: String,
    challenge: Challenge,
    phase: Cell<Phase>,
    /// The store's count of queued records after the last early change. The guard can end once that many records are written.
    records: Cell<u64>,
    is_retired: Cell<bool>,
    lock: RefCell<Option<SharedLock>>,
}

impl Client {
    /// Whether all tabs on the channel lease from the same pool. Workers and adapters have their own pools.
    fn shares_pool(&self) -> bool {
        self.setup.borrow().adapter.is_none() && replica_pool::has_local_storage()
    }

    fn locked_id(&self) -> Option<ReplicaId> {
        self.lease.borrow().as_ref().and_then(Lease::locked_id)
    }

    /// Broadcasts a local delta that is about to be stored.
    pub(crate) fn send_early(&self, document: &DocumentName, delta: &[u8]) {
        let tabs = self.tabs.borrow();
        let (Some(tabs), Some(lease)) = (tabs.as_ref(), self.locked_id()) else {
            return;
        };
        if tabs.has_links() && delta.len() <= DELTA_BYTES_MAX && self.shares_pool() {
            self.count_sent_to_tabs(delta);
            tabs.send_early(lease, document.as_str(), delta);
        }
    }

    /// Merges an early change if that is safe. Otherwise the change arrives after the writer's commit.
    pub(crate) fn receive_early(&self, tab: &str, change: &EarlyChange) {
        let name = DocumentName::new(&change.document).ok();
        let document = name.and_then(|name| self.document(&name));
        let (Some(document), Some(store), Some(link)) = (
            document.filter(|document| document.persistent.get()),
            self.store().filter(|store| store.failure().is_none()),
            self.link(&|other| matches!(other, Endpoint::Tab(other) if other == tab)),
        ) else {
            return;
        };
        let Some(guard) =
            self.open_guard(&|it| it.tab == tab && it.challenge.lease == change.lease)
        else {
            return self.start_guard(tab, change.lease);
        };
        if guard.phase.get() != Phase::Confirmed || self.pumping.get() {
            return;
        }
        // Mark the change as unstored before merging it, because its write can fail during the call below.
        guard.records.set(u64::MAX);
        self.update(|core| {
            core.receive_early(link, &document.name, Arc::from(change.delta.as_slice()));
        });
        guard.records.set(store.queued());
    }

    fn open_guard(&self, is: &dyn Fn(&Guard) -> bool) -> Option<Rc<Guard>> {
        let guards = self.guards.borrow();
        let mut open = guards.iter().filter(|it| it.phase.get() != Phase::Closed);
        open.find(|it| is(it)).cloned()
    }

    fn start_guard(&self, tab: &str, lease: ReplicaId) {
        if self.tabs.borrow().is_none() || !self.shares_pool() {
            return;
        }
        let nonce = host::random_u64();
        let guard = Rc::new(Guard {
            tab: tab.to_owned(),
            challenge: Challenge { lease, nonce },
            phase: Cell::new(Phase::Unconfirmed),
            records: Cell::new(0),
            is_retired: Cell::new(false),
            lock: RefCell::default(),
        });
        let (name, weak) = (replica_pool::lock_name(lease), self.weak());
        let Some(lock) = SharedLock::request(&name, move || {
            if let Some(client) = weak.upgrade() {
                client.close_guards(&|it| it.challenge.nonce == nonce);
            }
        }) else {
            return;
        };
        guard.lock.replace(Some(lock));
        self.guards.borrow_mut().push(guard.clone());
        let client = self.shared();
        host::spawn(async move {
            // Lock requests are handled in order, so once this one is answered, the guard's request above is known to be queued.
            locks::try_lock(&name).await;
            if let Some(tabs) = &*client.tabs.borrow() {
                tabs.challenge(&guard.tab, guard.challenge);
            }
        });
    }

    /// Confirms to a sibling that this tab still holds the lease.
    pub(crate) fn answer_challenge(&self, tab: &str, challenge: Challenge) {
        let holds = self.locked_id() == Some(challenge.lease);
        if let Some(tabs) = self.tabs.borrow().as_ref().filter(|_| holds) {
            tabs.confirm(tab, challenge);
        }
    }

    pub(crate) fn confirm_guard(&self, challenge: Challenge) {
        if let Some(guard) = self.open_guard(&|it| it.challenge == challenge) {
            guard.phase.set(Phase::Confirmed);
        }
    }

    /// Stops accepting unstored changes under the guards that `is` selects, and releases each guard once its changes are stored.
    pub(crate) fn close_guards(&self, is: &dyn Fn(&Guard) -> bool) {
        while let Some(guard) = self.open_guard(is) {
            guard.phase.set(Phase::Closed);
            // The spawned task keeps the client and its storage retries alive, even after the last document is closed.
            let client = self.shared();
            host::spawn(async move {
                while client.is_needed(&guard) {
                    client.next_activity().await;
                }
                guard.lock.take();
                let mut guards = client.guards.borrow_mut();
                guards.retain(|other| !Rc::ptr_eq(other, &guard));
            });
        }
    }

    /// Whether the next holder of the guarded ID could reuse a dot that this tab has merged.
    fn is_needed(&self, guard: &Guard) -> bool {
        let is_unstored = self
            .store()
            .is_some_and(|store| !store.has_written(guard.records.get()) && !store.is_idle());
        is_unstored && !guard.is_retired.get()
    }

    /// The siblings' IDs that must be retired before this tab may send unstored changes.
    pub(crate) fn guarded_ids(&self) -> Vec<ReplicaId> {
        let guards = self.guards.borrow();
        let needed = guards.iter().filter(|guard| self.is_needed(guard));
        needed.map(|guard| guard.challenge.lease).collect()
    }

    /// Records that a guarded ID has left the pool.
    pub(crate) fn retire_guards(&self, replica: ReplicaId) {
        for guard in self.guards.borrow().iter() {
            if guard.challenge.lease == replica {
                guard.is_retired.set(true);
            }
        }
    }
}
