//! Tests of access that is decided per document (an `Open` waits for the decision), of access changes, and of notices
//! that relays broadcast to each other.

use std::time::Duration;

use driftwood_sync::{Denial, ErrorCode, Event, Input, Level, LinkKind, Right, Role, Token};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::world::{World, name};

const RELAY: usize = 0;
const OWNER: usize = 1;
const GUEST: usize = 2;

/// Returns a simulation in which the owner has edited the document `plan`. A guest, whose token grants no rights, has
/// opened `plan` and waits for the relay's access decision.
fn waiting_guest(seed: u64) -> World {
    let mut world = World::new(seed);
    (world.guarded, world.lanes) = (true, seed % 2 == 1);
    world.relay();
    world.hosts[RELAY].node.defer_opens();
    world.client(&[RELAY], "plan");
    world.add(Role::Client, |it| it.token = Some(b"guest".to_vec()));
    world.route(GUEST, RELAY, (LinkKind::Up, LinkKind::Down));
    world.open(GUEST, "plan");
    world.type_text(OWNER, "plan", "a");
    world.connect_all();
    world.settle();
    world
}

fn grant(world: &mut World, document: &str, right: Option<Right>) {
    let link = world.link_between(GUEST, RELAY).unwrap();
    world.call(RELAY, |node, now| {
        node.set_access(now, link, &name(document), right).collect()
    });
    world.settle();
}

#[test]
fn pending_access_decision_does_not_delay_other_documents() {
    let mut world = waiting_guest(0);
    let link = world.link_between(GUEST, RELAY).unwrap();
    assert_eq!(
        world.hosts[RELAY].events,
        [Event::AccessRequest {
            link,
            document: name("plan")
        }]
    );
    for number in 0..600 {
        world.open(GUEST, &format!("waiting/{number}"));
    }
    world.open(GUEST, "other");
    world.type_text(GUEST, "other", "x");
    world.settle();
    grant(&mut world, "other", Some(Right::Write));
    assert_eq!(
        world.saved(GUEST, GUEST, "other", Level::Relay),
        world.made(GUEST, "other")
    );
    assert_eq!(world.text(GUEST, "plan"), "");
    assert!(!world.hosts[GUEST].node.is_synced(&name("plan")));
}

#[test]
fn access_changes_take_effect_without_a_reconnect() {
    for seed in 0..20 {
        let mut world = waiting_guest(seed);
        for _ in 0..20 {
            let right = *world
                .random
                .pick(&[None, Some(Right::Read), Some(Right::Write)]);
            grant(&mut world, "plan", right);
            assert_eq!(world.hosts[GUEST].node.access(&name("plan")), right);
            assert_eq!(
                world.hosts[GUEST].node.is_synced(&name("plan")),
                right.is_some()
            );
            world.type_text(OWNER, "plan", "a");
            world.type_text(GUEST, "plan", "b");
            world.settle();
            let count = |host, letter| world.text(host, "plan").matches(letter).count();
            assert_eq!(
                count(GUEST, 'a') == count(OWNER, 'a'),
                right.is_some(),
                "seed {seed}"
            );
            assert_eq!(
                count(GUEST, 'b') == count(OWNER, 'b'),
                right == Some(Right::Write),
                "seed {seed}"
            );
        }
        assert_eq!(world.closes, []);
    }
}

#[test]
fn client_receives_the_reason_when_access_is_revoked() {
    let mut world = waiting_guest(0);
    let reason = |world: &World| world.hosts[GUEST].last_error.unwrap().denial();
    grant(&mut world, "plan", Some(Right::Write));
    grant(&mut world, "plan", None);
    assert_eq!(reason(&world), Some(Denial::Revoked));
    let link = world.link_between(GUEST, RELAY).unwrap();
    world.call(RELAY, |node, now| {
        node.deny(now, link, Denial::KeyRemoved).collect()
    });
    world.settle();
    assert_eq!(reason(&world), Some(Denial::KeyRemoved));
    assert_eq!(world.closes, [(4401, ErrorCode::Unauthenticated)]);
}

#[test]
fn authorization_outage_suspends_sync_without_losing_edits() {
    let mut world = waiting_guest(0);
    grant(&mut world, "plan", Some(Right::Write));
    let link = world.link_between(GUEST, RELAY).unwrap();
    world.call(RELAY, |node, now| {
        node.access_unavailable(now, link, &name("plan")).collect()
    });
    world.type_text(GUEST, "plan", "g");
    world.type_text(OWNER, "plan", "o");
    world.settle();
    assert_eq!(
        world.hosts[GUEST].last_error.unwrap().code,
        ErrorCode::ACCESS_UNAVAILABLE
    );
    assert_eq!(
        [world.text(GUEST, "plan"), world.text(OWNER, "plan")],
        ["ga", "oa"]
    );
    grant(&mut world, "plan", Some(Right::Write));
    world.check_converged("plan");
}

#[test]
fn granted_access_survives_token_renewal_but_ends_when_the_document_closes() {
    let mut world = waiting_guest(0);
    let (plan, link) = (name("plan"), world.link_between(GUEST, RELAY).unwrap());
    grant(&mut world, "plan", Some(Right::Write));
    world.input(
        GUEST,
        Input::Token {
            token: Token(b"guest".to_vec()),
        },
    );
    world.type_text(GUEST, "plan", "g");
    world.settle();
    world.check_converged("plan");
    // The first iteration closes an open document. The second closes one whose `Open` still waits for an access decision.
    for _ in 0..2 {
        world.input(
            GUEST,
            Input::Shut {
                document: plan.clone(),
            },
        );
        world.settle();
        assert_eq!(world.hosts[RELAY].node.open_documents(link), []);
        grant(&mut world, "plan", Some(Right::Write));
        world.open(GUEST, "plan");
        world.settle();
        assert!(world.hosts[RELAY].node.has_open(link, &plan));
        assert_eq!(world.hosts[GUEST].node.access(&plan), None);
    }
}

#[test]
fn broadcast_reaches_each_relay_once_even_after_a_short_partition() {
    let mut world = World::new(1);
    let relays = [(); 5].map(|()| world.relay());
    let link = |world: &mut World, from, to| {
        world.route(from, to, (LinkKind::Mesh, LinkKind::Down));
        world.connect_all();
        world.settle();
    };
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        link(&mut world, from, to);
    }
    world.call(0, |node, now| node.publish(now, 7, b"revoke").collect());
    world.run(Duration::from_secs(500));
    link(&mut world, 3, 2);
    world.run(Duration::from_secs(101));
    link(&mut world, 4, 3);
    assert_eq!(
        relays.map(|it| world.hosts[it].events.len()),
        [0, 1, 1, 1, 0]
    );
    assert_eq!(
        world.hosts[3].events,
        [Event::Notice {
            payload: b"revoke"[..].into()
        }]
    );
}
