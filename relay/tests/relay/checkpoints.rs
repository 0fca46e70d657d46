//! Checkpoints: the catch-up deltas that they keep for outdated replicas, and the erased content that they must drop.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use driftwood_crdt::{Delta, Doc, ReplicaId};
use driftwood_store::{MemoryStore, Store, StoreOptions};
use driftwood_sync::{Input, Level};
use proptest::prelude::*;
use tempfile::TempDir;

use crate::staged::Staged;
use crate::store_contract::{ON_DISK, append, on_each, replay};
use crate::support::{Author, Guest, Relay, name, noise, soon, until};

const SECRET: &str = "Rumpelstiltskin";

/// Updates `copy` in small batches, as a connection would. Returns the number of bytes loaded.
fn catch_up(store: &dyn Store, copy: &mut Doc) -> usize {
    let mut bytes = 0;
    loop {
        let some = store.load_some(&name("trip"), copy.version(), 500);
        let some = some.expect("loaded");
        if some.is_empty() {
            return bytes;
        }
        for delta in some {
            bytes += delta.len();
            copy.merge_without_events(&delta).expect("no gap");
        }
    }
}

/// Replaces a letter somewhere in `body`.
fn correct(doc: &mut Doc, number: usize) -> Delta {
    let at = number * 7_919 % doc.text("body").len();
    let mut edit = doc.edit(0);
    edit.text("body")
        .replace(at..at + 1, "x")
        .expect("in range");
    edit.commit()
}

fn set_secret(doc: &mut Doc) -> Delta {
    let mut edit = doc.edit(0);
    edit.map("m").set("name", SECRET).expect("within limits");
    edit.commit()
}

fn erase_secret(doc: &mut Doc) -> Delta {
    let mut edit = doc.edit(0);
    assert!(edit.map("m").erase("name").expect("it is there"));
    edit.commit()
}

fn has_secret(deltas: &[Arc<[u8]>]) -> bool {
    deltas.iter().any(|bytes| {
        let plain = Delta::decode(bytes).expect("intact").canonical();
        String::from_utf8_lossy(&plain).contains(SECRET)
    })
}

#[test]
fn a_replica_behind_a_checkpoint_catches_up_incrementally() {
    on_each(|store| {
        let mut author = Author::new(1);
        append(store, "trip", &author.write(&noise(0, 100_000)));
        let mut copies = Vec::new();
        for number in 0..900 {
            if number % 200 == 0 {
                copies.push((900 - number, author.doc.clone()));
            }
            append(store, "trip", &correct(&mut author.doc, number));
            if number % 300 == 299 {
                store.checkpoint(&name("trip")).expect("checkpointed");
            }
        }
        for (lacked, mut copy) in copies {
            let bytes = catch_up(store, &mut copy);
            assert!(bytes < 25 * (lacked + 128), "{bytes} bytes for {lacked}");
            assert_eq!(copy.canonical(), author.doc.canonical());
        }
        let all = catch_up(store, &mut Doc::new(ReplicaId::new(2)));
        assert!(all < author.doc.encode_whole().len() + 4_000, "{all} bytes");
    });
}

#[test]
fn catch_up_deltas_take_at_most_a_quarter_of_the_state_size() {
    on_each(|store| {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut first = None;
        for number in 0..400 {
            let mut edit = doc.edit(0);
            let key = (number % 40).to_string();
            edit.map("m").set(&key, noise(number, 4_000)).expect("fits");
            append(store, "trip", &edit.commit());
            first.get_or_insert_with(|| doc.clone());
        }
        store.checkpoint(&name("trip")).expect("checkpointed");
        let stored = store.document(&name("trip")).expect("read").expect("known");
        let sent = catch_up(store, &mut first.expect("an early copy"));
        let state = doc.encode_whole().len();
        assert!(stored.bytes as usize <= sent + state / 4 + 1_000);
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Two replicas edit, sometimes diverge for long, and sometimes upload their full state. Each step is a replica
    /// index and an action code.
    #[test]
    fn a_replica_at_any_past_version_can_catch_up(steps in prop::collection::vec((0..2usize, 0..60u8), 1..120)) {
        let store = MemoryStore::new();
        let mut author = Author::new(1);
        append(&store, "trip", &author.write(&noise(0, 20_000)));
        let mut docs = [author.doc, Doc::new(ReplicaId::new(2))];
        catch_up(&store, &mut docs[1]);
        let mut copies = Vec::new();
        for (number, (who, what)) in steps.into_iter().enumerate() {
            let doc = &mut docs[who];
            let held = store.version(&name("trip")).expect("read").expect("known");
            match what {
                0..=5 => store.checkpoint(&name("trip")).expect("checkpointed"),
                6 => append(&store, "trip", &doc.whole()),
                7..=20 => drop(catch_up(&store, doc)),
                21..=30 => (0..8).for_each(|_| drop(correct(doc, number))),
                _ => {
                    if !held.includes(doc.version()) {
                        append(&store, "trip", &doc.delta_since(&held));
                    }
                    for more in 0..usize::from(what) {
                        append(&store, "trip", &correct(doc, number / 4 + more / 2));
                    }
                }
            }
            copies.push(doc.clone());
        }
        store.checkpoint(&name("trip")).expect("checkpointed");
        let all = replay(&store, "trip");
        for mut copy in copies {
            let mut wanted = copy.clone();
            wanted.merge(&all.whole()).expect("a full state merges");
            catch_up(&store, &mut copy);
            prop_assert!(copy.canonical() == wanted.canonical());
        }
    }
}

#[test]
fn a_checkpoint_removes_erased_content() {
    on_each(|store| {
        let mut author = Author::new(1);
        append(store, "trip", &author.write(&noise(0, 50_000)));
        let early = author.doc.version().clone();
        append(store, "trip", &set_secret(&mut author.doc));
        for number in 0..300 {
            append(store, "trip", &correct(&mut author.doc, number));
        }
        store.checkpoint(&name("trip")).expect("checkpointed");
        let sent = |since| store.load_since(&name("trip"), since).expect("loaded");
        assert!(has_secret(&sent(&early)) && store.due().is_empty());

        append(store, "trip", &erase_secret(&mut author.doc));
        append(store, "trip", &author.write("after"));
        assert_eq!(store.due(), [name("trip")]);
        store.checkpoint(&name("trip")).expect("checkpointed");
        assert!(!has_secret(&sent(&early)));
        assert!(!has_secret(&store.load(&name("trip")).expect("loaded")));
        assert_eq!(replay(store, "trip").canonical(), author.doc.canonical());
        append(store, "trip", &author.write("more"));
        assert!(store.due().is_empty());
    });
}

#[tokio::test]
async fn erased_content_left_in_the_log_is_removed_after_a_restart() {
    for (kind, open) in ON_DISK {
        for without_index in [false, true] {
            let folder = TempDir::new().expect("temporary folder");
            let open = || open(folder.path(), &StoreOptions::default()).expect("a store");
            let (store, mut doc) = (open(), Doc::new(ReplicaId::new(1)));
            append(&*store, "trip", &set_secret(&mut doc));
            append(&*store, "trip", &erase_secret(&mut doc));
            drop(store);
            if without_index && kind == "log" {
                std::fs::remove_dir_all(folder.path().join("index")).expect("the index exists");
            }
            let store: Arc<dyn Store> = open().into();
            let relay = Relay::start(Arc::clone(&store)).await;
            until_erased(&*store).await;
            relay.stop().await.expect("a clean shutdown");
            drop(store);
            assert!(open().due().is_empty(), "{kind}");
        }
    }
}

#[tokio::test]
async fn removing_erased_content_from_the_log_is_retried_after_a_full_disk() {
    let (store, mut doc) = (Arc::new(Staged::default()), Doc::new(ReplicaId::new(1)));
    append(&*store, "trip", &set_secret(&mut doc));
    append(&*store, "trip", &erase_secret(&mut doc));
    store.full_once.store(true, Ordering::Relaxed);
    let relay = Relay::start(Arc::clone(&store) as Arc<dyn Store>).await;
    until_erased(&*store).await;
    relay.stop().await.expect("a clean shutdown");
}

async fn until_erased(store: &dyn Store) {
    soon("the secret is gone from the log", async {
        while has_secret(&store.load(&name("trip")).expect("loaded")) {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// The client writes and erases a secret twice. The second erasure arrives during the minimum pause between checkpoints. The
/// relay must still remove the secret, although no later write triggers a checkpoint.
#[tokio::test]
async fn a_new_client_does_not_receive_erased_content() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
    let relay = Relay::start(Arc::clone(&store)).await;
    let mut ann = Guest::at(relay.address, 1, "trip");
    ann.write("trip", &noise(0, 200_000));
    for _ in 0..2 {
        for change in [set_secret, erase_secret] {
            let document = name("trip");
            let author = ann.client.host_mut().authors.get_mut(&document);
            let delta = change(&mut author.expect("open").doc).encode().into();
            ann.client.handle(Input::Local { document, delta });
        }
        until("it is saved", [&mut ann], |[ann]| {
            ann.saved("trip", Level::Relay)
        })
        .await;
        until_erased(&*store).await;
    }
    let mut bob = Guest::at(relay.address, 2, "trip");
    until("bob has all", [&mut ann, &mut bob], |[ann, bob]| {
        bob.version("trip") == ann.version("trip")
    })
    .await;
    assert!(!has_secret(&bob.log("trip")));
    relay.stop().await.expect("a clean shutdown");
}
