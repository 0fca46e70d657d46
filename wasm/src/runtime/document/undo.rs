//! Undo and redo on an open document.

use driftwood_client_core::code;
use driftwood_crdt::{Doc, UndoManager, Undone};
use js_sys::Array;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::stashing;
use crate::runtime::document::Document;

impl Document {
    pub(crate) fn with_undo<R>(
        &self,
        number: usize,
        act: impl FnOnce(&mut UndoManager) -> R,
    ) -> Result<R, Failure> {
        let mut managers = self.undo.borrow_mut();
        managers
            .get(number)
            .map(act)
            .ok_or_else(|| Failure::new(code::CLOSED, "the undo manager was closed"))
    }

    /// Removes erased content from the undo managers and the stash. For a stored document, [`Self::note_erasure`] does the latter.
    pub(crate) fn forget_erased(&self) {
        if self.hold_erasure() {
            return;
        }
        self.undo.borrow_mut().forget_erased(&self.doc.borrow());
        if !self.is_persistent() {
            stashing::on_erasure(self);
        }
    }

    /// Runs an undo or redo and returns `[data, changes]`.
    pub(crate) fn step(
        &self,
        number: usize,
        act: impl FnOnce(&mut UndoManager, &mut Doc, u64) -> Option<Undone>,
    ) -> Result<Option<Array>, Failure> {
        self.commit_or_hold();
        self.before_edit();
        let undone = self.with_undo(number, |manager| {
            act(manager, &mut self.doc.borrow_mut(), host::now_ms())
        })?;
        let Some(Undone {
            delta,
            changes,
            data,
        }) = undone
        else {
            return Ok(None);
        };
        self.submit(&delta);
        let data = String::from_utf8(data).unwrap_or_default();
        Ok(Some(Array::of2(
            &data.into(),
            &self.changes_to_js(&changes).into(),
        )))
    }
}
