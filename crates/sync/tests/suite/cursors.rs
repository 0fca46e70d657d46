//! A workspace's catch-up from a cursor.

use driftwood_sync::{Input, Token, WorkspaceEntry};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::devices::PREFIX;
use crate::records::{CURSOR_KEY, READER, RELAY, Records, SUBSCRIBE, record};

const COUNT: usize = 600;

/// Returns records of which the disconnected reader has missed more changes than its first sketch can show.
fn missed(count: usize) -> Records {
    let mut records = Records::new(count);
    let link = records.world.link_between(READER, RELAY).unwrap();
    records.world.cut(link);
    records.set(0..count / 3, "waiting for a review by the customer");
    records.world.update_catalog(RELAY, CURSOR_KEY);
    records
}

/// Restarts the reader, and returns how often it has subscribed.
fn catch_up(records: &mut Records) -> usize {
    records.world.restart(READER);
    records.reset_counters();
    records.world.sync_all();
    records.assert_synced_within(usize::MAX, usize::MAX);
    records.count(SUBSCRIBE)
}

fn cursor(records: &Records) -> Vec<u8> {
    records.world.hosts[READER].device.cursor.clone()
}

#[test]
fn catch_up_takes_one_subscription() {
    let mut records = missed(3_000);
    assert_eq!(catch_up(&mut records), 1);
    records.assert_synced_within(20, 60_000);
    assert_eq!(records.world.hosts[READER].device.refreshes, 0);
}

#[test]
fn cursor_survives_a_restart_of_the_relay() {
    let mut records = missed(COUNT);
    records.world.restart(RELAY);
    records.world.update_catalog(RELAY, CURSOR_KEY);
    assert_eq!(catch_up(&mut records), 1);
}

#[test]
fn purge_is_found_after_the_cursors_changes() {
    let mut records = missed(COUNT);
    let (document, lift) = (record(COUNT - 1), false);
    records.world.input(RELAY, Input::Purge { document, lift });
    records.world.settle();
    assert_eq!(catch_up(&mut records), 2);
    assert_eq!(records.world.names(READER).len(), COUNT - 1);
}

#[test]
fn changed_rights_are_found() {
    let mut records = missed(COUNT);
    for (token, expected) in [
        ("bob read notes/", COUNT),
        ("bob read notes/1", 111),
        ("bob", COUNT),
    ] {
        let is_read_only = token != "bob";
        let token = Token(token.into());
        records.world.restart(READER);
        records.world.input(READER, Input::Token { token });
        catch_up(&mut records);
        assert_eq!(records.world.names(READER).len(), expected);
        let entries = records.world.hosts[READER].node.workspace_entries(PREFIX);
        let mut listed = entries.filter(|it| WorkspaceEntry::is_listed(it));
        assert!(listed.all(|it| it.is_read_only() == is_read_only));
    }
}

#[test]
fn cursor_that_is_newer_than_the_stored_listing_hides_no_change() {
    let mut records = missed(COUNT);
    let other = records
        .world
        .device(&[RELAY], "cy", driftwood_sync::Keep::Opened);
    records.world.routes.remove(READER - 1);
    records.world.sync_all();
    let newer = records.world.hosts[other].device.cursor.clone();
    assert_ne!(newer, cursor(&records));
    records.world.hosts[READER].device.cursor = newer;
    let kinds = (driftwood_sync::LinkKind::Up, driftwood_sync::LinkKind::Down);
    records.world.route(READER, RELAY, kinds);
    assert!(catch_up(&mut records) > 2);
}

#[test]
fn cursor_that_is_older_than_the_stored_listing_works() {
    let mut records = missed(COUNT);
    let older = cursor(&records);
    catch_up(&mut records);
    records.world.restart(READER);
    records.set(COUNT / 2..COUNT, "done");
    records.world.hosts[READER].device.cursor = older;
    assert_eq!(catch_up(&mut records), 1);
}

#[test]
fn damaged_cursor_or_that_of_another_store_falls_back_to_the_sketch() {
    for damage in [None, Some(vec![1; 20]), Some(vec![1; 3]), Some(vec![1; 65])] {
        let mut records = missed(COUNT);
        match damage {
            Some(bytes) => records.world.hosts[READER].device.cursor = bytes,
            None => records.world.update_catalog(RELAY, [3, 4]),
        }
        assert!(catch_up(&mut records) > 1);
    }
}

#[test]
fn cursor_does_not_show_whether_other_documents_have_changed() {
    let mut records = Records::new(2);
    let before = cursor(&records);
    records.world.pass(std::time::Duration::from_millis(1));
    catch_up(&mut records);
    let after = cursor(&records);
    let mut pairs = before.chunks(4).zip(after.chunks(4));
    assert!(!after.is_empty() && pairs.all(|(old, new)| old != new));
}
