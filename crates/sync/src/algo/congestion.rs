//! The congestion window for large deltas. It keeps a link busy without delaying the keystrokes queued
//! behind them.
//!
//! The window follows the queueing delay, as in LEDBAT (RFC 6817, section 2.4), and doubles as in slow
//! start.

use std::time::Duration;

use crate::base::ids::DocumentKey;
use crate::base::time::Time;

/// Window sizes in bytes. A 32 kbit/s link carries the minimum in two seconds.
const WINDOW_MIN: usize = 8 << 10;
const WINDOW_FIRST: usize = 32 << 10;
const WINDOW_MAX: usize = 4 << 20;
/// The number of parts (chunks of a large delta) that fit in one congestion window.
const PARTS: usize = 4;
/// The target queueing delay.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The upper limit of the base round-trip time estimate. It is needed because the first samples may include
/// queueing delay.
const BASE_RTT_MAX: Duration = Duration::from_secs(3);
/// After this long, an unacknowledged part of a large delta no longer counts as in flight.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// The congestion window of one connection, and the parts of large deltas that are in flight on it.
#[derive(Debug)]
pub(crate) struct CongestionWindow {
    window: usize,
    /// The unacknowledged parts, oldest first.
    parts: Vec<Sent>,
    /// The shortest round-trip time seen.
    base_rtt: Duration,
}

#[derive(Debug)]
struct Sent {
    key: DocumentKey,
    /// The part's end offset in its delta.
    end: usize,
    len: usize,
    at: Time,
}

impl Default for CongestionWindow {
    fn default() -> Self {
        Self {
            window: WINDOW_FIRST,
            parts: Vec::new(),
            base_rtt: BASE_RTT_MAX,
        }
    }
}

impl CongestionWindow {
    /// The size limit of the next part; `None` while the window is full. O(parts in flight).
    pub(crate) fn room(&self) -> Option<usize> {
        let in_flight: usize = self.parts.iter().map(|part| part.len).sum();
        (in_flight < self.window).then_some(self.window / PARTS)
    }

    /// The window in bytes, roughly one second of the link's throughput.
    pub(crate) fn window(&self) -> usize {
        self.window
    }

    /// Records that a part of a large delta was sent and awaits acknowledgement.
    pub(crate) fn sent(&mut self, key: DocumentKey, (end, len): (usize, usize), at: Time) {
        self.parts.push(Sent { key, end, len, at });
    }

    /// Stops counting the parts that have been unacknowledged for too long, and returns their documents.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<DocumentKey> {
        let overdue = self.parts.partition_point(|it| now >= it.at + SILENCE_MAX);
        if self.parts[..overdue].iter().any(|part| part.len > 0) {
            self.window = WINDOW_MIN;
        }
        self.parts.drain(..overdue).map(|part| part.key).collect()
    }

    /// Records that the receiver has the first `held` bytes of this document's delta. Other documents' parts stay
    /// in flight, because QUIC streams can overtake each other.
    pub(crate) fn answered(&mut self, key: DocumentKey, held: usize, now: Time) {
        let is_it = |part: &Sent| part.key == key && part.end <= held;
        let Some(&Sent { len, at, .. }) = self.parts.iter().find(|part| is_it(part)) else {
            return;
        };
        self.parts.retain(|part| !is_it(part));
        let took = now.since(at);
        self.base_rtt = self.base_rtt.min(took);
        self.window = if took <= self.base_rtt + WAIT_MAX {
            WINDOW_MAX.min(self.window + len)
        } else {
            WINDOW_MIN.max(self.window.saturating_sub(len / 2))
        };
    }

    /// Stops counting a document's parts as in flight.
    pub(crate) fn forget(&mut self, key: DocumentKey) {
        self.parts.retain(|part| part.key != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    #[test]
    fn unacknowledged_parts_count_as_in_flight_until_they_time_out() {
        let (mut flow, start) = (CongestionWindow::default(), Time::from_millis(0));
        let (silent, other) = (1, 2);
        flow.sent(silent, (WINDOW_FIRST, WINDOW_FIRST), start);
        flow.sent(other, (64, 0), start);
        flow.answered(other, 64, start);
        assert_eq!((flow.expire(start), flow.room()), (vec![], None));
        assert_eq!(flow.expire(start + SILENCE_MAX), [silent]);
        assert_eq!(flow.room(), Some(WINDOW_MIN / PARTS));
    }
}
