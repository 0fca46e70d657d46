//! Runs all deadlines of the core on the shell's one timer.

use driftwood_sync::{Input, Liveness, Time};

use super::Driver;
use super::io::{Event, Shell};
use crate::client::Timer;

impl<S: Shell> Driver<S> {
    /// Does the work that is due.
    pub fn on_timer(&self) {
        let now = self.shell().now();
        self.armed.set(None);
        for timer in Timer::ALL {
            if !self.core_mut().take_due(timer, now) {
                continue;
            }
            match timer {
                Timer::Acks => self.store_acks(),
                Timer::Workspaces => self.wake_workspaces(),
                Timer::Status => self.emit_all(&Event::Status),
                Timer::Recovery => self.recover(),
                Timer::WriteRetry => self.shell().commit_now(),
                // The tick resumes the waiting tasks and reviews the burst.
                Timer::Timeout | Timer::Burst => {}
            }
        }
        self.input(Input::Tick);
    }

    /// Runs the timer if it should have fired by now. Browsers delay the timers of hidden tabs by up to a minute, which would let
    /// presence expire.
    pub fn run_overdue_timer(&self) {
        if self
            .armed
            .get()
            .is_some_and(|due| due <= self.shell().now())
        {
            self.on_timer();
        }
    }

    /// Returns how far the relay connections can be relied on now. A check that is due starts with the timer, because the caller
    /// may be in the middle of a transaction. The timer may not have counted the time that the device has slept.
    pub fn liveness(&self) -> Liveness {
        let (shell, core) = (self.shell(), self.core());
        let now = shell.now();
        let liveness = core.node().liveness(now);
        if liveness > core.liveness() && self.armed.take().is_some() {
            shell.set_timer(Some(now));
        }
        liveness
    }

    /// Makes a timer fire at a time.
    pub(super) fn set_deadline(&self, timer: Timer, due: Time) {
        if self.core_mut().timers.set(timer, Some(due)) {
            self.schedule_timer();
        }
    }

    /// Wakes all workspaces at a time or earlier. Each wake ends the request.
    pub(super) fn wake_workspaces_at(&self, due: Time) {
        if self.core_mut().timers.set_by(Timer::Workspaces, due) {
            self.schedule_timer();
        }
    }

    /// Waits for the next event, or until a time.
    pub(super) async fn next_event_until(&self, due: Time) {
        self.core_mut().timers.set_by(Timer::Timeout, due);
        self.schedule_timer();
        self.activity.next().await;
    }

    pub(super) fn schedule_timer(&self) {
        let shell = self.shell();
        if shell.write_failure().is_some() {
            let now = shell.now();
            self.core_mut().plan_write_retry(now);
        } else {
            self.core_mut().timers.set(Timer::WriteRetry, None);
        }
        let next = self.core().next_deadline();
        if self.armed.replace(next) != next {
            shell.set_timer(next);
        }
    }
}
