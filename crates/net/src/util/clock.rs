//! Wall-clock time, and a monotonic variant for deadlines.

use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use driftwood_sync::Time;

/// The last result of [`now`], and the instant of that call.
static LATEST: Mutex<Option<(Duration, Instant)>> = Mutex::new(None);

#[cfg(feature = "simulation")]
thread_local! {
    static SIMULATED: std::cell::Cell<Option<Time>> = const { std::cell::Cell::new(None) };
    static ERROR_MS: std::cell::Cell<i64> = const { std::cell::Cell::new(0) };
}

/// Makes [`now`], [`system`] and [`monotonic`] return `time` on this thread.
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub fn simulate(time: Time) {
    SIMULATED.set(Some(time));
}

/// Makes the simulated [`system`] wrong by this many milliseconds.
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub fn simulate_error(error_ms: i64) {
    ERROR_MS.set(error_ms);
}

/// The time since an arbitrary moment in this process. Setting the system clock does not affect it.
pub fn monotonic() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    #[cfg(feature = "simulation")]
    if let Some(time) = SIMULATED.get() {
        return Duration::from_millis(time.as_millis());
    }
    START.elapsed()
}

/// The current time for protocol deadlines. It keeps advancing when the system clock is set back, so timers still
/// fire.
pub fn now() -> Time {
    #[cfg(feature = "simulation")]
    if let Some(time) = SIMULATED.get() {
        return time;
    }
    let mut latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    let moment = Instant::now();
    let time = match *latest {
        Some((last, at)) => advance(last, moment - at, since_epoch()),
        None => since_epoch(),
    };
    *latest = Some((time, moment));
    millis(time)
}

/// The system clock, which can jump. Use it for times that other machines compare, such as token expiry.
pub fn system() -> Time {
    #[cfg(feature = "simulation")]
    if let Some(time) = SIMULATED.get() {
        return Time::from_millis(time.as_millis().saturating_add_signed(ERROR_MS.get()));
    }
    millis(since_epoch())
}

/// The system clock in nanoseconds since the Unix epoch, for telemetry.
pub fn unix_nanos() -> u64 {
    u64::try_from(since_epoch().as_nanos()).unwrap_or(u64::MAX)
}

/// Returns `last` advanced by `passed`, and at least the system time `clock`. While the result is ahead of `clock`,
/// it advances at 7/8 speed, so that the system clock catches up.
fn advance(last: Duration, passed: Duration, clock: Duration) -> Duration {
    clock.max(last + passed / 8 * 7)
}

fn since_epoch() -> Duration {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    since_epoch.unwrap_or(Duration::ZERO)
}

fn millis(since_epoch: Duration) -> Time {
    Time::from_millis(since_epoch.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_keeps_advancing_and_rejoins_a_system_clock_that_was_set_back() {
        let hour = Duration::from_secs(3_600);
        let mut clock = hour * 100;
        let mut time = advance(clock, hour, clock + hour);
        clock += hour;
        assert_eq!(time, clock);
        clock -= hour * 2;
        for _ in 0..16 {
            clock += hour;
            let next = advance(time, hour, clock);
            assert!(next >= time + hour / 2, "time must not stall");
            time = next;
        }
        assert_eq!(time, clock);
    }
}
