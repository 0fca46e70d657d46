//! The app's wait until a workspace is synced.
//!
//! It usually ends when no work remains. While users keep typing that never happens, so a wait that has lasted a moment notes which
//! documents have work, and ends once each of them has caught up with that time.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::{DocumentName, Keep, Liveness, Time, WorkspaceEntry};

use super::{Backlog, SyncState, Task, Workspace};
use crate::driver::io::{Content as _, Index as _, Shell};
use crate::driver::{Error, State};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The checks before the documents are noted, and again after they have caught up. In a quiet workspace the wait ends meanwhile, so
/// the status then says "synced" too.
const GRACE_CHECKS: u8 = 3;
/// The most documents that one wait opens at a time.
const EXCHANGES_MAX: usize = 32;

const IDLE: u8 = 0;
const RUNNING: u8 = 1;
const DONE: u8 = 2;

/// A document that had work when it was noted.
struct Target {
    name: DocumentName,
    /// The listed digest of a download, or the local one of an upload.
    digest: u64,
    /// The changes to upload, once the document has been seen open.
    changes: Option<VersionVector>,
    exchange: Arc<AtomicU8>,
}

impl Target {
    fn new(name: DocumentName, digest: u64) -> Self {
        Self {
            name,
            digest,
            changes: None,
            exchange: Arc::default(),
        }
    }
}

#[derive(Default)]
struct Targets {
    downloads: Vec<Target>,
    uploads: Vec<Target>,
    /// The number of index updates that had ended when the documents had caught up.
    updates: Option<u32>,
}

/// The state of one wait, for [`Workspace::has_caught_up`].
#[derive(Default)]
pub struct SyncWait {
    due: Time,
    checks: u8,
    targets: Option<Targets>,
}

impl<S: Shell> Workspace<S> {
    /// Returns whether the workspace is synced now.
    pub fn sync_state(&self) -> SyncState<S::Error> {
        let backlog = Backlog {
            is_indexing: self.is_indexing(),
            has_transfers: self.pending_downloads() > 0 || self.index.has_transfers(),
            is_unreadable: self.is_unreadable(),
        };
        self.client.sync_state(&self.prefix, &[], backlog)
    }

    /// Waits until everything that exists now is downloaded, uploaded and indexed, or cannot be. It stays pending while offline.
    /// It fails if a commit was set aside meanwhile.
    pub async fn synced(self: &Rc<Self>) -> Result<SyncState<S::Error>, S::Error> {
        self.state_mut().indexing.waiters += 1;
        // The relay delays the news of changes, and sends it before it answers.
        let (probe, set_aside) = (self.client.ask_relays(), self.client.set_aside_count());
        self.hurry();
        if self.is_stored()
            && self.client.options.has_outbox()
            && self.client.options.settings.has_relay
        {
            // The notice of a sibling tab's write may still be on its way, or may never come.
            let client = self.client.retain();
            client.merge_unsent_of_others(&self.prefix).await;
            self.observe_outbox(true).await;
            self.hurry();
            client.release();
        }
        let result = self.wait_until_synced(probe).await;
        self.state_mut().indexing.waiters -= 1;
        let covers = |name: &DocumentName| self.client.core().covers(&self.prefix, name);
        self.client.check_set_aside(set_aside, &covers).and(result)
    }

    async fn wait_until_synced(
        self: &Rc<Self>,
        probe: u64,
    ) -> Result<SyncState<S::Error>, S::Error> {
        let (mut wait, failures) = (SyncWait::default(), self.state().failures.0);
        let mut has_stored_caches = false;
        loop {
            let woken = self.progress.next();
            if self.has_ended() {
                return Err(Error::WorkspaceClosed.into());
            }
            match self.state().failures.clone() {
                (count, Some(failure)) if count > failures => return Err(failure),
                _ => {}
            }
            self.take_rows();
            let state = match self.sync_state() {
                state @ SyncState::Refused(_) => return Ok(state),
                _ if !self.client.has_answer(probe) => None,
                SyncState::Pending | SyncState::Unconfirmed => self.has_caught_up(&mut wait),
                state => Some(state),
            };
            let Some(state) = state else {
                woken.await;
                continue;
            };
            self.emit_changes();
            if std::mem::replace(&mut has_stored_caches, true) || !self.has_planned_caches() {
                return Ok(state);
            }
            // A reload must find the whole list. More work can arrive meanwhile.
            self.store_caches(false).await;
        }
    }

    /// Returns the result of a wait whose documents have caught up, although the workspace has further work.
    pub fn has_caught_up(self: &Rc<Self>, wait: &mut SyncWait) -> Option<SyncState<S::Error>> {
        let client = &self.client;
        let is_current = client.connectivity().0 == State::Online
            && client.liveness() == Liveness::Confirmed
            && self.listing_status().listed
            && !self.listing_status().awaits_rows
            && !(self.needs_scan() || client.core().is_comparing());
        if !is_current {
            *wait = SyncWait::default();
            return None;
        }
        if self.is_due(wait.due) {
            (wait.due, wait.checks) =
                (client.now() + CHECK_INTERVAL, wait.checks.saturating_add(1));
            client.wake_workspaces_at(wait.due);
            self.check(wait);
        }
        let updates = wait.targets.as_ref()?.updates?;
        // The update that was running at that time may have missed some.
        let is_indexed = self.state().indexing.updates > updates + 1 || !self.is_indexing();
        let has_ended = wait.checks > GRACE_CHECKS && is_indexed && !self.index.has_transfers();
        has_ended.then(|| self.result_of_wait())
    }

    fn check(self: &Rc<Self>, wait: &mut SyncWait) {
        if wait.targets.is_none() && wait.checks <= GRACE_CHECKS {
            return;
        }
        let targets = wait.targets.get_or_insert_with(|| self.targets());
        let all = targets.downloads.iter().chain(&targets.uploads);
        let running = all.filter(|it| it.exchange.load(Ordering::Relaxed) == RUNNING);
        let places = &mut EXCHANGES_MAX.saturating_sub(running.count());
        (targets.downloads).retain(|it| self.awaits_download(it, places));
        let mut unsent = BTreeSet::new();
        unsent.extend(self.client.unsent(&self.prefix));
        (targets.uploads)
            .retain_mut(|it| unsent.contains(&it.name) && self.awaits_upload(it, places));
        if targets.downloads.is_empty() && targets.uploads.is_empty() && targets.updates.is_none() {
            (targets.updates, wait.checks) = (Some(self.state().indexing.updates), 1);
            self.client.store_acks();
        }
    }

    fn targets(&self) -> Targets {
        let mut targets = Targets::default();
        for name in self.client.unsent(&self.prefix) {
            let digest = self.local_digest(&name);
            targets.uploads.push(Target::new(name, digest));
        }
        for entry in self.client.node().workspace_entries(&self.prefix) {
            let digest = self.stale_digest(entry.name());
            (targets.downloads).extend(digest.map(|it| Target::new(entry.name().clone(), it)));
        }
        targets
    }

    /// Returns the listed digest of a document whose copy differs from it.
    fn stale_digest(&self, name: &DocumentName) -> Option<u64> {
        let node = self.client.node();
        let entry = node.workspace_entry(&self.prefix, name)?;
        let keep = if self.is_kept(name) {
            Keep::All
        } else {
            self.keep()
        };
        entry.listed_digest().filter(|_| entry.is_stale(keep))
    }

    fn local_digest(&self, name: &DocumentName) -> u64 {
        let node = self.client.node();
        node.workspace_entry(&self.prefix, name)
            .map_or(0, WorkspaceEntry::digest)
    }

    /// A copy may never equal the listing of a document that keeps changing. That document is opened once, which shows when it has synced.
    fn awaits_download(self: &Rc<Self>, target: &Target, places: &mut usize) -> bool {
        let Some(digest) = self.stale_digest(&target.name) else {
            return false;
        };
        let keeps_changing =
            digest != target.digest || self.client.document(&target.name).is_some();
        self.awaits(target, keeps_changing.then_some(Task::Exchange), places)
    }

    /// In the same way, the outbox may always list a document that another tab keeps editing.
    fn awaits_upload(self: &Rc<Self>, target: &mut Target, places: &mut usize) -> bool {
        let Some(document) = self.client.document(&target.name) else {
            let keeps_changing = self.local_digest(&target.name) != target.digest;
            return self.awaits(target, keeps_changing.then_some(Task::Upload), places);
        };
        let changes = (target.changes).get_or_insert_with(|| document.version().clone());
        let is_acknowledged = document.progress().acks.relay.includes(changes);
        !is_acknowledged && self.awaits(target, None, places)
    }

    /// Starts a task for a document if there is room. Returns whether the document is neither refused nor done with such a task.
    fn awaits(self: &Rc<Self>, target: &Target, task: Option<Task>, places: &mut usize) -> bool {
        let (name, exchange) = (&target.name, &target.exchange);
        if self.client.core().is_refused(name) {
            return false;
        }
        if let Some(task) = task.filter(|_| exchange.load(Ordering::Relaxed) == IDLE && *places > 0)
        {
            *places -= 1;
            exchange.store(RUNNING, Ordering::Relaxed);
            let (workspace, name, exchange) = (self.clone(), name.clone(), exchange.clone());
            self.client.spawn(async move {
                let result = workspace.run(&name, task, &|| false).await;
                exchange.store(if result.is_ok() { DONE } else { IDLE }, Ordering::Relaxed);
            });
        }
        exchange.load(Ordering::Relaxed) != DONE
    }

    pub(super) fn result_of_wait(&self) -> SyncState<S::Error> {
        let refused = self.client.core().refusals(&self.prefix).pop();
        match (refused, self.listing_status().failed) {
            _ if self.is_unreadable() || self.client.hides_copies(&self.prefix) => {
                SyncState::Unreadable
            }
            (Some((name, _)), _) => SyncState::Failed(name),
            (None, 0) => SyncState::Synced,
            (None, count) => SyncState::DownloadsFailed(count),
        }
    }
}
