//! A Huffman coder that uses new code tables every few thousand bytes.

use super::code_lengths;
use super::code_lengths::{BITS, CodeLengths, WHOLE};
use crate::bytes::{DecodeError, Reader, Writer};

/// The block size in bytes. Each block has its own code tables.
const BLOCK_BYTES: usize = 16 << 10;

const _: () = assert!(BLOCK_BYTES <= code_lengths::COUNT_MAX);

/// The contexts that have their own code table. A byte's context has two bits: bit 0 is the top bit of the previous byte, and
/// bit 1 is the top bit of the byte before that. This gives the continuation bytes of varints and UTF-8 separate tables.
const KINDS: [usize; 3] = [0b00, 0b01, 0b11];

const KINDS_END: usize = 4;

/// The context (the top bits of the two previous bytes) that follows a multi-byte varint. It uses the code table of context
/// 0.
const AFTER_END: usize = 0b10;

/// The number of independent bit streams in a block. Decoding interleaves them, because within a stream each
/// code depends on the previous one.
const LANES: usize = 4;

/// The number of codes that always fit in one 64-bit read or write.
const AT_ONCE: usize = 5;

/// Block types: uncompressed and Huffman-coded.
const PLAIN: u8 = 0;

const CODED: u8 = 1;

/// Writes the length of `bytes`, followed by their blocks.
pub(super) fn write(out: &mut Writer, bytes: &[u8]) {
    out.varint(bytes.len() as u64);
    for part in bytes.chunks(BLOCK_BYTES) {
        if let Some(coded) = encode(part) {
            out.raw(&coded);
        } else {
            out.byte(PLAIN);
            out.raw(part);
        }
    }
}

/// Decodes the output of [`write()`] to at most `max` bytes. `codes` is a reusable buffer that starts empty.
pub(super) fn read(
    input: &mut Reader<'_>,
    max: usize,
    codes: &mut Vec<Code>,
) -> Result<Vec<u8>, DecodeError> {
    let len = input.varint()?;
    let len = usize::try_from(len).ok().filter(|&len| len <= max);
    let len = len.ok_or_else(|| input.error("invalid compressed data"))?;
    let mut out = vec![0; len];
    for part in out.chunks_mut(BLOCK_BYTES) {
        match input.byte()? {
            PLAIN => part.copy_from_slice(input.raw(part.len())?),
            CODED => decode(input, part, codes)?,
            _ => return Err(input.error("invalid compressed data")),
        }
    }
    Ok(out)
}

/// One row of 256 entries per Huffman code table. An index is `table * 256 + byte`.
type SymbolTable<T> = [T; KINDS_END * 256];

/// Given the `SymbolTable` index `place` of one byte, returns the offset of the code table to use for the next byte.
#[inline]
fn row_after(place: usize) -> usize {
    (place << 1) & ((KINDS_END - 1) << 8)
}

/// Returns the number of bytes per lane (independent bit stream) in a block of `part` bytes. The last lane may be shorter.
fn lane_len(part: usize) -> usize {
    part.div_ceil(LANES).max(1)
}

/// Encodes a block, or returns `None` if that saves no space.
fn encode(part: &[u8]) -> Option<Vec<u8>> {
    let lanes = part.chunks(lane_len(part.len()));
    if lanes.len() < LANES {
        return None;
    }
    let mut counts = [0; KINDS_END * 256];
    // In ASCII every high bit is 0, so only one code table is used. Skipping the table selection halves the time.
    let is_text = !cfg!(target_arch = "wasm32") && part.is_ascii();
    for lane in lanes.clone() {
        if is_text {
            count(lane, &mut counts, |_| 0);
        } else {
            count(lane, &mut counts, row_after);
        }
    }
    let (counts, _) = counts.as_chunks_mut::<256>();
    counts[0] = std::array::from_fn(|byte| counts[0][byte] + counts[AFTER_END][byte]);
    // A cheap lower bound rejects short or random input before any codes are built.
    let least = |kind: &usize| code_lengths::bits_min(&counts[*kind]);
    if !cfg!(target_arch = "wasm32")
        && KINDS.iter().map(least).sum::<usize>() / 8 + LANES >= part.len()
    {
        return None;
    }
    let mut halves = Vec::with_capacity(KINDS.len() * 256);
    // Each symbol's code and code length.
    let mut codes = [(0u16, 0u16); KINDS_END * 256];
    for kind in KINDS {
        let widths = CodeLengths::from_counts(&counts[kind]);
        CodeLengths::write(widths.as_ref(), &mut halves);
        let Some(widths) = widths else { continue };
        widths.each_code(|byte, bits, start| {
            codes[kind << 8 | usize::from(byte)] = ((start >> (BITS - bits)) as u16, bits as u16);
        });
    }
    codes.copy_within(..256, AFTER_END << 8);
    let mut out = Writer::after(Vec::with_capacity(part.len() + halves.len()));
    out.byte(CODED);
    for pair in halves.chunks(2) {
        out.byte(pair[0] | pair.get(1).map_or(0, |half| half << 4));
    }
    let mut bytes = Vec::new();
    for lane in lanes {
        // Leave slack, because `write_lane` stores eight bytes at a time.
        bytes.resize(lane.len() * BITS as usize / 8 + 16, 0);
        let len = if is_text {
            write_lane(lane, &codes, &mut bytes, |_| 0)
        } else {
            write_lane(lane, &codes, &mut bytes, row_after)
        };
        out.bytes(&bytes[..len]);
    }
    (out.len() <= part.len()).then(|| out.into_vec())
}

/// Counts byte frequencies separately for each code table. `row_after` returns the offset of the table for the next byte.
fn count(lane: &[u8], counts: &mut SymbolTable<u32>, row_after: impl Fn(usize) -> usize) {
    let mut row = 0;
    for &byte in lane {
        let place = row | usize::from(byte);
        counts[place % counts.len()] += 1;
        row = row_after(place);
    }
}

/// Encodes one of a block's independent bit streams and returns its length in bytes.
fn write_lane(
    lane: &[u8],
    codes: &SymbolTable<(u16, u16)>,
    out: &mut [u8],
    row_after: impl Fn(usize) -> usize,
) -> usize {
    let (mut at, mut row, mut word, mut bits) = (0, 0, 0, 0);
    let mut put = |some: &[u8]| {
        for &byte in some {
            let place = row | usize::from(byte);
            let (code, more) = codes[place % codes.len()];
            word = word << (more % 64) | u64::from(code);
            bits += u32::from(more);
            row = row_after(place);
        }
        let whole = word << 1 << (63 - bits);
        out[at..at + 8].copy_from_slice(&whole.to_be_bytes());
        // Advance by whole bytes only. The next store rewrites the partly filled last byte.
        at += bits as usize / 8;
        bits %= 8;
    };
    // Fixed-size chunks let the compiler unroll the loop.
    let (whole, rest) = if cfg!(target_arch = "wasm32") {
        (&[][..], lane)
    } else {
        lane.as_chunks::<AT_ONCE>()
    };
    for some in whole {
        put(some);
    }
    rest.chunks(AT_ONCE).for_each(put);
    at + usize::from(bits > 0)
}

/// Decodes a block into `part`. `codes` is a reusable buffer.
fn decode(
    input: &mut Reader<'_>,
    part: &mut [u8],
    codes: &mut Vec<Code>,
) -> Result<(), DecodeError> {
    if codes.is_empty() {
        *codes = vec![0; KINDS_END * WHOLE];
    }
    let mut half = None;
    for kind in KINDS {
        let codes = &mut codes[kind * WHOLE..][..WHOLE];
        let Some(widths) = CodeLengths::read(input, &mut half)? else {
            codes.fill(0);
            continue;
        };
        widths.each_code(|byte, bits, start| {
            codes[start..][..WHOLE >> bits].fill(code(byte, bits, kind));
        });
    }
    let codes: &Codes = codes[..]
        .try_into()
        .expect("the table was resized to this length");
    // Each bit stream may read ahead past its own end. Those bits are either unused, or the block is rejected.
    let bytes = input.clone().rest();
    let (mut lanes, mut ends) = ([Lane::NEW; LANES], [0; LANES]);
    for (lane, end) in lanes.iter_mut().zip(&mut ends) {
        let len = input.bytes()?.len();
        *end = bytes.len() - input.remaining();
        lane.from = *end - len;
    }
    let mut outs = part.chunks_mut(lane_len(part.len()));
    let mut outs: [_; LANES] = std::array::from_fn(|_| outs.next().unwrap_or_default());
    // Fixed-size chunks let the compiler unroll the loop.
    if !cfg!(target_arch = "wasm32") {
        let rounds = outs[LANES - 1].len() / AT_ONCE;
        let mut whole = outs
            .each_mut()
            .map(|out| &mut out.as_chunks_mut::<AT_ONCE>().0[..rounds]);
        for round in 0..rounds {
            for lane in &mut lanes {
                lane.fill(bytes);
            }
            for at in 0..AT_ONCE {
                for (lane, out) in lanes.iter_mut().zip(&mut whole) {
                    out[round][at] = lane.next(codes);
                }
            }
        }
        outs = outs.map(|out| &mut out[rounds * AT_ONCE..]);
    }
    let mut outs = outs.map(|out| out.chunks_mut(AT_ONCE));
    while outs[0].len() > 0 {
        for (lane, out) in lanes.iter_mut().zip(&mut outs) {
            lane.read(bytes, codes, out.next().unwrap_or_default());
        }
    }
    let mut lanes = lanes.iter().zip(ends);
    if lanes.any(|(lane, end)| lane.from + lane.taken().div_ceil(8) != end) {
        return Err(input.error("invalid compressed data"));
    }
    Ok(())
}

/// The Huffman decoding tables. An index consists of the table number and the next [`BITS`] input bits.
type Codes = [Code; KINDS_END * WHOLE];

/// A decoding table entry. From the lowest bit up, it packs the code length, the decoded byte and, at bit [`AFTER`],
/// the offset of the table for the next byte.
pub(super) type Code = u32;

/// The shift that extracts a [`Code`]'s table offset. Any value of the remaining bits is a valid index into [`Codes`].
const AFTER: u32 = Code::BITS - (KINDS_END * WHOLE).ilog2();

fn code(byte: u8, bits: u32, kind: usize) -> Code {
    let next = if byte < 128 {
        0
    } else {
        row_after(kind << 8 | usize::from(byte)) >> 8
    };
    (next as u32) << (AFTER + BITS) | u32::from(byte) << 8 | bits
}

/// The reader for one of a block's independent bit streams.
#[derive(Clone, Copy)]
struct Lane {
    /// The input offset from which `word` was loaded.
    from: usize,
    /// The unread bits, ended by a sentinel bit that tracks how many were consumed.
    word: u64,
    /// The decoding table entry of the previous byte, which selects the code table for the next byte.
    code: Code,
}

impl Lane {
    const NEW: Self = Self {
        from: 0,
        word: 1,
        code: 0,
    };

    /// Returns the number of consumed bits in `word`.
    #[inline(always)]
    fn taken(&self) -> usize {
        self.word.trailing_zeros() as usize
    }

    /// Loads enough bits for the next [`AT_ONCE`] codes.
    #[inline(always)]
    fn fill(&mut self, bytes: &[u8]) {
        let taken = self.taken();
        self.from += taken / 8;
        let word = match bytes.get(self.from..self.from + 8) {
            Some(next) => *next
                .first_chunk()
                .expect("the slice has the requested length"),
            None => last_word(bytes, self.from),
        };
        self.word = (u64::from_be_bytes(word) | 1) << (taken % 8);
    }

    /// Decodes one byte from the loaded bits.
    #[inline(always)]
    fn next(&mut self, codes: &Codes) -> u8 {
        self.code = codes[(self.code >> AFTER) as usize | (self.word >> (64 - BITS)) as usize];
        self.word = self.word.wrapping_shl(self.code);
        (self.code >> 8) as u8
    }

    /// Fills `out`, which holds at most [`AT_ONCE`] bytes.
    #[cfg_attr(target_arch = "wasm32", inline(never))]
    fn read(&mut self, bytes: &[u8], codes: &Codes, out: &mut [u8]) {
        let mut lane = *self;
        lane.fill(bytes);
        for byte in out {
            *byte = lane.next(codes);
        }
        *self = lane;
    }
}

/// Returns the bytes from offset `from` to the end, padded with zeros.
#[cold]
fn last_word(bytes: &[u8], from: usize) -> [u8; 8] {
    let bytes = bytes.get(from..).unwrap_or_default();
    let mut last = [0; 8];
    last[..bytes.len()].copy_from_slice(bytes);
    last
}

#[cfg(test)]
mod tests {

    use super::*;
    use proptest::prelude::*;

    fn written(bytes: &[u8]) -> Vec<u8> {
        let mut out = Writer::new();
        write(&mut out, bytes);
        out.into_vec()
    }

    fn read_all(written: &[u8], max: usize) -> Result<Vec<u8>, DecodeError> {
        let mut input = Reader::new(written);
        let bytes = read(&mut input, max, &mut Vec::new())?;
        assert_eq!(input.rest(), []);
        Ok(bytes)
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Covers skewed byte frequencies and blocks of any length.
        #[test]
        fn bytes_with_skewed_frequencies_round_trip(
            kinds in prop::collection::vec((any::<u8>(), 1usize..3_000), 0..20),
            seed in any::<usize>(),
        ) {
            let runs = kinds.iter().map(|&(byte, count)| vec![byte; count]);
            let sorted: Vec<u8> = runs.collect::<Vec<_>>().concat();
            // Shuffle with a prime stride that divides no length here, so that each index occurs once.
            let places = (0..sorted.len()).map(|at| (at * 1_000_003 + seed % 9_973) % sorted.len());
            let bytes: Vec<u8> = places.map(|place| sorted[place]).collect();
            let written = written(&bytes);
            prop_assert!(written.len() <= bytes.len() + 3 + bytes.len().div_ceil(BLOCK_BYTES));
            prop_assert_eq!(read_all(&written, bytes.len()).unwrap(), bytes.clone());
            prop_assert!(bytes.is_empty() || read_all(&written, bytes.len() - 1).is_err());
        }
    }

    /// With Fibonacci frequencies, an unlimited code for the rarest byte would have 17 bits.
    #[test]
    fn input_that_hits_code_length_limit_round_trips() {
        let mut counts = vec![1, 1];
        while counts.len() < 18 {
            counts.push(counts[counts.len() - 1] + counts[counts.len() - 2]);
        }
        let runs = (b'a'..)
            .zip(&counts)
            .map(|(byte, &count)| vec![byte; count]);
        let bytes = runs.collect::<Vec<_>>().concat();
        let written = written(&bytes);
        // These frequencies need about 2.6 bits per byte.
        assert!(written.len() < bytes.len() / 3 + 40, "{}", written.len());
        assert_eq!(read_all(&written, bytes.len()).unwrap(), bytes);
    }

    #[test]
    fn single_repeated_byte_compresses_to_almost_nothing() {
        let bytes = vec![200; 5 * BLOCK_BYTES];
        let written = written(&bytes);
        assert!(written.len() < 5 * 20, "{}", written.len());
        assert_eq!(read_all(&written, bytes.len()).unwrap(), bytes);
    }
}
