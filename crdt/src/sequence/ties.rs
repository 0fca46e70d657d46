//! Whether runs hang together, without making a sequence of them.

use super::link::RunLink;
use crate::{Dot, DotRun, ReplicaId};

/// Runs that come in order of dot, and what they hang on.
///
/// A run hangs on what its replica had seen. So there is an order in which each comes after what it hangs on:
/// each replica's own, as far as that waits for no other. Where there is one, nothing hangs on itself.
#[derive(Default)]
pub(crate) struct Ties {
    /// The last elements, as far as they are neighbours.
    open: Option<DotRun>,
    /// All before these, neighbours as one run.
    known: Vec<DotRun>,
    /// The same as a bit for each seq, as long as that does not take much more than the runs.
    bits: Vec<u64>,
    /// Where in both of these each replica begins.
    replicas: Vec<Begin>,
    is_sparse: bool,
    /// How many runs there were.
    count: usize,
    /// What hangs on elements of others: its first element, and the one that it hangs on.
    across: Vec<(Dot, Dot)>,
}

#[derive(Clone, Copy)]
struct Begin {
    replica: ReplicaId,
    run: usize,
    word: usize,
}

/// Words of bits for each run, and for nothing; beyond that runs are searched.
const WORDS: usize = 8;
const WORDS_FREE: usize = 1_024;

/// Words that are added at once.
const WORDS_MORE: usize = 64;

/// The words for the elements of a replica before a seq, and one more.
fn words(end: u64) -> usize {
    usize::try_from(end / 64 + 2).unwrap_or(usize::MAX)
}

/// How often a replica may wait for another, for each time that one hangs on another's.
const WAITS: usize = 8;

/// So few runs are searched in any case; fewer in debug builds, so that small tests have both.
const FEW: usize = if cfg!(debug_assertions) { 3 } else { 32 };

impl Ties {
    /// Of so many runs.
    pub(crate) fn of(runs: usize) -> Self {
        if runs > FEW {
            return Self::default();
        }
        Self {
            known: Vec::with_capacity(runs),
            is_sparse: true,
            ..Self::default()
        }
    }

    /// Adds the next run; whether what it hangs on may be there. In its replica that is an older element.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn add(&mut self, run: &RunLink) -> bool {
        let DotRun { start, len } = run.dots;
        self.count += 1;
        let first = match &mut self.open {
            Some(open) if open.start.plus(open.len) == start => {
                open.len += len;
                open.start.seq
            }
            _ => {
                if self.close() != Some(start.replica) {
                    self.begin(start.replica);
                }
                self.open = Some(run.dots);
                start.seq
            }
        };
        match (run.parent, self.replicas.last()) {
            (Some(parent), _) if parent.replica != start.replica => {
                self.across.push((start, parent));
                true
            }
            (Some(Dot { seq, .. }), Some(&begin)) => {
                let is_known = self.knows(begin, self.known.len(), seq);
                seq < start.seq && (is_known || first <= seq)
            }
            _ => true,
        }
    }

    /// Puts the last elements with the others; gives whose they are.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn close(&mut self) -> Option<ReplicaId> {
        let run = self.open?;
        self.mark(self.replicas.last()?.word, run.start.seq, run.end());
        self.known.push(run);
        Some(run.start.replica)
    }

    #[cold]
    fn begin(&mut self, replica: ReplicaId) {
        if let Some((last, before)) = self.known.last().zip(self.replicas.last()) {
            let end = before.word.saturating_add(words(last.end()));
            self.bits.truncate(end);
        }
        let begin = Begin {
            replica,
            run: self.known.len(),
            word: self.bits.len(),
        };
        self.replicas.push(begin);
    }

    /// Sets the bits of some elements, or gives up on bits.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn mark(&mut self, begin: usize, start: u64, end: u64) {
        let words = begin.saturating_add(words(end));
        if self.is_sparse || words > WORDS_FREE + WORDS * self.count {
            self.is_sparse = true;
            return;
        }
        if words > self.bits.len() {
            self.bits.resize(words + WORDS_MORE, 0);
        }
        let mut at = start;
        while at < end {
            let next = end.min(at + 64);
            let ones = u64::MAX >> (64 - (next - at));
            // Mostly these are all, and lie in one word; that they may lie in two is no reason to ask.
            let (word, skip) = (begin + (at / 64) as usize, at % 64);
            self.bits[word] |= ones << skip;
            self.bits[word + 1] |= ones >> 1 >> (63 - skip);
            at = next;
        }
    }

    /// Whether an element is in one of the runs of a replica, which end at number `end`.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn knows(&self, begin: Begin, end: usize, seq: u64) -> bool {
        if !self.is_sparse {
            let word = usize::try_from(seq / 64).ok();
            let word = word.and_then(|word| self.bits.get(begin.word.checked_add(word)?));
            return word.is_some_and(|word| word >> (seq % 64) & 1 == 1);
        }
        let runs = &self.known[begin.run..end];
        let after = runs.partition_point(|run| run.start.seq <= seq);
        after > 0 && seq < runs[after - 1].end()
    }

    /// All elements, neighbours as one run, if everything hangs on something; and whether it is known that
    /// nothing hangs on itself.
    pub(crate) fn finish(mut self) -> Option<(Vec<DotRun>, bool)> {
        self.close();
        let mut ties = Vec::with_capacity(self.across.len());
        let replicas = &self.replicas;
        for &(start, on) in &self.across {
            let number = |replica| replicas.binary_search_by_key(&replica, |begin| begin.replica);
            let other = number(on.replica).ok()?;
            let next = replicas.get(other + 1);
            let end = next.map_or(self.known.len(), |next| next.run);
            // Its bits end where those of the next replica begin.
            let is_beyond = next.is_some_and(|next| {
                !self.is_sparse && on.seq / 64 >= (next.word - replicas[other].word) as u64
            });
            if is_beyond || !self.knows(replicas[other], end, on.seq) {
                return None;
            }
            ties.push(Tie {
                replica: number(start.replica).ok()?,
                seq: start.seq,
                other,
                on: on.seq,
            });
        }
        let holds = have_an_order(&ties, replicas.len());
        self.known.shrink_to_fit();
        Some((self.known, holds))
    }
}

/// That a run of a replica hangs on an element of another.
struct Tie {
    replica: usize,
    seq: u64,
    other: usize,
    on: u64,
}

/// Whether an order was found in which each run comes after what it hangs on. They are in order of dot.
fn have_an_order(ties: &[Tie], replicas: usize) -> bool {
    if ties.is_empty() {
        return true;
    }
    // The next of the ties of each replica, and where they end.
    let mut next: Vec<(usize, usize)> = vec![(0, 0); replicas];
    let mut from = 0;
    for of_one in ties.chunk_by(|a, b| a.replica == b.replica) {
        next[of_one[0].replica] = (from, from + of_one.len());
        from += of_one.len();
    }
    // Who waits for whom, and who may go on.
    let mut waiting: Vec<Vec<usize>> = vec![Vec::new(); replicas];
    let mut open: Vec<usize> = (0..replicas).collect();
    let mut left = ties.len();
    let mut waits = replicas + WAITS * ties.len();
    while let Some(replica) = open.pop() {
        let (first, end) = next[replica];
        let is_there = |tie: &&Tie| {
            let (at, end) = next[tie.other];
            at == end || tie.on < ties[at].seq
        };
        let count = ties[first..end].iter().take_while(is_there).count();
        next[replica].0 += count;
        left -= count;
        if let Some(tie) = ties[first + count..end].first() {
            waiting[tie.other].push(replica);
        }
        if count > 0 {
            open.append(&mut waiting[replica]);
        }
        if waits == 0 {
            break;
        }
        waits -= 1;
    }
    left == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequence::content::Chars;
    use crate::sequence::run::Side;
    use crate::sequence::table::{Head, Piece};
    use crate::{Minute, Text};
    use proptest::prelude::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    /// A gap before a run, how long it is, and what it hangs on: of which replica, how far from its start.
    type Made = (u64, u64, Option<(usize, u64)>, bool);

    /// Mostly little: where there is much, bits are too many.
    fn gap() -> impl Strategy<Value = u64> {
        prop_oneof![40 => 0..3u64, 1 => Just(1u64 << 40)]
    }

    fn runs(of: &[Vec<Made>]) -> Vec<RunLink> {
        let replica = |number: usize| ReplicaId::new(number as u64 + 1);
        let mut runs = Vec::new();
        for (number, made) in of.iter().enumerate() {
            let mut seq = 1;
            for &(gap, len, parent, is_left) in made {
                let start = Dot::new(replica(number), seq + gap);
                let parent = parent.map(|(other, at)| {
                    let other = other % of.len();
                    // In its own replica it mostly hangs on what is older.
                    let seq = if other == number {
                        start.seq.saturating_sub(at)
                    } else {
                        at
                    };
                    Dot::new(replica(other), seq.max(1))
                });
                let dots = DotRun { start, len };
                let side = if is_left { Side::Left } else { Side::Right };
                let minute = Minute::default();
                runs.push(RunLink {
                    dots,
                    parent,
                    side,
                    minute,
                });
                seq = dots.end();
            }
        }
        runs
    }

    proptest! {
        #[test]
        fn what_hangs_together_is_a_sequence(
            of in prop::collection::vec(
                prop::collection::vec(
                    (gap(), 1..4u64, prop::option::weighted(0.9, (0..3usize, 0..9u64)), any::<bool>()),
                    1..12,
                ),
                1..4,
            ),
        ) {
            let runs = runs(&of);
            let mut ties = Ties::of(runs.len());
            let hang = runs.iter().all(|run| ties.add(run));
            let found = if hang { ties.finish() } else { None };
            let heads: Vec<Head> = (0..).zip(&runs).map(|(at, run)| Head::new(run, at, 0)).collect();
            let pieces: Vec<Piece> = runs.iter().map(|run| Piece::new(run.dots.len, false)).collect();
            let built = Text::in_reading_order(&heads, &pieces, &Chars::default());
            match found {
                None => prop_assert!(built.is_none()),
                Some((known, holds)) => {
                    prop_assert!(!holds || built.is_some());
                    // Where nobody waits for somebody who waits, an order is found.
                    prop_assert!(holds || of.len() > 1);
                    let count = |runs: &[DotRun]| runs.iter().map(|run| run.len).sum::<u64>();
                    let all: Vec<DotRun> = runs.iter().map(|run| run.dots).collect();
                    prop_assert_eq!(count(&known), count(&all));
                    let apart = known.windows(2).all(|pair| {
                        pair[0].start.replica != pair[1].start.replica
                            || pair[0].end() < pair[1].start.seq
                    });
                    prop_assert!(apart);
                }
            }
        }
    }
}
