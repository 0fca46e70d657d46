//! Work that has left a document, as steps that can be shown and made again.
//!
//! The steps hold only what the work has added. They name what it has replaced or deleted by its dots, so that a later erasure of
//! that content need not reach them.

mod encoding;
mod listing;
mod retry;
mod skipped;
mod step;

use super::Doc;
use super::replay::{Renumbering, Replay, dots_between};
use crate::model::{DotSet, Value, VersionVector};
use crate::replica::Delta;
pub(super) use skipped::SkippedWork;
use step::Step;

/// Changes that are no longer part of a document, from [`Replay::take_skipped`] or [`Self::of_copy`].
#[derive(Clone, Debug)]
pub struct SetAside {
    /// The version entries that the work had advanced.
    to: VersionVector,
    steps: Vec<Step>,
    /// The earlier dots that the work removes.
    removed: DotSet,
    /// The dots that it erases.
    erased: DotSet,
    changes: Value,
}

impl SetAside {
    fn new(to: VersionVector, steps: Vec<Step>, removed: DotSet, erased: DotSet) -> Self {
        let changes = step::describe(&steps);
        Self {
            to,
            steps,
            removed,
            erased,
            changes,
        }
    }

    /// Returns all of a copy's changes beyond `since`, for a copy that can no longer sync. With an empty version, that is the whole content.
    ///
    /// [`Self::changes`] lacks the deletions that the copy no longer [remembers](Doc::changes_since). A retry still makes them.
    pub fn of_copy(doc: &Doc, since: &VersionVector) -> Self {
        let (state, version) = (doc.inner.store(), doc.version());
        let earlier = dots_between(&VersionVector::new(), version);
        let earlier = earlier.difference(&dots_between(since, version));
        let (mut removed, mut listed) = (DotSet::new(), DotSet::new());
        for (&by, removal) in &doc.inner.removals().kept_since(since, version) {
            for &run in removal.split_links().0 {
                removed.insert_run(run);
                // A move or a restore lists cells that are no deleted elements.
                if !state.is_element(by) {
                    listed.insert_run(run);
                }
            }
        }
        if !doc.remembers_removals_since(since) {
            removed = earlier.difference(&doc.live_dots(false));
        }
        let removed = removed.intersection(&earlier);
        let returned = state.alive(&removed);
        let steps = listing::steps(
            doc,
            since,
            [&listed.intersection(&earlier), &returned],
            true,
        );
        let to = version.difference(since).collect();
        let erased = doc.erased_since(since);
        Self::new(to, steps, removed.difference(&returned), erased)
    }

    /// Returns the changes as a list of maps, in the form of a history's differences. Text offsets are in UTF-16 code units.
    ///
    /// No change has the field `removed`. The removal of characters or elements has their `count` instead.
    pub fn changes(&self) -> &Value {
        &self.changes
    }

    /// Returns the version entries that the work had advanced in the old copy. A change without content, such as the deletion of the
    /// whole document, appears only here.
    pub fn to(&self) -> &VersionVector {
        &self.to
    }

    /// Drops the content that a delta erases, and returns whether there was any.
    pub fn forget_erased(&mut self, delta: &Delta) -> bool {
        let erasures = delta.items.erasures.iter();
        let erased: DotSet = erasures.flat_map(|(_, runs)| runs).copied().collect();
        let is_hit = self.steps.iter().any(|it| it.is_erased_by(&erased));
        if is_hit {
            self.steps = step::without_erased(&self.steps, &erased);
            self.changes = step::describe(&self.steps);
        }
        is_hit
    }

    /// Renumbers the work's references after a later replay of its document.
    pub fn follow(&mut self, later: &Replay) {
        let part = |run| later.first_part(run);
        let mut numbers = Renumbering::new(&part);
        self.steps
            .iter_mut()
            .for_each(|it| it.renumber(&mut numbers));
        (self.removed, self.erased) = (numbers.set(&self.removed), numbers.set(&self.erased));
        self.changes = step::describe(&self.steps);
    }
}
