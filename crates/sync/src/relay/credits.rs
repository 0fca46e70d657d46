//! Emits a [`Credit`] when a replica's new changes come from another uploader than its previous ones.

use std::sync::Arc;

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::credit::{Basis, Credit};
use crate::base::family;
use crate::base::hash::siphash;
use crate::base::ids::{DocumentKey, LinkId};
use crate::relay::recovery::RECOVERY_PERIOD;
use crate::state::context::Context;
use crate::state::document::Document;

/// A client that is connected to two relays reaches each of them directly and through the other, in any order. After this many
/// credits, a change from another relay therefore no longer ends the credit of the replica's owner.
const ALTERNATIONS_MAX: u64 = 16;

/// The most credits for one replica; the last one has no user. Without a limit, two users could make the relay store a credit with each change.
const SERIAL_MAX: u64 = 256;

/// Returns the credits for a delta that is about to be accepted, each with the unused replica ID to store it under.
/// `local_user` made the delta if it has no `origin`.
pub(crate) fn assign(
    cx: &mut Context,
    key: DocumentKey,
    to: &VersionVector,
    (origin, local_user): (Option<LinkId>, Option<&Arc<str>>),
) -> Vec<(ReplicaId, Arc<str>)> {
    let is_covered = |it: &&mut Document| {
        cx.credited
            .iter()
            .any(|prefix| it.name.as_str().starts_with(&**prefix))
    };
    let Some(document) = cx.documents.get_mut(key).filter(is_covered) else {
        return Vec::new();
    };
    let rights = origin.and_then(|link| cx.links.get(&link)?.rights.as_ref());
    let uploader = rights
        .filter(|it| !it.relay)
        .map(|it| &it.principal)
        .or(local_user);
    let rollback = document
        .recovery
        .as_ref()
        .and_then(|it| it.notes.rollback)
        .max(cx.rollback);
    // After a rollback of the store, an upload under a replica ID without an owner may be another user's lost work.
    let is_refilling = document.lost || rollback.is_some_and(|it| cx.now < it + RECOVERY_PERIOD);

    let declared = origin.and_then(|link| document.peers.get(&link)?.own);
    let is_own = |id| origin.is_none() || declared.is_some_and(|it| family::are_related(it, id));

    let (mut credits, nobody) = (Vec::new(), Arc::<str>::default());
    for (replica, _) in to.difference(&document.version) {
        let (basis, user) = match (uploader, document.authors.get(&replica)) {
            (None, _) => (Basis::Nobody, &nobody),
            (Some(user), Some(owner)) if owner != user => (Basis::Unsure, owner),
            (Some(user), Some(_)) => (Basis::Declared, user),
            (Some(user), None) if is_own(replica) => (Basis::Declared, user),
            (Some(user), None) if is_refilling => (Basis::Unsure, user),
            (Some(user), None) => (Basis::Uploaded, user),
        };
        let latest = document.credits.get(&replica);
        let serial = latest.map_or(1, |(it, _)| it.serial + 1);
        let (basis, user) = if serial < SERIAL_MAX {
            (basis, user)
        } else {
            (Basis::Nobody, &nobody)
        };
        let first = document.version.get(replica) + 1;
        let is_unchanged = match latest {
            None => basis == Basis::Nobody,
            // A restored backup can have the credit of changes that it lacks.
            Some((it, is_stored)) if !is_stored || it.first > first => false,
            Some((it, _)) if basis == Basis::Nobody && it.basis == Basis::Declared => {
                (ALTERNATIONS_MAX..SERIAL_MAX).contains(&serial)
            }
            Some((it, _)) => (it.basis, &it.user) == (basis, user),
        };
        if is_unchanged {
            continue;
        }
        let credit = Credit {
            replica,
            source: 0,
            serial,
            first,
            basis,
            user: Arc::clone(user),
        };
        let text = credit.encode();
        // A client that could predict the ID could claim it first.
        credits.push((
            ReplicaId::new(siphash(cx.config.secret().0, 0, text.as_bytes())),
            text,
        ));
        document.credits.insert(replica, (credit, true));
    }
    credits
}

/// Notes a credit that the store has.
pub(crate) fn restore(document: &mut Document, credit: Credit) {
    let latest = document.credits.get(&credit.replica);
    if credit.source == 0 && latest.is_none_or(|(it, _)| it.serial <= credit.serial) {
        document.credits.insert(credit.replica, (credit, true));
    }
}

/// Makes the next change of these replicas emit a credit, because the store may lack their latest one.
pub(crate) fn distrust(document: &mut Document, replicas: &[ReplicaId]) {
    for replica in replicas {
        if let Some((_, is_stored)) = document.credits.get_mut(replica) {
            *is_stored = false;
        }
    }
}

/// Like [`distrust`], for all replicas.
pub(crate) fn distrust_all(document: &mut Document) {
    let replicas: Vec<ReplicaId> = document.credits.keys().copied().collect();
    distrust(document, &replicas);
}
