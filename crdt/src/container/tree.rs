//! The tree container, with ordered, movable nodes.
//!
//! All nodes share one sequence, which orders siblings. A node's ID is the dot of the cell that
//! created it. A move inserts a [`Cell::Place`] that replaces the moves it has seen, and undo
//! restores a node with a [`Cell::Restore`].
//!
//! Concurrent moves can form a cycle, so parents are derived on read. Moves and creations apply in
//! descending (timestamp, dot) order, skipping any that would close a cycle. Unlike Kleppmann et
//! al. ("A Highly-Available Move Operation for Replicated Trees", TPDS 2022), this needs no move
//! log.
//!
//! Orphans, and deleted nodes with surviving data and no deletion marker, appear at the top level.

pub(super) mod hierarchy;

use std::sync::OnceLock;

use super::DeletedItem;
use super::cell::{Cell, Cells, MoveIndex, MoveOp, RestoreOp};
use super::event::Touched;
use crate::causal::{Change, DotStore};
use crate::model::{Dot, DotRun, DotSet, EditError, Timestamp, VersionVector};
use crate::sequence::{LastRestored, Prebuilt, RestorePoint, RunItems, Sequence, Visibility};
use crate::util::ordered::BTreeSet;
use hierarchy::Hierarchy;

#[derive(Clone, Default, Debug)]
pub(crate) struct TreeBody {
    pub(crate) cells: Sequence<Cells>,
    places: MoveIndex,
    /// The live operations that restore a deleted node.
    again: MoveIndex,
    /// The nodes whose entries in `again` have changed, until the document takes them.
    pub(super) returns: Vec<Dot>,
    /// The unmarked nodes whose data maps have live content. Such a node is *kept*: it stays visible when it is deleted.
    inside: BTreeSet<Dot>,
    live: usize,
    /// The cached hierarchy. It is rebuilt on the first read after it is invalidated.
    shape: OnceLock<Hierarchy>,
    /// A wrapping count of the changes that invalidated the cached hierarchy (`shape`) instead of updating it.
    pub(crate) rebuild_count: u32,
    /// The nodes whose latest move may have been overridden in a hierarchy that was invalidated.
    once_overridden: BTreeSet<Dot>,
}

impl TreeBody {
    pub(crate) fn live_len(&self) -> usize {
        self.live
    }

    /// Returns the hierarchy. O(1), or O(n log n) if it must be rebuilt, as after a large merge.
    pub(crate) fn shape(&self) -> &Hierarchy {
        self.shape.get_or_init(|| self.compute())
    }

    /// Returns the node creation, move or restore (`Cell`) with this dot, unless it is a tombstone.
    pub(crate) fn cell(&self, dot: Dot) -> Option<&Cell> {
        self.cells.cell(dot)?.other()
    }

    /// Iterates over the live node creations, moves and restores with their dots, in sequence order.
    fn living(&self) -> impl Iterator<Item = (Dot, &Cell)> {
        let cells = self.cells.living();
        cells.flat_map(|(start, cells)| (0..).map(move |i| start.plus(i)).zip(cells.others()))
    }

    /// Creates a node and returns its ID. With `again`, restores that deleted node, which must have no live moves.
    ///
    /// # Errors
    /// If `under` does not exist or `index` is out of bounds.
    pub(crate) fn create(
        &mut self,
        again: Option<Dot>,
        under: Option<Dot>,
        index: usize,
        change: &mut Change,
    ) -> Result<Dot, EditError> {
        let left = self.left_of(under, index, again)?;
        let right = self.cells.alive_after(left);
        let cell = Cell::Node { under };
        let cell = match again {
            Some(of) => Cell::Restore(Box::new(RestoreOp { of, cell })),
            None => cell,
        };
        let dot = (self.cells).insert_between(left, right, cell.clone().into(), change);
        self.live += 1;
        let node = self.learn(dot, &cell).unwrap_or(dot);
        self.settle(&Touched::one(node), Some(index));
        Ok(node)
    }

    /// Moves a node so that it becomes child `index` of `under`.
    ///
    /// # Errors
    /// If either node does not exist, `under` is in the node's subtree, or `index` is out of bounds.
    pub(crate) fn move_to(
        &mut self,
        node: Dot,
        under: Option<Dot>,
        index: usize,
        change: &mut Change,
    ) -> Result<(), EditError> {
        if !self.shape().has(node) {
            return Err(EditError::Deleted);
        }
        if self.shape().is_within(under, node) {
            return Err(EditError::Cycle);
        }
        let left = self.left_of(under, index, Some(node))?;
        let right = self.cells.alive_after(left);
        let stamp = change.stamp();
        let cell = Cell::Place(Box::new(MoveOp {
            of: node,
            under,
            stamp,
        }));
        let place = self.cells.insert_between(left, right, cell.into(), change);
        self.live += 1;
        let old: DotSet = self.places.of(node).collect();
        self.places.forget(node, &|_| true);
        self.places.insert(node, stamp, place);
        change.removed(place, old.runs());
        self.live -= old.dots().count();
        self.cells.remove(&old, &mut Vec::new());
        self.settle(&Touched::one(node), Some(index));
        Ok(())
    }

    /// Whether undo may reinsert the move operation `place`. Moving a node into its own subtree forms a cycle. That is
    /// allowed only if the cycle contains an older move, because the older move is then the one that is skipped.
    pub(crate) fn may_put(&self, node: Dot, place: &MoveOp) -> bool {
        let shape = self.shape();
        if !shape.is_within(place.under, node) {
            return true;
        }
        let gives_way = |above| match shape.cell_of(above).and_then(|cell| self.cell(cell)) {
            Some(Cell::Place(other)) => other.stamp < place.stamp,
            _ => false,
        };
        let mut at = place.under;
        while let Some(above) = at.filter(|&above| above != node) {
            if gives_way(above) {
                return true;
            }
            at = shape.parent(above);
        }
        false
    }

    /// Returns the dot in the tree's sequence after which to insert child `index` of `under`. The node `without` is ignored.
    fn left_of(
        &self,
        under: Option<Dot>,
        index: usize,
        without: Option<Dot>,
    ) -> Result<Option<Dot>, EditError> {
        let shape = self.shape();
        if under.is_some_and(|under| !shape.has(under)) {
            return Err(EditError::Deleted);
        }
        let siblings = shape.children(under);
        let own = without.filter(|&node| shape.parent(node) == under);
        let own = own.and_then(|node| siblings.iter().position(|&sibling| sibling == node));
        let len = siblings.len() - usize::from(own.is_some());
        let Some(before) = index.checked_sub(1) else {
            // All nodes share one sequence, which orders siblings. Insert a node without siblings right after its parent.
            // Insert a node that precedes existing siblings at the start of the sequence.
            return Ok(under
                .filter(|_| len == 0)
                .and_then(|under| shape.cell_of(under)));
        };
        if index > len {
            return Err(EditError::OutOfBounds {
                position: index,
                len,
            });
        }
        let last = before + usize::from(own.is_some_and(|own| own <= before));
        let left = siblings[..=last].iter().rev();
        let mut left = left.filter(|&&sibling| Some(sibling) != without);
        // A deleted node that is still shown has no position in the sequence, so use the nearest earlier sibling that has one.
        Ok(left.find_map(|&node| shape.cell_of(node)))
    }

    /// Returns the live dots of these nodes: their creations, restores and moves.
    pub(crate) fn dots_of_nodes(&self, nodes: &[Dot]) -> DotSet {
        let dots = nodes
            .iter()
            .flat_map(|&node| self.made(node).chain(self.places.of(node)));
        dots.collect()
    }

    /// Whether a node's creation or one of its restores is live.
    pub(crate) fn is_alive(&self, node: Dot) -> bool {
        self.made(node).next().is_some()
    }

    /// Iterates over the dots of the live operations that create or restore a node. The last dot takes precedence.
    fn made(&self, node: Dot) -> impl Iterator<Item = Dot> + '_ {
        let first = matches!(self.cell(node), Some(Cell::Node { .. }));
        first.then_some(node).into_iter().chain(self.again.of(node))
    }

    /// Describes the move and restore operations among `dots` before they are deleted, so that later diffs can report them.
    pub(super) fn others_of<'a>(
        &'a self,
        dots: &'a DotSet,
    ) -> impl Iterator<Item = (Dot, DeletedItem)> + 'a {
        dots.dots().filter_map(|dot| match self.cell(dot)? {
            Cell::Restore(again) => Some((dot, DeletedItem::Node(again.of))),
            Cell::Place(_) => Some((dot, DeletedItem::Nothing)),
            _ => None,
        })
    }

    /// Returns the live moves of a node.
    pub(crate) fn places_of(&self, node: Dot) -> DotSet {
        self.places.of(node).collect()
    }

    /// Returns the live dots in `cells` that an undo should remove. A move is excluded unless the operation that
    /// currently positions its node is in `cells`.
    pub(crate) fn movable_back(&self, cells: &DotSet) -> DotSet {
        let counts = |dot: &Dot| match self.cell(*dot) {
            Some(Cell::Place(moved)) => {
                let counting = self.shape().cell_of(moved.of);
                counting.is_some_and(|cell| cells.contains(cell))
            }
            _ => true,
        };
        cells.dots().filter(counts).collect()
    }

    /// Finds the nodes that would disappear if the dots in `cells` were removed, and returns the dots of those nodes' move
    /// operations.
    pub(crate) fn places_with(&self, cells: &DotSet) -> DotSet {
        let nodes = self.cells.made_by(cells, &self.again);
        let gone = nodes.filter(|node| !self.inside.contains(node));
        gone.flat_map(|node| self.places.of(node)).collect()
    }

    /// Reinserts a deleted node or move at its former position in the sequence, for undo. Returns the affected node.
    pub(crate) fn restore_element(
        &mut self,
        spot: RestorePoint,
        cell: &Cell,
        before: &mut LastRestored,
        change: &mut Change,
    ) -> Option<Dot> {
        let content = cell.clone().into();
        let dot = self.cells.restore_element(spot, content, before, change);
        self.live += 1;
        let node = self.learn(dot, cell);
        self.settle(&node.into_iter().collect(), None);
        node
    }

    /// Makes the tombstones among the cells from `start` on live again, for a rollback. Returns the affected nodes.
    pub(super) fn undelete(&mut self, start: Dot, cells: &Cells) -> Touched<Dot> {
        let mut touched = Touched::default();
        for (dot, cell) in self.cells.deleted_among(start, cells) {
            let visibility = match cell.about() {
                Some(_) => Visibility::Hidden,
                None => Visibility::Shown,
            };
            touched.extend(self.learn(dot, &cell));
            self.cells.undelete(dot, cell.into(), visibility);
            self.live += 1;
        }
        self.settle(&touched, None);
        touched
    }

    /// Indexes a new node creation, move or restore, and returns the affected node.
    fn learn(&mut self, dot: Dot, cell: &Cell) -> Option<Dot> {
        match cell {
            Cell::Node { .. } => Some(dot),
            Cell::Place(moved) => {
                self.places.insert(moved.of, moved.stamp, dot);
                Some(moved.of)
            }
            Cell::Restore(again) => {
                self.again.insert(again.of, Timestamp::default(), dot);
                self.returns.push(again.of);
                Some(again.of)
            }
            Cell::Value(_) | Cell::Child(_) => None,
        }
    }

    /// Whether a live creation, move or restore determines the node's position.
    pub(crate) fn has_cell(&self, node: Dot) -> bool {
        self.shape().cell_of(node).is_some()
    }

    /// Merges the unseen node creations, moves and restores, and returns the affected nodes.
    pub(crate) fn join(
        &mut self,
        items: &RunItems<Cells>,
        built: Option<Prebuilt<Cells>>,
        seen: &VersionVector,
    ) -> Touched<Dot> {
        self.cells.join_with(items, built, &[], seen, None);
        let mut touched = Touched::default();
        for (dot, cell) in items.living().filter(|&(dot, _)| !seen.contains(dot)) {
            self.live += 1;
            touched.extend(cell.other().and_then(|cell| self.learn(dot, cell)));
        }
        self.settle(&touched, None);
        touched
    }

    /// Removes the live dots among `dots` and returns the affected nodes.
    pub(crate) fn remove(&mut self, dots: &DotSet) -> Touched<Dot> {
        let alive = dots.runs().flat_map(|run| self.cells.alive_in(run));
        let alive: Vec<Dot> = alive.flat_map(DotRun::dots).collect();
        let mut touched = Touched::default();
        for &dot in &alive {
            touched.extend([self.cell(dot).and_then(Cell::about).unwrap_or(dot)]);
            let returned = self.cell(dot).and_then(Cell::restored_container);
            self.returns.extend(returned);
        }
        for &node in &touched {
            for cells in [&mut self.places, &mut self.again] {
                cells.forget(node, &|cell| dots.contains(cell));
            }
        }
        self.live -= alive.len();
        self.cells.remove(dots, &mut Vec::new());
        self.settle(&touched, None);
        touched
    }

    /// Records whether a node's data map has live content, which keeps a deleted node visible. If the node is deleted,
    /// returns it as changed.
    pub(crate) fn keep(&mut self, node: Dot, lives: bool) -> Option<Touched<Dot>> {
        if lives {
            self.inside.insert(node);
        } else {
            self.inside.remove(&node);
        }
        if self.is_alive(node) {
            return None;
        }
        let node = Touched::one(node);
        self.settle(&node, None);
        Some(node)
    }

    #[cfg(any(test, debug_assertions))]
    pub(crate) fn assert_invariants(&self) {
        self.cells.assert_invariants();
        assert_eq!(self.live, self.cells.live_len());
        self.assert_shape();
    }
}
