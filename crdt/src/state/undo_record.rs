//! Records the dots that a write created and the content that it removed, for undo.

use crate::container::{Body, Cell, Cells, TextBody};
use crate::model::{
    Address, Anchor, Dot, DotRun, DotSet, Kind, MarkSpan, Side, Slot, Timestamp, Value,
};
use crate::sequence::{Chars, Content, RestorePoint, Sequence, Visibility};
use crate::types::{MapItem, Tally};
use crate::util::{KeyString, ordered, plain};

/// The undo record of one write: its effect on the written container, followed by its effect on each container that it deleted.
#[derive(Clone, Debug)]
pub(crate) struct RecordedWrite {
    pub(crate) parts: Vec<ContainerWrite>,
}

/// The effect of a write on one container.
#[derive(Clone, Debug)]
pub(crate) struct ContainerWrite {
    pub(crate) at: Address,
    /// The dots that the write created.
    pub(crate) made: DotSet,
    /// The content that the write removed.
    pub(crate) lost: RemovedContent,
    /// Whether the write made the container invisible by emptying it. Undo may refill such a
    /// container, unlike one that another replica deleted.
    pub(crate) vanished: bool,
    /// Used only if the write deleted an ancestor container. One of the containers in between may already have
    /// been deleted. This is the number of containers from this one up to that one. Undo may refill this container
    /// once the next ancestor above them is visible again.
    pub(crate) kept: u8,
    /// Whether the write added the map entry of a deleted container that its content had kept visible. That is no creation.
    pub(crate) relinks: bool,
    /// The map keys to which the write gave their first plain value.
    pub(crate) new_keys: Vec<KeyString>,
}

impl RecordedWrite {
    /// Iterates over all dots that the write references.
    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        let parts = self.parts.iter();
        plain(parts.flat_map(|part| part.made.dots().chain(part.lost.dots())))
    }

    /// Iterates over the dots of the removed content and of its neighbours.
    pub(crate) fn lost_dots(&self) -> impl Iterator<Item = Dot> + '_ {
        plain(self.parts.iter().flat_map(|part| part.lost.dots()))
    }

    /// If the write created exactly one dot, in a map, and changed no other container, returns that dot.
    pub(crate) fn set(&self) -> Option<Dot> {
        let [ContainerWrite { at, made, .. }] = &self.parts[..] else {
            return None;
        };
        let is_set = at.kind() == Kind::Map && made.len() == 1;
        made.dots().next().filter(|_| is_set)
    }

    /// Returns the dot of the removed map value, if the write removed nothing else from its
    /// container.
    pub(crate) fn replaced(&self) -> Option<Dot> {
        let RemovedContent::Map(entries) = &self.parts.first()?.lost else {
            return None;
        };
        match entries[..] {
            [
                RemovedEntry {
                    dot,
                    what: EntryContent::Value(_),
                    ..
                },
            ] => Some(dot),
            _ => None,
        }
    }

    /// Drops the erased content from the record.
    pub(crate) fn forget(&mut self, erased: &DotSet) {
        for part in &mut self.parts {
            part.lost.forget(erased);
        }
    }
}

impl From<ContainerWrite> for RecordedWrite {
    fn from(part: ContainerWrite) -> Self {
        Self { parts: vec![part] }
    }
}

impl ContainerWrite {
    pub(crate) fn new(at: Address, made: DotSet, lost: RemovedContent) -> Self {
        Self {
            at,
            made,
            lost,
            vanished: false,
            kept: 0,
            relinks: false,
            new_keys: Vec::new(),
        }
    }

    /// Sets [`Self::new_keys`] from the container, directly after the write. In a text, the revived characters take the place of
    /// their revivals in [`Self::made`], because another replica may replace those.
    pub(crate) fn note_keys(&mut self, body: &Body) {
        match body {
            Body::Text(text) if text.has_revivals() => self.made = text.to_originals(&self.made),
            _ => {}
        }
        if let Body::Map(map) = body {
            let values = map.values.named(&self.made);
            self.new_keys = values.map(|(_, key)| key.clone()).collect();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.made.is_empty() && self.lost.is_empty()
    }
}

/// The content that a write removed.
#[derive(Clone, Default, Debug)]
pub(crate) enum RemovedContent {
    #[default]
    Nothing,
    /// The removed map entries, ordered so that the winner among concurrent values comes last.
    Map(Vec<RemovedEntry>),
    Cells {
        cells: Vec<(RestorePoint, Cell)>,
        /// If the write removed a move of an element: the dots of that element's other positions that are still live.
        beside: Vec<Dot>,
    },
    Text {
        pieces: Vec<(RestorePoint, Chars)>,
        /// Those of the characters that had never been revived, so that any revival of them is newer than the write.
        unrevived: DotSet,
        marks: Vec<MapItem<MarkSpan, Value>>,
        /// Fallback anchors for formatting marks, sorted. Each pair maps an anchor on a previously deleted character to
        /// the nearest live character inside the mark. Undo needs them if it recreates the text, because the new text
        /// has no tombstones.
        inner: Vec<(Anchor, Anchor)>,
    },
    Set(Vec<(Dot, Value)>),
    Counter {
        tallies: Vec<Tally>,
        /// The amount that the write added.
        added: i64,
    },
}

/// A removed map entry.
#[derive(Clone, Debug)]
pub(crate) struct RemovedEntry {
    pub(crate) dot: Dot,
    pub(crate) stamp: Timestamp,
    pub(crate) key: String,
    pub(crate) what: EntryContent,
    /// The dots of the other entries at the same key, which the write did not remove.
    pub(crate) beside: Vec<Dot>,
}

#[derive(Clone, Debug)]
pub(crate) enum EntryContent {
    Value(Value),
    Child(Slot),
}

impl RemovedContent {
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Nothing => true,
            Self::Map(entries) => entries.is_empty(),
            Self::Cells { cells, .. } => cells.is_empty(),
            Self::Text { pieces, marks, .. } => pieces.is_empty() && marks.is_empty(),
            Self::Set(values) => values.is_empty(),
            Self::Counter { tallies, added } => tallies.is_empty() && *added == 0,
        }
    }

    /// Returns the dots of the content and all dots that it references.
    fn dots(&self) -> Vec<Dot> {
        let mut dots = Vec::new();
        match self {
            Self::Nothing => {}
            Self::Map(entries) => {
                for entry in entries {
                    dots.push(entry.dot);
                    dots.extend(&entry.beside);
                }
            }
            Self::Cells { cells, beside } => {
                dots.extend(beside);
                for (spot, cell) in cells {
                    dots.extend(spot.dots(1));
                    dots.extend(cell.about());
                }
            }
            Self::Text { pieces, marks, .. } => {
                for (spot, chars) in pieces {
                    dots.extend(spot.dots(chars.extent().chars as u64));
                }
                for mark in marks {
                    dots.push(mark.sibling.dot);
                    dots.extend(mark.key.anchors());
                }
            }
            Self::Set(values) => dots.extend(values.iter().map(|(dot, _)| dot)),
            Self::Counter { tallies, .. } => dots.extend(tallies.iter().map(|tally| tally.dot)),
        }
        dots
    }

    /// Adds the dots of the removed content itself, except for list elements and tree nodes, which return under their own IDs.
    pub(crate) fn add_own_dots(&self, dots: &mut DotSet) {
        match self {
            Self::Nothing | Self::Cells { .. } => {}
            Self::Map(entries) => entries.iter().for_each(|it| dots.insert(it.dot)),
            Self::Set(values) => values.iter().for_each(|it| dots.insert(it.0)),
            Self::Counter { tallies, .. } => tallies.iter().for_each(|it| dots.insert(it.dot)),
            Self::Text { pieces, marks, .. } => {
                for (spot, chars) in pieces {
                    let (start, len) = (spot.dot, chars.extent().chars as u64);
                    dots.insert_run(DotRun { start, len });
                }
                for mark in marks {
                    dots.insert(mark.sibling.dot);
                }
            }
        }
    }

    /// Drops the erased content.
    fn forget(&mut self, erased: &DotSet) {
        match self {
            Self::Nothing => {}
            Self::Counter { tallies, .. } => {
                tallies.retain(|it| !erased.contains(it.dot) && !erased.contains(it.original()));
            }
            Self::Map(entries) => entries.retain(|entry| !erased.contains(entry.dot)),
            Self::Cells { cells, .. } => cells.retain(|(spot, cell)| {
                !erased.contains(spot.dot) && !erased.contains(cell.about().unwrap_or(spot.dot))
            }),
            Self::Set(values) => values.retain(|(dot, _)| !erased.contains(*dot)),
            Self::Text { pieces, marks, .. } => {
                marks.retain(|mark| !erased.contains(mark.sibling.dot));
                let before = std::mem::take(pieces).into_iter();
                pieces.extend(before.flat_map(|piece| without(piece, erased)));
            }
        }
    }

    /// Copies the content of those `dots` that are live in `body`.
    pub(crate) fn capture(body: &Body, dots: &DotSet) -> Self {
        if dots.is_empty() {
            return Self::Nothing;
        }
        match body {
            Body::Map(map) => {
                let values = map.values.items_of(dots).into_iter();
                let values = values.map(|MapItem { key, sibling }| {
                    let rank = sibling.rank();
                    (rank, key, EntryContent::Value(sibling.value))
                });
                let children = map.children.items_of(dots).into_iter();
                let children = children.map(|item| {
                    let (key, slot) = item.key;
                    (item.sibling.rank(), key, EntryContent::Child(slot))
                });
                let mut all: Vec<_> = values.chain(children).collect();
                ordered::sort_by_key(&mut all, |&(rank, ..)| rank);
                let entries = all.into_iter().map(|((stamp, dot), key, what)| {
                    let beside = map.dots_at(&key).filter(|&dot| !dots.contains(dot));
                    RemovedEntry {
                        dot,
                        stamp,
                        beside: beside.collect(),
                        key: String::from(&key),
                        what,
                    }
                });
                Self::Map(entries.collect())
            }
            Body::Text(text) => {
                let marks = text.marks.items_of(dots);
                Self::Text {
                    pieces: capture_text(text, &text.to_originals(dots)),
                    unrevived: text.without_revived(text.to_originals(dots)),
                    inner: inner_ends(text, &marks),
                    marks,
                }
            }
            Body::List(list) => capture_cells(&list.cells, dots, &|of| list.places_of(Some(of))),
            Body::Tree(tree) => capture_cells(&tree.cells, dots, &|of| tree.places_of(of)),
            Body::Set(set) => {
                let items = set.elements().items_of(dots).into_iter();
                Self::Set(items.map(|item| (item.sibling.dot, item.key)).collect())
            }
            Body::Counter(counter) => Self::Counter {
                tallies: counter.tallies_of(dots),
                added: 0,
            },
        }
    }
}

impl RestorePoint {
    /// Iterates over the dots of the `len` deleted elements from this restore point on, then over the dots of their neighbours.
    fn dots(self, len: u64) -> impl Iterator<Item = Dot> {
        let own = (0..len).map(move |i| self.dot.plus(i));
        plain(own.chain(self.left).chain(self.right))
    }

    /// Returns the position at which undo would reinsert each run. `runs` must be in document order. Adjacent runs
    /// all use the right neighbour of the last one, because undo restores them from left to right.
    fn all<C: Content>(sequence: &Sequence<C>, runs: &[DotRun]) -> Vec<Self> {
        let mut spots: Vec<Self> = Vec::with_capacity(runs.len());
        for run in runs.iter().rev() {
            let last = run.start.plus(run.len - 1);
            let mut right = sequence.needed_after(Some(last));
            if let Some(next) = spots.last().filter(|next| right == Some(next.dot)) {
                right = next.right;
            }
            spots.push(Self {
                dot: run.start,
                left: sequence.needed_before(run.start),
                right,
            });
        }
        spots.reverse();
        spots
    }
}

/// Returns the live parts of `dots` in document order.
fn in_order<C: Content>(sequence: &Sequence<C>, dots: &DotSet) -> Vec<DotRun> {
    let runs = dots.runs().flat_map(|run| sequence.alive_in(run));
    let mut runs: Vec<DotRun> = runs.collect();
    ordered::sort_by(&mut runs, |a, b| {
        let order = sequence.compare(a.start, b.start);
        order.expect("a live element has a position")
    });
    runs
}

/// Splits a piece of deleted text around its erased characters, and returns the remaining parts.
fn without((spot, chars): (RestorePoint, Chars), erased: &DotSet) -> Vec<(RestorePoint, Chars)> {
    let mut left: Vec<(RestorePoint, String)> = Vec::new();
    let (mut before, mut joins) = (spot.left, false);
    for (i, char) in (0..).zip(chars.as_str().chars()) {
        let dot = spot.dot.plus(i);
        if erased.contains(dot) {
            joins = false;
            continue;
        }
        match left.last_mut().filter(|_| joins) {
            Some((_, text)) => text.push(char),
            None => left.push((
                RestorePoint {
                    dot,
                    left: before,
                    ..spot
                },
                char.into(),
            )),
        }
        (before, joins) = (Some(dot), true);
    }
    let left = left.into_iter();
    left.map(|(spot, text)| (spot, Chars::from(text))).collect()
}

fn inner_ends(text: &TextBody, marks: &[MapItem<MarkSpan, Value>]) -> Vec<(Anchor, Anchor)> {
    let ends = marks
        .iter()
        .flat_map(|mark| [(mark.key.start, Side::Right), (mark.key.end, Side::Left)]);
    let gone = ends.filter(|(end, _)| {
        let visibility = end.at.and_then(|dot| text.chars.visibility_of(dot));
        !visibility.is_none_or(Visibility::is_alive)
    });
    let inner = gone.filter_map(|(end, side)| {
        let at = text.resolve(end)?.chars;
        Some((end, text.anchor_at(at, side)))
    });
    let mut inner: Vec<(Anchor, Anchor)> = inner.collect();
    ordered::sort(&mut inner);
    inner
}

fn capture_text(text: &TextBody, dots: &DotSet) -> Vec<(RestorePoint, Chars)> {
    let runs = in_order(&text.chars, dots);
    let spots = RestorePoint::all(&text.chars, &runs);
    let chars = runs.iter().map(|run| {
        let chars = text.chars.content_of(run.start, run.len as usize);
        Chars::from(chars.expect("the run is alive"))
    });
    spots.into_iter().zip(chars).collect()
}

fn capture_cells(
    cells: &Sequence<Cells>,
    dots: &DotSet,
    places_of: &dyn Fn(Dot) -> DotSet,
) -> RemovedContent {
    let ordered = in_order(cells, dots).into_iter().flat_map(DotRun::dots);
    let runs: Vec<DotRun> = ordered.map(|start| DotRun { start, len: 1 }).collect();
    let spots = RestorePoint::all(cells, &runs).into_iter();
    let mut beside = Vec::new();
    let lost = spots.map(|spot| {
        let cell = cells.cell(spot.dot).expect("the cell is alive");
        if let Some(moved) = cell.place() {
            beside.extend(places_of(moved.of).difference(dots).dots());
        }
        (spot, cell.to_cell())
    });
    let cells = lost.collect();
    RemovedContent::Cells { cells, beside }
}

/// The recorded writes of the current edit.
#[derive(Clone, Default, Debug)]
pub(crate) struct UndoRecord {
    pub(crate) writes: Vec<RecordedWrite>,
    /// The content that the current write removes from its container.
    pub(crate) lost: RemovedContent,
    /// The marks that the current write removed.
    pub(crate) marks: Vec<MapItem<MarkSpan, Value>>,
    /// The content that the current write removed from other containers.
    pub(crate) inside: Vec<ContainerWrite>,
}

impl UndoRecord {
    /// Removes the data recorded for the current write to the container at `at`, and returns it as a `ContainerWrite`.
    pub(crate) fn take_part(&mut self, at: Address, made: DotSet) -> ContainerWrite {
        let mut lost = std::mem::take(&mut self.lost);
        if !self.marks.is_empty() {
            let dropped = std::mem::take(&mut self.marks);
            let (pieces, unrevived, inner) = match lost {
                RemovedContent::Text {
                    pieces,
                    unrevived,
                    inner,
                    ..
                } => (pieces, unrevived, inner),
                _ => Default::default(),
            };
            lost = RemovedContent::Text {
                pieces,
                unrevived,
                marks: dropped,
                inner,
            };
        }
        ContainerWrite::new(at, made, lost)
    }

    /// Discards the record of the current write, which was refused.
    pub(crate) fn abort_write(&mut self) {
        let writes = std::mem::take(&mut self.writes);
        *self = Self {
            writes,
            ..Self::default()
        };
    }
}
