//! Detection of two writers that share a replica ID.
//!
//! A compact delta has exactly one encoding, so two that span the same versions must be identical. While
//! a document is open, a relay keeps a fingerprint of each replica's last compact delta, and a mismatch
//! reveals a fork. A client also detects a fork when a peer has more of its replica's changes than it
//! has itself.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};

use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, LinkId};
use crate::protocol::output::Output;
use crate::state::context::Context;

/// On a relay, records the fingerprint (version range and hash) of a new delta.
pub(crate) fn record_fingerprint(
    cx: &mut Context,
    key: DocumentKey,
    delta: &Delta,
    bytes: &Arc<[u8]>,
) {
    if cx.config.role() == Role::Relay
        && let Some(document) = cx.documents.get_mut(key)
    {
        document.fingerprints.note(delta, bytes);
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

/// Reports once that the local replica ID was reused.
pub(crate) fn forked(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    if let Some(replica) = document.own.take() {
        cx.outputs.push(Output::Forked {
            document: document.name.clone(),
            replica,
        });
    }
}

/// Refuses a delta that conflicts with a known change, or that depends on a conflicting one. Returns whether it was
/// refused.
///
/// If a client sent the conflict, its further changes under that replica ID are refused until it reopens the document. A
/// sending relay only receives the error, because it forwards the changes of many clients.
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
