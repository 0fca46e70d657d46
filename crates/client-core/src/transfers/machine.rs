//! The interface that a shell drives. It connects the attachment queue to the records and the running transfers.

mod documents;
mod jobs;
mod recording;

use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_sync::{DocumentName, ErrorCode, Level, Time};

use self::jobs::{Job, Prefetch};
use super::io::Io;
use super::records::{Lane, Sequel};
use super::{Answer, Change, Command, Link, Record, Records, Ticket, TransferError, refusal};
use crate::attachments::{self, Ending, Failure, FileId, OutboxEntry, Queue, Verdict, Written};
use crate::client::Core;
use crate::code;
use crate::progress::Fault;

/// The queries that the transfers make about documents.
pub trait Documents {
    /// Returns whether all changes of an open document are replicated.
    fn is_replicated(&self, name: &DocumentName) -> bool;

    /// Returns whether a workspace's listing or the document's refusal shows that it was purged.
    fn is_purged(&self, name: &DocumentName) -> bool;
}

impl<E> Documents for Core<E> {
    fn is_replicated(&self, name: &DocumentName) -> bool {
        self.status(name).and_then(|it| it.saved) == Some(Level::Replicated)
    }

    fn is_purged(&self, name: &DocumentName) -> bool {
        let fault = self.status(name).and_then(|it| it.fault);
        self.is_listed_as_purged(name)
            || matches!(fault, Some(Fault::Protocol(error)) if error.code == ErrorCode::Purged)
    }
}

/// Why the outbox is listed. Each reason includes the work of the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scan {
    /// To queue the files that other clients have added.
    Observe,
    /// To give every unsent file another turn.
    Retry,
    /// Because it has changed, so that nothing counts as synced meanwhile.
    Stale,
    /// Because all files have become unsent, so that none counts as saved meanwhile.
    Loss,
}

/// The attachment transfers of one client.
pub struct Transfers<E> {
    queue: Queue<E>,
    io: Io<E>,
    jobs: BTreeMap<Ticket, Job<E>>,
    lanes: BTreeMap<Option<DocumentName>, Box<Lane<E>>>,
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
    unrecorded: Vec<(FileId, u64, E)>,
    /// The waits that begin once the records of their document are current.
    deferred: Vec<(u32, DocumentName, Level)>,
    prefetches: Vec<Prefetch<E>>,
    /// Whether the stored files must still be made unsent, because the relay has lost data.
    has_lost_data: bool,
    /// The listing of the outbox that is due, and the one that is running.
    due_scan: Option<Scan>,
    scan: Option<Scan>,
    /// The entries that the running listing has found, and its first failure.
    found: Option<Vec<OutboxEntry>>,
    scan_failure: Option<E>,
    /// Why the files of a document, or the outbox for `None`, could not be listed.
    failures: Vec<(Option<DocumentName>, E)>,
    /// See [`Self::new`].
    outlives_storage: bool,
}

/// Driving the machine.
impl<E: TransferError> Transfers<E> {
    /// Creates the machine. With `outlives_storage`, documents work in memory while the storage fails. Records that cannot be listed
    /// then hold back no wait, because the stored references to their files are not loaded either.
    pub fn new(outlives_storage: bool) -> Self {
        Self {
            queue: Queue::default(),
            io: Io::new(),
            jobs: BTreeMap::new(),
            lanes: BTreeMap::new(),
            due: Vec::new(),
            open: BTreeSet::new(),
            pending: BTreeSet::new(),
            reviewed: BTreeMap::new(),
            written: BTreeMap::new(),
            unrecorded: Vec::new(),
            deferred: Vec::new(),
            prefetches: Vec::new(),
            has_lost_data: false,
            due_scan: None,
            scan: None,
            found: None,
            scan_failure: None,
            failures: Vec::new(),
            outlives_storage,
        }
    }

    /// Does all work that is due. Call it after each event, and then take the [commands](Self::poll) and the
    /// [requests for records](Self::take_records). `syncs` selects the closed documents whose files are uploaded.
    pub fn advance(
        &mut self,
        now: Time,
        documents: &dyn Documents,
        syncs: &dyn Fn(&DocumentName) -> bool,
    ) {
        let is_online = self.io.with(|it| {
            it.now = now;
            if it.deadline.is_some_and(|due| due <= now) {
                it.wake_all();
            }
            matches!(it.link, Link::Online)
        });
        self.end_scan(syncs);
        loop {
            for name in &self.pending {
                self.queue
                    .set_changes(name, is_online, documents.is_replicated(name));
            }
            self.start_deferred_waits();
            self.execute_commands();
            for file in take(&mut self.due) {
                self.start_upload(documents, file);
            }
            if !self.io.with(|it| take(&mut it.has_news)) {
                return;
            }
            self.run_jobs();
        }
    }

    /// Like [`Self::advance`], for records that answer at once.
    pub fn advance_with(
        &mut self,
        now: Time,
        records: &mut dyn Records<E>,
        documents: &dyn Documents,
        syncs: &dyn Fn(&DocumentName) -> bool,
    ) {
        loop {
            self.advance(now, documents, syncs);
            if !self.record_all(records, documents) {
                return;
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

    /// Returns whether there is work that outlasts the open documents, for which the client must keep running.
    pub fn is_busy(&self) -> bool {
        !(self.lanes.is_empty() && self.prefetches.is_empty() && self.scan.is_none())
            || self.queue.is_uploading(&|_| true)
    }

    /// Answers [`Command::Request`] or [`Command::Work`].
    pub fn complete(&mut self, ticket: Ticket, result: Result<Answer, E>) {
        self.io.with(|it| {
            if let Some((transfer, answer)) = it.answers.get_mut(&ticket) {
                let transfer = *transfer;
                *answer = Some(Box::new(result));
                it.wake(transfer);
            }
        });
    }

    /// Reports a change of the connection or its token. For another relay, report [`Link::Absent`] first.
    pub fn set_link(&mut self, link: Link<E>) {
        self.queue.set_reachable(matches!(link, Link::Online));
        self.io.with(|it| it.set_link(link));
    }

    /// See [`Queue::retry_all`].
    pub fn retry_all(&mut self) {
        self.queue.retry_all();
    }

    /// Lists the outbox again, because another process has changed it or more documents sync now.
    pub fn rescan(&mut self) {
        self.request_scan(Scan::Stale);
    }

    /// Lists the outbox, and queues only the files that are new. A shell may call it often, to follow other tabs.
    pub fn observe(&mut self) {
        self.request_scan(Scan::Observe);
    }

    /// Returns whether the outbox is being listed, or is about to be.
    pub fn is_scanning(&self) -> bool {
        self.current_scan().is_some()
    }

    /// Returns whether a record could not be written. Each [`Self::rescan`] then tries again.
    pub fn has_unwritten_records(&self) -> bool {
        self.has_lost_data || self.scan == Some(Scan::Loss) || !self.unrecorded.is_empty()
    }

    /// Makes every stored file unsent, so that those which the relay lacks are uploaded again.
    pub fn relay_lost_data(&mut self) {
        self.has_lost_data = true;
        self.request_scan(Scan::Loss);
        self.open.iter().for_each(|it| self.touch(it));
    }

    /// Makes the files of late references unsent, because the relay may have freed them.
    pub fn queue_again(&mut self, name: &DocumentName, hashes: Vec<Arc<str>>) {
        self.request(Record::Requeue(name.clone(), hashes), Sequel::None);
    }

    /// See [`Queue::prefetch`].
    pub fn prefetch(&mut self, name: DocumentName) {
        self.queue.prefetch(name);
    }

    /// See [`Queue::retry_prefetches`].
    pub fn retry_prefetches(&mut self) {
        self.queue.retry_prefetches();
    }

    fn request_scan(&mut self, scan: Scan) {
        self.due_scan = self.due_scan.max(Some(scan));
    }

    fn current_scan(&self) -> Option<Scan> {
        self.due_scan.max(self.scan)
    }

    fn touch(&self, name: &DocumentName) {
        if self.is_open(name) {
            self.io.emit(Command::Changed(name.clone()));
        }
    }

    fn now(&self) -> Time {
        self.io.with(|it| it.now)
    }

    fn execute_commands(&mut self) {
        use attachments::Command as Queued;
        while let Some(command) = self.queue.poll(self.now()) {
            match command {
                Queued::Upload(file) => self.due.push(file),
                Queued::Check(file) => self.start_check(file),
                Queued::Queued(file) => self.touch(&file.document),
                Queued::Ended(file, ending) => {
                    if ending == Ending::Done {
                        self.reload(&file.document);
                    }
                    self.touch(&file.document);
                    self.io.emit(Command::Ended(file, ending));
                }
                Queued::Report(file, error) => self.io.emit(Command::Report(file, error)),
                Queued::ReadOutbox => self.request_scan(Scan::Retry),
                Queued::SetState(file, state) => {
                    self.request(Record::Change(file, Change::State(state)), Sequel::None);
                }
                Queued::SetReference(file, it) => {
                    self.request(Record::Change(file, Change::Reference(it)), Sequel::None);
                }
                Queued::Prefetch(name) => {
                    self.prefetches.push(Prefetch::new(name.clone()));
                    self.io.emit(Command::ReadReferences(name));
                }
                Queued::Resolve(number, verdict) => {
                    let result = match verdict {
                        Verdict::Saved => Ok(()),
                        Verdict::Discarded => Err(refusal(
                            code::DISCARDED,
                            "an attachment was discarded before it was saved",
                        )),
                        Verdict::Closed => Err(closed()),
                        Verdict::Refused(error) => Err(error),
                    };
                    self.io.emit(Command::Resolve(number, result));
                }
            }
        }
    }
}

fn closed<E: TransferError>() -> E {
    refusal(code::CLOSED, "the document was closed")
}

/// Describes a failed transfer for the queue, with a message that names the file.
fn failure<E: TransferError>(
    FileId { document, sha256 }: &FileId,
    consequence: &str,
    cause: &E,
) -> Failure<E> {
    describe(
        &format!("attachment {sha256} of \"{document}\" {consequence}"),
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

/// Returns the warning about a reference whose file cannot be copied.
fn not_copied<E: TransferError>(file: FileId, cause: &str) -> Command<E> {
    let cause = refusal::<E>(code::ATTACHMENT_MISSING, cause);
    let warning = failure(&file, "was not copied", &cause).error;
    Command::Warn(file, warning)
}
