//! The relay's check of timestamps.
//!
//! A delta that is dated too far ahead is refused, so that a device with a wrong clock is told. Its changes keep their
//! timestamps for good. The relay therefore accepts them once the client has stated a time that is no longer ahead.

use driftwood_crdt::{Delta, Timestamp, VersionVector};

use crate::base::config::Role;
use crate::base::ids::{DocumentKey, LinkId};
use crate::base::time::Time;
use crate::state::context::Context;

/// A delta with new changes of more replicas than this is judged by all of its timestamps, because each replica costs one
/// pass over the delta.
const REPLICAS_SEARCHED_MAX: usize = 16;

fn time_of(stamp: Option<Timestamp>) -> Time {
    Time::from_millis(stamp.map_or(0, Timestamp::millis))
}

/// The latest timestamp of the replicas for which a delta has changes beyond `known`.
fn latest_new(delta: &Delta, known: &VersionVector) -> Time {
    let authors: Vec<_> = delta.to().difference(known).collect();
    if authors.len() > REPLICAS_SEARCHED_MAX {
        return time_of(delta.max_stamp());
    }
    let stamps = authors
        .iter()
        .map(|&(author, _)| delta.max_stamp_of(author));
    time_of(stamps.max().flatten())
}

/// Whether a client's delta has a timestamp too far in the future; if so, arranges to request the delta again later.
/// Deltas from relays are exempt, because they were already acknowledged.
pub(crate) fn is_ahead(cx: &mut Context, link: LinkId, key: DocumentKey, delta: &Delta) -> bool {
    if cx.config.role() == Role::Client {
        return false;
    }
    let session = cx.links.get_mut(&link).filter(|it| !it.is_mesh());
    let (Some(session), Some(document)) = (session, cx.documents.get(key)) else {
        return false;
    };
    let tolerance = cx.config.limits.clock_ahead;
    let limit = cx.now.max(session.excused_stamp) + tolerance;
    if time_of(delta.max_stamp()) <= limit {
        return false;
    }
    // A whole state repeats the future timestamps that the relay has accepted from other clients.
    let stamp = latest_new(delta, &document.version);
    if stamp <= limit {
        return false;
    }
    session.refused_stamp = session.refused_stamp.max(stamp);
    let taken_at = cx.now + (stamp - (cx.now + tolerance));
    session.early = Some(session.early.map_or(taken_at, |at| at.min(taken_at)));
    cx.arm_link(link);
    true
}

/// Handles a client's statement of its time. If that is not too far ahead, the refused deltas are requested again.
pub(crate) fn on_client_time(cx: &mut Context, link: LinkId, time: Time) {
    let is_right = time <= cx.now + cx.config.limits.clock_ahead;
    let session = cx.links.get_mut(&link);
    if let Some(session) = session.filter(|it| is_right && it.refused_stamp > it.excused_stamp) {
        session.excused_stamp = session.refused_stamp;
        session.early = Some(cx.now);
        cx.arm_link(link);
    }
}
