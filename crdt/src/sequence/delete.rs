//! Deletion, which frees the content immediately and leaves tombstones.

use super::btree::SpanPos;
use super::content::{Content, Extent, Unit};
use super::run_store::RunStore;
use super::span::{Span, Visibility};
use super::{Patch, SPAN_MAX, Sequence};
use crate::causal::Change;
use crate::model::{Agents, Dot, DotRun, LocalId};

impl<C: Content> Sequence<C> {
    /// Deletes `len` elements from `offset` on, and records them as removed by `by`. The range must
    /// be in bounds. O(spans), plus O(log n) per leaf.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn delete_at(&mut self, offset: usize, len: usize, by: Dot, change: &mut Change) {
        let mut left = len as u64;
        // The pending removal. Consecutive dots are recorded as one run.
        let mut gone: Option<DotRun> = None;
        while left > 0 {
            let found = self.index.seek(Unit::Chars, offset);
            let (place, before) = found.expect("the caller has bounded the range");
            let within = (offset - before.chars) as u64;
            let mut len = 0;
            // Include the following visible spans of the leaf.
            for part in shown_from(self.index.leaf(place.leaf), place.slot, within) {
                let count = part.len().min(left - len);
                let start = self.dot_of(part.start());
                if gone.is_none() {
                    change.note_deletion(start);
                }
                match &mut gone {
                    Some(run) if run.start.plus(run.len) == start => run.len += count,
                    _ => change.removed(by, gone.replace(DotRun { start, len: count })),
                }
                len += count;
                if len == left {
                    break;
                }
            }
            self.tombstone(place, within, len);
            left -= len;
        }
        change.removed(by, gone);
    }

    /// Returns the start of the runs if they form one contiguous visible range. O(spans), plus
    /// O(log n) per leaf.
    pub(super) fn selection(&self, runs: &[DotRun]) -> Option<(SpanPos, u64)> {
        let first = self.locate_near(self.id(runs.first()?.start)?)?;
        let (mut place, mut within) = first;
        for run in runs {
            let (mut id, mut left) = (self.id(run.start)?, run.len);
            while left > 0 {
                if within == self.index.span(place).len() {
                    (place, within) = (self.index.shown_after(place)?, 0);
                }
                let rest = self.index.span(place).from(within);
                if rest.start() != id || rest.visibility() != Visibility::Shown {
                    return None;
                }
                let len = rest.len().min(left);
                (id, left, within) = (id.plus(len), left - len, within + len);
            }
        }
        Some(first)
    }

    /// Deletes `left` visible elements from a position on. Returns their offset and length.
    /// O(spans), plus O(log n) per leaf.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn take_out(
        &mut self,
        (mut place, mut within): (SpanPos, u64),
        mut left: u64,
    ) -> (Extent, Extent) {
        self.idle = 0;
        let before = self.index.seek_before(place);
        let at = before + self.index.piece(place).extent_to(within as usize);
        let mut gone = Extent::default();
        loop {
            let mut len = 0;
            for part in shown_from(self.index.leaf(place.leaf), place.slot, within) {
                len = left.min(len + part.len());
                if len == left {
                    break;
                }
            }
            gone += self.tombstone(place, within, len);
            left -= len;
            if left == 0 {
                return (at, gone);
            }
            let next = self.index.seek(Unit::Chars, at.chars);
            (place, within) = (next.expect("enough visible elements remain").0, 0);
        }
    }

    /// Deletes the live parts of sorted, disjoint runs. O(spans), plus O(log n) per contiguous
    /// range.
    pub(crate) fn remove_runs(&mut self, runs: &[DotRun], patches: &mut Vec<Patch<C>>) {
        let mut delete_set = DeleteSet::new(runs);
        for (at, &run) in runs.iter().enumerate() {
            if delete_set.is_gone(at) {
                continue;
            }
            if let Some(place) = self.whole(run) {
                patches.push(self.remove_around(place, &mut delete_set));
                continue;
            }
            for part in self.alive_in(run) {
                let start = self
                    .id(part.start)
                    .expect("live elements are in the sequence");
                let (place, within) = self
                    .locate(start)
                    .expect("live elements are in the sequence");
                match self.index.span(place).visibility() {
                    Visibility::Shown => {
                        patches.push(self.remove_around((place, within), &mut delete_set));
                    }
                    Visibility::Hidden => drop(self.tombstone(place, within, part.len)),
                    // These elements were already deleted together with an adjacent range.
                    Visibility::Kept | Visibility::Dead => {}
                }
            }
        }
    }

    /// Deletes the visible element `first`, and the contiguous visible range around it that is in
    /// `delete_set`.
    fn remove_around(&mut self, first: (SpanPos, u64), delete_set: &mut DeleteSet<'_>) -> Patch<C> {
        let (mut next, mut gone) = (Some(first), Extent::default());
        let mut at = gone;
        while let Some((place, within)) = next {
            let (leaf, agents) = (self.index.leaf(place.leaf), &self.runs.agents);
            let LeafSlice { slot, within, len } =
                delete_set.take_around(leaf, (place.slot, within), agents);
            let (start, deleted) = self.take_out((SpanPos { slot, ..place }, within), len);
            (at, gone) = (start, gone + deleted);
            // The range may continue in the adjacent leaves.
            let beside = [Some(at.chars), at.chars.checked_sub(1)];
            let mut beside = beside.into_iter().flatten();
            next = beside.find_map(|offset| self.target_at(offset, delete_set));
        }
        Patch {
            at,
            deleted: gone,
            inserted: None,
        }
    }

    /// Finds where to start deleting, if the element at `offset` is live and in a run of `delete_set`. Returns the element's
    /// span, and the offset of the span's first element that belongs to that run.
    fn target_at(&self, offset: usize, delete_set: &DeleteSet<'_>) -> Option<(SpanPos, u64)> {
        let (place, before) = self.index.find(Unit::Chars, offset)?;
        let (within, span) = ((offset - before.chars) as u64, self.index.span(place));
        let is_shown = span.visibility() == Visibility::Shown;
        let run = delete_set.find(span.start().plus(within), &self.runs.agents);
        let start = delete_set.runs[run.filter(|_| is_shown)?].start;
        Some((place, start.seq.saturating_sub(span.seq())))
    }

    /// Turns `len` elements into tombstones. They must be visible elements of one leaf, or part of
    /// one span. Returns the visible length removed.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn tombstone(&mut self, place: SpanPos, within: u64, len: u64) -> Extent {
        let (gone, put) = self.index.tombstone(place, within, len, &mut self.runs);
        self.settle(put);
        gone
    }
}

/// A range of visible elements in one leaf, possibly with tombstones between them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeafSlice {
    pub(super) slot: usize,
    pub(super) within: u64,
    pub(super) len: u64,
}

/// Iterates over a leaf's visible spans, stopping at its end or at a hidden live span.
fn shown_from(leaf: &[Span], slot: usize, within: u64) -> impl Iterator<Item = Span> + '_ {
    let first = leaf[slot].from(within);
    let is_plain = |span: Span| matches!(span.visibility(), Visibility::Shown | Visibility::Dead);
    let after = leaf[slot + 1..].iter().copied();
    let after = after.take_while(move |&span| is_plain(first) && is_plain(span));
    std::iter::once(first).chain(after.filter(|span| span.visibility() == Visibility::Shown))
}

/// The sorted, disjoint runs to delete.
#[derive(Debug)]
pub(crate) struct DeleteSet<'a> {
    runs: &'a [DotRun],
    /// The number of elements of each run that are already deleted.
    gone: Vec<u64>,
}

impl<'a> DeleteSet<'a> {
    pub(super) fn new(runs: &'a [DotRun]) -> Self {
        let gone = vec![0; runs.len()];
        Self { runs, gone }
    }

    /// Whether the run at index `at` is fully deleted.
    pub(super) fn is_gone(&self, at: usize) -> bool {
        self.gone[at] == self.runs[at].len
    }

    /// Returns the index of the run that contains `id`.
    pub(super) fn find(&self, id: LocalId, agents: &Agents) -> Option<usize> {
        let dot = agents.dot(id);
        let after = self.runs.partition_point(|run| run.start <= dot);
        let at = after.checked_sub(1)?;
        self.runs[at].contains(dot).then_some(at)
    }

    /// Starting from one element of the delete set, finds the longest contiguous range of visible elements in `leaf` that are
    /// all in the set. Returns that range and counts it as deleted.
    fn take_around(
        &mut self,
        leaf: &[Span],
        (mut slot, mut within): (usize, u64),
        agents: &Agents,
    ) -> LeafSlice {
        for (before, span) in leaf[..slot].iter().enumerate().rev() {
            match span.visibility() {
                Visibility::Dead => continue,
                Visibility::Shown if within == 0 => {}
                _ => break,
            }
            let Some(at) = self.find(span.last(), agents) else {
                break;
            };
            slot = before;
            within = self.runs[at].start.seq.saturating_sub(span.seq());
        }
        let mut len = 0;
        for part in shown_from(leaf, slot, within) {
            let Some(at) = self.find(part.start(), agents) else {
                break;
            };
            let count = part.len().min(self.runs[at].end() - part.seq());
            self.gone[at] += count;
            len += count;
            if count < part.len() {
                break;
            }
        }
        LeafSlice { slot, within, len }
    }
}

impl RunStore {
    /// Whether `span` can merge into `before`: it continues the same run with the same visibility,
    /// and the result is not too long.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(super) fn continues(&mut self, before: Span, span: Span) -> bool {
        let max = if span.visibility() == Visibility::Dead {
            Span::LEN_MAX
        } else {
            SPAN_MAX
        };
        before.end() == span.start()
            && before.visibility() == span.visibility()
            && before.len() + span.len() <= max
            && (span.is_inner() || !self.begins(span.start()))
    }

    /// Whether `id` is the first element of a run.
    #[inline(never)]
    fn begins(&mut self, id: LocalId) -> bool {
        self.seek(id).is_some_and(|run| run.seq == id.seq)
    }
}
