//! The lines that simulated users write, and the checks of what became of them.
//!
//! Line 7 is `- [ ] a7 b7 c7`. A user may tick it, and append words such as `e7n12`. Each of these is a *fact* that must survive,
//! unless a user who saw it deleted its line.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::{bail, ensure, Result};
use fastrand::Rng;

#[derive(Default)]
pub(super) struct Lines {
    counter: u32,
    written: BTreeSet<String>,
    deleted: BTreeSet<String>,
    /// The facts that a save from an outdated buffer removed.
    pub(super) overwritten: BTreeSet<String>,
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

    pub(super) fn delete(&mut self, facts: BTreeSet<String>) {
        self.deleted.extend(facts);
    }

    pub(super) fn copy(&mut self, text: &str) {
        self.copied
            .extend(text.lines().map(|it| first_word(it).to_owned()));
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
            let mut seen = BTreeSet::new();
            // A repair leaves an empty line if another mirror has meanwhile added a line after a fragment.
            for line in text.lines().filter(|it| !it.is_empty()) {
                self.check_line(line)?;
                let word = first_word(line);
                ensure!(
                    seen.insert(word) || self.deleted.contains(word),
                    "{word} is twice in one file"
                );
            }
        }
        let mut counts: BTreeMap<&str, u32> = BTreeMap::new();
        let lines = notes.iter().flat_map(|it| it.lines());
        for word in lines.filter(|it| !it.is_empty()).map(first_word) {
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
            ensure!(
                is_kept || self.is_kept_as_fragment(&fact, kept),
                "{fact} is lost"
            );
        }
        Ok(())
    }

    /// Returns whether a tick or a word was added to a line that another user removed at that moment, and is in the trash.
    fn is_kept_as_fragment(&self, fact: &str, kept: &[String]) -> bool {
        let (line, fragment) = match (fact.strip_prefix("tick of "), fact.split_once('n')) {
            (Some(line), _) => (line.to_owned(), "x"),
            (None, Some((start, _))) => (start.replace('e', "a"), fact),
            (None, None) => return false,
        };
        let mut starts = kept
            .iter()
            .flat_map(|it| it.lines())
            .filter_map(|it| it.split('-').next());
        (self.deleted.contains(&line) || self.overwritten.contains(&line))
            && starts.any(|it| it.contains(fragment))
    }

    pub(super) fn is_garbled(&self, text: &str) -> bool {
        text.lines().any(|it| self.check_line(it).is_err())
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
