//! Carries a journal over to the document that a replay has rebuilt.

use super::{Journal, JournalEntry};
use crate::doc::{Doc, Replay};
use crate::model::VersionVector;

impl Journal {
    /// Returns the journal of `doc`, which is the result of a replay. It keeps the versions and names that include no moved or
    /// skipped dot, and continues at `doc`. O(journal).
    ///
    /// It starts anew if those versions do not lead to `doc`, as after a skipped erasure, whose content this journal has dropped.
    #[must_use]
    pub fn after_replay(&self, replay: &Replay, doc: &Doc) -> Self {
        let is_kept = |it: &VersionVector| !replay.affects(it) && doc.version().includes(it);
        let mut journal = Self::empty();
        if is_kept(self.first()) {
            for entry in &self.entries {
                if is_kept(&entry.to) && entry.follows(&journal.version) {
                    journal.push(&entry.delta(), JournalEntry::clone(entry));
                }
            }
            for entry in &self.tombstones {
                journal.elements.extend(&entry.delta().elements());
                journal.tombstones.push(entry.clone());
            }
            journal.names.clone_from(&self.names);
            journal.names.retain(|it| is_kept(&it.version));
            let is_whole = |tip: Doc| tip.canonical() == doc.canonical();
            if journal.catch_up(doc).is_ok() && journal.tip().is_ok_and(is_whole) {
                return journal;
            }
        }
        Self::new(doc)
    }
}
