//! Finds the places that a merge changes, so that a relay can judge a delta.
//!
//! The places come from the dots that the merge adds and removes. A comparison of values would miss an equal rewrite and a
//! write that loses a conflict. The sender may be hostile, so nothing here relies on how an honest edit builds a delta.

#[cfg(test)]
mod tests;

use super::Doc;
use super::read::{ItemRef, NodeRef};
use crate::container::{Body, BodyPayload, DeltaPayload};
use crate::model::{Deleted, Dot, DotRun, DotSet, Interval, Key, Kind, MergeError, Slot};
use crate::model::{Value, VersionVector};
use crate::replica::Delta;
use crate::state::{ContainerId, DocState, EventLog, ROOT, Visible};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// The places that a merge has changed; see [`Doc::merge_traced`].
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Footprint {
    /// The changed places, sorted and without duplicates. A path ends at a map key, or at a container of another kind.
    ///
    /// The empty path stands for the whole document. It is reported for a deletion marker that names an unknown element.
    pub paths: Vec<Vec<Key>>,
    /// The new values that a concurrent sibling outranks, each with the path at which it would show. A write inside an
    /// outranked container gives that container's whole value.
    pub outvoted: Vec<(Vec<Key>, Value)>,
    /// The places of new content that a deletion hides, and that an undo of the deletion would show. Each comes with the kind of
    /// the container that is written. For a map, the path includes the key.
    pub hidden: Vec<(Vec<Key>, Kind)>,
}

/// The key and slot of a container and its ancestors, outermost first. Unlike a `ContainerId`, it outlasts a merge.
type Place = Vec<(Key, Slot)>;

/// The item that a map shows at a key, or a list or tree at an element.
#[derive(Clone, Copy, PartialEq)]
enum Shown {
    Nothing,
    /// A plain value, or a live element.
    Entry,
    Container(Slot),
}

/// A container on the way to a change: its state before the merge, and what the delta does to it.
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
struct Watch {
    shown: Shown,
    had_content: bool,
    gains_link: bool,
    loses_link: bool,
    gains_content: bool,
}

#[derive(Default)]
struct Trace {
    paths: BTreeSet<Vec<Key>>,
    watched: BTreeMap<Place, Watch>,
    /// The new map values, each with its map and key.
    values: Vec<(Place, Key, Dot)>,
    /// The containers other than maps that gain content.
    filled: Vec<Place>,
    /// The hashes of the new markers for names, and whether a container has matched each.
    names: BTreeMap<u64, bool>,
    /// The elements that gain a marker.
    elements: DotSet,
    /// If the delta has erasures or links, the dots that a repair would have erased before it.
    doomed: Option<DotSet>,
}

impl Doc {
    /// Merges a delta, and returns the places that it changes in this document instead of change events.
    ///
    /// That includes changes which readers cannot see yet, such as a write that loses a conflict or an edit in a deleted
    /// container. It excludes whatever the document already has, and the maps that a first write creates on its way.
    ///
    /// The time is proportional to the delta and the content that it removes. A deletion marker whose name the delta does
    /// not mention takes a pass over the containers.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, Key, ReplicaId};
    /// let (mut ada, mut relay) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// ada.edit(0).map("meta").set("title", "Trip")?;
    /// let footprint = relay.merge_traced(&ada.edit(0).commit())?;
    /// assert_eq!(footprint.paths, [[Key::from("meta"), Key::from("title")]]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// See [`Self::merge`].
    pub fn merge_traced(&mut self, delta: &Delta) -> Result<Footprint, MergeError> {
        let (state, seen, mut trace) = (self.inner.store(), self.version(), Trace::default());
        if seen.includes(&delta.to) {
            return Ok(Footprint::default());
        }
        if !seen.includes(&delta.from) {
            return Err(MergeError::Gap { have: seen.clone() });
        }
        let named = state.with_explicit_path(&delta.items)?;
        let removed = self.inner.removed_by(delta);
        trace.note_removed(state, &removed);
        trace.note_added(state, named.as_ref().unwrap_or(&delta.items), seen);
        trace.note_markers(state, delta, seen);
        trace.note_erasures(state, delta, &removed, seen);
        if self.apply_op(delta).is_none() {
            self.merge_with_effects(delta, EventLog::silent())?;
        }
        Ok(trace.finish(self.inner.store()))
    }
}

impl Trace {
    fn note_removed(&mut self, state: &DocState, removed: &DotSet) {
        for (part, id) in removed.runs().flat_map(|run| state.dot_index.of(run)) {
            let (body, place) = (&state.get(id).body, place_of(state, id));
            if let Body::Map(map) = body {
                let dots = DotSet::from_iter([part]);
                for (_, key) in map.values.named(&dots) {
                    self.report(&place, Some(key.as_str().into()));
                }
                for (_, (key, slot)) in map.children.named(&dots) {
                    self.watch(state, &child(&place, key.as_str(), *slot))
                        .loses_link = true;
                }
            } else if within(part, |all| body.live_in(all).is_empty()) {
                continue;
            } else {
                self.report(&place, None);
            }
            if id != ROOT {
                self.watch(state, &place);
            }
        }
    }

    fn note_added(&mut self, state: &DocState, items: &DeltaPayload, seen: &VersionVector) {
        for (number, body) in &items.bodies {
            let mut is_new = false;
            body.for_each_live(&mut |run| is_new |= !seen.contains(run.start.plus(run.len - 1)));
            if !is_new {
                continue;
            }
            let place = listed_place(items, *number);
            for depth in 1..=place.len() {
                self.watch(state, &place[..depth]).gains_content = true;
            }
            let BodyPayload::Map { values, children } = body else {
                self.report(&place, None);
                self.filled.push(place);
                continue;
            };
            for item in values.iter().filter(|it| !seen.contains(it.sibling.dot)) {
                let key = Key::from(item.key.as_str());
                self.report(&place, Some(key.clone()));
                self.values.push((place.clone(), key, item.sibling.dot));
            }
            for item in children.iter().filter(|it| !seen.contains(it.sibling.dot)) {
                let (key, slot) = &item.key;
                self.watch(state, &child(&place, key.as_str(), *slot))
                    .gains_link = true;
            }
        }
    }

    fn note_markers(&mut self, state: &DocState, delta: &Delta, seen: &VersionVector) {
        let markers = &state.containers.deletions.markers;
        for marker in delta
            .items
            .markers
            .iter()
            .filter(|it| !seen.contains(it.by))
        {
            match marker.deleted {
                Deleted::Elements(run) => self.elements.insert_run(run),
                Deleted::Named { hash, generation } => {
                    if markers.of_name(hash).is_none_or(|it| it.0 < generation) {
                        self.names.insert(hash, false);
                    }
                }
            }
        }
        let mut unknown = markers.unmarked(&self.elements);
        for (part, id) in self
            .elements
            .clone()
            .runs()
            .flat_map(|run| state.dot_index.of(run))
        {
            if let Body::List(_) | Body::Tree(_) = state.get(id).body {
                self.report(&place_of(state, id), None);
                unknown.subtract_run(part);
            }
        }
        // No other replica can have written in an element that the delta both creates and deletes.
        let is_transient = |run: DotRun| {
            !seen.contains(run.start) && delta.to.contains(run.start.plus(run.len - 1))
        };
        if !unknown.runs().all(is_transient) {
            self.report(&[], None);
        }
        self.match_watched_names(state);
    }

    fn note_erasures(
        &mut self,
        state: &DocState,
        delta: &Delta,
        removed: &DotSet,
        seen: &VersionVector,
    ) {
        let mut erasures = delta.items.erasures.clone();
        erasures.retain(|(by, _)| !seen.contains(*by));
        // The removal of an erasure's dot takes the erasure back.
        for run in removed.runs().take_while(|_| state.has_erasures()) {
            erasures.extend(within(run, |all| state.erased(all)));
        }
        let mut dots: DotSet = erasures.iter().flat_map(|it| &it.1).copied().collect();
        let mut has_links = false;
        for (&start, removal) in &delta.removals {
            let Some(&DotRun { len, .. }) = removal.split_links().1.last() else {
                continue;
            };
            has_links = true;
            // A link that calls existing content a copy exposes it to the erasure of the alleged original.
            if seen.contains(start) && !state.copies.has_link(start) {
                for (part, id) in state.dot_index.of(DotRun { start, len }) {
                    dots.extend(&within(part, |all| state.get(id).body.live_in(all)));
                }
            }
        }
        self.report_dots(state, &dots);
        if !erasures.is_empty() || has_links && state.has_erasures() {
            self.doomed = Some(doomed(state));
        }
    }

    /// Adds the changes that only the merged state reveals.
    fn finish(mut self, state: &DocState) -> Footprint {
        if let Some(before) = self.doomed.take() {
            self.report_dots(state, &doomed(state).difference(&before));
        }
        self.match_markers(state);
        // Children come first, because a link depends on what is reported below it.
        let watched = std::mem::take(&mut self.watched);
        for (place, watch) in watched.iter().rev() {
            self.compare(state, place, watch);
        }
        let mut outvoted = Vec::new();
        let written = watched
            .iter()
            .filter(|it| it.1.gains_link || it.1.gains_content);
        for (place, _) in written {
            if let Some(id) = find(state, place)
                && state.containers.is_standing(id)
                && is_shown(state, &place[..place.len() - 1])
                && matches!(place[place.len() - 1].0, Key::Name(_))
                && !is_shown(state, place)
            {
                let node = NodeRef::at_id(state, Some(id));
                let value = ItemRef::Container(node, state.get(id).body.kind()).to_value();
                outvoted.push((keys(place, None), value));
            }
        }
        let (mut hidden, containers) = (Vec::new(), &state.containers);
        let mut note_hidden = |place: &Place, key: Option<Key>, kind: Option<Kind>| {
            if let Some(id) = find(state, place).filter(|&id| containers.is_hidden(id)) {
                hidden.push((keys(place, key), kind.unwrap_or(state.get(id).body.kind())));
            }
        };
        for (place, _) in watched.iter().filter(|it| it.1.gains_link) {
            note_hidden(place, None, Some(Kind::Map));
        }
        for place in &self.filled {
            note_hidden(place, None, None);
        }
        for (place, key, dot) in self.values {
            note_hidden(&place, Some(key.clone()), None);
            if let Some(value) = losing_value(state, &place, &key, dot) {
                outvoted.push((keys(&place, Some(key)), value.clone()));
            }
        }
        let paths = self.paths.into_iter().collect();
        Footprint {
            paths,
            outvoted,
            hidden,
        }
    }

    /// Reports a container's key if the merge has changed more there than the places inside the container.
    fn compare(&mut self, state: &DocState, place: &[(Key, Slot)], watch: &Watch) {
        let Some(((key, slot), outer)) = place.split_last() else {
            return;
        };
        let now = shown_at(state, outer, key);
        let Key::Name(name) = key else {
            if now != watch.shown {
                self.report(outer, None);
            }
            return;
        };
        let (containers, it) = (&state.containers, Shown::Container(*slot));
        let appears = (watch.shown, now) == (Shown::Nothing, it) && !watch.had_content;
        let vanishes = (watch.shown, now) == (it, Shown::Nothing) && !has_content(state, place);
        let mut is_changed = now != watch.shown && !appears && !vanishes;
        if watch.gains_link || watch.loses_link {
            let path = keys(place, None);
            let below = self.paths.range(path.clone()..).next();
            is_changed |= !below.is_some_and(|it| it.starts_with(&path));
            if let Some(map) = find(state, outer) {
                // A link ranks its container against the other items at the key.
                let values = containers.map_body(map).map(|it| &it.values);
                is_changed |= values.is_some_and(|it| it.winner(name).is_some());
                let standing = containers.standing_at(map, name);
                is_changed |= standing.iter().any(|&id| state.get(id).slot() != *slot);
                // A link to another generation than the next one undoes a deletion, or hides later writes.
                is_changed |= watch.gains_link
                    && watch.shown != it
                    && slot.generation != containers.first_unmarked(map, name, slot.kind);
            }
        }
        if is_changed {
            self.report(place, None);
        }
    }

    /// Reports the containers that the new markers cover.
    fn match_markers(&mut self, state: &DocState) {
        self.match_watched_names(state);
        if self.names.values().any(|is_matched| !is_matched) {
            for id in state.containers.subtree(ROOT) {
                self.match_name(state, id);
            }
        }
        // A tree shows a node with data even if it has no tombstone for the node.
        let remains = state.containers.remains();
        for id in remains.take_while(|_| !self.elements.is_empty()) {
            let place = place_of(state, id);
            if let Some(((Key::Element(element), _), outer)) = place.split_last()
                && self.elements.contains(*element)
            {
                self.paths.insert(keys(outer, None));
            }
        }
    }

    fn match_watched_names(&mut self, state: &DocState) {
        let places = self.watched.keys().take_while(|_| !self.names.is_empty());
        for id in places.filter_map(|it| find(state, it)).collect::<Vec<_>>() {
            self.match_name(state, id);
        }
    }

    fn match_name(&mut self, state: &DocState, id: ContainerId) {
        let container = state.get(id);
        if let Some(segment) = &container.segment
            && let Key::Name(name) = &segment.key
            && let hash = (state.containers).name_hash(container.parent, name, segment.kind)
            && let Some(is_matched) = self.names.get_mut(&hash)
        {
            *is_matched = true;
            self.report(&place_of(state, id), None);
        }
    }

    /// Remembers the state of a container other than the root, and of its ancestors.
    fn watch(&mut self, state: &DocState, place: &[(Key, Slot)]) -> &mut Watch {
        if !self.watched.contains_key(place) {
            let (outer, key) = (&place[..place.len() - 1], &place[place.len() - 1].0);
            if !outer.is_empty() {
                self.watch(state, outer);
            }
            let watch = Watch {
                shown: shown_at(state, outer, key),
                had_content: has_content(state, place),
                gains_link: false,
                loses_link: false,
                gains_content: false,
            };
            self.watched.insert(place.to_vec(), watch);
        }
        self.watched.get_mut(place).expect("it was just inserted")
    }

    fn report(&mut self, place: &[(Key, Slot)], key: Option<Key>) {
        self.paths.insert(keys(place, key));
    }

    /// Reports the places of the live dots and tombstones among `dots`.
    fn report_dots(&mut self, state: &DocState, dots: &DotSet) {
        for (part, id) in dots.runs().flat_map(|run| state.dot_index.of(run)) {
            let (place, dots) = (place_of(state, id), DotSet::from_iter([part]));
            let Body::Map(map) = &state.get(id).body else {
                self.report(&place, None);
                continue;
            };
            let links = map.children.named(&dots).map(|(dot, (key, _))| (dot, key));
            for (_, key) in map.values.named(&dots).chain(links) {
                self.report(&place, Some(key.as_str().into()));
            }
        }
    }
}

/// Returns the dots that the next repair would remove because of an erasure.
fn doomed(state: &DocState) -> DotSet {
    let mut dots = state.unerased_copies();
    dots.extend(&state.abandoned(None));
    dots
}

/// Calls `read` with the interval that holds just these dots.
fn within<R>(run: DotRun, read: impl FnOnce(Interval<'_>) -> R) -> R {
    let version = |seq| VersionVector::from_iter([(run.start.replica, seq)]);
    let (from, to) = (&version(run.start.seq - 1), &version(run.end() - 1));
    read(Interval { from, to })
}

fn keys(place: &[(Key, Slot)], last: Option<Key>) -> Vec<Key> {
    place.iter().map(|it| it.0.clone()).chain(last).collect()
}

fn child(place: &[(Key, Slot)], name: &str, slot: Slot) -> Place {
    place.iter().cloned().chain([(name.into(), slot)]).collect()
}

fn place_of(state: &DocState, id: ContainerId) -> Place {
    let steps = state.containers.ancestors(id);
    let steps = steps.filter_map(|it| Some((it.segment.as_ref()?.key.clone(), it.slot())));
    let mut place: Place = steps.collect();
    place.reverse();
    place
}

fn listed_place(items: &DeltaPayload, mut number: u32) -> Place {
    let mut place = Place::new();
    while let Some(at) = number.checked_sub(1) {
        let entry = &items.table[at as usize];
        place.push((entry.segment.key.clone(), entry.slot()));
        number = entry.parent;
    }
    place.reverse();
    place
}

fn find(state: &DocState, place: &[(Key, Slot)]) -> Option<ContainerId> {
    place.iter().try_fold(ROOT, |id, (key, slot)| {
        state.containers.child_in(id, key.borrowed(), *slot)
    })
}

fn has_content(state: &DocState, place: &[(Key, Slot)]) -> bool {
    find(state, place).is_some_and(|id| state.containers.has_live_dots(id))
}

/// Returns what the container at `place` shows at a key, even if that container is hidden.
fn shown_at(state: &DocState, place: &[(Key, Slot)], key: &Key) -> Shown {
    let (containers, Some(id)) = (&state.containers, find(state, place)) else {
        return Shown::Nothing;
    };
    let container = match (key, &state.get(id).body) {
        (Key::Name(name), _) => match containers.visible_at(id, name) {
            Some(Visible::Value(_)) => return Shown::Entry,
            Some(Visible::Container(child)) => Some(child),
            None => None,
        },
        (Key::Element(dot), Body::List(list)) if list.is_alive(*dot) => return Shown::Entry,
        (Key::Element(dot), Body::Tree(tree)) if tree.is_alive(*dot) => return Shown::Entry,
        (Key::Element(_), _) => {
            let mut children = containers.children_at(id, key.borrowed());
            children.find(|&child| containers.is_standing(child))
        }
    };
    container.map_or(Shown::Nothing, |it| Shown::Container(state.get(it).slot()))
}

/// Whether the document's value has the container.
fn is_shown(state: &DocState, place: &[(Key, Slot)]) -> bool {
    (place.iter().enumerate()).all(|(depth, (key, slot))| {
        match (shown_at(state, &place[..depth], key), key) {
            (Shown::Entry, Key::Element(_)) => true,
            (shown, _) => shown == Shown::Container(*slot),
        }
    })
}

/// Returns the value `dot` of a shown map, if another item at its key outranks it.
fn losing_value<'a>(
    state: &'a DocState,
    place: &[(Key, Slot)],
    key: &Key,
    dot: Dot,
) -> Option<&'a Value> {
    let (map, Key::Name(name)) = (state.containers.map_body(find(state, place)?)?, key) else {
        return None;
    };
    let wins = map.values.winner(name)?.dot == dot && shown_at(state, place, key) == Shown::Entry;
    if wins || !is_shown(state, place) {
        return None;
    }
    Some(&map.values.written(dot)?.1.value)
}
