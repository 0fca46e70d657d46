//! Three-way merge of texts, by lines and then by words.
//!
//! Changes with an untouched line between them merge as in diff3. Closer changes merge only if each has a clear place in the
//! result. Every function returns `None` for a conflict, and the caller then keeps both versions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use unicode_segmentation::UnicodeSegmentation as _;

use crate::diff::{has_words, have_line_in_two_versions, hunks, is_subsequence, Alignment, Fate};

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

/// Merges texts with LF line endings. Where both sides add lines in one place, theirs come first.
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

    /// Returns whether text that the other side inserts before a base line would lose its context.
    fn has_removed_context(&self, line: usize) -> bool {
        line.checked_sub(1).is_some_and(|previous| {
            self.alignment.moved.contains(&previous)
                || (self.alignment.is_removed(previous) && self.alignment.is_removed(line))
        })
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
        (!is_doubled).then_some(merged)
    }

    /// Returns whether a side has replaced the whole text, so that the other side's changes have no place in it.
    fn is_rewrite(&self, side: &Side<'_>) -> bool {
        let mut lines = (0..self.base.len())
            .filter(|&at| has_words(self.base[at]))
            .peekable();
        lines.peek().is_some() && lines.all(|at| side.alignment.is_removed(at))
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
        let has_lost_context = (!ours.is_empty() && self.theirs.has_removed_context(line))
            || (!theirs.is_empty() && self.ours.has_removed_context(line));
        if has_lost_context && self.kind == Kind::Prose {
            return None;
        }
        if is_subsequence(theirs, ours) {
            return Some(owned(ours).collect());
        }
        if is_subsequence(ours, theirs) {
            return Some(owned(theirs).collect());
        }
        // A common beginning, such as a heading, appears once. Blank lines alone belong to each side's own paragraph.
        let common = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
        let is_shared = ours[..common].iter().any(|line| has_words(line));
        if self.kind == Kind::Prose && have_line_in_two_versions(&ours[common..], &theirs[common..])
        {
            return None;
        }
        let rest = if is_shared { &ours[common..] } else { ours };
        Some(owned(theirs).chain(owned(rest)).collect())
    }
}

fn owned<'a>(lines: &'a [&'a str]) -> impl Iterator<Item = String> + 'a {
    lines.iter().map(|&line| line.to_owned())
}

/// Returns the lines with words that occur more often in `merged` than on either side.
fn multiplied<'a>(merged: &'a [String], ours: &[&str], theirs: &[&str]) -> BTreeSet<&'a str> {
    let mut counts: BTreeMap<&str, [usize; 3]> = BTreeMap::new();
    for line in merged.iter().filter(|line| has_words(line)) {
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

/// Merges two edits of one line. Different changes that overlap or touch are a conflict.
fn words(base: &str, ours: &str, theirs: &str) -> Option<String> {
    let base: Vec<&str> = base.split_word_bounds().collect();
    let mut changes: Vec<(usize, usize, String)> = Vec::new();
    for side in [ours, theirs] {
        let side: Vec<&str> = side.split_word_bounds().collect();
        let hunks = hunks(&base, &side).into_iter();
        changes.extend(hunks.map(|(old, new)| (old.start, old.end, side[new].concat())));
    }
    changes.sort();
    changes.dedup();
    if changes.windows(2).any(|pair| pair[0].1 >= pair[1].0) {
        return None;
    }
    let (mut merged, mut at) = (String::new(), 0);
    for (start, end, text) in changes {
        merged += &base[at..start].concat();
        merged += &text;
        at = end;
    }
    Some(merged + &base[at..].concat())
}

#[cfg(test)]
mod tests;
