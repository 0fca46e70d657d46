//! What the nodes do not know yet. Most edits are in the leaf of the last one: only that leaf and the whole are told of them, and
//! the nodes above it catch up when another leaf is found. Who reads meanwhile makes up for the difference.

use super::SpanTree;
use crate::sequence::content::{Content, Extent, Unit};

/// How much the leaf that was found last shows, and how much its parent takes that to be.
#[derive(Clone, Copy, Default)]
pub(super) struct PendingLength {
    is: Extent,
    event: Extent,
}

impl PendingLength {
    /// How much it is, of what the nodes say of something that has the leaf in it.
    pub(super) fn ahead(self, event: Extent) -> Extent {
        event + self.is - self.event
    }

    /// The other way round, of an offset after the leaf.
    pub(super) fn behind(self, unit: Unit, offset: usize) -> usize {
        offset + self.event.get(unit) - self.is.get(unit)
    }
}

impl<C: Content> SpanTree<C> {
    /// By what the nodes are behind, if they are.
    #[inline]
    pub(super) fn pending(&self) -> Option<PendingLength> {
        let leaf = &self.leaves[self.finger.leaf as usize];
        let event = self.nodes.get(leaf.parent as usize)?.children[leaf.rank as usize].extent;
        let is = leaf.extent;
        (is != event).then_some(PendingLength { is, event })
    }

    /// Tells them; O(height).
    pub(super) fn catch_up(&mut self) {
        if let Some(pending) = self.pending() {
            self.update_ancestors(self.finger.leaf, |event| *event = pending.ahead(*event));
        }
    }

    /// Changes what each node above a leaf says of its child that has it.
    #[inline]
    pub(super) fn update_ancestors(&mut self, leaf: u32, change: impl Fn(&mut Extent)) {
        let leaf = &self.leaves[leaf as usize];
        let (mut rank, mut parent) = (leaf.rank, leaf.parent);
        while let Some(node) = self.nodes.get_mut(parent as usize) {
            change(&mut node.children[rank as usize].extent);
            (rank, parent) = (node.rank, node.parent);
        }
    }
}
