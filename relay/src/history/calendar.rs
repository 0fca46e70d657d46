//! The date by which histories are thinned. It ignores a system clock that is briefly wrong.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use driftwood_net::clock;

/// A Unix time that has certainly passed. The expiry task derives it from its stored clock.
#[derive(Default)]
pub(crate) struct Calendar {
    /// The time in milliseconds, and the monotonic time at which it was set.
    anchor: Mutex<Option<(u64, Duration)>>,
}

impl Calendar {
    pub(crate) fn set(&self, passed_ms: u64, at: Duration) {
        *self.anchor.lock().unwrap_or_else(PoisonError::into_inner) = Some((passed_ms, at));
    }

    pub(crate) fn passed_ms(&self) -> u64 {
        let anchor = *self.anchor.lock().unwrap_or_else(PoisonError::into_inner);
        anchor.map_or(0, |(passed_ms, at)| {
            passed_ms.saturating_add(clock::monotonic().saturating_sub(at).as_millis() as u64)
        })
    }

    /// Returns the time from which the ages of versions are measured.
    pub(crate) fn certain_ms(&self) -> u64 {
        self.passed_ms().min(clock::system().as_millis())
    }

    /// Corrects the time of a new version if the system clock is far behind. The version would otherwise look old.
    pub(crate) fn stamp_ms(&self, time_ms: u64) -> u64 {
        const TOLERANCE_MS: u64 = 60_000;
        let passed_ms = self.passed_ms();
        if clock::system().as_millis() + TOLERANCE_MS < passed_ms {
            passed_ms
        } else {
            time_ms
        }
    }
}
