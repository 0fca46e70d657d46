//! Replica IDs, dots (change IDs) and sets of dots.

use std::fmt;

use super::version_vector::VersionVector;
use crate::util::ordered::{BTreeMap, RADIX_MIN, sort_bits, sort_by_key};
use crate::util::{chunked_vec, plain};

/// The ID of a change: its replica and a sequence number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The author.
    pub replica: ReplicaId,
    /// The sequence number. Each replica counts from 1 without gaps.
    pub seq: u64,
}

impl Dot {
    /// Creates the ID of change number `seq` by `replica`.
    pub const fn new(replica: ReplicaId, seq: u64) -> Self {
        Self { replica, seq }
    }

    /// Returns the same replica's dot `by` sequence numbers later.
    pub(crate) const fn plus(self, by: u64) -> Self {
        Self {
            replica: self.replica,
            seq: self.seq + by,
        }
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.replica, self.seq)
    }
}

/// A range of `len` consecutive dots of one replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DotRun {
    /// The first dot.
    pub start: Dot,
    /// The number of dots.
    pub len: u64,
}

impl DotRun {
    /// Returns the run of a single dot.
    pub(crate) const fn of(start: Dot) -> Self {
        Self { start, len: 1 }
    }

    /// Given that the dot `from` corresponds to `to`, returns the run that corresponds to this one.
    pub(crate) fn translate(self, from: Dot, to: Dot) -> Self {
        let start = to.plus(self.start.seq - from.seq);
        Self { start, ..self }
    }

    /// Iterates over the dots. Avoid this on untrusted runs, which can be extremely long.
    pub fn dots(self) -> impl Iterator<Item = Dot> {
        plain((0..self.len).map(move |i| self.start.plus(i)))
    }

    /// Returns the exclusive end of the sequence numbers.
    pub(crate) const fn end(self) -> u64 {
        self.start.seq + self.len
    }

    /// Counts the leading runs that have the same replica as the first. `runs` must be in dot
    /// order. O(log result).
    pub(crate) fn count_of_first(runs: &[Self]) -> usize {
        let is_its = |at: usize| runs[at].start.replica == runs[0].start.replica;
        chunked_vec::count_before(runs.len(), 0, is_its)
    }

    /// Returns `true` if the range contains `dot`.
    pub fn contains(&self, dot: Dot) -> bool {
        dot.replica == self.start.replica
            && dot.seq >= self.start.seq
            && dot.seq - self.start.seq < self.len
    }
}

/// A run-length-encoded set of dots.
#[derive(Clone, Default)]
pub struct DotSet {
    /// Holds a single run inline, which avoids an allocation.
    one: Option<DotRun>,
    /// Maps each run's first dot to its length. Runs neither touch nor overlap.
    runs: BTreeMap<Dot, u64>,
}

impl PartialEq for DotSet {
    fn eq(&self, other: &Self) -> bool {
        self.runs().eq(other.runs())
    }
}

impl Eq for DotSet {}

impl DotSet {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.one.is_none() && self.runs.is_empty()
    }

    /// Adds one dot.
    pub fn insert(&mut self, dot: Dot) {
        self.insert_run(DotRun { start: dot, len: 1 });
    }

    /// Adds a run. O(log runs + overlapped runs).
    pub fn insert_run(&mut self, run: DotRun) {
        if run.len == 0 {
            return;
        }
        match self.one.take() {
            None if self.runs.is_empty() => {
                self.one = Some(run);
                return;
            }
            None => {}
            Some(one) => {
                let (low, high) = (one.min(run), one.max(run));
                if low.start.replica == high.start.replica && high.start.seq <= low.end() {
                    let len = low.end().max(high.end()) - low.start.seq;
                    self.one = Some(DotRun { len, ..low });
                    return;
                }
                self.runs.insert(one.start, one.len);
            }
        }
        let (mut start, mut end) = (run.start, run.end());
        // Absorb the runs that touch or overlap the new one, last first.
        while let Some(other) = self.last_until(Dot::new(start.replica, end)) {
            if other.start.replica != start.replica || other.end() < start.seq {
                break;
            }
            (start, end) = (start.min(other.start), end.max(other.end()));
            self.runs.remove(&other.start);
        }
        self.runs.insert(start, end - start.seq);
    }

    /// Removes a run that the set contains whole. O(log runs).
    pub(crate) fn remove_run(&mut self, run: DotRun) {
        let Some(whole) = self.one.take().or_else(|| self.last_until(run.start)) else {
            return;
        };
        self.runs.remove(&whole.start);
        let len = run.start.seq - whole.start.seq;
        self.insert_run(DotRun { len, ..whole });
        let (start, len) = (run.start.plus(run.len), whole.end() - run.end());
        self.insert_run(DotRun { start, len });
    }

    /// Removes those dots of a run that the set contains.
    pub(crate) fn subtract_run(&mut self, run: DotRun) {
        for part in self.parts_in(run).collect::<Vec<_>>() {
            self.remove_run(part);
        }
    }

    /// Returns the last run in the map that starts at or before `dot`.
    fn last_until(&self, dot: Dot) -> Option<DotRun> {
        let (&start, &len) = self.runs.range(..=dot).next_back()?;
        Some(DotRun { start, len })
    }

    /// Adds every dot of `other`.
    pub fn extend(&mut self, other: &DotSet) {
        for run in other.runs() {
            self.insert_run(run);
        }
    }

    /// Returns the dots that are in both sets. O(runs).
    #[must_use]
    pub fn intersection(&self, other: &DotSet) -> DotSet {
        let parts = self.runs().flat_map(|run| other.parts_in(run));
        parts.collect()
    }

    /// Returns the dots that are not in `other`. O(runs).
    #[must_use]
    pub fn difference(&self, other: &DotSet) -> DotSet {
        let mut rest = DotSet::new();
        for run in self.runs() {
            let (mut seq, end) = (run.start.seq, run.start.seq + run.len);
            for part in other.parts_in(run) {
                rest.insert_run(DotRun {
                    start: Dot::new(run.start.replica, seq),
                    len: part.start.seq - seq,
                });
                seq = part.start.seq + part.len;
            }
            rest.insert_run(DotRun {
                start: Dot::new(run.start.replica, seq),
                len: end - seq,
            });
        }
        rest
    }

    /// Iterates in order over the parts of `run` that are in the set.
    pub(crate) fn parts_in(&self, run: DotRun) -> impl DoubleEndedIterator<Item = DotRun> + '_ {
        let (replica, first) = (run.start.replica, run.start.seq);
        let end = first + run.len;
        let before = self.runs.range(..run.start).next_back();
        let within = self.runs.range(run.start..run.start.plus(run.len));
        let all = before.into_iter().chain(within);
        let one = self.one.as_ref().map(|one| (&one.start, &one.len));
        let all = one.into_iter().chain(all);
        plain(all.filter_map(move |(&dot, &len)| {
            let (start, stop) = (dot.seq.max(first), (dot.seq + len).min(end));
            (dot.replica == replica && start < stop).then(|| DotRun {
                start: Dot::new(replica, start),
                len: stop - start,
            })
        }))
    }

    /// Returns the number of dots.
    pub fn len(&self) -> u64 {
        self.runs().map(|run| run.len).sum()
    }

    /// Returns `true` if the set contains `dot`. O(log runs).
    pub fn contains(&self, dot: Dot) -> bool {
        let run = self.one.or_else(|| self.last_until(dot));
        run.is_some_and(|run| run.contains(dot))
    }

    /// Whether the sets intersect. O(runs of `self` · log runs).
    pub(crate) fn meets(&self, other: &DotSet) -> bool {
        self.runs()
            .any(|run| other.parts_in(run).next_back().is_some())
    }

    /// Iterates over the runs in dot order.
    pub fn runs(&self) -> impl Iterator<Item = DotRun> + '_ {
        let many = self.runs.iter();
        let many = many.map(|(&start, &len)| DotRun { start, len });
        plain(self.one.into_iter().chain(many))
    }

    /// Iterates over the dots in order. Use [`Self::runs`] on untrusted sets, which can be
    /// extremely large.
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        plain(
            self.runs()
                .flat_map(|run| (0..run.len).map(move |i| run.start.plus(i))),
        )
    }

    /// Returns the number of runs.
    pub fn run_count(&self) -> usize {
        usize::from(self.one.is_some()) + self.runs.len()
    }
}

impl FromIterator<Dot> for DotSet {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut set = Self::new();
        for dot in dots {
            set.insert(dot);
        }
        set
    }
}

impl FromIterator<DotRun> for DotSet {
    fn from_iter<I: IntoIterator<Item = DotRun>>(runs: I) -> Self {
        let mut set = Self::new();
        for run in runs {
            set.insert_run(run);
        }
        set
    }
}

impl fmt::Debug for DotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set()
            .entries(self.runs().map(|r| (r.start, r.len)))
            .finish()
    }
}

/// The range of dots between two versions, such as the range that a delta covers.
#[derive(Clone, Copy, Debug)]
pub struct Interval<'a> {
    /// The exclusive lower bound.
    pub from: &'a VersionVector,
    /// The inclusive upper bound, for the replicas that have dots in the range.
    pub to: &'a VersionVector,
}

impl<'a> Interval<'a> {
    /// Returns `true` if the range contains `dot`.
    pub fn contains(&self, dot: Dot) -> bool {
        dot.seq > self.from.get(dot.replica) && dot.seq <= self.to.get(dot.replica)
    }

    /// Iterates over the replicas in the range, with their first and last sequence numbers.
    pub fn spans(self) -> impl Iterator<Item = (ReplicaId, u64, u64)> + 'a {
        plain(self.to.iter().filter_map(move |(replica, last)| {
            let first = self.from.get(replica) + 1;
            (first <= last).then_some((replica, first, last))
        }))
    }
}

/// The ID under which a replica writes its changes.
///
/// Use a random 64-bit number, not one derived from a user or device. Only one writer may use an ID
/// at a time, or different changes would get the same dot.
///
/// ```
/// use driftwood_crdt::ReplicaId;
/// assert_eq!(ReplicaId::new(0xbeef).to_string(), "000000000000beef");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ReplicaId(u64);

impl ReplicaId {
    /// Creates an ID from a number.
    pub const fn new(id: u64) -> Self {
        Self(id)
    }

    /// Returns the ID as a number.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{:x}", self.0)
    }
}

/// Sorts items by dot. No two items may have the same dot.
pub(crate) fn sort_dots<T: Copy>(items: &mut Vec<T>, dot: impl Fn(&T) -> Dot) {
    if items.is_sorted_by_key(&dot) {
        return;
    }
    if items.len() < RADIX_MIN {
        return sort_by_key(items, dot);
    }
    sort_bits(items, |item| dot(item).seq);
    if cfg!(target_arch = "wasm32") {
        return sort_bits(items, |item| dot(item).replica.get());
    }
    // Replica IDs use all 64 bits, but there are few of them. Sorting by each ID's index in sorted order needs
    // fewer radix passes.
    let mut all = std::collections::BTreeSet::new();
    let mut recent = [None; 2];
    for replica in items.iter().map(|item| Some(dot(item).replica)) {
        if !recent.contains(&replica) {
            recent = [replica, recent[0]];
            all.extend(replica);
        }
    }
    let replicas: Vec<ReplicaId> = all.into_iter().collect();
    let number = |replica| replicas.partition_point(|&other| other < replica);
    sort_bits(items, |item| number(dot(item).replica) as u64);
}

#[cfg(test)]
mod tests {

    use crate::testing::test;
    use crate::{Dot, DotRun, DotSet, ReplicaId};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn dot_set_behaves_like_reference_set(runs in prop::collection::vec((0u64..3, 1u64..40, 1u64..6), 0..30)) {
            let mut set = DotSet::new();
            let mut model = BTreeSet::new();
            for (replica, seq, len) in runs {
                let start = Dot::new(ReplicaId::new(replica), seq);
                set.insert_run(DotRun { start, len });
                model.extend((0..len).map(|i| start.plus(i)));
            }
            prop_assert_eq!(set.dots().collect::<Vec<_>>(), model.iter().copied().collect::<Vec<_>>());
            for replica in 0..3 {
                let one = |seq| DotSet::from_iter([Dot::new(ReplicaId::new(replica), seq)]);
                for seq in 1..50 {
                    let dot = Dot::new(ReplicaId::new(replica), seq);
                    prop_assert_eq!(set.meets(&one(seq)), model.contains(&dot));
                    let without = set.difference(&one(seq));
                    prop_assert!(!without.contains(dot));
                    let mut with = without.clone();
                    if model.contains(&dot) {
                        with.insert(dot);
                    }
                    prop_assert_eq!(&with, &set);
                    prop_assert_eq!(one(seq).difference(&set).is_empty(), model.contains(&dot));
                }
                for seq in 0..50 {
                    let dot = Dot::new(ReplicaId::new(replica), seq);
                    prop_assert_eq!(set.contains(dot), model.contains(&dot));
                }
            }
            let runs: Vec<_> = set.runs().collect();
            for pair in runs.windows(2) {
                prop_assert!(pair[0].start.replica != pair[1].start.replica
                    || pair[0].start.seq + pair[0].len < pair[1].start.seq, "runs touch");
            }
        }
    }
}
