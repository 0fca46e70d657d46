//! Brings deleted elements back: in place of their tombstones, or as copies beside them.

use super::content::{Content, Unit};
use super::integrate::PatchBuilder;
use super::span::{Span, Visibility};
use super::{Patch, SPAN_MAX, Sequence};
use crate::causal::Change;
use crate::model::{Dot, DotRun};

/// A deleted element's dot and its neighbours at the time of deletion, which undo uses to reinsert it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RestorePoint {
    pub(crate) dot: Dot,
    pub(crate) left: Option<Dot>,
    pub(crate) right: Option<Dot>,
}

impl RestorePoint {
    /// Returns the position of the tombstone `dot`, or the end of the sequence if it has none.
    pub(crate) fn at(dot: Dot) -> Self {
        let (left, right) = (None, None);
        Self { dot, left, right }
    }
}

/// The old and new dot of the most recently restored element.
pub(crate) type LastRestored = Option<(Dot, Dot)>;

impl<C: Content> Sequence<C> {
    /// Makes the tombstones from `start` on visible again, with `content`. They must be known. Live elements stay as they are.
    pub(crate) fn revive(&mut self, start: Dot, content: &C, patches: &mut Vec<Patch<C>>) {
        let first = self.id(start).expect("the elements are known");
        let (all, mut done) = (content.extent().chars as u64, 0);
        self.last_insert = None;
        while done < all {
            let id = first.plus(done);
            let (place, within) = self.locate(id).expect("the elements are known");
            let span = self.index.span(place);
            let len = (span.len() - within).min(all - done).min(SPAN_MAX);
            if span.visibility() == Visibility::Dead {
                self.cut_at(place, within + len);
                let place = self.cut(id);
                let part = C::owned(content.view(done as usize..(done + len) as usize));
                let span = Span::new(id, len, Visibility::Shown);
                self.index.change(place, span, Some(part));
                let (at, piece) = (self.index.before(place), self.index.piece(place));
                PatchBuilder::new(patches).came(at, piece.extent(), piece.view(0..len as usize));
            }
            done += len;
        }
    }

    /// Splits the known elements of `dots` at the boundaries of the sequence's runs.
    pub(crate) fn runs_in(&self, dots: DotRun) -> impl Iterator<Item = DotRun> + '_ {
        let runs = self
            .runs
            .between(dots.start.replica, dots.start.seq, dots.end() - 1);
        runs.map(|run| run.dots)
    }

    /// Iterates over all elements and tombstones in document order.
    pub(crate) fn ordered_runs(&self) -> impl Iterator<Item = DotRun> + '_ {
        self.index.pieces().map(|it| self.run_of_span(it.span))
    }

    /// Returns the last element before `dot` that is not a tombstone. O(log n + skipped spans).
    pub(crate) fn needed_before(&self, dot: Dot) -> Option<Dot> {
        let (place, within) = self.locate(self.id(dot)?)?;
        let own = self.index.span(place);
        if within > 0 && own.visibility().has_content() {
            return Some(self.dot_of(own.start().plus(within - 1)));
        }
        let shown = self.index.before(place).chars.checked_sub(1);
        let shown = shown.and_then(|offset| self.index.find(Unit::Chars, offset));
        let from = shown.map_or(self.index.first(), |(place, _)| place);
        let before = self.index.spans_between(from, place);
        let span = before
            .filter(|span| span.visibility().has_content())
            .last()?;
        Some(self.dot_of(span.start().plus(span.len() - 1)))
    }

    /// Returns the first element after `left` that is not a tombstone. `None` searches from the start.
    pub(crate) fn needed_after(&self, left: Option<Dot>) -> Option<Dot> {
        let mut from = self.index.first();
        if let Some((place, within)) = left.and_then(|left| self.locate(self.id(left)?)) {
            let span = self.index.span(place);
            if span.visibility().has_content() && within + 1 < span.len() {
                return Some(self.dot_of(span.start().plus(within + 1)));
            }
            from = place.next();
        }
        let mut after = self.index.spans_between(from, self.index.last());
        let span = after.find(|span| span.visibility().has_content())?;
        Some(self.dot_of(span.start()))
    }

    /// Counts the leading elements of `run` that are adjacent in document order, including
    /// tombstones. Returns the full length if the first element is unknown.
    pub(crate) fn side_by_side(&self, run: DotRun) -> u64 {
        let found = self.id(run.start).and_then(|id| self.locate(id));
        let Some((mut place, within)) = found else {
            return run.len;
        };
        let span = self.index.span(place);
        let (mut end, mut len) = (span.end(), span.len() - within);
        while len < run.len {
            match self.index.span_at(place.next()) {
                Some((next, span)) if span.start() == end => {
                    (place, end, len) = (next, span.end(), len + span.len());
                }
                _ => return len,
            }
        }
        run.len
    }

    /// Reinserts elements directly before their tombstones, so that concurrent restores keep their
    /// order. Falls back to their former neighbours if the tombstones are unknown. Returns the
    /// first new dot.
    pub(crate) fn restore_element(
        &mut self,
        spot: RestorePoint,
        content: C,
        before: &mut LastRestored,
        change: &mut Change,
    ) -> Dot {
        let len = content.extent().chars as u64;
        let is_known = self.knows(spot.dot);
        let is_continuation = before.filter(|&(old, _)| {
            is_known && self.knows(old) && self.next_to(self.id(old)) == self.id(spot.dot)
        });
        let new = if let Some((_, last)) = is_continuation {
            self.insert_between(Some(last), None, content, change)
        } else if is_known {
            self.insert_before(spot.dot, content, change)
        } else {
            let left = spot.left.filter(|&left| self.knows(left));
            let left = left.or_else(|| match spot.right.filter(|&right| self.knows(right)) {
                Some(right) => self.needed_before(right),
                None => self.dot_at(self.extent().chars.checked_sub(1)?),
            });
            self.insert_between(left, self.needed_after(left), content, change)
        };
        *before = Some((spot.dot.plus(len - 1), new.plus(len - 1)));
        new
    }
}
