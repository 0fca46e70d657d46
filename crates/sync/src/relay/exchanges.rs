//! Schedules a relay's read and append requests (`Exchange`) to a store that it shares with other relays.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::VersionVector;

use crate::base::deletion;
use crate::base::hash::{GOLDEN, mix};
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::protocol::shared::{Append, Exchange};
use crate::relay::admission::Admission;
use crate::state::context::Context;
use crate::state::document::Document;
use crate::state::shared::{Binding, Queued, Running, Tracking};

/// How often every tracked document is read, in case the announcement of a change was lost.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// When a client opens a document, a quota's cached usage is read again if it is at least this old.
const USAGE_AGE_AT_OPEN: Duration = Duration::from_secs(1);

/// The most documents in one batch.
const BATCH_DOCUMENTS_MAX: usize = 512;

/// The size limit of a record, and of a batch. A larger delta is appended alone.
const BATCH_BYTES: usize = 1 << 20;

/// With fewer replica IDs than this left in a document, a record with a new ID is appended only if this relay has read the
/// whole log. Otherwise two relays could both take the last ID, and no replica could merge the log.
const REPLICAS_MARGIN: usize = 1_024;

/// Returns a document's key, and starts to track the document if necessary.
pub(crate) fn track(cx: &mut Context, name: &DocumentName) -> DocumentKey {
    let key = cx.documents.key(name);
    let key = key.unwrap_or_else(|| cx.documents.add(name.clone()));
    if let Some(document) = cx.documents.get_mut(key) {
        document.tracking.get_or_insert_default();
    }
    key
}

/// Applies `change` to a document's shared-store state, and queues the read or append that the document then needs.
pub(crate) fn update(cx: &mut Context, key: DocumentKey, change: impl FnOnce(&mut Tracking)) {
    let tracking = cx.documents.get_mut(key).and_then(Document::tracking_mut);
    let (Some(store), Some(tracking)) = (&mut cx.shared, tracking) else {
        return;
    };
    change(tracking);
    if tracking.running.is_some() {
        return;
    }
    if tracking.wants_write() {
        if !std::mem::replace(&mut tracking.in_writes, true) {
            store.writes.push_back(key);
        }
    } else if tracking.wants_read() && !std::mem::replace(&mut tracking.in_reads, true) {
        store.reads.push_back(key);
    }
}

/// Queues an accepted delta for the document's next record.
pub(crate) fn enqueue(
    cx: &mut Context,
    key: DocumentKey,
    (from, to): (&VersionVector, &VersionVector),
    delta: Arc<[u8]>,
    (origin, is_judged): (Option<LinkId>, bool),
    (credits, local_user): (Vec<Binding>, Option<Arc<str>>),
) {
    let mut queued = Queued {
        delta,
        from: from.clone(),
        to: to.clone(),
        origin,
        claim: None,
        credits,
        local_user,
        condition: None,
        is_judged,
        accepted: cx.now,
    };
    if let Some(store) = &mut cx.shared {
        store.queued_bytes += queued.cost();
    }
    update(cx, key, |tracking| {
        queued.claim = tracking.claim.take();
        tracking.queue.push_back(queued);
    });
}

/// Removes up to `count` deltas from the front of a document's queue.
pub(crate) fn dequeue(cx: &mut Context, key: DocumentKey, count: usize) -> Vec<Queued> {
    let tracking = cx.documents.get_mut(key).and_then(Document::tracking_mut);
    let (Some(store), Some(Tracking { queue, .. })) = (&mut cx.shared, tracking) else {
        return Vec::new();
    };
    let taken: Vec<Queued> = queue.drain(..count.min(queue.len())).collect();
    store.queued_bytes -= taken.iter().map(Queued::cost).sum::<usize>();
    taken
}

pub(crate) fn take_writes(cx: &mut Context, admission: &mut Admission) -> Vec<Exchange> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while batch.len() < BATCH_DOCUMENTS_MAX && bytes < BATCH_BYTES {
        let Some(store) = &mut cx.shared else { break };
        let Some(key) = store.writes.pop_front() else {
            break;
        };
        let Some(document) = cx.documents.get_mut(key) else {
            continue;
        };
        store.stamps += 1;
        let stamp = mix(mix(cx.config.node.0).wrapping_add(store.stamps.wrapping_mul(GOLDEN)));
        let append = next_record(document, stamp, cx.config.limits.replicas);
        if let Some(tracking) = document.tracking_mut() {
            tracking.in_writes = false;
        }
        if let Some(append) = append {
            bytes += append.deltas.iter().map(|it| it.len()).sum::<usize>();
            batch.extend(start(cx, admission, key, Some(append)));
        }
    }
    batch
}

pub(crate) fn take_reads(cx: &mut Context, admission: &mut Admission) -> Vec<Exchange> {
    let mut batch = Vec::new();
    while batch.len() < BATCH_DOCUMENTS_MAX {
        let Some(store) = &mut cx.shared else { break };
        let wanted = store.reads.pop_front();
        let Some(key) = wanted.or_else(|| store.polls.pop()) else {
            break;
        };
        let Some(tracking) = cx.documents.get_mut(key).and_then(Document::tracking_mut) else {
            continue;
        };
        tracking.in_reads &= wanted.is_none();
        // A pending write also reads the log, so it needs no separate read.
        if !tracking.wants_write() && (wanted.is_none() || tracking.wants_read()) {
            batch.extend(start(cx, admission, key, None));
        }
    }
    batch
}

/// Builds the next log record from the pending recovery notes and the deltas at the front of the queue.
fn next_record(document: &Document, stamp: u64, replicas_max: usize) -> Option<Append> {
    let Tracking { queue, notes, .. } = document.tracking().filter(|it| it.wants_write())?;
    let is_conditional = queue.front().is_some_and(Queued::is_exact);
    let (mut deltas, mut owners, mut raises) = (Vec::new(), Vec::new(), VersionVector::new());
    let (mut bytes, mut is_judged) = (0, false);
    for queued in queue {
        bytes += queued.delta.len();
        if !deltas.is_empty() && (is_conditional || bytes > BATCH_BYTES) {
            break;
        }
        deltas.push(Arc::clone(&queued.delta));
        owners.extend(queued.claim.clone());
        owners.extend(queued.credits.iter().cloned());
        raises.merge(&queued.to);
        is_judged |= queued.is_judged;
    }
    owners.extend(notes.iter().map(|it| (it.id, it.note.encode())));
    // A record that holds a client's report of lost changes (see `recovery`) is appended only if this relay has read
    // the whole log, because an unread record may hold those changes.
    let has_testimony = notes.iter().any(|it| it.note.is_testimony());
    let mut version = document.durable.clone();
    version.merge(&raises);
    let takes_scarce_id =
        version.len() > document.durable.len() && version.len() + REPLICAS_MARGIN > replicas_max;
    Some(Append {
        stamp,
        erases: deltas
            .iter()
            .any(|delta| deletion::removes_stored_content(delta)),
        deltas,
        raises,
        owners,
        exact: is_conditional || is_judged || takes_scarce_id || has_testimony,
        digest: version.digest(),
        deleted: deletion::is_deleted(&version),
    })
}

/// Starts a store request for a document, unless one is already running.
fn start(
    cx: &mut Context,
    admission: &mut Admission,
    key: DocumentKey,
    append: Option<Append>,
) -> Option<Exchange> {
    let document = cx.documents.get_mut(key)?;
    let name = document.name.clone();
    let tracking = document.tracking_mut().filter(|it| it.running.is_none())?;
    let usage_age = if tracking.waiters.is_empty() {
        // Shorter than the poll interval, so that every poll reads the quota usage again.
        POLL_INTERVAL / 2
    } else {
        USAGE_AGE_AT_OPEN
    };
    tracking.running = Some(Running {
        deltas: append.as_ref().map_or(0, |it| it.deltas.len()),
        // This request is the one that stores the pending recovery notes (evidence of lost changes), if there are any.
        notes: tracking.notes.clone(),
        waiters: std::mem::take(&mut tracking.waiters),
        hinted: std::mem::take(&mut tracking.hinted),
    });
    let usage = admission.usage_mut();
    Some(Exchange {
        quotas: usage.map_or_else(Vec::new, |it| it.take_outdated(&name, cx.now, usage_age)),
        document: name,
        cursor: tracking.cursor,
        append,
    })
}

/// Queues a failed store request again. Its record may have been committed anyway, but appending a delta twice is
/// harmless.
pub(crate) fn retry(cx: &mut Context, admission: &mut Admission, key: DocumentKey) {
    // The failed request may have asked for the usage of the document's quotas, so the retry must ask again.
    if let (Some(usage), Some(document)) = (admission.usage_mut(), cx.documents.get(key)) {
        usage.expire(&document.name);
    }
    update(cx, key, |tracking| {
        if let Some(mut running) = tracking.running.take() {
            tracking.waiters.opens.append(&mut running.waiters.opens);
            tracking.waiters.tickets.extend(running.waiters.tickets);
            tracking.waiters.loads.extend(running.waiters.loads);
            tracking.hinted = tracking.hinted.max(running.hinted);
        }
    });
}
