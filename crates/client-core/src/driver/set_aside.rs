//! Takes a refused commit out of an open document, so that the later ones can be uploaded. `docs/internals/refusals.md` has the reasons
//! for each step.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, SetAside, VersionVector};
use driftwood_sync::{ErrorCode, Event as NodeEvent, Level, LinkId, ProtocolError, Reason};

use super::correction::{Correction, up_to_last_correction};
use super::io::{Content as _, Event, Shell};
use super::{Document, Error};
use crate::command::Command;
use crate::problem::{Impact, leaves_document, stays_in_document};
use crate::progress::Acks;
use crate::refused::{Action, Commit, Entry, NewCopy, Plan, StoredCommits, replay};
use crate::session::Call;
use crate::status::Goal;

/// The most commits that a document keeps in memory. Later ones count as one.
const COMMITS_MAX: usize = 1 << 16;
/// A withdrawal is given up, and tried again later, if a relay is silent for this long.
const PATIENCE: Duration = Duration::from_secs(30);
/// How often the new copy is built, if the old one keeps changing.
pub(super) const ATTEMPTS_MAX: usize = 8;

/// A relay's refusal of an upload.
#[derive(Clone)]
pub(super) struct Refusal {
    pub(super) error: ProtocolError,
    pub(super) reason: Reason,
    /// The version entries that the refused delta would have raised, if the relay has stated them.
    to: Option<VersionVector>,
}

impl From<ProtocolError> for Refusal {
    fn from(error: ProtocolError) -> Self {
        let (message, paths) = (error.explanation(), Vec::new());
        let reason = Reason { message, paths };
        Self {
            error,
            reason,
            to: None,
        }
    }
}

/// A document's state for setting commits aside.
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Refusals {
    /// The deltas that are not stored yet. Without storage, those that no relay has acknowledged.
    pub(super) commits: VecDeque<Arc<[u8]>>,
    sends_singly: bool,
    correction: Option<Correction>,
    /// The reason for the next `RULE_REFUSED`.
    announced: Option<(VersionVector, Reason)>,
    /// The first refusal that has not been handled.
    pending: Option<Refusal>,
    /// Whether a task handles refusals.
    pub(super) is_running: bool,
    /// The relays' answer to the last withdrawal.
    answer: Option<VersionVector>,
    download: Option<Doc>,
    /// The number of times that the content was replaced.
    pub(super) resets: u32,
    /// The code of the blocked entry that this instance has stored.
    pub(super) listed: Option<ErrorCode>,
    /// Whether the copy had unsent changes when it was read, so that an earlier instance may have stored such an entry.
    pub(super) may_be_listed: bool,
    /// A denial that the app has not heard of, because the copy is about to be [removed](super::revocation).
    pub(super) denial: Option<ProtocolError>,
    /// The first dot of the last automatic repair.
    pub(super) last_repair: Option<Dot>,
    pub(super) has_refused_repair: bool,
}

impl Refusals {
    /// Forgets all that concerns the content, which is about to be replaced.
    pub(super) fn reset(&mut self) {
        self.resets += 1;
        self.commits.clear();
        (self.pending, self.denial, self.correction, self.listed) = (None, None, None, None);
        self.sends_singly = false;
    }
}

/// How much of the unsent work leaves the document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// The refused commit, and those that depend on it.
    Commit,
    /// All that the relay lacks.
    Unsent,
    /// The whole copy, because the relay no longer sends the document.
    Copy,
}

/// Returns the first dot under each replica ID of `to` that `version` lacks.
fn first_dots(to: &VersionVector, version: &VersionVector) -> Vec<Dot> {
    let first = |(replica, _)| Dot {
        replica,
        seq: version.get(replica) + 1,
    };
    to.difference(version).map(first).collect()
}

/// Returns the entries of `version`, lowered to those of `limit`.
pub(super) fn within(version: &VersionVector, limit: &VersionVector) -> VersionVector {
    let common = version
        .iter()
        .map(|(replica, seq)| (replica, seq.min(limit.get(replica))));
    common.filter(|it| it.1 > 0).collect()
}

impl<S: Shell> Document<S> {
    /// Keeps a delta that is being stored, until [`Self::forget_safe_commits`].
    pub(super) fn keep_commit(&self, delta: &Arc<[u8]>, is_unsent: bool) {
        let is_needed = is_unsent || self.is_persistent() && self.client.options.settings.has_relay;
        let commits = &mut self.state_mut().refusals.commits;
        if is_needed && commits.len() < COMMITS_MAX {
            commits.push_back(delta.clone());
        }
    }

    pub(super) fn forget_safe_commits(&self) {
        let progress = self.progress();
        let safe = progress.saved(if self.is_persistent() {
            Level::Local
        } else {
            Level::Relay
        });
        let refusals = &mut self.state_mut().refusals;
        if progress.unsent() == 0 {
            refusals.sends_singly = false;
            refusals.correction = None;
        }
        // A running read of the storage may miss a commit that becomes durable now.
        if refusals.is_running || refusals.sends_singly {
            return;
        }
        let is_safe =
            |delta: &mut Arc<[u8]>| Delta::span(delta).is_ok_and(|it| safe.includes(&it.1));
        let commits = &mut refusals.commits;
        if safe.includes(&progress.queued) {
            commits.clear();
        }
        while commits.pop_front_if(is_safe).is_some() {}
    }

    /// Returns whether the shell should postpone a compaction that [can wait](crate::storage::compaction::KnownRecords::may_await_upload).
    pub fn needs_single_commits(&self) -> bool {
        self.has_unsent() && !self.is_encrypted()
    }

    /// Returns the result of a function of the content, which is loaded if necessary.
    pub(super) fn read<T>(&self, mut ask: impl FnMut(&Doc) -> T) -> Result<T, S::Error> {
        let (content, mut result) = (self.content(), None);
        content.commit();
        content.change(&mut |doc| {
            result = Some(ask(doc));
            Ok(None)
        })?;
        Ok(result.expect("the function is called once"))
    }

    async fn stored_commits(&self, since: &VersionVector) -> Result<StoredCommits, S::Error> {
        let (client, owner) = (&self.client, self.owner());
        if !self.is_stored() {
            return Ok(StoredCommits::default());
        }
        client.read_commits(&self.name, owner, since).await
    }

    /// Adds the commits in memory to the stored ones, and [orders](StoredCommits::order) them.
    pub(super) fn commits(
        &self,
        mut stored: StoredCommits,
        since: &VersionVector,
    ) -> Result<Vec<Commit>, S::Error> {
        self.content().commit();
        self.client.pump();
        stored
            .deltas
            .extend(self.state().refusals.commits.iter().cloned());
        self.read(|doc| std::mem::take(&mut stored).order(doc, since))
    }

    pub(super) fn sends_singly(&self) -> bool {
        self.state().refusals.sends_singly
    }

    /// Answers [`Command::Export`] with one delta for each commit.
    pub(super) fn export_singly(&self, link: LinkId, since: VersionVector) {
        let (client, document) = (self.client.shell(), self.content());
        let resets = self.state().refusals.resets;
        self.client.spawn(async move {
            let stored = document.stored_commits(&since).await.unwrap_or_default();
            let (name, anchors) = (document.name.clone(), Vec::new());
            if document.is_current(resets) {
                let mut commits = document.commits(stored, &since).unwrap_or_default();
                if let Some(correction) = &document.state().refusals.correction {
                    correction.substitute(&mut commits);
                }
                let deltas = commits.into_iter().map(|it| it.bytes).collect();
                let version = document.version().clone();
                client.core_mut().exported(&name, link, version, deltas);
            } else {
                // The instance that has taken over still has to answer.
                client.execute(
                    &client,
                    Command::Export {
                        document: name,
                        link,
                        since,
                        anchors,
                    },
                );
            }
            client.pump();
        });
    }

    /// Returns whether the document is open, and has not been reset since it had this count.
    fn is_current(&self, resets: u32) -> bool {
        self.is_open() && self.state().refusals.resets == resets
    }

    pub(super) fn on_withdrawal_event(&self, event: &NodeEvent) {
        let refusals = &mut self.state_mut().refusals;
        match event {
            NodeEvent::Refusal { to, reason, .. } => {
                refusals.announced = Some((to.clone(), reason.clone()));
            }
            NodeEvent::Withdrawn { version, .. } => {
                // Any further refusal concerns an upload from before the withdrawal, and will be repeated.
                refusals.pending = None;
                refusals.answer = Some(version.clone());
            }
            NodeEvent::Downloaded { delta, .. } => {
                refusals
                    .download
                    .take_if(|it| it.merge_without_events(delta).is_err());
            }
            _ => {}
        }
    }

    /// Handles an error about this document that does not come from a sibling tab.
    pub(super) fn on_refusal(&self, error: ProtocolError, is_from_link: bool, impact: Impact) {
        let mut refusal = Refusal::from(error);
        if let Some((to, reason)) = self.state_mut().refusals.announced.take() {
            (refusal.to, refusal.reason) = (Some(to), reason);
        }
        if impact == Impact::Document && stays_in_document(error.code) {
            self.list_as_blocked(&refusal);
        } else if leaves_document(error, is_from_link) {
            self.state_mut().refusals.pending.get_or_insert(refusal);
            self.handle_refusals();
        }
    }

    /// Starts the task that handles the pending refusals, unless it is running.
    pub(super) fn handle_refusals(&self) {
        if self.state().refusals.pending.is_none()
            || std::mem::replace(&mut self.state_mut().refusals.is_running, true)
        {
            return;
        }
        let (client, document) = (self.client.retain(), self.content());
        client.core_mut().acquire(&self.name, Goal::Upload);
        self.client.spawn(async move {
            let take_pending = || document.state_mut().refusals.pending.take();
            while let Some(refusal) = take_pending() {
                if document.set_aside(&refusal, Extent::Commit).await.is_err() {
                    document.keep_refusal(&refusal);
                }
            }
            document.state_mut().refusals.is_running = false;
            client.update(|core| core.release(&document.name));
            client.release();
        });
    }

    /// Treats a commit that could not be set aside like any other refused upload, which is retried later.
    pub(super) fn keep_refusal(&self, refusal: &Refusal) {
        if self.is_open() && self.client.node().is_refused(&self.name) {
            self.client
                .update(|core| core.on_fault(&self.name, refusal.error));
            self.list_as_blocked(refusal);
            self.content().emit(Event::Error(refusal.error.into()));
            self.content().emit(Event::Status);
            self.client.wake_workspaces();
        }
    }

    /// Sets refused work aside. If it is not yet clear which commit is refused, this only restarts the upload, one commit at a time.
    pub(super) async fn set_aside(
        &self,
        refusal: &Refusal,
        extent: Extent,
    ) -> Result<(), S::Error> {
        let result = self.rebuild(refusal, extent).await;
        self.state_mut().refusals.download = None;
        let code = result.is_err().then_some(refusal.error.code);
        (self.client).update(|core| core.call(Call::ResumeUpload(self.name.clone(), code)));
        result
    }

    async fn rebuild(&self, refusal: &Refusal, mut extent: Extent) -> Result<(), S::Error> {
        let (client, resets) = (&self.client, self.state().refusals.resets);
        let is_automatic = extent == Extent::Commit && leaves_document(refusal.error, false);
        // A stored copy that cannot be read now would bring the commit back later.
        if self.awaits_storage() {
            return Err(Error::Incomplete.into());
        }
        let mut base = Doc::new(ReplicaId::new(0));
        base.keep_tombstones(self.is_encrypted());
        let mut version = self.progress().acks.relay.clone();
        if extent != Extent::Copy {
            version = self.withdraw(Vec::new(), resets).await?;
        }
        let stored = self.stored_commits(&version).await?;
        if !self.is_current(resets) {
            return Ok(());
        }
        let commits = self.commits(stored, &version)?;
        let Some(mut refused) = commits.first() else {
            return Ok(());
        };
        let correction = self.state_mut().refusals.correction.take();
        let failed = correction.filter(|it| is_automatic && !version.contains(it.refused));
        let refusal = failed.as_ref().map_or(refusal, |it| &it.refusal);
        if let Some(failed) = &failed {
            let found = commits.iter().find(|it| it.to.contains(failed.refused));
            refused = found.unwrap_or(refused);
        } else if extent == Extent::Commit && commits.len() > 1 {
            let is_refused = |it: &&Commit| match &refusal.to {
                Some(to) => version.includes(&it.from) && it.to.includes(to),
                None => self.sends_singly(),
            };
            match commits
                .iter()
                .find(is_refused)
                .filter(|_| !self.is_encrypted())
            {
                Some(commit) => refused = commit,
                // The relay has accepted the same changes since.
                None if refusal.to.as_ref().is_some_and(|it| version.includes(it)) => return Ok(()),
                None if self.sends_singly() || self.is_encrypted() => extent = Extent::Unsent,
                None => {
                    self.state_mut().refusals.sends_singly = true;
                    return Ok(());
                }
            }
        }
        let mut dots = first_dots(&refused.to, &version);
        let is_lost = |it: &Dot| client.core().was_acknowledged(&self.name, *it);
        if is_automatic && dots.iter().any(is_lost) {
            return Err(refusal.error.into());
        }
        if extent == Extent::Commit && refusal.error.code == ErrorCode::RULE_REFUSED {
            if let Some(parts) =
                up_to_last_correction(&commits, refused).filter(|_| failed.is_none())
            {
                let state = self.download_again(base.clone(), &version, resets).await?;
                if let Some(it) = Correction::new(state, parts, dots[0], refusal.clone()) {
                    // The upload can continue at once only from a fresh answer.
                    self.withdraw(Vec::new(), resets).await?;
                    self.state_mut().refusals.correction = Some(it);
                    self.state_mut().refusals.sends_singly = true;
                    return Ok(());
                }
            }
            // Each later commit would be judged as the document's creation, which it is not.
            if version.is_empty() {
                extent = Extent::Unsent;
            }
        }
        if extent == Extent::Unsent {
            // A sibling tab may be uploading a commit that does not depend on the refused one.
            let others = first_dots(&self.content().version(), &version).into_iter();
            dots.extend(others.filter(|it| !refused.to.contains(*it)));
            if is_automatic && dots.iter().any(is_lost) {
                return Err(refusal.error.into());
            }
        }
        if extent != Extent::Copy {
            version = self.withdraw(dots.clone(), resets).await?;
            if dots.iter().any(|it| version.contains(*it)) {
                return Ok(());
            }
            base = self.download_again(base, &version, resets).await?;
        }
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.stored_commits(base.version()).await?;
            if !self.is_current(resets) || base.version().contains(dots[0]) {
                return Ok(());
            }
            let commits = self.commits(stored, base.version())?;
            let copy =
                self.read(|old| self.new_copy((old, &base, &commits), dots[0], (refusal, extent)))?;
            if !self.is_stored() {
                self.restart_in_memory(&copy);
                return Ok(());
            }
            if self.store_new_copy(copy).await? {
                return Ok(());
            }
            self.merge_stored().await;
        }
        Err(refusal.error.into())
    }

    /// Waits for a step of a withdrawal.
    async fn wait_for<T>(&self, resets: u32, step: impl Fn() -> Option<T>) -> Result<T, S::Error> {
        let (client, mut last) = (&self.client, None);
        let mut deadline = client.now();
        loop {
            if let Some(result) = step() {
                return Ok(result);
            }
            let received = self
                .state()
                .refusals
                .download
                .as_ref()
                .map(|it| it.version().digest());
            let progress = Some((received, client.node().receiving(&self.name)));
            if last != progress {
                (last, deadline) = (progress, client.now() + PATIENCE);
            }
            let is_running = self.is_current(resets) && client.node().is_withdrawing(&self.name);
            if !is_running || client.now() >= deadline {
                return Err(Error::NotSetAside(self.name.clone()).into());
            }
            client.next_event_until(deadline).await;
        }
    }

    /// Stops the upload, withdraws some dots, and returns the relays' version.
    async fn withdraw(&self, dots: Vec<Dot>, resets: u32) -> Result<VersionVector, S::Error> {
        self.state_mut().refusals.answer = None;
        if self.is_current(resets) {
            (self.client).update(|core| core.call(Call::Withdraw(self.name.clone(), dots)));
        }
        self.wait_for(resets, || self.state_mut().refusals.answer.take())
            .await
    }

    /// Merges the relay's state into an empty document, until that includes `version`.
    async fn download_again(
        &self,
        empty: Doc,
        version: &VersionVector,
        resets: u32,
    ) -> Result<Doc, S::Error> {
        self.state_mut().refusals.download = Some(empty);
        if !version.is_empty() {
            (self.client).update(|core| core.call(Call::DownloadAgain(self.name.clone())));
        }
        let whole = || {
            self.state_mut()
                .refusals
                .download
                .take_if(|it| it.version().includes(version))
        };
        self.wait_for(resets, whole).await
    }

    /// Replays the commits that `base` lacks, without the one that begins with `refused`.
    pub(super) fn new_copy(
        &self,
        (old, base, commits): (&Doc, &Doc, &[Commit]),
        refused: Dot,
        (refusal, extent): (&Refusal, Extent),
    ) -> NewCopy {
        let client = &self.client;
        let (time_ms, acks) = (
            client.system_time().as_millis(),
            self.progress().acks.clone(),
        );
        let (mut replayed, mut plan) = (Vec::new(), Vec::new());
        let mut known = old.version().clone();
        let (work, (skipped, action)) = if extent == Extent::Commit {
            // Another thread may have edited since the commits were read. Such an edit is replayed later, as an unstored one.
            let mut covered = base.version().clone();
            for commit in commits {
                covered.merge(&commit.to);
            }
            known = within(&known, &covered);
            let rebuilt = replay((old, base), commits, refused, time_ms);
            (replayed, plan) = (rebuilt.commits, rebuilt.replay.encode());
            (rebuilt.work, rebuilt.skipped)
        } else {
            // A retry must not repeat what the relay still has.
            let is_hidden = extent == Extent::Copy && refusal.error.code != ErrorCode::Purged;
            let since = if is_hidden {
                &self.served()
            } else {
                base.version()
            };
            (
                SetAside::of_copy(old, since),
                (commits.len(), Action::between(since, old.version())),
            )
        };
        let is_repair = self.state().refusals.last_repair == Some(refused);
        self.state_mut().refusals.has_refused_repair |= is_repair;
        let (id, code) = (client.random() | 1, refusal.error.code);
        let entry = (!(is_repair && skipped == 1)).then(|| Entry {
            id,
            time_ms,
            code,
            reason: refusal.reason.clone(),
            action,
            work: work.encode(),
        });
        let acks = Acks {
            relay: within(&acks.relay, base.version()),
            replicated: within(&acks.replicated, base.version()),
            withdrawn: VersionVector::new(),
        };
        NewCopy {
            name: self.name.clone(),
            owner: self.owner(),
            base: base.clone(),
            commits: replayed,
            metadata: (acks, client.random()),
            outbox: (
                client.random().to_string().into(),
                client.setup().destination(),
            ),
            plan: Plan {
                refused,
                known,
                entry: id,
                code,
                replay: plan,
                is_revocation: false,
            },
            entry,
        }
    }
}
