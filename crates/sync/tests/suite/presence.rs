//! Presence: propagation, renewal and expiry.

use std::sync::Arc;
use std::time::Duration;

use driftwood_sync::{Input, LinkKind, NodeId};

use crate::world::{World, name};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const PRESENCE: u8 = 0x0a;

fn announce(world: &mut World, host: usize, text: &str) {
    let state = Some(Arc::from(text.as_bytes()));
    world.input(
        host,
        Input::Presence {
            document: name("notes"),
            state,
        },
    );
}

fn leave(world: &mut World, host: usize) {
    world.input(
        host,
        Input::Presence {
            document: name("notes"),
            state: None,
        },
    );
}

/// Returns the presence states that `host` sees, as strings.
fn seen(world: &World, host: usize) -> Vec<String> {
    let states = world.hosts[host].present.values();
    states
        .map(|state| String::from_utf8(state.to_vec()).unwrap())
        .collect()
}

/// Returns a simulation with two connected relays and one client on each.
fn four() -> (World, [usize; 2], [usize; 2]) {
    let mut world = World::new(1);
    let (a, b) = (world.relay(), world.relay());
    world.route(a, b, (LinkKind::Mesh, LinkKind::Down));
    let anna = world.client(&[a], "notes");
    let ben = world.client(&[b], "notes");
    world.connect_all();
    world.settle();
    (world, [a, b], [anna, ben])
}

#[test]
fn presence_updates_and_removals_propagate_between_relays() {
    let (mut world, _, [anna, ben]) = four();
    announce(&mut world, anna, "anna");
    world.settle();
    assert_eq!(seen(&world, ben), ["anna"]);
    announce(&mut world, ben, "ben");
    announce(&mut world, anna, "anna at 5");
    world.settle();
    assert_eq!(
        (seen(&world, anna), seen(&world, ben)),
        (vec!["ben".into()], vec!["anna at 5".into()])
    );
    leave(&mut world, anna);
    world.settle();
    assert!(seen(&world, ben).is_empty());
    assert_eq!(seen(&world, anna), ["ben"]);
}

#[test]
fn a_late_joiner_sees_existing_presence() {
    let (mut world, relays, [anna, _]) = four();
    announce(&mut world, anna, "anna");
    world.settle();
    for relay in relays {
        let late = world.client(&[relay], "notes");
        world.connect_all();
        world.settle();
        assert_eq!(seen(&world, late), ["anna"]);
    }
}

#[test]
fn a_disconnect_clears_presence_and_a_reconnect_restores_it() {
    let (mut world, [a, _], [anna, ben]) = four();
    announce(&mut world, anna, "anna");
    world.settle();
    let link = world.link_between(anna, a).unwrap();
    world.cut(link);
    world.settle();
    assert!(seen(&world, ben).is_empty());
    world.connect_all();
    world.settle();
    assert_eq!(
        seen(&world, ben),
        ["anna"],
        "restored without waiting for a renewal"
    );
}

#[test]
fn presence_is_visible_immediately_after_a_reopen() {
    let (mut world, _, [anna, ben]) = four();
    for place in 0..10 {
        announce(&mut world, anna, &format!("anna at {place}"));
    }
    world.run(Duration::from_secs(16));
    let effects = world.hosts[anna].shut(world.now, &name("notes"));
    world.apply(anna, effects);
    world.settle();
    assert!(seen(&world, ben).is_empty());
    world.pass(Duration::from_secs(1));
    world.open(anna, "notes");
    announce(&mut world, anna, "anna is back");
    world.settle();
    assert_eq!(seen(&world, ben), ["anna is back"]);
}

/// Every client updates its presence constantly. Traffic must not grow quadratically with the
/// number of clients.
#[test]
fn presence_updates_are_throttled_when_a_document_has_many_clients() {
    const PEOPLE: usize = 40;
    let mut world = World::new(7);
    let relay = world.relay();
    let people: Vec<usize> = (0..PEOPLE)
        .map(|_| world.client(&[relay], "notes"))
        .collect();
    world.connect_all();
    for &person in &people {
        announce(&mut world, person, "here");
    }
    world.settle();
    let before = world.delivered[&PRESENCE];
    for place in 0..100 {
        for &person in &people {
            announce(&mut world, person, &format!("{person} at {place}"));
        }
        world.run(Duration::from_millis(10));
    }
    world.run(Duration::from_secs(1));
    let heard = (world.delivered[&PRESENCE] - before) / PEOPLE;
    assert!(
        (100..400).contains(&heard),
        "each client received {heard} updates in a second"
    );
    for &person in &people {
        let seen = seen(&world, person);
        assert_eq!(seen.len(), PEOPLE - 1);
        assert!(
            seen.iter().all(|state| state.ends_with(" at 99")),
            "{seen:?}"
        );
    }
}

#[test]
fn presence_is_renewed_while_it_is_set() {
    let (mut world, _, [anna, ben]) = four();
    announce(&mut world, anna, "anna");
    for _ in 0..20 {
        world.run(Duration::from_secs(10));
        assert_eq!(seen(&world, ben), ["anna"]);
    }
}

#[test]
fn presence_expires_without_renewal() {
    let (mut world, _, [anna, ben]) = four();
    announce(&mut world, anna, "anna");
    world.settle();
    // Deliver no frames, so that the other relay is silent without closing its connection.
    for _ in 0..36 {
        world.pass(Duration::from_secs(1));
    }
    assert!(seen(&world, ben).is_empty());
}

#[test]
fn presence_does_not_loop_in_a_ring() {
    let mut world = World::new(2);
    let relays: Vec<usize> = (0..4).map(|_| world.relay()).collect();
    for at in 0..4 {
        world.route(
            relays[at],
            relays[(at + 1) % 4],
            (LinkKind::Mesh, LinkKind::Down),
        );
    }
    let anna = world.client(&[relays[0]], "notes");
    let ben = world.client(&[relays[2]], "notes");
    world.connect_all();
    announce(&mut world, anna, "here");
    world.settle();
    world.delivered.clear();
    announce(&mut world, anna, "there");
    world.settle();
    assert_eq!(seen(&world, ben), ["there"]);
    assert!(
        world.delivered[&PRESENCE] <= 7,
        "{}",
        world.delivered[&PRESENCE]
    );
}

#[test]
fn presence_returns_through_another_relay_after_a_link_breaks() {
    let mut world = World::new(3);
    let relays: Vec<usize> = (0..3).map(|_| world.relay()).collect();
    let anna = world.client(&[relays[0]], "notes");
    let ben = world.client(&[relays[1]], "notes");
    let carol = world.client(&[relays[2]], "notes");
    for (from, to) in [(0, 1), (0, 2)] {
        world.route(relays[from], relays[to], (LinkKind::Mesh, LinkKind::Down));
    }
    world.connect_all();
    world.settle();
    announce(&mut world, anna, "anna");
    world.settle();
    // Relays 1 and 2 have both received Anna's presence from relay 0 before they connect to each other.
    world.route(relays[1], relays[2], (LinkKind::Mesh, LinkKind::Down));
    world.connect_all();
    world.settle();
    world.type_text(
        anna,
        "notes",
        "a change opens the document on that link too",
    );
    world.settle();
    assert_eq!(seen(&world, ben), ["anna"]);
    let direct = world.link_between(relays[0], relays[1]).unwrap();
    world.cut(direct);
    world.settle();
    assert_eq!(seen(&world, carol), ["anna"]);
    assert!(seen(&world, ben).is_empty());
    world.run(Duration::from_secs(16));
    assert_eq!(
        seen(&world, ben),
        ["anna"],
        "renewed through the third relay"
    );
}

#[test]
fn presence_on_two_relays_lasts_until_both_links_close() {
    for seed in 0..16 {
        let mut world = World::new(seed);
        let relays = [world.relay(), world.relay()];
        world.route(relays[0], relays[1], (LinkKind::Mesh, LinkKind::Down));
        let [anna, ben] = [(); 2].map(|()| world.client(&relays, "notes"));
        announce(&mut world, anna, "anna");
        world.connect_all();
        world.settle();
        if seed % 2 == 0 {
            world.crash(relays[0]);
            world.settle();
            assert_eq!(seen(&world, ben), ["anna"], "{seed}");
        }
        for relay in relays {
            if let Some(link) = world.link_between(anna, relay) {
                world.cut(link);
                world.settle();
            }
        }
        assert!(seen(&world, ben).is_empty(), "{seed}");
    }
}

#[test]
fn presence_sent_by_a_client_under_a_forged_node_id_is_ignored() {
    let (mut world, [a, _], [anna, ben]) = four();
    let link = world.link_between(anna, a).unwrap();
    let forged = driftwood_sync::Message::Presence {
        channel: 1,
        peer: NodeId(12_345),
        count: 1,
        state: Some(Arc::from(&b"mallory"[..])),
    };
    world.input(
        a,
        Input::Received {
            link,
            bytes: forged.encode().to_vec(),
        },
    );
    world.settle();
    assert!(seen(&world, ben).is_empty());
}

#[test]
fn tabs_keep_each_others_presence_when_the_relay_disconnects() {
    let mut world = World::new(4);
    let relay = world.relay();
    let anna = world.client(&[relay], "notes");
    let ben = world.client(&[relay], "notes");
    world.route(anna, ben, (LinkKind::Tab, LinkKind::Tab));
    world.connect_all();
    world.settle();
    announce(&mut world, anna, "anna");
    announce(&mut world, ben, "ben");
    world.settle();
    for host in [anna, ben, anna] {
        let link = world.link_between(host, relay).unwrap();
        world.cut(link);
        world.settle();
        assert_eq!(seen(&world, anna), ["ben"]);
        assert_eq!(seen(&world, ben), ["anna"]);
        // On reconnect, the tab resends its presence, and the relay forwards it to the other tab.
        world.connect_all();
        world.settle();
    }
}

#[test]
fn relays_unload_an_empty_document_after_all_clients_close_it() {
    for at_once in [false, true] {
        let (mut world, relays, [anna, ben]) = four();
        let shut = |world: &mut World, host: usize| {
            let effects = world.hosts[host].shut(world.now, &name("notes"));
            world.apply(host, effects);
        };
        shut(&mut world, ben);
        announce(&mut world, anna, "anna");
        if !at_once {
            world.run(Duration::from_secs(100));
        }
        shut(&mut world, anna);
        world.run(Duration::from_secs(100));
        assert_eq!(
            relays.map(|relay| world.hosts[relay].node.document_count()),
            [0, 0]
        );

        for client in [anna, ben] {
            world.open(client, "notes");
        }
        announce(&mut world, anna, "again");
        world.settle();
        assert_eq!(seen(&world, ben), ["again"]);
    }
}
