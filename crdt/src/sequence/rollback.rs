//! Takes back insertions and deletions that no other replica has seen.

use super::Sequence;
use super::btree::SpanPos;
use super::content::Content;
use super::span::{Span, Visibility};
use crate::model::{Dot, DotRun};

impl<C: Content> Sequence<C> {
    /// Returns a copy of each live part of `run`, with its first dot.
    pub(crate) fn copy_live(&self, run: DotRun) -> impl Iterator<Item = (Dot, C)> + '_ {
        let parts = self.shown_in(run).into_iter();
        parts.map(|(start, view)| (start, C::owned(view)))
    }

    /// Makes deleted elements live again under their own dots. They must be one of the parts that [`Self::dead_in`] returns.
    /// O(log n).
    pub(crate) fn undelete(&mut self, start: Dot, content: C, visibility: Visibility) {
        let id = self.id(start).expect("the tombstones are known");
        let len = content.extent().chars as u64;
        self.cut_after(id.plus(len - 1));
        let place = self.cut(id);
        let put = (self.index).refill(place, Span::new(id, len, visibility), content);
        let place = self.settle(put);
        self.join_spans(place.next());
        self.join_spans(place);
    }

    /// Drops the tombstones in `run`, so that their dots can be used again. The caller must drop their descendants too.
    /// O(log n) per span.
    pub(crate) fn uninsert(&mut self, run: DotRun) {
        for part in self.dead_in(run) {
            let id = self.id(part.start).expect("the tombstones are known");
            self.cut_after(id.plus(part.len - 1));
            let place = self.cut(id);
            let is_alone = self.index.leaf(place.leaf).len() == 1;
            if let Some(moved) = self.index.remove_tombstones(place) {
                self.settle_leaf(moved);
            }
            if !is_alone {
                self.join_spans(place);
            }
        }
        self.runs.drop_run(run);
        self.last_insert = None;
    }

    /// Merges the span at `place` into the one before it in its leaf, if it continues that one.
    fn join_spans(&mut self, place: SpanPos) {
        let Some(slot) = place.slot.checked_sub(1) else {
            return;
        };
        if let [before, span, ..] = self.index.leaf(place.leaf)[slot..]
            && self.runs.continues(before, span)
        {
            let whole = before.longer(span.len());
            self.index.replace(SpanPos { slot, ..place }, 2, &[whole]);
        }
    }
}
