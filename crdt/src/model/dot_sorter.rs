//! Sorts the dots of a map or set, which arrive in the order of their keys.

use super::dot::{Dot, DotRun, ReplicaId, sort_dots};

/// The number of runs from which bitmaps are faster than a sort. Small in debug builds, so that small tests use bitmaps.
const RUNS_MIN: usize = if cfg!(debug_assertions) { 3 } else { 128 };

/// The maximum number of replicas that get a bitmap. The bitmaps are searched linearly.
const BITMAPS_MAX: usize = 8;

/// Collects runs in any order and returns them in dot order.
///
/// The dots of a large map usually belong to a few replicas and lie close together. Setting one bit for each orders them
/// without a sort. Only the runs that fit no bitmap are sorted.
pub(crate) struct DotSorter {
    /// For each replica, one bit per sequence number.
    bitmaps: Vec<(ReplicaId, Vec<u64>)>,
    /// The number of words by which the bitmaps may still grow. It starts at one word per run, which bounds their memory
    /// however large the sequence numbers are.
    words_left: usize,
    others: Vec<DotRun>,
}

impl DotSorter {
    /// Creates a sorter for `count` runs.
    pub(crate) fn new(count: usize) -> Self {
        // WebAssembly omits the bitmaps to reduce code size.
        let has_bitmaps = !cfg!(target_arch = "wasm32") && count >= RUNS_MIN;
        Self {
            bitmaps: Vec::new(),
            words_left: if has_bitmaps { count } else { 0 },
            others: Vec::with_capacity(if has_bitmaps { 0 } else { count }),
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, run: DotRun) {
        if cfg!(target_arch = "wasm32") || run.len != 1 || self.set_bit(run.start).is_none() {
            self.others.push(run);
        }
    }

    /// Sets the bit of a dot. Returns `None` if there is no room for it, or if it is already set.
    #[inline]
    fn set_bit(&mut self, Dot { replica, seq }: Dot) -> Option<()> {
        let (index, bit) = (usize::try_from(seq / 64).ok()?, 1 << (seq % 64));
        let mut bitmaps = self.bitmaps.iter();
        let at = bitmaps.position(|&(other, _)| other == replica);
        if at.is_none() {
            if index >= self.words_left || self.bitmaps.len() == BITMAPS_MAX {
                return None;
            }
            self.bitmaps.push((replica, Vec::new()));
        }
        let at = at.unwrap_or(self.bitmaps.len() - 1);
        let (_, words) = &mut self.bitmaps[at];
        if index >= words.len() {
            self.words_left = self.words_left.checked_sub(index - words.len() + 1)?;
            words.resize(index + 1, 0);
        }
        (words[index] & bit == 0).then(|| words[index] |= bit)
    }

    /// Returns the runs, sorted by their first dot. Adjacent runs may be joined. A dot that was added twice is in two runs,
    /// so that validation can detect it.
    pub(crate) fn finish(self) -> Vec<DotRun> {
        let mut runs = self.others;
        if !cfg!(target_arch = "wasm32") {
            let others = runs.len();
            for (replica, words) in self.bitmaps {
                for (mut word, first) in words.into_iter().zip((0..).step_by(64)) {
                    while word != 0 {
                        let skipped = word.trailing_zeros();
                        let len = u64::from((word >> skipped).trailing_ones());
                        let start = Dot::new(replica, first + u64::from(skipped));
                        runs.push(DotRun { start, len });
                        // Adding the lowest set bit carries through the run and clears it.
                        word &= word.wrapping_add(1 << skipped);
                    }
                }
            }
            // The bitmaps take the earliest runs. Moving those to the front keeps sorted input sorted, as with the
            // concurrent values of one key.
            runs.rotate_left(others);
        }
        sort_dots(&mut runs, |run| run.start);
        runs
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::limits::SEQ_MAX;
    use crate::testing::test;
    use proptest::prelude::*;

    fn sorted(runs: &[DotRun]) -> Vec<DotRun> {
        let mut sorter = DotSorter::new(runs.len());
        for &run in runs {
            sorter.add(run);
        }
        sorter.finish()
    }

    fn run(replica: u64, seq: u64, len: u64) -> DotRun {
        let start = Dot::new(ReplicaId::new(replica), seq);
        DotRun { start, len }
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Covers duplicate dots, more replicas than bitmaps, and sequence numbers that fit no bitmap.
        #[test]
        fn sorted_runs_hold_each_dot_as_often_as_it_was_added(
            runs in prop::collection::vec((
                prop_oneof![3 => 0..2u64, 1 => 0..12u64],
                prop_oneof![8 => 1..140u64, 1 => 1..20_000u64, 1 => 1..SEQ_MAX - 3],
                prop_oneof![8 => Just(1), 1 => 2..4u64],
            ), 0..300),
        ) {
            let added: Vec<_> = runs.into_iter().map(|(replica, seq, len)| run(replica, seq, len)).collect();
            let result = sorted(&added);
            prop_assert!(result.is_sorted_by_key(|run| run.start));
            let [added, result] = [added, result].map(|runs| {
                let mut dots: Vec<Dot> = runs.into_iter().flat_map(DotRun::dots).collect();
                dots.sort_unstable();
                dots
            });
            prop_assert_eq!(result, added);
        }
    }

    #[test]
    fn consecutive_dots_that_fill_whole_words_are_returned_in_order() {
        let added: Vec<_> = (1..=300).rev().map(|seq| run(1, seq, 1)).collect();
        let dots = sorted(&added).into_iter().flat_map(DotRun::dots);
        assert!(dots.eq(run(1, 1, 300).dots()));
    }
}
