//! [`Doc`]: containers in containers, edited by many.

mod aliases;
mod cursor;
mod diff;
mod edit;
mod fast_path;
mod gc;
mod read;
mod seed;
#[cfg(feature = "serde")]
pub mod serde;
mod snapshot;
mod text_delta;
mod undo;

use crate::causal::DotStore;
use crate::container::Changes;
use crate::model::{Dot, DotSet, Kind, MergeError, Path, ReplicaId, Value, VersionVector};
use crate::replica::{Delta, Replicated};
use crate::state::{DocState, EventLog};
pub use cursor::Cursor;
pub use diff::{ChangesSince, Difference};
pub use edit::list::ListEdit;
pub use edit::text::TextEdit;
pub use edit::tree::TreeEdit;
pub use edit::unordered::{CounterEdit, MapEdit, SetEdit};
pub use edit::{Edit, NodeEdit};
pub use fast_path::TextDelta;
use gc::GcQueue;
pub use read::{CounterRef, Item, ItemRef, ListRef, MapRef, NodeRef, SetRef, TextRef, TreeRef};
pub use seed::SeedError;
pub use text_delta::{DeltaError, DeltaOp};
pub use undo::{UndoManager, UndoOptions, Undone};

/// A JSON-like document: maps, lists, texts, sets and counters inside of each other.
///
/// Any number of copies may be edited at the same time, online or not; copies that have merged the
/// same changes, in any order, are equal byte for byte. There is no clock inside: whoever edits says
/// what time it is, and that only ranks concurrent writes to one key.
///
/// ```
/// use driftwood_crdt::{Delta, Doc, ReplicaId};
///
/// let mut doc = Doc::new(ReplicaId::new(1));
/// let mut edit = doc.edit(1_700_000_000_000);
/// edit.text("body").insert(0, "Hello")?;
/// edit.map("meta").set("title", "Trip")?;
/// let bytes = edit.commit().encode();
///
/// let mut other = Doc::new(ReplicaId::new(2));
/// other.merge(&Delta::decode(&bytes)?)?;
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
    /// Up to here removals came from a saved document, without the names of what they removed.
    recalled: VersionVector,
}

impl Doc {
    /// An empty document whose changes are named after `replica`.
    pub fn new(replica: ReplicaId) -> Self {
        Self {
            inner: Replicated::new(replica),
            waiting: GcQueue::default(),
            recalled: VersionVector::new(),
        }
    }

    /// Whose name this copy's changes bear.
    pub fn replica(&self) -> ReplicaId {
        self.inner.replica()
    }

    /// Goes on under another name, when this one is no longer this copy's alone. Gives the delta of
    /// what no delta was made of yet.
    pub fn set_replica(&mut self, replica: ReplicaId) -> Delta {
        self.inner.set_replica(replica)
    }

    /// How far this copy has come.
    pub fn version(&self) -> &VersionVector {
        self.inner.version()
    }

    /// Whether there are edits whose delta comes with the next commit.
    #[inline(always)]
    pub fn has_uncommitted(&self) -> bool {
        self.inner.has_uncommitted()
    }

    /// Appends the bytes of the delta of those edits, if there are any: what [`Edit::commit_into`] gives at the end
    /// of an edit that writes nothing.
    pub fn commit_into(&mut self, out: &mut Vec<u8>) {
        if self.has_uncommitted() {
            self.inner.commit_into(out);
        }
    }

    /// As [`Self::commit_into`], where nobody wants that delta: it is not made, and the next one begins after it. Others get
    /// those edits by [`Self::encode_since`]. Until a commit all that they removed is remembered. O(1).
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

    /// Begins an edit. `now_ms` is the wall clock in milliseconds since 1970.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn edit(&mut self, now_ms: u64) -> Edit<'_> {
        Edit::new(&mut self.inner, now_ms)
    }

    /// Begins an edit that `undo` remembers once it ends, however it ends; see [`UndoManager`].
    pub fn edit_recorded<'a>(&'a mut self, now_ms: u64, undo: &'a mut UndoManager) -> Edit<'a> {
        // This edit may take away what is there in spite of an erasure.
        undo.learn_erased(self);
        self.edit(now_ms).recorded(now_ms, undo)
    }

    /// Joins a delta into this copy and says what changed. Deltas may come in any order that leaves
    /// no gap, more than once, and overlapping.
    ///
    /// # Errors
    /// [`MergeError::Gap`] when something before the delta is missing here: ask for what follows
    /// [`Self::version`]. The others when the delta contradicts itself or what is here. The copy is
    /// then unchanged.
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
        self.check_erased(delta)?;
        let events = self.inner.merge_with_effects(delta, events)?;
        Ok(self.finish_merge(events))
    }

    /// As [`Self::merge`], of a delta that nobody else needs.
    pub(crate) fn take(&mut self, delta: Delta, events: EventLog) -> Result<Changes, MergeError> {
        self.check_erased(&delta)?;
        let events = self.inner.merge_owned(delta, events)?;
        Ok(self.finish_merge(events))
    }

    /// Of what is yet to be written nothing can have been erased.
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

    /// What was noted, once what is of no use any more was let go.
    fn finish_merge(&mut self, events: EventLog) -> Changes {
        let changes = self.inner.store().containers.report(events);
        self.inner.store_mut().sweep();
        changes
    }

    /// What a copy at `since` lacks of this one; empty if nothing.
    pub fn delta_since(&self, since: &VersionVector) -> Delta {
        self.inner.delta_since(since)
    }

    /// Whether this copy can tell one at `since` what went meanwhile. If not, [`Self::delta_since`] is the whole state: some
    /// thousand removals are remembered, and of those before a document was loaded what [`Self::save_for`] has kept.
    /// O(replicas).
    pub fn remembers_removals_since(&self, since: &VersionVector) -> bool {
        self.inner.removals().reaches(since)
    }

    /// As [`Self::delta_since`], with all that the elements `anchors` hang on: the answer to
    /// [`MergeError::MissingAnchors`]. The copy that asked can merge it.
    pub fn delta_with_anchors(&self, since: &VersionVector, anchors: &[Dot]) -> Delta {
        let mut delta = self.inner.delta_since(since);
        if anchors.is_empty() {
            return delta;
        }
        delta.items = self.inner.store().collect_with(delta.interval(), anchors);
        delta
    }

    /// What [`Self::delta_since`] gives as bytes. All of a document is written as it lies, without a delta in between. For who
    /// has nothing yet large texts stand apart in it, as in [`Self::save`]: a copy that is empty reads them at once.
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

    /// The state as bytes that are the same for equal versions: what is alive and what that hangs
    /// on, without the deleted runs that a copy may or may not have kept.
    pub fn canonical(&self) -> Vec<u8> {
        snapshot::prune(self.whole(), &DotSet::new()).canonical()
    }

    /// The whole document as one delta from nothing, without the records of what was removed.
    pub fn whole(&self) -> Delta {
        let mut whole = self.whole_head();
        if !whole.to.is_empty() {
            whole.items = self.inner.store().collect(whole.interval());
        }
        whole
    }

    /// What [`Self::whole`] gives as bytes, without a delta in between.
    pub fn encode_whole(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.inner.store().encode_with(self.whole_head(), &mut out);
        out
    }

    fn whole_head(&self) -> Delta {
        let mut head = self.inner.head_since(&VersionVector::new());
        // Of a whole state it is plain what is gone: the log of removals, which may be empty here, is no part of it.
        head.complete = false;
        head
    }

    /// The same delta with its container named, if it leaves that to what it hangs on; it was merged here.
    pub(crate) fn with_explicit_path(&self, mut delta: Delta) -> Result<Delta, MergeError> {
        if let Some(items) = self.inner.store().with_explicit_path(&delta.items)? {
            delta.items = items;
        }
        Ok(delta)
    }

    /// The map of this name.
    pub fn map(&self, name: &str) -> MapRef<'_> {
        self.at(&Path::root(name, Kind::Map)).as_map()
    }

    /// The list of this name.
    pub fn list(&self, name: &str) -> ListRef<'_> {
        self.at(&Path::root(name, Kind::List)).as_list()
    }

    /// The text of this name.
    pub fn text(&self, name: &str) -> TextRef<'_> {
        self.at(&Path::root(name, Kind::Text)).as_text()
    }

    /// The set of this name.
    pub fn set(&self, name: &str) -> SetRef<'_> {
        self.at(&Path::root(name, Kind::Set)).as_set()
    }

    /// The counter of this name.
    pub fn counter(&self, name: &str) -> CounterRef<'_> {
        self.at(&Path::root(name, Kind::Counter)).as_counter()
    }

    /// The tree of this name.
    pub fn tree(&self, name: &str) -> TreeRef<'_> {
        self.at(&Path::root(name, Kind::Tree)).as_tree()
    }

    /// Any container.
    pub fn at(&self, path: &Path) -> NodeRef<'_> {
        NodeRef::new(self.inner.store(), path)
    }

    /// The document as a map of its root containers.
    pub fn root(&self) -> MapRef<'_> {
        NodeRef::root(self.inner.store()).as_map()
    }

    /// The whole document as a plain value.
    pub fn to_value(&self) -> Value {
        self.root().to_value()
    }

    /// Keeps the names of what is erased from now on, of containers and elements, or lets go of them; nothing of what was in them
    /// is kept. For who merges changes in the order in which they came and hands them on, as relays do: somebody who was away may have
    /// written where others erased, and that hangs on these names ([`MergeError::MissingAnchors`]).
    pub fn keep_tombstones(&mut self, keep: bool) {
        self.inner.store_mut().keep_tombstones(keep);
    }

    /// How many containers this copy keeps a record of; for tests.
    #[doc(hidden)]
    pub fn container_count(&self) -> usize {
        self.inner.store().containers.container_count()
    }

    /// How many changes made something that is still alive; for tests.
    #[doc(hidden)]
    pub fn live_len(&self) -> usize {
        self.inner.store().containers.live_len()
    }

    /// Checks everything that must hold between the parts; for tests.
    #[cfg(any(test, debug_assertions))]
    pub fn assert_invariants(&self) {
        self.inner.store().assert_invariants();
    }
}
