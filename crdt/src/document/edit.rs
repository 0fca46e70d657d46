//! Changing a document.

#[cfg(feature = "serde")]
mod assign;
mod erase;
mod list;
mod map;
mod node;
mod restore;
mod reverse;
mod small;
mod text;
mod tree;

use super::path::{Kind, Path};
use super::tree::{ContainerId, DocState, EventLog};
use crate::codec;
use crate::container::Changes;
use crate::{Change, Delta, Dot, Replicated, UndoManager};
pub use list::ListEdit;
pub use map::MapEdit;
pub use small::{CounterEdit, SetEdit};
pub use text::TextEdit;
pub use tree::TreeEdit;

/// An edit of a document: what is written between [`Doc::edit`](crate::Doc::edit) and
/// [`commit`](Self::commit) travels as one delta, with one stamp.
///
/// Each call takes effect at once. An edit that is dropped without a commit stays in the document,
/// and its delta comes with the next commit.
#[derive(Debug)]
#[must_use = "commit gives the delta to send"]
pub struct Edit<'a> {
    inner: &'a mut Replicated<DocState>,
    has_ended: bool,
    events: EventLog,
    /// Who remembers the edit once it ends, so that it can be undone.
    undo: Option<(&'a mut UndoManager, u64)>,
}

impl<'a> Edit<'a> {
    #[inline]
    pub(super) fn new(inner: &'a mut Replicated<DocState>, now_ms: u64) -> Self {
        inner.begin(now_ms);
        Self {
            inner,
            has_ended: false,
            // Nobody has said yet that they want to know.
            events: EventLog::silent(),
            undo: None,
        }
    }

    pub(super) fn recorded(mut self, now_ms: u64, undo: &'a mut UndoManager) -> Self {
        self.undo = Some((undo, now_ms));
        self.record();
        self
    }

    /// From here on, what is written is remembered, until the edit ends.
    pub(crate) fn record(&mut self) {
        self.inner.store_mut().record = Some(Box::default());
        self.inner.change().dropped_marks = Some(Vec::new());
    }

    /// The map of this name.
    pub fn map(&mut self, name: &str) -> MapEdit<'_> {
        MapEdit(self.root(name, Kind::Map))
    }

    /// The list of this name.
    pub fn list(&mut self, name: &str) -> ListEdit<'_> {
        ListEdit(self.root(name, Kind::List))
    }

    /// The text of this name.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn text(&mut self, name: &str) -> TextEdit<'_> {
        TextEdit(self.root(name, Kind::Text))
    }

    /// The set of this name.
    pub fn set(&mut self, name: &str) -> SetEdit<'_> {
        SetEdit(self.root(name, Kind::Set))
    }

    /// The counter of this name.
    pub fn counter(&mut self, name: &str) -> CounterEdit<'_> {
        CounterEdit(self.root(name, Kind::Counter))
    }

    /// The tree of this name.
    pub fn tree(&mut self, name: &str) -> TreeEdit<'_> {
        TreeEdit(self.root(name, Kind::Tree))
    }

    /// Any container, to be turned into the edit of its kind by `into()`.
    #[inline(always)]
    pub fn at(&mut self, path: &Path) -> NodeEdit<'_> {
        self.node(|state| state.containers.ensure_path(path.segments()))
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

    /// Ends the edit and gives the delta to send. It is empty if nothing was written.
    pub fn commit(mut self) -> Delta {
        self.end();
        self.inner.commit()
    }

    /// As [`Self::commit`], as the bytes of [`Delta::encode`]: for a keystroke in a fraction of the time.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn commit_encoded(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(codec::KEYSTROKE_BYTES);
        self.commit_into(&mut out);
        out
    }

    /// Appends what [`Self::commit_encoded`] gives, so that a buffer can be used again; O(log n) for a
    /// keystroke.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub fn commit_into(mut self, out: &mut Vec<u8>) {
        self.end();
        self.inner.commit_into(out);
    }

    /// From here on, a write in a container is refused with [`EditError::ValueThere`](crate::EditError::ValueThere) where it would take away a plain value,
    /// at the container's key or at that of one around it.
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

    /// From here on, what changes for a reader is gathered, for [`Self::commit_with_changes`].
    pub fn watch(mut self) -> Self {
        self.events = EventLog::default();
        self
    }

    /// As [`Self::commit`], and what changed for a reader since [`Self::watch`].
    pub fn commit_with_changes(mut self) -> (Delta, Changes) {
        self.close();
        let events = std::mem::replace(&mut self.events, EventLog::silent());
        let changes = self.inner.store().containers.report(events);
        self.inner.store_mut().sweep();
        (self.inner.commit(), changes)
    }

    /// Ends the edit, once.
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

    /// As [`Self::end`], but containers that are of no use now are still there, to be told of.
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
        self.inner.change().dropped_marks = None;
        if let Some(((undo, now_ms), record)) = self.undo.take().zip(record) {
            undo.remember(record.writes, now_ms);
        }
    }

    /// What the edit erased takes with it what that replaced.
    #[cold]
    fn close_erasing(&mut self) {
        let own = self.inner.replica();
        let first = Dot::new(own, self.inner.version().get(own) + 1);
        self.inner.end();
        for (by, runs) in self.inner.store().erased_after(first) {
            let runs = self.inner.with_aliases(&runs).runs().collect();
            self.inner.store_mut().erase(by, runs);
        }
    }
}

impl Drop for Edit<'_> {
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    fn drop(&mut self) {
        self.end();
    }
}

/// A container that is being edited.
#[derive(Debug)]
pub struct NodeEdit<'e> {
    state: &'e mut DocState,
    change: &'e mut Change,
    events: &'e mut EventLog,
    at: ContainerId,
}

macro_rules! from_node {
    ($($edit:ident: $kind:ident),*) => {
        $(impl<'e> From<NodeEdit<'e>> for $edit<'e> {
            /// # Panics
            /// When the container is of another kind.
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
