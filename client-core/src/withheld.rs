//! Retries closed documents whose upload must wait for another user.
//!
//! A relay that has lost changes takes none from a reader, and may take one user's changes only from that user. The refusal ends
//! when someone else has uploaded them. The relay says so only for an open document, so a closed one is tried again in each round.

use std::collections::VecDeque;

use driftwood_sync::{DocumentName, ErrorCode};

use crate::outbox::{Outbox, OutboxEntry};
use crate::progress::{Access, Fault, Progress};

/// The most documents that one round tries again. The others wait for later rounds.
const RETRIES_PER_ROUND: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Withheld {
    /// The documents in the order of their refusals.
    refused: VecDeque<DocumentName>,
}

impl Withheld {
    pub(crate) fn on_closed(&mut self, name: &DocumentName, progress: &Progress) {
        let is_forbidden =
            matches!(progress.fault, Some(Fault::Protocol(it)) if it.code == ErrorCode::Forbidden);
        if is_forbidden
            && progress.access != Access::None
            && progress.unsent() > 0
            && !self.refused.contains(name)
        {
            self.refused.push_back(name.clone());
        }
    }

    /// Lets the round that has read `entries` try the next documents again.
    pub(crate) fn retry(&mut self, outbox: &mut Outbox, entries: &mut [OutboxEntry]) {
        for _ in 0..RETRIES_PER_ROUND {
            let Some(name) = self.refused.pop_front() else {
                return;
            };
            if let Some(unsent) = outbox.closed.get_mut(&name).filter(|it| it.is_refused) {
                unsent.is_refused = false;
                // The app knows of the refusal, so another one is expected and not reported.
                for entry in entries.iter_mut().filter(|it| it.document == name) {
                    entry.has_other_grants = true;
                }
            }
        }
    }
}
