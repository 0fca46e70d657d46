//! Decides how long the app waits for a relay that may have gone silent.

use std::time::Duration;

use driftwood_sync::Time;

use super::Core;

/// Time is counted in ticks, so that a blocked thread, which hears nothing, does not count as a silent relay.
const TICK: Duration = Duration::from_millis(500);
/// The ticks without a message that end a wait.
const SILENT_TICKS: i32 = 4;
/// The same during a new link's handshake and once a download has begun, because one message can take seconds on a slow link.
const SILENT_DOWNLOAD_TICKS: i32 = 10;
/// The ticks without progress that end a wait, although the relay sends other messages.
const IDLE_TICKS: u32 = 40;

#[derive(Default)]
pub(crate) struct Answers {
    /// The number of connections and messages from relays.
    heard: u32,
    /// Whether a wait has ended in silence, and nothing has been heard or attempted since.
    pub(crate) is_silent: bool,
    /// The number of checks of the connections that waits have started, and how many of them have ended.
    checks_started: u64,
    checks_ended: u64,
    /// The first check that follows the answers to all documents that were closed before theirs arrived.
    check_after_closes: u64,
}

impl Answers {
    /// Restarts the count of silence, because a relay has sent something or a new attempt to connect begins.
    pub(super) fn hear(&mut self) {
        (self.heard, self.is_silent) = (self.heard.wrapping_add(1), false);
    }

    /// Records that a document closes while a relay's answer is on its way, which its next instance could take for its own.
    pub(crate) fn abandon(&mut self) {
        self.check_after_closes = self.next_check();
    }

    pub(crate) fn may_be_abandoned(&self) -> bool {
        !self.has_checked(self.check_after_closes)
    }

    /// Returns the number of the first check that begins after this moment.
    pub(crate) fn next_check(&self) -> u64 {
        self.checks_started + 1
    }

    pub(crate) fn has_checked(&self, check: u64) -> bool {
        self.checks_ended >= check
    }

    /// Reports that the connections are confirmed, which ends the running check. Returns whether the caller must start `needed`.
    pub(crate) fn confirm(&mut self, needed: u64) -> bool {
        self.checks_ended = self.checks_started;
        self.checks_started = self.checks_started.max(needed);
        !self.has_checked(needed)
    }
}

/// One wait for a relay.
pub(crate) struct RelayWait {
    /// The end of the running tick.
    pub(crate) due: Time,
    /// The received answers and the progress at the last check.
    seen: Option<(u32, u64)>,
    silent_ticks: i32,
    idle_ticks: u32,
}

impl RelayWait {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            due: now + TICK,
            seen: None,
            silent_ticks: 0,
            idle_ticks: 0,
        }
    }

    pub(crate) fn is_new(&self) -> bool {
        self.seen.is_none()
    }
}

/// What a [`RelayWait`] observes outside the core.
#[derive(Clone, Copy)]
pub(crate) struct Observation {
    pub(crate) now: Time,
    /// Zero until the download begins. It changes while that progresses.
    pub(crate) progress: u64,
    /// It changes with each step of an attempt before its link opens.
    pub(crate) handshake_steps: u32,
    /// Whether the relays have not been asked yet, because the token function is running.
    pub(crate) awaits_token: bool,
}

impl<E> Core<E> {
    /// Advances a wait, and returns whether it goes on.
    pub(crate) fn keeps_waiting(&mut self, wait: &mut RelayWait, seen: Observation) -> bool {
        let heard = self.answers.heard.wrapping_add(seen.handshake_steps);
        if seen.now >= wait.due {
            wait.due = seen.now + TICK;
            wait.silent_ticks += 1;
            wait.idle_ticks += 1;
        }
        if let Some(before) = wait.seen.replace((heard, seen.progress)) {
            if before != (heard, seen.progress) {
                // The tick that is running has not been silent.
                wait.silent_ticks = -1;
            }
            if before.1 != seen.progress {
                wait.idle_ticks = 0;
            }
        }
        if seen.awaits_token {
            wait.silent_ticks = 0;
        }
        let limit = match seen.progress {
            0 if !self.is_in_handshake() => SILENT_TICKS,
            _ => SILENT_DOWNLOAD_TICKS,
        };
        let is_silent = wait.silent_ticks >= limit;
        let has_ended = is_silent || wait.idle_ticks >= IDLE_TICKS;
        if has_ended {
            self.answers.is_silent = is_silent;
        }
        !has_ended
    }
}
