//! Generates the history of a source file that many authors change on branches.
//!
//! The file consists of sections, each with a heading that never changes. Two open branches never edit the same
//! section. The branches therefore merge without conflicts, and every engine must arrive at the same text.

use super::Random;
use crate::op::{Patch, Shown};

const SECTIONS: usize = 200;
const HEADING: &str = "# section\n";
/// The number of branches that are open at a time.
const OPEN: usize = 8;

/// A generated history of a source file that is edited on branches and merged.
pub struct Repository {
    /// The name of the workload.
    pub name: String,
    /// The events, in order.
    pub events: Vec<Event>,
    /// The text of the main branch at the end.
    pub end: Shown,
}

/// An event in a [`Repository`]. An author has at most one open branch.
pub enum Event {
    /// An author copies the main branch and makes commits on the copy.
    Branch {
        author: usize,
        commits: Vec<Vec<Patch>>,
    },
    /// The main branch merges the oldest open branch.
    Merge,
}

/// The lines of each section.
type File = Vec<Vec<String>>;

struct OpenBranch {
    author: usize,
    file: File,
    sections: Vec<usize>,
}

/// Generates three branches per author. A branch has 1 to 4 commits, and a commit has 1 to 8 hunks.
pub fn repository(authors: usize) -> Repository {
    assert!(authors > OPEN, "each open branch needs its own author");
    let random = &mut Random::new(31);
    let mut main: File = (0..SECTIONS).map(|_| lines(4, random)).collect();
    let import = Event::Branch {
        author: 0,
        commits: vec![vec![Patch::ascii(0, 0, text(&main))]],
    };
    let mut events = vec![import, Event::Merge];
    let mut open: Vec<OpenBranch> = Vec::new();
    let (branches, mut commit_count) = (3 * authors, 1);
    for number in 0..branches + OPEN {
        if number >= OPEN {
            let branch = open.remove(0);
            for section in branch.sections {
                main[section].clone_from(&branch.file[section]);
            }
            events.push(Event::Merge);
        }
        if number >= branches {
            continue;
        }
        // Every third branch is by a new author. Early authors therefore contribute the most.
        let is_idle = |author| open.iter().all(|branch| branch.author != author);
        let author = match number / 3 {
            newcomer if number % 3 == 0 && is_idle(newcomer) => newcomer,
            known => pick((known + 1).max(OPEN), is_idle, random),
        };
        let is_free = |section| open.iter().all(|open| !open.sections.contains(&section));
        let sections: Vec<_> = (0..4).map(|_| pick(SECTIONS, is_free, random)).collect();
        let mut file = main.clone();
        let commits: Vec<_> = (0..=random.below(4))
            .map(|_| commit(&mut file, &sections, random))
            .collect();
        commit_count += commits.len();
        events.push(Event::Branch { author, commits });
        open.push(OpenBranch {
            author,
            file,
            sections,
        });
    }
    Repository {
        name: format!("branches: {commit_count} commits by {authors} authors"),
        events,
        end: Shown::Text(text(&main)),
    }
}

/// Returns a random number below `limit` that satisfies `is_allowed`.
fn pick(limit: usize, is_allowed: impl Fn(usize) -> bool, random: &mut Random) -> usize {
    loop {
        let number = random.below(limit);
        if is_allowed(number) {
            return number;
        }
    }
}

/// Replaces a few lines in some of the sections, and returns the patches.
fn commit(file: &mut File, sections: &[usize], random: &mut Random) -> Vec<Patch> {
    let size = |lines: &[String]| lines.iter().map(String::len).sum::<usize>();
    let hunks = 1 + random.below(8);
    let hunk = |_| {
        let section = sections[random.below(sections.len())];
        let before = file[..section].iter().map(|lines| size(lines));
        let start = before.sum::<usize>() + (section + 1) * HEADING.len();
        let old = &mut file[section];
        let first = random.below(old.len() + 1);
        let end = old.len().min(first + random.below(4));
        let new = lines(random.below(4).max(usize::from(first == end)), random);
        let (at, deleted) = (start + size(&old[..first]), size(&old[first..end]));
        let patch = Patch::ascii(at, deleted, new.concat());
        old.splice(first..end, new);
        patch
    };
    (0..hunks).map(hunk).collect()
}

fn lines(count: usize, random: &mut Random) -> Vec<String> {
    let line = |_| {
        let len = 10 + random.below(50);
        random.word(len) + "\n"
    };
    (0..count).map(line).collect()
}

fn text(file: &File) -> String {
    let sections = file
        .iter()
        .map(|lines| format!("{HEADING}{}", lines.concat()));
    sections.collect()
}
