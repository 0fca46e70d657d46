//! A client's uploads and refusals for an encrypted document.

use std::sync::Arc;

use driftwood_crdt::codec::sealed::Sealed;
use driftwood_crdt::{Delta, ReplicaId, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::base::config::Role;
use crate::base::deletion;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::protocol::message::Message;
use crate::replication::{catch_up, packing, presence, uplink};
use crate::state::context::Context;
use crate::state::key_history::Operation;
use crate::state::keyring::{HELD, Keyring, NO_KEY, NOT_AUTHENTIC, NOT_MERGEABLE, Refusal};
use crate::state::locks::Lock;
use crate::state::sealed_log::{KeyCheck, SealedLog, State};

/// Above this size of a log, the key history can take the place of a key check, which might download a whole state.
const CHECKED_BYTES_MAX: u64 = 32 << 10;

/// Seals a delta that is about to be sent. Returns `None` if storage must be read again: after the download, for a state or instead of one.
pub(crate) fn seal(
    keyring: &Keyring,
    name: &DocumentName,
    log: &mut SealedLog,
    bytes: &[u8],
    is_loaded: bool,
) -> Result<Option<Arc<[u8]>>, Refusal> {
    if !log.is_verified || log.key_check != KeyCheck::Passed {
        return Ok(None);
    }
    let delta = Delta::decode(bytes).map_err(|_| NOT_MERGEABLE)?;
    let is_state = is_loaded && delta.from().is_empty();
    let is_requested = is_loaded && log.loads_state;
    // The delta itself shows this need, so it survives a restart and holds for any tab that uploads the change.
    log.needs_state |=
        !is_requested && (deletion::removes_stored_content(bytes) || deletion::reseals(delta.to()));
    if log.needs_state && !is_state && !is_requested {
        return Ok(None);
    }
    if !is_loaded && needs_imported_anchor(log, &delta) {
        return Ok(None);
    }
    let operation = if log.bytes == 0 {
        Operation::SealFirst
    } else {
        Operation::Seal
    };
    if !log.overwrites && keyring.holds(name, operation) {
        return Err(HELD);
    }
    let record = keyring.seal_delta(name, &delta, is_state, operation)?;
    if is_state {
        if is_requested && !log.confirms_state(record.len()) {
            return Ok(None);
        }
        log.needs_state = false;
        log.overwrites &= log.is_resealing;
        log.last_state = Some(State::of(&delta));
        log.sent_state.clone_from(delta.to());
    }
    log.count(record.len(), is_state);
    Ok(Some(record))
}

/// Whether a live edit may be anchored to content that this client has imported. Another device may have imported a later copy at the
/// same time, whose state lacks the anchor. An upload from storage includes it.
fn needs_imported_anchor(log: &SealedLog, delta: &Delta) -> bool {
    log.verified_at.includes(delta.to())
        || !log.forwarded.is_empty() && delta.anchors().iter().any(|&it| log.forwarded.contains(it))
}

/// Whether the keys must first decrypt a record of a log at `theirs`. `None` while a workspace tries them on its other documents.
pub(crate) fn needs_key_check(
    keyring: &Keyring,
    name: &DocumentName,
    log: &SealedLog,
    theirs: &VersionVector,
) -> Option<bool> {
    if theirs.is_empty() {
        return (!keyring.is_untried(name)).then_some(false);
    }
    (log.is_verified).then(|| log.bytes <= CHECKED_BYTES_MAX || !keyring.has_read_copy(name))
}

/// The version from which a relay at `theirs` sends just one record. The last one of `own` is usually small.
pub(crate) fn version_for_key_check(
    ours: &VersionVector,
    theirs: &VersionVector,
    own: Option<ReplicaId>,
) -> VersionVector {
    let mut last = None;
    for (replica, seq) in theirs.iter() {
        last = last.max(Some((Some(replica) == own, seq, replica)));
    }
    let mut version = VersionVector::new();
    for (replica, seq) in ours.iter() {
        let lowered = last.filter(|it| it.2 == replica);
        version.advance(replica, lowered.map_or(seq, |it| it.1 - 1));
    }
    version
}

/// Repeats a running key check, because an `Open` or `Gap` message may have cancelled its request.
pub(crate) fn repeat_key_check(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let log = cx.sealed_log(link, key);
    if let Some(log) = log.filter(|it| it.key_check == KeyCheck::Running) {
        log.key_check = KeyCheck::Due;
        catch_up::schedule(cx, link, key);
        uplink::check_synced_soon(cx, key);
    }
}

/// Starts the uploads and the presence on each link whose download is complete.
pub(crate) fn start_uploads(cx: &mut Context, key: DocumentKey) {
    let document = cx.documents.get_mut(key);
    let Some(document) = document.filter(|_| cx.config.role() == Role::Client) else {
        return;
    };
    let mut links = Vec::new();
    for (&link, peer) in &mut document.peers {
        let log = peer.sealed.as_mut().filter(|it| !it.is_verified);
        if let Some((log, theirs)) = log.zip(peer.theirs.as_ref())
            && document.version.includes(&theirs.version())
        {
            (log.is_verified, log.replay) = (true, None);
            log.verified_at.clone_from(&document.version);
            links.push(link);
        }
    }
    for link in links {
        presence::send_presences(cx, link, key);
        catch_up::schedule(cx, link, key);
    }
}

/// Handles a record that cannot be decrypted. Returns `true` if the client goes on, because it is about to replace the whole log:
/// its copy covers the log, and the app has resealed or discarded it.
pub(crate) fn on_unreadable(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    refusal: Refusal,
    record: &[u8],
) -> bool {
    let record = Sealed::read(record).ok();
    let record = record.filter(|_| refusal == NO_KEY || refusal == NOT_AUTHENTIC);
    let Some((record, document)) = record.zip(cx.documents.get(key)) else {
        refuse(cx, link, key, refusal);
        return false;
    };
    let theirs = document.peers.get(&link).and_then(|it| it.theirs.as_ref());
    let theirs = theirs.map_or_default(PeerVersion::version);
    let (name, ours) = (document.name.clone(), &document.version);
    if (document.overwrites && cx.keyring.may_overwrite(&name) || deletion::is_discarded(ours))
        && ours.includes(&theirs)
        && ours.includes(&record.to)
    {
        // A readable record from before a reseal's own check may have passed that check.
        let is_resealing = document.overwrites;
        let checks_all = is_resealing && cx.keyring.holds(&name, Operation::Seal);
        let is_checking = |it: &&mut SealedLog| {
            it.key_check == KeyCheck::Running || checks_all && it.key_check == KeyCheck::Passed
        };
        if let Some(log) = cx.sealed_log(link, key).filter(is_checking) {
            (log.key_check, log.needs_state, log.overwrites) = (KeyCheck::Passed, true, true);
            log.is_resealing = is_resealing;
            cx.keyring.unlock(&name);
            catch_up::schedule(cx, link, key);
            uplink::check_synced_soon(cx, key);
        }
        return true;
    }
    let mut lock = Lock::new(refusal, link, cx.now, cx.keyring.locks.get(&name));
    cx.keyring
        .describe(&mut lock, (&name, &record), ours, theirs);
    refuse(cx, link, key, refusal);
    cx.keyring.lock(&name, lock);
    false
}

/// Closes a document on a link, because a record cannot be sealed or read. It is opened again with new keys, and periodically,
/// because a state can replace that record.
pub(crate) fn refuse(cx: &mut Context, link: LinkId, key: DocumentKey, (code, value): Refusal) {
    let is_uplink = cx.is_uplink(link);
    let Some(peer) = cx.peer_mut(link, key) else {
        return;
    };
    let Some(channel) = peer.their_channel.take() else {
        return;
    };
    (peer.target, peer.synced, peer.packing, peer.sealed) = (None, false, None, None);
    peer.is_shut = is_uplink;
    if let Some(session) = cx.links.get_mut(&link) {
        session.channels.remove(&channel);
    }
    cx.outputs.send(link, &Message::Shut { channel: key });
    presence::presence_lost(cx, link, key);
    uplink::retry_later(cx, link, key, code);
    let name = cx.documents.get(key).map(|it| &it.name);
    cx.outputs.problem(name, Some(link), code, value);
    // The lock of another relay's log may be the cause of the hold.
    let is_cause = |it: &Lock| (code, value) == HELD && it.key.is_some();
    if let Some(name) = name.filter(|it| !cx.keyring.locks.get(*it).is_some_and(is_cause)) {
        cx.keyring
            .lock(name, Lock::new((code, value), link, cx.now, None));
    }
}

/// Ends a document's lock, because it has synced. That says nothing about a relay with further changes.
pub(crate) fn on_synced(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let Some(document) = cx.documents.get(key).filter(|_| cx.is_uplink(link)) else {
        return;
    };
    let is_elsewhere = |it: &Lock| {
        it.link != link
            && cx.links.contains_key(&it.link)
            && it
                .version
                .as_ref()
                .is_some_and(|it| !document.version.includes(it))
    };
    if !cx
        .keyring
        .locks
        .get(&document.name)
        .is_none_or(is_elsewhere)
    {
        cx.keyring.unlock(&document.name);
    }
}

/// Checks the keys again before the next upload, because they have changed or a reseal begins.
pub(crate) fn check_keys_again(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    document.resumable_upload = None;
    for peer in document.peers.values_mut() {
        if let Some(log) = (peer.sealed.as_mut()).filter(|it| it.key_check == KeyCheck::Passed) {
            (log.key_check, log.overwrites) = (KeyCheck::Due, false);
        }
    }
    reopen(cx, key);
}

/// Opens a document again on the links on which its keys have failed.
pub(crate) fn reopen(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let mut links = Vec::new();
    for (&link, peer) in &mut document.peers {
        if peer.refused.take_if(|it| it.depends_on_keys()).is_some() && peer.theirs.is_none() {
            links.push(link);
        }
    }
    for link in links {
        packing::send_open(cx, link, key);
    }
}

/// Handles a relay's error. After a size refusal the next upload is a state, which frees the space of deleted content. Returns
/// `true` if that is tried at once, and the error need not be reported.
pub(crate) fn retries_as_state(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    code: ErrorCode,
) -> bool {
    let is_full = matches!(
        code,
        ErrorCode::LIMIT_DOCUMENT_SIZE | ErrorCode::QUOTA_BYTES
    );
    let Some(document) = cx.documents.get_mut(key).filter(|_| is_full) else {
        return false;
    };
    let Some(peer) = document.peers.get_mut(&link) else {
        return false;
    };
    let Some(log) = &mut peer.sealed else {
        return false;
    };
    log.needs_state = true;
    if !document.elsewhere.includes(&log.sent_state) {
        return false;
    }
    // The relay answers the repeated `Open` message with a `Gap` request, which restarts the upload.
    (document.resumable_upload, peer.theirs, peer.refused) = (None, None, None);
    packing::send_open(cx, link, key);
    true
}

/// Asks the relay for its log from a version that may be older than the document's.
pub(crate) fn request_log(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    version: VersionVector,
) {
    let now = cx.now;
    if let Some(peer) = cx.peer_mut(link, key) {
        peer.gap = Some(now);
        let channel = key;
        cx.outputs.send(link, &Message::Gap { channel, version });
    }
}
