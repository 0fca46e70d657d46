//! Classifies dots as live, deleted or unknown, and drops unneeded tombstones.

use super::Sequence;
use super::btree::SpanTree;
use super::content::Content;
use super::id_index::LazyIdIndex;
use super::span::{Span, Visibility};
use crate::model::{Dot, DotRun, DotSet};
use crate::util::plain;

impl<C: Content> Sequence<C> {
    /// Iterates over the dots of the live elements in document order.
    pub(crate) fn live_runs(&self) -> impl Iterator<Item = DotRun> + '_ {
        let spans = self.index.pieces().map(|piece| piece.span);
        let alive = spans.filter(|span| span.visibility().is_alive());
        plain(alive.map(|span| self.run_of_span(span)))
    }

    /// Counts the live elements. O(spans).
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn live_len(&self) -> usize {
        self.live_runs().map(|run| run.len as usize).sum()
    }

    /// Drops tombstones that nothing references, by rebuilding the span tree. O(spans).
    pub(crate) fn drop_elements(&mut self, dots: &DotSet) {
        for run in dots.runs() {
            self.runs.drop_run(run);
        }
        let old = std::mem::replace(&mut self.index, SpanTree::new());
        self.id_index = LazyIdIndex::default();
        let mut end = self.index.first();
        for piece in old.pieces() {
            let span = piece.span;
            if let Some(content) = piece.content() {
                end = self.put(end, span, Some(C::owned(content)));
                continue;
            }
            let (first, run) = (span.start(), self.run_of_span(span));
            for rest in DotSet::from_iter([run]).difference(dots).runs() {
                let start = first.plus(rest.start.seq - run.start.seq);
                end = self.put(end, Span::new(start, rest.len, Visibility::Dead), None);
            }
        }
    }

    pub(crate) fn take_restored(&mut self) -> Vec<DotRun> {
        std::mem::take(&mut self.restored)
    }

    /// Iterates over all runs, including tombstones.
    pub(crate) fn known_runs(&self) -> impl Iterator<Item = DotRun> + '_ {
        plain(self.runs.all().map(|run| run.dots))
    }

    /// Returns the parts of `run` that are neither elements nor tombstones of this sequence.
    pub(crate) fn unknown_in(&self, run: DotRun) -> Vec<DotRun> {
        let (replica, end) = (run.start.replica, run.start.seq + run.len);
        let mut unknown = Vec::new();
        let mut seq = run.start.seq;
        let known = self.runs.between(replica, seq, end - 1);
        let ends = known.map(|known| (known.dots.start.seq, known.dots.start.seq + known.dots.len));
        for (start, next) in ends.chain([(end, end)]) {
            if start > seq {
                unknown.push(DotRun {
                    start: Dot::new(replica, seq),
                    len: start - seq,
                });
            }
            seq = next;
        }
        unknown
    }

    /// Returns the live parts of `run`.
    pub(crate) fn alive_in(&self, run: DotRun) -> Vec<DotRun> {
        self.parts_in(run, Visibility::is_alive)
    }

    /// Returns the parts of `run` that are deleted but not yet garbage-collected.
    pub(crate) fn dead_in(&self, run: DotRun) -> Vec<DotRun> {
        self.parts_in(run, |visibility| !visibility.is_alive())
    }

    fn parts_in(&self, run: DotRun, is_wanted: impl Fn(Visibility) -> bool) -> Vec<DotRun> {
        let (replica, first) = (run.start.replica, run.start.seq);
        let spans = self.spans_between(replica, first, first + run.len - 1);
        let wanted = spans.filter(|(_, piece, _)| is_wanted(piece.span.visibility()));
        wanted.map(|(part, _, _)| part).collect()
    }

    /// Returns the first dot and the content of each live part of `run`.
    pub(crate) fn shown_in(&self, run: DotRun) -> Vec<(Dot, C::View<'_>)> {
        let (replica, first) = (run.start.replica, run.start.seq);
        let spans = self.spans_between(replica, first, first + run.len - 1);
        let alive = spans.filter(|(_, piece, _)| piece.span.visibility().is_alive());
        alive
            .map(|(part, piece, skip)| (part.start, piece.view(skip..skip + part.len as usize)))
            .collect()
    }

    /// Returns the first live element after `left`, or from the start for `None`.
    /// O(log n + skipped leaves).
    pub(crate) fn alive_after(&self, left: Option<Dot>) -> Option<Dot> {
        let mut from = self.index.first();
        if let Some((place, within)) = left.and_then(|left| self.locate(self.id(left)?)) {
            let span = self.index.span(place);
            if within + 1 < span.len() && span.visibility().is_alive() {
                return left.map(|left| left.plus(1));
            }
            from = place.next();
        }
        let mut spans = (self.index).spans_between(from, self.index.last());
        let next = spans.find(|span| span.visibility().is_alive())?;
        Some(self.dot_of(next.start()))
    }

    /// Iterates over the live content in document order, each slice with its first dot.
    pub(crate) fn living(&self) -> impl Iterator<Item = (Dot, C::View<'_>)> {
        let pieces = self.index.pieces();
        plain(pieces.filter_map(|piece| Some((self.dot_of(piece.span.start()), piece.alive()?))))
    }
}
