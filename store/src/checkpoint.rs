//! Making one state of many deltas: what all stores do to keep a log short, and when.
//!
//! A checkpoint keeps every tombstone. The relay acknowledges a delta without merging it, so it cannot tell in time that
//! the delta references a dropped tombstone, and the author may never connect again. Clients can collect tombstones because
//! the relay has them all.

pub(crate) mod catch_up;
pub(crate) mod job;
pub(crate) mod missing;

use std::sync::Arc;

use driftwood_crdt::{Delta, Doc, ImportError, ReplicaId, VersionVector};

use self::catch_up::{Builder, CatchUp};

/// The newest records of a log that a checkpoint leaves as they are, so that someone who was away
/// for a moment gets a few small deltas and not the whole state.
pub const TAIL_RECORDS: u64 = 64;

/// Fewer are left where they have more bytes than this: everybody new would be sent each value that a large one has had.
const TAIL_BYTES: usize = 256 << 10;

/// A log of more records than this since its last checkpoint may be due for the next.
pub const CHECKPOINT_RECORDS: u64 = 1024;

/// So may a log of more bytes than this.
const CHECKPOINT_BYTES: u64 = 1 << 20;

/// One of few records only with more than this: what is pasted gets no shorter, and is better sent in the pieces that it came in.
const CHECKPOINT_BYTES_OF_FEW: u64 = 4 << 20;

/// A log of more records than this is due in any case: to load it takes a merge for each.
const CHECKPOINT_RECORDS_MAX: u64 = 16 << 10;

/// What a record takes besides its delta.
const RECORD_OVERHEAD_BYTES: u64 = 64;

/// Whether a log is long enough for a checkpoint, given what came since the last one and how large
/// that is. A large state is written anew only after it has grown by a quarter: otherwise a long
/// document under slow typing would be written again and again.
pub(crate) fn is_due(records: u64, bytes: u64, checkpoint_bytes: u64) -> bool {
    let long = records > CHECKPOINT_RECORDS
        || (bytes > CHECKPOINT_BYTES && records > 2 * TAIL_RECORDS)
        || (bytes > CHECKPOINT_BYTES_OF_FEW && records > 1);
    let grown = bytes + records * RECORD_OVERHEAD_BYTES > checkpoint_bytes / 4;
    (long && grown) || records > CHECKPOINT_RECORDS_MAX
}

/// Whether the record at this place of a log, counted from 1, makes it due however short it is: those before it may have
/// what it erases.
pub(crate) fn forces_checkpoint(at: u64, delta: &[u8]) -> bool {
    at > 1 && Delta::is_erasing(delta)
}

/// How many of the newest of these deltas, the oldest first, a checkpoint leaves. None that erases, or is older than such.
pub(crate) fn tail<'a>(deltas: impl DoubleEndedIterator<Item = &'a [u8]>) -> usize {
    let mut sum = 0;
    let newest = deltas.rev().take(TAIL_RECORDS as usize);
    newest
        .take_while(|delta| {
            sum += delta.len();
            sum <= TAIL_BYTES && !Delta::is_erasing(delta)
        })
        .count()
}

/// A delta or a checkpoint as the store keeps it: its bytes, and the version they lead to.
#[derive(Debug, Clone)]
pub(crate) struct StoredDelta {
    pub(crate) to: VersionVector,
    pub(crate) bytes: Arc<[u8]>,
}

/// A document to merge a log into. It keeps the names of what was erased: somebody who was away may have written there.
/// Its id names no change: who writes in it gives it another.
pub fn empty_document() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_skeletons(true);
    doc
}

/// Merges records that follow each other without a gap.
pub(crate) fn document<'a>(log: impl IntoIterator<Item = &'a [u8]>) -> Result<Doc, &'static str> {
    replay(log, |_, _| {})
}

/// The same, into a checkpoint: the one state they lead to, and bridges to it.
pub(crate) fn merge<'a>(
    log: impl IntoIterator<Item = &'a [u8]>,
) -> Result<StoredDelta, &'static str> {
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
        let merged = doc.merge_quietly(record.delta);
        merged.map_err(|error| match error {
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
    fn a_late_delta_needs_the_tombstones_of_a_checkpoint() -> anyhow::Result<()> {
        let [mut ann, mut ben] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        ann.edit(0).text("t").insert(0, "abc")?;
        let typed = ann.edit(0).commit_encoded();
        ben.merge_quietly(&typed)?;
        ann.edit(0).text("t").delete(0..3)?;
        let deleted = ann.edit(0).commit_encoded();
        ben.edit(0).text("t").insert(2, "X")?;
        let late = ben.edit(0).commit_encoded();

        let checkpoint = merge([&*typed, &deleted]).expect("a valid log");
        let merged = document([&*checkpoint.bytes, &late]).expect("a valid log");
        assert_eq!(merged.text("t").to_string(), "X");

        // With a collected checkpoint, the acknowledged delta would make the log unreadable.
        assert_eq!(ann.reclaim(0, 0, &[]), 3);
        assert!(document([&*ann.encode_whole(), &late]).is_err());
        Ok(())
    }
}
