//! The attachment queue: which files are uploaded when, and how far a document's files are saved.
//!
//! The shell hashes and stores the files, and makes the HTTP requests. It reports events to the [`Queue`], executes the
//! commands from [`Queue::poll`], and polls again at [`Queue::next_deadline`]. The relay keeps the progress of an upload,
//! so any tab or process can resume it.

mod prefetches;
mod queue;
mod references;
mod retry;
#[cfg(test)]
mod tests;
mod tracker;
mod uploads;

use std::sync::Arc;
use std::time::Duration;

use driftwood_sync::DocumentName;

pub use self::queue::Queue;
pub use self::references::{
    Content, References, Written, hides_removed_files, key_secret, keyed_references, reference_key,
    references, sealed_references,
};
pub use self::retry::Retry;

/// The pause between two requests for the status of a file that is not yet stored or replicated.
pub const POLL_PAUSE: Duration = Duration::from_secs(3);

/// Identifies an attachment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId {
    /// The document that the file belongs to.
    pub document: DocumentName,
    /// The SHA-256 hash of the content, in lowercase hexadecimal.
    pub sha256: Arc<str>,
}

/// The stored state of a file on this device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileState {
    /// It awaits its upload. After a relay has lost data, every file that was not removed does: an upload first asks whether the relay has the file.
    Unsent,
    /// One relay has it.
    Unreplicated,
    /// It is replicated, or it came from a relay, or its upload was given up after its reference was removed.
    Settled,
}

/// Whether a document's content refers to one of its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference {
    /// No reference was seen. The app may keep it elsewhere, so the file is still needed.
    Unseen,
    /// The content refers to the file.
    Present,
    /// The content referred to the file, and no longer does. The file is still uploaded, because older versions refer to it, unless
    /// content was erased or discarded. If it is refused, the shell stores it as [`FileState::Settled`] and reports [`Attempt::Done`].
    Removed,
}

/// A file of an open document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// See [`FileId::sha256`].
    pub sha256: Arc<str>,
    /// The size in bytes.
    pub size: u64,
    /// How far the file is saved.
    pub state: FileState,
    /// Whether this device lacks the content, and the relay is to copy it from another document. The shell then forgets the file.
    pub is_wanted: bool,
    /// Whether the document refers to it.
    pub reference: Reference,
}

/// An unsent file that the current connection may upload.
#[derive(Clone, Debug)]
pub struct OutboxEntry {
    /// The file.
    pub file: FileId,
    /// Whether it was attached under a token with other grants. A refusal is then expected while its document is closed.
    pub has_other_grants: bool,
}

/// A relay's answer about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteState {
    /// Whether the relay has the whole file.
    pub is_stored: bool,
    /// Whether the file would survive the loss of that relay.
    pub is_replicated: bool,
}

/// A failed request or storage operation.
#[derive(Clone, Debug)]
pub struct Failure<E> {
    /// The stable error code, such as `FORBIDDEN`.
    pub code: Arc<str>,
    /// Whether another attempt may succeed.
    pub retry: Retry,
    /// The shell's error, which the queue hands back in its commands.
    pub error: E,
}

/// The result of a [`Command::Upload`].
#[derive(Clone, Debug)]
pub enum Attempt<E> {
    /// The stored file is no longer unsent, because a relay has it, or it was discarded or is no longer needed.
    Done,
    /// The connection was lost, or its user changed.
    Interrupted,
    /// The attempt failed.
    Failed(Failure<E>),
}

/// Why an upload has left the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// See [`Attempt::Done`]. If the document is open, the shell must call [`Queue::set_files`].
    Done,
    /// No relay is reachable.
    Interrupted,
    /// The upload was refused, or failed too often.
    Failed,
}

/// The end of a [`Queue::wait`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict<E> {
    /// All awaited files have reached the level.
    Saved,
    /// An awaited file was deleted from this device first.
    Discarded,
    /// The document was closed first.
    Closed,
    /// An awaited file was refused.
    Refused(E),
}

/// An action for the shell, from [`Queue::poll`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command<E> {
    /// An upload has entered the queue. Keep the client running until [`Command::Ended`].
    Queued(FileId),
    /// Upload the file if it is still unsent, and store its new state. Call [`Queue::progressed`] before each part, and
    /// [`Queue::attempted`] at the end.
    Upload(FileId),
    /// An upload has left the queue. If the file is still unsent, the next reading of the outbox queues it again.
    Ended(FileId, Ending),
    /// Tell the app that the file remains unsent.
    Report(FileId, E),
    /// Call [`Queue::outbox_read`], and [`Queue::set_files`] for the open documents.
    ReadOutbox,
    /// Ask a relay whether the file is replicated, and call [`Queue::checked`]. The request may be a long poll.
    Check(FileId),
    /// Store this state for the file, and call [`Queue::set_files`]. If that fails, pass the failure to [`Queue::checked`].
    SetState(FileId, FileState),
    /// Store this for the file, and call [`Queue::set_files`]. A file whose reference returns after its removal becomes unsent.
    SetReference(FileId, Reference),
    /// Download the files that the stored document refers to, without waiting for missing ones. Then call [`Queue::prefetched`].
    Prefetch(DocumentName),
    /// End the wait with this number.
    Resolve(u32, Verdict<E>),
}

/// How far the files of an open document are saved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of files that no relay has.
    pub unsent: u32,
    /// The number of files that only one relay has.
    pub unreplicated: u32,
    /// The uploaded part of `total_bytes`.
    pub sent_bytes: u64,
    /// The size of the unsent files.
    pub total_bytes: u64,
}
