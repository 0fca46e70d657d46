//! The expiry of a deleted document on a relay, and its recovery on a client.
//!
//! An expiry [discards](crate::deletion) the content under a replica ID that derives from the version. Relays that expire the same
//! state therefore make the same change, which is no unseen edit to either of them.
//!
//! An edit that the expiry has not seen lists the document again, but without the content around it. A client therefore stores its
//! copy before it merges such an expiry, and the app can recover the content from that copy.
//!
//! A recovery needs no relay, so two devices can recover at once. Each recovery records what it has brought back. A newer copy then adds
//! only the rest, and a device that merges two recoveries of the same content deletes one of them.

mod late_edits;
mod recoveries;

use driftwood_crdt::limits::REPLICAS_MAX;
use driftwood_crdt::{Delta, Doc, DotSet, EditError, MergeError, ReplicaId, VersionVector};

pub use self::late_edits::repeat_removals;
use self::recoveries::Recovery;
use crate::base::deletion::{self, Content, DIGEST_BITS, EXPIRY_TAG};
use crate::base::deletion::{NOTE_TAG, RECOVERER_TAG, RECOVERY_TAG};

/// A client's action on the copy for [`recover`], before it merges a delta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precaution {
    /// It stores a [`snapshot`] of its current state as that copy.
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
        // This fails only if the reserved replica IDs are used up too. The relay then refuses the whole delta.
        let _ = doc.merge(&markers);
    }
    Ok(doc.delta_since(&before))
}

/// Whether a document at this version has expired, and has not changed since. O(expiries × replicas).
pub fn is_expired(version: &VersionVector) -> bool {
    let is_last_change = |&id: &ReplicaId| {
        let before: VersionVector = version.iter().filter(|it| it.0 != id).collect();
        deletion::tagged_id(EXPIRY_TAG, &before) == id
    };
    let expiries = recoveries::expiries(&VersionVector::new(), version);
    deletion::is_discarded(version) && expiries.iter().any(is_last_change)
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
    let may_have_copy = before.iter().any(|it| deletion::tag_of(it.0) == EXPIRY_TAG);
    if deletion::is_discarded(&after) || may_have_copy && has_user_discard(before, &after) {
        Some(Precaution::DropCopy)
    } else if is_new(EXPIRY_TAG)
        && (!missing(doc, &after).is_empty() || late_edits::exist(before, &after))
    {
        Some(Precaution::KeepCopy)
    } else {
        // The recovery of a released client does not say what it has brought back.
        (is_new(RECOVERY_TAG) && !is_new(RECOVERER_TAG)).then_some(Precaution::DropCopy)
    }
}

/// Saves the copy for [`recover`], with the record of its recent deletions. [`Doc::load`] reads it.
pub fn snapshot(doc: &Doc) -> Vec<u8> {
    doc.save_with_removals()
}

/// Whether a delta that raises the entries in `to` brings a recovery to a document at this version. After merging it, a client applies
/// [`remove_duplicates`] and [`repeat_removals`] if it may write, and removes its copy if that [is spent](is_spent).
pub fn brings_recovery(version: &VersionVector, to: &VersionVector) -> bool {
    let mut new = to.difference(version);
    new.any(|it| deletion::tag_of(it.0) == RECOVERER_TAG)
}

/// Whether `copy` holds no expired content that `doc` still lacks, and no edit that a recovery has missed. O(document).
pub fn is_spent(doc: &Doc, copy: &Doc) -> bool {
    lost(doc, copy).is_empty() && !late_edits::are_pending(doc, copy)
}

/// Returns the delta that brings back the content which expiries have removed since `copy`, and keeps all later content. After another
/// device's recovery, it adds only what that device's copy lacked, and repeats this copy's edits in the recovered content. `doc` must have
/// no uncommitted edits. Returns `None` if there is nothing to recover.
///
/// # Errors
/// If the document cannot take the change, or `copy` is no earlier state of it.
pub fn recover<E>(doc: &Doc, copy: Doc) -> Result<Option<Delta>, E>
where
    E: From<EditError> + From<MergeError>,
{
    recover_with(doc, copy, None)
}

/// Like [`recover`]. `offline_ms` is the Unix time if the document is not in sync with a relay. The recovery then never replaces one
/// that another device has made online or earlier, because users may have edited that one since.
///
/// # Errors
/// As for [`recover`].
pub fn recover_with<E>(
    doc: &Doc,
    mut copy: Doc,
    offline_ms: Option<u64>,
) -> Result<Option<Delta>, E>
where
    E: From<EditError> + From<MergeError>,
{
    let (version, dots) = (doc.version(), lost(doc, &copy));
    let late = late_edits::exist(copy.version(), version).then(|| copy.clone());
    if dots.is_empty() && late.is_none() {
        return Ok(None);
    }
    let base = (!doc.has_partly_collected(&copy)).then(|| copy.version().clone());
    let markers = unrecovered(copy.version(), version);
    let mut recovery = Recovery::new(doc.replica(), (copy.version(), version), &dots, offline_ms);
    let mut replaced = DotSet::new();
    if markers.is_empty() {
        replaced = drop_recovered(doc, &mut copy, &dots);
    }
    copy.drop_dots(&doc.copied_from(&copy));
    // Without the later content, the recovery would remove it.
    copy.add_later_content(doc)?;
    copy.drop_dots(&replaced);
    let (mut recovered, mut entries) = (doc.clone(), markers.clone());
    recovery.write(&mut entries);
    // The notes must not use up the document's replica IDs. Without them, the recovery looks like that of a released client.
    let has_room = version.len() + entries.len() < REPLICAS_MAX / 2;
    if has_room {
        let _nothing_uncommitted = recovered.set_replica(recovery.id);
    }
    // The content is old, so it must lose against the edits of a device that is still offline.
    recovered.rewind_clock();
    if !dots.is_empty() {
        recovered.edit(0).recover(&copy)?;
    }
    if let Some(copy) = late {
        late_edits::repeat(&mut recovered, &copy, true)?;
    }
    recovered.commit_without_delta();
    if recovered.version() == version {
        return Ok(None);
    }
    recovery.note_replaced(&doc.live_dots(false).difference(&recovered.live_dots(false)));
    if let Some(base) =
        base.filter(|it| version.len() + entries.len() + it.len() < REPLICAS_MAX / 2)
    {
        recovery.note_base(&base);
    }
    recovery.write(&mut entries);
    let entries = if has_room { entries } else { markers };
    // At the limit of replica IDs, other devices do not learn of the recovery.
    let _ = recovered.merge(&Delta::without_content(VersionVector::new(), entries));
    Ok(Some(recovered.delta_since(version)))
}

/// Returns the dots of each recovery whose content a concurrent one has brought back too. All devices choose the same ones.
pub fn duplicates(version: &VersionVector) -> DotSet {
    let (all, mut duplicates) = (recoveries::all(version), DotSet::new());
    for recovery in &all {
        if all.iter().any(|other| other.supersedes(recovery)) {
            duplicates.insert_run(recoveries::dots_of(recovery, version));
        }
    }
    duplicates
}

/// Returns the delta that deletes the live [`duplicates`], if there are any. Deleting twice is harmless. `doc` must have no uncommitted
/// edits.
pub fn remove_duplicates(doc: &Doc) -> Option<Delta> {
    let version = doc.version();
    let duplicates = duplicates(version);
    // An edit would list a deleted document again.
    if duplicates.is_empty() || deletion::is_deleted(version) {
        return None;
    }
    let duplicates = duplicates.intersection(&doc.live_dots(false));
    if duplicates.is_empty() {
        return None;
    }
    let mut cleaned = doc.clone();
    let _nothing_uncommitted =
        cleaned.set_replica(recoveries::edit_id(NOTE_TAG, doc.replica(), version));
    // This fails only at the limit of replica IDs, and a recovery leaves half of them free.
    cleaned.edit(0).delete_dots(&duplicates).ok()?;
    cleaned.commit_without_delta();
    Some(cleaned.delta_since(version))
}

/// Whether `after` has a discard that `before` lacks and that is no expiry, even if an edit has listed the document again. Each expiry
/// adds one pair of markers, and is never counted.
fn has_user_discard(before: &VersionVector, after: &VersionVector) -> bool {
    let pairs = |version: &VersionVector| {
        let markers = version.iter().filter(|&it| deletion::is_marker(it));
        let twins = markers.map(|(id, _)| ReplicaId::new(id.get() ^ 1));
        twins.filter(|&it| version.get(it) == 1).count() / 2
    };
    let counted = after.get(deletion::COUNTED);
    counted > before.get(deletion::COUNTED) && counted.is_multiple_of(2)
        || pairs(after) > pairs(before) + recoveries::expiries(before, after).len()
}

/// Returns the live dots of `copy` that an expiry up to the version `after` may have removed, and that no recovery has brought back.
fn missing(copy: &Doc, after: &VersionVector) -> DotSet {
    if has_user_discard(copy.version(), after) {
        return DotSet::new();
    }
    if !unrecovered(copy.version(), after).is_empty() {
        return copy.live_dots(false);
    }
    let earlier = recoveries::of(&recoveries::expiries(copy.version(), after), after);
    if earlier.is_empty() {
        return DotSet::new();
    }
    let lacked = |dots: DotSet, recovery: &Recovery| recovery.lacked_of(&dots);
    earlier.iter().fold(copy.live_dots(false), lacked)
}

/// Returns the dots that a recovery from `copy` would bring back.
fn lost(doc: &Doc, copy: &Doc) -> DotSet {
    if deletion::is_discarded(doc.version()) {
        return DotSet::new();
    }
    let dots = missing(copy, doc.version()).difference(&doc.live_dots(false));
    dots.difference(&doc.copied_from(copy))
}

/// Removes from `copy` what earlier recoveries have brought back, which leaves the `lost` dots and those that `doc` has too.
///
/// A recovery adds one sum to a counter, so a part of that cannot be removed. A copy that is at least as new as the recovered ones keeps
/// its tallies, and the result is the sums that they replace. Any other copy loses its tallies.
fn drop_recovered(doc: &Doc, copy: &mut Doc, lost: &DotSet) -> DotSet {
    let version = doc.version();
    let earlier = recoveries::of(&recoveries::expiries(copy.version(), version), version);
    let (tallies, mut kept, mut sums) = (copy.live_dots(true), doc.live_dots(false), DotSet::new());
    kept.extend(&lost.difference(&tallies));
    if earlier.iter().all(|it| it.is_within(copy.version())) {
        kept.extend(&tallies);
        for recovery in &earlier {
            sums.insert_run(recoveries::dots_of(recovery, version));
        }
    }
    copy.drop_dots(&copy.live_dots(false).difference(&kept));
    sums.intersection(&doc.live_dots(true))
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
