//! Conflicting requests on different relays. Each race has one winner.

use driftwood_crdt::{Edit, ReplicaId};
use driftwood_sync::{ErrorCode, Input, Level, LinkKind, Message, Role};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::cluster::{Cluster, NOTE, RELAYS, Task};
use crate::world::name;

/// Connects a new user with the fixed replica ID 77, so that all users created here compete for that ID.
fn claimant(cluster: &mut Cluster, relay: usize) -> usize {
    let world = &mut cluster.world;
    let client = world.add(Role::Client, |_| {});
    world.hosts[client].replica = ReplicaId::new(77);
    world.route(client, relay, (LinkKind::Up, LinkKind::Down));
    world.open(client, NOTE);
    world.connect_all();
    cluster.settle();
    client
}

fn edit(cluster: &mut Cluster, client: usize, change: impl FnOnce(&mut Edit<'_>)) {
    let world = &mut cluster.world;
    let effects = world.hosts[client].edit(world.now, &name(NOTE), change);
    world.apply(client, effects);
    cluster.settle();
}

/// Makes a paused relay start a store read of the test document, so that later deltas queue behind that read.
fn start_read(cluster: &mut Cluster, relay: usize) {
    cluster.world.hosts[relay].node.resync(cluster.world.now);
    cluster.settle();
    let is_read = |it: &Task| matches!(it, Task::Exchange(it) if it.append.is_none());
    assert!(
        cluster
            .tasks
            .iter()
            .any(|it| it.0 == relay && is_read(&it.1))
    );
}

#[test]
fn user_who_loses_a_race_for_a_replica_id_gets_no_ack() {
    for seed in 0..40 {
        let mut cluster = Cluster::new(seed, true);
        let users = [claimant(&mut cluster, 0), claimant(&mut cluster, 1)];
        cluster.paused = RELAYS.into();
        cluster.write(users[0], "a");
        cluster.write(users[1], "b");
        cluster.paused.clear();
        cluster.is_faulty = true;
        cluster.run(6);
        for exchange in std::mem::take(&mut cluster.delayed) {
            assert!(!cluster.store.exchange(&exchange).appended);
        }
        let won = usize::from(cluster.stored_text() == "b");
        let (winner, loser) = (users[won], users[1 - won]);
        assert_eq!(cluster.stored_text(), cluster.world.text(winner, NOTE));
        assert!(cluster.is_saved(winner, Level::Relay), "seed {seed}");
        assert_eq!(cluster.log().owners().len(), 1);
        cluster.disconnect(loser);
        // Relay 2 has never loaded the document, but must also refuse anyone but the replica ID's owner.
        for loser in [loser, claimant(&mut cluster, 2)] {
            assert_eq!(cluster.world.saved(loser, loser, NOTE, Level::Relay), 0);
            assert_eq!(cluster.last_error(loser), Some(ErrorCode::ForgedReplica));
            assert_eq!(cluster.world.hosts[loser].forked, [ReplicaId::new(77)]);
        }
    }
}

#[test]
fn reupload_of_a_stored_delta_is_accepted_after_a_rival_delta_with_its_dot_was_rejected() {
    let mut cluster = Cluster::new(0, true);
    cluster.omits_deltas = true;
    let reader = cluster.join(1);
    let (winner, loser) = (claimant(&mut cluster, 0), claimant(&mut cluster, 1));
    cluster.paused = vec![1];
    cluster.write(loser, "b");
    cluster.write(winner, "a");
    cluster.paused.clear();
    cluster.settle();
    assert_eq!(cluster.world.text(reader, NOTE), "a");
    // The reader uploads the winner's delta again, as if it had also received that delta from another tab.
    let delta = cluster.log().deltas().next().unwrap().clone();
    let bytes = Message::Delta { channel: 1, delta }.encode().to_vec();
    let link = cluster.world.link_between(reader, 1).unwrap();
    cluster.world.input(1, Input::Received { link, bytes });
    cluster.settle();
    assert_eq!(cluster.last_error(reader), None);
}

#[test]
fn exactly_one_of_two_concurrent_conditional_commits_succeeds() {
    for seed in 0..60 {
        let mut cluster = Cluster::new(seed, false);
        if seed % 2 == 0 {
            cluster.commit(2, NOTE, false);
            cluster.settle();
        }
        let before = cluster.stored_text().len();
        cluster.is_faulty = true;
        let commits = [0, seed as usize % 3].map(|relay| cluster.commit(relay, NOTE, true));
        cluster.settle();
        for exchange in std::mem::take(&mut cluster.delayed) {
            assert!(!cluster.store.exchange(&exchange).appended);
        }
        let mut results = commits.map(|it| cluster.commits[it].result.unwrap());
        results.sort_unstable();
        assert_eq!(results, [Ok(()), Err(ErrorCode::Gap)], "seed {seed}");
        assert_eq!(cluster.stored_text().len(), before + 1);
    }
}

#[test]
fn write_concurrent_with_a_purge_is_rejected_even_if_the_purge_is_revoked() {
    for is_lifted in [false, true] {
        let mut cluster = Cluster::new(0, true);
        let (writer, reader) = (cluster.join(0), cluster.join(1));
        cluster.write(writer, "old");
        let commit = cluster.commit(2, NOTE, false);
        cluster.take_requests(2);
        cluster.run_task_at(0);
        cluster.run_task_at(0);
        cluster.paused = RELAYS.into();
        cluster.write(writer, "late");
        cluster.loses_broadcasts = true;
        cluster.toggle_purge();
        if is_lifted {
            cluster.toggle_purge();
        }
        cluster.paused.clear();
        cluster.run(6);
        assert_eq!(cluster.stored_text(), "");
        assert!(!cluster.is_saved(writer, Level::Relay));
        assert_eq!(cluster.commits[commit].result, Some(Err(ErrorCode::Purged)));
        for client in [writer, reader] {
            assert_eq!(cluster.last_error(client), Some(ErrorCode::Purged));
        }
        let newcomer = cluster.join(0);
        cluster.write(newcomer, "new");
        assert_eq!(cluster.is_saved(newcomer, Level::Relay), is_lifted);
        assert_eq!(cluster.stored_text(), if is_lifted { "new" } else { "" });
        assert_eq!(cluster.world.hosts[0].node.queued_bytes(), 0);
    }
}

#[test]
fn duplicate_delta_does_not_restore_erased_content() {
    const SECRET: &str = "secret";
    for (is_reading, is_compacted) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut cluster = Cluster::new(0, false);
        let author = cluster.join(0);
        cluster.paused = vec![0];
        if is_reading {
            start_read(&mut cluster, 0);
        }
        edit(&mut cluster, author, |it| {
            it.map("map").set("key", SECRET).unwrap();
        });
        // Move the author to relay 1 without notifying relay 0. Relay 0 still sees an open link, so it keeps the delta queued.
        cluster
            .world
            .route(author, 1, (LinkKind::Up, LinkKind::Down));
        let link = cluster.world.link_between(author, 0).unwrap();
        cluster.world.lose(link);
        cluster.world.routes.retain(|route| route.to == 1);
        cluster.world.connect_all();
        cluster.settle();
        let holds_secret = |cluster: &mut Cluster| {
            let mut windows = cluster
                .log()
                .deltas()
                .flat_map(|it| it.windows(SECRET.len()));
            windows.any(|it| it == SECRET.as_bytes())
        };
        assert!(holds_secret(&mut cluster));
        edit(&mut cluster, author, |it| {
            assert!(it.map("map").erase("key").unwrap());
        });
        if is_compacted {
            cluster.log().compact(0);
        }
        let records = cluster.log().records.len();
        assert!(cluster.world.hosts[0].node.queued_bytes() > 0);
        cluster.paused.clear();
        cluster.settle();
        assert_eq!(cluster.world.hosts[0].node.queued_bytes(), 0);
        assert_eq!(cluster.log().records.len(), records);
        assert_eq!(holds_secret(&mut cluster), !is_compacted);
    }
}

#[test]
fn concurrent_writers_cannot_exceed_the_replica_limit() {
    for is_reading in [false, true] {
        let mut cluster = Cluster::with_config(0, false, |it| it.limits.replicas = 2);
        let [first, winner, loser] = RELAYS.map(|relay| cluster.join(relay));
        cluster.write(first, "a");
        cluster.paused = vec![2];
        if is_reading {
            start_read(&mut cluster, 2);
        }
        cluster.write(loser, "c");
        cluster.write(winner, "b");
        cluster.paused.clear();
        let commit = cluster.commit(0, NOTE, false);
        cluster.settle();
        assert_eq!(cluster.stored_text(), "ba");
        assert_eq!(cluster.last_error(loser), Some(ErrorCode::LimitReplicas));
        let result = cluster.commits[commit].result;
        assert_eq!(result, Some(Err(ErrorCode::LimitReplicas)));
    }
}
