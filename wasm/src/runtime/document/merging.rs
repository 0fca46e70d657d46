//! What comes from elsewhere: imported by the app, or sent by a peer.

use driftwood_crdt::{Delta, ImportError, MergeError};

use super::Document;
use crate::platform::shared_buffer::{self, Told};
use crate::runtime::document::events::Struck;

impl Document {
    /// Merges what the app got by ways of its own.
    ///
    /// # Errors
    /// As [`Self::merge_bytes`].
    pub(crate) fn import(&self, bytes: &[u8]) -> Result<(), ImportError> {
        if let Some(begun) = self.begin(bytes) {
            begun?;
            self.hand_on(bytes, true);
            return Ok(());
        }
        let delta = &Delta::decode(bytes)?;
        // What was written here comes first where one could not be told from the other.
        if self.journal.borrow().is_some() || delta.to().get(self.replica()) > 0 {
            self.commit();
        }
        let is_first = !self.doc.borrow().has_uncommitted();
        self.join(delta)?;
        self.hand_on(bytes, is_first);
        if self.behind.get() && delta.from().is_empty() {
            // A whole state can restore collected tombstones, which the task's combined delta omits.
            self.collector.verified_ms.set(0);
        }
        Ok(())
    }

    /// As [`Self::import`], of a keystroke of somebody else in the hatch; what it did, which is not told yet. `None`,
    /// with nothing done, if it is none.
    pub(crate) fn import_keystroke(&self, len: usize) -> Option<Struck> {
        let is_first = !self.doc.borrow().has_uncommitted();
        shared_buffer::with_hatch(len, |bytes, told| {
            let struck = self.join_keystroke(bytes, told)?;
            self.hand_on(bytes, is_first);
            Some(struck)
        })
    }

    /// Has what was imported go along with what the task makes. Time is asked for once, at its end.
    fn hand_on(&self, bytes: &[u8], is_first: bool) {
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

    /// Joins what begins a document of which nothing is here yet, and tells the face if it has looked or wants to hear of
    /// what comes. `None`, with nothing done, of any other; and where a journal wants to see the delta.
    fn begin(&self, bytes: &[u8]) -> Option<Result<(), ImportError>> {
        let is_new = self.doc.borrow().version().is_empty() && self.journal.borrow().is_none();
        is_new.then(|| {
            let is_seen = self.handles.borrow().are_seen() || self.listens() > 0;
            let mut doc = self.doc.borrow_mut();
            if !is_seen {
                return doc.merge_quietly(bytes);
            }
            let changes = doc.merge_encoded(bytes)?;
            drop(doc);
            self.tell_changes(&changes);
            Ok(())
        })
    }

    /// Joins a delta from its bytes and tells the face, if there is anything to tell.
    ///
    /// # Errors
    /// When they are none, or the document refuses it; nothing has changed then.
    pub(crate) fn merge_bytes(&self, bytes: &[u8]) -> Result<(), ImportError> {
        self.begin(bytes).unwrap_or_else(|| {
            self.merge(&Delta::decode(bytes)?)?;
            Ok(())
        })
    }

    /// Joins a delta and tells the face.
    ///
    /// # Errors
    /// When the document refuses it; nothing has changed then.
    pub(super) fn merge(&self, delta: &Delta) -> Result<(), MergeError> {
        self.join(delta)?;
        self.reclaim_sometimes();
        Ok(())
    }

    /// As [`Self::merge`], of a keystroke of somebody else; whether it was one. Else nothing is done.
    pub(crate) fn merge_keystroke(&self, bytes: &[u8]) -> bool {
        let struck = shared_buffer::with_hatch(0, |_, told| self.join_keystroke(bytes, told));
        if let Some(struck) = &struck {
            self.tell_struck(struck);
            self.reclaim_sometimes();
        }
        struck.is_some()
    }

    fn join_keystroke(&self, bytes: &[u8], told: &mut Told) -> Option<Struck> {
        // A journal wants to see each delta.
        if self.journal.borrow().is_some() {
            return None;
        }
        let mut put = None;
        let mut doc = self.doc.borrow_mut();
        let changes = doc.merge_keystroke(bytes, |stroke| {
            put = self.put_stroke(stroke, told);
            put.is_some()
        });
        let changes = changes.or_else(|| doc.merge_step(bytes))?;
        Some(put.map_or(Struck::Other(changes), Struck::One))
    }

    fn join(&self, delta: &Delta) -> Result<(), MergeError> {
        let changes = self.doc.borrow_mut().merge(delta)?;
        self.tell_changes(&changes);
        self.note(delta);
        Ok(())
    }
}
