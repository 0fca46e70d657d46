//! Downloads attachments into the store, one part per request, and verifies them.

use std::fs::File;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};

use driftwood_client_core::attachments::{FileId, FileState, References, POLL_PAUSE};
use driftwood_sync::DocumentName;
use futures_util::{stream, StreamExt as _, TryStreamExt as _};
use tokio::time::{sleep, timeout};

use super::http::offline;
use super::{Transfers, DOWNLOAD_SLOTS};
use crate::attachment::{AttachmentRef, DownloadOptions};
use crate::error::{Error, Result};
use crate::status::Connection;
use crate::storage::attachments::has_hash;

const PART_BYTES: u64 = 1 << 20;

/// The most files that one prefetch works on at a time. Some of them may be waiting for their authors.
const PREFETCH_WINDOW: usize = 16;

/// One file for one caller.
struct Download<'a> {
    transfers: &'a Transfers,
    file: FileId,
    size: u64,
    options: &'a DownloadOptions,
}

impl Transfers {
    /// Returns the verified content of a file, which is downloaded if necessary.
    pub(crate) async fn get(
        &self,
        document: &DocumentName,
        reference: &AttachmentRef,
        options: &DownloadOptions,
    ) -> Result<File> {
        let download = Download::new(self, document, reference, options);
        download
            .verified(|received| options.report(received, download.size))
            .await
    }

    /// Returns the `referenced` files and any others that the relay has for the document.
    pub(crate) async fn with_listed(
        &self,
        document: &DocumentName,
        mut referenced: References,
        options: &DownloadOptions,
    ) -> Result<Vec<AttachmentRef>> {
        if self.route.borrow().connection != Connection::Local {
            for file in self.retry(options, || self.list(document)).await? {
                referenced.insert(file.sha256().into(), file.size());
            }
        }
        let files = referenced.into_iter();
        Ok(files
            .filter_map(|(sha256, size)| AttachmentRef::new(&*sha256, size).ok())
            .collect())
    }

    /// Makes sure that this device has an intact copy of each file.
    pub(crate) async fn prefetch(
        &self,
        document: &DocumentName,
        references: Vec<AttachmentRef>,
        options: &DownloadOptions,
    ) -> Result<()> {
        let total = references
            .iter()
            .map(AttachmentRef::size)
            .fold(0, u64::saturating_add);
        let sum = &AtomicU64::new(0);
        let fetch = |reference: AttachmentRef| async move {
            let counted = AtomicU64::new(0);
            let advance = |received: u64| {
                let new = received.saturating_sub(counted.fetch_max(received, Ordering::Relaxed));
                if new > 0 {
                    options.report(sum.fetch_add(new, Ordering::Relaxed) + new, total);
                }
            };
            let download = Download::new(self, document, &reference, options);
            download.verified(&advance).await?;
            advance(download.size);
            Ok(())
        };
        stream::iter(references)
            .map(Ok)
            .try_for_each_concurrent(PREFETCH_WINDOW, fetch)
            .await
    }

    /// Downloads files without waiting for missing ones. Returns a failure, and prefers any other to a missing file.
    pub(crate) async fn keep(&self, document: &DocumentName, references: References) -> Result<()> {
        let (options, mut missing) = (DownloadOptions::default().wait(false), Ok(()));
        let mut failed = Ok(());
        for (sha256, size) in references {
            let Ok(reference) = AttachmentRef::new(&*sha256, size) else {
                continue;
            };
            match Download::new(self, document, &reference, &options)
                .fetch(|_| ())
                .await
            {
                Err(error) if error.has_attachment_code("ATTACHMENT_MISSING") => {
                    missing = Err(error);
                }
                result => failed = failed.and(result),
            }
        }
        failed.and(missing)
    }

    /// Runs `attempt` once the relay is connected, and again after transient failures.
    async fn retry<T, F>(&self, options: &DownloadOptions, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let (mut route, mut failures) = (self.route.clone(), 0);
        loop {
            let connection = route.borrow_and_update().connection.clone();
            match connection {
                Connection::Online(_) => {}
                Connection::Local => {
                    let message = "the attachment is not on this device, and no relay is configured; call `Repo::connect` first";
                    return Err(Error::attachment("ATTACHMENT_MISSING", message));
                }
                Connection::Refused(error) => return Err(Error::Protocol(error)),
                Connection::Offline { .. } if options.fails_fast => return Err(offline()),
                Connection::Offline { .. } | Connection::Connecting => {
                    route.changed().await.map_err(|_| Error::Closed)?;
                    failures = 0;
                    continue;
                }
            }
            let error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let delay = error.retry().delay(failures).ok_or(error)?;
            failures += 1;
            // A new connection or token ends the pause.
            if let Ok(Err(_)) = timeout(delay, route.changed()).await {
                return Err(Error::Closed);
            }
        }
    }
}

impl<'a> Download<'a> {
    fn new(
        transfers: &'a Transfers,
        document: &DocumentName,
        reference: &AttachmentRef,
        options: &'a DownloadOptions,
    ) -> Self {
        let file = FileId {
            document: document.clone(),
            sha256: reference.sha256().into(),
        };
        Self {
            transfers,
            file,
            size: reference.size(),
            options,
        }
    }

    /// Returns the verified content. A damaged local copy is downloaded again.
    async fn verified(&self, progressed: impl Fn(u64)) -> Result<File> {
        for _ in 0..2 {
            self.fetch(&progressed).await?;
            if let Some(content) = self.open().await? {
                return Ok(content);
            }
        }
        Err(Error::damaged_attachment(&self.file.sha256))
    }

    /// Opens and verifies the local copy. A damaged one is deleted, unless it is the only copy.
    async fn open(&self) -> Result<Option<File>> {
        let (file, size) = (self.file.clone(), self.size);
        let opened = self.transfers.with_store(move |store| {
            let Some((mut content, stored)) = store.open(&file)? else {
                return Ok(None);
            };
            match has_hash(&mut content, &file.sha256) {
                true if stored.size == size => Ok(Some(content)),
                true => Err(mismatch(&file)),
                false if stored.state == FileState::Unsent => {
                    Err(Error::damaged_attachment(&file.sha256))
                }
                false => store
                    .delete(&file.document, |it| it == &*file.sha256, true)
                    .map(|()| None),
            }
        });
        opened.await
    }

    /// Makes sure that the store has a complete file of the right size.
    async fn fetch(&self, progressed: impl Fn(u64)) -> Result<()> {
        let (transfers, file, size) = (self.transfers, self.file.clone(), self.size);
        if let Some((_, stored)) = transfers.with_store(move |store| store.open(&file)).await? {
            if stored.size == size || self.open().await?.is_some() {
                return Ok(());
            }
        }
        // Parts are not fsynced, so those of an earlier run may have been damaged by a crash.
        let mut may_restart = self.received().await?.is_some_and(|it| it > 0);
        while let Some(received) = self.received().await? {
            if received < size {
                progressed(self.next_part().await?);
                continue;
            }
            let file = self.file.clone();
            let is_valid = transfers.with_store(move |store| {
                if size == 0 {
                    store.append(&file, 0, 0, &[])?;
                }
                store.complete(&file, size)
            });
            if !is_valid.await? && !std::mem::take(&mut may_restart) {
                return Err(mismatch(&self.file));
            }
        }
        Ok(())
    }

    async fn received(&self) -> Result<Option<u64>> {
        let (file, size) = (self.file.clone(), self.size);
        self.transfers
            .with_store(move |store| store.received(&file, size))
            .await
    }

    /// Downloads one part, and returns its end. A reference can arrive before its file, so a missing file is awaited.
    async fn next_part(&self) -> Result<u64> {
        let (transfers, options) = (self.transfers, self.options);
        loop {
            match transfers.retry(options, || self.request_part()).await {
                Err(error)
                    if error.has_attachment_code("ATTACHMENT_MISSING") && !options.fails_fast => {}
                result => return result,
            }
            if !transfers
                .retry(options, || transfers.poll(&self.file, "stored"))
                .await?
                .stored
            {
                sleep(POLL_PAUSE).await;
            }
        }
    }

    async fn request_part(&self) -> Result<u64> {
        let (transfers, file, size) = (self.transfers, self.file.clone(), self.size);
        let slot = file.sha256.bytes().map(usize::from).sum::<usize>() % DOWNLOAD_SLOTS;
        let _slot = transfers.download_slots[slot].lock().await;
        let Some(offset) = self.received().await?.filter(|it| *it < size) else {
            return Ok(size);
        };
        let length = PART_BYTES.min(size - offset);
        let part = match transfers.receive(&file, size, offset, length).await {
            Err(error) if error.has_attachment_code("BAD_RANGE") => Vec::new(),
            part => part?,
        };
        let stored = transfers.with_store(move |store| {
            if part.len() as u64 != length {
                store.delete_partial(&file, size)?;
                return Err(mismatch(&file));
            }
            store.append(&file, size, offset, &part)
        });
        stored.await.map(|()| offset + length)
    }
}

fn mismatch(FileId { sha256, .. }: &FileId) -> Error {
    let message = format_args!(
        "the content of attachment {sha256} does not match the hash and size in its reference"
    );
    Error::attachment("HASH_MISMATCH", message)
}
