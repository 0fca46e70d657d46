//! Decides when a *burst* of edits, such as typing or a drag, is sent before it is stored.
//!
//! A crash can then lose changes that peers know, and the next holder of the replica ID would reuse their dots. The ID therefore leaves
//! the pool before the first early send, and returns only together with the last change of the burst. A crash in between uses it up.

use std::time::Duration;

use driftwood_crdt::ReplicaId;
use driftwood_sync::Time;

use super::{Core, Timer};

/// A burst begins after this many edits, with at most [`GAP_MAX`] between them. Single edits would not repay its two writes to the pool.
const EDITS_MIN: u8 = 3;
const GAP_MAX: Duration = Duration::from_millis(500);
/// It ends after this time without an edit.
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    /// The ID is leaving the pool.
    Starting,
    /// The same, but the burst has ended meanwhile.
    Cancelled,
    Running(ReplicaId),
    /// The ID is about to return to the pool.
    Ending(ReplicaId),
}

#[derive(Default)]
pub(crate) struct Burst {
    phase: Phase,
    /// The number of edits in quick succession, and the time of the last.
    edits: u8,
    last_edit: Time,
    /// The leased ID, if it must never return to the pool.
    pub(crate) barred: Option<ReplicaId>,
    pub(crate) has_occurred: bool,
}

impl Burst {
    pub(crate) fn is_idle(&self) -> bool {
        self.phase == Phase::Idle
    }

    /// Returns whether the changes under a leased ID are sent before they are stored.
    pub(crate) fn sends_first(&self, leased: Option<ReplicaId>) -> bool {
        matches!(self.phase, Phase::Running(id) if leased == Some(id))
    }

    /// Counts an edit. Returns the ID that must now leave the pool, because a burst begins.
    pub(crate) fn on_edit(&mut self, now: Time, leased: Option<ReplicaId>) -> Option<ReplicaId> {
        let follows = now <= self.last_edit + GAP_MAX;
        self.edits = if follows {
            self.edits.saturating_add(1)
        } else {
            1
        };
        self.last_edit = now;
        let replica = leased.filter(|_| self.edits >= EDITS_MIN && self.is_idle())?;
        (self.phase, self.has_occurred) = (Phase::Starting, true);
        Some(replica)
    }

    /// Reports whether the ID has left the pool. After a suspension, another tab may have held the ID meanwhile.
    pub(crate) fn on_withdrawal(
        &mut self,
        replica: ReplicaId,
        has_left: bool,
        was_suspended: bool,
    ) {
        self.phase = match self.phase {
            _ if was_suspended => Phase::Idle,
            Phase::Starting if has_left => Phase::Running(replica),
            _ => Phase::Ending(replica),
        };
    }

    /// Returns to storing each change before it is sent.
    pub(crate) fn end(&mut self) {
        (self.edits, self.last_edit) = Default::default();
        self.phase = match self.phase {
            Phase::Starting => Phase::Cancelled,
            Phase::Running(replica) => Phase::Ending(replica),
            other => other,
        };
    }
}

impl<E> Core<E> {
    /// Ends a burst if that is due, and returns the ID that goes back to the pool. The time is given while a burst is allowed.
    pub(crate) fn review_burst(&mut self, allowed_at: Option<Time>) -> Option<ReplicaId> {
        let burst = &mut self.burst;
        self.timers.set(Timer::Burst, None);
        if burst.is_idle() {
            return None;
        }
        let end = burst.last_edit + PAUSE_MAX;
        if allowed_at.is_none_or(|now| now >= end) {
            burst.end();
        } else if !matches!(burst.phase, Phase::Ending(_)) {
            self.timers.set(Timer::Burst, Some(end));
        }
        let Phase::Ending(replica) = burst.phase else {
            return None;
        };
        burst.phase = Phase::Idle;
        Some(replica).filter(|it| burst.barred != Some(*it))
    }
}
