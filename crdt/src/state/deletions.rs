//! Decides which containers a deletion hides.
//!
//! A deletion removes the content that its author has seen and leaves a [`Marker`]. Concurrent edits stay in the container, hidden, so
//! that an undo brings them back. A container that is created under a deleted name gets the next generation, and so starts empty.
//!
//! Reads derive visibility from links and markers. Each container also caches it as its [`Sight`], which tells change events what
//! has appeared or disappeared.

use super::container_tree::ContainerTree;
use super::events::EventLog;
use super::markers::Markers;
use super::{ContainerId, DocState, ROOT};
use crate::model::{
    Address, Deleted, Dot, DotRun, DotSet, Key, KeyRef, Kind, Marker, Minute, NameHash, PathSegment,
};
use crate::util::ordered;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// Whether a deletion hid a container or one of its ancestors when the last edit or merge ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sight {
    Shown,
    Hidden,
    /// The container is younger than that.
    New,
}

/// The markers, and the containers that they affect.
#[derive(Clone, Default, Debug)]
pub(crate) struct Deletions {
    pub(crate) markers: Markers,
    /// Whether there is any marker or any generation above 0. Until then, lookups skip both.
    pub(super) exist: bool,
    /// The containers that have content and lack a link, or that a later generation hides.
    pub(super) remains: BTreeSet<ContainerId>,
    /// The containers whose sight has changed in the current edit or merge, with their earlier sight.
    pub(super) changed: BTreeMap<ContainerId, Sight>,
    /// The number of `gc_candidates` whose sight is up to date.
    pub(super) looked: usize,
    /// The containers that became hidden with content, until [`ContainerTree::take_newly_hidden`].
    pub(super) newly_hidden: BTreeSet<Address>,
}

/// The limit on [`Deletions::newly_hidden`], which a relay never empties.
const NEWLY_HIDDEN_MAX: usize = 1_024;

impl ContainerTree {
    pub(crate) fn has_deletions(&self) -> bool {
        self.deletions.exist
    }

    /// Turns on the tracking of sight.
    pub(super) fn expect_deletions(&mut self) {
        if !std::mem::replace(&mut self.deletions.exist, true) {
            self.queue_gc(self.subtree(ROOT));
        }
    }

    /// Hashes the address of the containers of one kind at a key.
    pub(crate) fn name_hash(&self, map: ContainerId, name: &str, kind: Kind) -> u64 {
        let mut hash = NameHash::new(name, kind);
        for container in self.ancestors(map) {
            if let Some(segment) = &container.segment {
                hash.add(segment.key.borrowed(), segment.kind, container.generation);
            }
        }
        hash.finish()
    }

    /// Returns the generation that a path leads to: the latest linked one, or else the first that no marker covers.
    #[inline]
    pub(crate) fn generation(&self, parent: ContainerId, key: KeyRef<'_>, kind: Kind) -> u32 {
        match key {
            KeyRef::Name(name) if self.deletions.exist && parent != ROOT => {
                self.generation_of_name(parent, name, kind)
            }
            _ => 0,
        }
    }

    #[inline(never)]
    fn generation_of_name(&self, map: ContainerId, name: &str, kind: Kind) -> u32 {
        let slots = self
            .map_body(map)
            .into_iter()
            .flat_map(|it| it.marks_at(name));
        if let Some((slot, _)) = slots.filter(|it| it.0.kind == kind).last() {
            return slot.generation;
        }
        self.first_unmarked(map, name, kind)
    }

    /// Hashes the generations along a path.
    pub(crate) fn generations_hash(&self, path: &[PathSegment]) -> u32 {
        let (mut at, mut hash) = (self.deletions.exist.then_some(ROOT), 0u32);
        for segment in path {
            let generation = at.map_or(0, |it| {
                self.generation(it, segment.key.borrowed(), segment.kind)
            });
            hash = hash.wrapping_mul(65_599).wrapping_add(generation);
            at = at.and_then(|it| self.child(it, segment));
        }
        hash
    }

    /// Returns the first generation at a key that no marker covers.
    pub(crate) fn first_unmarked(&self, map: ContainerId, name: &str, kind: Kind) -> u32 {
        let markers = Some(&self.deletions.markers).filter(|it| it.has_names());
        let marker = markers.and_then(|it| it.of_name(self.name_hash(map, name, kind)));
        marker.map_or(0, |(generation, ..)| generation.saturating_add(1))
    }

    /// Returns the marker with which an empty document gives a path's last segment the generation that it has here, unless that is 0.
    /// The caller must sweep, because this creates the missing ancestors.
    pub(crate) fn marker_for(&mut self, path: &[PathSegment], by: Dot) -> Option<Marker> {
        let (last, outer) = path.split_last()?;
        let is_in_maps = outer.iter().all(|it| matches!(it.key, Key::Name(_)));
        let (Key::Name(name), true) = (&last.key, is_in_maps) else {
            return None;
        };
        let parent = self.ensure_path(outer);
        let generation = self.generation(parent, last.key.borrowed(), last.kind);
        let deleted = Deleted::Named {
            generation: generation.checked_sub(1)?,
            hash: self.name_hash(parent, name, last.kind),
        };
        let minute = Minute::default();
        Some(Marker {
            by,
            deleted,
            minute,
        })
    }

    /// Whether the container's key leads to it. Its ancestors are not checked.
    #[inline]
    pub(crate) fn is_current(&self, id: ContainerId) -> bool {
        if !self.deletions.exist || id == ROOT {
            return true;
        }
        let (container, segment) = (self.get(id), self.segment_of(id));
        match segment.key.borrowed() {
            KeyRef::Element(dot) => !self.deletions.markers.has_element(dot) || self.is_linked(id),
            name @ KeyRef::Name(_) => {
                self.generation(container.parent, name, segment.kind) == container.generation
            }
        }
    }

    /// Whether a deletion hides the container or one of its ancestors.
    pub(crate) fn is_hidden(&self, mut id: ContainerId) -> bool {
        while self.deletions.exist && id != ROOT {
            if !self.is_current(id) {
                return true;
            }
            id = self.get(id).parent;
        }
        false
    }

    /// Updates the sight of the containers that the current edit or merge has touched.
    pub(crate) fn look(&mut self) {
        let first = std::mem::replace(&mut self.deletions.looked, self.gc_candidates.len());
        // New containers come last, when the sight of their older ancestors is final.
        for takes_new in [false, true] {
            for at in first..self.gc_candidates.len() {
                let id = self.gc_candidates[at];
                let container = self.arena.get(id).filter(|it| it.segment.is_some());
                if container.is_some_and(|it| (it.sight == Sight::New) == takes_new) {
                    self.look_at(id);
                }
            }
        }
    }

    /// The container depth limit bounds the recursion.
    fn look_at(&mut self, id: ContainerId) {
        let parent = self.get(id).parent;
        if self.get(parent).sight == Sight::New {
            self.look_at(parent);
        }
        let is_current = self.is_current(id);
        if self.has_live_dots(id) && !(is_current && self.is_linked(id)) {
            self.deletions.remains.insert(id);
        } else {
            self.deletions.remains.remove(&id);
        }
        let is_shown = is_current && self.get(parent).sight == Sight::Shown;
        let now = if is_shown {
            Sight::Shown
        } else {
            Sight::Hidden
        };
        let before = std::mem::replace(&mut self.arena[id].sight, now);
        if before == now || before == Sight::New {
            return;
        }
        self.deletions.changed.entry(id).or_insert(before);
        for child in self.children(id).collect::<Vec<_>>() {
            if self.get(child).sight != Sight::New {
                self.look_at(child);
            }
        }
    }

    /// Ends the tracking for an edit or merge. Returns the containers that have appeared or disappeared, sorted.
    pub(super) fn take_changed(&mut self) -> Vec<ContainerId> {
        self.look();
        let changed = std::mem::take(&mut self.deletions.changed).into_iter();
        let changed = changed.filter(|&(id, was)| was != self.get(id).sight);
        let changed: Vec<ContainerId> = changed.map(|it| it.0).collect();
        for &id in &changed {
            let has_room = self.deletions.newly_hidden.len() < NEWLY_HIDDEN_MAX;
            if has_room && self.is_outermost_hidden(id) {
                let address = self.address(id);
                self.deletions.newly_hidden.insert(address);
            }
        }
        changed
    }

    /// Whether the container has hidden content, and its parent is shown.
    fn is_outermost_hidden(&self, id: ContainerId) -> bool {
        let container = self.get(id);
        let sights = (self.get(container.parent).sight, container.sight);
        container.live > 0 && sights == (Sight::Shown, Sight::Hidden)
    }

    /// Iterates over the containers that have content and lack a link, or that a later generation hides.
    pub(crate) fn remains(&self) -> impl Iterator<Item = ContainerId> + '_ {
        self.deletions.remains.iter().copied()
    }

    /// Returns the outermost containers with hidden content.
    pub(crate) fn hidden(&self) -> Vec<ContainerId> {
        let remains = self.deletions.remains.iter().copied();
        remains.filter(|&id| self.is_outermost_hidden(id)).collect()
    }

    /// Returns those of [`Self::hidden`] that readers could see at some time since the last call.
    pub(crate) fn take_newly_hidden(&mut self) -> Vec<ContainerId> {
        let addresses = std::mem::take(&mut self.deletions.newly_hidden).into_iter();
        let found = addresses.filter_map(|it| self.find_address(&it));
        found.filter(|&id| self.is_outermost_hidden(id)).collect()
    }

    /// Returns the live dots of a container and its descendants.
    pub(crate) fn live_below(&self, id: ContainerId) -> DotSet {
        let mut live = DotSet::new();
        for id in self.subtree(id) {
            live.extend(&self.get(id).body.live());
        }
        live
    }
}

impl DocState {
    /// Adds the marker of a local or merged deletion.
    pub(crate) fn add_marker(&mut self, marker: Marker) {
        self.containers.expect_deletions();
        let markers = &mut self.containers.deletions.markers;
        if let Some(log) = &mut self.rollback {
            log.push_marker(markers.before_inserting(marker));
        }
        markers.insert(marker);
    }

    /// Hides what remains of the containers that these markers cover.
    pub(crate) fn apply_markers(&mut self, markers: &[Marker], events: &mut EventLog) {
        if markers.is_empty() {
            return;
        }
        let containers = &mut self.containers;
        (containers.gc_candidates).extend(containers.deletions.remains.iter());
        let (mut parts, mut unknown) = (Vec::new(), Vec::new());
        for marker in markers {
            if let Deleted::Elements(run) = marker.deleted {
                let known = self.dot_index.of(run);
                if known.iter().map(|it| it.0.len).sum::<u64>() < run.len {
                    unknown.push(run);
                }
                parts.extend(known);
            }
        }
        if !unknown.is_empty() {
            // A tree shows a node with data even after it has dropped the node's tombstone.
            let unknown: DotSet = unknown.into_iter().collect();
            for id in self.containers.subtree(ROOT).into_iter().skip(1) {
                if let Key::Element(start) = self.containers.segment_of(id).key {
                    let part = (DotRun { start, len: 1 }, self.get(id).parent);
                    parts.extend(unknown.contains(start).then_some(part));
                }
            }
        }
        ordered::sort(&mut parts);
        parts.dedup();
        for (run, parent) in parts {
            for (element, id) in self.containers.children_in(parent, run) {
                self.containers.gc_candidates.push(id);
                let kind = self.get(id).body.kind();
                if self.containers.has_live_dots(id)
                    && let Some(change) = self.body_mut(parent).keep(element, kind, false)
                {
                    self.containers.note(parent, change, events);
                }
            }
        }
    }

    /// Queues the containers in the elements that the last write to `id` has restored, or whose restoration it has removed.
    #[inline]
    pub(crate) fn note_returns(&mut self, id: ContainerId) {
        if self.containers.deletions.exist && self.containers.has_children(id) {
            for start in self.containers.arena[id].body.take_returns() {
                let inside = self.containers.children_in(id, DotRun { start, len: 1 });
                (self.containers.gc_candidates).extend(inside.into_iter().map(|it| it.1));
            }
        }
    }

    /// Returns the hidden content that no undo is expected to bring back: that of erased containers, and with `before`, that of
    /// containers which were deleted earlier.
    pub(crate) fn abandoned(&self, before: Option<Minute>) -> DotSet {
        let (containers, mut dots) = (&self.containers, DotSet::new());
        let markers = &containers.deletions.markers;
        let mut recent = None;
        for &id in &containers.deletions.remains {
            if containers.is_current(id) || containers.is_linked(id) {
                continue;
            }
            let segment = containers.segment_of(id);
            let is_erased = |dot: Dot| self.erased_dots().contains(dot);
            let is_abandoned = match &segment.key {
                Key::Element(dot) => {
                    let is_recent = |it| {
                        let recent = recent.get_or_insert_with(|| markers.elements_since(it));
                        recent.contains(*dot)
                    };
                    is_erased(*dot) || !before.is_none_or(is_recent)
                }
                Key::Name(name) => {
                    let hash = containers.name_hash(self.get(id).parent, name, segment.kind);
                    (markers.of_name(hash))
                        .is_some_and(|(_, minute, by)| is_erased(by) || Some(minute) < before)
                }
            };
            if is_abandoned {
                dots.extend(&containers.live_below(id));
            }
        }
        dots
    }
}
