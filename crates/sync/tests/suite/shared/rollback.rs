//! Runs the rollback checks of `suite/rollback.rs` on relays that share one store, and tests how such relays detect data loss.

use std::sync::Arc;

use driftwood_sync::{ErrorCode, Input, Keep, LinkKind, Message};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::cluster::{Cluster, NOTE, RELAYS, Task};
use crate::rollback::{Deployment, Team};
use crate::world::{World, name, scaled};

struct Site {
    cluster: Cluster,
    /// The number of records in the backup.
    backup: usize,
}

impl Deployment for Site {
    fn world(&mut self) -> &mut World {
        &mut self.cluster.world
    }

    fn relays(&self) -> usize {
        RELAYS.len()
    }

    fn step(&mut self) {
        let world = &mut self.cluster.world;
        let host = world.random.below(world.hosts.len());
        world.deliver(true);
        if host < RELAYS.len() {
            self.cluster.take_requests(host);
        } else {
            world.work(host);
        }
        self.cluster.run_task();
    }

    fn settle(&mut self) {
        self.cluster.world.connect_all();
        self.cluster.run(1);
        // Run without faults for one polling interval, so that the relays catch up on everything that the faults delayed.
        self.cluster.is_faulty = false;
        self.cluster.run(5);
        self.cluster.is_faulty = true;
        // Execute the delayed requests now, so that none of them reaches the store after it is restored from a backup.
        for exchange in std::mem::take(&mut self.cluster.delayed) {
            self.cluster.store.exchange(&exchange);
        }
    }

    fn deltas(&mut self) -> Vec<Arc<[u8]>> {
        self.cluster.log().deltas().cloned().collect()
    }

    fn restart(&mut self, relay: usize) {
        self.cluster.crash(relay);
    }

    fn back_up(&mut self) {
        self.backup = self.cluster.log().records.len();
    }

    fn restore(&mut self) {
        let log = self.cluster.log();
        log.lose(log.records.len() - self.backup);
    }
}

fn teams() -> impl Iterator<Item = Team<Site>> {
    (0..scaled(12, 300) as u64).map(|seed| {
        let mut cluster = Cluster::new(seed, true);
        cluster.is_faulty = true;
        Team::new(seed, Site { cluster, backup: 0 })
    })
}

fn notes(cluster: &mut Cluster) -> usize {
    let owners = cluster.log().owners();
    owners.iter().filter(|it| it.1.starts_with('\0')).count()
}

#[test]
fn any_writer_restores_changes_after_a_detected_rollback() {
    teams().for_each(Team::recovers_from_detected_rollbacks);
}

#[test]
fn refused_upload_is_accepted_once_the_rollback_is_detected() {
    teams().for_each(Team::recovers_from_a_late_detection);
}

#[test]
fn authors_restore_their_changes_after_an_undetected_rollback() {
    teams().for_each(Team::recovers_from_an_undetected_rollback);
}

#[test]
fn any_writer_can_reupload_its_copy_to_a_wiped_store() {
    teams().for_each(Team::recovers_from_a_wiped_store);
}

#[test]
fn forged_changes_are_refused_when_there_was_no_rollback() {
    teams().for_each(Team::resists_forgery);
}

/// The relay that detects the data loss has only a read-only client, and restarts before any writer reconnects. The
/// other relays must still learn of the loss.
#[test]
fn data_loss_detected_by_one_relay_lets_all_relays_recover() {
    for mut team in teams() {
        team.site.back_up();
        team.take_turns();
        let bystander = team
            .site
            .cluster
            .world
            .device(&[0], "eve read", Keep::Opened);
        team.site.cluster.world.open(bystander, NOTE);
        team.site.settle();
        team.site.restore();
        team.site.settle();
        team.disconnect(bystander);
        team.restart_all();
        let user = team.users[0];
        team.connect(user, 1);
        assert!(team.has_all_of(user));
        team.disconnect(user);
        team.assert_protected(user);
        team.end_recovery_period();
        team.assert_protected(team.users[1]);
    }
}

/// A client receives another user's change from relay 1. It uploads that change, with its own, to relay 0, which has
/// not yet read it from the store. Relay 0 must not record this as evidence of data loss.
#[test]
fn client_ahead_of_its_relay_is_not_recorded_as_evidence_of_data_loss() {
    let mut cluster = Cluster::new(0, true);
    let (ada, eve) = (cluster.join(0), cluster.join(1));
    cluster.write(ada, "a");
    cluster.write(eve, "e");
    cluster.loses_broadcasts = true;
    cluster.write(eve, "e");
    cluster.paused = vec![0];
    let world = &mut cluster.world;
    world.route(ada, 1, (LinkKind::Up, LinkKind::Down));
    world.connect_all();
    cluster.settle();
    // Disconnect Ada from relay 1, so that relay 1 never receives her next change.
    cluster
        .world
        .routes
        .retain(|it| (it.from, it.to) != (ada, 1));
    let link = cluster.world.link_between(ada, 1).unwrap();
    cluster.world.cut(link);
    cluster.write(ada, "a");
    let all = cluster.world.hosts[ada].docs[&name(NOTE)].encode_whole();
    let delta = Message::Delta {
        channel: 1,
        delta: all.into(),
    };
    let link = cluster.world.link_between(ada, 0).unwrap();
    let bytes = delta.encode().to_vec();
    cluster.world.input(0, Input::Received { link, bytes });
    cluster.settle();
    assert_eq!(cluster.last_error(ada), Some(ErrorCode::Forbidden));
    let is_testimony = |(_, task): &(usize, Task)| matches!(task, Task::Exchange(it) if it.append.as_ref().is_some_and(|it| it.deltas.is_empty()));
    assert!(cluster.tasks.iter().any(is_testimony));
    cluster.disconnect(ada);
    cluster.paused.clear();
    cluster.settle();
    assert_eq!(notes(&mut cluster), 0);
}

#[test]
fn repeated_refused_uploads_do_not_add_more_data_loss_records() {
    let mut cluster = Cluster::new(0, true);
    let [ada, bob, absent] = RELAYS.map(|relay| cluster.join(relay));
    for user in [ada, bob, absent, absent, ada, bob] {
        cluster.write(user, "x");
    }
    cluster.disconnect(absent);
    cluster.log().lose(3);
    for relay in RELAYS {
        cluster.crash(relay);
    }
    cluster.world.connect_all();
    cluster.run(6);
    let before = notes(&mut cluster);
    for _ in 0..10 {
        cluster.write(ada, "x");
        cluster.write(bob, "x");
        // A new writer registers a replica ID, which makes the relays request the refused changes again.
        let newcomer = cluster.join(2);
        cluster.write(newcomer, "n");
    }
    assert!(before > 0 && notes(&mut cluster) == before);
    cluster.move_to(absent, 2);
    cluster.run(6);
    assert_eq!(cluster.stored_text().len(), 36);
}
