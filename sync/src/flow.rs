//! How much of large deltas may be under way on a link: so much that it is never idle, and no more, for whatever is typed
//! meanwhile waits behind it.
//!
//! It goes by how much longer a part takes to be answered than the quickest one did, as LEDBAT does (RFC 6817, section 2.4),
//! with the doubling of a slow start.

use std::time::Duration;

use crate::document::Key;
use crate::Time;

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
/// A receiver may be silent. After so long without any answer, nothing counts as under way any more.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// The parts that are under way on a link.
#[derive(Debug)]
pub(crate) struct Flow {
    window: usize,
    /// In the order in which they were sent.
    parts: Vec<Sent>,
    /// How long the quickest answer took.
    quickest: Duration,
    /// When a part was last sent or answered.
    moved: Time,
}

#[derive(Debug)]
struct Sent {
    key: Key,
    /// Where it ends in its delta.
    end: usize,
    len: usize,
    at: Time,
}

impl Default for Flow {
    fn default() -> Self {
        Self {
            window: WINDOW_FIRST,
            parts: Vec::new(),
            quickest: QUICKEST_MAX,
            moved: Time::from_millis(0),
        }
    }
}

impl Flow {
    /// How long the next part may be; none while enough is under way. O(parts under way).
    pub(crate) fn room(&mut self, now: Time) -> Option<usize> {
        if now >= self.moved + SILENCE_MAX {
            self.parts.clear();
        }
        let under_way: usize = self.parts.iter().map(|part| part.len).sum();
        (under_way < self.window).then_some(self.window / PARTS)
    }

    /// A part of so many bytes was sent, and will be answered.
    pub(crate) fn sent(&mut self, key: Key, (end, len): (usize, usize), at: Time) {
        self.parts.push(Sent { key, end, len, at });
        self.moved = at;
    }

    /// They have so much of a document's delta. What was sent before that has come too, answered or not.
    pub(crate) fn answered(&mut self, key: Key, held: usize, now: Time) {
        let is_it = |part: &Sent| part.key == key && part.end <= held;
        let Some(place) = self.parts.iter().position(is_it) else {
            return;
        };
        let Sent { len, at, .. } = self.parts[place];
        self.parts.drain(..=place);
        self.moved = now;
        let took = now.since(at);
        self.quickest = self.quickest.min(took);
        self.window = if took <= self.quickest + WAIT_MAX {
            WINDOW_MAX.min(self.window + len)
        } else {
            WINDOW_MIN.max(self.window.saturating_sub(len / 2))
        };
    }

    /// Nothing more will be heard of this document's parts.
    pub(crate) fn forget(&mut self, key: Key) {
        self.parts.retain(|part| part.key != key);
    }
}
