//! The handle of a collection of documents.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use driftwood_client_core::{Action, Deletion, Purpose};
use driftwood_crdt::{Delta, Doc};
use driftwood_net::clock;
use driftwood_sync::deletion::Content;
use driftwood_sync::{expiry, DocumentName, DocumentState, Keep, Level};

use super::Document;
use crate::engine::worker::Worker;
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::event::{Subscribers, Subscription, WorkspaceChange};
use crate::status::WorkspaceStatus;

/// How long [`Workspace::open`] waits for the download of a deleted document.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(5);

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
    /// A deleted document that this device lacks is downloaded first, for up to five seconds.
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
        let download = self.wait_before(document.clone(), Purpose::Open).await?;
        let document = Document::open(&self.0.worker, document).await?;
        if let Some(download) = download {
            let (name, started) = (document.name().clone(), Instant::now());
            // If the download fails, the document's status tells why.
            let has_ended = move |engine: &Engine| {
                let is_ready = engine.has_waited(&name, &download, started.elapsed());
                Ok(is_ready.unwrap_or(true) || started.elapsed() >= DOWNLOAD_WAIT)
            };
            self.0.worker.wait_until(has_ended).await?;
        }
        Ok(document)
    }

    /// Opens a document with its content, or fails if it cannot be edited.
    pub(super) async fn open_for_edit(&self, name: &str) -> Result<Document> {
        let document = self.open(name).await?;
        let (prefix, name) = (Arc::clone(&self.0.prefix), document.name().clone());
        let wait = self.wait_before(name.clone(), Purpose::Edit).await?;
        let started = Instant::now();
        let may_edit = move |engine: &Engine| {
            engine.may_edit(&prefix, &name, wait.as_ref(), started.elapsed())
        };
        self.0.worker.wait_until(may_edit).await?;
        Ok(document)
    }

    async fn wait_before(&self, name: DocumentName, purpose: Purpose) -> Result<Option<Deletion>> {
        let prefix = Arc::clone(&self.0.prefix);
        self.0
            .worker
            .poll(move |engine| Ok(Some(engine.wait_before(&prefix, &name, purpose))))
            .await
    }

    /// Deletes a document on all devices, and returns once the deletion is stored locally.
    ///
    /// The content is kept, as in a trash folder. Any edit that this device has not seen restores the whole document.
    ///
    /// # Errors
    /// If the document is read-only, or is neither stored nor available from the relay.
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
    /// As for [`delete`](Self::delete).
    pub async fn restore(&self, name: impl AsRef<str>) -> Result<()> {
        self.apply(name, Action::Restore, Content::Kept).await
    }

    /// Returns the sorted names of the documents that [`recover`](Self::recover) has a copy for.
    ///
    /// # Errors
    /// If the data folder cannot be read.
    pub async fn expired(&self) -> Result<Vec<DocumentName>> {
        let prefix = Arc::clone(&self.0.prefix);
        let worker = &self.0.worker;
        worker
            .call(move |engine| engine.transaction()?.expired(&prefix))
            .await
    }

    /// Brings back the content that a relay removed when it [expired](crate::Event::Expired) a document, and keeps later edits.
    /// After another device's recovery, it adds what that device's copy lacked. Returns `false` if this device has nothing to add.
    ///
    /// # Errors
    /// If the document is read-only, or the copy is damaged.
    pub async fn recover(&self, name: impl AsRef<str>) -> Result<bool> {
        let document = self.open(name).await?;
        if self.expired_copy(&document).await?.is_none() {
            return Ok(false);
        }
        self.wait(&document, Deletion::after_sync(document.name().clone()))
            .await?;
        // The sync may have replaced or removed the copy.
        let Some(copy) = self.expired_copy(&document).await? else {
            return Ok(false);
        };
        let (name, worker) = (document.name().clone(), &self.0.worker);
        let is_synced = worker
            .poll(move |engine| Ok(Some(engine.node().is_synced(&name))))
            .await?;
        let offline_ms = (!is_synced).then(|| clock::system().as_millis());
        let recover = |doc: &Doc| expiry::recover_with(doc, copy, offline_ms);
        let is_recovered = commit(&document, recover).await?;
        self.remove_expired_copy(&document).await?;
        Ok(is_recovered)
    }

    async fn expired_copy(&self, document: &Document) -> Result<Option<Doc>> {
        let (name, worker) = (document.name().clone(), &self.0.worker);
        worker
            .call(move |engine| engine.transaction()?.read_expired(&name))
            .await
    }

    async fn remove_expired_copy(&self, document: &Document) -> Result<()> {
        let (name, worker) = (document.name().clone(), &self.0.worker);
        worker
            .call(move |engine| engine.transaction()?.remove_expired(&name))
            .await
    }

    async fn apply(&self, name: impl AsRef<str>, action: Action, content: Content) -> Result<()> {
        let document = self.open(name).await?;
        let name = document.name().clone();
        let deletion = document.read(|doc| Deletion::new(name, action, doc.version()));
        self.wait(&document, deletion).await?;
        let worker = &self.0.worker;
        let may_count = worker
            .poll(|engine| Ok(Some(engine.node().may_count_deletions())))
            .await?;
        let now_ms = clock::system().as_millis();
        commit(&document, |doc| {
            action.delta(doc, content, may_count, now_ms)
        })
        .await?;
        if content == Content::Discarded {
            self.remove_expired_copy(&document).await?;
        }
        Ok(())
    }

    /// Waits until enough of a document is downloaded to edit, delete, restore or recover it.
    async fn wait(&self, document: &Document, deletion: Deletion) -> Result<()> {
        let (prefix, name) = (Arc::clone(&self.0.prefix), document.name().clone());
        let started = Instant::now();
        self.0
            .worker
            .wait_until(move |engine| engine.is_ready(&prefix, &name, &deletion, started.elapsed()))
            .await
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

/// Applies the delta that `make` returns for the document's current state, and stores it. Returns whether there was one.
async fn commit(
    document: &Document,
    make: impl FnOnce(&Doc) -> Result<Option<Delta>>,
) -> Result<bool> {
    let mut has_changed = false;
    document.commit_in(|replica| {
        replica.commit_abandoned();
        let Some(delta) = make(&replica.doc)? else {
            return Ok(None);
        };
        let changes = replica.doc.merge(&delta)?;
        has_changed = true;
        Ok(Some((delta, changes)))
    })?;
    document.saved(Level::Local).await.map(|()| has_changed)
}

impl fmt::Debug for Workspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Workspace").field(&self.prefix()).finish()
    }
}
