//! Bytes: a canonical, bounded, little-endian varint encoding and what is written in it.
//!
//! Types do not know their bytes; this module imports them. A reader never panics, and never
//! allocates more than a small multiple of the bytes that are present. What is encoded has one
//! encoding, and nothing else decodes; docs/reference/encoding.md gives it as formulas.

mod check;
mod columns;
mod containers;
mod delta;
mod entries;
mod input;
mod items;
mod map_page;
mod names;
mod packed;
mod page;
mod removals;
mod runs;
mod snapshot;
mod step;
mod value;
mod varint;

pub(crate) use delta::{read_unchunked, FullDelta, KEYSTROKE_BYTES};
pub(crate) use map_page::write_map_chunk;
pub(crate) use page::{build_chunk, write_chunk};
pub(crate) use snapshot::{is_chunked, load, read_chunked, save, write_chunks};
pub(crate) use snapshot::{ChunkBody, LoadedChunk};
pub use step::OpHeader;
pub(crate) use step::{
    CompactOp, CreatedContainers, DecodedOp, Keystroke, OpContent, RemovalBuffer,
};
pub use varint::{DecodeError, Reader, Writer};

/// Bytes as they were before they were compressed, if they are; for tests that change them.
#[doc(hidden)]
pub fn unpacked(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(packed::unpack(bytes).ok()??.0)
}
