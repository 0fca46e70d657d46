//! Inserts spans, splits full nodes, and builds a span tree from sorted input.

use std::ops::Range;

use super::cursor::{InsertCursors, LeafPrefix};
use super::{CONTENT_MAX, Child, FANOUT, Insertion, Leaf, NONE, Node, SpanPos, SpanTree};
use crate::model::LocalId;
use crate::sequence::SPAN_MAX;
use crate::sequence::content::{Content, Extent};
use crate::sequence::span::{Span, Visibility};

impl<C: Content> SpanTree<C> {
    /// Inserts a span and its content before `place`. O(log n).
    pub(in crate::sequence) fn insert(
        &mut self,
        place: SpanPos,
        span: Span,
        content: Option<C>,
    ) -> Insertion {
        let (leaf, at) = self.leaf_to_change(place);
        if let Some(content) = content {
            let extent = content.extent();
            leaf.content.insert(at, content);
            leaf.insert_span(place.slot, span);
            if span.visibility().is_shown() {
                self.lengthen(place.leaf, extent);
            }
        } else {
            leaf.insert_span(place.slot, span);
        }
        self.split_if_full(place)
    }

    /// Inserts a visible span at offset `within` of the span at `place`. `put` inserts its content,
    /// whose length is `extent`. O(log n).
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(in crate::sequence) fn insert_in(
        &mut self,
        place: SpanPos,
        within: u64,
        span: Span,
        extent: Extent,
        put: impl FnOnce(&mut C, usize),
    ) -> Insertion {
        self.cursors = InsertCursors::default();
        self.seek_before(place);
        let (leaf, finger) = (&mut self.leaves[place.leaf as usize], &mut self.finger);
        if within > 0 {
            let old = leaf.spans[place.slot];
            let first = old.with_len(within);
            leaf.spans[place.slot] = first;
            finger.lead = leaf.lead_after(finger.lead, first);
            if within < old.len() {
                leaf.insert_span(finger.lead.slot, old.from(within));
            }
        }
        let LeafPrefix { slot, at, .. } = finger.lead;
        leaf.insert_span(slot, span);
        put(&mut leaf.content, at);
        self.lengthen(place.leaf, extent);
        self.split_if_full(SpanPos { slot, ..place })
    }

    /// Appends elements to a span that has content. O(log n).
    pub(in crate::sequence) fn append(&mut self, place: SpanPos, content: C) -> Insertion {
        let (leaf, at) = self.leaf_to_change(place);
        let extent = content.extent();
        let span = &mut leaf.spans[place.slot];
        let at = at + span.content_len();
        *span = span.with_len(span.len() + extent.chars as u64);
        let shown = span.visibility().is_shown();
        leaf.content.insert(at, content);
        if shown {
            self.lengthen(place.leaf, extent);
        }
        self.split_if_full(place)
    }

    /// Replaces `count` spans at `place` with `new`, leaving the content unchanged. Returns the
    /// position of the first new span.
    pub(in crate::sequence) fn replace(
        &mut self,
        place: SpanPos,
        count: usize,
        new: &[Span],
    ) -> Insertion {
        self.cursors = InsertCursors::default();
        self.step_back(place);
        let leaf = &mut self.leaves[place.leaf as usize];
        let (both, end) = (count.min(new.len()), place.slot + count);
        let next = place.slot + both;
        leaf.spans[place.slot..next].copy_from_slice(&new[..both]);
        if next < end {
            leaf.spans.drain(next..end);
        }
        for &span in new[both..].iter().rev() {
            leaf.insert_span(next, span);
        }
        debug_assert!(!leaf.spans.is_empty(), "a leaf must not become empty");
        if new.len() <= count {
            return (place, None);
        }
        self.split_if_full(place)
    }

    /// Changes a span's visibility. `content` is used if the span had none. O(log n).
    pub(in crate::sequence) fn change(&mut self, place: SpanPos, span: Span, content: Option<C>) {
        let (leaf, at) = self.leaf_to_change(place);
        let old = std::mem::replace(&mut leaf.spans[place.slot], span);
        let range = at..at + old.content_len();
        let mut gone = Extent::default();
        if old.visibility().is_shown() {
            gone = leaf.content.extent_of(range.clone());
        }
        if let Some(content) = content {
            leaf.content.remove(range);
            leaf.content.insert(at, content);
        } else if !span.visibility().has_content() {
            leaf.content.remove(range);
        }
        let mut new = Extent::default();
        if span.visibility().is_shown() {
            new = leaf.content.extent_of(at..at + span.content_len());
        }
        self.shorten(place.leaf, gone);
        self.lengthen(place.leaf, new);
    }

    #[inline(always)]
    pub(super) fn lengthen(&mut self, leaf: u32, by: Extent) {
        self.resize(leaf, move |extent| *extent += by);
    }

    #[inline(always)]
    pub(super) fn shorten(&mut self, leaf: u32, by: Extent) {
        self.resize(leaf, move |extent| *extent -= by);
    }

    #[inline(always)]
    fn resize(&mut self, id: u32, change: impl Fn(&mut Extent)) {
        change(&mut self.extent);
        change(&mut self.leaves[id as usize].extent);
        if self.finger.leaf != id {
            self.resize_afar(id, change);
        }
    }

    /// Applies a length change in a leaf other than that of the last lookup: updates its ancestors and the cached
    /// lookup offset.
    #[inline(never)]
    fn resize_afar(&mut self, id: u32, change: impl Fn(&mut Extent)) {
        self.update_ancestors(id, &change);
        let place = SpanPos { leaf: id, slot: 0 };
        if self.compare(place, self.finger.place()).is_lt() {
            change(&mut self.finger.before);
        }
    }

    /// Splits the leaf if it is over capacity. Returns the new position of the span at `place`.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(super) fn split_if_full(&mut self, place: SpanPos) -> Insertion {
        let leaf = &self.leaves[place.leaf as usize];
        let content = leaf.content.extent().chars;
        if leaf.spans.len() <= FANOUT && (content <= CONTENT_MAX || leaf.spans.len() < 2) {
            return (place, None);
        }
        self.split(place)
    }

    #[inline(never)]
    fn split(&mut self, place: SpanPos) -> Insertion {
        let leaf = &self.leaves[place.leaf as usize];
        let (count, content) = (leaf.spans.len(), leaf.content.extent().chars);
        // When appending to the last leaf, split off only the last span, so that leaves stay full.
        let at = if leaf.next == NONE && place.slot + 1 == count {
            count - 1
        } else if content <= CONTENT_MAX {
            count / 2
        } else {
            let mut sum = 0;
            let half = leaf.spans.iter().position(|span| {
                sum += span.content_len();
                sum > content / 2
            });
            // Two spans may have been added at once, so keep both halves within `FANOUT`.
            let least = count.saturating_sub(FANOUT).max(1);
            half.unwrap_or(count / 2).clamp(least, count - least)
        };
        let new = self.split_leaf(place.leaf, at);
        match place.slot.checked_sub(at) {
            Some(slot) => (SpanPos { leaf: new, slot }, Some(new)),
            None => (place, Some(new)),
        }
    }

    fn split_leaf(&mut self, id: u32, slot: usize) -> u32 {
        self.catch_up();
        let new = self.leaves.len() as u32;
        if self.finger.leaf == id && self.finger.lead.slot > slot {
            self.finger.lead = LeafPrefix::default();
        }
        let leaf = &mut self.leaves[id as usize];
        let LeafPrefix {
            at, shown: before, ..
        } = leaf.lead(LeafPrefix::default(), slot);
        let mut spans = Vec::with_capacity(leaf.spans.capacity());
        spans.extend_from_slice(&leaf.spans[slot..]);
        leaf.spans.truncate(slot);
        let rest = Leaf {
            spans,
            content: leaf.content.split_off(at),
            extent: leaf.extent - before,
            parent: NONE,
            rank: 0,
            next: std::mem::replace(&mut leaf.next, new),
        };
        leaf.extent = before;
        let (parent, rank) = (leaf.parent, leaf.rank);
        let extents = (before, rest.extent);
        self.leaves.push(rest);
        self.add_sibling((parent, rank), (id, extents.0), (new, extents.1), true);
        new
    }

    /// Inserts all but the first [`SPAN_MAX`] elements of `content` into new leaves. The caller must already have inserted
    /// those first elements directly before `place`. `start` is the ID of the very first element. Returns the position after
    /// the content and the range of new leaves. O(content + log n).
    pub(in crate::sequence) fn insert_rest(
        &mut self,
        place: SpanPos,
        start: LocalId,
        visibility: Visibility,
        content: &C,
    ) -> (SpanPos, Range<u32>) {
        self.cursors = InsertCursors::default();
        let first = self.leaves.len() as u32;
        if place.slot < self.leaf(place.leaf).len() {
            self.split_leaf(place.leaf, place.slot);
        }
        let mut id = start.plus(SPAN_MAX);
        let mut at = content.raw_len_from(0, SPAN_MAX as usize);
        let mut left = content.extent().chars - SPAN_MAX as usize;
        let mut last = place;
        while left > 0 {
            // Give all new leaves about the same size.
            let count = left.div_ceil(left.div_ceil(CONTENT_MAX));
            let view = content.view_from(at, count);
            let mut spans = Vec::with_capacity(count.div_ceil(SPAN_MAX as usize));
            let end = id.plus(count as u64);
            while id != end {
                let len = SPAN_MAX.min(end.seq - id.seq);
                spans.push(Span::new(id, len, visibility));
                id = id.plus(len);
            }
            last.slot = spans.len();
            last.leaf = self.add_leaf(last.leaf, spans, C::owned(view));
            at += C::raw_len(view);
            left -= count;
        }
        (last, first..self.leaves.len() as u32)
    }

    /// Adds a leaf after the leaf `before`.
    fn add_leaf(&mut self, before: u32, spans: Vec<Span>, content: C) -> u32 {
        self.catch_up();
        let new = self.leaves.len() as u32;
        let old = &mut self.leaves[before as usize];
        let (place, extent) = ((old.parent, old.rank), old.extent);
        let leaf = Leaf {
            spans,
            content,
            next: std::mem::replace(&mut old.next, new),
            ..Leaf::new()
        };
        let more = leaf.extent_before(leaf.spans.len());
        self.leaves.push(leaf);
        self.add_sibling(place, (before, extent), (new, Extent::default()), true);
        self.lengthen(new, more);
        new
    }

    /// Inserts `new` after `old`, which is child number `rank` of `parent`. Splits ancestors as
    /// needed.
    fn add_sibling(
        &mut self,
        (parent, rank): (u32, u32),
        (old, old_extent): (u32, Extent),
        (new, new_extent): (u32, Extent),
        leaves: bool,
    ) {
        let old = Child {
            id: old,
            extent: old_extent,
        };
        let new = Child {
            id: new,
            extent: new_extent,
        };
        if parent == NONE {
            self.root = self.nodes.len() as u32;
            self.nodes.push(Node {
                children: vec![old, new],
                parent: NONE,
                rank: 0,
            });
            self.height += 1;
            self.adopt(self.root, 0, leaves);
            return;
        }
        let node = &mut self.nodes[parent as usize];
        let rank = rank as usize;
        node.children[rank] = old;
        node.children.insert(rank + 1, new);
        let (up, count) = ((node.parent, node.rank), node.children.len());
        self.adopt(parent, rank + 1, leaves);
        if count > FANOUT {
            let half = if rank + 2 == count {
                count - 1
            } else {
                count / 2
            };
            let node = &mut self.nodes[parent as usize];
            let children = node.children.split_off(half);
            let sum = |children: &[Child]| {
                let extents = children.iter().map(|child| child.extent);
                extents.fold(Extent::default(), |sum, extent| sum + extent)
            };
            let (left, right) = (sum(&node.children), sum(&children));
            let new = self.nodes.len() as u32;
            self.nodes.push(Node {
                children,
                parent: NONE,
                rank: 0,
            });
            self.adopt(new, 0, leaves);
            self.add_sibling(up, (parent, left), (new, right), false);
        }
    }

    /// Updates the parent link and sibling index of each child of `parent`, starting at index `from`.
    pub(super) fn adopt(&mut self, parent: u32, from: usize, leaves: bool) {
        for rank in from as u32..self.nodes[parent as usize].children.len() as u32 {
            let id = self.nodes[parent as usize].children[rank as usize].id;
            if leaves {
                let leaf = &mut self.leaves[id as usize];
                (leaf.parent, leaf.rank) = (parent, rank);
            } else {
                let node = &mut self.nodes[id as usize];
                (node.parent, node.rank) = (parent, rank);
            }
        }
    }
}

/// Builds a span tree from left to right.
pub(crate) struct SpanTreeBuilder<'a, C: Content + 'a> {
    leaves: Vec<Leaf<C>>,
    /// The spans of the leaf being filled. They are copied to an exactly sized allocation when the leaf is full.
    spans: Vec<Span>,
    content: Vec<C::View<'a>>,
    content_len: usize,
}

impl<'a, C: Content + 'a> Default for SpanTreeBuilder<'a, C> {
    fn default() -> Self {
        Self {
            leaves: Vec::new(),
            spans: Vec::new(),
            content: Vec::new(),
            content_len: 0,
        }
    }
}

impl<'a, C: Content + 'a> SpanTreeBuilder<'a, C> {
    /// Appends a span. It merges with the last span if it continues it and their total length is at
    /// most `max`.
    pub(in crate::sequence) fn push(&mut self, span: Span, content: Option<C::View<'a>>, max: u64) {
        let content_len = self.content_len + span.content_len();
        if self.spans.len() >= FANOUT || content_len > CONTENT_MAX {
            self.close();
        }
        self.content_len += span.content_len();
        if let Some(content) = content {
            self.content.push(content);
        }
        match self.spans.last_mut() {
            Some(last)
                if last.end() == span.start()
                    && last.visibility() == span.visibility()
                    && last.len() + span.len() <= max =>
            {
                *last = last.with_len(last.len() + span.len());
            }
            _ => self.spans.push(span),
        }
    }

    /// Turns the pending spans into a leaf.
    fn close(&mut self) {
        if self.leaves.is_empty() {
            self.leaves.reserve_exact(1);
        }
        self.leaves.push(Leaf {
            spans: self.spans.as_slice().to_vec(),
            content: C::concat(&self.content),
            ..Leaf::new()
        });
        self.spans.clear();
        self.content.clear();
        self.content_len = 0;
    }

    /// Builds the nodes above the leaves and returns the tree.
    pub(in crate::sequence) fn finish(mut self) -> SpanTree<C> {
        if !self.spans.is_empty() {
            self.close();
        }
        if self.leaves.is_empty() {
            return SpanTree::new();
        }
        let mut index = SpanTree {
            leaves: self.leaves,
            ..SpanTree::new()
        };
        let count = index.leaves.len();
        for (leaf, next) in index.leaves.iter_mut().zip(1..) {
            leaf.extent = leaf.extent_before(leaf.spans.len());
            leaf.next = if next < count { next as u32 } else { NONE };
            index.extent += leaf.extent;
        }
        let mut layer: Vec<Child> = (0..)
            .zip(&index.leaves)
            .map(|(id, leaf)| Child {
                id,
                extent: leaf.extent,
            })
            .collect();
        while layer.len() > 1 {
            let mut above = Vec::new();
            for children in layer.chunks(FANOUT) {
                let id = index.nodes.len() as u32;
                let extents = children.iter().map(|child| child.extent);
                let extent = extents.fold(Extent::default(), |sum, extent| sum + extent);
                above.push(Child { id, extent });
                index.nodes.push(Node {
                    children: children.to_vec(),
                    parent: NONE,
                    rank: 0,
                });
                index.adopt(id, 0, index.height == 0);
            }
            index.height += 1;
            layer = above;
        }
        index.root = layer[0].id;
        index
    }
}
