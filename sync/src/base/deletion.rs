//! Deleting and restoring whole documents.
//!
//! A deletion is a delta without content. It adds one *marker* to the version vector: a replica ID that
//! consists of a fixed tag and a digest of the other entries. A document is deleted while one of its markers
//! matches. Any edit that the deleter had not seen changes the digest, and so restores the whole document.
//!
//! Merge the delta, store it, and pass it to [`Input::Local`](crate::Input::Local). Each deletion and each
//! explicit restoration takes one of the document's replica IDs.

use driftwood_crdt::codec::Writer;
use driftwood_crdt::{Delta, Doc, EditError, MapEdit, Path, ReplicaId, VersionVector};

const MARKER_TAG: u64 = 0x00de_1e7e;
const RESTORE_TAG: u64 = MARKER_TAG + 1;
const DIGEST_BITS: u32 = 40;

/// Whether a document at this version is deleted. O(replicas).
pub fn is_deleted(version: &VersionVector) -> bool {
    version.iter().any(is_marker) && version.get(tagged_id(MARKER_TAG, version)) == 1
}

/// The delta that deletes a document at this version; `None` if it is empty or already deleted.
/// The content stays stored. Call [`clear`] and commit first to discard it.
pub fn delete(version: &VersionVector) -> Option<Delta> {
    (!version.is_empty() && !is_deleted(version)).then(|| marker_delta(MARKER_TAG, version))?
}

/// The delta that restores a deleted document; `None` if it is not deleted.
pub fn restore(version: &VersionVector) -> Option<Delta> {
    is_deleted(version).then(|| marker_delta(RESTORE_TAG, version))?
}

/// Removes all content from a document with an ordinary edit, which is left uncommitted.
///
/// # Errors
/// If the document cannot take another change from this replica.
pub fn clear(doc: &mut Doc, now_ms: u64) -> Result<(), EditError> {
    let roots = doc.root().keys();
    let mut edit = doc.edit(now_ms);
    for root in roots {
        MapEdit::from(edit.at(&Path::top())).delete(&root)?;
    }
    Ok(())
}

fn is_marker((replica, seq): (ReplicaId, u64)) -> bool {
    replica.get() >> DIGEST_BITS == MARKER_TAG && seq == 1
}

/// The marker replica ID for a version: `tag` plus a digest of the version. Existing deletion markers are left out
/// of the digest, so that concurrent deletions do not cancel each other.
fn tagged_id(tag: u64, version: &VersionVector) -> ReplicaId {
    let edits: VersionVector = version.iter().filter(|&entry| !is_marker(entry)).collect();
    ReplicaId::new(tag << DIGEST_BITS | edits.digest() >> (64 - DIGEST_BITS))
}

/// Builds a delta in the general encoding (see docs/reference/encoding.md) that starts at `version`, adds one dot
/// for the marker replica ID, and changes no content.
fn marker_delta(tag: u64, version: &VersionVector) -> Option<Delta> {
    const GENERAL_COMPLETE: u8 = 0x09;
    let marker = tagged_id(tag, version);
    let mut table = version.clone();
    table.advance(marker, 1);
    let mut out = Writer::new();
    out.byte(GENERAL_COMPLETE);
    out.varint(table.len() as u64);
    for (replica, _) in table.iter() {
        out.u64_le(replica.get());
    }
    for (count, is_end) in [(version.len(), false), (1, true)] {
        out.varint(count as u64);
        for (index, (replica, seq)) in table.iter().enumerate() {
            if (replica == marker) == is_end {
                out.varint(index as u64);
                out.varint(seq);
            }
        }
    }
    // The delta's body: one container (the root map) with no items, and no removals.
    out.raw(&[1, 0, 0]);
    Delta::decode(&out.into_vec()).ok()
}
