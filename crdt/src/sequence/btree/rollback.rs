//! Removes spans and refills tombstones, which only the rollback of a transaction does.

use super::cursor::{Finger, InsertCursors};
use super::{Insertion, NONE, SpanPos, SpanTree};
use crate::sequence::content::{Content, Extent};
use crate::sequence::span::Span;

impl<C: Content> SpanTree<C> {
    /// Replaces the tombstones at `place` with `span` and its content. O(log n).
    pub(in crate::sequence) fn refill(
        &mut self,
        place: SpanPos,
        span: Span,
        content: C,
    ) -> Insertion {
        self.change(place, span, Some(content));
        self.split_if_full(place)
    }

    /// Removes a span of tombstones. If that empties its leaf, the last leaf may take over that leaf's ID, which is then returned.
    /// O(log n).
    pub(in crate::sequence) fn remove_tombstones(&mut self, place: SpanPos) -> Option<u32> {
        let (leaf, _) = self.leaf_to_change(place);
        leaf.spans.remove(place.slot);
        if !leaf.spans.is_empty() || self.leaves.len() == 1 {
            return None;
        }
        self.catch_up();
        self.unlink(place.leaf);
        let (id, last) = (place.leaf, self.leaves.len() as u32 - 1);
        if id != last {
            self.link_previous(last, id);
            let moved = &self.leaves[last as usize];
            self.nodes[moved.parent as usize].children[moved.rank as usize].id = id;
        }
        self.leaves.swap_remove(id as usize);
        self.finger = Finger::at_start(self.first().leaf, Extent::default());
        self.cursors = InsertCursors::default();
        (id != last).then_some(id)
    }

    /// Takes an empty leaf out of the chain of leaves and out of its parent, together with the ancestors that become empty.
    fn unlink(&mut self, id: u32) {
        let leaf = &self.leaves[id as usize];
        let (mut parent, mut rank, mut has_leaves) = (leaf.parent, leaf.rank, true);
        self.link_previous(id, leaf.next);
        loop {
            let node = &mut self.nodes[parent as usize];
            node.children.remove(rank as usize);
            if !node.children.is_empty() {
                break;
            }
            (parent, rank, has_leaves) = (node.parent, node.rank, false);
        }
        self.adopt(parent, rank as usize, has_leaves);
        while self.nodes.last().is_some_and(|it| it.children.is_empty()) {
            self.nodes.pop();
        }
    }

    /// Makes `next` the successor of the leaf that precedes the leaf `id`.
    fn link_previous(&mut self, id: u32, next: u32) {
        let previous = self.leaf_before(id).unwrap_or(NONE);
        if let Some(leaf) = self.leaves.get_mut(previous as usize) {
            leaf.next = next;
        }
    }
}
