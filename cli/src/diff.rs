//! Aligns two versions of a text line by line.
//!
//! A line diff finds the unchanged lines. Among the others, an old and a new line count as one edited line only if each is
//! the other's single best match. Without that rule, an edit could be attributed to a neighbouring line.

use std::collections::BTreeSet;
use std::ops::Range;

use similar::{Algorithm, DiffOp, capture_diff_slices};
use unicode_segmentation::UnicodeSegmentation as _;

/// Within a block of changed lines, a line is compared only with those up to this far from its own position.
const PAIRING_DISTANCE_MAX: usize = 100;
/// The lowest similarity, in thousandths, at which two lines count as versions of one line.
const SIMILARITY_MIN: usize = 501;

/// What became of an old line. The indices refer to the new lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Kept(usize),
    Edited(usize),
    Deleted,
    /// Unrelated lines took the place of a run of old lines. The run's first line has them all, and the others an empty range.
    Replaced(Range<usize>),
}

pub(crate) struct Alignment {
    /// The fate of each old line.
    pub(crate) fates: Vec<Fate>,
    /// The new lines before each old line, followed by those after the last one.
    pub(crate) inserted: Vec<Range<usize>>,
    /// The old lines that were removed from their place and appear unchanged in another.
    pub(crate) moved: BTreeSet<usize>,
}

/// Returns whether a line has a letter or digit. Other lines, such as blank lines and rules, repeat by chance.
pub(crate) fn has_words(line: &str) -> bool {
    line.contains(char::is_alphanumeric)
}

/// Returns the old and the new range of each run of differing items.
pub(crate) fn hunks(old: &[&str], new: &[&str]) -> Vec<(Range<usize>, Range<usize>)> {
    let mut hunks = Vec::new();
    let (mut old_at, mut new_at) = (0, 0);
    let equal = capture_diff_slices(Algorithm::Myers, old, new)
        .into_iter()
        .filter(|op| matches!(op, DiffOp::Equal { .. }))
        .map(|op| (op.old_range(), op.new_range()));
    for (in_old, in_new) in equal.chain([(old.len()..old.len(), new.len()..new.len())]) {
        if old_at < in_old.start || new_at < in_new.start {
            hunks.push((old_at..in_old.start, new_at..in_new.start));
        }
        (old_at, new_at) = (in_old.end, in_new.end);
    }
    hunks
}

impl Alignment {
    pub(crate) fn of(old: &[&str], new: &[&str]) -> Self {
        let hunks = hunks(old, new);
        let removed = hunks.iter().flat_map(|(range, _)| range.clone());
        let added = hunks.iter().flat_map(|(_, range)| &new[range.clone()]);
        let added: BTreeSet<&str> = added.copied().collect();
        let mut alignment = Self {
            fates: Vec::with_capacity(old.len()),
            inserted: vec![0..0; old.len() + 1],
            moved: removed
                .filter(|&at| has_words(old[at]) && added.contains(old[at]))
                .collect(),
        };
        let moved: BTreeSet<&str> = alignment.moved.iter().map(|&at| old[at]).collect();
        let mut new_at = 0;
        for (in_old, in_new) in hunks {
            alignment
                .fates
                .extend((new_at..in_new.start).map(Fate::Kept));
            new_at = in_new.start;
            for (from, to) in pair(&old[in_old.clone()], &new[in_new.clone()], &moved) {
                let to = in_new.start + to;
                alignment.replace(in_old.start + from, new_at..to);
                alignment.fates.push(Fate::Edited(to));
                new_at = to + 1;
            }
            alignment.replace(in_old.end, new_at..in_new.end);
            new_at = in_new.end;
        }
        alignment.fates.extend((new_at..new.len()).map(Fate::Kept));
        alignment
    }

    /// Records that the lines `new` take the place of the remaining old lines before `end`.
    fn replace(&mut self, end: usize, new: Range<usize>) {
        if self.fates.len() == end {
            self.inserted[end] = new;
        } else if new.is_empty() {
            self.fates.resize(end, Fate::Deleted);
        } else {
            self.fates.push(Fate::Replaced(new));
            self.fates.resize(end, Fate::Replaced(0..0));
        }
    }

    /// Returns whether an old line is no longer in its place, not even in an edited form.
    pub(crate) fn is_removed(&self, line: usize) -> bool {
        matches!(
            self.fates.get(line),
            Some(Fate::Deleted | Fate::Replaced(_))
        )
    }
}

/// The best match of a line so far. `line` is `None` after a tie.
#[derive(Clone, Copy, Default)]
struct Best {
    score: usize,
    line: Option<usize>,
}

impl Best {
    fn offer(&mut self, score: usize, line: usize) {
        if score >= self.score {
            self.line = (score > self.score).then_some(line);
            self.score = score;
        }
    }
}

/// Pairs old lines with their edited versions, in ascending order on both sides.
fn pair(old: &[&str], new: &[&str], moved: &BTreeSet<&str>) -> Vec<(usize, usize)> {
    if old.is_empty() || new.is_empty() {
        return Vec::new();
    }
    let [old, new] = [old, new].map(|lines| {
        let lines = lines
            .iter()
            .map(|line| (!moved.contains(line)).then(|| Line::of(line)));
        lines.collect::<Vec<_>>()
    });
    let mut best_of_old = vec![Best::default(); old.len()];
    let mut best_of_new = vec![Best::default(); new.len()];
    for (from, before) in old.iter().enumerate() {
        let end = new.len().min(from + PAIRING_DISTANCE_MAX);
        for to in from.saturating_sub(PAIRING_DISTANCE_MAX)..end {
            let lines = before.as_ref().zip(new[to].as_ref());
            let score = lines.map_or(0, |(before, after)| before.similarity(after));
            if score >= SIMILARITY_MIN {
                best_of_old[from].offer(score, to);
                best_of_new[to].offer(score, from);
            }
        }
    }
    let mut pairs: Vec<(usize, usize)> = Vec::new();
    for (from, best) in best_of_old.iter().enumerate() {
        let Some(to) = best.line else { continue };
        if best_of_new[to].line == Some(from) && pairs.last().is_none_or(|last| last.1 < to) {
            pairs.push((from, to));
        }
    }
    pairs
}

struct Line<'a> {
    text: &'a str,
    words: BTreeSet<&'a str>,
}

impl<'a> Line<'a> {
    fn of(line: &'a str) -> Self {
        Self {
            text: line.trim(),
            words: line.unicode_words().collect(),
        }
    }

    /// Returns the share of common words in thousandths. A line that was only extended or only shortened always qualifies.
    fn similarity(&self, other: &Self) -> usize {
        let fewer = self.words.len().min(other.words.len());
        if fewer == 0 {
            return 0;
        }
        let shared = self.words.intersection(&other.words).count();
        let share = 2_000 * shared / (self.words.len() + other.words.len());
        let is_extension = shared == fewer
            || self.text.starts_with(other.text)
            || other.text.starts_with(self.text);
        share + if is_extension { SIMILARITY_MIN } else { 0 }
    }
}

/// Returns the candidates that have all the words of `line`, or only words of it, as another version of that line would.
pub(crate) fn versions_of<'a>(line: &str, candidates: &[&'a str]) -> Vec<&'a str> {
    let words = Line::of(line).words;
    let candidates = candidates.iter().copied().take(PAIRING_DISTANCE_MAX);
    let versions = candidates.filter(|it| {
        let other = Line::of(it).words;
        words.len().min(other.len()) > 1 && (words.is_subset(&other) || other.is_subset(&words))
    });
    versions.collect()
}

/// Returns whether a line of one list is a version of a line of the other.
pub(crate) fn have_line_in_two_versions(a: &[&str], b: &[&str]) -> bool {
    let mut lines = a.iter().take(PAIRING_DISTANCE_MAX);
    lines.any(|line| !versions_of(line, b).is_empty())
}

/// Returns whether `whole` contains the items of `part` in the same order.
pub(crate) fn is_subsequence<T: PartialEq>(
    part: impl IntoIterator<Item = T>,
    whole: impl IntoIterator<Item = T>,
) -> bool {
    let mut rest = whole.into_iter();
    part.into_iter().all(|item| rest.any(|other| other == item))
}

/// Returns whether `new` lacks some of the text of `old`. Moved lines and changes of whitespace lose nothing.
pub(crate) fn loses_text(old: &str, new: &str) -> bool {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let alignment = Alignment::of(&old, &new);
    alignment.fates.iter().enumerate().any(|(at, fate)| {
        let mut visible = old[at].chars().filter(|c| !c.is_whitespace());
        match fate {
            Fate::Kept(_) => false,
            Fate::Edited(to) => !is_subsequence(visible, new[*to].chars()),
            _ => !alignment.moved.contains(&at) && visible.next().is_some(),
        }
    })
}

/// Returns whether `saved` has none of the lines that `current` added to `earlier`. If `current` only edited lines, `saved` has none
/// of those edits. If it only deleted lines, `saved` has them all.
pub(crate) fn skips_update(earlier: &str, current: &str, saved: &str) -> bool {
    let [earlier, current, saved] =
        [earlier, current, saved].map(|text| text.lines().collect::<Vec<_>>());
    let known: BTreeSet<&str> = earlier.iter().copied().collect();
    let shown: BTreeSet<&str> = current.iter().copied().collect();
    let is_new = |line: &str| has_words(line) && !known.contains(line);
    let [backward, forward] = [&earlier, &saved].map(|it| Alignment::of(&current, it));
    let (edited, added): (Vec<_>, Vec<_>) = (0..current.len())
        .filter(|&at| is_new(current[at]))
        .partition(|&at| matches!(backward.fates[at], Fate::Edited(_)));
    let is_lacking = |&at: &usize| match (&backward.fates[at], &forward.fates[at]) {
        (_, Fate::Kept(_)) => false,
        (Fate::Edited(from), Fate::Edited(to)) => {
            let [old, new, last] = [earlier[*from], current[at], saved[*to]].map(Line::of);
            let gained = &new.words - &old.words;
            known.contains(saved[*to]) || (!gained.is_empty() && gained.is_disjoint(&last.words))
        }
        (_, Fate::Edited(to)) => known.contains(saved[*to]),
        _ => !forward.moved.contains(&at),
    };
    let changed = if added.is_empty() { edited } else { added };
    if changed.is_empty() {
        let mut deleted = known
            .difference(&shown)
            .filter(|it| has_words(it))
            .peekable();
        return deleted.peek().is_some() && deleted.all(|it| saved.contains(it));
    }
    changed.iter().all(is_lacking)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_line_is_paired_with_its_new_version_and_not_with_a_neighbour() {
        let alignment = Alignment::of(
            &["- [ ] buy milk"],
            &["- [ ] pay rent", "- [ ] buy oat milk"],
        );
        assert_eq!(alignment.fates, [Fate::Edited(1)]);
        assert_eq!(alignment.inserted[0], 0..1);
    }

    #[test]
    fn line_with_two_equally_good_matches_is_paired_with_neither() {
        let alignment = Alignment::of(&["buy milk"], &["buy oat milk", "buy soy milk"]);
        assert_eq!(alignment.fates, [Fate::Replaced(0..2)]);
    }

    #[test]
    fn only_removed_text_counts_as_lost() {
        assert!(!loses_text(
            "- [ ] Bo\n\nMap\nTent\n",
            "- [x] Bo ots\nTent\nMap\n"
        ));
        assert!(loses_text("Red boots\n", "Boots\n"));
        assert!(loses_text(
            "Call Ann\n",
            "Check all tiles. Ask when the van comes.\n"
        ));
    }

    #[test]
    fn only_a_save_that_lacks_the_whole_update_looks_outdated() {
        let skips = |saved| skips_update("Plan\n", "Plan\nCall Ann\n", saved);
        assert!(skips("Plan\nOrder tiles\n"));
        assert!(skips_update("Plan\nHall\n", "Plan\n", "Plan B\nHall\n"));
        assert!(!skips("Plan\nCall Ann today\n"));
        assert!(!skips("Plan\nCall Ann\nOrder tiles\n"));
    }

    #[test]
    fn outdated_save_is_recognised_although_it_edits_a_line_that_the_update_edited() {
        let (earlier, saved) = ("[ ] buy milk\n", "[ ] buy oat milk\n");
        assert!(skips_update(earlier, "[x] buy milk\nCall Ann\n", saved));
        assert!(skips_update(earlier, "[x] buy milk\n", saved));
        assert!(!skips_update(
            earlier,
            "[x] buy milk\n",
            "[x] buy oat milk\n"
        ));
    }
}
