//! Applies a [restore](driftwood_client_core::restore) of this document, which the relay may send before it answers the request.

use driftwood_crdt::MergeError;

use super::Document;

impl Document {
    /// Passes the prepared restore to the undo managers, if the document has merged it. Returns whether it did.
    pub(super) fn adopt_restore(&self) -> bool {
        let mut prepared = self.restore.borrow_mut();
        let Some(merged) = prepared.take_if(|it| it.is_in(self.doc.borrow().version())) else {
            return false;
        };
        merged.record_in(&mut self.undo.borrow_mut());
        true
    }

    /// Merges, stores and sends the prepared restore, unless it has arrived from the relay.
    ///
    /// # Errors
    /// If the document cannot merge it, and is then unchanged.
    pub(crate) fn apply_restore(&self) -> Result<(), MergeError> {
        self.adopt_restore();
        let delta = self.restore.borrow().as_ref().map(|it| it.delta().clone());
        if let Some(delta) = delta {
            self.commit_or_hold();
            self.apply_unrecorded(&delta)?;
            self.submit(&delta);
        }
        Ok(())
    }
}
