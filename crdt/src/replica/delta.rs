//! Deltas: the unit of replication.

use smallvec::SmallVec;

use crate::causal::Removals;
use crate::container::{BodyPayload, DeltaPayload};
use crate::model::{Dot, DotRun, DotSet, Interval, ReplicaId, VersionVector};

/// The replicas of a causal frontier, in ascending order.
pub(crate) type Heads = SmallVec<ReplicaId, 1>;

/// The surviving content and the removals of the changes between two versions.
///
/// Merging is a state join, so deltas may be duplicated, late or overlapping. `I` is the payload
/// type. The default is that of [`Doc`](crate::Doc), which has a binary encoding.
#[derive(Clone, PartialEq, Debug)]
pub struct Delta<I = DeltaPayload> {
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
    /// The causal frontier of `from` and `to`. It is empty if the sender omits it.
    pub(crate) heads: Heads,
    pub(crate) items: I,
    pub(crate) removals: Removals,
    /// Whether `removals` includes transient dots, which were created and removed within the delta.
    /// If not, the receiver infers their removal from their absence.
    pub(crate) complete: bool,
}

/// A dot is *transient* if one delta both creates and removes it. These are the lower and upper bound of the limit on a
/// delta's removal records for transient dots. With those records, the receiver can update a peer at an intermediate version
/// without sending its whole state.
const TRANSIENT: (u64, u64) = (4, 128);

/// Limits a delta's removal records for transient dots (created and removed within the delta). The limit is the document's
/// number of changes divided by this constant, clamped to the bounds in `TRANSIENT`.
const CHANGES_PER_TRANSIENT: u64 = 128;

impl<I> Delta<I> {
    pub(crate) fn empty() -> Self
    where
        I: Default,
    {
        let nothing = VersionVector::new();
        let removals = Removals::new();
        Self {
            from: nothing.clone(),
            to: nothing,
            heads: Heads::new(),
            items: I::default(),
            removals,
            complete: true,
        }
    }

    /// Omits the removal records of dots that the delta both creates and removes, unless they are few relative to
    /// `all`, the document's version. They would dominate a delta after long offline work.
    pub(crate) fn omit_transient_removals(&mut self, all: &VersionVector) {
        let Self { from, to, .. } = self;
        // Count the dots of a removed run that were created before this delta. They are always at the start of the run.
        let older = |run: &DotRun| {
            let DotRun { start, len } = *run;
            match to.get(start.replica) {
                0 => len,
                _ => len.min((from.get(start.replica) + 1).saturating_sub(start.seq)),
            }
        };
        let runs = self.removals.values().flat_map(|removal| &removal.runs);
        let transient = runs.filter(|run| older(run) < run.len);
        let (least, most) = TRANSIENT;
        let count = transient.take(most as usize + 1).count() as u64;
        let worth = || all.ahead_of(&VersionVector::new()) / CHANGES_PER_TRANSIENT;
        if self.complete && (count <= least || count <= worth().min(most)) {
            return;
        }
        self.complete = false;
        self.removals.retain(|_, removal| {
            removal.runs.retain_mut(|run| {
                run.len = older(run);
                run.len > 0
            });
            !removal.runs.is_empty()
        });
    }

    /// Returns the version that a replica must have reached to merge the delta.
    pub fn from(&self) -> &VersionVector {
        &self.from
    }

    /// Returns the version vector entries that the delta advances.
    pub fn to(&self) -> &VersionVector {
        &self.to
    }

    /// Returns `true` if the delta has no changes.
    pub fn is_empty(&self) -> bool {
        self.to.is_empty()
    }

    pub(crate) fn interval(&self) -> Interval<'_> {
        Interval {
            from: &self.from,
            to: &self.to,
        }
    }
}

impl Delta {
    /// Returns the map values that the delta's values have replaced, directly or through a chain of writes.
    ///
    /// An undo restores a value, and removes the newer one with its next dot. `is_at` tells whether a removed dot belongs to a key of
    /// a container of the table, because that removal may as well undo the creation of another key.
    pub(crate) fn overwritten(&self, is_at: &dyn Fn(Dot, u32, &str) -> bool) -> DotSet {
        let mut all = DotSet::new();
        let removed_by = |by: Dot| match self.removals.get(&by)?.split_links() {
            (&[DotRun { start, len: 1 }], links) => Some((start, !links.is_empty())),
            _ => None,
        };
        let bodies = self.items.bodies.iter();
        for (number, body) in bodies.take_while(|_| !self.removals.is_empty()) {
            let BodyPayload::Map { values, .. } = body else {
                continue;
            };
            for value in values {
                let mut by = value.sibling.dot;
                while let Some((former, is_restored)) = removed_by(by) {
                    if is_restored
                        && let Some((undone, false)) = removed_by(by.plus(1))
                        && is_at(undone, *number, &value.key)
                    {
                        all.insert(undone);
                    }
                    if all.contains(former) {
                        break;
                    }
                    all.insert(former);
                    by = former;
                }
            }
        }
        all
    }
}
