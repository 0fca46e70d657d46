//! Causal bookkeeping shared by all CRDTs: dot stores, local changes and the removal log.
//!
//! Joining stores s₁ and s₂ with causal contexts c₁ and c₂ keeps
//! `(s₁ ∩ s₂) ∪ (s₁ ∖ c₂) ∪ (s₂ ∖ c₁)` (Almeida, Shoker, Baquero 2018, section 7.2).
//! [`Replicated`](crate::primitives::Replicated) implements this rule once, so a store only
//! exports, inserts and removes live dots.

mod change;
mod removal_log;

use crate::model::{Dot, DotSet, Interval, MergeError, ReplicaId, Timestamp, VersionVector};
pub(crate) use change::ChangePosition;
pub use change::{Change, Removal, Removals};
pub(crate) use removal_log::RemovalLog;

/// The state of a CRDT: its live dots and their values.
pub trait DotStore: Default {
    /// The payload of a delta.
    type Items: Default + Clone + PartialEq + std::fmt::Debug;
    /// The visible changes of a merge, in order.
    type Effects: Default;
    /// Intermediate results that [`Self::check`] passes to [`Self::join`].
    type Plan: Default;

    /// Exports the live items whose dots are in `interval`. Takes O((replicas + exported items) × log n) time.
    fn collect(&self, interval: Interval<'_>) -> Self::Items;

    /// Returns the live dots in `interval`.
    fn live_in(&self, interval: Interval<'_>) -> DotSet;

    /// Returns the live dots in `items`.
    fn dots_of(items: &Self::Items) -> DotSet;

    /// Returns the greatest timestamp in `items`, optionally of one replica only.
    fn max_stamp(items: &Self::Items, of: Option<ReplicaId>) -> Option<Timestamp>;

    /// Validates `items` for [`Self::join`] without changing the store.
    ///
    /// # Errors
    /// If the items contradict the store or reference unknown elements.
    fn check(&self, items: &Self::Items, seen: &VersionVector) -> Result<Self::Plan, MergeError>;

    /// Inserts the items whose dots are not in `seen`. The items must have passed [`Self::check`]. The `Plan` from
    /// that check only saves work and does not affect the result.
    fn join(
        &mut self,
        items: &Self::Items,
        plan: Self::Plan,
        seen: &VersionVector,
        effects: &mut Self::Effects,
    );

    /// Like [`Self::join`], but consumes the items to avoid copying them.
    fn take(
        &mut self,
        items: Self::Items,
        plan: Self::Plan,
        seen: &VersionVector,
        effects: &mut Self::Effects,
    ) {
        self.join(&items, plan, seen, effects);
    }

    /// Removes the given dots, ignoring those that are not live.
    fn remove(&mut self, dots: &DotSet, effects: &mut Self::Effects);

    /// Whether the current merge overwrites the map value `dot` with another.
    #[doc(hidden)]
    fn is_overwritten(&self, _dot: Dot) -> bool {
        false
    }

    /// Keeps the links from copies to their originals, which are among the removals of a merged delta.
    #[doc(hidden)]
    fn learn_links(&mut self, _removals: &Removals, _to: &VersionVector) {}

    /// Adds the links of the live copies in an interval to the removals of a delta.
    #[doc(hidden)]
    fn add_links(&self, _interval: Interval<'_>, _removals: &mut Removals) {}
}

/// One of the concurrent values of a register.
#[derive(Clone, PartialEq, Debug)]
pub struct Sibling<V> {
    /// The ID of the write.
    pub dot: Dot,
    /// The timestamp that ranks the write among its siblings.
    pub stamp: Timestamp,
    /// The written value.
    pub value: V,
}

impl<V> Sibling<V> {
    /// Returns the sort key of the sibling. A read returns the sibling with the greatest key.
    pub(crate) fn rank(&self) -> (Timestamp, Dot) {
        (self.stamp, self.dot)
    }
}
