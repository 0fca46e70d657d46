//! What a document's lists and trees hold at one place.

mod cells;

use crate::plain::plain;
pub(crate) use cells::{CellRef, Cells, CellsView};

use crate::sequence::RunItems;
use crate::sorted::ChunkedVec;
use crate::{Dot, DotRun, DotSet, Kind, Minute, ReplicaId, Sequence, Timestamp, Value};

/// One element of the sequence under a list or a tree.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Cell {
    /// An element of a list: a plain value.
    Value(Value),
    /// An element of a list: a container, named after this cell.
    Child(Kind),
    /// A node of a tree, named after this cell, under another or at the top.
    Node { under: Option<Dot> },
    /// Where an element or a node has been moved to; of several that are alive the one with the
    /// greatest (stamp, dot) counts.
    Place(Box<MoveOp>),
    /// An element or a node that was deleted, and brought back under its old name.
    Restore(Box<RestoreOp>),
}

/// Where an element or node has been moved to.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct MoveOp {
    pub(crate) of: Dot,
    /// In a tree: under which node, or at the top.
    pub(crate) under: Option<Dot>,
    pub(crate) stamp: Timestamp,
}

/// An element or a node that is there again.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RestoreOp {
    pub(crate) of: Dot,
    /// What it had been made as: neither a place nor this.
    pub(crate) cell: Cell,
}

impl Cell {
    /// The element or node that this cell says something of, if another one made it.
    pub(crate) fn about(&self) -> Option<Dot> {
        match self {
            Self::Place(moved) => Some(moved.of),
            Self::Restore(again) => Some(again.of),
            Self::Value(_) | Self::Child(_) | Self::Node { .. } => None,
        }
    }

    /// In a tree: what it puts a node under; `None` at the top.
    pub(super) fn under(&self) -> Option<Dot> {
        match self {
            Self::Node { under } => *under,
            Self::Place(moved) => moved.under,
            Self::Restore(again) => again.cell.under(),
            Self::Value(_) | Self::Child(_) => None,
        }
    }

    /// What it makes, under whichever name; nothing if it only moves something.
    pub(crate) fn made(&self) -> Option<&Self> {
        match self {
            Self::Place(_) => None,
            Self::Restore(again) => Some(&again.cell),
            Self::Value(_) | Self::Child(_) | Self::Node { .. } => Some(self),
        }
    }
}

/// The living cells that say something of elements or nodes which others made: the element, when, and the cell. In order,
/// so that of the places of an element the last one counts.
#[derive(Clone, Default, Debug)]
pub(super) struct MoveIndex {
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

    /// Forgets those of an element's places for which `goes` says so.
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
    /// A cell that has content.
    pub(crate) fn cell(&self, dot: Dot) -> Option<CellRef<'_>> {
        self.content_of(dot, 1)?.iter().next()
    }

    /// The elements or nodes that only these living cells make; `again` are those that make one once more.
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
    /// The cells that have content.
    fn cells(&self) -> impl Iterator<Item = CellRef<'_>> + Clone + '_ {
        plain(self.contents().flat_map(|cells| cells.all().iter()))
    }

    /// The same with their dots.
    pub(crate) fn living(&self) -> impl Iterator<Item = (Dot, CellRef<'_>)> {
        plain(self.live().flat_map(DotRun::dots).zip(self.cells()))
    }

    /// The same, and when they were inserted.
    pub(crate) fn inserted_cells(&self) -> impl Iterator<Item = (Minute, (Dot, CellRef<'_>))> {
        let dots = self.inserted();
        let dots = dots.flat_map(|(minute, run)| run.dots().map(move |dot| (minute, dot)));
        let cells = dots.zip(self.cells());
        plain(cells.map(|((minute, dot), cell)| (minute, (dot, cell))))
    }

    /// Those of them that are more than numbers.
    pub(super) fn others(&self) -> impl Iterator<Item = &Cell> + '_ {
        plain(self.contents().flat_map(|cells| cells.all().others()))
    }

    /// The greatest stamp among the places, or among those of one replica.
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

/// The stamps of the places.
pub(crate) fn stamps(cells: &Cells) -> impl Iterator<Item = Timestamp> + '_ {
    let places = cells.all().others().iter().map(CellRef::Any);
    plain(places.filter_map(|cell| Some(cell.place()?.stamp)))
}

/// The elements and nodes that the cells speak of.
pub(crate) fn named(cells: &Cells) -> impl Iterator<Item = Dot> + '_ {
    let cells = cells.all().others().iter();
    plain(cells.flat_map(|cell| cell.about().into_iter().chain(cell.under())))
}
