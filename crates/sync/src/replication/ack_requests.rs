//! Lets a client ask a relay to acknowledge other clients' changes before the next batch.
//!
//! The protocol has no message for this. However, relays of all versions acknowledge a delta that they already have as soon
//! as it is durable. The client therefore keeps the newest unacknowledged delta of each writer, and sends it back.

use std::sync::Arc;

use driftwood_crdt::VersionVector;

use crate::base::config::Role;
use crate::base::ids::{DocumentKey, LinkId};
use crate::base::rights::Right;
use crate::state::context::Context;
use crate::state::header_compression::LastWrite;

/// The changes of a longer delta wait for the batch, because sending it back could take longer than that.
const DELTA_BYTES_MAX: usize = 4 << 10;

/// The most deltas that are kept for one document and relay.
const DELTAS_MAX: usize = 64;

/// On a client, keeps a delta that a relay has sent and not acknowledged.
pub(crate) fn remember(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    delta: &[u8],
    to: &VersionVector,
) {
    if cx.config.role() != Role::Client || delta.len() > DELTA_BYTES_MAX || !cx.is_uplink(link) {
        return;
    }
    let document = cx.documents.get_mut(key);
    let document = document.filter(|it| !it.elsewhere.includes(to));
    if let Some(peer) = document.and_then(|it| it.peers.get_mut(&link)) {
        let kept = &mut peer.subscription.get_or_insert_default().unacknowledged;
        kept.retain(|(older, _)| !to.includes(older));
        if kept.len() < DELTAS_MAX {
            kept.push((to.clone(), Arc::from(delta)));
        }
    }
}

/// Sends the kept deltas back to their relays.
pub(crate) fn request(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let own_seq = document.own.map_or(0, |own| document.version.get(own));
    for (&link, peer) in &mut document.peers {
        let session = cx.links.get(&link);
        let session = session.filter(|it| peer.is_subscribed() && !it.is_busy_with(key));
        let (Some(_), Some(uplink)) = (session, &mut peer.subscription) else {
            continue;
        };
        // Without this limit, an app that waits after each remote keystroke would multiply the relay's traffic.
        let (next_at, last_seq) = uplink.next_ack_request;
        let is_too_soon = cx.now < next_at && own_seq == last_seq;
        // A delta would tell the relay that this client has the records which it has just requested again.
        let awaits_log = peer
            .sealed
            .as_ref()
            .is_some_and(|it| it.is_requested_again());
        // A relay ignores the deltas of a client that may only read.
        if is_too_soon || awaits_log || uplink.right == Some(Right::Read) {
            continue;
        }
        for (to, delta) in std::mem::take(&mut uplink.unacknowledged) {
            // The relay concludes that this client has the delta, so one that could not be merged must not be sent.
            if !document.version.includes(&to) {
                continue;
            }
            if let Some(step) = LastWrite::of(&delta, &to) {
                peer.headers_sent.note(step);
            }
            uplink.next_ack_request = (cx.now + cx.config.limits.news_pause, own_seq);
            cx.outputs
                .send_frame(link, Some(key), cx.frames.of(key, &delta));
        }
    }
}
