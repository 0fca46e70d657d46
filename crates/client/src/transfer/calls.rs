//! Turns the app's calls into tasks of the core.

use std::fs::File;
use std::io::Read;
use std::sync::atomic::{AtomicU64, Ordering};

use driftwood_client_core::attachments::{FileId, References};
use driftwood_client_core::code;
use driftwood_client_core::transfers::{Answer, PREFETCH_WAIT, Task, Wait};
use driftwood_client_core::vault::{FileKey, sealed_size};
use driftwood_net::clock::now;
use driftwood_sync::DocumentName;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::{mpsc, oneshot};

use super::{Message, Transfers, Update};
use crate::attachment::{AttachmentRef, DownloadOptions};
use crate::error::{Error, Result};
use crate::vault::system_random;

/// The most files that one prefetch works on at a time. Some of them may be waiting for their authors.
const PREFETCH_WINDOW: usize = 16;

impl Transfers {
    pub(crate) async fn run(&self, task: Task, progressed: impl Fn(u64)) -> Result<Answer> {
        let (sender, mut updates) = mpsc::unbounded_channel();
        // Without an engine, the sender is dropped.
        drop(self.engine.send(Message::Start(task, sender)));
        loop {
            match updates.recv().await.ok_or(Error::Closed)? {
                Update::Progressed(received) => progressed(received),
                Update::Finished(result) => return result,
            }
        }
    }

    /// Stores a source as an unsent file, which is sealed if the document is encrypted. `size` is its length, if that is known.
    pub(crate) async fn attach(
        &self,
        document: DocumentName,
        source: impl Read + Send + 'static,
        size: Option<u64>,
    ) -> Result<AttachmentRef> {
        if !self.store.coverage.is_encrypted(&document) {
            return self.import(document, source, size).await;
        }
        let (key, sealed) = FileKey::seal(source, &system_random())?;
        let mut reference = self.import(document, sealed, size.map(sealed_size)).await?;
        reference.key = Some(key);
        Ok(reference)
    }

    async fn import(
        &self,
        document: DocumentName,
        source: impl Read + Send + 'static,
        size: Option<u64>,
    ) -> Result<AttachmentRef> {
        let Answer::Length(Some(limit)) = self.run(Task::SizeLimit(size), drop).await? else {
            unreachable!("the task returns a limit");
        };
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

    /// Returns the verified content of a file, which is downloaded and decrypted if necessary.
    pub(crate) async fn get(
        &self,
        document: DocumentName,
        reference: &AttachmentRef,
        options: &DownloadOptions,
    ) -> Result<File> {
        let (sha256, size) = (reference.sha256().into(), reference.size());
        let file = FileId { document, sha256 };
        // The file can be evicted before it is opened.
        loop {
            let task = Task::Download(file.clone(), size, options.wait.unwrap_or(Wait::Forever));
            self.run(task, |received| options.report(received, size))
                .await?;
            let file = file.clone();
            if let Some((content, _)) = self.with_store(move |store| store.open(&file)).await? {
                return match reference.key.clone() {
                    Some(key) => {
                        self.with_store(move |store| store.decrypt(content, &key))
                            .await
                    }
                    None => Ok(content),
                };
            }
        }
    }

    /// Makes sure that this device has an intact copy of each file, and with `adds_listed` of all that the relay has for the document.
    pub(crate) async fn prefetch(
        &self,
        document: DocumentName,
        mut files: References,
        adds_listed: bool,
        options: &DownloadOptions,
    ) -> Result<()> {
        let wait = || options.wait.unwrap_or(Wait::Until(now() + PREFETCH_WAIT));
        if adds_listed
            && let Answer::Listing(listed) =
                self.run(Task::List(document.clone(), wait()), drop).await?
        {
            files.extend(listed.iter().map(|(sha256, size)| (sha256.clone(), *size)));
        }
        let total = files.values().copied().fold(0, u64::saturating_add);
        let (wait, sum) = (wait(), &AtomicU64::new(0));
        let fetch = |(sha256, size)| {
            let document = document.clone();
            async move {
                let counted = AtomicU64::new(0);
                let advance = |received: u64| {
                    let new =
                        received.saturating_sub(counted.fetch_max(received, Ordering::Relaxed));
                    if new > 0 {
                        options.report(sum.fetch_add(new, Ordering::Relaxed) + new, total);
                    }
                };
                let task = Task::Download(FileId { document, sha256 }, size, wait);
                match self.run(task, &advance).await {
                    // A missing file does not stop the others.
                    Err(error) if error.has_attachment_code(code::ATTACHMENT_MISSING) => {
                        Ok(Err(error))
                    }
                    result => result.map(|_| advance(size)).map(Ok),
                }
            }
        };
        let fetches: Vec<_> = files.into_iter().map(fetch).collect();
        let results = stream::iter(fetches).buffer_unordered(PREFETCH_WINDOW);
        results.try_collect::<Vec<_>>().await?.into_iter().collect()
    }
}
