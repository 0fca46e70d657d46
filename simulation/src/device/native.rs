//! Calls the core as `client/src/engine` does. It follows all stored documents, and has one data folder for each user.

use std::collections::BTreeMap;
use std::mem::{replace, take};

use driftwood_client_core::identity::Identity;
use driftwood_client_core::{
    renewal_delay, Acks, Action, Command, Core, Deletion, Fault, Goal, Impact, LocalCopy, Notice,
    Outcome, Readiness,
};
use driftwood_crdt::{Delta, Doc, Dot, Journal, VersionVector};
use driftwood_sync::deletion::Content;
use driftwood_sync::{
    DocumentName, ErrorCode, Event, FetchedDocument, Input, Keep, Level, LinkId, LinkKind, Time,
    Token,
};

use super::disk::Write;
use super::{fires, Effect, Host, Shell};
use crate::content::Edit;
use crate::story::DiskFault;

const STORE_RETRY_MS: u64 = 2_000;
const TICK_MS: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Connection {
    Connecting,
    Online,
    Offline,
}

/// The state of the connection, and of a refused login.
struct Uplink {
    connection: Connection,
    is_refused: bool,
    /// Whether the next refusal may concern a token that has been replaced.
    tolerates_refusal: bool,
    expires: Time,
    renewal: Option<u64>,
}

impl Uplink {
    fn is_online(&self) -> bool {
        self.connection == Connection::Online && !self.is_refused
    }

    fn accepted(&mut self) {
        (self.is_refused, self.tolerates_refusal) = (false, true);
    }
}

/// A deletion or restoration that waits for the relay's version.
struct Waiting {
    deletion: Deletion,
    action: Action,
    content: Content,
}

pub(super) struct Native {
    core: Core,
    identity: Identity,
    uplink: Uplink,
    was_online: bool,
    /// The content of the documents that are held or have unflushed changes.
    loaded: BTreeMap<DocumentName, Doc>,
    /// The documents that the app has open.
    handles: Vec<DocumentName>,
    acks: BTreeMap<DocumentName, Acks>,
    unflushed: BTreeMap<DocumentName, VersionVector>,
    flush_due: Option<u64>,
    is_failing: bool,
    /// When the engine's periodic work next has something to do.
    tick_due: Option<u64>,
    /// The commands that wait for the engine's turn.
    reports: Vec<Command>,
    unreadable: Vec<DocumentName>,
    unloading: Vec<DocumentName>,
    waiting: BTreeMap<DocumentName, Waiting>,
}

impl Native {
    pub(super) fn start(host: &mut Host) -> Self {
        let lease = host.disk.pool.entry(Some(host.user));
        let mut shell = Self {
            identity: Identity::trusted(*lease.or_insert(host.rng.replica())),
            core: Core::new(host.config(), host.settings()),
            uplink: Uplink {
                connection: Connection::Connecting,
                is_refused: false,
                tolerates_refusal: false,
                expires: Time::default(),
                renewal: None,
            },
            was_online: false,
            loaded: BTreeMap::new(),
            handles: Vec::new(),
            acks: BTreeMap::new(),
            unflushed: BTreeMap::new(),
            flush_due: None,
            is_failing: false,
            tick_due: None,
            reports: Vec::new(),
            unreadable: Vec::new(),
            unloading: Vec::new(),
            waiting: BTreeMap::new(),
        };
        if host.setup.has_workspace {
            let (prefix, entries) = (host.notebook().prefix, host.disk.listing(host.user));
            shell.core.open_workspace(prefix, Keep::All, true, entries);
        }
        for name in host.disk.names(host.user) {
            let version = host.disk.version(host.user, &name);
            shell.core.set_stored(&name, &version);
            shell.follow(host, &name);
        }
        shell.turn(host);
        shell
    }

    fn copy(&mut self, host: &Host, name: &DocumentName) -> LocalCopy {
        let stored = host.disk.copy(host.user, name);
        let stored_acks = || stored.map(|copy| copy.acks.clone()).unwrap_or_default();
        let acks = self.acks.entry(name.clone()).or_insert_with(stored_acks);
        LocalCopy {
            version: host.disk.version(host.user, name),
            acks: acks.clone(),
            is_volatile: false,
        }
    }

    fn follow(&mut self, host: &mut Host, name: &DocumentName) {
        let copy = self.copy(host, name);
        self.core.follow(name, Level::Relay, &copy);
        self.poll(host);
    }

    fn open_in_core(&mut self, host: &mut Host, name: &DocumentName) {
        let copy = self.copy(host, name);
        self.core.open(name, &copy, Some(self.identity.current()));
        self.poll(host);
    }

    /// Returns a document's content, unless it must be read and the disk fails.
    fn content(&mut self, host: &Host, name: &DocumentName) -> Option<&mut Doc> {
        if !self.loaded.contains_key(name) {
            if host.disk.fault(host.now) == Some(DiskFault::Broken) {
                return None;
            }
            let (copy, replica) = (host.disk.copy(host.user, name), self.identity.current());
            let doc = copy.cloned().unwrap_or_default().load(replica);
            self.loaded.insert(name.clone(), doc);
        }
        self.loaded.get_mut(name)
    }

    /// Holds a document for a handle. Returns `false` if it cannot be read.
    fn acquire(&mut self, host: &mut Host, name: &DocumentName) -> bool {
        self.core.acquire(name, Goal::Confirm(Level::Relay));
        let was_loaded = self.loaded.contains_key(name);
        let Some(doc) = self.content(host, name) else {
            self.core.release(name);
            self.tick_due = Some(host.now + TICK_MS);
            return false;
        };
        if !was_loaded {
            host.collect_garbage(name, doc);
        }
        self.open_in_core(host, name);
        self.follow(host, name);
        true
    }

    fn commit(&mut self, host: &mut Host, name: &DocumentName, edit: Edit) {
        let doc = self.loaded.get_mut(name).expect("the document is held");
        if let Some(delta) = host.edit(name, doc, edit) {
            let (document, delta) = (name.clone(), delta.encode().into());
            self.core.handle(Input::Local { document, delta });
            self.poll(host);
        }
    }

    fn poll(&mut self, host: &mut Host) {
        while let Some(command) = self.core.poll(host.time()) {
            self.execute(host, command);
        }
    }

    /// Executes a command as `client/src/driver` does.
    fn execute(&mut self, host: &mut Host, command: Command) {
        match command {
            Command::Send { link, frame, .. } => host.effects.push(Effect::Send(link, Some(frame))),
            Command::Disconnect { link, .. } => host.effects.push(Effect::Send(link, None)),
            Command::Merge {
                document, delta, ..
            } => {
                let mut version = host.disk.version(host.user, &document);
                let refusal = if let Some(doc) = self.content(host, &document) {
                    version.clone_from(doc.version());
                    let (_, to) = Delta::span(&delta).expect("the node passes only valid deltas");
                    host.prepare_for_expiry(host.user, &document, doc, &to);
                    doc.merge_without_events(&delta).err().map(Into::into)
                } else {
                    self.unreadable.push(document);
                    Some(ErrorCode::StorageFull.into())
                };
                if let Some(refusal) = refusal {
                    self.core.refuse(refusal, Some(version));
                }
            }
            Command::Store {
                document,
                delta,
                to,
                ..
            } => {
                self.unflushed
                    .entry(document.clone())
                    .or_default()
                    .merge(&to);
                host.disk.put(host.user, &document, Write::Delta(delta, to));
            }
            Command::Export {
                document,
                link,
                since,
                anchors,
            } => self.export(host, &document, link, &since, &anchors),
            Command::ReadClock => host.read_clock(&mut self.core),
            Command::Notify(Notice::UploadAbandoned(name)) => host.abandoned(&self.core, &name),
            command => {
                if let Command::Notify(Notice::Saved {
                    document,
                    level: level @ (Level::Relay | Level::Replicated),
                    version,
                }) = &command
                {
                    let acks = self.acks.entry(document.clone()).or_default();
                    acks.add(*level, version);
                    host.disk
                        .put(host.user, document, Write::Acks(acks.clone()));
                }
                self.reports.push(command);
            }
        }
    }

    fn export(
        &mut self,
        host: &mut Host,
        name: &DocumentName,
        link: LinkId,
        since: &VersionVector,
        anchors: &[Dot],
    ) {
        if !self.unflushed.is_empty() {
            self.flush(host);
        }
        let mut deltas = Vec::new();
        if !self.unflushed.contains_key(name) {
            if let Some(doc) = self.content(host, name) {
                let delta = doc.delta_with_anchors(since, anchors);
                deltas.extend((!delta.is_empty()).then(|| delta.encode().into()));
            } else {
                self.unreadable.push(name.clone());
                self.store_failed(name.clone());
            }
        }
        self.core.exported(name, link, VersionVector::new(), deltas);
    }

    fn store_failed(&mut self, document: DocumentName) {
        let code = ErrorCode::StorageFull;
        self.core.handle(Input::StoreFailed { document, code });
    }

    fn flush(&mut self, host: &mut Host) {
        self.is_failing = host.disk.commit(host.now).is_none();
        self.flush_due = self.is_failing.then_some(host.now + STORE_RETRY_MS);
        for (name, version) in self.unflushed.clone() {
            if self.is_failing {
                self.store_failed(name);
            } else {
                self.unflushed.remove(&name);
                self.core.stored(&name, &version);
            }
        }
    }

    fn turn(&mut self, host: &mut Host) {
        loop {
            self.poll(host);
            self.report_connection(host);
            for name in take(&mut self.unreadable) {
                self.core.fail(&name);
            }
            for report in take(&mut self.reports) {
                self.on_report(host, report);
                self.report_connection(host);
            }
            self.store_fetched(host);
            self.apply_waiting(host);
            self.unload(host);
            if !self.core.advance(host.time()) && self.reports.is_empty() {
                break;
            }
        }
        let is_needed = |name: &_| self.core.is_held(name) || self.unflushed.contains_key(name);
        self.loaded.retain(|name, _| is_needed(name));
        let prefix = host.notebook().prefix;
        let has_news = !self.core.take_workspace_changes(prefix).is_empty();
        if has_news && host.disk.fault(host.now).is_none() {
            let entries = self.core.node().workspace_entries(prefix).cloned();
            host.disk.listings.insert(host.user, entries.collect());
        }
        if self.flush_due.is_none() && !host.disk.is_idle() {
            self.flush_due = Some(host.after_disk_latency());
        }
    }

    fn report_connection(&mut self, host: &mut Host) {
        let is_online = self.uplink.is_online();
        if replace(&mut self.was_online, is_online) != is_online {
            self.core.set_reachable(is_online);
            if is_online {
                self.core.retry_all();
            }
        }
        self.poll(host);
    }

    fn on_report(&mut self, host: &mut Host, report: Command) {
        match report {
            Command::ReadOutbox => {
                self.core.outbox_read(Vec::new());
                host.retries_files = true;
            }
            Command::Load { document, .. } => {
                if host.setup.has_workspace {
                    self.follow(host, &document);
                }
                self.open_in_core(host, &document);
            }
            Command::Unload { document, .. } => self.unloading.push(document),
            Command::ReadComparison => {
                let state = host.disk.comparisons.get(&host.user).cloned();
                self.core.comparison_read(state);
            }
            Command::ListCopies { .. } => self.core.copies_listed(host.disk.names(host.user), true),
            Command::StoreComparison(state) => {
                host.disk.queued_comparisons.insert(host.user, state);
            }
            Command::Notify(Notice::AcksWithdrawn(name)) => {
                let acks = self.core.progress(&name).map(|it| it.acks.clone());
                let acks = acks.unwrap_or_default();
                host.disk.put(host.user, &name, Write::Acks(acks.clone()));
                self.acks.insert(name, acks);
            }
            Command::Notify(notice) => self.on_notice(host, &notice),
            _ => {}
        }
    }

    fn on_notice(&mut self, host: &mut Host, notice: &Notice) {
        match *notice {
            Notice::Saved { level, .. } if level > Level::Local => self.uplink.accepted(),
            Notice::Synced { .. } | Notice::Event(Event::LoginAccepted { .. }) => {
                self.uplink.accepted();
            }
            Notice::Event(Event::LateReferences {
                ref document,
                ref hashes,
            }) => {
                host.queue_again(document, hashes);
            }
            Notice::RelayLostData => host.has_lost_data = true,
            Notice::Workspace => {
                let status = self.core.node().workspace_status(host.notebook().prefix);
                if status.is_some_and(|status| status.listed) {
                    self.uplink.accepted();
                }
            }
            Notice::Forked { replica, .. } if replica == self.identity.current() => {
                self.change_replica_id(host);
            }
            Notice::Problem { impact, .. } => match impact {
                Impact::Login => {
                    self.uplink.is_refused |= !take(&mut self.uplink.tolerates_refusal);
                }
                Impact::ReplicaId => self.change_replica_id(host),
                _ => {}
            },
            _ => {}
        }
    }

    fn change_replica_id(&mut self, host: &mut Host) {
        let lease = host.rng.replica();
        host.disk.pool.insert(Some(host.user), lease);
        self.identity.use_lease(lease);
        for doc in self.loaded.values_mut() {
            let _nothing_uncommitted = doc.set_replica(lease);
        }
        for name in self.core.node().documents().cloned().collect::<Vec<_>>() {
            self.open_in_core(host, &name);
        }
    }

    fn store_fetched(&mut self, host: &mut Host) {
        while let Some(FetchedDocument {
            name,
            version,
            deltas,
            ..
        }) = self.core.take_fetched("")
        {
            let is_new = host.disk.version(host.user, &name).is_empty()
                && !self.unflushed.contains_key(&name);
            if !is_new || host.disk.fault(host.now).is_some() {
                self.core.refresh(name);
                continue;
            }
            self.loaded.remove(&name);
            for delta in deltas {
                let (_, to) = Delta::span(&delta).expect("a relay stores only valid deltas");
                host.disk.put(host.user, &name, Write::Delta(delta, to));
            }
            let acks = self.acks.entry(name.clone()).or_default();
            acks.add(Level::Relay, &version);
            host.disk.put(host.user, &name, Write::Acks(acks.clone()));
            self.flush(host);
            let copy = self.copy(host, &name);
            self.core.set_stored(&name, &version);
            self.core.follow(&name, Level::Relay, &copy);
            self.core.copy_changed(&name, &copy);
            self.core.fetch_done(&name, true);
            self.poll(host);
        }
    }

    fn apply_waiting(&mut self, host: &mut Host) {
        let may_connect = self.uplink.connection != Connection::Offline && !self.uplink.is_refused;
        for (name, waiting) in take(&mut self.waiting) {
            match self.core.readiness(&waiting.deletion, may_connect) {
                Readiness::Waiting => {
                    self.waiting.insert(name, waiting);
                    continue;
                }
                Readiness::Failed(_) => {}
                _ if self.core.is_read_only(host.notebook().prefix, &name) => {}
                Readiness::Ready | Readiness::Offline => {
                    let may_count = self.core.node().may_count_deletions();
                    self.commit(
                        host,
                        &name,
                        Edit::Mark(waiting.action, waiting.content, may_count),
                    );
                }
            }
            self.core.release(&name);
        }
    }

    fn unload(&mut self, host: &mut Host) {
        for name in take(&mut self.unloading) {
            if !self.core.is_unloading(&name) {
                continue;
            }
            if self.unflushed.contains_key(&name) {
                self.unloading.push(name);
            } else {
                self.core.close(&name);
                self.poll(host);
            }
        }
    }

    fn schedule_renewal(&mut self, host: &Host) {
        let now = Time::from_millis(host.wall_ms());
        let delay = renewal_delay(now, self.uplink.expires, &host.settings());
        let is_connected = self.uplink.connection == Connection::Online;
        self.uplink.renewal = is_connected.then_some(host.now + delay.as_millis() as u64);
    }
}

impl Shell for Native {
    fn core(&self) -> &Core {
        &self.core
    }

    fn input(&mut self, host: &mut Host, input: Input) {
        self.core.handle(input);
        self.turn(host);
    }

    fn renew_token(&mut self, host: &mut Host) {
        let login = host.login();
        self.uplink.expires = login.expires;
        host.retries_files |= self.uplink.is_online();
        self.schedule_renewal(host);
        let token = Token(login.token);
        self.input(host, Input::Token { token });
    }

    fn dialled(&mut self, host: &mut Host, link: Option<LinkId>) {
        self.uplink.connection = link.map_or(Connection::Offline, |_| Connection::Online);
        self.schedule_renewal(host);
        if let Some(link) = link {
            let kind = LinkKind::Up;
            self.core.handle(Input::Connected { link, kind });
        }
        self.turn(host);
    }

    fn disconnected(&mut self, host: &mut Host, link: LinkId) {
        (self.uplink.connection, self.uplink.renewal) = (Connection::Offline, None);
        self.input(host, Input::Disconnected { link });
    }

    fn can_transfer(&self) -> bool {
        self.uplink.is_online()
    }

    fn next_timer(&self) -> Option<u64> {
        [self.flush_due, self.tick_due, self.uplink.renewal]
            .into_iter()
            .flatten()
            .min()
    }

    fn run_timers(&mut self, host: &mut Host) {
        if fires(&mut self.flush_due, host.now) {
            self.flush(host);
            self.turn(host);
        }
        if fires(&mut self.tick_due, host.now) {
            self.core.evict();
        }
        if fires(&mut self.uplink.renewal, host.now) {
            self.renew_token(host);
        }
    }

    fn switch_user(&mut self, _: &mut Host) -> bool {
        false
    }

    fn open(&mut self, host: &mut Host, name: &DocumentName) {
        if !self.handles.contains(name) && self.acquire(host, name) {
            self.handles.push(name.clone());
        }
        self.turn(host);
    }

    fn close(&mut self, host: &mut Host, name: &DocumentName) {
        if self.handles.contains(name) {
            self.handles.retain(|other| other != name);
            self.core.release(name);
            self.turn(host);
        }
    }

    fn request_ack(&mut self, host: &mut Host, name: &DocumentName) {
        self.core.request_ack(name);
        self.turn(host);
    }

    fn edit(&mut self, host: &mut Host, name: &DocumentName, edit: Edit) {
        if self.handles.contains(name) {
            self.commit(host, name, edit);
            self.turn(host);
        }
    }

    fn act(&mut self, host: &mut Host, name: &DocumentName, action: Action, content: Content) {
        if !self.waiting.contains_key(name) && self.acquire(host, name) {
            let waiting = Waiting {
                deletion: Deletion::new(name.clone(), action, self.loaded[name].version()),
                action,
                content,
            };
            self.waiting.insert(name.clone(), waiting);
        }
        self.turn(host);
    }

    fn document(&self, name: &DocumentName) -> Option<&Doc> {
        self.loaded
            .get(name)
            .filter(|_| self.handles.contains(name))
    }

    fn journal(&self, _: &DocumentName) -> Option<&Journal> {
        None
    }

    fn saved(&self, host: &Host, name: &DocumentName, level: Level) -> VersionVector {
        let mut saved = VersionVector::new();
        if self.handles.contains(name) {
            saved = self.core.node().saved(name, level);
        }
        if self
            .core
            .status(name)
            .is_some_and(|it| it.saved >= Some(level))
        {
            saved.merge(&match self.loaded.get(name) {
                Some(doc) => doc.version().clone(),
                None => host.disk.version(host.user, name),
            });
        }
        saved
    }

    fn unsent(&self, host: &Host) -> Vec<DocumentName> {
        self.core.unsent(host.notebook().prefix)
    }

    fn is_synced(&self, host: &Host) -> Option<bool> {
        let outcome = self.core.outcome(host.notebook().prefix);
        Some(outcome == Outcome::Synced && self.uplink.is_online() && !self.is_failing)
    }

    fn is_login_refused(&self) -> bool {
        self.uplink.is_refused
    }

    fn refusal(&self, _: &Host, name: &DocumentName) -> Option<ErrorCode> {
        match self.core.status(name)?.fault? {
            Fault::Protocol(error) => Some(error.code),
            Fault::Storage => Some(ErrorCode::StorageFull),
        }
    }
}
