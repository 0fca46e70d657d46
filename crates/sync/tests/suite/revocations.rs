//! Tests that all connected relays converge on the same list of token revocations, even after missed messages or data loss.

use std::collections::BTreeMap;
use std::time::Duration;

use driftwood_sync::{Control, ErrorCode, Event, Input, LinkKind, RevocationEntry, Time};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::world::{World, scaled};

const NOTICE: u8 = 0x18;
const NEVER: Time = Time::from_millis(u64::MAX);

type List = BTreeMap<Vec<u8>, u64>;

fn entry(subject: &str, value: u64) -> RevocationEntry {
    RevocationEntry {
        subject: subject.into(),
        value,
        expires: NEVER,
    }
}

fn list(entries: &[(&str, u64)]) -> List {
    entries
        .iter()
        .map(|&(subject, value)| (subject.into(), value))
        .collect()
}

fn raise(list: &mut List, entry: &RevocationEntry) -> bool {
    let is_new = list.get(&entry.subject) < Some(&entry.value);
    if is_new {
        list.insert(entry.subject.clone(), entry.value);
    }
    is_new
}

/// Simulated relays, and the list of revocations that each relay has persisted.
struct Mesh {
    world: World,
    stored: Vec<List>,
}

impl Mesh {
    fn new(seed: u64, relays: usize, routes: &[(usize, usize)]) -> Self {
        let mut world = World::new(seed);
        world.guarded = true;
        let stored = (0..relays).map(|_| List::new()).collect();
        for _ in 0..relays {
            world.relay();
        }
        for &(from, to) in routes {
            world.route(from, to, (LinkKind::Mesh, LinkKind::Down));
        }
        Self { world, stored }
    }

    fn store_events(&mut self) {
        for (host, stored) in self.world.hosts.iter_mut().zip(&mut self.stored) {
            for event in host.events.drain(..) {
                let Event::Revocations { entries } = event else {
                    panic!("unexpected {event:?}");
                };
                for entry in &entries {
                    assert!(raise(stored, entry), "{entry:?} was reported twice");
                }
            }
        }
    }

    fn revoke(&mut self, relay: usize, entries: Vec<RevocationEntry>) {
        self.store_events();
        for entry in &entries {
            raise(&mut self.stored[relay], entry);
        }
        self.world.call(relay, |node, now| {
            node.add_revocations(now, entries).collect()
        });
    }

    /// Restarts a relay with this list on its disk.
    fn restore(&mut self, relay: usize, backup: &List) {
        self.store_events();
        self.world.crash(relay);
        self.stored[relay].clear();
        let entries = backup.iter().map(|(subject, &value)| RevocationEntry {
            subject: subject.clone(),
            value,
            expires: NEVER,
        });
        self.revoke(relay, entries.collect());
    }

    fn heal(&mut self) {
        self.world.connect_all();
        self.world.settle();
        self.store_events();
    }

    /// Delivers a `Control::Notice` with this payload to relay 1, as if relay 0 had forwarded it.
    fn pass_on(&mut self, payload: &[u8]) {
        let notice = Control::Notice {
            id: 7,
            ttl_ms: 0,
            payload: payload.into(),
        };
        let link = self.world.link_between(0, 1).unwrap();
        let bytes = notice.encode().to_vec();
        self.world.input(1, Input::Received { link, bytes });
        self.heal();
    }
}

#[test]
fn revocations_propagate_unchanged_across_relays_after_a_year_offline() {
    let mut mesh = Mesh::new(1, 4, &[(1, 0), (1, 2), (3, 2)]);
    mesh.revoke(0, vec![entry("eve", 10), entry("bob", 20)]);
    mesh.revoke(3, vec![entry("eve", 15), entry("bob", 5), entry("kim", 0)]);
    mesh.world.pass(Duration::from_hours(365 * 24));
    mesh.heal();
    assert_eq!(
        mesh.stored,
        vec![list(&[("eve", 15), ("bob", 20), ("kim", 0)]); 4]
    );
}

#[test]
fn a_relay_that_is_restored_from_an_older_backup_catches_up() {
    for restored in 0..2 {
        let mut mesh = Mesh::new(1, 2, &[(0, 1)]);
        mesh.heal();
        mesh.revoke(restored, vec![entry("eve", 20), entry("bob", 30)]);
        mesh.heal();
        mesh.restore(restored, &list(&[("eve", 10)]));
        mesh.heal();
        assert_eq!(mesh.stored, vec![list(&[("eve", 20), ("bob", 30)]); 2]);
    }
}

#[test]
fn expired_revocation_is_not_sent_to_other_relays() {
    let mut mesh = Mesh::new(1, 2, &[(0, 1)]);
    let token = |subject, seconds| RevocationEntry {
        expires: mesh.world.now + Duration::from_secs(seconds),
        ..entry(subject, 0)
    };
    mesh.revoke(0, vec![token("old", 59), token("valid", 61)]);
    mesh.world.pass(Duration::from_secs(60));
    mesh.heal();
    assert_eq!(mesh.stored[1], list(&[("valid", 0)]));
}

#[test]
fn reconnect_sends_only_the_differing_parts_of_the_revocation_list() {
    let mut mesh = Mesh::new(1, 2, &[(0, 1)]);
    mesh.revoke(
        0,
        (0..5_000)
            .map(|user| entry(&format!("user-{user}"), user))
            .collect(),
    );
    mesh.heal();
    assert_eq!(mesh.stored[1].len(), 5_000);
    let mut notices_after = |missed| {
        mesh.world.cut(mesh.world.link_between(0, 1).unwrap());
        mesh.revoke(0, missed);
        mesh.world.delivered.clear();
        mesh.heal();
        assert_eq!(mesh.stored[0], mesh.stored[1]);
        mesh.world.delivered[&NOTICE]
    };
    assert_eq!(notices_after(Vec::new()), 2);
    assert!(notices_after(vec![entry("eve", 1)]) <= 8);
}

#[test]
fn valid_revocation_message_is_applied_and_malformed_ones_are_rejected() {
    let mut mesh = Mesh::new(1, 2, &[(0, 1)]);
    mesh.heal();
    let valid = b"revocations 1\n\x02\x03eve\x07\xff\xff\xff\xff\xff\x7f";
    for malformed in [
        &valid[..valid.len() - 1],
        b"revocations 1\n",
        b"revocations 1\n\x00\x01",
        b"revocations 1\n\x09",
    ] {
        mesh.pass_on(malformed);
        assert_eq!(
            mesh.world.hosts[1].problems.pop().unwrap().0,
            ErrorCode::BadFrame
        );
    }
    assert_eq!((mesh.stored[1].len(), mesh.world.closes.len()), (0, 0));
    mesh.pass_on(valid);
    assert_eq!(mesh.stored[1], list(&[("eve", 7)]));
}

#[test]
fn mismatched_revocation_digests_do_not_cause_a_reply_loop() {
    let mut mesh = Mesh::new(1, 2, &[(0, 1)]);
    mesh.revoke(1, vec![entry("eve", 1)]);
    mesh.heal();
    // A message with digests of the revocation list is either a request (kind 0) or a reply (kind 1). The relay answers
    // both with its revocations, and adds its own digests only for a request.
    for (kind, notices) in [(0, 2), (1, 1)] {
        mesh.world.delivered.clear();
        mesh.pass_on(&[&b"revocations 1\n"[..], &[kind], &[0; 1_024]].concat());
        assert_eq!(mesh.world.delivered[&NOTICE], notices);
    }
}

#[test]
fn client_can_neither_add_nor_receive_revocations() {
    let mut mesh = Mesh::new(1, 1, &[]);
    mesh.revoke(0, vec![entry("eve", 1)]);
    let client = mesh.world.client(&[0], "plan");
    mesh.heal();
    mesh.revoke(0, vec![entry("bob", 1)]);
    mesh.heal();
    assert_eq!(mesh.world.delivered.get(&NOTICE), None);
    let notice = Control::Notice {
        id: 7,
        ttl_ms: 0,
        payload: b"revocations 1\n\x02\x03ada\x07\xff\xff\xff\xff\xff\x7f"[..].into(),
    };
    let (link, bytes) = (
        mesh.world.link_between(0, client).unwrap(),
        notice.encode().to_vec(),
    );
    mesh.world.input(0, Input::Received { link, bytes });
    mesh.heal();
    assert_eq!(mesh.stored[0], list(&[("eve", 1), ("bob", 1)]));
}

#[test]
fn oversized_revocation_is_reported_and_does_not_block_the_others() {
    let mut mesh = Mesh::new(1, 2, &[(0, 1)]);
    mesh.heal();
    let (largest, oversized) = ("a".repeat(2_048), "b".repeat(2_049));
    mesh.revoke(0, vec![entry(&oversized, 1), entry(&largest, u64::MAX)]);
    mesh.heal();
    assert_eq!(mesh.world.hosts[0].problems[0].0, ErrorCode::FrameTooLarge);
    assert_eq!(mesh.stored[1], list(&[(&largest, u64::MAX)]));
}

#[test]
fn revocation_lists_converge_under_random_partitions_and_backup_restores() {
    for seed in 0..scaled(60, 2_000) as u64 {
        let mut mesh = Mesh::new(seed, 5, &[(0, 1), (1, 2), (2, 0), (3, 2), (3, 4), (4, 3)]);
        let mut backups = mesh.stored.clone();
        for _ in 0..300 {
            let random = &mut mesh.world.random;
            let (relay, user, value) = (random.below(5), random.below(30), random.below(100));
            match random.below(12) {
                0 | 1 => mesh.revoke(relay, vec![entry(&format!("user-{user}"), value as u64)]),
                2 => {
                    let links = mesh.world.links();
                    if !links.is_empty() {
                        mesh.world.cut(links[value % links.len()]);
                    }
                }
                3 if value < 30 => mesh.restore(relay, &backups[relay]),
                3 => backups[relay] = mesh.stored[relay].clone(),
                4 => mesh.world.connect_all(),
                _ => {
                    for _ in 0..user {
                        mesh.world.deliver(false);
                    }
                }
            }
        }
        mesh.store_events();
        let mut union = List::new();
        for (subject, &value) in mesh.stored.iter().flatten() {
            let highest = union.entry(subject.clone()).or_default();
            *highest = value.max(*highest);
        }
        mesh.heal();
        assert!(!union.is_empty());
        assert_eq!(mesh.stored, vec![union; 5], "seed {seed}");
    }
}
