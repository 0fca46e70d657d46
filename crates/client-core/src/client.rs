//! [`Core`]: the state machine of a client, which connects the policies.

pub(crate) mod answers;
mod burst;
pub(crate) mod calls;
pub(crate) mod connection;
pub(crate) mod lifetime;
mod probes;
pub(crate) mod provenance;
mod refused;
mod storage;
#[cfg(test)]
mod tests;
mod timers;

use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::encryption::Cipher;
use driftwood_sync::{
    ChangeKind, Config, DocumentName, DocumentUpdate, DocumentUpload, ErrorCode, Event,
    FetchedDocument, Input, Interest, KeyUse, Level, LinkId, Listing, Liveness, Node,
    ProtocolError, Right, Scope, Time, WorkspaceChange, WorkspaceEntry,
};

use self::answers::Answers;
use self::burst::Burst;
use self::calls::Calls;
use self::connection::Connection;
use self::lifetime::Lifetime;
use self::probes::Probes;
use self::provenance::Provenance;
use self::refused::{Refused, Revocations};
use self::storage::StorageState;
pub use self::timers::Timer;
use self::timers::Timers;
use crate::clock::ClockCheck;
use crate::command::{Command, Notice};
use crate::comparison::{Comparison, Epoch};
use crate::comparison_state::ComparisonState;
use crate::options::Options;
use crate::outbox::OutboxEntry;
use crate::problem::{Impact, MergeRefusal, is_over_capacity, leaves_document};
use crate::progress::{Access, Acks, Fault, LocalCopy, Progress};
use crate::scheduler::Scheduler;
use crate::session::{Call, Session, earliest};
use crate::settings::Settings;
use crate::setup::Setup;
use crate::status::{Goal, Status};
use crate::token::Renewal;
use crate::workspace::{Deletion, Knowledge, Outcome, Purpose, Readiness, Workspaces};

/// All state of a client, apart from its open documents and workspaces. The [crate documentation](crate) shows how a shell drives it.
///
/// `E` is the error that the shell shows its app. The core only keeps such errors.
pub struct Core<E = ProtocolError> {
    /// It is shared, so that a caller can read it without borrowing the core.
    pub(crate) setup: Arc<Setup>,
    options: Options,
    session: Session,
    scheduler: Scheduler,
    workspaces: Workspaces,
    comparison: Comparison,
    renewal: Renewal,
    clock: ClockCheck,
    pub(crate) connection: Connection<E>,
    pub(crate) answers: Answers,
    pub(crate) probes: Probes,
    pub(crate) provenance: Provenance,
    pub(crate) burst: Burst,
    pub(crate) calls: Calls,
    pub(crate) refused: Refused<E>,
    pub(crate) revocations: Revocations,
    pub(crate) storage: StorageState<E>,
    pub(crate) lifetime: Lifetime,
    pub(crate) timers: Timers,
}

impl Core {
    /// Creates a client without documents or links.
    pub fn new(config: Config, settings: Settings) -> Self {
        let options = Options {
            settings,
            ..Options::NATIVE
        };
        Self::build(config, Setup::default(), options)
    }
}

/// Running the core.
impl<E> Core<E> {
    /// Creates a client whose shell sets refused commits aside.
    pub(crate) fn with_setup(mut config: Config, setup: Setup, mut options: Options) -> Self {
        config.token = setup.login.as_ref().map(|it| it.token.clone().into_bytes());
        options.settings.has_relay = !setup.relays.is_empty();
        let mut core = Self::build(config, setup, options);
        core.session.has_root_queries = !options.has_outbox();
        core.session.sets_aside = true;
        core
    }

    fn build(config: Config, setup: Setup, options: Options) -> Self {
        Self {
            connection: Connection::new(setup.relays.len()),
            setup: Arc::new(setup),
            options,
            session: Session::new(config, options.settings),
            scheduler: Scheduler::default(),
            workspaces: Workspaces::default(),
            comparison: Comparison::default(),
            renewal: Renewal::default(),
            clock: ClockCheck::default(),
            answers: Answers::default(),
            probes: Probes::default(),
            provenance: Provenance::default(),
            burst: Burst::default(),
            calls: Calls::default(),
            refused: Refused::new(),
            revocations: Revocations::default(),
            storage: StorageState::new(),
            lifetime: Lifetime::default(),
            timers: Timers::default(),
        }
    }

    pub(crate) fn options(&self) -> Options {
        self.options
    }

    pub(crate) fn setup_mut(&mut self) -> &mut Setup {
        Arc::make_mut(&mut self.setup)
    }

    /// Queues an input for the protocol node.
    pub fn handle(&mut self, input: Input) {
        match input {
            Input::Open {
                document,
                version,
                own,
            } => {
                let copy = LocalCopy {
                    version,
                    ..LocalCopy::default()
                };
                self.open(&document, &copy, own);
            }
            Input::Shut { document } => drop(self.close(&document)),
            Input::Flushed { document, version } => self.stored(&document, &version),
            input => self.session.input(input),
        }
    }

    /// Returns the next command. The shell must complete or start it before it polls again.
    pub fn poll(&mut self, now: Time) -> Option<Command> {
        loop {
            let Some(mut command) = self.session.poll(now) else {
                return self.clock.start_read(now).then_some(Command::ReadClock);
            };
            match command {
                Command::Notify(Notice::Event(Event::Refresh { document })) => {
                    self.workspaces.to_refresh.push(document);
                }
                Command::Notify(Notice::Event(Event::RelayEpoch {
                    link,
                    epoch,
                    earlier,
                })) => {
                    let epoch = Epoch {
                        current: epoch,
                        earlier,
                    };
                    if self.comparison.replaces_epoch(&self.session, &epoch) {
                        // These downloads would be stored as acknowledged, and too late for the comparison.
                        self.workspaces.refresh_fetched();
                        self.comparison.on_epoch_replaced(&mut self.session);
                    }
                    self.comparison.on_epoch(link, epoch);
                }
                Command::Notify(Notice::Event(Event::RelayVersion {
                    ref document,
                    ref version,
                })) => {
                    self.comparison
                        .on_relay_version(&mut self.session, document, version);
                    if self.session.must_repeat_report(document, version) {
                        return Some(command);
                    }
                }
                Command::Notify(
                    Notice::Saved { ref document, .. } | Notice::UploadAbandoned(ref document),
                ) => {
                    self.comparison.on_saved(&self.session, document);
                    return Some(command);
                }
                Command::Notify(Notice::Event(Event::Fetched { documents })) => {
                    self.workspaces.on_fetched(&self.session, documents);
                    return Some(Command::Notify(Notice::Workspace));
                }
                Command::Notify(Notice::Event(Event::Pushed { documents })) => {
                    self.workspaces.on_pushed(&self.session, documents);
                    return Some(Command::Notify(Notice::Workspace));
                }
                Command::Notify(Notice::Event(Event::Workspace { .. })) => {
                    self.workspaces.has_changed = true;
                    return Some(Command::Notify(Notice::Workspace));
                }
                // The workspace reports a loss of access by removing the name.
                Command::Notify(Notice::DownloadFailed(ref name, _))
                    if self.workspaces.is_forbidden(&self.session, name) => {}
                Command::Notify(Notice::Problem {
                    document: Some(ref name),
                    error,
                    link,
                    ref mut impact,
                }) if *impact == Impact::Document => {
                    *impact = match link.filter(|_| error.code == ErrorCode::ClockAhead) {
                        Some(link) => {
                            self.clock
                                .on_refusal(&self.session, now, (link, name), error);
                            Impact::None
                        }
                        None if self.session.sets_aside
                            && leaves_document(error, link.is_some()) =>
                        {
                            Impact::None
                        }
                        None => self.on_fault(name, error),
                    };
                    return Some(command);
                }
                command => return Some(command),
            }
        }
    }

    pub(crate) fn on_fault(&mut self, name: &DocumentName, error: ProtocolError) -> Impact {
        let is_limit = error.code == ErrorCode::LimitDocuments;
        if is_limit
            && self
                .scheduler
                .on_document_limit(&mut self.session, name, error.value as usize)
        {
            return Impact::None;
        }
        if error.code == ErrorCode::Purged {
            self.comparison.on_purged(&mut self.session, name);
        }
        if self.session.excuses_refusal(name, error) {
            return Impact::None;
        }
        // A relay reports its full disk to every subscriber. One that has nothing to upload would never get the
        // acknowledgement that ends the fault.
        if error.code == ErrorCode::StorageFull && self.session.is_in_sync(name) {
            return Impact::Warning;
        }
        if let Some(progress) = self.session.update(name) {
            progress.fault = Some(Fault::Protocol(error));
        }
        if self.session.node.is_refused(name) {
            self.session.refused.insert(name.clone());
        }
        Impact::Document
    }

    /// Makes the decisions that are cheaper for many events at once. Call it when [`Self::poll`] has returned `None`.
    /// Returns whether to poll and advance again.
    pub fn advance(&mut self, now: Time) -> bool {
        let session = &mut self.session;
        session.advance(now);
        self.workspaces.advance(session, &mut self.scheduler);
        self.comparison
            .advance(session, &mut self.scheduler, &self.workspaces, now);
        self.scheduler.advance(session, now);
        if self.renewal.advance(now, &session.settings) {
            session.commands.push_back(Command::RenewToken);
        }
        session.has_work()
    }

    /// Returns when the shell must next look for [due timers](Self::take_due), pass [`Input::Tick`], poll and advance.
    pub fn next_deadline(&self) -> Option<Time> {
        // A client that has shut down still writes what it has queued.
        if self.lifetime.has_ended {
            return self.timers.get(Timer::WriteRetry);
        }
        let deadlines = [
            self.scheduler.next_deadline(),
            self.renewal.due,
            self.comparison.retry_at,
            self.clock.due,
            self.timers.next(),
        ];
        (deadlines.into_iter()).fold(self.session.next_deadline(), earliest)
    }

    /// Returns whether a timer's work is due, and then clears the timer.
    pub fn take_due(&mut self, timer: Timer, now: Time) -> bool {
        self.timers.take_due(timer, now)
    }

    /// Answers [`Command::ReadClock`].
    pub fn clock_read(&mut self, now: Time, system_time: Time) {
        if self.clock.on_read(&mut self.session, now, system_time) {
            self.scheduler
                .retry_refused(&mut self.session, &|code| code == ErrorCode::ClockAhead);
        }
    }

    /// Checks the connections, because the host has signalled that the client may have slept; see [`Node::check_links`].
    pub fn check_links(&mut self) {
        self.session.call(Call::CheckLinks);
    }

    /// Starts a [probe](Node::probe), and returns its number.
    pub(crate) fn probe(&mut self) -> u64 {
        self.session.probes += 1;
        self.session.call(Call::Probe(self.session.probes));
        self.session.probes
    }

    /// Follows [`Input::Token`], which makes the relays decide the rights again. With `has_new_grants`, the listings of all workspaces are
    /// outdated too.
    pub(crate) fn await_rights(&mut self, has_new_grants: bool) {
        let session = &mut self.session;
        for name in session.names() {
            // A relay repeats its refusal to open a document, but not its refusal of a reader's changes.
            if let Some(progress) = session.update(&name).filter(|it| it.access == Access::None) {
                progress.fault.take_if(|it| it.is_forbidden());
            }
        }
        session.awaits_rights = true;
        session.call(Call::Relist(has_new_grants));
        session.call(Call::CheckLinks);
    }

    /// Forgets the access to the open documents, because no relay has stated it for the current grants.
    pub(crate) fn forget_access(&mut self) {
        for name in self.session.names() {
            if let Some(progress) = self.session.update(&name) {
                progress.access = Access::Unknown;
                progress.fault.take_if(|it| it.is_forbidden());
            }
        }
    }

    /// Returns whether a relay's answer to a new token is still on its way, so that the known rights may be outdated.
    pub(crate) fn awaits_rights(&self) -> bool {
        self.session.awaits_rights && self.liveness() != Liveness::Confirmed
    }

    /// Returns how far the connections could be relied on at the last [`Self::advance`]. The app's wait for "synced" must
    /// not end unless they are confirmed. A shell that answers the app without advancing first asks [`Node::liveness`].
    pub fn liveness(&self) -> Liveness {
        self.session.liveness()
    }

    /// Returns the protocol state. It does not reflect the inputs that are still queued.
    pub fn node(&self) -> &Node {
        &self.session.node
    }

    /// See [`Node::set_cipher`]. The closed documents that were refused for their keys get another turn too.
    pub(crate) fn set_cipher(&mut self, scope: &str, cipher: Arc<dyn Cipher>) {
        let session = &mut self.session;
        session.call(Call::SetCipher(scope.into(), cipher));
        self.scheduler
            .retry_refused(session, &ErrorCode::depends_on_keys);
        for name in self.session.names() {
            self.lift_key_fault(&name);
        }
    }

    /// See [`Node::expect_workspaces`].
    pub(crate) fn expect_workspaces(&mut self, prefixes: Vec<Arc<str>>) {
        self.session.call(Call::ExpectWorkspaces(prefixes));
    }

    /// See [`Node::set_overwrites`]. `version` is that of the copy.
    pub(crate) fn set_overwrites(
        &mut self,
        name: &DocumentName,
        version: &VersionVector,
        is_set: bool,
    ) {
        let is_covered =
            (self.node().unreadable_version(name)).is_some_and(|it| version.includes(it));
        if is_covered || is_set && self.node().holds_reseal(name) {
            self.lift_key_fault(name);
        }
        self.session.call(Call::SetOverwrites(name.clone(), is_set));
    }

    fn lift_key_fault(&mut self, name: &DocumentName) {
        if let Some(progress) = self.session.update(name) {
            let is_lifted =
                |it: &mut _| matches!(it, Fault::Protocol(it) if it.code.depends_on_keys());
            progress.fault.take_if(is_lifted);
        }
    }

    pub(crate) fn merge_key_history(&mut self, entries: &[KeyUse], is_stored: bool) {
        self.session.node.merge_key_history(entries, is_stored);
    }

    #[doc(hidden)]
    pub fn allow_plain(&mut self, scope: Scope) {
        self.session.node.allow_plain(scope);
        self.scheduler
            .retry_refused(&mut self.session, &ErrorCode::depends_on_keys);
    }

    /// Makes the queries about the empty prefix include the encrypted documents.
    #[doc(hidden)]
    pub fn set_root_queries(&mut self, has_them: bool) {
        self.session.has_root_queries = has_them;
    }

    pub(crate) fn covers(&self, prefix: &str, name: &DocumentName) -> bool {
        self.session.covers(prefix, name)
    }

    /// Asks for [`Command::RenewToken`] in time before a token expires. `None` cancels the renewal.
    pub fn renew_token_before(&mut self, expires: Option<Time>) {
        self.renewal.schedule(expires);
    }
}

/// Open documents.
impl<E> Core<E> {
    /// Starts syncing a document. If it is open already, this adds a copy whose content the shell has merged into it.
    pub fn open(&mut self, name: &DocumentName, copy: &LocalCopy, own: Option<ReplicaId>) {
        self.open_with(name, (copy, false), own);
    }

    /// As [`Self::open`]. The flag is whether the copy's unacknowledged changes have all come from a relay, and so are not unsent.
    pub(crate) fn open_with(
        &mut self,
        name: &DocumentName,
        copy: (&LocalCopy, bool),
        own: Option<ReplicaId>,
    ) {
        let has_false_acks = self.session.contradicts_late_copy(name, copy.0);
        self.session.open(name, copy, own);
        self.scheduler.opened(name);
        if has_false_acks {
            return self.comparison.withdraw(&mut self.session, name);
        }
        self.comparison.on_opened(&mut self.session, name);
    }

    /// Stops syncing a document, and returns its last progress.
    pub fn close(&mut self, name: &DocumentName) -> Option<Progress> {
        let status = self.session.status(name);
        self.comparison.on_closing(&self.session, name);
        let progress = self.session.close(name);
        self.scheduler.closed(&mut self.session, name, status?);
        progress
    }

    /// Declares the replica ID under which an open document is written from now on.
    pub fn set_replica(&mut self, name: &DocumentName, own: ReplicaId) {
        self.session.announce(name, Some(own));
    }

    /// Asks relays for the replica IDs that other processes have returned. Call it if the client has no storage.
    pub fn borrow_replica_ids(&mut self) {
        self.session.call(Call::BorrowIds);
    }

    /// Lets a relay lend an ID that this process has given up; see [`Node::return_replica_id`].
    pub fn return_replica_id(&mut self, name: &DocumentName, last: Dot) {
        self.session.call(Call::ReturnId(name.clone(), last));
    }

    /// Answers [`Command::Merge`] with a failure. `version` is the document's, if the shell tracks it itself.
    pub fn refuse(&mut self, refusal: MergeRefusal, version: Option<VersionVector>) {
        self.session.refuse(refusal, version);
    }

    /// Reports that the changes up to `version` are durable on this device, and that the document contains them.
    pub fn stored(&mut self, name: &DocumentName, version: &VersionVector) {
        self.session.stored(name, version);
    }

    /// Reports the new version of a document that exists only in memory, in place of [`Input::Local`]. This saves encoding
    /// deltas while there is no link. Peers that connect later request the changes.
    pub fn applied(&mut self, name: &DocumentName, version: &VersionVector) {
        self.session.applied(name, version);
    }

    /// Returns whether more waits for [`Self::poll`] than a few reports of [`Self::applied`].
    pub(crate) fn has_backlog(&self) -> bool {
        self.session.has_backlog()
    }

    /// Answers [`Command::Export`]. The deltas are sent once `version` is durable.
    pub fn exported(
        &mut self,
        name: &DocumentName,
        link: LinkId,
        version: VersionVector,
        deltas: Vec<Arc<[u8]>>,
    ) {
        self.session.exported(name, link, version, deltas);
    }

    /// Answers [`Event::RelayVersion`], which the core passes on only if it needs a document's changes since the returned version.
    pub(crate) fn take_unreported(&mut self, name: &DocumentName) -> Option<VersionVector> {
        self.session.take_unreported(name)
    }

    /// Reports the attachment references in the changes since [`Self::take_unreported`].
    pub(crate) fn report_references(&mut self, name: &DocumentName, deltas: &[Arc<[u8]>]) {
        self.session.report_references(name, deltas);
    }

    /// Reports that the app waits until a relay has saved the whole document; see [`Node::request_ack`].
    pub fn request_ack(&mut self, name: &DocumentName) {
        self.session.call(Call::RequestAck(name.clone()));
    }

    /// Forwards the changes of sibling tabs at once, instead of waiting for those tabs to upload them.
    pub fn release_deferred(&mut self, name: &DocumentName) {
        self.session.release_deferred(name);
    }

    /// Sets whether changes are sent without being stored. That is safe only while no later session can use a replica ID
    /// under which this client holds unstored changes.
    pub fn set_bypasses_storage(&mut self, bypasses: bool) {
        self.session.set_bypasses_storage(bypasses);
    }

    /// Returns whether a document's changes are sent without being stored.
    pub fn sends_unstored(&self, name: &DocumentName) -> bool {
        self.session.sends_unstored(name)
    }

    /// Records that the changes up to `version` need uploading. Returns `false` if a relay has them, or there is no relay.
    pub fn mark_unsent(&mut self, name: &DocumentName, version: &VersionVector) -> bool {
        self.session.mark_unsent(name, version)
    }

    /// See [`Node::note_relayed`].
    pub(crate) fn note_relayed(&mut self, name: &DocumentName, version: &VersionVector) {
        (self.session).call(Call::NoteRelayed(name.clone(), version.clone()));
    }

    /// Records that an open document has a relay's content, which may be none.
    pub(crate) fn mark_loaded(&mut self, name: &DocumentName) {
        if let Some(progress) = self.session.update(name) {
            progress.is_loaded = true;
        }
    }

    /// Retries an open document's refused upload at this time.
    pub(crate) fn retry_upload(&mut self, name: &DocumentName, at: Time) {
        self.session.node.retry_upload_at(name, at);
    }

    /// Queues a step of a [withdrawal](Node::withdraw).
    pub(crate) fn call(&mut self, call: Call) {
        self.session.call(call);
    }

    /// See [`Session::was_acknowledged`].
    pub(crate) fn was_acknowledged(&self, name: &DocumentName, dot: Dot) -> bool {
        self.session.was_acknowledged(name, dot)
    }

    /// Makes all changes of an open document count as unsent again.
    pub fn forget_acks(&mut self, name: &DocumentName) {
        if let Some(progress) = self.session.update(name) {
            progress.acks = Acks::default();
            progress.to_upload.clone_from(&progress.queued);
        }
    }

    /// See [`Session::adopt_acks_if_purged`].
    pub(crate) fn adopt_acks_if_purged(&mut self, name: &DocumentName, stored: &Acks) {
        self.session.adopt_acks_if_purged(name, &stored.relay);
    }

    /// Reports that the shell cannot read or write its copy of a document, which may be open or closed.
    pub fn fail(&mut self, name: &DocumentName) {
        match self.session.update(name) {
            Some(progress) => progress.fault = Some(Fault::Storage),
            None => self.scheduler.load_failed(&mut self.session, name),
        }
    }

    /// Returns the progress of an open document.
    pub fn progress(&self, name: &DocumentName) -> Option<&Progress> {
        self.session.progress(name)
    }

    /// Returns the status of a document that is open or syncs in the background.
    pub fn status(&self, name: &DocumentName) -> Option<Status> {
        let status = self.session.status(name);
        let mut status = status.or_else(|| self.scheduler.status(name))?;
        status.synced &= self.liveness() != Liveness::Stale;
        (status.fault).take_if(|it| it.is_forbidden() && self.awaits_rights());
        Some(status)
    }

    /// Records that a document's copy was removed, because the user may no longer read it.
    pub(crate) fn mark_revoked(&mut self, name: &DocumentName) {
        self.session.revoked.insert(name.clone());
    }

    /// Undoes all calls of [`Self::mark_revoked`], because another user has signed in.
    pub(crate) fn forget_revoked(&mut self) {
        self.session.revoked = driftwood_crdt::ordered::BTreeSet::new();
    }

    /// See [`OutboxEntry::has_other_grants`].
    pub(crate) fn has_other_grants(&self, name: &DocumentName) -> bool {
        self.scheduler.has_other_grants(name)
    }

    /// Returns whether the relay's listing of an open workspace has a document.
    pub(crate) fn is_listed(&self, name: &DocumentName) -> bool {
        let found = self.workspaces.find(&self.session, name);
        found.is_some_and(|(entry, _)| entry.is_listed())
    }

    /// Returns whether the listing of an open workspace shows a document as purged. Its files must then not refill a relay.
    pub fn is_listed_as_purged(&self, name: &DocumentName) -> bool {
        let found = self.workspaces.find(&self.session, name);
        found.is_some_and(|(entry, _)| entry.state() == driftwood_sync::DocumentState::Purged)
    }
}

/// Background sync.
impl<E> Core<E> {
    /// Keeps a document open until [`Self::release`], and after that until it has reached `goal`. The shell opens it.
    pub fn acquire(&mut self, name: &DocumentName, goal: Goal) {
        self.scheduler.acquire(&mut self.session, name, goal);
    }

    /// Undoes one [`Self::acquire`].
    pub fn release(&mut self, name: &DocumentName) {
        self.scheduler.release(&mut self.session, name);
    }

    /// Asks whether a document that the app is closing should stay open until its upload ends, which saves loading it again. If
    /// so, the shell calls only [`Self::release`] and waits for [`Command::Unload`]. Otherwise it closes the document first.
    pub fn continue_upload(&mut self, name: &DocumentName) -> bool {
        self.scheduler.continue_upload(&self.session, name)
    }

    /// Keeps a document in sync from now on, with all changes confirmed at `level`.
    pub fn follow(&mut self, name: &DocumentName, level: Level, copy: &LocalCopy) {
        self.scheduler.follow(&mut self.session, name, level, copy);
        self.keep_doubt(name);
    }

    /// Reports that another process has changed or removed the copy of a closed document.
    pub fn copy_changed(&mut self, name: &DocumentName, copy: &LocalCopy) {
        self.scheduler.copy_changed(&mut self.session, name, copy);
        self.keep_doubt(name);
    }

    /// Sets whether a relay is connected. Closed documents are opened only while one is.
    pub fn set_reachable(&mut self, is_reachable: bool) {
        self.scheduler
            .set_reachable(&mut self.session, is_reachable);
    }

    /// Gives every closed document another turn, also those that a relay has refused. Call it for each new connection and token.
    pub fn retry_all(&mut self) {
        self.scheduler.retry_all(&mut self.session);
    }

    /// Reads the outbox soon, instead of at the next period.
    pub fn upload(&mut self) {
        self.scheduler.outbox.request_round();
    }

    /// Answers [`Command::ReadOutbox`].
    pub fn outbox_read(&mut self, entries: Vec<OutboxEntry>) {
        let entries = self.comparison.add_to_outbox(&self.scheduler, entries);
        self.scheduler.outbox_read(&mut self.session, entries);
    }

    /// Updates the outbox for [`Self::outcome`] and [`Self::unsent`], without starting uploads. Another tab may be doing those.
    pub fn outbox_observed(&mut self, entries: Vec<OutboxEntry>) {
        let entries = self.comparison.add_to_outbox(&self.scheduler, entries);
        let is_open = |name: &DocumentName| self.session.progress(name).is_some();
        self.scheduler.outbox.replace(entries, &is_open);
    }

    /// Forgets the status of the closed documents that are neither held nor followed, and have settled.
    pub fn evict(&mut self) {
        self.scheduler.evict(&self.session);
    }

    /// Returns whether a document was closed at `version` because of its keys, with nothing unsent. The relay then never acknowledges
    /// the changes that it had just sent, so the copy alone would make them look like edits.
    pub(crate) fn has_closed_unreadable(
        &self,
        name: &DocumentName,
        version: &VersionVector,
    ) -> bool {
        self.scheduler.status(name).is_some_and(|it| {
            it.error().is_some_and(|it| it.code.depends_on_keys())
                && (it.unsent, it.changes) == (0, version.ahead_of(&VersionVector::new()))
        })
    }

    /// Returns whether a document is held or syncs in the background.
    pub fn is_tracked(&self, name: &DocumentName) -> bool {
        self.scheduler.status(name).is_some()
    }

    /// Returns whether a document has been acquired and not released.
    pub fn is_held(&self, name: &DocumentName) -> bool {
        self.scheduler.is_held(name)
    }

    /// Returns whether the last [`Command::Unload`] for a document still applies.
    pub fn is_unloading(&self, name: &DocumentName) -> bool {
        self.scheduler.is_unloading(name)
    }

    /// Returns whether uploads or downloads remain that will end by themselves.
    pub fn has_background_work(&self) -> bool {
        self.scheduler.has_background_work() || self.comparison.is_busy()
    }

    /// Returns the state of the documents under a prefix, and of the workspace with exactly this prefix. O(documents).
    pub fn outcome(&self, prefix: &str) -> Outcome {
        match Outcome::of_listing(&self.session, prefix) {
            listing @ (Outcome::Pending | Outcome::Refused(_)) => listing,
            _ if self.comparison.is_busy()
                || self.liveness() == Liveness::Stale
                || self.awaits_rights() =>
            {
                Outcome::Pending
            }
            listing => listing.and(Outcome::of_documents(
                &self.session,
                &self.scheduler,
                prefix,
            )),
        }
    }

    /// Returns whether the relay refuses a document's changes, or did so at their last upload.
    pub fn is_refused(&self, name: &DocumentName) -> bool {
        match self.scheduler.outbox.closed.get(name) {
            Some(unsent) => unsent.refusal.is_some(),
            None => self.status(name).is_some_and(|status| status.is_refused),
        }
    }

    /// Returns the documents under a prefix whose changes a relay refuses, or that the keys fail for, each with its error. O(documents).
    pub fn refusals(&self, prefix: &str) -> Vec<(DocumentName, ProtocolError)> {
        let mut all = self.scheduler.refusals(&self.session, prefix);
        let mut known = driftwood_crdt::ordered::BTreeSet::new();
        known.extend(all.iter().map(|it| it.0.clone()));
        for (name, error) in self.node().locked_documents() {
            if self.covers(prefix, name) && !known.contains(name) {
                all.push((name.clone(), error));
            }
        }
        all
    }

    pub(crate) fn is_in_outbox(&self, name: &DocumentName) -> bool {
        self.scheduler.outbox.closed.contains_key(name)
    }

    /// Returns whether the outbox lists a closed document under a prefix.
    pub(crate) fn has_closed_unsent(&self, prefix: &str) -> bool {
        (self.scheduler.outbox.closed.keys()).any(|name| self.covers(prefix, name))
    }

    /// Returns the documents under a prefix that have unsent changes. O(documents).
    pub fn unsent(&self, prefix: &str) -> Vec<DocumentName> {
        let mut names = self.scheduler.unsent(&self.session, prefix);
        let closed = self
            .scheduler
            .outbox
            .closed
            .keys()
            .filter(|name| self.covers(prefix, name));
        names.extend(closed.cloned());
        names
    }
}

/// Closed documents that are edited and uploaded without being opened.
impl<E> Core<E> {
    /// See [`Node::workspace_edited`].
    pub(crate) fn edited_closed(&mut self, name: &DocumentName, version: &VersionVector) {
        (self.session).call(Call::WorkspaceEdited(name.clone(), version.clone()));
    }

    /// Records that the stored outbox lists a closed document.
    pub(crate) fn mark_closed_unsent(&mut self, name: &DocumentName) {
        self.scheduler.mark_unsent(&mut self.session, name);
    }

    /// See [`Node::upload`].
    pub(crate) fn upload_closed(&mut self, ticket: u64, documents: Vec<DocumentUpload>) {
        self.session.call(Call::Upload(ticket, documents));
    }

    /// Reports that a relay has all changes of a closed document. That also answers its [`Command::Load`].
    pub(crate) fn uploaded_closed(&mut self, name: &DocumentName) {
        self.comparison.on_uploaded(name);
        self.scheduler.uploaded_closed(&mut self.session, name);
    }

    /// Returns whether a workspace waits for a document's download.
    pub(crate) fn is_refreshing(&self, name: &DocumentName) -> bool {
        self.scheduler.is_refreshing(name)
    }

    /// Returns whether a document's stored acknowledgements may be false.
    pub(crate) fn doubts(&self, name: &DocumentName) -> bool {
        self.comparison.doubts(name)
    }

    /// Returns whether it is still unknown which documents a relay may have lost.
    pub(crate) fn is_comparing(&self) -> bool {
        self.comparison.is_busy()
    }

    /// Returns a document's entry in a workspace whose listing is current.
    pub(crate) fn current_entry(&self, name: &DocumentName) -> Option<&WorkspaceEntry> {
        let (entry, is_current) = self.workspaces.find(&self.session, name)?;
        is_current.then_some(entry)
    }
}

/// Refilling a relay that has lost data.
impl<E> Core<E> {
    /// Answers [`Command::ReadComparison`]. `None` means that no state is stored.
    pub fn comparison_read(&mut self, state: Option<ComparisonState>) {
        self.comparison.on_read(&mut self.session, state);
        // A relay that has lost the purge record, or that denies access, does not report the purge again.
        for name in self.session.names() {
            if self.comparison.doubts(&name) && self.is_listed_as_purged(&name) {
                self.comparison.on_purged(&mut self.session, &name);
            }
        }
        // The outcome of each workspace was pending during the read.
        let notice = Command::Notify(Notice::Workspace);
        self.session.commands.push_back(notice);
    }

    /// Answers [`Command::ListCopies`]. `is_complete` is false if failing storage holds back changes to closed documents. The
    /// shell must then call [`Self::storage_recovered`] later.
    pub fn copies_listed(&mut self, names: Vec<DocumentName>, is_complete: bool) {
        self.comparison
            .on_listed(&mut self.session, names, is_complete);
    }

    /// Makes the comparison open each listed copy, even if a workspace shows that the relay has it. Call it before
    /// [`Self::copies_listed`] if copies count as unsent without an outbox entry, because only an acknowledgement ends that.
    pub fn open_all_copies(&mut self) {
        self.comparison.opens_all = true;
    }

    /// Reports that [`Command::ReadComparison`] or [`Command::ListCopies`] has failed. It is repeated later.
    pub fn comparison_failed(&mut self, now: Time) {
        self.comparison.on_failure(&mut self.session, now);
        // The outcome of each workspace was pending during the read.
        let notice = Command::Notify(Notice::Workspace);
        self.session.commands.push_back(notice);
    }

    /// Returns whether a failed read keeps the client from finding out what the relay has lost.
    pub(crate) fn has_comparison_failed(&self) -> bool {
        self.comparison.retry_at.is_some()
    }

    /// Reports that the storage can be read again.
    pub(crate) fn storage_readable(&mut self) {
        self.comparison.retry_now();
    }

    /// Reports that the writes which had failed are now durable.
    pub fn storage_recovered(&mut self) {
        self.comparison.on_storage_recovered();
        // One of the writes may delete content from a closed document that a quota has refused.
        self.scheduler
            .retry_refused(&mut self.session, &is_over_capacity);
    }

    /// Reports that changes of a closed document have become durable.
    pub(crate) fn stored_after_closing(&mut self, name: &DocumentName) {
        self.comparison
            .on_stored_late(&mut self.session, &mut self.scheduler, name);
    }

    /// Forgets the comparison, because another user has signed in. The shell drops the answers to earlier commands.
    pub fn reset_comparison(&mut self) {
        self.comparison = Comparison::default();
    }

    /// Withdraws the acknowledgements of an open document, except those from the current links.
    pub(crate) fn withdraw_acks(&mut self, name: &DocumentName) {
        self.comparison.withdraw(&mut self.session, name);
    }

    /// Makes a document unsent, whether it is open or only tracked, because the shell has dropped its stored acknowledgements.
    pub fn distrust_acks(&mut self, name: &DocumentName) {
        if self.session.progress(name).is_some() {
            self.withdraw_acks(name);
        } else if self.scheduler.is_followed(name) {
            self.scheduler.mark_unsent(&mut self.session, name);
        }
    }

    /// Returns the documents that a relay may have lost, and has not acknowledged again. They count as unsent.
    pub fn doubted(&self) -> impl Iterator<Item = &DocumentName> {
        self.comparison.doubted()
    }

    /// Keeps a closed document unsent after the shell has passed acknowledgements that may be false.
    fn keep_doubt(&mut self, name: &DocumentName) {
        if self.comparison.is_queued(name) && self.session.progress(name).is_none() {
            self.scheduler.mark_unsent(&mut self.session, name);
        }
    }
}

/// Workspaces.
impl<E> Core<E> {
    /// Subscribes to the documents under a prefix; see [`Node::open_workspace`]. A later call changes `interest` and `is_leading`.
    /// Of several tabs that share a database, only the leading one updates the local copies.
    pub fn open_workspace(
        &mut self,
        prefix: &str,
        interest: Interest,
        is_leading: bool,
        listing: Listing,
    ) {
        self.workspaces
            .open(&mut self.session, prefix, interest, is_leading, listing);
    }

    /// See [`Node::keep_workspace_documents`].
    pub(crate) fn keep_documents(&mut self, prefix: &str, choices: Vec<(DocumentName, bool)>) {
        (self.session).call(Call::KeepDocuments(prefix.into(), choices));
    }

    /// Ends a subscription and its downloads.
    pub fn close_workspace(&mut self, prefix: &str) {
        self.workspaces
            .close(&mut self.session, &mut self.scheduler, prefix);
    }

    /// Takes a downloaded document under a prefix that has no local copy. The shell stores it and calls [`Self::set_stored`]
    /// and [`Self::fetch_done`], or else calls [`Self::refresh`].
    pub fn take_fetched(&mut self, prefix: &str) -> Option<FetchedDocument> {
        self.workspaces.take_fetched(&self.session, prefix)
    }

    /// Returns whether downloaded documents wait for the shell.
    pub(crate) fn has_downloads(&self) -> bool {
        self.workspaces.has_downloads()
    }

    /// Reports whether a document from [`Self::take_fetched`] was stored. If not, it is downloaded again later.
    pub fn fetch_done(&mut self, name: &DocumentName, is_stored: bool) {
        self.session.call(Call::JobDone(name.clone(), is_stored));
    }

    /// Downloads a document from [`Self::take_fetched`] again, by opening it.
    pub fn refresh(&mut self, name: DocumentName) {
        self.workspaces.refresh(name);
    }

    /// Sets whether the shell merges fetched documents into closed copies. Call it after each [`Self::open_workspace`].
    pub(crate) fn set_takes_updates(&mut self, prefix: &str, takes: bool) {
        (self.workspaces).set_takes_updates(&mut self.session, prefix, takes);
    }

    /// Returns up to `max` fetched documents under a prefix whose copies the shell must read for [`Self::take_update`].
    pub(crate) fn start_updates(&mut self, prefix: &str, max: usize) -> Vec<DocumentName> {
        self.workspaces
            .updates
            .start(&self.session.node, prefix, max)
    }

    /// Takes such a document, unless it has been handed to an ordinary exchange meanwhile.
    pub(crate) fn take_update(&mut self, name: &DocumentName) -> Option<DocumentUpdate> {
        self.workspaces.updates.take(name)
    }

    /// Tells the workspaces the stored version of a document, which is empty if there is no copy. An open document is ignored.
    pub fn set_stored(&mut self, name: &DocumentName, version: &VersionVector) {
        if self.session.progress(name).is_none() {
            self.session
                .call(Call::WorkspaceStored(name.clone(), version.clone()));
        }
    }

    /// See [`Node::take_workspace_changes`].
    pub fn take_workspace_changes(&mut self, prefix: &str) -> Vec<WorkspaceChange> {
        let changes = self.session.node.take_workspace_changes(prefix);
        let frees_room = |it: &WorkspaceChange| {
            matches!(it.kind, Some(ChangeKind::Deleted | ChangeKind::Purged))
        };
        self.session.has_made_room |= changes.iter().any(frees_room);
        changes
    }

    /// Returns whether a deletion or restoration can be applied. `may_connect` is whether a relay is connected or being dialled.
    pub fn readiness(&self, deletion: &Deletion, may_connect: bool) -> Readiness {
        let is_purged = self.is_listed_as_purged(deletion.document());
        deletion.readiness(&self.session, may_connect, is_purged)
    }

    /// Returns what this device knows about a document of the workspace with this prefix.
    pub fn knowledge(&self, prefix: &str, name: &DocumentName) -> Knowledge {
        Knowledge::of(&self.session, prefix, name)
    }

    /// Returns the wait for [`Self::readiness`] that must end before the app uses a document, if there is one. The document must be
    /// open during that wait. `is_volatile` is whether the client has no storage.
    pub fn wait_before(
        &self,
        (prefix, name): (&str, &DocumentName),
        purpose: Purpose,
        is_volatile: bool,
    ) -> Option<Deletion> {
        // A client without storage borrows a replica ID when the document syncs. And a relay can grant more on an open document than its
        // listing shows.
        let edits_after_sync = is_volatile || self.is_read_only(prefix, name);
        self.knowledge(prefix, name)
            .wait(name, purpose, edits_after_sync)
    }

    /// Returns why a relay would refuse an edit, as far as this device knows. Ask after [`Self::wait_before`].
    pub fn edit_refusal(&self, prefix: &str, name: &DocumentName) -> Option<ProtocolError> {
        self.knowledge(prefix, name)
            .refusal(self.is_read_only(prefix, name))
    }

    /// Returns whether the user may not change a document, according to the connected relay or else the last listing.
    pub fn is_read_only(&self, prefix: &str, name: &DocumentName) -> bool {
        let node = self.node();
        let was_read_only = node
            .workspace_entry(prefix, name)
            .is_some_and(WorkspaceEntry::is_read_only);
        node.access(name)
            .map_or(was_read_only, |right| right < Right::Write)
    }
}
