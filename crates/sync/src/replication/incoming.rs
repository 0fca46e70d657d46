//! Resumption and expiry of incoming large deltas.

use crate::algo::reassembly::{Reassembly, TransferId};
use crate::algo::timer::Alarm;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::protocol::input::LinkKind;
use crate::state::context::Context;

/// Moves an incomplete upload from a reconnected client's old link to its new one, without waiting for the old
/// link to time out.
pub(crate) fn take_over(
    cx: &Context,
    reassembly: &mut Reassembly,
    link: LinkId,
    subject: &TransferId,
) {
    let client_of = |link| {
        cx.links
            .get(&link)
            .filter(|it| it.kind == LinkKind::Down)?
            .remote
    };
    let is_theirs = |other| client_of(link).is_some_and(|it| client_of(other) == Some(it));
    reassembly.release(subject, |other| other != link && is_theirs(other));
}

/// Requests the missing changes from the senders that had to wait.
pub(crate) fn resume_waiting(cx: &mut Context, reassembly: &mut Reassembly) {
    for (link, key) in reassembly.waiting() {
        request_again(cx, link, key);
    }
}

pub(crate) fn request_again(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    if document.peers.contains_key(&link) && cx.links.contains_key(&link) {
        cx.send_gap(link, key);
    }
}

/// Detaches a link from a document's incoming transfer.
pub(crate) fn transfers_lost(
    cx: &mut Context,
    reassembly: &mut Reassembly,
    link: LinkId,
    document: &DocumentName,
    key: DocumentKey,
) {
    if reassembly.lose(link, document, key) {
        // Another sender of the same delta, which had to wait for this link, can now continue the transfer.
        resume_waiting(cx, reassembly);
        arm_assembly(cx, reassembly);
    }
}

pub(crate) fn assembly_alarm(cx: &mut Context, reassembly: &mut Reassembly) {
    let stalled = reassembly.expire(cx.now, &cx.config.limits);
    if !stalled.is_empty() {
        resume_waiting(cx, reassembly);
    }
    for (link, document) in stalled {
        if let Some(key) = cx.documents.key(&document) {
            request_again(cx, link, key);
        }
    }
    arm_assembly(cx, reassembly);
}

pub(crate) fn arm_assembly(cx: &mut Context, reassembly: &Reassembly) {
    let deadline = reassembly.deadline(&cx.config.limits);
    cx.timers.set(Alarm::Reassembly, deadline);
}
