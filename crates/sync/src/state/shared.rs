//! The state of a relay on a shared store: what each document waits for, and the queues of store requests.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::ids::{DocumentKey, LinkId};
use crate::base::serial;
use crate::base::time::Time;
use crate::protocol::shared::Cursor;
use crate::state::catalog::Catalog;
use crate::state::recovery::Note;

/// The placeholder link ID for a presence update that another relay broadcast. Relays on a shared store have no direct
/// links.
pub(crate) const BUS: LinkId = LinkId(u64::MAX);

/// The memory that a queued delta takes besides its bytes.
const QUEUED_OVERHEAD_BYTES: usize = 256;

/// The queues of documents that wait for a request to the shared store. An entry may be outdated, so it is checked
/// when it is taken.
#[derive(Debug, Default)]
pub(crate) struct SharedStore {
    pub(crate) writes: VecDeque<DocumentKey>,
    pub(crate) reads: VecDeque<DocumentKey>,
    /// The documents that are due for a periodic read. They fill the space that `reads` leaves in each batch.
    pub(crate) polls: Vec<DocumentKey>,
    /// The total [`Queued::cost`] of all documents.
    pub(crate) queued_bytes: usize,
    /// The number of unique log record IDs (`Append::stamp`) generated so far.
    pub(crate) stamps: u64,
    pub(crate) catalog: Catalog,
}

/// One document's cursor, queued writes and pending requests.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// How far this relay has read the document's log; `None` until the store has answered for the first time.
    pub(crate) cursor: Option<Cursor>,
    /// Accepted deltas that are not known to be committed, in merge order.
    pub(crate) queue: VecDeque<Queued>,
    /// A new replica ID and its owner, to be stored with the next delta.
    pub(crate) claim: Option<(ReplicaId, Arc<str>)>,
    /// The evidence of lost changes (`Note`s) to append with the next log record.
    pub(crate) notes: Vec<QueuedNote>,
    /// The running store request. A document has at most one at a time.
    pub(crate) running: Option<Running>,
    /// The `Open` messages, refreshes and catch-up deltas that wait for the next read of the store.
    pub(crate) waiters: Waiters,
    /// The highest log sequence number that another relay has announced since this document's last store request began.
    pub(crate) hinted: u64,
    /// Whether the document is in [`SharedStore::writes`], and in [`SharedStore::reads`].
    pub(crate) in_writes: bool,
    pub(crate) in_reads: bool,
}

impl Tracking {
    /// Whether the document must be read from the store, because something waits for a read or another relay has
    /// announced a change.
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

/// A request that the shared store has not answered yet.
#[derive(Debug)]
pub(crate) struct Running {
    /// How many deltas from the front of the document's queue this request appends.
    pub(crate) deltas: usize,
    /// The evidence of lost changes (`Note`s) that this request appends.
    pub(crate) notes: Vec<QueuedNote>,
    pub(crate) waiters: Waiters,
    pub(crate) hinted: u64,
}

/// Operations that wait for a fresh read of the shared store. A read that was already running when they arrived does not
/// count.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// The links whose `Open` message waits for the read of the store.
    pub(crate) opens: BTreeSet<LinkId>,
    /// The tickets of the `Node::refresh` calls that wait for the read of the store.
    pub(crate) tickets: Vec<u64>,
    /// Deltas that were loaded from the store for a client, each batch with that client's link. They wait because they
    /// contain changes that this relay has not yet read from the log.
    pub(crate) loads: Vec<(LinkId, Vec<Arc<[u8]>>)>,
}

impl Waiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.opens.is_empty() && self.tickets.is_empty() && self.loads.is_empty()
    }
}

/// A recovery `Note` that waits to be committed, and the unused replica ID under which it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueuedNote {
    pub(crate) id: ReplicaId,
    pub(crate) note: Note,
}

/// A replica ID, and the text that is stored as its owner.
pub(crate) type Binding = (ReplicaId, Arc<str>);

/// What must hold when a delta is committed.
#[derive(Debug)]
pub(crate) enum Condition {
    /// The document has no change beyond this version.
    Exact(VersionVector),
    /// The document has no [`serial`] change beyond this version.
    Serial(VersionVector),
}

/// An accepted delta that waits for its commit.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) delta: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
    /// The link that delivered the delta; `None` if the relay wrote it itself.
    pub(crate) origin: Option<LinkId>,
    pub(crate) claim: Option<(ReplicaId, Arc<str>)>,
    /// The encoded credits to store with the delta, each under an unused replica ID.
    pub(crate) credits: Vec<Binding>,
    /// The user for whom the relay wrote the delta.
    pub(crate) local_user: Option<Arc<str>>,
    /// Set only for deltas that the relay wrote itself.
    pub(crate) condition: Option<Box<Condition>>,
    /// Whether the document has rules. A verdict holds only if no other relay's record comes first.
    pub(crate) is_judged: bool,
    pub(crate) accepted: Time,
}

impl Queued {
    /// Whether other relays' records, which raise these entries, may fail the delta's condition.
    pub(crate) fn may_be_overtaken_by(&self, raised: &VersionVector) -> bool {
        self.is_judged || self.is_exact() || self.condition.is_some() && serial::is_in(raised)
    }

    pub(crate) fn is_exact(&self) -> bool {
        matches!(self.condition.as_deref(), Some(Condition::Exact(_)))
    }

    pub(crate) fn cost(&self) -> usize {
        self.delta.len() + QUEUED_OVERHEAD_BYTES
    }
}
