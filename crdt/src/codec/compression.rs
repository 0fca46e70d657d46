//! Compression of large deltas: LZ4 followed by Huffman coding.
//!
//! The LZ4 block is split into streams by field, because each field has its own byte frequencies.
//! See "Compressed block format" in the LZ4 Block Format Description.

mod code_lengths;
mod huffman;

use crate::bytes::{DecodeError, Reader, Writer};

/// The first byte of a compressed delta. The uncompressed length and the Huffman-coded LZ4 streams follow.
const PACKED: u8 = 0x11;

/// The first byte of a delta in the legacy compressed format, a plain LZ4 block. It is read but never written.
const BLOCK: u8 = 0x10;

/// The largest delta that is never compressed.
pub(super) const PLAIN_MAX: usize = 1_023;

/// The expansion limit: decoding may use `FACTOR` bytes of memory per compressed byte, plus `FREE` bytes for any input.
const FACTOR: usize = 64;

pub(super) const FREE: usize = 512 << 10;

/// The estimated bytes of memory per unit of weight. The decoder charges weight for each item that it allocates.
pub(super) const WEIGHT: usize = 24;

/// Returns the weight (charge for allocated items) that the decoder may spend on `plain` bytes that were decompressed
/// from `packed` bytes. Returns `None` if `plain` alone exceeds the expansion limit.
///
/// Uncompressed input is bounded by its length, but compressed input needs this explicit limit.
fn room(plain: usize, packed: usize) -> Option<usize> {
    let most = packed.saturating_mul(FACTOR).saturating_add(FREE);
    Some(most.checked_sub(plain)? / WEIGHT)
}

/// Estimates the memory needed to decode `plain` uncompressed bytes whose items are charged `weight` in total.
pub(super) fn cost(plain: usize, weight: usize) -> usize {
    plain.saturating_add(weight.saturating_mul(WEIGHT))
}

/// Returns by how much the decoding memory `cost` exceeds [`FACTOR`] times the compressed length. For inputs that are decoded
/// together, the sum of these amounts must not exceed [`FREE`].
pub(super) fn excess(cost: usize, packed: &[u8]) -> usize {
    if !is_packed(packed) {
        return 0;
    }
    cost.saturating_sub(packed.len().saturating_mul(FACTOR))
}

/// Whether bytes are compressed.
pub(super) fn is_packed(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(&(PACKED | BLOCK)))
}

/// Compresses `out[start..]` in place if it is large and compression shrinks it. `weight` is the decoder's memory
/// charge for its items.
pub(super) fn pack(out: &mut Vec<u8>, start: usize, weight: usize) {
    let plain = &out[start..];
    if let Some(packed) = compress(plain, cost(plain.len(), weight), FREE) {
        out.truncate(start);
        out.extend_from_slice(&packed);
    }
}

/// Compresses `plain`, or returns `None` if it is short or does not shrink. O(n).
///
/// The decoder allows `FACTOR` bytes of memory per compressed byte, plus `free` bytes. The output is padded with zeros
/// until that allowance covers `cost`, the memory needed to decode it.
pub(super) fn compress(plain: &[u8], cost: usize, free: usize) -> Option<Vec<u8>> {
    let least = least(cost, free);
    if plain.len() <= PLAIN_MAX.max(least) {
        return None;
    }
    let parts = split(&lz4_flex::block::compress(plain))?;
    // Newly mapped memory is slow on first access. Request a size that lets the allocator reuse the memory of the LZ4 block,
    // which was just freed.
    let mut packed = Writer::after(Vec::with_capacity(parts.iter().map(Vec::len).sum()));
    packed.byte(PACKED);
    packed.varint(plain.len() as u64);
    for part in parts {
        huffman::write(&mut packed, &part);
    }
    packed.fill(0, least.saturating_sub(packed.len()));
    (packed.len() < plain.len()).then(|| packed.into_vec())
}

/// Pads the output of [`compress`] with zeros, as if it had been compressed with this smaller memory allowance `free`.
/// Returns `None` if that saves no space, or if the input is a legacy LZ4 block, which cannot be padded.
pub(super) fn pad(packed: &[u8], cost: usize, free: usize) -> Option<Vec<u8>> {
    let plain = Reader::new(packed.strip_prefix(&[PACKED])?).varint().ok()?;
    let len = packed.len().max(least(cost, free));
    let mut filled = Writer::new();
    filled.raw(packed);
    filled.fill(0, len - packed.len());
    ((len as u64) < plain).then(|| filled.into_vec())
}

/// Returns the shortest compressed length for which the decoder allows `cost` bytes of memory. It allows `FACTOR` bytes per
/// compressed byte, plus `free`.
fn least(cost: usize, free: usize) -> usize {
    cost.saturating_sub(free).div_ceil(FACTOR)
}

/// The length of `bytes` after decompression, as their header states it.
pub(super) fn plain_len(bytes: &[u8]) -> usize {
    if !is_packed(bytes) {
        return bytes.len();
    }
    let len = Reader::new(&bytes[1..]).varint().unwrap_or(0);
    usize::try_from(len).unwrap_or(usize::MAX)
}

/// Decompresses a delta, or returns `None` if it is not compressed. Also returns the remaining memory budget for
/// decoding the delta, in units of [`WEIGHT`] bytes.
pub(super) fn unpack(bytes: &[u8]) -> Result<Option<(Vec<u8>, usize)>, DecodeError> {
    unpack_prefix(bytes, usize::MAX)
}

/// Like [`unpack`], but stops after `max` bytes of output.
pub(super) fn unpack_prefix(
    bytes: &[u8],
    max: usize,
) -> Result<Option<(Vec<u8>, usize)>, DecodeError> {
    if !is_packed(bytes) {
        return Ok(None);
    }
    let mut input = Reader::new(bytes);
    let format = input.byte()?;
    let len = input.varint()?;
    let len = usize::try_from(len).map_err(|_| input.over_expanded())?;
    if len <= PLAIN_MAX || bytes.len() >= len {
        return Err(input.error("unnecessary compression"));
    }
    let room = room(len, bytes.len()).ok_or_else(|| input.over_expanded())?;
    let parts = if format == BLOCK {
        split(input.rest())
    } else {
        Some(read_parts(&mut input, len)?)
    };
    let plain = match parts {
        Some(parts) if len > max => join_prefix(&parts, max),
        Some(parts) => join(&parts, len),
        None => None,
    };
    let plain = plain.ok_or_else(|| input.error("invalid compressed data"))?;
    // Reject nested compression: each layer would multiply the memory that a small input can expand to.
    if is_packed(&plain) {
        return Err(input.error("compressed twice"));
    }
    Ok(Some((plain, room)))
}

/// Decodes the Huffman-coded streams of an LZ4 block whose uncompressed length is `len`.
fn read_parts(input: &mut Reader<'_>, len: usize) -> Result<Lz4Streams, DecodeError> {
    let mut parts = Lz4Streams::default();
    // The LZ4 block of incompressible data is slightly longer than the data.
    let mut left = len + len / 255 + 2;
    let mut codes = Vec::new();
    for part in &mut parts {
        *part = huffman::read(input, left, &mut codes)?;
        left -= part.len();
    }
    if input.rest().iter().any(|&byte| byte != 0) {
        return Err(input.error("invalid compressed data"));
    }
    Ok(parts)
}

/// The length in an LZ4 token that signals extension bytes. They are added to the length, and end with the first byte
/// below 255.
const LONG: usize = 15;

/// The minimum length of an LZ4 match.
const COPIED_MIN: usize = 4;

/// Short copies always move this many bytes, which is faster than an exact copy. Later output overwrites the excess.
const AT_ONCE: usize = 16;

/// The fields of an LZ4 block: tokens, length extensions, literals, and low and high offset bytes.
pub(super) type Lz4Streams = [Vec<u8>; 5];

/// Splits an LZ4 block into one stream per field. Returns `None` if the block is malformed.
pub(super) fn split(mut block: &[u8]) -> Option<Lz4Streams> {
    // Each LZ4 sequence except the last takes at least three bytes: a token and an offset.
    let most = block.len() / 3 + 1;
    let [mut tokens, mut low, mut high] = [(); 3].map(|()| vec![0; most]);
    let (mut lens, mut literals) = (Vec::new(), vec![0; block.len() + AT_ONCE]);
    let (mut count, mut at) = (0, 0);
    loop {
        let (&token, rest) = block.split_first()?;
        tokens[count] = token;
        block = rest;
        let literal = take_len(token >> 4, &mut block, &mut lens)?;
        block = put(block, literal, literals.get_mut(at..)?)?;
        at += literal;
        // The last LZ4 sequence has only literals and no match offset.
        let [first, second, rest @ ..] = block else {
            break;
        };
        (low[count], high[count]) = (*first, *second);
        count += 1;
        block = rest;
        take_len(token & 0xf, &mut block, &mut lens)?;
    }
    tokens.truncate(count + 1);
    literals.truncate(at);
    low.truncate(count);
    high.truncate(count);
    block
        .is_empty()
        .then_some([tokens, lens, literals, low, high])
}

/// Reads an LZ4 length whose token nibble is `first`, and copies its extension bytes to `lens`.
#[inline(always)]
fn take_len(first: u8, rest: &mut &[u8], lens: &mut Vec<u8>) -> Option<usize> {
    let before = *rest;
    let len = read_len(first, rest)?;
    if len >= LONG {
        lens.extend_from_slice(&before[..before.len() - rest.len()]);
    }
    Some(len)
}

/// Decompresses the streams of an LZ4 block. Returns `None` if they are malformed or do not yield exactly `len` bytes.
pub(super) fn join(parts: &Lz4Streams, len: usize) -> Option<Vec<u8>> {
    let [tokens, mut lens, mut literals, low, high] = parts.each_ref().map(|part| &part[..]);
    let mut all = vec![0; len + AT_ONCE];
    let (out, mut at) = (&mut all[..], 0);
    for ((&token, &low), &high) in tokens.iter().zip(low).zip(high) {
        let literal = read_len(token >> 4, &mut lens)?;
        literals = put(literals, literal, out.get_mut(at..)?)?;
        at += literal;
        let offset = usize::from(u16::from_le_bytes([low, high]));
        let count = COPIED_MIN + read_len(token & 0xf, &mut lens)?;
        let start = at.checked_sub(offset)?;
        if count <= AT_ONCE && count <= offset && at <= len {
            let bytes: [u8; AT_ONCE] = *out[start..].first_chunk()?;
            *out[at..].first_chunk_mut()? = bytes;
        } else {
            repeat(out.get_mut(start..)?, offset, count)?;
        }
        at += count;
    }
    // The last LZ4 sequence has only literals and no match offset.
    if let Some(token) = tokens.get(low.len().min(high.len())) {
        let literal = read_len(token >> 4, &mut lens)?;
        literals = put(literals, literal, out.get_mut(at..)?)?;
        at += literal;
    }
    all.truncate(len);
    (at == len && literals.is_empty() && lens.is_empty()).then_some(all)
}

/// Decompresses only the first `len` bytes of an LZ4 block. Returns `None` if the block is malformed or too short.
fn join_prefix(parts: &Lz4Streams, len: usize) -> Option<Vec<u8>> {
    let [tokens, mut lens, mut literals, low, high] = parts.each_ref().map(|part| &part[..]);
    let mut out = Vec::with_capacity(len);
    for (index, &token) in tokens.iter().enumerate() {
        let (literal, rest) = literals.split_at_checked(read_len(token >> 4, &mut lens)?)?;
        literals = rest;
        out.extend_from_slice(&literal[..literal.len().min(len - out.len())]);
        if out.len() == len {
            return Some(out);
        }
        let offset = usize::from(u16::from_le_bytes([*low.get(index)?, *high.get(index)?]));
        let count = COPIED_MIN + read_len(token & 0xf, &mut lens)?;
        for _ in 0..count.min(len - out.len()) {
            out.push(*out.get(out.len().checked_sub(offset)?)?);
        }
    }
    None
}

/// Copies `count` bytes from `from` to `to` and returns the rest of `from`. It may overwrite further bytes of `to`.
/// Returns `None` if either slice is shorter than `count`.
#[inline(always)]
fn put<'a>(from: &'a [u8], count: usize, to: &mut [u8]) -> Option<&'a [u8]> {
    match (from.first_chunk::<AT_ONCE>(), to.first_chunk_mut()) {
        (Some(from), Some(to)) if count <= AT_ONCE => *to = *from,
        _ => to.get_mut(..count)?.copy_from_slice(from.get(..count)?),
    }
    from.get(count..)
}

/// Expands an LZ4 match: writes `count` bytes at `out[step..]`, each a copy of the byte `step` positions earlier. It
/// may overwrite up to [`AT_ONCE`] further bytes, and returns `None` if `out` has no room for them.
#[inline(never)]
fn repeat(out: &mut [u8], step: usize, count: usize) -> Option<()> {
    let end = step.checked_add(count).filter(|_| step > 0)?;
    let out = out.get_mut(..end.checked_add(AT_ONCE)?)?;
    // The output repeats with period `step`, so each copy can double the filled prefix.
    let mut to = step;
    while to < end {
        let more = to.min(end - to);
        if more <= AT_ONCE {
            let bytes: [u8; AT_ONCE] = *out.first_chunk()?;
            *out[to..].first_chunk_mut()? = bytes;
        } else {
            out.copy_within(..more, to);
        }
        to += more;
    }
    Some(())
}

/// Reads an LZ4 length from its token nibble `first` and any extension bytes in `rest`.
#[inline(always)]
fn read_len(first: u8, rest: &mut &[u8]) -> Option<usize> {
    let mut len = usize::from(first);
    let mut is_continuation = len == LONG;
    while is_continuation {
        let (&more, after) = rest.split_first()?;
        *rest = after;
        len += usize::from(more);
        is_continuation = more == u8::MAX;
    }
    Some(len)
}

#[cfg(test)]
mod tests {

    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// For any decoding memory cost, the output round-trips, stays within the decoder's limit and has no excess padding.
        #[test]
        fn highly_compressible_input_is_padded_to_expansion_limit(
            words in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..900), 1..9),
            len in PLAIN_MAX + 1..20_000,
            costs in 0usize..65,
            free in 0usize..4_000,
        ) {
            let plain = [0].into_iter().chain(words.concat()).cycle().take(len);
            let plain: Vec<u8> = plain.collect();
            let cost = len * costs;
            let least = cost.saturating_sub(free).div_ceil(FACTOR);
            let alone = compress(&plain, 0, 0);
            let filled = alone.as_ref().and_then(|alone| pad(alone, cost, free));
            prop_assert_eq!(filled, compress(&plain, cost, free));
            let alone = alone.map_or(len, |packed| packed.len());
            let Some(packed) = compress(&plain, cost, free) else {
                prop_assert!(alone.max(least) >= len);
                return Ok(());
            };
            prop_assert!(excess(cost, &packed) <= free);
            prop_assert_eq!(packed.len(), alone.max(least));
            let (back, room) = unpack(&packed).unwrap().unwrap();
            prop_assert!(back == plain && room >= (cost - len.min(cost)) / WEIGHT);
        }

        #[test]
        fn partial_decompression_returns_prefix_of_original(
            words in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..300), 1..9),
            max in 1usize..6_000,
        ) {
            let plain = [0].into_iter().chain(words.concat()).cycle().take(5_000);
            let plain: Vec<u8> = plain.collect();
            let packed = compress(&plain, 0, 0).unwrap();
            prop_assert_eq!(plain_len(&packed), plain.len());
            let (prefix, _) = unpack_prefix(&packed, max).unwrap().unwrap();
            prop_assert_eq!(&prefix, &plain[..max.min(plain.len())]);
        }

        /// LZ4 finds no matches in random letters and slightly expands them, so the saving comes from Huffman coding.
        #[test]
        fn random_letters_compress_below_60_percent(letters in prop::collection::vec(b'a'..=b'p', 2_000..9_000)) {
            let packed = compress(&letters, 0, 0).unwrap();
            prop_assert!(packed.len() * 100 < letters.len() * 60, "{}", packed.len());
            prop_assert_eq!(unpack(&packed).unwrap().unwrap().0, letters);
        }

        /// Stored data may hold plain LZ4 blocks.
        #[test]
        fn legacy_plain_lz4_block_is_decompressed(word in prop::collection::vec(any::<u8>(), 1..900)) {
            let plain = [0].into_iter().chain(word).cycle().take(3_000);
            let plain: Vec<u8> = plain.collect();
            let block = lz4_flex::block::compress(&plain);
            let packed = [&[BLOCK, 0xb8, 0x17], &block[..]].concat();
            prop_assert_eq!(unpack(&packed).unwrap().unwrap().0, plain);
        }

        /// Arbitrary input never panics.
        #[test]
        fn decompressing_arbitrary_bytes_does_not_panic(mut packed in prop::collection::vec(any::<u8>(), 30..400), way in 0x10u8..0x12) {
            packed.splice(..3, [way, 0xb8, 0x17]);
            let _ = unpack(&packed);
            let _ = unpack_prefix(&packed, 100);
        }
    }
}
