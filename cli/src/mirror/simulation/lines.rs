//! The lines that simulated users write, and the checks of what became of them.
//!
//! Line 7 is `- [ ] a7 b7 c7`. A user may tick it, and append or replace words such as `e7n12`. Each of these is a *fact* that must
//! survive, unless a user who saw it deleted it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::{Result, bail, ensure};
use fastrand::Rng;

#[derive(Default)]
pub(super) struct Lines {
    counter: u32,
    written: BTreeSet<String>,
    deleted: BTreeSet<String>,
    /// The lines that a user has copied to another file. They are no longer unique, and their number cannot be checked: a note that
    /// was replaced and renamed looks exactly like a deleted note and a further copy.
    copied: BTreeSet<String>,
}

fn first_word(line: &str) -> &str {
    line.get(6..)
        .and_then(|it| it.split(' ').next())
        .unwrap_or_default()
}

pub(super) fn facts(text: &str) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for line in text.lines() {
        facts.extend(
            line.starts_with("- [x]")
                .then(|| format!("tick of {}", first_word(line))),
        );
        facts.extend(
            line.split(' ')
                .filter(|it| it.starts_with(['a', 'e']))
                .map(str::to_owned),
        );
    }
    facts
}

impl Lines {
    pub(super) fn new_line(&mut self) -> String {
        self.counter += 1;
        let line = format!("- [ ] a{0} b{0} c{0}\n", self.counter);
        self.written.extend(facts(&line));
        line
    }

    pub(super) fn add_facts(&mut self, text: &str) {
        self.written.extend(facts(text));
    }

    pub(super) fn delete(&mut self, facts: BTreeSet<String>) {
        self.deleted.extend(facts);
    }

    pub(super) fn copy(&mut self, text: &str) {
        self.copied
            .extend(text.lines().map(|it| first_word(it).to_owned()));
    }

    /// A note that moves to the path of its deleted copy looks exactly like that copy after an edit.
    pub(super) fn rename(&mut self, text: &str) {
        if text.lines().any(|it| self.copied.contains(first_word(it))) {
            self.copy(text);
        }
    }

    /// Adds a line at a random place.
    pub(super) fn add(&mut self, text: &str, random: &mut Rng) -> String {
        let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
        lines.insert(random.usize(..=lines.len()), self.new_line());
        lines.concat()
    }

    /// Adds, deletes, ticks or extends a line.
    pub(super) fn edit(&mut self, text: &str, random: &mut Rng) -> String {
        let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
        let at = random.usize(..lines.len().max(1));
        match random.u8(..6) {
            0 if lines.len() > 1 => self.delete(facts(&lines.remove(at))),
            1 | 2 if !lines.is_empty() => {
                lines[at] = lines[at].replace("[ ]", "[x]");
            }
            3 if !lines.is_empty() => {
                self.counter += 1;
                let number = first_word(&lines[at])[1..].to_owned();
                lines[at].pop();
                let _ = writeln!(lines[at], " e{number}n{}", self.counter);
            }
            _ => return self.add(text, random),
        }
        let edited = lines.concat();
        self.written.extend(&facts(&edited) - &facts(text));
        edited
    }

    /// Ticks, deletes or moves a given line, or sets the value at its end.
    pub(super) fn change(&mut self, text: &str, line: usize, random: &mut Rng) -> String {
        let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
        if lines.len() < 2 {
            return self.add(text, random);
        }
        let at = line % lines.len();
        match random.u8(..8) {
            0 => drop(lines.remove(at)),
            1 => {
                let moved = lines.remove(at);
                lines.insert(random.usize(..=lines.len()), moved);
            }
            2 | 3 => lines[at] = lines[at].replace("[ ]", "[x]"),
            _ => {
                self.counter += 1;
                let (old, number) = (lines[at].trim_end(), &first_word(&lines[at])[1..]);
                let start = old.rsplit_once(" e").map_or(old, |it| it.0);
                lines[at] = format!("{start} e{number}n{}\n", self.counter);
            }
        }
        let edited = lines.concat();
        self.written.extend(&facts(&edited) - &facts(text));
        self.delete(&facts(text) - &facts(&edited));
        edited
    }

    /// Checks the final texts of the notes, of the conflict copies, and of the files that a mirror reported as kept in its trash.
    /// `unread` has the facts that were removed by a stale save that no mirror has read.
    pub(super) fn check(
        &self,
        notes: &[String],
        conflicts: &[String],
        kept: &[String],
        unread: &BTreeSet<String>,
    ) -> Result<()> {
        for text in notes.iter().chain(conflicts) {
            self.check_text(text)?;
        }
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        let lines = notes.iter().flat_map(|it| it.lines());
        for word in lines.map(first_word) {
            let count = counts.entry(word).or_default();
            *count += 1;
            ensure!(
                *count == 1 || self.copied.contains(word) || self.deleted.contains(word),
                "{word} is in two notes"
            );
        }
        let present: BTreeSet<String> = notes
            .iter()
            .chain(conflicts)
            .flat_map(|it| facts(it))
            .collect();
        for fact in &(&self.written - &self.deleted) - &present {
            let is_kept = unread.contains(&fact) && kept.iter().any(|it| facts(it).contains(&fact));
            ensure!(is_kept, "{fact} is lost");
        }
        Ok(())
    }

    /// Checks that a text has only lines that users wrote, and each once.
    pub(super) fn check_text(&self, text: &str) -> Result<()> {
        let mut seen = BTreeSet::new();
        for line in text.lines() {
            self.check_line(line)?;
            let word = first_word(line);
            ensure!(
                seen.insert(word) || self.deleted.contains(word),
                "{word} is twice in one file"
            );
        }
        Ok(())
    }

    fn check_line(&self, line: &str) -> Result<()> {
        let number = first_word(line).get(1..).unwrap_or_default();
        let unticked = line.replacen("[x]", "[ ]", 1);
        let Some(rest) = unticked.strip_prefix(&format!("- [ ] a{number} b{number} c{number}"))
        else {
            bail!("{line:?} is garbled");
        };
        let added: Vec<&str> = rest.split(' ').collect();
        let is_own = |word: &&str| word.starts_with(&format!("e{number}n"));
        ensure!(
            added[0].is_empty()
                && added[1..].iter().all(is_own)
                && BTreeSet::from_iter(&added).len() == added.len()
                && facts(line).is_subset(&self.written),
            "{line:?} has text that nobody wrote there"
        );
        Ok(())
    }
}
