//! Merges deltas that the app imports or a peer sends.

use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::{Delta, ImportError, MergeError};

use super::Document;
use crate::platform::shared_buffer::{self, Patch};
use crate::runtime::document::events::KeystrokeChange;
use crate::runtime::document::sink::Event;

impl Document {
    /// Merges a delta from a custom transport.
    ///
    /// # Errors
    /// As [`Self::merge_bytes`].
    pub(crate) fn import(&self, bytes: &[u8]) -> Result<(), ImportError> {
        if let Some(begun) = self.merge_initial(bytes) {
            begun?;
            self.queue_import(bytes, true);
            return Ok(());
        }
        let is_first = !self.doc.borrow().has_uncommitted();
        let has_journal = self.journal.borrow().is_some();
        let changes = (!has_journal).then(|| self.doc.borrow_mut().merge_compact(bytes));
        if let Some(changes) = changes.flatten() {
            self.emit_changes(&changes);
            self.queue_import(bytes, is_first);
            return Ok(());
        }
        let delta = &Delta::decode(bytes)?;
        // Commit local edits first if they could be confused with the imported ones.
        if has_journal || delta.to().get(self.replica()) > 0 {
            self.commit();
        }
        let is_first = !self.doc.borrow().has_uncommitted();
        self.apply(delta)?;
        self.queue_import(bytes, is_first);
        if self.behind.get() && delta.from().is_empty() {
            // An imported whole state can restore collected tombstones, but the combined delta that is stored for this JavaScript
            // task omits them. Force a snapshot, so that they are stored too.
            self.collector.verified_ms.set(0);
        }
        Ok(())
    }

    /// The fast path of [`Self::import`], for a keystroke in the shared buffer. The caller emits the result. Returns
    /// `None`, with nothing changed, for any other delta.
    pub(crate) fn import_keystroke(&self, len: usize) -> Option<KeystrokeChange> {
        let is_first = !self.doc.borrow().has_uncommitted();
        shared_buffer::with_buffer(len, |bytes, patch| {
            let change = self.apply_keystroke(bytes, patch)?;
            self.queue_import(bytes, is_first);
            Some(change)
        })
    }

    /// Queues an imported delta to be stored and sent with the edits of the current JavaScript task.
    fn queue_import(&self, bytes: &[u8], is_first: bool) {
        self.collector.note_custom_transport();
        let mut imported = self.imported.borrow_mut();
        if self.behind.get() || !is_first || imported.is_some() {
            self.behind.set(true);
        } else {
            *imported = Some(bytes.into());
        }
        drop(imported);
        self.commit_soon();
    }

    /// The fast path for the first delta of an empty document without a journal. Returns `None` in any other case.
    fn merge_initial(&self, bytes: &[u8]) -> Option<Result<(), ImportError>> {
        let is_new = self.doc.borrow().version().is_empty() && self.journal.borrow().is_none();
        is_new.then(|| {
            let is_seen =
                self.handles.borrow().are_seen() || self.listens() > 0 || self.is_observed();
            let mut doc = self.doc.borrow_mut();
            if !is_seen {
                return doc.merge_without_events(bytes);
            }
            let changes = doc.merge_encoded(bytes)?;
            drop(doc);
            self.emit_changes(&changes);
            Ok(())
        })
    }

    /// Merges an encoded delta and emits its changes.
    ///
    /// # Errors
    /// If the bytes are not a delta, or the delta cannot be merged. The document is then unchanged.
    pub(crate) fn merge_bytes(&self, bytes: &[u8]) -> Result<(), ImportError> {
        self.merge_initial(bytes).unwrap_or_else(|| {
            self.merge(&Delta::decode(bytes)?)?;
            Ok(())
        })
    }

    /// Merges a delta and emits its changes.
    ///
    /// # Errors
    /// If the delta cannot be merged. The document is then unchanged.
    pub(super) fn merge(&self, delta: &Delta) -> Result<(), MergeError> {
        self.apply(delta)?;
        self.collect_garbage_if_due();
        Ok(())
    }

    /// The fast path for a remote keystroke or list of operations. Returns `false`, with nothing changed, for any other delta.
    pub(crate) fn merge_keystroke(&self, bytes: &[u8]) -> bool {
        let change = shared_buffer::with_buffer(0, |_, patch| self.apply_keystroke(bytes, patch));
        if let Some(change) = &change {
            self.emit_keystroke(change);
            self.collect_garbage_if_due();
        }
        change.is_some()
    }

    fn apply_keystroke(&self, bytes: &[u8], patch: &mut Patch) -> Option<KeystrokeChange> {
        // This fast path never decodes a `Delta`, which a journal needs.
        if self.journal.borrow().is_some() {
            return None;
        }
        let mut put = None;
        let mut doc = self.doc.borrow_mut();
        let changes = doc.merge_keystroke(bytes, |stroke| {
            put = self.write_patch(stroke, patch);
            put.is_some()
        });
        let changes = changes.or_else(|| doc.merge_compact(bytes))?;
        Some(put.map_or(KeystrokeChange::Other(changes), KeystrokeChange::One))
    }

    fn apply(&self, delta: &Delta) -> Result<(), MergeError> {
        if self.apply_unrecorded(delta)? {
            self.emit_delta(delta);
        }
        self.record_in_journal(delta);
        Ok(())
    }

    /// Merges a delta and emits its changes, but leaves the journal to the caller. Returns whether it was this document's restore.
    pub(super) fn apply_unrecorded(&self, delta: &Delta) -> Result<bool, MergeError> {
        self.prepare_for_expiry(delta.to());
        let changes = self.doc.borrow_mut().merge_as_writer(delta)?;
        let is_own = self.adopt_restore() && delta.to().len() == 1;
        if is_own {
            self.tell(Event::Restored(self.changes_to_js(&changes)));
        } else {
            self.emit_changes(&changes);
        }
        Ok(is_own)
    }
}
