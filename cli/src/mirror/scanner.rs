//! Detects changed files by comparing successive directory listings.
//!
//! Polling works however an editor saves, and needs no file system notifications. A file counts as written once two
//! listings agree. It counts as missing only after a grace period, because editors truncate or move a file while
//! saving.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use driftwood_client::DocumentName;

use super::state::Entries;
use crate::folder::{Fingerprint, Listing};

const MISSING_GRACE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Scanner {
    pub(super) listing: Listing,
    /// Files that have not changed since they were last synced with their note.
    clean: BTreeSet<String>,
    /// Files that could not be read or merged.
    rejected: BTreeSet<String>,
    missing_since: BTreeMap<DocumentName, Instant>,
}

#[derive(Default)]
pub(super) struct Changes {
    /// New or changed files.
    pub(super) written: BTreeMap<String, Fingerprint>,
    /// Notes whose file was deleted or renamed.
    pub(super) missing: Vec<DocumentName>,
    /// Whether a file has disappeared. Its path is then free for a note that could not be written before.
    pub(super) has_freed_path: bool,
    /// Whether some files are still changing, and can be reported only after another scan.
    pub(super) is_unsettled: bool,
}

impl Scanner {
    pub(super) fn update(&mut self, listing: Listing, entries: &Entries) -> Changes {
        let previous = std::mem::replace(&mut self.listing, listing).files;
        let files = &self.listing.files;
        let is_stable = |path: &String| files.get(path) == previous.get(path);
        let tracked = entries
            .values()
            .map(|entry| &entry.path)
            .collect::<BTreeSet<_>>();
        self.clean
            .retain(|path| is_stable(path) && tracked.contains(path));
        self.rejected.retain(is_stable);

        let missing = entries
            .iter()
            .filter(|(_, entry)| self.listing.lacks(&entry.path));
        let since = |document| {
            self.missing_since
                .get(document)
                .copied()
                .unwrap_or_else(Instant::now)
        };
        self.missing_since = missing
            .map(|(document, _)| (document.clone(), since(document)))
            .collect();
        // A rename shows as a missing file and a new file. Both halves must be reported together.
        let awaits_rename = self
            .missing_since
            .values()
            .any(|since| since.elapsed() < MISSING_GRACE)
            || (!self.missing_since.is_empty()
                && files
                    .keys()
                    .any(|path| !tracked.contains(path) && !is_stable(path)));

        let has_freed_path = previous.keys().any(|path| !files.contains_key(path));
        let mut changes = Changes {
            has_freed_path,
            is_unsettled: awaits_rename,
            ..Changes::default()
        };
        if !awaits_rename {
            changes.missing.extend(self.missing_since.keys().cloned());
        }
        for (path, fingerprint) in files {
            if self.clean.contains(path) || self.rejected.contains(path) {
                continue;
            }
            if is_stable(path) && (!awaits_rename || tracked.contains(path)) {
                changes.written.insert(path.clone(), *fingerprint);
            } else {
                changes.is_unsettled = true;
            }
        }
        changes
    }

    pub(super) fn is_clean(&self, path: &str) -> bool {
        self.clean.contains(path)
    }

    pub(super) fn accept(&mut self, path: String) {
        self.clean.insert(path);
    }

    /// Makes the next update report a file again, although its fingerprint is unchanged.
    pub(super) fn invalidate(&mut self, path: &str) {
        self.clean.remove(path);
    }

    pub(super) fn reject(&mut self, path: String) {
        self.rejected.insert(path);
    }

    pub(super) fn retry_rejected(&mut self) {
        self.rejected.clear();
    }
}
