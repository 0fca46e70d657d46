//! Streams an attachment, or one byte range of it (RFC 9110 §14). The response headers stop browsers from rendering it.

use std::ops::Range;

use axum::body::Body;
use axum::http::{Response, StatusCode, header};
use driftwood_sync::Right;
use futures_util::TryStreamExt as _;

use super::{Answer, Call, Rejection};
use crate::attachments::{Attachment, AttachmentError, Sha256};

pub(super) async fn respond(call: &Call<'_>, sha256: Sha256) -> Result<Answer, Rejection> {
    let document = call.document(Right::Read).await?;
    let status = call.attachments.status(&document, sha256).await?;
    let size = status
        .stored
        .then_some(status.offset)
        .ok_or(AttachmentError::Missing)?;
    if !call.may_download(&document, sha256).await? {
        return Err(Rejection::Unreferenced);
    }
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::CONTENT_DISPOSITION, "attachment")
        .header("cross-origin-resource-policy", "same-origin")
        .header(header::CACHE_CONTROL, "no-store, no-transform")
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::ETAG, format!("\"{sha256}\""));
    // The content of a URL never changes, so If-Range needs no check.
    let range = call
        .head
        .headers
        .get(header::RANGE)
        .and_then(|value| parse_range(value.to_str().ok()?, size));
    if let Some(range) = &range {
        if range.is_empty() {
            return Err(Rejection::Range { size });
        }
        response = response.status(StatusCode::PARTIAL_CONTENT).header(
            header::CONTENT_RANGE,
            format!("bytes {}-{}/{size}", range.start, range.end - 1),
        );
    }
    let range = range.unwrap_or(0..size);
    let response = response.header(header::CONTENT_LENGTH, range.end - range.start);
    let (progress, sent) = (
        call.progress.clone(),
        call.state.metrics.attachments.sent_bytes.clone(),
    );
    let chunks = call
        .attachments
        .store
        .read(
            &Attachment {
                document,
                sha256,
                size,
            },
            range,
        )
        .inspect_ok(move |chunk| {
            progress.add(chunk.len());
            sent.inc_by(chunk.len() as u64);
        })
        .inspect_err(move |error| tracing::warn!(%sha256, %error, "attachment download failed"));
    Ok(response
        .body(Body::from_stream(chunks))
        .expect("valid headers"))
}

/// Returns an empty range if the header is unsatisfiable. Returns `None` if it is malformed or names several ranges,
/// in which case the whole file is sent.
fn parse_range(header: &str, size: u64) -> Option<Range<u64>> {
    match header.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(suffix.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            Some(first.parse().ok()?..size.min(last.parse::<u64>().ok()?.saturating_add(1)))
        }
    }
}
