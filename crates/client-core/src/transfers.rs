//! Sequences the transfers of attachments: uploads, copies, downloads, prefetches, evictions and refills.
//!
//! A shell reports events to [`Transfers`], calls [`Transfers::advance`], and executes the commands from [`Transfers::poll`].
//! Requests and work on a file's content are commands, whose results come back through [`Transfers::complete`].
//! The stored state of each file is read and changed through a [`Record`], which a shell may answer at once or later.

mod download;
mod io;
mod machine;
mod records;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use driftwood_sync::{DocumentName, Level, Time};

pub use self::machine::{Documents, Transfers};
pub use self::records::{Change, Record, Recorded, Records};
use crate::attachments::{Ending, FileId, References, Retry, StoredFile};
use crate::code;

/// How long a prefetch waits for files that the relay lacks. A long poll that has begun by then may add 20 seconds.
pub const PREFETCH_WAIT: Duration = Duration::from_secs(10);

/// The limit for an upload part, and for a response in JSON.
pub const BODY_BYTES_MAX: u64 = 64 << 20;

/// A shell's error type.
pub trait TransferError: Clone + Send + Sync + 'static {
    /// Creates an error with a stable code, such as `HASH_MISMATCH`.
    fn new(code: &str, message: String, retry: Retry) -> Self;
    /// Returns the code, which is `STORAGE_FAILED` for a failure of the disk.
    fn code(&self) -> &str;
    /// Returns the message, without the code.
    fn message(&self) -> String;
    /// Returns whether another attempt may succeed.
    fn retry(&self) -> Retry;
}

/// The state of the sync connection, whose relay and token the requests share.
#[derive(Clone, Debug)]
pub enum Link<E> {
    /// No relay is configured.
    Absent,
    /// The first attempt to connect has not ended.
    Connecting,
    /// The relay is connected.
    Online,
    /// The connection is lost.
    Offline,
    /// The relay has refused the login.
    Refused(E),
}

/// Identifies a command that awaits its result, or a [`Task`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// How long a task waits for a connection and for an author's upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// It fails with `OFFLINE` or `ATTACHMENT_MISSING` instead.
    Never,
    /// It waits for a connection, and until this time for the upload.
    Until(Time),
    /// It waits for both.
    Forever,
}

/// A call of the app. It ends with [`Command::Finished`] and the named [`Answer`].
#[derive(Clone, Debug)]
pub enum Task {
    /// Makes sure that this device has an intact copy of a file of this size: `Done`.
    Download(FileId, u64, Wait),
    /// The same, but a copy that is complete already is not verified: `Done`.
    Fetch(FileId, u64, Wait),
    /// Lists the files that the relay has for a document, or none without a relay: `Listing`.
    List(DocumentName, Wait),
    /// Deletes a document's unfinished downloads, and those of its files that the relay confirms. The others become unsent: `Done`.
    Evict(DocumentName, Vec<StoredFile>),
    /// Returns the size limit for a new file, whose size may be known: `Length`.
    SizeLimit(Option<u64>),
}

/// A request to the relay's attachment routes. It is completed with the named [`Answer`], with `Refused`, or with an error if no
/// response arrives.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are the parameters of the routes")]
pub enum Request {
    /// Asks for the relay's limits: `Limits`.
    Limits,
    /// Lists a document's files: `Listing`.
    List(DocumentName),
    /// Starts or resumes an upload. With `copies`, the relay takes the content from a document that the user may read: `Status`.
    Begin {
        file: FileId,
        size: u64,
        copies: bool,
    },
    /// Uploads a part: `Status`.
    Send {
        file: FileId,
        size: u64,
        offset: u64,
        part: Vec<u8>,
    },
    /// Downloads a range: `Range`.
    Receive {
        file: FileId,
        offset: u64,
        length: u64,
    },
    /// Asks about a file. With `wait`, which is `stored` or `replicated`, it is a long poll: `Status`.
    Status {
        file: FileId,
        wait: Option<&'static str>,
    },
}

/// Storage work that can take long. It is completed with the named [`Answer`].
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "sizes and offsets are in bytes")]
pub enum Work {
    /// Describes a complete or wanted file, once no other client of the storage uploads it: `File`. That holds until [`Command::Release`].
    Claim(FileId),
    /// Returns whether the relay was asked to copy a file that this device still lacks: `Flag`.
    WasWanted(FileId),
    /// Describes a complete file: `File`.
    Describe(FileId),
    /// Returns whether a complete file has its hash: `Flag`.
    Verify(FileId),
    /// Reads a part, unless the file is no longer unsent: `Part`.
    Read {
        file: FileId,
        offset: u64,
        length: u64,
    },
    /// Returns the stored length of a download, unless the file is complete: `Length`.
    Received { file: FileId, size: u64 },
    /// Adds a downloaded part if it is the next one: `Done`.
    Append {
        file: FileId,
        size: u64,
        offset: u64,
        part: Vec<u8>,
    },
    /// Settles a download that has all its parts. If its hash is wrong, it is deleted and the flag is false: `Flag`.
    Complete { file: FileId, size: u64 },
    /// Deletes an unfinished download: `Done`.
    DeletePartial { file: FileId, size: u64 },
    /// Deletes a file unless it is unsent: `Done`.
    Delete(FileId),
    /// Deletes all of a document's files but the unsent ones and `kept`. With `requeues`, those become unsent: `Done`.
    Evict {
        document: DocumentName,
        kept: Vec<Arc<str>>,
        requeues: bool,
    },
}

/// The relay's limits in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The largest file.
    pub max_bytes: u64,
    /// The size of an upload part.
    pub part_bytes: u64,
}

/// The relay's state of a file.
#[derive(Clone, Copy, Debug)]
pub struct RemoteStatus {
    /// Whether the relay has the whole file.
    pub is_stored: bool,
    /// Whether the file would survive the loss of that relay.
    pub is_replicated: bool,
    /// Where its upload continues.
    pub offset: u64,
}

/// The result of a [`Request`], a [`Work`] or a [`Task`], each of which names its variant.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the requests and the work describe them")]
pub enum Answer {
    Done,
    Flag(bool),
    File(Option<StoredFile>),
    Part(Option<Vec<u8>>),
    Length(Option<u64>),
    Limits(Limits),
    Listing(References),
    Status(RemoteStatus),
    /// The body, and whether the status was 206.
    Range(Vec<u8>, bool),
    /// An HTTP error status. `code` is `None` if the body is not the relay's.
    Refused {
        status: u16,
        retry_after_s: u32,
        code: Option<String>,
        message: String,
    },
}

/// An action for the shell, from [`Transfers::poll`].
#[derive(Debug)]
pub enum Command<E> {
    /// Make a request that fails after this time, and call [`Transfers::complete`].
    Request(Ticket, Request, Duration),
    /// Do this, and call [`Transfers::complete`].
    Work(Ticket, Work),
    /// The result of a request is no longer needed.
    Abort(Ticket),
    /// An attempt to upload a file has ended, and with it any [`Work::Claim`].
    Release(FileId),
    /// An upload has left the queue.
    Ended(FileId, Ending),
    /// Call [`Transfers::references_read`] with the references in a stored document, or with none if its files are no longer kept.
    ReadReferences(DocumentName),
    /// A download has this many bytes.
    Progressed(Ticket, u64),
    /// A task has ended.
    Finished(Ticket, Result<Answer, E>),
    /// End the wait with this number.
    Resolve(u32, Result<(), E>),
    /// The [`Transfers::status`] of a document may have changed.
    Changed(DocumentName),
    /// Tell the app what has become of a file.
    Report(FileId, E),
    /// Tell the app that the file of a copied reference cannot be queued. No wait fails for that.
    Warn(FileId, E),
    /// Tell the app that the files of a document, or the outbox for `None`, cannot be listed.
    Unreadable(Option<DocumentName>, E),
}

/// How far the files of a document are saved.
#[derive(Clone, Debug)]
pub struct FileStatus<E> {
    /// The highest level that they allow the document to report.
    pub saved: Option<Level>,
    /// The number of files that no relay has.
    pub unsent: u64,
    /// The uploaded and the total bytes of those files, if there are any and the document is open.
    pub upload: Option<(u64, u64)>,
    /// Why one of them is refused.
    pub refusal: Option<E>,
}

/// Creates an error that a retry would not overcome.
fn refusal<E: TransferError>(code: &str, message: impl Into<String>) -> E {
    E::new(code, message.into(), Retry::Never)
}

fn damaged<E: TransferError>(FileId { sha256, .. }: &FileId) -> E {
    refusal(
        code::STORE_CORRUPT,
        format!(
            "the local copy of attachment {sha256} is damaged; attach the file again, or discard it"
        ),
    )
}
