//! A run-length-encoded map from dots to `u32` values.

use std::iter;
use std::ops::Range;

use super::dot;
use super::dot::{Dot, DotRun};
use super::local_id::{Agent, Agents};
use crate::limits;
use crate::util::{ChunkedVec, Position, ordered, plain};

/// Maps dots to numbers. Consecutive dots with equal numbers share an entry.
#[derive(Clone, Default, Debug)]
pub(crate) struct DotMap {
    agents: Agents,
    runs: ChunkedVec<PackedRun>,
    /// The position of the last written entry, which the next insertion usually extends.
    last: Position,
    /// The unmapped dots that can be appended to the last written entry, and that entry's value, if known.
    room: Option<(DotRun, u32)>,
    /// The position of the last lookup.
    near: Position,
}

/// A callback that receives runs of dots and the `u32` value to map them to.
pub(crate) type Insert<'a> = &'a mut dyn FnMut(&[DotRun], u32);

/// A replica index in the high bits and a sequence number in the low bits.
type PackedDot = u128;

/// A map entry packed into 128 bits: the first dot, the `u32` value and the length. The length is a count shifted
/// left by a multiple of [`STEP`] bits, so even a very long run needs only a few entries.
#[derive(Clone, Copy, Debug)]
struct PackedRun(u128);

const SEQ_BITS: u32 = limits::SEQ_MAX.count_ones();

const LEN_BITS: u32 = u128::BITS - Agent::BITS - SEQ_BITS - u32::BITS;

const COUNT_BITS: u32 = LEN_BITS - 2;

const COUNT_MAX: u64 = (1 << COUNT_BITS) - 1;

const STEP: u32 = if cfg!(debug_assertions) { 5 } else { 14 };

/// The longest run that always fits in one entry. Longer lengths are stored with reduced precision, so such a run may need
/// several entries. Small in debug builds, for test coverage.
const LEN_MAX: u64 = if cfg!(debug_assertions) {
    32
} else {
    COUNT_MAX
};

/// `sort` uses merge sort if its input consists of at most this many already sorted stretches, and radix sort otherwise.
const PARTS_MAX: usize = 4;

/// A bulk insertion reinserts up to this many existing entries one by one. With more, it sorts them
/// together with the new entries.
const REINSERT_MAX: usize = 8;

impl PackedRun {
    /// Creates an entry for `len` dots, or for the longest prefix that one entry can represent.
    fn new(start: PackedDot, number: u32, len: u64) -> Self {
        let (mut steps, mut count) = (0, len);
        while count > if steps == 0 { LEN_MAX } else { COUNT_MAX } && steps < 3 {
            steps += 1;
            count = len >> (steps * STEP);
        }
        let len = u64::from(steps) << COUNT_BITS | count.min(COUNT_MAX);
        Self::short(start, number, len)
    }

    /// Creates an entry for a run of at most `LEN_MAX` dots, whose length is stored without a shift.
    fn short(start: PackedDot, number: u32, len: u64) -> Self {
        Self(Self::before(start) | PackedDot::from(number) << LEN_BITS | PackedDot::from(len))
    }

    /// Returns a search key for `dot`. An entry is less than the key if and only if it starts before `dot`.
    fn before(dot: PackedDot) -> u128 {
        dot << (u32::BITS + LEN_BITS)
    }

    /// Whether the entry is less than `limit`. Comparing 64-bit halves avoids an unpredictable branch in binary search.
    fn is_below(self, limit: u128) -> bool {
        let borrow = u64::from((self.0 as u64) < limit as u64);
        ((self.0 >> 64) as u64) < (limit >> 64) as u64 + borrow
    }

    fn start(self) -> PackedDot {
        self.0 >> (u32::BITS + LEN_BITS)
    }

    fn number(self) -> u32 {
        (self.0 >> LEN_BITS) as u32
    }

    fn len(self) -> u64 {
        let steps = (self.0 as u32 >> COUNT_BITS) % 4;
        (self.0 as u64 & COUNT_MAX) << (steps * STEP)
    }

    /// One past the last dot.
    fn end(self) -> PackedDot {
        self.start() + PackedDot::from(self.len())
    }

    fn has(self, dot: PackedDot) -> bool {
        let within = u64::try_from(dot.wrapping_sub(self.start()));
        within.is_ok_and(|within| within < self.len())
    }
}

fn seq(dot: PackedDot) -> u64 {
    dot as u64 & limits::SEQ_MAX
}

impl DotMap {
    /// Builds a map from (dot, value) pairs in any order.
    pub(crate) fn of(mut dots: Vec<(Dot, u32)>) -> Self {
        dot::sort_dots(&mut dots, |&(dot, _)| dot);
        let mut map = Self::default();
        map.insert_all(&mut |insert| {
            for &(start, number) in &dots {
                insert(&[DotRun { start, len: 1 }], number);
            }
        });
        map
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    fn key(agent: Agent, seq: u64) -> PackedDot {
        PackedDot::from(agent) << SEQ_BITS | PackedDot::from(seq)
    }

    /// Returns the packed dots of `run`. The range is empty if its replica is unknown.
    fn keys(&self, run: DotRun) -> Range<PackedDot> {
        let Some(agent) = self.agents.find(run.start.replica) else {
            return 0..0;
        };
        let start = Self::key(agent, run.start.seq);
        start..(start + PackedDot::from(run.len)).min(Self::key(agent, limits::SEQ_MAX) + 1)
    }

    fn entries_of(
        mut start: PackedDot,
        number: u32,
        mut left: u64,
    ) -> impl Iterator<Item = PackedRun> {
        iter::from_fn(move || {
            let entry = (left > 0).then(|| PackedRun::new(start, number, left))?;
            (start, left) = (entry.end(), left - entry.len());
            Some(entry)
        })
    }

    /// Maps the dots of `run` to `number`. They must be unmapped, or match one existing entry.
    #[inline]
    pub(crate) fn insert(&mut self, run: DotRun, number: u32) {
        match &mut self.room {
            Some((room, its))
                if (room.start, *its) == (run.start, number) && run.len <= room.len =>
            {
                room.start.seq += run.len;
                room.len -= run.len;
                let last = self
                    .runs
                    .get_mut(self.last)
                    .expect("the entry that `room` refers to exists");
                last.0 += PackedDot::from(run.len);
            }
            _ if run.len == 0 => {}
            _ => self.insert_anywhere(run, number),
        }
    }

    #[inline(never)]
    fn insert_anywhere(&mut self, run: DotRun, number: u32) {
        let start = Self::key(self.agents.add(run.start.replica), run.start.seq);
        let last = self.runs.last_mut().filter(|last| last.end() <= start);
        // New dots usually go at the end.
        if let Some(last) = last.filter(|_| run.len <= LEN_MAX) {
            let mut entry = PackedRun::new(start, number, run.len);
            self.last = if Self::extend(last, entry) {
                entry = *last;
                self.runs.last_place()
            } else {
                self.runs.push(entry)
            };
            let (start, len) = (run.start.plus(run.len), LEN_MAX - entry.len());
            self.room = Some((DotRun { start, len }, number));
            return;
        }
        for entry in Self::entries_of(start, number, run.len) {
            let last = self.runs.get_mut(self.last);
            if !last.is_some_and(|last| Self::extend(last, entry)) {
                self.insert_apart(entry);
            }
        }
        self.room = self.runs.get(self.last).map(|last| {
            let (start, len) = (run.start.plus(run.len), LEN_MAX.saturating_sub(last.len()));
            (DotRun { start, len }, number)
        });
    }

    /// Inserts in bulk all runs that `more` passes to its callback. Returns a dot that was mapped
    /// twice, if there is one.
    pub(crate) fn insert_all(&mut self, more: &mut dyn FnMut(Insert<'_>)) -> Option<Dot> {
        // If the map has few entries, take them out and reinsert them afterwards. Replica indexes are then assigned
        // in the order of the new runs, so input in dot order needs no sort.
        let is_few = self.runs.len() <= REINSERT_MAX;
        let few = is_few.then(|| std::mem::take(self));
        let mut entries = Vec::new();
        let (mut end, mut is_in_order) = (0, true);
        more(&mut |mut runs, number| {
            while let Some(first) = runs.first() {
                let agent = self.agents.add(first.start.replica);
                let key = |run: &DotRun| Self::key(agent, run.start.seq);
                is_in_order &= end <= key(first);
                // Most runs fit in one entry and do not continue the previous run.
                let plain = if end == key(first) {
                    0
                } else {
                    Self::count_plain(runs)
                };
                if plain > 0 {
                    let entry = |run: &DotRun| PackedRun::short(key(run), number, run.len);
                    // Leave room for the old entries, or reinserting one would copy the whole vector.
                    entries.reserve(plain + REINSERT_MAX);
                    entries.extend(runs[..plain].iter().map(entry));
                } else {
                    for entry in Self::entries_of(key(first), number, first.len) {
                        let last = entries.last_mut();
                        if !last.is_some_and(|last| Self::extend(last, entry)) {
                            entries.push(entry);
                        }
                    }
                }
                end = entries.last().map_or(0, |last: &PackedRun| last.end());
                runs = &runs[plain.max(1)..];
            }
        });
        let mut twice = None;
        if !is_in_order || !is_few {
            entries.extend(self.runs.iter());
            twice = Self::sort(&mut entries);
        }
        if let Some(few) = &few {
            for old in few.runs.iter() {
                let agent = self.agents.add(few.dot(old.start()).replica);
                let entry =
                    PackedRun::new(Self::key(agent, seq(old.start())), old.number(), old.len());
                twice = twice.or(Self::add_to(&mut entries, entry));
            }
        }
        self.runs = ChunkedVec::copied(&entries);
        (self.last, self.room, self.near) = Default::default();
        twice.map(|dot| self.dot(dot))
    }

    /// Counts the leading runs that can each be stored as one entry: they are short, of one replica, ascending and
    /// not adjacent.
    fn count_plain(runs: &[DotRun]) -> usize {
        let mut free = 0;
        let is_plain = |run: &&DotRun| {
            let is_apart = std::mem::replace(&mut free, run.end() + 1) <= run.start.seq;
            is_apart
                && run.start.replica == runs[0].start.replica
                && (1..=LEN_MAX).contains(&run.len)
        };
        runs.iter().take_while(is_plain).count()
    }

    fn dot(&self, key: PackedDot) -> Dot {
        Dot::new(self.agents.replica((key >> SEQ_BITS) as Agent), seq(key))
    }

    /// Inserts `entry` into sorted entries. Returns a dot that it shares with one of them, if any.
    fn add_to(entries: &mut Vec<PackedRun>, entry: PackedRun) -> Option<PackedDot> {
        let at = entries.partition_point(|other| other.end() <= entry.start());
        let next = entries.get(at).map(|next| next.start().max(entry.start()));
        entries.insert(at, entry);
        next.filter(|&dot| entry.has(dot))
    }

    /// Sorts entries and merges adjacent ones. Returns a dot that is in two entries, if any.
    fn sort(entries: &mut Vec<PackedRun>) -> Option<PackedDot> {
        let parts = entries.chunk_by(|a, b| a.start() <= b.start());
        if parts.take(PARTS_MAX + 1).count() > PARTS_MAX {
            ordered::sort_bits(entries, |entry| seq(entry.start()));
            ordered::sort_bits(entries, |entry| (entry.start() >> SEQ_BITS) as u64);
        } else {
            ordered::sort_by_key(entries, |entry| entry.start());
        }
        let mut twice = None;
        entries.dedup_by(|next, before| {
            if next.start() < before.end() {
                twice = twice.or(Some(next.start()));
            }
            Self::extend(before, *next)
        });
        twice
    }

    fn insert_apart(&mut self, entry: PackedRun) {
        let first = PackedRun::before(entry.start());
        let place = self.runs.seek(|other| other.is_below(first));
        if let Some(place) = place.before() {
            let before = self.runs.get_mut(place);
            if before.is_some_and(|before| Self::extend(before, entry)) {
                self.last = place;
                return;
            }
        }
        self.last = match self.runs.get_mut(place) {
            Some(same) if same.start() == entry.start() => {
                *same = entry;
                place
            }
            _ => self.runs.insert(place, entry),
        };
    }

    /// Appends `next` to `entry` if it continues it, and returns whether it did.
    #[inline]
    fn extend(entry: &mut PackedRun, next: PackedRun) -> bool {
        let is_continuation = entry.end() == next.start()
            && entry.number() == next.number()
            && entry.len() + next.len() <= LEN_MAX;
        if is_continuation {
            entry.0 += PackedDot::from(next.len());
        }
        is_continuation
    }

    /// Removes a run that lies within one entry.
    pub(crate) fn remove(&mut self, run: DotRun) {
        let gone = self.keys(run);
        // A cached position may be past the end of a chunk that has shrunk. Normalize it, because
        // inserting there would panic.
        let place = self.runs.at(self.first_from(gone.start));
        let Some(entry) = self.runs.get_mut(place) else {
            return;
        };
        let whole = *entry;
        if !whole.has(gone.start) {
            return;
        }
        let skip = (gone.start - whole.start()) as u64;
        let rest = whole.end().saturating_sub(gone.end) as u64;
        // `room` caches the unmapped dots after the last written entry. It stays valid only if this removal trims the start
        // of a short entry and leaves its end unchanged.
        if skip > 0 || rest == 0 || whole.len() > LEN_MAX {
            self.room = None;
        }
        if whole.len() > LEN_MAX {
            // The remainder may need several entries.
            self.runs.remove(place);
            let before = Self::entries_of(whole.start(), whole.number(), skip);
            let after = Self::entries_of(gone.end, whole.number(), rest);
            return before
                .chain(after)
                .for_each(|entry| self.insert_apart(entry));
        }
        let after = PackedRun::new(gone.end, whole.number(), rest);
        if skip > 0 {
            *entry = PackedRun::new(whole.start(), whole.number(), skip);
            if rest > 0 {
                self.runs.insert(place.after(), after);
            }
        } else if rest > 0 {
            *entry = after;
        } else {
            self.runs.remove(place);
        }
    }

    /// Returns the position of the first entry that starts after `dot`.
    fn seek_after(&self, dot: PackedDot) -> Position {
        let next = PackedRun::before(dot + 1);
        self.runs.seek(|entry| entry.is_below(next))
    }

    pub(crate) fn get(&self, dot: Dot) -> Option<u32> {
        let run = DotRun { start: dot, len: 1 };
        let dots = self.keys(run);
        let entry = self.runs.get(self.seek_after(dots.start).before()?)?;
        Some(Self::part_of(*entry, &dots, run)?.1)
    }

    /// Iterates in order over the parts of `run` that are in the map, each with its value.
    pub(crate) fn parts_in(&self, run: DotRun) -> impl Iterator<Item = (DotRun, u32)> + '_ {
        let dots = self.keys(run);
        let place = self.seek_after(dots.start);
        let entries = self.runs.iter_from(place.before().unwrap_or(place));
        let end = dots.end;
        let entries = entries.take_while(move |entry| entry.start() < end);
        plain(entries.filter_map(move |&entry| Self::part_of(entry, &dots, run)))
    }

    /// Returns the first item of [`Self::parts_in`].
    pub(crate) fn first_in(&self, run: DotRun) -> Option<(DotRun, u32)> {
        let dots = self.keys(run);
        let entry = self.runs.get(self.first_from(dots.start))?;
        Self::part_of(*entry, &dots, run)
    }

    /// Like [`Self::first_in`], but caches the position for the next lookup.
    pub(crate) fn seek_in(&mut self, run: DotRun) -> Option<(DotRun, u32)> {
        let dots = self.keys(run);
        self.near = self.first_from(dots.start);
        let entry = self.runs.get(self.near)?;
        Self::part_of(*entry, &dots, run)
    }

    /// Returns the position of the entry that contains `dot`, or else of the next entry.
    fn first_from(&self, dot: PackedDot) -> Position {
        // Try the cached positions of the last lookup and the last write before searching.
        if self.has(self.near, dot) {
            return self.near;
        }
        if self.has(self.last, dot) {
            return self.last;
        }
        let next = self.seek_after(dot);
        let before = next.before().filter(|&place| self.has(place, dot));
        before.unwrap_or(next)
    }

    fn has(&self, place: Position, dot: PackedDot) -> bool {
        let entry = self.runs.get(place);
        entry.is_some_and(|entry| entry.has(dot))
    }

    /// Intersects `run` with `entry`. `dots` is the packed form of `run`.
    fn part_of(entry: PackedRun, dots: &Range<PackedDot>, run: DotRun) -> Option<(DotRun, u32)> {
        let first = entry.start().max(dots.start);
        let len = entry.end().min(dots.end).checked_sub(first)? as u64;
        let start = run.start.plus((first - dots.start) as u64);
        (len > 0).then_some((DotRun { start, len }, entry.number()))
    }

    /// Iterates in dot order over the runs and the values that they map to.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (DotRun, u32)> + '_ {
        let of_replica = |agent| {
            let start = Dot::new(self.agents.replica(agent), 1);
            let len = limits::SEQ_MAX;
            self.parts_in(DotRun { start, len })
        };
        plain(self.agents.in_order().flat_map(of_replica))
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::ReplicaId;
    use crate::testing::test;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn runs() -> impl Strategy<Value = Vec<(bool, u64, u64, u64, u32)>> {
        let lens = prop_oneof![1..9u64, 1..3_000u64];
        prop::collection::vec((any::<bool>(), 0..2u64, 1..60u64, lens, 0..9u32), 0..60)
    }

    fn is_a_map(steps: Vec<(bool, u64, u64, u64, u32)>) {
        let (mut map, mut model) = (DotMap::default(), BTreeMap::new());
        for (inserts, replica, seq, len, number) in steps {
            let start = Dot::new(ReplicaId::new(replica), seq);
            let run = DotRun { start, len };
            let dots = (0..len).map(|i| (start.plus(i), number));
            if inserts && run.dots().all(|dot| !model.contains_key(&dot)) {
                map.insert(run, number);
                model.extend(dots);
            } else if inserts {
                for (dot, number) in dots
                    .filter(|(dot, _)| !model.contains_key(dot))
                    .collect::<Vec<_>>()
                {
                    map.insert(DotRun { start: dot, len: 1 }, number);
                    model.insert(dot, number);
                }
            } else {
                let parts: Vec<_> = map.parts_in(run).collect();
                for (part, _) in parts {
                    map.remove(part);
                }
                for (dot, _) in dots {
                    model.remove(&dot);
                }
            }
            let all = |parts: Vec<(DotRun, u32)>| -> Vec<(Dot, u32)> {
                let each = |(run, number): (DotRun, u32)| run.dots().map(move |dot| (dot, number));
                parts.into_iter().flat_map(each).collect()
            };
            let expected: Vec<_> = model.iter().map(|(&dot, &number)| (dot, number)).collect();
            assert_eq!(all(map.iter().collect()), expected);
            let within: Vec<_> = expected
                .iter()
                .copied()
                .filter(|&(dot, _)| run.contains(dot))
                .collect();
            assert_eq!(all(map.parts_in(run).collect()), within);
            let first = map.first_in(run);
            assert_eq!(first, map.parts_in(run).next());
            assert_eq!(map.seek_in(run), first);
            for dot in run.dots() {
                assert_eq!(map.get(dot), model.get(&dot).copied());
            }
        }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn dot_map_behaves_like_reference_map(steps in runs()) {
            is_a_map(steps);
        }

        /// Each generated run is (replica, gap before the run, length). The number of existing runs varies from
        /// below to above `REINSERT_MAX`, to cover both insertion strategies.
        #[test]
        fn bulk_insert_keeps_existing_entries(
            old in prop::collection::vec((0..2u64, 0..300u64, 1..4u64), 0..2 * REINSERT_MAX),
            new in prop::collection::vec((0..2u64, 0..200u64, 1..40u64), 0..9),
            is_reversed: bool,
        ) {
            let chunked = |mut all: Vec<(u64, u64, u64)>| {
                all.sort_by_key(|&(replica, ..)| replica);
                let mut free = [1; 2];
                let runs = all.into_iter().map(|(replica, gap, len)| {
                    let start = Dot::new(ReplicaId::new(replica), free[replica as usize] + gap);
                    free[replica as usize] = start.seq + len;
                    DotRun { start, len }
                });
                runs.collect::<Vec<_>>()
            };
            let (old, mut new) = (chunked(old), chunked(new));
            if is_reversed {
                new.reverse();
            }
            let mut map = DotMap::default();
            for &run in &old {
                map.insert(run, 1);
            }
            let twice = map.insert_all(&mut |insert| new.chunks(7).for_each(|runs| insert(runs, 2)));
            let has = |runs: &[DotRun], dot| runs.iter().any(|run| run.contains(dot));
            if let Some(dot) = twice {
                prop_assert!(has(&old, dot) && has(&new, dot));
                return Ok(());
            }
            for (runs, number) in [(&old, 1), (&new, 2)] {
                for dot in runs.iter().flat_map(|run| run.dots()) {
                    prop_assert_eq!(map.get(dot), Some(number));
                }
            }
        }
    }

    /// The cached position is at the end of a chunk that shrinks before the removal.
    #[test]
    fn remove_succeeds_when_cached_position_is_stale() {
        let run = |number: u64| DotRun {
            start: Dot::new(ReplicaId::new(1), 4 * number + 1),
            len: 3,
        };
        for looked_for in 1..300 {
            let mut map = DotMap::default();
            (0..300).for_each(|number| map.insert(run(number), number as u32));
            assert!(map.seek_in(run(looked_for - 1)).is_some());
            map.remove(run(0));
            let middle = run(looked_for).start.plus(1);
            map.remove(DotRun {
                start: middle,
                len: 1,
            });
            let left: Vec<u64> = map
                .parts_in(run(looked_for))
                .map(|(part, _)| part.start.seq)
                .collect();
            assert_eq!(left, [middle.seq - 1, middle.seq + 1]);
        }
    }
}
