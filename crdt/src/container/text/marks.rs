//! Writes marks, indexes them by anchor, and resolves them into formatted segments.

use std::convert::Infallible;

use super::mark_positions::MarkPositions;
use super::{EMBED, EMBED_CHAR, Expand, Segment, TextBody};
use crate::causal::Change;
use crate::limits::MARKS_SHOWN_MAX;
use crate::model::{Anchor, Dot, DotRun, MarkSpan, Side, Timestamp, Value};
use crate::sequence::Extent;
use crate::types::MvRegister;
use crate::util::ordered::{BTreeMap, BTreeSet};
use crate::util::{ChunkedVec, Position, plain};

impl TextBody {
    /// Returns the anchors of a mark on a range.
    pub(crate) fn anchors_of(
        &self,
        (start, end): (Extent, Extent),
        expand: Expand,
    ) -> (Anchor, Anchor) {
        let start = match expand {
            Expand::Before | Expand::Both => self.anchor_at(start.chars, Side::Left),
            Expand::None | Expand::After => self.anchor_at(start.chars, Side::Right),
        };
        let end = match expand {
            Expand::After | Expand::Both => self.anchor_at(end.chars, Side::Right),
            Expand::None | Expand::Before => self.anchor_at(end.chars, Side::Left),
        };
        (start, end)
    }

    /// Whether one mark with this name and value covers the range and outranks all others there.
    pub(crate) fn is_marked(
        &self,
        places: &mut MarkPositions,
        range: (Extent, Extent),
        (start, end): (Anchor, Anchor),
        (name, value): (&str, &Value),
    ) -> bool {
        let (start, end) = ((range.0.chars, start), (range.1.chars, end));
        let order = |(at, a): (usize, Anchor), (other, b): (usize, Anchor)| {
            at.cmp(&other).then_with(|| self.compare(a, b))
        };
        let (mut level, mut is_marked) = (None, false);
        places.take_near((start.0, end.0), |(from, to), span| {
            let (from, to) = ((from, span.start), (to, span.end));
            let is_apart = order(to, start).is_lt() || order(end, from).is_lt();
            if !is_apart && span.name == name && Some(span.level) >= level {
                let values = self
                    .marks
                    .register(span)
                    .map(crate::types::MvRegister::siblings);
                is_marked = Some(span.level) > level
                    && matches!(values, Some([only]) if only.value == *value)
                    && order(from, start).is_le()
                    && order(end, to).is_le();
                level = Some(span.level);
            }
            false
        });
        is_marked
    }

    /// Sets a mark on a range, or removes it if the value is [`Value::Null`]. A removal writes nothing if no
    /// mark of that name touches the range. `places` must hold at least the marks called `name`, and is kept
    /// up to date.
    pub(crate) fn mark(
        &mut self,
        places: &mut MarkPositions,
        range: (Extent, Extent),
        (start, end): (Anchor, Anchor),
        (name, value): (&str, Value),
        change: &mut Change,
    ) {
        let mut level = 0;
        // Use a sorted set, so that the delta does not depend on the order in the `places` cache, which varies with
        // edit history.
        let (mut covered, mut beyond) = (BTreeSet::new(), false);
        let (starts, ends) = (range.0.chars, range.1.chars);
        // Compare anchors, which takes tombstones into account, only when the offsets are equal.
        let order = |(at, a): (usize, Anchor), (other, b): (usize, Anchor)| {
            at.cmp(&other).then_with(|| self.compare(a, b))
        };
        places.take_near((starts, ends), |(from, to), span| {
            let (from, to) = ((from, span.start), (to, span.end));
            let is_apart = order(to, (starts, start)).is_lt() || order((ends, end), from).is_lt();
            if is_apart || span.name != name {
                return false;
            }
            level = level.max(span.level.saturating_add(1));
            let is_covered = order((starts, start), from).is_le() && order(to, (ends, end)).is_le();
            if is_covered {
                covered.insert(span.clone());
            }
            beyond |= !is_covered;
            is_covered
        });
        if value != Value::Null || beyond || name == EMBED {
            let span = MarkSpan {
                name: name.to_owned(),
                start,
                end,
                level,
            };
            places.add((starts, ends), span.clone());
            // A new mark normally has a higher `level` than those it overlaps. Levels saturate, however, so a malicious
            // peer's mark may already have exactly this `MarkSpan`.
            covered.remove(&span);
            let old: Vec<Dot> = self.marks.dots_at(&span).collect();
            for mark in old {
                self.anchored.remove(&span, mark);
            }
            let by = self.marks.set(span.clone(), value, change);
            self.anchored.insert(&span, by);
            self.drop_marks(covered, by, change);
        } else if !covered.is_empty() {
            // The range being unformatted fully covers every overlapping mark. Removing those marks is enough, so no mark
            // with a null value is needed to override them.
            let by = change.dot();
            self.drop_marks(covered, by, change);
        }
    }

    /// Iterates over the `MarkSpan`s of the marks called `name`, in order.
    pub(super) fn spans_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a MarkSpan> {
        let nowhere = Anchor {
            at: None,
            side: Side::Left,
        };
        let first = MarkSpan {
            name: name.to_owned(),
            start: nowhere,
            end: nowhere,
            level: 0,
        };
        let spans = self.marks.iter_from(&first).map(|(span, _)| span);
        plain(spans.take_while(move |span| span.name == name))
    }

    /// Returns the [`Expand`] behaviour of the marks called `name`, by character range.
    pub(crate) fn expands(&self, name: &str) -> BTreeMap<(usize, usize), Expand> {
        let mut expands = BTreeMap::new();
        // If several marks have the same range, the first in span order wins, so all replicas agree.
        for span in self.spans_named(name) {
            if let Some(range) = self.range_of(span) {
                expands.entry(range).or_insert(span.expand());
            }
        }
        expands
    }

    /// Resolves marks to their ranges, values and priorities. Empty marks are omitted.
    pub(crate) fn placed_marks<'a>(
        &self,
        marks: &mut dyn Iterator<Item = (&'a MarkSpan, &'a MvRegister<Value>)>,
    ) -> Vec<ResolvedMark<'a>> {
        let spans = marks.filter_map(|(span, register)| {
            let (start, end) = (self.resolve(span.start)?, self.resolve(span.end)?);
            (start.chars < end.chars).then_some((span, register, start, end))
        });
        let marks = spans.flat_map(|(span, register, start, end)| {
            register.siblings().iter().map(move |sibling| ResolvedMark {
                name: &span.name,
                start,
                end,
                rank: (span.level, sibling.stamp, sibling.dot),
                value: &sibling.value,
            })
        });
        marks.collect()
    }

    /// Splits the text into segments with uniform marks. O(text + marks · log marks + result).
    pub(crate) fn segments(&self) -> Vec<Segment> {
        let marks = self.placed_marks(&mut self.marks.iter());
        segments_of(&self.chars.to_string(), self.whole(), &marks)
    }

    /// Like [`Self::segments`], but passes one segment at a time to `visit` and copies no mark.
    pub(crate) fn try_for_each_segment<E>(
        &self,
        mut visit: impl FnMut(&str, Option<&Value>, &[(&str, &Value)]) -> Result<(), E>,
    ) -> Result<(), E> {
        let marks = self.placed_marks(&mut self.marks.iter());
        // A segment is held back until the next piece shows that it has ended.
        let mut held = String::new();
        let mut held_marks: Vec<(&str, &Value)> = Vec::new();
        let chars = self.chars.to_string();
        for_each_piece(&chars, self.whole(), &marks, |text, shown| {
            let mut embed = None;
            let mut marks = Vec::new();
            for (&name, &value) in shown.iter().take(MARKS_SHOWN_MAX) {
                if name != EMBED {
                    marks.push((name, value));
                } else if text == EMBED_CHAR {
                    embed = Some(value);
                }
            }
            let mut pairs = held_marks.iter().zip(&marks);
            // Comparing addresses first avoids reading a large value once for every piece.
            let continues = embed.is_none()
                && held_marks.len() == marks.len()
                && pairs.all(|(a, b)| a.0 == b.0 && (std::ptr::eq(a.1, b.1) || a.1 == b.1));
            if !continues && !held.is_empty() {
                visit(&held, None, &held_marks)?;
                held.clear();
            }
            if embed.is_some() {
                return visit(&text, embed, &marks);
            }
            held.push_str(&text);
            held_marks = marks;
            Ok(())
        })?;
        if held.is_empty() {
            return Ok(());
        }
        visit(&held, None, &held_marks)
    }

    /// Like [`Self::segments`], for a range.
    pub(crate) fn segments_in(
        &self,
        places: &MarkPositions,
        (from, to): (Extent, Extent),
    ) -> Vec<Segment> {
        let spans = places.covering((from.chars, to.chars));
        let mut marks = spans.filter_map(|span| Some((span, self.marks.register(span)?)));
        let marks = self.placed_marks(&mut marks);
        segments_of(&self.chars.slice(from, to), (from, to), &marks)
    }
}

/// Splits `text`, the content of a range, into segments. `marks` are the marks that overlap the range.
fn segments_of(text: &str, range: (Extent, Extent), marks: &[ResolvedMark<'_>]) -> Vec<Segment> {
    let mut segments = Vec::new();
    let Ok(()) = for_each_piece::<Infallible>(text, range, marks, |text, shown| {
        // Each segment copies all its mark names. Without a limit, a small input could produce a huge result.
        let shown = shown.iter().take(MARKS_SHOWN_MAX);
        let shown = shown.map(|(&name, &value)| (name.to_owned(), value.clone()));
        push_segment(&mut segments, text, shown.collect());
        Ok(())
    });
    segments
}

/// Cuts `text` wherever a mark starts or ends, and passes each piece to `visit` with the marks that apply to it.
fn for_each_piece<'a, E>(
    text: &str,
    (from, to): (Extent, Extent),
    marks: &[ResolvedMark<'a>],
    mut visit: impl FnMut(String, &BTreeMap<&'a str, &'a Value>) -> Result<(), E>,
) -> Result<(), E> {
    let mut cuts: BTreeMap<usize, Vec<(bool, usize)>> = BTreeMap::new();
    for (number, mark) in marks.iter().enumerate() {
        for (opens, at) in [(true, mark.start), (false, mark.end)] {
            let at = at.chars.clamp(from.chars, to.chars);
            cuts.entry(at).or_default().push((opens, number));
        }
    }
    cuts.entry(to.chars).or_default();
    let mut open: BTreeMap<&str, BTreeSet<(MarkPriority, usize)>> = BTreeMap::new();
    let mut shown: BTreeMap<&'a str, &'a Value> = BTreeMap::new();
    let mut rest = text.chars();
    let mut at = from.chars;
    for (cut, events) in cuts {
        let text: String = rest.by_ref().take(cut - at).collect();
        at = cut;
        if !text.is_empty() {
            visit(text, &shown)?;
        }
        for (opens, number) in events {
            let mark = &marks[number];
            let of_name = open.entry(mark.name).or_default();
            if opens {
                of_name.insert((mark.rank, number));
            } else {
                of_name.remove(&(mark.rank, number));
            }
            let winner = of_name.last().map(|&(_, winner)| marks[winner].value);
            match winner.filter(|value| mark.name == EMBED || **value != Value::Null) {
                Some(value) => shown.insert(mark.name, value),
                None => shown.remove(mark.name),
            };
        }
    }
    Ok(())
}

/// The precedence among overlapping marks of one name.
pub(crate) type MarkPriority = (u32, Timestamp, Dot);

/// A mark with its character range.
#[derive(Clone, Debug)]
pub(crate) struct ResolvedMark<'a> {
    pub(crate) name: &'a str,
    pub(crate) start: Extent,
    pub(crate) end: Extent,
    pub(crate) rank: MarkPriority,
    pub(crate) value: &'a Value,
}

fn push_segment(segments: &mut Vec<Segment>, text: String, mut marks: BTreeMap<String, Value>) {
    let embed = marks.remove(EMBED).filter(|_| text == EMBED_CHAR);
    match segments.last_mut() {
        Some(last) if last.marks == marks && last.embed.is_none() && embed.is_none() => {
            last.text.push_str(&text);
        }
        _ => segments.push(Segment { text, embed, marks }),
    }
}

/// The dots of marks by anchor character. `None` is the start or end of the text.
#[derive(Clone, Default, Debug)]
pub(crate) struct AnchorIndex {
    /// Sorted (anchor character, mark) pairs.
    ends: ChunkedVec<(Option<Dot>, Dot)>,
}

impl AnchorIndex {
    pub(in crate::container) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    fn place(&self, end: (Option<Dot>, Dot)) -> Position {
        self.ends.seek(|other| *other < end)
    }

    /// Indexes a mark under both of its anchors.
    pub(in crate::container) fn insert(&mut self, span: &MarkSpan, mark: Dot) {
        for end in [(span.start.at, mark), (span.end.at, mark)] {
            let place = self.place(end);
            if self.ends.get(place) != Some(&end) {
                self.ends.insert(place, end);
            }
        }
    }

    /// Removes a mark from the index.
    pub(in crate::container) fn remove(&mut self, span: &MarkSpan, mark: Dot) {
        for end in [(span.start.at, mark), (span.end.at, mark)] {
            let place = self.place(end);
            if self.ends.get(place) == Some(&end) {
                self.ends.remove(place);
            }
        }
    }

    /// Iterates over the marks anchored to a character, or to the text's start or end for `None`.
    pub(super) fn beside(&self, at: Option<Dot>) -> impl Iterator<Item = Dot> + '_ {
        let from = self.ends.seek(|&(other, _)| other < at);
        let ends = self.ends.iter_from(from);
        ends.take_while(move |&&(other, _)| other == at)
            .map(|&(_, mark)| mark)
    }

    /// Iterates over the characters of `run` that anchor a mark, in order.
    pub(super) fn within(&self, run: DotRun) -> impl Iterator<Item = Dot> + '_ {
        let from = self.ends.seek(|&(at, _)| at < Some(run.start));
        let ends = self.ends.iter_from(from).map_while(|&(at, _)| at);
        let mut last = None;
        ends.take_while(move |&at| run.contains(at))
            .filter(move |&at| last.replace(at) != Some(at))
    }

    /// Iterates over all (anchor character, mark) pairs in sorted order.
    #[cfg(any(test, debug_assertions))]
    pub(in crate::container) fn iter(&self) -> impl Iterator<Item = (Option<Dot>, Dot)> + '_ {
        self.ends.iter().copied()
    }
}

impl MarkSpan {
    pub(crate) fn expand(&self) -> Expand {
        let before = (self.start.side == Side::Right) == self.start.at.is_some();
        let after = (self.end.side == Side::Left) == self.end.at.is_some();
        match (before, after) {
            (false, false) => Expand::None,
            (true, false) => Expand::Before,
            (false, true) => Expand::After,
            (true, true) => Expand::Both,
        }
    }
}
