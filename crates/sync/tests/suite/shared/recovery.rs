//! Tests that relays on a shared store recover when broadcasts between them are lost, or when the store loses records.

use driftwood_sync::{Event, Keep, Level};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::cluster::{Cluster, NOTE, Task};
use crate::world::name;

/// Runs the cluster until a pending task satisfies `is_wanted`, and returns that task's index.
fn run_until(cluster: &mut Cluster, relay: usize, is_wanted: fn(&Task) -> bool) -> usize {
    for _ in 0..1_000 {
        cluster.take_requests(relay);
        if let Some(at) = cluster.tasks.iter().position(|it| is_wanted(&it.1)) {
            return at;
        }
        if !cluster.world.deliver(false) {
            cluster.run_task();
        }
    }
    panic!("the task never appears");
}

#[test]
fn change_with_a_lost_broadcast_is_found_on_open_or_by_polling() {
    let mut cluster = Cluster::new(0, true);
    let (writer, reader) = (cluster.join(0), cluster.join(1));
    cluster.loses_broadcasts = true;
    cluster.write(writer, "a");
    assert!(cluster.is_saved(writer, Level::Relay));
    assert_eq!(cluster.world.text(reader, NOTE), "");
    let newcomer = cluster.join(1);
    assert_eq!(cluster.world.text(newcomer, NOTE), "a");
    cluster.write(writer, "b");
    cluster.run(5);
    assert_eq!(cluster.world.text(reader, NOTE), "ba");
}

#[test]
fn client_can_write_after_its_download_races_with_a_write_on_another_relay() {
    let mut cluster = Cluster::new(0, true);
    cluster.loses_broadcasts = true;
    let writer = cluster.join(0);
    cluster.write(writer, "a");
    let newcomer = cluster.world.client(&[1], NOTE);
    cluster.world.connect_all();
    run_until(&mut cluster, 1, |it| matches!(it, Task::Load(_)));
    cluster.paused = vec![1];
    cluster.write(writer, "b");
    cluster.paused.clear();
    cluster.settle();
    cluster.write(newcomer, "c");
    assert_eq!(cluster.last_error(newcomer), None);
    assert_eq!(cluster.stored_text(), "cba");
}

#[test]
fn resync_repeats_in_flight_store_requests() {
    let is_read: fn(&Task) -> bool = |it| matches!(it, Task::Exchanged(..));
    let is_listing: fn(&Task) -> bool = |it| matches!(it, Task::Listed(_));
    for is_answer in [is_read, is_listing] {
        let mut cluster = Cluster::new(0, false);
        cluster.loses_broadcasts = true;
        let device = cluster.world.device(&[1], "ada", Keep::Opened);
        let (writer, reader) = (cluster.join(0), cluster.join(1));
        cluster.world.hosts[1].node.resync(cluster.world.now);
        run_until(&mut cluster, 1, is_answer);
        cluster.paused = vec![1];
        cluster.write(writer, "a");
        cluster.world.hosts[1].node.resync(cluster.world.now);
        cluster.settle();
        cluster.paused.clear();
        cluster.run(1);
        assert_eq!(cluster.world.text(reader, NOTE), "a");
        assert_eq!(cluster.world.names(device), [NOTE]);
    }
}

#[test]
fn a_download_completes_although_the_store_loses_part_of_it() {
    let mut cluster = Cluster::new(0, false);
    let author = cluster.join(0);
    cluster.write(author, "a");
    cluster.write(author, "b");
    cluster.disconnect(author);
    let newcomer = cluster.world.client(&[1], NOTE);
    cluster.world.connect_all();
    run_until(&mut cluster, 1, |it| matches!(it, Task::Load(_)));
    cluster.log().lose(1);
    cluster.run(6);
    assert_eq!(cluster.world.text(newcomer, NOTE), "a");
    assert!(cluster.world.hosts[newcomer].node.is_synced(&name(NOTE)));
}

#[test]
fn lost_records_are_detected_even_if_their_sequence_numbers_are_reused() {
    for guarded in [false, true] {
        let mut cluster = Cluster::new(0, guarded);
        let author = cluster.join(0);
        cluster.write(author, "a");
        cluster.write(author, "b");
        cluster.log().lose(1);
        let other = cluster.join(1);
        cluster.write(other, "c");
        assert_eq!(
            (cluster.log().records.len(), cluster.stored_text().len()),
            (2, 2)
        );
        cluster.run(5);
        let document = name(NOTE);
        assert_eq!(cluster.events, [(0, Event::RecordsLost { document })]);
        assert_eq!(cluster.stored_text().len(), 3);
        for client in [author, other] {
            assert_eq!(cluster.stored_text(), cluster.world.text(client, NOTE));
        }
    }
}

/// The store loses one change of each user, and each user's upload also contains the other user's lost change.
#[test]
fn two_users_restore_interleaved_changes_through_their_own_relays() {
    let mut cluster = Cluster::new(0, true);
    let users = [cluster.join(0), cluster.join(1)];
    for user in [users, users].concat() {
        cluster.write(user, "x");
    }
    cluster.log().lose(2);
    cluster.run(5);
    assert_eq!(cluster.stored_text(), "xxxx");
}
