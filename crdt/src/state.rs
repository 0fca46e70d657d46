//! The state of a document: its container tree, dot index, erasures and caches.
//!
//! [`DocState`] coordinates these parts. Changes to a container go through `DocState::body_mut`,
//! which invalidates the caches.

mod arena;
mod chunk_cache;
mod chunks;
mod container_tree;
mod copies;
mod deletions;
mod dot_index;
mod erasures;
mod events;
mod export;
pub(crate) mod fast_path;
mod gc;
mod hot_texts;
mod mark_cache;
mod markers;
mod merge;
mod op_export;
mod op_merge;
mod recent_deletes;
mod revivals;
mod rollback;
mod undo_record;

use crate::container::{Body, ChangeKind, Touched};
use crate::limits::{self, Limit};
use crate::model::{Dot, DotRun, DotSet, EditError, Key, Kind, PathSegment, Slot};
use crate::util::ordered::BTreeSet;
use arena::Children;
use chunk_cache::ChunkCache;
use container_tree::ContainerTree;
pub(crate) use container_tree::{Ancestors, ChildCursor, Visible};
use copies::Copies;
pub(crate) use deletions::Sight;
use dot_index::DotIndex;
use erasures::Erasures;
pub(crate) use events::EventLog;
pub(crate) use fast_path::LastTextEdit;
use hot_texts::HotTexts;
use mark_cache::MarkCache;
use recent_deletes::RecentDeletes;
pub(crate) use rollback::LogPosition;
use rollback::RollbackLog;
pub(crate) use undo_record::{ContainerWrite, EntryContent, RecordedWrite, RemovedContent};
pub(crate) use undo_record::{RemovedEntry, UndoRecord};

/// The arena slot of a container. Slots are reused, so do not keep one beyond an edit or merge.
pub(crate) type ContainerId = u32;

/// The map of root containers.
pub(crate) const ROOT: ContainerId = 0;

#[derive(Clone, Debug)]
pub(crate) struct Container {
    pub(crate) parent: ContainerId,
    /// The container's key and kind in its parent, or `None` for the root.
    pub(crate) segment: Option<PathSegment>,
    pub(crate) generation: u32,
    pub(crate) sight: Sight,
    pub(crate) body: Body,
    /// The child containers, sorted by path segment and generation.
    children: Children,
    /// The number of live dots, plus the number of children with live content.
    live: usize,
}

/// The dot store of a whole document.
#[derive(Clone, Default, Debug)]
pub(crate) struct DocState {
    pub(crate) containers: ContainerTree,
    pub(crate) dot_index: DotIndex,
    pub(crate) recent_deletes: RecentDeletes,
    erasures: Erasures,
    pub(crate) copies: Copies,
    /// Whether erased containers keep their tombstones, so that concurrent changes that reference them can still be merged.
    keeps_tombstones: bool,
    chunk_cache: ChunkCache,
    pub(crate) mark_cache: MarkCache,
    /// The recently edited texts, which stay in their editable form instead of being packed to save memory.
    hot_texts: HotTexts,
    /// The last text edit, which lets the keystroke encoder skip a search.
    pub(crate) replaced: Option<LastTextEdit>,
    /// The undo record of the current edit, if it is recorded.
    pub(crate) record: Option<Box<UndoRecord>>,
    /// The log of the open transactions, if there are any.
    pub(crate) rollback: Option<Box<RollbackLog>>,
}

impl Container {
    pub(crate) fn slot(&self) -> Slot {
        let (kind, generation) = (self.body.kind(), self.generation);
        Slot { kind, generation }
    }

    fn top() -> Self {
        Self {
            parent: ROOT,
            segment: None,
            generation: 0,
            sight: Sight::Shown,
            body: Body::new(Kind::Map),
            children: Children::default(),
            live: 0,
        }
    }
}

impl DocState {
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn get(&self, id: ContainerId) -> &Container {
        &self.containers.arena[id]
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    #[cfg_attr(target_arch = "wasm32", inline)]
    pub(crate) fn body_mut(&mut self, id: ContainerId) -> &mut Body {
        if self.containers.ready != Some(id) {
            self.containers.ready = None;
        }
        if self.hot_texts.last != id
            || !self.mark_cache.is_empty()
            || !self.chunk_cache.is_invalidated(id)
        {
            self.invalidate_caches(id);
        }
        &mut self.containers.arena[id].body
    }

    /// Returns the most recently changed container, if it is a non-empty text in its editable (unpacked) form.
    #[inline]
    pub(crate) fn written_text(&self) -> Option<ContainerId> {
        self.hot_texts.last_text(&self.containers.arena)
    }

    /// Invalidates the caches of a container that is about to change.
    #[inline(never)]
    fn invalidate_caches(&mut self, id: ContainerId) {
        self.chunk_cache.invalidate(id);
        self.mark_cache.take(id);
        if self.hot_texts.last != id {
            self.hot_texts.switch_to(id, &mut self.containers.arena);
        }
    }

    /// Returns the container that holds `element`, if that container has live content. The elements around it are then known.
    #[inline]
    fn live_container_of(&mut self, element: Dot) -> Option<ContainerId> {
        let one = DotRun {
            start: element,
            len: 1,
        };
        let (_, id) = self.dot_index.seek(one)?;
        self.containers.has_live_dots(id).then_some(id)
    }

    /// Removes dots from one container and records the event.
    pub(crate) fn remove_from(&mut self, id: ContainerId, dots: &DotSet, events: &mut EventLog) {
        let before = self.get(id).body.live_len();
        self.record_deletes(id, dots);
        let keeps_deleted_ids = self.get(id).body.keeps_deleted_ids();
        let places = self.mark_cache.take(id);
        let change = self.body_mut(id).remove(dots);
        if let Some(places) = places {
            self.mark_cache
                .put_shifted(id, &self.get(id).body, places, &change, BTreeSet::new());
        }
        self.containers.note(id, change, events);
        if !keeps_deleted_ids {
            self.unindex(dots.runs(), Some(id));
        }
        self.recount(id, before, events);
        self.note_returns(id);
    }

    /// Removes dots from any containers, for a local edit.
    pub(crate) fn delete(&mut self, dots: &DotSet, events: &mut EventLog) {
        crate::causal::DotStore::remove(self, dots, events);
        self.flush_deferred(events);
    }

    /// Updates the live counts after a change to a container that had `before` live dots.
    pub(crate) fn recount(&mut self, id: ContainerId, before: usize, events: &mut EventLog) {
        let after = self.get(id).body.live_len();
        self.count(id, (after, before), events);
    }

    /// Updates the live counts after a container gained `came` live dots and lost `went`.
    #[inline]
    pub(crate) fn count(
        &mut self,
        id: ContainerId,
        (came, went): (usize, usize),
        events: &mut EventLog,
    ) {
        let container = &mut self.containers.arena[id];
        let before = container.live;
        container.live = before + came - went;
        let lives = container.live > 0;
        if lives != (before > 0) {
            self.propagate_liveness(id, lives, events);
        }
    }

    /// Updates the ancestors after a container gains its first live dot or loses its last.
    #[inline(never)]
    fn propagate_liveness(&mut self, id: ContainerId, lives: bool, events: &mut EventLog) {
        if !lives || self.containers.has_deletions() {
            self.containers.gc_candidates.push(id);
        }
        if self.containers.defer_liveness(id, lives, events) {
            return;
        }
        let Container {
            parent,
            ref segment,
            ..
        } = *self.get(id);
        let change = match segment.as_ref().map(|segment| (&segment.key, segment)) {
            Some((&Key::Element(element), &PathSegment { kind, .. })) => {
                let is_marked = self.containers.deletions.markers.has_element(element);
                self.body_mut(parent)
                    .keep(element, kind, lives && !is_marked)
            }
            // A container without an entry in its parent map is visible only while it has live content, so its key
            // appears or disappears.
            Some((Key::Name(name), _))
                if !events.is_silent()
                    && !self.containers.is_linked(id)
                    && self.containers.is_current(id) =>
            {
                Some(ChangeKind::Map(Touched::one(String::from(&**name))))
            }
            _ => None,
        };
        if let Some(change) = change {
            self.containers.note(parent, change, events);
        }
        if id != ROOT {
            self.count(parent, (lives.into(), (!lives).into()), events);
        }
    }

    /// Hides the deleted list elements and tree nodes whose containers were emptied during the merge and are still empty.
    fn flush_deferred(&mut self, events: &mut EventLog) {
        for id in events.deferred_empty.take().into_iter().flatten() {
            self.propagate_liveness(id, false, events);
        }
    }

    /// Removes deleted dots from the dot-to-container index, unless they leave a tombstone. If `only` is set, dots in
    /// other containers are skipped.
    pub(crate) fn unindex(
        &mut self,
        removed: impl Iterator<Item = DotRun>,
        only: Option<ContainerId>,
    ) {
        for mut rest in removed {
            while let Some((part, home)) = self.dot_index.seek(rest) {
                rest.len = rest.end() - part.end();
                rest.start = part.start.plus(part.len);
                if only.is_some_and(|id| id != home) {
                    continue;
                }
                let body = &self.containers.arena[home].body;
                if body.is_sequence() {
                    for gone in body.forgotten_in(part) {
                        self.dot_index.remove(gone);
                    }
                } else {
                    self.dot_index.remove(part);
                }
            }
        }
    }

    /// Checks the live counts and the dot index.
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn assert_invariants(&self) {
        for (id, container) in self.containers.arena.iter().enumerate() {
            match &container.body {
                Body::Text(text) => text.assert_invariants(),
                Body::List(list) => list.assert_invariants(),
                Body::Tree(tree) => tree.assert_invariants(),
                _ => {}
            }
            let children = self.containers.children(id as ContainerId);
            let below = children.filter(|&child| self.get(child).live > 0);
            assert!(
                !self.containers.arena.free.contains(&(id as ContainerId))
                    || container.segment.is_none()
            );
            assert_eq!(
                container.live,
                container.body.live_len() + below.count(),
                "live count"
            );
            if container.live > 0 {
                let is_hidden = self.containers.is_hidden(id as ContainerId);
                let sight = if is_hidden {
                    Sight::Hidden
                } else {
                    Sight::Shown
                };
                assert_eq!(
                    container.sight,
                    sight,
                    "{:?}",
                    self.containers.address(id as ContainerId)
                );
            }
            for run in container.body.live().runs() {
                for (part, home) in self.dot_index.of(run) {
                    assert_eq!(home as usize, id, "{part:?} is where it is alive");
                }
                let known: u64 = self
                    .dot_index
                    .of(run)
                    .iter()
                    .map(|(part, _)| part.len)
                    .sum();
                assert_eq!(known, run.len, "every live dot of {run:?} is indexed");
            }
            if !container.body.is_sequence() {
                let known = self.dot_index.count(id as ContainerId);
                assert_eq!(
                    known,
                    container.body.live_len() as u64,
                    "removed dots are not indexed"
                );
            }
        }
    }

    /// Whether the dot is a sequence element or a move.
    pub(crate) fn is_element(&self, dot: Dot) -> bool {
        self.body_of_dot(dot).is_some_and(|body| match body {
            Body::Text(text) => text.chars.knows(dot),
            body => body.is_sequence(),
        })
    }

    pub(crate) fn body_of_dot(&self, dot: Dot) -> Option<&Body> {
        let (_, id) = self.dot_index.first_of(DotRun { start: dot, len: 1 })?;
        Some(&self.get(id).body)
    }
}

/// Checks that a map can have this key.
///
/// # Errors
/// If the key exceeds [`limits::KEY_BYTES_MAX`].
pub fn check_key(key: &str) -> Result<(), EditError> {
    if key.len() > limits::KEY_BYTES_MAX {
        return Err(Limit::KeyBytes.edit_error());
    }
    Ok(())
}
