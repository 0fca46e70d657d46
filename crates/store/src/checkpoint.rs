//! Checkpoints: when a log is due for one, and how its deltas are merged into one state.
//!
//! A checkpoint keeps every tombstone. The relay acknowledges a delta without merging it, so it cannot detect in
//! time that the delta references a dropped tombstone, and the author may never reconnect. Clients can collect
//! tombstones, and a first download can omit them, because the relay has them all.
//!
//! The log of an encrypted document cannot be merged. Its checkpoint is a [bundle](sealed::bundle) of the records that no newer
//! state covers.

pub(crate) mod catch_up;
pub(crate) mod job;
pub(crate) mod missing;

use std::sync::Arc;

use driftwood_crdt::codec::sealed;
use driftwood_crdt::{Doc, ImportError, ReplicaId, VersionVector};
use driftwood_sync::deletion::removes_stored_content;

use self::catch_up::{Builder, CatchUp};

/// The maximum number of recent records that a checkpoint leaves unmerged, so that a briefly disconnected client
/// downloads a few deltas instead of the whole state.
pub const TAIL_RECORDS: u64 = 64;

/// The size limit for the recent records that a checkpoint leaves unmerged. Without it, a new client would download
/// every recent version of a large value.
const TAIL_BYTES: usize = 256 << 10;

/// The number of records since the last checkpoint above which a log can be due for another.
pub const CHECKPOINT_RECORDS: u64 = 1024;

/// The number of bytes appended since the last checkpoint above which a log can be due for another.
const CHECKPOINT_BYTES: u64 = 1 << 20;

/// The threshold that applies instead of `CHECKPOINT_BYTES` to a log with few records. It is higher because such a log
/// consists of large insertions, which a checkpoint does not shrink.
const CHECKPOINT_BYTES_OF_FEW: u64 = 4 << 20;

/// A log with more records than this is always due, because loading it takes one merge per record.
const CHECKPOINT_RECORDS_MAX: u64 = 16 << 10;

/// The estimated size of a record in addition to its delta.
const RECORD_OVERHEAD_BYTES: u64 = 64;

/// The reason why [`document`] refuses a log with a sealed record. Such a log is intact.
pub(crate) const ENCRYPTED: &str = "it is encrypted, so only a client with its key can merge it";

/// Whether a log needs a checkpoint. `records` and `bytes` count the appends since the last checkpoint. The appends must normally
/// exceed a quarter of that checkpoint's size, or slow typing would rewrite a large document again and again.
pub(crate) fn is_due(records: u64, bytes: u64, checkpoint_bytes: u64) -> bool {
    let long = records > CHECKPOINT_RECORDS
        || (bytes > CHECKPOINT_BYTES && records > 2 * TAIL_RECORDS)
        || (bytes > CHECKPOINT_BYTES_OF_FEW && records > 1);
    let grown = bytes + records * RECORD_OVERHEAD_BYTES > checkpoint_bytes / 4;
    (long && grown) || records > CHECKPOINT_RECORDS_MAX
}

/// The number of bytes that a record adds to its document's size, [`Stored::bytes`](crate::Stored::bytes).
pub(crate) fn record_bytes(record: &[u8]) -> u64 {
    let delta = CatchUp::read(record).delta;
    (record.len() - delta.len()) as u64 + driftwood_sync::counted_bytes(delta)
}

/// Whether a record erases or discards content that earlier records may hold, so that a checkpoint must remove it. `at` is the
/// record's position in the log, starting at 1.
pub(crate) fn forces_checkpoint(at: u64, delta: &[u8]) -> bool {
    at > 1 && removes_stored_content(delta)
}

/// How many of the newest deltas a checkpoint leaves unmerged. A delta that erases or discards content, and all before it, are always merged.
pub(crate) fn tail<'a>(deltas: impl DoubleEndedIterator<Item = &'a [u8]>) -> usize {
    let mut sum = 0;
    let newest = deltas.rev().take(TAIL_RECORDS as usize);
    newest
        .take_while(|delta| {
            sum += delta.len();
            sum <= TAIL_BYTES && !removes_stored_content(delta)
        })
        .count()
}

/// A stored delta or checkpoint: its bytes, and the version that it leads to.
#[derive(Debug, Clone)]
pub(crate) struct StoredDelta {
    pub(crate) to: VersionVector,
    pub(crate) bytes: Arc<[u8]>,
}

/// Creates an empty document to merge a log into. It keeps the tombstones of erased content, which offline edits
/// may reference. Set a replica ID before editing it.
pub fn empty_document() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc
}

/// Merges records that follow each other without a gap.
pub(crate) fn document<'a>(log: impl IntoIterator<Item = &'a [u8]>) -> Result<Doc, &'static str> {
    replay(log, |_, _| {})
}

/// Merges records into a checkpoint: the full state, plus catch-up deltas for readers that are only slightly behind.
pub(crate) fn merge<'a>(
    log: impl IntoIterator<Item = &'a [u8]>,
) -> Result<StoredDelta, &'static str> {
    let log: Vec<&[u8]> = log.into_iter().collect();
    if log.iter().any(|it| sealed::is_sealed(it)) {
        let compacted = sealed::compact(log.iter().map(|it| CatchUp::read(it).delta));
        let (to, records) = compacted.map_err(|error| error.reason())?;
        let bytes = match records[..] {
            // A state can be large, so it is copied only once.
            [state] => state.into(),
            _ => sealed::bundle(&records).into(),
        };
        return Ok(StoredDelta { to, bytes });
    }
    let mut spans = Builder::default();
    let doc = replay(log, |doc, record| spans.note(doc, record))?;
    Ok(StoredDelta {
        to: doc.version().clone(),
        bytes: spans.finish(&doc).into(),
    })
}

fn replay<'a>(
    log: impl IntoIterator<Item = &'a [u8]>,
    mut after_each: impl FnMut(&Doc, &CatchUp<'_>),
) -> Result<Doc, &'static str> {
    let mut doc = empty_document();
    for record in log.into_iter().map(CatchUp::read) {
        let merged = doc.merge_without_events(record.delta);
        merged.map_err(|error| match error {
            _ if sealed::is_sealed(record.delta) => ENCRYPTED,
            ImportError::Decode(_) => "a delta in the log does not decode",
            _ => "a delta in the log cannot be merged with the preceding deltas",
        })?;
        after_each(&doc, &record);
    }
    Ok(doc)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_keeps_tombstones_so_that_late_deltas_still_merge() -> anyhow::Result<()> {
        let [mut ann, mut ben] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        ann.edit(0).text("t").insert(0, "abc")?;
        let typed = ann.edit(0).commit_encoded();
        ben.merge_without_events(&typed)?;
        ann.edit(0).text("t").delete(0..3)?;
        let deleted = ann.edit(0).commit_encoded();
        ben.edit(0).text("t").insert(2, "X")?;
        let late = ben.edit(0).commit_encoded();

        let checkpoint = merge([&*typed, &deleted]).expect("a valid log");
        let merged = document([&*checkpoint.bytes, &late]).expect("a valid log");
        assert_eq!(merged.text("t").to_string(), "X");

        // If the checkpoint dropped its tombstones, the acknowledged delta would make the log unreadable.
        assert_eq!(ann.collect_garbage(0, 0, &[]), 3);
        assert!(document([&*ann.encode_whole(), &late]).is_err());
        Ok(())
    }
}
