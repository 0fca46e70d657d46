//! Connects the attachment queue to the store, the transfer tasks and the app.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::attachments::{
    Attempt, Command, Ending, Failure, FileId, FileState, OutboxEntry, Queue, Reference,
    References, RemoteState, Retry, StoredFile, Verdict, Written,
};
use driftwood_client_core::Core;
use driftwood_crdt::VersionVector;
use driftwood_net::clock::now;
use driftwood_net::tls::Trust;
use driftwood_sync::{DocumentName, Level};
use tokio::sync::{mpsc, oneshot, watch};

use super::uplink::Uplink;
use crate::attachment::TransferProgress;
use crate::error::{AttachmentError, Error, Result};
use crate::event::{Event, Subscribers};
use crate::replica::SharedReplica;
use crate::status::DocumentStatus;
use crate::storage::attachments::AttachmentStore;
use crate::storage::Storage;
use crate::transfer::{Relay, Route, Transfers};

/// A message from a transfer task.
enum Report {
    Progressed(FileId, u64),
    /// `false` means that a copied reference has no file.
    Attempted(FileId, Result<bool>),
    Checked(FileId, Result<RemoteState>),
    Prefetched(DocumentName, Result<()>),
}

type Reply = oneshot::Sender<Result<()>>;

pub(crate) struct Attachments {
    pub(crate) transfers: Transfers,
    queue: Queue<Error>,
    store: Arc<AttachmentStore>,
    route: watch::Sender<Route>,
    trust: Option<Trust>,
    reports: mpsc::UnboundedReceiver<Report>,
    report: mpsc::UnboundedSender<Report>,
    /// The documents that have a handle.
    open: BTreeSet<DocumentName>,
    /// The open documents with unsent, unreplicated or removed files. The others are closed in the queue, so they cost nothing per turn.
    pending: BTreeSet<DocumentName>,
    /// The version at which the references of each open document were last reviewed.
    reviewed: BTreeMap<DocumentName, VersionVector>,
    /// The hashes that local changes have written since the last review.
    written: BTreeMap<DocumentName, Written>,
    /// The documents whose references the engine must pass to [`Self::start_prefetch`].
    pub(super) prefetches: Vec<DocumentName>,
    /// Whether the stored files must still be made unsent, because the relay has lost data.
    has_lost_data: bool,
    /// Whether the outbox and the files of the open documents must be listed again.
    is_stale: bool,
    /// Why the files of a document, or the outbox for `None`, could not be listed.
    failures: BTreeMap<Option<DocumentName>, Error>,
    waits: BTreeMap<u32, Reply>,
    /// What the app learns at the end of the turn, once the status is current.
    replies: Vec<(Reply, Result<()>)>,
    events: Vec<Event>,
    /// The open documents whose status must be published.
    pub(super) touched: BTreeSet<DocumentName>,
}

impl Attachments {
    pub(super) fn new(storage: &Storage, trust: Option<Trust>) -> Self {
        let store = Arc::new(AttachmentStore::new(storage));
        // The first turn reports a store that cannot be read.
        let _ = store.remove_abandoned();
        store.has_changed();
        let (route, (report, reports)) = (watch::Sender::default(), mpsc::unbounded_channel());
        Self {
            transfers: Transfers::new(Arc::clone(&store), route.subscribe()),
            queue: Queue::default(),
            store,
            route,
            trust,
            reports,
            report,
            open: BTreeSet::new(),
            pending: BTreeSet::new(),
            reviewed: BTreeMap::new(),
            written: BTreeMap::new(),
            prefetches: Vec::new(),
            has_lost_data: false,
            is_stale: true,
            failures: BTreeMap::new(),
            waits: BTreeMap::new(),
            replies: Vec::new(),
            events: Vec::new(),
            touched: BTreeSet::new(),
        }
    }

    pub(super) fn open(&mut self, name: &DocumentName) {
        if self.open.insert(name.clone()) {
            // Listing the files may repair the outbox.
            self.is_stale |= self.failures.contains_key(&None);
            self.reload(name);
        }
    }

    pub(super) fn close(&mut self, name: &DocumentName) {
        self.open.remove(name);
        self.reviewed.remove(name);
        self.pending.remove(name);
        self.failures.remove(&Some(name.clone()));
        self.queue.close(name);
    }

    /// Lists the files of a document again, if it is open.
    pub(crate) fn reload(&mut self, name: &DocumentName) {
        if !self.open.contains(name) {
            return;
        }
        let files = self.store.files(name);
        self.set_failure(Some(name.clone()), files.as_ref().err());
        let Ok(files) = files else { return };
        let is_pending = files
            .iter()
            .any(|it| it.state != FileState::Settled || it.reference == Reference::Removed);
        self.reviewed.remove(name);
        if is_pending || self.pending.contains(name) || self.queue.unsent(name).next().is_some() {
            self.queue.set_files(name, files);
            self.touched.insert(name.clone());
        }
        if is_pending {
            self.pending.insert(name.clone());
        } else {
            self.pending.remove(name);
            self.queue.close(name);
        }
    }

    pub(super) fn note_local(&mut self, name: &DocumentName, delta: &[u8]) {
        let mut written = self.written.remove(name).unwrap_or_default();
        written.note(delta);
        if !written.is_empty() {
            self.written.insert(name.clone(), written);
        }
    }

    /// Returns the documents for which [`Self::review`] may be due.
    pub(super) fn to_review(&self) -> Vec<DocumentName> {
        self.written.keys().chain(&self.pending).cloned().collect()
    }

    /// Records which files a document refers to, and queues the files of copied references.
    pub(super) fn review(&mut self, name: &DocumentName, replica: &SharedReplica) {
        let (written, replica) = (self.written.remove(name), replica.lock());
        let version = replica.doc.version().clone();
        let is_current = !self.pending.contains(name) || self.reviewed.get(name) == Some(&version);
        if is_current && written.is_none() {
            return;
        }
        let added = self
            .queue
            .review(name, &replica.doc, &written.unwrap_or_default());
        drop(replica);
        for (file, size) in &added {
            if let Err(error) = self.store.carry(file, *size) {
                self.report(file, failure(file, "was not copied", error).error);
            }
        }
        self.execute_commands();
        if !added.is_empty() {
            self.reload(name);
        }
        self.reviewed.insert(name.clone(), version);
    }

    /// Returns whether a document is closed and has unsent files, so that no [`Self::review`] sees its changes.
    pub(super) fn needs_stored_review(&self, name: &DocumentName) -> bool {
        !self.open.contains(name) && self.queue.unsent(name).next().is_some()
    }

    /// Records which unsent files a closed document no longer refers to, and retries them. That ends their refusals.
    pub(super) fn review_stored(
        &mut self,
        name: &DocumentName,
        references: &References,
    ) -> Result<()> {
        for StoredFile {
            sha256,
            state,
            reference,
            ..
        } in self.store.files(name)?
        {
            if state == FileState::Unsent
                && reference == Reference::Present
                && !references.contains_key(&sha256)
            {
                let document = name.clone();
                self.store
                    .set_reference(&FileId { document, sha256 }, Reference::Removed)?;
                self.is_stale = true;
            }
        }
        Ok(())
    }

    pub(super) fn prefetch(&mut self, name: DocumentName) {
        self.queue.prefetch(name);
    }

    pub(crate) fn retry_prefetches(&mut self) {
        self.queue.retry_prefetches();
    }

    pub(super) fn start_prefetch(&mut self, name: DocumentName, references: Result<References>) {
        let (transfers, report) = (self.transfers.clone(), self.reporter());
        tokio::spawn(async move {
            let result = async { transfers.keep(&name, references?).await }.await;
            report(Report::Prefetched(name, result));
        });
    }

    /// Makes every stored file unsent, so that those which the relay lacks are uploaded again.
    pub(super) fn relay_lost_data(&mut self, core: &Core) {
        // After a failure, each reading of the outbox tries again and reports the cause.
        self.has_lost_data = self.mark_all_unsent(core).is_err();
        self.is_stale = true;
    }

    /// Makes some files of a document unsent, because the relay may have freed them.
    pub(super) fn queue_again(&mut self, name: &DocumentName, hashes: &[Arc<str>]) {
        let marked = self.store.mark_unsent(name, hashes);
        // After a failure, all files are checked as soon as storage works.
        self.has_lost_data |= marked.is_err();
        self.is_stale |= marked.unwrap_or(true);
    }

    /// Reads the outbox in this turn, because more documents may sync now.
    pub(crate) fn rescan(&mut self) {
        self.is_stale = true;
    }

    pub(super) fn retry_all(&mut self) {
        self.queue.retry_all();
    }

    /// Checks for the writes of other processes, and tries again to record a relay's loss of data.
    pub(super) fn tick(&mut self) {
        self.is_stale |= self.store.has_changed() || self.has_lost_data;
    }

    /// Waits for the next report of a transfer task, or for the queue's deadline. This method is cancel safe.
    pub(super) async fn step(&mut self) {
        let deadline = self.queue.next_deadline();
        let due = async {
            match deadline {
                Some(deadline) => tokio::time::sleep(deadline - now()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(report) = self.reports.recv() => self.on_report(report),
            () = due => {}
        }
    }

    /// Starts to wait for the files of an open document that are below `level`, if there are any.
    pub(crate) fn wait(
        &mut self,
        name: &DocumentName,
        level: Level,
    ) -> Result<Option<oneshot::Receiver<Result<()>>>> {
        let key = Some(name.clone());
        if self.failures.contains_key(&key) {
            self.reload(name);
        }
        let unmarked = self.failures.get(&None).filter(|_| self.has_lost_data);
        if let Some(error) = self.failures.get(&key).or(unmarked) {
            return Err(error.clone());
        }
        Ok(self.queue.wait(name, level).map(|number| {
            let (reply, result) = oneshot::channel();
            self.waits.insert(number, reply);
            result
        }))
    }

    /// Returns whether the relay has all files of the documents under a prefix and the kept ones are downloaded, and then the
    /// first refusal.
    pub(super) fn is_synced(&self, prefix: &str) -> Result<bool> {
        match (self.queue.is_synced(prefix), self.failures.get(&None)) {
            (Err(error), _) | (Ok(true), Some(error)) => Err(error.clone()),
            (Ok(is_sent), _) => Ok(is_sent),
        }
    }

    /// Adds a document's files to the status of its changes.
    pub(super) fn amend(&self, name: &DocumentName, status: &mut DocumentStatus) {
        let summary = self.queue.summary(name);
        let unsent = summary.map_or_else(
            || self.queue.unsent(name).count() as u64,
            |it| it.unsent.into(),
        );
        if unsent > 0 {
            status.unsent += unsent;
            status.saved = status.saved.min(Some(Level::Local));
            status.upload = summary.map(|it| TransferProgress {
                transferred: it.sent_bytes,
                total: it.total_bytes,
            });
            let refusal = || self.queue.unsent(name).find_map(|(_, it)| it.cloned());
            status.error = status.error.take().or_else(refusal);
        } else if self.has_lost_data {
            status.saved = status.saved.min(Some(Level::Local));
        } else if summary.is_some_and(|it| it.unreplicated > 0) {
            status.saved = status.saved.min(Some(Level::Relay));
        }
    }

    /// Returns the documents under a prefix that have unsent files.
    pub(super) fn unsent<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a DocumentName> {
        self.queue
            .documents()
            .filter(move |it| it.as_str().starts_with(prefix))
    }

    /// Passes on the state of the sync connection. A new connection or token retries all uploads.
    pub(super) fn follow(&mut self, uplink: &Uplink, token: Option<&Vec<u8>>) {
        let has_changed = self.route.send_if_modified(|route| {
            let has_moved = route.relay.as_ref().map(|it| &it.url) != uplink.url.as_ref();
            if !has_moved && route.connection == uplink.state && route.token.as_ref() == token {
                return false;
            }
            if has_moved {
                let url = uplink.url.as_ref();
                route.relay = url
                    .and_then(|it| Relay::new(it, self.trust.clone()))
                    .map(Arc::new);
            }
            (route.connection, route.token) = (uplink.state.clone(), token.cloned());
            true
        });
        let is_online = self.route.borrow().is_online();
        self.queue.set_reachable(is_online);
        if has_changed && is_online {
            self.queue.retry_all();
        }
    }

    /// Executes the queue's commands. `syncs` selects the closed documents whose files are uploaded.
    pub(super) fn advance(
        &mut self,
        core: &Core,
        uplink: &Uplink,
        syncs: impl Fn(&DocumentName) -> bool,
    ) {
        self.waits.retain(|number, reply| {
            let is_abandoned = reply.is_closed();
            if is_abandoned {
                self.queue.cancel(*number);
            }
            !is_abandoned
        });
        let is_online = self.route.borrow().is_online();
        for name in &self.pending {
            let level = core.status(name).and_then(|it| it.saved);
            self.queue
                .set_changes(name, is_online, level == Some(Level::Replicated));
        }
        loop {
            self.execute_commands();
            if !take(&mut self.is_stale) {
                break;
            }
            self.read_outbox(core, &syncs);
        }
        if let Err(error) = uplink.check() {
            for (number, reply) in take(&mut self.waits) {
                self.queue.cancel(number);
                self.replies.push((reply, Err(error.clone())));
            }
        }
    }

    pub(super) fn publish(&mut self, subscribers: &mut Subscribers<Event>) {
        for event in self.events.drain(..) {
            subscribers.send(&event);
        }
        for (reply, result) in self.replies.drain(..) {
            let _ = reply.send(result);
        }
    }

    fn mark_all_unsent(&self, core: &Core) -> Result<()> {
        self.store
            .mark_all_unsent(&|name| core.is_listed_as_purged(name))
    }

    fn read_outbox(&mut self, core: &Core, syncs: impl Fn(&DocumentName) -> bool) {
        let mut found = Vec::new();
        let marked = if self.has_lost_data {
            self.mark_all_unsent(core)
        } else {
            Ok(())
        };
        self.has_lost_data = marked.is_err();
        let result = marked.and(self.store.unsent(&mut found));
        self.set_failure(None, result.as_ref().err());
        found.retain(|(name, _)| {
            self.open.contains(name) || syncs(name) || self.queue.unsent(name).next().is_some()
        });
        let mut changed = self.pending.clone();
        changed.extend(self.failures.keys().flatten().cloned());
        changed.extend(found.iter().map(|(name, _)| name.clone()));
        let entries = found.into_iter().map(|(document, stored)| OutboxEntry {
            file: FileId {
                document,
                sha256: stored.sha256,
            },
            // A folder belongs to one user, and a repo has one token for all documents.
            has_other_grants: false,
        });
        self.queue.outbox_read(entries.collect());
        for name in &changed {
            self.reload(name);
        }
    }

    /// Records the result of a listing, and reports a new failure.
    fn set_failure(&mut self, document: Option<DocumentName>, error: Option<&Error>) {
        let Some(error) = error.cloned() else {
            self.failures.remove(&document);
            return;
        };
        let previous = self.failures.insert(document.clone(), error.clone());
        if previous.is_none_or(|it| it.to_string() != error.to_string()) {
            self.events.push(Event::Error { document, error });
        }
    }

    fn on_report(&mut self, report: Report) {
        let document = match report {
            Report::Progressed(file, sent) => {
                self.queue.progressed(&file, sent);
                file.document
            }
            Report::Attempted(file, result) => {
                let attempt = match result {
                    Ok(true) => Attempt::Done,
                    Ok(false) => {
                        let cause = "neither this device nor the relay has the file of its reference; attach the file to this document";
                        let cause = Error::attachment("ATTACHMENT_MISSING", cause);
                        self.report(&file, failure(&file, "was not copied", cause).error);
                        Attempt::Done
                    }
                    Err(error) if error.has_attachment_code("OFFLINE") => Attempt::Interrupted,
                    // This thread records removals, so none can come between the check and the refusal.
                    Err(error)
                        if error.retry() == Retry::Never
                            && self.store.abandon_if_removed(&file).unwrap_or(false) =>
                    {
                        Attempt::Done
                    }
                    Err(error) => Attempt::Failed(failure(&file, "remains unsent", error)),
                };
                self.queue.attempted(now(), &file, attempt);
                file.document
            }
            Report::Checked(file, result) => {
                let result = result.map_err(|error| failure(&file, "is not replicated", error));
                self.queue.checked(now(), &file, result);
                file.document
            }
            Report::Prefetched(name, result) => {
                let subject = format_args!("an attachment of `{name}` was not downloaded");
                self.queue
                    .prefetched(&name, result.err().map(|error| describe(subject, error)));
                name
            }
        };
        self.touch(&document);
    }

    fn report(&mut self, file: &FileId, error: Error) {
        let document = Some(file.document.clone());
        self.events.push(Event::Error { document, error });
    }

    fn execute_commands(&mut self) {
        while let Some(command) = self.queue.poll(now()) {
            self.execute(command);
        }
    }

    fn touch(&mut self, name: &DocumentName) {
        if self.open.contains(name) {
            self.touched.insert(name.clone());
        }
    }

    fn execute(&mut self, command: Command<Error>) {
        match command {
            Command::Queued(file) => self.touch(&file.document),
            Command::Upload(file) => {
                let (transfers, report) = (self.transfers.clone(), self.reporter());
                tokio::spawn(async move {
                    let progressed = |sent| report(Report::Progressed(file.clone(), sent));
                    let result = transfers.upload(&file, progressed).await;
                    report(Report::Attempted(file, result));
                });
            }
            Command::Check(file) => {
                let (transfers, report) = (self.transfers.clone(), self.reporter());
                tokio::spawn(async move {
                    let result = transfers.check(&file).await;
                    report(Report::Checked(file, result));
                });
            }
            Command::Ended(file, Ending::Done) if self.open.contains(&file.document) => {
                self.reload(&file.document);
            }
            Command::Ended(file, Ending::Done) => self.events.push(Event::Status(file.document)),
            Command::Ended(..) => {}
            Command::Report(file, error) => self.report(&file, error),
            Command::ReadOutbox => self.is_stale = true,
            Command::SetState(file, state) => match self.store.set_state(&file, state) {
                Ok(()) => self.reload(&file.document),
                Err(error) => self.on_report(Report::Checked(file, Err(error))),
            },
            Command::SetReference(file, reference) => {
                match self.store.set_reference(&file, reference) {
                    Ok(()) => self.reload(&file.document),
                    Err(error) => self.report(&file, error),
                }
            }
            Command::Prefetch(name) => self.prefetches.push(name),
            Command::Resolve(number, verdict) => {
                let result = match verdict {
                    Verdict::Saved => Ok(()),
                    Verdict::Discarded => Err(Error::attachment(
                        "DISCARDED",
                        "an attachment was discarded before it was saved",
                    )),
                    Verdict::Closed => Err(Error::Closed),
                    Verdict::Refused(error) => Err(error),
                };
                let reply = self.waits.remove(&number);
                self.replies.extend(reply.map(|reply| (reply, result)));
            }
        }
    }

    fn reporter(&self) -> impl Fn(Report) + Send + Sync + 'static {
        let sender = self.report.clone();
        // The receiver is gone once the repo is closed.
        move |report| drop(sender.send(report))
    }
}

/// Describes a failed transfer for the queue, with a message that names the file.
fn failure(
    FileId { document, sha256 }: &FileId,
    consequence: &str,
    cause: Error,
) -> Failure<Error> {
    describe(
        format_args!("attachment {sha256} of `{document}` {consequence}"),
        cause,
    )
}

fn describe(subject: std::fmt::Arguments<'_>, cause: Error) -> Failure<Error> {
    let retry = cause.retry();
    let (code, cause) = match cause {
        Error::Attachment(AttachmentError { code, message, .. }) => (code, message),
        cause => ("STORAGE_FAILED".into(), cause.to_string()),
    };
    let message = format_args!("{subject}: {cause}");
    Failure {
        error: Error::retriable(&code, message, retry),
        code,
        retry,
    }
}
