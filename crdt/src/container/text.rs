//! The text container: characters and formatting marks.
//!
//! A mark has a name, a value and two anchors, and covers text that is later typed between them
//! (Litt, Lim, Kleppmann, van Hardenberg, "Peritext: A CRDT for Collaborative Rich Text Editing",
//! CSCW 2022). There are two differences from Peritext:
//!
//! - Marks are live dots, so a mark is removed when a later one covers it.
//! - A mark's *level* exceeds that of every overlapping mark of the same name that its author saw.
//!   The highest level wins, so causality outranks clocks. Ties go to the greatest (timestamp,
//!   dot).

mod link;
pub(super) mod mark_positions;
mod marks;
mod relink;
mod revivals;
mod rollback;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use super::event::TextPatch;
use crate::causal::{Change, DotStore};
use crate::model::VersionVector;
use crate::model::{Anchor, Dot, DotRun, DotSet, EditError, MarkSpan, Side, Timestamp, Value};
use crate::sequence::{Chars, Content, Extent, NewRun, Patch, Prebuilt, RunItems, Splice, Unit};
use crate::types::{LwwMap, MapItem, Text};
use crate::util::ordered::{BTreeMap, BTreeSet};
use crate::util::plain;
pub(crate) use link::{is_of_page, parse_runs};
use marks::AnchorIndex;
pub(crate) use relink::{names_dots, push_dot, push_run};
use revivals::Revivals;
pub(crate) use revivals::{CHUNK_REVIVALS_MAX, Revival};

/// The name of the marks that turn a character into an embedded object, such as an image. No other mark may have this name.
pub(crate) const EMBED: &str = "";

/// The placeholder character for an embedded object: U+FFFC OBJECT REPLACEMENT CHARACTER.
pub(crate) const EMBED_CHAR: &str = "\u{fffc}";

/// If more than this many marks change, the change event reports the whole text as reformatted.
const REACH_MAX: usize = 32;

/// Whether a mark grows to include text typed at its boundaries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expand {
    /// It grows at neither end, like a link.
    None,
    /// It grows at its start.
    Before,
    /// It grows at its end, like bold text.
    After,
    /// It grows at both ends.
    Both,
}

impl Expand {
    /// Returns the default for a mark name. Links, comments (`comment`, `comment:7`) and line
    /// attributes (such as `header`, `list` and `block`) do not grow. Other marks grow at their
    /// end.
    pub fn usual(name: &str) -> Self {
        let kind = name.split(':').next().unwrap_or(name);
        match kind {
            "link" | "comment" | "block" | "header" | "list" | "indent" | "align" | "direction"
            | "blockquote" | "code-block" => Self::None,
            _ => Self::After,
        }
    }
}

/// A range of text with uniform marks.
#[derive(Clone, PartialEq, Debug)]
pub struct Segment {
    /// The characters.
    pub text: String,
    /// The embedded value, if the segment is an embed.
    pub embed: Option<Value>,
    /// The marks by name, limited to the first [`MARKS_SHOWN_MAX`](crate::limits::MARKS_SHOWN_MAX)
    /// names.
    pub marks: BTreeMap<String, Value>,
}

#[derive(Clone, Default, Debug)]
pub(crate) struct TextBody {
    pub(crate) chars: Text,
    pub(crate) marks: LwwMap<MarkSpan, Value>,
    /// The marks, indexed by anchor character.
    anchored: AnchorIndex,
    /// The revivals, if there are any.
    revivals: Option<Box<Revivals>>,
    /// The sequence number of the last locally typed character. Typing directly after that character can take the fast path
    /// while the cached insertion cursor is valid, because no mark ends at a tombstone there.
    typed: u64,
}

/// The payload of a text.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct TextPayload {
    pub(crate) runs: RunItems<Chars>,
    pub(crate) marks: Vec<MapItem<MarkSpan, Value>>,
    /// The revivals, in dot order.
    pub(crate) revivals: Box<[Revival]>,
}

impl TextPayload {
    /// Whether the payload has only runs.
    pub(crate) fn is_plain(&self) -> bool {
        self.marks.is_empty() && self.revivals.is_empty()
    }

    fn mark_anchors(&self) -> impl Iterator<Item = Dot> + '_ {
        plain(self.marks.iter().flat_map(|item| item.key.anchors()))
    }

    /// Iterates over the anchor characters of the marks, and the last original of each revival.
    pub(crate) fn anchors(&self) -> impl Iterator<Item = Dot> + '_ {
        let originals = self.revivals.iter().map(|it| it.originals);
        plain(
            self.mark_anchors()
                .chain(originals.map(|it| it.start.plus(it.len - 1))),
        )
    }
}

impl From<RunItems<Chars>> for TextPayload {
    fn from(runs: RunItems<Chars>) -> Self {
        Self {
            runs,
            ..Self::default()
        }
    }
}

impl From<Text> for TextBody {
    fn from(chars: Text) -> Self {
        // `..Self::default()` would allocate and drop a second sequence.
        Self {
            chars,
            marks: LwwMap::default(),
            anchored: AnchorIndex::default(),
            revivals: None,
            typed: 0,
        }
    }
}

impl TextBody {
    /// Returns the number of visible characters and marks. A revived character counts once.
    pub(crate) fn live_len(&self) -> usize {
        self.chars.extent().chars + self.marks.live_len()
    }

    /// Returns the characters if replacing `range` concerns neither marks nor revivals.
    #[inline(always)]
    pub(crate) fn unmarked(&mut self, range: &Range<usize>) -> Option<&mut Text> {
        let is_plain = range.start == range.end || !self.has_revivals();
        (is_plain && self.anchored.is_empty()).then_some(&mut self.chars)
    }

    /// Merges a keystroke like [`Text::try_apply`]. Returns `None` without changes if it deletes a revived character.
    #[inline(always)]
    pub(crate) fn try_apply(
        &mut self,
        removed: &[DotRun],
        new: Option<&NewRun<'_, Chars>>,
    ) -> Option<Splice> {
        if !removed.is_empty() && self.has_revivals() && self.is_any_revived(removed) {
            return None;
        }
        self.chars.try_apply(removed, new)
    }

    /// Replaces a range and returns its start and length. Text typed at the end of a mark that does not expand, such as a
    /// link, is placed outside that mark, even if there are tombstones at that position.
    pub(crate) fn replace(
        &mut self,
        unit: Unit,
        range: Range<usize>,
        text: &str,
        change: &mut Change,
    ) -> Result<(Extent, Extent), EditError> {
        if let Some(chars) = self.unmarked(&range) {
            return chars.replace(unit, range, text, change);
        }
        if range.start == range.end
            && self.typed == change.last()
            && let Some(at) = self.chars.type_text(unit, range.start, text, change)
        {
            self.typed = change.last();
            return Ok((at, Extent::default()));
        }
        let (start, end) = self.chars.resolve_range(unit, range)?;
        let chars = Chars::from(text);
        let inserted = chars.extent().chars;
        if inserted > 0 {
            let (left, right) = self.gap(start.chars);
            let right = self.chars.recent_between(left, right, change).or(right);
            self.chars.insert_between(left, right, chars, change);
            self.chars.set_cursor_after(change);
            self.typed = change.last();
        }
        if start != end {
            let by = change.dot();
            let (at, len) = (start.chars + inserted, end.chars - start.chars);
            if self.has_revivals() {
                self.delete_revived(at, len, by, change);
            } else {
                self.chars.delete_at(at, len, by, change);
            }
            self.drop_marks(self.empty_marks(at), by, change);
        }
        Ok((start, end - start))
    }

    /// Returns the neighbours for an insertion at `offset`. Each is a visible character or a tombstone that
    /// anchors a mark.
    fn gap(&self, offset: usize) -> (Option<Dot>, Option<Dot>) {
        let mut left = offset
            .checked_sub(1)
            .and_then(|before| self.chars.dot_at(before));
        let mut right = self.chars.dot_at(offset);
        let anchored = self.anchored_in_gap(left);
        let ends_here = |dot: &Dot| {
            let end = Anchor {
                at: Some(*dot),
                side: Side::Right,
            };
            self.spans_beside(Some(*dot)).any(|span| span.end == end)
        };
        let split = anchored
            .iter()
            .rposition(ends_here)
            .map_or(0, |last| last + 1);
        left = anchored[..split].last().copied().or(left);
        right = anchored.get(split).copied().or(right);
        (left, right)
    }

    /// Looks at the tombstones between `left` and the next visible character. Returns those that anchor a mark, in order.
    pub(crate) fn anchored_in_gap(&self, left: Option<Dot>) -> Vec<Dot> {
        let runs = self.chars.gap_after(left);
        runs.flat_map(|run| self.anchored.within(run)).collect()
    }

    /// Iterates over the `MarkSpan`s (name and anchors) of the marks anchored to a character, or to the text's start or
    /// end for `None`.
    fn spans_beside(&self, at: Option<Dot>) -> impl Iterator<Item = &MarkSpan> {
        let marks = self.anchored.beside(at);
        marks.filter_map(|mark| self.marks.key_of(mark))
    }

    /// Returns the formatting marks that no longer cover any character after a deletion at `offset`.
    fn empty_marks(&self, offset: usize) -> BTreeSet<MarkSpan> {
        if self.anchored.is_empty() {
            return BTreeSet::new();
        }
        let left = offset
            .checked_sub(1)
            .and_then(|before| self.chars.dot_at(before));
        let mut near = self
            .anchored_in_gap(left)
            .into_iter()
            .map(Some)
            .collect::<Vec<_>>();
        near.extend([left, self.chars.dot_at(offset), None]);
        let spans = near.iter().flat_map(|&dot| self.spans_beside(dot));
        let empty = spans.filter(|span| {
            let (start, end) = (self.resolve(span.start), self.resolve(span.end));
            start.zip(end).is_some_and(|(start, end)| start >= end)
        });
        empty.cloned().collect()
    }

    /// Returns the marks around a tombstone that cover no character.
    pub(crate) fn empty_marks_at(&self, tombstone: Dot) -> DotSet {
        let at = self.chars.span_of(tombstone).map(|it| it.0.chars);
        let spans = at.map_or_default(|at| self.empty_marks(at));
        spans.iter().flat_map(|it| self.marks.dots_at(it)).collect()
    }

    fn drop_marks(&mut self, spans: BTreeSet<MarkSpan>, by: Dot, change: &mut Change) {
        for span in spans {
            if let (Some(dropped), Some(register)) =
                (&mut change.dropped_marks, self.marks.register(&span))
            {
                let siblings = register.siblings().iter().cloned();
                dropped.extend(siblings.map(|sibling| (span.clone(), sibling)));
            }
            let dots = self.marks.take(&span);
            for mark in dots.iter().flat_map(|run| run.dots()) {
                self.anchored.remove(&span, mark);
            }
            change.removed(by, dots);
        }
    }

    /// Returns the dots of the characters in a range, or an empty set if the range is invalid.
    pub(crate) fn dots_in(&self, unit: Unit, range: Range<usize>) -> DotSet {
        let mut dots = DotSet::new();
        let Ok((start, end)) = self.chars.resolve_range(unit, range) else {
            return dots;
        };
        let mut at = start.chars;
        while at < end.chars {
            let part = self.chars.part_at(at, end.chars - at);
            let (run, _) = part.expect("the range is inside");
            dots.insert_run(run);
            at += run.len as usize;
        }
        dots
    }

    /// Adds a mark with the given timestamp, without replacing other marks of the same span.
    pub(crate) fn put_mark(
        &mut self,
        span: &MarkSpan,
        value: Value,
        stamp: Timestamp,
        change: &mut Change,
    ) -> Dot {
        let mark = self.marks.add(span.clone(), value, stamp, change);
        self.anchored.insert(span, mark);
        mark
    }

    /// Returns the marks anchored to any of these characters.
    pub(crate) fn marks_beside(&self, dots: impl Iterator<Item = Dot>) -> DotSet {
        dots.flat_map(|dot| self.anchored.beside(Some(dot)))
            .collect()
    }

    /// Returns an anchor at `offset` on the character to its left or right.
    pub(crate) fn anchor_at(&self, offset: usize, side: Side) -> Anchor {
        match side {
            Side::Left => Anchor {
                at: offset
                    .checked_sub(1)
                    .and_then(|before| self.chars.dot_at(before)),
                side: if offset == 0 { Side::Left } else { Side::Right },
            },
            Side::Right => {
                let at = self.chars.dot_at(offset);
                let side = if at.is_some() {
                    Side::Left
                } else {
                    Side::Right
                };
                Anchor { at, side }
            }
        }
    }

    /// Returns an anchor's offset, or `None` if its character is unknown.
    pub(crate) fn resolve(&self, anchor: Anchor) -> Option<Extent> {
        match (anchor.at, anchor.side) {
            (None, Side::Left) => Some(Extent::default()),
            (None, Side::Right) => Some(self.chars.extent()),
            (Some(dot), Side::Left) => Some(self.chars.span_of(dot)?.0),
            (Some(dot), Side::Right) => Some(self.chars.span_of(dot)?.1),
        }
    }

    /// Compares two anchors in document order, including tombstones.
    fn compare(&self, a: Anchor, b: Anchor) -> Ordering {
        // Equal anchors are common: all expanding marks that reach the end of the text have the same end anchor.
        if a == b {
            return Ordering::Equal;
        }
        match (a.at, b.at) {
            (Some(x), Some(y)) => {
                let characters = self.chars.compare(x, y);
                characters
                    .unwrap_or(Ordering::Equal)
                    .then(a.side.cmp(&b.side))
            }
            (Some(_), None) if b.side == Side::Left => Ordering::Greater,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) if a.side == Side::Left => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => a.side.cmp(&b.side),
        }
    }

    /// Merges the unseen items. Returns the patches if `emits_events` is set.
    pub(crate) fn join(
        &mut self,
        items: &TextPayload,
        built: Option<Prebuilt<Chars>>,
        (seen, emits_events): (&VersionVector, bool),
    ) -> Vec<TextPatch> {
        let mut patches = Vec::new();
        let event = emits_events.then_some(&mut patches);
        let anchors = self.wanted(items, seen);
        self.chars
            .join_with(&items.runs, built, &anchors, seen, event);
        self.join_revivals(&items.revivals, seen, &mut patches);
        let new = items
            .marks
            .iter()
            .filter(|item| !seen.contains(item.sibling.dot));
        for MapItem { key, sibling } in new.clone() {
            self.anchored.insert(key, sibling.dot);
            self.typed = 0;
        }
        self.marks.absorb(Cow::Borrowed(&items.marks), seen);
        let marked = emits_events.then(|| self.reach(&mut new.map(|item| &item.key)));
        patches_of(patches, marked.flatten())
    }

    /// Removes the live characters and marks among `dots`.
    pub(crate) fn remove(&mut self, dots: &DotSet) -> Vec<TextPatch> {
        let mut patches: Vec<Patch<Chars>> = Vec::new();
        self.remove_chars(dots, &mut patches);
        let mut marked = None;
        if !self.marks.is_empty() {
            let mut spans = Vec::new();
            for (mark, span) in self.marks.named(dots) {
                self.anchored.remove(span, mark);
                spans.push(span);
            }
            marked = self.reach(&mut spans.into_iter());
            self.marks.remove(dots, &mut BTreeSet::new());
        }
        patches_of(patches, marked)
    }

    /// Returns the range of the whole text.
    pub(crate) fn whole(&self) -> (Extent, Extent) {
        (Extent::default(), self.chars.extent())
    }

    /// Returns a range that contains all these spans, or `None` if there are none.
    fn reach(&self, spans: &mut dyn Iterator<Item = &MarkSpan>) -> Option<(Extent, Extent)> {
        let mut reach = None;
        for (count, span) in spans.enumerate() {
            let ends = self.resolve(span.start).zip(self.resolve(span.end));
            let Some((start, end)) = ends.filter(|_| count < REACH_MAX) else {
                return Some(self.whole());
            };
            // If all characters of a mark are deleted, its end can precede its start.
            let (from, to): (Extent, Extent) = reach.unwrap_or((start, start));
            reach = Some((from.min(start.min(end)), to.max(start.max(end))));
        }
        reach
    }

    #[cfg(any(test, debug_assertions))]
    pub(crate) fn assert_invariants(&self) {
        self.chars.assert_invariants();
        self.assert_revivals();
        let mut anchored: BTreeSet<(Option<Dot>, Dot)> = BTreeSet::new();
        for (span, register) in self.marks.iter() {
            for end in [span.start, span.end] {
                let marks = register.siblings().iter().map(|sibling| sibling.dot);
                anchored.extend(marks.map(|mark| (end.at, mark)));
                assert!(
                    end.at.is_none_or(|dot| self.chars.knows(dot)),
                    "an anchor is known"
                );
            }
        }
        assert!(
            anchored.into_iter().eq(self.anchored.iter()),
            "the anchor index matches the marks"
        );
    }
}

/// Converts character and mark changes to patches.
fn patches_of(patches: Vec<Patch<Chars>>, marked: Option<(Extent, Extent)>) -> Vec<TextPatch> {
    let mut event: Vec<_> = patches.into_iter().map(TextPatch::from).collect();
    if let Some(range) = marked {
        event.extend(TextPatch::of_marks(range));
    }
    event
}
