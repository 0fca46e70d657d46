//! Which groups are on disk: what was read waits for the one that it may be part of.

use std::sync::{Condvar, Mutex, PoisonError};

/// Which groups are on disk.
#[derive(Default)]
pub(super) struct Groups {
    counts: Mutex<Counts>,
    moved: Condvar,
}

#[derive(Default)]
pub(super) struct Counts {
    pub(super) begun: u64,
    pub(super) synced: u64,
    ended: bool,
}

impl Groups {
    pub(super) fn change(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.counts.lock().unwrap_or_else(PoisonError::into_inner));
        self.moved.notify_all();
    }

    /// Waits until all that could be read before the call is on disk; `false` if it will never be.
    pub(super) fn wait(&self) -> bool {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let begun = counts.begun;
        while counts.synced < begun && !counts.ended {
            counts = (self.moved.wait(counts)).unwrap_or_else(PoisonError::into_inner);
        }
        counts.synced >= begun
    }

    pub(super) fn have_ended(&self) -> bool {
        let counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.ended
    }
}

pub(super) struct Ending<'a>(pub(super) &'a Groups);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.change(|counts| counts.ended = true);
    }
}
