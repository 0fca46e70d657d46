//! Inspects the log of an encrypted document, of which a relay reads only the headers.
//!
//! These functions go by the records and not by the name, so that a wrong `--plain-prefix` never makes a log count as damaged.

use std::sync::Arc;

use anyhow::ensure;
use driftwood_crdt::codec::sealed;
use driftwood_crdt::{Delta, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, counted_bytes};

/// Whether a log has a sealed record, so that it cannot be merged. Older records may be plain.
pub(crate) fn is_sealed(log: &[Arc<[u8]>]) -> bool {
    log.iter().any(|it| sealed::is_sealed(it))
}

/// The kind of records that are stored under a reserved name.
#[derive(Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Records {
    Plain,
    Sealed,
}

/// Reads the log of a document with a reserved name. Returns `None` for any other name, and for an empty or damaged log.
pub(crate) fn records(
    store: &dyn Store,
    name: &DocumentName,
) -> Result<Option<Records>, StoreError> {
    if !is_reserved(name.as_str()) {
        return Ok(None);
    }
    match store.load(name) {
        Ok(log) if is_sealed(&log) => Ok(Some(Records::Sealed)),
        Ok(log) => Ok((!log.is_empty()).then_some(Records::Plain)),
        Err(StoreError::Corrupt { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the store holds a sealed record of a document.
pub(crate) fn is_stored(store: &dyn Store, name: &DocumentName) -> Result<bool, StoreError> {
    Ok(records(store, name)? == Some(Records::Sealed))
}

/// Returns a document under one of these prefixes that has a sealed record.
pub(crate) fn find_under(
    store: &dyn Store,
    prefixes: &[String],
) -> Result<Option<DocumentName>, StoreError> {
    const PAGE_NAMES: usize = 1024;
    for prefix in prefixes {
        let mut from = prefix.clone();
        while from.starts_with(prefix) {
            let names = store.names(&from, PAGE_NAMES)?;
            for name in names.iter().filter(|it| it.as_str().starts_with(prefix)) {
                if is_stored(store, name)? {
                    return Ok(Some(name.clone()));
                }
            }
            let Some(last) = names.get(PAGE_NAMES - 1) else {
                break;
            };
            last.as_str().clone_into(&mut from);
        }
    }
    Ok(None)
}

/// The size of the records that a checkpoint would keep of `log` and `next`; `None` if they have a gap.
pub(crate) fn compacted_bytes(log: &[Arc<[u8]>], next: Option<&[u8]>) -> Option<u64> {
    let (_, kept) = sealed::compact(log.iter().map(|it| &**it).chain(next)).ok()?;
    Some(kept.into_iter().map(counted_bytes).sum())
}

/// Checks that a record's header continues a log at `version`, and advances that version.
pub(crate) fn follow(version: &mut VersionVector, record: &[u8]) -> anyhow::Result<()> {
    let (from, to) = Delta::span(record)?;
    ensure!(
        version.includes(&from),
        "an encrypted delta depends on changes that the log lacks"
    );
    version.merge(&to);
    Ok(())
}
