//! Removes erased content from recorded deltas.

use crate::causal::DotStore;
use crate::container::{BodyPayload, DeltaPayload, TableEntry};
use crate::doc::Doc;
use crate::model::{Dot, DotRun, DotSet, Key, Kind, Path, Value};
use crate::replica::Delta;
use crate::sequence::{Content, RunItems};
use crate::state::DocState;
use crate::types::MapItem;
use crate::util::ordered::BTreeSet;

/// The erased content to remove from recorded deltas. An erasure may not list the dots of a key's earlier values,
/// so map entries are matched by key and set elements by value.
#[derive(Debug, Default)]
pub(super) struct Redaction {
    dots: DotSet,
    /// The dots of earlier erasures, except list elements and tree nodes that still contain live content. A concurrent write
    /// can keep an erased element visible. Once that write is deleted, it must be removed from the history too, although no
    /// new erasure lists it.
    earlier: DotSet,
    /// The erased map keys. A kind of `None` covers everything at the key.
    keys: BTreeSet<(Path, String, Option<Kind>)>,
    /// The erased set values.
    values: BTreeSet<(Path, Value)>,
    /// The dots that are still live. They were written after the erasure or concurrently with it, so they are not removed.
    alive: DotSet,
    /// The containers that the current document still has, including those that hold only tombstones.
    there: BTreeSet<Path>,
}

impl Redaction {
    pub(super) fn of(dots: DotSet, earlier: DotSet) -> Self {
        Self {
            dots,
            earlier,
            ..Self::default()
        }
    }

    /// Finds the entries of `delta` whose dots are erased, and records their map keys and set values.
    pub(super) fn look_at(&mut self, delta: &Delta) {
        let paths = paths(&delta.items);
        for (number, body) in &delta.items.bodies {
            let path = &paths[*number as usize];
            match body {
                BodyPayload::Map { values, children } => {
                    let values = values.iter().filter(|item| self.is_erased(item));
                    let values = values.map(|item| (path.clone(), String::from(&item.key), None));
                    let marks = children.iter().filter(|item| self.is_erased(item));
                    let marks = marks.map(|item| {
                        let (name, kind) = (String::from(&item.key.0), item.key.1.kind);
                        // Root containers with the same name and different kinds are unrelated.
                        (
                            path.clone(),
                            name,
                            path.segments().is_empty().then_some(kind),
                        )
                    });
                    let keys: Vec<_> = values.chain(marks).collect();
                    self.keys.extend(keys);
                }
                BodyPayload::Set(items) => {
                    let erased = items.iter().filter(|item| self.is_erased(item));
                    let values: Vec<_> = erased
                        .map(|item| (path.clone(), item.key.clone()))
                        .collect();
                    self.values.extend(values);
                }
                _ => {}
            }
        }
    }

    /// Excludes the live content of `now` from redaction, even if it is at an erased key.
    pub(super) fn spare(&mut self, now: &Doc) {
        let whole = now.whole();
        self.alive = DocState::dots_of(&whole.items);
        let paths = paths(&whole.items);
        let mut awake = DotSet::new();
        for (number, body) in &whole.items.bodies {
            let path = &paths[*number as usize];
            if !body.live().is_empty() {
                for segment in path.segments() {
                    if let Key::Element(element) = segment.key {
                        awake.insert(element);
                    }
                }
            }
            if let BodyPayload::Map { children, .. } = body {
                let marked = children.iter().map(|item| {
                    let (name, slot) = &item.key;
                    path.key(name, slot.kind)
                });
                self.there.extend(marked);
            }
        }
        self.there.extend(paths);
        self.earlier = self.earlier.difference(&awake);
    }

    /// Keeps the map values with these dots, even at an erased key. Call it after [`Self::spare`].
    pub(super) fn spare_dots(&mut self, dots: &DotSet) {
        self.alive.extend(dots);
    }

    /// Keeps the tombstones of these containers, even if they are erased.
    pub(super) fn spare_paths(&mut self, paths: Vec<Path>) {
        self.there.extend(paths);
    }

    /// Removes the erased content from a delta and returns whether the delta changed.
    pub(super) fn redact(&self, delta: &mut Delta) -> bool {
        let before = delta.items.clone();
        let paths = paths(&delta.items);
        let gone = self.gone(&delta.items, &paths);
        for (number, body) in &mut delta.items.bodies {
            let (path, gone) = (&paths[*number as usize], gone[*number as usize]);
            if gone && !self.there.contains(path) {
                // No later delta needs this erased container's tombstones. Empty its payload, so that `tidy` also removes its
                // path, which may contain an erased map key.
                *body = BodyPayload::none(body.kind());
                continue;
            }
            let goes = |dot| self.dots.contains(dot) || gone && !self.alive.contains(dot);
            match body {
                BodyPayload::Map { values, children } => {
                    values.retain(|MapItem { key, sibling }| {
                        !goes(sibling.dot) && !self.is_key_gone(path, key, None, sibling.dot)
                    });
                    children.retain(
                        |MapItem {
                             key: (name, slot),
                             sibling,
                         }| {
                            let dot = sibling.dot;
                            !goes(dot) && !self.is_key_gone(path, name, Some(slot.kind), dot)
                        },
                    );
                }
                BodyPayload::Set(items) => items.retain(|MapItem { key, sibling }| {
                    let former = self.values.contains(&(path.clone(), key.clone()));
                    !goes(sibling.dot) && (!former || self.alive.contains(sibling.dot))
                }),
                BodyPayload::Counter(tallies) => tallies.retain(|it| {
                    let is_erased =
                        self.dots.contains(it.original()) && !self.alive.contains(it.dot);
                    !goes(it.dot) && !is_erased
                }),
                BodyPayload::List(runs) | BodyPayload::Tree(runs) => tombstone(runs, goes),
                BodyPayload::Text(text) => {
                    tombstone(&mut text.runs, goes);
                    let mut revivals = text.revivals_of(&self.dots);
                    let own = text.revivals.iter().flat_map(|it| it.dots().dots());
                    own.filter(|&dot| goes(dot))
                        .for_each(|dot| revivals.insert(dot));
                    text.drop_revivals(&revivals);
                    text.marks.retain(|MapItem { key, sibling }| {
                        // A deleted mark that was anchored to erased text is erased with it.
                        let former = key.anchors().any(|dot| self.dots.contains(dot));
                        !goes(sibling.dot) && (!former || self.alive.contains(sibling.dot))
                    });
                }
            }
        }
        delta.items.tidy();
        delta.items != before
    }

    /// Flags the containers that are erased or have an erased ancestor, by container index.
    fn gone(&self, items: &DeltaPayload, paths: &[Path]) -> Vec<bool> {
        let mut gone = vec![false];
        for TableEntry {
            parent, segment, ..
        } in &items.table
        {
            let parent = *parent as usize;
            let is_gone = match &segment.key {
                Key::Name(name) => self.has_key(&paths[parent], name, Some(segment.kind)),
                Key::Element(element) => {
                    self.dots.contains(*element) || self.earlier.contains(*element)
                }
            };
            gone.push(gone[parent] || is_gone);
        }
        gone
    }

    fn is_key_gone(&self, map: &Path, key: &str, kind: Option<Kind>, dot: Dot) -> bool {
        !self.alive.contains(dot) && self.has_key(map, key, kind)
    }

    fn has_key(&self, map: &Path, key: &str, kind: Option<Kind>) -> bool {
        !self.keys.is_empty()
            && [None, kind]
                .into_iter()
                .any(|kind| self.keys.contains(&(map.clone(), key.to_owned(), kind)))
    }

    fn is_erased<K, V>(&self, item: &MapItem<K, V>) -> bool {
        self.dots.contains(item.sibling.dot)
    }
}

/// Adds the dots of all content that a delta has at or below a map key.
pub(super) fn dots_at(delta: &Delta, map: &Path, key: &str, dots: &mut DotSet) {
    let paths = paths(&delta.items);
    for (number, body) in &delta.items.bodies {
        let path = &paths[*number as usize];
        let segment = path.segments().get(map.segments().len());
        let inside =
            segment.is_some_and(|segment| segment.key == Key::from(key)) && map.contains(path);
        match body {
            _ if inside => body.for_each_run(&mut |run| dots.insert_run(run)),
            BodyPayload::Map { values, children } if path == map => {
                let values = values.iter().filter(|item| item.key == key);
                values.for_each(|item| dots.insert(item.sibling.dot));
                let marks = children.iter().filter(|item| item.key.0 == key);
                marks.for_each(|item| dots.insert(item.sibling.dot));
            }
            _ => {}
        }
    }
}

/// Returns the path of each container, by container index.
pub(super) fn paths(items: &DeltaPayload) -> Vec<Path> {
    let mut paths = vec![Path::from_segments(Vec::new())];
    for TableEntry {
        parent, segment, ..
    } in &items.table
    {
        paths.push(paths[*parent as usize].child(segment.clone()));
    }
    paths
}

/// Returns the paths of the containers that have one of these dots, and of their ancestors.
pub(super) fn paths_with(items: &DeltaPayload, dots: &DotSet) -> Vec<Path> {
    let mut has = vec![false; items.table.len() + 1];
    for (number, body) in &items.bodies {
        body.for_each_run(&mut |run| has[*number as usize] |= dots.parts_in(run).next().is_some());
    }
    for (index, entry) in items.table.iter().enumerate().rev() {
        has[entry.parent as usize] |= has[index + 1];
    }
    let all = paths(items).into_iter().zip(has);
    all.filter_map(|(path, has)| has.then_some(path)).collect()
}

/// Turns the live elements that satisfy `goes` into tombstones.
fn tombstone<C: Content>(runs: &mut RunItems<C>, goes: impl Fn(Dot) -> bool) {
    let is_hit = |live: DotRun| live.dots().any(&goes);
    if !runs.live().any(is_hit) {
        return;
    }
    runs.change(|runs| {
        for run in runs {
            if run.live().any(is_hit) {
                *run = run.without(&goes);
            }
        }
    });
}
