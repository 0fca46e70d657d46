//! Tells the user's edits from the versions that git has put into the folder.
//!
//! The state records git's *home*: the [`Head`] at which the folder was last in sync. A file that is exactly as git has checked it
//! out is an edit only if the home branch has gained that version since.

use std::collections::BTreeSet;

use crate::folder::git::{Head, Indexed, Repository};
use crate::folder::paths::is_markdown;

/// How long files wait for git to return from another branch or a stash. Writing the notes to them would make git refuse that.
const AWAY_MS: u64 = 10 * 60 * 1_000;

pub(super) enum Verdict {
    /// The user has changed the file. The version that the user changed may be this blob, rather than the base.
    Edited(Option<String>),
    /// The same, but the change is in git's index. A checkout looks like that until it has moved `HEAD`.
    Staged(Option<String>),
    /// The same, but the change is in new commits.
    Committed(Option<String>),
    /// The file waits until this has happened.
    Held(&'static str),
    /// Git has replaced or removed the file, so the note replaces it.
    Reverted,
}

/// Returns whether git may still return to its home.
pub(super) fn is_recent(head: &Head, now_ms: u64) -> bool {
    now_ms.abs_diff(head.moved_ms) < AWAY_MS
}

/// Returns whether `git clean` may have removed the `missing` ones of the mirrored `paths`: git knows none of them, and tracks every
/// other note. The command leaves no trace, so a single missing file counts as the user's deletion.
pub(super) fn looks_cleaned<'a>(
    repo: &dyn Repository,
    home: Option<&Head>,
    missing: &BTreeSet<&str>,
    mut paths: impl Iterator<Item = &'a str>,
) -> bool {
    // `git rm` also takes files out of the index.
    let was_committed = |path| {
        let mut heads = home.into_iter().chain([&repo.status().head]);
        heads.any(|it| repo.blob(&it.commit, path).is_some())
    };
    missing.len() > 1
        && (missing.iter()).all(|it| !repo.is_tracked(it) && !was_committed(it))
        && paths.all(|it| missing.contains(it) || !is_markdown(it) || repo.is_tracked(it))
}

pub(super) struct Checkout<'a> {
    repo: &'a dyn Repository,
    home: &'a Head,
    /// The merge base of the home and `HEAD`.
    fork: String,
    /// Whether git is on a branch that does not continue the home branch.
    is_visiting: bool,
    is_recent: bool,
}

impl<'a> Checkout<'a> {
    pub(super) fn new(repo: &'a dyn Repository, home: &'a Head, now_ms: u64) -> Self {
        let head = &repo.status().head;
        let fork = repo.merge_base(&home.commit).unwrap_or_default();
        let continues = head.action == "pull" || (fork == home.commit && head.action != "checkout");
        Self {
            is_visiting: head.branch != home.branch && !continues,
            is_recent: is_recent(head, now_ms),
            repo,
            home,
            fork,
        }
    }

    /// Returns whether the home must stay, even if no file depends on it.
    pub(super) fn expects_return(&self) -> bool {
        self.is_visiting && self.is_recent
    }

    /// Judges a file that is new, missing or different from its base.
    pub(super) fn judge(&self, path: &str) -> Verdict {
        let (head, home) = (&self.repo.status().head, self.home);
        let at = |revision: &str| self.repo.blob(revision, path);
        let has_stash = head.stash != home.stash && !head.stash.is_empty();
        let was_reset = head.action == "reset" && head.moved_ms > home.moved_ms;
        let origin = || {
            let is_cleaned = has_stash || was_reset;
            let has_left = self.is_visiting || self.fork != home.commit;
            let blob = (has_left || is_cleaned).then(|| at(&head.commit))?;
            blob.clone()
                .filter(|_| is_cleaned || at(&home.commit) != blob || at(&home.branch) != blob)
        };
        let blob = match self.repo.indexed(path) {
            Indexed::Unmerged => return Verdict::Held("git's conflicts are resolved and added"),
            Indexed::Differs => return Verdict::Edited(origin()),
            Indexed::Matches(blob) if blob != at(&head.commit) => return Verdict::Staged(origin()),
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
        let is_new = blob != forked && (!self.is_visiting || blob == tip);
        if !was_taken && [&blob, &forked, &tip, &at(&home.commit)] == [&None; 4] {
            Verdict::Edited(None)
        } else if has_stash && self.is_recent {
            Verdict::Held("git's stash is popped or dropped, or for ten minutes")
        } else if is_new {
            Verdict::Committed(forked.filter(|_| head.action != "commit"))
        } else if self.expects_return() {
            Verdict::Held("git is back on the mirrored branch, or for ten minutes")
        } else {
            Verdict::Reverted
        }
    }
}
