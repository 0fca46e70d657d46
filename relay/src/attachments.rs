//! Attachments: immutable files, named by SHA-256 within their document.
//!
//! An upload is staged as fixed-size parts. Its last part triggers assembly, which hashes all parts and publishes
//! the file atomically. All durable state is in the object store, so an upload survives a restart.
//! The in-memory [`Catalog`] is rebuilt from it at start-up.
//!
//! Every write holds its document's lock and checks for a purge under it. A purge takes the same lock, so nothing
//! is written after it. Relays that share a bucket do not share locks, so they check again after each write.
//! Assembly releases the lock while it copies the parts, and takes it again to publish the file.

mod catalog;
mod copy;
mod error;
mod folder;
mod id;
pub(crate) mod location;
mod multipart;
pub(crate) mod replication;
mod s3;
mod steps;
mod store;
mod unused;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use driftwood_net::clock;
use driftwood_sync::{DocumentName, Node, PurgeId};
use futures_util::stream;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedMutexGuard, Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use self::catalog::Catalog;
pub(crate) use self::error::{AttachmentError, Result};
pub(crate) use self::id::{Attachment, PART_BYTES, Sha256, Upload};
use self::steps::Steps;
pub(crate) use self::store::{AttachmentStore, Inventory, block_on};
pub(crate) use self::unused::Disuse;
use crate::pipeline::handle::Handle;
use crate::telemetry::metrics::Metrics;
use crate::util::keyed_lock::KeyedLock;

/// An upload is deleted after this long without a new part.
const UPLOAD_LIFETIME: Duration = Duration::from_hours(24);
const SWEEP_INTERVAL: Duration = Duration::from_mins(10);

/// The length of a long poll. It stays below common proxy timeouts.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(20);
const BUCKET_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of files that are assembled from their uploaded parts at the same time. Each assembly buffers
/// about 10 MiB.
const ASSEMBLIES_MAX: u64 = 4;

/// One concurrent file assembly is allowed per this many bytes of the upload memory limit, up to `ASSEMBLIES_MAX`.
const UPLOAD_BYTES_PER_ASSEMBLY: u64 = 16 << 20;

/// The state of an attachment on one relay.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The file is verified and durable.
    pub(crate) stored: bool,
    /// The file survives the loss of this relay: it is on a peer or in a bucket.
    pub(crate) replicated: bool,
    /// The number of bytes of the file that are durably stored. An unfinished upload resumes at this offset.
    pub(crate) offset: u64,
}

/// The attachments of a running relay.
pub(crate) struct Attachments {
    pub(crate) store: AttachmentStore,
    pub(crate) max_bytes: u64,
    catalog: Mutex<Catalog>,
    /// Wakes long polls when a file is stored, replicated or purged.
    changed: watch::Sender<()>,
    locks: KeyedLock<PurgeId>,
    steps: Arc<Steps>,
    assemblies: Arc<Semaphore>,
    handle: Handle,
    metrics: Arc<Metrics>,
}

impl Attachments {
    /// Deletes the previous process's leftover files, and counts the stored attachments towards the storage quotas.
    pub(crate) async fn start(
        store: AttachmentStore,
        max_bytes: u64,
        node: &mut Node,
        handle: Handle,
        metrics: Arc<Metrics>,
    ) -> Result<Arc<Self>> {
        let mut catalog = Catalog::new(Arc::clone(&metrics));
        if let Some(folder) = &store.folder {
            folder.remove_temporary_files()?;
        }
        // Only a local folder is listed here. An S3 bucket is listed later, by the background task `sweep`.
        if !store.is_bucket() {
            catalog.add(store.inventory().await?, false);
        }
        for document in catalog.documents() {
            if node.is_purged(&document) {
                // The document may have been purged by a relay version without attachment support, which left its files
                // behind.
                store.remove_document(PurgeId::of(&document))?;
                catalog.remove_document(PurgeId::of(&document));
            } else {
                node.set_attachment_bytes(&document, catalog.usage(&document));
            }
        }
        let assemblies = node.memory_limits().map_or(ASSEMBLIES_MAX, |limits| {
            (limits.transfer_bytes / UPLOAD_BYTES_PER_ASSEMBLY).clamp(1, ASSEMBLIES_MAX)
        });
        Ok(Arc::new(Self {
            store,
            max_bytes,
            catalog: Mutex::new(catalog),
            changed: watch::Sender::new(()),
            locks: KeyedLock::default(),
            steps: Arc::default(),
            assemblies: Arc::new(Semaphore::new(assemblies as usize)),
            handle,
            metrics,
        }))
    }

    /// Fails if the document is purged.
    pub(crate) async fn check_document(&self, document: &DocumentName) -> Result<()> {
        let name = document.clone();
        let purged = self
            .handle
            .with_document(document.clone(), move |node| node.is_purged(&name))
            .await;
        if purged.ok_or(AttachmentError::Unavailable)? {
            return Err(AttachmentError::Purged);
        }
        Ok(())
    }

    pub(crate) async fn status(&self, document: &DocumentName, sha256: Sha256) -> Result<Status> {
        self.check_document(document).await?;
        let size = self.store.size(document, sha256).await?;
        if size.is_none() {
            self.is_freed(document, sha256);
        }
        // For a local folder, consult the catalog: a file is visible on disk before it is durable, but enters the catalog
        // only after its directory has been fsynced.
        let replicated = if self.store.is_bucket() {
            Some(true)
        } else {
            self.catalog().is_replicated(document, sha256)
        };
        Ok(size
            .zip(replicated)
            .map_or_default(|(offset, replicated)| Status {
                stored: true,
                replicated,
                offset,
            }))
    }

    /// Returns the attachment's status as soon as `done` returns `true` for it, or after [`POLL_TIMEOUT`].
    pub(crate) async fn wait(
        &self,
        document: &DocumentName,
        sha256: Sha256,
        done: fn(Status) -> bool,
    ) -> Result<Status> {
        let mut status = self.status(document, sha256).await?;
        if self.store.is_bucket() {
            // There is no notification for another relay's uploads, so the bucket is polled.
            let deadline = tokio::time::Instant::now() + POLL_TIMEOUT;
            while !done(status) && tokio::time::Instant::now() < deadline {
                sleep(BUCKET_POLL_INTERVAL).await;
                status = self.status(document, sha256).await?;
            }
        } else if !done(status) {
            self.poll(|catalog| {
                let replicated = catalog.is_replicated(document, sha256);
                done(Status {
                    stored: replicated.is_some(),
                    replicated: replicated == Some(true),
                    ..status
                })
            })
            .await;
            status = self.status(document, sha256).await?;
        }
        Ok(status)
    }

    /// Returns the offset at which an upload continues, or the reason why it would be refused.
    pub(crate) async fn resume(self: &Arc<Self>, upload: &Upload) -> Result<Status> {
        let step = self.steps.next(upload, false).await?;
        let lock = self.lock(upload).await;
        let (this, upload) = (Arc::clone(self), upload.clone());
        step.run(async move {
            let _lock = lock;
            if let Some(status) = this.already_stored(&upload).await? {
                return Ok(status);
            }
            this.admit(&upload, false).await?;
            let offset = this.store.staged_bytes(&upload).await?;
            // The uploaded parts and the assembled file briefly exist together, so the disk needs room for both.
            let size = upload.file.size;
            this.check_space(&upload, size.saturating_add(size - offset))
                .await?;
            Ok(Status {
                offset,
                ..Status::default()
            })
        })
        .await
    }

    /// Durably stores the part at `offset`, which must have the length [`Attachment::part_len`].
    pub(crate) async fn write_part(
        self: &Arc<Self>,
        upload: &Upload,
        offset: u64,
        part: Bytes,
    ) -> Result<Status> {
        self.metrics
            .attachments
            .received_bytes
            .inc_by(part.len() as u64);
        // Acquire all locks and permits before the write task is spawned, so that a request dropped while waiting frees
        // its buffer.
        let step = self.steps.next(upload, offset == 0).await?;
        let assembles = offset > 0 && offset == upload.file.last_part();
        let permit = Arc::clone(&self.assemblies)
            .acquire_many_owned(assembles.into())
            .await;
        let mut lock = Some(self.lock(upload).await);
        let (this, upload) = (Arc::clone(self), upload.clone());
        step.run(async move {
            if let Some(status) = this.already_stored(&upload).await? {
                return Ok(status);
            }
            this.store.check_offset(&upload, offset).await?;
            this.admit(&upload, true).await?;
            let written = this.store_part(&upload, offset, part, &mut lock).await;
            drop(permit);
            let is_over = match &written {
                Ok(status) => status.stored,
                Err(AttachmentError::HashMismatch | AttachmentError::Missing) => true,
                Err(_) => offset == 0,
            };
            if is_over {
                this.discard(&upload).await?;
            }
            if this.store.is_bucket() {
                this.remove_if_purged(&upload.file.document).await?;
            }
            match written {
                // Another relay has finished or discarded the upload.
                Err(AttachmentError::Missing) => this
                    .already_stored(&upload)
                    .await?
                    .ok_or(AttachmentError::Offset(0)),
                written => written,
            }
        })
        .await
    }

    async fn store_part(
        &self,
        upload: &Upload,
        offset: u64,
        part: Bytes,
        lock: &mut Option<OwnedMutexGuard<()>>,
    ) -> Result<Status> {
        let end = offset + part.len() as u64;
        if end < upload.file.size {
            self.store.stage(upload, offset, part).await?;
            return Ok(Status {
                offset: end,
                ..Status::default()
            });
        }
        if offset == 0 {
            self.store
                .write(&upload.file, stream::iter([Ok(part)]))
                .await?;
        } else {
            self.assemble(upload, part, lock).await?;
        }
        let replicated = upload.is_from_peer() || self.store.is_bucket();
        self.catalog().add_file(&upload.file, replicated);
        self.catalog().renew(&upload.file);
        self.changed.send_replace(());
        Ok(Status {
            stored: true,
            replicated,
            offset: end,
        })
    }

    /// Concatenates the uploaded parts and `last` into the final file. The document's lock is released during the copy,
    /// so that other uploads and a purge do not have to wait.
    async fn assemble(
        &self,
        upload: &Upload,
        last: Bytes,
        lock: &mut Option<OwnedMutexGuard<()>>,
    ) -> Result<()> {
        let mut multipart = self.store.start_multipart(&upload.file).await?;
        *lock = None;
        let sent = multipart
            .send(&upload.file, self.store.read_staged(upload, last))
            .await;
        *lock = Some(self.lock(upload).await);
        let checked = self.check_document(&upload.file.document).await;
        // If the document was purged during the copy and the purge was lifted again, the upload no longer exists.
        let is_staged = self.catalog().last_write(upload).is_some();
        let sent = if is_staged {
            sent
        } else {
            Err(AttachmentError::Missing)
        };
        multipart.finish(checked.and(sent)).await
    }

    /// Ends this upload early if another upload has already stored the same file.
    async fn already_stored(self: &Arc<Self>, upload: &Upload) -> Result<Option<Status>> {
        let status = self
            .status(&upload.file.document, upload.file.sha256)
            .await?;
        if !status.stored {
            return Ok(None);
        }
        if self.catalog().last_write(upload).is_some() {
            self.discard(upload).await?;
        }
        if status.offset != upload.file.size {
            return Err(AttachmentError::HashMismatch);
        }
        if upload.is_from_peer() {
            self.peer_has(&upload.file);
        } else {
            self.renew(&upload.file).await;
        }
        Ok(Some(status))
    }

    /// Checks the size limit and quotas, and optionally reserves the file's whole size. Uploads from other relays are
    /// exempt from both checks, because the file has already been acknowledged to its client.
    async fn admit(self: &Arc<Self>, upload: &Upload, reserve: bool) -> Result<()> {
        if !upload.is_from_peer() && upload.file.size > self.max_bytes {
            return Err(AttachmentError::TooLarge {
                size: upload.file.size,
                limit: self.max_bytes,
            });
        }
        if upload.is_from_peer() && self.is_freed(&upload.file.document, upload.file.sha256) {
            return Err(AttachmentError::Freed);
        }
        self.check_space(upload, upload.file.size).await?;
        let (this, upload) = (Arc::clone(self), upload.clone());
        let name = upload.file.document.clone();
        let admitted = self.handle.with_document(name, move |node| {
            let (mut catalog, document) = (this.catalog(), &upload.file.document);
            if !upload.is_from_peer() && catalog.last_write(&upload).is_none() {
                node.admit_attachment(document, upload.file.charge())?;
                if reserve {
                    let user = Some(upload.uploader.as_str().into());
                    node.admit_attachment_entry(&user, catalog.len())?;
                }
            }
            if reserve {
                catalog.touch_upload(&upload, clock::system());
                node.set_attachment_bytes(document, catalog.usage(document));
            }
            Ok(())
        });
        admitted.await.ok_or(AttachmentError::Unavailable)?
    }

    /// Checks the disk for an upload. One that is refused gives up its parts while others are unfinished, or the parts of all would keep
    /// each from finishing. The caller holds the document's lock.
    async fn check_space(self: &Arc<Self>, upload: &Upload, bytes: u64) -> Result<()> {
        let checked = self.store.check_space(bytes);
        let is_full = matches!(checked, Err(AttachmentError::Full));
        let has_rivals = self.metrics.attachments.uploads.get() > 1;
        if is_full && has_rivals && self.catalog().last_write(upload).is_some() {
            self.discard(upload).await?;
        }
        checked
    }

    /// Deletes an upload's parts and releases its reservation. The caller holds the document's lock.
    async fn discard(self: &Arc<Self>, upload: &Upload) -> Result<()> {
        let (store, staged) = (self.store.clone(), upload.clone());
        spawn_blocking(move || store.remove_upload(&staged)).await??;
        self.catalog().remove_upload(upload);
        self.update_quota(upload.file.document.clone()).await;
        Ok(())
    }

    async fn update_quota(self: &Arc<Self>, document: DocumentName) {
        let this = Arc::clone(self);
        self.handle
            .with_node(move |node| {
                node.set_attachment_bytes(&document, this.catalog().usage(&document));
            })
            .await;
    }

    /// Durably deletes the files and uploads of purged documents. Blocks.
    pub(crate) fn purge(self: &Arc<Self>, ids: &[PurgeId]) -> std::io::Result<()> {
        for &id in ids {
            let _lock = block_on(self.locks.lock(id));
            self.store.remove_document(id)?;
            self.catalog()
                .set_unused(id, std::collections::BTreeMap::new());
            let removed = self.catalog().remove_document(id);
            if let Some(document) = removed {
                self.handle.due.watch(&document, std::iter::empty());
                block_on(self.update_quota(document));
            }
        }
        self.changed.send_replace(());
        Ok(())
    }

    /// If another relay has purged the document during a write, deletes the document's attachments and returns an
    /// error. The caller holds the document's lock.
    async fn remove_if_purged(self: &Arc<Self>, document: &DocumentName) -> Result<()> {
        let checked = self.check_document(document).await;
        if matches!(checked, Err(AttachmentError::Purged)) {
            let (store, id) = (self.store.clone(), PurgeId::of(document));
            spawn_blocking(move || store.remove_document(id)).await??;
            self.catalog().remove_document(id);
            self.update_quota(document.clone()).await;
        }
        checked
    }

    /// Updates the catalog and the quotas with other relays' writes to the bucket.
    async fn refresh(self: &Arc<Self>) -> Result<()> {
        if !self.store.is_bucket() {
            return Ok(());
        }
        let counts = self.store.object_counts().await?;
        let outdated = self.catalog().outdated(counts);
        for id in outdated {
            let _lock = self.locks.lock(id).await;
            let mut inventory = Inventory::default();
            let stored = self.store.scan(id, &mut inventory).await?;
            let known = self.catalog().remove_document(id);
            self.catalog().add(inventory, true);
            let Some(document) = stored.or(known) else {
                continue;
            };
            match self.remove_if_purged(&document).await {
                Ok(()) => self.update_quota(document).await,
                Err(AttachmentError::Purged) => {}
                Err(error) => return Err(error),
            }
        }
        self.changed.send_replace(());
        Ok(())
    }

    /// Periodically refreshes the catalog and deletes abandoned uploads. Never returns.
    pub(crate) async fn sweep(self: Arc<Self>) {
        loop {
            if let Err(error) = self.refresh().await {
                tracing::warn!(%error, "cannot list the attachments; quotas may be out of date");
                sleep(POLL_TIMEOUT).await;
                continue;
            }
            let uploads = self.catalog().uploads();
            for upload in uploads {
                let _lock = self.locks.lock(PurgeId::of(&upload.file.document)).await;
                let last_write = self.catalog().last_write(&upload);
                if last_write.is_some_and(|time| clock::system() - time > UPLOAD_LIFETIME)
                    && let Err(error) = self.discard(&upload).await
                {
                    tracing::warn!(%error, "cannot delete an abandoned upload");
                }
            }
            sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Records that a peer has a file. Returns whether this relay has it too.
    fn peer_has(&self, file: &Attachment) -> bool {
        let was_replicated = self.catalog().set_replicated(file);
        if was_replicated == Some(false) {
            self.changed.send_replace(());
        }
        was_replicated.is_some()
    }

    /// Waits until `done` is true, for at most [`POLL_TIMEOUT`].
    async fn poll(&self, done: impl Fn(&Catalog) -> bool) {
        let mut changes = self.changed.subscribe();
        let _ = timeout(
            POLL_TIMEOUT,
            changes.wait_for(move |()| done(&self.catalog())),
        )
        .await;
    }

    /// Locks the upload's document. The guard is moved into the write task, so that a dropped request cannot release
    /// the lock during a write.
    async fn lock(&self, upload: &Upload) -> OwnedMutexGuard<()> {
        self.locks.lock(PurgeId::of(&upload.file.document)).await
    }

    fn catalog(&self) -> MutexGuard<'_, Catalog> {
        self.catalog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
