//! The loop that stores a workspace's downloads and keeps its index current.
//!
//! It does all of that in sequence, so that an older read never overwrites a newer one in the index.

use std::cell::{Cell, RefCell};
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

pub(super) struct Indexing<E> {
    /// The documents whose copy may differ from the index.
    dirty: RefCell<BTreeSet<DocumentName>>,
    needs_scan: Cell<bool>,
    /// Whether the stored copies have been listed once.
    has_scanned: Cell<bool>,
    /// Whether the host has no storage by default, which is then not reported.
    expects_memory: Cell<bool>,
    is_working: Cell<bool>,
    /// Whether the last read of the outbox has found unsent changes. No event tells of the acknowledgements that other tabs receive.
    has_unsent: Cell<bool>,
    update_due: Cell<Time>,
    scan_due: Cell<Time>,
    /// The number of updates that have ended.
    pub(super) updates: Cell<u32>,
    /// The number of waits for `synced`.
    pub(super) waiters: Cell<usize>,
    /// The number of failures of the loop, and the last one.
    pub(super) failures: RefCell<(u32, Option<E>)>,
}

impl<E> Default for Indexing<E> {
    fn default() -> Self {
        Self {
            dirty: RefCell::default(),
            needs_scan: Cell::default(),
            has_scanned: Cell::default(),
            expects_memory: Cell::default(),
            is_working: Cell::default(),
            has_unsent: Cell::default(),
            update_due: Cell::default(),
            scan_due: Cell::default(),
            updates: Cell::default(),
            waiters: Cell::default(),
            failures: RefCell::default(),
        }
    }
}

impl<S: Shell> Workspace<S> {
    /// Reads the local state for [`Self::start`]. If storage fails, the workspace starts without it, and the loop tries again.
    pub async fn load(&self, expects_memory: bool) {
        self.indexing.expects_memory.set(expects_memory);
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
            self.indexing.dirty.borrow_mut().insert(name.clone());
            self.index
                .tell(WorkspaceEvent::Written(Some(name.as_str())));
            self.work.wake();
        }
    }

    /// Returns whether a local copy may differ from the index.
    pub fn is_dirty(&self, name: &DocumentName) -> bool {
        self.indexing.dirty.borrow().contains(name)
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
        let indexing = &self.indexing;
        indexing.needs_scan.set(self.client.options.has_outbox());
        indexing.scan_due.take();
        self.index.tell(WorkspaceEvent::Written(None));
        self.wake();
    }

    /// Returns whether the list has been complete, now or in an earlier session, and the local copies could be read.
    pub fn is_loaded(&self) -> bool {
        self.has_listing() && self.indexing.has_scanned.get()
    }

    pub(super) fn needs_scan(&self) -> bool {
        self.indexing.needs_scan.get()
    }

    pub(super) fn is_indexing(&self) -> bool {
        let indexing = &self.indexing;
        indexing.is_working.get()
            || self.needs_scan()
            || !indexing.dirty.borrow().is_empty()
            || self.has_unchosen_rows()
    }

    /// Brings the index up to date and retries the uploads, because the app has begun to wait.
    pub(super) fn hurry(&self) {
        self.indexing.update_due.take();
        self.upload_unsent();
        self.wake();
    }

    fn upload_unsent(&self) {
        if self.indexing.has_unsent.get() || self.client.core().has_closed_unsent(&self.prefix) {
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
        let (indexing, client) = (&self.indexing, &self.client);
        if self.needs_scan() && self.is_due(indexing.scan_due.get()) {
            self.busy(self.scan()).await?;
        }
        let has_downloads = !self.has_ended() && client.core().has_downloads();
        if has_downloads && self.busy(self.index.store_downloads(self)).await? {
            self.work.wake();
        }
        let is_watching = || indexing.has_unsent.get() || self.index.has_transfers();
        let has_update = !indexing.dirty.borrow().is_empty() || is_watching();
        if has_update && self.is_due(indexing.update_due.get()) {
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
        self.indexing.is_working.set(true);
        let result = work.await;
        self.indexing.is_working.set(false);
        self.plan_caches();
        self.plan_eviction();
        self.on_progress();
        result
    }

    async fn scan(&self) -> Result<(), S::Error> {
        let (indexing, client) = (&self.indexing, &self.client);
        if !indexing.expects_memory.get()
            && let Err(error) = self.attach().await
        {
            self.index.tell(WorkspaceEvent::Error(error));
        }
        // Attaching applies the removals of earlier sessions, and this scan covers them.
        indexing.needs_scan.set(false);
        self.observe_outbox(true).await;
        if client.connectivity().0 == State::Local && self.is_stored() {
            // These documents were closed before storage became available.
            for name in client.unsent(&self.prefix) {
                self.run(&name, Task::Store, &|| false).await?;
            }
        }
        self.index.update(self, None).await?;
        self.mark_all_rows();
        indexing
            .has_scanned
            .set(indexing.has_scanned.get() || !self.is_unreadable());
        Ok(())
    }

    async fn update_index(&self) -> Result<(), S::Error> {
        let indexing = &self.indexing;
        let mut names: Vec<_> = indexing.dirty.borrow().iter().cloned().collect();
        // Otherwise the index reads each copy that another tab has written, and with it that tab's outbox entries.
        let is_poll = names.is_empty();
        loop {
            let rest = names.split_off(names.len().min(DOCUMENTS_PER_UPDATE));
            for name in &names {
                indexing.dirty.borrow_mut().remove(name);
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
        indexing.updates.set(indexing.updates.get() + 1);
        let is_awaited = indexing.waiters.get() > 0 && !indexing.has_unsent.get();
        let pause = if is_awaited {
            Duration::ZERO
        } else {
            UPDATE_INTERVAL
        };
        indexing.update_due.set(self.client.now() + pause);
        Ok(())
    }

    pub(super) async fn observe_outbox(&self, is_exact: bool) {
        self.client.observe_outbox(is_exact).await;
        let unsent = self.client.core().unsent(&self.prefix);
        self.indexing.has_unsent.set(!unsent.is_empty());
    }

    fn retry_later(&self, error: S::Error) {
        let (indexing, due) = (&self.indexing, self.client.now() + IDLE_INTERVAL);
        if self.has_ended() {
            return;
        }
        self.index.tell(WorkspaceEvent::Error(error.clone()));
        let count = indexing.failures.borrow().0 + 1;
        indexing.failures.replace((count, Some(error)));
        indexing.needs_scan.set(true);
        indexing.scan_due.set(due);
        self.client.wake_workspaces_at(due);
        self.on_progress();
    }
}
