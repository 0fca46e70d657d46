//! Chooses the tombstone that retyped text is anchored to.
//!
//! Text that replaces deleted characters must be anchored before their tombstones. Otherwise it can land after text that
//! another replica concurrently typed behind those characters. Plain Fugue achieves this by anchoring to tombstones of any
//! age. Here a peer may have collected an old tombstone, and a peer that merges exported deltas cannot ask for it.
//!
//! An insertion therefore uses only a *recent* tombstone, which is far younger than the grace period of garbage collection.
//! A sequence does not store deletion times, so a tombstone is known to be recent in two cases:
//!
//! - This replica's last deletion made it. [`Change`] remembers that deletion, in memory only.
//! - Its element was inserted recently, so it cannot have been deleted long ago. This also holds after a reload.

use super::Sequence;
use super::btree::SpanPos;
use super::content::Content;
use crate::causal::Change;
use crate::model::{Dot, LocalId, Minute};

/// For how many minutes an insertion or a deletion counts as recent.
const RECENT_MINUTES: u32 = 60;

/// The number of spans that an insertion searches for a recent tombstone. The limit keeps an insertion next to many old
/// tombstones cheap.
const SEARCHED_SPANS_MAX: usize = 64;

impl<C: Content> Sequence<C> {
    /// Returns the first recent tombstone between `left` and `right`, which must have no visible element between them.
    /// O(log n).
    pub(crate) fn recent_between(
        &self,
        left: Option<Dot>,
        right: Option<Dot>,
        change: &Change,
    ) -> Option<Dot> {
        let from = match left {
            Some(left) => {
                let (place, within) = self.locate_near(self.id(left)?)?;
                (place, within + 1)
            }
            None => (self.index.first(), 0),
        };
        let right = right.and_then(|right| self.id(right));
        let found = self.recent_from(from, right, change)?;
        Some(self.dot_of(found))
    }

    /// Searches from offset `within` of the span at `place` up to `right` or the next visible element. Returns the start
    /// of the first span that holds a recent tombstone. That start is the tombstone or one of its ancestors, so a peer that
    /// keeps the tombstone keeps the start too.
    pub(super) fn recent_from(
        &self,
        (mut place, mut within): (SpanPos, u64),
        right: Option<LocalId>,
        change: &Change,
    ) -> Option<LocalId> {
        // `Doc::seed` writes at time 0 and derives a replica ID from the result, including its anchors. Those must be the
        // same in every release.
        if change.stamp().millis() == 0 {
            return None;
        }
        let now = Minute::from(change.stamp()).get();
        let is_recent = |minute: Minute| minute.get().abs_diff(now) <= RECENT_MINUTES;
        let deleted = change.last_deletion.filter(|&(_, at)| is_recent(at));
        let deleted = deleted.and_then(|(dot, _)| self.id(dot));
        for _ in 0..SEARCHED_SPANS_MAX {
            let (at, span) = self.index.span_at(place)?;
            if within < span.len() {
                let span = span.from(within);
                let holds = |id: Option<LocalId>| id.and_then(|id| span.find(id)).is_some();
                if span.visibility().is_shown() || holds(right) {
                    return None;
                }
                // A peer drops the tombstones of an erased container at once, however new its elements are.
                let is_new =
                    || !change.has_erasures && is_recent(self.runs.run(span.start()).minute);
                if holds(deleted) || is_new() {
                    return Some(span.start());
                }
            }
            (place, within) = (at.next(), 0);
        }
        None
    }
}
