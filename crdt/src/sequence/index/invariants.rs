//! What must hold between the leaves and nodes of an index.

use super::near::LeafPrefix;
use super::{SpanTree, FANOUT, NONE};
use crate::sequence::content::{Content, Extent};

impl<C: Content> SpanTree<C> {
    /// Checks every link and every cached length.
    pub(in crate::sequence) fn assert_invariants(&self) {
        self.assert_cursors();
        let mut event = self.clone();
        event.catch_up();
        event.assert_nodes();
        for leaf in 0..self.leaves.len() as u32 {
            let before = event.cached_before(leaf);
            assert_eq!(self.before_leaf(leaf), before, "the lag is made up for");
        }
    }

    /// The same of nodes that were told of everything.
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
                    "what is before the leaf found last"
                );
                let before = leaf.lead(LeafPrefix::default(), self.finger.lead.slot);
                assert_eq!(
                    self.finger.lead, before,
                    "what is before the span found last"
                );
            }
            let content: usize = leaf.spans.iter().map(|span| span.content_len()).sum();
            assert_eq!(
                leaf.content.extent().chars,
                content,
                "content has its length"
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
        assert_eq!(total, self.extent, "cached length of all");
    }
}
