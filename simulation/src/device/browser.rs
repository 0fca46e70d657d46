//! Calls the core as `wasm/src/runtime` does in a single tab. It keeps a stored outbox, and all users share one database.

mod comparison;
mod documents;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

use driftwood_client_core::account::{Destination, Handover};
use driftwood_client_core::identity::{salted, PreviousIds, Verdict};
use driftwood_client_core::{
    Acks, Action, Command, Core, Deletion, Fault, Goal, Impact, Notice, OutboxEntry, Outcome,
    Readiness,
};
use driftwood_crdt::{Delta, Doc, ImportError, Journal, ReplicaId, VersionVector};
use driftwood_sync::deletion::Content;
use driftwood_sync::{
    DocumentName, ErrorCode, Input, Keep, Level, LinkId, LinkKind, Liveness, Token,
};

use self::documents::{Document, Retained};
use super::disk::Write;
use super::host::Login;
use super::{fires, Effect, Host, Shell};
use crate::content::Edit;
use crate::story::User;

/// How long acknowledgements wait to be stored together.
const ACKS_MS: u64 = 1_000;

const STORE_RETRY_MIN_MS: u64 = 500;
const STORE_RETRY_MAX_MS: u64 = 30_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Connecting,
    Online,
    Offline,
    Refused,
}

struct Socket {
    link: Option<LinkId>,
    is_first_attempt: bool,
    is_refused: bool,
    /// The state when the documents were last told.
    reported: State,
}

struct Lease {
    replica: ReplicaId,
    /// Whether the ID is new, so that no copy of the database can have used it.
    is_unique: bool,
    /// Whether the ID is not in the pool, so that no later session can use it.
    is_for_session: bool,
}

/// The asynchronous work on the database.
#[derive(Default)]
struct Storage {
    /// When the running operations complete.
    due: Option<u64>,
    /// After a failed transaction, the delay and the time of the next attempt.
    retry: Option<(u64, u64)>,
    acks_due: Option<u64>,
    reads_outbox: bool,
    /// The running read for the comparison with the relay.
    comparison: Option<comparison::Read>,
    loads: Vec<(User, DocumentName)>,
    /// The documents whose entry in the workspace's index is out of date.
    written: BTreeSet<DocumentName>,
    /// Whether the workspace has to store downloads and read the outbox.
    wakes_workspace: bool,
}

impl Storage {
    fn is_busy(&self) -> bool {
        self.reads_outbox
            || self.comparison.is_some()
            || self.wakes_workspace
            || !(self.loads.is_empty() && self.written.is_empty())
    }
}

/// A running `delete()` or `restore()` of the workspace.
struct Task {
    action: Action,
    content: Content,
    /// `None` once the action is applied.
    deletion: Option<Deletion>,
    /// Whether the task has opened the document, and must close it.
    has_opened: bool,
}

pub(super) struct Browser {
    core: Core,
    is_pumping: bool,
    login: Login,
    /// The prefix of the open workspace.
    workspace: Option<&'static str>,
    socket: Socket,
    lease: Lease,
    storage: Storage,
    documents: BTreeMap<DocumentName, Document>,
    previous_ids: BTreeMap<(User, DocumentName), PreviousIds>,
    retained: Vec<Retained>,
    tasks: BTreeMap<DocumentName, Task>,
    /// The last error of each document, and the last one that the app was told.
    errors: BTreeMap<DocumentName, (ErrorCode, Option<ErrorCode>)>,
    renews_token: bool,
}

impl Browser {
    pub(super) fn start(host: &mut Host) -> Self {
        let pooled = host.disk.pool.get(&None).copied();
        let lease = Lease {
            replica: pooled.unwrap_or_else(|| host.rng.replica()),
            is_unique: pooled.is_none(),
            is_for_session: pooled.is_none() && host.disk.fault(host.now).is_some(),
        };
        if !lease.is_for_session {
            host.disk.pool.insert(None, lease.replica);
        }
        let (login, mut config) = (host.login(), host.config());
        config.token = Some(login.token.clone());
        let mut shell = Self {
            core: Core::new(config, host.settings()),
            is_pumping: false,
            login,
            workspace: None,
            socket: Socket {
                link: None,
                is_first_attempt: true,
                is_refused: false,
                reported: State::Connecting,
            },
            lease,
            storage: Storage::default(),
            documents: BTreeMap::new(),
            previous_ids: BTreeMap::new(),
            retained: Vec::new(),
            tasks: BTreeMap::new(),
            errors: BTreeMap::new(),
            renews_token: false,
        };
        shell.start_app(host);
        shell
    }

    /// Opens the workspace. An app without one shows a home page, because a client without documents ends.
    fn start_app(&mut self, host: &mut Host) {
        let prefix = host.notebook().prefix;
        if host.setup.has_workspace {
            self.workspace = Some(prefix);
            self.core.outbox_observed(self.outbox_entries(host));
            let entries = host.disk.listing(host.user);
            self.core
                .open_workspace(prefix, Keep::Opened, false, entries);
            self.core
                .open_workspace(prefix, Keep::All, true, Vec::new());
            if !self.core.unsent(prefix).is_empty() {
                self.core.upload();
            }
        } else {
            let home = DocumentName::new(&format!("{prefix}home")).expect("a valid name");
            self.load(host, &home, true);
        }
        self.open_first_release_drafts(host);
        self.run(host);
    }

    fn destination(&self) -> Destination {
        Destination {
            relays: "relay".to_owned(),
            user: self.login.user.name().to_owned(),
            grants: format!("{:?}", self.login.right),
        }
    }

    fn may_reach_relay(&self) -> bool {
        matches!(self.socket.reported, State::Connecting | State::Online)
    }

    fn is_failing(&self) -> bool {
        self.storage.retry.is_some()
    }

    /// Executes the core's commands, and then the steps that a real tab runs in later tasks.
    fn run(&mut self, host: &mut Host) {
        self.pump(host);
        loop {
            if take(&mut self.renews_token) {
                self.set_login(host);
            } else if !(self.continue_closing(host) || self.continue_tasks(host)) {
                break;
            }
        }
        let has_writes = !host.disk.is_idle() && !self.is_failing();
        if self.storage.due.is_none() && (has_writes || self.storage.is_busy()) {
            self.storage.due = Some(host.after_disk_latency());
        }
    }

    fn pump(&mut self, host: &mut Host) {
        if replace(&mut self.is_pumping, true) {
            return;
        }
        loop {
            let bypasses = self.is_failing() && self.lease.is_for_session;
            self.core.set_bypasses_storage(bypasses);
            if let Some(command) = self.core.poll(host.time()) {
                self.execute(host, command);
                continue;
            }
            let is_reachable = self.may_reach_relay() && self.socket.link.is_some();
            self.core.set_reachable(is_reachable);
            if !self.core.advance(host.time()) {
                break;
            }
        }
        self.is_pumping = false;
        self.publish_connectivity(host);
    }

    fn publish_connectivity(&mut self, host: &mut Host) {
        let (socket, mut links) = (&mut self.socket, self.core.node().links());
        let state = if links.any(|link| link.node.is_some() && link.answered) {
            match self.core.liveness() {
                Liveness::Stale => State::Connecting,
                _ => State::Online,
            }
        } else if socket.is_refused {
            State::Refused
        } else if socket.is_first_attempt {
            State::Connecting
        } else {
            State::Offline
        };
        drop(links);
        if replace(&mut socket.reported, state) != state && state == State::Online {
            socket.is_refused = false;
            self.core.retry_all();
            self.pump(host);
        }
    }

    fn execute(&mut self, host: &mut Host, command: Command) {
        match command {
            Command::Send { link, frame, .. } => host.effects.push(Effect::Send(link, Some(frame))),
            Command::Disconnect { link, .. } => host.effects.push(Effect::Send(link, None)),
            Command::Merge {
                document, delta, ..
            } => {
                if let Some(document) = self.documents.get_mut(&document) {
                    let delta = Delta::decode(&delta).map_err(ImportError::from);
                    let merged = delta.and_then(|it| Ok(document.merge(host, &it)?));
                    if let Err(error) = merged {
                        self.core.refuse(error.into(), None);
                    }
                }
            }
            Command::Store {
                document,
                delta,
                to,
                is_unsent,
                ..
            } => {
                let destination = is_unsent.then(|| self.destination());
                if let Some(document) = self.documents.get_mut(&document) {
                    document.store(host, delta, to, destination);
                }
            }
            Command::Export {
                document,
                link,
                since,
                anchors,
            } => {
                if let Some(Document { doc, .. }) = self.documents.get(&document) {
                    let delta = doc.delta_with_anchors(&since, &anchors);
                    let deltas = Vec::from_iter((!delta.is_empty()).then(|| delta.encode().into()));
                    self.core
                        .exported(&document, link, doc.version().clone(), deltas);
                }
            }
            Command::ReadOutbox => (self.storage.reads_outbox, host.retries_files) = (true, true),
            Command::Load { document, goal } => {
                self.core.acquire(&document, goal);
                self.storage.loads.push((self.login.user, document));
            }
            Command::Unload { document, goal } => self.unload(host, &document, goal),
            Command::ReadComparison => self.storage.comparison = Some(comparison::Read::State),
            Command::ListCopies { .. } => self.storage.comparison = Some(comparison::Read::Copies),
            Command::StoreComparison(state) => {
                host.disk.queued_comparisons.insert(self.login.user, state);
            }
            Command::ReadClock => host.read_clock(&mut self.core),
            Command::RenewToken => self.renews_token = true,
            Command::Notify(notice) => self.on_notice(host, notice),
        }
    }

    fn on_notice(&mut self, host: &mut Host, notice: Notice) {
        match notice {
            Notice::Saved {
                document, level, ..
            } if level > Level::Local => {
                if self.core.status(&document).is_some_and(|it| it.unsent == 0) {
                    self.errors.remove(&document);
                }
                if let Some(document) = self.documents.get_mut(&document) {
                    document.has_new_acks = true;
                    self.storage.acks_due.get_or_insert(host.now + ACKS_MS);
                }
            }
            Notice::UploadAbandoned(name) => {
                host.abandoned(&self.core, &name);
                self.storage.acks_due.get_or_insert(host.now + ACKS_MS);
            }
            Notice::Synced { document, .. } => {
                let Some(Document { doc, ids, .. }) = self.documents.get_mut(&document) else {
                    return;
                };
                match ids.verify(Some(self.lease.replica), doc.version()) {
                    Some(Verdict::Confirmed) => self.announce(host, &document),
                    Some(Verdict::Retire(_)) => self.retire_lease(host),
                    None => {}
                }
            }
            Notice::Forked { document, .. } => {
                if let Some(Document { ids, .. }) = self.documents.get_mut(&document) {
                    ids.use_private(&|| host.rng.replica());
                    self.announce(host, &document);
                    self.retire_lease(host);
                }
            }
            Notice::Problem {
                document: Some(name),
                error,
                impact: Impact::Document,
                ..
            } => {
                // The core does not report a retry that gets the same error.
                let is_held = self.documents.get(&name).is_some_and(|it| it.is_held);
                let earlier = self.errors.get(&name).and_then(|(_, told)| *told);
                let told = if is_held { Some(error.code) } else { earlier };
                self.errors.insert(name, (error.code, told));
            }
            Notice::Problem { impact, .. } => self.socket.is_refused |= impact == Impact::Login,
            Notice::UploadFailed(name, error) | Notice::DownloadFailed(name, error) => {
                self.errors.insert(name, (error.code, Some(error.code)));
            }
            Notice::Event(driftwood_sync::Event::LateReferences { document, hashes }) => {
                host.queue_again(&document, &hashes);
            }
            Notice::RelayLostData => host.has_lost_data = true,
            Notice::AcksWithdrawn(name) => self.store_withdrawal(host, &name),
            Notice::Workspace => self.storage.wakes_workspace = true,
            _ => {}
        }
    }

    fn retire_lease(&mut self, host: &mut Host) {
        host.disk.pool.remove(&None);
        self.lease.is_for_session = true;
    }

    /// Returns the ID that the lease has in a copy with this salt.
    fn leased_id(&self, salt: u64) -> ReplicaId {
        salted(self.lease.replica, salt)
    }

    fn set_login(&mut self, host: &mut Host) {
        let login = host.login();
        if login.token != self.login.token {
            let token = Token(login.token.clone());
            self.login = login;
            self.core.handle(Input::Token { token });
            self.pump(host);
            self.core.retry_all();
        }
        self.core.renew_token_before(Some(self.login.expires));
        self.pump(host);
    }

    /// Returns the documents with unsent changes of the current user, in the database or in memory.
    fn outbox(&self, host: &Host) -> Vec<(DocumentName, Destination)> {
        let copies = host.disk.copies.iter();
        let own = copies.filter(|((owner, _), _)| *owner == self.login.user);
        let stored = own.filter_map(|((_, name), copy)| Some((name.clone(), copy.outbox.clone()?)));
        let retained = self.retained.iter();
        let all = stored.chain(retained.map(|it| (it.name.clone(), it.destination.clone())));
        let connection = self.destination();
        all.filter(|(_, entry)| entry.is_for(&connection)).collect()
    }

    fn outbox_entries(&self, host: &Host) -> Vec<OutboxEntry> {
        let connection = self.destination();
        let entry = |(document, entry): (_, Destination)| OutboxEntry {
            document,
            has_other_grants: entry.has_other_grants(&connection),
        };
        self.outbox(host).into_iter().map(entry).collect()
    }

    /// Completes a transaction with the queued writes.
    fn commit(&mut self, host: &mut Host) {
        let Some(flushed) = host.disk.commit(host.now) else {
            let delay = self.storage.retry.map_or(0, |(delay, _)| delay * 2);
            let delay = delay.clamp(STORE_RETRY_MIN_MS, STORE_RETRY_MAX_MS);
            self.storage.retry = Some((delay, host.now + delay));
            if self.socket.link.is_some() {
                self.retire_lease(host);
            }
            return self.pump(host);
        };
        if self.storage.retry.take().is_some() {
            self.core.storage_recovered();
        }
        self.storage.wakes_workspace = true;
        for ((owner, name), version) in flushed {
            if owner == self.login.user {
                self.flushed(host, &name, &version);
            }
        }
    }

    /// Completes the running transaction, and then the reads that waited for it.
    fn complete_storage(&mut self, host: &mut Host) {
        let (reads_outbox, loads) = (
            take(&mut self.storage.reads_outbox),
            take(&mut self.storage.loads),
        );
        let comparison = self.storage.comparison.take();
        if !self.is_failing() {
            self.commit(host);
        }
        if let Some(read) = comparison {
            self.complete_comparison_read(host, read);
        }
        if reads_outbox {
            self.core.outbox_read(self.outbox_entries(host));
            self.pump(host);
        }
        for (user, name) in loads {
            if self.documents.contains_key(&name) {
                // The app has opened the document meanwhile.
            } else if user == self.login.user {
                self.load(host, &name, false);
            } else {
                self.core.fail(&name);
            }
            self.core.release(&name);
            self.pump(host);
        }
        self.update_workspace(host);
    }

    /// Does the work of `wasm/ts/workspace`.
    fn update_workspace(&mut self, host: &mut Host) {
        let written = take(&mut self.storage.written);
        self.storage.wakes_workspace = false;
        let Some(prefix) = self.workspace else {
            return;
        };
        let (user, is_writable) = (self.login.user, host.disk.fault(host.now).is_none());
        while let Some(fetched) = self.core.take_fetched(prefix) {
            let (name, can_store) = (&fetched.name, is_writable && !self.is_failing());
            if can_store {
                let mut acks = Acks::default();
                acks.add(Level::Relay, &fetched.version);
                for delta in &fetched.deltas {
                    let write = Write::Delta(delta.clone(), fetched.version.clone());
                    host.disk.put(user, name, write);
                }
                host.disk.put(user, name, Write::Acks(acks));
                host.disk.put(user, name, Write::Salt(host.rng.next()));
                self.commit(host);
                self.core.set_stored(name, &fetched.version);
            }
            self.core.fetch_done(name, can_store);
            self.pump(host);
        }
        for name in written {
            self.core.set_stored(&name, &host.disk.version(user, &name));
        }
        self.core.outbox_observed(self.outbox_entries(host));
        self.pump(host);
        if !self.core.take_workspace_changes(prefix).is_empty() && is_writable {
            let entries = self.core.node().workspace_entries(prefix).cloned();
            host.disk.listings.insert(user, entries.collect());
        }
    }

    /// Starts a task, or starts it again because its document was closed.
    fn attempt(&mut self, host: &mut Host, name: &DocumentName, action: Action, content: Content) {
        let has_opened = !self.documents.contains_key(name);
        if has_opened {
            self.load(host, name, false);
        }
        let version = self.documents[name].doc.version();
        let task = Task {
            action,
            content,
            deletion: Some(Deletion::new(name.clone(), action, version)),
            has_opened,
        };
        self.tasks.insert(name.clone(), task);
    }

    /// Advances the first task that need not wait. Returns whether there was one.
    fn continue_tasks(&mut self, host: &mut Host) -> bool {
        let may_connect = self.may_reach_relay();
        let can_continue = |(name, task): &(&DocumentName, &Task)| match &task.deletion {
            _ if !self.documents.contains_key(*name) => true,
            Some(deletion) => self.core.readiness(deletion, may_connect) != Readiness::Waiting,
            None => self.is_stored(name) || self.is_failing(),
        };
        let Some(name) = self.tasks.iter().find(can_continue).map(|it| it.0.clone()) else {
            return false;
        };
        let mut task = self.tasks.remove(&name).expect("it was just found");
        match task.deletion.take() {
            Some(_) if !self.documents.contains_key(&name) => {
                self.attempt(host, &name, task.action, task.content);
            }
            Some(deletion)
                if self.core.readiness(&deletion, may_connect) == Readiness::Ready
                    && !self.core.is_read_only(host.notebook().prefix, &name) =>
            {
                let may_count = self.core.node().may_count_deletions();
                self.apply_edit(
                    host,
                    &name,
                    Edit::Mark(task.action, task.content, may_count),
                );
                self.tasks.insert(name, task);
            }
            unapplied => {
                if unapplied.is_none() && task.content == Content::Discarded {
                    host.discarded.push(name.clone());
                }
                if task.has_opened && self.documents.get(&name).is_some_and(|it| !it.is_held) {
                    self.detach(host, &name);
                }
                self.storage.written.insert(name.clone());
                self.core.release(&name);
                self.pump(host);
            }
        }
        true
    }
}

impl Shell for Browser {
    fn core(&self) -> &Core {
        &self.core
    }

    fn input(&mut self, host: &mut Host, input: Input) {
        self.core.handle(input);
        self.run(host);
    }

    fn renew_token(&mut self, host: &mut Host) {
        self.renews_token = true;
        self.run(host);
    }

    fn dialled(&mut self, host: &mut Host, link: Option<LinkId>) {
        self.socket.link = link;
        self.socket.is_first_attempt &= link.is_some();
        let kind = LinkKind::Up;
        self.input(
            host,
            link.map_or(Input::Tick, |link| Input::Connected { link, kind }),
        );
    }

    fn disconnected(&mut self, host: &mut Host, link: LinkId) {
        (self.socket.link, self.socket.is_first_attempt) = (None, false);
        self.input(host, Input::Disconnected { link });
    }

    fn can_transfer(&self) -> bool {
        self.may_reach_relay()
    }

    fn next_timer(&self) -> Option<u64> {
        let storage = &self.storage;
        let closings = self.documents.values().filter_map(Document::close_deadline);
        let all = [
            storage.due,
            storage.acks_due,
            storage.retry.map(|(_, at)| at),
        ];
        all.into_iter().flatten().chain(closings).min()
    }

    fn run_timers(&mut self, host: &mut Host) {
        if fires(&mut self.storage.acks_due, host.now) {
            for document in self.documents.values_mut() {
                document.store_acks(host, &self.core);
            }
        }
        if self.storage.retry.is_some_and(|(_, at)| at <= host.now) {
            self.commit(host);
        }
        if fires(&mut self.storage.due, host.now) {
            self.complete_storage(host);
        }
        self.run(host);
    }

    fn switch_user(&mut self, host: &mut Host) -> bool {
        if !self.is_failing() {
            self.commit(host);
        }
        for name in self.documents.keys().cloned().collect::<Vec<_>>() {
            let owner = self.documents[&name].owner.name();
            if Handover::of(Some(owner), Some(host.user.name())) != Handover::Keep {
                self.detach(host, &name);
            }
        }
        for name in take(&mut self.tasks).keys() {
            self.core.release(name);
        }
        if let Some(prefix) = self.workspace.take() {
            self.core.close_workspace(prefix);
        }
        self.storage.written.clear();
        self.storage.comparison = None;
        self.core.reset_comparison();
        self.errors.clear();
        self.socket.is_first_attempt = true;
        self.set_login(host);
        self.start_app(host);
        true
    }

    fn open(&mut self, host: &mut Host, name: &DocumentName) {
        if self.document(name).is_none() {
            self.load(host, name, true);
            self.run(host);
        }
    }

    fn close(&mut self, host: &mut Host, name: &DocumentName) {
        if self.document(name).is_some() {
            self.begin_closing(host, name);
            self.run(host);
        }
    }

    fn show_replica(&mut self, host: &mut Host, name: &DocumentName) -> Option<ReplicaId> {
        self.document(name)?;
        let Document { doc, ids, .. } = self.documents.get_mut(name)?;
        if ids.pin(Some(self.lease.replica), doc.version(), &|| {
            host.rng.replica()
        }) {
            self.announce(host, name);
        }
        self.document(name).map(Doc::replica)
    }

    fn request_ack(&mut self, host: &mut Host, name: &DocumentName) {
        self.core.request_ack(name);
        self.run(host);
    }

    fn edit(&mut self, host: &mut Host, name: &DocumentName, edit: Edit) {
        if self.document(name).is_some() {
            self.apply_edit(host, name, edit);
            self.run(host);
        }
    }

    fn act(&mut self, host: &mut Host, name: &DocumentName, action: Action, content: Content) {
        if !self.tasks.contains_key(name) {
            self.core.acquire(name, Goal::Upload);
            self.attempt(host, name, action, content);
            self.run(host);
        }
    }

    fn document(&self, name: &DocumentName) -> Option<&Doc> {
        let document = self.documents.get(name)?;
        (document.is_held && document.closing.is_none()).then_some(&document.doc)
    }

    fn journal(&self, name: &DocumentName) -> Option<&Journal> {
        self.documents.get(name)?.journal.as_ref()
    }

    fn saved(&self, _: &Host, name: &DocumentName, level: Level) -> VersionVector {
        let progress = self.document(name).and(self.core.progress(name));
        progress
            .map(|it| it.saved(level).clone())
            .unwrap_or_default()
    }

    fn unsent(&self, host: &Host) -> Vec<DocumentName> {
        let outbox = self.outbox(host).into_iter().map(|(name, _)| name);
        outbox.chain(self.unconfirmed(host)).collect()
    }

    fn is_synced(&self, host: &Host) -> Option<bool> {
        let is_idle = host.disk.is_idle() && !self.storage.is_busy();
        let outcome = self.core.outcome(self.workspace?);
        Some(is_idle && self.socket.reported == State::Online && outcome == Outcome::Synced)
    }

    fn is_login_refused(&self) -> bool {
        self.socket.reported == State::Refused
    }

    fn refusal(&self, host: &Host, name: &DocumentName) -> Option<ErrorCode> {
        if self.document(name).is_some() {
            let Fault::Protocol(error) = self.core.progress(name)?.fault? else {
                return None;
            };
            return self.core.node().is_refused(name).then_some(error.code);
        }
        let &(code, told) = self.errors.get(name)?;
        // The core does not report a refusal of changes that were made under other grants, because it is expected.
        let is_expected = |entry: &OutboxEntry| entry.document == *name && entry.has_other_grants;
        (told == Some(code) || self.outbox_entries(host).iter().any(is_expected)).then_some(code)
    }
}
