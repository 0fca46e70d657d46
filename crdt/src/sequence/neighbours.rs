//! Finds a new run's position by scanning the spans next to its parent, which usually avoids the parent-to-children index.

use super::Sequence;
use super::btree::SpanPos;
use super::content::{Content, Unit};
use super::span::Span;
use crate::causal::Change;
use crate::model::{LocalId, Side};

/// Returns `steps` as the step budget of a scan, or a tiny budget in debug builds, so that tests exhaust it.
const fn reach(steps: usize) -> usize {
    if cfg!(debug_assertions) {
        return 4;
    }
    steps
}

/// The base number of search steps that a local insertion may spend scanning nearby spans.
const LOCAL_STEPS: usize = reach(256);

/// Each run inserted without an index lookup (counted in `Sequence::idle`) adds this many steps to the scan budget of later
/// local insertions. A scan that exhausts its budget builds indexes for the whole sequence, which must then be maintained. An
/// occasional scan of thousands of tombstone spans is cheaper than that.
const STEPS_PER_IDLE_RUN: usize = reach(8);

/// The number of steps that a remote insertion may spend scanning nearby spans. It is small because the sender can make the
/// Fugue tree arbitrarily deep.
const REMOTE_STEPS: usize = reach(64);

impl<C: Content> Sequence<C> {
    /// Returns the Fugue parent and side for an insertion after `left`. Also returns the insertion's position in the span
    /// tree, if the nearby spans determine it.
    pub(super) fn gap(
        &mut self,
        (place, within): (SpanPos, u64),
        left: Option<LocalId>,
        offset: usize,
        start: LocalId,
        change: &Change,
    ) -> (Option<LocalId>, Side, Option<(SpanPos, u64)>) {
        let here = Some((place, within));
        let next = match left {
            Some(left) if within < self.index.span(place).len() => {
                return (Some(left.plus(1)), Side::Left, here);
            }
            Some(_) => place.next(),
            None => place,
        };
        let next_span = self.index.span_from(next);
        // The new element goes directly after `left` if `left` has no right child, or if no tombstone follows `left`.
        let is_continuation =
            |span: Span| span.is_inner() && left.map(|id| id.plus(1)) == Some(span.start());
        if !next_span.is_some_and(is_continuation) {
            if let Some(left) = left {
                self.runs.seek(left);
            }
            if !self.runs.has_right(left) {
                return (left, Side::Right, here);
            }
        }
        let next_id = next_span.map(Span::start);
        if next_span.is_some_and(|span| span.visibility().is_shown()) {
            return (next_id, Side::Left, here);
        }
        let right = self.recent_from((place, within), None, change).or_else(|| {
            let (place, _) = self.index.find(Unit::Chars, offset)?;
            Some(self.index.span(place).start())
        });
        // `left` has a right child here, so the next element is its descendant. If that is a recent tombstone, it is the
        // parent, as a visible element would be.
        if right == next_id {
            return (next_id, Side::Left, here);
        }
        let (parent, side) = self.anchor(left, next_id, right, start);
        let saved = self.idle * STEPS_PER_IDLE_RUN;
        let mut steps = LOCAL_STEPS + saved;
        let place = match (parent, side) {
            (_, Side::Left) if parent == next_id => here,
            (Some(parent), Side::Left) => self.before_tree(next, parent, start, &mut steps),
            _ => self.after_tree(parent, (next, None), start, &mut steps),
        };
        self.idle = steps.min(saved) / STEPS_PER_IDLE_RUN;
        (parent, side, place)
    }

    /// Returns a new run's position if the spans next to its parent determine it. O(log n).
    pub(super) fn beside(
        &mut self,
        parent: LocalId,
        side: Side,
        start: LocalId,
    ) -> Option<(SpanPos, u64)> {
        let (place, within) = self.locate_near(parent)?;
        if side == Side::Left {
            let is_here = within > 0
                || match self.index.span_before(place) {
                    Some(before) => {
                        self.comes_after(before, parent, start, &mut { REMOTE_STEPS })?
                    }
                    None => true,
                };
            return is_here.then_some((place, within));
        }
        self.runs.seek(parent);
        let next = parent.plus(1);
        let is_in_span = within + 1 < self.index.span(place).len();
        if !self.runs.has_right(Some(parent)) || is_in_span && !self.is_before(next, start) {
            return Some((place, within + 1));
        }
        let rest = is_in_span.then(|| self.index.span(place).from(within + 1));
        self.after_tree(Some(parent), (place.next(), rest), start, &mut {
            REMOTE_STEPS
        })
    }

    fn is_before(&self, a: LocalId, b: LocalId) -> bool {
        self.runs.agents.compare(a, b).is_lt()
    }

    /// Whether a new left child of `parent` belongs directly before `parent`, that is, after the span `before`.
    fn comes_after(
        &self,
        before: Span,
        parent: LocalId,
        start: LocalId,
        steps: &mut usize,
    ) -> Option<bool> {
        // `before` directly precedes `parent`. So if `parent` has left children, the last element of `before` ends the
        // subtree of the last left child.
        let last = before.last();
        if self.runs.has_right(Some(last)) {
            return Some(true);
        }
        let (sibling, above) = self.runs.turn(last, Side::Left, steps)?;
        Some(above != Some(parent) || self.is_before(sibling, start))
    }

    /// Positions a new left child of `parent` among the tombstones that precede it.
    fn before_tree(
        &self,
        mut place: SpanPos,
        parent: LocalId,
        start: LocalId,
        steps: &mut usize,
    ) -> Option<(SpanPos, u64)> {
        let mut before = None;
        loop {
            *steps = steps.checked_sub(1)?;
            let (at, span) = self.index.span_at(place)?;
            if let Some(within) = span.find(parent) {
                let is_here = within > 0 || self.comes_after(before?, parent, start, steps)?;
                return is_here.then_some((at, within));
            }
            (before, place) = (Some(span), at.next());
        }
    }

    /// Finds the position of a new right child of `top` by scanning the spans from `from` on. `rest` is the remainder
    /// of `top`'s span, which is known to precede the new run.
    ///
    /// For each scanned element, consider its nearest ancestor that precedes it in document order. If that ancestor is
    /// `top`, sibling order decides whether the new run goes after the element. If the ancestor precedes `top`, the
    /// scan stops. Otherwise the new run goes after both the element and the ancestor, or after neither. The scan
    /// therefore never climbs above `top`.
    fn after_tree(
        &self,
        top: Option<LocalId>,
        (from, rest): (SpanPos, Option<Span>),
        start: LocalId,
        steps: &mut usize,
    ) -> Option<(SpanPos, u64)> {
        let mut place = from;
        while let Some((at, _)) = self.index.span_at(place) {
            // The scan usually ends before the next visible span.
            let spans = &self.index.leaf(at.leaf)[at.slot..];
            let unseen = spans
                .iter()
                .take_while(|span| !span.visibility().is_shown());
            let all = unseen.count().max(1);
            // Search backwards for `count`, the number of these spans that precede the new run. A span inside the subtree of
            // an earlier span is on the same side of the new run as that earlier span. So span `asked` is tested in place of
            // span `count`. Both numbers start at 1.
            let (mut count, mut asked) = (all, all);
            while count > 0 {
                let (span, before) = (spans[asked - 1], &spans[..asked - 1]);
                let (child, above) = self.runs.turn_right(span, steps)?;
                let has_it = |span: &Span| above.is_some_and(|above| span.find(above).is_some());
                let passes = if above == top {
                    self.is_before(child, start)
                } else if let Some(slot) = before.iter().rposition(has_it) {
                    asked = slot + 1;
                    continue;
                } else {
                    rest.iter().any(has_it) || self.is_between(from, at, has_it, steps)?
                };
                if passes {
                    break;
                }
                asked -= 1;
                count = asked;
            }
            place = SpanPos {
                slot: at.slot + count,
                ..at
            };
            if count < all {
                break;
            }
        }
        Some((place, 0))
    }

    /// Whether a span that satisfies the predicate lies between two positions. Each scanned leaf uses one step of the budget.
    fn is_between(
        &self,
        mut from: SpanPos,
        to: SpanPos,
        is_it: impl Fn(&Span) -> bool,
        steps: &mut usize,
    ) -> Option<bool> {
        loop {
            let spans = self.index.leaf(from.leaf);
            let slot = if from.leaf == to.leaf {
                to.slot
            } else {
                spans.len()
            };
            let is_present = spans[from.slot..slot].iter().any(&is_it);
            if is_present || from.leaf == to.leaf {
                return Some(is_present);
            }
            *steps = steps.checked_sub(1)?;
            (from, _) = self.index.span_at(SpanPos { slot, ..from })?;
        }
    }
}
