//! The public document API: editing, reading, merging, snapshots and undo.

mod aliases;
mod cursor;
mod diff;
mod edit;
mod fast_path;
mod footprint;
mod gc;
mod hidden;
mod inspect;
mod moves;
mod read;
mod replay;
mod seed;
#[cfg(feature = "serde")]
pub mod serde;
mod set_aside;
mod snapshot;
mod text_delta;
mod transaction;
mod undo;

use std::cell::OnceCell;

use crate::causal::DotStore;
use crate::container::Changes;
use crate::model::VersionVector;
use crate::model::{Dot, DotSet, Interval, Kind, MergeError, Path, ReplicaId, Value};
use crate::replica::{Delta, Replicated};
use crate::state::{DocState, EventLog};
pub use cursor::Cursor;
pub use diff::{ChangesSince, Difference};
pub use edit::late_edits::LateEdits;
pub use edit::list::ListEdit;
pub use edit::text::TextEdit;
pub use edit::tree::TreeEdit;
pub use edit::unordered::{CounterEdit, MapEdit, SetEdit};
pub use edit::{Edit, NodeEdit};
pub use fast_path::TextDelta;
pub use footprint::Footprint;
use gc::GcQueue;
pub use hidden::HiddenEdit;
pub use moves::{GapMark, Lineage};
pub use read::Conflict;
pub use read::{CounterRef, Item, ItemRef, ListRef, MapRef, NodeRef, SetRef, TextRef, TreeRef};
pub use replay::{Fate, Replay, Replayed};
pub use seed::SeedError;
pub use set_aside::SetAside;
pub use text_delta::{DeltaError, DeltaOp};
pub use undo::{UndoManager, UndoOptions, Undone};

/// A replica of a JSON-like document of nested maps, lists, texts, sets, counters and trees.
///
/// Replicas can be edited concurrently. Replicas that have merged the same changes, in any order,
/// have equal state. The [crate documentation](crate) lists the method for each task.
///
/// ```
/// use driftwood_crdt::{Doc, ReplicaId};
///
/// let mut doc = Doc::new(ReplicaId::new(1));
/// let mut edit = doc.edit(1_700_000_000_000);
/// edit.text("body").insert(0, "Hello")?;
/// edit.map("meta").set("title", "Trip")?;
/// let bytes = edit.commit_encoded();
///
/// let mut other = Doc::new(ReplicaId::new(2));
/// other.merge_encoded(&bytes)?;
/// assert_eq!(other.text("body").to_string(), "Hello");
///
/// let saved = other.save();
/// let loaded = Doc::load(ReplicaId::new(3), &saved)?;
/// assert_eq!(loaded.canonical(), doc.canonical());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Doc {
    pub(crate) inner: Replicated<DocState>,
    waiting: GcQueue,
    /// The version up to which the removal log was loaded from a snapshot. A snapshot does not store the deleted
    /// keys and values, so `changes_since` is incomplete for earlier versions.
    recalled: VersionVector,
    savepoints: Vec<transaction::Savepoint>,
}

impl Doc {
    /// Creates an empty document that writes under the ID `replica`.
    pub fn new(replica: ReplicaId) -> Self {
        Self {
            inner: Replicated::new(replica),
            waiting: GcQueue::default(),
            recalled: VersionVector::new(),
            savepoints: Vec::new(),
        }
    }

    /// Returns the replica ID used for local changes.
    pub fn replica(&self) -> ReplicaId {
        self.inner.replica()
    }

    /// Switches to another replica ID, for example when another writer may be using the current
    /// one. Returns the delta of the uncommitted changes.
    pub fn set_replica(&mut self, replica: ReplicaId) -> Delta {
        while self.release_savepoint() {}
        self.inner.set_replica(replica)
    }

    /// Returns the version vector of all changes that this replica has seen.
    pub fn version(&self) -> &VersionVector {
        self.inner.version()
    }

    /// Returns `true` if there are local changes that no commit has returned yet.
    #[inline(always)]
    pub fn has_uncommitted(&self) -> bool {
        self.inner.has_uncommitted()
    }

    /// Appends the encoded delta of the uncommitted changes to `out`, if there are any.
    #[doc(hidden)]
    pub fn commit_into(&mut self, out: &mut Vec<u8>) {
        if self.has_uncommitted() {
            self.inner.commit_into(out);
        }
    }

    /// Marks all local changes as committed without building a delta. O(1).
    ///
    /// Use this if you sync only with [`Self::encode_since`]. The removal log cannot drop the
    /// entries of uncommitted changes.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, ReplicaId};
    /// let (mut doc, mut other) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// doc.edit(0).text("body").insert(0, "Hello")?;
    /// doc.commit_without_delta();
    /// assert!(doc.edit(0).commit().is_empty());
    /// other.merge_without_events(&doc.encode_since(other.version()))?;
    /// assert_eq!(other.text("body").to_string(), "Hello");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn commit_without_delta(&mut self) {
        if self.has_uncommitted() {
            self.inner.set_committed();
        }
    }

    /// Starts an edit. `now_ms` is the Unix time in milliseconds. It dates the edit and ranks
    /// concurrent writes; convergence does not depend on it.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn edit(&mut self, now_ms: u64) -> Edit<'_> {
        Edit::new(&mut self.inner, now_ms)
    }

    /// Starts an edit that `undo` records when it is committed or dropped.
    pub fn edit_recorded<'a>(&'a mut self, now_ms: u64, undo: &'a mut UndoManager) -> Edit<'a> {
        // Process new erasures first: this edit may delete content that survived an erasure, and such content must
        // stay undoable.
        if !undo.has_savepoint() {
            undo.learn_erased(self);
        }
        self.edit(now_ms).recorded(now_ms, undo)
    }

    /// Like [`Self::merge_encoded`], for a delta that is already decoded.
    ///
    /// # Errors
    /// [`MergeError::Gap`] if the delta depends on missing changes. Another [`MergeError`] if it
    /// conflicts with the document or exceeds a limit. The document is then unchanged.
    pub fn merge(&mut self, delta: &Delta) -> Result<Changes, MergeError> {
        match self.apply_op(delta) {
            Some(changes) => Ok(changes),
            None => self.merge_with_effects(delta, EventLog::default()),
        }
    }

    fn merge_with_effects(
        &mut self,
        delta: &Delta,
        events: EventLog,
    ) -> Result<Changes, MergeError> {
        self.begin_merge(delta)?;
        let events = self.inner.merge_with_effects(delta, events);
        self.end_merge(events)
    }

    /// Like [`Self::merge`], but consumes the delta.
    pub(crate) fn take(&mut self, delta: Delta, events: EventLog) -> Result<Changes, MergeError> {
        self.begin_merge(&delta)?;
        let events = self.inner.merge_owned(delta, events);
        self.end_merge(events)
    }

    fn begin_merge(&mut self, delta: &Delta) -> Result<(), MergeError> {
        self.check_erased(delta)?;
        let (state, ids) = (self.inner.store(), OnceCell::new());
        // A value that this replica has never held is no deletion for it either.
        let overwritten = delta.overwritten(&|dot, number, key| {
            let id = ids.get_or_init(|| state.listed_containers(&delta.items))[number as usize];
            !self.version().contains(dot) || id.is_some_and(|id| state.has_at(id, key, dot))
        });
        self.inner.store_mut().recent_deletes.overwritten = overwritten;
        Ok(())
    }

    fn end_merge(&mut self, events: Result<EventLog, MergeError>) -> Result<Changes, MergeError> {
        self.inner.store_mut().recent_deletes.overwritten = DotSet::new();
        Ok(self.finish_merge(events?))
    }

    /// Rejects a delta that erases dots that are in neither the document nor the delta: a future change cannot be erased.
    fn check_erased(&self, delta: &Delta) -> Result<(), MergeError> {
        let known = |dot: Dot| self.version().contains(dot) || delta.to.contains(dot);
        let erased = delta.items.erasures.iter().flat_map(|(_, runs)| runs);
        let mut ends = erased.map(|run| run.start.plus(run.len - 1));
        if !self.version().includes(&delta.to) && !ends.all(known) {
            let have = self.version().clone();
            return Err(MergeError::Gap { have });
        }
        Ok(())
    }

    /// Builds the events, then frees unneeded containers.
    fn finish_merge(&mut self, events: EventLog) -> Changes {
        let changes = self.inner.store_mut().containers.report(events);
        self.inner.store_mut().sweep();
        changes
    }

    /// Like [`Self::encode_since`], but returns a [`Delta`] that can be inspected.
    pub fn delta_since(&self, since: &VersionVector) -> Delta {
        self.inner.delta_since(since)
    }

    /// Returns `true` if the removal log reaches back to `since`. Otherwise an export from that
    /// version contains the whole state. O(replicas).
    ///
    /// The log holds a few thousand removals. Only [`Self::save_for`] preserves them across a load.
    pub fn remembers_removals_since(&self, since: &VersionVector) -> bool {
        self.inner.removals().reaches(since)
    }

    /// Like [`Self::delta_since`], but also includes the sequence elements `anchors` and their ancestors in the
    /// Fugue tree. Send this to a peer whose merge failed with [`MergeError::MissingAnchors`].
    pub fn delta_with_anchors(&self, since: &VersionVector, anchors: &[Dot]) -> Delta {
        let mut delta = self.inner.delta_since(since);
        if anchors.is_empty() {
            // An encrypted document's state replaces the relay's deltas. Include their removals, which diffs and undo need.
            let is_state = delta.from.is_empty() && !delta.is_empty() && !delta.complete;
            if is_state && self.inner.store().keeps_tombstones() {
                delta.removals = self.inner.removals().latest(self.version());
                let (from, to) = (&delta.from, &delta.to);
                (self.inner.store()).add_links(Interval { from, to }, &mut delta.removals);
            }
            return delta;
        }
        delta.items = self.inner.store().collect_with(delta.interval(), anchors);
        delta
    }

    /// Exports the changes that a replica at version `since` lacks, for [`Self::merge_encoded`].
    ///
    /// An empty version exports the whole document. An empty receiver loads its large texts lazily.
    pub fn encode_since(&self, since: &VersionVector) -> Vec<u8> {
        let mut out = Vec::new();
        let head = self.inner.head_since(since);
        if since.is_empty() {
            self.encode_all(head, false, &mut out);
        } else {
            self.inner.store().encode_with(head, &mut out);
        }
        out
    }

    /// Returns bytes that are equal for all replicas at the same version. They hold the live
    /// content and only the tombstones that it depends on.
    pub fn canonical(&self) -> Vec<u8> {
        let mut whole = snapshot::prune(self.whole(), &DotSet::new());
        whole.removals.clear();
        whole.canonical()
    }

    /// Encodes the whole state as a delta, without the tombstones that only later edits could need.
    pub fn encode_for_reading(&self) -> Vec<u8> {
        snapshot::prune(self.whole(), &DotSet::new()).encode()
    }

    /// Returns the whole state as one delta. Its only removal records are the links of copies.
    #[doc(hidden)]
    pub fn whole(&self) -> Delta {
        let mut whole = self.whole_head();
        if !whole.to.is_empty() {
            whole.items = self.inner.store().collect(whole.interval());
        }
        whole
    }

    /// Encodes [`Self::whole`] directly from the document.
    #[doc(hidden)]
    pub fn encode_whole(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.inner.store().encode_with(self.whole_head(), &mut out);
        out
    }

    fn whole_head(&self) -> Delta {
        let mut head = self.inner.head_since(&VersionVector::new());
        // A whole state omits the removal log: the receiver infers deletions from the missing dots.
        head.complete = false;
        head
    }

    /// Fills in the container path of an already merged delta, if its encoding left the path implicit.
    pub(crate) fn with_explicit_path(&self, mut delta: Delta) -> Result<Delta, MergeError> {
        if let Some(items) = self.inner.store().with_explicit_path(&delta.items)? {
            delta.items = items;
        }
        Ok(delta)
    }

    /// Returns the root map called `name`.
    pub fn map(&self, name: &str) -> MapRef<'_> {
        self.at(&Path::root(name, Kind::Map)).as_map()
    }

    /// Returns the root list called `name`.
    pub fn list(&self, name: &str) -> ListRef<'_> {
        self.at(&Path::root(name, Kind::List)).as_list()
    }

    /// Returns the root text called `name`.
    pub fn text(&self, name: &str) -> TextRef<'_> {
        self.at(&Path::root(name, Kind::Text)).as_text()
    }

    /// Returns the root set called `name`.
    pub fn set(&self, name: &str) -> SetRef<'_> {
        self.at(&Path::root(name, Kind::Set)).as_set()
    }

    /// Returns the root counter called `name`.
    pub fn counter(&self, name: &str) -> CounterRef<'_> {
        self.at(&Path::root(name, Kind::Counter)).as_counter()
    }

    /// Returns the root tree called `name`.
    pub fn tree(&self, name: &str) -> TreeRef<'_> {
        self.at(&Path::root(name, Kind::Tree)).as_tree()
    }

    /// Returns the container at `path`.
    pub fn at(&self, path: &Path) -> NodeRef<'_> {
        NodeRef::new(self.inner.store(), path)
    }

    /// Returns the map of all root containers.
    pub fn root(&self) -> MapRef<'_> {
        NodeRef::root(self.inner.store()).as_map()
    }

    /// Converts the whole document to a plain value.
    pub fn to_value(&self) -> Value {
        self.root().to_value()
    }

    /// Sets whether the tombstones of erased containers and elements are kept. Their content never
    /// is.
    ///
    /// Enable this on a replica that forwards changes, such as a relay. An offline client may have
    /// written next to erased content, and merging that without the tombstones fails with
    /// [`MergeError::MissingAnchors`].
    pub fn keep_tombstones(&mut self, keep: bool) {
        self.inner.store_mut().keep_tombstones(keep);
    }

    /// Returns the number of allocated containers. For tests.
    #[doc(hidden)]
    pub fn container_count(&self) -> usize {
        self.inner.store().containers.container_count()
    }

    /// Returns the number of maps whose values are packed. For tests.
    #[doc(hidden)]
    pub fn packed_count(&self) -> usize {
        self.inner.store().containers.packed_count()
    }

    /// Returns the number of live dots. For tests.
    #[doc(hidden)]
    pub fn live_len(&self) -> usize {
        self.inner.store().containers.live_len()
    }

    /// Panics if an internal invariant is violated. Available in debug builds.
    #[cfg(any(test, debug_assertions))]
    pub fn assert_invariants(&self) {
        self.inner.store().assert_invariants();
    }
}
