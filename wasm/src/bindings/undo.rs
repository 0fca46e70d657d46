//! Undo and redo methods.

use driftwood_crdt::{Path, UndoManager, UndoOptions};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// Begins (`true`) or ends a transaction. Its edits form one undo step.
    pub fn transaction(&self, open: bool) {
        self.document().undo.borrow_mut().set_transaction(open);
    }

    /// Pauses or resumes recording in all undo managers. Returns whether the setting changed.
    #[wasm_bindgen(js_name = undoPause)]
    pub fn undo_pause(&self, paused: bool) -> bool {
        self.document().undo.borrow_mut().set_paused(paused)
    }

    /// Creates an undo manager for `scopes`, or for the whole document if that is empty. Returns its number.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the scopes overlap those of another manager.
    #[wasm_bindgen(js_name = undoOpen)]
    pub fn undo_open(
        &self,
        scopes: Vec<Handle>,
        group_ms: f64,
        depth: usize,
    ) -> Result<usize, Failure> {
        let handles = self.document().handles.borrow();
        let scopes: Result<Vec<Path>, _> = scopes
            .into_iter()
            .map(|scope| handles.path(scope).cloned())
            .collect();
        let scopes = scopes?;
        let options = UndoOptions {
            scopes,
            group_ms: whole_ms(group_ms),
            depth,
        };
        let number = self.document().undo.borrow_mut().open(options);
        number.ok_or_else(|| {
            Failure::argument(
                "the scope overlaps that of another undo manager; close that manager first",
            )
        })
    }

    /// Closes an undo manager.
    #[wasm_bindgen(js_name = undoClose)]
    pub fn undo_close(&self, number: usize) {
        self.document().undo.borrow_mut().close(number);
    }

    /// Undoes the last step. Returns `[data, changes]`, or `undefined` if the undo stack is empty.
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoUndo)]
    pub fn undo_undo(&self, number: usize) -> Result<Option<Array>, Failure> {
        self.document().step(number, UndoManager::undo)
    }

    /// Redoes the last undone step. Returns `[data, changes]`, or `undefined` if the redo stack is empty.
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoRedo)]
    pub fn undo_redo(&self, number: usize) -> Result<Option<Array>, Failure> {
        self.document().step(number, UndoManager::redo)
    }

    /// Returns `[can undo, can redo]`.
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoState)]
    pub fn undo_state(&self, number: usize) -> Result<Array, Failure> {
        let doc = self.document().doc.borrow();
        self.document().with_undo(number, |manager| {
            let can_undo = manager.can_undo_in(&doc);
            Array::of2(&can_undo.into(), &manager.can_redo_in(&doc).into())
        })
    }

    /// Clears the undo and redo stacks.
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoClear)]
    pub fn undo_clear(&self, number: usize) -> Result<(), Failure> {
        self.document().with_undo(number, UndoManager::clear)
    }

    /// Ends the current step, so that the next change starts a new one.
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoStop)]
    pub fn undo_stop(&self, number: usize) -> Result<(), Failure> {
        self.document().undo.borrow_mut().end_step(number, false);
        self.document().with_undo(number, |_| ())
    }

    /// Starts a step that takes all changes until [`Self::undo_stop`].
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoStart)]
    pub fn undo_start(&self, number: usize) -> Result<(), Failure> {
        self.document().undo.borrow_mut().end_step(number, true);
        self.document().with_undo(number, |_| ())
    }

    /// Makes the next change part of the current undo step, even if the grouping time has passed.
    #[wasm_bindgen(js_name = undoExtend)]
    pub fn undo_extend(&self, number: usize) {
        self.document().undo.borrow_mut().extend_step(number);
    }

    /// Attaches data to the next step. Undoing that step returns the data.
    ///
    /// # Errors
    /// `CLOSED`.
    #[wasm_bindgen(js_name = undoAttach)]
    pub fn undo_attach(&self, number: usize, data: String) -> Result<(), Failure> {
        self.document()
            .with_undo(number, |manager| manager.attach(data.into_bytes()))
    }
}

#[allow(
    clippy::cast_sign_loss,
    reason = "the TypeScript wrapper rejects negative values"
)]
fn whole_ms(ms: f64) -> u64 {
    ms as u64
}
