//! Where an element belongs: Fugue's order of the tree, and the ways through it.

use super::link::{parent_key, ChildEntry, ChildSlot};
use super::runs::RunStore;
use super::span::Span;
use crate::id::LocalId;
use crate::sequence::run::Side;

/// The element beside which another belongs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Neighbour {
    /// At the very start.
    Start,
    /// Right before this element.
    Before(LocalId),
    /// Right after this element.
    After(LocalId),
    /// At the very end.
    End,
}

/// A way through the tree to the neighbour of a new element, one step at a time.
#[derive(Clone, Copy, Debug)]
enum Walk {
    /// Down to the last element of the tree under this one.
    Last(LocalId),
    /// Down to the first.
    First(LocalId),
    /// Up to what comes before the tree under this one.
    Before(LocalId),
    /// Up to what comes after it.
    After(LocalId),
    Done(Neighbour),
}

impl RunStore {
    /// Whether an element has a right child, alive or not, or the sequence has any; O(log runs), mostly O(1).
    pub(super) fn has_right(&self, left: Option<LocalId>) -> bool {
        let Some(left) = left else {
            return !self.is_empty();
        };
        let run = self.run(left);
        left.seq + 1 < run.end() || run.child_flags.at_end()
    }

    /// The first on the way up from an element, itself included, that hangs on this side of another or on nothing; and what it
    /// hangs on. `None` where that takes more than the steps that are left.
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

    /// As [`Self::turn`] to the right, from the first element of a span.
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

    /// Where a run that is not here yet belongs; its parent is here.
    ///
    /// Its neighbours on both sides are looked for in turns, and one is enough. A deep tree is so
    /// walked for one element that comes into its midst, and cut in two there: O(log runs) amortised
    /// over all insertions, whoever chooses them, times O(log runs) for a step.
    pub(super) fn place(&self, start: LocalId, parent: Option<LocalId>, side: Side) -> Neighbour {
        let mut left = self.walk_before(start, parent, side);
        // Mostly it stands at the end of a run that nothing hangs on.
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

    /// Along the run to its end, unless one of its elements has a right child after the next in it.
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

    /// Back along the run to the first element that has a right child after the next in it, or out
    /// of the run.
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

    /// To what comes before the tree under an element, by what that hangs on.
    fn walk_before(&self, id: LocalId, parent: Option<LocalId>, side: Side) -> Walk {
        match (self.sibling_before(id, parent, side), side, parent) {
            (Some(sibling), ..) => Walk::Last(sibling),
            (None, Side::Right, Some(parent)) => Walk::Done(Neighbour::After(parent)),
            (None, Side::Left, Some(parent)) => Walk::Before(parent),
            (None, _, None) => Walk::Done(Neighbour::Start),
        }
    }

    /// To what comes after it.
    fn walk_after(&self, id: LocalId, parent: Option<LocalId>, side: Side) -> Walk {
        match (self.sibling_after(id, parent, side), side, parent) {
            (Some(sibling), ..) => Walk::First(sibling),
            (None, Side::Left, Some(parent)) => Walk::Done(Neighbour::Before(parent)),
            (None, Side::Right, Some(parent)) => Walk::After(parent),
            (None, _, None) => Walk::Done(Neighbour::End),
        }
    }

    /// What an element that is here hangs on.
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

    /// The greatest of the siblings that an element has or would have on this side with a lesser dot.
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

    /// The least of those with a greater dot.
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
}
