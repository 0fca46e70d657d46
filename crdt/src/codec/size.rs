//! The decoded size of a delta, and decoding within a limit on it.
//!
//! The *decoded size* estimates the memory that a delta's content takes in a document. It is twice
//! the uncompressed length plus a fixed charge for each item, so it is the same on every platform.
//! `tests/bounds/estimate.rs` compares it with the heap.

use std::borrow::Cow;

use super::compression::{self, WEIGHT};
use super::snapshot;
use crate::bytes::{DecodeError, Reader};
use crate::replica::Delta;

/// Text and binary data count twice towards the decoded size, because the codec copies them more often than other items.
const COPIES: usize = 2;

/// The bytes that each list or tree adds to the decoded size, for its index.
const INDEX_BYTES: usize = 384;

/// The size of a run, in units of `WEIGHT` bytes like the sizes below. Any other item's size is its weight.
pub(super) const RUN_SIZE: usize = 2;

/// The extra size of a formatting mark, and of a move, a restore, or a removed or erased run.
pub(super) const MARK_SIZE: usize = 5;
pub(super) const REFERENCE_SIZE: usize = 2;

/// The size of an operation in a list, and of each container on its path.
pub(super) const OP_SIZE: usize = 5;
pub(super) const CONTAINER_SIZE: usize = 9;

/// The extra size of a deletion marker.
pub(super) const MARKER_SIZE: usize = 2;

/// Returns the size of a container's keyed entries. A merge briefly holds the entries of one container twice, which matters only
/// for a large one.
pub(super) fn of_entries(count: usize, weight: usize) -> usize {
    weight - 5 * count.min(64) / 2
}

/// Returns the size of list or tree items, apart from one unit each for those that are not packed integers.
pub(super) fn of_cells(count: usize, are_ints: bool) -> usize {
    if are_ints {
        count / 4
    } else {
        count - count / 4
    }
}

/// The bytes that each delta adds to the decoded size. They cover the single item of a compact delta, which is not counted.
const DELTA_BYTES: usize = 128;

/// An upper bound on the decoded size (estimated memory) per uncompressed byte, excluding a fixed overhead per delta.
pub const DECODED_PER_BYTE_MAX: usize = 128;

/// Tracks the estimated memory use of the parts of a delta or snapshot decoded so far, and enforces a maximum.
pub(crate) struct SizeLimit {
    used: usize,
    max: usize,
}

impl SizeLimit {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            used: DELTA_BYTES,
            max,
        }
    }

    pub(crate) fn none() -> Self {
        Self::new(usize::MAX)
    }

    /// Decompresses one part of a delta or snapshot if it fits the limit. Returns its bytes, and the limits for
    /// [`Reader::within`].
    pub(super) fn open<'a>(&mut self, bytes: &'a [u8]) -> Result<Part<'a>, DecodeError> {
        self.add(compression::plain_len(bytes).saturating_mul(COPIES));
        let left = self.max.checked_sub(self.used);
        let left = left.ok_or_else(|| Reader::new(bytes).over_expanded())? / WEIGHT;
        Ok(match compression::unpack(bytes)? {
            Some((plain, room)) => (Cow::Owned(plain), (room, left)),
            None => (Cow::Borrowed(bytes), (usize::MAX, left)),
        })
    }

    /// Counts the items that `input` has read from a part, which has this many lists and trees.
    pub(super) fn close(&mut self, input: &Reader<'_>, indexes: usize) {
        self.add(input.size().saturating_mul(WEIGHT));
        self.add(indexes.saturating_mul(INDEX_BYTES));
    }

    fn add(&mut self, bytes: usize) {
        self.used = self.used.saturating_add(bytes);
    }

    /// Pairs a decoder's result with the decoded size. Returns `None` if the limit was exceeded.
    pub(crate) fn check<T>(
        &self,
        decoded: Result<T, DecodeError>,
    ) -> Result<Option<(T, usize)>, DecodeError> {
        match decoded {
            Err(error) if error.is_over_size() => Ok(None),
            _ if self.used > self.max => Ok(None),
            decoded => Ok(Some((decoded?, self.used))),
        }
    }
}

type Part<'a> = (Cow<'a, [u8]>, (usize, usize));

/// Whether a delta or a snapshot has a [decoded size](Delta::decode_within) above `max`. Input that is too short to reach
/// `max` is not decoded. Returns `false` for malformed input.
pub fn exceeds_decoded_size(bytes: &[u8], max: usize) -> bool {
    let (state, removals) = snapshot::split(bytes).unwrap_or((bytes, None));
    let plain_len = removals.map_or(0, Delta::uncompressed_len);
    let plain_len = plain_len.saturating_add(Delta::uncompressed_len(state));
    if plain_len < max.saturating_sub(DELTA_BYTES) / DECODED_PER_BYTE_MAX {
        return false;
    }
    let mut limit = SizeLimit::new(max);
    let decoded = snapshot::read_saved(state, removals, snapshot::Source::Snapshot, &mut limit);
    matches!(limit.check(decoded), Ok(None))
}

impl Delta {
    /// Returns the length of an encoded delta without compression. It reads only headers, and
    /// does not validate the delta.
    pub fn uncompressed_len(bytes: &[u8]) -> usize {
        let mut input = Reader::new(bytes);
        let mut sum = 0usize;
        if snapshot::is_chunked(bytes) {
            for (_, _, chunk) in snapshot::list_chunks(&mut input).unwrap_or_default() {
                sum = sum.saturating_add(compression::plain_len(chunk));
            }
        }
        let sum = sum.saturating_add(compression::plain_len(input.rest()));
        sum.max(bytes.len())
    }
}
