//! Helpers that depend on no other part of the relay.

pub(crate) mod duration;
pub(crate) mod file_watch;
pub(crate) mod http_client;
pub mod json;
pub(crate) mod keyed_lock;
pub(crate) mod limit_warnings;
pub(crate) mod syntax;

use driftwood_crdt::Doc;

/// Merges a stored delta. The error does not quote document content.
pub(crate) fn merge(doc: &mut Doc, bytes: &[u8]) -> anyhow::Result<()> {
    doc.merge_without_events(bytes)
        .map_err(|error| match error {
            driftwood_crdt::ImportError::Decode(error) => anyhow::anyhow!("invalid delta: {error}"),
            _ => anyhow::anyhow!("a delta cannot be merged with the preceding deltas"),
        })
}
