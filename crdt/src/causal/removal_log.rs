//! A bounded log of recent removals, which lets a replica export incremental deltas.

use std::collections::VecDeque;

use super::change::{Removal, Removals, RemovedRun};
use crate::model::VersionVector;
use crate::model::{Agent, Agents, Dot, DotRun, DotSet, Interval, LocalId, Minute, ReplicaId};
use crate::util::{ChunkedVec, Position};

/// The layout of a log entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Direction {
    /// One change removed a range of consecutive dots.
    Run,
    /// Consecutive changes each removed one dot, in ascending order, as with the Delete key.
    Up,
    /// Consecutive changes each removed one dot, in descending order, as with the Backspace key.
    Down,
}

/// A 32-byte log entry. It describes either one change that removed a range of dots, or consecutive changes that
/// each removed one dot, adjacent to the previous one.
#[derive(Clone, Copy, Debug)]
struct LogEntry {
    /// The sequence number of the first change.
    by: u64,
    /// The sequence number of the first removed dot.
    start: u64,
    /// The number of removed dots, with the [`Direction`] in the low two bits.
    many: u64,
    minute: Minute,
    /// The replica that created the removed dots, as an [`Agent`] index, and the bit [`OVERWRITE`]. They share a `u32` so that the
    /// entry has no padding and is cheaper to copy.
    whose: u32,
}

/// Marks an entry whose removed dots are overwritten map values.
const OVERWRITE: u32 = 1 << Agent::BITS;

impl LogEntry {
    fn new(gone: RemovedRun, minute: Minute, whose: Agent) -> Self {
        let RemovedRun {
            by,
            run,
            is_overwrite,
        } = gone;
        Self {
            by,
            start: run.start.seq,
            many: run.len << 2 | Direction::Run as u64,
            minute,
            whose: u32::from(whose) | (u32::from(is_overwrite) * OVERWRITE),
        }
    }

    fn is_overwrite(&self) -> bool {
        self.whose & OVERWRITE != 0
    }

    fn direction(&self) -> Direction {
        match self.many & 3 {
            0 => Direction::Run,
            1 => Direction::Up,
            _ => Direction::Down,
        }
    }

    /// Returns the number of changes.
    fn count(&self) -> u64 {
        match self.direction() {
            Direction::Run => 1,
            Direction::Up | Direction::Down => self.many >> 2,
        }
    }

    /// Returns the sequence number of the last change.
    fn last(&self) -> u64 {
        self.by + self.count() - 1
    }

    /// Returns the first sequence number and the length of the run that the `i`th change removed.
    fn nth(&self, i: u64) -> (u64, u64) {
        match self.direction() {
            Direction::Run => (self.start, self.many >> 2),
            Direction::Up => (self.start + i, 1),
            Direction::Down => (self.start - i, 1),
        }
    }

    /// Keeps the first `count` changes of an entry that has more.
    fn shorten(&mut self, count: u64) {
        let direction = if count == 1 {
            Direction::Run
        } else {
            self.direction()
        };
        self.many = count << 2 | direction as u64;
    }

    /// Absorbs `next` if it continues this entry, and returns whether it did.
    #[inline(always)]
    fn extend(&mut self, next: &Self) -> bool {
        const ONE: u64 = 1 << 2 | Direction::Run as u64;
        let count = self.count();
        if next.many != ONE
            || (self.minute, self.whose) != (next.minute, next.whose)
            || self.by + count != next.by
            || count >= COUNT_MAX
        {
            return false;
        }
        let (up, down) = (self.start + count, self.start.checked_sub(count));
        let direction = match self.direction() {
            Direction::Run if self.many != ONE => return false,
            Direction::Run | Direction::Up if next.start == up => Direction::Up,
            Direction::Run | Direction::Down if Some(next.start) == down => Direction::Down,
            _ => return false,
        };
        self.many = (count + 1) << 2 | direction as u64;
        true
    }
}

/// A log of recent removals. A peer that needs removals older than the oldest entry receives the whole state instead.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovalLog {
    /// The replicas that made a removal or authored a removed dot.
    names: Agents,
    /// The log entries of each replica, indexed by `Agent` and sorted by the sequence number of the removing change.
    entries: Vec<ChunkedVec<LogEntry>>,
    /// The total number of entries.
    len: usize,
    /// The number of entries for overwritten values.
    overwrites: usize,
    /// The deletions that overwrites have pushed out of the log, if there are any.
    displaced: Option<Box<Displaced>>,
    /// The eviction queue, oldest first. Each item is a replica index and the number of entries that it added in a row.
    order: VecDeque<(Agent, usize)>,
    /// Removals by changes up to this version may be missing.
    floor: VersionVector,
    /// The version ranges for which the log is missing removals. A merged delta may omit the removal of a dot that was both
    /// created and removed within the delta's range.
    gaps: Gaps,
    /// The change at which the last eviction stopped, because `trim` was asked to keep that change's entry.
    kept: Option<Dot>,
    /// Whether eviction is suspended, because a transaction may take entries back.
    pub(crate) is_pinned: bool,
}

/// Evicted entries that are no overwrites. They are useless for deltas, but [`RemovalLog::deletions_since`] still returns them.
///
/// There are at most as many as the log has overwrites. Together, they and the log therefore hold the deletions that the log would
/// hold without any overwrite.
#[derive(Clone, Debug)]
struct Displaced {
    /// The entries with their authors, in the order of eviction.
    entries: VecDeque<(ReplicaId, LogEntry)>,
    /// Deletions by changes up to this version may be missing.
    floor: VersionVector,
}

impl Displaced {
    /// Drops the oldest entries beyond `len`.
    fn trim(&mut self, len: usize) {
        let excess = self.entries.len().saturating_sub(len);
        for (replica, entry) in self.entries.drain(..excess) {
            self.floor.advance(replica, entry.last());
        }
    }
}

/// The number of entries above which the oldest are evicted.
const RECORDS_MAX: usize = 4_096;

/// Eviction trims the log to this many entries below [`RECORDS_MAX`].
const EVICTION_BATCH: usize = 64;

/// The maximum number of changes per entry. It is limited because eviction cannot drop part of an entry.
const COUNT_MAX: u64 = 256;

/// The maximum number of dot ranges that [`RemovalLog::with_aliases`] collects. It is limited because `Edit::erase`
/// stores the result in the document permanently.
const ALIASES_MAX: usize = 1_024;

/// The most removed runs that accompany a whole state. Each takes a few bytes.
const LATEST_RUNS_MAX: usize = 1_024;

impl RemovalLog {
    /// Creates a log that lacks the removals up to `floor`.
    pub(crate) fn after(floor: VersionVector) -> Self {
        Self {
            floor,
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Logs removals made by the replica `of`. They are usually newer than all logged entries of that replica.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn push(
        &mut self,
        of: ReplicaId,
        minute: Minute,
        all: impl Iterator<Item = RemovedRun>,
    ) {
        let agent = self.names.add(of);
        if self.entries.len() <= usize::from(agent) {
            self.make_room(agent);
        }
        let entries = &mut self.entries[usize::from(agent)];
        let before = entries.len();
        for gone in all {
            let entry = LogEntry::new(gone, minute, self.names.add(gone.run.start.replica));
            let last = entries.last_mut();
            let is_last = last.as_ref().is_none_or(|last| last.by <= entry.by);
            if !is_last {
                let by = entry.by;
                entries.insert(entries.seek(move |other| other.by <= by), entry);
            } else if last.is_some_and(|last| last.extend(&entry)) {
                continue;
            } else {
                entries.push(entry);
            }
            self.overwrites += usize::from(gone.is_overwrite);
        }
        let added = entries.len() - before;
        if added > 0 {
            self.len += added;
            match self.order.back_mut() {
                Some((same, count)) if *same == agent => *count += added,
                _ => self.order.push_back((agent, added)),
            }
        }
    }

    /// Logs the runs that one change removed.
    #[inline(never)]
    pub(crate) fn push_of(&mut self, by: Dot, minute: Minute, runs: &[DotRun], is_overwrite: bool) {
        let gone = runs.iter().map(|&run| RemovedRun {
            by: by.seq,
            run,
            is_overwrite,
        });
        self.push(by.replica, minute, gone);
    }

    #[cold]
    fn make_room(&mut self, agent: Agent) {
        let count = usize::from(agent) + 1;
        if self.entries.is_empty() {
            // Allocate no spare capacity at first, because most documents have only one author.
            self.entries.reserve_exact(count);
        }
        self.entries.resize_with(count, ChunkedVec::default);
    }

    /// Logs the removals of the changes that are not in `seen`.
    pub(crate) fn extend(
        &mut self,
        removals: &Removals,
        seen: &VersionVector,
        is_overwritten: &dyn Fn(Dot) -> bool,
    ) {
        for (&by, removal) in removals.iter().filter(|&(&by, _)| !seen.contains(by)) {
            let is_overwrite = matches!(removal.split_links().0, &[DotRun { start, len: 1 }] if is_overwritten(start));
            self.push_of(by, removal.minute, &removal.runs, is_overwrite);
        }
    }

    /// Evicts the oldest entries if the log is over its limit. Never evicts the removals that the replica of `kept` made
    /// after that dot.
    #[inline]
    pub(crate) fn trim(&mut self, kept: Dot) {
        let is_kept = |last: Dot| last.replica == kept.replica && last.seq > kept.seq;
        if self.len > RECORDS_MAX && !self.is_pinned && !self.kept.is_some_and(is_kept) {
            self.drop_oldest(is_kept);
        }
    }

    /// Evicts the oldest entries in a batch, because removing several adjacent entries costs no more than removing one.
    #[inline(never)]
    fn drop_oldest(&mut self, is_kept: impl Fn(Dot) -> bool) {
        self.kept = None;
        if self.overwrites > 0 && self.displaced.is_none() {
            let (entries, floor) = (VecDeque::new(), self.floor.clone());
            self.displaced = Some(Box::new(Displaced { entries, floor }));
        }
        while let Some((agent, count)) = self.order.front_mut() {
            let (floor, kept) = (&mut self.floor, &mut self.kept);
            let replica = self.names.replica(*agent);
            let mut left = self
                .len
                .saturating_sub(RECORDS_MAX - EVICTION_BATCH)
                .min(*count);
            let entries = &mut self.entries[usize::from(*agent)];
            let dropped = entries.remove_while(Position::default(), |entry| {
                let last = Dot::new(replica, entry.last());
                if left == 0 {
                    return false;
                }
                if is_kept(last) {
                    *kept = Some(last);
                    return false;
                }
                left -= 1;
                floor.advance(last.replica, last.seq);
                if entry.is_overwrite() {
                    self.overwrites -= 1;
                } else if let Some(displaced) = &mut self.displaced {
                    displaced.entries.push_back((replica, *entry));
                }
                true
            });
            self.len -= dropped;
            *count -= dropped;
            if *count == 0 {
                self.order.pop_front();
            }
            if dropped == 0 || self.kept.is_some() {
                break;
            }
        }
        if let Some(displaced) = &mut self.displaced {
            displaced.trim(self.overwrites);
        }
    }

    /// Drops the removals of the changes in `new`, which follow `version`. The log must have been pinned since that version.
    pub(crate) fn take_back(&mut self, new: &DotSet, version: &VersionVector) {
        for first in new.runs().map(|run| run.start) {
            let agent = self.names.find(first.replica);
            let Some(entries) = agent.and_then(|it| self.entries.get_mut(usize::from(it))) else {
                continue;
            };
            while let Some((at, entry)) = entries
                .last_before(|_| true)
                .filter(|it| it.1.by >= first.seq)
            {
                self.overwrites -= usize::from(entry.is_overwrite());
                entries.remove(at);
                self.len -= 1;
                if let Some((_, count)) = self.order.back_mut() {
                    *count -= 1;
                }
                if self.order.back().is_some_and(|it| it.1 == 0) {
                    self.order.pop_back();
                }
            }
            if let Some(last) = entries.last_mut().filter(|it| it.last() >= first.seq) {
                last.shorten(first.seq - last.by);
            }
        }
        self.gaps.0.retain(|(_, to)| version.includes(to));
    }

    /// Records that a merged delta omitted the removals of dots that were both created and removed within `interval`.
    pub(crate) fn leave_gap(&mut self, interval: Interval<'_>) {
        if let Some(oldest) = self.gaps.add(interval) {
            self.floor.merge(&oldest);
            if let Some(displaced) = &mut self.displaced {
                displaced.floor.merge(&oldest);
            }
        }
    }

    /// Whether the log has every removal after `since`, even of dots that one merged delta both created and removed.
    pub(crate) fn has_all_since(&self, since: &VersionVector) -> bool {
        !self.gaps.are_after(since)
    }

    #[inline(always)]
    fn entries_of(&self, replica: ReplicaId) -> Option<&ChunkedVec<LogEntry>> {
        self.entries.get(usize::from(self.names.find(replica)?))
    }

    /// Visits every logged removal that the changes in `changes` made. Passes `each` the removing change's dot, its minute
    /// and the removed run. Stops when `each` returns `false`.
    pub(crate) fn each_of(
        &self,
        changes: DotRun,
        each: &mut dyn FnMut(Dot, Minute, DotRun) -> bool,
    ) {
        let Some(entries) = self.entries_of(changes.start.replica) else {
            return;
        };
        let from = entries.seek(|entry| entry.last() < changes.start.seq);
        for entry in entries.iter_from(from) {
            // One change may have several entries, so stop only at an entry that starts past the
            // range.
            if entry.by >= changes.end() {
                return;
            }
            let end = changes.end().min(entry.last() + 1);
            for seq in changes.start.seq.max(entry.by)..end {
                let by = Dot::new(changes.start.replica, seq);
                if !each(by, entry.minute, self.removed_by(entry, seq)) {
                    return;
                }
            }
        }
    }

    /// Returns the run of dots removed by the change with sequence number `by`, which must belong to `entry`.
    fn removed_by(&self, entry: &LogEntry, by: u64) -> DotRun {
        let (seq, len) = entry.nth(by - entry.by);
        let agent = entry.whose as Agent;
        let start = self.names.dot(LocalId { agent, seq });
        DotRun { start, len }
    }

    /// Returns the time and the removed dots of `by`, if `by` is its replica's last logged change and removed a
    /// single range. O(1).
    #[inline(always)]
    pub(crate) fn only_of(&self, by: Dot) -> Option<(Minute, DotRun)> {
        let (last, before) = self.entries_of(by.replica)?.tail().split_last()?;
        // If the change had removed a second range, that range would be in the previous entry.
        let is_only = last.last() == by.seq && (last.count() > 1 || before.last()?.last() < by.seq);
        is_only.then(|| (last.minute, self.removed_by(last, by.seq)))
    }

    /// Returns the removals of a replica's changes in `after + 1..=last`.
    pub(crate) fn between(&self, replica: ReplicaId, after: u64, last: u64) -> Removals {
        let mut removals = Removals::new();
        self.add_between(replica, after, last, &mut removals);
        removals
    }

    fn add_between(&self, replica: ReplicaId, after: u64, last: u64, removals: &mut Removals) {
        let start = Dot::new(replica, after + 1);
        let len = last.saturating_sub(after);
        self.each_of(DotRun { start, len }, &mut |by, minute, run| {
            add(removals, by, minute, run);
            true
        });
    }

    /// Returns `runs` and, transitively, the dots that they replaced, such as earlier values of a map key.
    /// Replacements that the log has evicted are missing.
    ///
    /// A text or list element replaces a dot only if undo restored it: the replaced dot is its ID before the
    /// deletion. The nth element of a restored run replaces the nth dot of the removed run.
    pub(crate) fn with_aliases(&self, runs: &[DotRun], is_element: impl Fn(Dot) -> bool) -> DotSet {
        let mut all: DotSet = runs.iter().copied().collect();
        let mut open = runs.to_vec();
        let mut found = 0;
        while let Some(run) = open.pop().filter(|_| found < ALIASES_MAX) {
            self.each_of(self.with_before(run), &mut |by, _, mut former| {
                let before = run.start.seq.saturating_sub(by.seq);
                if former.len > 1 && is_element(by) {
                    let end = former.len.min(run.end() - by.seq);
                    former.start = former.start.plus(before);
                    former.len = end.saturating_sub(before);
                } else if before > 0 {
                    former.len = 0;
                }
                // A link lists its original twice.
                if former.len > 0 && all.parts_in(former).next() != Some(former) {
                    found += 1;
                    open.push(former);
                    all.insert_run(former);
                }
                true
            });
        }
        all
    }

    /// Extends a range of changes backwards, to include the same replica's last earlier change that removed something.
    fn with_before(&self, run: DotRun) -> DotRun {
        let DotRun { start, len } = run;
        let before = self.entries_of(start.replica).and_then(|entries| {
            let next = entries.seek(|entry| entry.last() < start.seq);
            Some(entries.get(next.before()?)?.last())
        });
        let seq = before.unwrap_or(start.seq);
        DotRun {
            start: Dot { seq, ..start },
            len: len + start.seq - seq,
        }
    }

    /// Whether the log reaches back far enough for [`Self::since`].
    pub(crate) fn reaches(&self, since: &VersionVector) -> bool {
        since.includes(&self.floor) && !self.gaps.have(since)
    }

    /// Returns the removals after `since`, or `None` if the log does not reach back that far. Dots that one merged
    /// delta both created and removed may be missing. O(replicas + result).
    pub(crate) fn since(&self, since: &VersionVector, now: &VersionVector) -> Option<Removals> {
        self.reaches(since).then(|| self.kept_since(since, now))
    }

    /// Like [`Self::since`], but reaches further back, because it may omit the overwritten values up to [`Self::floor`].
    pub(crate) fn deletions_since(
        &self,
        since: &VersionVector,
        now: &VersionVector,
    ) -> Option<Removals> {
        let Some(displaced) = self.displaced.as_ref().filter(|_| !self.reaches(since)) else {
            return self.since(since, now);
        };
        if !since.includes(&displaced.floor) || self.gaps.have(since) {
            return None;
        }
        let mut removals = Removals::new();
        for &(replica, ref entry) in &displaced.entries {
            for seq in entry.by.max(since.get(replica) + 1)..=entry.last() {
                let run = self.removed_by(entry, seq);
                add(&mut removals, Dot::new(replica, seq), entry.minute, run);
            }
        }
        for (replica, last) in now.iter() {
            self.add_between(replica, since.get(replica), last, &mut removals);
        }
        Some(removals)
    }

    /// The version up to which removals may be missing.
    pub(crate) fn floor(&self) -> &VersionVector {
        &self.floor
    }

    /// Returns the removals of each replica's latest changes, up to [`LATEST_RUNS_MAX`] runs in all.
    pub(crate) fn latest(&self, now: &VersionVector) -> Removals {
        let mut latest = Removals::new();
        for changes in [1 << 8, 1 << 10, 1 << 12, 1 << 14, 1 << 16] {
            let since = now.iter().filter(|it| it.1 > changes);
            let more = self.kept_since(&since.map(|it| (it.0, it.1 - changes)).collect(), now);
            if more.values().map(|it| it.runs.len()).sum::<usize>() > LATEST_RUNS_MAX {
                break;
            }
            latest = more;
        }
        latest
    }

    /// Returns those removals after `since` that the log still has.
    pub(crate) fn kept_since(&self, since: &VersionVector, now: &VersionVector) -> Removals {
        let mut removals = Removals::new();
        for (replica, last) in now.iter() {
            self.add_between(replica, since.get(replica), last, &mut removals);
        }
        removals
    }
}

/// Appends a run to the removal of the change `by`.
fn add(removals: &mut Removals, by: Dot, minute: Minute, run: DotRun) {
    let runs = Vec::new();
    let removal = removals.entry(by);
    removal.or_insert(Removal { minute, runs }).runs.push(run);
}

/// The maximum number of version ranges in `Gaps`. Small in debug builds, so that tests reach it.
const GAPS_MAX: usize = if cfg!(debug_assertions) { 3 } else { 64 };

/// The version ranges for which the log is incomplete: a merged delta omitted the removals of dots created within
/// its own range. Only a peer whose version lies strictly inside such a range needs those removals.
#[derive(Clone, Debug, Default)]
pub(super) struct Gaps(Vec<(VersionVector, VersionVector)>);

impl Gaps {
    /// Records a version range for which the log is missing removals. If there are too many ranges, evicts the oldest and
    /// returns its end version.
    pub(super) fn add(&mut self, interval: Interval<'_>) -> Option<VersionVector> {
        let Interval { from, to } = interval;
        let replicas = to.iter().map(|(replica, _)| (replica, from.get(replica)));
        let from: VersionVector = replicas.filter(|&(_, seq)| seq > 0).collect();
        // Drop the ranges that the new range contains.
        self.0
            .retain(|(start, end)| !(start.includes(&from) && to.includes(end)));
        self.0.push((from, to.clone()));
        (self.0.len() > GAPS_MAX).then(|| self.0.remove(0).1)
    }

    /// Whether `version` lies strictly inside a version range for which the log is missing removals.
    pub(super) fn have(&self, version: &VersionVector) -> bool {
        self.0.iter().any(|(from, to)| {
            let mut replicas = to.iter();
            let has_some = replicas.any(|(replica, _)| version.get(replica) > from.get(replica));
            has_some && !version.includes(to)
        })
    }

    /// Whether the log is missing removals for any version range that `version` does not fully include.
    fn are_after(&self, version: &VersionVector) -> bool {
        self.0.iter().any(|(_, to)| !version.includes(to))
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use proptest::prelude::*;

    fn dot(replica: u64, seq: u64) -> Dot {
        Dot::new(ReplicaId::new(replica), seq)
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Each step is a replica, a number of changes to skip, the start and length of the removed
        /// run, a direction, a repeat count and a minute.
        #[test]
        fn removal_log_returns_same_removals_as_reference_model(
            steps in prop::collection::vec((0..2u64, 0..3u64, 1..40u64, 1..3u64, 0..3u64, 1..9u64, 0..2u32), 0..40),
            looks in prop::collection::vec((0..200u64, 0..200u64), 8),
        ) {
            let (mut log, mut model) = (RemovalLog::default(), Removals::new());
            let mut version = VersionVector::new();
            for (replica, skip, seq, len, direction, times, minute) in steps {
                let mut last = version.get(ReplicaId::new(replica)) + skip;
                let minute = Minute::new(minute);
                for i in 0..times {
                    last += 1;
                    let seq = match direction {
                        0 => seq + i,
                        1 => (seq + 8) - i,
                        _ => seq,
                    };
                    let runs = [DotRun { start: dot(1 - replica, seq), len }, DotRun { start: dot(replica, seq), len: 1 }];
                    let runs = runs[usize::from(len == 1)..].to_vec();
                    let one = Removals::from([(dot(replica, last), Removal { minute, runs })]);
                    log.extend(&one, &version, &|dot| dot.seq % 8 == 0);
                    log.extend(&one, &VersionVector::from_iter([(ReplicaId::new(replica), last)]), &|_| false);
                    model.extend(one);
                }
                version.advance(ReplicaId::new(replica), last);
            }
            prop_assert_eq!(log.since(&VersionVector::new(), &version), Some(model.clone()));
            for (after, last) in looks {
                let replica = ReplicaId::new(after % 2);
                let mut part = model.clone();
                part.retain(|by, _| by.replica == replica && by.seq > after && by.seq <= last);
                prop_assert_eq!(log.between(replica, after, last), part);
            }
        }
    }

    #[test]
    fn trimming_never_evicts_removals_made_after_the_protected_dot() {
        let mut log = RemovalLog::default();
        let all = 2 * RECORDS_MAX as u64;
        for seq in 1..=all {
            // Remove every other dot, so that entries cannot merge.
            let run = DotRun {
                start: dot(2, 2 * seq),
                len: 1,
            };
            log.push_of(dot(1, seq), Minute::default(), &[run], false);
            log.trim(dot(1, 10));
        }
        let now = VersionVector::from_iter([(ReplicaId::new(1), all)]);
        let since = |seq| log.since(&VersionVector::from_iter([(ReplicaId::new(1), seq)]), &now);
        assert_eq!(since(9), None);
        assert_eq!(
            since(10).map(|removals| removals.len() as u64),
            Some(all - 10)
        );
        log.trim(dot(1, all));
        let kept = (RECORDS_MAX - EVICTION_BATCH) as u64;
        let since = |seq| log.since(&VersionVector::from_iter([(ReplicaId::new(1), seq)]), &now);
        assert_eq!(since(all - kept - 1), None);
        let left = since(all - kept).map(|removals| removals.len() as u64);
        assert_eq!(left, Some(kept));
    }

    #[test]
    fn oldest_entries_are_evicted_first_regardless_of_replica() {
        let mut log = RemovalLog::default();
        let mut heard = Vec::new();
        let mut now = VersionVector::new();
        for i in 0..2 * RECORDS_MAX as u64 {
            // Switch replicas every five changes.
            let replica = 1 + i / 5 % 3;
            let by = dot(replica, now.get(ReplicaId::new(replica)) + 1);
            now.advance(by.replica, by.seq);
            let run = DotRun {
                start: dot(9, 2 * i + 1),
                len: 1 + i % 2,
            };
            log.push_of(by, Minute::default(), &[run], false);
            log.trim(dot(9, 0));
            heard.push((by, run));
        }
        let kept = log.len;
        assert!((RECORDS_MAX - EVICTION_BATCH..=RECORDS_MAX).contains(&kept));
        let (forgotten, left) = heard.split_at(heard.len() - kept);
        let floor: VersionVector = forgotten
            .iter()
            .map(|(by, _)| (by.replica, by.seq))
            .collect();
        let since = log
            .since(&floor, &now)
            .expect("the log reaches back to its floor");
        let payload: Vec<_> = since
            .iter()
            .map(|(&by, removal)| (by, removal.runs[0]))
            .collect();
        let mut left = left.to_vec();
        left.sort_unstable_by_key(|&(by, _)| by);
        assert_eq!(payload, left);
        for (forgotten, _) in floor.iter() {
            let one_less = floor
                .iter()
                .map(|(replica, seq)| (replica, seq - u64::from(replica == forgotten)));
            let before = one_less.collect();
            assert_eq!(
                log.since(&before, &now),
                None,
                "the log does not reach back before its floor"
            );
        }
    }
}
