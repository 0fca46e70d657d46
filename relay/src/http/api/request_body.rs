//! Reads a request's body into memory.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use super::Problem;

const TIME_MAX: Duration = Duration::from_secs(10);

/// Up to this many bytes beyond the limit are read and dropped. A client that is still sending would otherwise see a reset
/// connection instead of the status.
const SKIPPED_BYTES_MAX: usize = 256 << 20;

pub(super) async fn read(mut body: Body, bytes_max: usize) -> Result<Bytes, Problem> {
    let (mut kept, mut len) = (Vec::new(), 0usize);
    let read = async {
        while len.saturating_sub(bytes_max) <= SKIPPED_BYTES_MAX {
            let Some(frame) = body.frame().await else {
                return Some(());
            };
            let data = frame.ok()?.into_data().unwrap_or_default();
            len = len.saturating_add(data.len());
            if len <= bytes_max {
                kept.extend_from_slice(&data);
            }
        }
        None
    };
    match timeout(TIME_MAX, read).await {
        _ if len > bytes_max => Err(Problem::Body(bytes_max)),
        Ok(Some(())) => Ok(kept.into()),
        _ => Err(Problem::IncompleteBody),
    }
}
