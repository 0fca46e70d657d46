//! A simulated client or relay: a `Node` with an in-memory disk that can lose unflushed writes. A client also keeps its
//! open documents in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, Dot, MergeError, ReplicaId, VersionVector};
use driftwood_sync::{
    Capacity, Channel, Config, DocumentLog, DocumentName, ErrorCode, Event, Frame, Grant, Input,
    Level, LinkId, MemoryLimits, Node, NodeId, Output, PeerId, ProtocolError, PurgeId, PurgeRecord,
    Reporter, Right, Rights, Role, Scope, Time, Token, WorkspaceMessage, counted_bytes, decompress,
};

use crate::devices::Device;
use crate::random::Random;

/// The stored deltas of one document.
#[derive(Clone, Default)]
pub(crate) struct Log {
    deltas: Vec<Arc<[u8]>>,
    /// The number of deltas that would survive a power failure.
    flushed: usize,
}

impl Log {
    fn version_of(deltas: &[Arc<[u8]>]) -> VersionVector {
        let mut version = VersionVector::new();
        for delta in deltas {
            let delta = Delta::decode(delta).unwrap();
            assert!(version.includes(delta.from()), "a hole in the log");
            version.merge(delta.to());
        }
        version
    }

    pub(crate) fn version(&self) -> VersionVector {
        Self::version_of(&self.deltas)
    }

    pub(crate) fn durable(&self) -> VersionVector {
        Self::version_of(&self.deltas[..self.flushed])
    }
}

/// A copy of a relay's disk.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    disk: BTreeMap<DocumentName, Log>,
    owners: Vec<(DocumentName, ReplicaId, Arc<str>)>,
}

/// Parses a test token, whose first word is the principal's name. `guest` gets no rights, and a name that starts with
/// `relay` authenticates a relay. Other tokens may write every document, unless they have the form `NAME read PREFIX`
/// or `NAME write PREFIX`.
fn rights(token: &Token) -> Rights {
    let mut words = std::str::from_utf8(&token.0).unwrap().split(' ');
    let principal = words.next().unwrap();
    let right = if words.next() == Some("read") {
        Right::Read
    } else {
        Right::Write
    };
    let scope = Scope::Prefix(words.next().unwrap_or_default().into());
    let is_guest = principal == "guest";
    Rights {
        relay: principal.starts_with("relay"),
        principal: principal.into(),
        grants: Vec::from_iter((!is_guest).then_some(Grant { scope, right })),
        expires: None,
    }
}

/// A network action that a host asks the simulated network (`World`) to perform.
pub(crate) enum Effect {
    Send(LinkId, Option<Channel>, Frame),
    Close(LinkId, u16, ErrorCode),
}

/// A host's pending asynchronous work. The simulation decides when it runs.
pub(crate) enum Job {
    Flush(DocumentName),
    Load {
        link: LinkId,
        document: DocumentName,
        since: VersionVector,
        anchors: Vec<Dot>,
    },
    /// Compute the decoded size of the stored document, so that the node can check an incoming delta against the size limit.
    Measure(DocumentName),
    /// Delete all stored data of these documents.
    Purge(Vec<PurgeId>),
    /// Deliver the result of a load. The node may receive other inputs first.
    Answer(Input),
}

pub(crate) struct Host {
    pub(crate) role: Role,
    pub(crate) replica: ReplicaId,
    pub(crate) node: Node,
    pub(crate) disk: BTreeMap<DocumentName, Log>,
    pub(crate) docs: BTreeMap<DocumentName, Doc>,
    pub(crate) jobs: VecDeque<Job>,
    /// The stored owner of each replica ID.
    owners: Vec<(DocumentName, ReplicaId, Arc<str>)>,
    pub(crate) saved: BTreeMap<(DocumentName, Level), VersionVector>,
    pub(crate) present: BTreeMap<(DocumentName, PeerId), Arc<[u8]>>,
    pub(crate) synced: Vec<(DocumentName, LinkId)>,
    pub(crate) forked: Vec<ReplicaId>,
    pub(crate) problems: Vec<(ErrorCode, Reporter)>,
    pub(crate) last_error: Option<ProtocolError>,
    pub(crate) events: Vec<Event>,
    /// If set, every write to the store fails with this code.
    pub(crate) broken: Option<ErrorCode>,
    /// Whether every remote delta is refused with `DotConflict`.
    pub(crate) refuses: bool,
    /// Purge records. They are durable as soon as they are written.
    pub(crate) marks: BTreeMap<PurgeId, PurgeRecord>,
    pub(crate) stores: usize,
    pub(crate) loads: usize,
    pub(crate) device: Device,
    logins: BTreeMap<LinkId, Rights>,
}

impl Host {
    pub(crate) fn new(role: Role, number: u64, config: impl FnOnce(&mut Config)) -> Self {
        let mut setup = Config::new(role, NodeId(number));
        config(&mut setup);
        Self {
            role,
            replica: ReplicaId::new(number),
            node: Node::new(setup),
            disk: BTreeMap::new(),
            docs: BTreeMap::new(),
            jobs: VecDeque::new(),
            owners: Vec::new(),
            saved: BTreeMap::new(),
            present: BTreeMap::new(),
            synced: Vec::new(),
            forked: Vec::new(),
            problems: Vec::new(),
            last_error: None,
            events: Vec::new(),
            broken: None,
            refuses: false,
            marks: BTreeMap::new(),
            stores: 0,
            loads: 0,
            device: Device::default(),
            logins: BTreeMap::new(),
        }
    }

    pub(crate) fn limit_memory(&mut self, limits: MemoryLimits) {
        self.node.set_capacity(Capacity::default());
        self.node.set_memory_limits(limits);
    }

    /// Passes one input to the node, executes its local outputs and returns its network effects.
    pub(crate) fn handle(&mut self, now: Time, input: Input) -> Vec<Effect> {
        let outputs = self.node.handle(now, input).collect();
        self.drain(now, outputs)
    }

    /// Executes the node's outputs, and feeds the resulting inputs back to it until none are left. Returns the network effects.
    pub(crate) fn drain(&mut self, now: Time, mut outputs: Vec<Output>) -> Vec<Effect> {
        let (mut effects, mut inputs) = (Vec::new(), VecDeque::new());
        loop {
            let is_limited = self.node.memory_limits().is_some();
            for event in self.node.events() {
                match event {
                    Event::Measure { document, .. } if is_limited => {
                        self.jobs.push_back(Job::Measure(document));
                    }
                    event => self.events.push(event),
                }
            }
            for output in outputs {
                self.carry_out(output, &mut effects, &mut inputs);
            }
            let Some(input) = inputs.pop_front() else {
                return effects;
            };
            outputs = self.node.handle(now, input).collect();
        }
    }

    fn carry_out(&mut self, output: Output, effects: &mut Vec<Effect>, next: &mut VecDeque<Input>) {
        match output {
            Output::Send {
                link,
                channel,
                frame,
            } => {
                self.check_disclosure(link, &frame);
                effects.push(Effect::Send(link, channel, frame));
            }
            Output::Disconnect { link, code, reason } => {
                effects.push(Effect::Close(link, code, reason));
            }
            Output::Store {
                document,
                delta,
                from,
                to,
                origin,
            } => {
                self.store(document, delta, &from, &to, origin, next);
            }
            Output::Load {
                link,
                document,
                since,
                anchors,
            } => {
                self.loads += 1;
                self.jobs.push_back(Job::Load {
                    link,
                    document,
                    since,
                    anchors,
                });
            }
            Output::Saved {
                document,
                level,
                version,
            } => {
                self.saved
                    .entry((document, level))
                    .or_default()
                    .merge(&version);
            }
            Output::Presence {
                document,
                peer,
                state: Some(state),
            } => {
                self.present.insert((document, peer), state);
            }
            Output::Presence {
                document,
                peer,
                state: None,
            } => {
                self.present.remove(&(document, peer));
            }
            Output::Synced { document, link } => self.synced.push((document, link)),
            Output::Forked { replica, .. } => self.forked.push(replica),
            Output::Login { link, token } if token.0 == b"invalid" => {
                next.push_back(Input::Denied { link });
            }
            Output::Login { link, token } => {
                let rights = rights(&token);
                self.logins.insert(link, rights.clone());
                next.push_back(Input::Admitted { link, rights });
            }
            Output::Bind {
                document,
                replica,
                principal,
            } => self.owners.push((document, replica, principal)),
            Output::Mark { mark } => drop(self.marks.insert(mark.id, mark)),
            Output::Purge { ids } => self.jobs.push_back(Job::Purge(ids)),
            Output::Problem { error, .. } => {
                self.problems.push((error.code, error.reporter));
                self.last_error = Some(error);
            }
        }
    }

    /// Asserts that an outgoing listing or download names only documents that the receiver's current token may access.
    fn check_disclosure(&self, link: LinkId, frame: &[u8]) {
        let plain = decompress(frame).unwrap();
        let frame = plain.as_deref().unwrap_or(frame);
        let names: Vec<DocumentName> = match WorkspaceMessage::decode(frame).unwrap() {
            Some(WorkspaceMessage::Listing { entries, .. }) => {
                entries.into_iter().map(|it| it.0).collect()
            }
            Some(WorkspaceMessage::Documents { documents, .. }) => {
                documents.into_iter().map(|it| it.0).collect()
            }
            _ => return,
        };
        if let Some(rights) = self
            .logins
            .get(&link)
            .filter(|it| &*it.principal != "guest")
        {
            assert!(
                names.iter().all(|name| rights.to(name).is_some()),
                "disclosed {names:?}"
            );
        }
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot {
            disk: self.disk.clone(),
            owners: self.owners.clone(),
        }
    }

    /// Replaces the disk. The node reads it when it restarts.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        (self.disk, self.owners) = (snapshot.disk, snapshot.owners);
    }

    /// Stores a whole document durably.
    pub(crate) fn put(&mut self, document: DocumentName, deltas: Vec<Arc<[u8]>>) {
        let flushed = deltas.len();
        self.disk.insert(document, Log { deltas, flushed });
    }

    pub(crate) fn durable_log(&self, document: DocumentName) -> DocumentLog {
        let log = &self.disk[&document];
        (document, log.deltas[..log.flushed].to_vec())
    }

    fn store(
        &mut self,
        document: DocumentName,
        delta: Arc<[u8]>,
        from: &VersionVector,
        to: &VersionVector,
        origin: Option<LinkId>,
        next: &mut VecDeque<Input>,
    ) {
        self.stores += 1;
        let decoded = Delta::decode(&delta).unwrap();
        assert_eq!((decoded.from(), decoded.to()), (from, to));
        if let Some(doc) = self.docs.get_mut(&document) {
            if self.refuses && origin.is_some() {
                return next.push_back(Input::Refused {
                    document,
                    link: origin,
                    code: ErrorCode::DotConflict,
                    version: doc.version().clone(),
                    anchors: Vec::new(),
                });
            }
            if origin.is_some() {
                match doc.merge(&decoded) {
                    Ok(_) => {}
                    Err(MergeError::MissingAnchors { anchors }) => {
                        let version = doc.version().clone();
                        return next.push_back(Input::Refused {
                            document,
                            link: origin,
                            code: ErrorCode::NeedSkeleton,
                            version,
                            anchors,
                        });
                    }
                    Err(error) => panic!("the node passed on a delta that does not merge: {error}"),
                }
            }
        }
        if let Some(code) = self.broken {
            return next.push_back(Input::StoreFailed { document, code });
        }
        let log = self.disk.entry(document.clone()).or_default();
        assert!(log.version().includes(from), "stored beyond a gap");
        log.deltas.push(delta);
        self.jobs.push_back(Job::Flush(document));
    }

    /// Runs one pending job, chosen at random because flushes and loads can finish in any order.
    pub(crate) fn work(&mut self, now: Time, random: &mut Random) -> Vec<Effect> {
        let at = random.below(self.jobs.len());
        match self.jobs.remove(at).unwrap() {
            Job::Flush(document) => self.flush(now, document),
            Job::Load {
                link,
                document,
                since,
                anchors,
            } => {
                let effects = self.flush(now, document.clone());
                let deltas = self.load(&document, &since, &anchors);
                self.jobs.push_back(Job::Answer(Input::Loaded {
                    link,
                    document,
                    deltas,
                }));
                effects
            }
            Job::Measure(document) => {
                let log = self.disk.get(&document).map_or(&[][..], |it| &it.deltas);
                let size = |delta| Delta::decode_within(delta, usize::MAX).unwrap().unwrap().1;
                let decoded = log.iter().map(|delta| size(delta) as u64).sum();
                let counter = self.node.decoded_counter(&document);
                self.node.set_decoded_size(&document, decoded, counter);
                let growth = self.node.held_growth(&document).unwrap_or_default();
                let outputs = self.node.measured_growth(now, &document, growth).collect();
                self.drain(now, outputs)
            }
            Job::Answer(loaded) => self.handle(now, loaded),
            Job::Purge(ids) => {
                // Drop the pending flushes and loads of these documents, so that none completes
                // after the purge.
                let meant = |document: &DocumentName| ids.contains(&PurgeId::of(document));
                self.jobs.retain(|job| match job {
                    Job::Flush(document)
                    | Job::Load { document, .. }
                    | Job::Answer(Input::Loaded { document, .. }) => !meant(document),
                    _ => true,
                });
                self.disk.retain(|document, _| !meant(document));
                self.handle(now, Input::Purged { ids })
            }
        }
    }

    pub(crate) fn flush(&mut self, now: Time, document: DocumentName) -> Vec<Effect> {
        let log = self.disk.entry(document.clone()).or_default();
        log.flushed = log.deltas.len();
        let version = log.durable();
        self.handle(now, Input::Flushed { document, version })
    }

    fn load(
        &self,
        document: &DocumentName,
        since: &VersionVector,
        anchors: &[Dot],
    ) -> Vec<Arc<[u8]>> {
        if let Some(doc) = self.docs.get(document) {
            return vec![doc.delta_with_anchors(since, anchors).encode().into()];
        }
        if !anchors.is_empty() {
            let mut doc = Doc::new(ReplicaId::new(0));
            for delta in &self.disk[document].deltas {
                doc.merge(&Delta::decode(delta).unwrap()).unwrap();
            }
            return vec![doc.delta_with_anchors(since, anchors).encode().into()];
        }
        let deltas = &self.disk[document].deltas;
        let missing = deltas.iter().filter(|delta| {
            let delta = Delta::decode(delta).unwrap();
            !since.includes(delta.to())
        });
        missing.cloned().collect()
    }

    /// Edits a document and commits.
    pub(crate) fn edit(
        &mut self,
        now: Time,
        document: &DocumentName,
        change: impl FnOnce(&mut driftwood_crdt::Edit<'_>),
    ) -> Vec<Effect> {
        let doc = self
            .docs
            .get_mut(document)
            .expect("the host is a client with this document open");
        let mut edit = doc.edit(now.as_millis());
        change(&mut edit);
        let delta = edit.commit();
        if delta.is_empty() {
            return Vec::new();
        }
        let delta = delta.encode().into();
        self.handle(
            now,
            Input::Local {
                document: document.clone(),
                delta,
            },
        )
    }

    /// Opens a document on a client, loading it from the disk.
    pub(crate) fn open(&mut self, now: Time, document: &DocumentName) -> Vec<Effect> {
        let mut doc = Doc::new(self.replica);
        if let Some(log) = self.disk.get(document) {
            for delta in &log.deltas {
                doc.merge(&Delta::decode(delta).unwrap()).unwrap();
            }
        }
        let version = doc.version().clone();
        self.docs.insert(document.clone(), doc);
        let own = Some(self.replica);
        self.handle(
            now,
            Input::Open {
                document: document.clone(),
                version,
                own,
            },
        )
    }

    /// Flushes a document to a client's disk and closes it.
    pub(crate) fn shut(&mut self, now: Time, document: &DocumentName) -> Vec<Effect> {
        let log = self.disk.entry(document.clone()).or_default();
        log.flushed = log.deltas.len();
        self.docs.remove(document);
        let document = document.clone();
        self.handle(now, Input::Shut { document })
    }

    /// Simulates a power failure and a restart. A random prefix of each log's unflushed deltas
    /// survives.
    pub(crate) fn crash(&mut self, now: Time, number: u64, random: &mut Random) {
        for log in self.disk.values_mut() {
            let unflushed = log.deltas.len() - log.flushed;
            log.deltas
                .truncate(log.flushed + random.below(unflushed + 1));
            log.flushed = log.deltas.len();
        }
        let mut config = self.node.config().clone();
        config.node = NodeId(number);
        let memory = self.node.memory_limits();
        self.node = Node::new(config);
        if let Some(limits) = memory {
            self.limit_memory(limits);
        }
        self.jobs.clear();
        self.present.clear();
        let purged = |document: &DocumentName| {
            let mark = self.marks.get(&PurgeId::of(document));
            mark.is_some_and(PurgeRecord::is_purged)
        };
        self.disk.retain(|document, _| !purged(document));
        for mark in self.marks.clone().into_values() {
            assert!(self.handle(now, Input::Mark { mark }).is_empty());
        }
        let opened: Vec<DocumentName> = match self.role {
            Role::Client => std::mem::take(&mut self.docs).into_keys().collect(),
            Role::Relay => self.disk.keys().cloned().collect(),
        };
        for document in opened {
            let effects = match self.role {
                Role::Client => self.open(now, &document),
                Role::Relay => {
                    let version = self.disk[&document].durable();
                    self.handle(
                        now,
                        Input::Open {
                            document,
                            version,
                            own: None,
                        },
                    )
                }
            };
            assert!(effects.is_empty(), "there are no links yet");
        }
        for (document, log) in self.disk.iter().filter(|_| memory.is_some()) {
            let bytes = log.deltas.iter().map(|it| counted_bytes(it)).sum();
            self.node.set_size(document, bytes);
        }
        for (document, replica, principal) in self.owners.clone() {
            let input = Input::Bound {
                document,
                replica,
                principal,
            };
            assert!(self.handle(now, input).is_empty());
        }
    }

    pub(crate) fn durable(&self, document: &DocumentName) -> VersionVector {
        self.disk
            .get(document)
            .map_or_else(VersionVector::new, Log::durable)
    }

    /// Returns the canonical encoding of this host's copy of the document.
    pub(crate) fn canonical(&self, document: &DocumentName) -> Vec<u8> {
        if let Some(doc) = self.docs.get(document) {
            return doc.canonical();
        }
        let mut doc = Doc::new(ReplicaId::new(u64::MAX));
        for delta in self.disk.get(document).map_or(&[][..], |log| &log.deltas) {
            doc.merge(&Delta::decode(delta).unwrap()).unwrap();
        }
        doc.canonical()
    }
}
