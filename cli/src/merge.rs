//! Three-way merge of texts, by lines and then by words.
//!
//! Changes with an untouched line between them merge as in diff3. Closer changes merge only if each has a clear place in the
//! result. Every function returns `None` for a conflict, and the caller then keeps both versions.

mod outline;
mod structure;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use unicode_segmentation::UnicodeSegmentation as _;

use self::outline::{depth, is_fence, is_heading, leaves_section_of, opening_depth};
use crate::diff::{
    Alignment, Fate, has_words, have_line_in_two_versions, hunks, is_subsequence, versions_of,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A line needs its context, and two edits of one line may be combined.
    Prose,
    /// Lines such as `key: value`. Each stands for itself, and a combination of two values would be one that nobody wrote.
    Fields,
}

/// Merges a value that cannot be divided.
pub(crate) fn whole<T: PartialEq + Copy>(base: T, ours: T, theirs: T) -> Option<T> {
    if ours == base || ours == theirs {
        Some(theirs)
    } else {
        (theirs == base).then_some(ours)
    }
}

/// Merges texts with LF line endings. Where both sides add lines in one place, theirs come first if the outline allows it.
pub(crate) fn text(base: &str, ours: &str, theirs: &str, kind: Kind) -> Option<String> {
    if let Some(merged) = whole(base, ours, theirs) {
        return Some(merged.to_owned());
    }
    // The final line break is merged on its own, so that appending a line does not count as an edit of the last one.
    let [a, b, c] = [base, ours, theirs].map(|it| it.is_empty() || it.ends_with('\n'));
    let ends_with_break = whole(a, b, c)?;
    let [base, ours, theirs] =
        [base, ours, theirs].map(|it| it.split_terminator('\n').collect::<Vec<_>>());
    let merge = Merge {
        ours: Side::of(&base, &ours),
        theirs: Side::of(&base, &theirs),
        base: &base,
        kind,
    };
    let lines = merge.run()?;
    let end = if ends_with_break && !lines.is_empty() {
        "\n"
    } else {
        ""
    };
    Some(lines.join("\n") + end)
}

struct Side<'a> {
    lines: &'a [&'a str],
    alignment: Alignment,
}

impl<'a> Side<'a> {
    fn of(base: &[&str], lines: &'a [&'a str]) -> Self {
        Self {
            lines,
            alignment: Alignment::of(base, lines),
        }
    }

    fn inserted_before(&self, line: usize) -> &'a [&'a str] {
        &self.lines[self.alignment.inserted[line].clone()]
    }

    /// Returns the lines that continue no base line in its place.
    fn added(&self) -> Vec<&'a str> {
        let replacements = self.alignment.fates.iter().filter_map(|fate| match fate {
            Fate::Replaced(range) => Some(range),
            _ => None,
        });
        let ranges = self.alignment.inserted.iter().chain(replacements);
        ranges
            .flat_map(|it| &self.lines[it.clone()])
            .copied()
            .collect()
    }

    /// Returns the lines that stand in the place of a base line.
    fn version_of(&self, line: usize) -> &'a [&'a str] {
        match &self.alignment.fates[line] {
            Fate::Kept(at) | Fate::Edited(at) => &self.lines[*at..=*at],
            Fate::Replaced(range) => &self.lines[range.clone()],
            Fate::Deleted => &[],
        }
    }

    /// Returns the index of an unchanged base line. The end of the base maps to the end of this side.
    fn position_of(&self, line: usize) -> Option<usize> {
        match self.alignment.fates.get(line) {
            Some(Fate::Kept(at)) => Some(*at),
            Some(_) => None,
            None => Some(self.lines.len()),
        }
    }
}

struct Merge<'a> {
    base: &'a [&'a str],
    ours: Side<'a>,
    theirs: Side<'a>,
    kind: Kind,
}

impl Merge<'_> {
    fn run(&self) -> Option<Vec<String>> {
        if self.kind == Kind::Prose
            && (self.is_rewrite(&self.ours) || self.is_rewrite(&self.theirs))
        {
            return None;
        }
        if self.has_unclear_target(&self.ours, &self.theirs)
            || self.has_unclear_target(&self.theirs, &self.ours)
        {
            return None;
        }
        if self.kind == Kind::Prose && self.has_line_with_two_fates() {
            return None;
        }
        let mut merged = Vec::new();
        let mut starts = [0; 3];
        for line in 0..=self.base.len() {
            let (Some(in_ours), Some(in_theirs)) =
                (self.ours.position_of(line), self.theirs.position_of(line))
            else {
                continue;
            };
            let ours = &self.ours.lines[starts[1]..in_ours];
            let theirs = &self.theirs.lines[starts[2]..in_theirs];
            if let Some(lines) = whole(&self.base[starts[0]..line], ours, theirs) {
                merged.extend(owned(lines));
            } else {
                let lines = self.adjacent_changes(starts[0]..line)?;
                if !multiplied(&lines, ours, theirs).is_empty() {
                    return None;
                }
                merged.extend(lines);
            }
            merged.extend(self.base.get(line).map(|&it| it.to_owned()));
            starts = [line + 1, in_ours + 1, in_theirs + 1];
        }
        // A line that both sides moved, to different places, would appear twice.
        let multiplied = multiplied(&merged, self.ours.lines, self.theirs.lines);
        let is_doubled = (self.ours.alignment.moved)
            .intersection(&self.theirs.alignment.moved)
            .any(|&line| multiplied.contains(self.base[line]));
        let lines: Vec<&str> = merged.iter().map(String::as_str).collect();
        let is_broken = self.kind == Kind::Prose
            && !structure::is_intact(&lines, [self.ours.lines, self.theirs.lines]);
        (!is_doubled && !is_broken).then_some(merged)
    }

    /// Returns whether both sides have taken a line from its place, and only one has put it elsewhere, or each in its own version.
    fn has_line_with_two_fates(&self) -> bool {
        let sides = [&self.ours, &self.theirs];
        let added = sides.map(Side::added);
        let mut removed =
            (0..self.base.len()).filter(|&at| sides.iter().all(|it| it.alignment.is_removed(at)));
        removed.any(|at| {
            let [ours, theirs] = [0, 1].map(|side| {
                if sides[side].alignment.moved.contains(&at) {
                    vec![self.base[at]]
                } else {
                    versions_of(self.base[at], &added[side])
                }
            });
            ours != theirs
        })
    }

    /// Returns whether a side has replaced the whole text, so that the other side's changes have no place in it.
    fn is_rewrite(&self, side: &Side<'_>) -> bool {
        let mut lines = (0..self.base.len())
            .filter(|&at| has_words(self.base[at]))
            .peekable();
        lines.peek().is_some() && lines.all(|at| side.alignment.is_removed(at))
    }

    /// Returns whether `editor` has changed or added to a line that occurs several times, such as the same task in two
    /// sections, and `other` has moved or replaced the line that tells it from its twins.
    fn has_unclear_target(&self, editor: &Side<'_>, other: &Side<'_>) -> bool {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for line in self.base {
            *counts.entry(line).or_default() += 1;
        }
        // The landmark is the last unique line so far. An ordinary line that `other` has deleted is skipped.
        let mut has_lost_landmark = false;
        for (at, &line) in self.base.iter().enumerate().filter(|(_, it)| has_words(it)) {
            if counts[line] == 1 {
                let is_minor = !is_heading(line) && !other.alignment.moved.contains(&at);
                if !(is_minor && other.alignment.fates[at] == Fate::Deleted) {
                    has_lost_landmark = other.alignment.is_removed(at);
                }
            } else if has_lost_landmark
                && other.position_of(at).is_some()
                && (editor.position_of(at).is_none() || !editor.inserted_before(at + 1).is_empty())
            {
                return true;
            }
        }
        false
    }

    /// Merges a run of base lines of which each was changed by at least one side, and the insertions around them.
    fn adjacent_changes(&self, lines: Range<usize>) -> Option<Vec<String>> {
        let mut merged = Vec::new();
        for line in lines.clone() {
            merged.extend(self.insertions_before(line)?);
            let (ours, theirs) = (self.ours.version_of(line), self.theirs.version_of(line));
            match (
                &self.ours.alignment.fates[line],
                &self.theirs.alignment.fates[line],
            ) {
                (Fate::Kept(_), _) | (Fate::Deleted, Fate::Replaced(_)) => {
                    merged.extend(owned(theirs));
                }
                (_, Fate::Kept(_)) | (Fate::Replaced(_), Fate::Deleted) => {
                    merged.extend(owned(ours));
                }
                _ if ours == theirs => merged.extend(owned(ours)),
                (Fate::Edited(_), Fate::Edited(_)) if self.kind == Kind::Prose => {
                    merged.push(words(self.base[line], ours[0], theirs[0])?);
                }
                _ => return None,
            }
        }
        merged.extend(self.insertions_before(lines.end)?);
        Some(merged)
    }

    fn insertions_before(&self, line: usize) -> Option<Vec<String>> {
        let (ours, theirs) = (
            self.ours.inserted_before(line),
            self.theirs.inserted_before(line),
        );
        let has_lost_context = self.loses_context(ours, &self.theirs, line)
            || self.loses_context(theirs, &self.ours, line);
        if has_lost_context && self.kind == Kind::Prose {
            return None;
        }
        if is_subsequence(theirs, ours) {
            return Some(owned(ours).collect());
        }
        if is_subsequence(ours, theirs) {
            return Some(owned(theirs).collect());
        }
        // A common beginning, such as a heading, appears once. Blank lines and the start of a code block belong to each side.
        let mut common = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
        let fences: Vec<_> = (0..common).filter(|&at| is_fence(ours[at])).collect();
        if let Some(&open) = fences.last().filter(|_| fences.len() % 2 == 1) {
            common = open;
        }
        if self.kind == Kind::Prose && have_line_in_two_versions(&ours[common..], &theirs[common..])
        {
            return None;
        }
        let is_shared = ours[..common].iter().any(|line| has_words(line));
        let (shared, ours) = ours.split_at(if is_shared { common } else { 0 });
        let theirs = &theirs[shared.len()..];
        // Lines that continue a section or a list item must come before the other side's lines that end it.
        let (first, second) = match (
            leaves_section_of(theirs, ours),
            leaves_section_of(ours, theirs),
        ) {
            (false, _) => (theirs, ours),
            (true, false) => (ours, theirs),
            (true, true) => return None,
        };
        Some(
            owned(shared)
                .chain(owned(first))
                .chain(owned(second))
                .collect(),
        )
    }

    /// Returns whether the lines that one side inserts before a base line belong to something that `other` has removed or moved.
    fn loses_context(&self, inserted: &[&str], other: &Side<'_>, line: usize) -> bool {
        let Some(previous) = line.checked_sub(1).filter(|_| !inserted.is_empty()) else {
            return false;
        };
        let parent = self.base[previous];
        let is_child =
            has_words(parent) && opening_depth(inserted).is_some_and(|it| it > depth(parent));
        other.alignment.moved.contains(&previous)
            || (other.alignment.is_removed(previous) && other.alignment.is_removed(line))
            || (is_child && other.alignment.fates[previous] == Fate::Deleted)
    }
}

fn owned<'a>(lines: &'a [&'a str]) -> impl Iterator<Item = String> + 'a {
    lines.iter().map(|&line| line.to_owned())
}

/// Returns the lines with words, except code fences, that occur more often in `merged` than on either side.
fn multiplied<'a>(merged: &'a [String], ours: &[&str], theirs: &[&str]) -> BTreeSet<&'a str> {
    let mut counts: BTreeMap<&str, [usize; 3]> = BTreeMap::new();
    for line in merged.iter().filter(|it| has_words(it) && !is_fence(it)) {
        counts.entry(line).or_default()[0] += 1;
    }
    for (side, lines) in [(1, ours), (2, theirs)] {
        for line in lines {
            if let Some(count) = counts.get_mut(*line) {
                count[side] += 1;
            }
        }
    }
    counts.retain(|_, [merged, ours, theirs]| *merged > 1.max(*ours).max(*theirs));
    counts.into_keys().collect()
}

/// Merges two edits of one line. Different changes that overlap or touch are a conflict, and so are those to two parts of one
/// value, such as a date or a path.
fn words(base: &str, ours: &str, theirs: &str) -> Option<String> {
    let base: Vec<&str> = base.split_word_bounds().collect();
    let [ours, theirs] = [ours, theirs].map(|side| {
        let side: Vec<&str> = side.split_word_bounds().collect();
        let hunks = hunks(&base, &side).into_iter();
        let changes = hunks.map(|(old, new)| (old.start, old.end, side[new].concat()));
        changes.collect::<BTreeSet<_>>()
    });
    let changes: Vec<_> = ours.union(&theirs).collect();
    for pair in changes.windows(2) {
        let is_from = |side: &BTreeSet<_>| pair.iter().all(|it| side.contains(*it));
        let between = base.get(pair[0].1..pair[1].0)?.concat();
        let has_digits = |&(start, end, ref text): &(usize, usize, String)| {
            (base[start..end].concat() + text)
                .contains(|c: char| c.is_numeric() || "〇零一二三四五六七八九十百千万".contains(c))
        };
        let are_numbers = pair.iter().all(|it| has_digits(it));
        let is_joined = || is_one_value(&base[..pair[0].0].concat(), &between, are_numbers);
        if !is_from(&ours) && !is_from(&theirs) && is_joined() {
            return None;
        }
    }
    let (mut merged, mut at) = (String::new(), 0);
    for (start, end, text) in changes {
        merged += &base[at..*start].concat();
        merged += text;
        at = *end;
    }
    Some(merged + &base[at..].concat())
}

/// Returns whether two changes in a line may be parts of one value, given the text `before` the first and `between` them.
fn is_one_value(before: &str, between: &str, are_numbers: bool) -> bool {
    /// In a script without spaces, the parts of a date or a number are at most this many characters apart.
    const UNSPACED_GAP_MAX: usize = 3;
    let is_checkbox = before.ends_with('[') && between.starts_with("] ");
    let is_open = |(open, close): (&str, char)| {
        let inside = before.rsplit_once(open);
        inside.is_some_and(|it| !it.1.contains(close)) && !between.contains(close)
    };
    let is_in_link = [("[[", ']'), ("](", ')'), ("<", '>')].map(is_open);
    let is_near = match between.split(char::is_whitespace).count() - 1 {
        0 => between.is_ascii() || (are_numbers && between.chars().count() <= UNSPACED_GAP_MAX),
        1 => !is_checkbox && !between.contains('|'),
        2 => are_numbers && !between.contains('|'),
        _ => false,
    };
    is_near || is_in_link.contains(&true)
}

#[cfg(test)]
mod tests;
