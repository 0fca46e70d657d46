//! Counts the started and the durable group commits, so that a read can wait until the data that it saw is durable.

use std::sync::{Condvar, Mutex, PoisonError};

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
    /// The number of threads in [`Groups::wait`].
    waiting: usize,
}

impl Groups {
    pub(super) fn change(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut counts);
        let is_awaited = counts.waiting > 0;
        drop(counts);
        // A notification is a system call, even if no thread waits.
        if is_awaited {
            self.moved.notify_all();
        }
    }

    /// Waits until every group commit started so far is durable. Returns `false` if the append thread exited first.
    pub(super) fn wait(&self) -> bool {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let begun = counts.begun;
        counts.waiting += 1;
        while counts.synced < begun && !counts.ended {
            counts = (self.moved.wait(counts)).unwrap_or_else(PoisonError::into_inner);
        }
        counts.waiting -= 1;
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
