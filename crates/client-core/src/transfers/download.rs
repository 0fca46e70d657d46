//! Downloads files one part per request, verifies them, and evicts them.

use std::future::Future;
use std::mem::take;

use driftwood_sync::DocumentName;

use super::io::{Io, OnDrop, PART_TIMEOUT_MAX, answer, offline, unsupported};
use super::{Answer, Command, Link, Request, Ticket, TransferError, Wait, Work, damaged, refusal};
use crate::attachments::{FileId, FileState, POLL_PAUSE, Reference, References, StoredFile};
use crate::code;

const PART_BYTES: u64 = 1 << 20;

/// The most download requests that run at one time.
pub(super) const REQUESTS_MAX: usize = 4;

impl<E: TransferError> Io<E> {
    /// Lists the relay's files of a document.
    pub(super) async fn listed(
        &self,
        document: &DocumentName,
        wait: Wait,
    ) -> Result<References, E> {
        if self.with(|it| matches!(it.link, Link::Absent)) {
            return Ok(References::new());
        }
        self.retry(wait, || self.list(document)).await
    }

    pub(super) async fn evict(
        &self,
        document: DocumentName,
        mut files: Vec<StoredFile>,
    ) -> Result<Answer, E> {
        files.retain(|it| it.state != FileState::Unsent && it.reference != Reference::Removed);
        let mut requeues = false;
        if !files.is_empty() {
            match self.list(&document).await {
                Ok(listed) => {
                    files.retain(|it| !listed.contains_key(&it.sha256));
                    requeues = true;
                }
                Err(error) if error.code() == code::OFFLINE => {}
                // A purged document accepts no upload, so its files are of no use to a relay.
                Err(error) if error.code() == code::PURGED => files.clear(),
                Err(error) => return Err(error),
            }
        }
        let kept = files.into_iter().map(|it| it.sha256).collect();
        self.work(Work::Evict {
            document,
            kept,
            requeues,
        })
        .await
    }

    /// Runs `attempt` once the relay is connected, and again after transient failures.
    async fn retry<T, F>(&self, wait: Wait, attempt: impl Fn() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let mut failures = 0;
        loop {
            let delay = match self.with(|it| it.link.clone()) {
                Link::Online => match attempt().await {
                    Ok(value) => return Ok(value),
                    // The link has changed, and its new state decides.
                    Err(error) if error.code() == code::OFFLINE => continue,
                    Err(error) => Some(error.retry().delay(failures).ok_or(error)?),
                },
                Link::Absent => {
                    let message = "the attachment is not on this device, and no relay is configured; connect to one first";
                    return Err(refusal(code::ATTACHMENT_MISSING, message));
                }
                Link::Refused(error) => return Err(error),
                Link::Offline if wait == Wait::Never => return Err(offline()),
                Link::Offline | Link::Connecting => None,
            };
            failures = delay.map_or(0, |_| failures + 1);
            self.pause(delay).await;
        }
    }
}

/// One file for one caller.
pub(super) struct Download<E> {
    pub(super) io: Io<E>,
    pub(super) file: FileId,
    pub(super) size: u64,
    pub(super) wait: Wait,
    /// The task that reports the progress.
    pub(super) task: Option<Ticket>,
}

impl<E: TransferError> Download<E> {
    /// Makes sure that the store has the verified content. A damaged local copy is downloaded again.
    pub(super) async fn verified(&self) -> Result<Answer, E> {
        for _ in 0..2 {
            self.fetch().await?;
            if self.has_hash().await? || self.is_intact(false).await? {
                return Ok(Answer::Done);
            }
        }
        Err(damaged(&self.file))
    }

    async fn stored(&self) -> Result<Option<StoredFile>, E> {
        Ok(answer!(
            File,
            self.io.work(Work::Describe(self.file.clone())).await?
        ))
    }

    async fn has_hash(&self) -> Result<bool, E> {
        Ok(answer!(
            Flag,
            self.io.work(Work::Verify(self.file.clone())).await?
        ))
    }

    /// Returns whether the local copy can be used. A damaged one is deleted, unless it is the only copy.
    async fn is_intact(&self, has_hash: bool) -> Result<bool, E> {
        match self.stored().await? {
            None => Ok(false),
            Some(stored) if has_hash && stored.size == self.size => Ok(true),
            Some(_) if has_hash => Err(self.mismatch()),
            Some(stored) if stored.state == FileState::Unsent => Err(damaged(&self.file)),
            Some(_) => self
                .io
                .work(Work::Delete(self.file.clone()))
                .await
                .map(|_| false),
        }
    }

    /// Makes sure that the store has a complete file of the right size.
    pub(super) async fn fetch(&self) -> Result<(), E> {
        if let Some(stored) = self.stored().await?
            && (stored.size == self.size || self.is_intact(self.has_hash().await?).await?)
        {
            return Ok(());
        }
        // Parts are not fsynced, so those of an earlier run may have been damaged by a crash.
        let mut may_restart = None;
        while let Some(received) = self.received().await? {
            let may_restart = may_restart.get_or_insert(received > 0);
            let (file, size) = (self.file.clone(), self.size);
            if received < size {
                let end = self.next_part().await?;
                if let Some(task) = self.task {
                    self.io.emit(Command::Progressed(task, end));
                }
                continue;
            }
            if size == 0 {
                self.append(0, Vec::new()).await?;
            }
            if answer!(Flag, self.io.work(Work::Complete { file, size }).await?) {
                break;
            }
            if !take(may_restart) {
                return Err(self.mismatch());
            }
        }
        Ok(())
    }

    async fn received(&self) -> Result<Option<u64>, E> {
        let (file, size) = (self.file.clone(), self.size);
        Ok(answer!(
            Length,
            self.io.work(Work::Received { file, size }).await?
        ))
    }

    async fn append(&self, offset: u64, part: Vec<u8>) -> Result<Answer, E> {
        let (file, size) = (self.file.clone(), self.size);
        self.io
            .work(Work::Append {
                file,
                size,
                offset,
                part,
            })
            .await
    }

    /// Downloads one part, and returns its end. A reference can arrive before its file, so a missing file is awaited.
    async fn next_part(&self) -> Result<u64, E> {
        let (io, wait) = (&self.io, self.wait);
        let may_wait = || match wait {
            Wait::Until(due) => io.with(|it| it.now < due),
            _ => wait == Wait::Forever,
        };
        let mut may_copy = true;
        loop {
            match io.retry(wait, || self.request_part()).await {
                Err(error) if error.code() == code::ATTACHMENT_MISSING => {
                    if take(&mut may_copy) && self.copy_again().await? {
                        continue;
                    }
                    if !may_wait() {
                        return Err(error);
                    }
                }
                result => return result,
            }
            let status = io.retry(wait, || io.status(&self.file, Some("stored")));
            if !status.await?.is_stored && may_wait() {
                io.pause(Some(POLL_PAUSE)).await;
            }
            may_copy = true;
        }
    }

    /// Repeats a request for a copy, whose source may have reached the relay since. Returns whether the relay has the file now.
    async fn copy_again(&self) -> Result<bool, E> {
        let was_wanted = answer!(
            Flag,
            self.io.work(Work::WasWanted(self.file.clone())).await?
        );
        // After a refusal, the caller goes on waiting for the file as for any other.
        Ok(was_wanted
            && self
                .io
                .begin(&self.file, self.size, true)
                .await
                .is_ok_and(|it| it.is_stored))
    }

    async fn request_part(&self) -> Result<u64, E> {
        let (io, file, size) = (&self.io, self.file.clone(), self.size);
        // A file has one request at a time, so concurrent callers do not download a part twice.
        io.until(|it| {
            let is_free = it.receiving.len() < REQUESTS_MAX && !it.receiving.contains(&file);
            if !is_free {
                it.queued.push_back(it.polled);
            }
            is_free.then(|| it.receiving.push(file.clone()))
        })
        .await;
        let _release = OnDrop(|| {
            io.with(|it| {
                it.receiving.retain(|other| *other != self.file);
                it.has_news = true;
            });
        });
        let Some(offset) = self.received().await?.filter(|it| *it < size) else {
            return Ok(size);
        };
        let length = PART_BYTES.min(size - offset);
        let request = Request::Receive {
            file: file.clone(),
            offset,
            length,
        };
        let part = match io.request(request, PART_TIMEOUT_MAX).await {
            Ok(Answer::Range(part, is_partial)) if is_partial || length == size => part,
            Ok(_) => return Err(unsupported("the relay ignores Range headers")),
            Err(error) if error.code() == code::BAD_RANGE => Vec::new(),
            Err(error) => return Err(error),
        };
        if part.len() as u64 != length {
            io.work(Work::DeletePartial { file, size }).await?;
            return Err(self.mismatch());
        }
        self.append(offset, part).await.map(|_| offset + length)
    }

    fn mismatch(&self) -> E {
        let sha256 = &self.file.sha256;
        refusal(
            code::HASH_MISMATCH,
            format!(
                "the content of attachment {sha256} does not match the hash and size in its reference"
            ),
        )
    }
}
