//! Catch-up from storage. After any gap, congestion or reconnect, the node loads the changes that follow
//! the peer's version.

use std::sync::Arc;

use driftwood_crdt::{Delta, Dot, DotSet, VersionVector};

use crate::algo::peer_version::PeerVersion;
use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::replication::packing::Outgoing;
use crate::replication::{acks, sealing, transfer, uplink};
use crate::state::context::Context;
use crate::state::header_compression::{HeaderTable, LastWrite};
use crate::state::key_history::Operation;
use crate::state::outgoing::{ResumableUpload, Transfer};
use crate::state::peer::Loading;
use crate::state::sealed_log::KeyCheck;

/// The maximum number of previously requested tombstones that a new tombstone request includes again.
const ASKED_MAX: usize = 4_096;

/// Queues a storage read if the peer lacks changes.
pub(crate) fn schedule(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let role = cx.config.role();
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let Some(peer) = document.peers.get(&link) else {
        return;
    };
    if document.open && peer.needs(document.sendable(role)) {
        if let Some(session) = cx.links.get_mut(&link) {
            session.queue.insert(key);
            start_loads(cx, link);
        }
    } else if RELAY {
        document.share(link);
    }
}

/// Starts the link's queued storage reads, up to its concurrency limit.
pub(crate) fn start_loads(cx: &mut Context, link: LinkId) {
    let role = cx.config.role();
    let sending = transfer::held_bytes(cx, link);
    let Some(session) = cx.links.get_mut(&link) else {
        return;
    };
    let budget = cx.download_budget.as_deref_mut().filter(|_| RELAY);
    let mut budget = budget.and_then(|budget| Some((budget, session.user()?)));
    if let Some((budget, user)) = &mut budget {
        budget.set_sending(link, user.clone(), sending as u64);
    }
    if sending > cx.config.limits.delta_bytes {
        return;
    }
    while !session.is_busy() && session.loads < cx.config.limits.loads {
        let mut queue = session.queue.iter();
        let next = queue.find(|&&key| !session.is_stream_congested(key));
        let Some(key) = next.copied() else {
            break;
        };
        session.queue.remove(&key);
        let Some(document) = cx.documents.get_mut(key) else {
            continue;
        };
        // Skip a document whose storage read is still running: that read schedules the next one when it ends.
        let due = document
            .peers
            .get(&link)
            .is_some_and(|peer| peer.needs(document.sendable(role)));
        let Some(peer) = document.peers.get_mut(&link).filter(|_| due) else {
            continue;
        };
        let Some(mut since) = peer.theirs.as_ref().map(PeerVersion::version) else {
            continue;
        };
        if let Some(log) = &mut peer.sealed {
            // Only an unreadable record lets a reseal pass a hold, and it may be anywhere in the log.
            let checks_all = document.overwrites
                && !since.is_empty()
                && cx.keyring.holds(&document.name, Operation::Seal);
            let needs_check = match log.key_check {
                KeyCheck::Due if checks_all => log.is_verified.then_some(true),
                KeyCheck::Due => sealing::needs_key_check(&cx.keyring, &document.name, log, &since),
                _ => None,
            };
            if needs_check == Some(false) {
                log.key_check = KeyCheck::Passed;
            } else if needs_check == Some(true) {
                (log.key_check, log.unchecked) = (KeyCheck::Running, VersionVector::new());
                let version = if checks_all {
                    log.unchecked.clone_from(&since);
                    VersionVector::new()
                } else {
                    sealing::version_for_key_check(&document.version, &since, document.own)
                };
                let channel = key;
                cx.outputs.send(link, &Message::Gap { channel, version });
            }
            if !log.is_verified || log.key_check != KeyCheck::Passed {
                continue;
            }
            log.loads_state = !since.is_empty() && log.wants_state(cx.config.node);
            if log.loads_state {
                since = VersionVector::new();
            }
        }
        if let Some((budget, user)) = &mut budget
            && !budget.start_load(link, user.clone(), session.loads, document.size.bytes)
        {
            session.queue.insert(key);
            break;
        }
        let anchors = std::mem::take(&mut peer.anchors);
        peer.loading = Some(Loading::Fresh);
        session.loads += 1;
        cx.outputs.push(Output::Load {
            link,
            document: document.name.clone(),
            since,
            anchors,
        });
    }
}

/// Sends the deltas that were read from storage for a peer. Each is checked against the peer's current version, which may
/// have advanced during the read.
pub(crate) fn loaded(cx: &mut Context, link: LinkId, name: &DocumentName, deltas: &[Arc<[u8]>]) {
    // A storage read that started before the peer closed the document is still useful if the peer has reopened it.
    let made_room = RELAY && was_abandoned(cx, link, name);
    send_loaded(cx, link, name, deltas);
    if made_room {
        start_loads(cx, link);
    }
}

fn send_loaded(cx: &mut Context, link: LinkId, name: &DocumentName, deltas: &[Arc<[u8]>]) {
    let Some(key) = cx.documents.key(name) else {
        return;
    };
    let Some(session) = cx.links.get_mut(&link) else {
        return;
    };
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let Some(peer) = document.peers.get_mut(&link) else {
        return;
    };
    let loading = peer.loading.take();
    if loading.is_some() {
        session.loads -= 1;
    }
    // If the peer requested tombstones after this storage read started, the result lacks them and is discarded.
    let mut outdated = !peer.anchors.is_empty();
    let flushed = loading == Some(Loading::Outdated);
    let deltas = if outdated { &[] } else { deltas };
    let max = cx.config.limits.large_delta_bytes();
    let seals = session.kind == LinkKind::Up && cx.keyring.is_encrypted(name.as_str());
    let (mut progress, mut too_large, mut refusal) = (false, false, None);
    for bytes in deltas {
        let Some(theirs) = &peer.theirs else {
            break;
        };
        // Decode only the delta's version range: it was validated before it was stored, and storage has checksums.
        let Ok((from, to)) = Delta::span(bytes) else {
            cx.outputs
                .problem(Some(name), None, ErrorCode::StoreCorrupt, 0);
            break;
        };
        if theirs.includes(&to) {
            continue;
        }
        if !theirs.includes(&from) {
            break;
        }
        let mut record = None;
        if seals {
            let log = peer.sealed.get_or_insert_default();
            log.note_upload(&theirs.version(), &to, document.own);
            match sealing::seal(&cx.keyring, name, log, bytes, true) {
                Ok(sealed) => (outdated, record) = (sealed.is_none(), sealed),
                Err(error) => refusal = Some(error),
            }
            if record.is_none() {
                break;
            }
        }
        let bytes = record.as_ref().unwrap_or(bytes);
        if bytes.len() > max {
            too_large = true;
            break;
        }
        progress = true;
        let mut outgoing = Outgoing::new(bytes, &from, cx.config.limits.chunk_bytes);
        if let Some(frame) = outgoing.pack(peer, key) {
            cx.outputs.send_frame(link, Some(key), frame);
            peer.sent(&to, false);
            continue;
        }
        if bytes.len() > session.whole_bytes(&cx.config.limits) {
            let bytes = Arc::clone(bytes);
            let transfer = if session.kind == LinkKind::Up {
                let delta = ResumableUpload { bytes, from, to };
                delta.or_earlier(&mut document.resumable_upload, theirs, &document.version)
            } else {
                Transfer::new(bytes, to)
            };
            session.transfers.insert(key);
            // Stop at this large delta. The remaining deltas are read from storage again after its transfer.
            peer.transfer = Some(Box::new(transfer));
            break;
        }
        // Send the delta without header compression, so that reconnecting clients can share one cached frame.
        if let Some(step) = LastWrite::of(bytes, &to) {
            peer.headers_sent.note(step);
        }
        let frame = cx.frames.of(key, bytes);
        cx.outputs.send_frame(link, Some(key), frame);
        peer.sent(&to, session.is_mesh());
    }
    // If the read returned nothing that the peer needs, wait for the next flush. An immediate retry would loop.
    peer.stalled = !progress;
    if let Some(refusal) = refusal {
        sealing::refuse(cx, link, key, refusal);
    } else if too_large && cx.config.role() == Role::Relay {
        undeliverable(cx, link, key, max as u64);
    } else if too_large {
        cx.outputs
            .problem(Some(name), None, ErrorCode::LimitDelta, max as u64);
    }
    if progress {
        acks::send_owed(cx, key);
        transfer::resume_transfers(cx, link);
    }
    if progress || outdated || flushed {
        schedule(cx, link, key);
    }
    start_loads(cx, link);
}

/// Tells a peer that the relay cannot send it a document, and stops loading until it asks again.
pub(crate) fn undeliverable(cx: &mut Context, link: LinkId, key: DocumentKey, limit: u64) {
    let Some(peer) = cx.peer_mut(link, key) else {
        return;
    };
    peer.undeliverable = true;
    cx.reject(link, key, ErrorCode::UNDELIVERABLE, limit);
}

/// Frees the concurrency slot of a storage read whose document was closed meanwhile, and returns whether there was
/// such a read.
fn was_abandoned(cx: &mut Context, link: LinkId, name: &DocumentName) -> bool {
    let peer = cx
        .documents
        .by_name(name)
        .and_then(|it| it.peers.get(&link));
    let is_awaited = peer.is_some_and(|peer| peer.loading.is_some());
    let Some(session) = cx
        .links
        .get_mut(&link)
        .filter(|it| it.abandoned > 0 && !is_awaited)
    else {
        return false;
    };
    session.abandoned -= 1;
    session.loads -= 1;
    true
}

pub(crate) fn on_gap(cx: &mut Context, link: LinkId, channel: Channel, version: VersionVector) {
    let Some(key) = cx.key_of(link, channel) else {
        return;
    };
    uplink::lower_target(cx, link, key, &version);
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let peer = document.peers.get_mut(&link);
    if let Some(peer) = peer.filter(|it| it.withdrawal().is_none()) {
        if let Some((loading, theirs)) = peer.loading.as_mut().zip(peer.theirs.as_ref())
            && !version.includes(&theirs.version())
        {
            *loading = Loading::Outdated;
        }
        peer.theirs = Some(version.into());
        peer.undeliverable = false;
        peer.headers_sent = HeaderTable::default();
        transfer::end_transfer(cx, link, key);
        sealing::repeat_key_check(cx, link, key);
        schedule(cx, link, key);
        sealing::start_uploads(cx, key);
    }
}

/// Records the tombstones that a peer has requested. They are read from storage when the peer's following `Gap`
/// request arrives.
pub(crate) fn on_need_skeleton(cx: &mut Context, link: LinkId, channel: Channel, dots: Vec<Dot>) {
    let Some(key) = cx.key_of(link, channel) else {
        return;
    };
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    document.resumable_upload = None;
    if let Some(peer) = document.peers.get_mut(&link) {
        peer.anchors = dots;
    }
}

/// Requests garbage-collected tombstones from a peer, rate-limited like [`Context::report_gap`]. The request
/// includes those of earlier requests: a reply that lacks any needed tombstone is refused as a whole, so its other
/// tombstones are lost too.
pub(crate) fn request_tombstones(cx: &mut Context, link: LinkId, key: DocumentKey, dots: Vec<Dot>) {
    let document = cx.documents.get_mut(key);
    let Some(peer) = document.and_then(|document| document.peers.get_mut(&link)) else {
        return;
    };
    let asked = &mut peer.asked;
    let new: DotSet = dots.iter().copied().collect();
    asked.retain(|&dot| !new.contains(dot));
    asked.drain(..asked.len().saturating_sub(ASKED_MAX));
    asked.extend(dots);
    if peer.may_report(cx.now, cx.config.limits.gap_time) {
        let (channel, dots) = (key, peer.asked.clone());
        cx.outputs
            .send(link, &Message::NeedSkeleton { channel, dots });
        cx.report_gap(link, key);
    }
}

/// Requests the missing changes, with a `Gap` message, from every peer that is known to have changes that this node lacks.
pub(crate) fn request_missing(cx: &mut Context, key: DocumentKey) {
    let Some(document) = cx.documents.get(key) else {
        return;
    };
    let ahead = document.peers.iter().filter(|(_, peer)| {
        let theirs = peer.theirs.as_ref().filter(|_| peer.open_sent);
        theirs.is_some_and(|theirs| !document.version.includes(&theirs.version()))
    });
    for link in ahead.map(|(&link, _)| link).collect::<Vec<LinkId>>() {
        cx.send_gap(link, key);
    }
}

/// Tells every peer the version after a failed write. A peer may hold the lost changes without this relay knowing, and believe that
/// the relay has them.
pub(crate) fn report_rollback(cx: &mut Context, key: DocumentKey) {
    let peers = cx.documents.get(key).into_iter().flat_map(|it| &it.peers);
    let told = peers.filter(|(_, peer)| peer.open_sent && peer.theirs.is_some());
    for link in told.map(|(&link, _)| link).collect::<Vec<LinkId>>() {
        cx.send_gap(link, key);
    }
}
