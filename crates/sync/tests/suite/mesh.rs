//! Replication between relays.

use std::time::Duration;

use driftwood_sync::{Config, Input, Level, LinkKind, NodeId, Role};

use crate::world::{World, name};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const OPEN: u8 = 0x02;
const DELTA: u8 = 0x04;
const GAP: u8 = 0x06;
const CHANGES: u8 = 0x09;
const SINCE: u8 = 0x10;

fn link(world: &mut World, a: usize, b: usize) {
    // The accepting side does not yet know that its peer is a relay, so its link kind is `Down`.
    world.route(a, b, (LinkKind::Mesh, LinkKind::Down));
}

#[test]
fn changes_reach_the_other_relay_and_count_as_replicated() {
    let mut world = World::new(1);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[b], "notes");
    world.connect_all();
    world.settle();
    world.type_text(anna, "notes", "hello");
    world.settle();
    assert_eq!(world.text(ben, "notes"), "hello");
    for host in [anna, a, b] {
        let saved = world.saved(anna, host, "notes", Level::Replicated);
        assert_eq!(
            saved,
            world.made(anna, "notes"),
            "the writer and both relays know that it is replicated"
        );
    }
    world.run(Duration::from_secs(3));
    let saved = world.saved(anna, ben, "notes", Level::Replicated);
    assert_eq!(
        saved,
        world.made(anna, "notes"),
        "the reader knows that it is replicated"
    );
    world.check_saved();
    // Once the document is open, a change costs one message per hop.
    world.delivered.clear();
    world.type_text(ben, "notes", "x");
    world.settle();
    assert_eq!(world.delivered[&DELTA], 3);
    assert_eq!(world.delivered.get(&OPEN), None);
    for host in [ben, a, b] {
        let saved = world.saved(ben, host, "notes", Level::Replicated);
        assert_eq!(
            saved,
            world.made(ben, "notes"),
            "host {host} knows that it is replicated"
        );
    }
    world.check_converged("notes");
}

#[test]
fn future_dated_change_accepted_by_one_relay_reaches_the_other() {
    let mut world = World::new(1);
    let day = Duration::from_hours(24);
    let a = world.add(Role::Relay, |config| config.limits.clock_ahead = day * 4);
    let b = world.relay();
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[b], "notes");
    world.connect_all();
    world.settle();
    let later = world.now + day * 3;
    let effects = world.hosts[anna].edit(later, &name("notes"), |edit| {
        edit.map("meta")
            .set("title", "from the day after tomorrow")
            .unwrap();
    });
    world.apply(anna, effects);
    world.type_text(ben, "notes", "today");
    world.settle();
    let saved = world.saved(anna, anna, "notes", Level::Replicated);
    assert_eq!(saved, world.made(anna, "notes"));
    world.check_converged("notes");
}

/// Returns two relays that are about to connect, and a client. The first relay holds an unflushed
/// change.
fn unflushed() -> (World, [usize; 3]) {
    let mut world = World::new(11);
    let (a, b) = (world.relay(), world.relay());
    let anna = world.client(&[a], "notes");
    world.connect_all();
    world.type_text(anna, "notes", "flushed ");
    world.settle();
    world.type_text(anna, "notes", "x");
    world.work(anna);
    while world.deliver(false) {}
    link(&mut world, a, b);
    (world, [a, b, anna])
}

#[test]
fn a_relay_with_unflushed_changes_syncs_with_a_new_peer() {
    let (mut world, [_, b, _]) = unflushed();
    world.connect_all();
    for _ in 0..20 {
        while world.deliver(false) {}
    }
    assert!(world.hosts[b].node.version(&name("notes")).is_some());
    world.settle();
    world.check_converged("notes");
}

#[test]
fn relay_advertises_only_flushed_changes_to_other_relays() {
    let (mut world, [a, b, anna]) = unflushed();
    // Anna's change reaches the second relay through a direct connection between the two clients. The second relay
    // flushes the change before the first relay does.
    let ben = world.client(&[b], "notes");
    world.route(anna, ben, (LinkKind::Tab, LinkKind::Tab));
    let route = *world.routes.last().unwrap();
    world.connect(route);
    let route = world.routes[world.routes.len() - 2];
    world.connect(route);
    for _ in 0..50 {
        while world.deliver(false) {}
        for host in [anna, ben, b] {
            world.work(host);
        }
    }
    let made = world.made(anna, "notes");
    assert_eq!(world.saved(anna, b, "notes", Level::Relay), made);
    let flushed = world.saved(anna, a, "notes", Level::Relay);
    assert!(flushed > 0 && flushed < made);
    world.connect_all();
    for _ in 0..50 {
        while world.deliver(false) {}
        for host in [anna, ben, b] {
            world.work(host);
        }
    }
    world.check_saved();
    assert_eq!(world.saved(anna, b, "notes", Level::Replicated), flushed);
    world.settle();
    world.check_saved();
    assert_eq!(world.saved(anna, b, "notes", Level::Replicated), made);
    assert_eq!(world.saved(anna, a, "notes", Level::Replicated), made);
}

#[test]
fn a_change_counts_as_replicated_only_after_the_second_relay_flushes() {
    let mut world = World::new(2);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    world.connect_all();
    world.settle();
    let saved = |world: &World, level| world.saved(anna, anna, "notes", level);
    for _ in 0..2 {
        let before = world.made(anna, "notes");
        world.type_text(anna, "notes", "x");
        let made = world.made(anna, "notes");
        for _ in 0..20 {
            while world.deliver(false) {}
            world.work(anna);
            world.work(a);
        }
        assert_eq!(saved(&world, Level::Relay), made);
        assert_eq!(saved(&world, Level::Replicated), before);
        world.settle();
        assert_eq!(saved(&world, Level::Replicated), made);
    }
}

#[test]
fn reader_is_notified_of_replication_after_a_slow_second_relay_flushes() {
    let mut world = World::new(12);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[a], "notes");
    world.connect_all();
    world.settle();
    world.type_text(anna, "notes", "x");
    for _ in 0..20 {
        while world.deliver(false) {}
        for host in [anna, a, ben] {
            world.work(host);
        }
    }
    world.pass(Duration::from_secs(3));
    while world.deliver(false) {}
    let made = world.made(anna, "notes");
    assert_eq!(world.saved(anna, ben, "notes", Level::Relay), made);
    assert_eq!(world.saved(anna, ben, "notes", Level::Replicated), 0);
    world.run(Duration::from_secs(3));
    assert_eq!(world.saved(anna, ben, "notes", Level::Replicated), made);
}

#[test]
fn a_reconnecting_relay_gets_only_the_changed_documents() {
    let mut world = World::new(3);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "d00");
    for number in 1..40 {
        world.open(anna, &format!("d{number:02}"));
    }
    world.connect_all();
    for number in 0..40 {
        world.type_text(anna, &format!("d{number:02}"), "x");
    }
    world.settle();
    world.crash(b);
    for number in [3, 17] {
        world.type_text(anna, &format!("d{number:02}"), "y");
    }
    world.settle();
    world.delivered.clear();
    world.connect_all();
    world.settle();
    assert_eq!(world.delivered[&CHANGES], 2);
    assert_eq!(world.delivered[&OPEN], 4, "two documents, both ways");
    assert_eq!(world.delivered[&DELTA], 2);
    for document in (0..40).map(|number| format!("d{number:02}")) {
        world.check_converged(&document);
        for relay in [a, b] {
            let saved = world.saved(anna, relay, &document, Level::Replicated);
            assert_eq!(
                saved,
                world.made(anna, &document),
                "equal digests count as replicated"
            );
        }
    }
}

#[test]
fn paginated_listings_find_documents_missing_on_either_side() {
    let mut world = World::new(4);
    let small = |config: &mut Config| config.limits.listed = 3;
    let (a, b) = (world.add(Role::Relay, small), world.add(Role::Relay, small));
    let anna = world.client(&[a], "a0");
    let ben = world.client(&[b], "b0");
    for number in 1..10 {
        world.open(anna, &format!("a{number}"));
    }
    world.connect_all();
    for number in 0..10 {
        world.type_text(anna, &format!("a{number}"), "x");
    }
    world.type_text(ben, "b0", "y");
    world.settle();
    link(&mut world, a, b);
    world.connect_all();
    world.settle();
    assert_eq!(world.hosts[b].node.documents().count(), 11);
    for number in 0..10 {
        world.check_converged(&format!("a{number}"));
    }
    world.check_converged("b0");
    assert!(
        world.delivered[&CHANGES] >= 5,
        "four pages from one relay, one from the other"
    );
}

#[test]
fn hourly_reconciliation_repairs_silent_data_loss() {
    let mut world = World::new(5);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    world.connect_all();
    world.type_text(anna, "notes", "x");
    world.settle();
    world.hosts[b].disk.clear();
    let (document, version) = (name("notes"), driftwood_crdt::VersionVector::new());
    world.input(
        b,
        Input::Shut {
            document: document.clone(),
        },
    );
    world.input(
        b,
        Input::Open {
            document,
            version,
            own: None,
        },
    );
    world.settle();
    world.run(Duration::from_secs(3_602));
    world.check_converged("notes");
}

#[test]
fn an_idle_mesh_only_polls_for_changes() {
    let mut world = World::new(6);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    world.connect_all();
    world.type_text(anna, "notes", "x");
    world.settle();
    world.delivered.clear();
    world.run(Duration::from_secs(125));
    assert_eq!(world.delivered[&SINCE], 4);
    assert_eq!(world.delivered[&CHANGES], 4);
    assert_eq!(world.delivered.get(&OPEN), None);
    assert_eq!(world.delivered.get(&DELTA), None);
    assert_eq!(world.delivered.get(&GAP), None);
}

#[test]
fn change_is_sent_once_between_relays_with_two_connections() {
    let mut world = World::new(7);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    link(&mut world, b, a);
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[b], "notes");
    world.connect_all();
    world.settle();
    for client in [anna, ben, anna, ben] {
        world.type_text(client, "notes", "x");
        world.settle();
    }
    world.delivered.clear();
    for client in [anna, ben] {
        world.type_text(client, "notes", "x");
        world.settle();
    }
    assert_eq!(world.delivered[&DELTA], 6);
    // If either of the two links between the relays fails, changes use the remaining link.
    for client in [anna, ben] {
        let first = world.link_between(a, b).unwrap();
        world.cut(first);
        world.type_text(client, "notes", "y");
        world.settle();
        world.check_converged("notes");
        world.connect_all();
        world.settle();
    }
}

#[test]
fn relays_that_dial_each_other_sync_immediately() {
    for seed in 0..40 {
        let mut world = World::new(seed);
        let (a, b) = (world.relay(), world.relay());
        let anna = world.client(&[a], "notes");
        let ben = world.client(&[b], "trip");
        world.connect_all();
        world.type_text(anna, "notes", "x");
        world.type_text(ben, "trip", "y");
        world.settle();
        link(&mut world, a, b);
        link(&mut world, b, a);
        // The relays may disagree about which link came up first.
        world.connect_all();
        world.settle();
        for document in ["notes", "trip"] {
            world.check_converged(document);
        }
    }
}

#[test]
fn changes_do_not_loop_in_a_ring() {
    let mut world = World::new(8);
    let relays: Vec<usize> = (0..4).map(|_| world.relay()).collect();
    for at in 0..4 {
        link(&mut world, relays[at], relays[(at + 1) % 4]);
    }
    let anna = world.client(&[relays[0]], "notes");
    let ben = world.client(&[relays[2]], "notes");
    world.connect_all();
    world.settle();
    world.type_text(anna, "notes", "a");
    world.settle();
    world.delivered.clear();
    world.type_text(ben, "notes", "b");
    world.settle();
    assert_eq!(world.text(anna, "notes"), "ba");
    assert!(world.delivered[&DELTA] <= 7, "{}", world.delivered[&DELTA]);
    world.check_converged("notes");
}

#[test]
fn a_relay_that_dials_itself_closes_the_link() {
    let mut world = World::new(9);
    let twin = |config: &mut Config| config.node = NodeId(99);
    let (a, b) = (world.add(Role::Relay, twin), world.add(Role::Relay, twin));
    link(&mut world, a, b);
    world.connect_all();
    world.settle();
    assert!(world.closes.iter().any(|&(code, _)| code == 4403));
    assert_eq!(world.link_between(a, b), None);
}

#[test]
fn relay_detects_that_two_of_its_peer_relays_share_a_node_id() {
    let mut world = World::new(14);
    let twin = |config: &mut Config| config.node = NodeId(99);
    let (a, b) = (world.add(Role::Relay, twin), world.add(Role::Relay, twin));
    let c = world.relay();
    link(&mut world, c, a);
    link(&mut world, c, b);
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[b], "trip");
    world.connect_all();
    world.settle();
    for _ in 0..20 {
        world.type_text(anna, "notes", "x");
        world.settle();
    }
    world.type_text(ben, "trip", "x");
    world.settle();
    world.run(Duration::from_secs(130));
    let clash = (4403, driftwood_sync::ErrorCode::NodeIdClash);
    assert!(world.closes.contains(&clash), "{:?}", world.closes);
}

/// Relays must catch up when they reconnect, not at the next periodic poll, so the clock stands still after the reconnect.
#[test]
fn relays_converge_on_reconnect_while_clients_are_offline() {
    const DOCUMENTS: [&str; 3] = ["plans", "notes", "trip"];
    let (chain, ring) = ([(0, 1), (1, 2)], [(0, 1), (1, 2), (2, 0)]);
    for seed in 0..20 {
        let mut world = World::new(seed);
        let relays = [(); 3].map(|()| world.relay());
        for &(from, to) in if seed % 2 == 0 { &chain[..] } else { &ring } {
            link(&mut world, relays[from], relays[to]);
        }
        let between_relays = world.routes.clone();
        let writers = relays.map(|relay| world.client(&[relay], DOCUMENTS[0]));
        for writer in writers {
            world.open(writer, DOCUMENTS[1]);
            world.open(writer, DOCUMENTS[2]);
        }
        world.connect_all();
        for _ in 0..60 {
            let (writer, document) = (*world.random.pick(&writers), *world.random.pick(&DOCUMENTS));
            world.type_text(writer, document, "x");
            for _ in 0..world.random.below(8) {
                world.deliver(false);
            }
            let route = *world.random.pick(&between_relays);
            match (
                world.random.below(8),
                world.link_between(route.from, route.to),
            ) {
                (0..=2, Some(open)) => world.cut(open),
                (3, _) => world.crash(route.to),
                (4, _) => world.connect_all(),
                _ => world.run(Duration::from_millis(300)),
            }
        }
        for writer in writers {
            world.crash(writer);
        }
        world.routes = between_relays;
        world.settle();
        world.connect_all();
        world.settle();
        world.check_saved();
        for document in DOCUMENTS.map(name) {
            let [first, rest @ ..] = relays.map(|relay| world.hosts[relay].durable(&document));
            assert!(!first.is_empty(), "seed {seed}: nothing in {document}");
            assert_eq!(rest, [first.clone(), first], "seed {seed}: {document}");
        }
    }
}

#[test]
fn a_crashed_relay_catches_up_from_its_peer() {
    let mut world = World::new(10);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[b], "notes");
    world.connect_all();
    world.type_text(anna, "notes", "before ");
    world.settle();
    world.crash(a);
    world.type_text(ben, "notes", "while it was away ");
    world.type_text(anna, "notes", "offline ");
    world.settle();
    world.connect_all();
    world.settle();
    world.check_converged("notes");
    world.check_saved();
    assert_eq!(
        world.text(ben, "notes").len(),
        "before while it was away offline ".len()
    );
}

#[test]
fn acks_and_presence_cross_a_chain_of_three_relays() {
    let mut world = World::new(13);
    let relays: Vec<usize> = (0..3).map(|_| world.relay()).collect();
    link(&mut world, relays[0], relays[1]);
    link(&mut world, relays[1], relays[2]);
    let anna = world.client(&[relays[0]], "notes");
    let ben = world.client(&[relays[2]], "notes");
    world.connect_all();
    world.settle();
    world.type_text(anna, "notes", "x");
    let state: std::sync::Arc<[u8]> = std::sync::Arc::from(&b"anna"[..]);
    world.input(
        anna,
        Input::Presence {
            document: name("notes"),
            state: Some(std::sync::Arc::clone(&state)),
        },
    );
    world.run(Duration::from_secs(3));
    world.check_converged("notes");
    world.check_saved();
    for host in [anna, ben] {
        let saved = world.saved(anna, host, "notes", Level::Replicated);
        assert_eq!(saved, world.made(anna, "notes"), "host {host}");
    }
    let seen: Vec<_> = world.hosts[ben].present.values().cloned().collect();
    assert_eq!(seen, [state]);

    // Only the middle relay sees the link drop, so no message withdraws Anna's presence from the
    // last relay.
    let broken = world.link_between(relays[1], relays[2]).unwrap();
    world.input(relays[1], Input::Disconnected { link: broken });
    world.run(Duration::from_secs(36));
    assert!(
        world.hosts[ben].present.is_empty(),
        "the presence has expired"
    );
}

#[test]
fn a_lost_document_is_restored_from_a_peer_relay() {
    let mut world = World::new(1);
    let (a, b) = (world.relay(), world.relay());
    link(&mut world, a, b);
    let anna = world.client(&[b], "notes");
    world.connect_all();
    world.type_text(anna, "notes", "hello");
    world.settle();
    // Reconnect, so that the document is not open on the link between the relays.
    world.cut(world.link_between(a, b).unwrap());
    world.connect_all();
    world.settle();
    let document = name("notes");
    world.hosts[a].disk.remove(&document);
    world.input(
        a,
        Input::Lost {
            document: document.clone(),
        },
    );
    world.run(Duration::from_secs(12));
    assert_eq!(
        world.hosts[a].durable(&document),
        world.hosts[b].durable(&document)
    );
}
