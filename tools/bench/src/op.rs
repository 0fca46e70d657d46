//! The engine-independent operations that workloads consist of.

use smol_str::SmolStr;
use std::fmt;

/// A text edit: a deletion, then an insertion at the same position. It has both character and byte offsets, because
/// engines differ.
#[derive(Clone, Debug, Default)]
pub struct Patch {
    /// The position, in characters.
    pub at: usize,
    /// The number of characters to delete.
    pub deleted: usize,
    /// The position, in bytes.
    pub at_byte: usize,
    /// The number of bytes to delete.
    pub deleted_bytes: usize,
    /// The text to insert. Short text is stored inline, so that reading it adds no cache miss to the measurement. In a
    /// real editor, a character that was just typed is in the CPU cache too.
    pub inserted: SmolStr,
}

impl Patch {
    /// Creates a patch for ASCII text, where characters and bytes coincide.
    pub fn ascii(at: usize, deleted: usize, inserted: impl Into<SmolStr>) -> Self {
        Self {
            at,
            deleted,
            at_byte: at,
            deleted_bytes: deleted,
            inserted: inserted.into(),
        }
    }
}

/// Sets a key of a map.
#[derive(Clone, Debug)]
pub struct Put {
    /// The key.
    pub key: String,
    /// The value to set.
    pub value: i64,
}

/// Changes a list.
#[derive(Clone, Debug)]
pub enum ListOp {
    /// Inserts a number at an index.
    Insert(usize, i64),
    /// Deletes the element at an index.
    Delete(usize),
}

/// An edit of a block-based document: a list of blocks, each a map with a level, a kind and its own text.
#[derive(Clone, Debug)]
pub enum BlockOp {
    /// Inserts a block with this text at an index.
    Insert(usize, String),
    /// Inserts ASCII text into the block at an index, at an offset.
    Type(usize, usize, SmolStr),
    /// Sets the `level` field (an integer attribute) of the block at an index.
    Level(usize, i64),
}

impl BlockOp {
    /// The value of every block's `kind` field.
    pub const KIND: &'static str = "paragraph";
    /// The initial value of every block's `level` field.
    pub const LEVEL: i64 = 1;
}

/// Adds to a counter.
#[derive(Clone, Debug)]
pub struct Add(pub i64);

/// A document's content, for comparison: the full text, or a checksum of its numbers.
#[derive(Clone, PartialEq, Eq)]
pub enum Shown {
    /// A text.
    Text(String),
    /// A summary of a map, list or counter.
    Numbers {
        /// The number of values.
        count: usize,
        /// A checksum of the values.
        sum: u64,
    },
}

impl Shown {
    /// Summarizes a list. The checksum depends on the order.
    pub fn list(values: impl Iterator<Item = i64>) -> Self {
        let (mut count, mut sum) = (0, 0_u64);
        for value in values {
            count += 1;
            sum = sum.rotate_left(5).wrapping_add(value.cast_unsigned());
        }
        Self::Numbers { count, sum }
    }

    /// Summarizes a map. The checksum ignores the order, which differs between engines.
    pub fn map<K: AsRef<str>>(entries: impl Iterator<Item = (K, i64)>) -> Self {
        let (mut count, mut sum) = (0, 0_u64);
        for (key, value) in entries {
            let name = key
                .as_ref()
                .bytes()
                .fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| {
                    (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
                });
            count += 1;
            sum = sum
                .wrapping_add((name ^ value.cast_unsigned()).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        }
        Self::Numbers { count, sum }
    }

    /// Renders blocks as text, with one line for each block's level and text.
    pub fn blocks<T: AsRef<str>>(blocks: impl Iterator<Item = (i64, T)>) -> Self {
        let lines = blocks.map(|(level, text)| format!("{level} {}\n", text.as_ref()));
        Self::Text(lines.collect())
    }

    /// Summarizes a counter.
    pub fn counter(value: i64) -> Self {
        Self::list(std::iter::once(value))
    }
}

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => write!(f, "a text of {} bytes", text.len()),
            Self::Numbers { count, sum } => write!(f, "{count} numbers that come to {sum:x}"),
        }
    }
}
