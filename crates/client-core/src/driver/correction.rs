//! Gives a refused commit a second chance, together with the later commits that correct it.
//!
//! A relay that refuses a batch gets its commits one by one. It would then also refuse a paste that the user has long since trimmed.

use driftwood_crdt::{Delta, Doc, Dot, VersionVector};

use super::set_aside::Refusal;
use crate::refused::Commit;

/// Several commits that are uploaded as one.
pub(super) struct Correction {
    /// The first dot of the refused commit, and why it was refused by itself.
    pub(super) refused: Dot,
    pub(super) refusal: Refusal,
    /// The relay's version before the commits, and after them.
    versions: [VersionVector; 2],
    combined: Commit,
}

/// Returns the commits up to the last one that overwrites or deletes a part of `refused`, if there is such a commit.
pub(super) fn up_to_last_correction<'a>(
    commits: &'a [Commit],
    refused: &Commit,
) -> Option<&'a [Commit]> {
    let corrects = |it: &Commit| {
        it.to != refused.to
            && Delta::decode(&it.bytes).is_ok_and(|it| it.removes_any(&refused.from, &refused.to))
    };
    Some(&commits[..=commits.iter().rposition(corrects)?])
}

impl Correction {
    /// Combines commits on the relay's state. Returns `None` if they do not merge, or the relay has them by now.
    pub(super) fn new(
        mut doc: Doc,
        commits: &[Commit],
        refused: Dot,
        refusal: Refusal,
    ) -> Option<Self> {
        let before = doc.version().clone();
        for commit in commits {
            doc.merge_without_events(&commit.bytes).ok()?;
        }
        Some(Self {
            refused,
            refusal,
            combined: Commit::rest(&doc, &before)?,
            versions: [before, doc.version().clone()],
        })
    }

    /// Puts the combined commit in the place of its parts.
    pub(super) fn substitute(&self, commits: &mut Vec<Commit>) {
        let [before, after] = &self.versions;
        let is_part = |it: &Commit| !before.includes(&it.to) && after.includes(&it.to);
        if let Some(index) = commits.iter().position(is_part) {
            commits.retain(|it| !is_part(it));
            commits.insert(index, self.combined.clone());
        }
    }
}
