//! Supplies the tombstones that a journal's deltas refer to.
//!
//! A journal loses the tombstones of an erased container, and never gets those that were garbage-collected before its base. Its
//! document may keep or regain both. A replay may also skip the one entry that has a tombstone.

use super::{Journal, JournalEntry, JournalError};
use crate::container::{BodyPayload, DeltaPayload};
use crate::doc::Doc;
use crate::model::{Dot, DotSet, Interval, MergeError, ReplicaId, VersionVector};
use crate::replica::Delta;

/// Returns the anchors that `doc` has within `version`, and their ancestors, as tombstones.
fn collect(doc: &Doc, anchors: &[Dot], version: &VersionVector) -> DeltaPayload {
    let (from, to) = (version, &VersionVector::new());
    (doc.inner.store()).collect_with(Interval { from, to }, anchors)
}

/// Returns a delta with only the tombstones that [`collect`] finds.
pub(super) fn of(doc: &Doc, anchors: &[Dot]) -> Delta {
    let mut delta = Delta::empty();
    delta.items = collect(doc, anchors, doc.version());
    if !delta.items.bodies.is_empty() {
        (delta.to, delta.complete) = (doc.version().clone(), false);
    }
    delta
}

/// Empties each container of a delta that is anchored to one of the `missing` elements, and whose content is all `erased`.
fn drop_erased_next_to(delta: &mut Delta, missing: &DotSet, erased: &DotSet) {
    for (_, body) in &mut delta.items.bodies {
        let mut alone = Delta::<DeltaPayload>::empty();
        alone.items.bodies.push((0, body.clone()));
        let is_anchored = alone.anchors().iter().any(|&it| missing.contains(it));
        if is_anchored && body.live().difference(erased).is_empty() {
            *body = BodyPayload::none(body.kind());
        }
    }
    delta.items.tidy();
    delta.items.omit_path();
}

/// All elements of a journal as tombstones. They are decoded on first use.
pub(super) struct TombstonePool<'a> {
    journal: &'a Journal,
    doc: Option<Doc>,
}

impl<'a> TombstonePool<'a> {
    pub(super) fn of(journal: &'a Journal) -> Self {
        Self { journal, doc: None }
    }

    /// Returns a document that has the tombstones and no content.
    pub(super) fn doc(&mut self) -> &Doc {
        let journal = self.journal;
        self.doc.get_or_insert_with(|| {
            let mut all = Delta::empty();
            let entries = || journal.tombstones.iter().chain(&journal.entries);
            entries().for_each(|it| all.to.merge(&it.to));
            let mut doc = Doc::new(ReplicaId::new(0));
            doc.keep_tombstones(true);
            // Whatever fails here is reported by the merge that lacks it.
            let _ = doc.merge(&all);
            entries().for_each(|it| _ = doc.restore_tombstones(&it.delta()));
            doc
        })
    }

    /// Merges a delta into `doc`, after giving `doc` the tombstones that it needs for that.
    pub(super) fn merge(&mut self, doc: &mut Doc, delta: &Delta) -> Result<(), MergeError> {
        let Err(error) = doc.merge(delta) else {
            return Ok(());
        };
        let MergeError::MissingAnchors { mut anchors } = error else {
            return Err(error);
        };
        let seen = doc.version().clone();
        anchors.extend(delta.anchors());
        anchors.retain(|&it| seen.contains(it));
        let items = collect(self.doc(), &anchors, &seen);
        if items
            .element_dots()
            .runs()
            .all(|it| seen.contains(it.start.plus(it.len - 1)))
        {
            doc.inner.store_mut().restore_tombstones(&items, &seen)?;
        }
        doc.merge(delta).map(drop)
    }
}

impl Journal {
    /// Returns the elements that a delta refers to, and that neither it nor the journal has.
    pub(super) fn unknown_anchors(&self, delta: &Delta) -> Vec<Dot> {
        let mut anchors = delta.anchors();
        anchors.retain(|&it| !self.elements.contains(it));
        if !anchors.is_empty() {
            let own = delta.elements();
            anchors.retain(|&it| !own.contains(it));
        }
        anchors
    }

    /// Takes the [unknown anchors](Self::unknown_anchors) of a delta from the `sources`. If they have dropped an erased container, the
    /// delta loses its erased content in that container.
    pub(super) fn missing_tombstones(
        &self,
        delta: &mut Delta,
        sources: &[&Doc],
    ) -> Result<Vec<Delta>, JournalError> {
        let (mut anchors, mut found) = (self.unknown_anchors(delta), Vec::new());
        for source in sources {
            if !anchors.is_empty() {
                let tombstones = of(source, &anchors);
                let elements = tombstones.elements();
                anchors.retain(|&it| !elements.contains(it));
                found.push(tombstones);
            }
        }
        if !anchors.is_empty() {
            let missing = anchors.iter().copied().collect();
            for source in sources {
                drop_erased_next_to(delta, &missing, source.inner.store().erased_dots());
            }
            anchors = self.unknown_anchors(delta);
            anchors.retain(|&it| missing.contains(it));
        }
        if !anchors.is_empty() {
            if self.version.includes(&delta.to) {
                return Err(MergeError::MissingAnchors { anchors }.into());
            }
            // A merge may not need every anchor.
            let mut trial = self.clone();
            trial.push_tombstones(&found);
            TombstonePool::of(&trial).merge(&mut trial.tip()?, delta)?;
        }
        Ok(found)
    }

    pub(super) fn push_tombstones(&mut self, all: &[Delta]) {
        for delta in all.iter().filter(|it| !it.is_empty()) {
            self.elements.extend(&delta.elements());
            self.tombstones.push(JournalEntry::of(delta));
        }
    }
}
