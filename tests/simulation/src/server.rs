//! The machine of a relay: its disk, its backup, and the relay while it runs.

mod ages;
pub(crate) mod history;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use driftwood_client_core::attachments::FileId;
use driftwood_crdt::{Doc, ReplicaId, Timeline, VersionVector};
use driftwood_relay::config::Options;
use driftwood_relay::simulation::{AttachmentFolder, FileResponse, Relay, token};
use driftwood_store::{LogStore, SimulatedDisk, Store};
use driftwood_sync::{Authors, Backoff, Config, DocumentName, NodeId, RelayId, Role, Time};
use serde_json::json;

use self::ages::Ages;
use self::history::Histories;
use crate::checks::rows::SUMMARY;
use crate::checks::rules::RULES;
use crate::device::Request;
use crate::dialler::Dialler;
use crate::rng::Rng;
use crate::story::{Quota, Setup};
use crate::vault;

/// The longest time that one step of a store thread takes.
const STORAGE_LATENCY_MAX_MS: u64 = 8;

/// The longest time that the expiry task needs to react.
const SWEEP_LATENCY_MAX_MS: u64 = 200;

/// The retention periods of a story with expiry. They are shorter than many outages.
pub(crate) const DELETED_MS: u64 = 10_000;
pub(crate) const ATTACHMENTS_MS: u64 = 20_000;

/// The effects of one run of the expiry task.
pub(crate) struct Sweep {
    /// Each changed document, with its versions before and after.
    pub(crate) changes: Vec<(DocumentName, VersionVector, VersionVector)>,
    pub(crate) freed: Vec<FileId>,
}

/// The version of each document.
#[derive(Clone, Default)]
pub(crate) struct Versions(BTreeMap<DocumentName, VersionVector>);

impl Versions {
    pub(crate) fn of(&self, name: &DocumentName) -> VersionVector {
        self.0.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn add(&mut self, name: &DocumentName, version: &VersionVector) {
        self.0.entry(name.clone()).or_default().merge(version);
    }
}

/// The attachments of a relay.
#[derive(Default)]
pub(crate) struct Files {
    folder: AttachmentFolder,
    backup: AttachmentFolder,
    pub(crate) holds: BTreeSet<FileId>,
    /// `holds`, and the files that a restore or a wipe has removed.
    pub(crate) has_held: BTreeSet<FileId>,
    /// Whether the running relay has exchanged its files with the other one, and has got none since.
    pub(crate) is_replicated: bool,
}

impl Files {
    fn read(&mut self) {
        let id = |(document, sha256): (_, String)| FileId {
            document,
            sha256: sha256.into(),
        };
        let holds: BTreeSet<_> = self.folder.list().into_iter().map(id).collect();
        self.is_replicated &= holds == self.holds;
        self.has_held.extend(holds.iter().cloned());
        self.holds = holds;
    }

    fn replace(&mut self, folder: AttachmentFolder) {
        self.folder = folder;
        self.read();
    }
}

pub(crate) struct Process {
    pub(crate) relay: Relay,
    store: Arc<LogStore>,
    /// The connection to the first relay, which only the second one dials.
    pub(crate) dialler: Option<Dialler>,
    storage_due: Option<u64>,
    sweep_due: Option<u64>,
}

pub(crate) struct Server {
    rng: Rng,
    id: RelayId,
    dials: bool,
    disk: SimulatedDisk,
    backup: SimulatedDisk,
    /// When the data folder was last found to be a copy.
    rollback: Option<Time>,
    pub(crate) process: Option<Process>,
    pub(crate) quota: Option<Quota>,
    setup: Setup,
    /// `has_held` at the last restore or wipe, if there was one.
    pub(crate) held_before_loss: Option<Versions>,
    pub(crate) down_until: u64,
    pub(crate) full_until: u64,
    /// The changes that are durable on this relay.
    pub(crate) holds: Versions,
    /// `holds`, and the changes that a restore or a wipe has removed.
    pub(crate) has_held: Versions,
    /// The documents that any relay has purged.
    pub(crate) purgeable: BTreeSet<DocumentName>,
    /// Those for which this relay has a purge record.
    pub(crate) purged: BTreeSet<DocumentName>,
    pub(crate) files: Files,
    pub(crate) histories: Histories,
    pub(crate) ages: Ages,
    /// `ages.knows_peer` at the last backup.
    backup_knows_peer: bool,
    /// The error of the system clock as the expiry and history tasks read it, and until when it lasts.
    pub(crate) clock_error: (i64, u64),
}

/// Runs a task of a relay while its system clock has an error, unless that has ended.
fn with_clock_error((error_ms, until): (i64, u64), now: u64, task: impl FnOnce()) {
    driftwood_net::clock::simulate_error(if now < until { error_ms } else { 0 });
    task();
    driftwood_net::clock::simulate_error(0);
}

impl Server {
    pub(crate) fn new(rng: Rng, dials: bool, setup: &Setup) -> Self {
        Self {
            id: RelayId(rng.next()),
            rng,
            dials,
            disk: SimulatedDisk::default(),
            backup: SimulatedDisk::default(),
            rollback: None,
            process: None,
            quota: setup.quota,
            setup: setup.clone(),
            held_before_loss: None,
            down_until: 0,
            full_until: 0,
            holds: Versions::default(),
            has_held: Versions::default(),
            purgeable: BTreeSet::new(),
            purged: BTreeSet::new(),
            files: Files::default(),
            histories: Histories::default(),
            ages: Ages::default(),
            backup_knows_peer: false,
            clock_error: (0, 0),
        }
    }

    fn start(&mut self, now: u64) {
        let (rng, mut options) = (&self.rng, Options::default());
        options.quota.extend(self.quota.map(|quota| match quota {
            Quota::Bytes(bytes) => format!("*/:bytes={bytes}"),
            Quota::Documents(count) => format!("*/:documents={count}"),
        }));
        history::configure(&mut options, &self.setup);
        options.expire.extend(self.setup.expires.then(|| {
            format!(
                ":deleted={}s,attachments={}s",
                DELETED_MS / 1_000,
                ATTACHMENTS_MS / 1_000
            )
        }));
        let docs = json!([{ "prefix": "", "right": "admin" }]);
        let peer = token(json!({ "sub": "peer", "role": "relay", "exp": u32::MAX, "docs": docs }));
        let config = Config {
            token: Some(peer.expect("the claims are valid").into_bytes()),
            secret: [rng.next(), rng.next()],
            relay: self.id,
            ..Config::new(Role::Relay, NodeId(rng.next()))
        };
        let store = Arc::new(self.disk.open().expect("the log opens after any power cut"));
        let files = &self.files.folder;
        let relay = Relay::start(config, &options, store.clone(), files, self.rollback, true);
        let mut relay = relay.expect("the relay starts");
        let tables = [
            (self.setup.has_rules, RULES),
            (self.setup.is_partial, SUMMARY),
        ];
        let rules: String = (tables.into_iter().filter_map(|it| it.0.then_some(it.1))).collect();
        if !rules.is_empty() {
            relay.set_rules(&rules, &[]).expect("the rules are valid");
        }
        if self.dials {
            relay.add_peer();
        }
        self.files.is_replicated = false;
        let dialler = || Dialler::new(Backoff::between_relays(rng.next()), now);
        self.process = Some(Process {
            relay,
            store,
            dialler: self.dials.then(dialler),
            storage_due: None,
            sweep_due: None,
        });
        let before = std::mem::take(&mut self.holds);
        self.purged.clear();
        self.read_versions();
        for (name, version) in &before.0 {
            let is_kept = self.purged.contains(name) || self.holds.of(name).includes(version);
            assert!(is_kept, "a power cut lost durable changes of {name}");
        }
        self.start_histories();
    }

    pub(crate) fn read_versions(&mut self) {
        let Process { store, relay, .. } = self.process.as_ref().expect("the relay runs");
        for stored in store.documents().expect("the log is intact") {
            self.holds.add(&stored.name, &stored.version);
            self.has_held.add(&stored.name, &stored.version);
        }
        for name in &self.purgeable {
            if relay.node().purge_record(name).is_some() {
                self.holds.0.remove(name);
                self.purged.insert(name.clone());
            }
        }
    }

    fn finish_storage_work(&mut self, now: u64) {
        let relay = &mut self.process.as_mut().expect("the relay runs").relay;
        self.disk.set_full(now < self.full_until);
        while relay.has_storage_work() {
            let result = relay.do_storage_work(self.rng.next() as usize);
            result.expect("a full disk does not break the store");
        }
        self.read_versions();
    }

    /// Purges a document and waits until that is stored. Returns `false` if the relay is down, or its disk is full.
    pub(crate) fn purge(&mut self, now: u64, name: &DocumentName) -> bool {
        if self.process.is_none() || now < self.full_until {
            return false;
        }
        self.finish_storage_work(now);
        self.purgeable.insert(name.clone());
        if let Some(process) = &mut self.process {
            process.relay.purge(name.clone());
        }
        self.finish_storage_work(now);
        true
    }

    /// Cuts the power at a random point of the next group commit.
    pub(crate) fn cut_power(&mut self) {
        self.histories.stop();
        let Some(Process { relay, store, .. }) = self.process.take() else {
            return;
        };
        let before = self.disk.operations() as u64;
        self.ages.cut_power();
        relay.kill_during_commit();
        let point = self.rng.within(before..=self.disk.operations() as u64);
        self.disk = self.disk.after_power_cut(point as usize, self.rng.next());
        // The store writes its index when it is dropped, which must not reach the new disk.
        drop(store);
    }

    pub(crate) fn back_up(&mut self) {
        self.histories.back_up();
        self.backup = self.disk.copy();
        self.files.backup = self.files.folder.copy();
        self.backup_knows_peer = self.ages.knows_peer;
    }

    pub(crate) fn restore(&mut self, now: u64) {
        self.histories.restore();
        (self.process, self.holds) = (None, Versions::default());
        (self.disk, self.rollback) = (self.backup.copy(), Some(Time::from_millis(now)));
        self.files.replace(self.files.backup.copy());
        self.ages = Ages::restarted(self.backup_knows_peer);
        self.held_before_loss = Some(self.has_held.clone());
    }

    pub(crate) fn wipe(&mut self) {
        self.histories.stop();
        self.histories.names.clear();
        (self.process, self.holds) = (None, Versions::default());
        (self.disk, self.rollback) = (SimulatedDisk::default(), None);
        self.files.replace(AttachmentFolder::default());
        self.ages = Ages::restarted(false);
        self.id = RelayId(self.rng.next());
        self.held_before_loss = Some(self.has_held.clone());
    }

    /// Answers a request about an attachment, if the relay runs.
    pub(crate) fn request(&mut self, request: &Request) -> Option<FileResponse> {
        let (relay, file) = (&mut self.process.as_mut()?.relay, &request.file);
        let body = request.body.clone();
        let response = relay.request(&request.token, &file.document, &file.sha256, body);
        self.files.read();
        Some(response)
    }

    /// Receives the attachments of the other relay, if this one runs.
    pub(crate) fn receive_files(&mut self, from: &Self) {
        if let Some(process) = &mut self.process {
            process.relay.receive_files(&from.files.folder);
            self.files.read();
            self.files.is_replicated = true;
        }
    }

    /// Reads a document from the log of the running relay.
    pub(crate) fn read(&self, name: &DocumentName) -> Option<Doc> {
        if self.setup.is_encrypted {
            let doc = vault::read(name, &vault::all_keys(), &self.log(name)?);
            // A discard without the key drops the anchors of a concurrent edit, until that edit's author replaces the log.
            let (none, held) = (VersionVector::new(), self.holds.of(name));
            if doc.is_err() && driftwood_sync::deletion::was_discarded_between(&none, &held) {
                return Some(driftwood_store::empty_document());
            }
            return Some(doc.expect("a sealed log can be merged"));
        }
        let store = &self.process.as_ref()?.store;
        Some(store.merged(name).expect("the log is intact"))
    }

    /// Returns the records that the running relay would send to a new device.
    pub(crate) fn log(&self, name: &DocumentName) -> Option<Vec<Arc<[u8]>>> {
        let store = &self.process.as_ref()?.store;
        Some(store.load(name).expect("the log is intact"))
    }

    /// Returns whether a replica ID has an owner on the running relay.
    pub(crate) fn is_owned(&self, name: &DocumentName, replica: ReplicaId) -> bool {
        let store = &self.process.as_ref().expect("the relay runs").store;
        let owners = store.owners_of(name).expect("the log is intact");
        owners.iter().any(|it| it.replica == replica)
    }

    /// Returns the documents of the running relay that have a history.
    pub(crate) fn histories(&self) -> Vec<(DocumentName, Timeline, Authors)> {
        let Some(process) = self.process.as_ref().filter(|_| self.setup.has_history) else {
            return Vec::new();
        };
        let all = self.holds.0.keys().filter_map(|name| {
            let (timeline, authors) = match process.relay.history(name) {
                Err(_) if self.setup.has_little_memory => return None,
                result => result.expect("the history is intact"),
            };
            Some((name.clone(), timeline, authors))
        });
        all.collect()
    }

    /// Schedules the store's work. Call it after each event of the relay.
    pub(crate) fn schedule(&mut self, now: u64) {
        self.record_ages(now);
        if let Some(process) = &mut self.process {
            if process.storage_due.is_none() && process.relay.has_storage_work() {
                process.storage_due = Some(now + self.rng.within(0..=STORAGE_LATENCY_MAX_MS));
            }
            let due = process.relay.next_sweep_ms().max(now);
            if process
                .sweep_due
                .is_none_or(|it| it > due + SWEEP_LATENCY_MAX_MS)
            {
                process.sweep_due = Some(due + self.rng.within(1..=SWEEP_LATENCY_MAX_MS));
            }
        }
    }

    pub(crate) fn next_wake(&self) -> Option<u64> {
        let Some(process) = &self.process else {
            return Some(self.down_until);
        };
        let deadline = process.relay.node().next_deadline().map(Time::as_millis);
        let dial = process.dialler.as_ref().and_then(|dialler| dialler.due);
        let backup = self.histories.next_wake();
        [
            deadline,
            dial,
            process.storage_due,
            process.sweep_due,
            backup,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Runs the expiry task, if it is due. The store's earlier work is done first, so that every further change is the task's.
    pub(crate) fn sweep(&mut self, now: u64) -> Option<Sweep> {
        let process = self.process.as_mut()?;
        process.sweep_due.take_if(|due| *due <= now)?;
        self.finish_storage_work(now);
        let (versions, files) = (self.holds.clone(), self.files.holds.clone());
        self.record_ages(now);
        let relay = &mut self.process.as_mut()?.relay;
        let links = relay.node().peer_links();
        self.ages.knows_peer |= links.iter().any(|it| it.relay.is_some());
        with_clock_error(self.clock_error, now, || relay.sweep());
        self.ages.confirm();
        self.read_versions();
        self.files.read();
        let all = self.holds.0.iter();
        let all = all.map(|(name, after)| (name.clone(), versions.of(name), after.clone()));
        Some(Sweep {
            changes: all.filter(|(_, before, after)| before != after).collect(),
            freed: files.difference(&self.files.holds).cloned().collect(),
        })
    }

    /// Does the work that is due, except dialling and sweeping.
    pub(crate) fn wake(&mut self, now: u64) {
        let Some(process) = &mut self.process else {
            return self.start(now);
        };
        with_clock_error(self.clock_error, now, || process.relay.end_versions());
        let deadline = process.relay.node().next_deadline();
        if deadline.is_some_and(|due| due.as_millis() <= now) {
            process.relay.tick();
        }
        if process.storage_due.take_if(|due| *due <= now).is_some() {
            self.disk.set_full(now < self.full_until);
            let result = process.relay.do_storage_work(self.rng.next() as usize);
            result.expect("a full disk does not break the store");
            self.read_versions();
        }
        self.keep_histories(now);
    }
}
