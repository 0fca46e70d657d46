//! The edits that a concurrent deletion has hidden.

use super::Doc;
use super::read::{ItemRef, NodeRef};
use crate::model::{Minute, Path, ReplicaId, Timestamp, Value};
use crate::state::{ContainerId, DocState};

/// How long hidden edits wait for an undo of the deletion.
const HIDDEN_MS: u64 = 7 * 24 * 60 * 60 * 1_000;

/// The edits in a container that another replica deleted without having seen them.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct HiddenEdit {
    /// The path of the deleted container.
    pub path: Path,
    /// The content that the deletion has missed, such as the changed fields of a record.
    pub content: Value,
    /// The authors of that content, sorted.
    pub authors: Vec<ReplicaId>,
}

impl HiddenEdit {
    fn of(state: &DocState, id: ContainerId) -> Self {
        let live = state.containers.live_below(id);
        let mut authors: Vec<ReplicaId> = live.runs().map(|it| it.start.replica).collect();
        authors.dedup();
        let (node, kind) = (NodeRef::at_id(state, Some(id)), state.get(id).body.kind());
        Self {
            path: state.containers.path(id),
            content: ItemRef::Container(node, kind).to_value(),
            authors,
        }
    }
}

/// Returns the minute before which a deletion is too old to be undone with its hidden edits.
pub(super) fn cutoff(now_ms: u64) -> Minute {
    Timestamp::new(now_ms.saturating_sub(HIDDEN_MS), 0).into()
}

impl Doc {
    /// Lists the edits that concurrent deletions hide. They show again if the deletion is undone.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, ReplicaId};
    /// let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// ada.edit(0).map("todos").map("1").set("title", "Milk")?;
    /// ben.merge(&ada.edit(0).commit())?;
    ///
    /// ada.edit(1).map("todos").delete("1")?;
    /// ben.edit(1).map("todos").map("1").set("done", true)?;
    /// ben.merge(&ada.edit(1).commit())?;
    /// assert!(ben.map("todos").is_empty());
    /// assert_eq!(ben.hidden_edits()[0].path.to_string(), "todos/1");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn hidden_edits(&self) -> Vec<HiddenEdit> {
        let state = self.inner.store();
        let hidden = state.containers.hidden().into_iter();
        hidden.map(|id| HiddenEdit::of(state, id)).collect()
    }

    /// Returns those of [`Self::hidden_edits`] that this replica showed until a change since the last call, at most 1,024. Call it after
    /// a merge, to tell the user. O(1) if there are none.
    pub fn take_newly_hidden(&mut self) -> Vec<HiddenEdit> {
        let state = self.inner.store_mut();
        let hidden = state.containers.take_newly_hidden().into_iter();
        hidden.map(|id| HiddenEdit::of(state, id)).collect()
    }

    /// Returns a number that changes when a map's `delete` or `set` removes the container at `path` or an ancestor. The undo of the
    /// container's first creation keeps it. O(depth).
    #[doc(hidden)]
    pub fn generation(&self, path: &Path) -> u32 {
        self.inner
            .store()
            .containers
            .generations_hash(path.segments())
    }

    /// Returns whether [`Edit::repair_copies`](crate::Edit::repair_copies) would remove edits that have been hidden for a week.
    pub fn has_old_hidden_edits(&self, now_ms: u64) -> bool {
        !self
            .inner
            .store()
            .abandoned(Some(cutoff(now_ms)))
            .is_empty()
    }
}
