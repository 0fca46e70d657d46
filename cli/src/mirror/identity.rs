//! Decides which file is which, after the user has renamed, replaced, copied or deleted files.
//!
//! Evidence is used from strongest to weakest:
//!
//! 1. The same inode and birth time.
//! 2. The same path with the same or similar content, as after a save through a temporary file.
//! 3. Identical content that no other note has, at another path.
//! 4. Much of the text that no other note has, at another path, unless the two look like one template that was filled in twice.
//! 5. The same path.
//!
//! Blank notes and notes with different numbers in their names get no evidence of the third or fourth kind.
//!
//! A rename without the first kind of evidence is a guess, which the scanner withdraws if the old path returns.
//!
//! A file without evidence is a new file. That errs on the safe side: a missed rename keeps both notes, while a false one would
//! send edits to the wrong file.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use unicode_segmentation::UnicodeSegmentation as _;

use super::files::hash;
use crate::diff::{Alignment, Fate, has_words, loses_text};
use crate::folder::FileId;
use crate::folder::paths::{file_name, is_conflict_copy, is_markdown, to_name};

/// The least number of shared [`shingles`] that shows a rename.
const SHARED_MIN: usize = 3;

/// A file as it was at the last sync, or as it is now.
pub(super) struct File<'a> {
    pub(super) path: &'a str,
    pub(super) id: Option<FileId>,
    /// The hash of the content, or `None` while the file is being written.
    pub(super) hash: Option<&'a str>,
}

/// The texts of Markdown files. They are requested only if cheaper evidence does not decide.
pub(super) trait Texts {
    /// Returns the versions of an old file that an editor may have saved, the latest last.
    fn old(&self, index: usize) -> Vec<String>;
    fn current(&self, index: usize) -> Option<String>;
    /// Returns the texts of all other notes than those of these old files.
    fn others(&self, except: &BTreeSet<usize>) -> impl Iterator<Item = String>;
    /// Returns whether this old file is blank, or has the content of a note whose file has not changed.
    fn is_template(&self, index: usize) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    /// The old file is now the current file with this index.
    Found(usize),
    /// The old file may be one of the files that are still being written.
    Undecided,
    Missing,
}

/// Finds each old file among the current ones. Both lists omit the files that have not changed.
pub(super) fn identify(
    old: &[File<'_>],
    current: &[File<'_>],
    texts: &impl Texts,
) -> Vec<Identity> {
    let mut matching = Matching {
        old,
        current,
        identities: vec![Identity::Missing; old.len()],
        is_taken: vec![false; current.len()],
    };
    let any = |_, _| true;
    // Hard links share an ID, so the path decides among them.
    matching.pair_by(|it| Some((it.id?, it.path)), any);
    matching.pair_by(|it| it.id, any);
    matching.pair_by(|it| Some((it.path, it.hash?)), any);

    // A file that now has the exact content of another old file was swapped with it, however similar the two are.
    let empty = hash(&[]);
    let old_hashes: BTreeSet<_> = matching.open_old().map(|at| old[at].hash).collect();
    matching.pair_by(
        |it| it.hash.map(|_| it.path),
        |from, to| {
            !old_hashes.contains(&current[to].hash)
                && texts
                    .current(to)
                    .is_some_and(|it| are_similar(&texts.old(from).join("\n"), &it))
        },
    );

    matching.set_aside_new_conflict_copies();
    matching.postpone_for_unfinished_files();
    matching.pair_by(
        |it| Some((it.hash.filter(|it| *it != empty)?, file_name(it.path))),
        any,
    );
    matching.pair_by(
        |it| it.hash.filter(|it| *it != empty),
        |from, to| !are_in_series(old[from].path, current[to].path) && !texts.is_template(from),
    );
    matching.pair_by_distinctive_text(texts);
    matching.pair_by(|it| Some(it.path), any);
    matching.resolve_conflicts();
    matching.identities
}

struct Matching<'a> {
    old: &'a [File<'a>],
    current: &'a [File<'a>],
    identities: Vec<Identity>,
    is_taken: Vec<bool>,
}

impl<'a> Matching<'a> {
    fn open_old(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.old.len()).filter(|&at| self.identities[at] == Identity::Missing)
    }

    fn open_current(&self) -> impl DoubleEndedIterator<Item = usize> + '_ {
        (0..self.current.len()).filter(|&at| !self.is_taken[at])
    }

    fn pair(&mut self, from: usize, to: usize) {
        if self.identities[from] == Identity::Missing && !self.is_taken[to] {
            self.identities[from] = Identity::Found(to);
            self.is_taken[to] = true;
        }
    }

    /// Pairs files that have equal keys and that `accept` confirms. A note is never paired with an attachment.
    fn pair_by<K: Ord>(
        &mut self,
        key: impl Fn(&File<'a>) -> Option<K>,
        accept: impl Fn(usize, usize) -> bool,
    ) {
        let key = |file: &File<'a>| Some((is_markdown(file.path), key(file)?));
        let mut candidates: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for to in self.open_current().rev() {
            if let Some(key) = key(&self.current[to]) {
                candidates.entry(key).or_default().push(to);
            }
        }
        for from in self.open_old().collect::<Vec<_>>() {
            let group = key(&self.old[from]).and_then(|key| candidates.get_mut(&key));
            if let Some(to) = group.and_then(|it| it.pop_if(|to| accept(from, *to))) {
                self.pair(from, to);
            }
        }
    }

    /// A conflict copy that the mirror has just made resembles its note, but is not that note's file.
    fn set_aside_new_conflict_copies(&mut self) {
        if !self
            .open_old()
            .any(|at| is_conflict_copy(self.old[at].path))
        {
            for (is_taken, file) in self.is_taken.iter_mut().zip(self.current) {
                *is_taken |= is_conflict_copy(file.path);
            }
        }
    }

    /// A conflict copy that is moved over another file becomes that note's new content, so concurrent edits of the note merge with it.
    fn resolve_conflicts(&mut self) {
        for copy in (0..self.old.len()).filter(|&at| is_conflict_copy(self.old[at].path)) {
            let Identity::Found(to) = self.identities[copy] else {
                continue;
            };
            let Some(note) = self
                .old
                .iter()
                .position(|it| it.path == self.current[to].path)
            else {
                continue;
            };
            match self.identities[note] {
                Identity::Missing => self.identities.swap(copy, note),
                Identity::Undecided => self.identities[copy] = Identity::Undecided,
                Identity::Found(_) => {}
            }
        }
    }

    fn postpone_for_unfinished_files(&mut self) {
        let unfinished = self
            .open_current()
            .map(|at| &self.current[at])
            .filter(|it| it.hash.is_none());
        let kinds: BTreeSet<bool> = unfinished.map(|it| is_markdown(it.path)).collect();
        for from in self.open_old().collect::<Vec<_>>() {
            if kinds.contains(&is_markdown(self.old[from].path)) {
                self.identities[from] = Identity::Undecided;
            }
        }
    }

    /// Pairs files by the shingles that only one note has. An index keeps the cost linear in the amount of text.
    fn pair_by_distinctive_text(&mut self, texts: &impl Texts) {
        let open: BTreeSet<usize> = self.open_old().collect();
        if open.is_empty() || self.open_current().next().is_none() {
            return;
        }
        // The only old file that has each shingle.
        let mut owners: BTreeMap<u64, Option<usize>> = BTreeMap::new();
        for &from in &open {
            for shingle in shingles(&texts.old(from).join("\n")) {
                owners
                    .entry(shingle)
                    .and_modify(|it| *it = None)
                    .or_insert(Some(from));
            }
        }
        let current = self
            .open_current()
            .filter_map(|to| Some((to, shingles(&texts.current(to)?))));
        let mut current: Vec<_> = current.collect();
        current.retain(|(_, shingles)| shingles.iter().any(|it| owners.contains_key(it)));
        if current.is_empty() {
            return;
        }
        for shingle in texts.others(&open).flat_map(|text| shingles(&text)) {
            owners.remove(&shingle);
        }
        let distinctive = count(owners.values().flatten().copied());
        let mut pairs = Vec::new();
        for (to, shingles) in current {
            for (from, shared) in count(shingles.iter().filter_map(|it| *owners.get(it)?)) {
                let sizes = [distinctive[&from], shingles.len()];
                if shared >= SHARED_MIN
                    && sizes.iter().any(|&size| shared * 3 > size)
                    && sizes.iter().all(|&size| shared * 10 >= size)
                {
                    let [old_name, name] =
                        [&self.old[from], &self.current[to]].map(|it| file_name(it.path));
                    let has_other_name = old_name != name;
                    let is_sibling = |new: String| {
                        are_in_series(old_name, name)
                            || texts.is_template(from)
                            || (texts.old(from).iter())
                                .all(|it| share_template(it, &new, to_name(old_name)))
                    };
                    if !(has_other_name && texts.current(to).is_some_and(is_sibling)) {
                        pairs.push((Reverse(shared), has_other_name, from, to));
                    }
                }
            }
        }
        pairs.sort_unstable();
        for (.., from, to) in pairs {
            self.pair(from, to);
        }
    }
}

fn count(indices: impl Iterator<Item = usize>) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for index in indices {
        *counts.entry(index).or_default() += 1;
    }
    counts
}

/// Returns whether two notes are numbered differently, as those of two days are.
fn are_in_series(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|path| {
        let digits = file_name(path).chars().filter(|it| it.is_numeric());
        digits.filter(|_| is_markdown(path)).collect::<String>()
    });
    !a.is_empty() && !b.is_empty() && a != b
}

/// Returns the hashes of the pairs of adjacent words outside headings. In scripts without spaces, each character is a word.
fn shingles(text: &str) -> BTreeSet<u64> {
    let mut shingles = BTreeSet::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        // A ticked task is still the same text.
        let (line, mut previous) = (line.replacen("[x]", "", 1), "");
        for word in line.unicode_words() {
            let mut hasher = DefaultHasher::new();
            (std::mem::replace(&mut previous, word), word).hash(&mut hasher);
            shingles.insert(hasher.finish());
        }
    }
    shingles
}

/// Returns whether two texts differ as two copies of a template do: in their titles, in what fills several of its places, or in a
/// heading, a field or a line that has the first one's `name`.
fn share_template(a: &str, b: &str, name: &str) -> bool {
    let [a, b] = [a, b].map(|text| text.lines().filter(|it| has_words(it)).collect::<Vec<_>>());
    let titles = [&a, &b].map(|lines| {
        let mut lines = lines.iter();
        lines.find(|it| it.starts_with("# ") || it.starts_with("title:"))
    });
    let label = |line: &str| line.split_once(':').map(|it| it.0.to_owned());
    let fates = Alignment::of(&a, &b).fates;
    let refilled = a.iter().zip(fates).filter(|(old, fate)| match fate {
        Fate::Kept(_) | Fate::Deleted => false,
        Fate::Edited(to) => loses_text(old, b[*to]) && loses_text(b[*to], old),
        // A replaced passage is one place, but each field in it is another.
        Fate::Replaced(new) => {
            !new.is_empty()
                || label(old).is_some_and(|it| b.iter().any(|new| label(new).as_ref() == Some(&it)))
        }
    });
    let refilled: Vec<&str> = refilled.map(|(old, _)| *old).collect();
    let is_slot = |line: &&str| {
        let mut words = line.unicode_words();
        line.starts_with('#')
            || line.split_once(": ").is_some_and(|it| !it.0.contains(' '))
            || words.any(|it| it.chars().count() > 2 && it.eq_ignore_ascii_case(name))
    };
    matches!(titles, [Some(a), Some(b)] if a != b)
        || refilled.len() > 1
        || refilled.iter().any(is_slot)
}

fn are_similar(a: &str, b: &str) -> bool {
    let (a, b) = (shingles(a), shingles(b));
    a.intersection(&b).count() * 2 > a.len().min(b.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path, an inode (0 if unknown) and a text.
    type Sample<'a> = (&'a str, u64, &'a str);

    struct Samples<'a>(&'a [Sample<'a>], &'a [Sample<'a>], &'a [&'a str]);

    impl Texts for Samples<'_> {
        fn old(&self, index: usize) -> Vec<String> {
            vec![self.0[index].2.to_owned()]
        }

        fn is_template(&self, index: usize) -> bool {
            self.2.contains(&self.0[index].2)
        }

        fn current(&self, index: usize) -> Option<String> {
            Some(self.1[index].2.to_owned())
        }

        fn others(&self, _: &BTreeSet<usize>) -> impl Iterator<Item = String> {
            self.2.iter().map(|&it| it.to_owned())
        }
    }

    fn found(old: &[Sample<'_>], current: &[Sample<'_>], others: &[&str]) -> Vec<Option<usize>> {
        let hashes = [old, current].map(|it| {
            it.iter()
                .map(|it| hash(it.2.as_bytes()))
                .collect::<Vec<_>>()
        });
        let [before, after] =
            [(old, &hashes[0]), (current, &hashes[1])].map(|(samples, hashes)| {
                let files = samples
                    .iter()
                    .zip(hashes)
                    .map(|(&(path, inode, _), hash)| File {
                        path,
                        id: (inode > 0).then_some(FileId { inode, born_ns: 1 }),
                        hash: Some(hash),
                    });
                files.collect::<Vec<_>>()
            });
        let identities = identify(&before, &after, &Samples(old, current, others)).into_iter();
        identities
            .map(|it| {
                if let Identity::Found(at) = it {
                    Some(at)
                } else {
                    None
                }
            })
            .collect()
    }

    #[test]
    fn moved_file_is_followed_although_a_similar_one_takes_its_path() {
        let current = [("todo.md", 2, "paint the fence"), ("may.md", 1, "all done")];
        assert_eq!(
            found(&[("todo.md", 1, "paint the fence")], &current, &[]),
            [Some(1)]
        );
    }

    #[test]
    fn swapped_files_are_recognised_without_inodes() {
        let (a, b) = ("the weekly plan for Ann", "the weekly plan for Ben");
        let swapped = found(
            &[("a.md", 0, a), ("b.md", 0, b)],
            &[("a.md", 0, b), ("b.md", 0, a)],
            &[],
        );
        assert_eq!(swapped, [Some(1), Some(0)]);
    }

    #[test]
    fn copy_does_not_take_the_place_of_its_edited_original() {
        let current = [
            ("copy.md", 2, "take the ferry"),
            ("a.md", 3, "take the ferry at six"),
        ];
        assert_eq!(
            found(&[("a.md", 1, "take the ferry")], &current, &[]),
            [Some(1)]
        );
    }

    #[test]
    fn conflict_copy_does_not_take_the_place_of_its_renamed_original() {
        let current = [
            ("a (conflict).md", 2, "take the ferry"),
            ("b.md", 3, "take the ferry at six"),
        ];
        assert_eq!(
            found(&[("a.md", 1, "take the ferry")], &current, &[]),
            [Some(1)]
        );
    }

    #[test]
    fn renamed_file_is_followed_although_half_of_its_text_is_new() {
        let old = [("a.md", 1, "take the ferry\nbook a room")];
        let current = [("b.md", 2, "take the ferry\npack warm socks")];
        assert_eq!(found(&old, &current, &[]), [Some(0)]);
    }

    #[test]
    fn short_task_is_followed_through_a_rename_although_it_was_ticked() {
        let [old, new] = ["- [ ] buy oat milk", "- [x] buy oat milk"];
        assert_eq!(
            found(&[("a.md", 1, old)], &[("b.md", 2, new)], &[]),
            [Some(0)]
        );
    }

    #[test]
    fn text_from_a_template_is_no_evidence_of_a_rename() {
        let form = "## Agenda\nList the topics here, one per line\n";
        let (alder, birch) = (format!("# Alder\n{form}"), format!("# Birch\n{form}"));
        assert_eq!(
            found(&[("a.md", 1, &alder)], &[("b.md", 2, &birch)], &[form]),
            [None]
        );
    }

    #[test]
    fn notes_from_a_template_that_is_not_in_the_folder_are_no_renames() {
        let form = "List the topics here, one per line\nSend the minutes to everyone who came\n";
        for [a, b] in [
            ["# Alder\n", "# Birch\n"],
            ["Client: Alder\nRoom: 12\n", "Client: Birch\nRoom: 7\n"],
        ] {
            let (a, b) = (format!("{a}{form}"), format!("{b}{form}"));
            assert_eq!(found(&[("a.md", 1, &a)], &[("b.md", 2, &b)], &[]), [None]);
        }
        assert_eq!(
            found(&[("a.md", 1, form)], &[("b.md", 2, form)], &[form]),
            [None]
        );
    }

    #[test]
    fn notes_that_differ_in_one_place_of_their_template_are_no_renames() {
        let form = "List the topics here, one per line\nSend the minutes to everyone who came\n";
        for ([from, to], [a, b]) in [
            (["2026-04-06.md", "2026-04-07.md"], ["", ""]),
            (
                ["6 April.md", "1 May.md"],
                ["It is Monday\n", "It is Friday\n"],
            ),
            (["a.md", "b.md"], ["Client: Alder\n", "Client: Birch\n"]),
            (["a.md", "b.md"], ["## With Alder\n", "## With Birch\n"]),
            (
                ["Alder.md", "Birch.md"],
                ["We met Alder\n", "We met Birch\n"],
            ),
        ] {
            let (a, b) = (format!("{a}{form}"), format!("{b}{form}"));
            assert_eq!(found(&[(from, 1, &a)], &[(to, 2, &b)], &[]), [None], "{a}");
        }
    }

    #[test]
    fn edited_text_without_spaces_is_followed_through_a_rename() {
        let current = [
            ("b.md", 2, "今天下雨了"),
            ("c.md", 3, "我后天去北京开会然后回家"),
        ];
        assert_eq!(
            found(&[("a.md", 1, "我明天去北京开会然后回家")], &current, &[]),
            [Some(1)]
        );
    }

    #[test]
    fn thousand_files_that_are_renamed_and_rewritten_at_once_are_all_followed() {
        let files = |folder: &str| {
            let file = |n| {
                (
                    format!("{folder}/{n}.md"),
                    format!("Stone {n} weighs {n} g\nSee [[{folder}/index]]"),
                )
            };
            (0..1_000).map(file).collect::<Vec<_>>()
        };
        let files = [files("rocks"), files("minerals")];
        let [old, current] = [0, 1].map(|at| {
            files[at]
                .iter()
                .map(|(path, text)| (&**path, 0, &**text))
                .collect::<Vec<_>>()
        });
        assert!(
            found(&old, &current, &[])
                .into_iter()
                .eq((0..1_000).map(Some))
        );
    }
}
