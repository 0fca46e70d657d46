//! Resolved character offsets of a text's marks, updated incrementally as the text changes.

use super::marks::MarkPriority;
use super::{EMBED, TextBody};
use crate::model::{Anchor, MarkSpan, Marks, Value};
use crate::types::MvRegister;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// A mark with its character range.
type MarkRange = ((usize, usize), MarkSpan);

/// The character ranges of all marks, grouped so that a query can skip most of them.
#[derive(Clone, Default, Debug)]
pub(crate) struct MarkPositions {
    parts: Vec<MarkGroup>,
    /// The number of merges since these cached positions were last read.
    pub(crate) unused_for: u32,
}

/// A group of marks with nearby start offsets.
#[derive(Clone, Debug)]
struct MarkGroup {
    /// A range that contains all marks of the group.
    bounds: (usize, usize),
    /// A pending offset that applies to every range in `marks`, with wrapping addition. It lets an edit earlier in the text
    /// shift the whole group in O(1).
    further: usize,
    marks: Vec<MarkRange>,
}

/// The minimum size at which a group is split. It is lower in debug builds, so that small tests have several groups.
const GROUP_SPLIT_MIN: usize = if cfg!(debug_assertions) { 4 } else { 64 };

impl MarkGroup {
    fn new(marks: Vec<MarkRange>) -> Self {
        let mut bounds = (usize::MAX, 0);
        for &((start, end), _) in &marks {
            // If all characters of a mark are deleted, its end can precede its start.
            bounds = (start.min(end).min(bounds.0), start.max(end).max(bounds.1));
        }
        Self {
            bounds,
            further: 0,
            marks,
        }
    }

    /// Applies the pending offset and returns the marks.
    fn marks_mut(&mut self) -> &mut Vec<MarkRange> {
        let further = std::mem::take(&mut self.further);
        if further != 0 {
            for ((start, end), _) in &mut self.marks {
                *start = start.wrapping_add(further);
                *end = end.wrapping_add(further);
            }
        }
        &mut self.marks
    }

    /// Iterates over the marks with their current ranges.
    fn marks(&self) -> impl Iterator<Item = ((usize, usize), &MarkSpan)> {
        let place = |place: usize| place.wrapping_add(self.further);
        let marks = self.marks.iter();
        marks.map(move |((start, end), span)| ((place(*start), place(*end)), span))
    }

    /// Whether any mark of the group may overlap or touch a range.
    fn is_near(&self, (start, end): (usize, usize)) -> bool {
        start <= self.bounds.1 && self.bounds.0 <= end
    }

    /// Splits off the marks that start after the mean start offset. The result is empty if all starts are equal.
    fn split(&mut self) -> Self {
        let starts = self.marks.iter().map(|((start, _), _)| start);
        let middle = starts.sum::<usize>() / self.marks.len();
        let mut later = Vec::new();
        for at in (0..self.marks.len()).rev() {
            if self.marks[at].0.0 > middle {
                later.push(self.marks.swap_remove(at));
            }
        }
        *self = Self::new(std::mem::take(&mut self.marks));
        Self::new(later)
    }
}

impl MarkPositions {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Iterates over the marks that overlap a character range.
    pub(super) fn covering(&self, (start, end): (usize, usize)) -> impl Iterator<Item = &MarkSpan> {
        let parts = self.parts.iter();
        let near = parts.filter(move |part| part.is_near((start, end)));
        let marks = near.flat_map(MarkGroup::marks);
        marks.filter_map(move |((from, to), span)| (from < end && start < to).then_some(span))
    }

    pub(super) fn add(&mut self, range: (usize, usize), span: MarkSpan) {
        // Any group would be correct. The choice only affects how many groups a query can skip.
        let after = self.parts.iter().rposition(|part| part.bounds.0 <= range.0);
        let at = after.unwrap_or_default();
        let Some(part) = self.parts.get_mut(at) else {
            return self.parts.push(MarkGroup::new(vec![(range, span)]));
        };
        let (start, end) = range;
        part.bounds.0 = start.min(end).min(part.bounds.0);
        part.bounds.1 = start.max(end).max(part.bounds.1);
        part.marks_mut().push((range, span));
        let len = part.marks.len();
        if len >= GROUP_SPLIT_MIN && len.is_power_of_two() {
            let later = part.split();
            if !later.marks.is_empty() {
                self.parts.insert(at + 1, later);
            }
        }
    }

    /// Removes the marks that overlap or touch a range and satisfy `is_taken`.
    pub(super) fn take_near(
        &mut self,
        (start, end): (usize, usize),
        mut is_taken: impl FnMut((usize, usize), &MarkSpan) -> bool,
    ) {
        for part in &mut self.parts {
            if !part.is_near((start, end)) {
                continue;
            }
            let marks = part.marks_mut();
            for at in (0..marks.len()).rev() {
                let ((from, to), span) = &marks[at];
                if start <= *to && *from <= end && is_taken((*from, *to), span) {
                    marks.swap_remove(at);
                }
            }
        }
    }
}

impl TextBody {
    /// Resolves the positions of the marks called `name`.
    pub(crate) fn places_of(&self, name: &str) -> MarkPositions {
        self.places_among(&mut self.spans_named(name))
    }

    /// Resolves the positions of all marks. O(marks · log n).
    pub(crate) fn places(&self) -> MarkPositions {
        self.places_among(&mut self.marks.iter().map(|(span, _)| span))
    }

    fn places_among(&self, spans: &mut dyn Iterator<Item = &MarkSpan>) -> MarkPositions {
        let mut places = MarkPositions::default();
        for span in spans {
            if let Some(range) = self.range_of(span) {
                places.add(range, span.clone());
            }
        }
        places
    }

    /// Returns the character range of a span. O(log n).
    pub(super) fn range_of(&self, span: &MarkSpan) -> Option<(usize, usize)> {
        let (start, end) = (self.resolve(span.start)?, self.resolve(span.end)?);
        Some((start.chars, end.chars))
    }

    /// Whether `places` matches freshly resolved positions.
    #[cfg(debug_assertions)]
    pub(crate) fn has_places(&self, places: &MarkPositions) -> bool {
        fn sorted(places: &MarkPositions) -> Vec<((usize, usize), &MarkSpan)> {
            let marks = places.parts.iter().flat_map(MarkGroup::marks);
            let mut all: Vec<_> = marks.collect();
            all.sort();
            all
        }
        sorted(places) == sorted(&self.places())
    }

    /// Updates `places` after [`Self::replace`] replaced `deleted` characters at `at` with `inserted` characters.
    pub(crate) fn shift(
        &self,
        places: &mut MarkPositions,
        (at, deleted): (usize, usize),
        inserted: usize,
    ) {
        let gone = at + deleted;
        // Cache the last resolved anchor. It often repeats, because all expanding marks that reach the end of the text have
        // the same end anchor.
        let mut last: Option<(Anchor, usize)> = None;
        let mut place = |old: &mut usize, anchor: Anchor| {
            if *old > gone {
                *old = *old - deleted + inserted;
            } else if *old >= at {
                // An anchor in or next to the replaced range may now be on either side of the new text.
                let known = last.filter(|&(other, _)| other == anchor);
                let found = known.map(|(_, place)| place);
                *old = found.unwrap_or_else(|| self.resolve(anchor).unwrap_or_default().chars);
                last = Some((anchor, *old));
            }
        };
        let len = self.chars.extent().chars;
        for part in &mut places.parts {
            let (from, to) = part.bounds;
            if gone < from && from <= to {
                part.bounds = (from - deleted + inserted, to - deleted + inserted);
                part.further = part.further.wrapping_sub(deleted).wrapping_add(inserted);
                continue;
            }
            if to < at {
                continue;
            }
            for ((start, end), span) in part.marks_mut() {
                place(start, span.start);
                place(end, span.end);
            }
            *part = MarkGroup::new(std::mem::take(&mut part.marks));
        }
        // A deletion also removes marks that no longer cover any character. Such marks lie at the edit or at either end of
        // the text, so check only the groups there.
        let ends = [at, at + inserted, 0, len];
        let parts = places.parts.iter_mut().filter(|part| {
            let is_near = |&end: &usize| part.is_near((end, end));
            deleted > 0 && ends.iter().any(is_near)
        });
        for part in parts {
            let marks = part.marks_mut();
            for at in (0..marks.len()).rev() {
                let ((start, end), span) = &marks[at];
                if start >= end && self.marks.register(span).is_none() {
                    marks.swap_remove(at);
                }
            }
        }
        places.parts.retain(|part| !part.marks.is_empty());
    }

    /// Updates the positions after marks changed in a range. `new` holds the added marks.
    pub(crate) fn renew(
        &self,
        places: &mut MarkPositions,
        range: (usize, usize),
        mut new: BTreeSet<MarkSpan>,
    ) {
        places.take_near(range, |_, span| {
            new.remove(span);
            self.marks.register(span).is_none()
        });
        for span in new {
            let range = self.marks.register(&span).and(self.range_of(&span));
            if let Some(range) = range {
                places.add(range, span);
            }
        }
    }

    /// Returns the marks of the character at offset `at`, excluding its embed mark.
    pub(crate) fn marks_at(&self, places: &MarkPositions, at: usize) -> Marks {
        // Among overlapping marks of one name, only those with the highest `level` (causal precedence) can win.
        let mut levels: BTreeMap<&str, u32> = BTreeMap::new();
        let covering = || places.covering((at, at + 1));
        for span in covering().filter(|span| span.name != EMBED) {
            let highest = levels.entry(&span.name).or_default();
            *highest = span.level.max(*highest);
        }
        let mut shown: BTreeMap<&str, (MarkPriority, &Value)> = BTreeMap::new();
        for span in covering().filter(|span| levels.get(&*span.name) == Some(&span.level)) {
            let register = self.marks.register(span);
            for sibling in register.into_iter().flat_map(MvRegister::siblings) {
                let rank = (span.level, sibling.stamp, sibling.dot);
                let best = shown.entry(&span.name).or_insert((rank, &sibling.value));
                if rank > best.0 {
                    *best = (rank, &sibling.value);
                }
            }
        }
        let shown = shown.into_iter().map(|(name, (_, value))| (name, value));
        let shown = shown.filter(|(_, value)| **value != Value::Null);
        shown
            .map(|(name, value)| (name.to_owned(), value.clone()))
            .collect()
    }
}
