//! Bytes: a canonical, bounded, little-endian varint encoding and what is written in it.
//!
//! Types do not know their bytes; this module imports them. A reader never panics, and never
//! allocates more than a small multiple of the bytes that are present. What is encoded has one
//! encoding, and nothing else decodes; docs/reference/encoding.md gives it as formulas.

mod chunk;
mod compact;
mod compression;
mod containers;
mod delta;
mod entries;
mod map_chunk;
mod payload;
mod removals;
mod replica_table;
mod runs;
mod snapshot;
mod validate;
mod value;

pub use crate::bytes::{DecodeError, Reader, Writer};
pub(crate) use chunk::{build_chunk, write_chunk};
pub use compact::header::OpHeader;
pub(crate) use compact::keystroke::{Keystroke, RemovalBuffer};
pub(crate) use compact::read::DecodedOp;
pub(crate) use compact::{CompactOp, CreatedContainers, OpContent};
pub(crate) use delta::{read_unchunked, FullDelta, KEYSTROKE_BYTES};
pub(crate) use map_chunk::write_map_chunk;
pub(crate) use snapshot::LoadedChunk;
pub(crate) use snapshot::{is_chunked, load, read_chunked, save, write_chunks, ChunkBody};
#[doc(hidden)]
pub use OpHeader as Signature;

/// Bytes as they were before they were compressed, if they are; for tests that change them.
#[doc(hidden)]
pub fn unpacked(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(compression::unpack(bytes).ok()??.0)
}
