//! The pool of replica IDs that the tabs of a namespace lease.
//!
//! Two writers with one ID would make replicas diverge silently. A tab therefore uses an ID only while it holds the
//! ID's lock, stores the ID before its first use, and reads documents only after taking the lock. IDs are random
//! and return to the pool when their tab closes, so the pool grows with the peak number of tabs.

use std::time::Duration;

use driftwood_crdt::ReplicaId;
use driftwood_sync::family;

use super::backend::{Key, Lock, LockResult, Range, Result};
use super::changes::Changes;
use super::database::Database;
use super::layout::POOL;
use super::record::{self, Kind};
use super::view::View;

/// The right to write under a replica ID, until this is dropped.
pub type Lease = crate::driver::Lease<Lock>;

/// Leases `wanted` if it is free, else any free ID of the pool, else a new ID.
pub async fn lease(database: &Database, wanted: Option<ReplicaId>) -> Lease {
    // Without locks or a working pool, only a single-session ID is safe.
    let pooled = lease_pooled(database, wanted).await.ok().flatten();
    pooled.unwrap_or_else(|| Lease::for_session(random_id(database)))
}

/// Removes an ID from the pool.
pub(super) async fn retire(database: &Database, replica: ReplicaId) -> Result<()> {
    database.reconnect(Duration::ZERO).await?;
    let mut changes = Changes::default();
    changes.set_row(key(database, replica), None);
    match database.write(&changes, None, Duration::ZERO).await {
        // A full disk may have no room even for a deletion.
        Err(_) if database.backend.keep_lock(&lock_name(replica)).await => Ok(()),
        result => result,
    }
}

/// The first part of the pool's keys. It includes the backend's epoch, which changes when the data is copied or restored, so a copy
/// starts with an empty pool.
fn section(database: &Database) -> String {
    let sees_marks = || database.environment.is_retired(ReplicaId::new(0)).is_some();
    match database.backend.epoch() {
        Some(epoch) => [POOL, ":", &epoch].concat(),
        None if sees_marks() => POOL.into(),
        None => [POOL, ":worker"].concat(),
    }
}

/// Returns the IDs in the pool, leased or not, in order.
///
/// # Errors
/// When the pool cannot be read.
pub async fn ids(database: &Database) -> Result<Vec<ReplicaId>> {
    database.read(|view| read_ids(database, view)).await
}

fn read_ids(database: &Database, view: &View<'_>) -> Vec<ReplicaId> {
    let keys = view.keys(Range::under(Key::new(&[&section(database)])));
    let is_usable = |it: &ReplicaId| database.environment.is_retired(*it) != Some(true);
    keys.filter_map(id_of).filter(is_usable).collect()
}

/// Returns the ID that a key of the pool names.
pub fn id_of(key: &Key) -> Option<ReplicaId> {
    let id = u64::from_str_radix(key.text(1), 16);
    id.ok().map(ReplicaId::new)
}

async fn lease_pooled(database: &Database, wanted: Option<ReplicaId>) -> Result<Option<Lease>> {
    let lease = |replica, lock, is_unique| Lease {
        replica,
        lock: Some(lock),
        is_retired: false,
        is_unique,
    };
    let detects_copies = database.backend.epoch().is_some();
    let preloaded_pool = database.read_preloaded(|view| read_ids(database, view));
    if let Some((replica, lock)) = database.preloaded.take().locked
        && preloaded_pool.is_some_and(|it| it.contains(&replica))
    {
        return Ok(Some(lease(replica, lock, detects_copies)));
    }
    let mut pool = ids(database).await?;
    if let Some(place) = wanted.and_then(|wanted| pool.iter().position(|&id| id == wanted)) {
        pool.swap(0, place);
    }
    for &replica in &pool {
        match database.backend.try_lock(&lock_name(replica)).await {
            // The ID may have been retired between reading the pool and taking the lock.
            LockResult::Held(lock) if ids(database).await?.contains(&replica) => {
                return Ok(Some(lease(replica, lock, detects_copies)));
            }
            LockResult::Held(_) | LockResult::Busy => {}
            LockResult::Unsupported => return Ok(None),
        }
    }
    let new = random_id(database);
    let replica = pool.first().map_or(new, |&it| family::member(it, new));
    // The lock comes first, so that no other tab can lease the new entry.
    let LockResult::Held(lock) = database.backend.try_lock(&lock_name(replica)).await else {
        return Ok(None);
    };
    let mut changes = Changes::default();
    add(database, &mut changes, replica);
    database.write(&changes, None, Duration::ZERO).await?;
    Ok(Some(lease(replica, lock, true)))
}

/// Adds the write that puts an ID into the pool.
pub(super) fn add(database: &Database, changes: &mut Changes, replica: ReplicaId) {
    let bytes = record::encode(Kind::Replica, &[]);
    changes.set_row(key(database, replica), Some((*bytes).into()));
}

fn random_id(database: &Database) -> ReplicaId {
    ReplicaId::new(database.environment.random())
}

fn key(database: &Database, replica: ReplicaId) -> Key {
    Key::new(&[&section(database), &replica.to_string()])
}

/// Returns whether a client holds an ID of the pool.
pub(super) async fn is_in_use(database: &Database) -> Result<bool> {
    for replica in ids(database).await? {
        if matches!(
            database.backend.try_lock(&lock_name(replica)).await,
            LockResult::Busy
        ) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the name of an ID's lock.
pub fn lock_name(replica: ReplicaId) -> String {
    String::from("dw:") + &replica.to_string()
}
