//! Spans: adjacent elements with consecutive dots and equal visibility, packed into 16 bytes.

use crate::model::{Agent, LocalId};

/// The state of an element.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Visibility {
    /// Live and visible.
    Shown,
    /// Live but hidden, because the element has moved.
    Hidden,
    /// Deleted but visible, because its container has surviving content.
    Kept,
    /// A tombstone.
    Dead,
}

impl Visibility {
    pub(crate) fn is_alive(self) -> bool {
        matches!(self, Self::Shown | Self::Hidden)
    }

    pub(crate) fn is_shown(self) -> bool {
        matches!(self, Self::Shown | Self::Kept)
    }

    pub(super) fn has_content(self) -> bool {
        self != Self::Dead
    }
}

/// Adjacent elements with consecutive dots and equal visibility. The leaf holds their content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    /// The first seq, above the bit [`INNER`] and two bits of life.
    head: u64,
    /// How many, above sixteen bits of agent.
    tail: u64,
}

/// Says that a span was cut off another, so that no run begins with it. Of a span without this nothing is known.
const INNER: u64 = 4;

const LIFE: u64 = 3;

impl Span {
    /// The longest span.
    pub(super) const LEN_MAX: u64 = (1 << 48) - 1;

    /// Of `len` elements, at most [`Self::LEN_MAX`].
    pub(super) fn new(start: LocalId, len: u64, visibility: Visibility) -> Self {
        debug_assert!(len > 0 && len <= Self::LEN_MAX);
        Self {
            head: start.seq << 3 | visibility as u64,
            tail: len << 16 | u64::from(start.agent),
        }
    }

    pub(super) fn agent(self) -> Agent {
        (self.tail & 0xffff) as Agent
    }

    pub(super) fn seq(self) -> u64 {
        self.head >> 3
    }

    pub(super) fn start(self) -> LocalId {
        LocalId {
            agent: self.agent(),
            seq: self.seq(),
        }
    }

    pub(super) fn len(self) -> u64 {
        self.tail >> 16
    }

    pub(super) fn last(self) -> LocalId {
        self.start().plus(self.len() - 1)
    }

    /// One past the last element.
    pub(super) fn end(self) -> LocalId {
        self.start().plus(self.len())
    }

    pub(super) fn visibility(self) -> Visibility {
        match self.head & LIFE {
            0 => Visibility::Shown,
            1 => Visibility::Hidden,
            2 => Visibility::Kept,
            _ => Visibility::Dead,
        }
    }

    /// Whether the first element is known to be the child of the preceding dot.
    pub(super) fn is_inner(self) -> bool {
        self.head & INNER != 0
    }

    /// The same elements, deleted.
    pub(super) fn dead(self) -> Self {
        let head = self.head | Visibility::Dead as u64;
        Self { head, ..self }
    }

    /// The number of the element in the span.
    pub(super) fn find(self, id: LocalId) -> Option<u64> {
        let within = id.seq.wrapping_sub(self.seq());
        // Most spans are of one replica, so the seq is what tells.
        (within < self.len() && self.agent() == id.agent).then_some(within)
    }

    /// How many elements of content it has.
    pub(super) fn content_len(self) -> usize {
        self.len_if(self.head & LIFE < Visibility::Dead as u64)
    }

    /// How many elements of it are shown.
    pub(super) fn shown_len(self) -> usize {
        self.len_if(self.is_shown())
    }

    /// Without a branch: the living and the dead follow each other in no order that a processor could learn.
    fn len_if(self, is_so: bool) -> usize {
        std::hint::select_unpredictable(is_so, self.len() as usize, 0)
    }

    fn is_shown(self) -> bool {
        self.head & 1 == 0
    }

    /// With more elements at its end, or fewer.
    pub(super) fn with_len(self, len: u64) -> Self {
        debug_assert!(len > 0 && len <= Self::LEN_MAX);
        let tail = len << 16 | u64::from(self.agent());
        Self { tail, ..self }
    }

    /// With so many more elements at its end.
    pub(super) fn longer(self, by: u64) -> Self {
        debug_assert!(self.len() + by <= Self::LEN_MAX);
        let tail = self.tail + (by << 16);
        Self { tail, ..self }
    }

    /// Its elements from the one numbered `at` on.
    pub(super) fn from(self, at: u64) -> Self {
        debug_assert!(at < self.len());
        Self {
            head: (self.head + (at << 3)) | if at > 0 { INNER } else { 0 },
            tail: self.tail - (at << 16),
        }
    }
}

impl std::fmt::Debug for Span {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let LocalId { agent, seq } = self.start();
        write!(f, "{agent}:{seq}+{} {:?}", self.len(), self.visibility())
    }
}
