//! Runs and their parent links, in deltas and in storage.

use smallvec::SmallVec;
use std::cmp::Ordering;

use super::content::Content;
use crate::model::{Agent, Agents, Dot, DotRun, LocalId, Minute, Side};
use crate::util::plain;

/// Elements with consecutive dots, inserted in one minute, each the right child of the previous.
#[derive(Clone, PartialEq, Debug)]
pub struct RunItem<C> {
    /// The first element.
    pub start: Dot,
    /// The Fugue parent of the first element, or `None` for the root.
    pub parent: Option<Dot>,
    /// Whether the first element is a left or a right child of `parent`.
    pub side: Side,
    /// The minute of insertion.
    pub minute: Minute,
    /// The elements, as alternating live and deleted pieces.
    pub pieces: Pieces<C>,
}

/// A part of a run that is entirely live or entirely deleted.
#[derive(Clone, PartialEq, Debug)]
pub struct PieceItem<C> {
    /// The number of elements.
    pub len: u64,
    /// The content, or `None` for tombstones.
    pub content: Option<C>,
}

/// The pieces of a run, in order.
pub type Pieces<C> = SmallVec<PieceItem<C>, 1>;

impl<C: Content> RunItem<C> {
    /// Returns the number of elements.
    #[inline]
    pub fn len(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.len).sum()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Returns the content if the run is a single live piece.
    pub(crate) fn lone(&self) -> Option<&C> {
        match &self.pieces[..] {
            [piece] => piece.content.as_ref(),
            _ => None,
        }
    }

    /// Whether any element is live.
    pub(crate) fn has_live(&self) -> bool {
        self.pieces.iter().any(|piece| piece.content.is_some())
    }

    pub(crate) fn dots(&self) -> DotRun {
        DotRun {
            start: self.start,
            len: self.len(),
        }
    }

    /// Returns the run's dots, Fugue parent, side and time, without its content.
    pub(crate) fn link(&self) -> RunLink {
        RunLink {
            dots: self.dots(),
            parent: self.parent,
            side: self.side,
            minute: self.minute,
        }
    }

    /// Iterates over the dots of the live elements.
    pub(crate) fn live(&self) -> impl Iterator<Item = DotRun> + '_ {
        let mut start = self.start;
        plain(self.pieces.iter().filter_map(move |piece| {
            let run = DotRun {
                start,
                len: piece.len,
            };
            start = start.plus(piece.len);
            piece.content.is_some().then_some(run)
        }))
    }

    /// Returns a copy in which the elements that match `goes` are tombstones.
    pub(crate) fn without(&self, goes: impl Fn(Dot) -> bool) -> Self {
        let mut pieces = Pieces::default();
        let mut start = self.start;
        for PieceItem { len, content } in self.pieces.clone() {
            let mut content = content;
            let end = start.plus(len);
            while start != end {
                let dead = content.is_none() || goes(start);
                let next = (start.seq..end.seq)
                    .map(|seq| Dot::new(start.replica, seq))
                    .find(|&dot| content.is_some() && goes(dot) != dead);
                let next = next.unwrap_or(end);
                let len = next.seq - start.seq;
                let rest = content
                    .as_mut()
                    .filter(|_| next != end)
                    .map(|content| content.split_off(len as usize));
                let part = std::mem::replace(&mut content, rest).filter(|_| !dead);
                push_piece(&mut pieces, PieceItem { len, content: part });
                start = next;
            }
        }
        Self {
            pieces,
            ..self.clone()
        }
    }

    /// Returns the part after sequence number `seen`, or `None` if it is empty.
    pub(crate) fn after(self, seen: u64) -> Option<Self> {
        match seen.checked_sub(self.start.seq) {
            Some(last) => self.cut(last + 1).1,
            None => Some(self),
        }
    }

    /// Splits the run after `at` elements. `at` must be at least 1.
    pub(crate) fn cut(mut self, at: u64) -> (Self, Option<Self>) {
        let mut left = at;
        let mut rest = Pieces::default();
        let mut head = Pieces::default();
        for mut piece in std::mem::take(&mut self.pieces) {
            if left >= piece.len {
                left -= piece.len;
                head.push(piece);
                continue;
            }
            if left > 0 {
                let tail = piece
                    .content
                    .as_mut()
                    .map(|content| content.split_off(left as usize));
                rest.push(PieceItem {
                    len: piece.len - left,
                    content: tail,
                });
                head.push(PieceItem {
                    len: left,
                    content: piece.content,
                });
                left = 0;
            } else {
                rest.push(piece);
            }
        }
        let last = self.start.plus(at - 1);
        let rest = (!rest.is_empty()).then(|| Self {
            start: last.plus(1),
            parent: Some(last),
            side: Side::Right,
            minute: self.minute,
            pieces: rest,
        });
        (
            Self {
                pieces: head,
                ..self
            },
            rest,
        )
    }
}

/// Appends a part of a run, merging it into the last part if both are live or both are deleted. This keeps the
/// representation canonical, so that equal runs compare equal.
fn push_piece<C: Content>(pieces: &mut Pieces<C>, piece: PieceItem<C>) {
    match pieces
        .last_mut()
        .filter(|last| last.content.is_some() == piece.content.is_some())
    {
        Some(last) => {
            last.len += piece.len;
            if let (Some(content), Some(next)) = (&mut last.content, piece.content) {
                content.append(next);
            }
        }
        None => pieces.push(piece),
    }
}

impl<C> From<PieceItem<C>> for Pieces<C> {
    fn from(piece: PieceItem<C>) -> Self {
        Self::from([piece])
    }
}

/// The metadata of a run or of a part of one: its dots, Fugue parent, side and insertion time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunLink {
    pub(crate) dots: DotRun,
    pub(crate) parent: Option<Dot>,
    pub(crate) side: Side,
    pub(crate) minute: Minute,
}

impl RunLink {
    /// Returns the part after sequence number `seen`, or `None` if it is empty.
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

/// The reserved replica index that is stored as the parent of the Fugue root's children.
const ROOT_AGENT: Agent = Agent::MAX;

pub(super) fn packed(parent: Option<LocalId>) -> LocalId {
    parent.unwrap_or(LocalId {
        agent: ROOT_AGENT,
        seq: 0,
    })
}

pub(super) fn unpacked(parent: LocalId) -> Option<LocalId> {
    (parent.agent != ROOT_AGENT).then_some(parent)
}

/// A run of one replica's elements.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Run {
    pub(super) seq: u64,
    pub(super) len: u64,
    parent_seq: u64,
    pub(super) minute: Minute,
    parent_agent: Agent,
    pub(super) side: Side,
    pub(super) child_flags: ChildFlags,
}

/// Flags that record whether a run has, or once had, child runs. Only bulk loading records left children. An ordinary
/// insertion does not, which saves looking up the parent run while typing.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct ChildFlags(u8);

impl ChildFlags {
    const SOME: u8 = 1;
    const AT_END: u8 = 2;

    /// Records a child, and whether it is a right child of the last element.
    #[inline]
    pub(super) fn add(&mut self, is_at_end: bool) {
        self.0 |= Self::SOME;
        self.set_at_end(self.at_end() || is_at_end);
    }

    /// Whether no child was ever recorded.
    #[inline]
    pub(super) fn is_nothing(self) -> bool {
        self.0 == 0
    }

    /// Whether the last element has a right child.
    #[inline]
    pub(super) fn at_end(self) -> bool {
        self.0 & Self::AT_END != 0
    }

    /// Sets whether the last element has a right child.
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

/// An entry of the parent-to-children index. Only the first element of a run is listed, because each later element is
/// implicitly the right child of the previous one.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct ChildEntry {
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

/// A [`ChildSlot`] and a parent ID, packed into one integer for fast comparison.
pub(crate) type ParentKey = u128;

pub(super) fn parent_key(slot: ChildSlot, parent: Option<LocalId>) -> ParentKey {
    packed_parent_key(slot, packed(parent))
}

fn packed_parent_key(slot: ChildSlot, parent: LocalId) -> ParentKey {
    u128::from((slot as u64) << 16 | u64::from(parent.agent)) << 64 | u128::from(parent.seq)
}

/// How a child is attached to its parent. `Left` is a left child. `Before` and `After` are right children whose dot is less
/// or greater than the parent's next dot (same replica, sequence number plus one).
///
/// This split lets a search find a subtree's last element without scanning all children of a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ChildSlot {
    Left,
    Before,
    After,
}

impl Agents {
    /// Compares two IDs in dot order.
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
