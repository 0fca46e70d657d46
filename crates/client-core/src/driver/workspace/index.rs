//! The loop that stores a workspace's downloads and keeps its index current.
//!
//! It does all of that in sequence, so that an older read never overwrites a newer one in the index.

use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::{DocumentName, Keep, Time};

use super::{Task, Workspace};
use crate::client::Core;
use crate::driver::State;
use crate::driver::io::{HostEvent, Index as _, Shell, WorkspaceEvent};
use crate::workspace::Outcome;

/// The least time between two updates of the index while a user types, and the polling interval for uploads by other tabs.
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before failed work is repeated, and the polling interval while nothing can be uploaded.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
const DOCUMENTS_PER_UPDATE: usize = 96;

#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Indexing {
    /// The documents whose copy may differ from the index.
    dirty: BTreeSet<DocumentName>,
    needs_scan: bool,
    /// Whether the stored copies have been listed once.
    has_scanned: bool,
    /// Whether the host has no storage by default, which is then not reported.
    expects_memory: bool,
    is_working: bool,
    /// Whether the last read of the outbox has found unsent changes. No event tells of the acknowledgements that other tabs receive.
    has_unsent: bool,
    update_due: Time,
    scan_due: Time,
    /// The number of updates that have ended.
    pub(super) updates: u32,
    /// The number of waits for `synced`.
    pub(super) waiters: usize,
}

impl<S: Shell> Workspace<S> {
    /// Reads the local state for [`Self::start`]. If storage fails, the workspace starts without it, and the loop tries again.
    pub async fn load(&self, expects_memory: bool) {
        self.state_mut().indexing.expects_memory = expects_memory;
        if let Err(error) = self.scan().await {
            self.retry_later(error);
        }
    }

    /// Runs the loop and the election until the workspace closes. A shell without an outbox does their work itself.
    pub fn run_loop(self: &Rc<Self>, keep: Keep) {
        self.run_election(keep);
        self.upload_unsent();
        let workspace = self.clone();
        self.client.spawn(async move {
            while !workspace.has_ended() {
                let woken = workspace.work.next();
                if let Err(error) = workspace.work_once().await {
                    workspace.retry_later(error);
                }
                woken.await;
            }
        });
    }

    /// Records that a local copy has changed.
    pub fn mark_dirty(&self, name: &DocumentName) {
        if self.client.options.has_outbox() {
            self.state_mut().indexing.dirty.insert(name.clone());
            self.index
                .tell(WorkspaceEvent::Written(Some(name.as_str())));
            self.work.wake();
        }
    }

    /// Returns whether a local copy may differ from the index.
    pub fn is_dirty(&self, name: &DocumentName) -> bool {
        self.state().indexing.dirty.contains(name)
    }

    /// Tells the other workspaces and tabs of a copy that this workspace has stored and indexed.
    pub fn announce(&self, name: &DocumentName) {
        for other in self.client.workspaces() {
            if !std::ptr::eq(&raw const *other, self) && other.covers(name) {
                other.mark_dirty(name);
            }
        }
        self.client.on(HostEvent::Written(name));
    }

    /// Records that any local copy may have appeared or disappeared.
    pub(super) fn rescan(&self) {
        self.state_mut().indexing.needs_scan = self.client.options.has_outbox();
        self.state_mut().indexing.scan_due = Time::default();
        self.index.tell(WorkspaceEvent::Written(None));
        self.wake();
    }

    /// Returns whether the list has been complete, now or in an earlier session, and the local copies could be read.
    pub fn is_loaded(&self) -> bool {
        self.has_listing() && self.state().indexing.has_scanned
    }

    pub(super) fn needs_scan(&self) -> bool {
        self.state().indexing.needs_scan
    }

    pub(super) fn is_indexing(&self) -> bool {
        self.state().indexing.is_working
            || self.needs_scan()
            || !self.state().indexing.dirty.is_empty()
            || self.has_unchosen_rows()
    }

    /// Brings the index up to date and retries the uploads, because the app has begun to wait.
    pub(super) fn hurry(&self) {
        self.state_mut().indexing.update_due = Time::default();
        self.upload_unsent();
        self.wake();
    }

    fn upload_unsent(&self) {
        if self.state().indexing.has_unsent || self.client.core().has_closed_unsent(&self.prefix) {
            self.client.update(Core::upload);
        }
    }

    /// Returns whether a time has come. If not, the loop runs again when it has.
    pub(super) fn is_due(&self, due: Time) -> bool {
        let is_due = self.client.now() >= due;
        if !is_due {
            self.client.wake_workspaces_at(due);
        }
        is_due && !self.has_ended()
    }

    async fn work_once(&self) -> Result<(), S::Error> {
        let client = &self.client;
        if self.needs_scan() && self.is_due(self.state().indexing.scan_due) {
            self.busy(self.scan()).await?;
        }
        let has_downloads = !self.has_ended() && client.core().has_downloads();
        if has_downloads && self.busy(self.index.store_downloads(self)).await? {
            self.work.wake();
        }
        let is_watching = || self.state().indexing.has_unsent || self.index.has_transfers();
        let has_update = !self.state().indexing.dirty.is_empty() || is_watching();
        if has_update && self.is_due(self.state().indexing.update_due) {
            self.busy(self.update_index()).await?;
            if is_watching() {
                let is_uploading = client.connectivity().0 == State::Online
                    && client.core().outcome(&self.prefix) == Outcome::Pending;
                let interval = if is_uploading {
                    UPDATE_INTERVAL
                } else {
                    IDLE_INTERVAL
                };
                client.wake_workspaces_at(client.now() + interval);
            }
        }
        self.update_rows().await?;
        if self.are_caches_due() {
            self.store_caches(false).await;
        }
        self.evict_if_due().await;
        Ok(())
    }

    async fn busy<T>(&self, work: impl std::future::Future<Output = T>) -> T {
        self.state_mut().indexing.is_working = true;
        let result = work.await;
        self.state_mut().indexing.is_working = false;
        self.plan_caches();
        self.plan_eviction();
        self.on_progress();
        result
    }

    async fn scan(&self) -> Result<(), S::Error> {
        let client = &self.client;
        if !self.state().indexing.expects_memory
            && let Err(error) = self.attach().await
        {
            self.index.tell(WorkspaceEvent::Error(error));
        }
        // Attaching applies the removals of earlier sessions, and this scan covers them.
        self.state_mut().indexing.needs_scan = false;
        self.observe_outbox(true).await;
        if client.connectivity().0 == State::Local && self.is_stored() {
            // These documents were closed before storage became available.
            for name in client.unsent(&self.prefix) {
                self.run(&name, Task::Store, &|| false).await?;
            }
        }
        self.index.update(self, None).await?;
        self.mark_all_rows();
        self.state_mut().indexing.has_scanned =
            self.state().indexing.has_scanned || !self.is_unreadable();
        Ok(())
    }

    async fn update_index(&self) -> Result<(), S::Error> {
        let mut names: Vec<_> = self.state().indexing.dirty.iter().cloned().collect();
        // Otherwise the index reads each copy that another tab has written, and with it that tab's outbox entries.
        let is_poll = names.is_empty();
        loop {
            let rest = names.split_off(names.len().min(DOCUMENTS_PER_UPDATE));
            for name in &names {
                self.state_mut().indexing.dirty.remove(name);
            }
            self.index.update(self, Some(&names)).await?;
            self.mark_rows(names.iter());
            if rest.is_empty() || self.has_ended() {
                break;
            }
            names = rest;
            self.on_progress();
        }
        self.observe_outbox(is_poll).await;
        self.state_mut().indexing.updates += 1;
        let is_awaited = self.state().indexing.waiters > 0 && !self.state().indexing.has_unsent;
        let pause = if is_awaited {
            Duration::ZERO
        } else {
            UPDATE_INTERVAL
        };
        self.state_mut().indexing.update_due = self.client.now() + pause;
        Ok(())
    }

    pub(super) async fn observe_outbox(&self, is_exact: bool) {
        self.client.observe_outbox(is_exact).await;
        let unsent = self.client.core().unsent(&self.prefix);
        self.state_mut().indexing.has_unsent = !unsent.is_empty();
    }

    fn retry_later(&self, error: S::Error) {
        let due = self.client.now() + IDLE_INTERVAL;
        if self.has_ended() {
            return;
        }
        self.index.tell(WorkspaceEvent::Error(error.clone()));
        let count = self.state().failures.0 + 1;
        self.state_mut().failures = (count, Some(error));
        self.state_mut().indexing.needs_scan = true;
        self.state_mut().indexing.scan_due = due;
        self.client.wake_workspaces_at(due);
        self.on_progress();
    }
}
