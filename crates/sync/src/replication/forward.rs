//! Live forwarding of new deltas.
//!
//! A delta is not sent to a peer that is known to have it, and a duplicate delta is not forwarded, so nothing echoes or
//! loops. A peer that lacks the changes preceding a delta catches up from storage instead.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};

use crate::base::config::Role;
use crate::base::deletion;
use crate::base::ids::{DocumentKey, LinkId};
use crate::protocol::input::LinkKind;
use crate::protocol::output::Frame;
use crate::replication::packing::Outgoing;
use crate::replication::{acks, catch_up, opens, sealing};
use crate::state::context::Context;
use crate::state::header_compression;
use crate::state::header_compression::LastWrite;

/// Sends a delta to every subscriber that lacks it.
pub(crate) fn broadcast(
    cx: &mut Context,
    key: DocumentKey,
    delta: &Arc<[u8]>,
    from: &VersionVector,
    to: &VersionVector,
    origin: Option<LinkId>,
) {
    if cx.config.role() == Role::Relay {
        opens::open_to_mesh(cx, key);
        acks::piggyback_batch(cx, key);
    }
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let fits = delta.len() <= cx.config.limits.chunk_bytes;
    // Replica ownership is checked only for new changes, so a delta with several authors could repeat a stored
    // change with forged content. Such a delta must not reach a peer before the original does, so peers receive it
    // from storage, in the stored order.
    let needs_order = cx.config.is_guarded() && to.difference(from).nth(1).is_some();
    let step = LastWrite::of(delta, to);
    // Encode the frame at most once with its header and once without, and share it among all recipients.
    let (mut with_header, mut headerless): (Option<Frame>, Option<Frame>) = (None, None);
    let mut outgoing = Outgoing::new(delta, from, cx.config.limits.chunk_bytes);
    let mut late = Vec::new();
    for (&link, peer) in &mut document.peers {
        let Some(session) = cx.links.get(&link) else {
            continue;
        };
        if Some(link) == origin || !session.pushes() || !peer.is_subscribed() {
            continue;
        }
        let Some(theirs) = &peer.theirs else {
            continue;
        };
        if theirs.includes(to) {
            continue;
        }
        let is_ready = !session.is_busy_with(key) && !needs_order && theirs.includes(from);
        if session.kind == LinkKind::Up && cx.keyring.is_encrypted(document.name.as_str()) {
            // Storage adds the anchors, which the log may lack after an import or a discard without the key.
            let is_own = to.iter().all(|(replica, _)| Some(replica) == document.own);
            let has_anchors = is_own && !deletion::has_unread(&document.version);
            let log = peer.sealed.get_or_insert_default();
            let is_small = Delta::uncompressed_len(delta) <= cx.config.limits.chunk_bytes / 2;
            if is_ready && has_anchors && is_small && !log.wants_state(cx.config.node) {
                let sealed = sealing::seal(&cx.keyring, &document.name, log, delta, false);
                if let Ok(Some(record)) = sealed {
                    peer.sent(to, false);
                    cx.outputs
                        .send_frame(link, Some(key), cx.frames.of(key, &record));
                    continue;
                }
            }
            late.push(link);
            continue;
        }
        let packed = is_ready.then(|| outgoing.pack(peer, key)).flatten();
        if !is_ready || !fits && packed.is_none() {
            late.push(link);
            continue;
        }
        peer.sent(to, session.is_mesh());
        if let Some(frame) = packed {
            cx.outputs.send_frame(link, Some(key), frame);
            continue;
        }
        let frame = if step.is_some_and(|step| peer.headers_sent.note(step)) {
            headerless.get_or_insert_with(|| header_compression::next(key, delta))
        } else {
            with_header.get_or_insert_with(|| cx.frames.of(key, delta))
        };
        cx.outputs.send_frame(link, Some(key), Arc::clone(frame));
    }
    for link in late {
        catch_up::schedule(cx, link, key);
    }
}

/// Records that the peer has all changes in `to`. If the peer is a relay, this is recorded on every link to that relay.
pub(crate) fn learn(cx: &mut Context, link: LinkId, key: DocumentKey, to: &VersionVector) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let Some(session) = cx.links.get(&link) else {
        return;
    };
    if let Some(peer) = document.peers.get_mut(&link) {
        peer.learn(to);
    }
    if !session.is_mesh() {
        return;
    }
    for (other, peer) in &mut document.peers {
        let other = cx.links.get(other);
        if other.is_some_and(|other| other.remote == session.remote) {
            peer.learn(to);
        }
    }
}

/// Forwards the deltas that have become durable.
pub(crate) fn release(cx: &mut Context, key: DocumentKey) {
    while let Some(document) = cx.documents.get_mut(key) {
        let ready = |to: &VersionVector| document.durable.includes(to);
        if !document
            .unsent
            .front()
            .is_some_and(|unsent| ready(&unsent.to))
        {
            break;
        }
        let unsent = document.unsent.pop_front().expect("the queue is not empty");
        broadcast(
            cx,
            key,
            &unsent.delta,
            &unsent.from,
            &unsent.to,
            unsent.origin,
        );
    }
}
