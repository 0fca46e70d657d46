//! The exceptions to replica ownership that let clients restore each other's lost changes.
//!
//! To a relay, another user's lost change looks exactly like a forged one. It accepts such a change only
//! on evidence that the sender cannot produce:
//!
//! - **A detected rollback.** The store reports that it was restored, or a relay sees records disappear.
//!   For [`RECOVERY_PERIOD`], any writer may then upload changes under any ID. The exception ends earlier
//!   for an ID whose client has shown that the store has all its changes.
//! - **The owner's testimony.** A client is refused because it has other users' changes that the store
//!   lacks. Those users may then upload the client's own changes, up to the version that it has declared.
//!   This also covers a rollback that leaves no trace, such as a disk snapshot.
//!
//! A corrupt document is no evidence, because a writer can make a log unmergeable.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::base::config::RELAY;
use crate::base::hash::siphash;
use crate::base::ids::{DocumentKey, LinkId};
use crate::base::time::Time;
use crate::protocol::output::Output;
use crate::relay::exchanges;
use crate::state::context::Context;
use crate::state::document::Document;
use crate::state::recovery::{Note, Testimony};
use crate::state::shared::QueuedNote;

/// How long after a detected rollback any writer may upload other users' changes.
pub const RECOVERY_PERIOD: Duration = Duration::from_hours(7 * 24);

/// The most notes per document that record a client's claim of lost changes. The limit is needed because any
/// writer can cause such notes, and no quota counts them.
const TESTIMONY_NOTES_MAX: usize = 4_096;

/// The time at which the store or this document was last found to have lost changes; `None` if that was more than
/// `RECOVERY_PERIOD` ago, or never.
fn current_rollback(cx: &Context, document: &Document) -> Option<Time> {
    let recovery = document.recovery.as_deref();
    let known = cx.rollback.max(recovery.and_then(|it| it.notes.rollback));
    if recovery.is_some_and(|it| it.has_lost_records) {
        // The new rollback time must be later than every known one, whatever the other relays' clocks say.
        let after_known = known.unwrap_or_default() + Duration::from_millis(1);
        return Some(cx.now.max(after_known));
    }
    known.filter(|&time| cx.now < time + RECOVERY_PERIOD)
}

fn owns(cx: &Context, document: &Document, link: LinkId, replica: ReplicaId) -> bool {
    let rights = cx.links.get(&link).and_then(|it| it.rights.as_ref());
    rights.is_some_and(|it| document.authors.get(&replica) == Some(&it.principal))
}

/// The entries of `others` (other users' changes) that this link may not upload, because there is no evidence
/// that the store has lost them.
pub(crate) fn without_evidence(
    cx: &Context,
    link: LinkId,
    document: &Document,
    others: &VersionVector,
) -> VersionVector {
    if others.is_empty() {
        return VersionVector::new();
    }
    let rollback = current_rollback(cx, document);
    let notes = document.recovery.as_deref().map(|it| &it.notes);
    let is_awaited = notes.is_some_and(|notes| {
        let mut awaited = notes.awaited.iter();
        awaited.any(|&replica| owns(cx, document, link, replica))
    });
    let has_evidence = |Dot { replica, seq }| {
        rollback.is_some_and(|time| !notes.is_some_and(|it| it.is_complete(replica, time)))
            || is_awaited && notes.is_some_and(|it| seq <= it.written.get(replica))
    };
    let entries = others.iter();
    entries
        .filter(|&(replica, seq)| !has_evidence(Dot::new(replica, seq)))
        .collect()
}

/// Records which changes a writer claims to have beyond the relay's version, after its delta was refused for
/// containing other users' changes.
pub(crate) fn testify(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let rights = cx.links.get(&link).and_then(|it| it.rights.as_ref());
    let (Some(rights), Some(document)) = (rights, cx.documents.get_mut(key)) else {
        return;
    };
    let Some(peer) = document.peers.get_mut(&link) else {
        return;
    };
    let Some(theirs) = &peer.theirs else {
        return;
    };
    let recovery = document.recovery.get_or_insert_default();
    let (mut own, mut others) = (VersionVector::new(), VersionVector::new());
    for (replica, seq) in theirs.version().difference(&document.version) {
        // If the client has already reported lost changes of its own, keep that report as it is. The edits that it has
        // made since were refused, so no other user can have them to restore.
        let is_repeat = peer.has_testified
            && recovery.notes.written.get(replica) > document.version.get(replica);
        match document.authors.get(&replica) {
            Some(owner) if *owner != rights.principal => others.advance(replica, seq),
            Some(_) if !is_repeat => own.advance(replica, seq),
            _ => {}
        }
    }
    if !own.is_empty() {
        peer.has_testified = true;
        let principal = Arc::clone(&rights.principal);
        recovery
            .testimony
            .insert(principal, Testimony { own, others });
        store_notes(cx, key);
    }
}

/// Stores the pending evidence of lost changes as `Note`s. On a shared store a note takes effect only once it is
/// committed. Pending notes are recomputed after each store request, because other relays' records can make them
/// false or redundant.
pub(crate) fn store_notes(cx: &mut Context, key: DocumentKey) {
    let recovery = cx.documents.get(key).and_then(|it| it.recovery.as_ref());
    if !RELAY || !cx.config.is_guarded() && recovery.is_none() {
        return;
    }
    let is_due = recovery.is_some_and(|it| it.lacks_tombstones && !it.notes.lacks_tombstones);
    let mut notes = Vec::from_iter(is_due.then_some(Note::Collected));
    if cx.config.is_guarded() {
        notes.extend(rollback_notes(cx, key));
        notes.extend(testimony_notes(cx, key));
    }
    let (secret, is_shared) = (cx.config.secret().0, cx.is_shared());
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    // A recovery note is stored as the owner of an unused replica ID. Derive that ID from a secret, because a client
    // that could predict the ID could claim it first.
    let notes = notes.into_iter().map(|note| {
        let id = ReplicaId::new(siphash(secret, 0, note.encode().as_bytes()));
        QueuedNote { id, note }
    });
    if is_shared {
        let notes: Vec<QueuedNote> = notes.collect();
        if document.tracking().is_some_and(|it| it.notes != notes) {
            exchanges::update(cx, key, |it| it.notes = notes);
        }
        return;
    }
    for QueuedNote { id, note } in notes {
        let stored = &mut document.recovery.get_or_insert_default().notes;
        stored.add(note);
        // Beyond `TESTIMONY_NOTES_MAX`, a client's report of lost changes is not stored. It stays in memory until the
        // relay restarts.
        if !note.is_testimony() || stored.testimony_count <= TESTIMONY_NOTES_MAX {
            cx.outputs.push(Output::Bind {
                document: document.name.clone(),
                replica: id,
                principal: note.encode(),
            });
        }
    }
}

/// Applies recovery notes (stored evidence of lost changes) once this relay has appended them to a shared store.
pub(crate) fn notes_committed(cx: &mut Context, key: DocumentKey, notes: &[QueuedNote]) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    for queued in notes {
        let recovery = document.recovery.get_or_insert_default();
        recovery.has_lost_records &= !matches!(queued.note, Note::Rollback(_));
        recovery.notes.add(queued.note);
    }
}

/// The recovery notes to store after the store has lost changes. One note records the loss, if this relay saw log
/// records disappear. There is also one note for each replica ID whose changes are all in the store again.
fn rollback_notes(cx: &Context, key: DocumentKey) -> Vec<Note> {
    // Store no recovery note for a document that the store has lost entirely, because that would create the document.
    let document = cx.documents.get(key).filter(|it| !it.durable.is_empty());
    let Some((document, time)) = document.and_then(|it| Some((it, current_rollback(cx, it)?)))
    else {
        return Vec::new();
    };
    let recovery = document.recovery.as_deref();
    let complete = document.peers.iter().filter_map(|(&link, peer)| {
        let (own, theirs) = (peer.own?, peer.theirs.as_ref()?);
        let is_due = !recovery.is_some_and(|it| it.notes.is_complete(own, time))
            && (1..=document.durable.get(own)).contains(&theirs.get(own))
            && owns(cx, document, link, own);
        is_due.then_some(own)
    });
    let mut complete: Vec<ReplicaId> = complete.collect();
    complete.sort_unstable();
    complete.dedup();
    let loss = recovery.is_some_and(|it| it.has_lost_records);
    let complete = complete.into_iter().map(|own| Note::Complete(own, time));
    let loss = loss.then_some(Note::Rollback(time));
    loss.into_iter().chain(complete).collect()
}

/// Builds the recovery notes for clients' reports that the store has lost changes. Drops a pending report if the
/// changes have arrived since, if it is already stored, or if it would exceed a shared store's limit on notes.
fn testimony_notes(cx: &mut Context, key: DocumentKey) -> Vec<Note> {
    let is_shared = cx.is_shared();
    let Some(Document {
        recovery: Some(recovery),
        version,
        ..
    }) = cx.documents.get_mut(key)
    else {
        return Vec::new();
    };
    let (stored, mut notes) = (&recovery.notes, Vec::new());
    recovery.testimony.retain(|_, it| {
        if version.includes(&it.others) {
            return false;
        }
        let written = it.own.difference(&stored.written);
        let written = written.map(|(replica, seq)| Note::Written(replica, seq));
        let awaited = it.others.iter().map(|(replica, _)| replica);
        let awaited = awaited.filter(|replica| !stored.awaited.contains(replica));
        let new: Vec<Note> = written.chain(awaited.map(Note::Awaited)).collect();
        let count = stored.testimony_count + notes.len() + new.len();
        let is_due = !new.is_empty() && (!is_shared || count <= TESTIMONY_NOTES_MAX);
        notes.extend(new.into_iter().filter(|_| is_due));
        is_due && is_shared
    });
    notes.sort_unstable();
    notes.dedup();
    notes
}
