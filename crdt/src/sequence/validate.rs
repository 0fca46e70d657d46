//! Checks, without building a sequence, that runs form a tree and whether dot order equals document
//! order.

use super::bulk_load::are_joined;
use super::payload::{RunHeader, RunStructure};
use super::run::RunLink;
use crate::model::{Dot, DotRun, ReplicaId, Side};

/// The set of dots covered by a sequence's runs. The runs must be added in dot order.
pub(crate) struct KnownElements {
    /// The latest range of consecutive dots. It is empty before the first run.
    open: DotRun,
    /// The ranges of consecutive dots that precede `open`, with adjacent runs merged.
    closed: Vec<DotRun>,
}

impl KnownElements {
    /// Creates an empty set with capacity for `runs` runs.
    pub(crate) fn of(runs: usize) -> Self {
        let start = Dot::new(ReplicaId::new(0), 0);
        Self {
            open: DotRun { start, len: 0 },
            closed: Vec::with_capacity(runs),
        }
    }

    /// Adds all runs at once. They must be sorted, and none may touch another.
    pub(crate) fn add_all(&mut self, runs: &[DotRun]) {
        self.closed.extend_from_slice(runs);
    }

    /// Adds the next run.
    #[inline(always)]
    pub(crate) fn add(&mut self, run: DotRun) {
        // This avoids a branch, because adjacent and separate runs alternate unpredictably.
        let open = self.open;
        let is_apart = (open.start.replica != run.start.replica) | (open.end() != run.start.seq);
        let count = self.closed.len() + usize::from(open.len > 0 && is_apart);
        self.closed.push(open);
        self.closed.truncate(count);
        let seq = std::hint::select_unpredictable(is_apart, run.start.seq, open.start.seq);
        self.open = DotRun {
            start: Dot { seq, ..run.start },
            len: run.end() - seq,
        };
    }

    #[inline(always)]
    fn close(&mut self) {
        if self.open.len > 0 {
            self.closed.push(self.open);
        }
    }
}

/// The links from runs to their Fugue parents, collected to check for cycles.
///
/// In a valid delta, a run's parent precedes it causally. The links are therefore acyclic if the replicas' runs can be
/// interleaved so that each follows its parent.
pub(crate) struct ParentGraph {
    /// All elements, with adjacent runs merged.
    known: Vec<DotRun>,
    /// The dots in `known` as a bitmap. It is empty if there are few runs or the bitmap would be too large.
    bits: Vec<u64>,
    /// The replicas of the elements, sorted by ID.
    owners: Vec<Owner>,
    /// The replica of the run whose parent link was added last.
    own: Owner,
    /// The parent links in which the parent belongs to a different replica than the run.
    across: Vec<CrossEdge>,
}

/// A replica that authored elements, with its index and the part of the bitmap that holds its dots.
#[derive(Clone, Copy)]
struct Owner {
    replica: ReplicaId,
    number: usize,
    first_word: usize,
    words: u64,
}

/// The size limit of the bitmap of known dots: `WORDS_FREE` 64-bit words, plus `WORDS` per run. If the bitmap would be
/// larger, lookups use binary search instead.
const WORDS: u64 = 8;

const WORDS_FREE: u64 = 1_024;

/// The cycle check gives up after this many iterations per parent link between different replicas.
const WAITS: usize = 8;

/// With up to this many ranges of known dots, lookups use binary search and no bitmap is built. Small in debug builds, so
/// that small tests also use the bitmap.
const SEARCH_MAX: usize = if cfg!(debug_assertions) { 3 } else { 32 };

impl ParentGraph {
    /// Creates a graph of these elements without any links. O(runs).
    pub(crate) fn of(mut known: KnownElements) -> Self {
        let most = WORDS_FREE + WORDS * known.closed.capacity() as u64;
        known.close();
        let known = known.closed;
        let (mut owners, mut all_words) = (Vec::new(), 0u64);
        let mut rest = &known[..];
        while let Some(first) = rest.first() {
            let replica = first.start.replica;
            let count = DotRun::count_of_first(rest);
            let words = rest[count - 1].end() / 64 + 1;
            owners.push(Owner {
                replica,
                number: owners.len(),
                first_word: all_words as usize,
                words,
            });
            all_words = all_words.saturating_add(words);
            rest = &rest[count..];
        }
        let is_dense = known.len() > SEARCH_MAX && all_words <= most;
        let bits = if is_dense {
            bits_of(&known, &owners, all_words as usize)
        } else {
            Vec::new()
        };
        Self {
            own: owners.first().copied().unwrap_or(Owner {
                replica: ReplicaId::new(0),
                number: 0,
                first_word: 0,
                words: 0,
            }),
            known,
            bits,
            owners,
            across: Vec::new(),
        }
    }

    /// Builds the parent graph from `links`, which must be in dot order. Returns `None` if a parent is missing.
    pub(crate) fn among<I: Iterator<Item = RunLink>>(
        runs: usize,
        links: impl Fn() -> I,
    ) -> Option<Self> {
        let mut known = KnownElements::of(runs);
        links().for_each(|run| known.add(run.dots));
        let mut parent_graph = Self::of(known);
        let hangs = |run: RunLink| {
            run.parent
                .is_none_or(|parent| parent_graph.add(run.dots.start, parent))
        };
        links().all(hangs).then_some(parent_graph)
    }

    /// Adds the link from the run at `start` to its parent, and returns whether the link is valid. A parent by the same
    /// replica must be older than the run.
    #[inline(always)]
    pub(crate) fn add(&mut self, start: Dot, parent: Dot) -> bool {
        if start.replica == self.own.replica && parent.replica == start.replica {
            return parent.seq < start.seq && self.knows(&self.own, parent.seq);
        }
        self.add_any(start, parent).is_some()
    }

    #[inline(never)]
    fn add_any(&mut self, start: Dot, parent: Dot) -> Option<()> {
        let owner = |replica| {
            let number = self
                .owners
                .binary_search_by_key(&replica, |owner| owner.replica);
            Some(self.owners[number.ok()?])
        };
        let (own, other) = (owner(start.replica)?, owner(parent.replica)?);
        self.own = own;
        if own.number != other.number {
            self.across.push(CrossEdge {
                replica: own.number,
                seq: start.seq,
                other: other.number,
                on: parent.seq,
            });
        } else if parent.seq >= start.seq {
            return None;
        }
        self.knows(&other, parent.seq).then_some(())
    }

    #[inline(always)]
    fn knows(&self, owner: &Owner, seq: u64) -> bool {
        if seq / 64 >= owner.words {
            return false;
        }
        match self
            .bits
            .get(owner.first_word.wrapping_add((seq / 64) as usize))
        {
            Some(word) => word >> (seq % 64) & 1 == 1,
            None => self.finds(Dot::new(owner.replica, seq)),
        }
    }

    #[inline(never)]
    fn finds(&self, dot: Dot) -> bool {
        let after = self.known.partition_point(|run| run.start <= dot);
        after > 0 && self.known[after - 1].contains(dot)
    }

    /// Returns the dots of all elements, and `true` if the parent links were proved to have no cycle.
    pub(crate) fn finish(self) -> (Vec<DotRun>, bool) {
        let holds = is_acyclic(&self.across, self.owners.len());
        (self.known, holds)
    }
}

/// Builds a bitmap with one bit per sequence number of each replica, set for the dots in `known`.
fn bits_of(known: &[DotRun], owners: &[Owner], words: usize) -> Vec<u64> {
    let mut all = vec![0u64; words];
    let (bits, mut rest) = (&mut all[..], known);
    // Pass 1: at each run's start and again at its end, flip all bits from that position to the end of its 64-bit word.
    for owner in owners {
        let runs;
        (runs, rest) = rest.split_at(DotRun::count_of_first(rest));
        let own = &mut bits[owner.first_word..];
        for run in runs {
            own[(run.start.seq / 64) as usize] ^= u64::MAX << (run.start.seq % 64);
            own[(run.end() / 64) as usize] ^= u64::MAX << (run.end() % 64);
        }
    }
    // Pass 2: carry runs across word boundaries. If a word's top bit is set, a run continues, so invert the next word.
    let mut inside = 0;
    for word in bits {
        *word ^= inside;
        inside = (*word >> 63).wrapping_neg();
    }
    all
}

/// A link from a run to a Fugue parent that belongs to another replica.
struct CrossEdge {
    replica: usize,
    seq: u64,
    other: usize,
    on: u64,
}

/// Whether the runs can be ordered so that each follows its parent. Also returns `false` if the search exceeds its iteration
/// limit. The edges must be in dot order.
fn is_acyclic(parent_graph: &[CrossEdge], replicas: usize) -> bool {
    if parent_graph.is_empty() {
        return true;
    }
    // For each replica, the index range of its unprocessed edges in `parent_graph`.
    let mut next: Vec<(usize, usize)> = vec![(0, 0); replicas];
    let mut from = 0;
    for of_one in parent_graph.chunk_by(|a, b| a.replica == b.replica) {
        next[of_one[0].replica] = (from, from + of_one.len());
        from += of_one.len();
    }
    // `waiting[r]` lists the replicas whose next run has an unprocessed parent in replica `r`. `open` lists the replicas to
    // process next.
    let mut waiting: Vec<Vec<usize>> = vec![Vec::new(); replicas];
    let mut open: Vec<usize> = (0..replicas).collect();
    let mut left = parent_graph.len();
    let mut waits = replicas + WAITS * parent_graph.len();
    while let Some(replica) = open.pop() {
        let (first, end) = next[replica];
        let is_present = |tie: &&CrossEdge| {
            let (at, end) = next[tie.other];
            at == end || tie.on < parent_graph[at].seq
        };
        let count = parent_graph[first..end]
            .iter()
            .take_while(is_present)
            .count();
        next[replica].0 += count;
        left -= count;
        if let Some(tie) = parent_graph[first + count..end].first() {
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

impl RunStructure {
    /// Whether no run continues the previous one, which holds for the runs of a sequence.
    pub(crate) fn is_joined(&self) -> bool {
        are_joined(self.heads())
    }

    /// Whether document order equals dot order, as in a text typed from start to end. O(n).
    pub(crate) fn is_linear(&self) -> bool {
        // Usually each run is the right child of the previous run's last element.
        let mut end = None;
        let mut is_continuation = |head: &RunHeader| {
            let DotRun { start, len } = head.dots();
            let is_next = head.side == Side::Right && head.parent() == end;
            end = Some(start.plus(len - 1));
            is_next
        };
        if self.heads().iter().all(&mut is_continuation) {
            return true;
        }
        // The rightmost path of the Fugue tree, from the root down. A new run is last in document order only if it is a
        // right child of an element on this path.
        let mut edge: Vec<DotRun> = Vec::new();
        self.heads().iter().all(|head| {
            let on = head.parent().map(|parent| {
                let on = edge.iter().rposition(|run| run.contains(parent));
                on.map(|on| (on, parent.seq + 1))
            });
            match on {
                None => edge.clear(),
                Some(Some((on, end))) if head.side == Side::Right => {
                    edge.truncate(on + 1);
                    edge[on].len = end - edge[on].start.seq;
                }
                Some(_) => return false,
            }
            edge.push(head.dots());
            true
        })
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::primitives::{Chars, Text};
    use crate::sequence::payload::{Piece, RunHeader};
    use crate::testing::test;
    use crate::{Minute, Side};
    use proptest::prelude::*;

    /// A generated run: the gap before its dots, its length, its parent (replica and offset), and whether it is a left child.
    type Made = (u64, u64, Option<(usize, u64)>, bool);

    /// Generates the gap between the dots of two runs. It is usually small, but a rare large gap forces binary search
    /// instead of the bitmap.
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
                    // Within one replica the parent is usually older.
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
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn runs_that_pass_validation_can_be_built_into_a_sequence(
            of in prop::collection::vec(
                prop::collection::vec(
                    (gap(), 1..4u64, prop::option::weighted(0.9, (0..3usize, 0..9u64)), any::<bool>()),
                    1..12,
                ),
                1..4,
            ),
        ) {
            let runs = runs(&of);
            let found = ParentGraph::among(runs.len(), || runs.iter().copied()).map(ParentGraph::finish);
            let heads: Vec<RunHeader> = (0..).zip(&runs).map(|(at, run)| RunHeader::new(run, at, 0)).collect();
            let pieces: Vec<Piece> = runs.iter().map(|run| Piece::new(run.dots.len, false)).collect();
            let built = Text::in_reading_order(&heads, &pieces, &Chars::default());
            match found {
                None => prop_assert!(built.is_none()),
                Some((known, holds)) => {
                    prop_assert!(!holds || built.is_some());
                    // The cycle check can only fail if runs of several replicas depend on each other.
                    prop_assert!(holds || of.len() > 1);
                    let count = |runs: &[DotRun]| runs.iter().map(|run| run.len).sum::<u64>();
                    let all: Vec<DotRun> = runs.iter().map(|run| run.dots).collect();
                    prop_assert_eq!(count(&known), count(&all));
                    let chunked = known.windows(2).all(|pair| {
                        pair[0].start.replica != pair[1].start.replica
                            || pair[0].end() < pair[1].start.seq
                    });
                    prop_assert!(chunked);
                }
            }
        }
    }
}

#[cfg(test)]
pub(super) mod linear_tests {
    use crate::primitives::{Chars, PieceItem, RunItem, RunItems};
    use crate::sequence::bulk_load::build;
    use crate::testing::test;
    use crate::{Dot, Minute, ReplicaId, Side};
    use proptest::prelude::*;

    /// A generated run: the gap before its dots, its length, its parent (counted back from the last element), and
    /// whether it is a left child.
    type Made = (u64, u64, prop::sample::Index, bool);

    /// Generates the runs of up to three replicas.
    pub(crate) fn made() -> impl Strategy<Value = Vec<Vec<Made>>> {
        let on = any::<prop::sample::Index>();
        let run = (0..3u64, 1..4u64, on, prop::bool::weighted(0.1));
        prop::collection::vec(prop::collection::vec(run, 1..5), 1..4)
    }

    pub(crate) fn runs(of: &[Vec<Made>]) -> Vec<RunItem<Chars>> {
        let mut runs = Vec::new();
        let mut before: Vec<Option<Dot>> = vec![None];
        for (number, made) in (1..).zip(of) {
            let mut free = 1;
            for &(gap, len, on, is_left) in made {
                let start = Dot::new(ReplicaId::new(number), free + gap);
                // Pick a recent parent. Otherwise document order would almost never equal dot order.
                let far = on.index(before.len().min(4));
                let parent = before[before.len() - 1 - far];
                let is_left = is_left && parent.is_some();
                let content = Some(Chars::from("x".repeat(len as usize)));
                runs.push(RunItem {
                    start,
                    parent,
                    side: if is_left { Side::Left } else { Side::Right },
                    minute: Minute::default(),
                    pieces: PieceItem { len, content }.into(),
                });
                before.extend((0..len).map(|i| Some(start.plus(i))));
                free = start.seq + len;
            }
        }
        runs
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn is_linear_detects_when_dot_order_equals_document_order(of in made()) {
            let mut items = runs(&of);
            if let [one] = &items[..] {
                // The test needs a `RunTable`, but a single run is stored without one. Add a second run.
                let start = one.start.plus(one.len());
                items.push(RunItem { start, parent: Some(one.start), ..one.clone() });
            }
            let items = RunItems::from(items);
            let table = items.many().expect("several runs are stored as a table");
            let text = build(&table.frame().columns(table.content())).expect("every run has a parent");
            let read = text.shown().flat_map(|(dot, part)| (0..part.len() as u64).map(move |i| dot.plus(i)));
            prop_assert_eq!(table.frame().is_linear(), read.is_sorted());
        }
    }
}
