//! Decides when erased content is removed from the log's files.

use std::time::{Duration, Instant};

use super::Engine;
use crate::event::Event;

const PAUSE_MIN: Duration = Duration::from_secs(2);
/// A scrub locks the data folder, so the pause after it is this many times as long.
const PAUSE_FACTOR: u32 = 20;

impl Engine {
    pub(super) fn scrub_if_due(&mut self) {
        if self.next_scrub <= Instant::now() {
            self.scrub();
        }
    }

    pub(super) fn scrub(&mut self) {
        if !self.shell.cache.borrow().disk.storage.has_erased_bytes() {
            return;
        }
        let began = Instant::now();
        // After a failure the markers remain, so a later call tries again.
        let result = self.transaction().and_then(|mut it| it.scrub_erased());
        let message = result.as_ref().err().map(ToString::to_string);
        if let Some(error) = result
            .err()
            .filter(|_| message != self.reported_scrub_failure)
        {
            self.events.send(&Event::Error {
                document: None,
                error,
            });
        }
        self.reported_scrub_failure = message;
        self.next_scrub = Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR);
    }
}
