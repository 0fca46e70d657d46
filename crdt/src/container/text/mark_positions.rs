//! Resolved character offsets of a text's marks, updated incrementally as the text changes.

use super::marks::MarkPriority;
use super::{TextBody, EMBED};
use crate::model::{Anchor, MarkSpan, Marks, Value};
use crate::types::MvRegister;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// A mark with its character range.
type MarkRange = ((usize, usize), MarkSpan);

/// The character ranges of all marks, grouped so that a query can skip most of them.
#[derive(Clone, Default, Debug)]
pub(crate) struct MarkPositions {
    parts: Vec<MarkGroup>,
    /// The number of merges since the last query.
    pub(crate) unused_for: u32,
}

/// Marks that begin near each other.
#[derive(Clone, Debug)]
struct MarkGroup {
    /// They are not outside of this.
    bounds: (usize, usize),
    /// How much further each is than it says, wrapping: text in front of all moves them at once.
    further: usize,
    marks: Vec<MarkRange>,
}

/// So many may be taken apart; fewer in debug builds, so that small tests have several parts.
const PART_MIN: usize = if cfg!(debug_assertions) { 4 } else { 64 };

impl MarkGroup {
    fn new(marks: Vec<MarkRange>) -> Self {
        let mut bounds = (usize::MAX, 0);
        for &((start, end), _) in &marks {
            // What covers nothing may end before it begins.
            bounds = (start.min(end).min(bounds.0), start.max(end).max(bounds.1));
        }
        Self {
            bounds,
            further: 0,
            marks,
        }
    }

    /// The marks, each where it says.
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

    /// Each mark and where it is.
    fn marks(&self) -> impl Iterator<Item = ((usize, usize), &MarkSpan)> {
        let place = |place: usize| place.wrapping_add(self.further);
        let marks = self.marks.iter();
        marks.map(move |((start, end), span)| ((place(*start), place(*end)), span))
    }

    /// Whether some may touch a range.
    fn is_near(&self, (start, end): (usize, usize)) -> bool {
        start <= self.bounds.1 && self.bounds.0 <= end
    }

    /// Takes out those that begin later than most; none if all begin in one place.
    fn split(&mut self) -> Self {
        let starts = self.marks.iter().map(|((start, _), _)| start);
        let middle = starts.sum::<usize>() / self.marks.len();
        let mut later = Vec::new();
        for at in (0..self.marks.len()).rev() {
            if self.marks[at].0 .0 > middle {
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

    /// The spans that cover something of a range.
    pub(super) fn covering(&self, (start, end): (usize, usize)) -> impl Iterator<Item = &MarkSpan> {
        let parts = self.parts.iter();
        let near = parts.filter(move |part| part.is_near((start, end)));
        let marks = near.flat_map(MarkGroup::marks);
        marks.filter_map(move |((from, to), span)| (from < end && start < to).then_some(span))
    }

    pub(super) fn add(&mut self, range: (usize, usize), span: MarkSpan) {
        // Where that is does not matter but for how many are passed over.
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
        if len >= PART_MIN && len.is_power_of_two() {
            let later = part.split();
            if !later.marks.is_empty() {
                self.parts.insert(at + 1, later);
            }
        }
    }

    /// Forgets those that `is_taken` says so of, among those that touch a range.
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
    /// Where the marks of a name are.
    pub(crate) fn places_of(&self, name: &str) -> MarkPositions {
        self.places_among(&mut self.spans_named(name))
    }

    /// Where all marks are; O(marks · log n).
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

    /// From which to which character a span is; O(log n).
    pub(super) fn range_of(&self, span: &MarkSpan) -> Option<(usize, usize)> {
        let (start, end) = (self.resolve(span.start)?, self.resolve(span.end)?);
        Some((start.chars, end.chars))
    }

    /// Whether that is where they are.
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

    /// Brings the places up to date after text was [put in the place](Self::replace) of a range that was so long.
    pub(crate) fn shift(
        &self,
        places: &mut MarkPositions,
        (at, deleted): (usize, usize),
        inserted: usize,
    ) {
        let gone = at + deleted;
        // All that was formatted at the end of a text ends there.
        let mut last: Option<(Anchor, usize)> = None;
        let mut place = |old: &mut usize, anchor: Anchor| {
            if *old > gone {
                *old = *old - deleted + inserted;
            } else if *old >= at {
                // What stood right there, or went, may be before or after what came.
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
        // Of what covers nothing the marks may have gone, there and at the ends of the text.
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

    /// The marks that the character at an offset has, but for what makes it an embed.
    pub(crate) fn marks_at(&self, places: &MarkPositions, at: usize) -> Marks {
        // The latest mark has the highest level.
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
