//! The contract between relays and a store that they share, such as a database.
//!
//! The store keeps a log of *records* for each document. A relay tracks only the documents in use, and
//! keeps a [`Cursor`] into each log. Its one operation is the [`Exchange`]: read what follows the cursor,
//! and optionally append a record. A relay learns of another's changes only after they are committed, so
//! the order of a log is a causal order. See [`Node::share_store`](crate::Node::share_store).

use std::sync::Arc;

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::ids::{DocumentName, PeerId};

/// A position in a document's log. The default is the start of a document that was never purged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The `count` field of the document's [`PurgeRecord`](crate::PurgeRecord); odd while the document is purged.
    pub purges: u64,
    /// The sequence number of the last log record that was read. The first record is 1.
    pub seq: u64,
    /// The unique `Append::stamp` of the last record that was read. A store that has lost records reuses their
    /// sequence numbers, but not their stamps.
    pub stamp: u64,
}

impl Cursor {
    /// Whether the document is purged.
    pub fn is_purged(&self) -> bool {
        self.purges % 2 == 1
    }
}

/// A request about one document, which the store executes atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The document.
    pub document: DocumentName,
    /// How far the relay has read the document's log; `None` in its first request.
    pub cursor: Option<Cursor>,
    /// The record to append, if any.
    pub append: Option<Append>,
    /// The quota prefixes whose usage the relay wants to know.
    pub quotas: Vec<Box<str>>,
}

/// A new record. The store must refuse it in each of these cases:
///
/// - The document is purged.
/// - The cursor is not in the log, because of a purge, a checkpoint or lost records.
/// - A record after the cursor erases content or binds an owner. The relay must check its deltas again.
/// - `exact` is set, and any record follows the cursor.
/// - It has a [serial](crate::serial) change, and so has a record after the cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// A value that is unique to this record.
    pub stamp: u64,
    /// Encoded deltas, in merge order. There may be none if the record only stores a replica ID's owner.
    pub deltas: Vec<Arc<[u8]>>,
    /// The version entries that the deltas raise.
    pub raises: VersionVector,
    /// The new replica IDs and their owners, as in [`Output::Bind`](crate::Output::Bind).
    pub owners: Vec<(ReplicaId, Arc<str>)>,
    /// Whether a delta erases content, which a checkpoint must then remove from earlier records.
    pub erases: bool,
    /// Whether the store must refuse this record if the log has any record after the request's cursor.
    pub exact: bool,
    /// The digest of the document's version after this record. It is valid only if no other record was appended after
    /// the request's cursor.
    pub digest: u64,
    /// Whether the document is [deleted](crate::deletion) at the version that results from this record.
    pub deleted: bool,
}

/// The store's answer to an [`Exchange`]. It describes only committed records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Whether the record was appended and is durable.
    pub appended: bool,
    /// The end of the log, including an appended record.
    pub cursor: Cursor,
    /// Whether the request's cursor was missing or not in the log. `version` and `owners` then describe
    /// the whole document.
    pub reset: bool,
    /// The version entries raised by the log records after the request's cursor, excluding the record that this
    /// request appended.
    pub version: VersionVector,
    /// The deltas of the log records after the request's cursor. The store may omit all of them; subscribers then
    /// catch up through `Output::Load`.
    pub deltas: Vec<Arc<[u8]>>,
    /// The replica IDs and owners stored in the log records after the request's cursor.
    pub owners: Vec<(ReplicaId, Arc<str>)>,
    /// The document's stored size, including an appended record.
    pub bytes: u64,
    /// Whether the log up to `cursor` is also durable on a second machine.
    pub replicated: bool,
    /// The usage of each prefix in [`Exchange::quotas`], including the record that this request appended. A prefix
    /// without documents has a usage of zero.
    pub usage: Vec<QuotaUsage>,
}

/// What the store holds under a quota's prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaUsage {
    /// The prefix.
    pub prefix: Box<str>,
    /// The total stored size.
    pub bytes: u64,
    /// The number of documents that are not empty.
    pub documents: u64,
}

/// A message to all other relays on the store. It may be lost, delayed or repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Broadcast {
    /// A document's log has changed.
    Changed {
        /// The document.
        document: DocumentName,
        /// The sequence number of the log's newest record, or `u64::MAX` after the document was purged or its
        /// purge was undone.
        head: u64,
    },
    /// A client's presence has changed.
    Presence {
        /// The document.
        document: DocumentName,
        /// The client.
        peer: PeerId,
        /// A counter that orders the client's presence updates; the highest wins.
        count: u64,
        /// The application data; `None` when the client leaves.
        state: Option<Arc<[u8]>>,
    },
    /// The sender has started to track a document, and needs its presence states.
    Joined {
        /// The document.
        document: DocumentName,
    },
    /// The payload of [`Node::publish`](crate::Node::publish).
    Notice {
        /// The published bytes.
        payload: Arc<[u8]>,
    },
}
