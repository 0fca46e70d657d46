//! Moves the content of a closed document out of the module, whose memory the garbage collector does not see.
//!
//! The app may still read a closed document. JavaScript therefore keeps the saved content, and passes it back before such a read.

use std::rc::Rc;

use driftwood_client_core::code;
use driftwood_crdt::{Delta, Doc, VersionVector};

use super::Document;
use crate::platform::error::Failure;

impl Document {
    /// Replaces the content with its version alone, and returns it. Returns `None` if anything else may still use the content.
    pub(crate) fn park(self: &Rc<Self>) -> Option<Vec<u8>> {
        let is_in_use = self.is_open() || self.is_draft() || Rc::strong_count(self) > 1;
        if is_in_use || self.journal.borrow().is_some() {
            return None;
        }
        self.compaction.cancel();
        self.collector.stop();
        let mut doc = self.doc.borrow_mut();
        let mut hollow = Doc::new(doc.replica());
        let version = Delta::without_content(VersionVector::new(), doc.version().clone());
        hollow.merge(&version).ok()?;
        self.observation.take();
        Some(std::mem::replace(&mut *doc, hollow).save_with_removals())
    }

    /// Undoes [`Self::park`].
    pub(crate) fn unpark(&self, saved: &[u8]) -> Result<(), Failure> {
        let doc = Doc::load_with(self.replica(), saved, true, self.is_encrypted());
        let doc = doc.map_err(|error| Failure::new(code::INTERNAL, error.to_string()))?;
        self.doc.replace(doc);
        Ok(())
    }
}
