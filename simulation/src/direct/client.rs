//! A shell around the client core that keeps its documents in memory, and counts its traffic.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::identity::{Identity, Opening, PreviousIds, Trust};
use driftwood_client_core::{Acks, Command, Core, Goal, LocalCopy, Notice, Outcome, Settings};
use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_sync::{
    Config, DocumentName, Event, Frame, Input, Keep, LinkId, LinkKind, NodeId, Role, Time,
};

use crate::rng::Rng;

struct Copy {
    doc: Doc,
    ids: Identity,
    acks: Acks,
}

/// A client of a [`Site`](super::Site). Its changes travel during [`Site::sync`](super::Site::sync).
pub struct Client {
    /// The bytes of the messages that it has received.
    pub received: usize,
    /// The bytes of the messages that it has sent.
    pub sent: usize,
    /// The deltas that a client with storage would have appended, in order.
    pub appended: Vec<(DocumentName, Arc<[u8]>)>,
    pub(super) link: Option<LinkId>,
    core: Core,
    copies: BTreeMap<DocumentName, Copy>,
    /// The documents that the app has open.
    held: Vec<DocumentName>,
    workspace: Option<String>,
    /// The replica ID of a client that does not borrow one.
    lease: Option<ReplicaId>,
    frames: Vec<Frame>,
    rng: Rng,
}

impl Client {
    pub(super) fn new(token: Vec<u8>, borrows: bool, rng: Rng) -> Self {
        let mut config = Config::new(Role::Client, NodeId(rng.next()));
        config.token = Some(token);
        let mut core = Core::new(config, Settings::BROWSER);
        if borrows {
            core.borrow_replica_ids();
        }
        Self {
            received: 0,
            sent: 0,
            appended: Vec::new(),
            link: None,
            core,
            copies: BTreeMap::new(),
            held: Vec::new(),
            workspace: None,
            lease: (!borrows).then(|| rng.replica()),
            frames: Vec::new(),
            rng,
        }
    }

    /// Keeps all documents under a prefix.
    pub fn open_workspace(&mut self, prefix: &str) {
        self.workspace = Some(prefix.to_owned());
        self.core
            .open_workspace(prefix, Keep::All, true, Vec::new());
    }

    /// Opens a document for the app, unless it is open.
    pub fn open(&mut self, name: &DocumentName) {
        if self.held.contains(name) {
            return;
        }
        self.held.push(name.clone());
        self.core.acquire(name, Goal::Upload);
        self.load(name);
    }

    /// Closes a synced document of a client without a workspace, and deletes its copy.
    pub fn forget(&mut self, name: &DocumentName) {
        self.held.retain(|it| it != name);
        self.core.close(name);
        self.core.release(name);
        self.copies.remove(name);
    }

    /// Returns a document that is on this device.
    pub fn doc(&self, name: &DocumentName) -> &Doc {
        &self.copies[name].doc
    }

    /// Lets `change` change an open document, and sends the delta that it returns.
    ///
    /// # Panics
    /// If the document is not open.
    pub fn edit(&mut self, name: &DocumentName, change: impl FnOnce(&mut Doc) -> Delta) {
        let Copy { doc, ids, .. } = self.copies.get_mut(name).expect("the document is open");
        if ids.before_edit(self.lease, doc.version(), &|| self.rng.replica()) {
            let _nothing_uncommitted = doc.set_replica(ids.current());
            self.core.set_replica(name, ids.current());
        }
        let (document, delta) = (name.clone(), change(doc).encode().into());
        self.core.handle(Input::Local { document, delta });
        self.core.request_ack(name);
    }

    fn copy(&mut self, name: &DocumentName) -> &mut Copy {
        self.copies.entry(name.clone()).or_insert_with(|| {
            let opening = Opening {
                lease: self.lease,
                trust: Trust::Always,
                salt: 0,
                version: &VersionVector::new(),
                is_volatile: self.lease.is_none(),
                is_damaged: false,
            };
            let ids = Identity::open(&opening, &PreviousIds::default(), &|| self.rng.replica());
            Copy {
                doc: Doc::new(ids.current()),
                ids,
                acks: Acks::default(),
            }
        })
    }

    fn load(&mut self, name: &DocumentName) {
        let Copy { doc, acks, .. } = self.copy(name);
        let local = LocalCopy {
            version: doc.version().clone(),
            acks: acks.clone(),
            is_volatile: true,
        };
        let own = doc.replica();
        self.core.open(name, &local, Some(own));
    }

    pub(super) fn connected(&mut self, link: Option<LinkId>) {
        let kind = LinkKind::Up;
        match std::mem::replace(&mut self.link, link) {
            Some(link) => self.core.handle(Input::Disconnected { link }),
            None => link
                .into_iter()
                .for_each(|link| self.core.handle(Input::Connected { link, kind })),
        }
        self.core.set_reachable(link.is_some());
    }

    pub(super) fn return_ids(&mut self) {
        for (name, Copy { doc, ids, .. }) in self.copies.iter_mut().filter(|_| self.lease.is_none())
        {
            let own = ids.surrender(doc.version(), &|| self.rng.replica());
            let _nothing_uncommitted = doc.set_replica(ids.current());
            for last in ids.take_loan().into_iter().chain(own) {
                self.core.return_replica_id(name, last);
            }
        }
    }

    pub(super) fn receive(&mut self, frame: &Frame) {
        self.received += frame.len();
        let (link, bytes) = (self.link.expect("it is connected"), frame.to_vec());
        self.core.handle(Input::Received { link, bytes });
    }

    pub(super) fn is_synced(&self) -> bool {
        let is_done = |name| {
            self.core.node().is_synced(name)
                && self.core.status(name).is_some_and(|it| it.unsent == 0)
        };
        let mut prefixes = self.workspace.iter();
        self.held.iter().all(is_done) && prefixes.all(|it| self.core.outcome(it) == Outcome::Synced)
    }

    /// Executes the core's commands, and returns the messages to send.
    pub(super) fn run(&mut self, now_ms: u64) -> Vec<Frame> {
        let now = Time::from_millis(now_ms);
        if self.core.next_deadline().is_some_and(|it| it <= now) {
            self.core.handle(Input::Tick);
        }
        loop {
            while let Some(command) = self.core.poll(now) {
                self.execute(now, command);
            }
            self.store_fetched();
            if !self.core.advance(now) {
                return take(&mut self.frames);
            }
        }
    }

    fn store_fetched(&mut self) {
        while let Some(fetched) = self.core.take_fetched("") {
            let name = &fetched.name;
            self.copy(name).acks.relay.clone_from(&fetched.version);
            for delta in fetched.deltas {
                let merged = self.copy(name).doc.merge_without_events(&delta);
                merged.expect("a download can be merged");
                self.appended.push((name.clone(), delta));
            }
            self.core.set_stored(name, &fetched.version);
            self.core.fetch_done(name, true);
        }
        if let Some(prefix) = &self.workspace {
            self.core.take_workspace_changes(prefix);
        }
    }

    fn execute(&mut self, now: Time, command: Command) {
        match command {
            Command::Send { frame, link, .. } if Some(link) == self.link => {
                self.sent += frame.len();
                self.frames.push(frame);
            }
            Command::Merge {
                document, delta, ..
            } => {
                if let Err(error) = self.copy(&document).doc.merge_without_events(&delta) {
                    self.core.refuse(error.into(), None);
                }
            }
            Command::Store {
                document, delta, ..
            } => self.appended.push((document, delta)),
            Command::Export {
                document,
                link,
                since,
                anchors,
            } => {
                let doc = &self.copies[&document].doc;
                let delta = doc.delta_with_anchors(&since, &anchors);
                let deltas = Vec::from_iter((!delta.is_empty()).then(|| delta.encode().into()));
                self.core
                    .exported(&document, link, doc.version().clone(), deltas);
            }
            Command::Load { document, .. } => self.load(&document),
            Command::Unload { document, .. } => {
                if let Some(progress) = self.core.close(&document) {
                    self.copy(&document).acks = progress.acks;
                    self.core.set_stored(&document, &progress.queued);
                }
            }
            Command::ReadOutbox => self.core.outbox_read(Vec::new()),
            Command::ReadComparison => self.core.comparison_read(None),
            Command::ListCopies { .. } => self.core.copies_listed(Vec::new(), true),
            Command::ReadClock => self.core.clock_read(now, now),
            Command::Notify(Notice::Event(Event::Lent { document, last })) => {
                let Copy { doc, ids, .. } = self.copy(&document);
                let is_needed = ids.borrow(last, doc.version());
                if !is_needed {
                    self.core.return_replica_id(&document, last);
                }
            }
            _ => {}
        }
    }
}
