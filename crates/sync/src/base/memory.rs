//! The limits on the memory that peers can make a node allocate.

use std::sync::Arc;

use driftwood_crdt::Delta;

/// For size limits and quotas, a delta counts as at least its uncompressed length divided by this. Ordinary
/// content has a lower compression ratio.
const COMPRESSION_MAX: usize = 8;

/// A client accepts a delta whose decoded size is at most this, or at most [`CLIENT_EXPANSION_MAX`] times its
/// encoded length.
const CLIENT_DECODED_BYTES: usize = 512 << 20;
const CLIENT_EXPANSION_MAX: usize = 8;

/// The size with which an encoded delta counts towards a document's size and its quotas: its length, or an
/// eighth of its uncompressed length if that is more.
pub fn counted_bytes(delta: &[u8]) -> u64 {
    let uncompressed = Delta::uncompressed_len(delta);
    delta.len().max(uncompressed / COMPRESSION_MAX) as u64
}

/// The largest [decoded size](Delta::decode_within) that a client accepts from a peer, for a delta of this length.
pub fn client_decoded_limit(delta_len: usize) -> usize {
    CLIENT_DECODED_BYTES.max(delta_len.saturating_mul(CLIENT_EXPANSION_MAX))
}

/// The holder of a share of memory: a principal, or all clients together if authentication is off.
pub(crate) type User = Option<Arc<str>>;

/// How much memory clients may take on a relay, in bytes. See
/// [`Node::set_memory_limits`](crate::Node::set_memory_limits).
///
/// Without authentication, only the limits for all users apply.
///
/// ```
/// let mut limits = driftwood_sync::MemoryLimits::for_total(640 << 20);
/// assert_eq!(limits.decoded_bytes, 120 << 20);
/// limits.user_bytes = 8 << 20;
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryLimits {
    /// The [decoded size](driftwood_crdt::Delta::decode_within) of one document.
    pub decoded_bytes: u64,
    /// The memory limit for one user. It applies separately to connection state, uploads and downloads.
    pub user_bytes: u64,
    /// The connection state of all users: links, open documents, presence and subscriptions.
    pub state_bytes: u64,
    /// The large deltas in transit for all users. It applies separately to uploads and downloads.
    pub transfer_bytes: u64,
    /// The index of stored documents, replica IDs and attachments.
    pub index_bytes: u64,
}

impl MemoryLimits {
    /// The limits for a relay that may use `bytes` of memory in all.
    pub fn for_total(bytes: u64) -> Self {
        Self {
            decoded_bytes: bytes / 16 * 3,
            user_bytes: (bytes / 16).min(256 << 20),
            state_bytes: bytes / 4,
            transfer_bytes: bytes / 8,
            index_bytes: bytes / 4,
        }
    }

    /// How much one user may take of `all`, a memory limit for all users together.
    pub(crate) fn share(&self, user: &User, all: u64) -> u64 {
        user.as_ref().map_or(all, |_| self.user_bytes.min(all))
    }
}

/// How much a write adds to a document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// The growth of the document's stored size; see [`counted_bytes`].
    pub bytes: u64,
    /// The growth of the document's [decoded size](driftwood_crdt::Delta::decode_within).
    pub decoded_bytes: u64,
}
