//! The parent-child relation of a tree, derived from its create, move and restore operations and updated incrementally.

use std::cmp::Ordering;

use super::TreeBody;
use crate::container::cell::Cell;
use crate::container::event::Touched;
use crate::model::{Dot, Timestamp};
use crate::util::ordered::{BTreeMap, BTreeSet};
use crate::util::{chunked_vec, ordered};

/// Rebuild the hierarchy if more than `REBUILD_MIN + len / REBUILD_DIVISOR` nodes changed. The minimum is
/// lower in debug builds, so that small tests cover both paths.
const REBUILD_MIN: usize = if cfg!(debug_assertions) { 3 } else { 16 };

const REBUILD_DIVISOR: usize = 32;

/// The number of leading siblings to scan linearly before searching by their position in the tree's sequence.
const LINEAR_SCAN_MAX: usize = if cfg!(debug_assertions) { 2 } else { 32 };

/// The resolved parents and children of all nodes.
#[derive(Clone, Default, Debug)]
pub(crate) struct Hierarchy {
    spots: BTreeMap<Dot, NodePosition>,
    children: BTreeMap<Option<Dot>, ChildList>,
    /// A move that would form a cycle is skipped. These are the nodes on such cycles, and their ancestors. Moving one of them
    /// may change which move is skipped. Moving any other node cannot, because it leaves those cycles intact.
    contested: BTreeSet<Dot>,
    /// Maps each orphan to its deleted parent. An orphan is at the top level until that parent is restored.
    waiting: BTreeMap<Dot, Dot>,
}

#[derive(Clone, Copy, Debug)]
struct NodePosition {
    under: Option<Dot>,
    /// The dot of the creation, move or restore that determines the parent and the order among siblings. A deleted node
    /// that is shown only for its surviving data may have none.
    cell: Option<Dot>,
}

impl Hierarchy {
    /// Whether every node is where its latest move put it.
    pub(crate) fn has_no_overridden_moves(&self) -> bool {
        self.contested.is_empty() && self.waiting.is_empty()
    }

    /// Iterates over the nodes that may not be where their latest move put them.
    fn overridden(&self) -> impl Iterator<Item = Dot> + '_ {
        self.contested.iter().chain(self.waiting.keys()).copied()
    }

    /// Returns a node's intended parent if that parent is deleted.
    pub(crate) fn awaited_by(&self, node: Dot) -> Option<Dot> {
        self.waiting.get(&node).copied()
    }

    /// Whether the node is in the tree.
    pub(crate) fn has(&self, node: Dot) -> bool {
        self.spots.contains_key(&node)
    }

    /// Returns the parent, or `None` at the top level.
    pub(crate) fn parent(&self, node: Dot) -> Option<Dot> {
        self.spots.get(&node)?.under
    }

    /// Returns the dot of the creation, move or restore that positions a node. A deleted node that is shown only for
    /// its surviving data may have none.
    pub(crate) fn cell_of(&self, node: Dot) -> Option<Dot> {
        self.spots.get(&node)?.cell
    }

    /// Returns the children of a node in order, or the top-level nodes for `None`.
    pub(crate) fn children(&self, under: Option<Dot>) -> &[Dot] {
        self.children.get(&under).map_or(&[], ChildList::as_slice)
    }

    /// Returns a node and its descendants, parents first.
    pub(crate) fn subtree(&self, node: Dot) -> Vec<Dot> {
        let mut all = vec![node];
        let mut next = 0;
        while next < all.len() {
            all.extend(self.children(Some(all[next])));
            next += 1;
        }
        all
    }

    /// Whether `node` is `above` or one of its descendants.
    pub(crate) fn is_within(&self, node: Option<Dot>, above: Dot) -> bool {
        if self.children(Some(above)).is_empty() {
            return node == Some(above);
        }
        let mut at = node;
        while let Some(node) = at {
            if node == above {
                return true;
            }
            at = self.parent(node);
        }
        false
    }

    /// Returns the effective parent of `node`: its intended parent `put`, or `None` (the top level) if that parent is deleted.
    fn under(&mut self, node: Dot, put: Option<Dot>) -> Option<Dot> {
        let there = put.filter(|&put| self.has(put));
        match put {
            Some(gone) if there.is_none() => self.waiting.insert(node, gone),
            _ => self.waiting.remove(&node),
        };
        there
    }

    fn insert(&mut self, node: Dot, spot: NodePosition, index: usize) {
        self.spots.insert(node, spot);
        self.children
            .entry(spot.under)
            .or_default()
            .insert(index, node);
    }

    /// Removes a node, which must be at `index` among its siblings.
    fn take(&mut self, node: Dot, index: usize) {
        if let Some(spot) = self.spots.remove(&node) {
            let siblings = self.children.get_mut(&spot.under);
            siblings
                .expect("the node's parent has a child list")
                .remove(index);
        }
    }
}

/// A union-find structure with path compression, used to detect cycles.
#[derive(Default)]
struct Roots(BTreeMap<Dot, Dot>);

impl Roots {
    /// Returns the root of the tree that contains `node`.
    fn of(&mut self, node: Dot) -> Dot {
        let mut root = node;
        while let Some(&above) = self.0.get(&root) {
            root = above;
        }
        let mut at = node;
        while at != root {
            let above = self.0.insert(at, root);
            at = above.expect("the search for the root visited this node");
        }
        root
    }
}

impl TreeBody {
    /// Builds the hierarchy from the live node creations, moves and restores. O(n log n).
    pub(super) fn compute(&self) -> Hierarchy {
        let mut shape = Hierarchy::default();
        // Moves take precedence over restores, and restores over a node's original creation.
        let mut edges: Vec<(u8, Timestamp, Dot, Dot, Option<Dot>)> = Vec::new();
        let nowhere = NodePosition {
            under: None,
            cell: None,
        };
        for (dot, cell) in self.living() {
            let node = cell.about().unwrap_or(dot);
            let (rank, stamp) = match cell {
                Cell::Place(moved) => (2, moved.stamp),
                _ => (u8::from(node != dot), Timestamp::default()),
            };
            if cell.made().is_some() {
                shape.spots.insert(node, nowhere);
            }
            edges.push((rank, stamp, dot, node, cell.under()));
        }
        let kept = self.inside.iter().map(|&node| (node, nowhere));
        shape.spots.extend(kept);
        edges.retain(|(_, _, _, node, _)| shape.has(*node));
        ordered::sort_unstable_by_key(&mut edges, |&(rank, stamp, cell, ..)| {
            std::cmp::Reverse((rank, stamp, cell))
        });
        let (mut roots, mut refused) = (Roots::default(), Vec::new());
        for (_, _, cell, node, under) in edges {
            if shape.spots[&node].cell.is_some() {
                continue;
            }
            let under = shape.under(node, under);
            // Skip an edge that would form a cycle. `node` has no parent yet, so it is the union-find root of all its
            // descendants.
            if under.is_some_and(|under| roots.of(under) == node) {
                refused.push(under);
                continue;
            }
            if let Some(under) = under {
                roots.0.insert(node, under);
            }
            let cell = Some(cell);
            shape.spots.insert(node, NodePosition { under, cell });
        }
        for mut at in refused {
            while let Some(node) = at.filter(|&node| shape.contested.insert(node)) {
                at = shape.parent(node);
            }
        }
        for (dot, cell) in self.living() {
            let node = cell.about().unwrap_or(dot);
            let spot = shape.spots.get(&node).filter(|spot| spot.cell == Some(dot));
            if let Some(&NodePosition { under, .. }) = spot {
                shape.children.entry(under).or_default().push(node);
            }
        }
        let kept = shape.spots.iter().filter(|(_, spot)| spot.cell.is_none());
        let kept: Vec<Dot> = kept.map(|(&node, _)| node).collect();
        shape.children.entry(None).or_default().extend(kept);
        shape
    }

    /// Updates the cached hierarchy after `nodes` were created, moved, restored or deleted. `index` is the new sibling
    /// index of a single node, if known. O(log n + depth + siblings) per node.
    ///
    /// If the change is large or may affect other nodes, the cache is dropped and the next read rebuilds it.
    pub(super) fn settle(&mut self, nodes: &Touched<Dot>, index: Option<usize>) {
        if let Some(mut shape) = self.shape.take() {
            let is_little = nodes.len() <= REBUILD_MIN + shape.spots.len() / REBUILD_DIVISOR;
            let is_contested = nodes.iter().any(|node| shape.contested.contains(node));
            if is_little && !is_contested && self.settle_in(&mut shape, nodes, index) {
                self.shape = shape.into();
                return;
            }
            self.once_overridden.extend(shape.overridden());
        }
        self.rebuild_count = self.rebuild_count.wrapping_add(1);
    }

    /// Returns the only nodes that can have moved without a change event, in any order and possibly twice.
    pub(crate) fn displaceable(&self) -> Vec<Dot> {
        let earlier = self.once_overridden.iter().copied();
        let earlier = earlier.filter(|&node| self.shape().has(node));
        earlier.chain(self.shape().overridden()).collect()
    }

    /// Updates `shape` incrementally. Returns `false` if it must be rebuilt instead.
    fn settle_in(&self, shape: &mut Hierarchy, nodes: &Touched<Dot>, index: Option<usize>) -> bool {
        let is_present = |node: &&Dot| self.inside.contains(node) || self.is_alive(**node);
        for &node in nodes.iter().filter(|node| !is_present(node)) {
            // Any surviving child of the deleted node would move to the top level, which requires a rebuild.
            let inside = shape.children(Some(node));
            if !inside.iter().all(|child| nodes.contains(child)) {
                return false;
            }
            self.take_out(shape, node);
            shape.waiting.remove(&node);
        }
        let mut there = nodes.iter().filter(is_present);
        if !there.all(|&node| self.put(shape, node, index)) {
            return false;
        }
        for &node in nodes.iter().filter(|node| !is_present(node)) {
            shape.children.remove(&Some(node));
        }
        true
    }

    /// Positions a node according to its live creation, moves and restores. Returns `false` if other nodes may have to
    /// move as a result.
    fn put(&self, shape: &mut Hierarchy, node: Dot, index: Option<usize>) -> bool {
        if !shape.has(node) && shape.waiting.values().any(|&gone| gone == node) {
            return false;
        }
        let cell = self.places.last_of(node).or_else(|| self.made(node).last());
        let under = cell.and_then(|cell| self.cell(cell)?.under());
        let under = shape.under(node, under);
        if shape.is_within(under, node) {
            return false;
        }
        self.take_out(shape, node);
        let siblings = shape.children(under);
        let cell_of = |at: usize| shape.spots[&siblings[at]].cell;
        let index = match index {
            // Deleted nodes that are shown only for their surviving data always come last, so insert before them.
            Some(mut index) if cell.is_some() => {
                while index > 0 && cell_of(index - 1).is_none() {
                    index -= 1;
                }
                index
            }
            _ => self.index_of(shape, siblings, (node, cell), siblings.len()),
        };
        shape.insert(node, NodePosition { under, cell }, index);
        true
    }

    /// Returns the index that `node` should have among its siblings, given the dot `cell` of the operation that positions it.
    /// The node may already be among the siblings. The search starts at `guess`. O(log² n).
    fn index_of(
        &self,
        shape: &Hierarchy,
        siblings: &[Dot],
        (node, cell): (Dot, Option<Dot>),
        guess: usize,
    ) -> usize {
        chunked_vec::count_before(siblings.len(), guess, |at| {
            match (shape.spots[&siblings[at]].cell, cell) {
                (Some(other), Some(cell)) => {
                    self.cells.compare(other, cell) == Some(Ordering::Less)
                }
                (None, None) => siblings[at] < node,
                (other, _) => other.is_some(),
            }
        })
    }

    fn take_out(&self, shape: &mut Hierarchy, node: Dot) {
        let Some(&NodePosition { under, cell }) = shape.spots.get(&node) else {
            return;
        };
        let siblings = shape.children(under);
        // Scanning a few siblings is faster than comparing their positions in the tree's sequence.
        let first = siblings
            .iter()
            .take(LINEAR_SCAN_MAX)
            .position(|&other| other == node);
        let index =
            first.unwrap_or_else(|| self.index_of(shape, siblings, (node, cell), LINEAR_SCAN_MAX));
        debug_assert_eq!(siblings.get(index), Some(&node));
        shape.take(node, index);
    }

    /// Asserts that the incrementally updated hierarchy equals a rebuilt one.
    #[cfg(any(test, debug_assertions))]
    pub(super) fn assert_shape(&self) {
        let (kept, fresh) = (self.shape(), self.compute());
        assert_eq!(
            kept.children
                .iter()
                .map(|(under, siblings)| (under, siblings.as_slice()))
                .filter(|(_, siblings)| !siblings.is_empty())
                .collect::<Vec<_>>(),
            fresh
                .children
                .iter()
                .map(|(under, siblings)| (under, siblings.as_slice()))
                .filter(|(_, siblings)| !siblings.is_empty())
                .collect::<Vec<_>>(),
            "the cached hierarchy matches a rebuilt one"
        );
        assert_eq!(kept.contested, fresh.contested);
        let mut found = 0;
        let mut open = vec![None];
        while let Some(under) = open.pop() {
            for &child in fresh.children(under) {
                found += 1;
                open.push(Some(child));
            }
        }
        assert_eq!(found, fresh.spots.len(), "every node is found from the top");
    }
}

/// A node's children, with spare room at the front so that prepending is cheap.
#[derive(Clone, Default, Debug)]
pub(super) struct ChildList {
    /// The children, preceded by `room` unused slots.
    nodes: Vec<Dot>,
    room: usize,
}

impl ChildList {
    pub(super) fn as_slice(&self) -> &[Dot] {
        &self.nodes[self.room..]
    }

    pub(super) fn push(&mut self, node: Dot) {
        self.nodes.push(node);
    }

    pub(super) fn insert(&mut self, index: usize, node: Dot) {
        let len = self.as_slice().len();
        if index >= len.div_ceil(2) {
            return self.nodes.insert(self.room + index, node);
        }
        if self.room == 0 {
            // Double the size, so that growth is amortized.
            self.nodes.extend_from_within(..);
            self.room = len;
        }
        self.room -= 1;
        let first = self.room;
        self.nodes.copy_within(first + 1..=first + index, first);
        self.nodes[first + index] = node;
    }

    pub(super) fn remove(&mut self, index: usize) {
        let first = self.room;
        if index >= self.as_slice().len() / 2 {
            self.nodes.remove(first + index);
            return;
        }
        self.nodes.copy_within(first..first + index, first + 1);
        self.room += 1;
        // Release the spare room once the list has shrunk substantially.
        if self.room > 2 * self.as_slice().len() + ROOM {
            self.nodes.drain(..self.room);
            self.nodes.shrink_to_fit();
            self.room = 0;
        }
    }
}

/// The number of spare slots that a [`ChildList`] may keep regardless of its length.
const ROOM: usize = if cfg!(debug_assertions) { 4 } else { 64 };

impl Extend<Dot> for ChildList {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, nodes: I) {
        self.nodes.extend(nodes);
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::ReplicaId;
    use crate::testing::test;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn child_list_behaves_like_a_vec(steps in prop::collection::vec((any::<prop::sample::Index>(), 0..3u8), 0..200)) {
            let (mut siblings, mut model) = (ChildList::default(), Vec::new());
            for (seq, (at, what)) in (1..).zip(steps) {
                let node = Dot::new(ReplicaId::new(1), seq);
                // Bias the random index towards the start and the end of the list.
                let at = at.index(3 * model.len() + 1).saturating_sub(model.len()).min(model.len());
                if what > 0 {
                    siblings.insert(at, node);
                    model.insert(at, node);
                } else if at < model.len() {
                    siblings.remove(at);
                    model.remove(at);
                }
                prop_assert_eq!(siblings.as_slice(), &model);
                prop_assert!(siblings.nodes.len() <= 4 * model.len() + 2 * ROOM);
            }
        }
    }
}
