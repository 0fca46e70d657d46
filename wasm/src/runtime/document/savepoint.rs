//! Savepoints, with which a failed transaction takes back its edits. Each nested transaction has its own.
//!
//! A rollback frees the dots of those edits for reuse, so they must not have reached storage or another replica. While a savepoint
//! is open, deltas are therefore held back. The driver commits before it stores or sends anything, and its commit releases all savepoints.

use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::Delta;
use js_sys::Array;

use super::Document;

impl Document {
    /// Opens a savepoint inside the open ones, and returns their number.
    pub(crate) fn open_savepoint(&self) -> usize {
        // A change of the replica ID commits, so it must come first.
        if !self.seeding.get() {
            self.before_edit();
        }
        let (mut doc, mut savepoints) = (self.doc.borrow_mut(), self.savepoints.borrow_mut());
        let savepoint = (savepoints.held.len(), savepoints.has_erased);
        savepoints.open.push(savepoint);
        doc.open_savepoint();
        self.undo.borrow_mut().open_savepoint(&doc);
        self.observation.borrow_mut().open_savepoint();
        doc.savepoints()
    }

    /// Keeps the edits of all but the `kept` outermost savepoints. Once none is open, the next commit stores and sends the edits.
    pub(crate) fn release_savepoints(&self, kept: usize) {
        while !self.savepoints.borrow().open.is_empty() && self.doc.borrow().savepoints() > kept {
            self.doc.borrow_mut().release_savepoint();
            self.undo.borrow_mut().release_savepoint();
            self.observation.borrow_mut().release_savepoint();
            let mut savepoints = self.savepoints.borrow_mut();
            savepoints.open.pop();
            if !savepoints.open.is_empty() {
                continue;
            }
            let held = std::mem::take(&mut savepoints.held);
            let has_erased = std::mem::take(&mut savepoints.has_erased);
            drop(savepoints);
            if has_erased {
                self.forget_erased();
            }
            for delta in &held {
                self.record_in_journal(delta);
                self.emit_delta(delta);
                self.behind.set(true);
                self.commit_soon();
            }
        }
    }

    /// Takes back the edits of all but the `kept` outermost savepoints. Returns the changes with which the wrapper updates its
    /// snapshots, or `None` if a commit has released the savepoints.
    pub(crate) fn roll_back(&self, kept: usize) -> Option<Array> {
        self.release_savepoints(kept + 1);
        if self.doc.borrow().savepoints() <= kept {
            return None;
        }
        let changes = self.doc.borrow_mut().roll_back()?;
        let changes = self.changes_to_js(&changes);
        self.undo.borrow_mut().roll_back();
        self.observation.borrow_mut().roll_back();
        let mut savepoints = self.savepoints.borrow_mut();
        let (held, has_erased) = savepoints.open.pop()?;
        savepoints.held.truncate(held);
        savepoints.has_erased = has_erased;
        Some(changes)
    }

    /// Commits the pending edits, but keeps the open savepoints.
    pub(crate) fn commit_or_hold(&self) {
        if self.savepoints.borrow().open.is_empty() {
            self.commit();
        } else {
            let delta = self.doc.borrow_mut().edit(0).commit();
            self.hold(&delta);
        }
    }

    /// Holds back an applied delta. Returns `false` if no savepoint is open.
    pub(super) fn hold(&self, delta: &Delta) -> bool {
        let mut savepoints = self.savepoints.borrow_mut();
        let is_open = !savepoints.open.is_empty();
        if is_open && !delta.is_empty() {
            savepoints.held.push(delta.clone());
        }
        is_open
    }

    /// Postpones the effects of an erasure outside the document. Returns `false` if no savepoint is open.
    pub(super) fn hold_erasure(&self) -> bool {
        let mut savepoints = self.savepoints.borrow_mut();
        savepoints.has_erased = !savepoints.open.is_empty();
        savepoints.has_erased
    }
}
