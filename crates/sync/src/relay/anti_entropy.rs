//! Anti-entropy between relays.
//!
//! Each relay polls the other's change feed on connecting and every minute. An equal digest proves that a document
//! is durable on the peer; any other document is opened or requested again. When a relay has no saved position in
//! the other's feed, and also once an hour, relays run set reconciliation (`reconcile`), or read the whole feed if
//! that is cheaper.

use driftwood_crdt::VersionVector;

use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, LinkId, NodeId};
use crate::protocol::message::{FeedPage, Message};
use crate::relay::change_feed::Feed;
use crate::relay::notice::Notices;
use crate::relay::purge::Purges;
use crate::relay::reconcile;
use crate::replication::{acks, opens};
use crate::state::context::Context;

/// Another relay's change feed request is not answered while this many storage reads are queued for it.
const QUEUE_MAX: usize = 256;

fn same(digest: u64, versions: [&VersionVector; 2]) -> Option<VersionVector> {
    versions
        .into_iter()
        .find(|version| !version.is_empty() && version.digest() == digest)
        .cloned()
}

/// Starts replication with a relay that has completed the handshake.
pub(crate) fn join_mesh(
    cx: &mut Context,
    feed: &Feed,
    purges: &Purges,
    notices: &Notices,
    link: LinkId,
) {
    if !RELAY {
        return;
    }
    cx.mesh.insert(link);
    purges.send_digest(cx, link);
    notices.replay_notices(cx, link);
    let remote = cx.links.get(&link).and_then(|session| session.remote);
    let second = cx.links.iter().any(|(&other, session)| {
        other != link && session.is_mesh() && session.pushes() && session.remote == remote
    });
    if second {
        let due = cx.now + cx.config.limits.audit_time;
        if let Some(session) = cx.links.get_mut(&link) {
            session.standby = true;
            session.exchange().due = Some(due);
        }
    } else {
        start_exchange(cx, feed, link);
    }
}

/// After a link to the relay `remote` has closed, promotes a redundant second link to that relay, if there is one.
pub(crate) fn promote_standby(cx: &mut Context, feed: &Feed, remote: Option<NodeId>) {
    if !RELAY || remote.is_none() {
        return;
    }
    let standby = cx
        .links
        .iter_mut()
        .find(|(_, link)| link.standby && link.remote == remote);
    if let Some((&link, session)) = standby {
        session.standby = false;
        start_exchange(cx, feed, link);
        cx.arm_link(link);
    }
}

/// Resumes reading the other relay's change feed from the saved position. Without one, starts a comparison of all
/// documents.
fn start_exchange(cx: &mut Context, feed: &Feed, link: LinkId) {
    let due = cx.now + cx.config.limits.audit_time;
    let Some(session) = cx.links.get_mut(&link) else {
        return;
    };
    let cursor = session.remote.and_then(|remote| feed.cursor(remote));
    match cursor {
        Some(after) => request_feed(cx, feed, link, after),
        None if session.initiates(cx.config.node) => start_reconciliation(cx, feed, link),
        // The other relay starts the comparison, so only schedule the next poll.
        None => session.exchange().due = Some(due),
    }
}

/// Starts set reconciliation, or requests the whole feed if there are few documents.
fn start_reconciliation(cx: &mut Context, feed: &Feed, link: LinkId) {
    if feed.len() < cx.config.limits.survey_min {
        return request_feed(cx, feed, link, 0);
    }
    if let Some(session) = cx.links.get_mut(&link) {
        session.exchange().survey_due = None;
        session.exchange().survey = Some(Box::default());
        let (from, number) = (0, 0);
        cx.outputs.send(link, &Message::Survey { from, number });
    }
}

/// Requests the feed entries above `after`.
pub(crate) fn request_feed(cx: &mut Context, feed: &Feed, link: LinkId, after: u64) {
    let Some(session) = cx.links.get_mut(&link) else {
        return;
    };
    let seen = session.remote.map(|remote| feed.seen(remote));
    session.exchange().seen = seen.unwrap_or_default();
    session.exchange().due = None;
    session.exchange().asked = Some(after);
    session.exchange().differed = None;
    cx.outputs.send(link, &Message::Since { after });
}

pub(crate) fn on_since(cx: &mut Context, feed: &Feed, link: LinkId, after: u64) {
    let own = cx.config.node;
    let Some(session) = cx.mesh_link(link) else {
        return;
    };
    session.exchange().to_answer = Some(after);
    let (remote, initiates) = (session.remote, session.initiates(own));
    send_feed(cx, feed, link);
    // Request the peer's whole change feed if the peer has requested all of ours, or if we have no saved position in
    // its feed. Two relays can have two links, one active and one as a backup. Send our request on the active link,
    // even if the peer's request arrived on the backup.
    let known = remote.is_some_and(|remote| feed.cursor(remote).is_some());
    let mut links = cx.links.iter();
    let first = links.find(|(_, it)| it.remote == remote && it.is_mesh() && it.pushes());
    let Some((&link, first)) = first.filter(|_| !initiates) else {
        return;
    };
    if first.exchange.as_ref().is_none_or(|it| it.asked.is_none()) && (after == 0 || !known) {
        request_feed(cx, feed, link, 0);
    }
}

/// Answers a pending feed request unless the link is busy.
pub(crate) fn send_feed(cx: &mut Context, feed: &Feed, link: LinkId) {
    let Some(session) = cx.links.get_mut(&link).filter(|_| RELAY) else {
        return;
    };
    if session.is_busy() || session.queue.len() >= QUEUE_MAX {
        return;
    }
    let exchange = session.exchange.as_mut();
    if let Some(after) = exchange.and_then(|it| it.to_answer.take()) {
        let changes = feed.changes(cx, after);
        cx.outputs.send(link, &Message::Changes(changes));
    }
}

pub(crate) fn on_changes(
    cx: &mut Context,
    feed: &mut Feed,
    purges: &Purges,
    link: LinkId,
    changes: FeedPage,
) -> Result<(), ErrorCode> {
    let limits = &cx.config.limits;
    let (due, survey_due) = (cx.now + limits.audit_time, cx.now + limits.survey_time);
    let Some(session) = cx.mesh_link(link) else {
        return Ok(());
    };
    let Some(remote) = session.remote else {
        return Ok(());
    };
    if session.exchange().asked != Some(changes.after) {
        return Ok(());
    }
    let seen = session.exchange().seen;
    if changes.upto < changes.after || !changes.more && changes.upto < seen {
        return on_feed_regression(cx, feed, link, remote);
    }
    let mut differed = session.exchange().differed;
    let standby = session.standby;
    if standby {
        // This is a backup link. The feed entries are processed on the active link to the same relay.
        session.exchange().asked = None;
        session.exchange().due = Some(due);
    }
    feed.see(remote, changes.upto);
    if standby {
        cx.arm_link(link);
        return Ok(());
    }
    for listed in changes.documents {
        if purges.is_purged(&listed.document) {
            // This relay has purged the document. Do not advance the saved feed position past it until both relays
            // agree on the purge.
            differed.get_or_insert(listed.number - 1);
            continue;
        }
        let key = cx
            .documents
            .key(&listed.document)
            .unwrap_or_else(|| cx.documents.add(listed.document));
        let Some(document) = cx.documents.get_mut(key) else {
            continue;
        };
        document.open |= cx.config.role() == Role::Relay;
        if let Some(version) = same(listed.digest, [&document.durable, &document.version]) {
            acks::saved_elsewhere(cx, key, &version);
        } else {
            differed.get_or_insert(listed.number - 1);
            differs(cx, link, key);
        }
    }
    let Some(session) = cx.links.get_mut(&link) else {
        return Ok(());
    };
    let initiates = session.initiates(cx.config.node);
    session.exchange().differed = differed;
    if changes.more {
        let after = changes.upto;
        session.exchange().asked = Some(after);
        cx.outputs.send(link, &Message::Since { after });
        return Ok(());
    }
    session.exchange().asked = None;
    session.exchange().due = Some(due);
    session.exchange().is_compared = true;
    if initiates {
        session.exchange().survey_due.get_or_insert(survey_due);
    }
    feed.set_cursor(remote, differed.unwrap_or(changes.upto));
    cx.arm_link(link);
    Ok(())
}

/// Handles a relay whose change feed position has gone backwards. If there are two links to that node ID, a
/// running process was cloned, which is an error. Otherwise the process was rolled back, and the comparison of
/// documents restarts.
fn on_feed_regression(
    cx: &mut Context,
    feed: &mut Feed,
    link: LinkId,
    remote: NodeId,
) -> Result<(), ErrorCode> {
    let mut links = cx.links.iter();
    let twin = links.any(|(&other, it)| other != link && it.remote == Some(remote));
    if twin {
        Err(ErrorCode::NodeIdClash)
    } else {
        feed.forget(remote);
        request_feed(cx, feed, link, 0);
        Ok(())
    }
}

/// Runs the due anti-entropy timers.
pub(crate) fn exchange_alarm(cx: &mut Context, feed: &Feed, purges: &Purges, link: LinkId) {
    let now = cx.now;
    let Some(session) = cx.links.get_mut(&link).filter(|_| RELAY) else {
        return;
    };
    let remote = session.remote;
    let cursor = match (session.standby, remote) {
        // A backup link to a relay polls only to check that the relay's change feed position has not gone backwards.
        (true, Some(remote)) => Some(feed.seen(remote)),
        _ => remote.and_then(|remote| feed.cursor(remote)),
    };
    let Some(exchange) = &mut session.exchange else {
        return;
    };
    let ask = exchange.due.take_if(|at| now >= *at).is_some();
    let survey = exchange.survey_due.take_if(|at| now >= *at).is_some();
    if ask {
        let cursor = cursor.or(exchange.reconciled.take());
        purges.send_digest(cx, link);
        request_feed(cx, feed, link, cursor.unwrap_or(0));
    }
    if survey {
        start_reconciliation(cx, feed, link);
    }
    reconcile::confirm(cx, feed, link);
}

/// Syncs a document whose version differs on the other relay: opens it, or requests the missing changes if it is
/// already open.
pub(crate) fn differs(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let peer = cx.documents.get(key);
    let peer = peer.and_then(|document| document.peers.get(&link));
    if peer.is_some_and(|peer| peer.is_subscribed()) {
        cx.report_gap(link, key);
    } else {
        opens::open_once(cx, link, key);
    }
}
