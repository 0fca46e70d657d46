//! Schedules the closed documents that must be compared with a relay's.

use driftwood_sync::{DocumentName, Level};

use super::Scheduler;
use crate::session::Session;

impl Scheduler {
    /// Makes a closed document count as unsent. It is then opened with the next round at the latest.
    pub(crate) fn mark_unsent(&mut self, session: &mut Session, name: &DocumentName) {
        if let Some(job) = self.jobs.get_mut(name).filter(|job| job.is_followed) {
            job.status.unsent = job.status.changes;
            job.status.saved = job.status.saved.min(Some(Level::Local));
            self.enqueue(session, name);
        } else {
            self.outbox.closed.entry(name.clone()).or_default();
            self.outbox.request_round();
        }
    }

    /// Returns whether a document syncs without an outbox entry.
    pub(crate) fn is_followed(&self, name: &DocumentName) -> bool {
        self.jobs.get(name).is_some_and(|job| job.is_followed)
    }
}
