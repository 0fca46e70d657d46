//! Sends the `Open` messages that subscribe to documents. A client paces them, so that thousands of documents stay
//! within a relay's rate limits.
//!
//! The client sends a `Ping` after each batch of `Open` messages and keeps at most two batches in flight. It waits
//! for the `Pong`, not for the answers to the `Open` messages, because a relay may defer those.

use crate::base::config::RELAY;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, LinkId};
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::replication::{acks, packing};
use crate::state::context::Context;

const BATCH_OPENS: usize = 256;

/// The `number` field of the `Ping` that follows each batch of `Open` messages.
pub(crate) const BATCH_PING: u64 = 1;

pub(crate) fn retry_refused(cx: &mut Context, link: LinkId) {
    let Some(session) = cx.links.get(&link) else {
        return;
    };
    for key in session.documents.clone() {
        let document = cx.documents.get_mut(key);
        let peer = document.and_then(|document| document.peers.get_mut(&link));
        let Some(peer) = peer.filter(|peer| peer.theirs.is_none()) else {
            continue;
        };
        peer.open_sent = false;
        open_once(cx, link, key);
    }
}

/// Sends this node's `Open` message for a document, unless it was already sent. A relay also sends its initial
/// acknowledgements.
pub(crate) fn open_once(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let (Some(session), Some(document)) = (cx.links.get_mut(&link), cx.documents.get_mut(key))
    else {
        return;
    };
    let peer = document.peers.entry(link).or_default();
    session.documents.insert(key);
    if std::mem::replace(&mut peer.open_sent, true) {
        return;
    }
    packing::send_open(cx, link, key);
    acks::send_first_acks(cx, link, key);
}

/// Leaves a document that a relay has closed in the state of one whose `Open` message it has refused.
pub(crate) fn keep_refused(cx: &mut Context, link: LinkId, key: DocumentKey, code: ErrorCode) {
    if let (Some(session), Some(document)) = (cx.links.get_mut(&link), cx.documents.get_mut(key)) {
        let peer = document.peers.entry(link).or_default();
        (peer.open_sent, peer.refused) = (true, Some(code));
        session.documents.insert(key);
    }
}

/// Repeats the `Open` message on all links, with the current version and replica ID.
pub(crate) fn reopen(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    let peers = document.peers.iter().filter(|(_, peer)| peer.open_sent);
    for link in peers.map(|(&link, _)| link).collect::<Vec<LinkId>>() {
        packing::send_open(cx, link, key);
    }
}

/// Retries one `Open` message that was refused with `LIMIT_DOCUMENTS`.
pub(crate) fn retry_over_limit(cx: &mut Context, link: LinkId) {
    let Some(session) = cx.links.get(&link).filter(|it| it.was_full) else {
        return;
    };
    for key in session.documents.clone() {
        let document = cx.documents.get_mut(key);
        let peer = document.and_then(|document| document.peers.get_mut(&link));
        if let Some(peer) = peer.filter(|it| it.refused == Some(ErrorCode::LimitDocuments)) {
            peer.refused = None;
            peer.open_sent = false;
            return open_once(cx, link, key);
        }
    }
}

pub(crate) fn open_to_mesh(cx: &mut Context, key: DocumentKey) {
    if !RELAY {
        return;
    }
    let pushes = |link| cx.links.get(link).is_some_and(|link| link.pushes());
    let links = cx.mesh.iter().filter(|&link| pushes(link));
    for link in links.copied().collect::<Vec<LinkId>>() {
        open_once(cx, link, key);
    }
}

/// Sends a client's `Open` message, or queues it if too many `Open` messages are in flight on the link.
pub(crate) fn queue_open(cx: &mut Context, link: LinkId, key: DocumentKey) {
    match cx.links.get_mut(&link) {
        Some(session) if session.kind == LinkKind::Up => {
            session.opens.get_or_insert_default().waiting.push_back(key);
            send_queued_opens(cx, link);
        }
        _ => open_once(cx, link, key),
    }
}

pub(crate) fn batch_arrived(cx: &mut Context, link: LinkId) {
    if let Some(window) = cx.links.get_mut(&link).and_then(|it| it.opens.as_mut()) {
        window.in_flight = window.in_flight.saturating_sub(BATCH_OPENS);
        send_queued_opens(cx, link);
    }
}

pub(crate) fn send_queued_opens(cx: &mut Context, link: LinkId) {
    loop {
        let session = cx.links.get_mut(&link).filter(|it| it.paused.is_none());
        let window = session.and_then(|it| it.opens.as_mut());
        let Some(window) = window.filter(|it| it.in_flight < 2 * BATCH_OPENS) else {
            return;
        };
        let Some(key) = window.waiting.pop_front() else {
            return;
        };
        window.in_flight += 1;
        let ends_batch = window.in_flight % BATCH_OPENS == 0;
        open_once(cx, link, key);
        if ends_batch {
            cx.outputs.send(link, &Message::Ping { number: BATCH_PING });
        }
    }
}
