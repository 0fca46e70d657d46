//! Runs all deadlines of the driver and its core on the shell's one timer.

use std::cell::Cell;
use std::time::Duration;

use driftwood_sync::{Input, Liveness, Time};

use super::Driver;
use super::io::{Event, Shell};
use crate::session::earliest;

pub(super) type Deadline = Cell<Option<Time>>;

#[derive(Default)]
pub(super) struct Timers {
    /// When the collected acknowledgements are stored.
    pub(super) acks: Deadline,
    /// When a burst ends.
    pub(super) burst: Deadline,
    /// When storage is opened again.
    pub(super) recovery: Deadline,
    /// When a failed write is repeated.
    pub(super) write_retry: Deadline,
    /// When a workspace has something to do.
    workspaces: Deadline,
    /// When a refused login stops counting as temporary.
    status: Deadline,
    /// The first timeout of a waiting task.
    timeout: Deadline,
    /// When the shell's timer fires.
    set_for: Deadline,
}

impl<S: Shell> Driver<S> {
    /// Does the work that is due.
    pub fn on_timer(&self) {
        let (timers, now) = (&self.timers, self.shell().now());
        let fires = |deadline: &Deadline| {
            let is_due = deadline.get().is_some_and(|due| due <= now);
            if is_due {
                deadline.set(None);
            }
            is_due
        };
        timers.set_for.set(None);
        fires(&timers.timeout);
        if fires(&timers.acks) {
            self.store_acks();
        }
        if fires(&timers.workspaces) {
            self.wake_workspaces();
        }
        if fires(&timers.status) {
            self.emit_all(&Event::Status);
        }
        if fires(&timers.recovery) {
            self.recover();
        }
        if fires(&timers.write_retry) {
            self.shell().commit_now();
        }
        self.input(Input::Tick);
    }

    /// Runs the timer if it should have fired by now. Browsers delay the timers of hidden tabs by up to a minute, which would let
    /// presence expire.
    pub fn run_overdue_timer(&self) {
        if (self.timers.set_for.get()).is_some_and(|due| due <= self.shell().now()) {
            self.on_timer();
        }
    }

    /// Returns how far the relay connections can be relied on now. A check that is due starts with the timer, because the caller
    /// may be in the middle of a transaction. The timer may not have counted the time that the device has slept.
    pub fn liveness(&self) -> Liveness {
        let shell = self.shell();
        let now = shell.now();
        let liveness = self.node().liveness(now);
        if liveness > self.core().liveness() && self.timers.set_for.take().is_some() {
            shell.set_timer(Some(now));
        }
        liveness
    }

    pub(super) fn set_deadline(&self, deadline: &Deadline, delay: Duration) {
        deadline.set(Some(self.shell().now() + delay));
        self.schedule_timer();
    }

    /// Wakes all workspaces at a time or earlier. Each wake ends the request.
    pub(super) fn wake_workspaces_at(&self, due: Time) {
        let deadline = &self.timers.workspaces;
        if deadline.get().is_none_or(|it| due < it) {
            deadline.set(Some(due));
            self.schedule_timer();
        }
    }

    /// Makes the app's waits check their conditions again at a time.
    pub(super) fn emit_status_at(&self, due: Time) {
        if self.timers.status.replace(Some(due)) != Some(due) {
            self.schedule_timer();
        }
    }

    /// Waits for the next event, or until a time.
    pub(super) async fn next_event_until(&self, due: Time) {
        let timeout = &self.timers.timeout;
        timeout.set(earliest(timeout.get(), Some(due)));
        self.schedule_timer();
        self.activity.next().await;
    }

    pub(super) fn schedule_timer(&self) {
        let (timers, shell) = (&self.timers, self.shell());
        if shell.write_failure().is_none() {
            timers.write_retry.set(None);
        } else if timers.write_retry.get().is_none() {
            let delay = self.storage.write_retry_delay();
            timers.write_retry.set(Some(shell.now() + delay));
        }
        // A client that has shut down still writes what it has queued.
        let mut next = timers.write_retry.get();
        if !self.has_ended() {
            next = earliest(next, self.core().next_deadline());
            for deadline in [
                &timers.acks,
                &timers.burst,
                &timers.recovery,
                &timers.workspaces,
                &timers.status,
                &timers.timeout,
            ] {
                next = earliest(next, deadline.get());
            }
        }
        if timers.set_for.replace(next) != next {
            shell.set_timer(next);
        }
    }
}
