//! When to ask the app for a new token.

use std::time::Duration;

use driftwood_sync::Time;

use crate::settings::Settings;

/// A token is renewed this long before it expires, or halfway through a shorter remaining lifetime.
const MARGIN: Duration = Duration::from_secs(60);

/// The renewal period for a token that has already expired by this device's clock, which may be wrong.
const EXPIRED_PERIOD: Duration = Duration::from_secs(30);

/// Returns how long to wait before renewing a token.
pub fn renewal_delay(now: Time, expires: Time, settings: &Settings) -> Duration {
    let left = expires.since(now);
    if left.is_zero() {
        return EXPIRED_PERIOD;
    }
    left.saturating_sub(MARGIN)
        .max(left / 2)
        .max(settings.renewal_pause)
}

/// The timer of the next renewal.
#[derive(Debug, Default)]
pub(crate) struct Renewal {
    /// An expiry time that has been reported, and not yet turned into `due`.
    expires: Option<Time>,
    pub(crate) due: Option<Time>,
}

impl Renewal {
    pub(crate) fn schedule(&mut self, expires: Option<Time>) {
        (self.expires, self.due) = (expires, None);
    }

    /// Returns whether the renewal is due now. It is then not due again until the next [`Self::schedule`].
    pub(crate) fn advance(&mut self, now: Time, settings: &Settings) -> bool {
        if let Some(expires) = self.expires.take() {
            self.due = Some(now + renewal_delay(now, expires, settings));
        }
        self.due.take_if(|due| now >= *due).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_delay_depends_on_the_remaining_lifetime() {
        let now = Time::from_millis(10_000);
        for (expires_ms, delay_ms) in [
            (3_610_000, 3_540_000),
            (110_000, 50_000),
            (10_600, 500),
            (10_000, 30_000),
            (0, 30_000),
        ] {
            let delay = renewal_delay(now, Time::from_millis(expires_ms), &Settings::NATIVE);
            assert_eq!(delay, Duration::from_millis(delay_ms), "{expires_ms}");
        }
    }
}
