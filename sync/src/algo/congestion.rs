//! How much of large deltas may be under way on a link: so much that it is never idle, and no more, for whatever is typed
//! meanwhile waits behind it.
//!
//! It goes by how much longer a part takes to be answered than the quickest one did, as LEDBAT does (RFC 6817, section 2.4),
//! with the doubling of a slow start.

use std::time::Duration;

use crate::base::ids::DocumentKey;
use crate::base::time::Time;

/// Bytes under way: the fewest, which a link of 32 kbit/s carries in two seconds, those at first, and the most.
const WINDOW_MIN: usize = 8 << 10;
const WINDOW_FIRST: usize = 32 << 10;
const WINDOW_MAX: usize = 4 << 20;
/// In so many parts.
const PARTS: usize = 4;
/// So long a part may wait behind others.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// No link is taken to be further: the first parts may have waited behind anything.
const QUICKEST_MAX: Duration = Duration::from_secs(3);
/// A receiver may be silent. After so long without an answer, a part no longer counts as under way.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// The parts that are under way on a link.
#[derive(Debug)]
pub(crate) struct CongestionWindow {
    window: usize,
    /// In the order in which they were sent.
    parts: Vec<Sent>,
    /// How long the quickest answer took.
    quickest: Duration,
}

#[derive(Debug)]
struct Sent {
    key: DocumentKey,
    /// Where it ends in its delta.
    end: usize,
    len: usize,
    at: Time,
}

impl Default for CongestionWindow {
    fn default() -> Self {
        Self {
            window: WINDOW_FIRST,
            parts: Vec::new(),
            quickest: QUICKEST_MAX,
        }
    }
}

impl CongestionWindow {
    /// How long the next part may be; none while enough is under way. O(parts under way).
    pub(crate) fn room(&self) -> Option<usize> {
        let under_way: usize = self.parts.iter().map(|part| part.len).sum();
        (under_way < self.window).then_some(self.window / PARTS)
    }

    /// How many bytes may be under way; about what the link carries in a second.
    pub(crate) fn window(&self) -> usize {
        self.window
    }

    /// A part of so many bytes was sent, and will be answered.
    pub(crate) fn sent(&mut self, key: DocumentKey, (end, len): (usize, usize), at: Time) {
        self.parts.push(Sent { key, end, len, at });
    }

    /// Waits no longer for what is overdue; gives the documents that it was of.
    pub(crate) fn write_off(&mut self, now: Time) -> Vec<DocumentKey> {
        let overdue = self.parts.partition_point(|it| now >= it.at + SILENCE_MAX);
        if self.parts[..overdue].iter().any(|part| part.len > 0) {
            self.window = WINDOW_MIN;
        }
        self.parts.drain(..overdue).map(|part| part.key).collect()
    }

    /// They have so much of a document's delta. That says nothing of others: over QUIC one overtakes the other.
    pub(crate) fn answered(&mut self, key: DocumentKey, held: usize, now: Time) {
        let is_it = |part: &Sent| part.key == key && part.end <= held;
        let Some(&Sent { len, at, .. }) = self.parts.iter().find(|part| is_it(part)) else {
            return;
        };
        self.parts.retain(|part| !is_it(part));
        let took = now.since(at);
        self.quickest = self.quickest.min(took);
        self.window = if took <= self.quickest + WAIT_MAX {
            WINDOW_MAX.min(self.window + len)
        } else {
            WINDOW_MIN.max(self.window.saturating_sub(len / 2))
        };
    }

    /// Nothing more will be heard of this document's parts.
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
    fn a_document_that_is_not_answered_fills_the_link_for_a_while() {
        let (mut flow, start) = (CongestionWindow::default(), Time::from_millis(0));
        let (silent, other) = (1, 2);
        flow.sent(silent, (WINDOW_FIRST, WINDOW_FIRST), start);
        flow.sent(other, (64, 0), start);
        flow.answered(other, 64, start);
        assert_eq!((flow.write_off(start), flow.room()), (vec![], None));
        assert_eq!(flow.write_off(start + SILENCE_MAX), [silent]);
        assert_eq!(flow.room(), Some(WINDOW_MIN / PARTS));
    }
}
