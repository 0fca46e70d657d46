//! Computes, writes and reads Huffman code lengths. This runs every few thousand bytes, so it
//! avoids allocation and data-dependent branches.
//!
//! Sources: D. A. Huffman, "A Method for the Construction of Minimum-Redundancy Codes", 1952; J.
//! van Leeuwen, "On the construction of Huffman trees", 1976 (two queues); E. S. Schwartz, B.
//! Kallick, "Generating a canonical prefix encoding", 1964.

use crate::bytes::{DecodeError, Reader};

/// The maximum code length in bits.
pub(super) const BITS: u32 = 11;

/// The size of the code space: the number of [`BITS`]-bit patterns.
pub(super) const WHOLE: usize = 1 << BITS;

/// The nibble that encodes an empty table.
const NONE: u8 = 15;

/// The digit size in bits of the two-pass radix sort of counts.
const DIGIT: u32 = 7;

/// The largest count that the radix sort supports.
pub(super) const COUNT_MAX: usize = 1 << (2 * DIGIT);

/// The code length of each byte, stored as a weight: `BITS + 1 - length`, or 0 if the byte has no code. A
/// code of weight w covers 2^(w − 1) of the [`WHOLE`] code space.
pub(super) struct CodeLengths([u8; 256]);

impl CodeLengths {
    /// Computes Huffman code lengths from byte frequencies of at most [`COUNT_MAX`]. Returns `None` if all are zero.
    pub(super) fn from_counts(counts: &[u32; 256]) -> Option<Self> {
        // Each sort key holds `count - 1`, with the byte in the low eight bits.
        let (mut all, mut len) = ([0; 256], 0);
        for (byte, &count) in (0..).zip(counts) {
            all[len % 256] = count.wrapping_sub(1) << 8 | byte;
            len += usize::from(count > 0);
        }
        if len == 0 {
            return None;
        }
        let (all, other) = (&mut all[..len], &mut [0; 256][..len]);
        sort_by_digit(all, other, 8);
        sort_by_digit(other, all, 8 + DIGIT);
        let (mut widths, mut rarest) = ([0; 256], all.iter());
        for (width, &count) in (1..).zip(lengths(all).iter().rev()) {
            for &one in rarest.by_ref().take(count) {
                widths[usize::from(one as u8)] = width;
            }
        }
        Some(Self(widths))
    }

    /// Visits the canonical codes, shortest first. Passes the byte, the code length, and the first
    /// [`BITS`]-bit pattern that starts with the code.
    #[inline]
    pub(super) fn each_code(&self, mut each: impl FnMut(u8, u32, usize)) {
        let (mut all, mut lens) = ([[0; 256]; 16], [0; 16]);
        for (eighth, some) in (0u8..).zip(self.0.as_chunks::<8>().0) {
            // Skip eight unused byte values at once. In text and in small numbers, most byte values never occur.
            if *some == [0; 8] {
                continue;
            }
            for (at, &width) in (0..).zip(some) {
                let width = usize::from(width % 16);
                all[width][lens[width] % 256] = 8 * eighth + at;
                lens[width] += 1;
            }
        }
        let mut start = 0;
        for bits in 0..=BITS {
            let width = (BITS + 1 - bits) as usize;
            for &byte in &all[width][..lens[width]] {
                each(byte, bits, start);
                start += WHOLE >> bits;
            }
        }
    }

    /// Serializes the code lengths as one nibble per byte value, until the codes fill the code space. A zero nibble is
    /// followed by a nibble that encodes how many consecutive byte values have no code.
    pub(super) fn write(widths: Option<&Self>, out: &mut Vec<u8>) {
        let Some(Self(widths)) = widths else {
            return out.push(NONE);
        };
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

    /// Reads the output of [`Self::write`]. `half` holds the unread nibble of the last input byte.
    pub(super) fn read(
        input: &mut Reader<'_>,
        half: &mut Option<u8>,
    ) -> Result<Option<Self>, DecodeError> {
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
                return Ok(None);
            }
            if width == 0 {
                at += gap(next()?);
                continue;
            }
            let rest = left.checked_sub(1 << (width - 1));
            let place = widths.get_mut(at).zip(rest);
            let Some((place, rest)) = place else {
                return Err(input.error("invalid compressed data"));
            };
            (*place, left) = (width, rest);
            at += 1;
        }
        Ok(Some(Self(widths)))
    }
}

/// Returns a lower bound in bits for the encoded bytes plus their table. `counts` must total at most [`COUNT_MAX`].
///
/// The average code length is at least the Shannon entropy. That is at least the order-2 entropy, which takes
/// only one logarithm: A. Rényi, "On Measures of Entropy and Information", 1961.
pub(super) fn bits_min(counts: &[u32; 256]) -> usize {
    const FRACTION: u32 = 7;
    let (mut all, mut squares, mut different) = (0, 0, 0);
    for &count in counts {
        all += count;
        squares += count * count;
        different += u32::from(count > 0);
    }
    // `even` is the number of equally likely symbols that would have the same order-2 entropy as the input. It is a
    // fixed-point number of at most 256.
    let even = (u64::from(all * all) << FRACTION).checked_div(squares.into());
    let eighths = even.map_or(0, |even| u128::from(even).pow(8).ilog2() - 8 * FRACTION);
    (all * eighths / 8 + 4 * different) as usize
}

/// A stable counting sort by the digit that starts at bit `shift`.
fn sort_by_digit(from: &[u32], to: &mut [u32], shift: u32) {
    let digit = |number: u32| (number >> shift) as usize % (1 << DIGIT);
    let (mut starts, mut end) = ([0u16; 1 << DIGIT], 0);
    for &number in from {
        starts[digit(number)] += 1;
    }
    for count in &mut starts {
        end += std::mem::replace(count, end);
    }
    for &number in from {
        let start = &mut starts[digit(number)];
        to[usize::from(*start)] = number;
        *start += 1;
    }
}

/// Returns the number of codes of each length. `leaves` holds the sort keys, rarest first. Huffman's
/// algorithm repeatedly merges the two rarest nodes.
fn lengths(leaves: &[u32]) -> [usize; BITS as usize + 1] {
    // Merged nodes are created in ascending order of count. Unused entries hold `u32::MAX`, so they are never picked.
    let (mut made, mut above) = ([u32::MAX; 256], [0u8; 256]);
    let (mut leaf, mut next) = (0, 0);
    let nodes = leaves.len() - 1;
    for new in 0..nodes {
        let mut both = 0;
        for _ in 0..2 {
            let count = leaves.get(leaf).map_or(u32::MAX, |one| (one >> 8) + 1);
            let is_leaf = count <= made[next % 256];
            both += count.min(made[next % 256]);
            // Store the parent unconditionally to avoid a branch. A wrong value is overwritten when node `next` is
            // really merged.
            above[next % 256] = new as u8;
            leaf += usize::from(is_leaf);
            next += usize::from(!is_leaf);
        }
        made[new] = both;
    }
    // Walk the Huffman tree from the root. Each inner node replaces one code with two codes that are one bit longer. If that
    // would exceed the length limit, split the longest code that is still below the limit instead.
    let (mut lengths, mut depths) = ([0; BITS as usize + 1], [0u8; 256]);
    lengths[0] = 1;
    for node in (0..nodes).rev() {
        if node + 1 < nodes {
            depths[node] = depths[usize::from(above[node])] + 1;
        }
        let mut depth = usize::from(depths[node]).min(BITS as usize - 1);
        while lengths[depth] == 0 {
            depth -= 1;
        }
        lengths[depth] -= 1;
        lengths[depth + 1] += 2;
    }
    lengths
}

/// Decodes a nibble into the number of consecutive byte values that have no Huffman code.
fn gap(half: u8) -> usize {
    let half = usize::from(half);
    if half < 8 { half + 1 } else { (half - 7) * 16 }
}

#[cfg(test)]
mod tests {

    use super::*;
    use proptest::prelude::*;

    /// Returns the size in bits under an optimal code without a length limit.
    fn least(counts: &[u32]) -> u32 {
        let mut open: Vec<u32> = counts.iter().copied().filter(|&count| count > 0).collect();
        let mut bits = 0;
        while open.len() > 1 {
            open.sort_unstable();
            let both = open.remove(0) + open.remove(0);
            open.push(both);
            bits += both;
        }
        bits
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Every byte that occurs has a code, and the codes fill the code space. They are optimal, or within
        /// 2% of optimal if they reach the length limit.
        #[test]
        fn huffman_codes_are_complete_and_near_optimal(
            kinds in prop::collection::vec((any::<u8>(), 0..14u32, any::<u32>()), 1..700),
        ) {
            let (mut counts, mut left) = ([0; 256], 1 << 14);
            for (byte, bits, count) in kinds {
                let count = (1 + count % (1 << bits) / 16).min(left);
                counts[usize::from(byte)] += count;
                left -= count;
            }
            let (mut end, mut all, mut longest, mut rest) = (0, 0, 0, counts);
            CodeLengths::from_counts(&counts).unwrap().each_code(|byte, bits, start| {
                let count = std::mem::take(&mut rest[usize::from(byte)]);
                assert!(count > 0 && start == end && bits >= longest);
                (end, all, longest) = (end + (WHOLE >> bits), all + bits * count, bits);
            });
            prop_assert_eq!((end, rest), (WHOLE, [0; 256]));
            let mut halves = Vec::new();
            CodeLengths::write(CodeLengths::from_counts(&counts).as_ref(), &mut halves);
            prop_assert!(bits_min(&counts) <= all as usize + 4 * halves.len());
            let spare = if longest < BITS { 0 } else { all / 50 };
            prop_assert!(all <= least(&counts) + spare, "{} for {}", all, least(&counts));
        }
    }

    #[test]
    fn equally_frequent_bytes_need_eight_bits_each() {
        assert_eq!(bits_min(&[0; 256]), 0);
        assert_eq!(bits_min(&[64; 256]), 8 * COUNT_MAX + 4 * 256);
    }

    #[test]
    fn extreme_byte_frequencies_get_valid_huffman_codes() {
        for (some, others, expected) in
            [(1 << 14, 0, &[(7, 0)][..]), (16_383, 1, &[(7, 1), (9, 1)])]
        {
            let (mut counts, mut codes) = ([0; 256], Vec::new());
            (counts[7], counts[9]) = (some, others);
            let widths = CodeLengths::from_counts(&counts).unwrap();
            widths.each_code(|byte, bits, _| codes.push((byte, bits)));
            assert_eq!(codes, expected);
        }
        assert!(CodeLengths::from_counts(&[0; 256]).is_none());
    }
}
