//! A B+ tree of spans in document order, with cached lengths.
//!
//! Nodes live in vectors and refer to each other by index. A leaf stores its 16-byte spans
//! separately from their contiguous content, so reading text never touches IDs. Except in a rollback, a span is removed
//! only by merging it into a neighbour, so leaves need no rebalancing. No leaf of several is empty.

mod cursor;
mod delete;
pub(super) mod insert;
mod rollback;

use std::cmp::Ordering;
use std::ops::Range;

use super::bulk_merge::LocatedSpan;
use super::content::{Content, Extent, Unit, even};
use super::span::Span;
use crate::util::plain;
use cursor::{Finger, InsertCursors, LeafPrefix};

/// The maximum number of spans per leaf and of children per node. Small in debug builds, so that
/// small tests split nodes.
pub(super) const FANOUT: usize = if cfg!(debug_assertions) { 6 } else { 32 };

/// The maximum number of characters or list elements per leaf. On average, an insertion moves half of them in memory.
const CONTENT_MAX: usize = if cfg!(debug_assertions) { 48 } else { 2_048 };

/// The most spans that a leaf ever holds. An insertion in the middle of a span can add two spans to a full leaf before the
/// leaf is split.
const LEAF_CAPACITY: usize = FANOUT + 2;

/// The null index for nodes and leaves.
const NONE: u32 = u32::MAX;

/// The position of a span, valid until the next insertion or removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SpanPos {
    pub(super) leaf: u32,
    pub(super) slot: usize,
}

impl SpanPos {
    pub(super) fn next(self) -> Self {
        Self {
            slot: self.slot + 1,
            ..self
        }
    }
}

/// A span and a reference to its leaf's content.
#[derive(Debug)]
pub(crate) struct SpanRef<'a, C> {
    pub(super) span: Span,
    content: &'a C,
    /// The offset of the span's first element in `content`.
    at: usize,
}

impl<C> Clone for SpanRef<'_, C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for SpanRef<'_, C> {}

impl<'a, C: Content> SpanRef<'a, C> {
    /// Borrows a range of the span's content. The span must not be a tombstone.
    pub(super) fn view(self, within: Range<usize>) -> C::View<'a> {
        self.content
            .view(self.at + within.start..self.at + within.end)
    }

    pub(super) fn content(self) -> Option<C::View<'a>> {
        let len = self.span.content_len();
        (len > 0).then(|| self.view(0..len))
    }

    pub(super) fn shown(self) -> Option<C::View<'a>> {
        self.content().filter(|_| self.span.visibility().is_shown())
    }

    pub(super) fn alive(self) -> Option<C::View<'a>> {
        self.content().filter(|_| self.span.visibility().is_alive())
    }

    /// Returns the visible length.
    pub(super) fn extent(self) -> Extent {
        self.extent_to(self.span.shown_len())
    }

    /// Returns the length of the first `within` elements, which must have content.
    pub(super) fn extent_to(self, within: usize) -> Extent {
        self.content.extent_of(self.at..self.at + within)
    }

    /// Converts an offset within the span to an element count. Returns `None` if it splits an
    /// element.
    pub(super) fn elements_in(self, unit: Unit, offset: usize) -> Option<usize> {
        self.content.elements_in(self.at, unit, offset)
    }
}

#[derive(Clone, Debug)]
struct Leaf<C> {
    spans: Vec<Span>,
    /// The content of all spans except tombstones.
    content: C,
    /// The visible length.
    extent: Extent,
    parent: u32,
    /// The index of this leaf among its parent's children.
    rank: u32,
    next: u32,
}

#[derive(Clone, Debug)]
struct Node {
    children: Vec<Child>,
    parent: u32,
    rank: u32,
}

#[derive(Clone, Copy, Debug)]
struct Child {
    id: u32,
    extent: Extent,
}

#[derive(Clone, Debug)]
pub(crate) struct SpanTree<C> {
    leaves: Vec<Leaf<C>>,
    nodes: Vec<Node>,
    root: u32,
    /// The number of node levels above the leaves. At 0, the root is a leaf.
    height: u32,
    extent: Extent,
    finger: Finger,
    cursors: InsertCursors,
}

/// The position of an inserted span, and the new leaf if the insertion split one.
pub(crate) type Insertion = (SpanPos, Option<u32>);

impl<C: Content> SpanTree<C> {
    pub(super) fn new() -> Self {
        Self {
            leaves: vec![Leaf::new()],
            nodes: Vec::new(),
            root: 0,
            height: 0,
            extent: Extent::default(),
            finger: Finger::at_start(0, Extent::default()),
            cursors: InsertCursors::default(),
        }
    }

    /// Returns the visible length.
    pub(super) fn extent(&self) -> Extent {
        self.extent
    }

    pub(super) fn span(&self, place: SpanPos) -> Span {
        self.leaves[place.leaf as usize].spans[place.slot]
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(super) fn piece(&self, place: SpanPos) -> SpanRef<'_, C> {
        let leaf = &self.leaves[place.leaf as usize];
        SpanRef {
            span: leaf.spans[place.slot],
            content: &leaf.content,
            at: self.lead(place).at,
        }
    }

    /// Returns the spans of a leaf.
    pub(super) fn leaf(&self, leaf: u32) -> &[Span] {
        &self.leaves[leaf as usize].spans
    }

    /// Iterates over all spans in document order, with their content.
    pub(super) fn pieces(&self) -> impl Iterator<Item = SpanRef<'_, C>> {
        self.pieces_from(self.first())
    }

    /// Like [`Self::pieces`], starting at `place`.
    pub(super) fn pieces_from(&self, place: SpanPos) -> impl Iterator<Item = SpanRef<'_, C>> {
        let mut next = place;
        let mut at = self.leaves[place.leaf as usize].content_before(place.slot);
        std::iter::from_fn(move || {
            loop {
                let leaf = self.leaves.get(next.leaf as usize)?;
                let Some(&span) = leaf.spans.get(next.slot) else {
                    (next, at) = (
                        SpanPos {
                            leaf: leaf.next,
                            slot: 0,
                        },
                        0,
                    );
                    continue;
                };
                let content = &leaf.content;
                let piece = SpanRef { span, content, at };
                next.slot += 1;
                at += span.content_len();
                return Some(piece);
            }
        })
    }

    /// Iterates over the spans in `from..to`, skipping leaves that hold only tombstones.
    pub(super) fn spans_between(
        &self,
        from: SpanPos,
        to: SpanPos,
    ) -> impl Iterator<Item = Span> + '_ {
        let (mut next, mut seen) = (from, NONE);
        plain(std::iter::from_fn(move || {
            loop {
                let leaf = self.leaves.get(next.leaf as usize)?;
                let is_last = next.leaf == to.leaf;
                let end = if is_last { to.slot } else { leaf.spans.len() };
                let is_new = std::mem::replace(&mut seen, next.leaf) != next.leaf;
                let is_dead = leaf.content.extent().chars == 0;
                let is_skipped = is_new && is_dead;
                if next.slot < end && !is_skipped {
                    let span = leaf.spans[next.slot];
                    next = next.next();
                    return Some(span);
                }
                if is_last {
                    return None;
                }
                next = SpanPos {
                    leaf: leaf.next,
                    slot: 0,
                };
            }
        }))
    }

    pub(super) fn leaf_count(&self) -> usize {
        self.leaves.len()
    }

    /// Returns the live spans in any order.
    pub(super) fn living(&self) -> Vec<Span> {
        let mut living = Vec::with_capacity(self.span_count());
        for leaf in &self.leaves {
            let mut len = living.len();
            living.extend_from_slice(&leaf.spans);
            // Filter without a branch, because live and deleted spans alternate unpredictably.
            for &span in &leaf.spans {
                living[len] = span;
                len += usize::from(span.visibility().is_alive());
            }
            living.truncate(len);
        }
        living
    }

    fn span_count(&self) -> usize {
        self.leaves.iter().map(|leaf| leaf.spans.len()).sum()
    }

    /// Returns every span with its leaf and the storage offset of its content. If `all` is set, the offsets point into
    /// the concatenated content from [`Self::copied`]. Otherwise they point into the span's own leaf.
    pub(super) fn spots(&self, all: bool) -> Vec<LocatedSpan> {
        let mut spots = Vec::with_capacity(self.span_count());
        let mut start = 0;
        for (number, leaf) in (0..).zip(&self.leaves) {
            let mut at = 0;
            for &span in &leaf.spans {
                spots.push(LocatedSpan {
                    span,
                    leaf: number,
                    at: (start + at) as u32,
                });
                at += leaf.content.raw_len_from(at, span.content_len());
            }
            start += if all { at } else { 0 };
        }
        spots
    }

    /// Concatenates the content of all leaves in storage order, if it is cheap to copy.
    pub(super) fn copied(&self) -> Option<C> {
        let leaves = self.all_contents();
        let views = leaves.map(|content| content.view(0..content.extent().chars));
        C::copied(&views.collect::<Vec<_>>())
    }

    /// Returns the content of all leaves, including hidden content, in any order.
    pub(super) fn all_contents(&self) -> impl Iterator<Item = &C> {
        self.leaves.iter().map(|leaf| &leaf.content)
    }

    /// Returns the content of a leaf.
    pub(super) fn content(&self, leaf: u32) -> &C {
        &self.leaves[leaf as usize].content
    }

    /// Returns the visible content in order, in maximal slices.
    pub(super) fn contents(&self) -> impl Iterator<Item = C::View<'_>> {
        let leaves = std::iter::successors(Some(self.first().leaf), |&leaf| {
            let next = self.leaves[leaf as usize].next;
            (next != NONE).then_some(next)
        });
        plain(leaves.flat_map(|id| {
            let leaf = &self.leaves[id as usize];
            let all = leaf.content.extent().chars;
            // If no element of the leaf is hidden by a move, its visible content is a single slice.
            let whole = (leaf.extent.chars == all).then(|| leaf.content.view(0..all));
            let parts = whole.is_none().then(|| {
                let pieces = self.pieces_from(SpanPos { leaf: id, slot: 0 });
                pieces.take(leaf.spans.len()).filter_map(SpanRef::shown)
            });
            whole.into_iter().chain(parts.into_iter().flatten())
        }))
    }

    /// Compares two positions in document order. O(log n).
    pub(super) fn compare(&self, a: SpanPos, b: SpanPos) -> Ordering {
        if a.leaf == b.leaf {
            return a.slot.cmp(&b.slot);
        }
        let way = |leaf: u32| {
            let leaf = &self.leaves[leaf as usize];
            (leaf.parent, leaf.rank)
        };
        let (mut a, mut b) = (way(a.leaf), way(b.leaf));
        // All leaves have the same depth, so both paths reach the common ancestor in the same step.
        while a.0 != b.0 {
            let up = |(parent, _): (u32, u32)| {
                let node = &self.nodes[parent as usize];
                (node.parent, node.rank)
            };
            (a, b) = (up(a), up(b));
        }
        a.1.cmp(&b.1)
    }

    /// Returns the position before the first span.
    pub(super) fn first(&self) -> SpanPos {
        let mut leaf = self.root;
        for _ in 0..self.height {
            leaf = self.nodes[leaf as usize].children[0].id;
        }
        SpanPos { leaf, slot: 0 }
    }

    /// Returns the position after the last span. O(log n).
    pub(super) fn last(&self) -> SpanPos {
        let leaf = self.last_under(self.root, self.height);
        let slot = self.leaf(leaf).len();
        SpanPos { leaf, slot }
    }

    /// Returns the last leaf under a node of the given height.
    fn last_under(&self, node: u32, height: u32) -> u32 {
        (0..height).fold(node, |node, _| {
            let children = &self.nodes[node as usize].children;
            children.last().expect("a node has children").id
        })
    }

    /// Returns the span at `place`. At the end of a leaf, returns the first span of the next leaf.
    pub(super) fn span_from(&self, place: SpanPos) -> Option<Span> {
        Some(self.span_at(place)?.1)
    }

    /// Like [`Self::span_from`], but also returns the span's position.
    pub(super) fn span_at(&self, place: SpanPos) -> Option<(SpanPos, Span)> {
        let leaf = &self.leaves[place.leaf as usize];
        if let Some(&span) = leaf.spans.get(place.slot) {
            return Some((place, span));
        }
        let next = SpanPos {
            leaf: leaf.next,
            slot: 0,
        };
        let span = self.leaves.get(leaf.next as usize)?.spans.first()?;
        Some((next, *span))
    }

    /// Returns the span before `place`. O(log n).
    pub(super) fn span_before(&self, place: SpanPos) -> Option<Span> {
        let leaf = &self.leaves[place.leaf as usize];
        if let Some(slot) = place.slot.checked_sub(1) {
            return Some(leaf.spans[slot]);
        }
        self.leaf(self.leaf_before(place.leaf)?).last().copied()
    }

    /// Returns the leaf that precedes a leaf. O(log n).
    fn leaf_before(&self, id: u32) -> Option<u32> {
        let leaf = &self.leaves[id as usize];
        let (mut rank, mut parent, mut climbed) = (leaf.rank, leaf.parent, 0);
        while rank == 0 {
            let node = self.nodes.get(parent as usize)?;
            (rank, parent, climbed) = (node.rank, node.parent, climbed + 1);
        }
        let before = self.nodes[parent as usize].children[rank as usize - 1];
        Some(self.last_under(before.id, climbed))
    }

    /// Returns the position of the next visible span. O(log n), regardless of how many are skipped.
    pub(super) fn shown_after(&self, place: SpanPos) -> Option<SpanPos> {
        let spans = self.leaf(place.leaf);
        match (place.slot + 1..spans.len()).find(|&slot| spans[slot].visibility().is_shown()) {
            Some(slot) => Some(SpanPos { slot, ..place }),
            None => Some(self.find(Unit::Chars, self.before(place.next()).chars)?.0),
        }
    }

    /// Returns the visible length of the first `within` elements of the span at `place`.
    pub(super) fn shown_in(&self, place: SpanPos, within: u64) -> Extent {
        if within == 0 || !self.span(place).visibility().is_shown() {
            return Extent::default();
        }
        self.piece(place).extent_to(within as usize)
    }

    /// Returns the visible length before `place`. O(log n).
    pub(super) fn before(&self, place: SpanPos) -> Extent {
        self.before_leaf(place.leaf) + self.lead(place).shown
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    fn before_leaf(&self, leaf: u32) -> Extent {
        if self.finger.leaf == leaf {
            return self.finger.before;
        }
        let sum = self.cached_before(leaf);
        let place = SpanPos { leaf, slot: 0 };
        match self.pending() {
            Some(pending) if self.compare(self.finger.place(), place).is_lt() => pending.ahead(sum),
            _ => sum,
        }
    }

    /// Returns the visible length before a leaf, summed from the lengths cached in inner nodes. These may lack the
    /// latest edits to the most recently used leaf.
    fn cached_before(&self, leaf: u32) -> Extent {
        let leaf = &self.leaves[leaf as usize];
        let mut sum = Extent::default();
        let (mut rank, mut parent) = (leaf.rank, leaf.parent);
        while parent != NONE {
            let node = &self.nodes[parent as usize];
            let before = &node.children[..rank as usize];
            sum += before
                .iter()
                .fold(Extent::default(), |sum, child| sum + child.extent);
            (rank, parent) = (node.rank, node.parent);
        }
        sum
    }
}

impl<C: Content> Leaf<C> {
    pub(super) fn new() -> Self {
        Self {
            spans: Vec::new(),
            content: C::default(),
            extent: Extent::default(),
            parent: NONE,
            rank: 0,
            next: NONE,
        }
    }

    pub(super) fn insert_span(&mut self, slot: usize, span: Span) {
        let spans = &mut self.spans;
        if spans.len() == spans.capacity() {
            // Grow from a capacity of one, since many leaves never get a second span.
            spans.reserve_exact(
                spans
                    .len()
                    .min(LEAF_CAPACITY.saturating_sub(spans.len()))
                    .max(1),
            );
        }
        spans.insert(slot, span);
    }

    /// Returns the number of content elements before the span at `slot`.
    pub(super) fn content_before(&self, slot: usize) -> usize {
        self.lead(LeafPrefix::default(), slot).at
    }

    /// Returns the visible length before the span at `slot`.
    pub(super) fn extent_before(&self, slot: usize) -> Extent {
        self.lead(LeafPrefix::default(), slot).shown
    }

    /// Returns the total lengths of the spans before `slot`. The sum continues from `from`, the totals for an earlier slot.
    pub(super) fn lead(&self, from: LeafPrefix, slot: usize) -> LeafPrefix {
        let (spans, mut at) = (&self.spans[from.slot..slot], from.at);
        if self.is_even() {
            let mut shown = from.shown.chars;
            for span in spans {
                shown += span.shown_len();
                at += span.content_len();
            }
            let shown = even(shown);
            return LeafPrefix { slot, at, shown };
        }
        let mut shown = from.shown;
        for span in spans {
            shown += self.content.extent_of(at..at + span.shown_len());
            at += span.content_len();
        }
        LeafPrefix { slot, at, shown }
    }

    /// Whether every element is one UTF-16 code unit long.
    pub(super) fn is_even(&self) -> bool {
        let extent = self.content.extent();
        extent.chars == extent.utf16
    }
}

#[cfg(any(test, debug_assertions))]
impl<C: Content> SpanTree<C> {
    /// Checks every link and every cached length.
    pub(super) fn assert_invariants(&self) {
        self.assert_cursors();
        let mut event = self.clone();
        event.catch_up();
        event.assert_nodes();
        for leaf in 0..self.leaves.len() as u32 {
            let before = event.cached_before(leaf);
            assert_eq!(
                self.before_leaf(leaf),
                before,
                "offsets include the pending length update"
            );
        }
    }

    /// Checks the nodes and leaves. Any deferred update of the cached lengths must already be applied.
    fn assert_nodes(&self) {
        let mut layer = vec![self.root];
        assert!(self.height == 0 || self.nodes[self.root as usize].parent == NONE);
        for depth in 0..self.height {
            let leaves = depth + 1 == self.height;
            let mut below = Vec::new();
            for id in layer {
                for (rank, child) in self.nodes[id as usize].children.iter().enumerate() {
                    let (link, extent) = if leaves {
                        let leaf = &self.leaves[child.id as usize];
                        ((leaf.parent, leaf.rank), leaf.extent)
                    } else {
                        let node = &self.nodes[child.id as usize];
                        let extents = node.children.iter().map(|child| child.extent);
                        let sum = extents.fold(Extent::default(), |sum, extent| sum + extent);
                        ((node.parent, node.rank), sum)
                    };
                    assert_eq!(link, (id, rank as u32), "child points to its parent");
                    assert_eq!(child.extent, extent, "cached length");
                    below.push(child.id);
                }
                assert!(self.nodes[id as usize].children.len() <= FANOUT);
            }
            layer = below;
        }
        let mut total = Extent::default();
        for (i, &id) in layer.iter().enumerate() {
            let leaf = &self.leaves[id as usize];
            if id == self.finger.leaf {
                assert_eq!(
                    self.finger.before, total,
                    "cached length before the last lookup's leaf"
                );
                let before = leaf.lead(LeafPrefix::default(), self.finger.lead.slot);
                assert_eq!(
                    self.finger.lead, before,
                    "cached length before the last lookup's span"
                );
            }
            let content: usize = leaf.spans.iter().map(|span| span.content_len()).sum();
            assert_eq!(
                leaf.content.extent().chars,
                content,
                "content length matches the spans"
            );
            assert_eq!(leaf.extent_before(leaf.spans.len()), leaf.extent);
            total += leaf.extent;
            let next = layer.get(i + 1).copied().unwrap_or(NONE);
            assert_eq!(leaf.next, next, "leaves are linked");
            assert!(
                !leaf.spans.is_empty() || self.leaves.len() == 1,
                "empty leaf"
            );
            assert!(leaf.spans.len() <= FANOUT, "leaf too long");
        }
        assert_eq!(total, self.extent, "cached total length");
    }
}
