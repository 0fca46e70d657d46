//! A client's view of one document on one relay: access, download progress and upload retries.

use std::time::Duration;

use driftwood_crdt::VersionVector;

use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::protocol::event::Event;
use crate::protocol::output::Output;
use crate::replication::{opens, packing, sealing, transfer};
use crate::state::context::Context;
use crate::state::document::Document;
use crate::state::peer::Peer;
use crate::state::sealed_log::KeyCheck;

/// The least number of bytes between two [`Event::Progress`].
const PROGRESS_STEP_BYTES: u64 = 32 << 10;

/// A refused upload is retried this long after the refusal if the document has changed on this device.
const RETRY_AFTER_CHANGE: Duration = Duration::from_secs(1);

/// The delay before a refused upload is retried after a remote change to the document. It is long so that busy
/// collaborators do not cause an upload every second.
const RETRY_AFTER_REMOTE_CHANGE: Duration = Duration::from_secs(30);

/// Bounds on the exponential backoff for a refused upload whose document has not changed. A retry can still
/// succeed, because other documents under the same quota may shrink.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Whether the peer has refused a document.
pub(crate) fn refuses(cx: &Context, link: LinkId, key: DocumentKey) -> bool {
    let peer = cx.documents.get(key).and_then(|it| it.peers.get(&link));
    peer.is_some_and(|peer| peer.refused.is_some())
}

/// Records a peer's refusal and stops sending it changes.
pub(crate) fn on_refusal(cx: &mut Context, link: LinkId, key: DocumentKey, code: ErrorCode) {
    let is_open = cx.documents.get(key).is_some_and(|it| it.open);
    if code == ErrorCode::Purged && is_open && cx.is_uplink(link) {
        // If the document was reopened during the purge, the relay's `Shut` message has removed the peer already.
        opens::keep_refused(cx, link, key, code);
    }
    if let Some(document) = cx.documents.get_mut(key)
        && let Some(peer) = document.peers.get_mut(&link)
    {
        peer.refused = Some(code);
        peer.theirs = None;
    }
    if let Some(session) = cx.links.get_mut(&link) {
        session.was_full |= code == ErrorCode::LimitDocuments;
    }
    transfer::end_transfer(cx, link, key);
}

/// Records that a relay has reported a document as purged.
pub(crate) fn on_purged(cx: &mut Context, link: LinkId, name: &DocumentName) {
    cx.keyring.unlock(name);
    if let Some(epoch) = cx.links.get(&link).and_then(|it| it.epoch) {
        cx.purge_epochs.insert(name.clone(), epoch);
    }
}

/// Schedules the `Synced` check if a download is complete. The client's I/O layer may still refuse the last delta, so the
/// check runs when that delta is flushed, or at the next tick if that comes first.
pub(crate) fn check_synced_soon(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let mut targets = document.peers.values().filter_map(|it| it.target.as_ref());
    if targets.any(|target| document.version.includes(target)) {
        document.synced_due = Some(cx.now);
        cx.arm_document(key);
    }
}

/// Limits a download to the version that the relay states now. A failed write takes back changes that its `Open` message has announced.
pub(crate) fn lower_target(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    theirs: &VersionVector,
) {
    let is_uplink = cx.is_uplink(link);
    let target = cx.peer_mut(link, key).and_then(|it| it.target.as_mut());
    if let Some(target) = target.filter(|it| is_uplink && !theirs.includes(it)) {
        let held = |(replica, seq): (_, u64)| (replica, seq.min(theirs.get(replica)));
        *target = target.iter().map(held).collect();
        check_synced_soon(cx, key);
    }
}

pub(crate) fn check_synced(cx: &mut Context, key: DocumentKey) {
    sealing::start_uploads(cx, key);
    let Some(Document {
        name,
        version,
        peers,
        ..
    }) = cx.documents.get_mut(key)
    else {
        return;
    };
    let mut synced = Vec::new();
    for (&link, peer) in peers {
        let checks_key = (peer.sealed.as_ref()).is_some_and(|it| it.key_check == KeyCheck::Running);
        if checks_key
            || peer
                .subscription
                .as_ref()
                .is_some_and(|it| it.undeliverable)
        {
            continue;
        }
        if peer
            .target
            .take_if(|target| version.includes(target))
            .is_some()
        {
            peer.synced = true;
            cx.events.extend(
                peer.subscription
                    .as_mut()
                    .and_then(|it| it.finish_download(name)),
            );
            cx.outputs.push(Output::Synced {
                document: name.clone(),
                link,
            });
            synced.extend((!cx.keyring.locks.is_empty()).then_some(link));
        }
    }
    for link in synced {
        sealing::on_synced(cx, link, key);
    }
}

pub(crate) fn is_synced(cx: &Context, document: &DocumentName) -> bool {
    relay_peers(cx, document).any(|peer| peer.synced)
}

/// Whether a connected relay has neither delivered nor refused an open document.
pub(crate) fn awaits_download(cx: &Context, document: &DocumentName) -> bool {
    let ready = (cx.links.iter()).filter(|&(&link, it)| it.is_ready() && cx.is_uplink(link));
    let answered = relay_peers(cx, document).filter(|it| it.synced || it.refused.is_some());
    answered.count() < ready.count()
}

/// Whether a relay denies all access to an open document.
pub(crate) fn is_forbidden(cx: &Context, document: &DocumentName) -> bool {
    relay_peers(cx, document).any(denies)
}

/// Whether every relay with a link denies all access to an open document.
pub(crate) fn is_denied(cx: &Context, document: &DocumentName) -> bool {
    let denials = relay_peers(cx, document).filter(|it| denies(it)).count();
    denials > 0 && denials == cx.links.keys().filter(|it| cx.is_uplink(**it)).count()
}

fn denies(peer: &Peer) -> bool {
    let status = peer.subscription.as_ref();
    peer.refused == Some(ErrorCode::Forbidden) && status.is_some_and(|it| it.right.is_none())
}

/// Whether a relay refuses an open document because it was purged.
pub(crate) fn is_purged(cx: &Context, document: &DocumentName) -> bool {
    relay_peers(cx, document).any(|peer| peer.refused == Some(ErrorCode::Purged))
}

pub(crate) fn relay_peers<'a>(
    cx: &'a Context,
    document: &DocumentName,
) -> impl Iterator<Item = &'a Peer> {
    let peers = cx
        .documents
        .by_name(document)
        .into_iter()
        .flat_map(|it| &it.peers);
    peers
        .filter(|&(&link, _)| cx.is_uplink(link))
        .map(|(_, peer)| &**peer)
}

pub(crate) fn on_status(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    right: Option<Right>,
    bytes: u64,
) {
    if let Some(log) = cx.sealed_log(link, key) {
        log.bytes = bytes;
        sealing::repeat_key_check(cx, link, key);
    }
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let Some(peer) = document.peers.get_mut(&link) else {
        return;
    };
    peer.synced &= right.is_some();
    let subscription = peer.subscription.get_or_insert_default();
    if document.version.is_empty() {
        subscription.download.total = bytes.max(subscription.download.received);
    }
    let recovered = right.is_some() && std::mem::take(&mut subscription.undeliverable);
    if recovered {
        peer.target
            .get_or_insert_default()
            .merge(&document.elsewhere);
    }
    if std::mem::replace(&mut subscription.right, right) != right || right.is_none() {
        cx.events.push(Event::Access {
            document: document.name.clone(),
            link,
            right,
        });
    }
    if recovered {
        check_synced_soon(cx, key);
    }
}

/// Records that `held` of a delta's `length` bytes have arrived.
pub(crate) fn count_download(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    held: u64,
    length: u64,
) {
    if !cx.is_uplink(link) {
        return;
    }
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let Some(peer) = document
        .peers
        .get_mut(&link)
        .filter(|it| it.target.is_some())
    else {
        return;
    };
    let download = &mut peer.subscription.get_or_insert_default().download;
    download.received = download.received.max(download.complete + held);
    download.total = download.total.max(download.complete + length);
    if held == length {
        download.complete += length;
    }
    if download.received >= download.reported + PROGRESS_STEP_BYTES {
        download.reported = download.received;
        cx.events.push(Event::Progress {
            document: document.name.clone(),
            received: download.received,
            total: download.total,
        });
    }
}

/// Handles an error that may go away without a reconnect.
pub(crate) fn retry_later(cx: &mut Context, link: LinkId, key: DocumentKey, code: ErrorCode) {
    let now = cx.now;
    if code != ErrorCode::UNDELIVERABLE {
        on_refusal(cx, link, key, code);
    }
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    // Discard the cached upload. The retry must encode the document again, because content may be deleted before then.
    document.resumable_upload = None;
    let Some(peer) = document.peers.get_mut(&link) else {
        return;
    };
    peer.synced &= code != ErrorCode::UNDELIVERABLE;
    let subscription = peer.subscription.get_or_insert_default();
    subscription.undeliverable |= code == ErrorCode::UNDELIVERABLE;
    if subscription.retry_at.is_none() {
        subscription.retry_delay =
            (subscription.retry_delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        subscription.refused_at = now;
        subscription.retry_at = Some(now + subscription.retry_delay);
    }
    cx.arm_document(key);
}

/// Retries refused uploads sooner, because a change may have shrunk the document enough to fit the relay's limits.
pub(crate) fn retry_soon(cx: &mut Context, key: DocumentKey, from_relay: bool) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let mut moved = false;
    for peer in document.peers.values_mut().filter(|it| it.theirs.is_none()) {
        if peer.refused.is_some_and(ErrorCode::depends_on_keys) {
            continue;
        }
        if let Some(subscription) = peer
            .subscription
            .as_mut()
            .filter(|it| it.retry_at.is_some())
        {
            moved = true;
            if from_relay {
                let at = subscription.refused_at + RETRY_AFTER_REMOTE_CHANGE;
                subscription.retry_at = subscription.retry_at.min(Some(at));
                continue;
            }
            subscription.retry_at = Some(subscription.refused_at + RETRY_AFTER_CHANGE);
            subscription.retry_delay = Duration::ZERO;
            // Clear the relay's refusal, because it applied to the document before this change. No change gains a right.
            peer.refused.take_if(|code| *code != ErrorCode::Forbidden);
        }
    }
    if moved {
        cx.arm_document(key);
    }
}

/// Sets the time of each upload retry that is scheduled.
pub(crate) fn move_retry(cx: &mut Context, key: DocumentKey, at: Time) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    for peer in document.peers.values_mut().filter(|it| it.theirs.is_none()) {
        if let Some(subscription) = &mut peer.subscription {
            subscription.retry_at = subscription.retry_at.and(Some(at));
        }
    }
    cx.arm_document(key);
}

/// Repeats the `Open` message on each link whose retry is due.
pub(crate) fn retry_due(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let mut due = Vec::new();
    for (&link, peer) in &mut document.peers {
        let retry = peer
            .subscription
            .as_mut()
            .and_then(|it| it.retry_at.take_if(|at| cx.now >= *at));
        if retry.is_some() && peer.withdrawal().is_none() && (peer.theirs.is_none() || !peer.synced)
        {
            due.push(link);
        }
    }
    let lock = cx.keyring.locks.get(&document.name);
    let futile = lock.filter(|it| it.is_unchanged).map(|it| it.link);
    for link in due {
        if Some(link) == futile && cx.peer_mut(link, key).is_some_and(|it| it.theirs.is_none()) {
            retry_later(cx, link, key, ErrorCode::KEY_MISSING);
        } else {
            packing::send_open(cx, link, key);
        }
    }
}
