//! Timestamps of changes.

use std::fmt;

/// A replica whose last timestamp is further ahead of the clock than this starts again from the clock. Two days.
const REWIND_MS: u64 = 2 * 86_400_000;

/// The start of 2020. A clock that shows an earlier time has been reset, not corrected.
const PLAUSIBLE_MS: u64 = 1_577_836_800_000;

/// A hybrid logical clock value: 48 bits of Unix milliseconds and a 16-bit counter.
///
/// Timestamps rank only concurrent writes, because a write removes the values it has seen. A
/// replica's timestamp increases with each edit and ignores remote timestamps, so a fast clock
/// cannot affect other replicas (Kulkarni et al. 2014, without the receive rule). It decreases only when the clock is
/// set back by more than two days.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(u64);

impl Timestamp {
    /// The largest representable time, in the year 10889.
    pub const MILLIS_MAX: u64 = (1 << 48) - 1;

    /// Creates a timestamp. The time is clamped to [`Self::MILLIS_MAX`].
    pub const fn new(millis: u64, counter: u16) -> Self {
        let millis = if millis > Self::MILLIS_MAX {
            Self::MILLIS_MAX
        } else {
            millis
        };
        Self(millis << 16 | counter as u64)
    }

    /// Creates a timestamp from the result of [`Self::get`].
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// Returns the timestamp as an integer with the same ordering.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the Unix time in milliseconds.
    pub const fn millis(self) -> u64 {
        self.0 >> 16
    }

    /// Returns the counter within the millisecond.
    pub const fn counter(self) -> u16 {
        (self.0 & 0xffff) as u16
    }

    /// Returns the timestamp that follows `self` when the clock reads `now_ms`.
    ///
    /// ```
    /// use driftwood_crdt::Timestamp;
    /// let a = Timestamp::new(5, 0);
    /// assert_eq!(a.next(7), Timestamp::new(7, 0));
    /// assert_eq!(a.next(3), Timestamp::new(5, 1)); // the clock went back
    /// ```
    #[must_use]
    pub const fn next(self, now_ms: u64) -> Self {
        let now = Self::new(now_ms, 0);
        if now.0 > self.0 {
            now
        } else {
            Self(self.0.saturating_add(1))
        }
    }

    /// Like [`Self::next`], but follows a clock that was corrected after running far ahead. Otherwise the replica would win
    /// every conflict until the clock reached `self`.
    #[inline(always)]
    pub(crate) const fn next_or_rewind(self, now_ms: u64) -> Self {
        if self.millis() > now_ms.saturating_add(REWIND_MS) && now_ms >= PLAUSIBLE_MS {
            Self::new(now_ms, 0)
        } else {
            self.next(now_ms)
        }
    }
}

/// A Unix time in minutes, which records when an insertion or deletion happened. A full timestamp would take more space than
/// the content. This time never affects ordering.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Minute(u32);

impl Minute {
    /// Creates a time from minutes since 1970.
    pub const fn new(minutes: u32) -> Self {
        Self(minutes)
    }

    /// Returns the minutes since 1970.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the start of the minute in Unix milliseconds.
    pub const fn millis(self) -> u64 {
        self.0 as u64 * 60_000
    }
}

impl From<Timestamp> for Minute {
    fn from(stamp: Timestamp) -> Self {
        Self(u32::try_from(stamp.millis() / 60_000).unwrap_or(u32::MAX))
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.millis(), self.counter())
    }
}
