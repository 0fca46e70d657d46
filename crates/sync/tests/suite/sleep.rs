//! Clients that stop running for a while, or whose timers are throttled.

use std::time::Duration;

use driftwood_sync::{ErrorCode, Input, LinkId, Liveness, Message};

use crate::world::World;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const SECOND: Duration = Duration::from_secs(1);
const RELAY: usize = 0;
const CLIENT: usize = 1;

fn connected() -> (World, LinkId) {
    let mut world = World::new(1);
    let relay = world.relay();
    world.client(&[relay], "notes");
    world.connect_all();
    world.settle();
    let link = world.links()[0];
    (world, link)
}

fn liveness(world: &World) -> Liveness {
    world.hosts[CLIENT].node.liveness(world.now)
}

fn is_connected(world: &World) -> bool {
    world.hosts[CLIENT].node.links().next().is_some()
}

fn receive(world: &mut World, link: LinkId, message: &Message) {
    let bytes = message.encode().to_vec();
    world.input(CLIENT, Input::Received { link, bytes });
}

#[test]
fn idle_client_needs_no_check() {
    let (mut world, _) = connected();
    for _ in 0..100 {
        world.run(SECOND);
        assert_eq!(liveness(&world), Liveness::Confirmed);
    }
}

#[test]
fn probes_end_in_order_and_apart_from_a_check() {
    let (mut world, link) = connected();
    let (now, node) = (world.now, &mut world.hosts[CLIENT].node);
    let mut pings = node.probe(now, 1).count() + node.check_links(now).count();
    for number in 2..=100 {
        pings += node.probe(now, number).count();
    }
    assert_eq!(pings, 16, "the later probes share one ping");
    let answered = |world: &World| {
        let node = &world.hosts[CLIENT].node;
        (1..=101)
            .take_while(|&it| node.is_probe_answered(it))
            .count()
    };
    let mut seen = vec![(answered(&world), liveness(&world))];
    for _ in 0..=pings {
        receive(&mut world, link, &Message::Pong { number: 3 });
        seen.push((answered(&world), liveness(&world)));
    }
    let (checking, confirmed) = (Liveness::Checking, Liveness::Confirmed);
    assert_eq!(seen[..3], [(0, checking), (1, checking), (1, confirmed)]);
    assert_eq!(seen[16..], [(15, confirmed), (100, confirmed)]);
}

#[test]
fn working_connection_is_confirmed_after_a_sleep() {
    for (seconds, expected) in [(15, Liveness::Checking), (26, Liveness::Stale)] {
        let (mut world, _) = connected();
        world.now = world.now + seconds * SECOND;
        assert_eq!(liveness(&world), expected, "before the next call");
        world.input(CLIENT, Input::Tick);
        assert_eq!(liveness(&world), expected, "before the answer");
        world.settle();
        assert_eq!(liveness(&world), Liveness::Confirmed);
        assert!(is_connected(&world) && world.closes.is_empty());
    }
}

#[test]
fn buffered_messages_do_not_confirm_a_dead_connection() {
    let (mut world, link) = connected();
    world.call(CLIENT, |node, now| node.check_links(now).collect());
    assert_eq!(liveness(&world), Liveness::Checking);
    world.sever(link);
    world.now = world.now + 60 * SECOND;
    // The second message answers the check from before the sleep.
    for message in [Message::Ping { number: 0 }, Message::Pong { number: 3 }] {
        receive(&mut world, link, &message);
        assert_eq!(liveness(&world), Liveness::Stale);
    }
    world.run(20 * SECOND);
    assert!(!is_connected(&world));
}

/// Runs the client's timers once a minute, as Chromium does in a hidden tab. Returns the worst liveness.
fn throttle(world: &mut World, minutes: u32) -> Liveness {
    let mut worst = Liveness::Confirmed;
    for second in 1..=60 * minutes {
        world.now = world.now + SECOND;
        worst = worst.max(liveness(world));
        world.input(RELAY, Input::Tick);
        if second.is_multiple_of(60) {
            world.input(CLIENT, Input::Tick);
        }
        world.settle();
    }
    worst
}

#[test]
fn throttled_client_keeps_a_working_connection_and_is_never_stale() {
    let (mut world, _) = connected();
    world.run(7 * SECOND);
    assert_eq!(throttle(&mut world, 10), Liveness::Checking);
    assert!(is_connected(&world) && world.closes.is_empty());
}

#[test]
fn throttled_client_drops_a_dead_connection() {
    let (mut world, link) = connected();
    world.sever(link);
    assert_eq!(throttle(&mut world, 3), Liveness::Stale);
    assert!(!is_connected(&world));
    assert!(world.closes.iter().all(|it| it.1 == ErrorCode::Timeout));
}
