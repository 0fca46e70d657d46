//! The permanent record of erased dots.

use crate::causal::DotStore;
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, DotSet, Interval, MergeError, ReplicaId, Timestamp};
use crate::util::ordered::BTreeMap;

/// The dots that each erasure lists. Entries hold no content and are permanent.
///
/// An erasure that lists its own dot also covers the copies of its other dots. Any other erasure may list a tombstone whose copy its
/// author has seen and kept.
#[derive(Clone, Default, Debug)]
pub(crate) struct Erasures {
    records: BTreeMap<Dot, Vec<DotRun>>,
    /// The dots erased by any of the erase operations in `records`.
    dots: DotSet,
    /// Those of them whose copies are covered too.
    covering: DotSet,
}

impl Erasures {
    /// Records that the operation `by` erased `runs`, which must be sorted and neither overlapping nor adjacent.
    pub(crate) fn insert(&mut self, by: Dot, runs: Vec<DotRun>) {
        let covers_copies = runs.iter().any(|run| run.contains(by));
        for run in &runs {
            self.dots.insert_run(*run);
            if covers_copies {
                self.covering.insert_run(*run);
            }
        }
        self.records.insert(by, runs);
    }

    /// Drops the erasures with these dots. O(erasures) if there are any.
    pub(super) fn take_back(&mut self, dots: &DotSet) {
        let has_one = |run: DotRun| {
            let mut records = self.records.range(run.start..run.start.plus(run.len));
            records.next().is_some()
        };
        if dots.runs().any(has_one) {
            for (by, runs) in std::mem::take(self).records {
                if !dots.contains(by) {
                    self.insert(by, runs);
                }
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the erase operations of `first`'s replica whose dots are `first` or later, each with the dots that it erased.
    pub(crate) fn after(&self, first: Dot) -> Vec<(Dot, Vec<DotRun>)> {
        if self.records.is_empty() {
            return Vec::new();
        }
        let records = self.records.range(first..);
        let own = records.take_while(|(by, _)| by.replica == first.replica);
        own.map(|(&by, runs)| (by, runs.clone())).collect()
    }

    /// Returns the dots of the erase operations themselves. They count as live dots, because erasures are never removed.
    pub(super) fn dots_of_records(&self) -> DotSet {
        self.records.keys().copied().collect()
    }

    /// All erased dots.
    pub(crate) fn dots(&self) -> &DotSet {
        &self.dots
    }

    /// The erased dots whose copies must be erased too.
    pub(crate) fn covering(&self) -> &DotSet {
        &self.covering
    }
}

impl DotStore for Erasures {
    /// Each erase operation's dot with the dots that it erased, sorted by the operation's dot.
    type Items = Vec<(Dot, Vec<DotRun>)>;
    type Effects = ();
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        if self.records.is_empty() {
            return Vec::new();
        }
        let spans = interval.spans();
        let records = spans.flat_map(|(replica, first, last)| {
            let range = Dot::new(replica, first)..=Dot::new(replica, last);
            self.records.range(range)
        });
        records.map(|(&by, runs)| (by, runs.clone())).collect()
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        Self::dots_of(&self.collect(interval))
    }

    fn dots_of(items: &Self::Items) -> DotSet {
        items.iter().map(|&(by, _)| by).collect()
    }

    fn max_stamp(_: &Self::Items, _: Option<ReplicaId>) -> Option<Timestamp> {
        None
    }

    fn check(&self, _: &Self::Items, _: &VersionVector) -> Result<(), MergeError> {
        Ok(())
    }

    fn join(&mut self, items: &Self::Items, (): (), seen: &VersionVector, (): &mut ()) {
        for (by, runs) in items.iter().filter(|(by, _)| !seen.contains(*by)) {
            self.insert(*by, runs.clone());
        }
    }

    fn remove(&mut self, dots: &DotSet, (): &mut ()) {
        // Erasures are permanent, so only a faulty or hostile peer lists the dot of an erase operation as removed.
        if !self.records.is_empty() {
            self.take_back(dots);
        }
    }
}
