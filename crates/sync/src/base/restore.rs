//! Restoring a version of the shared history exactly once.
//!
//! A restore is one edit under a replica ID with a fixed tag, and depends on the whole version that it reverts. The relay stores it only if it
//! has seen every earlier restore. Other edits do not hold it up: they are concurrent with it, and so survive it.
//!
//! An erasure rewrites past versions. A restore therefore comes with the [`checksum`] of the state that it was prepared from.

use driftwood_crdt::limits::Limit;
use driftwood_crdt::{Delta, Doc, Dot, EditError, Path, ReplicaId, UndoManager, VersionVector};

use crate::base::deletion::{DIGEST_BITS, RESTORER_TAG, is_deleted, raise, tag_of};

/// A relay's decision about a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The relay can store it at this version.
    Admitted,
    /// The relay has stored it already.
    Stored,
    /// The relay lacks changes that the restore reverts, so it cannot keep them as a version.
    Early,
    /// It has not seen another restore, or an erasure has changed its version. Its author must catch up, and begin again.
    Overtaken,
}

/// Returns a replica ID for restores.
pub fn replica_id(random: u64) -> ReplicaId {
    ReplicaId::new(RESTORER_TAG << DIGEST_BITS | random >> (64 - DIGEST_BITS))
}

/// Gives `doc` the content of `past`, in the containers at `only` or else in all, and returns that edit. It is empty if nothing
/// differs, unless the document is deleted: a restore always takes it out of the trash. `doc` must have no uncommitted edits, and writes under `replica` from then on.
///
/// # Errors
/// If a limit would be exceeded, or a container is inside a deleted element. `doc` may then hold a part of the edit.
pub fn edit(
    (doc, past): (&mut Doc, &Doc),
    only: &[Path],
    (replica, now_ms): (ReplicaId, u64),
    undo: Option<&mut UndoManager>,
) -> Result<Delta, EditError> {
    let base = doc.version().clone();
    let _nothing_uncommitted = doc.set_replica(replica);
    let mut edit = match undo {
        Some(undo) => doc.edit_recorded(now_ms, undo),
        None => doc.edit(now_ms),
    };
    if only.is_empty() {
        edit.restore_at(&Path::top(), past)?;
    }
    for path in only {
        edit.restore_at(path, past)?;
    }
    let mut delta = edit.commit();
    if delta.is_empty() && is_deleted(&base) {
        delta = raise(&base, replica, base.get(replica) + 1);
        // Only the limit on replica IDs can refuse it.
        doc.merge(&delta)
            .map_err(|_| Limit::Replicas.edit_error())?;
    }
    delta.set_dependencies(&base);
    Ok(delta)
}

/// Returns the last dot of a restore, or `None` if the delta is none.
pub fn last_dot(delta: &Delta) -> Option<Dot> {
    let (replica, seq) = delta.to().iter().next()?;
    (delta.to().len() == 1 && tag_of(replica) == RESTORER_TAG).then(|| Dot::new(replica, seq))
}

/// Returns the 32-bit FNV-1a hash of a version's encoded state.
pub fn checksum(state: &[u8]) -> u32 {
    let step = |hash: u32, &byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    state.iter().fold(0x811c_9dc5, step)
}

/// Returns a number that grows with each restore that a document merges.
pub fn progress(version: &VersionVector) -> u64 {
    let restores = version.iter().filter(|it| tag_of(it.0) == RESTORER_TAG);
    restores.fold(0, |sum, (_, seq)| sum.saturating_add(seq))
}

/// Decides about a restore, on a relay whose document is at `version`.
pub fn admission(version: &VersionVector, restore: &Delta) -> Admission {
    if version.includes(restore.to()) {
        Admission::Stored
    } else if !version.includes(restore.from()) {
        Admission::Early
    } else if progress(version) > progress(restore.from()) {
        Admission::Overtaken
    } else {
        Admission::Admitted
    }
}
