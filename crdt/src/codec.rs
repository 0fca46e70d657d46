//! The binary encoding of deltas and snapshots, specified in `docs/reference/encoding.md`.
//!
//! Decoders never panic, and their memory use is proportional to the input length. The public items
//! are for transports that frame or compress deltas. Applications do not need them.

mod chunk;
mod compact;
mod compression;
mod containers;
mod delta;
pub(crate) mod dots;
mod entries;
mod map_chunk;
mod markers;
mod payload;
mod records;
mod removals;
mod replica_table;
mod revivals;
mod runs;
pub mod sealed;
mod size;
mod snapshot;
mod validate;
pub(crate) mod value;

pub use crate::bytes::{DecodeError, Reader, Writer};
pub(crate) use chunk::{build_chunk, write_chunk};
pub use compact::header::OpHeader;
pub(crate) use compact::keystroke::{Keystroke, RemovalBuffer};
pub(crate) use compact::{OPS_MAX, Op, OpContent, OpList, Place, Written};
pub(crate) use delta::{FullDelta, KEYSTROKE_BYTES, earliest_minute, read_packed, read_unchunked};
pub(crate) use map_chunk::write_map_chunk;
pub(crate) use size::SizeLimit;
pub use size::{DECODED_PER_BYTE_MAX, exceeds_decoded_size};
pub(crate) use snapshot::{ChunkBody, is_chunked, load, read_chunked, save, write_chunks};
pub(crate) use snapshot::{LoadedChunk, Source};

/// Decompresses a delta, or returns `None` if it is not compressed.
#[doc(hidden)]
pub fn unpacked(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(compression::unpack(bytes).ok()??.0)
}
