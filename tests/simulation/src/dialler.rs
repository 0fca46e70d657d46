//! Keeps one connection up, with the protocol's backoff between attempts.

use driftwood_sync::{Backoff, LinkId};

/// A connection that lasts this long resets the backoff.
const STABLE_AFTER_MS: u64 = 5_000;

pub(crate) struct Dialler {
    backoff: Backoff,
    /// The time of the next attempt, while there is no connection.
    pub(crate) due: Option<u64>,
    pub(crate) link: Option<LinkId>,
    connected_at: u64,
}

impl Dialler {
    pub(crate) fn new(backoff: Backoff, now: u64) -> Self {
        Self {
            backoff,
            due: Some(now),
            link: None,
            connected_at: 0,
        }
    }

    pub(crate) fn connected(&mut self, link: LinkId, now: u64) {
        (self.due, self.link, self.connected_at) = (None, Some(link), now);
    }

    /// Schedules the next attempt, because one has failed or the connection has ended.
    pub(crate) fn retry(&mut self, now: u64) {
        if self.link.take().is_some() && now >= self.connected_at + STABLE_AFTER_MS {
            self.backoff.reset();
        }
        // An early attempt does not postpone the regular one.
        if self.due.is_none_or(|due| due <= now) {
            self.due = Some(now + self.backoff.next_delay().as_millis() as u64);
        }
    }
}
