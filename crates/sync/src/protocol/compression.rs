//! The `Compressed` message, which wraps one workspace message.
//!
//! Each message is compressed alone and for one link, after the rights have been checked. No dictionary outlives it, so its bytes
//! depend on nothing that the receiver may not read.

use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::Reader;
use miniz_oxide::deflate::compress_to_vec;
use miniz_oxide::inflate::decompress_to_vec_with_limit;

use crate::protocol::output::Frame;
use crate::protocol::workspace::ROWS;

const COMPRESSED: u8 = 0x29;

/// A shorter message fits one packet anyway.
const PLAIN_BYTES_MIN: usize = 1 << 10;
/// The longest message that a `Compressed` message may hold.
const PLAIN_BYTES_MAX: usize = 256 << 10;
/// The most bytes that one received byte may become, which bounds the work that a peer can cause.
const EXPANSION_MAX: usize = 64;
/// The fastest level, because a relay compresses on its event loop.
const LEVEL: u8 = 1;
/// Rows are JSON, which this level makes a quarter smaller than the fastest.
const ROWS_LEVEL: u8 = 3;

/// Wraps an encoded [`WorkspaceMessage`](crate::WorkspaceMessage) in a `Compressed` message, if that saves an eighth of its bytes.
pub fn compress(frame: Frame) -> Frame {
    if !(PLAIN_BYTES_MIN..=PLAIN_BYTES_MAX).contains(&frame.len()) {
        return frame;
    }
    let level = if frame[0] == ROWS { ROWS_LEVEL } else { LEVEL };
    let mut out = compress_to_vec(&frame, level);
    out.insert(0, COMPRESSED);
    out.resize(out.len().max(frame.len().div_ceil(EXPANSION_MAX)), 0);
    if out.len() <= frame.len() - frame.len() / 8 {
        out.into()
    } else {
        frame
    }
}

/// Returns the content of a `Compressed` message, or `None` if the frame is another message.
///
/// # Errors
/// If the message is malformed, or holds more than 256 KiB or 64 times its own length.
pub fn decompress(frame: &[u8]) -> Result<Option<Vec<u8>>, DecodeError> {
    let [COMPRESSED, stream @ ..] = frame else {
        return Ok(None);
    };
    let limit = PLAIN_BYTES_MAX.min(frame.len().saturating_mul(EXPANSION_MAX));
    decompress_to_vec_with_limit(stream, limit)
        .map(Some)
        .map_err(|_| Reader::new(frame).error("compressed message is malformed or too long"))
}
