//! Numbers and bytes, written.

/// Writes the encoding.
#[derive(Default, Debug)]
pub struct Writer {
    bytes: Vec<u8>,
    /// What a reader counts of memory for what was counted here: see [`Reader::weigh`](super::Reader::weigh).
    weight: usize,
}

impl Writer {
    /// An empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// A writer that goes on after these bytes.
    pub(crate) fn after(bytes: Vec<u8>) -> Self {
        Self { bytes, weight: 0 }
    }

    /// The count of things that follow, as [`Reader::count`](super::Reader::count) reads it.
    pub(in crate::codec) fn count(&mut self, count: usize, bytes_each: usize) {
        self.varint(count as u64);
        self.weigh(count.saturating_mul(bytes_each));
    }

    /// Notes that a reader will take memory for what takes so many bytes at least.
    pub(in crate::codec) fn weigh(&mut self, bytes: usize) {
        self.weight = self.weight.saturating_add(bytes);
    }

    /// All that was noted so.
    pub(in crate::codec) fn weight(&self) -> usize {
        self.weight
    }

    /// One byte.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    /// So many bytes that are the same.
    pub(in crate::codec) fn fill(&mut self, byte: u8, count: usize) {
        self.bytes.resize(self.bytes.len() + count, byte);
    }

    /// An unsigned number, seven bits a byte, least first.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn varint(&mut self, number: u64) {
        // Most are short.
        if number < 0x80 {
            self.bytes.push(number as u8);
        } else {
            self.long_varint(number);
        }
    }

    fn long_varint(&mut self, mut number: u64) {
        // Of two or three bytes are most of the others.
        let [a, b, c] = [0, 7, 14].map(|shift| (number >> shift) as u8);
        if number < 1 << 14 {
            return self.bytes.extend_from_slice(&[a | 0x80, b]);
        }
        if number < 1 << 21 {
            return self.bytes.extend_from_slice(&[a | 0x80, b | 0x80, c]);
        }
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }

    /// A signed number, zigzag: 0, -1, 1, -2, …
    pub fn signed(&mut self, number: i64) {
        self.varint(zigzag(number));
    }

    /// Eight bytes, least first.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn u64_le(&mut self, number: u64) {
        self.bytes.extend_from_slice(&number.to_le_bytes());
    }

    /// Bytes without their length.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// What another has written, which is empty then.
    pub(in crate::codec) fn append(&mut self, other: &mut Self) {
        self.bytes.append(&mut other.bytes);
        self.weigh(std::mem::take(&mut other.weight));
    }

    /// The length, then the bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.raw(bytes);
    }

    /// The length in bytes, then UTF-8.
    pub fn str(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// How many bytes were written.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// What was written.
    pub fn into_vec(self) -> Vec<u8> {
        self.bytes
    }
}

fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

/// The bytes of a number of 28 bits at most, least first, and how many they are; without a branch.
#[inline(always)]
pub(in crate::codec) fn varint_word(number: u32) -> (u32, usize) {
    let halves = number & 0x3fff | (number & 0xfff_c000) << 2;
    let bytes = halves & 0x007f_007f | (halves & 0x3f80_3f80) << 1;
    let more = (bytes | 1).ilog2() / 8;
    (bytes | 0x0080_8080 >> (24 - 8 * more), more as usize + 1)
}
