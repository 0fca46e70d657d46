//! Making one state of many deltas: what all stores do to keep a log short, and when.

use std::sync::Arc;

use driftwood_crdt::{Doc, ImportError, ReplicaId, VersionVector};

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
pub(super) fn is_due(records: u64, bytes: u64, checkpoint_bytes: u64) -> bool {
    let long = records > CHECKPOINT_RECORDS
        || (bytes > CHECKPOINT_BYTES && records > 2 * TAIL_RECORDS)
        || (bytes > CHECKPOINT_BYTES_OF_FEW && records > 1);
    let grown = bytes + records * RECORD_OVERHEAD_BYTES > checkpoint_bytes / 4;
    (long && grown) || records > CHECKPOINT_RECORDS_MAX
}

/// How many of the newest records a checkpoint leaves, given the bytes of each, the oldest first.
pub(super) fn tail(bytes: impl DoubleEndedIterator<Item = usize>) -> usize {
    let mut sum = 0;
    let newest = bytes.rev().take(TAIL_RECORDS as usize);
    newest
        .take_while(|bytes| {
            sum += bytes;
            sum <= TAIL_BYTES
        })
        .count()
}

/// A delta as the store keeps it: its bytes, and the version they lead to.
#[derive(Debug, Clone)]
pub(super) struct Piece {
    pub(super) to: VersionVector,
    pub(super) bytes: Arc<[u8]>,
}

/// A document to merge a log into. It keeps the names of what was erased: somebody who was away may have written there.
/// Its id names no change: who writes in it gives it another.
pub(crate) fn blank() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_skeletons(true);
    doc
}

/// Merges deltas that follow each other without a gap.
pub(super) fn document<'a>(
    deltas: impl IntoIterator<Item = &'a [u8]>,
) -> Result<Doc, &'static str> {
    let mut doc = blank();
    for bytes in deltas {
        doc.merge_quietly(bytes).map_err(|error| match error {
            ImportError::Decode(_) => "a delta in the log does not decode",
            _ => "a delta in the log does not follow those before it",
        })?;
    }
    Ok(doc)
}

/// The same, into the one state they lead to.
pub(super) fn merge<'a>(deltas: impl IntoIterator<Item = &'a [u8]>) -> Result<Piece, &'static str> {
    let doc = document(deltas)?;
    Ok(Piece {
        to: doc.version().clone(),
        bytes: doc.encode_whole().into(),
    })
}
