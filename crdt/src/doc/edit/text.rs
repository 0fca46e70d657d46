//! Editing texts. `replace_fast` handles unformatted text when no events or undo data are needed,
//! and `replace_general` handles everything else.

use std::ops::Range;

use super::NodeEdit;
use crate::container::{Body, ChangeKind, Expand, LazyText, MarkPositions, TextBody, TextPatch};
use crate::container::{EMBED, EMBED_CHAR};
use crate::model::{Anchor, DotSet, EditError, Marks, Value};
use crate::sequence::{Extent, Unit};
use crate::state::{LastTextEdit, check_key};

/// An editor for a text.
#[derive(Debug)]
pub struct TextEdit<'e>(pub(in crate::doc) NodeEdit<'e>);

impl TextEdit<'_> {
    /// Inserts text at an offset in Unicode scalar values.
    ///
    /// # Errors
    /// If the offset is out of bounds. See also [`MapEdit::set`](crate::MapEdit::set).
    pub fn insert(&mut self, offset: usize, text: &str) -> Result<(), EditError> {
        self.replace_in(Unit::Chars, offset..offset, text)
    }

    /// Deletes a range of Unicode scalar values.
    ///
    /// # Errors
    /// If the range is reversed or out of bounds. See also [`MapEdit::set`](crate::MapEdit::set).
    pub fn delete(&mut self, range: Range<usize>) -> Result<(), EditError> {
        self.replace_in(Unit::Chars, range, "")
    }

    /// Replaces a range of Unicode scalar values with `text`.
    ///
    /// # Errors
    /// See [`Self::delete`].
    pub fn replace(&mut self, range: Range<usize>, text: &str) -> Result<(), EditError> {
        self.replace_in(Unit::Chars, range, text)
    }

    /// Inserts text at an offset in UTF-16 code units.
    ///
    /// # Errors
    /// If the offset splits a surrogate pair. See also [`Self::insert`].
    pub fn insert_utf16(&mut self, offset: usize, text: &str) -> Result<(), EditError> {
        self.replace_in(Unit::Utf16, offset..offset, text)
    }

    /// Deletes a range of UTF-16 code units.
    ///
    /// # Errors
    /// If the range splits a surrogate pair. See also [`Self::delete`].
    pub fn delete_utf16(&mut self, range: Range<usize>) -> Result<(), EditError> {
        self.replace_in(Unit::Utf16, range, "")
    }

    /// Replaces a range of UTF-16 code units with `text`.
    ///
    /// # Errors
    /// See [`Self::delete_utf16`].
    #[inline(always)]
    pub fn replace_utf16(&mut self, range: Range<usize>, text: &str) -> Result<(), EditError> {
        self.replace_in(Unit::Utf16, range, text)
    }

    /// Sets the mark `name` to `value` on a range. [`Value::Null`] removes the mark. A call that
    /// would change nothing writes nothing. [`Expand::usual`] provides a default for `expand`.
    ///
    /// # Errors
    /// [`EditError::BadMark`] if the name is empty, or [`EditError::Limit`] if the name or value is
    /// too large. See also [`Self::delete`].
    pub fn mark(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        name: &str,
        value: impl Into<Value>,
        expand: Expand,
    ) -> Result<(), EditError> {
        let value = value.into();
        check_mark(name, &value)?;
        let (start, end) = text(&self.0).chars.resolve_range(unit, range)?;
        if start == end {
            return self.0.check_writable();
        }
        let (range, mut places) = ((start, end), self.places());
        let anchors = self.body().anchors_of(range, expand);
        let is_equal = (self.body()).is_marked(&mut places, range, anchors, (name, &value));
        self.0.state.mark_cache.put(self.0.at, places);
        if is_equal {
            return self.0.check_writable();
        }
        self.put_mark_between(range, anchors, name, value)
    }

    fn put_mark(
        &mut self,
        range: (Extent, Extent),
        name: &str,
        (value, expand): (Value, Expand),
    ) -> Result<(), EditError> {
        let anchors = self.body().anchors_of(range, expand);
        self.put_mark_between(range, anchors, name, value)
    }

    /// Writes a mark with these anchors, which must resolve to `range`.
    pub(in crate::doc) fn put_mark_between(
        &mut self,
        range: (Extent, Extent),
        anchors: (Anchor, Anchor),
        name: &str,
        value: Value,
    ) -> Result<(), EditError> {
        let mut places = self.places();
        self.0.write(|body, change| {
            text_mut(body).mark(&mut places, range, anchors, (name, value), change);
            Ok(((), ChangeKind::Text(TextPatch::of_marks(range).into())))
        })?;
        self.0.state.mark_cache.put(self.0.at, places);
        Ok(())
    }

    /// Removes the resolved offsets of the text's formatting marks from the cache, or computes them. The caller
    /// must return them to the cache.
    fn places(&self) -> MarkPositions {
        self.0
            .state
            .mark_cache
            .take_or_compute(self.0.at, self.body())
    }

    /// Returns the marks of the character at `offset`, which must exist.
    pub(crate) fn marks_at(&mut self, unit: Unit, offset: usize) -> Result<Marks, EditError> {
        let places = self.places();
        let at = self.body().chars.resolve(unit, offset)?;
        let marks = self.body().marks_at(&places, at.chars);
        self.0.state.mark_cache.put(self.0.at, places);
        Ok(marks)
    }

    /// Removes a mark from a range.
    ///
    /// # Errors
    /// See [`Self::mark`].
    pub fn unmark(&mut self, unit: Unit, range: Range<usize>, name: &str) -> Result<(), EditError> {
        self.mark(unit, range, name, Value::Null, Expand::usual(name))
    }

    /// Inserts an embed: a single character that holds a value, such as an image.
    ///
    /// # Errors
    /// See [`Self::insert`] and [`Self::mark`].
    pub fn embed(
        &mut self,
        unit: Unit,
        offset: usize,
        value: impl Into<Value>,
    ) -> Result<(), EditError> {
        let value = value.into();
        value.check()?;
        self.replace_in(unit, offset..offset, EMBED_CHAR)?;
        self.hold(unit, offset, value)
    }

    /// Sets the value of the embed character at `offset`.
    pub(crate) fn hold(
        &mut self,
        unit: Unit,
        offset: usize,
        value: Value,
    ) -> Result<(), EditError> {
        let place = self.body().chars.resolve_range(unit, offset..offset + 1)?;
        self.put_mark(place, EMBED, (value, Expand::None))
    }

    pub(crate) fn replace_in(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        new: &str,
    ) -> Result<(), EditError> {
        if range.start == range.end && new.is_empty() {
            return text(&self.0).chars.resolve(unit, range.start).map(drop);
        }
        let is_logged = range.start != range.end && self.0.state.rollback.is_some();
        if self.0.is_plain()
            && !is_logged
            && !self.0.state.mark_cache.contains(self.0.at)
            && let Some(replaced) = self.0.replace_fast(unit, &range, new)
        {
            return replaced;
        }
        self.replace_general(unit, range, new)
    }

    /// The general path of [`Self::replace_in`], which handles marks, events and undo.
    #[inline(never)]
    fn replace_general(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        new: &str,
    ) -> Result<(), EditError> {
        let places = self.0.state.mark_cache.take(self.0.at);
        let mut replaced = None;
        if range.start != range.end && text(&self.0).has_revivals() {
            let body = self.body();
            let revivals = body.revivals_of(&body.dots_in(unit, range.clone()));
            self.0.state.record_deletes(self.0.at, &revivals);
        }
        self.0.record_removal(|body| match body {
            Body::Text(text) => text.dots_in(unit, range.clone()),
            _ => DotSet::new(),
        });
        let (at, deleted) = self.0.write_made(
            |body, change| {
                let before = change.last();
                let (at, deleted) = part_mut(body).replace(unit, range, new, change)?;
                change.made = Some(
                    replaced
                        .insert(LastTextEdit::since(before, change, deleted))
                        .made,
                );
                Ok((at, deleted))
            },
            |&(at, deleted)| {
                ChangeKind::Text(vec![TextPatch {
                    at,
                    deleted,
                    inserted: new.to_owned(),
                }])
            },
        )?;
        self.0.state.replaced = replaced;
        if let Some(mut places) = places {
            let inserted = new.chars().count();
            self.body()
                .shift(&mut places, (at.chars, deleted.chars), inserted);
            self.0.state.mark_cache.put(self.0.at, places);
        }
        Ok(())
    }

    pub(crate) fn body(&self) -> &TextBody {
        text(&self.0)
    }

    /// Returns the length of the text in Unicode scalar values and in UTF-16 code units.
    pub fn extent(&self) -> Extent {
        text(&self.0).extent()
    }
}

impl NodeEdit<'_> {
    /// The fast path of [`TextEdit::replace_in`], for a write that needs no change events or undo record. Returns
    /// `None` if the text has formatting marks.
    #[inline(always)]
    fn replace_fast(
        &mut self,
        unit: Unit,
        range: &Range<usize>,
        new: &str,
    ) -> Option<Result<(), EditError>> {
        let chars = text_mut(self.state.body_mut(self.at)).unmarked(range)?;
        let before = self.change.last();
        let is_appended = range.start == range.end
            && chars
                .type_text(unit, range.start, new, self.change)
                .is_some();
        let (replaced, deleted) = if is_appended {
            (LastTextEdit::appended(before, self.change, new), 0)
        } else {
            match chars.replace_found(unit, range.clone(), new, self.change) {
                Ok((_, deleted)) => (
                    LastTextEdit::since(before, self.change, deleted),
                    deleted.chars,
                ),
                Err(refused) => return Some(Err(refused)),
            }
        };
        self.state.replaced = Some(replaced);
        self.state.dot_index.insert(self.at, Some(replaced.made));
        self.state
            .count(self.at, (replaced.made.len as usize, deleted), self.events);
        Some(Ok(()))
    }
}

pub(in crate::doc) fn check_mark(name: &str, value: &Value) -> Result<(), EditError> {
    value.check()?;
    check_key(name)?;
    if name == EMBED {
        return Err(EditError::BadMark);
    }
    Ok(())
}

pub(in crate::doc) fn text<'a>(node: &'a NodeEdit<'_>) -> &'a LazyText {
    match &node.state.get(node.at).body {
        Body::Text(text) => text,
        _ => unreachable!("the container is a text"),
    }
}

#[inline(always)]
fn text_mut(body: &mut Body) -> &mut TextBody {
    part_mut(body)
}

#[inline(always)]
fn part_mut(body: &mut Body) -> &mut LazyText {
    match body {
        Body::Text(text) => text,
        _ => unreachable!("the container is a text"),
    }
}
