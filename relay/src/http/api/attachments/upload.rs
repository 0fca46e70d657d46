//! Splits an upload's body into parts, holding one in memory at a time.

use std::future::Future;
use std::sync::PoisonError;
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use driftwood_net::clock;
use futures_util::stream::Fuse;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::time::{sleep, timeout};

use super::{Call, Problem, Rejection};
use crate::attachments::replication::OFFSET_HEADER;
use crate::attachments::{AttachmentError, PART_BYTES, POLL_TIMEOUT, Status, Upload};

/// The longest pause within a body.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for receiving one part. It limits how long a very slow sender can hold a buffer.
const PART_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) async fn receive(
    call: &Call<'_>,
    upload: &Upload,
    body: Body,
) -> Result<Status, Rejection> {
    let header = call.head.headers.get(OFFSET_HEADER);
    let offset = header.map_or(Some(0), |value| value.to_str().ok()?.parse().ok());
    let mut offset =
        offset.ok_or_else(|| Problem::Bad("Upload-Offset must be a number of bytes".into()))?;
    let first = offset;
    let mut reader = PartReader {
        call,
        body: body.into_data_stream().fuse(),
        chunk: Bytes::new(),
    };
    loop {
        let length = upload.file.part_len(offset);
        if !upload.is_from_peer() {
            throttle(call, length).await;
        }
        let part = timeout(PART_TIMEOUT, reader.read(length as usize))
            .await
            .map_err(|_| Rejection::IncompleteBody)??;
        let end = offset + length;
        if end >= upload.file.size && reader.has_more().await? {
            return Err(Problem::Bad("the body extends beyond `size`".into()).into());
        }
        let written = call.attachments.write_part(upload, offset, part);
        // Only a request with a single upload part may time out with `NOT_STORED_YET`. A request with several parts waits
        // for the write, because scripts send a whole file in one request and do not poll.
        let status = if offset == first && end >= upload.file.size {
            in_time(written).await?
        } else {
            written.await?
        };
        // The body is read to its end even if the file is already stored: an early response resets the connection.
        if !reader.has_more().await? {
            return Ok(status);
        }
        offset = end;
    }
}

/// Waits at most `POLL_TIMEOUT` for an upload operation, so that the relay responds before a proxy times out. An
/// operation that has already started continues in the background.
pub(super) async fn in_time(
    step: impl Future<Output = Result<Status, AttachmentError>>,
) -> Result<Status, Rejection> {
    Ok(timeout(POLL_TIMEOUT, step)
        .await
        .map_err(|_| Rejection::NotStoredYet)??)
}

/// Waits until the rate limits of the user and the address allow `bytes`.
pub(super) async fn throttle(call: &Call<'_>, bytes: u64) {
    let admit = || {
        let mut limiter = call
            .api
            .rate_limiter
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        limiter.admit(
            (call.address, call.caller.principal()),
            (1, bytes),
            clock::now(),
            &call.state.links.limits,
        )
    };
    while let Err(wait) = admit() {
        sleep(wait).await;
    }
}

struct PartReader<'a> {
    call: &'a Call<'a>,
    body: Fuse<BodyDataStream>,
    /// Bytes that were received but not yet copied into an upload part.
    chunk: Bytes,
}

impl PartReader<'_> {
    async fn has_more(&mut self) -> Result<bool, Rejection> {
        while self.chunk.is_empty() {
            match timeout(IDLE_TIMEOUT, self.body.try_next()).await {
                Ok(Ok(Some(chunk))) => self.chunk = chunk,
                Ok(Ok(None)) => return Ok(false),
                _ => return Err(Rejection::IncompleteBody),
            }
            self.call.progress.add(self.chunk.len());
        }
        Ok(true)
    }

    async fn read(&mut self, length: usize) -> Result<Bytes, Rejection> {
        let mut part = Vec::with_capacity(length);
        while part.len() < length {
            if !self.has_more().await? {
                return Err(Problem::Bad(format!(
                    "the body must be a multiple of {PART_BYTES} bytes, or end at `size`"
                ))
                .into());
            }
            part.extend_from_slice(
                &self
                    .chunk
                    .split_to(self.chunk.len().min(length - part.len())),
            );
        }
        Ok(part.into())
    }
}
