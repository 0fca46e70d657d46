//! Tests of recovery after a relay's store is rolled back to a backup. Authenticated users may then upload each other's
//! lost changes, but must not be able to forge changes at any other time.
//!
//! The checks work on any [`Deployment`]. `shared/rollback.rs` runs them on relays that share one store.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Doc, ReplicaId};
use driftwood_sync::{ErrorCode, Input, LinkKind, Message, RECOVERY_PERIOD, Time};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use crate::host::Snapshot;
use crate::world::{World, name, scaled};

const NOTE: &str = "notes/a/1";

/// The text of every forged change.
const FORGED: &str = "!";

/// A set of simulated relays and their storage. The relays come first in `World::hosts`.
pub(crate) trait Deployment {
    fn world(&mut self) -> &mut World;
    fn relays(&self) -> usize;
    /// Performs one random action.
    fn step(&mut self);
    /// Runs until nothing is left to do, and every relay has read every stored change.
    fn settle(&mut self);
    fn deltas(&mut self) -> Vec<Arc<[u8]>>;
    fn restart(&mut self, relay: usize);
    fn back_up(&mut self);
    /// Replaces the store with the backup, or with an empty store if there is no backup.
    fn restore(&mut self);
}

/// A mesh of relays with their own disks.
struct Mesh {
    world: World,
    backups: Vec<Snapshot>,
}

impl Mesh {
    fn new(seed: u64, relays: usize) -> Self {
        let mut world = World::new(seed);
        world.guarded = true;
        for relay in 0..relays {
            world.relay();
            if relay > 0 {
                world.route(relay, relay - 1, (LinkKind::Mesh, LinkKind::Down));
            }
        }
        let backups = vec![Snapshot::default(); relays];
        Self { world, backups }
    }
}

impl Deployment for Mesh {
    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn relays(&self) -> usize {
        self.backups.len()
    }

    fn step(&mut self) {
        let host = self.world.random.below(self.world.hosts.len());
        self.world.work(host);
        self.world.deliver(true);
    }

    fn settle(&mut self) {
        self.world.connect_all();
        self.world.run(Duration::from_secs(1));
    }

    fn deltas(&mut self) -> Vec<Arc<[u8]>> {
        let (host, note) = (&self.world.hosts[0], name(NOTE));
        let log = host
            .disk
            .contains_key(&note)
            .then(|| host.durable_log(note));
        log.map_or_default(|it| it.1)
    }

    fn restart(&mut self, relay: usize) {
        self.world.crash(relay);
    }

    fn back_up(&mut self) {
        for (backup, host) in self.backups.iter_mut().zip(&self.world.hosts) {
            *backup = host.snapshot();
        }
    }

    fn restore(&mut self) {
        for (relay, backup) in self.backups.iter().enumerate() {
            self.world.hosts[relay].restore(backup.clone());
            self.world.crash(relay);
        }
    }
}

/// Users of one document, and a writer who tries to forge their changes.
pub(crate) struct Team<D: Deployment> {
    seed: u64,
    pub(crate) site: D,
    pub(crate) users: Vec<usize>,
    forger: usize,
    /// The time at which the rollback was detected. It is passed to each relay again after a restart.
    detected: Option<Time>,
}

impl<D: Deployment> Drop for Team<D> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with seed {}", self.seed);
        }
    }
}

impl<D: Deployment> Team<D> {
    /// Creates two to five users. Each writes once through every relay, so that all relays record who owns each replica
    /// ID, and then disconnects.
    pub(crate) fn new(seed: u64, mut site: D) -> Self {
        let count = 2 + site.world().random.below(4);
        let users = (0..count).map(|_| site.world().client(&[], NOTE)).collect();
        let mut team = Self {
            seed,
            users,
            forger: site.world().client(&[], NOTE),
            site,
            detected: None,
        };
        for relay in 0..team.site.relays() {
            for user in [team.users.clone(), vec![team.forger]].concat() {
                team.connect(user, relay);
                team.write(user);
                team.disconnect(user);
            }
        }
        team
    }

    fn any_relay(&mut self) -> usize {
        let relays = self.site.relays();
        self.site.world().random.below(relays)
    }

    fn any_user(&mut self) -> usize {
        *self.site.world().random.pick(&self.users)
    }

    fn dial(&mut self, user: usize, relay: usize) {
        let world = self.site.world();
        world.route(user, relay, (LinkKind::Up, LinkKind::Down));
        world.connect_all();
    }

    pub(crate) fn connect(&mut self, user: usize, relay: usize) {
        self.dial(user, relay);
        self.site.settle();
    }

    pub(crate) fn disconnect(&mut self, user: usize) {
        let (relays, world) = (self.site.relays(), self.site.world());
        world.routes.retain(|route| route.from != user);
        for relay in 0..relays {
            if let Some(link) = world.link_between(user, relay) {
                world.cut(link);
            }
        }
    }

    pub(crate) fn write(&mut self, user: usize) {
        self.site.world().type_text(user, NOTE, "x");
        self.site.settle();
    }

    /// Lets random users connect, write and disconnect one at a time, so that each ends up with a different subset of
    /// all changes.
    pub(crate) fn take_turns(&mut self) {
        for _ in 0..3 * self.users.len() {
            let (user, relay) = (self.any_user(), self.any_relay());
            self.connect(user, relay);
            self.write(user);
            self.disconnect(user);
            if self.site.world().random.one_in(4) {
                self.write(user);
            }
        }
    }

    fn stored(&mut self, replica: ReplicaId) -> Doc {
        let mut doc = Doc::new(replica);
        for delta in self.site.deltas() {
            doc.merge_without_events(&delta).unwrap();
        }
        doc
    }

    pub(crate) fn has_all_of(&mut self, user: usize) -> bool {
        let stored = self.stored(ReplicaId::new(0));
        let copy = &self.site.world().hosts[user].docs[&name(NOTE)];
        stored.version().includes(copy.version())
    }

    fn has_forgery(&mut self) -> bool {
        let stored = self.stored(ReplicaId::new(0));
        stored.text("body").to_string().contains(FORGED)
    }

    /// Makes the forger upload a forged change under the victim's replica ID together with a change of its own. The
    /// delta looks like a legitimate upload after a rollback.
    fn send_forgery(&mut self, victim: usize, relay: usize) {
        let hosts = &self.site.world().hosts;
        let replicas = [victim, self.forger].map(|host| hosts[host].replica);
        let [mut fake, mut own] = replicas.map(|replica| self.stored(replica));
        let (since, world) = (own.version().clone(), self.site.world());
        for (doc, text) in [(&mut fake, FORGED), (&mut own, "f")] {
            let mut edit = doc.edit(world.now.as_millis());
            edit.text("body").insert(0, text).unwrap();
            drop(edit.commit());
        }
        own.merge(&fake.delta_since(&since)).unwrap();
        let delta = own.delta_since(&since).encode().into();
        let bytes = Message::Delta { channel: 1, delta }.encode().to_vec();
        if let Some(link) = world.link_between(self.forger, relay) {
            world.input(relay, Input::Received { link, bytes });
        }
    }

    pub(crate) fn assert_protected(&mut self, victim: usize) {
        let (forger, relay) = (self.forger, self.any_relay());
        self.connect(forger, relay);
        self.site.world().hosts[forger].last_error = None;
        self.send_forgery(victim, relay);
        self.site.settle();
        self.disconnect(forger);
        let error = self.site.world().hosts[forger].last_error;
        assert_eq!(error.map(|it| it.code), Some(ErrorCode::Forbidden));
        assert!(!self.has_forgery());
    }

    fn report_rollback(&mut self, relay: usize) {
        if let Some(detected) = self.detected {
            self.site.world().call(relay, |node, now| {
                node.store_rolled_back(now, detected).collect()
            });
        }
    }

    pub(crate) fn restart_all(&mut self) {
        for relay in 0..self.site.relays() {
            self.site.restart(relay);
            self.report_rollback(relay);
        }
    }

    fn detect_rollback(&mut self) {
        self.detected = Some(self.site.world().now);
        for relay in 0..self.site.relays() {
            self.report_rollback(relay);
        }
    }

    pub(crate) fn end_recovery_period(&mut self) {
        self.site.world().cut_all();
        self.site.world().pass(RECOVERY_PERIOD);
    }

    fn lose_some_turns(&mut self) {
        self.site.back_up();
        self.take_turns();
        self.site.restore();
        self.restart_all();
    }

    /// Asserts that every user can keep writing, and that all copies converge.
    pub(crate) fn assert_convergence(&mut self) {
        for user in self.users.clone() {
            let relay = self.any_relay();
            self.disconnect(user);
            self.connect(user, relay);
            self.write(user);
        }
        let stored = self.stored(ReplicaId::new(0));
        for user in self.users.clone() {
            let host = &self.site.world().hosts[user];
            assert_eq!(host.forked, []);
            let copy = &host.docs[&name(NOTE)];
            assert_eq!(copy.version(), stored.version());
            assert!(copy.canonical() == stored.canonical());
        }
    }

    /// Checks that, after a detected rollback, one user's reconnect restores every change that the user has, even if no
    /// other user reconnects. The check is repeated for a second rollback.
    pub(crate) fn recovers_from_detected_rollbacks(mut self) {
        for _ in 0..2 {
            self.lose_some_turns();
            self.detect_rollback();
            for _ in 0..2 {
                let (user, relay) = (self.any_user(), self.any_relay());
                self.connect(user, relay);
                assert!(self.has_all_of(user));
                self.disconnect(user);
                self.restart_all();
                // Relays with separate stores track the owners of replica IDs separately, so forgery is checked only
                // with a single store.
                if self.protects_on_all_relays() {
                    self.assert_protected(user);
                }
            }
        }
        self.end_recovery_period();
        for user in self.users.clone() {
            self.assert_protected(user);
        }
    }

    fn protects_on_all_relays(&mut self) -> bool {
        let routes = &self.site.world().routes;
        routes.iter().all(|it| it.kinds.0 != LinkKind::Mesh)
    }

    /// Checks that a relay that has refused a user's upload requests it again once the rollback is detected.
    pub(crate) fn recovers_from_a_late_detection(mut self) {
        self.lose_some_turns();
        let (user, relay) = (self.any_user(), self.any_relay());
        self.connect(user, relay);
        self.detect_rollback();
        self.site.settle();
        assert!(self.has_all_of(user));
        self.assert_convergence();
    }

    /// Checks recovery from a rollback that the relays were not informed of. The users either all stay connected, or
    /// connect one at a time with relay restarts in between.
    pub(crate) fn recovers_from_an_undetected_rollback(mut self) {
        self.lose_some_turns();
        let stay = self.seed.is_multiple_of(2);
        let home = (!self.protects_on_all_relays()).then(|| self.any_relay());
        for _ in 0..if stay { 1 } else { self.users.len() + 1 } {
            for user in self.users.clone() {
                let relay = home.unwrap_or_else(|| self.any_relay());
                self.connect(user, relay);
                if !stay {
                    self.disconnect(user);
                    self.restart_all();
                }
            }
        }
        for user in self.users.clone() {
            assert!(self.has_all_of(user));
        }
        self.assert_convergence();
        for user in self.users.clone() {
            self.assert_protected(user);
        }
    }

    pub(crate) fn recovers_from_a_wiped_store(mut self) {
        self.take_turns();
        self.site.restore();
        self.restart_all();
        for user in self.users.clone() {
            let relay = self.any_relay();
            self.connect(user, relay);
            assert!(self.has_all_of(user));
            self.disconnect(user);
        }
        self.assert_convergence();
    }

    /// Checks that forged changes are always refused when there was no rollback. A relay must not mistake offline
    /// edits, crashes, or a client that is ahead of it for evidence of data loss.
    pub(crate) fn resists_forgery(mut self) {
        for _ in 0..1_500 {
            let (user, relay, forger) = (self.any_user(), self.any_relay(), self.forger);
            match self.site.world().random.below(200) {
                0..=9 => self.site.world().type_text(user, NOTE, "x"),
                10..=23 => self.dial(user, relay),
                24..=27 => self.dial(forger, relay),
                28..=31 => self.disconnect(user),
                32 => self.site.restart(relay),
                33..=42 => self.send_forgery(user, relay),
                _ => self.site.step(),
            }
        }
        self.site.settle();
        assert!(!self.has_forgery());
        self.disconnect(self.forger);
        self.assert_convergence();
        let forger = &self.site.world().hosts[self.forger];
        let mut problems = forger.problems.iter();
        assert!(problems.any(|it| it.0 == ErrorCode::Forbidden));
    }
}

fn teams() -> impl Iterator<Item = Team<Mesh>> {
    let seeds = 0..scaled(12, 300) as u64;
    seeds.map(|seed| Team::new(seed, Mesh::new(seed, 1 + seed as usize % 3)))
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
    for seed in 0..scaled(12, 300) as u64 {
        Team::new(seed, Mesh::new(seed, 1)).resists_forgery();
    }
}

/// The forger's delta holds a new change of its own, and a forged change that reuses the dot of a stored change. The relay
/// accepts the delta, but a client that is still downloading the document must not receive the forged content.
#[test]
fn forged_copy_of_a_stored_change_does_not_reach_a_downloading_client() {
    let mut team = Team::new(0, Mesh::new(0, 1));
    let (victim, forger) = (team.users[0], team.forger);
    team.connect(forger, 0);
    let world = &mut team.site.world;
    let mut fake = Doc::new(world.hosts[victim].replica);
    let mut edit = fake.edit(world.now.as_millis());
    edit.text("body").insert(0, FORGED).unwrap();
    drop(edit.commit());
    let mut own = Doc::new(ReplicaId::new(999));
    let mut edit = own.edit(world.now.as_millis());
    edit.text("body").insert(0, "f").unwrap();
    fake.merge(&edit.commit()).unwrap();

    let newcomer = world.client(&[0], NOTE);
    world.connect_all();
    while world.deliver(false) {}
    let delta = fake.encode_whole().into();
    let bytes = Message::Delta { channel: 1, delta }.encode().to_vec();
    let link = world.link_between(forger, 0).unwrap();
    world.input(0, Input::Received { link, bytes });
    let effects = world.hosts[0].flush(world.now, name(NOTE));
    world.apply(0, effects);
    world.settle();
    let text = world.text(newcomer, NOTE);
    assert!(text.contains('f') && !text.contains(FORGED), "{text}");
}

#[test]
fn corrupt_document_is_not_treated_as_a_rollback() {
    let mut team = Team::new(0, Mesh::new(0, 1));
    let (victim, document) = (team.users[0], name(NOTE));
    team.site.world.hosts[0].disk.clear();
    team.site.world.input(0, Input::Lost { document });
    team.site.world.run(Duration::from_secs(11));
    team.connect(team.forger, 0);
    team.send_forgery(victim, 0);
    team.site.settle();
    assert!(team.site.deltas().is_empty());
}
