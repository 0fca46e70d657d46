//! Replica ownership on an authenticating relay.
//!
//! A replica ID belongs to the first principal that writes under it. A delta with another principal's
//! new changes is *withheld*, and requested again after that author uploads. Relays and admins are
//! exempt. The exceptions for changes that the store has lost are in [`recovery`].

use std::sync::Arc;

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::config::RELAY;
use crate::base::credit::Credit;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::relay::{credits, recovery};
use crate::state::context::Context;
use crate::state::recovery::Note;

/// Records a replica ID's owner. If `principal` is an encoded recovery `Note` or [`Credit`] and not a user, applies that
/// instead.
pub(crate) fn bind(cx: &mut Context, name: &DocumentName, replica: ReplicaId, principal: Arc<str>) {
    let key = cx.documents.key(name).filter(|_| RELAY);
    let Some(document) = key.and_then(|key| cx.documents.get_mut(key)) else {
        return;
    };
    if let Some(note) = Note::decode(&principal) {
        document.recovery.get_or_insert_default().notes.add(note);
    } else if let Some(credit) = Credit::decode(&principal) {
        credits::restore(document, credit);
    } else {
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

/// Handles a delta from a client with read-only access. The client usually received it from another tab or another
/// relay, so this relay already has it.
pub(crate) fn on_read_only_delta(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    to: &VersionVector,
) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    // Request the delta again once one of its missing version entries has arrived from another source. Watching only
    // one entry is enough to trigger the retry, and keeps the check after each change cheap.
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

/// Requests a refused delta again if the reason was that it contained other users' changes. This happens once one of
/// those users has uploaded the changes, or once there is evidence that the store has lost all of the changes.
pub(crate) fn request_withheld(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get(key).filter(|_| RELAY) else {
        return;
    };
    let has_come = |(replica, seq)| document.version.get(replica) >= seq;
    let due = document.peers.iter().filter_map(|(&link, peer)| {
        let others = peer.withheld.as_deref()?;
        let is_due = others.iter().any(has_come)
            || cx.may_write(link, key)
                && recovery::without_evidence(cx, link, document, others).is_empty();
        is_due.then_some(link)
    });
    for link in due.collect::<Vec<LinkId>>() {
        if let Some(peer) = cx.peer_mut(link, key) {
            peer.withheld = None;
        }
        cx.send_gap(link, key);
    }
}
