//! The handle of a collection of documents.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use driftwood_client_core::code;
use driftwood_client_core::driver::{SyncWait, Task};
use driftwood_client_core::{Action, Purpose};
use driftwood_sync::deletion::Content;
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, DocumentState, Keep, WorkspaceEntry};

mod keys;

use super::document::Wait;
use super::{Document, RefusedEntry};
use crate::engine::worker::Worker;
use crate::engine::{Engine, Listed};
use crate::error::{Error, Result};
use crate::event::{Subscribers, Subscription, WorkspaceChange};
use crate::status::WorkspaceStatus;

/// All documents whose names start with a prefix. Every method takes and returns full names.
///
/// Calls that change one document take effect in the order in which their futures are first polled.
///
/// The relay pushes the names that the user may read. The subscription ends when the last clone is dropped.
#[derive(Clone)]
pub struct Workspace(Arc<Handle>);

struct Handle {
    prefix: Arc<str>,
    worker: Arc<Worker>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        let prefix = Arc::clone(&self.prefix);
        self.worker
            .send(move |engine| engine.release_workspace(&prefix));
    }
}

/// A call's turn for some documents. Later calls that change them wait until it is dropped.
pub(super) struct Turn {
    id: u64,
    worker: Arc<Worker>,
}

impl Drop for Turn {
    fn drop(&mut self) {
        let id = self.id;
        self.worker.send(move |engine| engine.end_call(id));
    }
}

impl Workspace {
    /// Waits for the earlier calls that change these documents. An invalid name fails later.
    pub(super) async fn turn(&self, names: &[impl AsRef<str>]) -> Turn {
        static LAST_ID: AtomicU64 = AtomicU64::new(0);
        let (id, worker) = (LAST_ID.fetch_add(1, Ordering::Relaxed), &self.0.worker);
        let valid = names
            .iter()
            .filter_map(|it| DocumentName::new(it.as_ref()).ok());
        let (prefix, names) = (Arc::clone(&self.0.prefix), valid.collect());
        worker.send(move |engine| engine.begin_call(id, &prefix, names));
        let turn = Turn {
            id,
            worker: Arc::clone(worker),
        };
        let _fails_later = worker.wait_until(move |it| Ok(it.has_turn(id))).await;
        turn
    }

    pub(super) async fn subscribe(
        worker: &Arc<Worker>,
        prefix: &str,
        keep: Keep,
        wait: Wait,
    ) -> Result<Self> {
        if !prefix.is_empty() {
            DocumentName::new(prefix)?;
        }
        worker.coverage_for(prefix).await?.check_prefix(prefix)?;
        let prefix = Arc::<str>::from(prefix);
        let workspace = Self(Arc::new(Handle {
            prefix: Arc::clone(&prefix),
            worker: Arc::clone(worker),
        }));
        let listing = worker
            .call(move |engine| {
                engine.acquire_workspace(&prefix, keep)?;
                Ok((wait == Wait::ForDownload).then(|| engine.start_listing(&prefix)))
            })
            .await?;
        if let Some(listing) = listing.flatten() {
            worker.finish(Some(listing)).await?;
        }
        Ok(workspace)
    }

    /// Returns the prefix.
    pub fn prefix(&self) -> &str {
        &self.0.prefix
    }

    /// Returns the sorted names of the known documents, without deleted ones. It works offline.
    ///
    /// # Errors
    /// If the repo is closed.
    pub async fn names(&self) -> Result<Vec<DocumentName>> {
        self.names_in(&[DocumentState::Live]).await
    }

    async fn names_in(&self, states: &'static [DocumentState]) -> Result<Vec<DocumentName>> {
        let prefix = Arc::clone(&self.0.prefix);
        let names = self.0.worker.poll(move |engine| {
            let node = engine.node();
            let entries = node
                .workspace_entries(&prefix)
                .filter(|it| states.contains(&it.state()));
            Ok(Some(entries.map(|it| it.name().clone()).collect()))
        });
        names.await
    }

    /// Opens a document. The first edit creates a new document, or restores a deleted one with its content.
    /// It waits for the first download as [`Repo::doc`](crate::Repo::doc) does.
    ///
    /// # Errors
    /// If the name is invalid or lacks the prefix, or the stored copy cannot be read. `KEY_MISSING` if the document is encrypted
    /// and the prefix lacks `.e2ee/`.
    pub async fn open(&self, name: impl AsRef<str>) -> Result<Document> {
        self.open_with(name.as_ref(), Wait::ForDownload).await
    }

    /// Like [`open`](Self::open), but never waits for the network; see [`Repo::local_doc`](crate::Repo::local_doc).
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub async fn open_local(&self, name: impl AsRef<str>) -> Result<Document> {
        self.open_with(name.as_ref(), Wait::Never).await
    }

    async fn open_with(&self, name: &str, wait: Wait) -> Result<Document> {
        let document = DocumentName::new(name)?;
        if !document.as_str().starts_with(self.prefix()) {
            return Err(Error::OutsideWorkspace {
                document,
                prefix: self.prefix().to_owned(),
            });
        }
        if !is_reserved(self.prefix()) && self.0.worker.coverage.is_encrypted(&document) {
            return Err(Error::encryption(
                code::KEY_MISSING,
                format_args!(
                    "`{document}` is encrypted, so the workspace `{}` omits it; open a workspace on its vault's scope, or for an existing plain document set `Options::plain_prefix`",
                    self.prefix()
                ),
            ));
        }
        Document::open(&self.0.worker, document, wait).await
    }

    /// Opens a document with its content, or fails if it cannot be edited.
    pub(super) async fn open_for_edit(&self, name: &str) -> Result<Document> {
        let document = self.open_local(name).await?;
        self.run(&document, Task::Prepare(Purpose::Edit)).await?;
        Ok(document)
    }

    /// Runs a task of the driver. Returns whether it has changed the document.
    async fn run(&self, document: &Document, task: Task) -> Result<bool> {
        let (prefix, name) = (Arc::clone(&self.0.prefix), document.name().clone());
        (self
            .0
            .worker
            .run(move |it| it.start_task(&prefix, name, task)))
        .await
    }

    /// Deletes a document on all devices, and returns once the deletion is stored locally.
    ///
    /// The content is kept, as in a trash folder. Any edit that this device has not seen restores the whole document.
    ///
    /// # Errors
    /// If the document is read-only or purged, or is neither stored nor available from the relay.
    pub async fn delete(&self, name: impl AsRef<str>) -> Result<()> {
        self.apply(name, Action::Delete, Content::Kept).await
    }

    /// Clears a document's content and then [deletes](Self::delete) it. A concurrent edit survives on its own. The relay frees the
    /// document's share of a quota, and its attachments.
    ///
    /// # Errors
    /// As for [`delete`](Self::delete).
    pub async fn discard(&self, name: impl AsRef<str>) -> Result<()> {
        self.apply(name, Action::Delete, Content::Discarded).await
    }

    /// Undoes a deletion.
    ///
    /// # Errors
    /// As for [`delete`](Self::delete), and [`Error::Discarded`].
    pub async fn restore(&self, name: impl AsRef<str>) -> Result<()> {
        self.apply(name, Action::Restore, Content::Kept).await
    }

    /// Returns the sorted names of the documents that [`recover`](Self::recover) has a copy for, without purged and revoked ones.
    ///
    /// # Errors
    /// If the data folder cannot be read.
    pub async fn expired(&self) -> Result<Vec<DocumentName>> {
        let prefix = Arc::clone(&self.0.prefix);
        let worker = &self.0.worker;
        worker
            .call(move |engine| {
                let mut names = engine.transaction()?.expired(&prefix)?;
                let node = engine.node();
                names.retain(|name| {
                    let state = node
                        .workspace_entry(&prefix, name)
                        .map(WorkspaceEntry::state);
                    node.workspace_covers(&prefix, name.as_str())
                        && !matches!(
                            state,
                            Some(DocumentState::Purged | DocumentState::Forbidden)
                        )
                });
                Ok(names)
            })
            .await
    }

    /// Brings back the content that a relay removed when it [expired](crate::Event::Expired) a document, and keeps later edits.
    /// After another device's recovery, it adds what that device's copy lacked. Returns `false` if this device has nothing to add.
    ///
    /// # Errors
    /// If the document is read-only or purged, or the copy is damaged.
    pub async fn recover(&self, name: impl AsRef<str>) -> Result<bool> {
        let _turn = self.turn(&[name.as_ref()]).await;
        let document = self.open_local(name).await?;
        let name = document.name().clone();
        // The task also reports a purge.
        let has_task = self.0.worker.call(move |engine| {
            Ok(engine.is_purged(&name) || engine.transaction()?.read_expired(&name)?.is_some())
        });
        Ok(has_task.await? && self.run(&document, Task::Recover).await?)
    }

    async fn apply(&self, name: impl AsRef<str>, action: Action, content: Content) -> Result<()> {
        let _turn = self.turn(&[name.as_ref()]).await;
        let document = self.open_local(name).await?;
        let (result, name) = (
            self.run(&document, Task::Mark(action, content)).await,
            document.name().clone(),
        );
        let is_empty = document.read(|doc| doc.version().is_empty());
        match result {
            Ok(_) | Err(Error::NotFound(_)) if is_empty => Err(Error::NotFound(name)),
            Ok(_) if content == Content::Discarded => {
                (self.0.worker)
                    .call(move |engine| engine.transaction()?.remove_expired(&name))
                    .await
            }
            // Offline, there is nothing to restore in a copy that is not deleted.
            Ok(_) | Err(Error::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Subscribes to created, changed, deleted and restored documents. Rapid changes to one document are coalesced.
    pub fn changes(&self) -> Subscription<WorkspaceChange> {
        let (prefix, (subscriber, subscription)) =
            (Arc::clone(&self.0.prefix), Subscribers::channel());
        self.0
            .worker
            .send(move |engine| engine.subscribe_to_workspace(&prefix, subscriber));
        subscription
    }

    /// Like [`Repo::refused`](crate::Repo::refused), for this workspace's documents.
    ///
    /// # Errors
    /// If the data folder cannot be read.
    pub async fn refused(&self) -> Result<Vec<RefusedEntry>> {
        RefusedEntry::list(&self.0.worker, Listed::Workspace(self.prefix().to_owned())).await
    }

    /// Returns counts, sizes and progress.
    ///
    /// # Errors
    /// If the repo is closed.
    pub async fn status(&self) -> Result<WorkspaceStatus> {
        let prefix = Arc::clone(&self.0.prefix);
        self.0
            .worker
            .poll(move |engine| Ok(engine.workspace_status(&prefix)))
            .await
    }

    /// Keeps the attachments of this workspace's stored documents on this device, for offline use, until the workspace is closed.
    ///
    /// Files are downloaded as their references arrive, and [`synced`](Self::synced) waits for those that the relay has.
    pub fn keep_attachments(&self) {
        let prefix = Arc::clone(&self.0.prefix);
        self.0
            .worker
            .send(move |engine| engine.keep_attachments(&prefix));
    }

    /// Waits until the listing is current, all downloads are stored and all local changes and attachments are on the
    /// relay. Later changes do not prolong the wait. It stays pending while offline.
    ///
    /// # Errors
    /// As for [`Repo::synced`](crate::Repo::synced), and if the relay refuses the prefix.
    pub async fn synced(&self) -> Result<()> {
        let prefix = Arc::clone(&self.0.prefix);
        self.0
            .worker
            .send(|engine| engine.attachments.retry_prefetches());
        let start = |it: &mut Engine| Ok((it.ask_relay(), it.set_aside_count()));
        let (probe, set_aside) = self.0.worker.call(start).await?;
        let mut wait = SyncWait::default();
        let is_synced = move |engine: &Engine| {
            let is_idle = engine.is_workspace_synced(&prefix)?;
            if !(engine.has_answer(probe)
                && (is_idle || engine.has_caught_up(&prefix, &mut wait)?))
            {
                return Ok(false);
            }
            (engine.check_set_aside(set_aside, Some(&prefix))).map(|()| true)
        };
        self.0.worker.wait_until(is_synced).await
    }
}

impl fmt::Debug for Workspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Workspace").field(&self.prefix()).finish()
    }
}
