//! A minimal reader for hot loops. It fits in two registers and returns `None` instead of an error.

/// The unread bytes.
#[derive(Clone, Copy)]
pub(crate) struct RawReader<'a>(pub(crate) &'a [u8]);

impl RawReader<'_> {
    #[inline]
    pub(crate) fn raw<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (&first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(first)
    }

    /// Reads a varint of at most 56 bits. It must be in its shortest form.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for at in 0..8 {
            let [byte] = self.raw()?;
            number |= u64::from(byte & 0x7f) << (7 * at);
            if byte < 0x80 {
                return (byte > 0 || at == 0).then_some(number);
            }
        }
        None
    }

    /// Like [`Self::varint`], optimized for one-byte numbers.
    #[inline(always)]
    pub(crate) fn short_varint(&mut self) -> Option<u64> {
        match self.0 {
            [byte @ 0..0x80, rest @ ..] => {
                self.0 = rest;
                Some(u64::from(*byte))
            }
            _ => self.rare_varint(),
        }
    }

    /// Like [`Self::varint`], optimized for a mix of lengths. Decoding three bytes at once is cheaper than
    /// mispredicted branches.
    #[inline(always)]
    pub(crate) fn mixed_varint(&mut self) -> Option<u64> {
        if let Some(&next) = self.0.first_chunk() {
            let next = u32::from_le_bytes(next);
            // `ends` has a bit for each byte whose continuation bit is clear. The lowest one marks the varint's last byte.
            let ends = !next & 0x80_8080;
            let own = next & (ends ^ ends.wrapping_sub(1));
            let before = ends.trailing_zeros() & 0x18;
            // Reject overlong encodings: the last byte may be zero only in a one-byte varint.
            let last = own >> before | u32::from(before == 0);
            if ends > 0 && last > 0 {
                self.0 = &self.0[before as usize / 8 + 1..];
                let bits = own & 0x7f | (own & 0x7f00) >> 1 | (own & 0x7f_0000) >> 2;
                return Some(bits.into());
            }
        }
        self.rare_varint()
    }

    /// Skips up to eight zero bytes and returns their count. Skips none if fewer than eight bytes remain.
    #[inline(always)]
    pub(crate) fn zeros(&mut self) -> usize {
        let next = self.0.first_chunk().copied().map_or(1, u64::from_le_bytes);
        let count = next.trailing_zeros() as usize / 8;
        self.0 = &self.0[count..];
        count
    }

    /// Runs [`Self::varint`] on a copy, so that `self` can stay in registers.
    #[inline(always)]
    fn rare_varint(&mut self) -> Option<u64> {
        #[cold]
        #[inline(never)]
        fn read(input: &mut RawReader<'_>) -> Option<u64> {
            input.varint()
        }
        let mut rest = *self;
        let number = read(&mut rest)?;
        *self = rest;
        Some(number)
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::bytes::Reader;
    use crate::testing::test;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn skipping_zeros_stops_at_nonzero_byte(bytes in prop::collection::vec(prop_oneof![9 => Just(0), 1 => any::<u8>()], 0..20)) {
            let mut input = RawReader(&bytes);
            let count = input.zeros();
            prop_assert_eq!(input.0, &bytes[count..]);
            if let Some(first) = bytes.first_chunk::<8>() {
                prop_assert_eq!(count, first.iter().take_while(|&&byte| byte == 0).count());
            } else {
                prop_assert_eq!(count, 0);
            }
        }

        #[test]
        fn raw_reader_decodes_same_varints_as_general_reader(
            bytes in prop::collection::vec(prop_oneof![any::<u8>(), Just(0), Just(0x80), 0x80..=0xffu8], 0..11),
        ) {
            let mut reader = Reader::new(&bytes);
            let number = reader.varint().ok().filter(|number| number >> 56 == 0);
            let expected = number.map(|number| (number, reader.remaining()));
            for read in [RawReader::varint, RawReader::short_varint, RawReader::mixed_varint] {
                let mut input = RawReader(&bytes);
                prop_assert_eq!(read(&mut input).map(|number| (number, input.0.len())), expected);
            }
        }
    }
}
