//! Byte-level primitives: LEB128 varints, length-prefixed bytes and fixed 64-bit integers.

mod columns;
mod raw_reader;

use std::fmt;

use crate::limits::{self, Limit};
use columns::ColumnCursor;
pub(crate) use columns::{Column, ColumnWriter, DeltaCoder};
pub(crate) use raw_reader::RawReader;

/// An error for malformed input. A failed decode has no side effects.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} at byte {}", .0.reason, .0.offset)]
pub struct DecodeError(Box<Fault>);

#[derive(Clone, PartialEq, Eq)]
struct Fault {
    offset: usize,
    reason: &'static str,
    limit: Option<u64>,
    exceeded: Option<Limit>,
    is_over_expanded: bool,
    is_over_size: bool,
}

/// Prints the same text as `Display`. The derived `Debug` escapes strings, which would add 5 KB to the npm package.
impl fmt::Debug for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl DecodeError {
    /// Returns the byte offset at which decoding failed.
    pub fn offset(&self) -> usize {
        self.0.offset
    }

    /// Returns a description of the problem.
    pub fn reason(&self) -> &'static str {
        self.0.reason
    }

    /// Returns the value of the exceeded limit, if that is the cause.
    pub fn limit(&self) -> Option<u64> {
        self.0.limit
    }

    /// Which limit of the data model the input exceeded, if any.
    pub fn exceeded(&self) -> Option<Limit> {
        self.0.exceeded
    }

    /// Whether compressed input would need more memory than its length allows. No encoder produces such input.
    pub fn is_over_expanded(&self) -> bool {
        self.0.is_over_expanded
    }

    /// Whether decoding stopped at the caller's limit on the decoded size.
    pub(crate) fn is_over_size(&self) -> bool {
        self.0.is_over_size
    }
}

/// A bounds-checked decoder. Malformed input returns an error with its offset and never panics.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) offset: usize,
    /// The read position in each column, if all containers share one set of columns. `column_cursor` is the index
    /// of the current column, and `elsewhere` is the number of unread bytes in the other columns.
    cursors: Vec<ColumnCursor<'a>>,
    column_cursor: usize,
    elsewhere: usize,
    /// The minimum number of bytes needed by items whose count has been read but whose content has not.
    owed: usize,
    /// The allocation budget, which `weight` must not exceed. Decompressed input needs it, because a small message can expand
    /// enough that its length no longer limits allocation.
    room: usize,
    /// The memory allocated for decoded items so far, measured as the minimum encoded size of those items.
    weight: usize,
    /// The estimated memory of those items in a document, in the unit of `weight`, and the caller's limit on it.
    size: usize,
    size_max: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            offset: 0,
            cursors: Vec::new(),
            column_cursor: 0,
            elsewhere: 0,
            owed: 0,
            room: usize::MAX,
            weight: 0,
            size: 0,
            size_max: usize::MAX,
        }
    }

    /// Creates a reader with an allocation budget of `room` bytes; see [`Self::weigh`].
    pub(crate) fn with_room(bytes: &'a [u8], room: usize) -> Self {
        Self {
            room,
            ..Self::new(bytes)
        }
    }

    /// Like [`Self::with_room`], with a limit on [`Self::size`].
    pub(crate) fn within(bytes: &'a [u8], (room, size_max): (usize, usize)) -> Self {
        Self {
            size_max,
            ..Self::with_room(bytes, room)
        }
    }

    /// Charges an allocation to the reader's budget. `bytes` is the minimum encoded size of the allocated items.
    ///
    /// # Errors
    /// If the total exceeds the budget.
    pub(crate) fn weigh(&mut self, bytes: usize) -> Result<(), DecodeError> {
        self.weigh_as(bytes, bytes)
    }

    /// Like [`Self::weigh`], for items whose memory in a document differs from their weight. The weights are part of the
    /// format, while `size` is only an estimate.
    pub(crate) fn weigh_as(&mut self, bytes: usize, size: usize) -> Result<(), DecodeError> {
        self.weight = self.weight.saturating_add(bytes);
        self.size = self.size.saturating_add(size);
        if self.weight > self.room || self.size > self.size_max {
            return Err(self.over_expanded());
        }
        Ok(())
    }

    /// Returns the total size that [`Self::weigh_as`] has counted.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Returns the total that [`Self::weigh`] has charged to the allocation budget.
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    /// Consumes and returns all unread bytes.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        let rest = self.unread();
        self.offset = self.bytes.len();
        rest
    }

    /// Returns the unread bytes without consuming them.
    pub(crate) fn unread(&self) -> &'a [u8] {
        &self.bytes[self.offset..]
    }

    /// Returns the current byte offset.
    pub fn offset(&self) -> usize {
        self.offset
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.offset
    }

    /// Returns the number of unread bytes that are available for a new list of items. It covers all columns, and excludes the
    /// bytes reserved for the unread items of earlier lists.
    pub(crate) fn free(&self) -> usize {
        (self.remaining() + self.elsewhere).saturating_sub(self.owed)
    }

    /// Creates an error at the current offset.
    #[cold]
    pub fn error(&self, reason: &'static str) -> DecodeError {
        self.fault(reason, None)
    }

    /// Creates an error at the current offset for input that exceeds the limit `max`.
    pub fn over(&self, reason: &'static str, max: impl TryInto<u64>) -> DecodeError {
        self.fault(reason, max.try_into().ok())
    }

    /// An error at this offset for input that exceeds `limit`.
    #[cold]
    pub(crate) fn exceeds(&self, limit: Limit) -> DecodeError {
        let mut error = self.fault(limit.message(), Some(limit.max()));
        error.0.exceeded = Some(limit);
        error
    }

    /// Creates the error for compressed input that expands too much; see [`DecodeError::is_over_expanded`].
    #[cold]
    pub(crate) fn over_expanded(&self) -> DecodeError {
        let mut error = self.error("compressed data exceeds the expansion limit");
        error.0.is_over_expanded = true;
        error.0.is_over_size = self.size > self.size_max;
        error
    }

    fn fault(&self, reason: &'static str, limit: Option<u64>) -> DecodeError {
        DecodeError(Box::new(Fault {
            offset: self.offset,
            reason,
            limit,
            exceeded: None,
            is_over_expanded: false,
            is_over_size: false,
        }))
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// If the input has ended.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        let byte = *self
            .bytes
            .get(self.offset)
            .ok_or_else(|| self.error("input ends early"))?;
        self.offset += 1;
        Ok(byte)
    }

    /// Reads an unsigned LEB128 integer.
    ///
    /// # Errors
    /// If it is truncated, exceeds 64 bits or is not minimally encoded.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        // Fast path: most varints take one byte.
        if let Some(&byte) = self.bytes.get(self.offset).filter(|&&byte| byte < 0x80) {
            self.offset += 1;
            return Ok(u64::from(byte));
        }
        self.long_varint()
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    fn long_varint(&mut self) -> Result<u64, DecodeError> {
        // Most multi-byte varints take two or three bytes.
        if let Some(&[a, b, c]) = self.bytes.get(self.offset..self.offset + 3) {
            let low = u64::from(a & 0x7f) | u64::from(b & 0x7f) << 7;
            if b < 0x80 && b > 0 {
                self.offset += 2;
                return Ok(low);
            }
            if b >= 0x80 && c < 0x80 && c > 0 {
                self.offset += 3;
                return Ok(low | u64::from(c) << 14);
            }
        }
        self.longer_varint()
    }

    fn longer_varint(&mut self) -> Result<u64, DecodeError> {
        let mut number = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(self.error("number over 64 bits"));
            }
            number |= bits << shift;
            if byte < 0x80 {
                if byte == 0 && shift > 0 {
                    return Err(self.error("overlong varint"));
                }
                return Ok(number);
            }
        }
        Err(self.error("number over 64 bits"))
    }

    /// Reads a zigzag-encoded integer.
    ///
    /// # Errors
    /// See [`Self::varint`].
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn signed(&mut self) -> Result<i64, DecodeError> {
        let number = self.varint()?;
        Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }

    /// Reads `count` zigzag-encoded integers.
    ///
    /// # Errors
    /// As [`Self::times`] and [`Self::signed`].
    pub(crate) fn ints(&mut self, count: usize) -> Result<Vec<i64>, DecodeError> {
        self.weigh_as(count, 0)?;
        if count > self.free() {
            return Err(self.error("input ends early"));
        }
        let mut ints = Vec::with_capacity(count);
        for _ in 0..count {
            ints.push(self.signed()?);
        }
        Ok(ints)
    }

    /// Reads a little-endian `u64`.
    ///
    /// # Errors
    /// If the input is truncated.
    pub fn u64_le(&mut self) -> Result<u64, DecodeError> {
        let raw = self.raw(8)?;
        Ok(u64::from_le_bytes(
            raw.try_into().expect("`raw(8)` returns eight bytes"),
        ))
    }

    /// Reads `len` bytes.
    ///
    /// # Errors
    /// If the input is truncated.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn raw(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        if len > self.remaining() {
            return Err(self.error("input ends early"));
        }
        let raw = &self.bytes[self.offset..self.offset + len];
        self.offset += len;
        Ok(raw)
    }

    /// Reads length-prefixed bytes.
    ///
    /// # Errors
    /// If the input is truncated.
    pub fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let len = self.varint()?;
        let len = usize::try_from(len).map_err(|_| self.error("input ends early"))?;
        self.raw(len)
    }

    /// Reads a length-prefixed string.
    ///
    /// # Errors
    /// If the input is truncated or is not UTF-8.
    pub fn str(&mut self) -> Result<&'a str, DecodeError> {
        let bytes = self.bytes()?;
        std::str::from_utf8(bytes).map_err(|_| self.error("text is not UTF-8"))
    }

    /// Reads the number of following items, each of which takes at least `bytes_each` bytes.
    ///
    /// # Errors
    /// If the count exceeds `max` (with reason `what`) or the input is too short for the items.
    pub fn count(
        &mut self,
        max: usize,
        what: &'static str,
        bytes_each: usize,
    ) -> Result<usize, DecodeError> {
        let count = self.unweighed_count(max, what, bytes_each)?;
        self.weigh(count.saturating_mul(bytes_each))?;
        Ok(count)
    }

    /// Like [`Self::count`], but leaves it to the caller to weigh the items.
    pub(crate) fn unweighed_count(
        &mut self,
        max: usize,
        what: &'static str,
        bytes_each: usize,
    ) -> Result<usize, DecodeError> {
        let count = self.varint()?;
        if count > max as u64 {
            return Err(self.over(what, max));
        }
        let count = count as usize;
        if count.saturating_mul(bytes_each) > self.free() {
            return Err(self.error("input ends early"));
        }
        Ok(count)
    }

    /// Reads an item count like [`Self::count`], but reports a count above `max` as a violation of `limit`.
    pub(crate) fn count_within(
        &mut self,
        max: usize,
        limit: Limit,
        bytes_each: usize,
    ) -> Result<usize, DecodeError> {
        self.count(max, limit.message(), bytes_each)
            .map_err(|mut error| {
                error.0.exceeded = error.0.limit.and(Some(limit));
                error
            })
    }

    /// Reads a count and its items like [`Self::many`], but reports a count above `max` as a violation of `limit`.
    pub(crate) fn many_within<T>(
        &mut self,
        max: usize,
        limit: Limit,
        bytes_each: usize,
        read: impl FnMut(&mut Self, &[T]) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.count_within(max, limit, bytes_each)?;
        self.each(count, bytes_each, read)
    }

    /// Reads a count, then that many items with `read`, which also receives the earlier items.
    ///
    /// Nested lists share one byte budget, so the input length bounds the total allocation.
    ///
    /// # Errors
    /// If [`Self::count`] or `read` fails.
    pub fn many<T>(
        &mut self,
        max: usize,
        what: &'static str,
        bytes_each: usize,
        read: impl FnMut(&mut Self, &[T]) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.count(max, what, bytes_each)?;
        self.each(count, bytes_each, read)
    }

    /// Like [`Self::many`], with a count that has already been read.
    ///
    /// # Errors
    /// If the input is too short for the items, or `read` fails.
    pub fn times<T>(
        &mut self,
        count: usize,
        bytes_each: usize,
        read: impl FnMut(&mut Self, &[T]) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.weigh(count.saturating_mul(bytes_each))?;
        self.each(count, bytes_each, read)
    }

    /// Reads `count` items with `read`. The count must come from [`Self::count`].
    pub(crate) fn each<T>(
        &mut self,
        count: usize,
        bytes_each: usize,
        mut read: impl FnMut(&mut Self, &[T]) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let bytes = count.saturating_mul(bytes_each);
        if bytes > self.free() {
            return Err(self.error("input ends early"));
        }
        self.owed += bytes;
        let mut things = Vec::with_capacity(count);
        for _ in 0..count {
            self.owed -= bytes_each;
            let op_content = read(self, &things)?;
            things.push(op_content);
        }
        Ok(things)
    }

    /// Reads a sequence number.
    ///
    /// # Errors
    /// If it is zero or exceeds [`limits::SEQ_MAX`].
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn seq(&mut self) -> Result<u64, DecodeError> {
        let seq = self.varint()?;
        if seq == 0 || seq > limits::SEQ_MAX {
            return Err(self.error("seq out of range"));
        }
        Ok(seq)
    }

    /// Checks that all input was consumed.
    ///
    /// # Errors
    /// If there are trailing bytes.
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.remaining() > 0 {
            return Err(self.error("bytes left over"));
        }
        Ok(())
    }
}

/// An encoder that appends to a byte buffer.
#[derive(Default, Debug)]
pub struct Writer {
    bytes: Vec<u8>,
    /// The total that decoding this output will charge to the reader's allocation budget; see [`Reader::weigh`].
    weight: usize,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a writer that appends to `bytes`.
    pub(crate) fn after(bytes: Vec<u8>) -> Self {
        Self { bytes, weight: 0 }
    }

    /// Writes the number of following items, in the format that [`Reader::count`] reads.
    pub(crate) fn count(&mut self, count: usize, bytes_each: usize) {
        self.varint(count as u64);
        self.weigh(count.saturating_mul(bytes_each));
    }

    /// Records that decoding this output will charge `bytes` more to the reader's allocation budget.
    pub(crate) fn weigh(&mut self, bytes: usize) {
        self.weight = self.weight.saturating_add(bytes);
    }

    /// Returns the total that decoding this output will charge to the reader's allocation budget.
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    /// Writes one byte.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    /// Writes `count` copies of `byte`.
    pub(crate) fn fill(&mut self, byte: u8, count: usize) {
        self.bytes.resize(self.bytes.len() + count, byte);
    }

    /// Writes an unsigned LEB128 integer.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn varint(&mut self, number: u64) {
        // Fast path: most varints take one byte.
        if number < 0x80 {
            self.bytes.push(number as u8);
        } else {
            self.long_varint(number);
        }
    }

    fn long_varint(&mut self, mut number: u64) {
        // Most multi-byte varints take two or three bytes.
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

    /// Writes a zigzag-encoded integer.
    pub fn signed(&mut self, number: i64) {
        self.varint(zigzag(number));
    }

    /// Writes a little-endian `u64`.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn u64_le(&mut self, number: u64) {
        self.bytes.extend_from_slice(&number.to_le_bytes());
    }

    /// Writes bytes without a length prefix.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Appends the bytes of `other` and leaves `other` empty.
    pub(crate) fn append(&mut self, other: &mut Self) {
        if other.len() < 64 << 10 {
            self.bytes.append(&mut other.bytes);
        } else {
            // Leave room for what follows, or the next byte would double a large buffer.
            if self.bytes.capacity() - self.len() < other.len() {
                let spare = (self.len() + other.len()) / 8;
                self.bytes.reserve_exact(other.len() + spare);
            }
            self.raw(&std::mem::take(&mut other.bytes));
        }
        self.weigh(std::mem::take(&mut other.weight));
    }

    /// Writes length-prefixed bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.raw(bytes);
    }

    /// Writes a string, prefixed with its length in bytes.
    pub fn str(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }

    /// Returns the number of bytes written.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the buffer.
    pub fn into_vec(self) -> Vec<u8> {
        self.bytes
    }
}

fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

/// Encodes a number of at most 28 bits as a varint, without branching. Returns the bytes as a little-endian word,
/// and their count.
#[inline(always)]
pub(crate) fn varint_word(number: u32) -> (u32, usize) {
    let halves = number & 0x3fff | (number & 0xfff_c000) << 2;
    let bytes = halves & 0x007f_007f | (halves & 0x3f80_3f80) << 1;
    let more = (bytes | 1).ilog2() / 8;
    (bytes | 0x0080_8080 >> (24 - 8 * more), more as usize + 1)
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn integers_and_strings_round_trip(unsigned: u64, signed: i64, text: String) {
            let mut out = Writer::new();
            out.varint(unsigned);
            out.signed(signed);
            out.str(&text);
            out.u64_le(unsigned);
            let bytes = out.into_vec();
            let mut input = Reader::new(&bytes);
            prop_assert_eq!(input.varint().unwrap(), unsigned);
            prop_assert_eq!(input.signed().unwrap(), signed);
            prop_assert_eq!(input.str().unwrap(), text.as_str());
            prop_assert_eq!(input.u64_le().unwrap(), unsigned);
            input.finish().unwrap();
        }

        #[test]
        fn reader_accepts_only_the_shortest_varint_encoding(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
            let mut input = Reader::new(&bytes);
            let read = input.varint();
            if let Ok(number) = read {
                let mut out = Writer::new();
                out.varint(number);
                prop_assert_eq!(out.into_vec(), bytes[..input.offset()].to_vec());
            }
        }
    }

    #[test]
    fn item_count_larger_than_remaining_input_is_rejected() {
        let mut out = Writer::new();
        out.varint(1 << 40);
        let bytes = out.into_vec();
        assert!(Reader::new(&bytes).count(usize::MAX, "many", 1).is_err());
    }
}
