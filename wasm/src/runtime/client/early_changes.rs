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
use crate::platform::local_storage;
use crate::platform::locks::{self, SharedLock};
use crate::runtime::client::links::{Endpoint, Links};
use crate::runtime::client::siblings::Siblings;
use crate::runtime::client::storage::Storage;
use crate::runtime::client::Client;
use crate::setup::Setup;
use crate::storage::replica_pool;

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

impl Guard {
    /// Whether the next holder of the guarded ID could reuse a dot that this tab has merged.
    fn is_needed(&self, storage: &Storage) -> bool {
        let is_unstored = storage
            .store()
            .is_some_and(|store| !store.has_written(self.records.get()) && !store.is_idle());
        is_unstored && !self.is_retired.get()
    }
}

/// The guards that a client has requested and not released yet.
#[derive(Default)]
pub(super) struct Guards(RefCell<Vec<Rc<Guard>>>);

impl Guards {
    fn find_open(&self, is: &dyn Fn(&Guard) -> bool) -> Option<Rc<Guard>> {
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
    pub(super) fn needed_ids(&self, storage: &Storage) -> Vec<ReplicaId> {
        let guards = self.0.borrow();
        let needed = guards.iter().filter(|guard| guard.is_needed(storage));
        needed.map(|guard| guard.challenge.lease).collect()
    }

    /// Records that a guarded ID has left the pool.
    pub(super) fn retire(&self, replica: ReplicaId) {
        for guard in self.0.borrow().iter() {
            if guard.challenge.lease == replica {
                guard.is_retired.set(true);
            }
        }
    }
}

/// Whether all tabs on the channel lease from the same pool. Workers and adapters have their own pools.
fn shares_pool(setup: &RefCell<Setup>) -> bool {
    setup.borrow().adapter.is_none() && local_storage::exists()
}

/// Broadcasts a local delta that is about to be stored.
pub(crate) fn send_early(
    setup: &RefCell<Setup>,
    storage: &Storage,
    siblings: &Siblings,
    links: &Links,
    document: &DocumentName,
    delta: &[u8],
) {
    let (Some(tabs), Some(lease)) = (siblings.channel(), storage.locked_id()) else {
        return;
    };
    if tabs.has_links() && delta.len() <= DELTA_BYTES_MAX && shares_pool(setup) {
        links.count_sent_to_tabs(delta);
        tabs.send_early(lease, document.as_str(), delta);
    }
}

/// Merges an early change if that is safe. Otherwise the change arrives after the writer's commit.
pub(crate) fn receive_early(client: &Client, tab: &str, change: &EarlyChange) {
    let name = DocumentName::new(&change.document).ok();
    let document = name.and_then(|name| client.documents.get(&name));
    let (Some(document), Some(store), Some(link)) = (
        document.filter(|document| document.persistent.get()),
        client
            .storage
            .store()
            .filter(|store| store.failure().is_none()),
        client
            .links
            .find(&|other| matches!(other, Endpoint::Tab(other) if other == tab)),
    ) else {
        return;
    };
    let Some(guard) = client
        .siblings
        .guards()
        .find_open(&|it| it.tab == tab && it.challenge.lease == change.lease)
    else {
        return start_guard(client, tab, change.lease);
    };
    if guard.phase.get() != Phase::Confirmed || client.driver.is_pumping() {
        return;
    }
    // Mark the change as unstored before merging it, because its write can fail during the call below.
    guard.records.set(u64::MAX);
    client.update(|core| {
        core.receive_early(link, &document.name, Arc::from(change.delta.as_slice()));
    });
    guard.records.set(store.queued());
}

fn start_guard(client: &Client, tab: &str, lease: ReplicaId) {
    if client.siblings.channel().is_none() || !shares_pool(&client.setup) {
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
    let (name, weak) = (replica_pool::lock_name(lease), client.lifetime.weak());
    let Some(lock) = SharedLock::request(&name, move || {
        if let Some(client) = weak.upgrade() {
            close_guards(&client, &|it| it.challenge.nonce == nonce);
        }
    }) else {
        return;
    };
    guard.lock.replace(Some(lock));
    client.siblings.guards().0.borrow_mut().push(guard.clone());
    let client = client.lifetime.shared();
    host::spawn(async move {
        // Lock requests are handled in order, so once this one is answered, the guard's request above is known to be queued.
        locks::try_lock(&name).await;
        if let Some(tabs) = client.siblings.channel() {
            tabs.challenge(&guard.tab, guard.challenge);
        }
    });
}

/// Confirms to a sibling that this tab still holds the lease.
pub(crate) fn answer_challenge(
    storage: &Storage,
    siblings: &Siblings,
    tab: &str,
    challenge: Challenge,
) {
    let holds = storage.locked_id() == Some(challenge.lease);
    if let Some(tabs) = siblings.channel().filter(|_| holds) {
        tabs.confirm(tab, challenge);
    }
}

/// Stops accepting unstored changes under the guards that `is` selects, and releases each guard once its changes are stored.
pub(crate) fn close_guards(client: &Client, is: &dyn Fn(&Guard) -> bool) {
    while let Some(guard) = client.siblings.guards().find_open(is) {
        guard.phase.set(Phase::Closed);
        // The spawned task keeps the client and its storage retries alive, even after the last document is closed.
        let client = client.lifetime.shared();
        host::spawn(async move {
            while guard.is_needed(&client.storage) {
                client.activity.next().await;
            }
            guard.lock.take();
            let mut guards = client.siblings.guards().0.borrow_mut();
            guards.retain(|other| !Rc::ptr_eq(other, &guard));
        });
    }
}
