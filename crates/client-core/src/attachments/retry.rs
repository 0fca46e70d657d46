//! When a failed upload or download is tried again.

use std::time::Duration;

const RETRIES_MAX: u32 = 5;
const FIRST_DELAY_MS: u64 = 200;

/// Whether another attempt may overcome a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// It would not: the failure is a refusal.
    Never,
    /// It may. This also applies to a request that got no response.
    WithBackoff,
    /// The relay is throttling this client, and has asked for this pause.
    After(Duration),
}

impl Retry {
    /// Classifies an HTTP error status. `retry_after_s` is the value of `Retry-After`, or zero without a valid one.
    pub fn of_response(status: u16, retry_after_s: u32) -> Self {
        match status {
            429 => Self::After(Duration::from_secs(retry_after_s.max(1).into())),
            // The relay does not store attachments, or it has no room.
            501 | 507 => Self::Never,
            // A token may be renewed, and an upload may continue at another offset.
            401 | 408 | 409 | 500.. => Self::WithBackoff,
            _ => Self::Never,
        }
    }

    /// Returns the pause before the next attempt, or `None` to give up. `failures` counts the earlier failures since the
    /// transfer last made progress or waited for a connection.
    pub fn delay(self, failures: u32) -> Option<Duration> {
        match self {
            Self::After(pause) => Some(pause),
            Self::WithBackoff if failures < RETRIES_MAX => {
                Some(Duration::from_millis(FIRST_DELAY_MS << failures))
            }
            _ => None,
        }
    }
}
