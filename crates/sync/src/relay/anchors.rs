//! Keeps a relay's log mergeable if the log lacks tombstones.
//!
//! A relay acknowledges a delta without merging it, which is safe while it has every tombstone. It lacks some after it was refilled from
//! a copy that had collected them. It then stores a [`Note`], and checks each later delta of that document before accepting it. The I/O layer
//! merges the delta into a copy, unless all of its anchors are known from an earlier merge.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, DotSet};

use crate::base::ids::DocumentKey;
use crate::relay::recovery;
use crate::state::context::Context;

/// No replica drops the tombstone of a younger element. Clients wait a week, and a writer's clock may be two days ahead.
const YOUNG: Duration = Duration::from_hours(4 * 24);

/// The most runs of elements that are remembered for all documents together, unless one document has more.
const RUNS_MAX: usize = 1 << 17;

#[derive(Debug, Default)]
pub(crate) struct Anchors {
    pub(crate) is_enabled: bool,
    /// The elements that each document is known to have. `None` means that the document cannot be merged, so its deltas pass unchecked.
    known: BTreeMap<DocumentKey, Option<DotSet>>,
    /// An upper bound on the runs in `known`, plus one for each document.
    runs: usize,
}

impl Anchors {
    /// Whether a delta must be merged into a copy before it is accepted.
    pub(crate) fn needs_check(&self, cx: &Context, key: DocumentKey, delta: &Delta) -> bool {
        let document = cx.documents.get(key).filter(|_| self.is_enabled);
        let Some(document) = document.filter(|it| it.lacks_tombstones()) else {
            return false;
        };
        let known = self.known.get(&key);
        let is_doubtful = |dot| {
            document.version.contains(dot)
                && known.is_none_or(|it| it.as_ref().is_some_and(|it| !it.contains(dot)))
        };
        delta.anchors().into_iter().any(is_doubtful)
    }

    /// Examines a delta that is about to be accepted.
    pub(crate) fn note(&mut self, cx: &mut Context, key: DocumentKey, delta: &Delta) {
        let old_ms = cx.now.as_millis().saturating_sub(YOUNG.as_millis() as u64);
        let Some(document) = cx.documents.get_mut(key).filter(|_| self.is_enabled) else {
            return;
        };
        if !document.lacks_tombstones() && delta.may_lack_tombstones(old_ms) {
            document.recovery.get_or_insert_default().lacks_tombstones = true;
        } else if let Some(Some(known)) = self.known.get_mut(&key) {
            // A merge ignores the older tombstones in a delta, unless it needs them.
            let (elements, before) = (delta.elements(), known.run_count());
            for run in elements.runs() {
                if !document.version.contains(run.start) {
                    known.insert_run(run);
                }
            }
            self.runs += known.run_count().saturating_sub(before);
            self.trim(key);
        }
        let recovery = document.recovery.as_ref();
        if recovery.is_some_and(|it| it.lacks_tombstones && !it.notes.lacks_tombstones) {
            recovery::store_notes(cx, key);
        }
    }

    /// Records the elements that a merge has found.
    pub(crate) fn learn(&mut self, key: DocumentKey, elements: Option<DotSet>) {
        self.runs += 1 + elements.as_ref().map_or(0, DotSet::run_count);
        self.known.insert(key, elements);
        self.trim(key);
    }

    /// Forgets a document's elements, because its store may have lost some.
    pub(crate) fn forget(&mut self, key: DocumentKey) {
        self.known.remove(&key);
    }

    fn trim(&mut self, kept: DocumentKey) {
        if self.runs > RUNS_MAX {
            self.known.retain(|&key, _| key == kept);
            self.runs = 0;
        }
    }
}
