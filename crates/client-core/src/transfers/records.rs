//! The requests for the stored states of files, and their order.
//!
//! A browser answers them later, and a data folder at once. Each document has one *lane*, and the outbox has another. A lane runs one
//! request at a time, so no removal can come between a refusal and its record, and no listing can undo a later change.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_sync::DocumentName;

use crate::attachments::{FileId, FileState, OutboxEntry, Reference, StoredFile};

/// A request for the records of a user's files. A change skips a file that was deleted, and is durable when it is answered.
///
/// The answer is the named [`Recorded`], or `Failed`.
#[derive(Clone, Debug)]
pub enum Record {
    /// Lists the complete and the wanted files of a document: `Files`.
    List(DocumentName),
    /// Lists the unsent files of all documents: `Outbox`. Without `is_thorough`, it only follows what other clients do.
    #[allow(missing_docs, reason = "the variant describes it")]
    Outbox { is_thorough: bool },
    /// Makes the files of added references unsent. Each has a hash and a size. If the document lacks one, the content comes from
    /// another document on this device. Without such a document, the file is wanted: `Carried`.
    Carry(DocumentName, Vec<(Arc<str>, u64)>),
    /// Changes the record of one file: `Done`, with `false` if a file whose want was to end has got its content.
    Change(FileId, Change),
    /// Settles a file if its reference was removed: `Done`, with whether it did.
    AbandonIfRemoved(FileId),
    /// Makes a document's files with these hashes unsent, except for removed ones: `Done`, with whether it has any.
    Requeue(DocumentName, Vec<Arc<str>>),
    /// Makes all files unsent, except for removed ones and those of purged documents: `Done`.
    RequeueAll,
}

impl Record {
    /// Returns the document that it concerns, unless it concerns all.
    pub fn document(&self) -> Option<&DocumentName> {
        match self {
            Self::List(name) | Self::Carry(name, _) | Self::Requeue(name, _) => Some(name),
            Self::Change(file, _) | Self::AbandonIfRemoved(file) => Some(&file.document),
            Self::Outbox { .. } | Self::RequeueAll => None,
        }
    }
}

/// A change to the record of a file.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    /// Sets how far the file is saved.
    State(FileState),
    /// Sets whether the document refers to it. A file whose reference returns becomes unsent.
    Reference(Reference),
    /// Records that the relay was asked to copy a wanted file, and whether it had the content.
    EndWant(bool),
}

/// The answer to a [`Record`].
#[allow(missing_docs, reason = "the requests describe them")]
pub enum Recorded<E> {
    Files(Vec<StoredFile>),
    /// The entries, and the failure that has ended the listing early.
    Outbox(Vec<OutboxEntry>, Option<E>),
    /// The hashes of the files that could not be recorded, each with the cause.
    Carried(Vec<(Arc<str>, E)>),
    Done(bool),
    Failed(E),
}

/// Records that are read and written at once. Each method serves the [`Record`] of its name.
#[allow(
    clippy::missing_errors_doc,
    missing_docs,
    reason = "each method fails if storage does"
)]
pub trait Records<E> {
    fn files(&self, document: &DocumentName) -> Result<Vec<StoredFile>, E>;
    /// It adds the entries to `found`, also those that precede a failure.
    fn outbox(&self, found: &mut Vec<OutboxEntry>) -> Result<(), E>;
    fn carry(&mut self, file: &FileId, size: u64) -> Result<(), E>;
    fn change(&mut self, file: &FileId, change: Change) -> Result<(), E>;
    fn abandon_if_removed(&mut self, file: &FileId) -> Result<bool, E>;
    fn requeue(&mut self, document: &DocumentName, hashes: &[Arc<str>]) -> Result<bool, E>;
    fn requeue_all(&mut self, is_purged: &dyn Fn(&DocumentName) -> bool) -> Result<(), E>;

    /// Answers a request.
    fn answer(
        &mut self,
        record: &Record,
        is_purged: &dyn Fn(&DocumentName) -> bool,
    ) -> Recorded<E> {
        let result = match record {
            Record::List(name) => self.files(name).map(Recorded::Files),
            Record::Outbox { .. } => {
                let mut found = Vec::new();
                let failure = self.outbox(&mut found).err();
                Ok(Recorded::Outbox(found, failure))
            }
            Record::Carry(document, files) => {
                let carry = |(sha256, size): &(Arc<str>, u64)| {
                    let (document, sha256) = (document.clone(), sha256.clone());
                    let file = FileId { document, sha256 };
                    self.carry(&file, *size).err().map(|it| (file.sha256, it))
                };
                Ok(Recorded::Carried(files.iter().filter_map(carry).collect()))
            }
            Record::Change(file, change) => {
                self.change(file, *change).map(|()| Recorded::Done(true))
            }
            Record::AbandonIfRemoved(file) => self.abandon_if_removed(file).map(Recorded::Done),
            Record::Requeue(name, hashes) => self.requeue(name, hashes).map(Recorded::Done),
            Record::RequeueAll => self.requeue_all(is_purged).map(|()| Recorded::Done(true)),
        };
        result.unwrap_or_else(Recorded::Failed)
    }
}

/// The machine's next step after an answer, if the request does not imply it.
pub(super) enum Sequel<E> {
    None,
    /// It ends the file's upload.
    EndUpload,
    /// It reports this refusal of the file's upload, unless the file was abandoned.
    Refuse(E),
    /// It compares the listed files with the content of a closed document.
    Review(crate::attachments::Content),
}

/// The requests about one document, or about the outbox.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Lane<E> {
    /// The first one is running if `is_running`.
    requests: VecDeque<(Record, Sequel<E>)>,
    is_running: bool,
    /// Whether the document's files are listed after the other requests.
    pub(super) needs_listing: bool,
    /// Whether it has changed a record, or is about to.
    pub(super) has_changes: bool,
    /// Whether the next listing may show more unsent files than the last.
    pub(super) may_add_unsent: bool,
    /// The files of added references that no listing has shown yet.
    pub(super) carried: Vec<Arc<str>>,
}

impl<E> Default for Lane<E> {
    fn default() -> Self {
        Self {
            requests: VecDeque::new(),
            is_running: false,
            needs_listing: false,
            has_changes: false,
            may_add_unsent: false,
            carried: Vec::new(),
        }
    }
}

impl<E> Lane<E> {
    pub(super) fn push(&mut self, record: Record, sequel: Sequel<E>) {
        self.has_changes |= !matches!(record, Record::List(_) | Record::Outbox { .. });
        self.may_add_unsent |= matches!(
            record,
            Record::Carry(..)
                | Record::Requeue(..)
                | Record::Change(_, Change::State(FileState::Unsent))
        );
        self.requests.push_back((record, sequel));
    }

    /// Starts the next request, unless one is running.
    pub(super) fn start(&mut self, document: Option<&DocumentName>) -> Option<Record> {
        if let Some(name) = document.filter(|_| self.needs_listing && self.requests.is_empty()) {
            self.needs_listing = false;
            self.push(Record::List(name.clone()), Sequel::None);
        }
        let (record, _) = self.requests.front().filter(|_| !self.is_running)?;
        self.is_running = true;
        Some(record.clone())
    }

    /// Takes the running request.
    pub(super) fn end(&mut self) -> Option<(Record, Sequel<E>)> {
        std::mem::take(&mut self.is_running).then(|| self.requests.pop_front())?
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(super) fn is_carrying(&self) -> bool {
        self.requests
            .iter()
            .any(|it| matches!(it.0, Record::Carry(..)))
    }
}
