//! The deadlines of a client, which share the shell's one timer.

use driftwood_sync::Time;

use crate::session::earliest;

/// The work that is due at a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timer {
    /// A waiting task checks its timeout.
    Timeout,
    /// The collected acknowledgements are stored.
    Acks,
    /// A workspace has something to do.
    Workspaces,
    /// A refused login stops counting as temporary.
    Status,
    /// The storage is opened again.
    Recovery,
    /// A failed write is repeated.
    WriteRetry,
    /// A burst ends.
    Burst,
}

impl Timer {
    /// All timers, in the order in which they fire.
    pub(crate) const ALL: [Self; 7] = [
        Self::Timeout,
        Self::Acks,
        Self::Workspaces,
        Self::Status,
        Self::Recovery,
        Self::WriteRetry,
        Self::Burst,
    ];
}

#[derive(Default)]
pub(crate) struct Timers {
    due: [Option<Time>; Timer::ALL.len()],
}

impl Timers {
    pub(crate) fn get(&self, timer: Timer) -> Option<Time> {
        self.due[timer as usize]
    }

    /// Returns whether the deadline has changed.
    pub(crate) fn set(&mut self, timer: Timer, due: Option<Time>) -> bool {
        std::mem::replace(&mut self.due[timer as usize], due) != due
    }

    /// Makes a timer fire at a time or earlier. Returns whether the deadline has changed.
    pub(crate) fn set_by(&mut self, timer: Timer, due: Time) -> bool {
        self.set(timer, earliest(self.get(timer), Some(due)))
    }

    pub(super) fn take_due(&mut self, timer: Timer, now: Time) -> bool {
        self.due[timer as usize]
            .take_if(|due| *due <= now)
            .is_some()
    }

    pub(super) fn next(&self) -> Option<Time> {
        self.due.into_iter().fold(None, earliest)
    }
}
