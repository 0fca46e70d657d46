//! An index from dots to the containers that hold them.

use super::ContainerId;
use crate::model::{Dot, DotMap, DotRun, Insert};

/// The container of every live dot and tombstone.
#[derive(Clone, Default, Debug)]
pub(crate) struct DotIndex {
    runs: DotMap,
}

impl DotIndex {
    /// Records that these dots are in the container `id`.
    #[inline]
    pub(crate) fn insert(&mut self, id: ContainerId, runs: impl IntoIterator<Item = DotRun>) {
        for run in runs {
            self.runs.insert(run, id);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Removes a run of dots from the index. The run must lie within a single indexed run.
    pub(crate) fn remove(&mut self, run: DotRun) {
        self.runs.remove(run);
    }

    /// Returns the indexed parts of `run`, each with its container.
    pub(crate) fn of(&self, run: DotRun) -> Vec<(DotRun, ContainerId)> {
        self.runs.parts_in(run).collect()
    }

    /// Like [`Self::of`], with a callback.
    pub(crate) fn each_of(&self, run: DotRun, mut each: impl FnMut(DotRun, ContainerId)) {
        self.runs.parts_in(run).for_each(|(run, id)| each(run, id));
    }

    /// Returns the first indexed part of `run` and its container.
    pub(crate) fn first_of(&self, run: DotRun) -> Option<(DotRun, ContainerId)> {
        self.runs.first_in(run)
    }

    /// Like [`Self::first_of`], but caches the position for the next lookup.
    pub(super) fn seek(&mut self, run: DotRun) -> Option<(DotRun, ContainerId)> {
        (run.len > 0).then(|| self.runs.seek_in(run))?
    }

    /// Indexes the dots of many containers in bulk. Returns a dot that was indexed twice, if there
    /// is one.
    pub(crate) fn insert_all(&mut self, mut runs: impl FnMut(Insert<'_>)) -> Option<Dot> {
        self.runs.insert_all(&mut runs)
    }

    /// Counts the dots indexed for a container.
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn count(&self, id: ContainerId) -> u64 {
        let runs = self.runs.iter().filter(|(_, home)| *home == id);
        runs.map(|(run, _)| run.len).sum()
    }
}
