//! What a new element hangs on.

use super::runs::RunStore;
use crate::id::LocalId;
use crate::sequence::run::Side;

/// How many runs are looked at on the way up from the very next element, at most: each is compared with those on the other way.
const REACH: usize = if cfg!(debug_assertions) { 4 } else { 256 };

/// How many runs are looked at on the way up from the right neighbour alone, at first.
const NEAR: usize = if cfg!(debug_assertions) { 1 } else { 6 };

/// A run that a way up the tree came through.
#[derive(Clone, Copy)]
struct VisitedRun {
    /// The first element of the run.
    run: LocalId,
    /// Where the way came into it.
    at: u64,
}

/// The way up from the very next element after the left neighbour, which hangs on the right of that.
struct Ascent {
    at: Option<LocalId>,
    /// How many of those that it came through are under the left neighbour, once it came to that.
    under: Option<usize>,
    passed: Vec<VisitedRun>,
}

impl RunStore {
    /// What a new element between two needed neighbours hangs on: the left one if it has no needed right descendant yet, else,
    /// on the left, the first element after it that is needed or has needed descendants (Fugue, Algorithm 1, with the tree of
    /// the needed and their ancestors). `next` is the very next element after the left one, needed or not.
    ///
    /// Climbs from the right neighbour and from `next` in turns: O(log runs) times the longer of both ways to where they meet,
    /// which is short however deep the tree is, but where many that were deleted lie between both.
    pub(super) fn anchor(
        &self,
        left: Option<LocalId>,
        next: Option<LocalId>,
        right: Option<LocalId>,
    ) -> (Option<LocalId>, Side) {
        // A replica's elements hang on older ones of its own.
        let is_older = |right: LocalId| {
            left.is_some_and(|left| left.agent == right.agent && right.seq < left.seq)
        };
        let Some(right) = right.filter(|&right| !is_older(right) && self.has_right(left)) else {
            return (left, Side::Right);
        };
        if next == Some(right) {
            return (next, Side::Left);
        }
        let climb = |next, steps| self.climb(left, next, right, steps);
        debug_assert_eq!(climb(next, usize::MAX), climb(None, usize::MAX));
        // Mostly a few steps up from the right neighbour tell, of which nothing need be remembered.
        let found = climb(None, NEAR).or_else(|| climb(next, usize::MAX));
        found.expect("every way up ends")
    }

    fn climb(
        &self,
        left: Option<LocalId>,
        next: Option<LocalId>,
        right: LocalId,
        steps: usize,
    ) -> Option<(Option<LocalId>, Side)> {
        let mut next = Ascent {
            at: next,
            under: None,
            passed: Vec::new(),
        };
        // Each with the first element in reading order up to there.
        let mut passed: Vec<(VisitedRun, LocalId)> = Vec::new();
        // If the way from the right neighbour meets the left one, it is among its right descendants, and of the path between
        // them the topmost element that is followed by a step to the right is the first in reading order.
        let (mut at, mut first) = (right, right);
        for _ in 0..steps {
            let run = self.run(at);
            if let Some(left) = left.filter(|left| left.agent == at.agent) {
                if left.seq >= run.seq && left.seq < at.seq {
                    let top = left.plus(1);
                    return Some((Some(if top == at { first } else { top }), Side::Left));
                }
                if run.seq < left.seq {
                    // A replica's elements hang on older ones of its own.
                    return Some((Some(left), Side::Right));
                }
            }
            if next.at.is_some() {
                let here = VisitedRun {
                    run: LocalId { seq: run.seq, ..at },
                    at: at.seq,
                };
                passed.push((here, first));
                let met = next.meets((here, first), left).or_else(|| {
                    let run = self.ascend(&mut next, left)?;
                    let here = passed.iter().find(|(here, _)| here.run == run)?;
                    next.meets(*here, left)
                });
                if met.is_some() {
                    return met;
                }
            }
            if run.seq != at.seq {
                first = LocalId { seq: run.seq, ..at };
            }
            if run.parent() == left && run.side == Side::Right {
                return Some((Some(first), Side::Left));
            }
            let Some(parent) = run.parent() else {
                return Some((left, Side::Right));
            };
            if run.side == Side::Right {
                first = parent;
            }
            at = parent;
        }
        None
    }

    /// Goes through one more run; gives which, if it went on.
    fn ascend(&self, next: &mut Ascent, left: Option<LocalId>) -> Option<LocalId> {
        let at = next.at.take().filter(|_| next.passed.len() < REACH)?;
        let run = self.run(at);
        let is_in =
            |left: LocalId| left.agent == at.agent && run.seq <= left.seq && left.seq <= at.seq;
        if next.under.is_none() && left.is_some_and(is_in) {
            next.under = Some(next.passed.len());
        }
        let start = LocalId { seq: run.seq, ..at };
        next.passed.push(VisitedRun {
            run: start,
            at: at.seq,
        });
        next.at = run.parent();
        Some(start)
    }
}

impl Ascent {
    /// What the new element hangs on, if this way came through a run of the one from the right neighbour, of which `first` is the
    /// first element in reading order up to there.
    fn meets(
        &self,
        (here, first): (VisitedRun, LocalId),
        left: Option<LocalId>,
    ) -> Option<(Option<LocalId>, Side)> {
        let at = self.passed.iter().position(|there| there.run == here.run)?;
        if self.under.is_some_and(|under| at >= under) {
            return Some((left, Side::Right));
        }
        // Of the elements of one run each hangs on the right of the one before.
        let there = self.passed[at].at;
        let is_above = there < here.at;
        let above = LocalId {
            seq: there,
            ..here.run
        };
        Some((Some(if is_above { above } else { first }), Side::Left))
    }
}
