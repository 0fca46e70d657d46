//! The clock on which retention periods run. It counts only the time during which a relay was running on this store.
//!
//! A relay advances the stored clock by the monotonic time since it first saw the stored value. Relays that share a database
//! therefore count each moment at most once. The system clock has no effect on a period.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

/// The calendar follows a system clock that has jumped ahead after one to two of these periods.
const PROBATION_MS: u64 = 86_400_000;

/// The stored clock. All times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clock {
    format: u32,
    /// Never 0. A period that began on a clock with another ID starts again.
    id: u64,
    /// The store's epoch, which changes with a rollback.
    epoch: u64,
    pub(super) now_ms: u64,
    pub(super) calendar: Date,
    /// The IDs of the relays that have connected to this one.
    pub(crate) callers: BTreeSet<String>,
    /// The peers that expiry waits for, for `inspect`.
    pub(crate) unheard: Vec<String>,
}

/// A lower bound of the Unix time, which holds unless the system clock is ahead for a whole probation period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(super) struct Date {
    pub(super) passed_ms: u64,
    /// The earliest of the present times that the readings of the system clock in this period imply.
    candidate_ms: u64,
    probation_ms: u64,
}

impl Date {
    fn new(passed_ms: u64, system_ms: u64) -> Self {
        Self {
            passed_ms,
            candidate_ms: system_ms,
            probation_ms: 0,
        }
    }

    pub(super) fn advance(&mut self, elapsed_ms: u64, system_ms: u64) {
        self.passed_ms = self.passed_ms.saturating_add(elapsed_ms);
        self.candidate_ms = self.candidate_ms.saturating_add(elapsed_ms).min(system_ms);
        self.probation_ms = self.probation_ms.saturating_add(elapsed_ms);
        if self.probation_ms >= PROBATION_MS {
            *self = Self::new(self.candidate_ms, system_ms);
        }
    }
}

impl Clock {
    pub(super) fn new(epoch: u64, passed_ms: u64, system_ms: u64) -> Self {
        Self {
            format: FORMAT,
            id: driftwood_net::random().max(1),
            epoch,
            now_ms: 0,
            calendar: Date::new(passed_ms, system_ms),
            callers: BTreeSet::new(),
            unheard: Vec::new(),
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self> {
        let clock: Self = serde_json::from_str(text)?;
        ensure!(clock.format == FORMAT, "unknown format {}", clock.format);
        ensure!(clock.id > 0, "the ID is 0");
        Ok(clock)
    }

    /// The ID and the time.
    pub(crate) fn time(&self) -> (u64, u64) {
        (self.id, self.now_ms)
    }

    /// Returns a copy on which all periods start again.
    pub(super) fn restarted(&self) -> Self {
        Self {
            id: driftwood_net::random().max(1),
            ..self.clone()
        }
    }

    /// Restarts all periods if the store was rolled back, because it may lack the changes that ended them. Returns whether it was.
    pub(super) fn follow_epoch(&mut self, epoch: u64) -> bool {
        let is_rolled_back = std::mem::replace(&mut self.epoch, epoch) != epoch;
        if is_rolled_back {
            *self = self.restarted();
        }
        is_rolled_back
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const START_MS: u64 = 1_800_000_000_000;

    /// Returns how far the date is ahead of the true time after each of 100 hours.
    fn errors(is_wrong: impl Fn(u64) -> bool, error_ms: i64) -> Vec<i64> {
        let mut date = Date::new(START_MS, START_MS);
        let all = (1..=100).map(|hour| {
            let true_ms = START_MS + hour * HOUR_MS;
            let error_ms = if is_wrong(hour) { error_ms } else { 0 };
            date.advance(HOUR_MS, true_ms.saturating_add_signed(error_ms));
            date.passed_ms.cast_signed() - true_ms.cast_signed()
        });
        all.collect()
    }

    #[test]
    fn a_clock_that_is_wrong_for_less_than_a_day_never_puts_the_date_ahead() {
        for first in 1..=30 {
            for error_ms in [1 << 35, -(1 << 35)] {
                let errors = errors(|hour| (first..first + 24).contains(&hour), error_ms);
                assert!(errors.iter().all(|&it| it <= 0), "{errors:?}");
                assert_eq!(errors.last(), Some(&0));
            }
        }
    }

    #[test]
    fn the_date_follows_a_lasting_jump_within_two_days() {
        let errors = errors(|hour| hour >= 5, 1 << 35);
        assert_eq!((errors[4 + 23], errors[4 + 48]), (0, 1 << 35));
    }
}
