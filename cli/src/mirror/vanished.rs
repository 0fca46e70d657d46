//! The guard against mass deletion. A folder that loses most of its files was more likely moved or unmounted than cleared out.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::folder::paths::{folders_of, is_markdown};

/// Losing fewer files than this needs no confirmation, unless their drive is gone.
const LOST_MIN: usize = 5;
/// Deletions count together until this long has passed without one.
const PAUSE_MS: u64 = 10 * 60 * 1_000;

/// The guard's stored state.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Guard {
    /// The files whose deletion has been applied lately.
    deleted: BTreeSet<String>,
    deleted_ms: u64,
    /// When the mirror wrote each file again that `git clean` may have removed.
    #[serde(default)]
    restored: BTreeMap<String, u64>,
    /// The subfolders that were drives of their own.
    pub(super) mounts: BTreeSet<String>,
}

/// A loss that needs a confirmation.
pub(crate) struct MassDeletion {
    /// The subfolder, or an empty path.
    pub(crate) folder: String,
    pub(crate) total: usize,
    /// The files whose notes are unchanged, and those whose deletion was applied before the loss was large enough.
    pub(crate) pending: Vec<String>,
    pub(crate) applied: Vec<String>,
    /// Whether the files are those that `git clean` would remove.
    pub(crate) looks_cleaned: bool,
}

impl Guard {
    /// Returns whether the mirror has restored a file lately, so that deleting it again is a confirmation.
    pub(super) fn has_restored(&self, path: &str, now_ms: u64) -> bool {
        (self.restored.get(path)).is_some_and(|it| now_ms.abs_diff(*it) <= PAUSE_MS)
    }

    pub(super) fn record_restored(&mut self, path: &str, now_ms: u64) {
        self.restored
            .retain(|_, it| now_ms.abs_diff(*it) <= PAUSE_MS);
        self.restored.insert(path.to_owned(), now_ms);
        self.deleted.remove(path);
    }

    /// Records that the `lost` files are about to be deleted everywhere, unless that needs a confirmation.
    /// `paths` has all mirrored files, each with whether it was empty at its last sync.
    pub(super) fn admit<'a>(
        &mut self,
        lost: &BTreeSet<&'a str>,
        paths: impl Iterator<Item = (&'a str, bool)>,
        mounts: &BTreeSet<String>,
        now_ms: u64,
    ) -> Option<MassDeletion> {
        if now_ms.abs_diff(self.deleted_ms) > PAUSE_MS {
            self.deleted.clear();
        }
        if lost.is_empty() {
            return None;
        }
        // For all files of each folder, and for its notes: those that are lost, those that were, and the number of all.
        let mut groups: BTreeMap<_, (Vec<String>, Vec<String>, usize)> = BTreeMap::new();
        let mut files: BTreeMap<&str, bool> = self.deleted.iter().map(|it| (&**it, true)).collect();
        for (path, is_empty) in paths {
            files.insert(
                path,
                is_empty && self.deleted.contains(path) && !lost.contains(path),
            );
        }
        for (path, is_deleted) in files {
            for folder in folders_of(path).chain([""]) {
                for only_notes in [false, true]
                    .into_iter()
                    .filter(|it| !it || is_markdown(path))
                {
                    let (pending, applied, total) = groups.entry((folder, only_notes)).or_default();
                    pending.extend(lost.contains(path).then(|| path.to_owned()));
                    applied.extend(is_deleted.then(|| path.to_owned()));
                    *total += 1;
                }
            }
        }
        for ((folder, _), (pending, applied, total)) in groups {
            let count = pending.len() + applied.len();
            let is_unmounted = self.mounts.contains(folder) && !mounts.contains(folder);
            if !pending.is_empty() && (is_unmounted || (count >= LOST_MIN && count * 2 > total)) {
                let folder = folder.to_owned();
                return Some(MassDeletion {
                    folder,
                    total,
                    pending,
                    applied,
                    looks_cleaned: false,
                });
            }
        }
        for path in lost {
            if self.deleted.insert((*path).to_owned()) {
                self.deleted_ms = now_ms;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletions_count_together_until_a_long_pause() {
        let paths: Vec<_> = (0..8).map(|it| format!("{it}.md")).collect();
        for (pause_ms, stops_at) in [(PAUSE_MS, Some(4)), (PAUSE_MS + 1, None)] {
            let mut guard = Guard::default();
            let stop = (0..8).position(|at| {
                let (lost, rest) = (
                    [&*paths[at]].into(),
                    paths[at..].iter().map(|it| (&**it, false)),
                );
                (guard.admit(&lost, rest, &BTreeSet::new(), at as u64 * pause_ms)).is_some()
            });
            assert_eq!(stop, stops_at);
        }
    }

    #[test]
    fn one_file_needs_a_confirmation_if_its_drive_is_gone() {
        let mounts = BTreeSet::from(["usb".to_owned()]);
        for (now, stops) in [(mounts.clone(), false), (BTreeSet::new(), true)] {
            let mut guard = Guard {
                mounts: mounts.clone(),
                ..Guard::default()
            };
            let loss = guard.admit(
                &["usb/a.md"].into(),
                [("b.md", false), ("usb/a.md", false)].into_iter(),
                &now,
                0,
            );
            assert_eq!(loss.is_some(), stops);
        }
    }
}
