//! The expiry of a deleted document on a relay, and its recovery on a client.
//!
//! An expiry [discards](crate::deletion) the content under a replica ID that derives from the version. Relays that expire the same
//! state therefore make the same change, which is no unseen edit to either of them.
//!
//! An edit that the expiry has not seen lists the document again, but without the content around it. A client therefore stores its
//! copy before it merges such an expiry, and the app can recover the content from that copy.

use driftwood_crdt::{Delta, Doc, EditError, MergeError, ReplicaId, VersionVector};

use crate::base::deletion::{self, Content, DIGEST_BITS, EXPIRY_TAG, RECOVERY_TAG};

/// A client's action on the copy for [`recover`], before it merges a delta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precaution {
    /// It stores its current state as that copy.
    KeepCopy,
    /// It removes the copy, if it has one.
    DropCopy,
}

/// Expires a document, and returns the delta.
///
/// # Errors
/// If the document cannot take another change.
pub fn expire(mut doc: Doc) -> Result<Delta, EditError> {
    let before = doc.version().clone();
    let _nothing_uncommitted = doc.set_replica(deletion::tagged_id(EXPIRY_TAG, &before));
    deletion::clear(&mut doc, 0)?;
    doc.commit_without_delta();
    if let Some(markers) = deletion::delete_with(doc.version(), Content::Discarded, false) {
        // This fails only at the limit of replica IDs. The relay then refuses the whole delta.
        let _ = doc.merge(&markers);
    }
    Ok(doc.delta_since(&before))
}

/// Returns what a client must do before it merges a delta that raises the entries in `to`.
pub fn precaution(doc: &Doc, to: &VersionVector) -> Option<Precaution> {
    if !deletion::may_change_state(to) {
        return None;
    }
    let (before, mut after) = (doc.version(), doc.version().clone());
    after.merge(to);
    let is_new = |tag| {
        to.difference(before)
            .any(|it| deletion::tag_of(it.0) == tag)
    };
    if deletion::is_discarded(&after) {
        Some(Precaution::DropCopy)
    } else if !doc.root().is_empty() && !unrecovered(before, &after).is_empty() {
        Some(Precaution::KeepCopy)
    } else {
        is_new(RECOVERY_TAG).then_some(Precaution::DropCopy)
    }
}

/// Returns the delta that brings back the content which expiries have removed since `copy`, and keeps all later content. It is an
/// edit under the replica ID of `doc`, which must have no uncommitted edits. Returns `None` if there is nothing to recover, for example
/// because another device has done so.
///
/// # Errors
/// If the document cannot take the change, or `copy` is no earlier state of it.
pub fn recover<E>(doc: &Doc, mut copy: Doc) -> Result<Option<Delta>, E>
where
    E: From<EditError> + From<MergeError>,
{
    let markers = unrecovered(copy.version(), doc.version());
    if markers.is_empty() || deletion::is_discarded(doc.version()) {
        return Ok(None);
    }
    // Without the later content, the recovery would remove it.
    copy.add_later_content(doc)?;
    let mut recovered = doc.clone();
    // The content is old, so it must lose against the edits of a device that is still offline.
    recovered.rewind_clock();
    recovered.revert_to(&copy, 0)?;
    // At the limit of replica IDs, other devices do not learn of the recovery.
    let _ = recovered.merge(&Delta::without_content(VersionVector::new(), markers));
    Ok(Some(recovered.delta_since(doc.version())))
}

/// Returns the recovery markers that `after` lacks for the expiries since `before`.
fn unrecovered(before: &VersionVector, after: &VersionVector) -> VersionVector {
    let (mut markers, mut has_deletion) = (VersionVector::new(), false);
    for (replica, seq) in after.difference(before) {
        has_deletion |= deletion::is_marker((replica, seq));
        let marker = ReplicaId::new(replica.get() ^ (EXPIRY_TAG ^ RECOVERY_TAG) << DIGEST_BITS);
        if deletion::tag_of(replica) == EXPIRY_TAG && after.get(marker) == 0 {
            markers.advance(marker, 1);
        }
    }
    // A random replica ID can have the tag too, but an expiry always comes with a deletion marker.
    if has_deletion {
        markers
    } else {
        VersionVector::new()
    }
}
