//! Applies the inverse of a recorded write, for undo and redo.
//!
//! The inverse removes the write's surviving dots and brings the removed content back. Characters and counter tallies are revived,
//! and other content is written again under new dots. It is an ordinary write, so inverting it again is a redo. Writes by other
//! replicas are unaffected.
//!
//! A counter holds one running tally per replica, so the inverse of an addition adjusts the current tally.

use super::{Edit, NodeEdit};
use crate::causal::Change;
use crate::container::{Body, Cell, ChangeKind, ListBody, ListPatch, MapBody, MoveOp, RestoreOp};
use crate::container::{TextBody, TextPatch, Touched, TreeBody, is_of_page};
use crate::doc::undo::Aliases;
use crate::limits::COUNTER_MAX;
use crate::model::{Anchor, Dot, DotRun, DotSet, MarkSpan, ReplicaId, Value};
use crate::sequence::{Chars, Content, Extent, RestorePoint, Visibility};
use crate::state::{ContainerWrite, DocState, EntryContent, RecordedWrite};
use crate::state::{RemovedContent, RemovedEntry};
use crate::types::{MapItem, OrSet, PnCounter, Tally};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// The result of reinserting removed content.
struct Restored {
    /// The new dots of the reinserted content.
    new: DotSet,
    /// The original write's dots, which must now be removed.
    gone: DotSet,
    /// For a counter, the per-replica totals that the inverse write replaced.
    replaced: RemovedContent,
}

impl Edit<'_> {
    /// Applies the inverse of a write and returns the record of that inverse, or `None` if nothing is left to invert.
    pub(crate) fn reverse(
        &mut self,
        write: &RecordedWrite,
        names: &mut Aliases,
    ) -> Option<RecordedWrite> {
        // Reinsert parents before their children, and remove them after their children.
        let mut done: Vec<Option<Restored>> = Vec::new();
        let with_contents = write.parts.len() > 1;
        let mut is_outranked = false;
        for part in &write.parts {
            let mut node = self.at_address(&names.address(&part.at));
            let restored = node.reinsert(part, (with_contents, is_outranked), names);
            if done.is_empty() {
                restored.as_ref()?;
                is_outranked = node.has_outranked(&part.lost);
            }
            done.push(restored);
        }
        let mut parts: Vec<ContainerWrite> = Vec::new();
        for (part, restored) in write.parts.iter().zip(done).rev() {
            let at = names.address(&part.at);
            let Some(Restored {
                new,
                gone,
                replaced,
            }) = restored
            else {
                continue;
            };
            let mut node = self.at_address(&at);
            let is_overwrite = node.has_replaced(&part.lost, &new, &gone);
            let taken = node.remove_created_as(&gone, is_overwrite);
            let lost = if replaced.is_empty() { taken } else { replaced };
            let mut inverse = ContainerWrite {
                relinks: part.relinks,
                ..ContainerWrite::new(at, new, lost)
            };
            inverse.note_keys(&node.state.get(node.at).body);
            parts.push(inverse);
        }
        parts.reverse();
        for part in &mut parts {
            let node = self.at_address(&part.at);
            part.vanished = !node.is_found();
        }
        let done = parts.iter().any(|part| !part.is_empty());
        done.then_some(RecordedWrite { parts })
    }

    pub(crate) fn state(&self) -> &DocState {
        self.inner.store()
    }

    /// Whether [`Self::reverse`] would change what readers see.
    pub(crate) fn has_effect(&self, write: &RecordedWrite, names: &Aliases) -> bool {
        super::effect::has_effect(self.inner.store(), self.inner.replica(), write, names)
    }

    /// Logs each restored dot as replacing its previous dot, so that the undo steps of other replicas follow it, and links it to its
    /// earliest original.
    pub(crate) fn record_restored(&mut self, news: Vec<(Dot, DotRun)>) {
        let (state, change) = self.inner.editing();
        let mut links = Vec::new();
        for (mut new, old) in news {
            let (mut previous, is_sequence) = (old.start, state.is_element(new));
            let is_entry = matches!(state.body_of_dot(new), Some(Body::Map(_)));
            for mut original in state.copies.earliest(old) {
                while original.len > 0 {
                    let len = if is_sequence { original.len } else { 1 };
                    let start = previous;
                    change.removed(new, [DotRun { start, len }]);
                    if is_entry {
                        change.mark_overwritten(new);
                    }
                    links.push((new, DotRun { len, ..original }, is_entry));
                    (new, previous) = (new.plus(len), previous.plus(len));
                    (original.start, original.len) = (original.start.plus(len), original.len - len);
                }
            }
        }
        state.prune_links();
        for (copy, original, is_entry) in links {
            state.copies.link(copy, original, change);
            if is_entry {
                change.mark_overwritten(copy);
            }
        }
    }
}

impl NodeEdit<'_> {
    /// Reinserts the content that a write removed. Returns `None` if another replica overwrote the
    /// write or the container is deleted. With `is_outranked`, it is inside one that has returned as a conflict.
    fn reinsert(
        &mut self,
        part: &ContainerWrite,
        (with_contents, is_outranked): (bool, bool),
        names: &mut Aliases,
    ) -> Option<Restored> {
        self.change.check_room().ok()?;
        let may_be_filled =
            is_outranked || part.vanished || part.kept > 0 && self.above(part.kept).is_found();
        if !(may_be_filled && self.state.containers.is_known(self.at) || self.is_found()) {
            return None;
        }
        let replica = self.change.replica();
        let body = &self.state.get(self.at).body;
        if let Body::Counter(counter) = body {
            let plan = CounterUndo::new(counter, part, replica, names)?;
            return Some(self.reinsert_in_counter(plan, names));
        }
        let gone = removable((self.state, body), part, names)?;
        let new = self.write_unrecorded(|body, change| {
            back(body, (part, with_contents), &gone, names, change)
        });
        match &part.lost {
            RemovedContent::Text { pieces, .. } => self.move_marks(pieces, names),
            RemovedContent::Map(entries) => self.ensure_children(entries),
            _ => {}
        }
        Some(Restored {
            new: new.into(),
            gone,
            replaced: RemovedContent::Nothing,
        })
    }

    /// Whether one of these map entries is back, and a later container at its key outranks it.
    fn has_outranked(&self, lost: &RemovedContent) -> bool {
        let (RemovedContent::Map(entries), all) = (lost, &self.state.containers) else {
            return false;
        };
        entries.iter().any(|entry| match entry.what {
            EntryContent::Child(slot) => (all.child_in(self.at, entry.key.as_str().into(), slot))
                .is_some_and(|id| all.is_linked(id) && !all.is_current(id)),
            EntryContent::Value(_) => false,
        })
    }

    /// Returns the ancestor `levels` levels up.
    fn above(&mut self, levels: u8) -> NodeEdit<'_> {
        let at = (0..levels).fold(self.at, |id, _| self.state.get(id).parent);
        NodeEdit { at, ..self.again() }
    }

    fn reinsert_in_counter(&mut self, plan: CounterUndo, names: &mut Aliases) -> Restored {
        let new = self.write_unrecorded(|body, change| {
            let Body::Counter(counter) = body else {
                unreachable!("the container is a counter")
            };
            plan.write(counter, names, change);
            ChangeKind::Counter
        });
        Restored {
            new: new.into(),
            gone: plan.gone,
            replaced: plan.replaced,
        }
    }

    /// Allocates the child containers of the restored map entries, including containers that stay empty.
    fn ensure_children(&mut self, entries: &[RemovedEntry]) {
        for entry in entries {
            if let EntryContent::Child(slot) = entry.what {
                self.child_in(&entry.key, slot);
            }
        }
    }

    /// Moves formatting marks that are anchored to deleted characters onto the restored copies of those characters.
    fn move_marks(&mut self, pieces: &[(RestorePoint, Chars)], names: &mut Aliases) {
        let Body::Text(text) = &self.state.get(self.at).body else {
            return;
        };
        let chars = pieces
            .iter()
            .flat_map(|(spot, chars)| (0..chars.extent().chars as u64).map(|i| spot.dot.plus(i)))
            .filter(|&dot| names.has(dot));
        let old = text.marks_beside(chars);
        if old.is_empty() {
            return;
        }
        let marks = text.marks.items_of(&old);
        self.state.log_removal(self.at, &old);
        self.write_unrecorded(|body, change| {
            let Body::Text(text) = body else {
                unreachable!("the container is a text")
            };
            reinsert_marks(text, &marks, &[], names, change);
            let by = change.dot();
            change.removed(by, old.runs());
            text.remove(&old);
            ChangeKind::Text(TextPatch::of_marks(text.whole()).into())
        });
    }

    /// Whether `new` has restored a lost map value at the key of all the values in `gone`.
    fn has_replaced(&self, lost: &RemovedContent, new: &DotSet, gone: &DotSet) -> bool {
        let RemovedContent::Map(entries) = lost else {
            return false;
        };
        let is_at = |key, dot| self.state.has_at(self.at, key, dot);
        matches!(&entries[..], [RemovedEntry { key, what: EntryContent::Value(_), .. }]
            if !new.is_empty() && gone.dots().all(|dot| is_at(key, dot)))
    }

    /// Removes the surviving dots of a write and returns their content.
    pub(super) fn remove_created(&mut self, made: &DotSet) -> RemovedContent {
        self.remove_created_as(made, false)
    }

    /// With `is_overwrite`, `Doc::changes_since` need not remember the dots as a deletion.
    fn remove_created_as(&mut self, made: &DotSet, is_overwrite: bool) -> RemovedContent {
        let body = &self.state.get(self.at).body;
        let mut dots = body.holders(made);
        match body {
            Body::List(list) => dots.extend(&list.places_with(&dots)),
            Body::Tree(tree) => dots.extend(&tree.places_with(&dots)),
            _ => {}
        }
        let lost = RemovedContent::capture(body, &dots);
        if dots.is_empty() {
            return lost;
        }
        if is_overwrite {
            self.state.log_removal(self.at, &dots);
        } else {
            self.state.record_deletes(self.at, &dots);
        }
        self.write_unrecorded(|body, change| {
            let by = change.dot();
            change.removed(by, dots.runs());
            if is_overwrite {
                change.mark_overwritten(by);
            }
            body.remove(&dots)
        });
        lost
    }
}

/// Returns the write's surviving dots that its inverse removes, or `None` if another replica has overwritten the write.
pub(super) fn removable(
    (state, body): (&DocState, &Body),
    part: &ContainerWrite,
    names: &Aliases,
) -> Option<DotSet> {
    let mut made = names.dots(&part.made);
    if !state.copies.is_empty() && !matches!(body, Body::Text(_)) {
        // Other replicas may have restored the same content. It goes whole, like characters with all their revivals.
        made.extend(&state.copies.copies_of(&state.copies.with_originals(&made)));
    }
    let mut alive = body.alive_of(&made);
    if let (Body::Text(text), true) = (body, alive.len() < made.len()) {
        // The characters may have been moved with their line of a page. Its terminator stays, because the line has a
        // new neighbour now.
        made.extend(&part.made);
        alive.extend(&body.alive_of(&text.copies(false).of(&made)));
    }
    let overwritten = alive.is_empty() && !part.made.is_empty();
    match (body, &part.lost) {
        (Body::Map(_) | Body::Set(_), _) if overwritten => None,
        (Body::Text(_), RemovedContent::Text { pieces, marks, .. })
            if overwritten && pieces.is_empty() && !marks.is_empty() =>
        {
            None
        }
        (Body::List(list), _) => Some(list.movable_back(&alive)),
        (Body::Tree(tree), _) => Some(tree.movable_back(&alive)),
        _ => Some(alive),
    }
}

/// The maximum number of concurrent values restored at one key. Those with the highest precedence are chosen.
const RESTORED_SIBLINGS_MAX: usize = 16;

/// Reinserts the content that a write removed and returns the change event. `made` holds the write's
/// surviving dots. `with_contents` is whether the write also cleared nested containers.
pub(super) fn back(
    body: &mut Body,
    (part, with_contents): (&ContainerWrite, bool),
    made: &DotSet,
    names: &mut Aliases,
    change: &mut Change,
) -> ChangeKind {
    let restorable = match &part.lost {
        RemovedContent::Cells { cells, beside } => {
            let moves = Moves::new(made, beside, with_contents, names);
            restorable_cells(body, cells, &moves, names)
        }
        _ => Vec::new(),
    };
    match (body, &part.lost) {
        (Body::Map(map), RemovedContent::Map(entries)) => ChangeKind::Map(
            reinsert_entries(map, entries, made, names, change)
                .into_iter()
                .collect(),
        ),
        (Body::List(list), RemovedContent::Cells { .. }) => {
            ChangeKind::List(reinsert_elements(list, restorable, names, change))
        }
        (Body::Tree(tree), RemovedContent::Cells { .. }) => {
            ChangeKind::Tree(reinsert_nodes(tree, restorable, names, change))
        }
        (
            Body::Text(text),
            RemovedContent::Text {
                pieces,
                unrevived,
                marks,
                inner,
            },
        ) => {
            let is_page = text.is_page() || marks.iter().any(|it| is_of_page(&it.key.name));
            let back = text.brought_back(unrevived);
            let mut patches = reinsert_pieces(text, (pieces, is_page), &back, names, change);
            if !marks.is_empty() {
                patches.extend(TextPatch::of_marks(text.whole()));
            }
            reinsert_marks(text, marks, inner, names, change);
            ChangeKind::Text(patches)
        }
        (Body::Set(set), RemovedContent::Set(values)) => {
            reinsert_values(set, values, made, names, change);
            ChangeKind::Set
        }
        (body, _) => ChangeKind::none(body.kind()),
    }
}

/// Selects the removed map entries to reinsert, by key. Skips an entry if it was already restored, or if its key was deleted and
/// then written again.
pub(super) fn restorable_entries<'a>(
    map: &MapBody,
    entries: &'a [RemovedEntry],
    made: &DotSet,
    names: &Aliases,
) -> Vec<(&'a str, Vec<&'a RemovedEntry>)> {
    let mut by_key: BTreeMap<&str, Vec<&RemovedEntry>> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| !names.has(entry.dot)) {
        by_key.entry(&entry.key).or_default().push(entry);
    }
    let restorable = by_key.into_iter().filter(|(key, entries)| {
        // Undoing an overwrite brings back the previous value and leaves concurrent values alone. Undoing a deletion brings
        // back the value only if the key has not been written since.
        let beside = entries.iter().flat_map(|entry| &entry.beside);
        let beside: BTreeSet<Dot> = beside.map(|&dot| names.now(dot)).collect();
        // A container returns beside a later one of its kind, as after a concurrent undo. A write through an old handle makes one.
        let is_earlier = |it: &&RemovedEntry| match it.what {
            EntryContent::Child(old) => (map.marks_at(key))
                .any(|(new, _)| new.kind == old.kind && new.generation > old.generation),
            EntryContent::Value(_) => false,
        };
        !made.is_empty()
            || map.dots_at(key).all(|dot| beside.contains(&dot))
            || entries.iter().all(is_earlier)
    });
    restorable.collect()
}

fn reinsert_entries(
    map: &mut MapBody,
    entries: &[RemovedEntry],
    made: &DotSet,
    names: &mut Aliases,
    change: &mut Change,
) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for (key, entries) in restorable_entries(map, entries, made, names) {
        let first = entries.len().saturating_sub(RESTORED_SIBLINGS_MAX);
        for RemovedEntry {
            dot, what, stamp, ..
        } in &entries[first..]
        {
            let new = match what {
                EntryContent::Value(value) => {
                    map.values.add(key.into(), value.clone(), *stamp, change)
                }
                EntryContent::Child(slot) => {
                    map.children.add((key.into(), *slot), (), *stamp, change)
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

/// Revives deleted characters. It writes copies instead in a page, and where a tombstone is gone. Another change has brought
/// `back` back already.
fn reinsert_pieces(
    text: &mut TextBody,
    (pieces, is_page): (&[(RestorePoint, Chars)], bool),
    back: &DotSet,
    names: &mut Aliases,
    change: &mut Change,
) -> Vec<TextPatch> {
    let (mut patches, mut before) = (Vec::new(), None);
    // Consecutive characters form one revival, however the sequence had split them.
    let mut pending: Vec<(DotRun, String)> = Vec::new();
    for (spot, piece) in pieces {
        let mut spot = named(spot, names);
        let mut chars = piece.as_str().chars();
        let end = spot.dot.plus(piece.extent().chars as u64);
        while spot.dot != end {
            // Restore the deleted run piece by piece. Split it where another replica inserted text, and skip
            // characters that were already restored.
            let start = spot.dot;
            let len = end.seq - start.seq;
            let len = text.chars.side_by_side(DotRun { start, len });
            let state = |dot| {
                (
                    names.has(dot) || back.contains(dot),
                    text.chars.visibility_of(dot),
                )
            };
            let (first, run) = (state(start), DotRun { start, len });
            let len = run.dots().take_while(|&dot| state(dot) == first).count() as u64;
            let inserted: String = chars.by_ref().take(len as usize).collect();
            if first == (false, Some(Visibility::Dead)) && !is_page {
                match pending
                    .last_mut()
                    .filter(|it| it.0.start.plus(it.0.len) == start)
                {
                    Some((run, content)) => {
                        run.len += len;
                        content.push_str(&inserted);
                    }
                    None => pending.push((DotRun { start, len }, inserted)),
                }
                (spot.left, before) = (Some(start.plus(len - 1)), None);
            } else if matches!(first, (false, Some(Visibility::Dead) | None)) {
                for (run, content) in pending.drain(..) {
                    patches.extend(text.revive(run, content, change));
                }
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
                    at: at.expect("the characters were just inserted"),
                    deleted: Extent::default(),
                    inserted,
                });
            }
            spot.dot = spot.dot.plus(len);
        }
    }
    for (run, content) in pending {
        patches.extend(text.revive(run, content, change));
    }
    patches
}

/// Returns `spot` with each neighbouring element's dot replaced by its current dot, in case that element was restored too.
fn named(spot: &RestorePoint, names: &Aliases) -> RestorePoint {
    let now = |dot: Option<Dot>| dot.map(|dot| names.now(dot));
    RestorePoint {
        dot: spot.dot,
        left: now(spot.left),
        right: now(spot.right),
    }
}

/// Reinserts formatting marks, anchored to the current dots of their characters. `inner` is a sorted table of
/// fallback anchors, used if the text no longer has a tombstone for an anchor's character.
fn reinsert_marks(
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
            // If undo restored the anchor's character, use the restored copy. The exception is a copy that was deleted again
            // and lies at a different offset: then keep the original anchor.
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

/// Decides whether undo may move a list element or tree node back to its previous position.
pub(super) struct Moves {
    /// The moves that existed right after the write that is being undone. Any other move is newer, and undo must not override
    /// it.
    known: DotSet,
    /// Whether an element that is currently hidden may be moved too. Such an element reappears when undo restores its content.
    of_gone: bool,
}

impl Moves {
    pub(super) fn new(made: &DotSet, beside: &[Dot], of_gone: bool, names: &Aliases) -> Self {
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

/// A removed cell that undo reinserts: its list element or tree node, its former position, and the cell.
type RestorableCell<'a> = (Dot, &'a RestorePoint, &'a Cell);

/// Selects the removed cells of a list or tree to reinsert. Live elements are skipped.
pub(super) fn restorable_cells<'a>(
    body: &Body,
    cells: &'a [(RestorePoint, Cell)],
    moves: &Moves,
    names: &Aliases,
) -> Vec<RestorableCell<'a>> {
    let is_alive = |element| match body {
        Body::List(list) => list.is_alive(element),
        Body::Tree(tree) => tree.is_alive(element),
        _ => false,
    };
    let may_move = |element, place: &MoveOp| match body {
        Body::List(list) => {
            let is_present = list.by_dot(element).is_some();
            list.cells.knows(element) && moves.allow(is_present, &list.places_of(Some(element)))
        }
        Body::Tree(tree) => {
            moves.allow(tree.shape().has(element), &tree.places_of(element))
                && tree.may_put(element, place)
        }
        _ => false,
    };
    let lost = cells.iter().filter(|(spot, _)| !names.has(spot.dot));
    let element =
        |spot: &RestorePoint, cell: &Cell| names.element(cell.about().unwrap_or(spot.dot));
    let lost = lost.map(|(spot, cell)| (element(spot, cell), spot, cell));
    let mut lost: Vec<RestorableCell<'_>> = lost.collect();
    // Concurrent undos may have restored the same element several times. Reinsert only the restoration that took precedence.
    let mut makers = BTreeMap::new();
    for &(element, spot, cell) in &lost {
        if cell.made().is_some() && !is_alive(element) {
            let maker = makers.entry(element).or_insert(spot.dot);
            *maker = spot.dot.max(*maker);
        }
    }
    lost.retain(
        |&(element, spot, cell)| match (cell, makers.get(&element)) {
            (Cell::Place(place), None) => may_move(element, place),
            (Cell::Place(_), Some(_)) => true,
            (_, maker) => maker == Some(&spot.dot),
        },
    );
    lost
}

/// Builds the operations that restore deleted list elements or tree nodes under their original IDs. A list element whose
/// tombstone is gone gets a new ID.
fn restore_cells<'a>(
    cells: Vec<RestorableCell<'a>>,
    is_known: &dyn Fn(Dot) -> bool,
    names: &mut Aliases,
    change: &Change,
) -> Vec<(&'a RestorePoint, Cell)> {
    // Each reinserted element or move takes one dot, so the new dots can be computed in advance and used in references.
    let next = Dot::new(change.replica(), change.last() + 1);
    let dots = (0..).map(|i| next.plus(i));
    let again: Vec<_> = cells.into_iter().zip(dots).collect();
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
                // Keep the move's timestamp, so that it ranks against concurrent moves as it did before.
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
    cells: Vec<RestorableCell<'_>>,
    names: &mut Aliases,
    change: &mut Change,
) -> Vec<ListPatch> {
    let again = restore_cells(cells, &|element| list.cells.knows(element), names, change);
    let (mut patches, mut before) = (Vec::new(), None);
    for (spot, cell) in again {
        patches.extend(list.restore_element(named(spot, names), &cell, &mut before, change));
    }
    patches
}

fn reinsert_nodes(
    tree: &mut TreeBody,
    cells: Vec<RestorableCell<'_>>,
    names: &mut Aliases,
    change: &mut Change,
) -> Touched<Dot> {
    let again = restore_cells(cells, &|_| true, names, change);
    let (mut nodes, mut before) = (Touched::default(), None);
    for (spot, cell) in again {
        nodes.extend(tree.restore_element(named(spot, names), &cell, &mut before, change));
    }
    nodes
}

/// The inverse of a write to a counter.
pub(super) struct CounterUndo {
    /// This replica's new increment and decrement totals, or `None` if its counter entry is not rewritten.
    says: Option<Sums>,
    /// The deleted tallies to revive.
    revived: Vec<Tally>,
    /// The dots of the removed counter entries whose amounts the new entry restores.
    again: Vec<Dot>,
    /// The dots that the original write created and that the inverse must remove.
    pub(super) gone: DotSet,
    /// The counter entries that the inverse replaces and the amount that it adds, recorded for redo.
    pub(super) replaced: RemovedContent,
}

/// The totals of increments and decrements.
#[derive(Clone, Copy, Default)]
struct Sums {
    up: u64,
    down: u64,
}

impl From<Tally> for Sums {
    fn from(Tally { up, down, .. }: Tally) -> Self {
        Self { up, down }
    }
}

impl Sums {
    /// Adds both totals, saturating at [`COUNTER_MAX`].
    fn plus(self, other: Self) -> Self {
        Self {
            up: self.up.saturating_add(other.up).min(COUNTER_MAX),
            down: self.down.saturating_add(other.down).min(COUNTER_MAX),
        }
    }

    fn value(self) -> i64 {
        self.up.cast_signed() - self.down.cast_signed()
    }

    /// Returns the totals with an earlier addition of `added` reverted.
    fn without(self, added: i64) -> Self {
        let by = added.unsigned_abs();
        let less = |with: u64, against: u64| {
            let against = against.saturating_add(by.saturating_sub(with));
            (with.saturating_sub(by), against.min(COUNTER_MAX))
        };
        if added < 0 {
            let (down, up) = less(self.down, self.up);
            Self { up, down }
        } else {
            let (up, down) = less(self.up, self.down);
            Self { up, down }
        }
    }
}

impl CounterUndo {
    /// Computes the inverse of a counter write. Returns `None` if the write has no remaining effect or the counter was deleted.
    pub(super) fn new(
        counter: &PnCounter,
        part: &ContainerWrite,
        replica: ReplicaId,
        names: &Aliases,
    ) -> Option<Self> {
        let (tallies, added) = match &part.lost {
            RemovedContent::Counter { tallies, added } => (&tallies[..], *added),
            _ => (&[][..], 0),
        };
        if matches!(part.lost, RemovedContent::Nothing) || part.made.is_empty() && added == 0 {
            return Self::of_deletion(counter, part, tallies, names);
        }
        let own = counter.tally_of(replica);
        let says = own.map_or_default(Sums::from);
        let lost = tallies.iter().filter(|tally| !names.has(tally.dot));
        let lost: Vec<Tally> = lost.copied().collect();
        let again = lost
            .iter()
            .flat_map(|it| [it.dot].into_iter().chain(it.revives));
        let again: Vec<Dot> = again.filter(|&dot| !names.has(dot)).collect();
        let Some(made) = part.made.dots().next().map(|dot| names.now(dot)) else {
            let sums = lost.into_iter().map(Sums::from).reduce(Sums::plus)?;
            let on_top = says.plus(sums);
            return Some(Self {
                says: Some(on_top),
                revived: Vec::new(),
                again,
                gone: DotSet::new(),
                replaced: RemovedContent::Counter {
                    tallies: own.into_iter().collect(),
                    added: on_top.value() - says.value(),
                },
            });
        };
        let made = counter.written(made).map_or(made, Tally::original);
        let there = counter.tally_of(made.replica)?;
        let opposite = added.saturating_neg();
        // A tally that moved to this replica's new ID would leave its corrections behind.
        let is_corrected = made.replica != replica && counter.correction_of(made.replica).is_some();
        if there.original() != made || is_corrected {
            // This replica's counter entry has changed since the write, so subtract the added amount from the current totals.
            return (added != 0).then(|| Self {
                says: Some(says.without(added)),
                revived: Vec::new(),
                again,
                gone: DotSet::new(),
                replaced: RemovedContent::Counter {
                    tallies: own.into_iter().collect(),
                    added: opposite,
                },
            });
        }
        let rest = Sums::from(there).without(added);
        let other = own.filter(|own| own.original() != made);
        let is_first = tallies.is_empty() && rest.up == rest.down;
        Some(Self {
            says: (!is_first).then(|| other.map_or(rest, |own| rest.plus(own.into()))),
            revived: Vec::new(),
            again,
            gone: counter.dots_of_owner(made.replica),
            replaced: RemovedContent::Counter {
                tallies: [there]
                    .into_iter()
                    .chain(other.filter(|_| !is_first))
                    .collect(),
                added: opposite,
            },
        })
    }

    /// Computes the inverse of a write that deleted the tallies `lost`, or revived some.
    fn of_deletion(
        counter: &PnCounter,
        part: &ContainerWrite,
        lost: &[Tally],
        names: &Aliases,
    ) -> Option<Self> {
        let mut latest: BTreeMap<ReplicaId, Tally> = BTreeMap::new();
        let mut revived = Vec::new();
        for &tally in lost {
            if tally.is_correction() {
                revived.extend((!names.has(tally.dot)).then_some(tally));
                continue;
            }
            let known = latest.entry(tally.original().replica).or_insert(tally);
            if known.original() < tally.original() {
                *known = tally;
            }
        }
        // A nested counter's later tally was hidden. A concurrent deletion may remove it, and the revival then counts.
        let is_nested = part.at.segments().len() > 1;
        let is_missing = |it: &Tally| {
            let there = counter
                .tally_of(it.original().replica)
                .map(|it| it.original());
            let differs = |there| there < it.original() || is_nested && there > it.original();
            !names.has(it.dot) && there.is_none_or(differs)
        };
        revived.extend(latest.into_values().filter(is_missing));
        let mut gone = DotSet::new();
        for tally in counter.tallies_of(&names.dots(&part.made)) {
            let owner = tally.original().replica;
            let mut same;
            if tally.is_correction() {
                same = counter.corrections(owner);
                same.retain(|it| (it.up, it.down) == (tally.up, tally.down));
            } else {
                same = counter.tallies_of(&counter.dots_of_owner(owner));
                same.retain(|it| it.original() <= tally.original());
            }
            for it in same {
                gone.insert(it.dot);
            }
        }
        (!revived.is_empty() || !gone.is_empty()).then_some(Self {
            says: None,
            revived,
            again: Vec::new(),
            gone,
            replaced: RemovedContent::Nothing,
        })
    }

    /// Writes the revivals, and this replica's new totals if the inverse changes them.
    pub(super) fn write(&self, counter: &mut PnCounter, names: &mut Aliases, change: &mut Change) {
        for &tally in &self.revived {
            names.add(tally.dot, counter.revive(tally, change));
        }
        if let Some(Sums { up, down }) = self.says {
            let new = counter.put(up, down, change);
            for &dot in &self.again {
                names.add(dot, new);
            }
        }
    }
}
