//! Tells the user's edits from the versions that git has put into the folder.
//!
//! The state records git's *home*: the [`Head`] at which the folder was last in sync. A file that is exactly as git has checked it
//! out is an edit only if the home branch has gained that version since, or the user has just committed it.

use std::collections::BTreeSet;

use crate::folder::git::{Head, Indexed, Repository};
use crate::folder::paths::{folders_of, is_markdown};

/// How long files wait for git to return from another branch or a stash. Writing the notes to them would make git refuse that.
const AWAY_MS: u64 = 10 * 60 * 1_000;

pub(super) const UNTIL_RETURN: &str = "git is back on the mirrored branch, or for ten minutes";

pub(super) enum Verdict {
    /// The user has changed the file. The version that the user changed may be one of these blobs, rather than the base.
    Edited(Vec<String>),
    /// The same, but the change is in git's index. A checkout looks like that until it has moved `HEAD`.
    Staged(Vec<String>),
    /// The same, but the change is in new commits.
    Committed(Vec<String>),
    /// The file waits until this has happened.
    Held(&'static str),
    /// Git has replaced or removed the file, so the note replaces it.
    Reverted,
}

/// Returns whether git may still return to its home.
pub(super) fn is_recent(head: &Head, now_ms: u64) -> bool {
    now_ms.abs_diff(head.moved_ms) < AWAY_MS
}

/// Returns whether git knows nothing of a missing file. `git rm` also takes files out of the index.
pub(super) fn is_untracked(repo: &dyn Repository, home: Option<&Head>, path: &str) -> bool {
    let mut heads = home.into_iter().chain([&repo.status().head]);
    !repo.is_tracked(path) && heads.all(|it| repo.blob(&it.commit, path).is_none())
}

/// Returns whether `git clean` may have removed the `missing` ones of the mirrored `paths`: git knows none of them, and tracks every
/// other note that the command would remove. The command leaves no trace, so a single missing file is no evidence.
pub(super) fn looks_cleaned<'a>(
    repo: &dyn Repository,
    home: Option<&Head>,
    missing: &BTreeSet<&str>,
    mut paths: impl Iterator<Item = &'a str> + Clone,
) -> bool {
    // Without `-d`, the command spares the folders that have no tracked file.
    let tracked = paths.clone().filter(|it| repo.is_tracked(it));
    let folders: BTreeSet<_> = tracked.flat_map(folders_of).collect();
    let needs_option = |path: &str| folders_of(path).any(|it| !folders.contains(it));
    let had_option = missing.iter().any(|it| needs_option(it));
    let is_spared = |path: &str| repo.is_tracked(path) || (!had_option && needs_option(path));
    missing.len() > 1
        && (missing.iter()).all(|it| is_untracked(repo, home, it))
        && paths.all(|it| missing.contains(it) || !is_markdown(it) || is_spared(it))
}

pub(super) struct Checkout<'a> {
    repo: &'a dyn Repository,
    home: &'a Head,
    /// The merge base of the home and `HEAD`.
    fork: String,
    /// See [`Repository::arrival`].
    arrival: Option<String>,
    /// Whether git is on a branch that does not continue the home branch.
    is_visiting: bool,
    is_recent: bool,
}

impl<'a> Checkout<'a> {
    pub(super) fn new(repo: &'a dyn Repository, home: &'a Head, now_ms: u64) -> Self {
        let head = &repo.status().head;
        let fork = repo.merge_base(&home.commit).unwrap_or_default();
        // The home branch may have gained commits since the last sync.
        let descends = || fork == home.commit && !repo.is_ahead(&home.branch);
        let continues = head.action == "pull" || (head.action != "checkout" && descends());
        Self {
            is_visiting: head.branch != home.branch && !continues,
            is_recent: is_recent(head, now_ms),
            arrival: repo.arrival(home),
            repo,
            home,
            fork,
        }
    }

    /// Returns whether the home must stay, even if no file depends on it.
    pub(super) fn expects_return(&self) -> bool {
        self.is_visiting && self.is_recent
    }

    /// Returns whether a change of this file would make git refuse the return that it is expected to make.
    pub(super) fn blocks_return(&self, path: &str) -> bool {
        let at = |revision: &str| self.repo.blob(revision, path);
        self.expects_return() && at(&self.repo.status().head.commit) != at(&self.home.branch)
    }

    /// Judges a file that is new, missing or different from its base.
    pub(super) fn judge(&self, path: &str) -> Verdict {
        let (head, home) = (&self.repo.status().head, self.home);
        let at = |revision: &str| self.repo.blob(revision, path);
        let has_stash = head.stash != home.stash && !head.stash.is_empty();
        let was_reset = head.action == "reset" && head.moved_ms > home.moved_ms;
        let is_new = |blob: &Option<String>| {
            *blob != at(&self.fork) && (!self.is_visiting || *blob == at(&home.branch))
        };
        // The changes of new commits are edits, so their origin is a version from before them.
        let before_commits = || {
            [at(&self.fork), at(&home.commit)]
                .into_iter()
                .flatten()
                .collect()
        };
        let checked_out = || at(self.arrival.as_ref().unwrap_or(&head.commit));
        let origins = || {
            let is_cleaned = has_stash || was_reset;
            let has_left = self.is_visiting || self.fork != home.commit;
            if !has_left && !is_cleaned {
                return Vec::new();
            }
            let blob = at(&head.commit);
            if !is_cleaned && at(&home.commit) == blob && at(&home.branch) == blob {
                Vec::new()
            } else if is_new(&blob) {
                before_commits()
            } else {
                Vec::from_iter(checked_out())
            }
        };
        let blob = match self.repo.indexed(path) {
            Indexed::Unmerged => return Verdict::Held("git's conflicts are resolved and added"),
            Indexed::Differs => return Verdict::Edited(origins()),
            Indexed::Matches(blob) if blob != at(&head.commit) => return Verdict::Staged(origins()),
            Indexed::Matches(blob) => blob,
        };
        let (forked, tip) = (at(&self.fork), at(&home.branch));
        // A reset leaves no trace of a file that was only staged.
        let was_taken = if has_stash {
            at(&head.stash)
                .or_else(|| at(&format!("{}^3", head.stash)))
                .is_some()
        } else {
            was_reset
        };
        if !was_taken && [&blob, &forked, &tip, &at(&home.commit)] == [&None; 4] {
            Verdict::Edited(Vec::new())
        } else if has_stash && self.is_recent {
            Verdict::Held("git's stash is popped or dropped, or for ten minutes")
        } else if is_new(&blob) {
            // Commits alone leave the file in place, so it was made from the base.
            Verdict::Committed(match self.arrival {
                None => Vec::new(),
                Some(_) => before_commits(),
            })
        } else if self.is_visiting && blob.is_some() && blob != checked_out() {
            Verdict::Committed(Vec::from_iter(checked_out()))
        } else if self.expects_return() {
            Verdict::Held(UNTIL_RETURN)
        } else {
            Verdict::Reverted
        }
    }
}
