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

pub(crate) use delta::{read_beside, Full, STROKE};
pub(crate) use map_page::write as write_map_page;
pub(crate) use page::{build as build_page, write as write_page};
pub(crate) use snapshot::{is_paged, load, read_paged, save, write_pages};
pub(crate) use snapshot::{Apart, Paged};
pub use step::Signature;
pub(crate) use step::{Decoded, Keystroke, Made, Removed, Step, Thing};
pub use varint::{DecodeError, Reader, Writer};

/// Bytes as they were before they were compressed, if they are; for tests that change them.
#[doc(hidden)]
pub fn unpacked(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(packed::unpack(bytes).ok()??.0)
}
