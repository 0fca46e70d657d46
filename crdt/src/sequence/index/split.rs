//! How the tree grows: leaves and nodes are cut in two, and what is much comes into leaves of its own.

use std::ops::Range;

use super::{
    Child, Extent, InsertCursors, Insertion, Leaf, LeafPrefix, Node, SpanPos, SpanTree,
    CONTENT_MAX, FANOUT, NONE,
};
use crate::id::LocalId;
use crate::sequence::content::Content;
use crate::sequence::span::{Span, Visibility};
use crate::sequence::SPAN_MAX;

impl<C: Content> SpanTree<C> {
    /// Cuts the leaf in two if it has too much; gives where the span is then.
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
        // What grows at its end leaves full leaves behind.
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
            // Two spans may have come at once, and neither half has more than it may.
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

    /// Puts all but the first span of a long content, whose first element is `start`, after that span, which ends before this
    /// place: in leaves of their own. Gives the place after them, and the leaves in which something came. O(n + log n).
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
            // All of about one size.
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

    /// Puts a new leaf after one.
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

    /// Puts `new` after `old`, the child of this rank of `parent`, splitting upwards as far as needed.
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

    /// Tells the children of a node from this rank on whose and which they are.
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
