//! Counts the handles of open workspaces, and stores their listings and downloads.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::driver::{Call, DownloadResult, SyncState, SyncWait, Task, Workspace};
use driftwood_sync::{DocumentName, Keep};

use super::shell::{Listener, Shell};
use super::task::RunningTask;
use super::{Engine, ready};
use crate::error::{Error, Result};
use crate::event::{Event, Subscribers, WorkspaceChange};

pub(super) struct OpenWorkspace {
    driver: Rc<Workspace<Shell>>,
    handles: usize,
    /// Which documents are downloaded. `None` until the workspace has started.
    keep: Option<Keep>,
    pub(super) keeps_attachments: bool,
}

#[derive(Default)]
pub(super) struct Workspaces {
    pub(super) open: BTreeMap<Arc<str>, OpenWorkspace>,
    /// The running calls that change documents.
    calls: BTreeMap<u64, Call<Shell>>,
}

impl Workspaces {
    pub(super) fn keeps_attachments_of(&self, name: &DocumentName) -> bool {
        let mut open = self.open.values();
        open.any(|it| it.keeps_attachments && it.driver.covers(name))
    }

    /// Reports the changes of each listing.
    pub(super) fn publish(&self) {
        self.open.values().for_each(|it| it.driver.emit_changes());
    }
}

impl Engine {
    /// Opens a workspace for a new handle. The caller must call [`Self::release_workspace`] later, even after an error.
    pub(crate) fn acquire_workspace(&mut self, prefix: &Arc<str>, keep: Keep) -> Result<()> {
        self.attachments.rescan();
        let shell = &self.shell;
        let open = self.workspaces.open.entry(Arc::clone(prefix));
        let open = open.or_insert_with(|| OpenWorkspace {
            driver: Workspace::new(shell.retain(), prefix.to_string(), Listener::default()),
            handles: 0,
            keep: None,
            keeps_attachments: false,
        });
        open.handles += 1;
        let stored = shell.cache.borrow_mut().disk.open()?.documents()?;
        // Force the next refresh to reread the folder. It then starts syncing the workspace's stored documents, which uploads
        // their unsent changes.
        shell.cache.borrow_mut().disk.seen = None;
        let keep = if open.keep == Some(Keep::All) {
            Keep::All
        } else {
            keep
        };
        open.driver.set_leading(Some(keep));
        if open.keep.replace(keep).is_none() {
            ready(open.driver.attach())?;
            for copy in stored.iter().filter(|it| open.driver.covers(&it.name)) {
                open.driver.set_stored(&copy.name, &copy.version);
            }
            open.driver.start();
        }
        Ok(())
    }

    /// Starts the wait for an open workspace's first listing, unless it has a list to show.
    pub(crate) fn start_listing(&self, prefix: &str) -> Option<RunningTask> {
        let open = self.workspaces.open.get(prefix)?;
        let workspace = (open.driver.needs_listing()).then(|| Rc::clone(&open.driver))?;
        Some(RunningTask::spawn(
            &self.shell.tasks,
            async move |is_cancelled| {
                workspace.download_listing(is_cancelled).await;
                Ok(true)
            },
        ))
    }

    pub(super) fn has_listing(&self, prefix: &str) -> bool {
        let open = self.workspaces.open.get(prefix);
        open.is_some_and(|it| it.driver.has_listing())
    }

    pub(crate) fn release_workspace(&mut self, prefix: &str) {
        let Some(open) = self.workspaces.open.get_mut(prefix) else {
            return;
        };
        open.handles -= 1;
        if open.handles == 0 {
            let driver = Rc::clone(&open.driver);
            self.store_listings(true);
            self.workspaces.open.remove(prefix);
            driver.close();
            self.cancel_unwanted_prefetches();
        }
    }

    pub(crate) fn subscribe_to_workspace(
        &self,
        prefix: &str,
        subscriber: Subscribers<WorkspaceChange>,
    ) {
        if let Some(open) = self.workspaces.open.get(prefix) {
            open.driver
                .index
                .subscribers
                .borrow_mut()
                .extend(subscriber);
        }
    }

    /// Starts a task on a document of a workspace.
    pub(crate) fn start_task(
        &self,
        prefix: &str,
        name: DocumentName,
        task: Task,
    ) -> Result<RunningTask> {
        let workspace = Rc::clone(
            &self
                .workspaces
                .open
                .get(prefix)
                .ok_or(Error::Closed)?
                .driver,
        );
        Ok(RunningTask::spawn(
            &self.shell.tasks,
            async move |is_cancelled| workspace.run(&name, task, is_cancelled).await,
        ))
    }

    /// Takes the next turn for some documents of a workspace, until [`Self::end_call`].
    pub(crate) fn begin_call(&mut self, id: u64, prefix: &str, names: Vec<DocumentName>) {
        if let Some(open) = self.workspaces.open.get(prefix) {
            let call = Call::new(Rc::clone(&open.driver), names, true);
            self.workspaces.calls.insert(id, call);
        }
    }

    pub(crate) fn has_turn(&self, id: u64) -> bool {
        let call = self.workspaces.calls.get(&id);
        call.is_none_or(|call| call.names.iter().all(|it| call.has_turn(it)))
    }

    pub(crate) fn end_call(&mut self, id: u64) {
        self.workspaces.calls.remove(&id);
    }

    /// Returns whether a workspace has synced what existed when a wait began, although it has further work.
    pub(crate) fn has_caught_up(&self, prefix: &str, wait: &mut SyncWait) -> Result<bool> {
        let open = self.workspaces.open.get(prefix).ok_or(Error::Closed)?;
        match open.driver.has_caught_up(wait) {
            Some(SyncState::Synced) => {
                (self.attachments).is_synced(&|name| self.node().workspace_covers(prefix, name))
            }
            Some(SyncState::Failed(name)) => self.failure_of(&name),
            _ => Ok(false),
        }
    }

    pub(super) fn store_listings(&mut self, is_closing: bool) {
        for (prefix, open) in &self.workspaces.open {
            if open.driver.take_listing_due(is_closing) {
                let (node, cache) = (self.shell.node(), self.shell.cache.borrow());
                let entries: Vec<_> = node.workspace_entries(prefix).collect();
                let cursor = &open.driver.stored_cursor();
                if let Err(error) = cache.disk.storage.write_index(prefix, &entries, cursor) {
                    self.events.send(&Event::Error {
                        document: None,
                        error,
                    });
                }
            }
        }
    }

    /// Stores the documents that were downloaded in bulk with one fsync. One that fails here is opened and synced instead.
    pub(super) fn store_downloads(&mut self) {
        let mut added = Vec::new();
        for workspace in self.shell.workspaces() {
            while let Some(download) = workspace.take_download() {
                let (name, version) = (download.name.clone(), download.doc.version().clone());
                let is_added = self
                    .shell
                    .cache
                    .borrow_mut()
                    .add_download(download)
                    .is_some();
                added.push((Rc::clone(&workspace), name, is_added.then_some(version)));
            }
        }
        let is_stored = !added.is_empty() && self.shell.write_back().is_ok();
        for (workspace, name, version) in added {
            if let Some(version) = version.filter(|_| is_stored) {
                workspace.download_ended(&name, DownloadResult::Stored(&version));
                self.documents.touch(&name);
                self.on_stored(name);
            } else {
                workspace.download_ended(&name, DownloadResult::Superseded);
            }
        }
    }
}
