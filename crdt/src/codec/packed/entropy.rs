//! Bytes in as few bits as their frequencies allow, a whole number for each: Huffman codes, new ones for every few
//! thousand bytes.
//!
//! Sources: D. A. Huffman, "A Method for the Construction of Minimum-Redundancy Codes", 1952; codes that follow from their
//! lengths: E. S. Schwartz, B. Kallick, "Generating a canonical prefix encoding", 1964.

use crate::codec::varint::{DecodeError, Reader, Writer};
use crate::ordered;

/// So many bytes have codes of their own.
const PART: usize = 16 << 10;
/// The longest code has so many bits.
const BITS: u32 = 11;
const WHOLE: usize = 1 << BITS;
/// A byte has another code after one of 128 and more, and after two: so long numbers and characters go on. These are
/// numbers of two bits, each of which follows from the one before by little.
const KINDS: [usize; 3] = [0, 1, 3];
const KINDS_END: usize = 4;
/// A part is read at so many places in turn, as each code has to wait for the one before it.
const LANES: usize = 4;
/// So many codes are in what is read at once.
const AT_ONCE: usize = 5;

/// Parts that stand there as they are, and those that do not.
const PLAIN: u8 = 0;
const CODED: u8 = 1;

/// How many of the [`WHOLE`] begin with each byte's code: a power of two, of which it is one more than the exponent, and 0
/// where it has none. A byte that is the only one has no bits, and all of them.
type Widths = [u8; 256];

/// In place of a width: that no byte has any.
const NONE: u8 = 15;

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

/// Reads what [`write`] has written, `max` bytes at most. `codes` is room to work in, empty at first.
pub(super) fn read(
    input: &mut Reader<'_>,
    max: usize,
    codes: &mut Vec<Code>,
) -> Result<Vec<u8>, DecodeError> {
    let len = input.varint()?;
    let len = usize::try_from(len).ok().filter(|&len| len <= max);
    let len = len.ok_or_else(|| input.error("not compressed as it says"))?;
    let mut out = vec![0; len];
    for part in out.chunks_mut(PART) {
        match input.byte()? {
            PLAIN => part.copy_from_slice(input.raw(part.len())?),
            CODED => decode(input, part, codes)?,
            _ => return Err(input.error("not compressed as it says")),
        }
    }
    Ok(out)
}

/// Of which kind a byte is that comes after such a one.
#[inline]
fn kind_after(byte: u8, kind: usize) -> usize {
    // Without a branch, since nobody can guess which it is.
    let after_long = usize::from(byte >> 7).wrapping_neg();
    (2 * kind + 1) & (KINDS_END - 1) & after_long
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
    let mut counts = [[0; 256]; KINDS_END];
    // In text all are of one kind, which saves half of the time.
    let is_text = !cfg!(target_arch = "wasm32") && part.is_ascii();
    for lane in lanes.clone() {
        if is_text {
            count(lane, &mut counts, |_, _| 0);
        } else {
            count(lane, &mut counts, kind_after);
        }
    }
    let mut halves = Vec::new();
    // Of each byte its code, and how many bits that has.
    let mut codes = [(0u16, 0u16); KINDS_END * 256];
    for kind in KINDS {
        let widths = widths(&counts[kind]);
        write_widths(&mut halves, &widths);
        for (byte, start) in starts(&widths) {
            let short = u16::from(widths[byte]) - 1;
            codes[kind * 256 + byte] = ((start >> short) as u16, BITS as u16 - short);
        }
    }
    let mut out = Writer::new();
    out.byte(CODED);
    for pair in halves.chunks(2) {
        out.byte(pair[0] | pair.get(1).map_or(0, |half| half << 4));
    }
    let mut bytes = Vec::new();
    for lane in lanes {
        // Eight bytes are written at once.
        bytes.resize(lane.len() * BITS as usize / 8 + 16, 0);
        let len = if is_text {
            write_lane(lane, &codes, &mut bytes, |_, _| 0)
        } else {
            write_lane(lane, &codes, &mut bytes, kind_after)
        };
        out.bytes(&bytes[..len]);
    }
    (out.len() <= part.len()).then(|| out.into_vec())
}

/// Counts how often each byte comes; `kind_after` as the function of that name.
fn count(
    lane: &[u8],
    counts: &mut [[u32; 256]; KINDS_END],
    kind_after: impl Fn(u8, usize) -> usize,
) {
    let mut kind = 0;
    for &byte in lane {
        counts[kind % KINDS_END][usize::from(byte)] += 1;
        kind = kind_after(byte, kind);
    }
}

/// Writes the codes of a lane; gives how many bytes they take.
fn write_lane(
    lane: &[u8],
    codes: &[(u16, u16); KINDS_END * 256],
    out: &mut [u8],
    kind_after: impl Fn(u8, usize) -> usize,
) -> usize {
    let (mut at, mut kind, mut word, mut bits) = (0, 0, 0, 0);
    let mut put = |some: &[u8]| {
        for &byte in some {
            let (code, more) = codes[(kind * 256 + usize::from(byte)) % codes.len()];
            word = word << (more % 64) | u64::from(code);
            bits += u32::from(more);
            kind = kind_after(byte, kind);
        }
        let whole = word << 1 << (63 - bits);
        out[at..at + 8].copy_from_slice(&whole.to_be_bytes());
        // What is in no whole byte is written again.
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
        let widths = read_widths(input, &mut half)?;
        if widths == [0; 256] {
            codes.fill(0);
            continue;
        }
        for (byte, start) in starts(&widths) {
            let short = widths[byte] - 1;
            codes[start..start + (1 << short)].fill(code(
                byte as u8,
                BITS - u32::from(short),
                kind,
            ));
        }
    }
    let codes: &Codes = codes[..].try_into().expect("made so long");
    let mut lanes = [Lane::default(); LANES];
    for lane in &mut lanes {
        lane.bytes = input.bytes()?;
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
            for (lane, out) in lanes.iter_mut().zip(&mut whole) {
                lane.read(codes, &mut out[round]);
            }
        }
        outs = outs.map(|out| &mut out[rounds * AT_ONCE..]);
    }
    let mut outs = outs.map(|out| out.chunks_mut(AT_ONCE));
    while outs[0].len() > 0 {
        for (lane, out) in lanes.iter_mut().zip(&mut outs) {
            lane.read(codes, out.next().unwrap_or_default());
        }
    }
    if lanes
        .iter()
        .any(|lane| lane.at.div_ceil(8) != lane.bytes.len())
    {
        return Err(input.error("not compressed as it says"));
    }
    Ok(())
}

/// For each kind, and whatever comes next, what begins there.
type Codes = [Code; KINDS_END * WHOLE];

/// From the lowest bits up: how many bits a byte's code has, the byte, and in the upper half where among the [`Codes`] those begin
/// that come after it.
pub(super) type Code = u32;

fn code(byte: u8, bits: u32, kind: usize) -> Code {
    (kind_after(byte, kind) as u32) << (16 + BITS) | u32::from(byte) << 8 | bits
}

/// Where a lane is read.
#[derive(Clone, Copy, Default)]
struct Lane<'a> {
    bytes: &'a [u8],
    /// How many bits were read.
    at: usize,
    /// Where the codes of the next byte begin.
    codes: usize,
}

impl Lane<'_> {
    /// Reads as many bytes as there is room for, [`AT_ONCE`] at most.
    #[cfg_attr(target_arch = "wasm32", inline(never))]
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn read(&mut self, codes: &Codes, out: &mut [u8]) {
        let from = self.at / 8;
        let word = match self.bytes.get(from..from + 8) {
            Some(next) => *next.first_chunk().expect("so many were asked for"),
            None => last_word(self.bytes, from),
        };
        let mut word = u64::from_be_bytes(word) << (self.at % 8);
        // Of whole codes the sum has that of their bits in its lowest byte.
        let (mut next, mut sum) = (self.codes, 0u32);
        for byte in out {
            let code = codes[(next | (word >> (64 - BITS)) as usize) % codes.len()];
            *byte = (code >> 8) as u8;
            next = (code >> 16) as usize;
            word = word.wrapping_shl(code);
            sum = sum.wrapping_add(code);
        }
        self.codes = next;
        self.at += usize::from(sum as u8);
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

/// Where the code of each byte that has one begins among the [`WHOLE`]: the widest first.
fn starts(widths: &Widths) -> impl Iterator<Item = (usize, usize)> + '_ {
    let mut next = [0; 16];
    for &width in widths.iter().filter(|&&width| width > 0) {
        next[usize::from(width) - 1] += 1 << (width - 1);
    }
    let mut end = 0;
    for next in next.iter_mut().rev() {
        end += std::mem::replace(next, end);
    }
    let widths = widths.iter().enumerate().filter(|(_, &width)| width > 0);
    widths.map(move |(byte, &width)| {
        let next = &mut next[usize::from(width) - 1];
        *next += 1 << (width - 1);
        (byte, *next - (1 << (width - 1)))
    })
}

/// The best widths for bytes that come so often. O(n log n).
fn widths(counts: &[u32; 256]) -> Widths {
    let mut widths = [0; 256];
    let bytes = (0..256).filter(|&byte| counts[byte] > 0);
    let mut leaves: Vec<(u32, usize)> = bytes.map(|byte| (counts[byte], byte)).collect();
    ordered::sort(&mut leaves);
    while !leaves.is_empty() {
        let depths = depths(&leaves);
        if depths.iter().all(|&depth| depth <= BITS) {
            for (&(_, byte), depth) in leaves.iter().zip(depths) {
                widths[byte] = (BITS + 1 - depth) as u8;
            }
            break;
        }
        // The rare ones are taken to come more often, until no code is too long.
        for (count, _) in &mut leaves {
            *count = *count / 2 + 1;
        }
    }
    widths
}

/// How many bits each of these has, the rarest first: again and again the two rarest become one.
fn depths(leaves: &[(u32, usize)]) -> Vec<u32> {
    let mut counts: Vec<u32> = leaves.iter().map(|&(count, _)| count).collect();
    let all = 2 * leaves.len() - 1;
    let mut above = vec![0; all];
    // What was made one is in order too.
    let (mut leaf, mut made) = (0, leaves.len());
    for new in leaves.len()..all {
        let mut both = 0;
        for _ in 0..2 {
            let is_leaf = leaf < leaves.len() && (made == new || counts[leaf] <= counts[made]);
            let next = if is_leaf { &mut leaf } else { &mut made };
            both += counts[*next];
            above[*next] = new;
            *next += 1;
        }
        counts.push(both);
    }
    let mut depths = vec![0; all];
    for at in (0..all - 1).rev() {
        depths[at] = depths[above[at]] + 1;
    }
    depths.truncate(leaves.len());
    depths
}

/// How many bytes without a code half a byte stands for.
fn gap(half: u8) -> usize {
    let half = usize::from(half);
    if half < 8 {
        half + 1
    } else {
        (half - 7) * 16
    }
}

/// One after the other, each in half a byte, until nothing is left; after a 0, how many have none.
fn write_widths(out: &mut Vec<u8>, widths: &Widths) {
    if widths.iter().all(|&width| width == 0) {
        out.push(NONE);
        return;
    }
    let (mut rest, mut left) = (&widths[..], WHOLE);
    while left > 0 {
        let width = rest[0];
        out.push(width);
        let mut count = 1;
        if width > 0 {
            left -= 1 << (width - 1);
        } else {
            let more = rest.iter().take_while(|&&width| width == 0).count();
            let half = if more < 16 {
                more.min(8) - 1
            } else {
                (more / 16 + 7).min(15)
            } as u8;
            out.push(half);
            count = gap(half);
        }
        rest = &rest[count..];
    }
}

fn read_widths(input: &mut Reader<'_>, half: &mut Option<u8>) -> Result<Widths, DecodeError> {
    let mut next = || {
        half.take().map_or_else(
            || {
                let byte = input.byte()?;
                *half = Some(byte >> 4);
                Ok(byte & 0xf)
            },
            Ok,
        )
    };
    let (mut widths, mut at, mut left) = ([0; 256], 0, WHOLE);
    while left > 0 {
        let width = next()?;
        if width == NONE && at == 0 {
            break;
        }
        if width == 0 {
            at += gap(next()?);
            continue;
        }
        let rest = left.checked_sub(1 << (width - 1));
        let place = widths.get_mut(at).zip(rest);
        let Some((place, rest)) = place else {
            return Err(input.error("not compressed as it says"));
        };
        (*place, left) = (width, rest);
        at += 1;
    }
    Ok(widths)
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
