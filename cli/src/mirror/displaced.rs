//! Watches the files that the mirror has replaced, because a program that still has one open goes on writing to it.
//!
//! A watched file is named `EXPIRY-CONTENT-DOCUMENT`: a time and two hashes. It therefore needs no other state.

use anyhow::Result;
use driftwood_client::DocumentName;

use super::files::{Files, hash};
use super::log::Log;
use super::state::{Entry, State};
use crate::folder::paths;

const DISPLACED: &str = ".driftwood/displaced";
pub(super) const CHECK_PERIOD_MS: u64 = 2_000;
/// How long a file is watched if a program has written to it since the mirror did.
const AFTER_SAVE_MS: u64 = 10 * 60 * 1_000;
/// The same for other files. It is short, because a remote typist replaces a file several times a second.
const AFTER_UPDATE_MS: u64 = 10_000;

/// Starts to watch the file at `path`, which `entry` described before it was replaced.
pub(super) fn watch(
    files: &dyn Files,
    path: &str,
    document: &DocumentName,
    entry: &Entry,
    now_ms: u64,
) -> Result<()> {
    let period_ms = if entry.is_from_note {
        AFTER_UPDATE_MS
    } else {
        AFTER_SAVE_MS
    };
    let owner = hash(document.as_str().as_bytes());
    let target = (now_ms + period_ms..u64::MAX)
        .map(|expiry_ms| format!("{DISPLACED}/{expiry_ms}-{}-{owner}", entry.base))
        .find(|it| files.metadata(it).is_none())
        .expect("only finitely many paths are taken");
    files.install(path, &target)
}

/// Deletes a note's watched files early, except those that have changed.
pub(super) fn forget(files: &dyn Files, document: &DocumentName) -> Result<()> {
    let owner = hash(document.as_str().as_bytes());
    for name in files
        .children(DISPLACED)
        .iter()
        .filter(|it| it.ends_with(&owner))
    {
        let path = format!("{DISPLACED}/{name}");
        if files.hash(&path)?.as_deref() == name.split('-').nth(1) {
            files.remove(&path)?;
        }
    }
    Ok(())
}

/// Makes a conflict copy of each watched file that has changed, and deletes the expired ones.
pub(super) fn check(state: &State, log: &mut Log, now_ms: u64) -> Result<()> {
    for name in state.files.children(DISPLACED) {
        let path = format!("{DISPLACED}/{name}");
        let [expiry_ms, content, owner] = name.split('-').collect::<Vec<_>>()[..] else {
            continue;
        };
        if state.files.hash(&path)?.is_some_and(|it| it != content) {
            let mut entries = state.entries().iter();
            let entry = entries.find(|(document, _)| hash(document.as_str().as_bytes()) == owner);
            let original = entry.map_or("Untitled.md", |(_, entry)| &entry.path);
            let copy = paths::conflict_copy(original, |it| state.is_free(it));
            state.files.relocate(&path, &copy)?;
            let cause =
                "a program was still writing to the file when changes from elsewhere replaced it";
            log.conflict(original, &copy, cause);
        } else if expiry_ms.parse().is_ok_and(|it: u64| it <= now_ms) {
            state.files.remove(&path)?;
        }
    }
    Ok(())
}
