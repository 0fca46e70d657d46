//! The list container, with movable elements.
//!
//! An element's ID is the dot of the cell that created it. A move inserts a [`Cell::Place`] at the
//! destination and removes the earlier moves that it has seen. Among concurrent moves the greatest
//! (timestamp, dot) wins, so an element never appears twice (Kleppmann, "Moving Elements in List
//! CRDTs", `PaPoC` 2020). Losing moves and the original cell are hidden.
//!
//! A deleted element without a deletion marker stays visible (it is *kept*) while its container has surviving content. Undo
//! restores an element under its original ID with a [`Cell::Restore`].

use super::DeletedItem;
use super::cell::{Cell, CellRef, Cells, CellsView, MoveIndex, MoveOp};
use super::event::ListPatch;
use crate::causal::{Change, DotStore};
use crate::model::{Dot, DotRun, DotSet, Kind, Side, Timestamp, Value, VersionVector};
use crate::sequence::Visibility;
use crate::sequence::content::even;
use crate::sequence::{LastRestored, NewRun, Prebuilt, RestorePoint, RunItems, RunLink, Sequence};
use crate::util::ordered::BTreeSet;
use crate::util::{ChunkedVec, ordered, plain};

/// A visible list element.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Element<'a> {
    Int(i64),
    Value(&'a Value),
    Child(Kind),
}

impl<'a> Element<'a> {
    /// Returns the list element that a stored `Cell` creates or restores, or `None` if the `Cell` is a move.
    pub(crate) fn of(cell: CellRef<'a>) -> Option<Self> {
        let cell = match cell {
            CellRef::Int(int) => return Some(Self::Int(int)),
            CellRef::Any(cell) => cell.made()?,
        };
        match cell {
            Cell::Value(value) => Some(Self::Value(value)),
            Cell::Child(kind) => Some(Self::Child(*kind)),
            _ => None,
        }
    }

    pub(crate) fn to_cell(self) -> Cell {
        match self {
            Self::Int(int) => Cell::Value(Value::Int(int)),
            Self::Value(value) => Cell::Value(value.clone()),
            Self::Child(kind) => Cell::Child(kind),
        }
    }
}

#[derive(Clone, Default, Debug)]
pub(crate) struct ListBody {
    pub(crate) cells: Sequence<Cells>,
    places: MoveIndex,
    /// The live operations that restore a deleted element.
    again: MoveIndex,
    /// The container elements whose entries in `again` have changed, until the document takes them.
    pub(super) returns: Vec<Dot>,
    /// The unmarked elements whose nested containers have live content. Such an element stays visible when it is deleted.
    inside: ChunkedVec<(Dot, Kind)>,
    /// The number of live items in the sequence: elements, moves and restores.
    live: usize,
}

impl From<Sequence<Cells>> for ListBody {
    /// Wraps a sequence that holds only plain values.
    fn from(cells: Sequence<Cells>) -> Self {
        let live = cells.extent().chars;
        Self {
            cells,
            live,
            ..Self::default()
        }
    }
}

impl ListBody {
    /// Whether the list has no moves, no restores and no child containers with live content.
    pub(crate) fn is_plain(&self) -> bool {
        self.places.is_empty() && self.again.is_empty() && self.inside.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.cells.extent().chars
    }

    pub(crate) fn live_len(&self) -> usize {
        self.live
    }

    /// Returns the ID and content of the element at `index`. O(log n).
    pub(crate) fn get(&self, index: usize) -> Option<(Dot, Element<'_>)> {
        let (run, cells) = self.cells.part_at(index, 1)?;
        self.element(run.start, cells.iter().next()?)
    }

    /// Iterates over the visible elements in order, with their IDs.
    pub(crate) fn elements(&self) -> impl Iterator<Item = (Dot, Element<'_>)> {
        let cells = self.cells.shown().flat_map(|(start, cells)| {
            let dots = (0..).map(move |i| start.plus(i));
            cells.iter().zip(dots)
        });
        plain(cells.filter_map(|(cell, dot)| self.element(dot, cell)))
    }

    /// Returns an element by ID.
    pub(crate) fn by_dot(&self, element: Dot) -> Option<Element<'_>> {
        let again = || self.cells.cell(self.again.last_of(element)?);
        match self.cells.cell(element).or_else(again) {
            Some(cell) => Element::of(cell),
            None => self.kept_kind(element).map(Element::Child),
        }
    }

    /// Returns the index of a visible element.
    pub(crate) fn index_of(&self, element: Dot) -> Option<usize> {
        let place = self.place_of(element).unwrap_or(element);
        Some(self.cells.offset_of(place)?.chars)
    }

    /// Returns the index before or after an element. For a deleted element, returns the index at which it used to be.
    pub(crate) fn edge_of(&self, element: Dot, side: Side) -> Option<usize> {
        let place = self.place_of(element).unwrap_or(element);
        let (start, end) = self.cells.span_of(place)?;
        Some(match side {
            Side::Left => start.chars,
            Side::Right => end.chars,
        })
    }

    /// Returns the ID and content of the list element shown at the sequence item `dot`, following a move or restore to
    /// its target.
    pub(super) fn element<'a>(&'a self, dot: Dot, cell: CellRef<'a>) -> Option<(Dot, Element<'a>)> {
        // Only a moved or restored element needs a lookup.
        match cell.about() {
            Some(of) => Some((of, self.by_dot(of)?)),
            None => Some((dot, Element::of(cell)?)),
        }
    }

    /// Returns the dot of the operation that positions a moved or restored element: the winning move, or else the
    /// winning restore.
    fn place_of(&self, element: Dot) -> Option<Dot> {
        let place = self.places.last_of(element);
        place.or_else(|| self.again.last_of(element))
    }

    /// Inserts new elements at `index` and returns the first one's dot. The caller checks the bounds.
    pub(crate) fn insert(&mut self, index: usize, cells: Vec<Cell>, change: &mut Change) -> Dot {
        self.live += cells.len();
        self.cells.insert_at(index, cells.into(), change)
    }

    /// Registers the newly inserted operation with dot `cell` as a restore of the deleted element `of`, and shows the element.
    pub(crate) fn show_restored(&mut self, cell: Dot, of: Dot) {
        self.again.insert(of, Timestamp::default(), cell);
        self.returns.extend(
            self.cells
                .cell(cell)
                .and_then(CellRef::other)
                .and_then(Cell::restored_container),
        );
        self.settle(of, &mut Vec::new());
    }

    /// Moves the element at `from` so that its index becomes `to`. The caller checks that both are in bounds
    /// and differ.
    pub(crate) fn move_to(
        &mut self,
        from: usize,
        to: usize,
        change: &mut Change,
    ) -> Vec<ListPatch> {
        let (of, _) = self.get(from).expect("the caller has bounded the index");
        let before = if to > from { to + 1 } else { to };
        let cell = Cell::Place(Box::new(MoveOp {
            of,
            under: None,
            stamp: change.stamp(),
        }));
        let place = self.cells.insert_at(before, cell.into(), change);
        self.cells.set_visibility(place, Visibility::Hidden, None);
        self.live += 1;
        let old: DotSet = self.places.of(of).collect();
        self.places.forget(of, &|_| true);
        self.places.insert(of, change.stamp(), place);
        change.removed(place, old.runs());
        let mut patches = self.tombstone(&old);
        self.settle(of, &mut patches);
        patches
    }

    /// Returns the live dots of these elements: their original insertions, moves and restores.
    pub(crate) fn dots_of_elements(&self, elements: impl Iterator<Item = Dot>) -> DotSet {
        let mut dots = DotSet::new();
        for element in elements {
            if self.cells.is_alive(element) {
                dots.insert(element);
            }
            let others = self.places.of(element).chain(self.again.of(element));
            others.for_each(|dot| dots.insert(dot));
        }
        dots
    }

    /// Iterates over the `dots` that are live but hidden, such as losing moves and the original positions of moved elements.
    pub(super) fn hidden_of<'a>(&'a self, dots: &'a DotSet) -> impl Iterator<Item = Dot> + 'a {
        let all = (!self.is_plain()).then_some(dots).into_iter();
        let is_hidden = |dot: &Dot| self.cells.visibility_of(*dot) == Some(Visibility::Hidden);
        all.flat_map(DotSet::dots).filter(is_hidden)
    }

    /// Describes a hidden sequence item, such as a losing move or a moved element's original position. Call it before
    /// deleting the item, so that `Doc::changes_since` can report the deletion later.
    pub(super) fn deleted_item(&self, dot: Dot) -> DeletedItem {
        let place = self.place_of(dot);
        place.map_or(DeletedItem::Nothing, DeletedItem::Moved)
    }

    /// Returns the live moves of an element.
    pub(crate) fn places_of(&self, element: Option<Dot>) -> DotSet {
        let places = element.into_iter().flat_map(|of| self.places.of(of));
        places.collect()
    }

    /// Returns the live dots in `cells` that an undo should remove. A move is excluded if its element is deleted, or if
    /// the element's winning move is not in `cells`.
    pub(crate) fn movable_back(&self, cells: &DotSet) -> DotSet {
        let counts = |dot: &Dot| match self.cells.cell(*dot).and_then(CellRef::place) {
            Some(moved) => {
                let counting = self.place_of(moved.of);
                counting.is_some_and(|place| cells.contains(place))
                    && self.by_dot(moved.of).is_some()
            }
            _ => true,
        };
        cells.dots().filter(counts).collect()
    }

    /// Finds the elements that would disappear if the dots in `cells` were removed, and returns the dots of those elements'
    /// move operations.
    pub(crate) fn places_with(&self, cells: &DotSet) -> DotSet {
        let elements = self.cells.made_by(cells, &self.again);
        let gone = elements.filter(|&element| self.kept_kind(element).is_none());
        gone.flat_map(|of| self.places.of(of)).collect()
    }

    /// Reinserts a deleted element or move at its former position, for undo. Returns the patches.
    pub(crate) fn restore_element(
        &mut self,
        spot: RestorePoint,
        cell: &Cell,
        before: &mut LastRestored,
        change: &mut Change,
    ) -> Vec<ListPatch> {
        let dot = (self.cells).restore_element(spot, cell.clone().into(), before, change);
        self.live += 1;
        let mut shown = Vec::new();
        let about = self.learn_cell(dot, cell);
        if about.is_none() {
            let at = self.cells.offset_of(dot);
            shown.push(ListPatch {
                at: at.expect("the cell was just put there").chars,
                deleted: 0,
                inserted: 1,
            });
        }
        self.settle(about.unwrap_or(dot), &mut shown);
        shown
    }

    /// Makes the tombstones among the cells from `start` on live again, for a rollback.
    pub(super) fn undelete(&mut self, start: Dot, cells: &Cells) -> Vec<ListPatch> {
        let mut patches = Vec::new();
        for (dot, cell) in self.cells.deleted_among(start, cells) {
            if self.cells.visibility_of(dot) == Some(Visibility::Kept) {
                let hidden = self.cells.set_visibility(dot, Visibility::Hidden, None);
                patches.extend(hidden.map(ListPatch::from));
            } else {
                (self.cells).undelete(dot, cell.clone().into(), Visibility::Hidden);
            }
            self.live += 1;
            let element = self.learn_cell(dot, &cell).unwrap_or(dot);
            self.settle(element, &mut patches);
        }
        patches
    }

    /// Indexes `cell` if it is a move or restore operation, and returns the element that it targets.
    fn learn_cell(&mut self, dot: Dot, cell: &Cell) -> Option<Dot> {
        match cell {
            Cell::Place(moved) => self.places.insert(moved.of, moved.stamp, dot),
            Cell::Restore(again) => self.again.insert(again.of, Timestamp::default(), dot),
            Cell::Value(_) | Cell::Child(_) | Cell::Node { .. } => {}
        }
        self.returns.extend(cell.restored_container());
        cell.about()
    }

    pub(crate) fn join(
        &mut self,
        items: &RunItems<Cells>,
        built: Option<Prebuilt<Cells>>,
        wanted: &[Dot],
        seen: &VersionVector,
    ) -> Vec<ListPatch> {
        let was_empty = self.len() == 0;
        let mut patches = Vec::new();
        self.cells
            .join_with(items, built, wanted, seen, Some(&mut patches));
        let mut patches = patches.into_iter().map(ListPatch::from).collect();
        let moved = self.learn(items, wanted, seen);
        for element in moved {
            self.settle(element, &mut patches);
            if was_empty {
                patches.clear();
            }
        }
        if was_empty {
            // The list was empty, so a single insertion describes the change.
            patches = self.whole_patch();
        }
        patches
    }

    /// Adds the new moves and restores in `items` to the list's indexes. Returns the elements whose visibility must be
    /// recomputed.
    fn learn(&mut self, items: &RunItems<Cells>, wanted: &[Dot], seen: &VersionVector) -> Vec<Dot> {
        // Fast path: most lists have no moves, no restores and no nested containers with live content.
        let is_new = items.links().all(|run| !seen.contains(run.dots.start));
        let are_made = items.others().all(|cell| cell.about().is_none());
        if self.is_plain() && is_new && are_made {
            let cells = items.contents().map(|cells| cells.all().len());
            self.live += cells.sum::<usize>();
            return Vec::new();
        }
        let mut moved = wanted.to_vec();
        self.learn_each(items, &mut moved, seen);
        ordered::sort(&mut moved);
        moved.dedup();
        moved
    }

    fn learn_each(&mut self, items: &RunItems<Cells>, moved: &mut Vec<Dot>, seen: &VersionVector) {
        for (dot, cell) in items.living().filter(|&(dot, _)| !seen.contains(dot)) {
            self.live += 1;
            if let Some(of) = cell.other().and_then(|cell| self.learn_cell(dot, cell))
                && moved.last() != Some(&of)
            {
                moved.push(of);
            }
            let is_elsewhere = self.place_of(dot).is_some() || self.kept_kind(dot).is_some();
            if !self.is_plain() && is_elsewhere {
                moved.push(dot);
            }
        }
    }

    /// Whether no move, restore or nested content refers to these dots yet.
    pub(crate) fn are_new(&self, dots: DotRun) -> bool {
        let is_known = |dot| self.place_of(dot).is_some() || self.kept_kind(dot).is_some();
        !dots.dots().any(is_known)
    }

    /// Inserts new elements, or returns `None` without changes if their Fugue parent is unknown. O(log n).
    pub(crate) fn try_apply(&mut self, link: RunLink, content: CellsView<'_>) -> Option<ListPatch> {
        if !self.are_new(link.dots) {
            return None;
        }
        let inserted = content.len();
        let typed = NewRun {
            link,
            content,
            extent: even(inserted),
        };
        let splice = self.cells.try_apply(&[], Some(&typed))?;
        self.live += inserted;
        Some(ListPatch {
            at: splice.came?.chars,
            deleted: 0,
            inserted,
        })
    }

    fn whole_patch(&self) -> Vec<ListPatch> {
        if self.len() == 0 {
            return Vec::new();
        }
        vec![ListPatch {
            at: 0,
            deleted: 0,
            inserted: self.len(),
        }]
    }

    /// Removes the live dots among `dots`.
    pub(crate) fn remove(&mut self, dots: &DotSet) -> Vec<ListPatch> {
        let mut touched = BTreeSet::new();
        let alive = dots.runs().flat_map(|run| self.cells.alive_in(run));
        let alive: Vec<Dot> = alive.flat_map(DotRun::dots).collect();
        for dot in alive {
            touched.insert(dot);
            let cell = self.cells.cell(dot).and_then(CellRef::other);
            touched.extend(cell.and_then(Cell::about));
            self.returns.extend(cell.and_then(Cell::restored_container));
        }
        for element in &touched {
            for cells in [&mut self.places, &mut self.again] {
                cells.forget(*element, &|cell| dots.contains(cell));
            }
        }
        let mut patches = self.tombstone(dots);
        for element in touched {
            self.settle(element, &mut patches);
        }
        patches
    }

    /// Records whether the container nested in `element` has live content, which keeps a deleted element visible.
    pub(crate) fn keep(&mut self, element: Dot, kind: Kind, lives: bool) -> Vec<ListPatch> {
        let place = self.inside.seek(|other| *other < (element, kind));
        let was = self.inside.get(place) == Some(&(element, kind));
        if lives && !was {
            self.inside.insert(place, (element, kind));
        } else if !lives && was {
            self.inside.remove(place);
        }
        let mut patches = Vec::new();
        // Nested content affects only the visibility of a deleted element. A live element is always visible.
        if !self.is_alive(element) {
            self.settle(element, &mut patches);
        }
        patches
    }

    /// Whether a visible element is kept: deleted, but shown because its container has surviving content.
    pub(crate) fn is_kept(&self, element: Dot) -> bool {
        !self.is_alive(element)
    }

    /// Whether an element's original insertion or one of its restores is live.
    pub(crate) fn is_alive(&self, element: Dot) -> bool {
        self.cells.is_alive(element) || self.again.last_of(element).is_some()
    }

    fn kept_kind(&self, element: Dot) -> Option<Kind> {
        let place = self.inside.seek(|&(other, _)| other < element);
        let &(other, kind) = self.inside.get(place)?;
        (other == element).then_some(kind)
    }

    fn tombstone(&mut self, dots: &DotSet) -> Vec<ListPatch> {
        let mut patches = Vec::new();
        let alive = dots.runs().flat_map(|run| self.cells.alive_in(run));
        self.live -= alive.map(|run| run.len as usize).sum::<usize>();
        self.cells.remove(dots, &mut patches);
        patches.into_iter().map(ListPatch::from).collect()
    }

    /// Recomputes which of an element's positions (original, moved or restored) is visible, so that it appears at most once.
    fn settle(&mut self, element: Dot, patches: &mut Vec<ListPatch>) {
        let places = self.places.of(element).chain(self.again.of(element));
        let places: Vec<Dot> = places.collect();
        // Fast path: the element was neither moved nor deleted.
        if places.is_empty() && self.cells.visibility_of(element) == Some(Visibility::Shown) {
            return;
        }
        if self.cells.cell(element).and_then(CellRef::about).is_some() {
            // A malicious peer may send a move whose target is itself a move or restore and not an element. Hide such moves.
            for place in places {
                let hidden = self.cells.set_visibility(place, Visibility::Hidden, None);
                patches.extend(hidden.map(ListPatch::from));
            }
            return;
        }
        let (alive, kept) = (self.cells.is_alive(element), self.kept_kind(element));
        let there = kept.is_some() || self.is_alive(element);
        let winner = self.place_of(element).filter(|_| there);
        let here = there && winner.is_none();
        let visibility = match (alive, here) {
            (true, true) => Visibility::Shown,
            (true, false) => Visibility::Hidden,
            (false, true) => Visibility::Kept,
            (false, false) => Visibility::Dead,
        };
        let content = kept.map(|kind| Cells::from(Cell::Child(kind)));
        let mut set = |dot, visibility, content| {
            let patch = self.cells.set_visibility(dot, visibility, content);
            patches.extend(patch.map(ListPatch::from));
        };
        if !here {
            set(element, visibility, content.clone());
        }
        for place in places {
            if Some(place) != winner {
                set(place, Visibility::Hidden, None);
            }
        }
        // Hide before showing, so that the element never appears twice.
        if here {
            set(element, visibility, content);
        } else if let Some(winner) = winner {
            set(winner, Visibility::Shown, None);
        }
    }

    #[cfg(any(test, debug_assertions))]
    pub(crate) fn assert_invariants(&self) {
        self.cells.assert_invariants();
        assert_eq!(self.live, self.cells.live_len());
        let elements: Vec<Dot> = self.elements().map(|(dot, _)| dot).collect();
        assert_eq!(
            elements.len(),
            self.len(),
            "every shown cell stands for an element"
        );
        let once: BTreeSet<&Dot> = elements.iter().collect();
        assert_eq!(once.len(), elements.len(), "each element appears once");
        for (i, &element) in elements.iter().enumerate() {
            assert_eq!(
                self.index_of(element),
                Some(i),
                "an element's index matches its position"
            );
        }
    }
}
