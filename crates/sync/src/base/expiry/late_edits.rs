//! Carries a copy's *late edits* into another device's recovery, whose own copy lacked them.
//!
//! A client repeats deletions and erasures as soon as the recovery arrives. Moving text means inserting it again, and several
//! tabs would insert duplicates. Text therefore moves only when the app calls `recover`.

use driftwood_crdt::{Delta, Doc, EditError, LateEdits, VersionVector};

use super::recoveries::{self, Recovery};
use super::{has_user_discard, lost, unrecovered};
use crate::base::deletion::{self, RECOVERER_TAG};

/// Returns the recoveries that are in effect at the version `now`, and that lack edits of a copy.
fn behind(copy: &VersionVector, now: &VersionVector) -> Vec<Recovery> {
    if has_user_discard(copy, now) || !unrecovered(copy, now).is_empty() || !now.includes(copy) {
        return Vec::new();
    }
    let all = recoveries::all(now);
    let mut behind = recoveries::of(&recoveries::expiries(copy, now), now);
    behind.retain(|it| it.lacks_edits_of(copy) && !all.iter().any(|other| other.supersedes(it)));
    behind
}

pub(super) fn exist(copy: &VersionVector, now: &VersionVector) -> bool {
    !behind(copy, now).is_empty()
}

/// Repeats the late edits without a commit. Without `moves`, it repeats only deletions and erasures.
pub(super) fn repeat(doc: &mut Doc, copy: &Doc, moves: bool) -> Result<(), EditError> {
    for recovery in behind(copy.version(), doc.version()) {
        doc.edit(0).repeat(LateEdits {
            copy,
            recovery: recovery.id,
            base: &recovery.base,
            moves,
        })?;
    }
    Ok(())
}

fn delta(doc: &Doc, copy: &Doc, moves: bool) -> Option<Delta> {
    let version = doc.version();
    let mut edited = exist(copy.version(), version).then(|| doc.clone())?;
    let _nothing_uncommitted =
        edited.set_replica(recoveries::edit_id(RECOVERER_TAG, doc.replica(), version));
    // This fails only at the limit of replica IDs, and a recovery leaves half of them free.
    repeat(&mut edited, copy, moves).ok()?;
    edited.commit_without_delta();
    (edited.version() != version).then(|| edited.delta_since(version))
}

pub(super) fn are_pending(doc: &Doc, copy: &Doc) -> bool {
    delta(doc, copy, true).is_some()
}

/// Returns the delta that deletes or erases recovered content which `copy` had removed, if there is any. Several devices may apply
/// theirs. `doc` must have no uncommitted edits.
pub fn repeat_removals(doc: &Doc, copy: &Doc) -> Option<Delta> {
    // An edit would list a deleted document again. Replaced content must stay until its replacement is recovered.
    if deletion::is_deleted(doc.version()) || !lost(doc, copy).is_empty() {
        return None;
    }
    delta(doc, copy, false)
}
