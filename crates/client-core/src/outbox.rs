//! The closed documents that have unsent changes, and when to look for more.
//!
//! The shell stores the outbox, and other tabs write to it too. This is what the client knows of it.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, ProtocolError, Time};

/// The time between two rounds. A round reads the outbox, and gives each closed document that is not current another turn.
const ROUND_PERIOD: Duration = Duration::from_secs(30);

/// The most rounds between two attempts to upload a refused document.
const RETRY_ROUNDS_MAX: u8 = 3;

/// A document that the stored outbox lists.
#[derive(Clone, Debug)]
pub struct OutboxEntry {
    /// The document.
    pub document: DocumentName,
    /// Whether the changes were made under a token with other grants. A refusal is then expected, and is not reported.
    pub has_other_grants: bool,
}

/// A failed upload. It is tried again after some rounds, because the relay does not announce that a refusal has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refusal {
    /// `None` if the shell could not read the document.
    pub(crate) error: Option<ProtocolError>,
    /// The number of attempts that have failed before the last one.
    repeats: u8,
    pub(crate) rounds_left: u8,
    /// Whether other grants explained the refusal, so that the app was not told.
    pub(crate) was_expected: bool,
}

impl Refusal {
    pub(crate) fn new(error: Option<ProtocolError>, previous: Option<Self>) -> Self {
        let repeats = previous.map_or(0, |it| it.repeats.saturating_add(1));
        Self {
            error,
            repeats,
            rounds_left: RETRY_ROUNDS_MAX.min(1 + repeats / 2),
            was_expected: false,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unsent {
    /// Set if the last upload on this connection and with this token failed.
    pub(crate) refusal: Option<Refusal>,
    pub(crate) has_other_grants: bool,
}

impl Unsent {
    /// Returns whether the next round uploads the document.
    pub(crate) fn is_due(&self) -> bool {
        self.refusal.is_none_or(|it| it.rounds_left == 0)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) closed: BTreeMap<DocumentName, Unsent>,
    is_round_due: bool,
    is_reading: bool,
    pub(crate) next_round: Option<Time>,
}

impl Outbox {
    pub(crate) fn request_round(&mut self) {
        self.is_round_due = true;
    }

    /// Returns whether a round is due, or waits for the shell.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_round_due || self.is_reading
    }

    pub(crate) fn forget_refusals(&mut self) {
        for unsent in self.closed.values_mut() {
            unsent.refusal = None;
        }
    }

    /// Starts the current period again.
    pub(crate) fn postpone_round(&mut self, now: Time) {
        self.next_round = self.next_round.map(|_| now + ROUND_PERIOD);
    }

    /// Runs the timer. Returns whether the period between two rounds has just ended.
    pub(crate) fn end_period(&mut self, now: Time) -> bool {
        let has_ended = self.next_round.take_if(|due| now >= *due).is_some();
        if has_ended {
            self.is_round_due = true;
            for refusal in self
                .closed
                .values_mut()
                .filter_map(|it| it.refusal.as_mut())
            {
                refusal.rounds_left = refusal.rounds_left.saturating_sub(1);
            }
        }
        has_ended
    }

    /// Returns whether the outbox must be read now. The next period starts with that read, unless a refused document waits for the end
    /// of the current one.
    pub(crate) fn start_read(&mut self, now: Time) -> bool {
        let starts = self.is_round_due && !self.is_reading;
        if starts {
            (self.is_round_due, self.is_reading) = (false, true);
            let is_awaited = self.closed.values().any(|it| !it.is_due());
            let current = self.next_round.filter(|_| is_awaited);
            self.next_round = current.or(Some(now + ROUND_PERIOD));
        }
        starts
    }

    /// Ends the read that a round started.
    pub(crate) fn end_read(&mut self) {
        self.is_reading = false;
    }

    /// Replaces the closed documents with those that storage lists. Their refusals are kept.
    pub(crate) fn replace(
        &mut self,
        entries: Vec<OutboxEntry>,
        is_open: &dyn Fn(&DocumentName) -> bool,
    ) {
        let before = std::mem::take(&mut self.closed);
        for OutboxEntry {
            document,
            has_other_grants,
        } in entries
        {
            // An open document deletes its entry some time after the acknowledgement.
            if !is_open(&document) {
                let refusal = before.get(&document).and_then(|it| it.refusal);
                self.closed.insert(
                    document,
                    Unsent {
                        refusal,
                        has_other_grants,
                    },
                );
            }
        }
    }
}
