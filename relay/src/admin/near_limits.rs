//! Lists the documents that are close to a limit, for the `doctor` command.

use std::io::Write;

use driftwood_store::{Store, Stored};
use driftwood_sync::{Node, is_near_limit};

use crate::builds::Builds;
use crate::util::limit_warnings;

/// The assumed maximum ratio of a document's decoded size to its stored size. A document is not decoded to check its size
/// if it would stay well below the limit even at this ratio.
const EXPANSION_MAX: u64 = 512;

/// Warn when the in-memory document index is this full. From 75%, the relay refuses users who create many documents.
const INDEX_WARNING_PERCENT: u64 = 70;

pub(super) fn run(
    store: &dyn Store,
    builds: &Builds,
    bytes_max: u64,
    has_index: bool,
    out: &mut dyn Write,
) -> anyhow::Result<bool> {
    let mut index = 0;
    for stored in store.documents()? {
        index += Node::index_entry_bytes(stored.version.len());
        let warnings = limit_warnings::near_limits(&stored, bytes_max).into_iter();
        let messages = warnings.map(|it| it.message);
        for message in messages.chain(decoded_size(store, builds, &stored)) {
            writeln!(out, "`{}` {message}", stored.name.as_str().escape_debug())?;
        }
    }
    let percent =
        index * 100 / driftwood_sync::MemoryLimits::for_total(builds.memory()).index_bytes;
    if has_index && percent >= INDEX_WARNING_PERCENT {
        writeln!(
            out,
            "the index of documents is {percent}% full; from 75%, users who create many documents are refused; raise --memory, or purge documents"
        )?;
    }
    Ok(true)
}

fn decoded_size(store: &dyn Store, builds: &Builds, stored: &Stored) -> Option<String> {
    let max = builds.decoded_max();
    if !is_near_limit(stored.bytes.saturating_mul(EXPANSION_MAX), max) {
        return None;
    }
    // Other checks report a document that cannot be read.
    let used = builds.decoded_size(store, &stored.name).ok()?;
    if used > builds.merged_max() {
        return Some("is too large to build, so it accepts no new content and HTTP requests for it fail; raise --memory".into());
    }
    is_near_limit(used, max).then(|| {
        format!("uses {used} of {max} decoded bytes; split the document or raise --memory")
    })
}
