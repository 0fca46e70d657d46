//! Follows a document from its opening to its closing.

use std::time::Duration;

use driftwood_sync::{DocumentName, Level, Time};

use super::{Awaited, Job, Scheduler};
use crate::command::{Command, Notice};
use crate::outbox::{Refusal, Unsent};
use crate::progress::{Access, Fault};
use crate::session::{Call, Session, earliest};
use crate::status::{Goal, Status};

/// An upload that makes no progress for this long leaves the window. The next round tries it again.
const STALL_TIME: Duration = Duration::from_secs(30);

impl Job {
    /// Returns whether the job must be kept although its document is closed and not queued.
    pub(super) fn is_needed(&self) -> bool {
        self.handles > 0 || self.is_followed || self.is_refresh || self.awaited.is_some()
    }

    /// Reports the download's result to the workspace that waits for it, if there is one.
    fn end_refresh(&mut self, session: &mut Session, name: &DocumentName) {
        if !std::mem::take(&mut self.is_refresh) {
            return;
        }
        let Status { synced, fault, .. } = self.status;
        if let (false, Some(Fault::Protocol(error))) = (synced, fault) {
            session
                .commands
                .push_back(Command::Notify(Notice::DownloadFailed(name.clone(), error)));
        }
        session.call(Call::JobDone(
            name.clone(),
            synced && fault != Some(Fault::Storage),
        ));
    }
}

impl Scheduler {
    pub(crate) fn opened(&mut self, name: &DocumentName) {
        self.queued.remove(name);
        let unsent = self.outbox.closed.remove(name);
        if let Some(job) = self.jobs.get_mut(name) {
            job.awaited.take_if(|it| *it == Awaited::Load);
            job.has_other_grants |= unsent.is_some_and(|it| it.has_other_grants);
            if self.in_flight.contains(name) {
                job.retries = unsent.and_then(|it| it.refusal).or(job.retries);
            }
        }
    }

    /// Records that the shell cannot read a closed document.
    pub(crate) fn load_failed(&mut self, session: &mut Session, name: &DocumentName) {
        self.queued.remove(name);
        self.in_flight.remove(name);
        if let Some(unsent) = self.outbox.closed.get_mut(name) {
            unsent.refusal = Some(Refusal::new(None, unsent.refusal));
        }
        if let Some(job) = self.jobs.get_mut(name) {
            job.awaited = None;
            job.status.fault = Some(Fault::Storage);
            job.end_refresh(session, name);
            session.changed.insert(name.clone());
        }
    }

    /// Records that a closed document was uploaded without being opened.
    pub(crate) fn uploaded_closed(&mut self, session: &mut Session, name: &DocumentName) {
        self.outbox.closed.remove(name);
        self.queued.remove(name);
        self.in_flight.remove(name);
        self.has_wide_window = true;
        if let Some(job) = self.jobs.get_mut(name) {
            job.awaited = None;
            job.status = Status {
                synced: true,
                ..Status::default()
            };
            job.end_refresh(session, name);
            session.changed.insert(name.clone());
        }
    }

    /// Reacts to a change of a document's status.
    pub(super) fn review(&mut self, session: &mut Session, name: &DocumentName, now: Time) {
        let is_subscribed = self.is_subscribed(session, name);
        self.uploaded.remove(name);
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        if !job.uses_outbox() {
            session
                .commands
                .push_back(Command::Notify(Notice::Status(name.clone())));
        } else if job.handles > 0 && !job.is_refresh && !self.in_flight.contains(name) {
            // Nothing depends on the status, so a keystroke does not pay for computing it.
            return;
        }
        let Some(progress) = session.progress(name) else {
            if job.uses_outbox() && !job.is_needed() && !self.queued.contains(name) {
                self.jobs.remove(name);
            }
            return;
        };
        // A relay states access rights only to a client that it has admitted.
        self.has_wide_window |= progress.access != Access::Unknown;
        job.status = Status::of(&session.node, name, progress);
        if job
            .status
            .is_settled(job.goal.min(Goal::Confirm(Level::Relay)))
        {
            self.in_flight.remove(name);
        }
        if (job.handles > 0 || job.is_followed)
            && job.status.is_settled(Goal::Confirm(Level::Local))
        {
            job.end_refresh(session, name);
        }
        if job.status.unsent == 0 {
            job.retries = None;
        }
        let is_settled = job.status.is_settled(job.goal);
        let must_close = if job.is_followed {
            let room = self
                .capacity
                .map(|max| max.saturating_sub(session.settings.window));
            let is_full = room.is_some_and(|room| session.node.document_count() > room);
            // After a storage failure, the next round starts the exchange afresh.
            is_settled && (is_full || is_subscribed || job.status.fault == Some(Fault::Storage))
        } else {
            is_settled || !self.is_reachable
        };
        let is_uploaded = job.goal == Goal::Upload && is_settled && job.status.fault.is_none();
        if is_uploaded && !job.is_followed && self.capacity.is_none() {
            self.uploaded.insert(name.clone());
        } else if must_close {
            self.unload(session, name);
        } else if job.goal == Goal::Upload {
            let (due, _) = job.stall.get_or_insert((now + STALL_TIME, 0));
            self.next_stall = earliest(self.next_stall, Some(*due));
        }
    }

    pub(super) fn give_up_stalled(&mut self, session: &mut Session, now: Time) {
        if self.next_stall.take_if(|due| now >= *due).is_none() {
            return;
        }
        for name in session.names() {
            let Some((due, sent)) = self.jobs.get_mut(&name).and_then(|job| job.stall.as_mut())
            else {
                continue;
            };
            if now >= *due {
                let sent_now = session.node.sending(&name).map_or(0, |(bytes, _)| bytes);
                if sent_now == *sent {
                    // A document that the app holds stays open, but must leave the window too.
                    self.in_flight.remove(&name);
                    self.unload(session, &name);
                    continue;
                }
                (*due, *sent) = (now + STALL_TIME, sent_now);
            }
            self.next_stall = earliest(self.next_stall, Some(*due));
        }
    }

    /// Asks the shell to close a document, unless the app holds it.
    pub(super) fn unload(&mut self, session: &mut Session, name: &DocumentName) {
        if let Some(job) = self
            .jobs
            .get_mut(name)
            .filter(|job| job.handles == 0 && job.awaited.is_none())
        {
            (job.awaited, job.stall) = (Some(Awaited::Unload), None);
            session.commands.push_back(Command::Unload {
                document: name.clone(),
                goal: job.goal,
            });
        }
    }

    /// Decides what becomes of a document that was just closed with this status.
    pub(crate) fn closed(&mut self, session: &mut Session, name: &DocumentName, status: Status) {
        self.in_flight.remove(name);
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        session.changed.insert(name.clone());
        (job.status, job.awaited, job.stall) = (status, None, None);
        let is_settled = status.is_settled(job.goal);
        if is_settled {
            job.end_refresh(session, name);
        }
        let (previous, is_outdated) = (job.retries.take(), std::mem::take(&mut job.is_outdated));
        if job.uses_outbox() && status.unsent > 0 {
            // An upload that has stalled on an error, such as a full disk on the relay, is reported like a refusal. A document that
            // was held gets a turn of its own first, because it may be closing in order to be removed.
            let has_failed = status.is_refused || self.is_reachable && status.error().is_some();
            let refusal = (has_failed && job.handles == 0).then(|| {
                let mut refusal = Refusal::new(status.error(), previous);
                refusal.was_expected = job.has_other_grants;
                if is_outdated {
                    refusal.rounds_left = 0;
                }
                refusal
            });
            let has_other_grants = job.has_other_grants;
            self.outbox.closed.insert(
                name.clone(),
                Unsent {
                    refusal,
                    has_other_grants,
                },
            );
            let reported = previous.filter(|it| !it.was_expected);
            let known = reported.and_then(|it| it.error).map(|it| it.code);
            let error = refusal.and_then(|it| it.error);
            if let Some(error) = error.filter(|it| !has_other_grants && Some(it.code) != known) {
                session
                    .commands
                    .push_back(Command::Notify(Notice::UploadFailed(name.clone(), error)));
            }
            if job.handles > 0 || refusal.is_some() && is_outdated {
                self.outbox.request_round();
            }
        }
        if !is_settled && (job.is_refresh || !job.uses_outbox()) {
            self.enqueue(session, name);
        }
    }
}
