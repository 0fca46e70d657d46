//! Repeats a deletion in the copy of a line that another replica has moved without knowing of it.
//!
//! It happens here and not in the editor binding, because offline edits usually sync while no editor is open.

use driftwood_client_core::Access;

use super::Document;
use crate::platform::host;

impl Document {
    /// Schedules [`Self::follow_deletions`], if any are pending. The driver may be running, so it cannot edit at once.
    pub(crate) fn follow_deletions_soon(&self) {
        if self.deleted_copies.borrow().is_empty() {
            return;
        }
        let weak = self.weak.clone();
        host::spawn(async move {
            if let Some(document) = weak.upgrade() {
                document.follow_deletions();
            }
        });
    }

    /// Deletes the pending copies, outside undo. They stay pending until the relay has granted write access, because it
    /// would refuse the edit, and with it all later ones.
    pub(crate) fn follow_deletions(&self) {
        let is_pending = !self.deleted_copies.borrow().is_empty();
        if !is_pending || !self.is_open() || self.status().access != Access::Write {
            return;
        }
        let dots = self.deleted_copies.take();
        self.before_edit();
        let changes = (self.doc.borrow_mut()).delete_characters(&dots, host::now_ms());
        if self.doc.borrow().has_uncommitted() {
            self.commit_soon();
            if self.doc.borrow().has_erasures() {
                self.forget_erased();
            }
            self.emit_changes(&changes);
        }
    }
}
