//! The actions that a node asks its I/O layer to perform.

use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::base::error::{ErrorCode, ProtocolError};
use crate::base::ids::{Channel, DocumentName, LinkId, PeerId};
use crate::base::purge_record::{PurgeId, PurgeRecord};
use crate::base::rights::Token;

/// An encoded message, shared between its recipients.
pub type Frame = Arc<[u8]>;

/// The durability level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// Durable on this device.
    Local,
    /// Durable on one relay.
    Relay,
    /// Durable on two relays or more.
    Replicated,
}

/// An action for the I/O layer. It must execute all of them, in order, before its next call to the node.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send a message as one binary frame.
    ///
    /// A transport may multiplex documents. It must keep the order within each `channel`, including
    /// `None`, and deliver each message after all earlier ones without a channel.
    Send {
        /// The recipient.
        link: LinkId,
        /// This node's channel, if the message is about one document.
        channel: Option<Channel>,
        /// The encoded message.
        frame: Frame,
    },
    /// Verify a token. Answer with [`Input::Admitted`](crate::Input::Admitted) or
    /// [`Input::Denied`](crate::Input::Denied) before passing on further messages from the link.
    /// Authenticating relays only.
    Login {
        /// The link.
        link: LinkId,
        /// The token.
        token: Token,
    },
    /// Store a replica ID's owner, durably no later than the next `Store`. Restore it at start-up with
    /// [`Input::Bound`](crate::Input::Bound). Authenticating relays only. A relay also uses this output, with
    /// unused replica IDs, to store [credits](crate::Credit) and evidence that its store has lost changes; `principal` then
    /// starts with a NUL character.
    Bind {
        /// The document.
        document: DocumentName,
        /// The replica ID.
        replica: ReplicaId,
        /// The user who owns the replica ID.
        principal: Arc<str>,
    },
    /// Store or replace a purge record, durably before the next `Purge`. Restore it at start-up with
    /// [`Input::Mark`](crate::Input::Mark). Relays only.
    Mark {
        /// The purge record.
        mark: PurgeRecord,
    },
    /// Erase all data of these documents, then answer with [`Input::Purged`](crate::Input::Purged).
    /// Relays only.
    Purge {
        /// The documents, which may include unknown ones.
        ids: Vec<PurgeId>,
    },
    /// Append a delta to storage, make it durable, and answer with
    /// [`Input::Flushed`](crate::Input::Flushed). A client merges a remote delta into its document
    /// first.
    Store {
        /// The document.
        document: DocumentName,
        /// The validated delta, exactly as received.
        delta: Arc<[u8]>,
        /// The version that the delta depends on.
        from: VersionVector,
        /// The version vector entries that the delta raises.
        to: VersionVector,
        /// The link that delivered it; `None` for a local commit.
        origin: Option<LinkId>,
    },
    /// Read the changes after `since`, and answer with [`Input::Loaded`](crate::Input::Loaded). They
    /// must be durable, so flush first.
    Load {
        /// The link that needs the changes.
        link: LinkId,
        /// The document.
        document: DocumentName,
        /// The peer's version.
        since: VersionVector,
        /// Garbage-collected elements that the peer needs. If there are any, answer with one delta from
        /// `Doc::delta_with_anchors`.
        anchors: Vec<Dot>,
    },
    /// Close a link after sending its queued messages. The node has already removed it.
    Disconnect {
        /// The link.
        link: LinkId,
        /// The WebSocket close code.
        code: u16,
        /// The error that closes the link. Its name is the WebSocket close reason.
        reason: ErrorCode,
    },
    /// Changes have reached a durability level. A relay reports only `Replicated`, when another relay
    /// has them.
    Saved {
        /// The document.
        document: DocumentName,
        /// The durability level.
        level: Level,
        /// The version vector entries that have reached the level. Merge them with those of earlier `Saved` outputs.
        version: VersionVector,
    },
    /// Another participant's presence has changed. Clients only.
    Presence {
        /// The document.
        document: DocumentName,
        /// The owner of the presence.
        peer: PeerId,
        /// The application data; `None` when the peer leaves.
        state: Option<Arc<[u8]>>,
    },
    /// This node has every change that the peer had when it opened the document.
    Synced {
        /// The document.
        document: DocumentName,
        /// The link.
        link: LinkId,
    },
    /// The local replica ID is also in use elsewhere. Retire it and open the document again with a new
    /// one. Local changes whose dots collide with the other writer's do not reach peers.
    Forked {
        /// The document.
        document: DocumentName,
        /// The replica ID to retire.
        replica: ReplicaId,
    },
    /// An error to log or display.
    Problem {
        /// The affected document, if any.
        document: Option<DocumentName>,
        /// The affected link, if any.
        link: Option<LinkId>,
        /// The error.
        error: ProtocolError,
    },
}
