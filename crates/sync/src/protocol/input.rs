//! The inputs that the I/O layer passes to a node.

use std::net::IpAddr;
use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::base::purge_record::{PurgeId, PurgeRecord};
use crate::base::rights::{Rights, Token};

/// The kind of peer on a link, as known when it connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LinkKind {
    /// A client's connection to a relay.
    Up,
    /// An incoming connection. It becomes [`LinkKind::Mesh`] if the handshake shows that both ends are
    /// relays.
    Down,
    /// A connection between two relays.
    Mesh,
    /// A direct connection between two clients, such as browser tabs. Such clients are called *siblings*.
    /// Both ends must use this kind.
    Tab,
}

/// An input for [`Node::handle`](crate::Node::handle).
#[derive(Clone, Debug)]
pub enum Input {
    /// Starts syncing a document.
    ///
    /// A relay's I/O layer opens all stored documents at start-up; the node opens others on demand. Opening a
    /// document again raises its version and replaces `own`, which is how a client continues after
    /// [`Output::Forked`](crate::Output::Forked).
    Open {
        /// The document.
        document: DocumentName,
        /// The durable version.
        version: VersionVector,
        /// The local replica ID; `None` on a relay.
        own: Option<ReplicaId>,
    },
    /// Stops syncing a document.
    Shut {
        /// The document.
        document: DocumentName,
    },
    /// Restores a purge record that was stored for [`Output::Mark`](crate::Output::Mark). Send these at
    /// start-up, before any document. Relays only.
    Mark {
        /// The purge record.
        mark: PurgeRecord,
    },
    /// Permanently deletes a document on all relays, or lifts an earlier purge.
    /// [`Node::purge_record`](crate::Node::purge_record) reports the progress. Relays only.
    Purge {
        /// The document.
        document: DocumentName,
        /// `true` undoes an earlier purge, so that the document name can be used again.
        lift: bool,
    },
    /// Answers [`Output::Purge`](crate::Output::Purge). All earlier outputs must have been answered
    /// first.
    Purged {
        /// The documents whose data is gone.
        ids: Vec<PurgeId>,
    },
    /// A link has connected.
    Connected {
        /// An ID for the link that has not been used before.
        link: LinkId,
        /// The kind of peer.
        kind: LinkKind,
    },
    /// States a peer's network address, for [`Limits::address`](crate::Limits). Optional; send it after
    /// `Connected`.
    Address {
        /// The link.
        link: LinkId,
        /// The peer's address.
        address: IpAddr,
    },
    /// Accepts the token of [`Output::Login`](crate::Output::Login).
    Admitted {
        /// The link.
        link: LinkId,
        /// The token's identity and permissions.
        rights: Rights,
    },
    /// Refuses the token of [`Output::Login`](crate::Output::Login).
    Denied {
        /// The link.
        link: LinkId,
    },
    /// Replaces [`Config::token`](crate::Config), on existing outgoing links and on future ones.
    Token {
        /// The token.
        token: Token,
    },
    /// Restores a replica ID's owner that was stored for [`Output::Bind`](crate::Output::Bind). Send
    /// these at start-up.
    Bound {
        /// The document.
        document: DocumentName,
        /// The replica ID.
        replica: ReplicaId,
        /// The user who owns the replica ID.
        principal: Arc<str>,
    },
    /// A link has closed. This input is optional but harmless after [`Output::Disconnect`](crate::Output::Disconnect).
    Disconnected {
        /// The link.
        link: LinkId,
    },
    /// A whole message has arrived.
    Received {
        /// The link that delivered it.
        link: LinkId,
        /// The payload of one binary frame.
        bytes: Vec<u8>,
    },
    /// A WebSocket text frame has arrived, which is a protocol error.
    ReceivedText {
        /// The link that delivered it.
        link: LinkId,
    },
    /// A local commit that the I/O layer's document already contains. The node asks the I/O layer to store it, and
    /// sends it once it is durable.
    Local {
        /// The document.
        document: DocumentName,
        /// The encoded delta.
        delta: Arc<[u8]>,
    },
    /// All changes up to `version` are durable.
    Flushed {
        /// The document.
        document: DocumentName,
        /// The version vector entries that are now durable. They are merged with earlier ones, so a partial vector
        /// is allowed.
        version: VersionVector,
    },
    /// A relay's store found the document corrupt and has reset it to empty.
    Lost {
        /// The document.
        document: DocumentName,
    },
    /// A write to storage failed, and nothing is acknowledged.
    ///
    /// A relay rolls back to its durable version, notifies the subscribers, and requests the changes again later.
    /// A client's I/O layer retries the write itself and then sends [`Input::Flushed`].
    StoreFailed {
        /// The document.
        document: DocumentName,
        /// [`ErrorCode::StorageFull`] or [`ErrorCode::StoreCorrupt`].
        code: ErrorCode,
    },
    /// Answers [`Output::Load`](crate::Output::Load). Late and duplicate answers are tolerated.
    Loaded {
        /// The link that needs the changes.
        link: LinkId,
        /// The document.
        document: DocumentName,
        /// Deltas in merge order, starting at the requested version. They may stop before the durable version; the node
        /// then requests the rest. Empty if nothing is missing or the load failed. Each delta is at most
        /// [`Limits::delta_bytes`](crate::Limits) long.
        deltas: Vec<Arc<[u8]>>,
    },
    /// The I/O layer could not merge the delta of an [`Output::Store`](crate::Output::Store).
    Refused {
        /// The document.
        document: DocumentName,
        /// The link that delivered the delta: the `origin` field of the `Output::Store`.
        link: Option<LinkId>,
        /// Why the delta could not be merged.
        code: ErrorCode,
        /// The document's version without the refused delta.
        version: VersionVector,
        /// For [`ErrorCode::NeedSkeleton`], the referenced elements that the document lacks.
        anchors: Vec<Dot>,
    },
    /// Sets this node's presence in a document.
    Presence {
        /// The document.
        document: DocumentName,
        /// At most 4 KiB of application data; `None` ends the presence.
        state: Option<Arc<[u8]>>,
    },
    /// A link's send queue has exceeded [`Limits::backlog_bytes`](crate::Limits).
    Congested {
        /// The link.
        link: LinkId,
    },
    /// A congested link's send queue is empty again.
    Drained {
        /// The link.
        link: LinkId,
    },
    /// One document's stream is congested, on a transport with independent streams such as QUIC.
    Crowded {
        /// The link.
        link: LinkId,
        /// The stream's document, identified by the `channel` field of [`Output::Send`](crate::Output::Send).
        channel: Channel,
    },
    /// A congested stream's send queue is empty again.
    Cleared {
        /// The link.
        link: LinkId,
        /// The stream's document, identified by the `channel` field of [`Output::Send`](crate::Output::Send).
        channel: Channel,
    },
    /// The time of [`Node::next_deadline`](crate::Node::next_deadline) has been reached.
    Tick,
}
