//! Plain text and list APIs over [`Sequence`].

use std::fmt;
use std::fmt::Debug;
use std::ops::Range;

use crate::causal::Change;
use crate::model::{Dot, EditError};
use crate::sequence::{Chars, Extent, NewContent, Sequence, Unit, content};
use crate::util::plain;

/// A [`Sequence`] of characters.
///
/// Offsets can use either [`Unit`] and resolve in O(log n). A surrogate pair is never split.
///
/// ```
/// use driftwood_crdt::primitives::{Replicated, Text};
/// use driftwood_crdt::{ReplicaId, Unit};
/// let mut here = Replicated::<Text>::new(ReplicaId::new(1));
/// let (_, hello) = here.edit(0, |text, change| text.insert(Unit::Chars, 0, "Hello", change));
/// let mut there = Replicated::<Text>::new(ReplicaId::new(2));
/// there.merge(&hello)?;
/// assert_eq!(there.store().to_string(), "Hello");
/// # Ok::<(), driftwood_crdt::MergeError>(())
/// ```
pub type Text = Sequence<Chars>;

impl Sequence<Chars> {
    /// Inserts text and returns its offset in characters and in UTF-16 code units.
    ///
    /// # Errors
    /// If the offset is out of bounds or splits a character.
    pub fn insert(
        &mut self,
        unit: Unit,
        offset: usize,
        text: &str,
        change: &mut Change,
    ) -> Result<Extent, EditError> {
        let (at, _) = self.replace(unit, offset..offset, text, change)?;
        Ok(at)
    }

    /// Deletes a range and returns its start and length in characters and in UTF-16 code units.
    ///
    /// # Errors
    /// If the range is reversed, is out of bounds or splits a character.
    pub fn delete(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        change: &mut Change,
    ) -> Result<(Extent, Extent), EditError> {
        self.replace(unit, range, "", change)
    }

    /// Replaces a range and returns the start and length of the deleted text.
    ///
    /// # Errors
    /// See [`Self::delete`].
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub fn replace(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        text: &str,
        change: &mut Change,
    ) -> Result<(Extent, Extent), EditError> {
        if range.start == range.end
            && let Some(at) = self.type_text(unit, range.start, text, change)
        {
            return Ok((at, Extent::default()));
        }
        self.replace_found(unit, range, text, change)
    }

    /// Like [`Self::replace`], but skips the fast path for typing at a cached insertion cursor.
    #[inline(never)]
    pub(crate) fn replace_found(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        text: &str,
        change: &mut Change,
    ) -> Result<(Extent, Extent), EditError> {
        let (start, end) = self.resolve_range(unit, range)?;
        let mut inserted = 0;
        // Insert before deleting, so that the replaced text can be the Fugue parent. The new text then precedes any
        // text that another replica concurrently inserts after the replaced range.
        if !text.is_empty() {
            let extent = content::extent(text);
            inserted = extent.chars;
            self.insert_new(start.chars, NewContent::Seen(text, extent), change);
        }
        if start != end {
            let by = change.dot();
            let (at, len) = (start.chars + inserted, end.chars - start.chars);
            self.delete_at(at, len, by, change);
        }
        Ok((start, end - start))
    }

    /// The fast path for typing: inserts `text` if `offset` is where a recent insertion ended. Returns the offset in
    /// characters and UTF-16 code units, or `None` if the fast path does not apply. O(tree height).
    #[inline(always)]
    pub(crate) fn type_text(
        &mut self,
        unit: Unit,
        offset: usize,
        text: &str,
        change: &mut Change,
    ) -> Option<Extent> {
        let measure = || content::extent(text);
        let (_, at) = self.type_next(unit, offset, text, measure, change)?;
        Some(at)
    }

    /// Converts the ends of a range to offsets in both characters and UTF-16 code units.
    ///
    /// # Errors
    /// See [`Self::delete`].
    #[inline(always)]
    pub fn resolve_range(
        &self,
        unit: Unit,
        range: Range<usize>,
    ) -> Result<(Extent, Extent), EditError> {
        if range.start > range.end {
            return Err(EditError::BadRange {
                start: range.start,
                end: range.end,
            });
        }
        Ok((
            self.resolve(unit, range.start)?,
            self.resolve(unit, range.end)?,
        ))
    }

    /// Returns the text between two offsets from [`Self::resolve`].
    pub(crate) fn slice(&self, start: Extent, end: Extent) -> String {
        let mut text = String::new();
        let mut at = start.chars;
        while at < end.chars {
            let part = self.part_at(at, end.chars - at);
            let (run, chars) = part.expect("the caller has bounded the range");
            at += run.len as usize;
            text.push_str(chars);
        }
        text
    }
}

impl fmt::Display for Sequence<Chars> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.contents().try_for_each(|part| f.write_str(part))
    }
}

/// A [`Sequence`] of values.
///
/// ```
/// use driftwood_crdt::primitives::{List, Replicated};
/// use driftwood_crdt::ReplicaId;
/// let mut todos = Replicated::<List<&str>>::new(ReplicaId::new(1));
/// let (done, _delta) = todos.edit(0, |list, change| list.insert_values(0, vec!["Milk", "Bread"], change));
/// done?;
/// assert_eq!(todos.store().values().collect::<Vec<_>>(), [&"Milk", &"Bread"]);
/// # Ok::<(), driftwood_crdt::EditError>(())
/// ```
pub type List<V> = Sequence<Vec<V>>;

impl<V: Clone + PartialEq + Debug> Sequence<Vec<V>> {
    /// Inserts values at `index` and returns the dot of the first.
    ///
    /// # Errors
    /// If `index` is out of bounds.
    pub fn insert_values(
        &mut self,
        index: usize,
        values: Vec<V>,
        change: &mut Change,
    ) -> Result<Option<Dot>, EditError> {
        self.resolve(Unit::Chars, index)?;
        Ok((!values.is_empty()).then(|| self.insert_at(index, values, change)))
    }

    /// Deletes a range of values.
    ///
    /// # Errors
    /// If the range is reversed or out of bounds.
    pub fn delete_values(
        &mut self,
        range: Range<usize>,
        change: &mut Change,
    ) -> Result<(), EditError> {
        if range.start > range.end {
            return Err(EditError::BadRange {
                start: range.start,
                end: range.end,
            });
        }
        self.resolve(Unit::Chars, range.end)?;
        if !range.is_empty() {
            let by = change.dot();
            self.delete_at(range.start, range.len(), by, change);
        }
        Ok(())
    }

    /// Returns the element at `index`. O(log n).
    pub fn get(&self, index: usize) -> Option<&V> {
        let (_, values) = self.part_at(index, 1)?;
        values.first()
    }

    /// Returns the stable ID of the element at `index`. O(log n).
    pub fn dot(&self, index: usize) -> Option<Dot> {
        self.dot_at(index)
    }

    /// Returns the value of a live element. O(log n).
    pub fn by_dot(&self, dot: Dot) -> Option<&V> {
        self.content_of(dot, 1)?.first()
    }

    /// Iterates over the values in order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        plain(self.contents().flatten())
    }

    /// Iterates over the element IDs and values in order.
    pub fn elements(&self) -> impl Iterator<Item = (Dot, &V)> {
        plain(self.shown().flat_map(|(start, piece)| {
            piece
                .iter()
                .enumerate()
                .map(move |(i, value)| (start.plus(i as u64), value))
        }))
    }
}
