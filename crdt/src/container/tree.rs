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
//! Orphans, and deleted nodes with surviving data, appear at the top level.

pub(super) mod hierarchy;

use std::sync::OnceLock;

use super::cell::{Cell, Cells, MoveIndex, MoveOp, RestoreOp};
use super::event::Touched;
use super::DeletedItem;
use crate::causal::{Change, DotStore};
use crate::model::{Dot, DotRun, DotSet, EditError, Timestamp, VersionVector};
use crate::sequence::{LastRestored, Prebuilt, RestorePoint, RunItems, Sequence};
use crate::util::ordered::BTreeSet;
use hierarchy::Hierarchy;

#[derive(Clone, Default, Debug)]
pub(crate) struct TreeBody {
    pub(crate) cells: Sequence<Cells>,
    places: MoveIndex,
    /// The cells that made nodes once more.
    again: MoveIndex,
    /// The nodes of whose data something lives: of use once they are deleted.
    inside: BTreeSet<Dot>,
    live: usize,
    /// Made out when it is first asked for after a change.
    shape: OnceLock<Hierarchy>,
    /// How many changes there were after which it had to be, wrapping.
    pub(crate) rebuild_count: u32,
}

impl TreeBody {
    pub(crate) fn live_len(&self) -> usize {
        self.live
    }

    /// Which node is where; O(1) but after a merge of much: then O(n log n).
    pub(crate) fn shape(&self) -> &Hierarchy {
        self.shape.get_or_init(|| self.compute())
    }

    /// A cell that has content.
    pub(crate) fn cell(&self, dot: Dot) -> Option<&Cell> {
        self.cells.cell(dot)?.other()
    }

    /// The living cells and their dots, in reading order.
    fn living(&self) -> impl Iterator<Item = (Dot, &Cell)> {
        let cells = self.cells.living();
        cells.flat_map(|(start, cells)| (0..).map(move |i| start.plus(i)).zip(cells.others()))
    }

    /// Makes a node, or once more one that was deleted and has no places; gives its name.
    ///
    /// # Errors
    /// When `under` is not there, and past the end of its children.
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

    /// Moves a node, so that it is at `index` of the children of `under` afterwards.
    ///
    /// # Errors
    /// When either is not there, when `under` is in the node, and past the end of its children.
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

    /// Whether a node can have a place again: not where that is in the node itself, unless what closes the cycle had to give way
    /// before, as it is older.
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

    /// The cell after which a child of this index is to be put; of `without` it is as if it were
    /// not there.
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
            // The first child comes right after its parent, or as the very first.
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
        // Kept nodes have no cell to stand after; the last one that has will do.
        Ok(left.find_map(|&node| shape.cell_of(node)))
    }

    /// The living dots of nodes: their cells and their places.
    pub(crate) fn dots_of_nodes(&self, nodes: &[Dot]) -> DotSet {
        let dots = nodes
            .iter()
            .flat_map(|&node| self.made(node).chain(self.places.of(node)));
        dots.collect()
    }

    /// Whether a node is there and was not deleted, or came back.
    pub(crate) fn is_alive(&self, node: Dot) -> bool {
        self.made(node).next().is_some()
    }

    /// The living cells that make a node; the last one counts.
    fn made(&self, node: Dot) -> impl Iterator<Item = Dot> + '_ {
        let first = matches!(self.cell(node), Some(Cell::Node { .. }));
        first.then_some(node).into_iter().chain(self.again.of(node))
    }

    /// Those of the dots whose living cells are about nodes that others made, and what they say of these.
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

    /// The living places of a node.
    pub(crate) fn places_of(&self, node: Dot) -> DotSet {
        self.places.of(node).collect()
    }

    /// Of living cells: without the places of nodes of which none of them says where they are.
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

    /// The places of those of the nodes of which nothing will be left without their cells.
    pub(crate) fn places_with(&self, cells: &DotSet) -> DotSet {
        let nodes = self.cells.made_by(cells, &self.again);
        let gone = nodes.filter(|node| !self.inside.contains(node));
        gone.flat_map(|node| self.places.of(node)).collect()
    }

    /// Puts a cell where another stood; gives the node that it is about.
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

    /// Notes what a new cell says; gives the node that it is about.
    fn learn(&mut self, dot: Dot, cell: &Cell) -> Option<Dot> {
        match cell {
            Cell::Node { .. } => Some(dot),
            Cell::Place(moved) => {
                self.places.insert(moved.of, moved.stamp, dot);
                Some(moved.of)
            }
            Cell::Restore(again) => {
                self.again.insert(again.of, Timestamp::default(), dot);
                Some(again.of)
            }
            Cell::Value(_) | Cell::Child(_) => None,
        }
    }

    /// Whether a node has a cell that says where it is.
    pub(crate) fn has_cell(&self, node: Dot) -> bool {
        self.shape().cell_of(node).is_some()
    }

    /// Takes in what is new; gives the nodes that it is about.
    pub(crate) fn join(
        &mut self,
        items: &RunItems<Cells>,
        built: Option<Prebuilt<Cells>>,
        seen: &VersionVector,
    ) -> Touched<Dot> {
        self.cells.join_with(items, built, [], seen, None);
        let mut touched = Touched::default();
        for (dot, cell) in items.living().filter(|&(dot, _)| !seen.contains(dot)) {
            self.live += 1;
            touched.extend(cell.other().and_then(|cell| self.learn(dot, cell)));
        }
        self.settle(&touched, None);
        touched
    }

    /// Removes those of the dots that are alive; gives the nodes that it is about.
    pub(crate) fn remove(&mut self, dots: &DotSet) -> Touched<Dot> {
        let alive = dots.runs().flat_map(|run| self.cells.alive_in(run));
        let alive: Vec<Dot> = alive.flat_map(DotRun::dots).collect();
        let mut touched = Touched::default();
        for &dot in &alive {
            touched.extend([self.cell(dot).and_then(Cell::about).unwrap_or(dot)]);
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

    /// Notes whether something lives in the data of a node; the node if that changes the tree.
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
