//! What the skipped commits have created, replaced and deleted. Later commits were made as if all that had happened.
//!
//! Names appear only as hashes. A hash takes the place of a replica ID in a *virtual dot*, whose sequence number no change can have.
//! Dots, keys and containers can then share the same sets.

use super::dots_between;
use crate::causal::{DotStore as _, Removal};
use crate::container::{Body, BodyPayload, TableEntry};
use crate::doc::Doc;
use crate::limits::SEQ_MAX;
use crate::model::VersionVector;
use crate::model::{Deleted, Dot, DotRun, DotSet, Key, Kind, Marker, Minute, ReplicaId, Slot};
use crate::replica::Delta;
use crate::state::{ContainerId, DocState, ROOT};
use crate::util::ordered::{self, BTreeMap};

/// The sequence number for a map key. Its hash is that of a map at the key.
const KEY: u64 = SEQ_MAX + 1;

/// The sequence number for a container whose hash changes with the dots in its address.
const RENAMED: u64 = SEQ_MAX + 2;

/// The sequence number for generation 0 of a container. The later generations follow it.
const GENERATIONS: u64 = SEQ_MAX + 3;

/// The end of the virtual sequence numbers.
pub(super) const VIRTUAL_END: u64 = GENERATIONS + (1 << 32) + 1;

fn virtual_dot(hash: u64, seq: u64) -> Dot {
    Dot::new(ReplicaId::new(hash), seq)
}

fn key_dot(table: &[TableEntry], map: u32, key: &str) -> Dot {
    virtual_dot(TableEntry::name_hash(table, map, key, Kind::Map), KEY)
}

fn container_dot(table: &[TableEntry], map: u32, key: &str, slot: Slot) -> Dot {
    let hash = TableEntry::name_hash(table, map, key, slot.kind);
    virtual_dot(hash, GENERATIONS + u64::from(slot.generation))
}

/// Returns the generations that follow a deleted one. They stand for its marker.
fn generations_after(hash: u64, generation: u32) -> DotRun {
    let start = virtual_dot(hash, GENERATIONS + u64::from(generation) + 1);
    let len = VIRTUAL_END - start.seq;
    DotRun { start, len }
}

/// Returns the dots that a delta lists as removed, including the originals of its copies.
pub(super) fn removed_by(delta: &Delta) -> DotSet {
    let mut removed = DotSet::new();
    for removal in delta.removals.values() {
        removal.runs.iter().for_each(|&run| removed.insert_run(run));
    }
    removed
}

impl Delta {
    /// Returns whether this delta overwrites or deletes a change that lies after version `from`, up to version `to`.
    pub fn removes_any(&self, from: &VersionVector, to: &VersionVector) -> bool {
        removed_by(self).meets(&dots_between(from, to))
    }
}

/// Adds a run to the removals of the change `by`, before its links.
pub(super) fn add_removal(delta: &mut Delta, by: Dot, run: DotRun, minute: Minute) {
    let runs = Vec::new();
    let removal = delta.removals.entry(by).or_insert(Removal { minute, runs });
    let removed = removal.split_links().0;
    if removed.last() != Some(&run) {
        removal.runs.insert(removed.len(), run);
    }
}

/// Receives the dot of a value or link, the index of its map, its key and a link's slot.
type Visit<'a> = &'a mut dyn FnMut(Dot, u32, &str, Option<Slot>);

fn for_each_entry(delta: &Delta, visit: Visit<'_>) {
    for (number, body) in &delta.items.bodies {
        if let BodyPayload::Map { values, children } = body {
            for item in values {
                visit(item.sibling.dot, *number, &item.key, None);
            }
            for item in children {
                visit(item.sibling.dot, *number, &item.key.0, Some(item.key.1));
            }
        }
    }
}

/// Returns the virtual dots of the containers that a delta links.
fn linked_by(delta: &Delta) -> DotSet {
    let mut linked = DotSet::new();
    for_each_entry(delta, &mut |_, map, key, slot| {
        slot.inspect(|&it| linked.insert(container_dot(&delta.items.table, map, key, it)));
    });
    linked
}

#[derive(Clone, Default, Debug)]
pub(super) struct Losses {
    /// The dots that skipped commits have removed, and the generations that only their markers lead to.
    pub(super) lost: DotSet,
    /// The nested maps that only skipped commits have linked, and the other such containers that replace an item.
    pub(super) created: DotSet,
    /// What each skipped write has replaced, and what each key has lost. A [`RENAMED`] dot has the new hash instead.
    pub(super) replaced: BTreeMap<Dot, Vec<DotRun>>,
}

impl Losses {
    /// Whether a delta brings back what a skipped commit has removed. Only an undo or a revert lists a dot that its author had
    /// already removed.
    pub(super) fn are_revived_by(&self, delta: &Delta, revived: &DotSet) -> bool {
        revived.meets(&self.lost) || removed_by(delta).meets(&self.lost)
    }

    /// Whether a delta writes in a container that a skipped commit has created, or in place of one that it has deleted.
    pub(super) fn are_needed_by(&self, delta: &Delta) -> bool {
        let (table, linked, mut entered) = (&delta.items.table, linked_by(delta), DotSet::new());
        for entry in table {
            if let Key::Name(name) = &entry.segment.key {
                entered.insert(container_dot(table, entry.parent, name, entry.slot()));
            }
        }
        linked.meets(&self.lost)
            || entered.meets(&self.lost)
            || entered.difference(&linked).meets(&self.created)
    }

    /// Learns the new hashes of a delta's containers, and gives its markers those of earlier deltas.
    pub(super) fn rename_markers(&mut self, delta: &mut Delta, renamed: &[[u64; 2]]) {
        for &[old, new] in renamed {
            let new = vec![DotRun::of(virtual_dot(new, RENAMED))];
            self.replaced.insert(virtual_dot(old, RENAMED), new);
        }
        for marker in &mut delta.items.markers {
            if let Deleted::Named { hash, .. } = &mut marker.deleted
                && let Some([new]) =
                    (self.replaced.get(&virtual_dot(*hash, RENAMED))).map(|it| &it[..])
            {
                *hash = new.start.replica.get();
            }
        }
    }

    pub(super) fn replace(&mut self, by: Dot, run: DotRun) {
        let runs = self.replaced.entry(by).or_default();
        if runs.last() != Some(&run) {
            runs.push(run);
        }
    }

    /// Records that the skipped write `by` has replaced `runs`. It takes over the entries of the skipped writes among them, so that
    /// a long series of writes to one key has a single entry.
    fn succeed(&mut self, by: Dot, runs: &[DotRun], skipped: &DotSet) {
        let own: DotSet = runs.iter().copied().collect();
        let mut all = own.difference(skipped);
        for DotRun { start, len } in own.runs() {
            while let Some((&earlier, _)) = self.replaced.range(start..start.plus(len)).next() {
                for run in self.replaced.remove(&earlier).unwrap_or_default() {
                    all.insert_run(run);
                }
            }
        }
        all.runs().for_each(|run| self.replace(by, run));
    }

    /// Returns all that the skipped writes and keys among `dots` have replaced, directly or through other skipped writes.
    pub(super) fn replaced_by(&self, dots: &DotSet) -> DotSet {
        let (mut found, mut open) = (DotSet::new(), dots.clone());
        while !open.is_empty() {
            let mut next = DotSet::new();
            for DotRun { start, len } in open.runs() {
                for (_, runs) in self.replaced.range(start..start.plus(len)) {
                    for &run in runs {
                        next.insert_run(run);
                    }
                }
            }
            open = next.difference(&found);
            found.extend(&open);
        }
        found
    }

    /// Makes a moved commit remove what its author had seen replaced, in place of the skipped dots. Returns the virtual dots that
    /// [`Self::settle`] needs if the commit is merged.
    pub(super) fn hand_over(&self, delta: &mut Delta, skipped: &DotSet, minute: Minute) -> DotSet {
        let (mut settled, mut added) = (linked_by(delta), Vec::new());
        for_each_entry(delta, &mut |dot, map, key, _| {
            let key = key_dot(&delta.items.table, map, key);
            added.extend(self.replaced.get(&key).map(|_| (dot, DotRun::of(key))));
        });
        for (by, runs) in &mut delta.items.erasures {
            let erased: DotSet = runs.iter().copied().collect();
            for run in erased.intersection(&self.lost).runs() {
                added.push((*by, run));
            }
            *runs = erased.difference(skipped).runs().collect();
        }
        delta.items.erasures.retain(|it| !it.1.is_empty());
        for (by, run) in added {
            add_removal(delta, by, run, minute);
        }
        // A payload without a path cannot hold markers.
        let (has_path, mut markers) = (delta.items.beside().is_none(), Vec::new());
        for marker in std::mem::take(&mut delta.items.markers) {
            // Renumbering has split each run where its fate changes.
            if !matches!(marker.deleted, Deleted::Elements(run) if skipped.contains(run.start)) {
                markers.push(marker);
            }
        }
        for (by, old) in std::mem::take(&mut delta.removals) {
            let ((removed, links), minute) = (old.split_links(), old.minute);
            let own: DotSet = removed.iter().copied().collect();
            let (more, mut runs) = (self.replaced_by(&own).difference(&own), Vec::new());
            for run in removed.iter().copied().chain(more.runs()) {
                runs.extend(DotSet::from_iter([run]).difference(skipped).runs());
            }
            for &run in runs.iter().filter(|it| it.start.seq > SEQ_MAX) {
                settled.insert_run(run);
                if has_path && let Some(generation) = run.start.seq.checked_sub(GENERATIONS + 1) {
                    let (hash, generation) = (run.start.replica.get(), generation as u32);
                    let deleted = Deleted::Named { hash, generation };
                    markers.push(Marker {
                        by,
                        deleted,
                        minute,
                    });
                }
            }
            runs.retain(|it| it.start.seq <= SEQ_MAX);
            runs.extend(links);
            if !runs.is_empty() {
                delta.removals.insert(by, Removal { minute, runs });
            }
        }
        ordered::sort(&mut markers);
        markers.dedup();
        delta.items.markers = markers;
        delta.items.omit_path();
        settled
    }

    /// Forgets the keys and containers that a merged commit has written.
    pub(super) fn settle(&mut self, settled: &DotSet) {
        for run in settled.runs() {
            self.replaced.remove(&run.start);
            self.lost.subtract_run(run);
            self.created.subtract_run(run);
        }
    }

    /// Adds a skipped commit, which has removed the dots in `removed`.
    pub(super) fn add(
        &mut self,
        delta: &Delta,
        removed: &DotSet,
        skipped: &DotSet,
        doc: Option<&Doc>,
    ) {
        let (items, state) = (&delta.items, doc.map(|it| it.inner.store()));
        self.lost.extend(removed);
        let (mut writes, mut texts) = (DocState::dots_of(items), items.element_dots());
        for body in items.bodies() {
            match body {
                BodyPayload::Text(text) => {
                    text.revivals
                        .iter()
                        .for_each(|it| self.lost.insert_run(it.dots()));
                }
                _ => body.for_each_run(&mut |run| texts.subtract_run(run)),
            }
        }
        writes.extend(removed);
        for (&by, removal) in &delta.removals {
            match removal.split_links().1.last() {
                // The deletion of some returned characters does not say which of their originals should go, so it is skipped too.
                Some(&DotRun { len, .. }) if texts.contains(by) => {
                    self.lost.insert_run(DotRun { start: by, len });
                }
                _ if writes.contains(by)
                    && !texts.contains(by)
                    && !self.is_revival(by, removed) =>
                {
                    self.succeed(by, &removal.runs, skipped);
                }
                _ => {}
            }
        }
        let mut marked = DotSet::new();
        for marker in &items.markers {
            let Deleted::Named { hash, generation } = marker.deleted else {
                continue;
            };
            let known = state.and_then(|it| it.containers.deletions.markers.of_name(hash));
            if known.is_none_or(|it| it.0 < generation) {
                marked.insert_run(generations_after(hash, generation));
                if writes.contains(marker.by) {
                    self.replace(marker.by, generations_after(hash, generation));
                }
            }
        }
        self.lost.extend(&marked);
        if let Some(state) = state {
            self.lost.extend(&state.with_revived(removed));
            for (part, id) in removed.runs().flat_map(|run| state.dot_index.of(run)) {
                self.add_to_keys(state, id, part, &marked);
            }
        }
        let ids = state.map(|it| (&it.containers, it.listed_containers(items)));
        for_each_entry(delta, &mut |dot, map, key, slot| {
            let at = key_dot(&items.table, map, key);
            if self.replaced.contains_key(&at) {
                self.replace(dot, DotRun::of(at));
            }
            let is_created = |&slot: &Slot| {
                // A nested map is a record, whose fields belong together. Any other container is only a place for its items.
                let is_record = slot.kind == Kind::Map && map != 0;
                let Some((containers, ids)) = &ids else {
                    return true;
                };
                let Some(id) = ids[map as usize] else {
                    // Deeper in a missing container, the enclosing record or element stands for it.
                    return is_record && items.table[map as usize - 1].parent == 0;
                };
                let child = containers.child_in(id, key.into(), slot);
                !child.is_some_and(|it| containers.is_standing(it))
                    && (is_record || containers.visible_at(id, key).is_some())
            };
            if let Some(slot) = slot.filter(is_created) {
                self.created
                    .insert(container_dot(&items.table, map, key, slot));
            }
        });
    }

    /// Whether a live dot of the commit that [`Self::add`] is reading revives characters.
    fn is_revival(&self, dot: Dot, removed: &DotSet) -> bool {
        self.lost.contains(dot) && !removed.contains(dot)
    }

    /// Charges removed dots of one container to their map keys, or to the key of the outermost container that was deleted with them.
    fn add_to_keys(&mut self, state: &DocState, id: ContainerId, part: DotRun, deleted: &DotSet) {
        let containers = &state.containers;
        let key_dot = |map, key: &str| virtual_dot(containers.name_hash(map, key, Kind::Map), KEY);
        let marker = |map, key: &str, kind| {
            let all = generations_after(containers.name_hash(map, key, kind), 0);
            deleted.parts_in(all).next()
        };
        let (mut at, mut outermost) = (id, None);
        while at != ROOT && !deleted.is_empty() {
            let container = state.get(at);
            at = container.parent;
            if let Some(segment) = &container.segment
                && let Key::Name(name) = &segment.key
                && marker(at, name, segment.kind).is_some()
            {
                outermost = Some(key_dot(at, name));
            }
        }
        match (outermost, &state.get(id).body) {
            (Some(key), _) => self.replace(key, part),
            (None, Body::Map(map)) => {
                for dot in part.dots() {
                    let link = map.children.key_of(dot);
                    let Some(key) = link.map(|it| &it.0).or_else(|| map.values.key_of(dot)) else {
                        continue;
                    };
                    self.replace(key_dot(id, key), DotRun::of(dot));
                    if let Some(marker) = link.and_then(|it| marker(id, key, it.1.kind)) {
                        self.replace(key_dot(id, key), marker);
                    }
                }
            }
            _ => {}
        }
    }
}
