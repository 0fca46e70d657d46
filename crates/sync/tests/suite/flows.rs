//! Individual protocol flows. The only faults are those that a test injects.

use std::time::Duration;

use driftwood_crdt::ReplicaId;
use driftwood_sync::{ErrorCode, Input, Level, LinkId, LinkKind, Reporter};

use crate::world::{World, name};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

const DELTA: u8 = 0x04;
const ACK: u8 = 0x05;
const GAP: u8 = 0x06;
const NEED_SKELETON: u8 = 0x08;

/// Returns a relay and two synced clients that have "notes" open.
fn three() -> (World, usize, usize, usize) {
    let mut world = World::new(1);
    let relay = world.relay();
    let anna = world.client(&[relay], "notes");
    let ben = world.client(&[relay], "notes");
    world.connect_all();
    world.settle();
    (world, relay, anna, ben)
}

#[test]
fn edits_reach_the_other_client() {
    let (mut world, _, anna, ben) = three();
    world.type_text(anna, "notes", "hello");
    world.settle();
    assert_eq!(world.text(ben, "notes"), "hello");
    world.type_text(ben, "notes", "oh, ");
    world.settle();
    assert_eq!(world.text(anna, "notes"), "oh, hello");
    world.check_converged("notes");
    world.check_saved();
}

#[test]
fn a_client_sends_only_durable_changes() {
    let (mut world, _, anna, _) = three();
    world.delivered.clear();
    world.type_text(anna, "notes", "x");
    while world.deliver(false) {}
    assert_eq!(world.delivered.get(&DELTA), None);
    world.work(anna);
    while world.deliver(false) {}
    assert_eq!(
        world.delivered.get(&DELTA),
        Some(&2),
        "one to the relay, one to the other client"
    );
}

#[test]
fn a_relay_forwards_at_once_and_acknowledges_when_flushed() {
    let (mut world, relay, anna, ben) = three();
    world.type_text(anna, "notes", "x");
    world.work(anna);
    while world.deliver(false) {}
    assert_eq!(world.text(ben, "notes"), "x");
    let made = world.made(anna, "notes");
    let saved = |world: &World, level| world.saved(anna, anna, "notes", level);
    assert_eq!(saved(&world, Level::Local), made);
    assert_eq!(saved(&world, Level::Relay), 0);
    world.work(relay);
    while world.deliver(false) {}
    assert_eq!(saved(&world, Level::Relay), made);
    assert_eq!(saved(&world, Level::Replicated), 0);
}

#[test]
fn deltas_are_not_echoed_and_both_clients_get_acks() {
    let (mut world, _, anna, ben) = three();
    world.delivered.clear();
    for _ in 0..10 {
        world.type_text(anna, "notes", "x");
        world.settle();
    }
    assert_eq!(
        world.delivered[&DELTA], 20,
        "each delta is uploaded once and forwarded once"
    );
    assert_eq!(world.delivered[&ACK], 10, "the sender gets immediate acks");
    world.run(Duration::from_secs(3));
    assert_eq!(world.delivered[&ACK], 11, "the reader gets one batched ack");
    let made = world.made(anna, "notes");
    assert_eq!(world.saved(anna, ben, "notes", Level::Relay), made);
    assert_eq!(world.delivered.get(&GAP), None);
}

fn request_ack(world: &mut World, client: usize) {
    world.call(client, |node, now| {
        node.request_ack(now, &name("notes")).collect()
    });
}

#[test]
fn a_reader_gets_an_ack_within_half_a_second_and_at_most_one_per_keystroke_or_quarter_second() {
    for (pause_ms, acks_max) in [(50, 8), (200, 20), (400, 40), (3_000, 40)] {
        let (mut world, _, anna, ben) = three();
        world.delivered.clear();
        for _ in 0..40 {
            world.run(Duration::from_millis(pause_ms));
            world.type_text(anna, "notes", "x");
        }
        world.run(Duration::from_millis(500));
        let made = world.made(anna, "notes");
        assert_eq!(world.saved(anna, ben, "notes", Level::Relay), made);
        // The writer gets one ack for each keystroke.
        assert!(world.delivered[&ACK] - 40 <= acks_max, "{pause_ms} ms");
    }
}

#[test]
fn a_requested_ack_arrives_as_soon_as_the_changes_are_durable() {
    let (mut world, relay, anna, ben) = three();
    for _ in 0..3 {
        world.type_text(anna, "notes", "x");
    }
    while !world.hosts[anna].jobs.is_empty() {
        world.work(anna);
    }
    while world.deliver(false) {}
    world.delivered.clear();
    request_ack(&mut world, ben);
    while world.deliver(false) {}
    assert_eq!(world.delivered[&DELTA], 1, "only the newest is sent back");
    assert_eq!(world.saved(anna, ben, "notes", Level::Relay), 0);
    assert!(!world.hosts[relay].jobs.is_empty());
    world.settle();
    let made = world.made(anna, "notes");
    assert_eq!(world.saved(anna, ben, "notes", Level::Relay), made);
    world.check_saved();
}

#[test]
fn a_writer_may_request_an_ack_after_each_change_and_a_reader_four_times_a_second() {
    let (mut world, _, anna, ben) = three();
    let is_acked_on_request = |world: &mut World| {
        world.type_text(anna, "notes", "x");
        world.settle();
        request_ack(world, ben);
        world.settle();
        world.saved(anna, ben, "notes", Level::Relay) == world.made(anna, "notes")
    };
    assert!(is_acked_on_request(&mut world));
    assert!(!is_acked_on_request(&mut world));
    world.type_text(ben, "notes", "y");
    assert!(is_acked_on_request(&mut world));
    world.run(Duration::from_millis(250));
    assert!(is_acked_on_request(&mut world));
    assert_eq!(world.delivered.get(&GAP), None);
    world.check_converged("notes");
}

#[test]
fn no_ack_is_requested_for_changes_that_are_acknowledged() {
    let (mut world, _, anna, ben) = three();
    world.type_text(anna, "notes", "x");
    world.run(Duration::from_secs(1));
    world.delivered.clear();
    request_ack(&mut world, ben);
    world.settle();
    assert_eq!(world.delivered.get(&DELTA), None);
}

#[test]
fn offline_edits_of_both_clients_merge() {
    let (mut world, relay, anna, ben) = three();
    for client in [anna, ben] {
        let link = world.link_between(client, relay).unwrap();
        world.cut(link);
    }
    world.type_text(anna, "notes", "from anna ");
    world.type_text(ben, "notes", "from ben ");
    world.settle();
    world.connect_all();
    world.settle();
    world.check_converged("notes");
    assert_eq!(world.text(anna, "notes").len(), "from anna from ben ".len());
    for client in [anna, ben] {
        let made = world.made(client, "notes");
        assert_eq!(world.saved(client, client, "notes", Level::Relay), made);
    }
}

#[test]
fn clients_resend_changes_lost_in_a_relay_crash() {
    let (mut world, relay, anna, ben) = three();
    world.type_text(anna, "notes", "kept");
    world.settle();
    world.type_text(anna, "notes", "not yet flushed, ");
    world.work(anna);
    while world.deliver(false) {}
    world.check_saved();
    world.crash(relay);
    world.connect_all();
    world.settle();
    assert_eq!(world.text(ben, "notes"), "not yet flushed, kept");
    world.check_converged("notes");
    world.check_saved();
}

#[test]
fn a_new_client_gets_the_content_and_reports_synced() {
    let (mut world, relay, anna, _) = three();
    world.type_text(anna, "notes", "hello");
    world.settle();
    let late = world.client(&[relay], "notes");
    world.connect_all();
    world.settle();
    let link = world.link_between(late, relay).unwrap();
    assert_eq!(world.hosts[late].synced, vec![(name("notes"), link)]);
    assert_eq!(world.text(late, "notes"), "hello");
}

#[test]
fn missing_changes_are_requested_once_and_delivered() {
    let (mut world, relay, anna, ben) = three();
    // The relay's store loses the document while the node still holds its version.
    world.type_text(anna, "notes", "a");
    world.settle();
    let version = driftwood_crdt::VersionVector::new();
    world.hosts[relay].disk.clear();
    let refused = Input::Refused {
        document: name("notes"),
        link: None,
        code: ErrorCode::StoreCorrupt,
        version,
        anchors: Vec::new(),
    };
    world.input(relay, refused);
    world.delivered.clear();
    for _ in 0..3 {
        world.type_text(anna, "notes", "b");
        world.work(anna);
    }
    while world.deliver(false) {}
    assert_eq!(world.delivered[&GAP], 1);
    world.settle();
    assert_eq!(world.text(ben, "notes"), "bbba");
    world.check_converged("notes");
}

#[test]
fn a_refused_delta_is_not_resent_in_a_loop() {
    let (mut world, relay, anna, ben) = three();
    let link = world.link_between(ben, relay).unwrap();
    world.cut(link);
    for _ in 0..3 {
        world.type_text(anna, "notes", "x");
        world.settle();
    }
    world.hosts[ben].refuses = true;
    world.delivered.clear();
    world.connect_all();
    world.settle();
    assert_eq!(world.text(ben, "notes"), "");
    assert!(world.delivered[&DELTA] <= 3, "{:?}", world.delivered);
    world.hosts[ben].refuses = false;
    world.run(Duration::from_secs(6));
    world.type_text(anna, "notes", "y");
    world.settle();
    assert_eq!(world.text(ben, "notes"), "yxxx");
}

/// Host `forgets` deletes a letter and garbage-collects its tombstone. Concurrently, host `types`
/// inserts after that letter.
fn typed_behind_what_is_forgotten(world: &mut World, forgets: usize, types: usize, link: LinkId) {
    world.type_text(forgets, "notes", "abc");
    world.settle();
    world.cut(link);
    let doc = world.hosts[types].docs.get_mut(&name("notes")).unwrap();
    let mut edit = doc.edit(1);
    edit.text("body").insert(3, "-").unwrap();
    let behind = edit.commit().encode().into();
    let document = name("notes");
    world.input(
        types,
        Input::Local {
            document,
            delta: behind,
        },
    );

    let doc = world.hosts[forgets].docs.get_mut(&name("notes")).unwrap();
    let mut edit = doc.edit(1);
    edit.text("body").delete(2..3).unwrap();
    let gone = edit.commit().encode().into();
    assert_eq!(
        doc.collect_garbage(1, 0, &[]),
        1,
        "the tombstone is collected"
    );
    let document = name("notes");
    world.input(
        forgets,
        Input::Local {
            document,
            delta: gone,
        },
    );
}

#[test]
fn garbage_collected_tombstone_is_refetched_when_a_delta_needs_it() {
    let (mut world, relay, anna, ben) = three();
    let link = world.link_between(ben, relay).unwrap();
    typed_behind_what_is_forgotten(&mut world, anna, ben, link);
    world.settle();
    world.delivered.clear();
    world.connect_all();
    world.settle();
    assert_eq!(world.text(anna, "notes"), "ab-");
    assert_eq!(world.text(ben, "notes"), "ab-");
    assert_eq!(world.delivered[&NEED_SKELETON], 1);
    world.check_converged("notes");
    world.check_saved();
}

#[test]
fn client_refetches_tombstones_to_merge_edits_to_two_erased_texts() {
    let (mut world, relay, anna, ben) = three();
    let edit = |world: &mut World, host: usize, change: &dyn Fn(&mut driftwood_crdt::Edit<'_>)| {
        let effects = world.hosts[host].edit(world.now, &name("notes"), change);
        world.apply(host, effects);
        world.settle();
    };
    for key in ["x", "y"] {
        edit(&mut world, anna, &|e| {
            e.map("m").text(key).insert(0, "old").unwrap();
        });
    }
    world.cut(world.link_between(anna, relay).unwrap());
    for key in ["x", "y"] {
        edit(&mut world, anna, &|e| _ = e.map("m").erase(key).unwrap());
        edit(&mut world, ben, &|e| {
            e.map("m").text(key).insert(3, "new").unwrap();
        });
    }
    world.connect_all();
    world.run(Duration::from_secs(20));
    let doc = &world.hosts[anna].docs[&name("notes")];
    let hidden = doc.hidden_edits().into_iter().map(|it| it.content);
    assert_eq!(hidden.collect::<Vec<_>>(), ["new".into(), "new".into()]);
    assert_eq!(world.delivered[&NEED_SKELETON], 2);
}

#[test]
fn loaded_deltas_are_not_sent_if_the_client_already_has_them_or_has_disconnected() {
    let (mut world, relay, anna, ben) = three();
    world.type_text(anna, "notes", "a");
    world.settle();
    let link = world.link_between(ben, relay).unwrap();
    let doc = &world.hosts[anna].docs[&name("notes")];
    let all = doc
        .delta_since(&driftwood_crdt::VersionVector::new())
        .encode()
        .into();
    world.delivered.clear();
    let loaded = Input::Loaded {
        link,
        document: name("notes"),
        deltas: vec![all],
    };
    world.input(relay, loaded.clone());
    world.settle();
    assert!(
        world.delivered.is_empty(),
        "the client already has the delta"
    );
    world.cut(link);
    world.input(relay, loaded);
    world.settle();
    world.check_converged("notes");
}

#[test]
fn client_catches_up_with_one_store_read_after_congestion_ends() {
    let (mut world, relay, anna, ben) = three();
    let link = world.link_between(ben, relay).unwrap();
    world.input(relay, Input::Congested { link });
    world.delivered.clear();
    let loads = world.hosts[relay].loads;
    for _ in 0..20 {
        world.type_text(anna, "notes", "x");
        world.settle();
    }
    assert_eq!(world.delivered[&DELTA], 20, "only those from anna");
    assert_eq!(world.hosts[relay].loads, loads);
    world.input(relay, Input::Drained { link });
    world.settle();
    assert_eq!(world.hosts[relay].loads, loads + 1);
    assert_eq!(world.text(ben, "notes").len(), 20);
    world.check_converged("notes");
}

#[test]
fn a_link_that_stays_congested_is_closed() {
    let (mut world, relay, _, ben) = three();
    let link = world.link_between(ben, relay).unwrap();
    world.input(relay, Input::Congested { link });
    world.run(Duration::from_secs(59));
    assert!(world.closes.is_empty());
    world.run(Duration::from_secs(2));
    assert_eq!(world.closes, vec![(4408, ErrorCode::Timeout)]);
    assert_eq!(world.link_between(ben, relay), None);
}

#[test]
fn idle_links_are_kept_alive_by_pings() {
    let (mut world, relay, anna, _) = three();
    world.delivered.clear();
    world.run(Duration::from_secs(100));
    assert!(world.closes.is_empty());
    assert!(world.link_between(anna, relay).is_some());
    let pings = world.delivered[&0x0b];
    assert!(
        (18..=22).contains(&pings),
        "one side of each link pings every ten seconds: {pings}"
    );
}

#[test]
fn a_silent_peer_times_out() {
    let (mut world, relay, anna, _) = three();
    let link = world.link_between(anna, relay).unwrap();
    // Advance the clock without delivering any frames.
    for _ in 0..19 {
        world.pass(Duration::from_secs(1));
    }
    assert!(world.hosts[anna].node.links().any(|info| info.link == link));
    for _ in 0..2 {
        world.pass(Duration::from_secs(1));
    }
    assert!(!world.hosts[anna].node.links().any(|info| info.link == link));
    assert!(world.closes.contains(&(4408, ErrorCode::Timeout)));
}

#[test]
fn time_that_a_node_spends_suspended_does_not_count_towards_the_peer_timeout() {
    let (mut world, relay, anna, _) = three();
    let link = world.link_between(anna, relay).unwrap();
    let is_up = |world: &World| world.hosts[anna].node.links().any(|info| info.link == link);
    for _ in 0..12 {
        world.pass(Duration::from_secs(1));
    }
    // The client has sent a ping. It now stalls for longer than the timeout, so it could not have
    // read a reply.
    world.pass(Duration::from_secs(30));
    assert!(is_up(&world));
    for _ in 0..9 {
        world.pass(Duration::from_secs(1));
    }
    assert!(is_up(&world));
    world.pass(Duration::from_secs(1));
    assert!(!is_up(&world), "no frame arrived after the stall");
}

#[test]
fn offline_tab_syncs_and_gets_relay_acks_through_another_tab() {
    let mut world = World::new(2);
    let relay = world.relay();
    let online = world.client(&[relay], "notes");
    let offline = world.client(&[], "notes");
    world.route(online, offline, (LinkKind::Tab, LinkKind::Tab));
    world.connect_all();
    world.settle();
    world.type_text(offline, "notes", "through the other tab");
    world.settle();
    assert_eq!(world.text(online, "notes"), "through the other tab");
    world.check_converged("notes");
    let made = world.made(offline, "notes");
    assert_eq!(world.saved(offline, offline, "notes", Level::Relay), made);
    world.check_saved();
}

#[test]
fn document_already_open_in_another_tab_syncs_when_opened() {
    let mut world = World::new(3);
    let a = world.client(&[], "first");
    let b = world.client(&[], "second");
    world.route(a, b, (LinkKind::Tab, LinkKind::Tab));
    world.connect_all();
    world.settle();
    world.type_text(b, "second", "hello");
    world.settle();
    world.open(a, "second");
    world.settle();
    assert_eq!(world.text(a, "second"), "hello");
    assert!(world.hosts[b].node.version(&name("first")).is_none());
}

#[test]
fn a_document_can_be_closed_and_reopened() {
    let (mut world, relay, anna, ben) = three();
    world.type_text(anna, "notes", "one ");
    world.settle();
    world.input(
        ben,
        Input::Shut {
            document: name("notes"),
        },
    );
    world.hosts[ben].docs.clear();
    world.settle();
    world.delivered.clear();
    world.type_text(anna, "notes", "two ");
    world.settle();
    assert_eq!(world.delivered[&DELTA], 1, "ben has closed the document");
    world.open(ben, "notes");
    world.settle();
    assert_eq!(world.text(ben, "notes"), "two one ");
    world.check_converged("notes");
    assert_eq!(world.hosts[relay].node.documents().count(), 1);
}

#[test]
fn a_relay_unloads_empty_documents_when_all_clients_leave() {
    let (mut world, relay, anna, ben) = three();
    world.open(anna, "empty");
    world.settle();
    assert_eq!(world.hosts[relay].node.documents().count(), 2);
    for client in [anna, ben] {
        let link = world.link_between(client, relay).unwrap();
        world.cut(link);
    }
    assert_eq!(world.hosts[relay].node.documents().count(), 0);
}

#[test]
fn a_reused_replica_id_is_reported_once() {
    let (mut world, relay, anna, _) = three();
    world.type_text(anna, "notes", "a");
    world.settle();
    // Simulate restoring an old backup: the disk is empty, but the replica ID is the same.
    world.hosts[anna].disk.clear();
    world.crash(anna);
    let replica = world.hosts[anna].replica;
    world.connect_all();
    world.settle();
    assert_eq!(world.hosts[anna].forked, vec![replica]);
    assert_eq!(
        world.text(anna, "notes"),
        "a",
        "the client still downloads the document"
    );
    // The client continues with a new replica ID.
    let fresh = ReplicaId::new(77);
    world.hosts[anna].replica = fresh;
    let document = name("notes");
    world.hosts[anna]
        .docs
        .get_mut(&document)
        .unwrap()
        .set_replica(fresh);
    let version = world.hosts[anna].docs[&document].version().clone();
    world.input(
        anna,
        Input::Open {
            document,
            version,
            own: Some(fresh),
        },
    );
    world.type_text(anna, "notes", "b");
    world.settle();
    assert_eq!(world.hosts[anna].forked.len(), 1);
    world.check_converged("notes");
    assert_eq!(world.hosts[relay].problems, vec![]);
}

#[test]
fn a_full_disk_delays_the_ack_until_a_retry_succeeds() {
    let (mut world, relay, anna, ben) = three();
    world.hosts[relay].broken = Some(ErrorCode::StorageFull);
    world.type_text(anna, "notes", "a");
    world.settle();
    world.type_text(anna, "notes", "b");
    world.settle();
    let saved = |world: &World| world.saved(anna, anna, "notes", Level::Relay);
    assert_eq!(saved(&world), 0);
    assert!(
        world.hosts[anna]
            .problems
            .contains(&(ErrorCode::StorageFull, Reporter::Peer))
    );
    assert_eq!(
        world.hosts[relay].stores, 1,
        "the relay does not retry on every delta"
    );
    world.hosts[relay].broken = None;
    world.run(Duration::from_secs(11));
    assert_eq!(saved(&world), world.made(anna, "notes"));
    assert_eq!(world.text(ben, "notes"), "ba");
    world.check_converged("notes");
}

#[test]
fn an_edit_from_a_fast_clock_syncs_at_once_and_can_be_overwritten() {
    let (mut world, _, anna, ben) = three();
    let document = name("notes");
    let write = |world: &mut World, who: usize, at, title: &str| {
        let effects = world.hosts[who].edit(at, &document, |edit| {
            edit.map("meta").set("title", title).unwrap();
        });
        world.apply(who, effects);
        world.settle();
        for reader in [anna, ben] {
            let shown = world.hosts[reader].docs[&document].map("meta").to_value();
            let expected = [("title".to_owned(), title.into())];
            assert_eq!(
                shown,
                driftwood_crdt::Value::Map(expected.into_iter().collect())
            );
        }
    };
    let (now, ahead) = (world.now, world.now + Duration::from_secs(3_600));
    write(&mut world, anna, ahead, "hers");
    write(&mut world, ben, now, "his");
    world.check_converged("notes");
}

#[test]
fn a_change_from_the_future_is_refused_until_the_clock_catches_up() {
    let (mut world, relay, anna, ben) = three();
    let ahead = world.now + driftwood_sync::Limits::default().clock_ahead + Duration::from_secs(1);
    let document = name("notes");
    let effects = world.hosts[anna].edit(ahead, &document, |edit| {
        edit.map("meta").set("title", "from tomorrow").unwrap();
    });
    world.apply(anna, effects);
    world.settle();
    assert!(
        world.hosts[anna]
            .problems
            .contains(&(ErrorCode::ClockAhead, Reporter::Peer))
    );
    assert_eq!(world.hosts[relay].stores, 0);
    assert!(world.closes.is_empty());
    // The relay requests the change again once its timestamp is within the limit.
    world.run(Duration::from_secs(2));
    let document = &world.hosts[ben].docs[&document];
    assert!(document.map("meta").get("title").is_some());
    world.check_converged("notes");
}

/// Sets a title with a timestamp that is this many days ahead, and returns that time.
fn write_ahead(world: &mut World, client: usize, days: u64) -> driftwood_sync::Time {
    let ahead = world.now + Duration::from_secs(days * 86_400);
    let effects = world.hosts[client].edit(ahead, &name("notes"), |edit| {
        edit.map("meta").set("title", "from the future").unwrap();
    });
    world.apply(client, effects);
    world.run(Duration::from_secs(1));
    ahead
}

fn state_time(world: &mut World, client: usize, relay: usize, time: driftwood_sync::Time) {
    let link = world.link_between(client, relay).unwrap();
    world.call(client, |node, now| {
        node.state_time(now, link, time).collect()
    });
    world.run(Duration::from_secs(1));
}

#[test]
fn a_change_from_the_future_is_accepted_once_its_sender_states_the_right_time() {
    let (mut world, relay, anna, _) = three();
    let right = world.now;
    state_time(&mut world, anna, relay, right);
    let wrong = write_ahead(&mut world, anna, 30);
    state_time(&mut world, anna, relay, wrong);
    assert_eq!(world.hosts[relay].stores, 0);

    state_time(&mut world, anna, relay, right);
    assert_eq!(world.hosts[relay].stores, 1);
    world.check_converged("notes");

    write_ahead(&mut world, anna, 60);
    assert_eq!(
        world.hosts[relay].stores, 1,
        "a later timestamp is refused again"
    );
}

#[test]
fn a_whole_state_may_repeat_a_future_timestamp_that_the_relay_has_accepted() {
    let (mut world, relay, anna, ben) = three();
    let right = world.now;
    write_ahead(&mut world, anna, 30);
    state_time(&mut world, anna, relay, right);

    let mut doc = world.hosts[ben].docs[&name("notes")].clone();
    doc.edit(right.as_millis())
        .map("meta")
        .set("tag", "x")
        .unwrap();
    let (document, delta) = (name("notes"), doc.whole().encode().into());
    world.hosts[ben].docs.insert(name("notes"), doc);
    world.input(ben, Input::Local { document, delta });
    world.settle();
    assert_eq!(world.hosts[ben].problems, []);
    assert_eq!(world.hosts[relay].stores, 2);
}

#[test]
fn new_client_downloads_a_document_stored_as_many_deltas() {
    let (mut world, relay, anna, _) = three();
    for _ in 0..200 {
        world.type_text(anna, "notes", "a line of text\n");
    }
    world.settle();
    let late = world.client(&[relay], "notes");
    world.connect_all();
    world.settle();
    assert_eq!(world.text(late, "notes").len(), 3_000);
    world.check_converged("notes");
}

#[test]
fn document_over_the_open_document_limit_syncs_when_another_closes() {
    let mut world = World::new(9);
    world.setup = |config| config.limits.documents = 2;
    let relay = world.relay();
    let client = world.client(&[relay], "a");
    for document in ["a", "b", "c", "d"] {
        world.open(client, document);
        world.type_text(client, document, "hello");
    }
    world.connect_all();
    world.settle();
    let held = |world: &World| {
        let held = ["b", "c", "d"].map(|it| world.saved(client, relay, it, Level::Relay));
        held.iter().filter(|&&seq| seq > 0).count()
    };
    assert_eq!(held(&world), 1);
    let effects = world.hosts[client].shut(world.now, &name("a"));
    world.apply(client, effects);
    world.settle();
    assert_eq!(held(&world), 2);
}
