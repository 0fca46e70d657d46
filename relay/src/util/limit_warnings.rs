//! Warnings about documents that approach a limit, for `doctor` and the HTTP API.

use driftwood_crdt::limits::REPLICAS_MAX;
use driftwood_store::Stored;
use driftwood_sync::{ErrorCode, is_near_limit};
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct Warning {
    /// The error that reaching the limit will cause.
    code: &'static str,
    used: u64,
    limit: u64,
    pub(crate) message: String,
}

pub(crate) fn near_limits(stored: &Stored, bytes_max: u64) -> Vec<Warning> {
    [
        replicas(stored.version.len()),
        size(stored.bytes, bytes_max),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn replicas(used: usize) -> Option<Warning> {
    let rest = "replica IDs; keep each device's ID between sessions, or copy the content into a new document";
    warning(
        ErrorCode::LimitReplicas,
        used as u64,
        REPLICAS_MAX as u64,
        rest,
    )
}

fn size(used: u64, limit: u64) -> Option<Warning> {
    let rest = "bytes; split the document or raise --max-document-bytes";
    warning(ErrorCode::LIMIT_DOCUMENT_SIZE, used, limit, rest)
}

fn warning(code: ErrorCode, used: u64, limit: u64, rest: &str) -> Option<Warning> {
    is_near_limit(used, limit).then(|| Warning {
        code: code.as_str(),
        used,
        limit,
        message: format!("uses {used} of {limit} {rest}"),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn warning_starts_at_75_percent_of_the_replica_id_limit() {
        assert!(super::replicas(24_575).is_none());
        let warning = super::replicas(24_576).expect("a warning");
        assert!(warning.message.contains("24576 of 32768 replica IDs"));
    }
}
