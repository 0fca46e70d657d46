//! Relays that are linked by `--peer`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use driftwood_crdt::VersionVector;
use driftwood_relay::config::Config;
use driftwood_store::MemoryStore;
use driftwood_sync::Level;
use tokio::sync::watch;

use crate::loopback::http;
use crate::operation::{get, metric};
use crate::proxy::Proxy;
use crate::support::{Guest, Program, Relay, copy_folder, soon, until};

fn replicated(guest: &Guest) -> bool {
    guest.saved("trip", Level::Replicated)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_relays_converge_and_one_that_was_killed_catches_up() {
    let (first_data, second_data) = (tempfile::tempdir(), tempfile::tempdir());
    let first_data = first_data.expect("temporary folder");
    let second_data = second_data.expect("temporary folder");
    let first = Program::start(first_data.path(), "127.0.0.1:0", &[]);
    let second = Program::start(second_data.path(), "127.0.0.1:0", &[first.address]);
    let mut ann = Guest::at(first.address, 1, "trip");
    let mut bob = Guest::at(second.address, 2, "trip");

    ann.write("trip", "one ");
    bob.write("trip", "two ");
    until(
        "both edits are replicated",
        [&mut ann, &mut bob],
        |[ann, bob]| {
            ann.version("trip") == bob.version("trip") && replicated(ann) && replicated(bob)
        },
    )
    .await;
    assert_eq!(ann.body("trip"), bob.body("trip"));

    // A single relay acknowledges changes as saved, but not as replicated.
    let second_address = second.kill();
    ann.write("trip", "alone ");
    until("ann is saved on one relay", [&mut ann], |[ann]| {
        ann.saved("trip", Level::Relay)
    })
    .await;
    bob.write("trip", "offline ");
    assert!(!replicated(&ann));

    let second = Program::start(
        second_data.path(),
        &second_address.to_string(),
        &[first.address],
    );
    until(
        "the relay that returned caught up",
        [&mut ann, &mut bob],
        |[ann, bob]| {
            ann.version("trip") == bob.version("trip") && replicated(ann) && replicated(bob)
        },
    )
    .await;
    assert!(bob.body("trip").contains("alone ") && ann.body("trip").contains("offline "));

    // Now the relay that accepted the link is killed, and the dialling relay must reconnect.
    let first_address = first.kill();
    bob.write("trip", "more ");
    until("bob is saved on one relay", [&mut bob], |[bob]| {
        bob.saved("trip", Level::Relay)
    })
    .await;
    assert!(!replicated(&bob));
    let _first = Program::start(first_data.path(), &first_address.to_string(), &[]);
    until("they converge again", [&mut ann, &mut bob], |[ann, bob]| {
        ann.version("trip") == bob.version("trip") && replicated(ann) && replicated(bob)
    })
    .await;
    drop(second);
}

/// Waits until a new client has received at least `wanted` from the relay.
async fn reads(relay: &Program, replica: u64, wanted: &VersionVector) {
    let mut stranger = Guest::at(relay.address, replica, "trip");
    until(
        "a new client has everything",
        [&mut stranger],
        |[stranger]| stranger.version("trip").includes(wanted),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_restored_from_an_old_copy_recovers_the_missing_changes() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let [data, old, other] = ["data", "old", "other"].map(|name| folder.path().join(name));
    let first = Program::start(&data, "127.0.0.1:0", &[]);
    let address = first.address;
    let listen = address.to_string();
    let mut ann = Guest::at(address, 1, "trip");
    ann.write("trip", "old ");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    assert!(first.signal("TERM").await.success());
    copy_folder(&data, &old);

    // Case 1: a client restores the relay's lost changes. Ann still has every change that the relay acknowledged.
    let first = Program::start(&data, &listen, &[]);
    ann.write("trip", "new ");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    first.kill();
    std::fs::remove_dir_all(&data).expect("removed");
    copy_folder(&old, &data);
    let first = Program::start(&data, &listen, &[]);
    until("she is back", [&mut ann], |[ann]| {
        ann.client.node().links().any(|link| link.node.is_some())
    })
    .await;
    ann.write("trip", "newer ");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    reads(&first, 10, ann.version("trip")).await;

    // Case 2: a peer relay restores the lost changes, after Ann has disconnected.
    let second = Program::start(&other, "127.0.0.1:0", &[address]);
    until("on two relays", [&mut ann], |[ann]| replicated(ann)).await;
    let version = ann.version("trip").clone();
    drop(ann);
    first.kill();
    std::fs::remove_dir_all(&data).expect("removed");
    copy_folder(&old, &data);
    let first = Program::start(&data, &listen, &[]);
    reads(&first, 11, &version).await;
    drop(second);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_started_from_a_copied_folder_acts_as_a_separate_relay() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let [data, clone] = ["data", "clone"].map(|name| folder.path().join(name));
    let first = Program::start(&data, "127.0.0.1:0", &[]);
    let mut ann = Guest::at(first.address, 1, "trip");
    ann.write("trip", "both ");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    let listen = first.address.to_string();
    assert!(first.signal("TERM").await.success());
    copy_folder(&data, &clone);
    let first = Program::start(&data, &listen, &[]);
    let clone = Program::start(&clone, "127.0.0.1:0", &[first.address]);
    let mut bob = Guest::at(clone.address, 2, "trip");
    ann.write("trip", "ann's ");
    bob.write("trip", "bob's ");
    until(
        "both clients converge",
        [&mut ann, &mut bob],
        |[ann, bob]| {
            ann.version("trip") == bob.version("trip") && replicated(ann) && replicated(bob)
        },
    )
    .await;
    assert_eq!(ann.body("trip").len(), "both ann's bob's ".len());
    assert_eq!(ann.problems(), []);
}

async fn relay(peers: &[&Proxy]) -> Relay {
    let config = Config {
        listen: "127.0.0.1:0".into(),
        peers: peers
            .iter()
            .map(|peer| format!("ws://{}", peer.address))
            .collect(),
        ..Config::default()
    };
    Relay::start_with(&config, Arc::new(MemoryStore::new())).await
}

#[tokio::test]
async fn three_relays_in_a_ring_with_a_duplicate_connection_converge() {
    let mut targets = Vec::new();
    let mut proxies = Vec::new();
    for _ in 0..3 {
        let (target, wanted) = watch::channel(None);
        targets.push(target);
        proxies.push(Proxy::start(wanted).await);
    }
    // The first two relays dial each other, which creates a duplicate connection. The third relay closes the ring.
    let relays = [
        relay(&[&proxies[1]]).await,
        relay(&[&proxies[0]]).await,
        relay(&[&proxies[0], &proxies[1]]).await,
    ];
    for (target, relay) in targets.iter().zip(&relays) {
        target.send_replace(Some(relay.address));
    }
    let [mut ann, mut bob, mut cat] =
        [0, 1, 2].map(|at| Guest::at(relays[at].address, at as u64 + 1, "trip"));
    for round in 0..20 {
        ann.write("trip", &format!("a{round} "));
        bob.write("trip", &format!("b{round} "));
        cat.write("trip", &format!("c{round} "));
    }
    until(
        "all converge",
        [&mut ann, &mut bob, &mut cat],
        |[ann, bob, cat]| {
            ann.version("trip") == bob.version("trip")
                && bob.version("trip") == cat.version("trip")
                && [ann, bob, cat].iter().all(|guest| replicated(guest))
        },
    )
    .await;
    assert_eq!(ann.body("trip").len(), "a0 ".len() * 30 + "a10 ".len() * 30);
    assert_eq!(ann.body("trip"), bob.body("trip"));
    assert_eq!(ann.body("trip"), cat.body("trip"));
    for relay in relays {
        relay.stop().await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn the_replication_lag_metric_grows_while_no_peer_is_reachable() {
    let (target, targets) = watch::channel(None);
    let proxy = Proxy::start(targets).await;
    let near = relay(&[&proxy]).await;
    let lag = async || {
        let text = http(near.address, &get("/metrics")).await;
        metric(&text, "driftwood_gossip_lag_seconds")
    };
    let mut ann = Guest::at(near.address, 1, "trip");
    ann.write("trip", "alone");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    let (first, second) = (lag().await, lag().await);
    assert!(0.0 < first && first <= second, "{first} {second}");
    let far = relay(&[]).await;
    target.send_replace(Some(far.address));
    until("replicated", [&mut ann], |[ann]| replicated(ann)).await;
    assert!(lag().await <= 0.0);
}

#[tokio::test]
async fn documents_stored_before_peering_are_replicated() {
    let alone = relay(&[]).await;
    let mut ann = Guest::at(alone.address, 1, "trip");
    ann.open("work");
    ann.write("trip", "old ");
    ann.write("work", "old too ");
    until("saved", [&mut ann], |[ann]| {
        ann.saved("trip", Level::Relay) && ann.saved("work", Level::Relay)
    })
    .await;
    let (_target, target) = watch::channel(Some(alone.address));
    let proxy = Proxy::start(target).await;
    let newcomer = relay(&[&proxy]).await;
    let mut bob = Guest::at(newcomer.address, 2, "work");
    until(
        "the new relay has the documents",
        [&mut ann, &mut bob],
        |[ann, bob]| bob.body("work") == "old too " && replicated(ann),
    )
    .await;
    newcomer.stop().await.expect("a clean shutdown");
    alone.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_relay_that_dials_itself_drops_the_link_and_keeps_serving() {
    let (set_target, target) = watch::channel(None);
    let mut proxy = Proxy::start(target).await;
    let relay = relay(&[&proxy]).await;
    set_target.send_replace(Some(relay.address));
    soon(
        "the link is dropped",
        proxy.ended.wait_for(|ended| *ended == 1),
    )
    .await
    .expect("running");

    let mut ann = Guest::at(relay.address, 1, "trip");
    ann.write("trip", "x");
    until("saved", [&mut ann], |[ann]| ann.saved("trip", Level::Relay)).await;
    assert!(!replicated(&ann), "a link to itself is not replication");
    assert_eq!(
        proxy.opened.load(Ordering::Relaxed),
        1,
        "and it is not dialled again"
    );
    relay.stop().await.expect("a clean shutdown");
}
