//! What the nodes do not know yet. Most edits are in the leaf of the last one: only that leaf and the whole are told of them, and
//! the nodes above it catch up when another leaf is found. Who reads meanwhile makes up for the difference.

use super::Index;
use crate::sequence::content::{Content, Extent, Unit};

/// How much the leaf that was found last shows, and how much its parent takes that to be.
#[derive(Clone, Copy, Default)]
pub(super) struct Lag {
    is: Extent,
    told: Extent,
}

impl Lag {
    /// How much it is, of what the nodes say of something that has the leaf in it.
    pub(super) fn ahead(self, told: Extent) -> Extent {
        told + self.is - self.told
    }

    /// The other way round, of an offset after the leaf.
    pub(super) fn behind(self, unit: Unit, offset: usize) -> usize {
        offset + self.told.get(unit) - self.is.get(unit)
    }
}

impl<C: Content> Index<C> {
    /// By what the nodes are behind, if they are.
    #[inline]
    pub(super) fn lag(&self) -> Option<Lag> {
        let leaf = &self.leaves[self.near.leaf as usize];
        let told = self.nodes.get(leaf.parent as usize)?.children[leaf.rank as usize].extent;
        let is = leaf.extent;
        (is != told).then_some(Lag { is, told })
    }

    /// Tells them; O(height).
    pub(super) fn catch_up(&mut self) {
        if let Some(lag) = self.lag() {
            self.tell_above(self.near.leaf, |told| *told = lag.ahead(*told));
        }
    }

    /// Changes what each node above a leaf says of its child that has it.
    #[inline]
    pub(super) fn tell_above(&mut self, leaf: u32, change: impl Fn(&mut Extent)) {
        let leaf = &self.leaves[leaf as usize];
        let (mut rank, mut parent) = (leaf.rank, leaf.parent);
        while let Some(node) = self.nodes.get_mut(parent as usize) {
            change(&mut node.children[rank as usize].extent);
            (rank, parent) = (node.rank, node.parent);
        }
    }
}
