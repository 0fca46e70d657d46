//! Purges: permanent deletion that no client or relay can undo by uploading its copy.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{
    ErrorCode, Input, Level, LinkKind, PurgeId, PurgeRecord, RelayId, Reporter, Role, Time,
};

use crate::random::Random;
use crate::world::{World, name};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const MARKS: u8 = 0x14;

/// Returns a chain of `relays` relays, each with one client.
fn line(seed: u64, relays: usize) -> World {
    let mut world = World::new(seed);
    for relay in 0..relays {
        let config = |config: &mut driftwood_sync::Config| config.relay = RelayId(relay as u64);
        world.add(Role::Relay, config);
    }
    for relay in 1..relays {
        world.route(relay, relay - 1, (LinkKind::Mesh, LinkKind::Down));
    }
    for relay in 0..relays {
        let client = world.client(&[relay], "trip");
        world.open(client, "work");
    }
    world
}

/// Reconnects every link and runs the simulation for 70 seconds.
fn redial(world: &mut World) {
    for link in world.links() {
        world.cut(link);
    }
    world.connect_all();
    world.run(Duration::from_secs(70));
}

fn purge(world: &mut World, relay: usize, lift: bool) {
    let document = name("trip");
    world.input(relay, Input::Purge { document, lift });
}

fn mark(world: &World, relay: usize) -> Option<&PurgeRecord> {
    world.hosts[relay].node.purge_record(&name("trip"))
}

fn is_gone(world: &World, relay: usize) -> bool {
    let host = &world.hosts[relay];
    !host.disk.contains_key(&name("trip")) && host.node.version(&name("trip")).is_none()
}

fn was_told(world: &World, host: usize) -> bool {
    let told = (ErrorCode::Purged, Reporter::Peer);
    world.hosts[host].problems.contains(&told)
}

#[test]
fn a_purge_reaches_every_relay_and_client_of_a_chain() {
    let mut world = line(1, 3);
    world.connect_all();
    for client in 3..6 {
        world.type_text(client, "trip", "secret ");
        world.type_text(client, "work", "kept ");
    }
    world.settle();
    purge(&mut world, 0, false);
    let at_once = mark(&world, 0).expect("the purge is recorded immediately");
    assert!(at_once.is_purged() && !at_once.is_done());
    world.settle();
    for relay in 0..3 {
        assert!(is_gone(&world, relay));
        let mark = mark(&world, relay).expect("every relay has the purge record");
        assert!(mark.is_purged() && mark.by == RelayId(0));
        let relays: Vec<_> = mark.relays.iter().map(|(id, done)| (id.0, *done)).collect();
        assert_eq!(relays, [(0, true), (1, true), (2, true)]);
    }
    for client in 3..6 {
        assert!(was_told(&world, client));
        assert!(
            world.text(client, "trip").contains("secret"),
            "clients keep their own copies"
        );
    }
    world.check_converged("work");

    // No client can restore the document: not by editing, by reconnecting, or by connecting for the
    // first time.
    world.type_text(4, "trip", "again ");
    for link in world.links() {
        world.cut(link);
    }
    world.connect_all();
    let late = world.client(&[2], "trip");
    world.connect_all();
    world.type_text(late, "trip", "late ");
    world.run(Duration::from_secs(4_000));
    for relay in 0..3 {
        assert!(is_gone(&world, relay));
    }
    assert!(was_told(&world, late));

    // Purging the document again sends no messages. After the purge is lifted (revoked), the document syncs normally again.
    world.delivered.clear();
    purge(&mut world, 1, false);
    world.settle();
    assert_eq!(world.delivered.get(&MARKS), None);
    purge(&mut world, 1, true);
    world.settle();
    for relay in 0..3 {
        let mark = mark(&world, relay).expect("every relay has the purge record");
        assert!(!mark.is_purged() && mark.is_done() && mark.relays.len() == 3);
    }
    redial(&mut world);
    world.check_converged("trip");
    assert!(world.text(3, "trip").contains("late "));
}

#[test]
fn purge_stays_pending_until_an_offline_relay_reconnects() {
    let mut world = line(2, 3);
    world.connect_all();
    world.type_text(5, "trip", "secret ");
    world.settle();
    let route = world.routes[1];
    let link = world.link_between(1, 2).expect("linked");
    world.cut(link);
    purge(&mut world, 0, false);
    world.type_text(5, "trip", "more ");
    world.settle();
    let open: Vec<u64> = mark(&world, 0)
        .expect("the relay has the purge record")
        .relays
        .iter()
        .filter_map(|(id, done)| (!done).then_some(id.0))
        .collect();
    assert_eq!(open, [2], "the offline relay is listed as pending");
    assert!(!is_gone(&world, 2));
    // The offline relay crashes and restarts with all of its data.
    world.crash(2);
    world.connect(route);
    world.connect_all();
    world.settle();
    assert!((0..3).all(|relay| is_gone(&world, relay)));
    assert!(
        mark(&world, 0)
            .expect("the relay has the purge record")
            .is_done(),
        "completion reaches the first relay"
    );
    assert!(was_told(&world, 5));
}

#[test]
fn a_purge_completes_after_a_crash() {
    let mut world = line(3, 1);
    world.connect_all();
    world.type_text(1, "trip", "secret ");
    world.settle();
    purge(&mut world, 0, false);
    assert!(
        !world.hosts[0].jobs.is_empty(),
        "the store has not run the purge yet"
    );
    world.crash(0);
    assert!(
        !mark(&world, 0)
            .expect("the purge record survives the crash")
            .is_done()
    );
    world.connect_all();
    world.settle();
    assert!(
        is_gone(&world, 0)
            && mark(&world, 0)
                .expect("the purge record survives the crash")
                .is_done()
    );
    assert!(was_told(&world, 1));
}

#[test]
fn revoking_a_purge_takes_effect_only_after_the_data_is_deleted() {
    let mut world = line(4, 1);
    world.connect_all();
    world.type_text(1, "trip", "secret ");
    world.settle();
    purge(&mut world, 0, false);
    purge(&mut world, 0, true);
    assert!(world.hosts[0].node.is_purged(&name("trip")));
    world.settle();
    assert!(!world.hosts[0].node.is_purged(&name("trip")));
    assert!(is_gone(&world, 0));
}

/// Returns two relays that have synced a document, with all links cut.
fn parted(seed: u64) -> World {
    let mut world = line(seed, 2);
    world.connect_all();
    world.type_text(2, "trip", "secret ");
    redial(&mut world);
    for link in world.links() {
        world.cut(link);
    }
    world
}

fn link_relays(world: &mut World) {
    world.connect(world.routes[0]);
    world.settle();
}

#[test]
fn latest_timestamp_wins_between_a_purge_and_a_concurrent_revocation() {
    let mut world = parted(5);
    for (relay, lift) in [(0, false), (0, true), (1, false)] {
        purge(&mut world, relay, lift);
        world.run(Duration::from_secs(1));
    }
    link_relays(&mut world);
    for relay in 0..2 {
        assert!(
            mark(&world, relay)
                .expect("the relay has the purge record")
                .is_purged()
        );
    }
}

#[test]
fn document_is_restored_from_a_relay_that_was_offline_during_a_purge_and_its_revocation() {
    let mut world = parted(6);
    for lift in [false, true] {
        purge(&mut world, 0, lift);
        world.settle();
    }
    assert!(is_gone(&world, 0));
    link_relays(&mut world);
    let [first, second] = [0, 1].map(|relay| world.hosts[relay].node.version(&name("trip")));
    assert!(first.is_some() && first == second);
}

#[test]
fn edit_after_a_revoked_purge_reaches_a_relay_that_was_still_purging() {
    let mut world = parted(7);
    link_relays(&mut world);
    // Runs only the jobs of `hosts`, so that the second relay's store stalls.
    let talk = |world: &mut World, hosts: &[usize]| {
        for _ in 0..200 {
            for &host in hosts {
                world.work(host);
            }
            world.deliver(false);
        }
    };
    for lift in [false, true] {
        purge(&mut world, 0, lift);
        talk(&mut world, &[0]);
    }
    assert!(
        !mark(&world, 0)
            .expect("the relay has the purge record")
            .is_done()
    );
    let client = world.client(&[0], "trip");
    world.connect(*world.routes.last().expect("just added"));
    world.type_text(client, "trip", "new");
    talk(&mut world, &[0, client]);
    world.settle();
    assert!(
        mark(&world, 0)
            .expect("the relay has the purge record")
            .is_done()
    );
    let replicated = world.saved(client, client, "trip", Level::Replicated);
    assert_eq!(replicated, world.made(client, "trip"));
}

#[test]
fn purge_records_merge_to_the_same_result_in_any_order() {
    let mut random = Random::new(5);
    let id = PurgeId::of(&name("trip"));
    assert_ne!(id, PurgeId::of(&name("trap")));
    let mut some = || {
        let mut mark = PurgeRecord {
            id,
            count: 1 + random.below(3) as u64,
            time: Time::from_millis(random.below(3) as u64),
            by: RelayId(random.below(3) as u64),
            relays: BTreeMap::default(),
        };
        for _ in 0..random.below(4) {
            mark.note(RelayId(random.below(400) as u64), random.one_in(2));
        }
        mark
    };
    for _ in 0..2_000 {
        let (a, b, c) = (some(), some(), some());
        let join = |a: &PurgeRecord, b: &PurgeRecord| {
            let mut joined = a.clone();
            let news = joined.merge(b);
            assert_eq!(news, joined != *a);
            joined
        };
        assert_eq!(join(&a, &b), join(&b, &a));
        assert_eq!(join(&join(&a, &b), &c), join(&a, &join(&b, &c)));
        assert_eq!(join(&join(&a, &b), &b), join(&a, &b));
        assert_eq!(PurgeRecord::decode(&a.encode()).unwrap(), a);
    }
}

/// Random relays purge the document or revoke the purge, while links break and relays crash.
#[test]
fn relays_agree_on_a_purge_after_random_faults() {
    let mut purged = 0;
    // Use fewer seeds on WebAssembly, where the test only needs to show that the code runs.
    let worlds = if cfg!(target_arch = "wasm32") { 15 } else { 60 };
    for seed in 0..worlds {
        let mut world = line(seed, 3);
        if seed % 2 == 0 {
            world.route(0, 2, (LinkKind::Mesh, LinkKind::Down));
        }
        world.connect_all();
        for _ in 0..300 {
            match world.random.below(40) {
                0 => {
                    let relay = world.random.below(3);
                    purge(&mut world, relay, false);
                }
                1 => {
                    let relay = world.random.below(3);
                    purge(&mut world, relay, true);
                }
                2 => {
                    let relay = world.random.below(3);
                    world.crash(relay);
                }
                3 | 4 => {
                    let links = world.links();
                    if !links.is_empty() {
                        let link = *world.random.pick(&links);
                        world.cut(link);
                    }
                }
                5 | 6 => {
                    let route = *world.random.pick(&world.routes.clone());
                    world.connect(route);
                }
                7 | 8 => world.pass(Duration::from_secs(7)),
                9..=12 => {
                    let client = 3 + world.random.below(3);
                    world.type_text(client, "trip", "x");
                }
                13..=20 => {
                    let host = world.random.below(6);
                    world.work(host);
                }
                _ => drop(world.deliver(true)),
            }
        }
        redial(&mut world);
        world.run(Duration::from_secs(4_000));
        let first = mark(&world, 0).cloned();
        for relay in 0..3 {
            assert_eq!(mark(&world, relay), first.as_ref(), "seed {seed}");
            assert_eq!(world.hosts[relay].marks.values().next(), first.as_ref());
        }
        let Some(first) = first else { continue };
        assert!(first.is_done(), "seed {seed}: {first:?}");
        if first.is_purged() {
            purged += 1;
            assert!((0..3).all(|relay| is_gone(&world, relay)), "seed {seed}");
        } else {
            // A client that has received `Purged` reopens the document only after a reconnect.
            redial(&mut world);
            world.check_converged("trip");
        }
    }
    assert!(purged * 6 > worlds, "{purged}");
}
