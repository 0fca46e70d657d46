//! The state of a relay on a shared store: what each document waits for, and the order of exchanges.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::ids::{DocumentKey, LinkId};
use crate::base::time::Time;
use crate::protocol::shared::Cursor;
use crate::state::catalog::Catalog;
use crate::state::recovery::Note;

/// The placeholder link for a presence that came from another relay on the shared store.
pub(crate) const BUS: LinkId = LinkId(u64::MAX);

/// The memory that a queued delta takes besides its bytes.
const QUEUED_OVERHEAD_BYTES: usize = 256;

/// The documents that wait for an exchange. An entry may be outdated, so it is checked when it is taken.
#[derive(Debug, Default)]
pub(crate) struct SharedStore {
    pub(crate) writes: VecDeque<DocumentKey>,
    pub(crate) reads: VecDeque<DocumentKey>,
    /// Periodic reads, which fill up the batches of `reads`.
    pub(crate) polls: Vec<DocumentKey>,
    /// The total [`Queued::cost`] of all documents.
    pub(crate) queued_bytes: usize,
    /// The number of record stamps generated so far.
    pub(crate) stamps: u64,
    pub(crate) catalog: Catalog,
}

/// One document's cursor, queued writes and pending requests.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// `None` until the store has answered for the first time.
    pub(crate) cursor: Option<Cursor>,
    /// Accepted deltas that are not known to be committed, in merge order.
    pub(crate) queue: VecDeque<Queued>,
    /// The owner to bind with the next delta.
    pub(crate) claim: Option<(ReplicaId, Arc<str>)>,
    /// The notes to append with the next record.
    pub(crate) notes: Vec<QueuedNote>,
    /// A document has at most one exchange at a time.
    pub(crate) running: Option<Running>,
    /// The requests that the next exchange will satisfy.
    pub(crate) waiters: Waiters,
    /// The newest record that another relay has announced since the last exchange began.
    pub(crate) hinted: u64,
    /// Whether the document is in [`SharedStore::writes`], and in [`SharedStore::reads`].
    pub(crate) in_writes: bool,
    pub(crate) in_reads: bool,
}

impl Tracking {
    /// Whether a request or another relay's change calls for an exchange.
    pub(crate) fn wants_read(&self) -> bool {
        !self.waiters.is_empty() || self.cursor.is_some_and(|it| self.hinted > it.seq)
    }

    pub(crate) fn wants_write(&self) -> bool {
        !self.queue.is_empty() || !self.notes.is_empty()
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.wants_write() && self.running.is_none() && self.waiters.is_empty()
    }
}

/// An exchange that the store has not answered yet.
#[derive(Debug)]
pub(crate) struct Running {
    /// How many deltas at the front of the queue it appends.
    pub(crate) deltas: usize,
    /// The notes that it appends.
    pub(crate) notes: Vec<QueuedNote>,
    pub(crate) waiters: Waiters,
    pub(crate) hinted: u64,
}

/// Requests that need the store's state as of their arrival or later.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// The links with a parked Open.
    pub(crate) opens: BTreeSet<LinkId>,
    /// The shell's tickets from `Node::refresh`.
    pub(crate) tickets: Vec<u64>,
    /// Loaded deltas that go beyond the cursor, with their recipients.
    pub(crate) loads: Vec<(LinkId, Vec<Arc<[u8]>>)>,
}

impl Waiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.opens.is_empty() && self.tickets.is_empty() && self.loads.is_empty()
    }
}

/// A note that waits for its commit, and the unused replica ID under which it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueuedNote {
    pub(crate) id: ReplicaId,
    pub(crate) note: Note,
}

/// An accepted delta that waits for its commit.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) delta: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
    /// `None` for the relay's own write.
    pub(crate) origin: Option<LinkId>,
    pub(crate) claim: Option<(ReplicaId, Arc<str>)>,
    /// The relay's own write is valid only while the document has not advanced beyond this version.
    pub(crate) only_at: Option<Box<VersionVector>>,
    pub(crate) accepted: Time,
}

impl Queued {
    pub(crate) fn cost(&self) -> usize {
        self.delta.len() + QUEUED_OVERHEAD_BYTES
    }
}
