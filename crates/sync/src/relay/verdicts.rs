//! The deltas that wait for a verdict of the relay's rules.
//!
//! A document's deltas are judged one at a time, in order of arrival, because each verdict depends on the deltas before it. The
//! first delta of a queue is with the I/O layer, unless the document waits for a [measurement](crate::relay::admission).

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{MergeError, VersionVector};

use crate::base::error::{ErrorCode, Reason};
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::memory::User;
use crate::relay::admission::Arrival;
use crate::state::context::Context;

/// The memory that a waiting delta takes besides its bytes.
const OVERHEAD_BYTES: u64 = 256;

/// The documents that have rules; see [`Node::set_ruled_names`](crate::Node::set_ruled_names).
pub trait RuledNames: Debug + Send + Sync {
    /// Whether a client's changes to this document need a verdict.
    fn covers(&self, name: &DocumentName) -> bool;
}

/// A client's delta that waits for [`Node::judged`](crate::Node::judged).
#[derive(Debug)]
pub struct HeldWrite {
    /// The document.
    pub document: DocumentName,
    /// The client.
    pub link: LinkId,
    /// The encoded delta. It can be decoded, unless the document is encrypted.
    pub delta: Arc<[u8]>,
    /// The delta's decoded size.
    pub decoded_bytes: u64,
    pub(crate) key: DocumentKey,
    pub(crate) number: u64,
}

/// The decision about a write to a document with rules.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// The rules allow the write at the document's present version.
    Allowed,
    /// A rule refuses the write.
    Refused(Reason),
    /// The document cannot merge the write.
    Unmergeable(MergeError),
    /// The document with the write exceeds this decoded size, so the relay cannot judge it.
    TooLarge(u64),
    /// The relay cannot read the document now. It asks for the write again later.
    Unavailable(ErrorCode),
}

/// Identifies a period in which a document's version only grows; see [`Node::lineage`](crate::Node::lineage).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage(pub(crate) DocumentKey, pub(crate) u32);

/// Whether a delta repeats changes that a document at `version` has. The rules do not see that part, so its content may be forged.
/// Such a delta must not be forwarded: peers get it from storage, after the originals.
pub(crate) fn repeats(version: &VersionVector, from: &VersionVector, to: &VersionVector) -> bool {
    (to.difference(from)).any(|(replica, _)| version.get(replica) > from.get(replica))
}

pub(crate) struct Waiting {
    pub(crate) link: LinkId,
    pub(crate) delta: Arc<[u8]>,
    pub(crate) came: Arrival,
    user: User,
}

impl Waiting {
    fn cost(&self) -> u64 {
        self.delta.len() as u64 + OVERHEAD_BYTES
    }
}

#[derive(Default)]
pub(crate) struct Queue {
    pub(crate) deltas: VecDeque<Waiting>,
    /// The number of the [`HeldWrite`] for the first delta, if it is with the I/O layer.
    pub(crate) judging: Option<u64>,
    /// Whether the peers must be asked for missing changes once the queue is empty.
    pub(crate) owes_requests: bool,
}

#[derive(Default)]
pub(crate) struct Verdicts {
    pub(crate) names: Option<Arc<dyn RuledNames>>,
    pub(crate) queues: BTreeMap<DocumentKey, Queue>,
    /// The writes that the I/O layer has not taken yet.
    pub(crate) untaken: VecDeque<HeldWrite>,
    /// The allowed delta, until it has passed the other checks again.
    pub(crate) allowed: Option<Arc<[u8]>>,
    pub(crate) count: u64,
    bytes: u64,
    bytes_by_user: BTreeMap<User, u64>,
}

impl Debug for Verdicts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verdicts").finish_non_exhaustive()
    }
}

impl Verdicts {
    /// Whether a document has rules. Only the first call for a document matches its name.
    pub(crate) fn is_ruled(&self, cx: &mut Context, key: DocumentKey) -> bool {
        let Some(names) = &self.names else {
            return false;
        };
        let document = cx.documents.get_mut(key);
        document.is_some_and(|it| *it.is_ruled.get_or_insert_with(|| names.covers(&it.name)))
    }

    /// Charges a delta to its user, unless the queues are full. They may take half as much as the uploads in parts, and one
    /// delta of any size.
    pub(crate) fn charge(
        &mut self,
        cx: &Context,
        link: LinkId,
        delta: &Arc<[u8]>,
        came: Arrival,
    ) -> Option<Waiting> {
        let waiting = Waiting {
            link,
            delta: Arc::clone(delta),
            // The delta's header has been noted.
            came: match came {
                Arrival::Whole => Arrival::Packed,
                came => came,
            },
            user: cx.user(link).flatten(),
        };
        let all = cx.config.limits.assembly_bytes as u64 / 2;
        let share = cx.memory().map_or(all, |it| it.share(&waiting.user, all));
        let held = self.bytes_by_user.get(&waiting.user).copied().unwrap_or(0);
        // A keystroke still finds room behind another user's large upload.
        let is_full = self.bytes > all && (waiting.cost() > all / 1_024 || held > all / 1_024);
        if is_full || held > 0 && held + waiting.cost() > share.min(all / 2) {
            return None;
        }
        self.bytes += waiting.cost();
        (self.bytes_by_user).insert(waiting.user.clone(), held + waiting.cost());
        Some(waiting)
    }

    /// Takes a document's first delta.
    pub(crate) fn pop(&mut self, key: DocumentKey) -> Option<Waiting> {
        let waiting = self.queues.get_mut(&key)?.deltas.pop_front()?;
        self.bytes -= waiting.cost();
        let left = self.bytes_by_user.remove(&waiting.user).unwrap_or(0) - waiting.cost();
        if left > 0 {
            self.bytes_by_user.insert(waiting.user.clone(), left);
        }
        Some(waiting)
    }

    /// Whether a delta of this link waits.
    pub(crate) fn holds(&self, link: LinkId, key: DocumentKey) -> bool {
        let queue = self.queues.get(&key);
        queue.is_some_and(|it| it.deltas.iter().any(|it| it.link == link))
    }
}
