//! The failures that the driver itself detects. Each shell words them for its app.

use driftwood_sync::{DocumentName, ErrorCode};

/// A failure of the driver. `E` is the shell's error.
#[derive(Clone, Debug)]
pub enum Error<E> {
    /// The app has the document open already.
    AlreadyOpen,
    /// The copy belongs to a user who is no longer signed in.
    AccountChanged,
    /// The token function has returned another user's token, although the namespace belongs to one user.
    OtherUsersToken,
    /// The copies belong to the relays with these addresses, and the client's relay shares no history with them.
    UnrelatedRelay(String),
    /// The document's copy was removed from this device.
    Destroyed,
    /// The user may no longer read the document, so its copy was removed from this device.
    Revoked(DocumentName),
    /// All copies were removed from this device.
    Wiped,
    /// The document was closed.
    Closed,
    /// The document cannot be resealed, because it is plain or has no relay.
    NotEncrypted,
    /// The workspace was closed.
    WorkspaceClosed,
    /// The document must be downloaded first, and no relay is connected.
    NotDownloaded(DocumentName),
    /// The document must be downloaded first, and the relay does not answer.
    NoAnswer(DocumentName),
    /// An asynchronous function of the app has held up a call on the document for too long, and may be waiting for it.
    Blocked(DocumentName),
    /// The document cannot be restored, because a relay has expired it.
    Expired(DocumentName),
    /// The user may not change the document.
    Forbidden(DocumentName),
    /// A relay has refused the change, which has left the document. The text is the rule's message, or explains the code.
    SetAside(ErrorCode, String),
    /// The document has no refused work with that ID. It was retried or dropped meanwhile.
    NoRefusedWork(DocumentName),
    /// Refused work cannot be retried, because it writes in a list element or tree node that the document lacks.
    RetryInDeleted(DocumentName),
    /// Refused work stays in the document, because no relay has sent the document's state.
    NotSetAside(DocumentName),
    /// The stored copy cannot be read.
    Unreadable(E),
    /// The device may have a copy that it cannot read, so the document in memory may lack its content.
    Incomplete,
    /// The outbox cannot be read.
    OutboxUnreadable(E),
    /// The changes of a closed document remain unsent.
    UploadFailed(DocumentName, E),
    /// These closed documents have changes that exist only in memory. The relay's refusal is included, if there is one.
    Unsent(Vec<DocumentName>, Option<E>),
    /// A workspace's document could not be downloaded.
    DownloadFailed(DocumentName, E),
}
