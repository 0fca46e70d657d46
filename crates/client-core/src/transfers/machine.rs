//! The interface that a shell drives. It connects the attachment queue to the records and the running transfers.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::mem::take;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use driftwood_crdt::{Doc, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Level, Time};

use super::download::Download;
use super::io::Io;
use super::upload::Uploaded;
use super::{
    Answer, Change, Command, FileStatus, Link, Records, RemoteStatus, Task, Ticket, TransferError,
    refusal,
};
use crate::attachments::{
    self, Attempt, Ending, Failure, FileId, FileState, Queue, Reference, References, RemoteState,
    Retry, Verdict, Written, hides_removed_files, references, sealed_references,
};
use crate::client::Core;
use crate::code;
use crate::progress::Fault;

/// The result of a transfer.
enum Ended<E> {
    Upload(FileId, Result<Uploaded, E>),
    Check(FileId, Result<RemoteStatus, E>),
    Prefetch(DocumentName, Result<(), E>),
    Task(Result<Answer, E>),
}

type Job<E> = Pin<Box<dyn Future<Output = Ended<E>> + Send>>;

/// The attachment transfers of one user on one device.
pub struct Transfers<E> {
    queue: Queue<E>,
    io: Io<E>,
    jobs: BTreeMap<Ticket, Job<E>>,
    /// The uploads that the next [`Self::advance`] starts.
    due: Vec<FileId>,
    /// The documents that the app has open.
    open: BTreeSet<DocumentName>,
    /// The open documents with unsent, unreplicated or removed files. The others are closed in the queue, so they cost nothing per event.
    pending: BTreeSet<DocumentName>,
    /// The version at which the references of each open document were last reviewed.
    reviewed: BTreeMap<DocumentName, VersionVector>,
    /// The hashes that local changes have written since the last review.
    written: BTreeMap<DocumentName, Written>,
    /// The files of added references that could not be recorded yet, each with its size and the cause.
    unrecorded: BTreeMap<FileId, (u64, E)>,
    /// Whether the stored files must still be made unsent, because the relay has lost data.
    has_lost_data: bool,
    /// Whether the outbox and the files of the open documents must be listed again.
    is_stale: bool,
    /// Why the files of a document, or the outbox for `None`, could not be listed.
    failures: BTreeMap<Option<DocumentName>, E>,
}

impl<E: TransferError> Default for Transfers<E> {
    fn default() -> Self {
        Self {
            queue: Queue::default(),
            io: Io::new(),
            jobs: BTreeMap::new(),
            due: Vec::new(),
            open: BTreeSet::new(),
            pending: BTreeSet::new(),
            reviewed: BTreeMap::new(),
            written: BTreeMap::new(),
            unrecorded: BTreeMap::new(),
            has_lost_data: false,
            is_stale: true,
            failures: BTreeMap::new(),
        }
    }
}

/// Driving the machine.
impl<E: TransferError> Transfers<E> {
    /// Does all work that is due. Call it after each event. `syncs` selects the closed documents whose files are uploaded.
    pub fn advance(
        &mut self,
        now: Time,
        records: &mut dyn Records<E>,
        core: &Core<impl Sized>,
        syncs: &dyn Fn(&DocumentName) -> bool,
    ) {
        let is_online = self.io.with(|it| {
            it.now = now;
            it.has_news |= it.deadline.is_some_and(|due| due <= now);
            matches!(it.link, Link::Online)
        });
        loop {
            for name in &self.pending {
                let level = core.status(name).and_then(|it| it.saved);
                self.queue
                    .set_changes(name, is_online, level == Some(Level::Replicated));
            }
            self.execute_commands(records);
            for file in take(&mut self.due) {
                self.start_upload(records, core, file);
            }
            if take(&mut self.is_stale) {
                self.read_outbox(records, core, syncs);
            } else if self.io.with(|it| take(&mut it.has_news)) {
                self.run_jobs(records);
            } else {
                break;
            }
        }
    }

    /// Returns the next command.
    pub fn poll(&mut self) -> Option<Command<E>> {
        self.io.with(|it| it.commands.pop_front())
    }

    /// Returns when [`Self::advance`] must be called again if no event occurs.
    pub fn next_deadline(&self) -> Option<Time> {
        let own = self
            .io
            .with(|it| it.has_news.then_some(it.now).or(it.deadline));
        own.into_iter().chain(self.queue.next_deadline()).min()
    }

    /// Answers [`Command::Request`] or [`Command::Work`].
    pub fn complete(&mut self, ticket: Ticket, result: Result<Answer, E>) {
        self.io.with(|it| {
            if let Some(answer) = it.answers.get_mut(&ticket) {
                (*answer, it.has_news) = (Some(result), true);
            }
        });
    }

    /// Reports a change of the connection or its token. For another relay, report [`Link::Absent`] first.
    pub fn set_link(&mut self, link: Link<E>) {
        let is_online = matches!(link, Link::Online);
        self.io.with(|it| it.set_link(link));
        self.queue.set_reachable(is_online);
        if is_online {
            self.retry_all();
        }
    }

    /// See [`Queue::retry_all`].
    pub fn retry_all(&mut self) {
        self.queue.retry_all();
    }

    /// Lists the outbox again, because another process has changed it or more documents sync now.
    pub fn rescan(&mut self) {
        self.is_stale = true;
    }

    /// Returns whether a record could not be written. Each [`Self::rescan`] then tries again.
    pub fn has_unwritten_records(&self) -> bool {
        self.has_lost_data || !self.unrecorded.is_empty()
    }

    /// Records the removal of the uploaded and downloaded files that a document may have erased. Call it for each document with
    /// files before [`Self::relay_lost_data`].
    ///
    /// # Errors
    /// If the records cannot be read or written.
    pub fn withhold_erased(
        records: &mut dyn Records<E>,
        name: &DocumentName,
        doc: &Doc,
    ) -> Result<(), E> {
        if !hides_removed_files(doc) {
            return Ok(());
        }
        let current = references(doc);
        for file in records.files(name)? {
            if file.state != FileState::Unsent && !current.contains_key(&file.sha256) {
                let (document, sha256) = (name.clone(), file.sha256);
                records.change(
                    &FileId { document, sha256 },
                    Change::Reference(Reference::Removed),
                )?;
            }
        }
        Ok(())
    }

    /// Makes every stored file unsent, so that those which the relay lacks are uploaded again.
    pub fn relay_lost_data(&mut self, records: &mut dyn Records<E>, core: &Core<impl Sized>) {
        self.has_lost_data = records.requeue_all(&|name| is_purged(core, name)).is_err();
        self.is_stale = true;
    }

    /// Makes the files of late references unsent, because the relay may have freed them.
    pub fn queue_again(
        &mut self,
        records: &mut dyn Records<E>,
        name: &DocumentName,
        hashes: &[Arc<str>],
    ) {
        let marked = records.requeue(name, hashes);
        // After a failure, all files are checked as soon as storage works.
        self.has_lost_data |= marked.is_err();
        self.is_stale |= marked.unwrap_or(true);
    }

    /// See [`Queue::prefetch`].
    pub fn prefetch(&mut self, name: DocumentName) {
        self.queue.prefetch(name);
    }

    /// See [`Queue::retry_prefetches`].
    pub fn retry_prefetches(&mut self) {
        self.queue.retry_prefetches();
    }

    /// Answers [`Command::ReadReferences`].
    pub fn references_read(&mut self, name: DocumentName, references: Result<References, E>) {
        self.spawn(|io, _| async move {
            let result = async { io.keep(&name, references?).await }.await;
            Ended::Prefetch(name, result)
        });
    }

    /// Starts a call of the app.
    pub fn start(&mut self, records: &dyn Records<E>, task: Task) -> Ticket {
        let files = match &task {
            Task::Evict(name) => records.files(name),
            _ => Ok(Vec::new()),
        };
        self.spawn(|io, ticket| async move {
            Ended::Task(match task {
                Task::Download(file, size, wait) => {
                    Download {
                        io,
                        file,
                        size,
                        wait,
                        task: Some(ticket),
                    }
                    .verified()
                    .await
                }
                Task::List(name, wait) => io.listed(&name, wait).await.map(Answer::Listing),
                Task::Evict(name) => async { io.evict(name, files?).await }.await,
                Task::SizeLimit(size) => Ok(Answer::Length(Some(io.size_limit(size).await))),
            })
        })
    }

    /// Abandons a task. A later download resumes from the stored parts.
    pub fn cancel(&mut self, task: Ticket) {
        self.jobs.remove(&task);
    }
}

/// Documents and their references.
impl<E: TransferError> Transfers<E> {
    /// Reports that the app has opened a document.
    pub fn open(&mut self, records: &dyn Records<E>, name: &DocumentName) {
        if self.open.insert(name.clone()) {
            // Listing the files may repair the outbox.
            self.is_stale |= self.failures.contains_key(&None);
            self.reload(records, name);
        }
    }

    /// Returns whether the app has a document open.
    pub fn is_open(&self, name: &DocumentName) -> bool {
        self.open.contains(name)
    }

    /// Ends a document's waits. Its uploads continue. Call [`Self::review`] first.
    pub fn close(&mut self, name: &DocumentName) {
        self.open.remove(name);
        self.reviewed.remove(name);
        self.pending.remove(name);
        self.failures.remove(&Some(name.clone()));
        self.queue.close(name);
    }

    /// Lists the files of a document again, if it is open. Call it after adding or deleting files.
    pub fn reload(&mut self, records: &dyn Records<E>, name: &DocumentName) {
        if !self.is_open(name) {
            return;
        }
        let files = records.files(name);
        self.set_failure(Some(name.clone()), files.as_ref().err());
        let Ok(files) = files else { return };
        let is_pending = files
            .iter()
            .any(|it| it.state != FileState::Settled || it.reference == Reference::Removed);
        self.reviewed.remove(name);
        if is_pending || self.pending.contains(name) || self.has_unsent(name) {
            self.queue.set_files(name, files);
            self.touch(name);
        }
        if is_pending {
            self.pending.insert(name.clone());
        } else {
            self.pending.remove(name);
            self.queue.close(name);
        }
    }

    /// Returns the hashes that local changes have written since a document's last review. Add each local delta to them.
    pub fn written(&mut self, name: &DocumentName) -> &mut Written {
        self.written.entry(name.clone()).or_default()
    }

    /// Returns the documents for which [`Self::review`] may be due.
    pub fn to_review(&self) -> Vec<DocumentName> {
        self.written.keys().chain(&self.pending).cloned().collect()
    }

    /// Records which files a document refers to, and queues the files of copied references, if either is due. Call it before
    /// local changes are stored, so that a crash cannot separate a reference from its file.
    pub fn review(&mut self, records: &mut dyn Records<E>, name: &DocumentName, doc: &Doc) {
        self.review_with(records, name, doc, false);
    }

    /// Like [`Self::review`]. In an encrypted document, a copied reference without a key is reported as `ATTACHMENT_MISSING`
    /// and its file is not queued, because that file is plain.
    pub fn review_with(
        &mut self,
        records: &mut dyn Records<E>,
        name: &DocumentName,
        doc: &Doc,
        is_encrypted: bool,
    ) {
        let written = self.written.remove(name).unwrap_or_default();
        let is_current =
            !self.pending.contains(name) || self.reviewed.get(name) == Some(doc.version());
        if is_current && written.is_empty() {
            return;
        }
        let mut added = self.queue.review(name, doc, &written);
        if is_encrypted && !added.is_empty() {
            let sealed = sealed_references(doc);
            for (file, _) in added.extract_if(.., |it| !sealed.contains_key(&it.0.sha256)) {
                let cause = "the document is encrypted, but the reference has no key; attach the file to this document";
                let error = failure(
                    &file,
                    "was not copied",
                    &refusal::<E>(code::ATTACHMENT_MISSING, cause),
                )
                .error;
                self.io.emit(Command::Report(file, error));
            }
        }
        self.carry(records, added);
        self.execute_commands(records);
        self.reviewed.insert(name.clone(), doc.version().clone());
    }

    /// Returns whether a document is closed and has unsent files. Its stored changes then need [`Self::review_stored`].
    pub fn needs_stored_review(&self, name: &DocumentName) -> bool {
        !self.is_open(name) && self.has_unsent(name)
    }

    /// Like [`Self::review`], for a closed document. Another device may have removed the reference to a refused file.
    pub fn review_stored(&mut self, records: &mut dyn Records<E>, name: &DocumentName, doc: &Doc) {
        self.open(records, name);
        self.review(records, name, doc);
        self.close(name);
    }

    /// See [`Queue::wait`].
    ///
    /// # Errors
    /// If the records of the document's files cannot be read or written.
    pub fn wait(
        &mut self,
        records: &mut dyn Records<E>,
        name: &DocumentName,
        level: Level,
    ) -> Result<Option<u32>, E> {
        self.carry_again(records);
        if let Some(error) = self.unrecorded_in(name).next() {
            return Err(error.clone());
        }
        if level == Level::Local {
            return Ok(None);
        }
        let key = Some(name.clone());
        if self.failures.contains_key(&key) {
            self.reload(records, name);
        }
        let unmarked = self.failures.get(&None).filter(|_| self.has_lost_data);
        match self.failures.get(&key).or(unmarked) {
            Some(error) => Err(error.clone()),
            None => Ok(self.queue.wait(name, level)),
        }
    }

    /// Abandons a wait.
    pub fn cancel_wait(&mut self, number: u32) {
        self.queue.cancel(number);
    }

    /// Returns whether the relay has all files of the documents under a prefix, and the kept ones are downloaded.
    ///
    /// # Errors
    /// The first refusal or storage failure, once all other files are transferred.
    pub fn is_synced(&self, prefix: &str) -> Result<bool, E> {
        self.is_synced_where(&|name| name.starts_with(prefix))
    }

    /// Like [`Self::is_synced`], for the documents that `selects` chooses.
    ///
    /// # Errors
    /// As for [`Self::is_synced`].
    pub fn is_synced_where(&self, selects: &dyn Fn(&str) -> bool) -> Result<bool, E> {
        if self.is_stale || !self.queue.is_synced_where(selects).map_err(E::clone)? {
            return Ok(false);
        }
        let mut unrecorded = self.unrecorded.iter();
        let unrecorded = unrecorded.find(|(file, _)| selects(file.document.as_str()));
        let failure = self.failures.get(&None).or(unrecorded.map(|(_, it)| &it.1));
        failure.cloned().map_or(Ok(true), Err)
    }

    /// Returns how far the files of an open or closed document are saved.
    pub fn status(&self, name: &DocumentName) -> FileStatus<E> {
        let (summary, unrecorded) = (self.queue.summary(name), self.unrecorded_in(name).count());
        let queued =
            summary.map_or_else(|| self.queue.unsent(name).count(), |it| it.unsent as usize);
        let is_unknown = self.has_lost_data || self.failures.contains_key(&Some(name.clone()));
        let saved = match summary {
            _ if queued > 0 || is_unknown => Level::Local,
            Some(summary) if summary.unreplicated > 0 => Level::Relay,
            _ => Level::Replicated,
        };
        let refusals = self.queue.unsent(name).filter_map(|(_, refusal)| refusal);
        FileStatus {
            saved: (unrecorded == 0).then_some(saved),
            unsent: (queued + unrecorded) as u64,
            upload: summary
                .filter(|_| queued > 0)
                .map(|it| (it.sent_bytes, it.total_bytes)),
            refusal: refusals.chain(self.unrecorded_in(name)).next().cloned(),
        }
    }

    /// Returns the document of each unsent file.
    pub fn unsent(&self) -> impl Iterator<Item = &DocumentName> {
        let unrecorded = self.unrecorded.keys().map(|it| &it.document);
        self.queue.documents().chain(unrecorded)
    }
}

impl<E: TransferError> Transfers<E> {
    fn has_unsent(&self, name: &DocumentName) -> bool {
        self.queue.unsent(name).next().is_some()
    }

    fn unrecorded_in<'a>(&'a self, name: &'a DocumentName) -> impl Iterator<Item = &'a E> {
        let own = self
            .unrecorded
            .iter()
            .filter(move |it| it.0.document == *name);
        own.map(|(_, (_, error))| error)
    }

    /// Queues the files of added references. A failure is reported once.
    fn carry(&mut self, records: &mut dyn Records<E>, files: Vec<(FileId, u64)>) {
        let mut changed = BTreeSet::new();
        for (file, size) in files {
            let was_reported = self.unrecorded.remove(&file).is_some();
            if let Err(error) = records.change(&file, Change::Carry(size)) {
                let error = failure(&file, "was not copied", &error).error;
                if !was_reported {
                    self.report_unwritten(file.clone(), error.clone());
                }
                self.unrecorded.insert(file.clone(), (size, error));
            } else {
                self.is_stale |= !self.is_open(&file.document);
            }
            changed.insert(file.document);
        }
        // The review's changes to other records come first, because a listing would undo them in the queue.
        self.execute_commands(records);
        for name in &changed {
            self.reload(records, name);
            self.touch(name);
        }
    }

    /// Reports that a file's record could not be written. A refusal that outlasts this failure is reported again.
    fn report_unwritten(&mut self, file: FileId, error: E) {
        self.queue.forget_report(&file);
        self.io.emit(Command::Report(file, error));
    }

    fn carry_again(&mut self, records: &mut dyn Records<E>) {
        let files = self
            .unrecorded
            .iter()
            .map(|(file, it)| (file.clone(), it.0));
        self.carry(records, files.collect());
    }

    fn read_outbox(
        &mut self,
        records: &mut dyn Records<E>,
        core: &Core<impl Sized>,
        syncs: &dyn Fn(&DocumentName) -> bool,
    ) {
        self.carry_again(records);
        let (mut found, mut result) = (Vec::new(), Ok(()));
        if self.has_lost_data {
            result = records.requeue_all(&|name| is_purged(core, name));
            self.has_lost_data = result.is_err();
        }
        let result = result.and(records.outbox(&mut found));
        self.set_failure(None, result.as_ref().err());
        found.retain(|entry| {
            let name = &entry.file.document;
            self.is_open(name) || syncs(name) || self.has_unsent(name)
        });
        let mut changed = self.pending.clone();
        changed.extend(self.failures.keys().flatten().cloned());
        changed.extend(found.iter().map(|it| it.file.document.clone()));
        self.queue.outbox_read(found);
        for name in &changed {
            self.reload(records, name);
        }
    }

    /// Records the result of a listing, and reports a new failure.
    fn set_failure(&mut self, document: Option<DocumentName>, error: Option<&E>) {
        let previous = match error {
            Some(error) => self.failures.insert(document.clone(), error.clone()),
            None => self.failures.remove(&document),
        };
        if previous.map(|it| it.message()) != error.map(E::message) {
            if let Some(name) = &document {
                self.touch(name);
            }
            if let Some(error) = error {
                self.io.emit(Command::Unreadable(document, error.clone()));
            }
        }
    }

    fn touch(&self, name: &DocumentName) {
        if self.is_open(name) {
            self.io.emit(Command::Changed(name.clone()));
        }
    }

    fn now(&self) -> Time {
        self.io.with(|it| it.now)
    }

    fn execute_commands(&mut self, records: &mut dyn Records<E>) {
        use attachments::Command as Queued;

        while let Some(command) = self.queue.poll(self.now()) {
            match command {
                Queued::Upload(file) => self.due.push(file),
                Queued::Check(file) => drop(self.spawn(|io, _| async move {
                    let result = io.status(&file, Some("replicated")).await;
                    Ended::Check(file, result)
                })),
                Queued::Ended(file, Ending::Done) if self.is_open(&file.document) => {
                    self.reload(records, &file.document);
                }
                Queued::Ended(file, Ending::Done) => self.io.emit(Command::Changed(file.document)),
                Queued::Queued(file) | Queued::Ended(file, _) => self.touch(&file.document),
                Queued::Report(file, error) => self.io.emit(Command::Report(file, error)),
                Queued::ReadOutbox => self.is_stale = true,
                Queued::SetState(file, state) => {
                    match records.change(&file, Change::State(state)) {
                        Ok(()) => self.reload(records, &file.document),
                        Err(error) => self.checked(&file, Err(error)),
                    }
                }
                Queued::SetReference(file, it) => {
                    match records.change(&file, Change::Reference(it)) {
                        Ok(()) => self.reload(records, &file.document),
                        Err(error) => self.report_unwritten(file, error),
                    }
                }
                Queued::Prefetch(name) => self.io.emit(Command::ReadReferences(name)),
                Queued::Resolve(number, verdict) => {
                    let result = match verdict {
                        Verdict::Saved => Ok(()),
                        Verdict::Discarded => Err(refusal(
                            code::DISCARDED,
                            "an attachment was discarded before it was saved",
                        )),
                        Verdict::Closed => Err(refusal(code::CLOSED, "the document was closed")),
                        Verdict::Refused(error) => Err(error),
                    };
                    self.io.emit(Command::Resolve(number, result));
                }
            }
        }
    }

    fn spawn<F>(&mut self, job: impl FnOnce(Io<E>, Ticket) -> F) -> Ticket
    where
        F: Future<Output = Ended<E>> + Send + 'static,
    {
        let ticket = self.io.with(|it| {
            it.has_news = true;
            it.ticket()
        });
        self.jobs
            .insert(ticket, Box::pin(job(self.io.clone(), ticket)));
        ticket
    }

    fn start_upload(&mut self, records: &dyn Records<E>, core: &Core<impl Sized>, file: FileId) {
        // A relay that has lost its record of the purge would accept the file.
        let wanted = if is_purged(core, &file.document) {
            Err(refusal(code::PURGED, "the document was purged"))
        } else {
            records.wanted(&file)
        };
        self.spawn(|io, _| async move {
            let result = async { io.upload(&file, wanted?).await }.await;
            Ended::Upload(file, result)
        });
    }

    fn run_jobs(&mut self, records: &mut dyn Records<E>) {
        self.io.with(|it| it.deadline = None);
        let (mut context, mut ended) = (Context::from_waker(Waker::noop()), Vec::new());
        self.jobs.retain(|ticket, job| {
            let Poll::Ready(result) = job.as_mut().poll(&mut context) else {
                return true;
            };
            ended.push((*ticket, result));
            false
        });
        for (file, sent) in self.io.with(|it| take(&mut it.progress)) {
            self.queue.progressed(&file, sent);
            self.touch(&file.document);
        }
        for (ticket, result) in ended {
            match result {
                Ended::Upload(file, result) => self.attempted(records, &file, result),
                Ended::Check(file, result) => self.checked(&file, result),
                Ended::Prefetch(name, result) => {
                    let subject = format!("an attachment of `{name}` was not downloaded");
                    self.queue
                        .prefetched(&name, result.err().map(|it| describe(&subject, &it)));
                }
                Ended::Task(result) => self.io.emit(Command::Finished(ticket, result)),
            }
        }
    }

    fn attempted(
        &mut self,
        records: &mut dyn Records<E>,
        file: &FileId,
        result: Result<Uploaded, E>,
    ) {
        let result = result.and_then(|uploaded| match uploaded {
            Uploaded::Needless => Ok(()),
            Uploaded::Stored(change) => records.change(file, change),
            Uploaded::Missing => records.change(file, Change::EndWant).map(|()| {
                let cause = "neither this device nor the relay has the file of its reference; attach the file to this document";
                let error = failure(file, "was not copied", &refusal::<E>(code::ATTACHMENT_MISSING, cause)).error;
                self.io.emit(Command::Report(file.clone(), error));
            }),
        });
        let attempt = match result {
            Ok(()) => Attempt::Done,
            Err(error) if error.code() == code::OFFLINE => Attempt::Interrupted,
            Err(error)
                if error.retry() == Retry::Never
                    && records.abandon_if_removed(file).unwrap_or(false) =>
            {
                Attempt::Done
            }
            Err(error) => Attempt::Failed(failure(file, "remains unsent", &error)),
        };
        self.queue.attempted(self.now(), file, attempt);
    }

    fn checked(&mut self, file: &FileId, result: Result<RemoteStatus, E>) {
        let state = |it: RemoteStatus| RemoteState {
            is_stored: it.is_stored,
            is_replicated: it.is_replicated,
        };
        let result = result
            .map(state)
            .map_err(|it| failure(file, "is not replicated", &it));
        self.queue.checked(self.now(), file, result);
    }
}

/// Returns whether a workspace's listing or the document's refusal shows that it was purged.
fn is_purged(core: &Core<impl Sized>, name: &DocumentName) -> bool {
    let fault = core.status(name).and_then(|it| it.fault);
    core.is_listed_as_purged(name)
        || matches!(fault, Some(Fault::Protocol(error)) if error.code == ErrorCode::Purged)
}

/// Describes a failed transfer for the queue, with a message that names the file.
fn failure<E: TransferError>(
    FileId { document, sha256 }: &FileId,
    consequence: &str,
    cause: &E,
) -> Failure<E> {
    describe(
        &format!("attachment {sha256} of `{document}` {consequence}"),
        cause,
    )
}

fn describe<E: TransferError>(subject: &str, cause: &E) -> Failure<E> {
    let (code, retry) = (cause.code(), cause.retry());
    let error = E::new(code, format!("{subject}: {}", cause.message()), retry);
    Failure {
        code: code.into(),
        retry,
        error,
    }
}
