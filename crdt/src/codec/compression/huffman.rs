//! A Huffman coder that uses new code tables every few thousand bytes.

use super::code_lengths;
use super::code_lengths::{Widths, BITS, WHOLE};
use crate::bytes::{DecodeError, Reader, Writer};

/// So many bytes have codes of their own.
const PART: usize = 16 << 10;

const _: () = assert!(PART <= code_lengths::COUNT_MAX);

/// A byte has another code after one of 128 and more, and after two: so long numbers and characters go on. Its kind is the
/// highest bits of the two before it, the nearer one lowest.
const KINDS: [usize; 3] = [0b00, 0b01, 0b11];

const KINDS_END: usize = 4;

/// The kind after the last byte of such a number, which has the codes of the first.
const AFTER_END: usize = 0b10;

/// A part is read at so many places in turn, as each code has to wait for the one before it.
const LANES: usize = 4;

/// So many codes are in what is read at once.
const AT_ONCE: usize = 5;

/// Parts that stand there as they are, and those that do not.
const PLAIN: u8 = 0;

const CODED: u8 = 1;

/// Appends bytes, with their length.
pub(super) fn write(out: &mut Writer, bytes: &[u8]) {
    out.varint(bytes.len() as u64);
    for part in bytes.chunks(PART) {
        if let Some(coded) = encode(part) {
            out.raw(&coded);
        } else {
            out.byte(PLAIN);
            out.raw(part);
        }
    }
}

/// Reads what [`write()`] has written, `max` bytes at most. `codes` is room to work in, empty at first.
pub(super) fn read(
    input: &mut Reader<'_>,
    max: usize,
    codes: &mut Vec<Code>,
) -> Result<Vec<u8>, DecodeError> {
    let len = input.varint()?;
    let len = usize::try_from(len).ok().filter(|&len| len <= max);
    let len = len.ok_or_else(|| input.error("invalid compressed data"))?;
    let mut out = vec![0; len];
    for part in out.chunks_mut(PART) {
        match input.byte()? {
            PLAIN => part.copy_from_slice(input.raw(part.len())?),
            CODED => decode(input, part, codes)?,
            _ => return Err(input.error("invalid compressed data")),
        }
    }
    Ok(out)
}

/// A table indexed by context kind (high bits) and byte (low bits).
type SymbolTable<T> = [T; KINDS_END * 256];

/// Where the places of the next byte begin, after the one that has this.
#[inline]
fn row_after(place: usize) -> usize {
    (place << 1) & ((KINDS_END - 1) << 8)
}

/// How many bytes of a part are in a lane; the last has fewer.
fn lane_len(part: usize) -> usize {
    part.div_ceil(LANES).max(1)
}

/// A part; `None` if it gets no smaller.
fn encode(part: &[u8]) -> Option<Vec<u8>> {
    let lanes = part.chunks(lane_len(part.len()));
    if lanes.len() < LANES {
        return None;
    }
    let mut counts = [0; KINDS_END * 256];
    // In text all are of one kind, which saves half of the time.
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
    // Of each byte its code, and how many bits that has.
    let mut codes = [(0u16, 0u16); KINDS_END * 256];
    for kind in KINDS {
        let widths = Widths::of(&counts[kind]);
        Widths::write(widths.as_ref(), &mut halves);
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
        // Eight bytes are written at once.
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

/// Counts how often each byte comes; `row_after` as the function of that name.
fn count(lane: &[u8], counts: &mut SymbolTable<u32>, row_after: impl Fn(usize) -> usize) {
    let mut row = 0;
    for &byte in lane {
        let place = row | usize::from(byte);
        counts[place % counts.len()] += 1;
        row = row_after(place);
    }
}

/// Writes the codes of a lane; gives how many bytes they take.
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
        // The partial last byte is rewritten.
        at += bits as usize / 8;
        bits %= 8;
    };
    // Where it is known to be so many, there is no loop.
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

/// Reads a part into its place; `codes` is room to work in.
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
        let Some(widths) = Widths::read(input, &mut half)? else {
            codes.fill(0);
            continue;
        };
        widths.each_code(|byte, bits, start| {
            codes[start..][..WHOLE >> bits].fill(code(byte, bits, kind));
        });
    }
    let codes: &Codes = codes[..].try_into().expect("made so long");
    // Bits past the end of a lane are either unused or rejected.
    let bytes = input.clone().rest();
    let (mut lanes, mut ends) = ([Lane::NEW; LANES], [0; LANES]);
    for (lane, end) in lanes.iter_mut().zip(&mut ends) {
        let len = input.bytes()?.len();
        *end = bytes.len() - input.remaining();
        lane.from = *end - len;
    }
    let mut outs = part.chunks_mut(lane_len(part.len()));
    let mut outs: [_; LANES] = std::array::from_fn(|_| outs.next().unwrap_or_default());
    // Where it is known to be so many, there is no loop.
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

/// The decoding table, indexed by context kind and the next input bits.
type Codes = [Code; KINDS_END * WHOLE];

/// From the low bits: the code length, the byte and, from [`AFTER`], the table offset of the next
/// context.
pub(super) type Code = u32;

/// Whatever is in the bits from here on lies among the [`Codes`].
const AFTER: u32 = Code::BITS - (KINDS_END * WHOLE).ilog2();

fn code(byte: u8, bits: u32, kind: usize) -> Code {
    let next = if byte < 128 {
        0
    } else {
        row_after(kind << 8 | usize::from(byte)) >> 8
    };
    (next as u32) << (AFTER + BITS) | u32::from(byte) << 8 | bits
}

/// The bit reader of one lane.
#[derive(Clone, Copy)]
struct Lane {
    /// Which eight bytes were read last.
    from: usize,
    /// The unread bits, ended by a sentinel bit that tracks how many were consumed.
    word: u64,
    /// That of the byte before.
    code: Code,
}

impl Lane {
    const NEW: Self = Self {
        from: 0,
        word: 1,
        code: 0,
    };

    /// How many bits of the word were taken.
    #[inline(always)]
    fn taken(&self) -> usize {
        self.word.trailing_zeros() as usize
    }

    /// Gets the bits of the next [`AT_ONCE`] bytes.
    #[inline(always)]
    fn fill(&mut self, bytes: &[u8]) {
        let taken = self.taken();
        self.from += taken / 8;
        let word = match bytes.get(self.from..self.from + 8) {
            Some(next) => *next.first_chunk().expect("so many were asked for"),
            None => last_word(bytes, self.from),
        };
        self.word = (u64::from_be_bytes(word) | 1) << (taken % 8);
    }

    /// The next of these.
    #[inline(always)]
    fn next(&mut self, codes: &Codes) -> u8 {
        self.code = codes[(self.code >> AFTER) as usize | (self.word >> (64 - BITS)) as usize];
        self.word = self.word.wrapping_shl(self.code);
        (self.code >> 8) as u8
    }

    /// Reads as many bytes as there is room for, [`AT_ONCE`] at most.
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

/// The last bytes from one on, and nothing after them.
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
        assert!(input.rest().is_empty());
        Ok(bytes)
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Some bytes come often and some hardly ever, in parts of any length.
        #[test]
        fn whatever_is_written_comes_back(
            kinds in prop::collection::vec((any::<u8>(), 1usize..3_000), 0..20),
            seed in any::<usize>(),
        ) {
            let runs = kinds.iter().map(|&(byte, count)| vec![byte; count]);
            let sorted: Vec<u8> = runs.collect::<Vec<_>>().concat();
            // A prime that no length here is a multiple of: each place comes once.
            let places = (0..sorted.len()).map(|at| (at * 1_000_003 + seed % 9_973) % sorted.len());
            let bytes: Vec<u8> = places.map(|place| sorted[place]).collect();
            let written = written(&bytes);
            prop_assert!(written.len() <= bytes.len() + 3 + bytes.len().div_ceil(PART));
            prop_assert_eq!(read_all(&written, bytes.len()).unwrap(), bytes.clone());
            prop_assert!(bytes.is_empty() || read_all(&written, bytes.len() - 1).is_err());
        }
    }

    /// The best code for the rarest would have 17 bits: each comes as often as the two before it.
    #[test]
    fn no_code_is_too_long() {
        let mut counts = vec![1, 1];
        while counts.len() < 18 {
            counts.push(counts[counts.len() - 1] + counts[counts.len() - 2]);
        }
        let runs = (b'a'..)
            .zip(&counts)
            .map(|(byte, &count)| vec![byte; count]);
        let bytes = runs.collect::<Vec<_>>().concat();
        let written = written(&bytes);
        // 2.6 bits each.
        assert!(written.len() < bytes.len() / 3 + 40, "{}", written.len());
        assert_eq!(read_all(&written, bytes.len()).unwrap(), bytes);
    }

    #[test]
    fn one_byte_again_and_again_takes_none() {
        let bytes = vec![200; 5 * PART];
        let written = written(&bytes);
        assert!(written.len() < 5 * 20, "{}", written.len());
        assert_eq!(read_all(&written, bytes.len()).unwrap(), bytes);
    }
}
