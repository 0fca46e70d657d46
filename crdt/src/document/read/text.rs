//! Reading a text.

use std::ops::Range;

use super::NodeRef;
use crate::container::text::{Anchor, Segment};
use crate::container::{Body, LazyText};
use crate::sequence::blame::Blame;
use crate::sequence::content::{Extent, Unit};
use crate::{Cursor, EditError, Side};

/// A text, for reading.
#[derive(Clone, Copy, Debug)]
pub struct TextRef<'a>(pub(super) NodeRef<'a>);

impl<'a> TextRef<'a> {
    fn text(&self) -> Option<&'a LazyText> {
        match self.0.body()? {
            Body::Text(text) => Some(text),
            _ => None,
        }
    }

    /// How long it is, in both units.
    pub fn extent(&self) -> Extent {
        self.text().map(LazyText::extent).unwrap_or_default()
    }

    /// How many Unicode scalar values it has.
    pub fn len(&self) -> usize {
        self.extent().chars
    }

    /// How many UTF-16 code units it has.
    pub fn len_utf16(&self) -> usize {
        self.extent().utf16
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The text of a range.
    ///
    /// # Errors
    /// Past the end, inside of a character, and where the range ends before it starts.
    pub fn slice(&self, unit: Unit, range: Range<usize>) -> Result<String, EditError> {
        let empty = LazyText::default();
        let chars = &self.text().unwrap_or(&empty).chars;
        let (start, end) = chars.resolve_range(unit, range)?;
        Ok(chars.slice(start, end))
    }

    /// A cursor at an offset, which stays beside the character before it (left) or after it (right)
    /// while others edit; O(log n).
    ///
    /// # Errors
    /// Past the end, and inside of a character.
    pub fn cursor(&self, unit: Unit, offset: usize, side: Side) -> Result<Cursor, EditError> {
        let empty = LazyText::default();
        let text = self.text().unwrap_or(&empty);
        let offset = text.chars.resolve(unit, offset)?.chars;
        let Anchor { at, side } = text.anchor_at(offset, side);
        let offset = offset as u64;
        Ok(Cursor { at, side, offset })
    }

    /// Where a cursor is now: in the gap of its character if that was deleted, at the offset where it
    /// was made if it is not known here, but at most at the end; O(log n).
    pub fn resolve(&self, cursor: &Cursor) -> Extent {
        let Some(text) = self.text() else {
            return Extent::default();
        };
        let Cursor { at, side, offset } = *cursor;
        text.resolve(Anchor { at, side }).unwrap_or_else(|| {
            let end = text.chars.extent();
            let near = text
                .chars
                .resolve(Unit::Chars, (offset as usize).min(end.chars));
            near.unwrap_or(end)
        })
    }

    /// Who wrote a range and when, in pieces of one replica and minute, in order; O(range).
    ///
    /// # Errors
    /// Past the end, inside of a character, and where the range ends before it starts.
    pub fn blame(&self, unit: Unit, range: Range<usize>) -> Result<Vec<Blame>, EditError> {
        let empty = LazyText::default();
        let chars = &self.text().unwrap_or(&empty).chars;
        let (start, end) = chars.resolve_range(unit, range)?;
        Ok(chars.blame(start, end))
    }

    /// The text with its marks and embeds, in parts with the same marks all through;
    /// O(text + marks · log marks).
    pub fn segments(&self) -> Vec<Segment> {
        self.text().map(LazyText::segments).unwrap_or_default()
    }

    /// As [`Self::segments`], of a range alone. It looks up all marks the first time, and after an undo or many merges; else
    /// little more than those that are there.
    ///
    /// # Errors
    /// Past the end, inside of a character, and where the range ends before it starts.
    pub fn segments_in(&self, unit: Unit, range: Range<usize>) -> Result<Vec<Segment>, EditError> {
        let empty = LazyText::default();
        let text = self.text().unwrap_or(&empty);
        let range = text.chars.resolve_range(unit, range)?;
        let (tree, Some(id)) = (self.0.state, self.0.at) else {
            return Ok(Vec::new());
        };
        let places = tree.mark_cache.take_or_compute(id, text);
        let segments = text.segments_in(&places, range);
        tree.mark_cache.put(id, places);
        Ok(segments)
    }
}

impl std::fmt::Display for TextRef<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.text().map_or(Ok(()), |text| text.fmt(f))
    }
}
