//! Bounds the memory that stored data takes for as long as it exists: a relay indexes every document,
//! replica ID and attachment.
//!
//! The last quarter of the limit is kept for users who have added little since the relay started. One
//! user therefore cannot stop the others from creating documents.

use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeMap;

use crate::base::memory::User;
use crate::base::time::Time;
use crate::state::context::Context;
use crate::state::document::Document;

/// The estimated memory, in bytes, that indexing one document, replica ID or attachment takes in the node and the store
/// together.
const DOCUMENT_BYTES: u64 = 2 << 10;
const REPLICA_BYTES: u64 = 160;
pub(crate) const ATTACHMENT_BYTES: u64 = 1 << 10;

/// The last quarter of the index's memory limit is reserved for light users: those who have added fewer bytes than the
/// limit divided by this number.
const LIGHT_USER_DIVISOR: u64 = 64;

/// The least time between two recounts of all documents. A recount releases the bytes of purged documents.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct IndexBudget {
    limit: u64,
    document_bytes: u64,
    /// The number of stored documents.
    documents: u64,
    attachment_bytes: u64,
    counted: Option<Time>,
    added: BTreeMap<User, u64>,
}

/// The bytes by which the index grows when a document reaches `to`. A shared store has no such index.
pub(crate) fn growth(cx: &Context, document: Option<&Document>, to: &VersionVector) -> u64 {
    if cx.is_shared() {
        return 0;
    }
    match document {
        Some(it) => entry_bytes(it.replicas_with(to)) - entry_bytes(it.version.len()),
        None => entry_bytes(to.len()),
    }
}

pub(crate) fn entry_bytes(replicas: usize) -> u64 {
    match replicas {
        0 => 0,
        _ => DOCUMENT_BYTES + REPLICA_BYTES * replicas as u64,
    }
}

impl IndexBudget {
    pub(crate) fn new(limit: u64) -> Self {
        Self {
            limit,
            document_bytes: 0,
            documents: 0,
            attachment_bytes: 0,
            counted: None,
            added: BTreeMap::new(),
        }
    }

    pub(crate) fn has_room(&mut self, cx: &Context, user: &User, bytes: u64) -> bool {
        if bytes == 0 {
            return true;
        }
        let is_heavy = |added: &u64| *added + bytes > self.limit / LIGHT_USER_DIVISOR;
        let limit = if user.is_some() && is_heavy(self.added.get(user).unwrap_or(&0)) {
            self.limit / 4 * 3
        } else {
            self.limit
        };
        let is_stale = |at| self.bytes() + bytes > limit && cx.now >= at + RECOUNT_INTERVAL;
        if !cx.is_shared() && self.counted.is_none_or(is_stale) {
            let documents = cx.documents.all();
            self.document_bytes = documents.map(|it| entry_bytes(it.version.len())).sum();
            self.documents = cx
                .documents
                .all()
                .filter(|it| !it.version.is_empty())
                .count() as u64;
            self.counted = Some(cx.now);
        }
        self.bytes() + bytes <= limit
    }

    /// Adds `bytes` to the index's memory use for documents, without charging any user.
    pub(crate) fn grow(&mut self, bytes: u64, is_new: bool) {
        self.document_bytes += bytes;
        self.documents += u64::from(is_new);
    }

    /// Attributes growth to a user.
    pub(crate) fn charge(&mut self, user: &User, bytes: u64) {
        if bytes > 0 {
            *self.added.entry(user.clone()).or_default() += bytes;
        }
    }

    pub(crate) fn set_attachments(&mut self, count: u64) {
        self.attachment_bytes = count * ATTACHMENT_BYTES;
    }

    pub(crate) fn documents(&self) -> u64 {
        self.documents
    }

    fn bytes(&self) -> u64 {
        self.document_bytes + self.attachment_bytes
    }
}
