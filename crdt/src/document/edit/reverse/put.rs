//! Bringing back what was removed from a container, kind by kind.

use crate::ordered::{BTreeMap, BTreeSet};

use crate::container::cell::{Cell, MoveOp, RestoreOp};
use crate::container::list::ListBody;
use crate::container::text::{Anchor, MarkSpan, TextBody};
use crate::container::tree::TreeBody;
use crate::container::{Body, ChangeKind, ListPatch, MapBody, TextPatch, Touched};
use crate::map::MapItem;
use crate::sequence::content::{Chars, Content, Extent};
use crate::sequence::near::RestorePoint;
use crate::undo::names::Aliases;
use crate::undo::write::{ContainerWrite, EntryContent, RemovedContent, RemovedEntry};
use crate::{Change, Dot, DotRun, DotSet, OrSet, Value};

/// So many values that were concurrent may come back at one key; of more, the one that was shown.
const SIBLINGS_MAX: usize = 16;

/// Brings back what a write removed; `made` is what is alive of what it made. `with_contents` says
/// whether it removed what was in that too. Gives what a reader sees of it.
pub(super) fn back(
    body: &mut Body,
    (part, with_contents): (&ContainerWrite, bool),
    made: &DotSet,
    names: &mut Aliases,
    change: &mut Change,
) -> ChangeKind {
    match (body, &part.lost) {
        (Body::Map(map), RemovedContent::Map(entries)) => ChangeKind::Map(
            reinsert_entries(map, entries, made, names, change)
                .into_iter()
                .collect(),
        ),
        (Body::List(list), RemovedContent::Cells { cells, beside }) => {
            let moves = Moves::new(made, beside, with_contents, names);
            ChangeKind::List(reinsert_elements(list, cells, &moves, names, change))
        }
        (Body::Tree(tree), RemovedContent::Cells { cells, beside }) => {
            let moves = Moves::new(made, beside, with_contents, names);
            ChangeKind::Tree(reinsert_nodes(tree, cells, &moves, names, change))
        }
        (
            Body::Text(text),
            RemovedContent::Text {
                pieces,
                marks,
                inner,
            },
        ) => {
            let mut patches = reinsert_pieces(text, pieces, names, change);
            if !marks.is_empty() {
                patches.extend(TextPatch::of_marks(text.whole()));
            }
            self::marks(text, marks, inner, names, change);
            ChangeKind::Text(patches)
        }
        (Body::Set(set), RemovedContent::Set(values)) => {
            reinsert_values(set, values, made, names, change);
            ChangeKind::Set
        }
        (body, _) => ChangeKind::none(body.kind()),
    }
}

/// Where nothing is but what the write itself put there.
fn reinsert_entries(
    map: &mut MapBody,
    entries: &[RemovedEntry],
    made: &DotSet,
    names: &mut Aliases,
    change: &mut Change,
) -> BTreeSet<String> {
    let mut by_key: BTreeMap<&str, Vec<&RemovedEntry>> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| !names.has(entry.dot)) {
        by_key.entry(&entry.key).or_default().push(entry);
    }
    let mut keys = BTreeSet::new();
    for (key, entries) in by_key {
        // To take a write back is to replace it, beside what others wrote concurrently; to take a
        // deletion back is to write where nothing has been written since.
        let beside = entries.iter().flat_map(|entry| &entry.beside);
        let beside: BTreeSet<Dot> = beside.map(|&dot| names.now(dot)).collect();
        let is_new = |dot: Dot| !beside.contains(&dot);
        if made.is_empty() && map.dots_at(key).any(is_new) {
            continue;
        }
        let first = entries.len().saturating_sub(SIBLINGS_MAX);
        for RemovedEntry {
            dot, what, stamp, ..
        } in &entries[first..]
        {
            let new = match what {
                EntryContent::Value(value) => {
                    map.values.add(key.into(), value.clone(), *stamp, change)
                }
                EntryContent::Child(kind) => {
                    map.children.add((key.into(), *kind), (), *stamp, change)
                }
            };
            names.add(*dot, new);
        }
        keys.insert(key.to_owned());
    }
    keys
}

fn reinsert_values(
    set: &mut OrSet<Value>,
    values: &[(Dot, Value)],
    made: &DotSet,
    names: &mut Aliases,
    change: &mut Change,
) {
    for (dot, value) in values {
        let there = set.elements().dots_at(value).any(|dot| !made.contains(dot));
        if !there && !names.has(*dot) {
            names.add(*dot, set.add_beside(value, change));
        }
    }
}

fn reinsert_pieces(
    text: &mut TextBody,
    pieces: &[(RestorePoint, Chars)],
    names: &mut Aliases,
    change: &mut Change,
) -> Vec<TextPatch> {
    let (mut patches, mut before) = (Vec::new(), None);
    for (spot, piece) in pieces {
        let mut spot = named(spot, names);
        let mut chars = piece.as_str().chars();
        let end = spot.dot.plus(piece.extent().chars as u64);
        while spot.dot != end {
            // What somebody else typed between the characters stays between them, and what came again is there.
            let start = spot.dot;
            let len = end.seq - start.seq;
            let len = text.chars.side_by_side(DotRun { start, len });
            let run = DotRun { start, len };
            let len = run.dots().take_while(|&dot| !names.has(dot)).count() as u64;
            let inserted: String = chars.by_ref().take(len.max(1) as usize).collect();
            if len > 0 {
                let new = (text.chars).restore_element(
                    spot,
                    inserted.as_str().into(),
                    &mut before,
                    change,
                );
                (0..len).for_each(|i| names.add(spot.dot.plus(i), new.plus(i)));
                spot.left = Some(new.plus(len - 1));
                let at = text.chars.offset_of(new);
                patches.push(TextPatch {
                    at: at.expect("the characters were just put there"),
                    deleted: Extent::default(),
                    inserted,
                });
            }
            spot.dot = spot.dot.plus(len.max(1));
        }
    }
    patches
}

/// Where something was, as what is beside it is named now.
fn named(spot: &RestorePoint, names: &Aliases) -> RestorePoint {
    let now = |dot: Option<Dot>| dot.map(|dot| names.now(dot));
    RestorePoint {
        dot: spot.dot,
        left: now(spot.left),
        right: now(spot.right),
    }
}

/// Puts marks again, between the characters as they are named now; `inner` has where else they may end, in order.
pub(super) fn marks(
    text: &mut TextBody,
    marks: &[MapItem<MarkSpan, Value>],
    inner: &[(Anchor, Anchor)],
    names: &mut Aliases,
    change: &mut Change,
) {
    for MapItem { key, sibling } in marks {
        if names.has(sibling.dot) {
            continue;
        }
        let renamed = |anchor: Anchor| {
            let at = anchor.at.map(|dot| names.now(dot));
            let now = Anchor { at, ..anchor };
            // What came again and is gone once more may have stood elsewhere.
            let visibility = at.and_then(|dot| text.chars.visibility_of(dot));
            let is_gone = visibility.is_some_and(|visibility| !visibility.is_alive());
            let old = text.resolve(anchor).filter(|_| is_gone);
            if old.is_some() && old != text.resolve(now) {
                anchor
            } else {
                now
            }
        };
        let now = |anchor: Anchor| {
            let now = renamed(anchor);
            if now.at.is_none_or(|dot| text.chars.knows(dot)) {
                return now;
            }
            let place = inner.binary_search_by(|(end, _)| end.cmp(&anchor));
            place.map_or(now, |place| renamed(inner[place].1))
        };
        let span = MarkSpan {
            start: now(key.start),
            end: now(key.end),
            ..key.clone()
        };
        let ends = [span.start.at, span.end.at];
        if ends.into_iter().flatten().all(|dot| text.chars.knows(dot)) {
            let new = text.put_mark(&span, sibling.value.clone(), sibling.stamp, change);
            names.add(sibling.dot, new);
        }
    }
}

/// Which elements or nodes may have a place again that they lost.
struct Moves {
    /// The places that the write knew of. Who has another was moved since.
    known: DotSet,
    /// Whether one that is gone may: it was only in sight for what was in it, which is about to come back.
    of_gone: bool,
}

impl Moves {
    fn new(made: &DotSet, beside: &[Dot], of_gone: bool, names: &Aliases) -> Self {
        let mut known = made.clone();
        for &dot in beside {
            known.insert(names.now(dot));
        }
        Self { known, of_gone }
    }

    fn allow(&self, is_present: bool, places: &DotSet) -> bool {
        (is_present || self.of_gone) && places.dots().all(|dot| self.known.contains(dot))
    }
}

/// The cells as they are to come again: as what makes the elements or nodes once more, which keep their names. What is alive has
/// come back already; what is only in sight for what somebody else wrote in it comes back too. An element of a list that is not
/// known any more comes as a new one.
fn restore_cells<'a>(
    cells: &'a [(RestorePoint, Cell)],
    is_alive: &dyn Fn(Dot) -> bool,
    is_known: &dyn Fn(Dot) -> bool,
    may_move: &dyn Fn(Dot, &MoveOp) -> bool,
    names: &mut Aliases,
    change: &Change,
) -> Vec<(&'a RestorePoint, Cell)> {
    let lost = cells.iter().filter(|(spot, _)| !names.has(spot.dot));
    let element =
        |spot: &RestorePoint, cell: &Cell| names.element(cell.about().unwrap_or(spot.dot));
    let lost = lost.map(|(spot, cell)| (element(spot, cell), spot, cell));
    let lost: Vec<(Dot, &RestorePoint, &Cell)> = lost.collect();
    // Several cells may have made one once more: that which counted does again.
    let mut makers = BTreeMap::new();
    for &(element, spot, cell) in &lost {
        if cell.made().is_some() && !is_alive(element) {
            let maker = makers.entry(element).or_insert(spot.dot);
            *maker = spot.dot.max(*maker);
        }
    }
    let comes =
        |&(element, spot, cell): &(Dot, &RestorePoint, &Cell)| match (cell, makers.get(&element)) {
            (Cell::Place(moved), None) => may_move(element, moved),
            (Cell::Place(_), Some(_)) => true,
            (_, maker) => maker == Some(&spot.dot),
        };
    // One dot each: their names are known before they are there, for those that speak of them.
    let next = Dot::new(change.replica(), change.last() + 1);
    let dots = (0..).map(|i| next.plus(i));
    let again: Vec<_> = lost.into_iter().filter(comes).zip(dots).collect();
    for &((element, spot, cell), new) in &again {
        names.add(spot.dot, new);
        if cell.made().is_some() && !is_known(element) {
            names.add_element(element, new);
        }
    }
    let again = again.into_iter().map(|((element, spot, cell), new)| {
        let of = names.element(element);
        let cell = match (cell, cell.made()) {
            (Cell::Place(moved), _) => Cell::Place(Box::new(MoveOp {
                of,
                under: moved.under,
                // Of several places of one that which counted counts again.
                stamp: moved.stamp.min(change.stamp()),
            })),
            (_, Some(made)) if of != new => {
                let cell = made.clone();
                Cell::Restore(Box::new(RestoreOp { of, cell }))
            }
            (_, made) => made.unwrap_or(cell).clone(),
        };
        (spot, cell)
    });
    again.collect()
}

fn reinsert_elements(
    list: &mut ListBody,
    cells: &[(RestorePoint, Cell)],
    moves: &Moves,
    names: &mut Aliases,
    change: &mut Change,
) -> Vec<ListPatch> {
    let is_alive = |element| list.is_alive(element);
    let is_known = |element| list.cells.knows(element);
    let may_move = |element, _: &MoveOp| {
        let is_present = list.by_dot(element).is_some();
        is_known(element) && moves.allow(is_present, &list.places_of(Some(element)))
    };
    let again = restore_cells(cells, &is_alive, &is_known, &may_move, names, change);
    let (mut patches, mut before) = (Vec::new(), None);
    for (spot, cell) in again {
        patches.extend(list.restore_element(named(spot, names), &cell, &mut before, change));
    }
    patches
}

fn reinsert_nodes(
    tree: &mut TreeBody,
    cells: &[(RestorePoint, Cell)],
    moves: &Moves,
    names: &mut Aliases,
    change: &mut Change,
) -> Touched<Dot> {
    let shape = tree.shape();
    let may_move = |node, place: &MoveOp| {
        moves.allow(shape.has(node), &tree.places_of(node)) && tree.may_put(node, place)
    };
    let is_alive = |node| tree.is_alive(node);
    let again = restore_cells(cells, &is_alive, &|_| true, &may_move, names, change);
    let (mut nodes, mut before) = (Touched::default(), None);
    for (spot, cell) in again {
        nodes.extend(tree.restore_element(named(spot, names), &cell, &mut before, change));
    }
    nodes
}
