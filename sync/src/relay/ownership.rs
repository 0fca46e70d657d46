//! Replica ownership on an authenticating relay.
//!
//! A replica ID belongs to the first principal that writes under it. A delta with another principal's
//! new changes is *withheld*, and requested again after that author uploads. Relays and admins are
//! exempt, and so is a sender that the author is itself waiting for.

use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::base::config::RELAY;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::protocol::message::Message;
use crate::state::context::Context;
use crate::state::peer::Peer;

/// Records a replica ID's owner.
pub(crate) fn bind(cx: &mut Context, name: &DocumentName, replica: ReplicaId, principal: Arc<str>) {
    let key = cx.documents.key(name).filter(|_| RELAY);
    if let Some(document) = key.and_then(|key| cx.documents.get_mut(key)) {
        document.authors.insert(replica, principal);
    }
}

/// Whether a replica ID belongs to another principal.
pub(crate) fn is_forged(cx: &Context, link: LinkId, key: DocumentKey, replica: ReplicaId) -> bool {
    if !RELAY {
        return false;
    }
    let rights = cx.links.get(&link).and_then(|it| it.rights.as_ref());
    let (Some(rights), Some(document)) = (rights, cx.documents.get(key)) else {
        return false;
    };
    let owner = document.authors.get(&replica);
    !rights.relay && owner.is_some_and(|owner| *owner != rights.principal)
}

/// Whether the author of `change` is connected, has declared it, and is waiting for this link's
/// principal. A delta cannot be split, so the two would deadlock.
pub(crate) fn waits_for(cx: &Context, link: LinkId, key: DocumentKey, change: Dot) -> bool {
    let Some(document) = cx.documents.get(key) else {
        return false;
    };
    let is_of = |link: LinkId, replica| {
        let rights = cx.links.get(&link).and_then(|it| it.rights.as_ref());
        rights.is_some_and(|it| document.authors.get(&replica) == Some(&it.principal))
    };
    let waits = |peer: &Peer| {
        let mut awaited = peer.withheld.iter().flat_map(|others| others.iter());
        awaited.any(|(replica, _)| is_of(link, replica))
    };
    document.peers.iter().any(|(&author, peer)| {
        let has_it = || peer.theirs.is_some() && !peer.lacks(change.replica, change.seq);
        is_of(author, change.replica) && cx.may_write(author, key) && has_it() && waits(peer)
    })
}

/// After a peer starts to wait, requests a withheld delta that has thereby become acceptable.
pub(crate) fn break_deadlock(cx: &mut Context, waiting: LinkId, key: DocumentKey) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    let is_awaited = |link, others: &VersionVector| {
        let is_mutual = |(replica, seq)| waits_for(cx, link, key, Dot::new(replica, seq));
        link != waiting && cx.may_write(link, key) && others.iter().all(is_mutual)
    };
    let mut peers = document.peers.iter();
    let found = peers.find(|&(&link, peer)| {
        peer.withheld
            .as_ref()
            .is_some_and(|others| is_awaited(link, others))
    });
    let Some((&link, _)) = found else {
        return;
    };
    let document = cx.documents.get_mut(key);
    if let Some(peer) = document.and_then(|document| document.peers.get_mut(&link)) {
        peer.withheld = None;
    }
    cx.send_gap(link, key);
}

/// Handles a delta from a reader. It usually came from a sibling or another relay and is already known.
pub(crate) fn on_read_only_delta(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    to: &VersionVector,
) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    // One entry is enough to wait for, and keeps the check on each change cheap.
    let news: VersionVector = to.difference(&document.version).take(1).collect();
    if !news.is_empty() {
        withhold(cx, link, key, news);
    }
}

/// Refuses a delta until the authors of `others` have uploaded those changes themselves.
pub(crate) fn withhold(cx: &mut Context, link: LinkId, key: DocumentKey, others: VersionVector) {
    let document = cx.documents.get_mut(key);
    if let Some(peer) = document.and_then(|document| document.peers.get_mut(&link)) {
        peer.withheld = Some(Box::new(others));
    }
    cx.reject(link, key, ErrorCode::Forbidden, 0);
}

/// Requests withheld deltas again once one of the awaited authors has caught up.
pub(crate) fn request_withheld(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key).filter(|_| RELAY) else {
        return;
    };
    let version = &document.version;
    for (&link, peer) in &mut document.peers {
        let has_come = |(replica, seq)| version.get(replica) >= seq;
        let held = peer.withheld.take_if(|others| others.iter().any(has_come));
        if held.is_some() {
            let gap = Message::Gap {
                channel: key,
                version: version.clone(),
            };
            cx.outbox.send(link, &gap);
        }
    }
}
