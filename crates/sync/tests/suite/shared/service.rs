//! Tests presence, quotas, workspaces and access control when clients use different relays that share one store.

use driftwood_sync::{
    Capacity, ChangeKind, ErrorCode, Event, Input, Keep, Level, LinkKind, Quota, Right, Role,
};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::cluster::{Cluster, NOTE, RELAYS, Task};
use crate::world::name;

fn announce(cluster: &mut Cluster, client: usize, state: &str) {
    let (document, state) = (name(NOTE), Some(state.as_bytes().into()));
    cluster
        .world
        .input(client, Input::Presence { document, state });
    cluster.run(1);
}

fn seen(cluster: &Cluster, client: usize) -> Vec<&str> {
    let states = cluster.world.hosts[client].present.values();
    states.map(|it| std::str::from_utf8(it).unwrap()).collect()
}

fn with_quota(quota: &Quota) -> Cluster {
    let mut cluster = Cluster::new(0, false);
    for relay in RELAYS {
        let capacity = Capacity::default().with_quota(quota.clone());
        cluster.world.hosts[relay].node.set_capacity(capacity);
    }
    cluster
}

#[test]
fn presence_stays_visible_when_a_client_moves_between_relays() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(seed, true);
        let ada = cluster.join(0);
        announce(&mut cluster, ada, "first");
        let bob = cluster.join(1);
        assert_eq!(seen(&cluster, bob), ["first"]);
        announce(&mut cluster, ada, "second");
        for relay in [2, 1, 0] {
            cluster.move_to(ada, relay);
            cluster.settle();
            assert_eq!(seen(&cluster, bob), ["second"], "seed {seed}");
        }
        cluster.run(40);
        assert_eq!(seen(&cluster, bob), ["second"]);
        cluster.disconnect(ada);
        cluster.settle();
        assert!(seen(&cluster, bob).is_empty());
    }
}

#[test]
fn presence_expires_after_its_relay_crashes() {
    let mut cluster = Cluster::new(0, false);
    let (ada, bob) = (cluster.join(0), cluster.join(1));
    announce(&mut cluster, ada, "ada");
    cluster.loses_broadcasts = true;
    cluster.crash(0);
    cluster.run(30);
    assert_eq!(seen(&cluster, bob), ["ada"]);
    cluster.run(5);
    assert!(seen(&cluster, bob).is_empty());
}

#[test]
fn a_quota_counts_what_other_relays_have_stored() {
    let text = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let quota = Quota::new("notes/*/");
    for (quota, code) in [
        (quota.clone().with_bytes(120), ErrorCode::QUOTA_BYTES),
        (quota.with_documents(1), ErrorCode::QUOTA_DOCUMENTS),
    ] {
        let mut cluster = with_quota(&quota);
        let ada = cluster.join(0);
        cluster.write(ada, text);
        assert!(cluster.is_saved(ada, Level::Relay));
        let notes = ["notes/a/2", "notes/b/1"];
        let bob = cluster.world.client(&[1], notes[0]);
        cluster.world.open(bob, notes[1]);
        for note in notes {
            cluster.world.type_text(bob, note, text);
        }
        cluster.world.connect_all();
        cluster.settle();
        let are_saved =
            |it: &Cluster| notes.map(|note| it.world.saved(bob, bob, note, Level::Relay) > 0);
        assert_eq!(are_saved(&cluster), [false, true]);
        assert_eq!(cluster.last_error(bob), Some(code));
        cluster.toggle_purge();
        cluster.run(20);
        assert_eq!(are_saved(&cluster), [true, true]);
    }
}

#[test]
fn retried_store_request_still_asks_for_quota_usage() {
    let mut cluster = with_quota(&Quota::new("notes/").with_bytes(100));
    cluster.join(0);
    let (now, node) = (cluster.world.now, &mut cluster.world.hosts[0].node);
    assert_eq!(node.recheck_quotas(&name(NOTE), 101), Some("notes/".into()));
    node.refresh(&name(NOTE), 0);
    for _ in 0..2 {
        assert_eq!(node.take_reads()[0].quotas, ["notes/".into()]);
        assert_eq!(node.exchanged(now, &name(NOTE), None).count(), 0);
    }
}

#[test]
fn changes_count_as_replicated_only_with_a_standby_database() {
    let mut cluster = Cluster::new(0, false);
    let ada = cluster.join(0);
    let refusal = |cluster: &Cluster| {
        let node = &cluster.world.hosts[ada].node;
        node.replication_error(&name(NOTE)).map(|it| it.code)
    };
    for _ in 0..2 {
        cluster.store.has_standby = false;
        cluster.write(ada, "a");
        cluster.run(6);
        assert!(cluster.is_saved(ada, Level::Relay));
        assert!(!cluster.is_saved(ada, Level::Replicated));
        assert_eq!(refusal(&cluster), Some(ErrorCode::NOT_REPLICATED));
        cluster.store.has_standby = true;
        cluster.run(5);
        assert_eq!(refusal(&cluster), None);
        assert!(cluster.is_saved(ada, Level::Replicated));
        cluster.write(ada, "b");
        assert!(cluster.is_saved(ada, Level::Replicated));
    }
}

#[test]
fn changes_are_stored_once_and_delivered_only_after_commit() {
    let mut cluster = Cluster::new(0, false);
    let [writer, near, far] = [0, 0, 1].map(|relay| cluster.join(relay));
    cluster.paused = vec![0];
    for text in ["c", "b", "a"] {
        cluster.write(writer, text);
    }
    assert!(matches!(cluster.tasks[..], [(0, Task::Exchange(_))]));
    assert_eq!(cluster.world.text(near, NOTE), "");
    assert_eq!(cluster.world.saved(writer, writer, NOTE, Level::Relay), 0);
    cluster.paused.clear();
    cluster.settle();
    for reader in [near, far] {
        assert_eq!(cluster.world.text(reader, NOTE), "abc");
    }
    let sizes = cluster.log().records.iter().map(|it| it.deltas.len());
    assert_eq!(sizes.collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn workspace_receives_changes_and_purges_made_on_other_relays() {
    let mut cluster = Cluster::new(0, true);
    let device = cluster.world.device(&[1], "bob", Keep::All);
    let ada = cluster.join(0);
    cluster.write(ada, "a");
    cluster.run(1);
    let stored = cluster.world.hosts[device].durable(&name(NOTE));
    assert_eq!(stored, cluster.log().version);
    assert_eq!(cluster.world.hosts[1].node.document_count(), 0);
    cluster.toggle_purge();
    cluster.run(1);
    let changes = &cluster.world.hosts[device].device.changes;
    assert_eq!(changes.last().unwrap().1, ChangeKind::Purged);
}

#[test]
fn open_is_refused_if_access_is_revoked_during_the_store_read() {
    let mut cluster = Cluster::new(0, true);
    cluster.world.hosts[1].node.defer_opens();
    let owner = cluster.join(0);
    cluster.write(owner, "a");
    let world = &mut cluster.world;
    let guest = world.add(Role::Client, |it| it.token = Some(b"guest".to_vec()));
    world.open(guest, NOTE);
    cluster.move_to(guest, 1);
    cluster.settle();
    let link = cluster.world.link_between(guest, 1).unwrap();
    for (rights, text) in [
        ([Some(Right::Read), None], ""),
        ([None, Some(Right::Read)], "a"),
    ] {
        cluster.paused = vec![1];
        for right in rights {
            cluster.world.call(1, |node, now| {
                node.set_access(now, link, &name(NOTE), right).collect()
            });
            cluster.settle();
        }
        cluster.paused.clear();
        cluster.settle();
        assert_eq!(cluster.world.text(guest, NOTE), text);
    }
}

#[test]
fn relays_broadcast_notices_and_refuse_direct_relay_connections() {
    let mut cluster = Cluster::new(0, false);
    let world = &mut cluster.world;
    world.route(0, 1, (LinkKind::Mesh, LinkKind::Down));
    world.connect_all();
    world.call(0, |node, now| node.publish(now, 1, b"news").collect());
    cluster.settle();
    assert!(cluster.world.links().is_empty());
    cluster.events.sort_by_key(|it| it.0);
    let payload = b"news"[..].into();
    let notice = Event::Notice { payload };
    assert_eq!(cluster.events, [(1, notice.clone()), (2, notice)]);
}
