//! What travels between copies.

use crate::causal::Removals;
use crate::container::DeltaPayload;
use crate::model::{DotRun, Interval, VersionVector};

/// A small state: everything that the changes after one version up to another left behind, and what
/// they removed. Merging it is a join of states, so it may come twice, or late, or overlap others.
///
/// `I` is what a store has to say for itself; a [`Doc`](crate::Doc)'s deltas also have bytes.
#[derive(Clone, PartialEq, Debug)]
pub struct Delta<I = DeltaPayload> {
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
    pub(crate) items: I,
    pub(crate) removals: Removals,
    /// Whether `removals` has all that the changes inside removed. Else it has what they removed of what
    /// was there before: what came and went inside is seen from its absence.
    pub(crate) complete: bool,
}

/// So many runs are said that came and went in one delta, at least and at most. They weigh little, and whoever stands in between can be
/// told of them, who else is sent the whole state.
const TRANSIENT: (u64, u64) = (4, 128);

/// Between those it is one for so many changes that the document has seen.
const CHANGES_PER_TRANSIENT: u64 = 128;

impl<I> Delta<I> {
    /// The delta that says nothing.
    pub(crate) fn empty() -> Self
    where
        I: Default,
    {
        let nothing = VersionVector::new();
        let removals = Removals::new();
        Self {
            from: nothing.clone(),
            to: nothing,
            items: I::default(),
            removals,
            complete: true,
        }
    }

    /// Leaves out what came and went inside, unless it is little. Of who comes back after a long time it would
    /// be most of what is sent. `all` is the version of the document.
    pub(crate) fn omit_transient_removals(&mut self, all: &VersionVector) {
        let Self { from, to, .. } = self;
        // What is older than the delta comes first in a run.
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

    /// What a copy must hold before it can merge this: the place where the delta starts.
    pub fn from(&self) -> &VersionVector {
        &self.from
    }

    /// The entries of the version vector that this raises, and how far.
    pub fn to(&self) -> &VersionVector {
        &self.to
    }

    /// Whether the delta says nothing at all.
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
