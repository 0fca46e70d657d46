//! The handle of an undo manager.

use std::fmt;

use driftwood_crdt::{self as crdt, Doc, Edit, EditError, UndoOptions, Undone};
use driftwood_net::clock;

use super::Document;
use crate::error::{Error, Result};

/// Undo and redo for the edits that were made with its [`edit`](Self::edit) method.
///
/// Changes from [`Document::edit`], from other processes and from the relay are never undone. An undo is a new change: it is
/// reported, stored and sent like an edit. The stacks are kept in memory, until this value is dropped.
///
/// This value counts as a handle of the document. Do not use or drop it inside a closure that holds the document's lock.
///
/// ```
/// # use driftwood_client::crdt::UndoOptions;
/// # fn example(doc: driftwood_client::Document) -> driftwood_client::Result<()> {
/// let undo = doc.undo_manager(UndoOptions::default())?;
/// undo.edit(|edit| edit.text("body").insert(0, "Hello"))?;
/// undo.undo()?;
/// assert!(undo.can_redo());
/// # Ok(())
/// # }
/// ```
pub struct UndoManager {
    document: Document,
    /// The manager's number in the document's `UndoManagers`.
    number: usize,
}

/// A step that was undone or redone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UndoStep {
    /// The data that was [attached](UndoManager::attach) before the step. It is empty if there was none.
    pub data: Vec<u8>,
}

const OPEN: &str = "an undo manager stays open until its handle is dropped";

impl Document {
    /// Creates an undo manager for the containers in `options.scopes`, or for the whole document if there are none.
    ///
    /// # Errors
    /// If the repo is closed, the depth is 0, or the scopes overlap those of another manager of this document.
    pub fn undo_manager(&self, options: UndoOptions) -> Result<UndoManager> {
        if options.depth == 0 {
            return Err(Error::UndoDepth);
        }
        let mut replica = self.replica();
        if replica.closed {
            return Err(Error::Closed);
        }
        let number = replica.undo.open(options);
        Ok(UndoManager {
            number: number.ok_or_else(|| Error::UndoScope(self.name().clone()))?,
            document: self.clone(),
        })
    }
}

impl UndoManager {
    /// Like [`Document::edit`], and records the writes for undo. The writes of one call are always undone together.
    /// Writes outside the manager's scopes take effect, but no manager records them.
    ///
    /// # Errors
    /// If the repo is closed or the closure fails. A failure or a panic takes back all of the closure's writes.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError>) -> Result<T> {
        let mut result = Err(Error::Closed);
        self.document.commit_in(|replica| {
            let now_ms = clock::system().as_millis();
            let manager = replica.undo.begin_edit(self.number, now_ms).expect(OPEN);
            let mut pending = replica.doc.edit_recorded(now_ms, manager).watch();
            result = pending.transact(edit).map_err(Error::from);
            Ok(Some(pending.commit_with_changes()))
        })?;
        result
    }

    /// Undoes the latest step that still has an effect. Returns `None` if there is no such step.
    ///
    /// # Errors
    /// If the repo is closed.
    pub fn undo(&self) -> Result<Option<UndoStep>> {
        self.step(crdt::UndoManager::undo)
    }

    /// Redoes the step that was undone last. Returns `None` if there is no such step, or an edit was recorded since.
    ///
    /// # Errors
    /// If the repo is closed.
    pub fn redo(&self) -> Result<Option<UndoStep>> {
        self.step(crdt::UndoManager::redo)
    }

    /// Returns whether [`Self::undo`] would change the document.
    pub fn can_undo(&self) -> bool {
        self.ask(crdt::UndoManager::can_undo_in)
    }

    /// Returns whether [`Self::redo`] would change the document.
    pub fn can_redo(&self) -> bool {
        self.ask(crdt::UndoManager::can_redo_in)
    }

    /// Makes the next edit start a new step, even within the grouping time.
    pub fn stop_grouping(&self) {
        self.with(crdt::UndoManager::stop_grouping);
    }

    /// Attaches app data, such as a selection, to the following steps. Undoing a step returns its data.
    pub fn attach(&self, data: impl Into<Vec<u8>>) {
        let data = data.into();
        self.with(|manager| manager.attach(data));
    }

    /// Empties the undo and redo stacks.
    pub fn clear(&self) {
        self.with(crdt::UndoManager::clear);
    }

    fn with<T>(&self, act: impl FnOnce(&mut crdt::UndoManager) -> T) -> T {
        act(self.document.replica().undo.get(self.number).expect(OPEN))
    }

    fn ask(&self, question: fn(&mut crdt::UndoManager, &Doc) -> bool) -> bool {
        let replica = &mut *self.document.replica();
        question(replica.undo.get(self.number).expect(OPEN), &replica.doc)
    }

    fn step(
        &self,
        act: fn(&mut crdt::UndoManager, &mut Doc, u64) -> Option<Undone>,
    ) -> Result<Option<UndoStep>> {
        let mut step = None;
        self.document.commit_in(|replica| {
            let manager = replica.undo.get(self.number).expect(OPEN);
            let Some(undone) = act(manager, &mut replica.doc, clock::system().as_millis()) else {
                return Ok(None);
            };
            step = Some(UndoStep { data: undone.data });
            Ok(Some((undone.delta, undone.changes)))
        })?;
        Ok(step)
    }
}

impl Drop for UndoManager {
    fn drop(&mut self) {
        self.document.replica().undo.close(self.number);
    }
}

impl fmt::Debug for UndoManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("UndoManager").field(&self.document).finish()
    }
}
