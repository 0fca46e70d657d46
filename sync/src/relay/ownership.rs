//! Whose the replica ids are, where one has to log in.
//!
//! A replica id belongs to the principal that first writes under it; who else names it as their own is cut off. A delta that brings
//! changes of somebody else's is *withheld*, and asked for again when their author has handed them in: unless its sender may
//! administer the document, is a relay, or is waited for by that author in turn. So that no honest reader ever has to bring back a
//! change of somebody else's that this relay has lost, a guarded relay passes a change on only when it is durable.

use std::sync::Arc;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};

use crate::base::config::RELAY;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::protocol::message::Message;
use crate::state::context::Context;
use crate::state::peer::Peer;

/// Whose a replica id is, from before.
pub(crate) fn bind(cx: &mut Context, name: &DocumentName, replica: ReplicaId, principal: Arc<str>) {
    let key = cx.documents.key(name).filter(|_| RELAY);
    if let Some(document) = key.and_then(|key| cx.documents.get_mut(key)) {
        document.authors.insert(replica, principal);
    }
}

/// Whether this replica id is somebody else's.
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

/// Whether the author of a change is here, says that they made it, and cannot hand it in because of something that whoever is on
/// this link has not. Then each would wait for the other for ever: a delta cannot be taken in part.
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

/// Somebody has begun to wait. Asks one whose delta would be taken now, as all whom it waits for wait for it.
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

/// Somebody who may only read brings a delta. As a rule it is what a sibling or another relay gave them, and here already.
pub(crate) fn on_read_only_delta(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    to: &VersionVector,
) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    // One is enough to wait for, and is looked at with every change.
    let news: VersionVector = to.beyond(&document.version).take(1).collect();
    if !news.is_empty() {
        withhold(cx, link, key, news);
    }
}

/// They bring what others wrote, as they got it by ways of their own, or as somebody else used their device before. It is
/// theirs to hand in: what hangs on it is asked for when they have.
pub(crate) fn withhold(cx: &mut Context, link: LinkId, key: DocumentKey, others: VersionVector) {
    let document = cx.documents.get_mut(key);
    if let Some(peer) = document.and_then(|document| document.peers.get_mut(&link)) {
        peer.withheld = Some(Box::new(others));
    }
    cx.reject(link, key, ErrorCode::Forbidden, 0);
}

/// Asks for what was withheld and may not have to be any more: all has come of one of those it waited for.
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
