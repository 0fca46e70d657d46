//! Combines the patches of a list, so that the inserted elements can be read from its final state.

use driftwood_crdt::ListPatch;

/// Patches that are sorted and do not touch. Each `at` is therefore also an index in the final list.
#[derive(Default)]
pub(super) struct Splices(Vec<ListPatch>);

impl Splices {
    /// Adds a patch that applies to the result of all earlier ones.
    pub(super) fn add(&mut self, patch: ListPatch) {
        let end_of = |splice: &ListPatch| splice.at + splice.inserted;
        let (mut start, mut end) = (patch.at, patch.at + patch.deleted);
        let first = self.0.partition_point(|splice| end_of(splice) < start);
        let after = self.0.partition_point(|splice| splice.at <= end);
        let (mut deleted, mut inserted) = (0, 0);
        for splice in self.0.drain(first..after) {
            (start, end) = (start.min(splice.at), end.max(end_of(&splice)));
            deleted += splice.deleted;
            inserted += splice.inserted;
        }
        for splice in &mut self.0[first..] {
            splice.at = splice.at + patch.inserted - patch.deleted;
        }
        let combined = ListPatch {
            at: start,
            deleted: end - start - inserted + deleted,
            inserted: end - start - patch.deleted + patch.inserted,
        };
        if combined.deleted + combined.inserted > 0 {
            self.0.insert(first, combined);
        }
    }

    pub(super) fn all(&self) -> &[ListPatch] {
        &self.0
    }

    /// Whether a splice inserts the element at this index of the final list.
    pub(super) fn inserts(&self, index: usize) -> bool {
        let before = self.0.partition_point(|splice| splice.at <= index);
        (self.0[..before].last()).is_some_and(|splice| index < splice.at + splice.inserted)
    }
}
