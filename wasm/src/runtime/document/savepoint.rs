//! Savepoints, with which a schema takes back local edits that it refuses.
//!
//! A rollback frees the dots of those edits for reuse, so they must not have reached storage or another replica. While a savepoint
//! is open, deltas are therefore held back. The driver commits before it stores or sends anything, and its commit releases the savepoint.

use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::Delta;

use super::{Document, Savepoint};

impl Document {
    /// Starts holding back local edits. O(document).
    pub(crate) fn open_savepoint(&self) {
        self.release_savepoint();
        // A change of the replica ID commits, so it must come first.
        self.before_edit();
        self.savepoint.replace(Some(Box::new(Savepoint {
            doc: self.doc.borrow().clone(),
            undo: self.undo.borrow().clone(),
            held: Vec::new(),
        })));
    }

    /// Keeps the edits since the savepoint, if one is open. The next commit stores and sends them.
    pub(crate) fn release_savepoint(&self) {
        let Some(savepoint) = self.savepoint.take() else {
            return;
        };
        for delta in &savepoint.held {
            self.record_in_journal(delta);
            self.emit_delta(delta);
            self.behind.set(true);
            self.commit_soon();
        }
    }

    /// Returns to the savepoint, without events. Returns `false` if it has been released.
    pub(crate) fn roll_back(&self) -> bool {
        let Some(savepoint) = self.savepoint.take() else {
            return false;
        };
        self.observation.borrow_mut().roll_back(&savepoint.doc);
        self.doc.replace(savepoint.doc);
        self.undo.borrow_mut().roll_back(savepoint.undo);
        true
    }

    /// Commits the pending edits, but keeps an open savepoint.
    pub(crate) fn commit_or_hold(&self) {
        if self.savepoint.borrow().is_none() {
            self.commit();
        } else {
            let delta = self.doc.borrow_mut().edit(0).commit();
            self.hold(&delta);
        }
    }

    /// Holds back an applied delta. Returns `false` if no savepoint is open.
    pub(super) fn hold(&self, delta: &Delta) -> bool {
        let mut savepoint = self.savepoint.borrow_mut();
        if let Some(savepoint) = savepoint.as_mut().filter(|_| !delta.is_empty()) {
            savepoint.held.push(delta.clone());
        }
        savepoint.is_some()
    }
}
