//! Slow, unreliable links that carry a few KB per second.

use std::time::Duration;

use driftwood_crdt::Edit;
use driftwood_sync::{Config, Level, LinkKind};

use crate::parts::noise;
use crate::world::{Route, World, name};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

/// The link speed, in bytes per second.
const RATE: usize = 8_000;
/// The relay is the first host that is added.
const RELAY: usize = 0;

/// Returns a client that has written `kilobytes` KB to each document and has not yet connected to
/// its relay.
fn offline(documents: &[&str], kilobytes: usize) -> (World, usize) {
    offline_with(|_| {}, documents, kilobytes)
}

fn offline_with(setup: fn(&mut Config), documents: &[&str], kilobytes: usize) -> (World, usize) {
    let mut world = World::new(1);
    world.setup = setup;
    let relay = world.relay();
    let anna = world.client(&[relay], "notes");
    for document in documents {
        world.open(anna, document);
        // Compression leaves about seven bits per character.
        world.type_text(anna, document, &noise(kilobytes * 800 / 7));
    }
    world.settle();
    (world, anna)
}

fn is_saved(world: &World, client: usize, document: &str) -> bool {
    world.saved(client, client, document, Level::Relay) == world.made(client, document)
}

fn redial(world: &mut World) {
    for link in world.links() {
        world.cut(link);
    }
    world.connect_all();
}

/// Only a complete message resets the idle timeout, so one must arrive every 20 seconds.
#[test]
fn a_32_kbit_link_does_not_time_out() {
    let (mut world, anna) = offline(&["a"], 100);
    world.connect_all();
    world.trickle(4_000, 30);
    assert!(world.closes.is_empty() && is_saved(&world, anna, "a"));
}

#[test]
fn large_documents_upload_one_at_a_time_across_reconnects() {
    let documents = ["a", "b", "c", "d"];
    let (mut world, anna) = offline(&documents, 100);
    let mut saved = Vec::new();
    for _ in 0..4 {
        redial(&mut world);
        world.trickle(RATE, 15);
        let all = documents.iter();
        saved.push(all.filter(|it| is_saved(&world, anna, it)).count());
    }
    // Ignore `saved[0]`, the number of documents saved during the first connection. It depends on which document's `Open`
    // message is answered first.
    assert_eq!(saved[1..], [2, 3, 4]);
}

#[test]
fn typing_during_an_upload_does_not_restart_it() {
    let (mut world, anna) = offline(&["a"], 200);
    for _ in 0..4 {
        world.type_text(anna, "a", "x");
        redial(&mut world);
        world.trickle(RATE, 10);
    }
    assert!(is_saved(&world, anna, "a"));
    world.check_converged("a");
}

#[test]
fn a_keystroke_overtakes_a_large_delta_within_seconds() {
    let (mut world, anna) = offline(&["a"], 400);
    world.connect_all();
    world.trickle(RATE, 10);
    for _ in 0..8 {
        world.type_text(anna, "notes", "x");
        world.trickle(RATE, 4);
        assert!(is_saved(&world, anna, "notes") && !is_saved(&world, anna, "a"));
    }
    world.trickle(RATE, 12);
    assert!(
        is_saved(&world, anna, "a"),
        "the large delta uses the remaining bandwidth"
    );
}

#[test]
fn send_window_grows_quickly_on_a_fast_link() {
    let (mut world, anna) = offline(&["a"], 400);
    world.connect_all();
    world.trickle(100 << 20, 1);
    assert!(
        is_saved(&world, anna, "a"),
        "the upload takes at most ten round trips"
    );
}

#[test]
fn many_large_deltas_do_not_take_a_round_trip_each() {
    let (mut world, anna) = offline(&["a"], 0);
    world.connect_all();
    for _ in 0..12 {
        world.type_text(anna, "a", &noise(9_000));
        world.settle();
    }
    let ben = world.client(&[RELAY], "a");
    world.connect_all();
    world.trickle(100 << 20, 1);
    assert_eq!(world.text(ben, "a"), world.text(anna, "a"));
}

#[test]
fn documents_with_unsent_changes_sync_first() {
    let (mut world, anna) = offline(&[], 0);
    let names: Vec<String> = (0..200).map(|number| format!("{number:>100}")).collect();
    for name in &names {
        world.open(anna, name);
    }
    let last = &names[199];
    world.type_text(anna, last, "x");
    world.settle();
    world.connect_all();
    world.trickle(RATE, 4);
    assert!(is_saved(&world, anna, last));
}

#[test]
fn content_erased_by_another_tab_is_dropped_from_a_resumed_upload() {
    let (mut world, anna) = offline(&["a"], 100);
    let edit = |world: &mut World, host: usize, change: &dyn Fn(&mut Edit<'_>)| {
        let effects = world.hosts[host].edit(world.now, &name("a"), change);
        world.apply(host, effects);
        world.settle();
    };
    edit(&mut world, anna, &|it| {
        it.map("m").text("k").insert(0, &noise(2_000)).unwrap();
    });
    let length = |world: &mut World| {
        redial(world);
        world.trickle(RATE, 2);
        let (_, total) = world.hosts[anna].node.sending(&name("a")).unwrap();
        for link in world.links() {
            world.cut(link);
        }
        total
    };
    let before = length(&mut world);
    let sibling = world.client(&[], "a");
    let kinds = (LinkKind::Tab, LinkKind::Tab);
    world.connect(Route {
        from: anna,
        to: sibling,
        kinds,
    });
    world.settle();
    edit(&mut world, sibling, &|it| {
        _ = it.map("m").erase("k").unwrap();
    });
    assert!(length(&mut world) < before - 10_000);
}

#[test]
fn a_half_open_link_does_not_block_an_upload() {
    let (mut world, anna) = offline(&["a"], 100);
    world.connect_all();
    world.trickle(RATE, 8);
    world.lose(world.links()[0]);
    world.connect_all();
    world.trickle(RATE, 8);
    assert!(is_saved(&world, anna, "a"));
}

#[test]
fn large_upload_does_not_expire_while_a_smaller_upload_overtakes_it() {
    let (mut world, anna) = offline_with(
        |it| it.limits.assembly_time = Duration::from_secs(10),
        &["a"],
        400,
    );
    world.connect_all();
    world.trickle(RATE, 20);
    world.open(anna, "b");
    world.type_text(anna, "b", &noise(14_000));
    world.trickle(RATE, 50);
    assert!(is_saved(&world, anna, "a") && is_saved(&world, anna, "b"));
}

#[test]
fn store_reads_pause_while_the_send_backlog_is_large() {
    let documents = ["a", "b", "c", "d", "e"];
    let setup = |it: &mut Config| (it.limits.delta_bytes, it.limits.loads) = (150_000, 1);
    let (mut world, anna) = offline_with(setup, &documents, 100);
    world.connect_all();
    world.trickle(RATE, 3);
    let node = &world.hosts[anna].node;
    let held = documents.iter().filter_map(|it| node.sending(&name(it)));
    assert_eq!(held.count(), 2);
    world.trickle(RATE, 70);
    assert!(documents.iter().all(|it| is_saved(&world, anna, it)));
}
