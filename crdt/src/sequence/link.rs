//! What is kept of a run, and where it hangs.

use std::cmp::Ordering;

use crate::id::{Agent, Agents, LocalId};
use crate::sequence::run::Side;
use crate::{Dot, DotRun, Minute};

/// A run, or the part of one that was asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunLink {
    pub(crate) dots: DotRun,
    pub(crate) parent: Option<Dot>,
    pub(crate) side: Side,
    pub(crate) minute: Minute,
}

impl RunLink {
    /// The part of it after seq `seen`; `None` when there is none.
    pub(super) fn after(self, seen: u64) -> Option<Self> {
        let start = self.dots.start;
        if seen < start.seq {
            return Some(self);
        }
        let skip = seen + 1 - start.seq;
        let len = self.dots.len.checked_sub(skip).filter(|&len| len > 0)?;
        let start = start.plus(skip);
        Some(Self {
            dots: DotRun { start, len },
            parent: Some(Dot::new(start.replica, start.seq - 1)),
            side: Side::Right,
            minute: self.minute,
        })
    }
}

/// No replica: that of the parent of what hangs on the sequence itself.
const NOBODY: Agent = Agent::MAX;

pub(super) fn packed(parent: Option<LocalId>) -> LocalId {
    parent.unwrap_or(LocalId {
        agent: NOBODY,
        seq: 0,
    })
}

pub(super) fn unpacked(parent: LocalId) -> Option<LocalId> {
    (parent.agent != NOBODY).then_some(parent)
}

/// A run of one replica's elements.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Run {
    pub(super) seq: u64,
    pub(super) len: u64,
    parent_seq: u64,
    pub(super) minute: Minute,
    parent_agent: Agent,
    pub(super) side: Side,
    pub(super) child_flags: ChildFlags,
}

/// What other runs hang on a run, or once did. Those on the left are noted only while a sequence is built at once: later
/// nobody asks, and so most of what is typed need not look up the run that it hangs on.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct ChildFlags(u8);

impl ChildFlags {
    const SOME: u8 = 1;
    const AT_END: u8 = 2;

    /// Notes one, and whether it hangs on the right of the last element.
    #[inline]
    pub(super) fn add(&mut self, is_at_end: bool) {
        self.0 |= Self::SOME;
        self.set_at_end(self.at_end() || is_at_end);
    }

    /// Whether none was ever noted.
    #[inline]
    pub(super) fn is_nothing(self) -> bool {
        self.0 == 0
    }

    /// Whether one hangs on the right of the last element.
    #[inline]
    pub(super) fn at_end(self) -> bool {
        self.0 & Self::AT_END != 0
    }

    /// Says whether one does.
    #[inline]
    pub(super) fn set_at_end(&mut self, is_present: bool) {
        self.0 &= !Self::AT_END;
        if is_present {
            self.0 |= Self::AT_END;
        }
    }
}

impl Run {
    pub(super) fn new(
        seq: u64,
        len: u64,
        parent: Option<LocalId>,
        side: Side,
        minute: Minute,
    ) -> Self {
        let parent = packed(parent);
        Self {
            seq,
            len,
            parent_seq: parent.seq,
            minute,
            parent_agent: parent.agent,
            side,
            child_flags: ChildFlags::default(),
        }
    }

    pub(super) fn parent(&self) -> Option<LocalId> {
        unpacked(LocalId {
            agent: self.parent_agent,
            seq: self.parent_seq,
        })
    }

    pub(super) fn end(&self) -> u64 {
        self.seq + self.len
    }
}

/// A run among those that hang on an element. Within a run each element's next one is a right child
/// too, and is not listed.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct ChildEntry {
    parent_seq: u64,
    child_seq: u64,
    pub(super) slot: ChildSlot,
    parent_agent: Agent,
    child_agent: Agent,
}

impl ChildEntry {
    pub(super) fn new(slot: ChildSlot, parent: Option<LocalId>, child: LocalId) -> Self {
        let parent = packed(parent);
        Self {
            parent_seq: parent.seq,
            child_seq: child.seq,
            slot,
            parent_agent: parent.agent,
            child_agent: child.agent,
        }
    }

    pub(super) fn child(&self) -> LocalId {
        LocalId {
            agent: self.child_agent,
            seq: self.child_seq,
        }
    }

    pub(super) fn parent(&self) -> LocalId {
        LocalId {
            agent: self.parent_agent,
            seq: self.parent_seq,
        }
    }

    pub(super) fn place(&self) -> ParentKey {
        packed_parent_key(self.slot, self.parent())
    }
}

/// Where under which element children hang: a [`ChildSlot`], an agent and a seq in one number, as it is compared
/// most of all.
pub(super) type ParentKey = u128;

pub(super) fn parent_key(slot: ChildSlot, parent: Option<LocalId>) -> ParentKey {
    packed_parent_key(slot, packed(parent))
}

fn packed_parent_key(slot: ChildSlot, parent: LocalId) -> ParentKey {
    u128::from((slot as u64) << 16 | u64::from(parent.agent)) << 64 | u128::from(parent.seq)
}

/// Where under its parent a run hangs: what is on the right is before or after the place of the
/// parent's next dot. Those after it are kept apart, so that the way to the last element of a run's
/// tree is found without looking at all that hangs on the run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ChildSlot {
    Left,
    Before,
    After,
}

impl Agents {
    /// The order of dots.
    pub(super) fn compare(&self, a: LocalId, b: LocalId) -> Ordering {
        if a.agent == b.agent {
            return a.seq.cmp(&b.seq);
        }
        self.replica(a.agent).cmp(&self.replica(b.agent))
    }

    pub(super) fn slot_of(&self, side: Side, parent: Option<LocalId>, start: LocalId) -> ChildSlot {
        match (side, parent) {
            (Side::Left, _) => ChildSlot::Left,
            (Side::Right, Some(parent)) if self.compare(start, parent.plus(1)).is_lt() => {
                ChildSlot::Before
            }
            (Side::Right, _) => ChildSlot::After,
        }
    }
}
