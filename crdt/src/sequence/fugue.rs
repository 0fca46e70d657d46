//! Fugue ordering: chooses the parent of a local insertion and finds the neighbour of a new
//! element.

use super::run::{ChildEntry, ChildSlot, parent_key};
use super::run_store::RunStore;
use super::span::Span;
use crate::model::{LocalId, Side};

/// The position of a new element relative to an existing one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Neighbour {
    /// At the very start.
    Start,
    /// Right before this element.
    Before(LocalId),
    /// Right after this element.
    After(LocalId),
    /// At the very end.
    End,
}

/// The state of an incremental search for a new element's neighbour.
#[derive(Clone, Copy, Debug)]
enum Walk {
    /// Descend to the last element of this subtree.
    Last(LocalId),
    /// Descend to the first element of this subtree.
    First(LocalId),
    /// Ascend to the predecessor of this subtree.
    Before(LocalId),
    /// Ascend to the successor of this subtree.
    After(LocalId),
    Done(Neighbour),
}

impl RunStore {
    /// Whether `left` has a right child, live or deleted. For `None`, whether the sequence has any
    /// element. O(log runs), usually O(1).
    pub(super) fn has_right(&self, left: Option<LocalId>) -> bool {
        let Some(left) = left else {
            return !self.is_empty();
        };
        let run = self.run(left);
        left.seq + 1 < run.end() || run.child_flags.at_end()
    }

    /// Climbs from `at` to the first element (possibly `at`) that is a child on `side` of its parent, or a child of the
    /// root. Returns that element and its parent, or `None` if the step budget runs out.
    pub(super) fn turn(
        &self,
        mut at: LocalId,
        side: Side,
        steps: &mut usize,
    ) -> Option<(LocalId, Option<LocalId>)> {
        loop {
            *steps = steps.checked_sub(1)?;
            let run = self.run(at);
            if side == Side::Right && run.seq < at.seq {
                let seq = at.seq - 1;
                return Some((at, Some(LocalId { seq, ..at })));
            }
            match run.parent() {
                Some(parent) if run.side != side => at = parent,
                parent => return Some((LocalId { seq: run.seq, ..at }, parent)),
            }
        }
    }

    /// Climbs from the first element of `span` to the nearest right child, like [`Self::turn`] with [`Side::Right`].
    pub(super) fn turn_right(
        &self,
        span: Span,
        steps: &mut usize,
    ) -> Option<(LocalId, Option<LocalId>)> {
        let at = span.start();
        if !span.is_inner() {
            return self.turn(at, Side::Right, steps);
        }
        *steps = steps.checked_sub(1)?;
        let seq = at.seq - 1;
        Some((at, Some(LocalId { seq, ..at })))
    }

    /// Finds the position of a new run whose parent is known.
    ///
    /// The searches for both neighbours alternate until one succeeds. This takes O(log runs)
    /// amortized steps for any insertion order, each costing O(log runs).
    pub(super) fn place(&self, start: LocalId, parent: Option<LocalId>, side: Side) -> Neighbour {
        let mut left = self.walk_before(start, parent, side);
        // Take one step of the left search before starting the right search. That step usually finds the neighbour, because
        // the parent is usually the last element of a run that has no children.
        left = self.step(left);
        if let Walk::Done(found) = left {
            return found;
        }
        let mut right = self.walk_after(start, parent, side);
        loop {
            if let Walk::Done(found) = left {
                return found;
            }
            if let Walk::Done(found) = right {
                return found;
            }
            (left, right) = (self.step(left), self.step(right));
        }
    }

    fn step(&self, walk: Walk) -> Walk {
        match walk {
            Walk::Done(_) => walk,
            Walk::First(id) => match self.first_child(ChildSlot::Left, Some(id)) {
                Some(first) => Walk::First(first),
                None => Walk::Done(Neighbour::Before(id)),
            },
            Walk::Last(id) => self.step_to_last(id),
            Walk::Before(id) => {
                let (parent, side) = self.parent(id);
                self.walk_before(id, parent, side)
            }
            Walk::After(id) => self.step_after(id),
        }
    }

    /// Takes one step towards the last element of `id`'s subtree. The step normally jumps to the end of `id`'s run. If an
    /// element on the way has a right child that sorts after the run's next element, the step descends into that child
    /// instead.
    fn step_to_last(&self, id: LocalId) -> Walk {
        let run = self.run(id);
        let end = LocalId {
            seq: run.end() - 1,
            ..id
        };
        if run.child_flags.is_nothing() {
            return Walk::Done(Neighbour::After(end));
        }
        let from = parent_key(ChildSlot::After, Some(id));
        let children = self.listed();
        let at = children.seek(|listed| listed.place() < from);
        let along = children.iter_from(at).next().copied();
        let along =
            along.filter(|listed| listed.place() <= parent_key(ChildSlot::After, Some(end)));
        let turn = match along {
            Some(listed) => self.last_child(ChildSlot::After, Some(listed.parent())),
            None => self.last_child(ChildSlot::Before, Some(end)),
        };
        turn.map_or(Walk::Done(Neighbour::After(end)), Walk::Last)
    }

    /// Takes one step towards the element that follows `id`'s subtree in document order. The step searches `id`'s run
    /// backwards for a right child that sorts after the run's own next element. If there is none, the step moves up to the
    /// run's parent.
    fn step_after(&self, id: LocalId) -> Walk {
        let run = self.run(id);
        let start = LocalId { seq: run.seq, ..id };
        if id != start && !run.child_flags.is_nothing() {
            let before = LocalId {
                seq: id.seq - 1,
                ..id
            };
            let upto = parent_key(ChildSlot::After, Some(before));
            let along = self.listed().last_before(|listed| listed.place() <= upto);
            let along = along
                .filter(|(_, listed)| listed.place() >= parent_key(ChildSlot::After, Some(start)));
            let turn = along
                .and_then(|(_, listed)| self.first_child(ChildSlot::After, Some(listed.parent())));
            if let Some(first) = turn {
                return Walk::First(first);
            }
        }
        self.walk_after(start, run.parent(), run.side)
    }

    /// Starts a walk to the predecessor of an element's subtree.
    fn walk_before(&self, id: LocalId, parent: Option<LocalId>, side: Side) -> Walk {
        match (self.sibling_before(id, parent, side), side, parent) {
            (Some(sibling), ..) => Walk::Last(sibling),
            (None, Side::Right, Some(parent)) => Walk::Done(Neighbour::After(parent)),
            (None, Side::Left, Some(parent)) => Walk::Before(parent),
            (None, _, None) => Walk::Done(Neighbour::Start),
        }
    }

    /// Starts a walk to the successor of an element's subtree.
    fn walk_after(&self, id: LocalId, parent: Option<LocalId>, side: Side) -> Walk {
        match (self.sibling_after(id, parent, side), side, parent) {
            (Some(sibling), ..) => Walk::First(sibling),
            (None, Side::Left, Some(parent)) => Walk::Done(Neighbour::Before(parent)),
            (None, Side::Right, Some(parent)) => Walk::After(parent),
            (None, _, None) => Walk::Done(Neighbour::End),
        }
    }

    /// Returns the parent of a known element.
    fn parent(&self, id: LocalId) -> (Option<LocalId>, Side) {
        let run = self.run(id);
        if run.seq == id.seq {
            return (run.parent(), run.side);
        }
        let before = LocalId {
            seq: id.seq - 1,
            ..id
        };
        (Some(before), Side::Right)
    }

    /// Returns the greatest child on this side of `parent` whose dot is less than `id`. `id` need
    /// not be in the tree yet.
    fn sibling_before(&self, id: LocalId, parent: Option<LocalId>, side: Side) -> Option<LocalId> {
        let slot = self.slot_of(side, parent, id);
        let new = ChildEntry::new(slot, parent, id);
        let children = self.listed();
        let before = self.listed_at(children, &new).before();
        let listed = before.and_then(|at| children.get(at));
        let listed = listed.filter(|listed| listed.place() == new.place());
        let listed = listed.map(ChildEntry::child);
        if slot != ChildSlot::After {
            return listed;
        }
        let next = || {
            let next = self.continuation(parent?)?;
            self.compare(next, id).is_lt().then_some(next)
        };
        listed
            .or_else(next)
            .or_else(|| self.last_child(ChildSlot::Before, parent))
    }

    /// Returns the least child on this side of `parent` whose dot is greater than `id`.
    fn sibling_after(&self, id: LocalId, parent: Option<LocalId>, side: Side) -> Option<LocalId> {
        let slot = self.slot_of(side, parent, id);
        let new = ChildEntry::new(slot, parent, id);
        let children = self.listed();
        let mut after = children.iter_from(self.listed_at(children, &new));
        let listed = after.find(|listed| listed.child() != id);
        let listed = listed.filter(|listed| listed.place() == new.place());
        let listed = listed.map(ChildEntry::child);
        if slot != ChildSlot::Before {
            return listed;
        }
        listed
            .or_else(|| self.continuation(parent?))
            .or_else(|| self.first_child(ChildSlot::After, parent))
    }

    /// Chooses the parent for an insertion between two *needed* neighbours, which are elements that garbage collection
    /// must keep (Fugue, Algorithm 1, restricted to needed elements and their ancestors). `next` directly follows
    /// `left`, and may be a tombstone. A recent tombstone that the caller passes as `right` counts as needed.
    ///
    /// The new element is a right child of `left` if that has no needed right descendant. Otherwise
    /// it is a left child of the first following element that is needed or has needed descendants.
    ///
    /// The search climbs alternately from `right` and `next` until the paths meet, so its cost
    /// depends on the tombstones between them and not on the tree's depth.
    pub(super) fn anchor(
        &self,
        left: Option<LocalId>,
        next: Option<LocalId>,
        right: Option<LocalId>,
    ) -> (Option<LocalId>, Side) {
        // An element that is older than `left` and from the same replica cannot be a descendant of `left`.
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
        // A few steps up from the right neighbour usually suffice and need no allocation.
        let found = climb(None, FIRST_CLIMB_MAX).or_else(|| climb(next, usize::MAX));
        found.expect("an unlimited climb reaches the root")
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
        // The runs visited while climbing from `right`. Each is paired with the earliest element, in document order,
        // that the climb had passed at that point.
        let mut passed: Vec<(VisitedRun, LocalId)> = Vec::new();
        // Climb from `right` towards the root. If the climb reaches `left`, then `right` is a right descendant of `left`.
        // `first` is the element on the climbed path that comes first in document order. That is the topmost element whose
        // right child is also on the path.
        let (mut at, mut first) = (right, right);
        for _ in 0..steps {
            let run = self.run(at);
            if let Some(left) = left.filter(|left| left.agent == at.agent) {
                if left.seq >= run.seq && left.seq < at.seq {
                    let top = left.plus(1);
                    return Some((Some(if top == at { first } else { top }), Side::Left));
                }
                if run.seq < left.seq {
                    // `left` is newer than this run and from the same replica, so it cannot be an ancestor of the run.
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

    /// Climbs one run towards the root and returns that run's first element, or `None` if the climb has ended.
    fn ascend(&self, next: &mut Ascent, left: Option<LocalId>) -> Option<LocalId> {
        let at = next.at.take().filter(|_| next.passed.len() < ASCENT_MAX)?;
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

/// The maximum number of runs that an [`Ascent`] visits on its way to the root. The limit bounds the cost of comparing each
/// of them with every ancestor run of the insertion's right neighbour.
const ASCENT_MAX: usize = if cfg!(debug_assertions) { 4 } else { 256 };

/// The search for an insertion's Fugue parent first checks this many ancestor runs of the right neighbour. If that fails, it
/// climbs the tree from both sides of the insertion.
const FIRST_CLIMB_MAX: usize = if cfg!(debug_assertions) { 1 } else { 6 };

/// A run that was visited while climbing towards the root of the Fugue tree.
#[derive(Clone, Copy)]
struct VisitedRun {
    /// The first element of the run.
    run: LocalId,
    /// The sequence number of the element at which the climb entered the run.
    at: u64,
}

/// The state of a climb towards the root, starting at the element that directly follows an insertion's left neighbour.
struct Ascent {
    at: Option<LocalId>,
    /// The number of runs that this climb visited before it reached the insertion's left neighbour. `None` until then.
    under: Option<usize>,
    passed: Vec<VisitedRun>,
}

impl Ascent {
    /// Returns the new element's parent and side if two climbs towards the root meet at the run `here`. One climb is `self`.
    /// The other started at the insertion's right neighbour and has reached `here`. `first` is the element on that second
    /// path that comes first in document order.
    fn meets(
        &self,
        (here, first): (VisitedRun, LocalId),
        left: Option<LocalId>,
    ) -> Option<(Option<LocalId>, Side)> {
        let at = self.passed.iter().position(|there| there.run == here.run)?;
        if self.under.is_some_and(|under| at >= under) {
            return Some((left, Side::Right));
        }
        // The two climbs may have entered the run at different elements. The element with the lower sequence number is the
        // ancestor, because each element of a run is the right child of the previous one.
        let there = self.passed[at].at;
        let is_above = there < here.at;
        let above = LocalId {
            seq: there,
            ..here.run
        };
        Some((Some(if is_above { above } else { first }), Side::Left))
    }
}
