//! The handle of a collection of documents.

use std::fmt;
use std::sync::Arc;
use std::time::Instant;

use driftwood_client_core::{Action, Deletion};
use driftwood_net::clock;
use driftwood_sync::{deletion, DocumentName, DocumentState, Keep, Level};

use super::Document;
use crate::engine::worker::Worker;
use crate::error::{Error, Result};
use crate::event::{Subscribers, Subscription, WorkspaceChange};
use crate::status::WorkspaceStatus;

/// All documents whose names start with a prefix. Every method takes and returns full names.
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

impl Workspace {
    pub(super) async fn subscribe(worker: &Arc<Worker>, prefix: &str, keep: Keep) -> Result<Self> {
        if !prefix.is_empty() {
            DocumentName::new(prefix)?;
        }
        let prefix = Arc::<str>::from(prefix);
        let workspace = Self(Arc::new(Handle {
            prefix: Arc::clone(&prefix),
            worker: Arc::clone(worker),
        }));
        worker
            .call(move |engine| engine.acquire_workspace(&prefix, keep))
            .await?;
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
        let prefix = Arc::clone(&self.0.prefix);
        let names = self.0.worker.poll(move |engine| {
            let live = engine
                .node()
                .workspace_entries(&prefix)
                .filter(|it| it.state() == DocumentState::Live);
            Ok(Some(live.map(|it| it.name().clone()).collect()))
        });
        names.await
    }

    /// Opens a document. The first edit creates a new document, or restores a deleted one with its content.
    ///
    /// # Errors
    /// If the name is invalid or lacks the prefix, or the stored copy cannot be read.
    pub async fn open(&self, name: impl AsRef<str>) -> Result<Document> {
        let document = DocumentName::new(name.as_ref())?;
        if !document.as_str().starts_with(self.prefix()) {
            return Err(Error::OutsideWorkspace {
                document,
                prefix: self.prefix().to_owned(),
            });
        }
        Document::open(&self.0.worker, document).await
    }

    /// Deletes a document on all devices, and returns once the deletion is stored locally.
    ///
    /// The content is kept, as in a trash folder. Any edit that this device has not seen restores the whole document.
    ///
    /// # Errors
    /// If the document is read-only, or is neither stored nor available from the relay.
    pub async fn delete(&self, name: impl AsRef<str>) -> Result<()> {
        mark(&self.open_for(name, Action::Delete).await?, Action::Delete).await
    }

    /// Clears a document's content and then [deletes](Self::delete) it. A concurrent edit survives on its own.
    ///
    /// # Errors
    /// As for [`delete`](Self::delete).
    pub async fn discard(&self, name: impl AsRef<str>) -> Result<()> {
        let document = self.open_for(name, Action::Delete).await?;
        document.commit_with(|doc| {
            // Clear a copy, so that a failure leaves the document unchanged. Merging the resulting delta yields the change
            // events.
            let (mut copy, now_ms) = (doc.clone(), clock::system().as_millis());
            deletion::clear(&mut copy, now_ms)?;
            let delta = copy.edit(now_ms).commit();
            let changes = doc.merge(&delta)?;
            Ok(Some((delta, changes)))
        })?;
        mark(&document, Action::Delete).await
    }

    /// Undoes a deletion.
    ///
    /// # Errors
    /// As for [`delete`](Self::delete).
    pub async fn restore(&self, name: impl AsRef<str>) -> Result<()> {
        mark(
            &self.open_for(name, Action::Restore).await?,
            Action::Restore,
        )
        .await
    }

    /// Opens a document, and waits until enough of it is downloaded to delete or restore it.
    async fn open_for(&self, name: impl AsRef<str>, action: Action) -> Result<Document> {
        let document = self.open(name).await?;
        let (prefix, name) = (Arc::clone(&self.0.prefix), document.name().clone());
        let deletion = document.read(|doc| Deletion::new(name.clone(), action, doc.version()));
        let started = Instant::now();
        self.0
            .worker
            .wait_until(move |engine| engine.is_ready(&prefix, &name, &deletion, started.elapsed()))
            .await?;
        Ok(document)
    }

    /// Subscribes to created, changed, deleted and restored documents. Rapid changes to one document are coalesced.
    pub fn changes(&self) -> Subscription<WorkspaceChange> {
        let (prefix, (subscriber, subscription)) =
            (Arc::clone(&self.0.prefix), Subscribers::channel());
        self.0.worker.send(move |engine| {
            if let Some(workspace) = engine.workspaces.open.get_mut(&prefix) {
                workspace.subscribers.extend(subscriber);
            }
        });
        subscription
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
    /// relay. It stays pending while offline.
    ///
    /// # Errors
    /// As for [`Repo::synced`](crate::Repo::synced), and if the relay refuses the prefix or is too old for workspaces.
    pub async fn synced(&self) -> Result<()> {
        let prefix = Arc::clone(&self.0.prefix);
        self.0
            .worker
            .send(|engine| engine.attachments.retry_prefetches());
        self.0
            .worker
            .wait_until(move |engine| engine.is_synced(&prefix))
            .await
    }
}

/// Applies a deletion or restoration marker to the document's current version.
async fn mark(document: &Document, action: Action) -> Result<()> {
    document.commit_with(|doc| {
        let Some(delta) = action.marker(doc.version()) else {
            return Ok(None);
        };
        let changes = doc.merge(&delta)?;
        Ok(Some((delta, changes)))
    })?;
    document.saved(Level::Local).await
}

impl fmt::Debug for Workspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Workspace").field(&self.prefix()).finish()
    }
}
