//! Tells an author that a concurrent deletion has hidden an edit, and decides when such edits are removed.

use driftwood_crdt::{Doc, HiddenEdit};
use driftwood_sync::family;

use super::Document;
use super::io::{Content as _, Event, Shell};

/// The time between two searches for old hidden edits.
const SEARCH_INTERVAL_MS: u64 = 60 * 60 * 1_000;

impl<S: Shell> Document<S> {
    /// Returns whether this device wrote a part of an edit. Its tabs and its earlier sessions have IDs of one [`family`].
    pub fn has_written(&self, edit: &HiddenEdit) -> bool {
        let ids = self.ids.borrow();
        let is_own = |id| (ids.used().iter()).any(|&own| own == id || family::are_related(own, id));
        edit.authors.iter().copied().any(is_own)
    }

    /// Emits [`Event::EditHidden`] for this device's edits that the merges since the last call have hidden.
    pub fn report_hidden_edits(&self) {
        let content = self.content();
        let edits = content.with_doc(Doc::take_newly_hidden);
        for edit in edits.into_iter().flatten() {
            if self.has_written(&edit) {
                // The deletion may be a week old already, and the app needs time to offer the edit.
                self.state_mut().hidden_search_ms = self.now_ms();
                content.emit(Event::EditHidden(edit));
            }
        }
    }

    /// Returns whether a search is due, and finds edits that have been hidden for a week.
    ///
    /// The document must have its peers' changes. Otherwise it could miss an undo of the deletion, and remove content that they show.
    pub(super) fn finds_old_hidden_edits(&self) -> bool {
        let now_ms = self.now_ms();
        if now_ms.abs_diff(self.state().hidden_search_ms) < SEARCH_INTERVAL_MS {
            return false;
        }
        let found = (self.content()).with_doc(|doc| doc.has_old_hidden_edits(now_ms));
        if found.is_some() {
            self.state_mut().hidden_search_ms = now_ms;
        }
        found == Some(true)
    }

    fn now_ms(&self) -> u64 {
        self.client.system_time().as_millis()
    }
}
