//! Lists the refused uploads, and repeats them early when their cause may have ended.

use driftwood_sync::{DocumentName, ErrorCode, ProtocolError, Time};

use super::{Awaited, Scheduler};
use crate::problem::is_over_capacity;
use crate::session::Session;

impl Scheduler {
    /// Retries the uploads that exceeded a quota, because a document was deleted or purged.
    pub(super) fn on_room_made(&mut self, session: &mut Session, now: Time) {
        self.retry_refused(session, &is_over_capacity);
        for name in session.names() {
            if session.progress(&name).is_some_and(|it| it.fault.is_some()) {
                session.node.retry_upload_at(&name, now);
            }
        }
    }

    /// Gives a turn to the closed documents whose error has a matching code.
    pub(crate) fn retry_refused(
        &mut self,
        session: &mut Session,
        matches: &dyn Fn(ErrorCode) -> bool,
    ) {
        let is_affected = |error: Option<ProtocolError>| error.is_some_and(|it| matches(it.code));
        let mut has_due = false;
        for refusal in self
            .outbox
            .closed
            .values_mut()
            .filter_map(|it| it.refusal.as_mut())
        {
            if is_affected(refusal.error) {
                (refusal.rounds_left, has_due) = (0, true);
            }
        }
        if has_due {
            self.outbox.request_round();
        }
        let mut followed = Vec::new();
        for (name, job) in &mut self.jobs {
            job.is_outdated |=
                self.in_flight.contains(name) || job.awaited == Some(Awaited::Unload);
            if job.is_followed && is_affected(job.status.error()) {
                followed.push(name.clone());
            }
        }
        for name in &followed {
            self.enqueue(session, name);
        }
    }

    /// Returns the refused documents under a prefix. A document stays in the result while the scheduler retries it.
    pub(crate) fn refusals(
        &self,
        session: &Session,
        prefix: &str,
    ) -> Vec<(DocumentName, ProtocolError)> {
        let mut all = Vec::new();
        for (name, job) in &self.jobs {
            let earlier = || job.retries?.error;
            let has_fault = || session.progress(name).is_some_and(|it| it.fault.is_some());
            // Computing a status takes several lookups, and few documents have an error.
            let status = match job.uses_outbox() {
                _ if !session.covers(prefix, name) => None,
                true if earlier().is_some() || has_fault() => session.status(name),
                true => None,
                false => Some(job.status),
            };
            let Some(status) = status else {
                continue;
            };
            let error = status
                .error()
                .filter(|_| status.is_refused)
                .or_else(earlier);
            all.extend(
                error
                    .filter(|_| status.unsent > 0)
                    .map(|it| (name.clone(), it)),
            );
        }
        for (name, unsent) in &self.outbox.closed {
            let error = unsent.refusal.and_then(|it| it.error);
            all.extend(
                error
                    .filter(|_| session.covers(prefix, name))
                    .map(|it| (name.clone(), it)),
            );
        }
        all
    }
}
