//! The sequence CRDT behind texts, lists and trees.
//!
//! Elements form a tree that is read in order, with siblings sorted by dot. This is Fugue (Weidner
//! and Kleppmann, "The Art of the Fugue: Minimizing Interleaving in Collaborative Text Editing",
//! 2023, section 4), so runs typed concurrently at one position never interleave. Unlike in the
//! paper, a local insertion picks its parent only among *needed* elements and their ancestors. Live
//! elements, mark boundaries and elements with surviving content are needed. Other tombstones can
//! be collected. The exception is a recent tombstone, which keeps retyped text in place (see `retype`).
//!
//! A [`Sequence`] has three parts:
//!
//! - [`RunStore`] holds the Fugue tree as *runs*: consecutive dots, each the right child of the
//!   previous.
//! - [`SpanTree`] holds the content in document order as *spans* of equal visibility.
//! - [`LazyIdIndex`] maps an element's ID to its leaf in the span tree.

mod ancestry;
mod btree;
mod bulk_load;
mod bulk_merge;
mod causal_order;
pub(crate) mod content;
mod delete;
mod fast_path;
mod fugue;
mod gc;
mod id_index;
mod insert;
mod integrate;
mod merge;
mod neighbours;
mod packed;
mod payload;
mod restore;
mod retype;
mod rollback;
mod run;
mod run_store;
mod span;
mod validate;

use std::cmp::Ordering;

use crate::model::{Dot, DotRun, EditError, LocalId, Minute, ReplicaId};
use crate::util::{ChunkedVec, plain};
pub(crate) use ancestry::{Ancestry, Descent};
use btree::{SpanPos, SpanRef, SpanTree};
pub(crate) use bulk_load::Prebuilt;
pub use content::{Chars, Content, Extent, Unit};
pub(crate) use fast_path::{NewRun, Splice};
use id_index::LazyIdIndex;
pub(crate) use insert::NewContent;
pub(crate) use packed::PackedRuns;
pub use payload::RunItems;
pub(crate) use payload::{Piece, RunHeader, RunSink, RunStructure, RunTable, TableBuilder};
pub(crate) use restore::{LastRestored, RestorePoint};
pub(crate) use run::RunLink;
pub use run::{PieceItem, Pieces, RunItem};
use run_store::RunStore;
use span::Span;
pub(crate) use span::Visibility;
pub(crate) use validate::{KnownElements, ParentGraph};
#[cfg(any(test, debug_assertions))]
use {
    crate::causal::DotStore,
    crate::model::{Interval, VersionVector},
    id_index::IdIndex,
};

/// A sorted vector whose chunks are tiny in debug builds, so that small tests split them.
type Chunks<T> = ChunkedVec<T, { if cfg!(debug_assertions) { 192 } else { 4_096 } }>;

/// The maximum length of a span that has content. Small in debug builds, so that small tests split
/// spans.
const SPAN_MAX: u64 = if cfg!(debug_assertions) { 24 } else { 1_024 };

/// A splice of a sequence: a deletion followed by an insertion. Apply patches in order.
#[derive(Clone, PartialEq, Debug)]
pub struct Patch<C: Content> {
    /// The offset of the change.
    pub at: Extent,
    /// The deleted length.
    pub deleted: Extent,
    /// The inserted content.
    pub inserted: Option<C::Told>,
}

/// A sequence CRDT, ordered by the Fugue algorithm.
#[derive(Clone, Debug)]
pub struct Sequence<C> {
    runs: RunStore,
    index: SpanTree<C>,
    /// Maps element IDs to span tree leaves. It is built for lookups by ID, and dropped when it goes unused.
    id_index: LazyIdIndex,
    /// The offset of the last local insertion minus its sequence number. Adding a recent element's sequence number gives its
    /// likely offset, so the delta encoder can find the element without `id_index`.
    shift: usize,
    /// The number of runs inserted locally since an edit last looked up an element by ID. `id_index` is dropped when this
    /// count gets high. Long scans over tombstones use the count as their step budget and reduce it.
    idle: usize,
    /// The number of runs inserted since the parent-to-children index in `runs` was last used.
    unused_for: usize,
    /// For the latest series of insertions at one position: their left neighbour and the first element inserted. With it,
    /// repeated prepending finds the Fugue parent without climbing the tree.
    last_insert: Option<Box<(Option<LocalId>, LocalId)>>,
    /// The garbage-collected tombstones that the last merge restored.
    restored: Vec<DotRun>,
}

fn event<C: Content>(view: C::View<'_>) -> C::Told {
    let mut event = C::Told::default();
    C::tell(view, &mut event);
    event
}

impl<C: Content> Default for Sequence<C> {
    fn default() -> Self {
        Self {
            runs: RunStore::default(),
            index: SpanTree::new(),
            id_index: LazyIdIndex::default(),
            shift: 0,
            idle: 0,
            unused_for: 0,
            last_insert: None,
            restored: Vec::new(),
        }
    }
}

impl<C: Content> Sequence<C> {
    /// Returns the visible length in characters and in UTF-16 code units.
    pub fn extent(&self) -> Extent {
        self.index.extent()
    }

    /// Iterates over the visible content in slices.
    pub fn contents(&self) -> impl Iterator<Item = C::View<'_>> {
        plain(self.index.contents())
    }

    /// Iterates over the visible content in slices, each with the dot of its first element.
    pub fn shown(&self) -> impl Iterator<Item = (Dot, C::View<'_>)> {
        let pieces = self.index.pieces();
        plain(pieces.filter_map(|piece| Some((self.dot_of(piece.span.start()), piece.shown()?))))
    }

    /// Whether the sequence has at least `count` runs. O(count).
    pub(crate) fn has_runs(&self, count: usize) -> bool {
        self.runs.all().take(count).count() == count
    }

    fn dot_of(&self, id: LocalId) -> Dot {
        self.runs.agents.dot(id)
    }

    fn id(&self, dot: Dot) -> Option<LocalId> {
        self.runs.agents.id(dot)
    }

    fn run_of_span(&self, span: Span) -> DotRun {
        DotRun {
            start: self.dot_of(span.start()),
            len: span.len(),
        }
    }

    /// Returns up to `len` visible elements from `offset` on, stopping at the end of the span.
    /// O(log n).
    pub(crate) fn part_at(&self, offset: usize, len: usize) -> Option<(DotRun, C::View<'_>)> {
        let (place, before) = self.index.find(Unit::Chars, offset)?;
        let piece = self.index.piece(place);
        let within = offset - before.chars;
        let len = len.min(piece.span.len() as usize - within);
        let run = DotRun {
            start: self.dot_of(piece.span.start().plus(within as u64)),
            len: len as u64,
        };
        Some((run, piece.view(within..within + len)))
    }

    /// Returns the offset of an element, or `None` if it is invisible or unknown. O(log n).
    pub fn offset_of(&self, dot: Dot) -> Option<Extent> {
        let (place, within) = self.locate(self.id(dot)?)?;
        let piece = self.index.piece(place);
        let shown = piece.span.visibility().is_shown();
        shown.then(|| self.index.before(place) + piece.extent_to(within as usize))
    }

    /// Returns the start and end offsets of a known element. For an invisible element, both are the
    /// offset at which it would appear. O(log n).
    pub(crate) fn span_of(&self, dot: Dot) -> Option<(Extent, Extent)> {
        let (place, within) = self.locate(self.id(dot)?)?;
        let before = self.index.before(place);
        let within = within as usize;
        let piece = self.index.piece(place);
        Some(if piece.span.visibility().is_shown() {
            (
                before + piece.extent_to(within),
                before + piece.extent_to(within + 1),
            )
        } else {
            (before, before)
        })
    }

    /// Compares two known elements in document order. O(log n).
    pub(crate) fn compare(&self, a: Dot, b: Dot) -> Option<Ordering> {
        let (a_place, a_within) = self.locate(self.id(a)?)?;
        let (b_place, b_within) = self.locate(self.id(b)?)?;
        let places = self.index.compare(a_place, b_place);
        Some(places.then(a_within.cmp(&b_within)))
    }

    /// Returns the content of up to `len` elements from `dot` on, stopping at the end of the span. Elements hidden by a
    /// move have content, and tombstones do not. O(log n).
    pub(crate) fn content_of(&self, dot: Dot, len: usize) -> Option<C::View<'_>> {
        let (place, within) = self.locate_near(self.id(dot)?)?;
        let piece = self.index.piece(place);
        let within = within as usize;
        let end = piece.span.content_len().min(within + len);
        (within < end).then(|| piece.view(within..end))
    }

    /// Returns the state of an element, or `None` if it is unknown.
    pub(crate) fn visibility_of(&self, dot: Dot) -> Option<Visibility> {
        let (place, _) = self.locate_near(self.id(dot)?)?;
        Some(self.index.span(place).visibility())
    }

    /// Whether the element is known and not deleted.
    pub(crate) fn is_alive(&self, dot: Dot) -> bool {
        self.visibility_of(dot).is_some_and(Visibility::is_alive)
    }

    /// Returns the minute of insertion, or `None` for an unknown element.
    pub fn minute_of(&self, dot: Dot) -> Option<Minute> {
        self.runs.minute_of(dot)
    }

    /// Whether the sequence has the element or its tombstone.
    pub(crate) fn knows(&self, dot: Dot) -> bool {
        self.runs.run_of(dot).is_some()
    }

    /// Returns `dot` together with the tombstones that directly precede it in its run, and the parent of the first.
    pub(crate) fn dead_ancestors(&self, dot: Dot) -> Option<RunLink> {
        let run = self.runs.run(self.id(dot).filter(|_| self.knows(dot))?);
        let (mut start, len) = (Dot::new(dot.replica, run.seq), dot.seq - run.seq);
        if len > 0
            && let Some(alive) = self.alive_in(DotRun { start, len }).last()
        {
            start.seq = alive.end();
        }
        let len = dot.seq - start.seq + 1;
        self.runs.part_of(DotRun { start, len })
    }

    /// Iterates over the invisible runs between `left` and the next visible element. `None` means
    /// the start of the sequence.
    pub(crate) fn gap_after(&self, left: Option<Dot>) -> impl Iterator<Item = DotRun> + '_ {
        let place = left.and_then(|left| self.locate(self.id(left)?));
        // If `left` is not the last element of its visible span, the gap is empty.
        let inside = place.is_some_and(|(place, within)| {
            let span = self.index.span(place);
            within + 1 < span.len() && span.visibility().is_shown()
        });
        let from = place.map_or(self.index.first(), |(place, _)| place.next());
        let pieces = self.index.pieces_from(from);
        plain(
            pieces
                .take_while(move |piece| !inside && !piece.span.visibility().is_shown())
                .map(|piece| self.run_of_span(piece.span)),
        )
    }

    /// Converts an offset in `unit` to both characters and UTF-16 code units.
    ///
    /// # Errors
    /// If the offset is out of bounds or splits a character.
    #[inline]
    pub fn resolve(&self, unit: Unit, offset: usize) -> Result<Extent, EditError> {
        let extent = self.extent();
        if offset <= extent.chars && extent.chars == extent.utf16 {
            return Ok(content::even(offset));
        }
        self.resolve_uneven(unit, offset)
    }

    fn resolve_uneven(&self, unit: Unit, offset: usize) -> Result<Extent, EditError> {
        let extent = self.extent();
        if offset == extent.get(unit) {
            return Ok(extent);
        }
        let out = EditError::OutOfBounds {
            position: offset,
            len: extent.get(unit),
        };
        let (place, before) = self.index.find(unit, offset).ok_or(out)?;
        let piece = self.index.piece(place);
        let within = piece.elements_in(unit, offset - before.get(unit));
        let within = within.ok_or(EditError::SplitsCharacter { offset })?;
        Ok(before + piece.extent_to(within))
    }

    /// Returns the dot of the visible element at `offset`.
    pub(crate) fn dot_at(&self, offset: usize) -> Option<Dot> {
        let (place, before) = self.index.find(Unit::Chars, offset)?;
        let within = (offset - before.chars) as u64;
        Some(self.dot_of(self.index.span(place).start().plus(within)))
    }

    /// Returns the span of an element or tombstone, and its offset within the span. O(log n).
    fn locate(&self, id: LocalId) -> Option<(SpanPos, u64)> {
        // Most texts fit in a single B-tree leaf and never need the ID index.
        let leaf = match self.index.leaf_count() {
            1 => 0,
            _ => self.leaf_of(id)?,
        };
        let spans = self.index.leaf(leaf).iter().enumerate();
        let mut found = spans.filter_map(|(slot, span)| Some((slot, span.find(id)?)));
        let (slot, within) = found.next()?;
        Some((SpanPos { leaf, slot }, within))
    }

    /// Returns the B-tree leaf that holds an element. The result is unspecified if the element is unknown.
    fn leaf_of(&self, id: LocalId) -> Option<u32> {
        if self.id_index.dot_index.get().is_none() {
            let likely = self
                .index
                .find(Unit::Chars, self.shift.wrapping_add(id.seq as usize));
            if let Some((place, _)) =
                likely.filter(|&(place, _)| self.index.span(place).find(id).is_some())
            {
                return Some(place.leaf);
            }
        }
        self.id_index.leaf_of(&self.index, id)
    }

    /// Like [`Self::locate`], but first checks the spans around the last lookup.
    #[inline]
    fn locate_near(&self, id: LocalId) -> Option<(SpanPos, u64)> {
        self.index.finger(id).or_else(|| self.locate(id))
    }

    /// Like [`Self::locate`], but searches only the spans after `place` in its leaf.
    fn locate_after(&self, place: SpanPos, id: LocalId) -> Option<(SpanPos, u64)> {
        let leaf = place.leaf;
        let mut spans = (0..).zip(self.index.leaf(leaf)).skip(place.slot + 1);
        spans.find_map(|(slot, span)| Some((SpanPos { leaf, slot }, span.find(id)?)))
    }

    /// Like [`Self::spans_of`], for the known elements of `replica` in `first..=last`.
    fn spans_between(
        &self,
        replica: ReplicaId,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = (DotRun, SpanRef<'_, C>, usize)> + '_ {
        let runs = self.runs.between(replica, first, last);
        plain(runs.flat_map(move |run| self.spans_of(run.dots)))
    }

    /// Splits `dots`, which must all be known, at span boundaries. Yields each part in dot order
    /// with its span and its offset within the span.
    fn spans_of(&self, dots: DotRun) -> impl Iterator<Item = (DotRun, SpanRef<'_, C>, usize)> + '_ {
        let id = self.id(dots.start).expect("the elements are known");
        let end = id.seq + dots.len;
        let mut next = id;
        let mut last = None;
        std::iter::from_fn(move || {
            if next.seq == end {
                return None;
            }
            // The rest of a run is usually later in the same leaf.
            let found = last.and_then(|last| self.locate_after(last, next));
            let found = found.or_else(|| self.locate(next));
            let (place, within) = found.expect("the elements are known");
            last = Some(place);
            let piece = self.index.piece(place);
            let part = DotRun {
                start: self.dot_of(next),
                len: piece.span.end().seq.min(end) - next.seq,
            };
            next.seq += part.len;
            Some((part, piece, within as usize))
        })
    }

    /// Returns the authorship of the range between two offsets from [`Self::resolve`].
    /// O(spans in the range).
    pub(crate) fn blame(&self, start: Extent, end: Extent) -> Vec<Blame> {
        let mut parts: Vec<Blame> = Vec::new();
        let Some((place, before)) = self.index.find(Unit::Chars, start.chars) else {
            return parts;
        };
        let mut at = before;
        for piece in self.index.pieces_from(place) {
            if at.chars.max(start.chars) >= end.chars {
                break;
            }
            let len = piece.span.shown_len();
            if len == 0 {
                continue;
            }
            let skip = start.chars.saturating_sub(at.chars);
            let stop = (end.chars - at.chars).min(len);
            let (from, to) = (at + piece.extent_to(skip), at + piece.extent_to(stop));
            let dot = self.dot_of(piece.span.start().plus(skip as u64));
            self.blame_part(&mut parts, dot, from, to);
            at += piece.extent();
        }
        parts
    }

    /// Appends a range to the authorship list, or extends the last range if it has the same author and minute.
    fn blame_part(&self, parts: &mut Vec<Blame>, dot: Dot, start: Extent, end: Extent) {
        let replica = dot.replica;
        let minute = self
            .minute_of(dot)
            .expect("visible elements belong to a run");
        match parts.last_mut() {
            Some(last) if (last.replica, last.minute) == (replica, minute) => last.end = end,
            _ => parts.push(Blame {
                start,
                end,
                replica,
                minute,
            }),
        }
    }
}

/// A part of a text that one replica inserted within one minute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Blame {
    /// The start offset.
    pub start: Extent,
    /// The end offset, exclusive.
    pub end: Extent,
    /// The author.
    pub replica: ReplicaId,
    /// The minute of insertion.
    pub minute: Minute,
}

#[cfg(any(test, debug_assertions))]
impl<C: Content> Sequence<C> {
    /// Panics if an internal invariant is violated. Available in debug builds.
    pub fn assert_invariants(&self) {
        self.index.assert_invariants();
        self.runs.assert_invariants();
        let fresh = IdIndex::of(&self.index);
        let dot_index = self.id_index.dot_index.get().unwrap_or(&fresh);
        let mut count = 0;
        for piece in self.index.pieces() {
            let span = piece.span;
            for id in [span.start(), span.start().plus(span.len() - 1)] {
                let leaf = dot_index
                    .leaf_of(id)
                    .expect("every element is in the ID index");
                assert!(self.index.leaf(leaf).contains(&span));
            }
            let (_, run) = self
                .runs
                .find(span.start())
                .expect("every span belongs to a run");
            assert!(span.end().seq <= run.end(), "a span lies within one run");
            assert!(
                !span.is_inner() || run.seq < span.seq(),
                "an inner span does not start a run"
            );
            count += span.len();
        }
        let known: u64 = self.runs.all().map(|run| run.dots.len).sum();
        assert_eq!(count, known, "every element has a span");
        self.assert_order();
    }

    /// Checks that the span order matches a fresh traversal of the Fugue tree.
    fn assert_order(&self) {
        let ends = self
            .runs
            .all()
            .map(|run| (run.dots.start.replica, run.dots.end() - 1));
        let all = Interval {
            from: &VersionVector::new(),
            to: &ends.collect(),
        };
        let items = self.collect(all);
        let built = bulk_load::build(&items.columns()).expect("the runs form a tree");
        // Compare maximal runs, because a few bytes can encode billions of tombstones.
        let order = |sequence: &Self| {
            let mut runs: Vec<DotRun> = Vec::new();
            for piece in sequence.index.pieces() {
                let run = sequence.run_of_span(piece.span);
                match runs.last_mut() {
                    Some(last) if last.start.plus(last.len) == run.start => last.len += run.len,
                    _ => runs.push(run),
                }
            }
            runs
        };
        assert_eq!(
            order(self),
            order(&built),
            "span order matches the Fugue tree"
        );
    }
}
