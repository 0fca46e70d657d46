//! The pool of replica IDs that the tabs of a namespace lease.
//!
//! Two writers with one ID would make replicas diverge silently. A tab therefore uses an ID only while it holds the
//! ID's lock, stores the ID before its first use, and reads documents only after taking the lock. IDs are random
//! and return to the pool when their tab closes, so the pool grows with the peak number of tabs.

use driftwood_crdt::ReplicaId;
use driftwood_sync::family;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::platform::locks::{Lock, LockResult};
use crate::platform::{host, local_storage};
use crate::setup::{Setup, has_adapter};
use crate::storage::database::{Database, Operation, prefix};
use crate::storage::indexeddb::page_cache;
use crate::storage::record::{self, Kind};

/// The prefix of the `localStorage` keys that mark IDs as retired. The value is empty, unless the ID only awaits a replay.
const RETIRED: &str = "driftwood-retired:";

/// The right to write under a replica ID, until this is dropped.
pub(crate) type Lease = driftwood_client_core::driver::Lease<Lock>;

/// Leases `wanted` if it is free, else any free ID of the pool, else a new ID.
pub(crate) async fn lease(database: &Database, wanted: Option<ReplicaId>) -> Lease {
    loop {
        let hidings = page_cache::hidings();
        match lease_pooled(database, wanted).await {
            Ok(Some(_)) if hidings != page_cache::hidings() => {}
            Ok(Some(lease)) => return lease,
            // Without locks or a working pool, only a single-session ID is safe.
            Ok(None) | Err(_) => return Lease::for_session(random_id()),
        }
    }
}

/// Removes an ID from the pool.
///
/// # Errors
/// When the pool cannot be written.
pub(crate) async fn retire(database: &Database, replica: ReplicaId) -> Result<(), Failure> {
    database.reconnect(0.0).await?;
    let queued = database.write(&[(key(database, replica), None)], &[])?;
    match (queued.complete().await, database) {
        // A full disk may have no room even for a deletion.
        (Err(_), Database::Adapter(it)) if it.keep_lock(&lock_name(replica)).await => Ok(()),
        (result, _) => result.map(drop),
    }
}

/// Retires an ID without IndexedDB, which may be hanging. Returns whether changes may now be sent unstored.
///
/// Workers have no `localStorage`. They have their own pool instead, and always check its IDs against a relay before
/// they write under them; see [`driftwood_client_core::identity`].
///
/// An adapter's pool is trusted without that check, so its IDs can only be retired through the adapter.
pub(crate) fn retire_without_database(setup: &Setup, replica: ReplicaId) -> bool {
    !has_adapter(setup)
        && (!local_storage::exists() || local_storage::set(&retired_key(replica), ""))
}

/// Keeps IDs from being leased until [`end_replay`]; see [`crate::storage::stash`].
pub(crate) fn retire_until_replay(database: &str, replicas: &[ReplicaId]) {
    for key in replicas.iter().map(|&replica| retired_key(replica)) {
        if local_storage::get(&key).is_none() {
            local_storage::set(&key, &host::fingerprint(&[database]));
        }
    }
}

/// Returns the IDs of [`retire_until_replay`] to the pool, or retires them permanently if the stash lacks some of their changes.
pub(crate) fn end_replay(database: &str, is_complete: bool) {
    for (key, value) in local_storage::entries(RETIRED) {
        if value != host::fingerprint(&[database]) {
            continue;
        }
        if is_complete {
            local_storage::remove(&key);
        } else {
            local_storage::set(&key, "");
        }
    }
}

fn retired_key(replica: ReplicaId) -> String {
    format!("{RETIRED}{replica}")
}

/// The key prefix of the pool. It includes the database's epoch, which changes when the data is copied or restored, so a copy
/// starts with an empty pool.
fn section(database: &Database) -> String {
    match database.epoch() {
        Some(epoch) => format!("id:{epoch}"),
        None if local_storage::exists() => "id".into(),
        None => "worker-id".into(),
    }
}

/// The IDs in the pool, leased or not, in order.
///
/// # Errors
/// When the pool cannot be read.
pub(crate) async fn ids(database: &Database) -> Result<Vec<ReplicaId>, Failure> {
    let keys = database.keys(&prefix(&[&section(database)])?).await?;
    Ok(keys
        .iter()
        .filter_map(|key| Array::from(key).get(1).as_string())
        .filter_map(|id| u64::from_str_radix(&id, 16).ok())
        .map(ReplicaId::new)
        .filter(|&id| {
            matches!(database, Database::Adapter(_))
                || local_storage::get(&retired_key(id)).is_none()
        })
        .collect())
}

async fn lease_pooled(
    database: &Database,
    wanted: Option<ReplicaId>,
) -> Result<Option<Lease>, Failure> {
    let mut pool = ids(database).await?;
    if let Some(place) = wanted.and_then(|wanted| pool.iter().position(|&id| id == wanted)) {
        pool.swap(0, place);
    }
    for &replica in &pool {
        match database.try_lock(&lock_name(replica)).await {
            LockResult::Held(lock) => {
                // Check the pool again: the ID may have been retired between reading the pool and taking the lock.
                if ids(database).await?.contains(&replica) {
                    return Ok(Some(Lease {
                        replica,
                        lock: Some(lock),
                        is_retired: false,
                        is_unique: database.epoch().is_some(),
                    }));
                }
            }
            LockResult::Busy => {}
            LockResult::Unsupported => return Ok(None),
        }
    }
    let new = random_id();
    mint(
        database,
        pool.first().map_or(new, |&it| family::member(it, new)),
    )
    .await
}

async fn mint(database: &Database, replica: ReplicaId) -> Result<Option<Lease>, Failure> {
    let LockResult::Held(lock) = database.try_lock(&lock_name(replica)).await else {
        return Ok(None);
    };
    // The lock comes first, so that no other tab can lease the new entry.
    database
        .write(&[entry(database, replica)], &[])?
        .complete()
        .await?;
    Ok(Some(Lease {
        replica,
        lock: Some(lock),
        is_retired: false,
        is_unique: true,
    }))
}

/// The write that adds an ID to the pool.
pub(crate) fn entry(database: &Database, replica: ReplicaId) -> Operation {
    let bytes = record::encode(Kind::Replica, &[]);
    (
        key(database, replica),
        Some(Uint8Array::from(&*bytes).into()),
    )
}

pub(crate) fn random_id() -> ReplicaId {
    ReplicaId::new(host::random_u64())
}

fn key(database: &Database, replica: ReplicaId) -> JsValue {
    Array::of2(&section(database).into(), &replica.to_string().into()).into()
}

pub(crate) fn lock_name(replica: ReplicaId) -> String {
    String::from("dw:") + &replica.to_string()
}
