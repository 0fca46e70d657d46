//! [`Scattered`]: the dots of a map, which come in the order of its keys, as runs in their own order.

use crate::{ordered, Dot, DotRun, ReplicaId};

/// Fewer are sorted; fewer still in debug builds, so that small tests have bits.
const MANY: usize = if cfg!(debug_assertions) { 3 } else { 128 };
/// The dots of so many replicas may be bits.
const OWNERS_MAX: usize = 8;

/// Runs that come in any order. Most dots of a large map are of few replicas, and not far from each other: as a bit each they
/// need no sorting, and a million take 125 KB. What does not fit that is sorted.
pub(crate) struct Scattered {
    /// A bit for each seq.
    owners: Vec<(ReplicaId, Vec<u64>)>,
    /// How many more words of bits there may be: one for each run.
    words_left: usize,
    others: Vec<DotRun>,
}

impl Scattered {
    /// For so many runs.
    pub(crate) fn of(count: usize) -> Self {
        // In a browser what is loaded counts more than what is computed.
        let has_bits = !cfg!(target_arch = "wasm32") && count >= MANY;
        Self {
            owners: Vec::new(),
            words_left: if has_bits { count } else { 0 },
            others: Vec::with_capacity(if has_bits { 0 } else { count }),
        }
    }

    /// Adds a run; O(1).
    #[inline]
    pub(crate) fn add(&mut self, run: DotRun) {
        if cfg!(target_arch = "wasm32") || run.len != 1 || self.set(run.start).is_none() {
            self.others.push(run);
        }
    }

    /// `None` if there is no bit for it, or that is set already.
    #[inline]
    fn set(&mut self, Dot { replica, seq }: Dot) -> Option<()> {
        let (at, bit) = (usize::try_from(seq / 64).ok()?, 1 << (seq % 64));
        let owner = self.owners.iter_mut().find(|(other, _)| *other == replica);
        let word = match owner.and_then(|(_, words)| words.get_mut(at)) {
            Some(word) => word,
            None => self.add_word(replica, at)?,
        };
        (*word & bit == 0).then(|| *word |= bit)
    }

    fn add_word(&mut self, replica: ReplicaId, at: usize) -> Option<&mut u64> {
        let place = self.owners.iter().position(|(other, _)| *other == replica);
        let there = place.map_or(0, |place| self.owners[place].1.len());
        if place.is_none() && self.owners.len() == OWNERS_MAX {
            return None;
        }
        self.words_left = self.words_left.checked_sub(at + 1 - there)?;
        let place = place.unwrap_or_else(|| {
            self.owners.push((replica, Vec::new()));
            self.owners.len() - 1
        });
        let words = &mut self.owners[place].1;
        words.resize(at + 1, 0);
        words.last_mut()
    }

    /// All in the order of their first dots; neighbours may be one run, and what was added twice is there twice. O(n).
    pub(crate) fn sorted(mut self) -> Vec<DotRun> {
        let mut runs = self.others;
        if !cfg!(target_arch = "wasm32") {
            self.owners.sort_unstable_by_key(|&(replica, _)| replica);
            for (replica, words) in &self.owners {
                add_runs(*replica, words, &mut runs);
            }
        }
        ordered::sort_dots(&mut runs, |run| run.start);
        runs
    }
}

/// Appends the runs of the bits that are set.
fn add_runs(replica: ReplicaId, words: &[u64], runs: &mut Vec<DotRun>) {
    // Where the run began that is not at its end yet.
    let mut open: Option<u64> = None;
    for (&word, first) in words.iter().chain(&[0]).zip((0..).step_by(64)) {
        // The bits that differ from the one before.
        let mut edges = word ^ (word << 1 | u64::from(open.is_some()));
        while edges != 0 {
            let seq: u64 = first + u64::from(edges.trailing_zeros());
            edges &= edges - 1;
            match open.take() {
                None => open = Some(seq),
                Some(start) => runs.push(DotRun {
                    start: Dot::new(replica, start),
                    len: seq - start,
                }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    proptest! {
        /// With more replicas than have bits, seqs too far for any, and dots that come twice.
        #[test]
        fn the_same_dots_come_out_in_order(
            made in prop::collection::vec(
                (
                    prop_oneof![9 => 0..2u64, 1 => 0..12u64],
                    prop_oneof![20 => 1..140u64, 2 => 1..9_000u64, 1 => Just(1u64 << 40)],
                    prop_oneof![20 => Just(1), 1 => 2..70u64],
                ),
                0..600,
            ),
        ) {
            let (mut scattered, mut model) = (Scattered::of(made.len()), Vec::new());
            for &(replica, seq, len) in &made {
                let start = Dot::new(ReplicaId::new(replica.reverse_bits()), seq);
                scattered.add(DotRun { start, len });
                model.extend(DotRun { start, len }.dots());
            }
            let words: usize = scattered.owners.iter().map(|(_, words)| words.len()).sum();
            prop_assert!(words <= made.len());
            let runs = scattered.sorted();
            prop_assert!(runs.is_sorted_by_key(|run| run.start));
            let mut dots: Vec<Dot> = runs.iter().flat_map(|run| run.dots()).collect();
            dots.sort_unstable();
            model.sort_unstable();
            prop_assert_eq!(dots, model);
        }
    }
}
