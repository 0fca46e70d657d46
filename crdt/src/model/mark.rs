//! Anchors and ranges of formatting marks.

use super::dot::Dot;
use super::value::Value;
use crate::util::ordered::BTreeMap;
use crate::util::{KeyPrefix, plain};

/// The side of an element to which a cursor, mark or Fugue child is attached.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Side {
    /// The left side.
    Left,
    /// The right side.
    Right,
}

/// A mark boundary or cursor position, directly before or after a character.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub(crate) struct Anchor {
    /// The character, or `None` for the start of the text (left side) or its end (right side).
    pub(crate) at: Option<Dot>,
    pub(crate) side: Side,
}

impl Anchor {
    /// Returns the position after an element, or the start for `None`.
    pub(crate) fn after(at: Option<Dot>) -> Self {
        let side = if at.is_some() {
            Side::Right
        } else {
            Side::Left
        };
        Self { at, side }
    }
}

/// The name, range and level of a formatting mark. Among overlapping marks with the same name, the highest level
/// wins.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct MarkSpan {
    pub(crate) name: String,
    pub(crate) start: Anchor,
    pub(crate) end: Anchor,
    pub(crate) level: u32,
}

impl KeyPrefix for MarkSpan {}

impl MarkSpan {
    pub(crate) fn anchors(&self) -> impl Iterator<Item = Dot> {
        plain(self.start.at.into_iter().chain(self.end.at))
    }
}

/// Mark values by name. [`Value::Null`] removes a mark.
pub type Marks = BTreeMap<String, Value>;
