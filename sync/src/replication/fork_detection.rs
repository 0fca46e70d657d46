//! Dots that name two things: two writers under one replica id.
//!
//! A relay does not open documents, so it cannot tell what a known change says. But a *step*, one change of
//! one replica as it was made, has exactly one encoding. Two steps that start from one version and lead to
//! one version are equal byte for byte, also when one of them was made again from a state: whatever else
//! the sender knew would be in one of the two versions. So the last step of each replica is remembered, for
//! as long as somebody has the document open, and one that should be the same and is not gives two writers
//! away at the moment when both are there: clones of a machine, or somebody who means harm. Who writes under
//! an id that goes on elsewhere while they are away is found by their versions (`Node::check_fork`).

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};

use crate::base::config::{Role, RELAY};
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, LinkId};
use crate::protocol::output::Output;
use crate::state::context::Context;

/// A relay remembers the last step of each replica: who says something else of it is found out.
pub(crate) fn record_fingerprint(
    cx: &mut Context,
    key: DocumentKey,
    delta: &Delta,
    bytes: &Arc<[u8]>,
) {
    if cx.config.role() == Role::Relay {
        if let Some(document) = cx.documents.get_mut(key) {
            document.fingerprints.note(delta, bytes);
        }
    }
}

pub(crate) fn check_fork(cx: &mut Context, key: DocumentKey, theirs: &VersionVector) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    if document
        .own
        .is_some_and(|own| theirs.get(own) > document.version.get(own))
    {
        forked(cx, key);
    }
}

/// The own id was used twice: says so once, until the host opens under another one.
pub(crate) fn forked(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    if let Some(replica) = document.own.take() {
        cx.outbox.push(Output::Forked {
            document: document.name.clone(),
            replica,
        });
    }
}

/// Whether a delta says something else of a change than was said before, or follows on one that did.
/// Then nothing more of that replica is taken from them until they open the document anew, under
/// another id. Another relay hears of it too, but stands for all its clients.
pub(crate) fn is_conflict(
    cx: &mut Context,
    link: LinkId,
    key: DocumentKey,
    delta: &Delta,
    bytes: &[u8],
) -> bool {
    let mesh = cx.mesh_link(link).is_some();
    let document = cx.documents.get_mut(key).filter(|_| RELAY);
    let Some(document) = document.filter(|_| cx.config.role() == Role::Relay) else {
        return false;
    };
    let Some(peer) = document.peers.get_mut(&link) else {
        return false;
    };
    let known = document.version.includes(delta.to());
    let found = known
        .then(|| document.fingerprints.contradicted(delta, bytes))
        .flatten();
    if found.is_some() && !mesh {
        peer.conflict = found;
    }
    let follows = |replica| delta.to().get(replica) > 0;
    if found.is_some() || peer.conflict.is_some_and(follows) {
        cx.reject(link, key, ErrorCode::DotConflict, 0);
        return true;
    }
    false
}
