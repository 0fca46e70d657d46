//! Deleting and restoring whole documents.
//!
//! A deletion is a delta without content. It adds one *marker* to the version vector: a replica ID that
//! consists of a fixed tag and a digest of the other entries. A document is deleted while one of its markers
//! matches. Any edit that the deleter had not seen changes the digest, and so restores the whole document.
//! A second marker states that the content was *discarded*.
//!
//! Each marker takes one of the document's replica IDs. A document that is deleted often therefore uses a *counted* deletion,
//! which raises the sequence number of one fixed ID.
//!
//! Merge the delta, store it, and pass it to [`Input::Local`](crate::Input::Local).

use driftwood_crdt::limits::{REPLICAS_MAX, SEQ_MAX};
use driftwood_crdt::{Delta, Doc, EditError, MapEdit, Path, ReplicaId, VersionVector};

use crate::base::hash::mix;

pub(super) const SERIAL_TAG: u64 = 0x00de_1e78;
pub(super) const RESTORER_TAG: u64 = 0x00de_1e79;
pub(super) const NOTE_TAG: u64 = 0x00de_1e7a;
pub(super) const RECOVERER_TAG: u64 = 0x00de_1e7b;
pub(super) const RECOVERY_TAG: u64 = 0x00de_1e7c;
pub(super) const EXPIRY_TAG: u64 = 0x00de_1e7d;
const MARKER_TAG: u64 = 0x00de_1e7e;
const RESTORE_TAG: u64 = 0x00de_1e7f;
pub(super) const DIGEST_BITS: u32 = 40;

/// The replica ID whose sequence number counts a document's restorations.
const RESTORATIONS: ReplicaId = ReplicaId::new(RESTORE_TAG << DIGEST_BITS);

/// The replica ID of counted deletions.
pub(super) const COUNTED: ReplicaId = ReplicaId::new(RESTORE_TAG << DIGEST_BITS | 1);

/// The top 40 bits of the marker that [`reseal`] adds.
const RESEAL_TAG: u64 = MARKER_TAG << 16 | 0x5ea1;
const RESEAL_BITS: u32 = 24;
/// The next bits of the marker that [`reseal_unread`] adds.
const UNREAD_BITS: u32 = 10;

/// A document takes this many markers before its deletions are counted.
const MARKERS_MAX: usize = 8;

/// A deletion's effect on the content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The content stays, and the document can be restored.
    Kept,
    /// The content was removed with [`clear`]. A relay frees the document's space.
    Discarded,
}

/// Whether a document at this version is deleted. O(replicas).
pub fn is_deleted(version: &VersionVector) -> bool {
    state(version).is_some()
}

/// Whether a document at this version is deleted, and its content was discarded. O(replicas).
pub fn is_discarded(version: &VersionVector) -> bool {
    state(version) == Some(Content::Discarded)
}

/// Whether the version `after` has a discard that `before` lacks, even if an edit has restored the document since. A counted
/// discard shows only until the next counted deletion. O(replicas).
pub fn was_discarded_between(before: &VersionVector, after: &VersionVector) -> bool {
    after.difference(before).any(|(replica, seq)| {
        let twin = ReplicaId::new(replica.get() ^ 1);
        is_marker((replica, seq)) && after.get(twin) == 1 || replica == COUNTED && seq % 2 == 0
    })
}

/// Whether a delta that raises the entries in `to` adds a deletion to a document at the version `before`. The deletion may be outdated,
/// or match only a future version. O(entries).
pub fn adds_deletion(before: &VersionVector, to: &VersionVector) -> bool {
    to.difference(before)
        .any(|entry| is_marker(entry) || entry.0 == COUNTED)
}

/// Whether an encoded delta erases content or discards its document. Earlier deltas must then be merged with it, or they would keep that
/// content. For a discard this holds even if a later edit has listed the document again.
pub fn removes_stored_content(delta: &[u8]) -> bool {
    let discards = |(from, mut to): (VersionVector, VersionVector)| {
        may_change_state(&to) && {
            to.merge(&from);
            was_discarded_between(&from, &to)
        }
    };
    Delta::is_erasing(delta) || Delta::span(delta).is_ok_and(discards)
}

/// Whether a delta that raises these entries may delete, restore, expire or recover its document. O(entries).
pub fn may_change_state(to: &VersionVector) -> bool {
    let tags = RECOVERER_TAG..=RESTORE_TAG;
    to.iter()
        .any(|(replica, _)| tags.contains(&tag_of(replica)))
}

/// Whether a delta that raises these entries only deletes or restores its document. O(entries).
pub fn only_changes_state(to: &VersionVector) -> bool {
    to.iter().all(|(replica, _)| has_no_content(replica))
}

/// The delta that deletes a document at this version; `None` if it is empty or already deleted.
/// The content stays stored.
pub fn delete(version: &VersionVector) -> Option<Delta> {
    delete_with(version, Content::Kept, false)
}

/// The delta that deletes a document at this version; `None` if it is empty or already deleted in that way. Call [`clear`] and
/// commit first to discard the content. `may_count` allows a counted deletion once the document has eight markers.
pub fn delete_with(version: &VersionVector, content: Content, may_count: bool) -> Option<Delta> {
    let before = state(version);
    if version.is_empty() || before == Some(content) || before == Some(Content::Discarded) {
        return None;
    }
    let counts = match before {
        Some(_) => marked_state(version).is_none() || may_count && version.get(COUNTED) > 0,
        None => may_count && version.iter().filter(|&it| is_marker(it)).count() >= MARKERS_MAX,
    };
    let seq = counted_seq(version, content);
    Some(
        if counts && (version.get(COUNTED) + 1..=SEQ_MAX).contains(&seq) {
            raise(version, COUNTED, seq)
        } else {
            markers(version, content)
        },
    )
}

/// The delta that restores a deleted document; `None` if it is not deleted.
pub fn restore(version: &VersionVector) -> Option<Delta> {
    let seq = version.get(RESTORATIONS) + 1;
    is_deleted(version).then(|| match seq {
        ..=SEQ_MAX => raise(version, RESTORATIONS, seq),
        _ => raise(version, tagged_id(RESTORE_TAG, version), 1),
    })
}

/// The change that makes a client upload an [encrypted](crate::encryption) document as a whole state; `None` if it is empty.
/// It is a marker that matches no version. A marker is no edit, so even a concurrent deletion holds.
pub fn reseal(version: &VersionVector, random: u64) -> Option<Delta> {
    reseal_marker(version, random, 0)
}

/// Like [`reseal`], for a discard of changes that this client could not read. Its state lacks their tombstones.
pub fn reseal_unread(version: &VersionVector, random: u64) -> Option<Delta> {
    reseal_marker(version, random, !(u64::MAX >> UNREAD_BITS))
}

/// Whether a version may include a [`reseal_unread`].
pub(crate) fn has_unread(version: &VersionVector) -> bool {
    let tag = RESEAL_TAG << UNREAD_BITS | ((1 << UNREAD_BITS) - 1);
    (version.iter()).any(|(id, _)| id.get() >> (RESEAL_BITS - UNREAD_BITS) == tag)
}

fn reseal_marker(version: &VersionVector, mut random: u64, fixed: u64) -> Option<Delta> {
    loop {
        // The ID is even, because two adjacent markers mean a discard.
        let id =
            ReplicaId::new(RESEAL_TAG << RESEAL_BITS | (random | fixed) >> (64 - RESEAL_BITS) & !1);
        if version.get(id) == 0 {
            return (!version.is_empty()).then(|| raise(version, id, 1));
        }
        random = mix(random);
    }
}

/// Whether a delta that raises these entries includes a [`reseal`].
pub fn reseals(to: &VersionVector) -> bool {
    to.iter()
        .any(|(id, _)| id.get() >> RESEAL_BITS == RESEAL_TAG)
}

/// Like [`clear`], but commits. If the document has no room for its replica ID, the edit is made under a reserved ID, which
/// the document keeps as its own. Every device makes the same edit under that ID.
///
/// # Errors
/// If the document cannot take another change from this replica.
pub fn clear_and_commit(doc: &mut Doc, mut now_ms: u64) -> Result<(), EditError> {
    let version = doc.version();
    if version.len() >= REPLICAS_MAX && version.get(doc.replica()) == 0 {
        // `restore` may use the unchanged ID.
        let id = ReplicaId::new(tagged_id(RESTORE_TAG, version).get() ^ 2);
        let _nothing_uncommitted = doc.set_replica(id);
        now_ms = 0;
    }
    clear(doc, now_ms)?;
    doc.commit_without_delta();
    Ok(())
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

/// Whether every user may write under a replica ID, so that it must get no owner.
pub(crate) fn is_shared_id(replica: ReplicaId) -> bool {
    replica == RESTORATIONS || replica == COUNTED
}

fn state(version: &VersionVector) -> Option<Content> {
    match (marked_state(version), counted_state(version)) {
        (Some(Content::Kept), Some(content)) => Some(content),
        (marked, counted) => marked.or(counted),
    }
}

fn marked_state(version: &VersionVector) -> Option<Content> {
    if !version.iter().any(is_marker) {
        return None;
    }
    let state_at = |seen: &VersionVector| {
        let [deleted, discarded] = marker_ids(seen).map(|id| version.get(id) == 1);
        deleted.then_some(discarded)
    };
    // A client that has seen a counted deletion counts too, so a marker that is concurrent with one has seen none.
    let uncounted = (version.get(COUNTED) > 0).then(|| {
        let entries = version.iter().filter(|entry| entry.0 != COUNTED);
        state_at(&entries.collect())
    });
    let is_discarded = state_at(version).max(uncounted.flatten())?;
    Some(if is_discarded {
        Content::Discarded
    } else {
        Content::Kept
    })
}

fn counted_state(version: &VersionVector) -> Option<Content> {
    let seq = Some(version.get(COUNTED)).filter(|&it| it > 0)?;
    let all = [Content::Kept, Content::Discarded];
    all.into_iter().find(|&it| counted_seq(version, it) == seq)
}

/// The sequence number of a counted deletion. It follows the number of edits, so it matches only while no edit is added. Of two
/// concurrent deletions, the one that has seen more edits has the higher number.
fn counted_seq(version: &VersionVector, content: Content) -> u64 {
    let edits = version.iter();
    let edits = edits.filter(|&entry| !is_marker(entry) && entry.0 != COUNTED);
    let count = edits.fold(0, |sum: u64, (_, seq)| sum.saturating_add(seq));
    count.saturating_mul(2).saturating_add(1 + content as u64)
}

pub(super) fn tag_of(replica: ReplicaId) -> u64 {
    replica.get() >> DIGEST_BITS
}

/// Whether the changes under a replica ID never add content.
pub(super) fn has_no_content(replica: ReplicaId) -> bool {
    matches!(tag_of(replica), NOTE_TAG | RECOVERY_TAG..=RESTORE_TAG)
}

pub(super) fn is_marker((replica, seq): (ReplicaId, u64)) -> bool {
    tag_of(replica) == MARKER_TAG && seq == 1
}

/// The markers that state that a document at this version is deleted, and that it is discarded.
fn marker_ids(version: &VersionVector) -> [ReplicaId; 2] {
    let deleted = tagged_id(MARKER_TAG, version);
    [deleted, ReplicaId::new(deleted.get() ^ 1)]
}

/// The replica ID for a version: `tag` plus a digest of the version. Existing deletion markers are left out
/// of the digest, so that concurrent deletions do not cancel each other.
pub(super) fn tagged_id(tag: u64, version: &VersionVector) -> ReplicaId {
    ReplicaId::new(tag << DIGEST_BITS | without_markers(version).digest() >> (64 - DIGEST_BITS))
}

pub(crate) fn without_markers(version: &VersionVector) -> VersionVector {
    version.iter().filter(|&entry| !is_marker(entry)).collect()
}

/// The delta that adds the markers which a version lacks.
fn markers(version: &VersionVector, content: Content) -> Delta {
    let mut to = VersionVector::new();
    for &id in &marker_ids(version)[..=content as usize] {
        if version.get(id) == 0 {
            to.advance(id, 1);
        }
    }
    Delta::without_content(version.clone(), to)
}

/// The delta that starts at `version`, raises one entry and changes no content.
pub(super) fn raise(version: &VersionVector, replica: ReplicaId, seq: u64) -> Delta {
    let mut to = VersionVector::new();
    to.advance(replica, seq);
    Delta::without_content(version.clone(), to)
}
