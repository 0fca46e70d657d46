//! Finds the damage when a merged edit has crossed another edit on its way to the relay.
//!
//! The mirror merges into a note that is in sync, but the result reaches the relay later: after a round trip, or after a restart or
//! a lost connection. The CRDT merges edits that were made meanwhile character by character. A task that both sides ticked then
//! reads `[xx]`, and an edit to a line that the other side deleted leaves a fragment in front of the next line.
//!
//! The mirror therefore remembers the lines that it changed until the relay has acknowledged them, and then checks them. A repair
//! only deletes characters, and every mirror chooses the same ones, so two repairs that cross do no harm.

use std::ops::Range;

use driftwood_crdt::{Cursor, Doc, Dot, ReplicaId, Side, Unit, VersionVector};
use serde::{Deserialize, Serialize};

use crate::diff::{Alignment, Fate};
use crate::note::BODY;

/// A change that is stored, but that the relay may not have yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Unconfirmed {
    pub(super) path: String,
    /// The hash of the file that was merged or deleted.
    pub(super) base: String,
    /// `None` if the file was deleted.
    pub(super) edit: Option<ChangedLines>,
}

/// The lines that one merge edited or removed. Versions and cursors are in their binary encoding.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ChangedLines {
    before: Vec<u8>,
    after: Vec<u8>,
    /// The start and the end of each line.
    lines: Vec<[Vec<u8>; 2]>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Damage {
    /// The characters to delete from the body, last first.
    pub(super) excess: Vec<Range<usize>>,
    /// Whether the note lacks the file's version of a line, even after the repair.
    pub(super) is_conflict: bool,
    /// The text that other users typed into lines that this file no longer has.
    pub(super) fragments: Vec<String>,
}

impl ChangedLines {
    /// Records how the body of `after` differs from that of `before`. Returns `None` if lines were only added.
    pub(super) fn between(before: &Doc, after: &Doc) -> Option<Self> {
        let texts = [before, after].map(|it| it.text(BODY).to_string());
        let [old, new] = texts
            .each_ref()
            .map(|it| it.split_inclusive('\n').collect::<Vec<_>>());
        let [old_ranges, new_ranges] = [&old, &new].map(|it| char_ranges(it));
        let fates = Alignment::of(&old, &new).fates.into_iter();
        let lines = fates.zip(old_ranges).filter_map(|(fate, range)| {
            let ends = match fate {
                Fate::Kept(_) => return None,
                Fate::Edited(to) => ends_of(after, &new_ranges[to])?,
                Fate::Deleted | Fate::Replaced(_) => ends_of(before, &range)?,
            };
            // A line that has only new characters would later be mistaken for a fragment.
            let mut dots = range_of(after, &ends)
                .filter_map(|at| dot_at(after, at))
                .peekable();
            (dots.peek().is_none() || dots.any(|it| before.version().contains(it)))
                .then(|| ends.map(|it| it.encode()))
        });
        let lines: Vec<_> = lines.collect();
        (!lines.is_empty()).then(|| Self {
            before: before.version().encode(),
            after: after.version().encode(),
            lines,
        })
    }

    /// Checks the lines in the current note. Returns `None` if they are intact.
    pub(super) fn damage(&self, doc: &Doc) -> Option<Damage> {
        let before = VersionVector::decode(&self.before).ok()?;
        let after = VersionVector::decode(&self.after).ok()?;
        if *doc.version() == after || !doc.version().includes(&after) {
            return None;
        }
        let author = |at| match dot_at(doc, at) {
            Some(dot) if !after.contains(dot) => Author::Other(dot.replica),
            Some(dot) if !before.contains(dot) => Author::This(dot.replica),
            _ => Author::Earlier,
        };
        let body: Vec<char> = doc.text(BODY).to_string().chars().collect();
        let mut damage = Damage::default();
        for [start, end] in &self.lines {
            let ends = [Cursor::decode(start).ok()?, Cursor::decode(end).ok()?];
            let chars = range_of(doc, &ends).map(|at| (at, author(at)));
            let chars: Vec<_> = chars.collect();
            let runs = chars.chunk_by(|a, b| a.1 == b.1).map(|run| Run {
                range: run[0].0..run[0].0 + run.len(),
                author: run[0].1,
            });
            let runs: Vec<_> = runs.collect();
            if runs.iter().any(|it| it.author == Author::Earlier) {
                damage.add_collisions(&body, &runs);
            } else {
                damage.add_fragments(&body, &runs);
            }
        }
        damage.excess.sort_by_key(|it| std::cmp::Reverse(it.start));
        damage.excess.dedup();
        (damage != Damage::default()).then_some(damage)
    }
}

/// Who inserted a character, in relation to the merge.
#[derive(Clone, Copy, PartialEq)]
enum Author {
    /// The character is older than the merge.
    Earlier,
    This(ReplicaId),
    Other(ReplicaId),
}

/// Adjacent characters of one author.
struct Run {
    range: Range<usize>,
    author: Author,
}

impl Damage {
    /// Handles the insertions that two authors made in one place of a line.
    fn add_collisions(&mut self, body: &[char], runs: &[Run]) {
        for pair in runs.windows(2) {
            let ((Author::This(first), Author::Other(second))
            | (Author::Other(first), Author::This(second))) = (pair[0].author, pair[1].author)
            else {
                continue;
            };
            let [left, right] = [0, 1].map(|at| &body[pair[at].range.clone()]);
            if left == right {
                self.excess
                    .push(pair[usize::from(first < second)].range.clone());
            } else {
                // Words that stand side by side are both readable. Other text may be a mixture that nobody wrote.
                let boundary = pair[1].range.start;
                let has_word = |run: &[char]| run.iter().any(|it| !it.is_whitespace());
                self.is_conflict |= !(has_word(left)
                    && has_word(right)
                    && body[boundary - 1..=boundary]
                        .iter()
                        .any(|it| it.is_whitespace()));
            }
        }
    }

    /// Handles the insertions that are all that is left of a deleted line. Complete lines among them stay.
    fn add_fragments(&mut self, body: &[char], runs: &[Run]) {
        for Run { range, author } in runs.iter().rev() {
            let line_break = range.clone().rfind(|&at| body[at] == '\n');
            let fragment = line_break.map_or(range.start, |at| at + 1)..range.end;
            if !fragment.is_empty() {
                if matches!(author, Author::This(_)) {
                    self.is_conflict = true;
                } else {
                    self.fragments.push(body[fragment.clone()].iter().collect());
                }
                self.excess.push(fragment);
            }
            if line_break.is_some() {
                return;
            }
        }
    }
}

fn char_ranges(lines: &[&str]) -> Vec<Range<usize>> {
    let ranges = lines.iter().scan(0, |end, line| {
        let start = *end;
        *end += line.chars().count();
        Some(start..*end)
    });
    ranges.collect()
}

/// Returns cursors that are anchored to the first and the last character of a range.
fn ends_of(doc: &Doc, range: &Range<usize>) -> Option<[Cursor; 2]> {
    let cursor = |at, side| doc.text(BODY).cursor(Unit::Chars, at, side).ok();
    Some([
        cursor(range.start, Side::Right)?,
        cursor(range.end, Side::Left)?,
    ])
}

/// Returns the current range between two cursors.
fn range_of(doc: &Doc, ends: &[Cursor; 2]) -> Range<usize> {
    let [start, end] = ends.map(|it| doc.text(BODY).resolve(&it).chars);
    start..end
}

fn dot_at(doc: &Doc, at: usize) -> Option<Dot> {
    doc.text(BODY)
        .cursor(Unit::Chars, at, Side::Right)
        .ok()?
        .dot()
}

#[cfg(test)]
mod tests {
    use anyhow::Result;

    use super::*;
    use crate::markdown::Markdown;

    fn edited(base: &Doc, replica: u64, text: &str) -> Result<Doc> {
        let mut doc = base.clone();
        doc.set_replica(ReplicaId::new(replica));
        let mut edit = doc.edit(0);
        Markdown::parse(text.as_bytes())?.write(&mut edit, &Markdown::of(base))?;
        edit.commit();
        Ok(doc)
    }

    /// Lets two mirrors edit a text at once, and then repair it at once. Returns the result, and what each of them found.
    fn crossed(base: &str, texts: [&str; 2]) -> Result<(String, [Damage; 2])> {
        let base = edited(&Doc::new(ReplicaId::new(1)), 1, base)?;
        let sides = [edited(&base, 2, texts[0])?, edited(&base, 3, texts[1])?];
        let (mut result, mut found) = (base.clone(), [Damage::default(), Damage::default()]);
        for (at, side) in sides.iter().enumerate() {
            let mut doc = side.clone();
            doc.merge(&sides[1 - at].delta_since(base.version()))?;
            let lines = ChangedLines::between(&base, side);
            found[at] = lines.and_then(|it| it.damage(&doc)).unwrap_or_default();
            let mut edit = doc.edit(0);
            for range in &found[at].excess {
                edit.text(BODY).delete(range.clone())?;
            }
            edit.commit();
            result.merge(&doc.delta_since(result.version()))?;
        }
        Ok((result.text(BODY).to_string(), found))
    }

    #[test]
    fn task_that_both_sides_ticked_has_one_tick() -> Result<()> {
        let (text, found) = crossed("[ ] buy milk\n", ["[x] buy milk\n"; 2])?;
        assert_eq!(text, "[x] buy milk\n");
        assert!(found.iter().all(|it| !it.is_conflict));
        Ok(())
    }

    #[test]
    fn edit_to_a_deleted_line_leaves_no_fragment_and_is_reported_on_both_sides() -> Result<()> {
        let (text, [editor, deleter]) = crossed(
            "buy milk\npay rent\n",
            ["buy oat milk\npay rent\n", "pay rent\n"],
        )?;
        assert_eq!(text, "pay rent\n");
        assert!(editor.is_conflict);
        assert_eq!(deleter.fragments.concat().trim(), "oat");
        Ok(())
    }

    #[test]
    fn different_replacements_of_one_word_are_a_conflict() -> Result<()> {
        let (_, found) = crossed("we meet at 6\n", ["we meet at 5\n", "we meet at 9\n"])?;
        assert!(found.iter().all(|it| it.is_conflict));
        Ok(())
    }

    #[test]
    fn edits_to_different_words_and_lines_need_no_repair() -> Result<()> {
        let texts = ["[x] buy milk\n", "[ ] buy milk today\npay rent\ncall Ann\n"];
        let (text, found) = crossed("[ ] buy milk\npay rent\n", texts)?;
        assert_eq!(text, "[x] buy milk today\ncall Ann\n");
        assert_eq!(found, [Damage::default(), Damage::default()]);
        Ok(())
    }
}
