//! The messages for the handshake, documents and anti-entropy. The `wire` module encodes them.

use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::algo::riblt::Symbol;
use crate::base::config::Role;
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName, NodeId, PeerId};
use crate::base::purge_record::{PurgeRecord, RelayId};
use crate::base::rights::Token;
use crate::protocol::output::Level;

/// The first message in either direction.
#[derive(Clone, PartialEq, Eq)]
pub struct Hello {
    /// The sender's oldest protocol version, which determines this message's layout.
    pub version_min: u64,
    /// The sender's newest protocol version.
    pub version_max: u64,
    /// The sender's role.
    pub role: Role,
    /// The sender's ID.
    pub node: NodeId,
    /// The connecting side's authentication token.
    pub token: Option<Vec<u8>>,
    /// The sender's program name and version.
    pub agent: String,
}

impl std::fmt::Debug for Hello {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hello")
            .field("versions", &(self.version_min, self.version_max))
            .field("role", &self.role)
            .field("node", &self.node)
            .field("token", &self.token.as_ref().map(|_| "..."))
            .field("agent", &self.agent)
            .finish()
    }
}

/// One document in a relay's change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedEntry {
    /// The position of the document's latest update in the relay's change feed.
    pub number: u64,
    /// The document.
    pub document: DocumentName,
    /// The digest of the document's durable version vector.
    pub digest: u64,
}

/// One batch of entries from a relay's change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedPage {
    /// The position in the change feed after which this batch starts, as requested.
    pub after: u64,
    /// The last position in the change feed that this batch covers.
    pub upto: u64,
    /// Whether the change feed has more entries after this batch.
    pub more: bool,
    /// The entries, in feed order.
    pub documents: Vec<FeedEntry>,
}

/// A range of symbols (cells of an invertible Bloom lookup table) that encode a relay's set of documents, for set
/// reconciliation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Symbols {
    /// The key with which the documents were hashed into the symbols.
    pub secret: [u64; 2],
    /// The latest position in the sender's change feed when it computed the symbols.
    pub number: u64,
    /// The index of the first symbol.
    pub from: u64,
    /// The symbols; empty if the sender will provide no more.
    pub symbols: Vec<Symbol>,
}

/// A batch of a relay's purge records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeRecords {
    /// The sender's persistent ID.
    pub relay: RelayId,
    /// The sum of the hashes of all purge records that the sender has.
    pub digest: u64,
    /// The records. An empty batch asks the receiver to compare digests.
    pub marks: Vec<PurgeRecord>,
}

/// A byte range of a large delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The sender's channel for the document.
    pub channel: Channel,
    /// The FNV-1a hash of the whole delta, which identifies the transfer.
    pub hash: u64,
    /// The length of the whole delta.
    pub total: u64,
    /// The start of the range.
    pub offset: u64,
    /// The bytes of the range. There is at least one, and the range ends within `total`.
    pub bytes: Arc<[u8]>,
}

/// A message for the handshake, a document or anti-entropy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The handshake. It is sent first, and only once.
    Hello(Hello),
    /// Subscribes to a document and requests the changes after `version`.
    Open {
        /// The sender's channel for the document.
        channel: Channel,
        /// The document.
        document: DocumentName,
        /// The sender's version.
        version: VersionVector,
        /// The sender's replica ID, if it writes.
        own: Option<ReplicaId>,
    },
    /// Unsubscribes from a document and closes its channel.
    Shut {
        /// The sender's channel for the document.
        channel: Channel,
    },
    /// Changes to a document.
    Delta {
        /// The sender's channel for the document.
        channel: Channel,
        /// The encoded delta.
        delta: Arc<[u8]>,
    },
    /// A delta in the compact encoding, sent without its header. The receiver restores the header from an earlier
    /// delta with the same replica ID and the same minute in its timestamp.
    Next {
        /// The sender's channel for the document.
        channel: Channel,
        /// The delta without its header (the replica ID and the minute of its timestamp).
        step: Arc<[u8]>,
    },
    /// A byte range of a large delta.
    Part(Part),
    /// Acknowledges parts of a large delta and requests more.
    Want {
        /// The sender's channel for the document.
        channel: Channel,
        /// The FNV-1a hash of the whole delta, which identifies the transfer.
        hash: u64,
        /// The number of contiguous bytes received.
        offset: u64,
    },
    /// Acknowledges that changes are durable.
    Ack {
        /// The sender's channel for the document.
        channel: Channel,
        /// [`Level::Relay`] or [`Level::Replicated`].
        level: Level,
        /// The acknowledged entries.
        version: VersionVector,
    },
    /// Requests all changes after `version` again.
    Gap {
        /// The sender's channel for the document.
        channel: Channel,
        /// The sender's version.
        version: VersionVector,
    },
    /// Reports an error.
    Error {
        /// The kind of error.
        code: ErrorCode,
        /// The *receiver's* channel for the affected document, because the sender may have none.
        about: Option<Channel>,
        /// An offset, limit, delay or time, depending on the code; otherwise 0.
        value: u64,
    },
    /// Requests garbage-collected elements that a delta references, with their ancestors.
    NeedSkeleton {
        /// The sender's channel for the document.
        channel: Channel,
        /// The missing elements; empty means all.
        dots: Vec<Dot>,
    },
    /// Requests the next batch of entries from another relay's change feed.
    Since {
        /// The last position in the receiver's change feed that the sender has processed.
        after: u64,
    },
    /// A batch of change feed entries, in reply to a `Since` request.
    Changes(FeedPage),
    /// Requests symbols from another relay for set reconciliation.
    Survey {
        /// The number of symbols already received.
        from: u64,
        /// The `Symbols::number` of the symbols received so far: the change feed position at which they were computed.
        number: u64,
    },
    /// Symbols for set reconciliation, in reply to a `Survey` request.
    Symbols(Symbols),
    /// Ends set reconciliation between relays.
    Unmatched {
        /// The `Symbols::number` of the decoded symbols: the position in the receiver's change feed at which they
        /// were computed.
        number: u64,
        /// The latest position in the sender's change feed at the time of the comparison.
        head: u64,
        /// The hashes of the documents that differ, as the receiver hashed them, in ascending order. Each hash covers a
        /// document's name and version, and is one that the sender does not have.
        items: Vec<u64>,
    },
    /// Replicates purge records between relays.
    Marks(PurgeRecords),
    /// Updates a peer's presence.
    Presence {
        /// The sender's channel for the document.
        channel: Channel,
        /// The owner of the presence.
        peer: PeerId,
        /// A counter that increases with each presence update, so that the newest update wins whichever route it takes.
        count: u64,
        /// The application data; `None` when the peer leaves.
        state: Option<Arc<[u8]>>,
    },
    /// Renews a token, or presents the accepting relay's token on a link between relays.
    Login {
        /// The token.
        token: Token,
    },
    /// Requests a `Pong`.
    Ping {
        /// Echoed in the reply.
        number: u64,
    },
    /// Answers `Ping`.
    Pong {
        /// The number of the ping.
        number: u64,
    },
}

impl Message {
    /// The sender's channel, if the message is about one document. `None` for an `Error`, which uses the
    /// receiver's channel.
    pub fn channel(&self) -> Option<Channel> {
        match self {
            Self::Open { channel, .. }
            | Self::Shut { channel }
            | Self::Delta { channel, .. }
            | Self::Next { channel, .. }
            | Self::Part(Part { channel, .. })
            | Self::Want { channel, .. }
            | Self::Ack { channel, .. }
            | Self::Gap { channel, .. }
            | Self::NeedSkeleton { channel, .. }
            | Self::Presence { channel, .. } => Some(*channel),
            Self::Hello(_)
            | Self::Login { .. }
            | Self::Error { .. }
            | Self::Since { .. }
            | Self::Changes(_)
            | Self::Survey { .. }
            | Self::Symbols(_)
            | Self::Unmatched { .. }
            | Self::Marks(_)
            | Self::Ping { .. }
            | Self::Pong { .. } => None,
        }
    }
}

/// The most purge records in one message.
pub(crate) const PURGE_RECORDS_MAX: usize = 256;
