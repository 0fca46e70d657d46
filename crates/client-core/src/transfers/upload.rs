//! One attempt to upload or copy a file. The queue decides when it is made, and whether it is repeated.

use std::time::Duration;

use super::io::{Io, PART_TIMEOUT_MAX, QUERY_TIMEOUT, answer, unsupported};
use super::{BODY_BYTES_MAX, Change, Limits, RemoteStatus, Request, TransferError, Work, damaged};
use crate::attachments::{FileId, FileState, Retry};
use crate::code;

/// The relay's default limit.
const DEFAULT_MAX_BYTES: u64 = 1 << 30;

/// How long attaching waits for the relay's size limit.
const LIMITS_TIMEOUT: Duration = Duration::from_secs(2);

impl<E: TransferError> Io<E> {
    /// Offline, the last known limit applies. The relay checks again before any content is sent.
    pub(super) async fn size_limit(&self, size: Option<u64>) -> u64 {
        let known = || self.with(|it| it.limits.map(|it| it.max_bytes));
        if size.zip(known()).is_none_or(|(size, limit)| size > limit) {
            let _ = self.fetch_limits(LIMITS_TIMEOUT).await;
        }
        known().unwrap_or(DEFAULT_MAX_BYTES)
    }

    /// Returns the change that the file's record needs, unless the file was discarded or is no longer unsent.
    pub(super) async fn upload(&self, file: &FileId) -> Result<Option<Change>, E> {
        let stored = answer!(File, self.work(Work::Claim(file.clone())).await?);
        let Some(stored) = stored.filter(|it| it.state == FileState::Unsent) else {
            return Ok(None);
        };
        if stored.is_wanted {
            let status = self.begin(file, stored.size, true).await?;
            return Ok(Some(Change::EndWant(status.is_stored)));
        }
        match self.send_parts(file, stored.size).await {
            Err(error) if error.code() == code::HASH_MISMATCH => {
                if !answer!(Flag, self.work(Work::Verify(file.clone())).await?) {
                    return Err(damaged(file));
                }
                // The app has attached the file again since its damaged copy was read.
                Err(E::new(error.code(), error.message(), Retry::WithBackoff))
            }
            result => result,
        }
    }

    async fn send_parts(&self, file: &FileId, size: u64) -> Result<Option<Change>, E> {
        let mut status = self.begin(file, size, false).await?;
        while !status.is_stored {
            let limits = match self.with(|it| it.limits) {
                Some(limits) => limits,
                None => self.fetch_limits(QUERY_TIMEOUT).await?,
            };
            let offset = status.offset.min(size);
            let length = limits.part_bytes.min(size - offset);
            self.with(|it| it.progress.push((file.clone(), offset)));
            let read = Work::Read {
                file: file.clone(),
                offset,
                length,
            };
            let Some(part) = answer!(Part, self.work(read).await?) else {
                return Ok(None);
            };
            if part.len() as u64 != length {
                return Err(damaged(file));
            }
            let send = Request::Send {
                file: file.clone(),
                size,
                offset,
                part,
            };
            status = self.send(send, length).await?;
            if !status.is_stored && status.offset.min(size) <= offset {
                let message = "the relay did not keep an uploaded part";
                return Err(E::new(
                    code::TRANSFER_FAILED,
                    message.into(),
                    Retry::WithBackoff,
                ));
            }
        }
        Ok(Some(Change::State(if status.is_replicated {
            FileState::Settled
        } else {
            FileState::Unreplicated
        })))
    }

    /// Socket buffers hide the progress within a part, so a stall looks like a slow link. A part therefore gets three times as
    /// long as the last one took, whether that succeeded or timed out. A smaller part does not shorten that time.
    async fn send(&self, request: Request, length: u64) -> Result<RemoteStatus, E> {
        let (start, (last, _)) = self.with(|it| (it.now, it.last_part));
        let timeout = (last * 3).clamp(QUERY_TIMEOUT, PART_TIMEOUT_MAX);
        let result = self.request(request, timeout).await;
        self.with(|it| {
            let taken = it.now - start;
            if taken > it.last_part.0 || length >= it.last_part.1 {
                it.last_part = (taken, length);
            }
        });
        Ok(answer!(Status, result?))
    }

    /// The relay checks rights, size and quota before any content is sent.
    pub(super) async fn begin(
        &self,
        file: &FileId,
        size: u64,
        copies: bool,
    ) -> Result<RemoteStatus, E> {
        let request = Request::Begin {
            file: file.clone(),
            size,
            copies,
        };
        match self.request(request, QUERY_TIMEOUT).await {
            // A user who may only read can still learn that no upload is needed.
            Err(error) if error.code() == code::FORBIDDEN => {
                let status = self.status(file, None).await;
                status.ok().filter(|it| it.is_stored).ok_or(error)
            }
            result => Ok(answer!(Status, result?)),
        }
    }

    async fn fetch_limits(&self, timeout: Duration) -> Result<Limits, E> {
        let limits = answer!(Limits, self.request(Request::Limits, timeout).await?);
        if !(1..=BODY_BYTES_MAX).contains(&limits.part_bytes) {
            return Err(unsupported("the relay states an invalid part size"));
        }
        Ok(self.with(|it| *it.limits.insert(limits)))
    }
}
