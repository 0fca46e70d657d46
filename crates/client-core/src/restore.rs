//! A [restore] that waits for the relay's admission.
//!
//! The shell prepares it on a copy of the document, and sends its delta to the relay. The document changes only once the relay has
//! stored that delta, so a refused restore leaves no trace.

use driftwood_crdt::{Delta, Doc, EditError, Path, UndoManager, VersionVector};
use driftwood_sync::restore;

use crate::undo::UndoManagers;

/// The edit that restores a version, and the means to undo it.
#[derive(Debug)]
pub struct Restore {
    delta: Delta,
    record: UndoManager,
}

impl Restore {
    /// Prepares the edit that gives `doc` the content of `past`, in the containers at `only` or else in all. Returns `None` if
    /// nothing differs. `doc` must have no uncommitted edits. Edits that it merges later survive the restore.
    ///
    /// # Errors
    /// If a limit would be exceeded, or a container is inside a deleted element.
    pub fn prepare(
        (doc, past): (&Doc, &Doc),
        only: &[Path],
        random: u64,
        now_ms: u64,
    ) -> Result<Option<Self>, EditError> {
        let (mut copy, mut record) = (doc.clone(), UndoManager::default());
        let author = (restore::replica_id(random), now_ms);
        let delta = restore::edit((&mut copy, past), only, author, Some(&mut record))?;
        Ok((!delta.is_empty()).then_some(Self { delta, record }))
    }

    /// Returns the delta for the relay, which the document merges once it is admitted.
    pub fn delta(&self) -> &Delta {
        &self.delta
    }

    /// Returns whether a document at this version has merged the restore. The relay may send it before it answers the request.
    pub fn is_in(&self, version: &VersionVector) -> bool {
        version.includes(self.delta.to())
    }

    /// Returns whether a document at this version has merged a restore that this one has not seen.
    pub fn is_overtaken(&self, version: &VersionVector) -> bool {
        restore::progress(version) > restore::progress(self.delta.from())
    }

    /// Makes the merged restore a step of each undo manager whose scopes it reaches.
    pub fn record_in(self, undo: &mut UndoManagers) {
        undo.adopt(&self.record);
    }
}
