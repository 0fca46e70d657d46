//! Computes a small set of replacements between two texts.
//!
//! Rewriting unchanged text would conflict with concurrent edits. The diff therefore compares lines first, and then the
//! characters of changed lines. Nearby replacements are joined, because two words often share letters by chance.

use std::ops::Range;
use std::time::{Duration, Instant};

use driftwood_crdt::{EditError, TextEdit};
use similar::{Algorithm, DiffOp, TextDiff, capture_diff_slices_deadline};

use crate::diff::{Alignment, Fate};

/// The time limit of a diff. Ranges that have not been compared by then are replaced whole.
const TIME_MAX: Duration = Duration::from_secs(1);

/// Replacements further apart than this many characters are never joined.
const GAP_MAX: usize = 5;

/// One replaced range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Replacement {
    /// The range in characters of the old text.
    pub(crate) range: Range<usize>,
    pub(crate) text: String,
}

/// Returns the replacements that turn `old` into `new`, last first, so that their offsets stay valid.
pub(crate) fn replacements(old: &str, new: &str) -> Vec<Replacement> {
    replacements_until(old, new, Instant::now() + TIME_MAX)
}

fn replacements_until(old: &str, new: &str, deadline: Instant) -> Vec<Replacement> {
    let (old_chars, new_chars): (Vec<char>, Vec<char>) =
        (old.chars().collect(), new.chars().collect());
    let lines = TextDiff::configure()
        .deadline(deadline)
        .diff_lines(old, new);
    let old_starts = line_starts(lines.iter_old_slices());
    let new_starts = line_starts(lines.iter_new_slices());

    let mut found: Vec<(Range<usize>, Range<usize>)> = Vec::new();
    for hunk in changed(lines.ops()) {
        let (old_at, old_end) = (old_starts[hunk.0.start], old_starts[hunk.0.end]);
        let (new_at, new_end) = (new_starts[hunk.1.start], new_starts[hunk.1.end]);
        let chars = capture_diff_slices_deadline(
            Algorithm::Myers,
            &old_chars[old_at..old_end],
            &new_chars[new_at..new_end],
            Some(deadline),
        );
        for (old, new) in changed(&chars) {
            let next = (
                old_at + old.start..old_at + old.end,
                new_at + new.start..new_at + new.end,
            );
            match found.last_mut() {
                Some(last) if belong_together(last, &next) => {
                    last.0.end = next.0.end;
                    last.1.end = next.1.end;
                }
                _ => found.push(next),
            }
        }
    }
    let replacement = |(range, new): (Range<usize>, Range<usize>)| Replacement {
        range,
        text: new_chars[new].iter().collect(),
    };
    found.into_iter().rev().map(replacement).collect()
}

/// Like [`replacements`], but reuses characters only within an edited line. Other lines are inserted and deleted whole, so a
/// concurrent deletion of an old line cannot take parts of a new one with it.
pub(crate) fn replacements_by_line(old: &str, new: &str) -> Vec<Replacement> {
    let [old, new] = [old, new].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let Alignment {
        fates, inserted, ..
    } = Alignment::of(&old, &new);
    let starts = line_starts(old.iter().copied());
    let whole = |range, lines: Range<usize>| Replacement {
        range,
        text: new[lines].concat(),
    };
    let mut found = Vec::new();
    for (line, inserted) in inserted.into_iter().enumerate().rev() {
        let start = starts[line];
        match fates.get(line) {
            None | Some(Fate::Kept(_)) => {}
            Some(Fate::Deleted) => found.push(whole(start..starts[line + 1], 0..0)),
            Some(Fate::Replaced(lines)) => {
                found.push(whole(start..starts[line + 1], lines.clone()));
            }
            Some(Fate::Edited(to)) => {
                found.extend(
                    replacements(old[line], new[*to])
                        .into_iter()
                        .map(|it| Replacement {
                            range: start + it.range.start..start + it.range.end,
                            text: it.text,
                        }),
                );
            }
        }
        if !inserted.is_empty() {
            found.push(whole(start..start, inserted));
        }
    }
    found
}

/// Applies replacements in the order that [`replacements`] returns them.
pub(crate) fn write(
    text: &mut TextEdit<'_>,
    replacements: &[Replacement],
) -> Result<(), EditError> {
    for Replacement { range, text: new } in replacements {
        text.replace(range.clone(), new)?;
    }
    Ok(())
}

fn changed(ops: &[DiffOp]) -> impl Iterator<Item = (Range<usize>, Range<usize>)> + '_ {
    ops.iter()
        .filter(|op| !matches!(op, DiffOp::Equal { .. }))
        .map(|op| (op.old_range(), op.new_range()))
}

/// Returns the character offset at which each line starts, followed by the end of the last line.
fn line_starts<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<usize> {
    let mut starts = vec![0];
    let mut at = 0;
    starts.extend(lines.map(|line| {
        at += line.chars().count();
        at
    }));
    starts
}

fn belong_together(
    before: &(Range<usize>, Range<usize>),
    after: &(Range<usize>, Range<usize>),
) -> bool {
    let gap = after.0.start - before.0.end;
    let size = |change: &(Range<usize>, Range<usize>)| change.0.len().max(change.1.len());
    gap == 0 || (gap <= GAP_MAX && gap <= size(before) && gap <= size(after))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn edit(old: &str, new: &str) -> Vec<(Range<usize>, String)> {
        let found = replacements(old, new).into_iter();
        found.map(|edit| (edit.range, edit.text)).collect()
    }

    fn carried_out(old: &str, edits: &[Replacement]) -> String {
        let mut chars: Vec<char> = old.chars().collect();
        for edit in edits {
            chars.splice(edit.range.clone(), edit.text.chars());
        }
        chars.into_iter().collect()
    }

    #[test]
    fn diff_leaves_unchanged_text_out_of_its_replacements() {
        assert_eq!(edit("same\n", "same\n"), []);
        assert_eq!(edit("", "all new\n"), [(0..0, "all new\n".into())]);
        assert_eq!(edit("gone\n", ""), [(0..5, String::new())]);
        assert_eq!(
            edit("one\ntwo\nthree\n", "one\ntwo and a half\nthree\n"),
            [(7..7, " and a half".into())]
        );
        assert_eq!(edit("the colour\n", "the color\n"), [(8..9, String::new())]);
        let first_and_last = edit(
            "Trip to Skye\nb\nc\nBoots\n",
            "A trip to Skye\nb\nc\nBoots!\n",
        );
        assert_eq!(first_and_last, [(22..22, "!".into()), (0..1, "A t".into())]);
    }

    #[test]
    fn replacement_offsets_count_characters_not_bytes() {
        assert_eq!(edit("🧭🧭 a\n", "🧭🧭 b\n"), [(3..4, "b".into())]);
    }

    #[test]
    fn diff_replaces_a_whole_word_despite_shared_letters() {
        let found = edit("take the ferry at nine\n", "take the train at nine\n");
        assert_eq!(found.len(), 1, "{found:?}");
    }

    /// The text has two separate changes. Past the deadline, both the line diff and the character diff must give up and
    /// return one replacement.
    #[test]
    fn diff_stops_at_the_deadline() {
        let old = "Trip to Skye\nby the first ferry\nBoots\n";
        let new = "Walk to Skye\nby the first ferry\nBoats\n";
        let now = Instant::now();
        let future = now + Duration::from_hours(24);
        assert_eq!(replacements_until(old, new, future).len(), 2);
        let edits = replacements_until(old, new, now.checked_sub(TIME_MAX).unwrap());
        assert_eq!(edits.len(), 1, "{edits:?}");
        assert_eq!(carried_out(old, &edits), new);
    }

    #[test]
    fn diff_of_a_large_rewrite_reproduces_the_new_text() {
        let line = |seed: usize| {
            (0..60)
                .map(|at| char::from(b'a' + ((seed * 7919 + at * at * 31) % 26) as u8))
                .collect::<String>()
        };
        let text = |from: usize| {
            (from..from + 4_000)
                .map(|n| line(n) + "\n")
                .collect::<String>()
        };
        let (old, new) = (text(0), text(1_000_000));
        let edits = replacements(&old, &new);
        assert_eq!(carried_out(&old, &edits), new);
    }

    proptest! {
        #[test]
        fn replacements_produce_the_new_text(old in "[ab \n🧭]{0,40}", new in "[ab \n🧭]{0,40}") {
            let edits = replacements(&old, &new);
            prop_assert_eq!(&carried_out(&old, &edits), &new);
            let starts: Vec<usize> = edits.iter().map(|edit| edit.range.start).collect();
            prop_assert_eq!(carried_out(&old, &replacements_by_line(&old, &new)), new);
            prop_assert!(starts.windows(2).all(|pair| pair[0] > pair[1]));
        }
    }
}
