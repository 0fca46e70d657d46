//! Cells: the elements and move operations that lists and trees store in their sequences.

use std::ops::Range;

use crate::model::{Dot, DotRun, DotSet, Kind, Minute, ReplicaId, Timestamp, Value};
use crate::sequence::content::even;
use crate::sequence::{Content, Extent, RunItems, Sequence, Unit};
use crate::util::{ChunkedVec, plain};

/// An item in the sequence that backs a list or a tree: an element, a node, a move or a restore.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Cell {
    /// An element of a list: a plain value.
    Value(Value),
    /// A list element that holds a nested container. The element's dot is that container's key.
    Child(Kind),
    /// A tree node with its parent. The dot of this sequence element is the node's ID.
    Node { under: Option<Dot> },
    /// A move. Among live moves of one element, the greatest (timestamp, dot) wins.
    Place(Box<MoveOp>),
    /// Restores a deleted element or node under its original ID.
    Restore(Box<RestoreOp>),
}

/// An operation that moves the list element or tree node `of`. The operation is itself inserted into the sequence, and its
/// position there is the destination.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct MoveOp {
    pub(crate) of: Dot,
    /// The new parent in a tree. `None` is the top level, and is always used in a list.
    pub(crate) under: Option<Dot>,
    pub(crate) stamp: Timestamp,
}

/// Restores a deleted element or node under its original ID.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RestoreOp {
    pub(crate) of: Dot,
    /// The `Cell` that originally created the list element or tree node. It is never a move or a restore.
    pub(crate) cell: Cell,
}

impl Cell {
    /// Returns the tree node, or the list element with a container, that this cell restores.
    pub(crate) fn restored_container(&self) -> Option<Dot> {
        match self {
            Self::Restore(again) if !matches!(again.cell, Self::Value(_)) => Some(again.of),
            _ => None,
        }
    }

    /// Returns the element or node that this cell moves or restores.
    pub(crate) fn about(&self) -> Option<Dot> {
        match self {
            Self::Place(moved) => Some(moved.of),
            Self::Restore(again) => Some(again.of),
            Self::Value(_) | Self::Child(_) | Self::Node { .. } => None,
        }
    }

    /// Returns the parent that this cell gives a tree node, or `None` for the top level.
    pub(crate) fn under(&self) -> Option<Dot> {
        match self {
            Self::Node { under } => *under,
            Self::Place(moved) => moved.under,
            Self::Restore(again) => again.cell.under(),
            Self::Value(_) | Self::Child(_) => None,
        }
    }

    /// Returns the `Cell` that defines the element's content: `self`, or the original for a restore. Returns `None` for a move.
    pub(crate) fn made(&self) -> Option<&Self> {
        match self {
            Self::Place(_) => None,
            Self::Restore(again) => Some(&again.cell),
            Self::Value(_) | Self::Child(_) | Self::Node { .. } => Some(self),
        }
    }
}

/// An index of live move or restore operations, sorted by (target element, timestamp, operation's dot). The last entry
/// for an element wins.
#[derive(Clone, Default, Debug)]
pub(crate) struct MoveIndex {
    all: ChunkedVec<(Dot, Timestamp, Dot)>,
}

impl MoveIndex {
    pub(super) fn insert(&mut self, of: Dot, stamp: Timestamp, place: Dot) {
        let new = (of, stamp, place);
        let at = self.all.seek(|other| *other < new);
        self.all.insert(at, new);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn of(&self, element: Dot) -> impl Iterator<Item = Dot> + '_ {
        let first = self.all.seek(|&(of, ..)| of < element);
        let all = self.all.iter_from(first);
        all.take_while(move |&&(of, ..)| of == element)
            .map(|&(_, _, place)| place)
    }

    pub(super) fn last_of(&self, element: Dot) -> Option<Dot> {
        self.of(element).last()
    }

    /// Removes the moves or restores of `element` whose dot satisfies `goes`.
    pub(super) fn forget(&mut self, element: Dot, goes: &dyn Fn(Dot) -> bool) {
        let first = self.all.seek(|&(of, ..)| of < element);
        let all = self.all.iter_from(first);
        let its = all.take_while(|&&(of, ..)| of == element).copied();
        let gone: Vec<_> = its.filter(|&(_, _, place)| goes(place)).collect();
        for old in gone {
            let at = self.all.seek(|other| *other < old);
            self.all.remove(at);
        }
    }
}

impl Sequence<Cells> {
    /// Returns the list or tree item with this dot, or `None` if it is unknown or a tombstone.
    pub(crate) fn cell(&self, dot: Dot) -> Option<CellRef<'_>> {
        self.content_of(dot, 1)?.iter().next()
    }

    /// Iterates over the list elements or tree nodes that would be deleted if the dots in `cells` were removed. An element is
    /// not included if another live dot creates or restores it. `again` is the index of restore operations.
    pub(super) fn made_by<'a>(
        &'a self,
        cells: &'a DotSet,
        again: &'a MoveIndex,
    ) -> impl Iterator<Item = Dot> + 'a {
        let made = cells.dots().filter_map(|dot| match self.cell(dot)? {
            CellRef::Int(_) => Some(dot),
            CellRef::Any(cell) => cell.made().map(|_| cell.about().unwrap_or(dot)),
        });
        made.filter(|&element| {
            let mut makers = again.of(element).chain([element]);
            !makers.any(|dot| self.is_alive(dot) && !cells.contains(dot))
        })
    }
}

impl RunItems<Cells> {
    /// Iterates over the live list or tree items.
    fn cells(&self) -> impl Iterator<Item = CellRef<'_>> + Clone + '_ {
        plain(self.contents().flat_map(|cells| cells.all().iter()))
    }

    /// Iterates over the live list or tree items with their dots.
    pub(crate) fn living(&self) -> impl Iterator<Item = (Dot, CellRef<'_>)> {
        plain(self.live().flat_map(DotRun::dots).zip(self.cells()))
    }

    /// Iterates over the live list or tree items, each with its dot and the minute in which it was inserted.
    pub(crate) fn inserted_cells(&self) -> impl Iterator<Item = (Minute, (Dot, CellRef<'_>))> {
        let dots = self.inserted();
        let dots = dots.flat_map(|(minute, run)| run.dots().map(move |dot| (minute, dot)));
        let cells = dots.zip(self.cells());
        plain(cells.map(|((minute, dot), cell)| (minute, (dot, cell))))
    }

    /// Iterates over the live list or tree items, except those stored compactly as plain integers.
    pub(super) fn others(&self) -> impl Iterator<Item = &Cell> + '_ {
        plain(self.contents().flat_map(|cells| cells.all().others()))
    }

    /// Returns the greatest timestamp of any move, optionally of one replica only.
    pub(super) fn max_stamp(&self, of: Option<ReplicaId>) -> Option<Timestamp> {
        match of {
            None => self.contents().flat_map(stamps).max(),
            Some(of) if self.others().any(|cell| matches!(cell, Cell::Place(_))) => {
                let own = self.living().filter(|(dot, _)| dot.replica == of);
                own.filter_map(|(_, cell)| Some(cell.place()?.stamp)).max()
            }
            Some(_) => None,
        }
    }
}

/// Iterates over the timestamps of the moves.
pub(crate) fn stamps(cells: &Cells) -> impl Iterator<Item = Timestamp> + '_ {
    let places = cells.all().others().iter().map(CellRef::Any);
    plain(places.filter_map(|cell| Some(cell.place()?.stamp)))
}

/// Iterates over the IDs of the elements and nodes that these items reference: move targets, restore targets and parents.
pub(crate) fn named(cells: &Cells) -> impl Iterator<Item = Dot> + '_ {
    let cells = cells.all().others().iter();
    plain(cells.flat_map(|cell| cell.about().into_iter().chain(cell.under())))
}

/// Contiguous storage for the list or tree items (`Cell`s) of one run or one B-tree leaf.
#[derive(Clone, Debug)]
pub(crate) enum Cells {
    /// The representation used when all items are integers. It takes a quarter of the memory.
    Ints(Vec<i64>),
    Any(Vec<Cell>),
}

/// A slice of [`Cells`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum CellsView<'a> {
    Ints(&'a [i64]),
    Any(&'a [Cell]),
}

/// A borrowed list or tree item: a compactly stored integer, or a reference to a `Cell`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CellRef<'a> {
    Int(i64),
    Any(&'a Cell),
}

impl<'a> CellRef<'a> {
    /// Returns the item as a `Cell`, or `None` if it is stored as a plain integer. Moves and tree items are always `Cell`s.
    pub(crate) fn other(self) -> Option<&'a Cell> {
        match self {
            Self::Int(_) => None,
            Self::Any(cell) => Some(cell),
        }
    }

    /// Returns the list element or tree node that this cell moves or restores.
    pub(crate) fn about(self) -> Option<Dot> {
        self.other()?.about()
    }

    /// Returns the move operation, if the cell is one.
    pub(crate) fn place(self) -> Option<&'a MoveOp> {
        match self {
            Self::Any(Cell::Place(moved)) => Some(moved),
            _ => None,
        }
    }

    pub(crate) fn to_cell(self) -> Cell {
        match self {
            Self::Int(int) => Cell::Value(Value::Int(int)),
            Self::Any(cell) => cell.clone(),
        }
    }
}

impl PartialEq for CellRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (*self, *other) {
            (Self::Any(a), Self::Any(b)) => a == b,
            (Self::Int(a), Self::Int(b)) => a == b,
            (Self::Int(int), Self::Any(cell)) | (Self::Any(cell), Self::Int(int)) => {
                matches!(cell, Cell::Value(Value::Int(other)) if *other == int)
            }
        }
    }
}

impl<'a> CellsView<'a> {
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Ints(ints) => ints.len(),
            Self::Any(cells) => cells.len(),
        }
    }

    fn get(self, at: usize) -> CellRef<'a> {
        match self {
            Self::Ints(ints) => CellRef::Int(ints[at]),
            Self::Any(cells) => CellRef::Any(&cells[at]),
        }
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = CellRef<'a>> + Clone {
        plain((0..self.len()).map(move |at| self.get(at)))
    }

    /// Whether every item is a plain list value, as opposed to a nested container, tree node, move or restore.
    pub(crate) fn are_values(self) -> bool {
        let mut others = self.others().iter();
        others.all(|cell| matches!(cell, Cell::Value(_)))
    }

    /// Returns the contents as a slice of plain integers and a slice of `Cell`s. At least one of the slices is empty.
    pub(super) fn both(self) -> (&'a [i64], &'a [Cell]) {
        match self {
            Self::Ints(ints) => (ints, &[]),
            Self::Any(cells) => (&[], cells),
        }
    }

    /// Returns the contents as `Cell`s, or an empty slice if they are stored as plain integers.
    pub(super) fn others(self) -> &'a [Cell] {
        self.both().1
    }
}

impl Cells {
    /// Whether every item is a plain list value, as opposed to a nested container, tree node, move or restore.
    pub(crate) fn are_values(&self) -> bool {
        self.all().are_values()
    }

    pub(crate) fn all(&self) -> CellsView<'_> {
        match self {
            Self::Ints(ints) => CellsView::Ints(ints),
            Self::Any(cells) => CellsView::Any(cells),
        }
    }

    /// Converts the storage from plain integers to `Cell`s if needed, and returns the vector.
    fn any(&mut self) -> &mut Vec<Cell> {
        if let Self::Ints(_) = self {
            *self = Self::Any(self.all().iter().map(CellRef::to_cell).collect());
        }
        match self {
            Self::Any(cells) => cells,
            Self::Ints(_) => unreachable!("the integers were just converted to cells"),
        }
    }
}

impl Default for Cells {
    fn default() -> Self {
        Self::Ints(Vec::new())
    }
}

impl PartialEq for Cells {
    /// Compares the items, regardless of whether they are stored as plain integers or as `Cell`s.
    fn eq(&self, other: &Self) -> bool {
        self.all().iter().eq(other.all().iter())
    }
}

impl From<Cell> for Cells {
    fn from(cell: Cell) -> Self {
        match cell {
            Cell::Value(Value::Int(int)) => Self::Ints(vec![int]),
            other => Self::Any(vec![other]),
        }
    }
}

impl From<Vec<Cell>> for Cells {
    fn from(cells: Vec<Cell>) -> Self {
        let int = |cell: &Cell| match cell {
            Cell::Value(Value::Int(int)) => Some(*int),
            _ => None,
        };
        if !cells.iter().all(|cell| int(cell).is_some()) {
            return Self::Any(cells);
        }
        // Allocate the exact size, because both vectors are briefly in memory together.
        let mut ints = Vec::with_capacity(cells.len());
        ints.extend(cells.iter().filter_map(int));
        Self::Ints(ints)
    }
}

impl Content for Cells {
    type View<'a> = CellsView<'a>;
    /// List patches carry only the number of inserted elements.
    type Told = usize;

    fn extent(&self) -> Extent {
        even(self.all().len())
    }

    fn extent_of(&self, elements: Range<usize>) -> Extent {
        even(elements.len())
    }

    fn view(&self, elements: Range<usize>) -> CellsView<'_> {
        match self {
            Self::Ints(ints) => CellsView::Ints(&ints[elements]),
            Self::Any(cells) => CellsView::Any(&cells[elements]),
        }
    }

    fn raw_len(view: CellsView<'_>) -> usize {
        view.len()
    }

    fn view_from(&self, at: usize, len: usize) -> CellsView<'_> {
        self.view(at..at + len)
    }

    fn owned(view: CellsView<'_>) -> Self {
        Self::concat(&[view])
    }

    fn insert(&mut self, at: usize, new: Self) {
        match (self, new) {
            (Self::Ints(ints), Self::Ints(new)) => Content::insert(ints, at, new),
            (cells, mut new) => Content::insert(cells.any(), at, std::mem::take(new.any())),
        }
    }

    fn insert_view(&mut self, at: usize, new: CellsView<'_>) {
        match (self, new) {
            (Self::Ints(ints), CellsView::Ints(new)) => ints.insert_view(at, new),
            (cells, new) => {
                let new = new.iter().map(CellRef::to_cell);
                cells.any().splice(at..at, new);
            }
        }
    }

    fn remove(&mut self, elements: Range<usize>) {
        match self {
            Self::Ints(ints) => Content::remove(ints, elements),
            Self::Any(cells) => Content::remove(cells, elements),
        }
    }

    fn split_off(&mut self, at: usize) -> Self {
        match self {
            Self::Ints(ints) => Self::Ints(Content::split_off(ints, at)),
            Self::Any(cells) => Self::Any(Content::split_off(cells, at)),
        }
    }

    fn append(&mut self, next: Self) {
        self.insert(self.all().len(), next);
    }

    fn append_view(&mut self, next: CellsView<'_>) {
        self.insert_view(self.all().len(), next);
    }

    fn concat(views: &[CellsView<'_>]) -> Self {
        let len = views.iter().map(|view| view.len()).sum();
        let mut ints = Vec::new();
        if views.iter().all(|view| matches!(view, CellsView::Ints(_))) {
            ints.reserve_exact(len);
            for view in views {
                if let CellsView::Ints(some) = view {
                    ints.extend_from_slice(some);
                }
            }
            return Self::Ints(ints);
        }
        let mut cells = Vec::with_capacity(len);
        for view in views {
            cells.extend(view.iter().map(CellRef::to_cell));
        }
        Self::Any(cells)
    }

    fn tell(view: CellsView<'_>, event: &mut usize) {
        *event += view.len();
    }

    fn elements_in(&self, _: usize, _: Unit, offset: usize) -> Option<usize> {
        Some(offset)
    }

    /// Move and restore operations are inserted as hidden. The list or tree later makes the winning one visible.
    fn fate(&self, elements: Range<usize>) -> (usize, bool) {
        let Self::Any(cells) = self else {
            return (elements.len(), true);
        };
        let rest = &cells[elements];
        let is_made = |cell: &Cell| cell.about().is_none();
        let first = rest.first().is_none_or(is_made);
        let same = rest.iter().take_while(|cell| is_made(cell) == first);
        (same.count(), first)
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::Kind;
    use crate::testing::test;
    use proptest::prelude::*;

    /// Returns an integer cell for codes up to 9, and another kind of cell above that.
    fn cell(code: u8) -> Cell {
        match code {
            0..=9 => Cell::Value(Value::Int(code.into())),
            10 => Cell::Value(Value::Null),
            _ => Cell::Child(Kind::Map),
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// The compact storage for integers must behave exactly like a `Vec<Cell>`.
        #[test]
        fn compact_list_storage_behaves_like_a_vec(
            steps in prop::collection::vec((0..6u8, 0..9usize, prop::collection::vec(0..12u8, 0..4)), 0..20),
        ) {
            let (mut cells, mut model) = (Cells::default(), Vec::<Cell>::new());
            for (what, at, codes) in steps {
                // Generate mostly integers. Otherwise the test would rarely reach the integer-only storage, `Cells::Ints`.
                let new: Vec<Cell> = codes.iter().map(|&code| cell(if at % 4 > 0 { code % 10 } else { code })).collect();
                let at = at.min(model.len());
                match what {
                    0 => Content::insert(&mut cells, at, Cells::from(new.clone())),
                    1 => cells.insert_view(at, Cells::Any(new.clone()).all()),
                    2 => {
                        let rest = Content::split_off(&mut cells, at);
                        cells.append_view(Cells::from(new.clone()).all());
                        cells.append(rest);
                    }
                    3 => {
                        let parts = [cells.view(0..at), Cells::from(new.clone()).all(), cells.view(at..model.len())].map(Cells::owned);
                        cells = Cells::concat(&parts.each_ref().map(Cells::all));
                    }
                    _ => {
                        let end = model.len().min(at + codes.len());
                        Content::remove(&mut cells, at..end);
                        model.drain(at..end);
                        continue;
                    }
                }
                model.splice(at..at, new);
            }
            prop_assert_eq!(&cells, &Cells::Any(model.clone()));
            prop_assert_eq!(&cells, &Cells::from(model.clone()));
            prop_assert_eq!(cells.extent(), even(model.len()));
            let again: Vec<Cell> = cells.all().iter().map(CellRef::to_cell).collect();
            prop_assert_eq!(again, model);
        }
    }
}
