use driftwood_client_core::storage::replica_pool::{ids, lease};
use driftwood_client_core::storage::store::Store;
use wasm_bindgen_test::wasm_bindgen_test;

use super::{unique, unlocked, until_async};
use crate::platform::locks::{LockResult, try_lock};
use crate::storage::opening;

#[wasm_bindgen_test]
async fn a_web_lock_is_busy_until_its_holder_drops_it() {
    let name = unique("lock");
    let LockResult::Held(lock) = try_lock(&name).await else {
        panic!("a new lock must be free")
    };
    assert!(matches!(try_lock(&name).await, LockResult::Busy));
    drop(lock);
    until_async("the lock is released", async || {
        matches!(try_lock(&name).await, LockResult::Held(_))
    })
    .await;
}

#[wasm_bindgen_test]
async fn replica_ids_are_leased_exclusively_and_return_to_the_pool() {
    let name = unique("db");
    let db = opening::open(&name).await.expect("opening succeeds");
    let (first, second) = (lease(&db, None).await, lease(&db, None).await);
    assert_ne!(first.replica, second.replica);
    let pool = ids(&db).await.expect("the read succeeds");
    assert_eq!(pool.len(), 2);
    assert!(pool.contains(&first.replica) && pool.contains(&second.replica));

    let (one, two) = (first.replica, second.replica);
    drop(first);
    drop(second);
    // Twenty consecutive sessions each get the ID that they ask for, so the pool does not grow.
    for _ in 0..10 {
        for wanted in [one, two] {
            unlocked(wanted).await;
            assert_eq!(lease(&db, Some(wanted)).await.replica, wanted);
        }
    }
    assert_eq!(ids(&db).await.expect("the read succeeds"), pool);
}

#[wasm_bindgen_test]
async fn a_retired_id_is_never_leased_again() {
    let name = unique("db");
    let db = opening::open(&name).await.expect("opening succeeds");
    let first = lease(&db, None).await;
    let bad = first.replica;
    assert!(Store::new(db.clone(), Box::new(drop)).retire(bad).await);
    drop(first);
    unlocked(bad).await;
    let next = lease(&db, Some(bad)).await;
    assert_ne!(next.replica, bad);
    assert_eq!(ids(&db).await.expect("the read succeeds"), [next.replica]);
}
