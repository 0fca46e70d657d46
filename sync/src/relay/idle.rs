//! Documents that relays opened to each other for a presence, and in which nobody ever wrote.
//!
//! Else relays shut only what is purged, and each of these would be kept for as long as their link is up.

use crate::algo::timer::Alarm;
use crate::base::config::RELAY;
use crate::base::ids::DocumentKey;
use crate::state::context::Context;

/// Whether nothing is in a document, here or elsewhere, and nobody but other relays.
pub(crate) fn is_abandoned(cx: &Context, key: DocumentKey) -> bool {
    let Some(document) = cx.documents.get(key).filter(|_| RELAY) else {
        return false;
    };
    document.version.is_empty()
        && document.failed_until.is_none()
        && document.presences.deadline().is_none()
        && document.peers.iter().all(|(link, peer)| {
            let mut theirs = peer.theirs.iter();
            cx.mesh.contains(link) && theirs.all(|theirs| theirs.version().is_empty())
        })
}

/// Has a document that is deserted looked at again in a while.
pub(crate) fn arm_if_abandoned(cx: &mut Context, key: DocumentKey) {
    if is_abandoned(cx, key) {
        let then = cx.now + cx.config.limits.presence_expiry;
        cx.timers.set(Alarm::Document(key), Some(then));
    }
}
