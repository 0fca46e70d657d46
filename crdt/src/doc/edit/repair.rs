//! Repeats erasures and deletions in the copies that other replicas have made concurrently.
//!
//! A repair is an ordinary edit, so replicas that do not know links converge too. Several replicas may repair at once.

use super::{Edit, NodeEdit};
use crate::container::Body;
use crate::doc::Doc;
use crate::model::{DotSet, EditError, Path};

impl Doc {
    /// Returns whether [`Edit::repair_copies`] has anything to do. O(erasures + copies).
    pub fn needs_repair(&self) -> bool {
        let state = self.inner.store();
        !state.alive(&state.copies.late_deletions).is_empty()
            || !state.unerased_copies().is_empty()
            || !state.abandoned(None).is_empty()
    }

    /// Like [`Self::needs_repair`], but it returns `false` in O(1) unless a link or an erasure was added since the last call.
    #[doc(hidden)]
    pub fn newly_needs_repair(&mut self) -> bool {
        std::mem::take(&mut self.inner.store_mut().copies.is_unchecked) && self.needs_repair()
    }
}

impl Edit<'_> {
    /// Erases the copies of erased content that a concurrent undo, revert or move has made. It also removes the [hidden edits](Doc::hidden_edits) in
    /// containers that were erased, or deleted a week ago. Call it after a merge if
    /// [`Doc::needs_repair`]. The npm package and the Rust client do so themselves.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, ReplicaId, UndoManager};
    /// let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// ada.edit(0).text("code").insert(0, "4471")?;
    /// ben.merge(&ada.edit(0).commit())?;
    ///
    /// let mut undo = UndoManager::default();
    /// ada.edit_recorded(1, &mut undo).text("code").delete(0..4)?;
    /// let _ = undo.undo(&mut ada, 2);
    /// ben.edit(3).text("code").erase(0..4)?;
    ///
    /// ben.merge(&ada.delta_since(ben.version()))?;
    /// assert!(ben.needs_repair());
    /// ben.edit(4).repair_copies()?;
    /// assert_eq!(ben.text("code").to_string(), "");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`EditError::Limit`] if the document cannot take another change from this replica.
    pub fn repair_copies(&mut self) -> Result<(), EditError> {
        let state = self.inner.store();
        let (mut late, mut erased) = (state.alive(&state.copies.late_deletions), DotSet::new());
        for text in state.texts_of(&late) {
            erased.extend(&text.copies(false).of(state.erased_dots()));
        }
        erased = erased.intersection(&late);
        erased.extend(&state.unerased_copies());
        self.at(&Path::top()).erase_copies(erased)?;
        let state = self.inner.store_mut();
        if state.containers.has_deletions() {
            // Erasing the copy of a link may have hidden more.
            state.containers.look();
            let hidden = state.abandoned(None);
            self.at(&Path::top()).erase_copies(hidden)?;
        }
        let cutoff = crate::doc::hidden::cutoff(self.inner.change().stamp().millis());
        late.extend(&self.inner.store().abandoned(Some(cutoff)));
        self.at(&Path::top()).delete_anywhere(&late).map(drop)
    }

    /// Deletes live dots in any containers, as one change that no undo manager records.
    ///
    /// # Errors
    /// If the document cannot take another change from this replica.
    #[doc(hidden)]
    pub fn delete_dots(&mut self, dots: &DotSet) -> Result<(), EditError> {
        self.at(&Path::top()).delete_anywhere(dots).map(drop)
    }
}

impl NodeEdit<'_> {
    /// Deletes and erases dots in any containers.
    pub(super) fn erase_copies(&mut self, mut dots: DotSet) -> Result<(), EditError> {
        dots.extend(&self.delete_anywhere(&dots)?);
        self.record_erasure(dots, false).map(drop)
    }

    /// Deletes the live ones of `dots`, and the marks that then cover nothing. Returns those marks. Unlike an ordinary deletion, it
    /// never creates the containers on the path again.
    pub(super) fn delete_anywhere(&mut self, dots: &DotSet) -> Result<DotSet, EditError> {
        let (dots, mut marks) = (self.state.holders(dots), DotSet::new());
        if dots.is_empty() {
            return Ok(marks);
        }
        self.change.check_room()?;
        let chars = self.state.with_revived(&dots);
        self.state.delete(&dots, self.events);
        for (part, id) in chars.runs().flat_map(|run| self.state.dot_index.of(run)) {
            if let Body::Text(text) = &self.state.get(id).body {
                let mut rest = part;
                while rest.len > 0 && !text.marks.is_empty() {
                    marks.extend(&text.empty_marks_at(rest.start));
                    let len = text.chars.side_by_side(rest);
                    (rest.start, rest.len) = (rest.start.plus(len), rest.len - len);
                }
            }
        }
        self.state.delete(&marks, self.events);
        let by = self.change.dot();
        self.change.removed(by, dots.runs().chain(marks.runs()));
        Ok(marks)
    }
}
