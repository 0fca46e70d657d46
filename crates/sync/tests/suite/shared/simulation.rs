//! Seeded runs of three relays and their clients, with every fault at once.

use std::collections::BTreeMap;
use std::time::Duration;

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::deletion::{delete, is_deleted, restore};
use driftwood_sync::{DocumentName, ErrorCode, Keep, Level, LinkId, serial};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::cluster::{Cluster, NOTE, RELAYS};
use crate::world::{name, scaled};

/// The test documents. The clients in `EDITORS` keep the first two open. Workspace clients open any of them briefly.
const NOTES: [&str; 4] = [NOTE, "notes/b/2", "notes/a/3", "notes/b/4"];
const EDITORS: [usize; 3] = [3, 4, 5];
const STEPS: usize = 1_200;

struct Simulation {
    seed: u64,
    cluster: Cluster,
    /// The clients that sync a workspace, each with the prefix of the document names that it may read.
    devices: Vec<(usize, &'static str)>,
    loses_records: bool,
    /// For each connection, the version of every document in the store when that connection opened.
    at_connect: BTreeMap<LinkId, BTreeMap<DocumentName, VersionVector>>,
    /// For each entry in `Cluster::commits`, the relay that makes the commit, or `None` if that relay has crashed since.
    committers: Vec<Option<usize>>,
}

impl Drop for Simulation {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with seed {}", self.seed);
        }
    }
}

impl Simulation {
    fn new(seed: u64, guarded: bool, loses_records: bool) -> Self {
        let mut cluster = Cluster::new(seed, guarded);
        cluster.is_faulty = true;
        let world = &mut cluster.world;
        world.lanes = world.random.one_in(2);
        for relay in RELAYS {
            let editor = world.client(&[relay], NOTES[0]);
            world.open(editor, NOTES[1]);
        }
        let mut devices = Vec::new();
        if world.random.one_in(2) {
            devices.push((world.device(&[0], "ada", Keep::All), ""));
            // Bob needs write access if the store loses records: he could be the only client that still has a lost change.
            let token = if loses_records {
                "bob write notes/a/"
            } else {
                "bob read notes/a/"
            };
            let reader = world.device(&[1], token, Keep::All);
            devices.push((reader, if guarded { "notes/a/" } else { "" }));
        }
        Self {
            seed,
            cluster,
            devices,
            loses_records,
            at_connect: BTreeMap::new(),
            committers: Vec::new(),
        }
    }

    fn run(mut self) {
        self.cluster.world.connect_all();
        for _ in 0..STEPS {
            self.step();
            self.cluster.check_acknowledgements();
            self.check_opens();
        }
        self.cluster.is_faulty = false;
        self.cluster.world.connect_all();
        self.cluster.run(6);
        for exchange in std::mem::take(&mut self.cluster.delayed) {
            self.cluster.store.exchange(&exchange);
        }
        self.cluster.world.connect_all();
        // If a broadcast was lost, a relay re-reads a document within 5 seconds, and a workspace's document list within 65.
        self.cluster
            .run(if self.devices.is_empty() { 11 } else { 140 });
        self.check_opens();
        self.check_convergence();
        self.check_commits();
        self.check_errors();
        self.check_idle_relays();
    }

    fn step(&mut self) {
        let cluster = &mut self.cluster;
        let world = &mut cluster.world;
        let relay = *world.random.pick(&RELAYS);
        let client = RELAYS.len() + world.random.below(world.hosts.len() - RELAYS.len());
        match world.random.below(400) {
            0..=21 => self.edit(),
            22..=29 => self.disturb(relay, client),
            30..=35 => world.connect_all(),
            36..=43 => world.pass(Duration::from_millis(400)),
            44..=63 => drop(world.serve(client)),
            64..=113 => world.work(client),
            114..=173 => cluster.take_requests(relay),
            174..=273 => drop(cluster.run_task()),
            _ => drop(world.deliver(true)),
        }
    }

    fn edit(&mut self) {
        let world = &mut self.cluster.world;
        let editor = *world.random.pick(&EDITORS);
        let (open, any) = (*world.random.pick(&NOTES[..2]), *world.random.pick(&NOTES));
        match (world.random.below(16), self.devices.first()) {
            (0 | 1, Some(&(device, _))) => world.write(device, any, "d"),
            (2, Some(&(device, _))) => world.mark(device, any, delete),
            (3, Some(&(device, _))) => world.mark(device, any, restore),
            (4 | 5, _) => {
                let (relay, is_conditional) = (*world.random.pick(&RELAYS), world.random.one_in(2));
                self.cluster.commit(relay, any, is_conditional);
                self.committers.push(Some(relay));
            }
            (kind @ 6..=8, _) => {
                let effects = world.hosts[editor].edit(world.now, &name(open), |edit| {
                    if kind == 6 {
                        edit.map("map").erase("key").unwrap();
                    } else {
                        edit.map("map").set("key", "value").unwrap();
                    }
                });
                world.apply(editor, effects);
            }
            _ => world.type_text(editor, open, "e"),
        }
    }

    fn disturb(&mut self, relay: usize, client: usize) {
        let cluster = &mut self.cluster;
        let random = &mut cluster.world.random;
        let log = cluster.store.log(&name(random.pick::<&str>(&NOTES[..3])));
        match random.below(16) {
            0 => {
                cluster.crash(relay);
                for committer in &mut self.committers {
                    committer.take_if(|it| *it == relay);
                }
            }
            1 => cluster.world.restart(client),
            2..=5 => cluster.move_to(client, relay),
            6..=8 => log.compact(random.below(3)),
            9..=11 if self.loses_records => log.lose(1 + random.below(3)),
            12 => cluster.store.has_standby ^= true,
            _ if cluster.delayed.is_empty() => {}
            _ => {
                let exchange = cluster.delayed.remove(random.below(cluster.delayed.len()));
                cluster.store.exchange(&exchange);
            }
        }
    }

    /// Asserts that a client that reports a document as synced has every change that was committed before it connected.
    fn check_opens(&mut self) {
        let Cluster { world, store, .. } = &mut self.cluster;
        for link in world.links() {
            self.at_connect.entry(link).or_insert_with(|| {
                let logs = store.logs.iter().filter(|_| !self.loses_records);
                logs.map(|(name, log)| (name.clone(), log.version.clone()))
                    .collect()
            });
        }
        for editor in EDITORS {
            let host = &mut world.hosts[editor];
            for (document, link) in host.synced.drain(..) {
                let earlier = self.at_connect.get(&link).and_then(|it| it.get(&document));
                let version = host.docs[&document].version();
                assert!(earlier.is_none_or(|it| version.includes(it)), "stale Open");
            }
        }
    }

    fn check_convergence(&mut self) {
        let Cluster { world, store, .. } = &mut self.cluster;
        let mut live = Vec::new();
        for note in NOTES {
            let (document, log) = (name(note), store.log(&name(note)));
            let stored = log.document(ReplicaId::new(0));
            assert_eq!(stored.version(), &log.version);
            live.extend((!log.version.is_empty() && !is_deleted(&log.version)).then_some(note));
            let editors = EDITORS.into_iter().filter(|_| NOTES[..2].contains(&note));
            for editor in editors.clone() {
                let saved = world.hosts[editor].node.saved(&document, Level::Relay);
                assert!(
                    saved.includes(&log.version),
                    "{note} on {editor}: {saved:?}"
                );
            }
            let devices = self.devices.iter().filter(|it| note.starts_with(it.1));
            for client in editors.chain(devices.map(|it| it.0)) {
                let host = &world.hosts[client];
                let durable = host.durable(&document);
                // A workspace lists a deleted document, but does not download it.
                if is_deleted(&log.version) && durable.is_empty() && !EDITORS.contains(&client) {
                    continue;
                }
                assert_eq!(durable, log.version, "{note} on {client}");
                assert_eq!(host.canonical(&document), stored.canonical());
            }
        }
        live.sort_unstable();
        for &(device, prefix) in &self.devices {
            let visible = live.iter().copied().filter(|it| it.starts_with(prefix));
            assert_eq!(world.names(device), visible.collect::<Vec<_>>());
            assert!(world.status(device).is_synced());
        }
    }

    /// Asserts that each commit reported success exactly if it was stored, and that a conditional commit was stored
    /// only at its expected version. No commit may have missed another.
    fn check_commits(&self) {
        for (commit, committer) in self.cluster.commits.iter().zip(&self.committers) {
            assert!(commit.result.is_some() || committer.is_none(), "no result");
            if self.loses_records {
                continue;
            }
            let log = self.cluster.store.logs.get(&commit.document).unwrap();
            let is_stored = log.version.get(commit.replica) > 0;
            assert!(commit.result.is_none_or(|it| it.is_ok() == is_stored));
            if is_stored {
                let at = &log.first_written_at[&commit.replica];
                assert!(!commit.is_conditional || *at == commit.base);
                assert!(!serial::is_between(&commit.base, at));
            }
        }
    }

    /// Asserts that no store failure reached a client as an error. Timeouts are allowed, including during the handshake.
    fn check_errors(&self) {
        for host in &self.cluster.world.hosts {
            let codes = host.problems.iter().map(|it| it.0);
            let errors = codes.filter(|it| match *it {
                ErrorCode::Timeout | ErrorCode::Unauthenticated => false,
                // A client may upload another user's lost changes before the relay has detected the loss, and is then refused.
                ErrorCode::Forbidden => !(self.loses_records && self.cluster.world.guarded),
                _ => true,
            });
            assert_eq!(errors.collect::<Vec<_>>(), []);
            assert_eq!(host.forked, []);
        }
    }

    fn check_idle_relays(&mut self) {
        self.cluster.world.cut_all();
        self.cluster.run(11);
        for relay in RELAYS {
            let node = &mut self.cluster.world.hosts[relay].node;
            assert_eq!((node.document_count(), node.queued_bytes()), (0, 0));
            node.resync(self.cluster.world.now);
            assert_eq!((node.take_reads(), node.take_listing()), (Vec::new(), None));
        }
    }
}

#[test]
fn three_relays_converge_and_lose_no_acknowledged_change() {
    for seed in 0..scaled(40, 1_000) as u64 {
        Simulation::new(seed, seed % 2 == 0, false).run();
    }
}

/// Without authentication, any client may upload the lost changes of another.
#[test]
fn clients_restore_changes_to_a_store_that_keeps_losing_records() {
    for seed in 0..scaled(15, 300) as u64 {
        Simulation::new(seed, false, true).run();
    }
}

#[test]
fn authenticated_clients_restore_changes_to_a_store_that_keeps_losing_records() {
    for seed in 0..scaled(15, 300) as u64 {
        Simulation::new(seed, true, true).run();
    }
}
