//! The commands that a shell executes.

use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::{
    Channel, DocumentName, ErrorCode, Event, Frame, Level, LinkId, PeerId, ProtocolError,
};

use crate::comparison_state::ComparisonState;
use crate::problem::Impact;
use crate::status::Goal;

/// An action for the shell, from [`Core::poll`](crate::Core::poll).
#[derive(Clone, Debug)]
pub enum Command {
    /// Send a message; see [`driftwood_sync::Output::Send`].
    Send {
        /// The recipient.
        link: LinkId,
        /// The stream, on a transport that has several.
        channel: Option<Channel>,
        /// The encoded message.
        frame: Frame,
    },
    /// Close a link after sending its queued messages.
    Disconnect {
        /// The link.
        link: LinkId,
        /// The WebSocket close code.
        code: u16,
        /// The error, whose name is the close reason.
        reason: ErrorCode,
    },
    /// Merge a peer's delta into the document. If that fails, call [`Core::refuse`](crate::Core::refuse) before the next poll.
    /// Otherwise a [`Command::Store`] follows.
    Merge {
        /// The document.
        document: DocumentName,
        /// The encoded delta.
        delta: Arc<[u8]>,
        /// The link that delivered it.
        link: LinkId,
    },
    /// Append a delta to the document's log, and call [`Core::stored`](crate::Core::stored) once it is durable.
    Store {
        /// The document.
        document: DocumentName,
        /// The encoded delta.
        delta: Arc<[u8]>,
        /// The version that the delta depends on.
        from: VersionVector,
        /// The version entries that the delta raises.
        to: VersionVector,
        /// Whether the delta needs uploading. A shell with a stored outbox adds an entry in the same transaction.
        is_unsent: bool,
    },
    /// Encode the changes that a peer lacks, and pass them to [`Core::exported`](crate::Core::exported).
    Export {
        /// The document.
        document: DocumentName,
        /// The link to the peer.
        link: LinkId,
        /// The peer's version.
        since: VersionVector,
        /// Garbage-collected elements that the peer needs; see `Doc::delta_with_anchors`.
        anchors: Vec<Dot>,
    },
    /// Read which documents have unsent changes, and pass them to [`Core::outbox_read`](crate::Core::outbox_read).
    ReadOutbox,
    /// Read a closed document, and call [`Core::open`](crate::Core::open) or [`Core::fail`](crate::Core::fail).
    Load {
        /// The document.
        document: DocumentName,
        /// Why it is needed.
        goal: Goal,
    },
    /// Finish storing a document, and then [`Core::close`](crate::Core::close) it if it still
    /// [`is_unloading`](crate::Core::is_unloading).
    Unload {
        /// The document.
        document: DocumentName,
        /// Why it was open.
        goal: Goal,
    },
    /// Read the state that [`Command::StoreComparison`] stored for the current user and relays. Then call
    /// [`Core::comparison_read`](crate::Core::comparison_read) or [`Core::comparison_failed`](crate::Core::comparison_failed).
    ReadComparison,
    /// List the current user's stored documents that belong to these relays. Then call
    /// [`Core::copies_listed`](crate::Core::copies_listed) or [`Core::comparison_failed`](crate::Core::comparison_failed).
    ListCopies {
        /// Only the documents that are [pending](ComparisonState::is_pending) in this state are needed.
        state: ComparisonState,
        /// Whether the device had no stored state. Nothing then suggests that older copies came from these relays.
        is_first: bool,
    },
    /// Store this state, no earlier than the writes that [`Notice::AcksWithdrawn`] has caused.
    StoreComparison(ComparisonState),
    /// Pass the time of the system clock to [`Core::clock_read`](crate::Core::clock_read). The time in other calls never
    /// decreases, so it does not show a correction.
    ReadClock,
    /// Ask the app for a new token, and then call [`Core::renew_token_before`](crate::Core::renew_token_before) again.
    RenewToken,
    /// Tell the app, if it is interested.
    Notify(Notice),
}

/// A notification that needs no answer.
#[derive(Clone, Debug)]
pub enum Notice {
    /// More changes became durable.
    Saved {
        /// The document.
        document: DocumentName,
        /// The durability level.
        level: Level,
        /// The version entries that were raised.
        version: VersionVector,
    },
    /// A peer updated its presence.
    Presence {
        /// The document.
        document: DocumentName,
        /// The peer.
        peer: PeerId,
        /// The new state, or `None` if the peer left.
        state: Option<Arc<[u8]>>,
    },
    /// The document has all changes that the peer held when it opened the document.
    Synced {
        /// The document.
        document: DocumentName,
        /// The link to the peer.
        link: LinkId,
    },
    /// Another writer has used this replica ID, so it must be retired.
    Forked {
        /// The document.
        document: DocumentName,
        /// The ID.
        replica: ReplicaId,
    },
    /// A protocol error occurred.
    Problem {
        /// The affected document, if any.
        document: Option<DocumentName>,
        /// The affected link, if any.
        link: Option<LinkId>,
        /// The error.
        error: ProtocolError,
        /// What follows from the error.
        impact: Impact,
    },
    /// The [`Core::status`](crate::Core::status) of a document with the goal [`Goal::Confirm`] may have changed.
    Status(DocumentName),
    /// An open document has nothing to upload any more; see [`Progress::abandoned`](crate::Progress::abandoned).
    UploadAbandoned(DocumentName),
    /// A relay refused the changes of a closed document. A retry that gets the same error is not reported.
    UploadFailed(DocumentName, ProtocolError),
    /// A document of a workspace could not be downloaded. It is tried again later.
    DownloadFailed(DocumentName, ProtocolError),
    /// A workspace's entries or status may have changed, or [`Core::take_fetched`](crate::Core::take_fetched) has documents.
    Workspace,
    /// The connected relay may lack data that a relay has acknowledged. Later sessions repeat this notice, until the stored
    /// documents have been compared with the relay's.
    RelayLostData,
    /// The acknowledgements of an open document were withdrawn, because a relay may have lost those changes. The shell replaces
    /// the stored ones with those of [`Core::progress`](crate::Core::progress), and adds an outbox entry if changes are unsent.
    AcksWithdrawn(DocumentName),
    /// Any other event of the protocol.
    Event(Event),
}
