//! Copies the content that a write removes, and puts it back under its own dots if the transaction fails.

use std::borrow::Cow;

use super::{Body, BodyPayload, Cell, Cells, ChangeKind, Revival};
use crate::model::{Dot, DotRun, DotSet, MarkSpan, Slot, Value, VersionVector};
use crate::sequence::{Chars, Sequence};
use crate::types::{MapItem, Tally};
use crate::util::KeyString;

/// A copy of one item of a container, or of consecutive elements.
#[derive(Clone, Debug)]
pub(crate) enum SavedItem {
    Value(MapItem<KeyString, Value>),
    Link(MapItem<(KeyString, Slot), ()>),
    Member(MapItem<Value, ()>),
    Tally(Tally),
    Mark(MapItem<MarkSpan, Value>),
    Chars(Dot, Chars),
    Cells(Dot, Cells),
    Revival(Box<Revival>),
}

impl SavedItem {
    /// Returns the dot of an item that leaves no tombstone.
    pub(crate) fn lone_dot(&self) -> Option<Dot> {
        match self {
            Self::Value(item) => Some(item.sibling.dot),
            Self::Link(item) => Some(item.sibling.dot),
            Self::Member(item) => Some(item.sibling.dot),
            Self::Tally(tally) => Some(tally.dot),
            Self::Mark(item) => Some(item.sibling.dot),
            Self::Chars(..) | Self::Cells(..) | Self::Revival(_) => None,
        }
    }
}

impl Sequence<Cells> {
    /// Returns those of the cells from `start` on that are deleted here.
    pub(super) fn deleted_among(&self, start: Dot, cells: &Cells) -> Vec<(Dot, Cell)> {
        let all = (0..).map(|at| start.plus(at)).zip(cells.all().iter());
        let deleted = all.filter(|&(dot, _)| self.knows(dot) && !self.is_alive(dot));
        deleted.map(|(dot, cell)| (dot, cell.to_cell())).collect()
    }
}

impl Body {
    /// Passes `save` a copy of each live item among `dots`.
    pub(crate) fn save_items(&self, dots: &DotSet, save: &mut dyn FnMut(SavedItem)) {
        let cells = match self {
            Self::Map(map) => {
                let values = map.values.items_of(dots).into_iter();
                let links = map.children.items_of(dots).into_iter();
                values.map(SavedItem::Value).for_each(&mut *save);
                return links.map(SavedItem::Link).for_each(save);
            }
            Self::Set(set) => {
                let members = set.elements().items_of(dots).into_iter();
                return members.map(SavedItem::Member).for_each(save);
            }
            Self::Counter(counter) => {
                let tallies = counter.tallies_of(dots).into_iter();
                return tallies.map(SavedItem::Tally).for_each(save);
            }
            Self::Text(text) => {
                let own = text.without_revived(dots.clone());
                for (start, chars) in own.runs().flat_map(|run| text.chars.copy_live(run)) {
                    save(SavedItem::Chars(start, chars));
                }
                for (run, revival) in dots.runs().flat_map(|run| text.revivals_in(run)) {
                    for part in revival.parts([run].into_iter()) {
                        save(SavedItem::Revival(Box::new(part)));
                    }
                }
                let marks = text.marks.items_of(dots).into_iter();
                return marks.map(SavedItem::Mark).for_each(save);
            }
            Self::List(list) => &list.cells,
            Self::Tree(tree) => &tree.cells,
        };
        for (start, cells) in dots.runs().flat_map(|run| cells.copy_live(run)) {
            save(SavedItem::Cells(start, cells));
        }
    }

    /// Puts a saved item back and returns the change event. An item that leaves no tombstone must be absent. Of saved elements, only
    /// those with tombstones return.
    pub(crate) fn put_back(&mut self, item: SavedItem) -> ChangeKind {
        let payload = match (&mut *self, item) {
            (Self::Text(text), SavedItem::Chars(start, chars)) => {
                return ChangeKind::Text(text.undelete(start, &chars));
            }
            (Self::Text(text), SavedItem::Revival(revival)) => {
                return ChangeKind::Text(text.add_revival(*revival));
            }
            (Self::Text(text), SavedItem::Mark(mark)) => {
                return ChangeKind::Text(text.undelete_mark(mark));
            }
            (Self::List(list), SavedItem::Cells(start, cells)) => {
                return ChangeKind::List(list.undelete(start, &cells));
            }
            (Self::Tree(tree), SavedItem::Cells(start, cells)) => {
                return ChangeKind::Tree(tree.undelete(start, &cells));
            }
            (_, SavedItem::Value(item)) => BodyPayload::Map {
                values: vec![item],
                children: Vec::new(),
            },
            (_, SavedItem::Link(item)) => BodyPayload::Map {
                values: Vec::new(),
                children: vec![item],
            },
            (_, SavedItem::Member(item)) => BodyPayload::Set(vec![item]),
            (_, SavedItem::Tally(tally)) => BodyPayload::Counter(vec![tally]),
            _ => unreachable!("the item was saved from this container"),
        };
        let nothing_seen = VersionVector::new();
        self.join(Cow::Owned(payload), None, &[], (&nothing_seen, true))
    }

    /// Drops the tombstones in `run`; see [`Sequence::uninsert`].
    pub(crate) fn uninsert(&mut self, run: DotRun) {
        match self {
            Self::List(list) => list.cells.uninsert(run),
            Self::Text(text) => text.chars.uninsert(run),
            Self::Tree(tree) => tree.cells.uninsert(run),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => {}
        }
    }
}
