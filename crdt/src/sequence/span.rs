//! Spans: adjacent elements with consecutive dots and equal visibility, packed into 16 bytes.

use crate::model::{Agent, LocalId};

/// The state of an element.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Visibility {
    /// Live and visible.
    Shown,
    /// Live but hidden, because the element has moved.
    Hidden,
    /// Deleted but still visible, because the element holds a nested container with content that survived the deletion.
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
    /// The first sequence number in the high bits. The low three bits hold the [`INNER`] flag and the [`Visibility`].
    head: u64,
    /// The length in the high 48 bits, and the replica index (`Agent`) in the low 16 bits.
    tail: u64,
}

/// Set on a span that was split off another, and therefore does not start a run. A span without
/// this bit may or may not start one.
const INNER: u64 = 4;

const VISIBILITY_MASK: u64 = 3;

impl Span {
    /// The maximum length of a span.
    pub(super) const LEN_MAX: u64 = (1 << 48) - 1;

    /// Creates a span. `len` must be in `1..=LEN_MAX`.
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

    /// Returns the ID that follows the span's last element.
    pub(super) fn end(self) -> LocalId {
        self.start().plus(self.len())
    }

    pub(super) fn visibility(self) -> Visibility {
        match self.head & VISIBILITY_MASK {
            0 => Visibility::Shown,
            1 => Visibility::Hidden,
            2 => Visibility::Kept,
            _ => Visibility::Dead,
        }
    }

    /// Whether the span is known to start in the middle of a run, so that its first element is the previous dot's right child.
    pub(super) fn is_inner(self) -> bool {
        self.head & INNER != 0
    }

    /// Returns the same elements as tombstones.
    pub(super) fn dead(self) -> Self {
        let head = self.head | Visibility::Dead as u64;
        Self { head, ..self }
    }

    /// Returns the offset of `id` within the span.
    pub(super) fn find(self, id: LocalId) -> Option<u64> {
        let within = id.seq.wrapping_sub(self.seq());
        // Most spans belong to the same replica, so comparing the sequence number first rejects them sooner.
        (within < self.len() && self.agent() == id.agent).then_some(within)
    }

    /// Returns the length, or 0 for tombstones.
    pub(super) fn content_len(self) -> usize {
        self.len_if(self.head & VISIBILITY_MASK < Visibility::Dead as u64)
    }

    /// Returns the length, or 0 if the span is invisible.
    pub(super) fn shown_len(self) -> usize {
        self.len_if(self.is_shown())
    }

    /// Returns the length if `is_so`, and otherwise 0. It avoids a branch, because live and deleted spans alternate
    /// unpredictably.
    fn len_if(self, is_so: bool) -> usize {
        std::hint::select_unpredictable(is_so, self.len() as usize, 0)
    }

    fn is_shown(self) -> bool {
        self.head & 1 == 0
    }

    /// Returns a span with the same start and the length `len`.
    pub(super) fn with_len(self, len: u64) -> Self {
        debug_assert!(len > 0 && len <= Self::LEN_MAX);
        let tail = len << 16 | u64::from(self.agent());
        Self { tail, ..self }
    }

    /// Returns the span extended by `by` elements.
    pub(super) fn longer(self, by: u64) -> Self {
        debug_assert!(self.len() + by <= Self::LEN_MAX);
        let tail = self.tail + (by << 16);
        Self { tail, ..self }
    }

    /// Returns the suffix that starts at offset `at`.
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
