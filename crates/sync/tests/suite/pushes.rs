//! Deltas that a relay pushes with a workspace's listing.

use driftwood_sync::{Event, Input, Token};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::devices::PREFIX;
use crate::records::{FETCH, LISTING, READER, RELAY, Records, record};

/// Runs `change` while the relay cannot send to the reader, and then syncs.
fn while_congested(records: &mut Records, change: impl FnOnce(&mut Records)) {
    let link = records.world.link_between(READER, RELAY).unwrap();
    records.world.input(RELAY, Input::Congested { link });
    change(records);
    records.reset_counters();
    records.world.input(RELAY, Input::Drained { link });
    records.world.sync_all();
}

#[test]
fn first_sync_and_edits_of_many_records_take_few_frames_and_bytes() {
    let mut records = Records::new(3_000);
    records.assert_synced_within(30, 130_000);
    for (numbers, frames_max, bytes_max) in [(7..8, 3, 250), (1_000..1_500, 16, 35_000)] {
        records.reset_counters();
        records.set(numbers, "waiting for a review by the customer");
        records.world.sync_all();
        records.assert_synced_within(frames_max, bytes_max);
        assert_eq!(records.count(FETCH), 0);
    }
    assert_eq!(records.world.hosts[READER].device.refreshes, 0);
}

#[test]
fn one_push_carries_up_to_eight_edits_of_a_document() {
    for (edits, fetches) in [(8, 0), (9, 1)] {
        let mut records = Records::new(1);
        while_congested(&mut records, |it| {
            (0..edits).for_each(|edit| it.set(0..1, &edit.to_string()));
        });
        assert_eq!((records.count(LISTING), records.count(FETCH)), (1, fetches));
        records.assert_synced_within(20, 1_000);
    }
}

#[test]
fn erasure_stops_the_push_of_earlier_deltas() {
    let mut records = Records::new(1);
    while_congested(&mut records, |it| {
        it.set(0..1, "a secret");
        it.upload(0..1, |edit, _| {
            edit.map("fields").erase("state").unwrap();
        });
    });
    assert_eq!(records.count(FETCH), 1);
}

#[test]
fn edits_from_before_the_readers_rights_are_not_pushed() {
    let mut records = Records::new(1);
    let log_in = |records: &mut Records, token: &str| {
        let token = Token(token.into());
        records.world.input(READER, Input::Token { token });
        records.world.settle();
    };
    while_congested(&mut records, |it| {
        it.set(0..1, "visible");
        log_in(it, "bob read other/");
        it.set(0..1, "a secret");
        log_in(it, "bob");
        it.set(0..1, "done");
    });
    let is_push = |event: &Event| matches!(event, Event::Pushed { .. });
    assert!(!records.world.hosts[READER].events.iter().any(is_push));
    assert_eq!(
        records.count(FETCH) + records.world.hosts[READER].device.refreshes,
        1
    );
    records.assert_synced_within(20, 1_000);
}

#[test]
fn client_that_stops_updating_copies_gets_no_deltas() {
    let mut records = Records::new(1);
    records.world.call(READER, |node, now| {
        node.fetch_workspace_updates(now, PREFIX, false).collect()
    });
    records.world.settle();
    let link = records.world.link_between(READER, RELAY).unwrap();
    records.world.input(RELAY, Input::Congested { link });
    records.set(
        0..1,
        "a state that is longer than the whole listing message",
    );
    records.reset_counters();
    records.world.input(RELAY, Input::Drained { link });
    records.world.settle();
    assert!(records.count(LISTING) == 1 && records.world.bytes < 50);
}

#[test]
fn copy_with_an_unsent_edit_is_opened_instead() {
    let mut records = Records::new(1);
    records.set(0..1, "done");
    records.world.write(READER, record(0).as_str(), "text");
    records.world.sync_all();
    records.assert_synced_within(usize::MAX, usize::MAX);
}
