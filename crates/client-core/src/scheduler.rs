//! Decides which documents are open.
//!
//! A document that the app holds is always open. Others are opened a window at a time, and closed once they have reached
//! their [`Goal`]. A *followed* document instead stays open to receive live changes. It is closed after all if a workspace
//! reports its changes, or if the relay limits the documents per connection; it then gets a turn in each round.

mod refill;
mod refusals;
mod review;

use std::sync::Arc;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_sync::{DocumentName, Level, Node, Time};

use crate::command::Command;
use crate::outbox::{Outbox, OutboxEntry, Refusal};
use crate::progress::{Fault, LocalCopy, Progress};
use crate::session::{Session, earliest};
use crate::status::{Goal, Status};

/// Documents that the app closes during their upload can overfill a wide window up to this size.
const CONTINUED_UPLOADS_MAX: usize = 512;

/// The command that the shell has yet to complete for a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    Load,
    Unload,
}

/// A document that the app holds, or that syncs in the background.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct Job {
    handles: usize,
    goal: Goal,
    is_followed: bool,
    /// Whether a workspace waits for this document's download.
    is_refresh: bool,
    /// Whether a refusal of the upload is expected; see [`OutboxEntry::has_other_grants`].
    has_other_grants: bool,
    /// The refusal after which the scheduler has opened the document again.
    retries: Option<Refusal>,
    /// Whether the cause of a refusal may have ended while the upload was running. Its failure then earns another attempt at once.
    is_outdated: bool,
    awaited: Option<Awaited>,
    /// When an upload is given up, unless the number of bytes sent has changed from the second value by then.
    stall: Option<(Time, u64)>,
    /// The status at the last review.
    status: Status,
}

impl Job {
    /// Returns whether the stored outbox accounts for the document while it is closed. Otherwise this job does.
    fn uses_outbox(&self) -> bool {
        self.goal <= Goal::Exchange
    }
}

#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    jobs: BTreeMap<DocumentName, Box<Job>>,
    /// The closed documents that wait for a place in the window.
    queued: BTreeSet<DocumentName>,
    /// The documents in the window: opened by the scheduler, and not settled yet.
    in_flight: BTreeSet<DocumentName>,
    /// The open documents whose upload has ended. They are closed in groups, so that their acknowledgements share a transaction.
    uploaded: BTreeSet<DocumentName>,
    pub(crate) outbox: Outbox,
    is_reachable: bool,
    has_wide_window: bool,
    /// The relay's limit on documents per connection, once it has been hit.
    capacity: Option<usize>,
    /// The prefixes of the workspaces that the relay serves.
    subscribed: Vec<Arc<str>>,
    next_stall: Option<Time>,
}

impl Scheduler {
    /// Returns a document's job, with at least this goal.
    fn job(&mut self, session: &mut Session, name: &DocumentName, goal: Goal) -> &mut Job {
        session.changed.insert(name.clone());
        let job = self.jobs.entry(name.clone()).or_default();
        job.goal = job.goal.max(goal);
        job
    }

    pub(crate) fn acquire(&mut self, session: &mut Session, name: &DocumentName, goal: Goal) {
        let job = self.job(session, name, goal);
        job.handles += 1;
        job.stall = None;
        job.awaited.take_if(|it| *it == Awaited::Unload);
    }

    pub(crate) fn release(&mut self, session: &mut Session, name: &DocumentName) {
        self.job(session, name, Goal::Upload).handles -= 1;
    }

    /// Gives a held document a place in the window, if its upload is running and there is room.
    pub(crate) fn continue_upload(&mut self, session: &Session, name: &DocumentName) -> bool {
        let places = if self.has_wide_window {
            CONTINUED_UPLOADS_MAX
        } else {
            session.settings.window
        };
        let continues = self.is_reachable
            && self.capacity.is_none()
            && self.in_flight.len() < places
            && !session.node.awaits_key_trial(name)
            && session
                .progress(name)
                // A document that is behind its stored copy must be read again.
                .filter(|it| it.queued.includes(&it.to_upload))
                .is_some_and(|it| it.unsent() > 0 && it.fault.is_none());
        if continues {
            self.in_flight.insert(name.clone());
        }
        continues
    }

    pub(crate) fn follow(
        &mut self,
        session: &mut Session,
        name: &DocumentName,
        level: Level,
        copy: &LocalCopy,
    ) {
        let goal = Goal::Confirm(level);
        if self
            .jobs
            .get(name)
            .is_none_or(|job| !job.is_followed || job.goal < goal)
        {
            self.job(session, name, goal).is_followed = true;
            self.copy_changed(session, name, copy);
        }
    }

    pub(crate) fn copy_changed(
        &mut self,
        session: &mut Session,
        name: &DocumentName,
        copy: &LocalCopy,
    ) {
        if let Some(job) = self
            .jobs
            .get_mut(name)
            .filter(|_| session.progress(name).is_none())
        {
            let mut progress = Progress::default();
            progress.include(copy, session.settings.has_relay);
            job.status = Status::offline(&progress);
            self.enqueue(session, name);
        }
    }

    pub(crate) fn refresh(&mut self, session: &mut Session, name: &DocumentName) {
        self.job(session, name, Goal::Exchange).is_refresh = true;
        self.enqueue(session, name);
    }

    /// Drops the downloads that no workspace waits for any more.
    pub(crate) fn cancel_refreshes(
        &mut self,
        session: &mut Session,
        is_wanted: &dyn Fn(&Node, &DocumentName) -> bool,
    ) {
        for (name, job) in &mut self.jobs {
            if job.is_refresh && !is_wanted(&session.node, name) {
                job.is_refresh = false;
                session.changed.insert(name.clone());
                if job.uses_outbox() {
                    job.goal = Goal::Upload;
                    self.queued.remove(name);
                }
            }
        }
    }

    /// Schedules a turn for a closed document, unless a workspace keeps it current.
    fn enqueue(&mut self, session: &mut Session, name: &DocumentName) {
        let is_subscribed = self.is_subscribed(session, name);
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        session.changed.insert(name.clone());
        if job.awaited.is_some() || session.progress(name).is_some() {
            return;
        }
        let Status {
            changes,
            unsent,
            fault,
            is_abandoned,
            ..
        } = job.status;
        let is_intact = changes > 0 && unsent == 0 && fault != Some(Fault::Storage);
        let synced = is_subscribed && is_intact && !job.is_refresh;
        let saved = Some(if synced && !is_abandoned {
            Level::Relay
        } else {
            Level::Local
        });
        job.status = Status {
            saved,
            synced,
            changes,
            unsent,
            is_abandoned,
            ..Status::default()
        };
        if !job.uses_outbox() && job.status.is_settled(job.goal) {
            self.queued.remove(name);
        } else {
            self.queued.insert(name.clone());
        }
    }

    fn is_subscribed(&self, session: &Session, name: &DocumentName) -> bool {
        self.subscribed
            .iter()
            .any(|prefix| session.node.workspace_covers(prefix, name.as_str()))
    }

    /// Hands followed documents over to the workspaces with these prefixes, or takes them back.
    pub(crate) fn set_subscribed(&mut self, session: &mut Session, prefixes: Vec<Arc<str>>) {
        if self.subscribed == prefixes {
            return;
        }
        self.subscribed = prefixes;
        for name in self.followed() {
            let is_stored = |status: Status| status.unsent == 0 && status.saved.is_some();
            if self.is_subscribed(session, &name) && session.status(&name).is_some_and(is_stored) {
                self.unload(session, &name);
            }
            self.enqueue(session, &name);
        }
    }

    fn followed(&self) -> Vec<DocumentName> {
        let followed = self.jobs.iter().filter(|(_, job)| job.is_followed);
        followed.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn set_reachable(&mut self, session: &mut Session, is_reachable: bool) {
        if std::mem::replace(&mut self.is_reachable, is_reachable) == is_reachable {
            return;
        }
        // The next connection may reach another relay.
        (self.capacity, self.has_wide_window) = (None, false);
        session.changed.extend(self.jobs.keys().cloned());
        if !is_reachable {
            // The outbox is read again on the next connection, which may belong to another user.
            let jobs = &self.jobs;
            self.queued
                .retain(|name| jobs.get(name).is_some_and(|job| job.goal > Goal::Upload));
        }
    }

    /// Gives every closed document another turn, also those that a relay has refused.
    pub(crate) fn retry_all(&mut self, session: &mut Session) {
        self.outbox.forget_refusals();
        self.outbox.request_round();
        self.enqueue_followed(session);
    }

    fn enqueue_followed(&mut self, session: &mut Session) {
        for name in self.followed() {
            self.enqueue(session, &name);
        }
    }

    pub(crate) fn outbox_read(&mut self, session: &mut Session, entries: Vec<OutboxEntry>) {
        self.outbox.end_read();
        self.outbox
            .replace(entries, &|name| session.progress(name).is_some());
        let due = self
            .outbox
            .closed
            .iter()
            .filter(|(_, it)| self.is_reachable && it.is_due());
        for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.job(session, &name, Goal::Upload);
            self.enqueue(session, &name);
        }
    }

    /// Records the relay's limit on documents per connection. Returns whether closing other documents can make room for `name`.
    pub(crate) fn on_document_limit(
        &mut self,
        session: &mut Session,
        name: &DocumentName,
        max: usize,
    ) -> bool {
        if self.capacity.replace(max).is_none() {
            session.changed.extend(self.jobs.keys().cloned());
        }
        let held = self
            .jobs
            .iter()
            .filter(|(other, job)| job.handles > 0 || *other == name);
        // A document that the npm package's app holds shows every refusal in its status.
        let may_wait = |job: &Job| job.handles == 0 || !job.uses_outbox();
        self.jobs.get(name).is_some_and(|job| may_wait(job)) && held.count() <= max
    }

    pub(crate) fn advance(&mut self, session: &mut Session, now: Time) {
        let is_uploading = |job: &Job| job.handles == 0 && job.stall.is_some();
        if self.next_deadline().is_some_and(|due| now >= due)
            && self.jobs.values().any(|job| is_uploading(job))
        {
            // Otherwise the next round would restart stalled uploads at once, and the background work would never end.
            self.outbox.postpone_round(now);
        }
        self.give_up_stalled(session, now);
        if std::mem::take(&mut session.has_made_room) {
            self.on_room_made(session, now);
        }
        while let Some(name) = session.changed.pop_first() {
            self.review(session, &name, now);
        }
        if self.in_flight.is_empty() || self.uploaded.len() >= session.settings.wide_window {
            while let Some(name) = self.uploaded.pop_first() {
                self.unload(session, &name);
            }
        }
        if self.outbox.end_period(now) && self.is_ready_for_round(session) {
            self.enqueue_followed(session);
        }
        self.fill_window(session);
        if self.is_ready_for_round(session) && self.outbox.start_read(now) {
            session.commands.push_back(Command::ReadOutbox);
        }
    }

    /// Returns whether the next upload round may start. Queued documents that wait for a trial of keys do not delay it.
    fn is_ready_for_round(&self, session: &Session) -> bool {
        self.is_reachable && (self.queued.iter()).all(|it| session.node.awaits_key_trial(it))
    }

    /// Refills the window once it is half empty, so that many documents share one transaction.
    fn fill_window(&mut self, session: &mut Session) {
        let settings = session.settings;
        let window = if self.has_wide_window {
            settings.wide_window
        } else {
            settings.window
        };
        if !self.is_reachable || self.in_flight.len() > window / 2 {
            return;
        }
        while self.in_flight.len() < window {
            // A waiting document must not take the place of one that the trial needs.
            let is_ready = |it: &&_| !session.node.awaits_key_trial(it);
            let Some(document) = self.queued.iter().find(is_ready).cloned() else {
                return;
            };
            self.queued.remove(&document);
            if let Some(job) = self.jobs.get_mut(&document) {
                job.awaited = Some(Awaited::Load);
                self.in_flight.insert(document.clone());
                session.commands.push_back(Command::Load {
                    document,
                    goal: job.goal,
                });
            }
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        earliest(self.outbox.next_round, self.next_stall)
    }

    /// Forgets the closed documents that are neither held, followed nor queued.
    pub(crate) fn evict(&mut self, session: &Session) {
        self.jobs.retain(|name, job| {
            job.is_needed() || self.queued.contains(name) || session.progress(name).is_some()
        });
    }

    pub(crate) fn has_background_work(&self) -> bool {
        self.outbox.is_busy()
            || self
                .jobs
                .values()
                .any(|job| job.handles == 0 && !job.is_followed)
    }

    /// Returns whether a workspace waits for the exchange of a document under a prefix.
    pub(crate) fn is_busy_with(&self, session: &Session, prefix: &str) -> bool {
        (self.jobs.iter()).any(|(name, job)| job.is_refresh && session.covers(prefix, name))
    }

    pub(crate) fn is_refreshing(&self, name: &DocumentName) -> bool {
        self.jobs.get(name).is_some_and(|job| job.is_refresh)
    }

    /// Returns the documents under a prefix that have unsent changes, except the closed ones that the outbox accounts for.
    pub(crate) fn unsent(&self, session: &Session, prefix: &str) -> Vec<DocumentName> {
        let mut names = Vec::new();
        for (name, job) in &self.jobs {
            let unsent = || {
                if job.uses_outbox() {
                    return session.progress(name).map_or(0, Progress::unsent);
                }
                job.status.unsent
            };
            if session.covers(prefix, name) && unsent() > 0 {
                names.push(name.clone());
            }
        }
        names
    }

    pub(crate) fn is_held(&self, name: &DocumentName) -> bool {
        self.jobs.get(name).is_some_and(|job| job.handles > 0)
    }

    pub(crate) fn has_other_grants(&self, name: &DocumentName) -> bool {
        self.jobs.get(name).is_some_and(|job| job.has_other_grants)
    }

    pub(crate) fn is_unloading(&self, name: &DocumentName) -> bool {
        self.jobs
            .get(name)
            .is_some_and(|job| job.awaited == Some(Awaited::Unload))
    }

    pub(crate) fn status(&self, name: &DocumentName) -> Option<Status> {
        Some(self.jobs.get(name)?.status)
    }

    /// Returns the goal and status of each document under a prefix, except the closed ones that the outbox accounts for.
    pub(crate) fn statuses<'a>(
        &'a self,
        session: &'a Session,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a DocumentName, Goal, Status)> {
        let jobs = self
            .jobs
            .iter()
            .filter(move |(name, _)| session.covers(prefix, name));
        jobs.filter_map(|(name, job)| {
            let status = if job.uses_outbox() {
                session.status(name)?
            } else {
                job.status
            };
            Some((name, job.goal, status))
        })
    }
}
