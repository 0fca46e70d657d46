//! Detects empty documents that relays opened to each other only for presence. Without this, they would
//! stay open for the life of the link.

use crate::algo::timer::Alarm;
use crate::base::config::RELAY;
use crate::base::ids::DocumentKey;
use crate::state::context::Context;

/// Whether a document is empty everywhere and only relays have it open.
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

/// Schedules the closing of a document if it is empty and only relays have it open.
pub(crate) fn arm_if_abandoned(cx: &mut Context, key: DocumentKey) {
    if is_abandoned(cx, key) {
        let then = cx.now + cx.config.limits.presence_expiry;
        cx.timers.set(Alarm::Document(key), Some(then));
    }
}
