//! Collects the change events of the containers that the app observes.
//!
//! Only the events are kept. The values are read when the wrapper takes the changes, so a key that a transaction writes many
//! times is read once. The wrapper takes them before any edit that it wants reported apart.

mod splices;
mod writer;

use driftwood_crdt::{ChangeKind, Changes, Doc, Extent, ItemRef, Kind, ListPatch, ordered};
use driftwood_crdt::{Path, TextPatch};

use crate::runtime::document::handles::{Handle, Handles};
use crate::runtime::document::snapshot::{self, Snapshot};
use crate::util::sorted_map::SortedMap;
use writer::ChangeWriter;

/// Buffers for up to this many events are reused.
const KEPT_EVENTS_MAX: usize = 16;

/// The observed containers of a document, and their events since the wrapper last took them.
#[derive(Default)]
pub(crate) struct Observation {
    containers: SortedMap<Handle, ()>,
    /// The root containers that the document's observers know, if it has observers. No event reports a new root.
    roots: Option<Vec<(String, Kind)>>,
    events: Vec<(Path, ChangeKind)>,
    /// The observed containers that have an event, themselves or inside. May hold duplicates.
    changed: Vec<Handle>,
    /// The last seen rebuild count of each tree in which nodes can move without an event.
    rebuilds: SortedMap<Path, u32>,
    savepoints: Vec<Savepoint>,
}

/// The numbers of pending events and changed containers at the start of a transaction.
struct Savepoint {
    events: usize,
    changed: usize,
    /// A copy of those, once the wrapper has taken them.
    taken: Option<Observation>,
}

impl Observation {
    #[inline(always)]
    pub(crate) fn is_active(&self) -> bool {
        self.roots.is_some() || !self.containers.is_empty()
    }

    /// Starts or stops observing a container, or the whole document.
    pub(crate) fn set(&mut self, doc: &Doc, target: Option<Handle>, is_observed: bool) {
        match target {
            None => self.roots = is_observed.then(|| roots_of(doc)),
            Some(handle) if is_observed => _ = self.containers.insert(handle, ()),
            Some(handle) => _ = self.containers.remove(&handle),
        }
    }

    pub(crate) fn note(&mut self, handles: &Handles, changes: &Changes) {
        if self.is_active() && !changes.is_empty() {
            for (path, event) in changes.iter() {
                self.note_event(handles, path, event);
            }
        }
    }

    fn note_event(&mut self, handles: &Handles, path: Path, event: &ChangeKind) {
        if self.note_change(handles, handles.along(&path).last()) {
            self.events.push((path, event.clone()));
        }
    }

    /// Notes the event of a container that has a handle.
    pub(crate) fn note_at(&mut self, handles: &Handles, handle: Handle, event: (Path, ChangeKind)) {
        if self.note_change(handles, Some(handle)) {
            self.events.push(event);
        }
    }

    /// Notes a local write to a map.
    pub(crate) fn note_key(&mut self, handles: &Handles, map: Handle, key: &str) {
        let (true, Ok(path)) = (self.note_change(handles, Some(map)), handles.path(map)) else {
            return;
        };
        let key = [key.to_owned()];
        let first = self.savepoints.last().filter(|it| it.taken.is_none());
        let first = first.map_or(0, |it| it.events);
        match self.events[first..].last_mut() {
            Some((last, ChangeKind::Map(keys))) if last == path => keys.extend(key),
            _ => (self.events).push((path.clone(), ChangeKind::Map(key.into_iter().collect()))),
        }
    }

    /// Notes a change in or below a container. Returns whether it is observed.
    fn note_change(&mut self, handles: &Handles, mut next: Option<Handle>) -> bool {
        let mut is_observed = self.roots.is_some();
        while let Some(handle) = next {
            if self.containers.contains(&handle) {
                is_observed = true;
                if self.changed.last() != Some(&handle) {
                    self.changed.push(handle);
                }
            }
            next = handles.parent_of(handle);
        }
        is_observed
    }

    pub(crate) fn open_savepoint(&mut self) {
        self.savepoints.push(Savepoint {
            events: self.events.len(),
            changed: self.changed.len(),
            taken: None,
        });
    }

    pub(crate) fn release_savepoint(&mut self) {
        self.savepoints.pop();
    }

    /// Returns to the innermost savepoint. Earlier events that the wrapper has taken since are pending again.
    pub(crate) fn roll_back(&mut self) {
        let Some(savepoint) = self.savepoints.pop() else {
            return;
        };
        if let Some(taken) = savepoint.taken {
            (self.events, self.changed) = (taken.events, taken.changed);
            if let Some((roots, earlier)) = self.roots.as_mut().zip(taken.roots) {
                *roots = earlier;
            }
            self.rebuilds = SortedMap::new();
        }
        self.events.truncate(savepoint.events);
        self.changed.truncate(savepoint.changed);
    }

    /// Notes that an empty document has replaced `old`.
    pub(crate) fn note_replacement(&mut self, handles: &Handles, old: &Doc) {
        self.rebuilds = SortedMap::new();
        let observed = self.containers.iter();
        let observed = observed.filter_map(|&(handle, ())| handles.path(handle).ok().cloned());
        let mut paths: Vec<Path> = observed.collect();
        paths.extend((self.roots.iter().flatten()).map(|(name, kind)| Path::root(name, *kind)));
        // An observed container can lie inside another. Each must be emptied once, because patches are not idempotent.
        let mut done = SortedMap::new();
        while let Some(path) = paths.pop() {
            if !done.insert(path.clone(), ()) {
                continue;
            }
            let event = emptying(old, &path);
            if let ChangeKind::Tree(nodes) = &event {
                // A node that returns is reported as a move, followed by the changes of its data.
                paths.extend(nodes.iter().map(|&node| path.element(node, Kind::Map)));
            }
            self.note_event(handles, path, &event);
        }
    }

    /// Writes the number of targets to the shared buffer, and for each its handle or -1 and its changes. Returns the length in bytes.
    pub(crate) fn take(&mut self, doc: &Doc, handles: &Handles) -> usize {
        for savepoint in self.savepoints.iter_mut().filter(|it| it.taken.is_none()) {
            savepoint.taken = Some(Self {
                events: self.events[..savepoint.events].to_vec(),
                changed: self.changed[..savepoint.changed].to_vec(),
                roots: self.roots.clone(),
                ..Self::default()
            });
        }
        let (mut events, mut changed) = (
            std::mem::take(&mut self.events),
            std::mem::take(&mut self.changed),
        );
        self.add_displaced_nodes(doc, &mut events);
        // The sort is stable, so the events of one container stay in order.
        ordered::sort_by(&mut events, |a, b| a.0.cmp(&b.0));
        ordered::sort(&mut changed);
        changed.dedup();
        let earlier_roots = (self.roots.as_mut()).map(|it| std::mem::replace(it, roots_of(doc)));
        let write = |out: &mut Snapshot<'_>| {
            let targets = changed.len() + usize::from(earlier_roots.is_some());
            out.count(targets);
            for &handle in &changed {
                let path = handles.path(handle).expect("handles are never freed");
                let mut own = &events[..];
                if own.len() > 1 || !own.iter().all(|(other, _)| path.contains(other)) {
                    own = &own[own.partition_point(|(other, _)| other < path)..];
                    own = &own[..own.partition_point(|(other, _)| path.contains(other))];
                }
                out.int(handle.into());
                ChangeWriter::list(out, |writer| {
                    writer.container(doc.at(path), path, own);
                });
            }
            if let Some((earlier, now)) = earlier_roots.as_ref().zip(self.roots.as_ref()) {
                out.int(-1);
                ChangeWriter::list(out, |writer| writer.document(doc, [earlier, now], &events));
            }
        };
        // The values are copies, so they must not refer to the wrapper's snapshots.
        let length = snapshot::write(&mut Handles::default(), write);
        if events.capacity() <= KEPT_EVENTS_MAX {
            events.clear();
            changed.clear();
            (self.events, self.changed) = (events, changed);
        }
        length
    }

    /// Adds the tree nodes that may have moved although no event names them, such as the children of a deleted node.
    fn add_displaced_nodes(&mut self, doc: &Doc, events: &mut Vec<(Path, ChangeKind)>) {
        for (path, event) in events {
            let ChangeKind::Tree(nodes) = event else {
                continue;
            };
            let tree = doc.at(path).as_tree();
            if self.rebuilds.get(path) == Some(&tree.rebuild_count()) {
                continue;
            }
            let displaced = tree.displaceable();
            if !displaced.is_empty() {
                self.rebuilds.insert(path.clone(), tree.rebuild_count());
                nodes.extend(displaced);
            }
        }
    }
}

/// The visible root containers, sorted by name.
fn roots_of(doc: &Doc) -> Vec<(String, Kind)> {
    let roots = doc.root().items().into_iter();
    let roots = roots.filter_map(|(name, item)| match item {
        ItemRef::Container(_, kind) => Some((name.to_owned(), kind)),
        _ => None,
    });
    roots.collect()
}

/// The event of removing all content of a container.
fn emptying(doc: &Doc, path: &Path) -> ChangeKind {
    let node = doc.at(path);
    match path.kind() {
        Kind::Map => ChangeKind::Map(node.as_map().keys().into_iter().collect()),
        Kind::List => ChangeKind::List(vec![ListPatch {
            at: 0,
            deleted: node.as_list().len(),
            inserted: 0,
        }]),
        Kind::Text => {
            let all = TextPatch {
                at: Extent::default(),
                deleted: node.as_text().extent(),
                inserted: String::new(),
            };
            ChangeKind::Text(Vec::from_iter((!all.is_of_marks()).then_some(all)))
        }
        Kind::Set => ChangeKind::Set,
        Kind::Counter => ChangeKind::Counter,
        Kind::Tree => ChangeKind::Tree(node.as_tree().nodes().into_iter().collect()),
    }
}
