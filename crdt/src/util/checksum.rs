//! CRC-32 (ISO-HDLC).
//!
//! Native builds use `crc32fast`. Its tables would add 16 KB of incompressible data to WebAssembly,
//! which uses a 16-entry table instead.

/// Returns the checksum of the concatenation of `parts`.
pub fn crc32(parts: &[&[u8]]) -> u32 {
    #[cfg(target_arch = "wasm32")]
    return by_nibbles(parts);
    #[cfg(not(target_arch = "wasm32"))]
    {
        let mut hasher = crc32fast::Hasher::new();
        for part in parts {
            hasher.update(part);
        }
        hasher.finalize()
    }
}

#[cfg(any(test, target_arch = "wasm32"))]
fn by_nibbles(parts: &[&[u8]]) -> u32 {
    let mut sum = u32::MAX;
    for byte in parts.iter().copied().flatten() {
        sum ^= u32::from(*byte);
        sum = (sum >> 4) ^ TABLE[(sum & 15) as usize];
        sum = (sum >> 4) ^ TABLE[(sum & 15) as usize];
    }
    !sum
}

/// The CRC remainder of each four-bit value.
#[cfg(any(test, target_arch = "wasm32"))]
const TABLE: [u32; 16] = {
    let mut table = [0; 16];
    let mut bits = 0;
    while bits < 16 {
        let mut sum = bits as u32;
        let mut left = 4;
        while left > 0 {
            sum = (sum >> 1) ^ if sum & 1 == 1 { 0xedb8_8320 } else { 0 };
            left -= 1;
        }
        table[bits] = sum;
        bits += 1;
    }
    table
};

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use proptest::prelude::*;

    #[test]
    fn crc32_matches_standard_check_value() {
        assert_eq!(by_nibbles(&[b"123456789"]), 0xcbf4_3926);
        assert_eq!(crc32(&[b"1234", b"56789"]), 0xcbf4_3926);
    }

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn wasm_and_native_crc32_agree(a: Vec<u8>, b: Vec<u8>) {
            prop_assert_eq!(by_nibbles(&[&a, &b]), crc32(&[&a, &b]));
        }
    }
}
