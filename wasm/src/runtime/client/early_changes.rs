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
//! `crates/sync/tests/suite/early_changes.rs` runs these rules in the seeded world.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use driftwood_crdt::ReplicaId;
use driftwood_sync::DocumentName;

use crate::net::tabs::{Challenge, EarlyChange};
use crate::platform::host;
use crate::platform::local_storage;
use crate::platform::locks::{self, SharedLock};
use crate::runtime::client::Client;
use crate::runtime::client::guards::{Guard, Phase};
use crate::runtime::client::links::Endpoint;
use crate::setup::has_adapter;
use crate::storage::record::Format;
use crate::storage::replica_pool;

/// A larger delta is sent to other tabs only after it is stored, so that it is not copied and decoded twice.
const DELTA_BYTES_MAX: usize = 4_096;

/// Whether all tabs on the channel lease from the same pool. Workers and adapters have their own pools.
fn shares_pool(client: &Client) -> bool {
    !has_adapter(&client.setup.borrow()) && local_storage::exists()
}

/// Broadcasts a local delta that is about to be stored.
pub(crate) fn send_early(client: &Client, document: &DocumentName, format: Format, delta: &[u8]) {
    let (Some(tabs), Some(lease)) = (client.tabs(), client.locked_id()) else {
        return;
    };
    // A sibling whose storage fails retires the guarded ID, and the end of a burst would undo that.
    let is_safe = tabs.has_links() && !client.has_sent_first() && shares_pool(client);
    if is_safe && delta.len() <= DELTA_BYTES_MAX {
        client.links.count(false, delta.len(), 0);
        tabs.send_early(lease, document.as_str(), format, delta);
    }
}

/// Merges an early change if that is safe. Otherwise the change arrives after the writer's commit.
pub(crate) fn receive_early(client: &Client, tab: &str, change: &EarlyChange) {
    let name = DocumentName::new(&change.document).ok();
    let document = name.and_then(|name| client.document(&name));
    let (Some(document), Some(store), Some(link)) = (
        document.filter(|document| document.persistent.get() && document.format == change.format),
        client.store().filter(|store| store.failure().is_none()),
        client
            .links
            .find(&|other| matches!(other, Endpoint::Tab(other) if other == tab)),
    ) else {
        return;
    };
    let Some(guard) = client
        .guards
        .find_open(&|it| it.tab == tab && it.challenge.lease == change.lease)
    else {
        return start_guard(client, tab, change.lease);
    };
    if guard.phase.get() != Phase::Confirmed || client.is_pumping() {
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
    if client.tabs().is_none() || !shares_pool(client) {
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
    let (name, weak) = (replica_pool::lock_name(lease), client.weak());
    let Some(lock) = SharedLock::request(&name, move || {
        if let Some(client) = weak.upgrade() {
            close_guards(&client, &|it| it.challenge.nonce == nonce);
        }
    }) else {
        return;
    };
    guard.lock.replace(Some(lock));
    client.guards.0.borrow_mut().push(guard.clone());
    let client = client.shell();
    host::spawn(async move {
        // Lock requests are handled in order, so once this one is answered, the guard's request above is known to be queued.
        locks::try_lock(&name).await;
        if let Some(tabs) = client.tabs() {
            tabs.challenge(&guard.tab, guard.challenge);
        }
    });
}

/// Confirms to a sibling that this tab still holds the lease.
pub(super) fn answer_challenge(client: &Client, tab: &str, challenge: Challenge) {
    let holds = client.locked_id() == Some(challenge.lease);
    if let Some(tabs) = client.tabs().filter(|_| holds) {
        tabs.confirm(tab, challenge);
    }
}

/// Stops accepting unstored changes under the guards that `is` selects, and releases each guard once its changes are stored.
pub(super) fn close_guards(client: &Client, is: &dyn Fn(&Guard) -> bool) {
    while let Some(guard) = client.guards.find_open(is) {
        guard.phase.set(Phase::Closed);
        // The spawned task keeps the client and its storage retries alive, even after the last document is closed.
        let client = client.shell();
        host::spawn(async move {
            while guard.is_needed(client.store().as_deref()) {
                client.next_event().await;
            }
            guard.lock.take();
            let mut guards = client.guards.0.borrow_mut();
            guards.retain(|other| !Rc::ptr_eq(other, &guard));
        });
    }
}
