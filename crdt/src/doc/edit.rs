//! Local edits. [`NodeEdit`] implements the general write path: it validates a write, emits events,
//! records undo data, updates the dot index and links new containers to their parents.

mod deletion;
pub(super) mod effect;
mod erase;
mod fragments;
mod inverse;
pub(crate) mod late_edits;
pub(super) mod list;
mod recovery;
mod repair;
pub(super) mod revert;
pub(super) mod text;
mod transaction;
pub(super) mod tree;
pub(super) mod unordered;

use super::undo::UndoManager;
use crate::causal::Change;
use crate::codec;
use crate::container::{Body, ChangeKind, Changes, SavedItem, Touched};
use crate::model::{Address, Slot, VersionVector};
use crate::model::{Dot, DotRun, DotSet, EditError, Interval, Key, KeyRef, Kind, Path};
use crate::replica::{Delta, Replicated};
use crate::state::{Ancestors, ContainerId, ContainerWrite, DocState, EventLog, RecordedWrite};
use crate::state::{RemovedContent, UndoRecord};
use crate::types::{MapItem, tally_start};
use list::ListEdit;
use text::TextEdit;
use tree::TreeEdit;
use unordered::{CounterEdit, MapEdit, SetEdit};

/// A group of writes that share one timestamp and are sent as one delta.
///
/// Start it with [`Doc::edit`](crate::Doc::edit) and finish it with [`Self::commit_encoded`]. Each
/// write takes effect immediately. Dropping the edit does not roll it back: its changes become part
/// of the next commit. To keep either all writes or none, use [`Doc::transact`](crate::Doc::transact) or [`Self::transact`].
#[derive(Debug)]
#[must_use = "committing returns the delta to send"]
pub struct Edit<'a> {
    inner: &'a mut Replicated<DocState>,
    has_ended: bool,
    events: EventLog,
    /// The undo manager that receives the edit's writes when it ends, and the edit's time.
    undo: Option<(&'a mut UndoManager, u64)>,
}

#[cold]
fn note_replicas(inner: &mut Replicated<DocState>) {
    let (start, replicas) = (tally_start(inner.version()), inner.version().len());
    let change = inner.change();
    (change.tally_start, change.replicas_seen) = (start, replicas);
}

impl<'a> Edit<'a> {
    #[inline]
    pub(crate) fn new(inner: &'a mut Replicated<DocState>, now_ms: u64) -> Self {
        inner.begin(now_ms);
        let replicas = inner.version().len();
        if inner.change().replicas_seen != replicas {
            note_replicas(inner);
        }
        let (state, change) = inner.editing();
        change.has_erasures = state.has_erasures();
        if change.has_erasures {
            // A peer may have dropped an erased tombstone, so no insertion may be anchored to one.
            let erased = state.erased_dots();
            change
                .last_deletion
                .take_if(|(dot, _)| erased.contains(*dot));
        }
        Self {
            inner,
            has_ended: false,
            // Events are off until `watch` is called.
            events: EventLog::silent(),
            undo: None,
        }
    }

    pub(super) fn recorded(mut self, now_ms: u64, undo: &'a mut UndoManager) -> Self {
        self.undo = Some((undo, now_ms));
        self.record();
        self
    }

    /// Records all further writes of this edit for undo.
    pub(crate) fn record(&mut self) {
        self.inner.store_mut().record = Some(Box::default());
        self.inner.change().dropped_marks = Some(Vec::new());
    }

    /// Returns the root map called `name`.
    pub fn map(&mut self, name: &str) -> MapEdit<'_> {
        MapEdit(self.root(name, Kind::Map))
    }

    /// Returns the root list called `name`.
    pub fn list(&mut self, name: &str) -> ListEdit<'_> {
        ListEdit(self.root(name, Kind::List))
    }

    /// Returns the root text called `name`.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn text(&mut self, name: &str) -> TextEdit<'_> {
        TextEdit(self.root(name, Kind::Text))
    }

    /// Returns the root set called `name`.
    pub fn set(&mut self, name: &str) -> SetEdit<'_> {
        SetEdit(self.root(name, Kind::Set))
    }

    /// Returns the root counter called `name`.
    pub fn counter(&mut self, name: &str) -> CounterEdit<'_> {
        CounterEdit(self.root(name, Kind::Counter))
    }

    /// Returns the root tree called `name`.
    pub fn tree(&mut self, name: &str) -> TreeEdit<'_> {
        TreeEdit(self.root(name, Kind::Tree))
    }

    /// Returns the container at `path`. Convert it to a typed editor with `into()`.
    #[inline(always)]
    pub fn at(&mut self, path: &Path) -> NodeEdit<'_> {
        self.node(|state| state.containers.ensure_path(path.segments()))
    }

    fn at_address(&mut self, address: &Address) -> NodeEdit<'_> {
        self.node(|state| state.containers.ensure_address(address))
    }

    #[inline]
    fn root(&mut self, name: &str, kind: Kind) -> NodeEdit<'_> {
        self.node(|state| state.containers.ensure_root(name, kind))
    }

    #[inline]
    fn node(&mut self, find: impl FnOnce(&mut DocState) -> ContainerId) -> NodeEdit<'_> {
        let (state, change) = self.inner.editing();
        let at = find(state);
        NodeEdit {
            state,
            change,
            events: &mut self.events,
            at,
        }
    }

    /// Like [`Self::commit_encoded`], but returns a [`Delta`] that can be inspected. This is slower
    /// for small edits.
    pub fn commit(mut self) -> Delta {
        self.end();
        self.inner.commit()
    }

    /// Ends the edit and returns the encoded delta of all uncommitted changes, for
    /// [`Doc::merge_encoded`](crate::Doc::merge_encoded). O(log n) for a keystroke.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn commit_encoded(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(codec::KEYSTROKE_BYTES);
        self.commit_into(&mut out);
        out
    }

    /// Like [`Self::commit_encoded`], but appends to `out`.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    #[doc(hidden)]
    pub fn commit_into(mut self, out: &mut Vec<u8>) {
        self.end();
        self.inner.commit_into(out);
    }

    /// Makes later writes in this edit fail with [`EditError::ValueThere`] if creating their
    /// container, or one of its ancestors, would replace a plain value.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, EditError, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let mut edit = doc.edit(0);
    /// edit.map("todos").set("a", "Milk")?;
    /// edit.keep_values();
    /// assert_eq!(edit.map("todos").map("a").set("done", true), Err(EditError::ValueThere));
    /// edit.map("todos").delete("a")?;
    /// edit.map("todos").map("a").set("done", true)?;
    /// # Ok::<(), EditError>(())
    /// ```
    #[inline(always)]
    pub fn keep_values(&mut self) {
        self.inner.change().keeps_values = true;
    }

    /// Lets later writes in this edit create a container beside one of another kind, as concurrent edits can.
    #[doc(hidden)]
    pub fn mix_kinds(&mut self) {
        self.inner.change().mixes_kinds = true;
    }

    /// Starts collecting change events for [`Self::commit_with_changes`].
    pub fn watch(mut self) -> Self {
        self.events = EventLog::default();
        self
    }

    /// Like [`Self::commit`], but also returns the events collected since [`Self::watch`].
    pub fn commit_with_changes(mut self) -> (Delta, Changes) {
        let changes = self.report();
        (self.inner.commit(), changes)
    }

    /// Ends the edit without committing it, and returns the events collected since [`Self::watch`]. The writes become part of
    /// the next commit.
    pub fn into_changes(mut self) -> Changes {
        self.report()
    }

    fn report(&mut self) -> Changes {
        self.close();
        let events = std::mem::replace(&mut self.events, EventLog::silent());
        let changes = self.inner.store_mut().containers.report(events);
        self.inner.store_mut().sweep();
        changes
    }

    /// Ends the edit unless it has already ended.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn end(&mut self) {
        if !self.has_ended {
            self.finish();
        }
    }

    #[inline(always)]
    fn finish(&mut self) {
        self.close();
        self.inner.store_mut().sweep();
    }

    /// Ends the edit like [`Self::end`], but does not free unused containers yet, because the change events may refer to them.
    #[inline(always)]
    fn close(&mut self) {
        self.has_ended = true;
        if self.inner.store().record.is_some() {
            self.remember();
        }
        if self.inner.store().has_erasures() {
            return self.close_erasing();
        }
        self.inner.end();
    }

    #[inline(never)]
    fn remember(&mut self) {
        let record = self.inner.store_mut().record.take();
        if self.inner.store().rollback.is_none() {
            self.inner.change().dropped_marks = None;
        }
        if let Some(((undo, now_ms), record)) = self.undo.take().zip(record) {
            undo.remember(record.writes, now_ms);
        }
    }

    /// Ends an edit that erased content. Extends each erasure to older versions of that content: overwritten values, and the
    /// original dots of content that undo restored.
    #[cold]
    fn close_erasing(&mut self) {
        let own = self.inner.replica();
        let first = Dot::new(own, self.inner.version().get(own) + 1);
        self.inner.end();
        for (by, runs) in self.inner.store().erased_after(first) {
            let runs = self.inner.with_aliases(&runs).runs().collect();
            self.inner.store_mut().erase(by, runs);
            self.inner.store_mut().copies.is_unchecked = true;
        }
    }
}

impl Drop for Edit<'_> {
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    fn drop(&mut self) {
        self.end();
    }
}

/// An editor for a container of any kind.
#[derive(Debug)]
pub struct NodeEdit<'e> {
    pub(super) state: &'e mut DocState,
    change: &'e mut Change,
    events: &'e mut EventLog,
    pub(super) at: ContainerId,
}

macro_rules! from_node {
    ($($edit:ident: $kind:ident),*) => {
        $(impl<'e> From<NodeEdit<'e>> for $edit<'e> {
            /// # Panics
            /// If the container is of another kind.
            #[track_caller]
            fn from(node: NodeEdit<'e>) -> Self {
                let kind = node.state.get(node.at).body.kind();
                assert_eq!(kind, Kind::$kind, "the path names a container of another kind");
                Self(node)
            }
        })*
    };
}

from_node!(MapEdit: Map, ListEdit: List, TextEdit: Text, SetEdit: Set, CounterEdit: Counter, TreeEdit: Tree);

impl NodeEdit<'_> {
    pub(super) fn child(&mut self, key: KeyRef<'_>, kind: Kind) -> NodeEdit<'_> {
        let at = self.state.containers.ensure_child_at(self.at, key, kind);
        NodeEdit {
            state: self.state,
            change: self.change,
            events: self.events,
            at,
        }
    }

    /// Like [`Self::child`], in a given generation.
    fn child_in(&mut self, key: &str, slot: Slot) -> NodeEdit<'_> {
        let at = self.state.containers.ensure_slot(self.at, key.into(), slot);
        NodeEdit { at, ..self.again() }
    }

    /// Creates the container, empty, unless it exists.
    ///
    /// # Errors
    /// See [`MapEdit::set`].
    pub fn create(&mut self) -> Result<(), EditError> {
        self.write(|body, _| Ok(((), ChangeKind::none(body.kind()))))
    }

    /// Checks that the container is writable.
    pub(super) fn check_writable(&self) -> Result<(), EditError> {
        self.checked_ancestors().map(drop)
    }

    /// Like [`Self::check_writable`], and returns the ancestors that had to be checked.
    fn checked_ancestors(&self) -> Result<Ancestors, EditError> {
        self.change.check_room()?;
        let (state, chain) = (
            &*self.state,
            self.state.containers.unchecked_ancestors(self.at),
        );
        if self.change.keeps_values && state.containers.hides_value(chain) {
            return Err(EditError::ValueThere);
        }
        if !self.change.mixes_kinds {
            state.containers.check_kinds(self.at)?;
        }
        let checked = state.containers.check_writable(chain);
        debug_assert_eq!(
            checked,
            state
                .containers
                .check_writable(state.containers.all_ancestors(self.at))
        );
        checked.map(|()| chain)
    }

    /// Whether the container is visible to readers.
    pub(super) fn is_found(&self) -> bool {
        let chain = self.state.containers.all_ancestors(self.at);
        self.state.containers.check_writable(chain).is_ok()
            && self.state.containers.is_present(self.at)
    }

    pub(super) fn again(&mut self) -> NodeEdit<'_> {
        NodeEdit {
            state: self.state,
            change: self.change,
            events: self.events,
            at: self.at,
        }
    }

    /// Returns the change event for a removal at a map key. If events are off, queues the key's containers for
    /// garbage collection.
    pub(super) fn changes_at(&mut self, map: ContainerId, key: &str) -> ChangeKind {
        if self.events.omits(map) {
            self.state.containers.queue_gc_at(map, key);
        }
        self.event_at(map, key)
    }

    /// Returns the event for a write at a map key.
    fn event_at(&self, map: ContainerId, key: &str) -> ChangeKind {
        if self.events.omits(map) {
            ChangeKind::none(Kind::Map)
        } else {
            key_changed(key)
        }
    }

    /// Applies one write through the general path. If `write` fails, it must leave the container unchanged.
    pub(super) fn write<R>(
        &mut self,
        write: impl FnOnce(&mut Body, &mut Change) -> Result<(R, ChangeKind), EditError>,
    ) -> Result<R, EditError> {
        let (mut write, mut result) = (Some(write), None);
        self.write_general(&mut |body, change| {
            let write = write.take().expect("the write closure is called only once");
            let (done, changed) = write(body, change)?;
            result = Some(done);
            Ok(changed)
        })?;
        Ok(result.expect("a successful write sets the result"))
    }

    /// Whether a write can take the fast path. It can if it needs no change events, no undo record and no check of its
    /// ancestors.
    #[inline(always)]
    pub(super) fn is_plain(&self) -> bool {
        self.state.containers.is_ready(self.at)
            && self.events.omits(self.at)
            && self.state.record.is_none()
            && self.change.full.is_none()
    }

    /// Like [`Self::write`], but takes the fast path if possible. `write` must store the dots that it creates in
    /// `Change::made`. `event` builds the change event and is called only if events are on.
    pub(super) fn write_made<R>(
        &mut self,
        write: impl FnOnce(&mut Body, &mut Change) -> Result<R, EditError>,
        event: impl FnOnce(&R) -> ChangeKind,
    ) -> Result<R, EditError> {
        if !self.is_plain() {
            let is_silent = self.events.is_silent();
            return self.write(|body, change| {
                let result = write(body, change)?;
                let event = if is_silent {
                    ChangeKind::none(body.kind())
                } else {
                    event(&result)
                };
                Ok((result, event))
            });
        }
        let before = self.before(self.at);
        let result = write(self.state.body_mut(self.at), self.change)?;
        self.settle(self.at, &before);
        Ok(result)
    }

    /// The non-generic part of [`Self::write`], so that it is compiled only once.
    fn write_general(
        &mut self,
        write: &mut dyn FnMut(&mut Body, &mut Change) -> Result<ChangeKind, EditError>,
    ) -> Result<(), EditError> {
        let chain = self.checked_ancestors();
        let containers = &self.state.containers;
        let visible_depth = match self.state.record {
            Some(_) => containers.depth_with_content(self.at),
            None => 0,
        };
        let written = chain.and_then(|chain| Ok((chain, self.write_at(self.at, write)?)));
        let (chain, (change, made)) = match written {
            Ok(written) => written,
            Err(refused) => {
                self.with_record(|record, _| record.abort_write());
                return Err(refused);
            }
        };
        self.state.containers.note(self.at, change, self.events);
        let mut part = self.with_record(|record, path| record.take_part(path, made.into()));
        if let Some(part) = part.as_mut().filter(|it| it.lost.is_empty()) {
            part.note_keys(&self.state.get(self.at).body);
        }
        let mut marks: Vec<RecordedWrite> = Vec::new();
        if !self.state.containers.is_ready(self.at) {
            let unmarked = self.state.containers.unmarked(chain);
            debug_assert_eq!(
                unmarked,
                self.state
                    .containers
                    .unmarked(self.state.containers.all_ancestors(self.at))
            );
            for (parent, key, slot) in unmarked {
                marks.extend(self.mark(parent, key, slot).map(|mark| {
                    let relinks = mark.at.segments().len() < visible_depth;
                    RecordedWrite::from(ContainerWrite { relinks, ..mark })
                }));
            }
            // Cache the container as writable only if it has content. A deleted ancestor stays visible only while it has live
            // content, so emptying this container may have hidden that ancestor.
            if self.state.containers.has_live_dots(self.at) {
                self.state.containers.set_ready(self.at);
            }
        }
        let has_lost = part.as_ref().is_some_and(|part| !part.lost.is_empty());
        let vanished = has_lost && !self.is_found();
        self.with_record(|record, _| {
            // Record the writes that created ancestor containers first, so that undo removes those containers last.
            record.writes.extend(marks.into_iter().rev());
            let inside = std::mem::take(&mut record.inside);
            record.writes.extend(part.map(|part| {
                let part = ContainerWrite { vanished, ..part };
                RecordedWrite {
                    parts: std::iter::once(part).chain(inside).collect(),
                }
            }));
        });
        Ok(())
    }

    /// Calls `take` with the undo record and the container's address, if the edit is recorded.
    pub(super) fn with_record<R>(
        &mut self,
        take: impl FnOnce(&mut UndoRecord, Address) -> R,
    ) -> Option<R> {
        let record = self.state.record.as_mut()?;
        for (key, sibling) in std::mem::take(self.change.dropped_marks.as_mut()?) {
            record.marks.push(MapItem { key, sibling });
        }
        Some(take(record, self.state.containers.address(self.at)))
    }

    /// Captures the content that the next write will remove, if the edit is recorded for undo or a transaction is open.
    pub(super) fn record_removal(&mut self, dots: impl FnOnce(&Body) -> DotSet) {
        if self.state.record.is_some() || self.state.rollback.is_some() {
            let dots = dots(&self.state.get(self.at).body);
            self.state.log_removal(self.at, &dots);
            self.record_for_undo(&dots);
        }
    }

    /// Like [`Self::record_removal`], for a deletion that `Doc::changes_since` must report.
    pub(super) fn record_deletion(&mut self, dots: &DotSet) {
        self.state.record_deletes(self.at, dots);
        self.record_for_undo(dots);
    }

    fn record_for_undo(&mut self, dots: &DotSet) {
        if let Some(record) = &mut self.state.record {
            record.lost = RemovedContent::capture(&self.state.containers.get(self.at).body, dots);
        }
    }

    /// Saves the marks that the last write to the text `at` has dropped, if a transaction is open.
    #[cold]
    fn log_dropped_marks(&mut self, at: ContainerId) {
        let (Some(log), Some(dropped)) = (&mut self.state.rollback, &mut self.change.dropped_marks)
        else {
            return;
        };
        for (key, sibling) in dropped.iter().cloned() {
            log.push(at, SavedItem::Mark(MapItem { key, sibling }));
        }
        if self.state.record.is_none() {
            dropped.clear();
        }
    }

    /// Writes to the container `at`, and also returns the live dots that the write created.
    pub(super) fn write_at<R>(
        &mut self,
        at: ContainerId,
        write: impl FnOnce(&mut Body, &mut Change) -> Result<R, EditError>,
    ) -> Result<(R, CreatedDots), EditError> {
        let (mut write, mut result) = (Some(write), None);
        let made = self.write_any(at, &mut |body, change| {
            let write = write.take().expect("the write closure is called only once");
            result = Some(write(body, change)?);
            Ok(())
        })?;
        Ok((result.expect("a successful write sets the result"), made))
    }

    /// Applies a write that cannot fail and that undo does not record.
    fn write_unrecorded(
        &mut self,
        write: impl FnOnce(&mut Body, &mut Change) -> ChangeKind,
    ) -> CreatedDots {
        let Ok((event, made)) = self.write_at(self.at, |body, change| Ok(write(body, change)))
        else {
            unreachable!("the write cannot fail")
        };
        self.state.containers.note(self.at, event, self.events);
        made
    }

    /// The non-generic part of [`Self::write_at`], so that it is compiled only once.
    fn write_any(
        &mut self,
        at: ContainerId,
        write: &mut dyn FnMut(&mut Body, &mut Change) -> Result<(), EditError>,
    ) -> Result<CreatedDots, EditError> {
        self.state.log_tallies(at, self.change.replica());
        let before = self.before(at);
        write(self.state.body_mut(at), self.change)?;
        Ok(self.settle(at, &before))
    }

    fn before(&self, at: ContainerId) -> WriteStart {
        let body = &self.state.get(at).body;
        WriteStart {
            last: self.change.last(),
            removed: self.change.removed_len(),
            live: body.live_len(),
            keeps_deleted_ids: body.keeps_deleted_ids(),
        }
    }

    /// Updates the dot index and the live counts after a write to `at`. Returns the live dots that the write created.
    fn settle(&mut self, at: ContainerId, before: &WriteStart) -> CreatedDots {
        let made = match self.change.made.take() {
            Some(run) => {
                debug_assert_eq!(DotSet::from_iter([run]), self.made_since(at, before.last));
                CreatedDots::Run(run)
            }
            None => CreatedDots::Set(self.made_since(at, before.last)),
        };
        if !before.keeps_deleted_ids {
            let removed = self.change.removed_after(before.removed, before.last);
            self.state.unindex(removed, None);
            if self
                .change
                .dropped_marks
                .as_ref()
                .is_some_and(|it| !it.is_empty())
            {
                self.log_dropped_marks(at);
            }
        }
        match &made {
            CreatedDots::Run(run) => self.state.dot_index.insert(at, Some(*run)),
            CreatedDots::Set(set) => self.state.dot_index.insert(at, set.runs()),
        }
        self.state.recount(at, before.live, self.events);
        self.state.note_returns(at);
        made
    }

    /// Returns the container's live dots that this edit allocated after sequence number `seq`.
    fn made_since(&self, at: ContainerId, seq: u64) -> DotSet {
        let of = |seq| VersionVector::from_iter([(self.change.replica(), seq)]);
        self.state.get(at).body.live_in(Interval {
            from: &of(seq),
            to: &of(self.change.last()),
        })
    }

    /// Writes the entry for a child container into its parent map, replacing any plain value at that key. Returns
    /// the undo record of that write, if the edit is recorded for undo.
    pub(super) fn mark(
        &mut self,
        parent: ContainerId,
        key: Key,
        slot: Slot,
    ) -> Option<ContainerWrite> {
        let Key::Name(name) = key else { return None };
        let is_captured = self.state.record.is_some() || self.state.rollback.is_some();
        let replaced = is_captured.then(|| {
            let body = &self.state.get(parent).body;
            let slot = ((*name).into(), slot);
            let replaced = body.as_map().map(|map| {
                let values = map.values.dots_at(&*name);
                values.chain(map.children.dots_at(&slot)).collect()
            });
            replaced.unwrap_or_default()
        });
        let lost = replaced.and_then(|dots: DotSet| {
            self.state.log_removal(parent, &dots);
            let body = &self.state.get(parent).body;
            (self.state.record.is_some()).then(|| RemovedContent::capture(body, &dots))
        });
        let marked = self.write_at(parent, |body, change| {
            let Body::Map(map) = body else {
                unreachable!("only maps have named children")
            };
            let by = map.children.set(((*name).into(), slot), (), change);
            change.removed(by, map.values.take(&*name));
            change.made = Some(DotRun { start: by, len: 1 });
            Ok(())
        });
        let Ok(((), made)) = marked else {
            unreachable!("writing a child container's map entry cannot fail")
        };
        let change = if self.state.containers.has_deletions() {
            self.changes_at(parent, &name)
        } else {
            self.event_at(parent, &name)
        };
        self.state.containers.note(parent, change, self.events);
        lost.map(|lost| {
            ContainerWrite::new(self.state.containers.address(parent), made.into(), lost)
        })
    }

    /// Removes the content of these containers, as part of the change `by`.
    fn clear(&mut self, containers: Vec<ContainerId>, by: Dot) {
        if let Some(record) = &mut self.state.record {
            let parts = containers.iter().map(|&id| {
                let body = &self.state.containers.get(id).body;
                let lost = RemovedContent::capture(body, &body.live());
                let kept = self.state.containers.kept_below(id, self.at);
                let part =
                    ContainerWrite::new(self.state.containers.address(id), DotSet::new(), lost);
                ContainerWrite { kept, ..part }
            });
            record.inside.extend(parts);
        }
        // Clear child containers first. A container with live content keeps its deleted parent visible.
        for id in containers.into_iter().rev() {
            let live = self.state.get(id).body.live();
            self.change.removed(by, live.runs());
            self.state.remove_from(id, &live, self.events);
        }
    }
}

impl NodeEdit<'_> {
    /// Deletes the `cells` of a list or tree, as one change. `holders` are the elements or nodes among them that hold containers.
    pub(super) fn delete_cells(
        &mut self,
        cells: &DotSet,
        holders: &[Dot],
    ) -> Result<(), EditError> {
        let inside = holders
            .iter()
            .flat_map(|&dot| self.state.containers.subtrees_at(self.at, dot));
        let inside = inside.collect();
        self.record_deletion(cells);
        let by = self.change.dot();
        self.clear(inside, by);
        self.write(|body, change| {
            change.removed(by, cells.runs());
            Ok(((), body.remove(cells)))
        })?;
        self.mark_elements(&holders.iter().copied().collect(), by);
        self.clear_after(Vec::new(), by);
        Ok(())
    }

    /// Removes the content of these containers, as part of the change `by`, which the caller has already applied to
    /// this container. Adds that content to the last undo record.
    pub(super) fn clear_after(&mut self, containers: Vec<ContainerId>, by: Dot) {
        self.clear(containers, by);
        let vanished = self.state.record.is_some() && !self.is_found();
        self.with_record(|record, _| {
            let parts = &mut record.writes.last_mut()?.parts;
            parts[0].vanished |= vanished;
            parts.append(&mut record.inside);
            Some(())
        });
    }
}

/// The state of the edit and the container before a write, used to work out what the write changed.
struct WriteStart {
    /// The last allocated sequence number.
    last: u64,
    /// The number of removed runs recorded so far.
    removed: usize,
    /// The number of live dots in the container.
    live: usize,
    keeps_deleted_ids: bool,
}

/// The live dots that a write created.
pub(super) enum CreatedDots {
    /// One range of dots, taken from `Change::made`. This is the usual case.
    Run(DotRun),
    Set(DotSet),
}

impl From<CreatedDots> for DotSet {
    fn from(made: CreatedDots) -> Self {
        match made {
            CreatedDots::Run(run) => [run].into_iter().collect(),
            CreatedDots::Set(set) => set,
        }
    }
}

pub(super) fn key_changed(key: &str) -> ChangeKind {
    ChangeKind::Map(Touched::one(key.to_owned()))
}
