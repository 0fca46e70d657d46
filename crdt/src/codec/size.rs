//! The decoded size of a delta, and decoding within a limit on it.
//!
//! The *decoded size* estimates the memory that a delta's content takes in a document. It is twice
//! the uncompressed length plus a fixed charge for each item and container, so it is the same on every
//! platform.

use std::borrow::Cow;

use super::compression::{self, WEIGHT};
use super::snapshot;
use crate::bytes::{DecodeError, Reader};
use crate::replica::Delta;

/// Text and binary data count twice towards the decoded size, because the codec copies them more often than other items.
const COPIES: usize = 2;

/// The bytes that each container adds to the decoded size, in addition to its items and its table entry.
const CONTAINER_BYTES: usize = 384;

/// The bytes that each delta adds to the decoded size. They cover the single item of a compact delta, which is not counted.
const DELTA_BYTES: usize = 128;

/// An upper bound on the decoded size (estimated memory) per uncompressed byte, excluding a fixed overhead per delta.
pub const DECODED_PER_BYTE_MAX: usize = 128;

/// Tracks the estimated memory use of the parts of a delta or snapshot decoded so far, and enforces a maximum.
pub(crate) struct SizeLimit {
    used: usize,
    max: usize,
    /// Whether `max`, and not the decompression ratio limit, is the tighter bound for the data being decoded.
    is_tighter: bool,
}

impl SizeLimit {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            used: DELTA_BYTES,
            max,
            is_tighter: false,
        }
    }

    pub(crate) fn none() -> Self {
        Self::new(usize::MAX)
    }

    /// Decompresses one part of a delta or snapshot if it fits the limit. Returns its bytes and the remaining memory
    /// budget for decoding them, in units of `WEIGHT` bytes.
    pub(super) fn open<'a>(
        &mut self,
        bytes: &'a [u8],
    ) -> Result<(Cow<'a, [u8]>, usize), DecodeError> {
        self.is_tighter = true;
        let plain_len = compression::plain_len(bytes);
        let used = self.used.saturating_add(plain_len.saturating_mul(COPIES));
        let left = self.max.checked_sub(used);
        let left = left.ok_or_else(|| Reader::new(bytes).over_expanded())? / WEIGHT;
        self.is_tighter = false;
        let (plain, room) = match compression::unpack(bytes)? {
            Some((plain, room)) => (Cow::Owned(plain), room),
            None => (Cow::Borrowed(bytes), usize::MAX),
        };
        self.is_tighter = left < room;
        Ok((plain, left.min(room)))
    }

    /// Adds the estimated memory use of a decoded delta or snapshot chunk to the total.
    pub(super) fn add(&mut self, plain_len: usize, weight: usize, containers: usize) {
        let containers = containers.saturating_mul(CONTAINER_BYTES);
        let cost =
            compression::cost(plain_len.saturating_mul(COPIES), weight).saturating_add(containers);
        self.used = self.used.saturating_add(cost);
    }

    /// Pairs a decoder's result with the decoded size. Returns `None` if the limit was exceeded.
    pub(crate) fn check<T>(
        &self,
        decoded: Result<T, DecodeError>,
    ) -> Result<Option<(T, usize)>, DecodeError> {
        match decoded {
            Err(error) if error.is_over_expanded() && self.is_tighter => Ok(None),
            Err(error) => Err(error),
            Ok(decoded) => Ok((self.used <= self.max).then_some((decoded, self.used))),
        }
    }
}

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
    let decoded = snapshot::read_saved(state, removals, &mut limit);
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
