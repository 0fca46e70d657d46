//! Plain values, as stored in maps, lists and sets.

use std::cmp::Ordering;
use std::collections;

use super::error::EditError;
use crate::limits::{self, Limit};
use crate::util::KeyPrefix;
use crate::util::ordered::BTreeMap;

/// A JSON-like value that is written and replaced atomically.
///
/// Values are totally ordered by variant and then by content, so `1` and `1.0` are different.
#[derive(Clone, Debug, Default)]
pub enum Value {
    /// The null value.
    #[default]
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A floating-point number.
    Float(f64),
    /// A string. Use a text container for collaborative editing.
    String(String),
    /// A byte string.
    Bytes(Vec<u8>),
    /// A list of values.
    List(Vec<Value>),
    /// A map from strings to values.
    Map(ValueMap),
}

/// A map of plain values, sorted by key.
///
/// It is stored as a vector. With a B-tree, decoding a five-byte map would allocate a node of hundreds of bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ValueMap {
    entries: Vec<(String, Value)>,
}

impl ValueMap {
    /// Creates an empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a map from entries that are sorted by key.
    pub(crate) fn from_sorted(entries: Vec<(String, Value)>) -> Self {
        Self { entries }
    }

    /// Returns the value of a key. O(log n).
    pub fn get(&self, name: &str) -> Option<&Value> {
        let place = self.place(name).ok()?;
        Some(&self.entries[place].1)
    }

    /// Sets a value and returns the previous one. O(n).
    pub fn insert(&mut self, name: String, value: Value) -> Option<Value> {
        match self.place(&name) {
            Ok(place) => Some(std::mem::replace(&mut self.entries[place].1, value)),
            Err(place) => {
                self.entries.insert(place, (name, value));
                None
            }
        }
    }

    fn place(&self, name: &str) -> Result<usize, usize> {
        self.entries
            .binary_search_by(|(other, _)| other.as_str().cmp(name))
    }

    /// Returns the entries in key order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&String, &Value)> {
        self.entries.iter().map(|(name, value)| (name, value))
    }

    /// Returns the keys in sorted order.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &String> {
        self.entries.iter().map(|(name, _)| name)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &Value> {
        self.entries.iter().map(|(_, value)| value)
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl From<collections::BTreeMap<String, Value>> for ValueMap {
    fn from(entries: collections::BTreeMap<String, Value>) -> Self {
        Self::from_sorted(entries.into_iter().collect())
    }
}

impl FromIterator<(String, Value)> for ValueMap {
    /// If a key occurs more than once, its last value wins.
    fn from_iter<I: IntoIterator<Item = (String, Value)>>(entries: I) -> Self {
        let entries = BTreeMap::from_iter(entries);
        Self::from_sorted(entries.into_iter().collect())
    }
}

impl<'a> IntoIterator for &'a ValueMap {
    type Item = (&'a String, &'a Value);
    type IntoIter = std::iter::Map<
        std::slice::Iter<'a, (String, Value)>,
        fn(&'a (String, Value)) -> (&'a String, &'a Value),
    >;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.iter().map(|(name, value)| (name, value))
    }
}

impl IntoIterator for ValueMap {
    type Item = (String, Value);
    type IntoIter = std::vec::IntoIter<(String, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

/// Typed accessors, which return `None` for other variants.
///
/// ```
/// use driftwood_crdt::Value;
/// let tags = Value::List(vec!["sea".into(), 7.into()]);
/// let tags = tags.as_list().unwrap_or_default();
/// assert_eq!((tags[0].as_str(), tags[0].as_int()), (Some("sea"), None));
/// assert_eq!((tags[1].as_int(), tags[1].as_float()), (Some(7), Some(7.0)));
/// ```
impl Value {
    /// Returns the value if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the value if it is an integer.
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Self::Int(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns any number as a float. Integers beyond 2⁵³ are rounded.
    pub fn as_float(&self) -> Option<f64> {
        match self {
            Self::Int(value) => Some(*value as f64),
            Self::Float(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the value if it is a string.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value if it is a byte string.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Returns the value if it is a list.
    pub fn as_list(&self) -> Option<&[Value]> {
        match self {
            Self::List(values) => Some(values),
            _ => None,
        }
    }

    /// Returns the value if it is a map.
    pub fn as_map(&self) -> Option<&ValueMap> {
        match self {
            Self::Map(values) => Some(values),
            _ => None,
        }
    }
}

impl Value {
    /// Checks the value against the limits. Every write does this too; call it to validate several
    /// values before writing any.
    ///
    /// # Errors
    /// If the value exceeds [`limits::DEPTH_MAX`] or [`limits::VALUE_BYTES_MAX`].
    pub fn check(&self) -> Result<(), EditError> {
        let (mut next, mut open) = (Some((self, 0)), Vec::new());
        let mut bytes = 0usize;
        while let Some((value, depth)) = next {
            if depth > limits::DEPTH_MAX {
                return Err(Limit::ValueDepth.edit_error());
            }
            bytes += 10;
            match value {
                Self::String(text) => bytes += text.len(),
                Self::Bytes(raw) => bytes += raw.len(),
                Self::List(values) => open.extend(values.iter().map(|v| (v, depth + 1))),
                Self::Map(values) => {
                    bytes += values.keys().map(|key| key.len() + 10).sum::<usize>();
                    open.extend(values.values().map(|v| (v, depth + 1)));
                }
                Self::Null | Self::Bool(_) | Self::Int(_) | Self::Float(_) => {}
            }
            if bytes > limits::VALUE_BYTES_MAX {
                return Err(Limit::ValueBytes.edit_error());
            }
            next = open.pop();
        }
        Ok(())
    }

    fn order(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Bool(_) => 1,
            Self::Int(_) => 2,
            Self::Float(_) => 3,
            Self::String(_) => 4,
            Self::Bytes(_) => 5,
            Self::List(_) => 6,
            Self::Map(_) => 7,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Float(a), Self::Float(b)) => a.total_cmp(b),
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            (Self::List(a), Self::List(b)) => a.cmp(b),
            (Self::Map(a), Self::Map(b)) => a.cmp(b),
            _ => self.order().cmp(&other.order()),
        }
    }
}

impl KeyPrefix for Value {
    fn rank(&self) -> u64 {
        let within = match self {
            Self::Int(int) => int.cast_unsigned() ^ 1 << 63,
            Self::String(text) => text.rank(),
            Self::Bytes(bytes) => bytes.rank(),
            _ => 0,
        };
        u64::from(self.order()) << 61 | within >> 3
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Value {}

macro_rules! from {
    ($($from:ty => |$value:ident| $into:expr;)*) => {
        $(impl From<$from> for Value {
            fn from($value: $from) -> Self {
                $into
            }
        })*
    };
}

from! {
    () => |_nothing| Self::Null;
    bool => |value| Self::Bool(value);
    i32 => |value| Self::Int(value.into());
    u32 => |value| Self::Int(value.into());
    i64 => |value| Self::Int(value);
    f64 => |value| Self::Float(value);
    &str => |value| Self::String(value.to_owned());
    &String => |value| Self::String(value.clone());
    String => |value| Self::String(value);
    Vec<u8> => |value| Self::Bytes(value);
    Vec<Value> => |value| Self::List(value);
    collections::BTreeMap<String, Value> => |value| Self::Map(value.into());
    ValueMap => |value| Self::Map(value);
}
