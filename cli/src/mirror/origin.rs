//! Finds the *origin* of a save: the version that the editor had loaded. Only what differs from the origin is an edit.
//!
//! The origin is the base, unless the mirror or git has replaced the file since. The mirror may not keep erased text, so it
//! recognises that by fingerprints.

use std::collections::BTreeSet;
use std::ops::Range;

use unicode_segmentation::UnicodeSegmentation as _;

use super::files::hash;
use crate::diff::{Alignment, Fate, has_words, hunks, loses_text, skips_update};

/// A shorter erased passage is recognised only if no other new text touches it.
const EMBEDDED_BYTES_MIN: usize = 4;
/// How many word boundaries at each end of new text are tried as the end of an erased passage.
const EMBEDDED_BOUNDS_MAX: usize = 256;

/// Returns the runs of lines that differ, each with its length in both texts.
pub(super) fn differences(a: &str, b: &str) -> Vec<(usize, usize)> {
    let [a, b] = [a, b].map(|text| text.lines().collect::<Vec<_>>());
    let hunks = hunks(&a, &b).into_iter();
    hunks.map(|(a, b)| (a.len(), b.len())).collect()
}

/// Returns whether `saved` is an earlier version, and lacks text of the base. An editor that saves an unchanged, outdated buffer
/// writes the same file as a user who takes the updates back.
pub(super) fn is_rollback(base: &str, saved: &str, earlier: &[String]) -> bool {
    earlier.iter().any(|it| it.lines().eq(saved.lines())) && loses_text(base, saved)
}

/// Returns whether `saved` lacks the last lines of `text`, as a file does that is still being written.
pub(super) fn lacks_end(text: &str, saved: &str) -> bool {
    let [text, saved] = [text, saved].map(|it| it.lines().collect::<Vec<_>>());
    let last = hunks(&text, &saved).pop();
    last.is_some_and(|(old, new)| old.end == text.len() && new.len() < old.len())
}

/// Returns the version that is closest to `saved`, if that is not the base. The `likely` ones need no further evidence.
pub(super) fn find(
    base: &str,
    saved: &str,
    earlier: Vec<String>,
    likely: Vec<String>,
) -> Option<String> {
    // A return to an earlier version that the caller has accepted is an edit of the base.
    let is_deliberate = earlier.iter().any(|it| it.lines().eq(saved.lines()));
    let distance = |text: &String| {
        differences(text, saved)
            .iter()
            .map(|it| it.0 + it.1)
            .sum::<usize>()
    };
    let outdated = earlier
        .into_iter()
        .filter(|it| !is_deliberate && skips_update(it, base, saved));
    let likely = likely
        .into_iter()
        .filter(|it| distance(it) < distance(&base.to_owned()));
    outdated.chain(likely).rev().min_by_key(distance)
}

/// Returns `text` without the passages that `base` lacks, and adds their fingerprints to `erased`.
pub(super) fn redact(text: &str, base: &str, erased: &mut BTreeSet<String>) -> String {
    cut(text, base, |passage| {
        erased.extend(has_words(passage).then(|| fingerprint(passage)));
        0..passage.len()
    })
}

/// Returns `saved` without the erased passages that it adds to `base`, or `None` if it has none.
pub(super) fn without_erased(saved: &str, base: &str, erased: &BTreeSet<String>) -> Option<String> {
    if erased.is_empty() {
        return None;
    }
    let rest = cut(saved, base, |passage| {
        let end = passage.len();
        let bounds = || passage.split_word_bound_indices().map(|it| it.0);
        let starts = bounds().take(EMBEDDED_BOUNDS_MAX).map(|at| 0..at);
        let ends = bounds().rev().take(EMBEDDED_BOUNDS_MAX).map(|at| at..end);
        let parts = starts.chain(ends);
        let parts = parts.filter(|it| passage[it.clone()].trim().len() >= EMBEDDED_BYTES_MIN);
        let mut parts = std::iter::once(0..end).chain(parts);
        let part = parts.find(|it| erased.contains(&fingerprint(&passage[it.clone()])));
        part.unwrap_or_default()
    });
    (rest != saved).then_some(rest)
}

/// It has only 24 bits, so it does not determine a longer secret.
fn fingerprint(passage: &str) -> String {
    hash(passage.trim().as_bytes())[..6].to_owned()
}

/// Removes the range that `choose` returns from each passage that `base` lacks. A passage is a line, or a run of words in one.
fn cut(text: &str, base: &str, mut choose: impl FnMut(&str) -> Range<usize>) -> String {
    let [lines, known] = [text, base].map(|it| it.lines().collect::<Vec<_>>());
    let (alignment, mut rest) = (Alignment::of(&lines, &known), String::new());
    for (at, whole) in text.split_inclusive('\n').enumerate() {
        let (line, mut kept) = (lines[at], whole.to_owned());
        if let Fate::Edited(to) = alignment.fates[at] {
            let [words, known] =
                [line, known[to]].map(|it| it.split_word_bounds().collect::<Vec<_>>());
            for (run, _) in hunks(&words, &known).into_iter().rev() {
                let start = words[..run.start].concat().len();
                let range = choose(&words[run].concat());
                kept.replace_range(start + range.start..start + range.end, "");
            }
        } else if alignment.is_removed(at) && !alignment.moved.contains(&at) && !line.is_empty() {
            let range = choose(line);
            kept.replace_range(
                if range.len() == line.len() {
                    0..whole.len()
                } else {
                    range
                },
                "",
            );
        }
        rest += &kept;
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_is_the_latest_version_whose_updates_the_save_lacks() {
        let versions = ["Plan\nHall\n", "Plan\nHall\nAnn\n"];
        let origin = |saved| {
            find(
                "Plan\nHall\nAnn\nBen\n",
                saved,
                versions.map(str::to_owned).into(),
                vec![],
            )
        };
        assert_eq!(origin("Plan B\nHall\n").as_deref(), Some(versions[0]));
        assert_eq!(origin("Plan B\nHall\nAnn\n").as_deref(), Some(versions[1]));
        assert_eq!(origin("Hall\nAnn\n").as_deref(), Some(versions[1]));
        assert_eq!(origin("Plan\n").as_deref(), Some(versions[0]));
        for deliberate in [versions[1], "Plan\nHall\nBen\n", "Plan B\nHall\nAnn\nBen\n"] {
            assert_eq!(origin(deliberate), None, "{deliberate}");
        }
    }

    #[test]
    fn erased_passages_leave_a_save_and_other_text_in_their_place_stays() {
        let (base, mut erased) = ("Door code\nBins\n", BTreeSet::new());
        assert_eq!(
            redact("Door code QX4471\nBins\nAlarm 9921\n", base, &mut erased),
            base
        );
        let clean = |saved| without_erased(saved, base, &erased);
        assert_eq!(
            clean("Door code QX4471\nBins\nAlarm 9921\nFerns").as_deref(),
            Some("Door code\nBins\nFerns")
        );
        assert_eq!(
            clean("Door code QX4471 (old)\nBins\n").as_deref(),
            Some("Door code (old)\nBins\n")
        );
        assert_eq!(clean("Door code ZZ1000\nBins\nAlarm 1234\n"), None);
    }
}
