//! Stores new attachments, and makes the requests that the attachment queue asks for.

use std::collections::BTreeSet;
use std::io::Read;
use std::time::Duration;

use driftwood_client_core::attachments::{FileId, FileState, Reference, RemoteState, Retry};
use driftwood_sync::DocumentName;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Transfers;
use crate::attachment::AttachmentRef;
use crate::error::{Error, Result};
use crate::storage::attachments::has_hash;

/// The relay's default limit.
const DEFAULT_MAX_BYTES: u64 = 1 << 30;

/// How long attaching waits for the relay's size limit.
const LIMITS_TIMEOUT: Duration = Duration::from_secs(2);

impl Transfers {
    /// Stores a source as an unsent file. `size` is its length, if that is known.
    pub(crate) async fn attach(
        &self,
        document: DocumentName,
        source: impl Read + Send + 'static,
        size: Option<u64>,
    ) -> Result<AttachmentRef> {
        let known_limit = || self.known_limits().map(|it| it.max_bytes);
        if size
            .zip(known_limit())
            .is_none_or(|(size, limit)| size > limit)
        {
            // Offline, the last known limit applies. The relay checks again before any content is sent.
            let _ = timeout(LIMITS_TIMEOUT, self.fetch_limits()).await;
        }
        let limit = known_limit().unwrap_or(DEFAULT_MAX_BYTES);
        // A blocking task cannot be cancelled, so it checks whether this future still exists.
        let (caller, _alive) = oneshot::channel::<()>();
        let check = move |size| match size {
            _ if caller.is_closed() => Err(Error::Closed),
            size if size > limit => Err(Error::oversized_attachment(limit)),
            _ => Ok(()),
        };
        check(size.unwrap_or(0))?;
        self.with_store(move |store| store.import(document, source, check))
            .await
    }

    /// Uploads a file if it is still unsent, and stores its new state. Returns `false` if a copied reference has no file.
    pub(crate) async fn upload(&self, file: &FileId, progressed: impl Fn(u64)) -> Result<bool> {
        let id = file.clone();
        match self.with_store(move |store| store.wanted(&id)).await? {
            Some(size) => self.copy_on_relay(file, size).await,
            None => self.send_content(file, progressed).await.map(|()| true),
        }
    }

    async fn copy_on_relay(&self, file: &FileId, size: u64) -> Result<bool> {
        let (status, id) = (self.begin(file, size, true).await?, file.clone());
        self.with_store(move |store| store.end_want(&id)).await?;
        Ok(status.stored)
    }

    /// Deletes unfinished downloads, and the files that the relay confirms. A file that it lacks becomes unsent.
    pub(crate) async fn evict(&self, document: DocumentName) -> Result<()> {
        let name = document.clone();
        let mut files = self.with_store(move |store| store.files(&name)).await?;
        files.retain(|it| it.state != FileState::Unsent && it.reference != Reference::Removed);
        let listed = if files.is_empty() {
            Ok(Vec::new())
        } else {
            self.list(&document).await
        };
        let listed = match listed {
            Ok(listed) => Some(listed),
            Err(error) if error.has_attachment_code("OFFLINE") => None,
            // A purged document accepts no upload, so its files are of no use to a relay.
            Err(error) if error.has_attachment_code("PURGED") => {
                files.clear();
                None
            }
            Err(error) => return Err(error),
        };
        let confirmed: BTreeSet<_> = listed.iter().flatten().map(AttachmentRef::sha256).collect();
        files.retain(|it| !confirmed.contains(&*it.sha256));
        let is_answered = listed.is_some();
        self.with_store(move |store| {
            for file in files.iter().filter(|_| is_answered) {
                let (document, sha256) = (document.clone(), file.sha256.clone());
                store.set_state(&FileId { document, sha256 }, FileState::Unsent)?;
            }
            store.delete(
                &document,
                |sha256| files.iter().all(|it| &*it.sha256 != sha256),
                true,
            )
        })
        .await
    }

    async fn send_content(&self, file: &FileId, progressed: impl Fn(u64)) -> Result<()> {
        let id = file.clone();
        let opened = self.with_store(move |store| store.open(&id)).await?;
        let Some((mut content, stored)) = opened.filter(|(_, it)| it.state == FileState::Unsent)
        else {
            return Ok(());
        };
        let result = self.send_parts(file, stored.size, progressed).await;
        if result
            .as_ref()
            .is_err_and(|it| it.has_attachment_code("HASH_MISMATCH"))
            && !self
                .with_store(move |_| Ok(has_hash(&mut content, &stored.sha256)))
                .await?
        {
            return Err(Error::damaged_attachment(&file.sha256));
        }
        result
    }

    async fn send_parts(&self, file: &FileId, size: u64, progressed: impl Fn(u64)) -> Result<()> {
        let mut status = self.begin(file, size, false).await?;
        let limits = match self.known_limits() {
            Some(limits) => limits,
            None => self.fetch_limits().await?,
        };
        while !status.stored {
            let (id, offset) = (file.clone(), status.offset.min(size));
            let length = limits.part_bytes.min(size - offset);
            progressed(offset);
            let Some(part) = self
                .with_store(move |store| store.read_unsent(&id, offset, length))
                .await?
            else {
                return Ok(());
            };
            if part.len() as u64 != length {
                return Err(Error::damaged_attachment(&file.sha256));
            }
            status = self.send(file, size, offset, part).await?;
            if !status.stored && status.offset.min(size) <= offset {
                let message = "the relay did not keep an uploaded part";
                return Err(Error::retriable(
                    "TRANSFER_FAILED",
                    message,
                    Retry::WithBackoff,
                ));
            }
        }
        let state = if status.replicated {
            FileState::Settled
        } else {
            FileState::Unreplicated
        };
        let id = file.clone();
        self.with_store(move |store| store.set_state(&id, state))
            .await
    }

    /// Asks the relay whether a file is replicated, with a long poll.
    pub(crate) async fn check(&self, file: &FileId) -> Result<RemoteState> {
        let status = self.poll(file, "replicated").await?;
        Ok(RemoteState {
            is_stored: status.stored,
            is_replicated: status.replicated,
        })
    }
}
