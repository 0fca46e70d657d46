//! Simulates three relays that share one store, in a [`World`] that provides the clients and connections.
//!
//! Each store request, store response and broadcast between relays is a task. Tasks run in random order.

use std::time::Duration;

use driftwood_crdt::{Delta, ReplicaId, VersionVector};
use driftwood_sync::shared::{Broadcast, Exchange, Outcome};
use driftwood_sync::{
    Config, DocumentLog, DocumentName, ErrorCode, Event, Input, Level, LinkId, LinkKind, Role,
    Scope, Summary, serial,
};

use super::store::{Log, Store};
use crate::host::Job;
use crate::world::{World, name};

pub(super) const RELAYS: [usize; 3] = [0, 1, 2];
pub(super) const NOTE: &str = "notes/a/1";

pub(super) enum Task {
    Exchange(Exchange),
    Exchanged(DocumentName, Option<Outcome>),
    List(Vec<Scope>),
    Listed(Option<Vec<(DocumentName, Summary)>>),
    Load(Job),
    Loaded(Input),
    Read(LinkId, Vec<DocumentName>),
    DocumentsRead(LinkId, Vec<DocumentLog>),
    Broadcast(Broadcast),
}

/// A change that a relay makes itself, as for its HTTP API. Each one uses a new replica ID.
pub(super) struct Commit {
    pub(super) document: DocumentName,
    pub(super) replica: ReplicaId,
    delta: Delta,
    pub(super) base: VersionVector,
    pub(super) is_conditional: bool,
    pub(super) result: Option<Result<(), ErrorCode>>,
}

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) store: Store,
    /// The pending tasks, each with the index of its relay.
    pub(super) tasks: Vec<(usize, Task)>,
    /// Store requests that failed from the relay's point of view, but that the store may still execute.
    pub(super) delayed: Vec<Exchange>,
    pub(super) commits: Vec<Commit>,
    /// The emitted events that the simulation does not act on, kept for assertions. Each has the index of its relay.
    pub(super) events: Vec<(usize, Event)>,
    /// Whether tasks fail, and broadcasts are lost and repeated, at random.
    pub(super) is_faulty: bool,
    pub(super) loses_broadcasts: bool,
    pub(super) omits_deltas: bool,
    /// The relays that are paused: their tasks stay queued and do not run.
    pub(super) paused: Vec<usize>,
}

impl Cluster {
    pub(super) fn new(seed: u64, guarded: bool) -> Self {
        Self::with_config(seed, guarded, |_| {})
    }

    pub(super) fn with_config(seed: u64, guarded: bool, config: fn(&mut Config)) -> Self {
        let mut world = World::new(seed);
        world.guarded = guarded;
        for relay in RELAYS {
            world.add(Role::Relay, config);
            world.hosts[relay].node.share_store(world.now);
        }
        Self {
            world,
            store: Store::default(),
            tasks: Vec::new(),
            delayed: Vec::new(),
            commits: Vec::new(),
            events: Vec::new(),
            is_faulty: false,
            loses_broadcasts: false,
            omits_deltas: false,
            paused: Vec::new(),
        }
    }

    pub(super) fn log(&mut self) -> &mut Log {
        self.store.log(&name(NOTE))
    }

    pub(super) fn stored_text(&mut self) -> String {
        let doc = self.log().document(ReplicaId::new(0));
        doc.text("body").to_string()
    }

    /// Connects a new client that has [`NOTE`] open.
    pub(super) fn join(&mut self, relay: usize) -> usize {
        let client = self.world.client(&[relay], NOTE);
        self.world.connect_all();
        self.settle();
        client
    }

    pub(super) fn write(&mut self, client: usize, text: &str) {
        self.world.type_text(client, NOTE, text);
        self.settle();
    }

    /// Whether a client has changes to [`NOTE`], and all of them are acknowledged.
    pub(super) fn is_saved(&self, client: usize, level: Level) -> bool {
        let made = self.world.made(client, NOTE);
        made > 0 && self.world.saved(client, client, NOTE, level) == made
    }

    pub(super) fn last_error(&self, client: usize) -> Option<ErrorCode> {
        self.world.hosts[client].last_error.map(|it| it.code)
    }

    /// Disconnects a client for good.
    pub(super) fn disconnect(&mut self, client: usize) {
        self.world.routes.retain(|route| route.from != client);
        for relay in RELAYS {
            if let Some(link) = self.world.link_between(client, relay) {
                self.world.cut(link);
            }
        }
    }

    pub(super) fn move_to(&mut self, client: usize, relay: usize) {
        self.disconnect(client);
        self.world
            .route(client, relay, (LinkKind::Up, LinkKind::Down));
        self.world.connect_all();
    }

    /// Restarts a relay. The store may still execute requests that the relay sent before the crash.
    pub(super) fn crash(&mut self, relay: usize) {
        self.take_events(relay);
        self.world.restart(relay);
        self.world.hosts[relay].node.share_store(self.world.now);
        for (owner, task) in std::mem::take(&mut self.tasks) {
            match task {
                Task::Exchange(exchange) if owner == relay => self.delayed.push(exchange),
                _ if owner == relay => {}
                task => self.tasks.push((owner, task)),
            }
        }
    }

    /// Purges the document [`NOTE`], or revokes the purge if it is already purged, and notifies every relay.
    pub(super) fn toggle_purge(&mut self) {
        self.log().toggle_purge();
        let message = Broadcast::Changed {
            document: name(NOTE),
            head: u64::MAX,
        };
        self.broadcast(None, &message);
    }

    /// Starts an edit that the relay makes itself, as for an HTTP API request. Returns the edit's index in `commits`.
    pub(super) fn commit(&mut self, relay: usize, document: &str, is_conditional: bool) -> usize {
        let (document, ticket) = (name(document), self.commits.len());
        let replica = serial::replica_id(&VersionVector::new(), ticket as u64);
        let mut doc = self.store.log(&document).document(replica);
        let base = doc.version().clone();
        let mut edit = doc.edit(self.world.now.as_millis());
        edit.text("body").insert(0, "h").unwrap();
        let node = &mut self.world.hosts[relay].node;
        node.refresh(&document, ticket as u64);
        self.commits.push(Commit {
            document,
            replica,
            delta: edit.commit(),
            base,
            is_conditional,
            result: None,
        });
        ticket
    }

    fn fails(&mut self, one_in: usize) -> bool {
        self.is_faulty && self.world.random.one_in(one_in)
    }

    fn broadcast(&mut self, sender: Option<usize>, message: &Broadcast) {
        for relay in RELAYS {
            if Some(relay) != sender && !self.loses_broadcasts && !self.fails(4) {
                self.tasks.push((relay, Task::Broadcast(message.clone())));
            }
        }
    }

    /// Collects a relay's pending store requests and queues them as tasks.
    pub(super) fn take_requests(&mut self, relay: usize) {
        self.take_events(relay);
        let host = &mut self.world.hosts[relay];
        let mut exchanges = host.node.take_writes();
        exchanges.extend(host.node.take_reads());
        let tasks = (exchanges.into_iter().map(Task::Exchange))
            .chain(host.node.take_listing().map(Task::List))
            .chain(host.jobs.drain(..).map(Task::Load));
        self.tasks.extend(tasks.map(|task| (relay, task)));
    }

    fn take_events(&mut self, relay: usize) {
        while !self.world.hosts[relay].events.is_empty() {
            for event in std::mem::take(&mut self.world.hosts[relay].events) {
                self.handle_event(relay, event);
            }
        }
    }

    fn handle_event(&mut self, relay: usize, event: Event) {
        match event {
            Event::Broadcast(message) => self.broadcast(Some(relay), &message),
            Event::Read { link, documents } => {
                self.tasks.push((relay, Task::Read(link, documents)));
            }
            Event::Measure { document, delta } => self.world.call(relay, |node, now| {
                node.measured(now, &document, delta.len() as u64).collect()
            }),
            Event::Refreshed { ticket } => {
                let it = &self.commits[ticket as usize];
                self.world.call(relay, |node, now| {
                    let (name, base) = (&it.document, it.base.clone());
                    if it.is_conditional {
                        node.commit(now, name, &it.delta, Some(base)).collect()
                    } else {
                        node.commit_serial(now, name, &it.delta, base).collect()
                    }
                });
            }
            Event::Committed {
                document, version, ..
            } => {
                assert!(self.store.log(&document).committed.includes(&version));
                self.finish_commits(&version, Ok(()));
            }
            Event::Rejected { version, code, .. } => self.finish_commits(&version, Err(code)),
            event => self.events.push((relay, event)),
        }
    }

    fn finish_commits(&mut self, version: &VersionVector, result: Result<(), ErrorCode>) {
        for commit in &mut self.commits {
            if version.get(commit.replica) > 0 {
                commit.result.get_or_insert(result);
            }
        }
    }

    /// Runs a random task of a relay that is not paused. Returns whether there was one.
    pub(super) fn run_task(&mut self) -> bool {
        let ready = (0..self.tasks.len()).filter(|&at| !self.paused.contains(&self.tasks[at].0));
        let ready: Vec<usize> = ready.collect();
        if ready.is_empty() {
            return false;
        }
        let at = *self.world.random.pick(&ready);
        self.run_task_at(at);
        true
    }

    pub(super) fn run_task_at(&mut self, at: usize) {
        let (relay, task) = self.tasks.remove(at);
        if let Some(next) = self.execute(relay, task) {
            self.tasks.push((relay, next));
        }
        self.take_events(relay);
    }

    /// Executes a task. Returns its follow-up task, if any, such as delivering the store's response.
    fn execute(&mut self, relay: usize, task: Task) -> Option<Task> {
        match task {
            Task::Exchange(exchange) => {
                let document = exchange.document.clone();
                return Some(Task::Exchanged(document, self.exchange(exchange)));
            }
            Task::List(scopes) => {
                let listing = (!self.fails(8)).then(|| self.store.list(&scopes));
                return Some(Task::Listed(listing));
            }
            Task::Load(job) => return Some(Task::Loaded(self.load(job))),
            Task::Read(link, names) => {
                let read = |name| {
                    let deltas = self.store.log(&name).deltas().cloned().collect();
                    (name, deltas)
                };
                let logs = names.into_iter().map(read).collect();
                return Some(Task::DocumentsRead(link, logs));
            }
            Task::Exchanged(document, outcome) => self.world.call(relay, |node, now| {
                node.exchanged(now, &document, outcome).collect()
            }),
            Task::Listed(listing) => self
                .world
                .call(relay, |node, now| node.listed(now, listing).collect()),
            Task::Loaded(input) => self.world.input(relay, input),
            Task::DocumentsRead(link, logs) => self.world.call(relay, |node, now| {
                node.documents_read(now, link, logs).collect()
            }),
            Task::Broadcast(message) => {
                let repeat = self.fails(4).then(|| Task::Broadcast(message.clone()));
                self.world.call(relay, |node, now| {
                    node.receive_broadcast(now, message).collect()
                });
                return repeat;
            }
        }
        None
    }

    fn exchange(&mut self, exchange: Exchange) -> Option<Outcome> {
        if self.fails(12) {
            return None;
        }
        if exchange.append.is_some() && self.fails(8) {
            self.delayed.push(exchange);
            return None;
        }
        let mut outcome = self.store.exchange(&exchange);
        if self.omits_deltas || self.fails(4) {
            outcome.deltas.clear();
        }
        (!self.fails(10)).then_some(outcome)
    }

    fn load(&mut self, job: Job) -> Input {
        let Job::Load {
            link,
            document,
            since,
            anchors,
        } = job
        else {
            panic!("a relay on a shared store has no disk of its own");
        };
        let mut deltas = self.store.log(&document).load(&since, &anchors);
        if self.fails(8) {
            deltas.truncate(self.world.random.below(deltas.len() + 1));
        }
        Input::Loaded {
            link,
            document,
            deltas,
        }
    }

    /// Runs until nothing is left to do. No time passes.
    pub(super) fn settle(&mut self) {
        for _ in 0..100_000 {
            let mut is_busy = self.run_task() | self.world.deliver(false);
            for client in RELAYS.len()..self.world.hosts.len() {
                is_busy |= !self.world.hosts[client].jobs.is_empty();
                self.world.work(client);
            }
            let tasks = self.tasks.len();
            for relay in RELAYS {
                is_busy |= !self.world.hosts[relay].events.is_empty();
                self.take_requests(relay);
            }
            if !is_busy && tasks == self.tasks.len() && !self.serve_clients() {
                return self.check_acknowledgements();
            }
        }
        panic!("the cluster does not settle");
    }

    fn serve_clients(&mut self) -> bool {
        let clients = RELAYS.len()..self.world.hosts.len();
        clients.filter(|&it| self.world.serve(it)).count() > 0
    }

    /// Runs the cluster for `seconds` of simulated time, and finishes all pending work after each clock step.
    pub(super) fn run(&mut self, seconds: u64) {
        let end = self.world.now + Duration::from_secs(seconds);
        self.settle();
        while self.world.now < end {
            let hosts = self.world.hosts.iter();
            let deadlines = hosts.filter_map(|it| it.node.next_deadline());
            let wait = deadlines.fold(end, Ord::min).since(self.world.now);
            self.world.pass(wait.max(Duration::from_millis(1)));
            self.settle();
        }
    }

    /// Asserts that every change that a relay or client counts as saved has been committed by the store.
    pub(super) fn check_acknowledgements(&self) {
        for (document, log) in &self.store.logs {
            for host in &self.world.hosts {
                for (level, stored) in [
                    (Level::Relay, &log.committed),
                    (Level::Replicated, &log.replicated),
                ] {
                    let saved = host.node.saved(document, level);
                    assert!(stored.includes(&saved), "{document} is not {level:?}");
                }
            }
        }
    }
}
