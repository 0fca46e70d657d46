//! Sending of large deltas as resumable byte ranges.
//!
//! The sender offers the first bytes and waits. The receiver answers with the offset that it already
//! holds, and the congestion window then paces the rest. Small deltas may overtake a transfer.

use crate::base::ids::{Channel, DocumentKey, LinkId};
use crate::protocol::message::{Message, Part};
use crate::replication::{acks, catch_up};
use crate::state::context::Context;
use crate::state::outgoing::Transfer;

/// The number of parts of large deltas that one call of `resume_transfers` sends.
const STEP_PARTS: usize = 2;
/// The length of the first part, the *offer*. It is small because every reconnect repeats it for each document.
const OFFER_BYTES: usize = 64;

/// A document's outgoing transfer on a link.
fn transfer(cx: &Context, link: LinkId, key: DocumentKey) -> Option<&Transfer> {
    let peer = cx.documents.get(key)?.peers.get(&link)?;
    peer.transfer.as_deref()
}

fn transfer_mut(cx: &mut Context, link: LinkId, key: DocumentKey) -> Option<&mut Transfer> {
    let peer = cx.documents.get_mut(key)?.peers.get_mut(&link)?;
    peer.transfer.as_deref_mut()
}

/// All outgoing transfers on a link.
fn running(cx: &Context, link: LinkId) -> impl Iterator<Item = (DocumentKey, &Transfer)> {
    let session = cx.links.get(&link).into_iter();
    let keys = session.flat_map(|session| &session.transfers);
    keys.filter_map(move |&key| Some((key, transfer(cx, link, key)?)))
}

/// The memory that a link's transfers hold.
pub(crate) fn held_bytes(cx: &Context, link: LinkId) -> usize {
    running(cx, link).map(|(_, it)| it.bytes.len()).sum()
}

/// Sends only a few parts of the link's large deltas, so that the I/O layer can report congestion in between. Each
/// acknowledgement from the receiver calls this again.
pub(crate) fn resume_transfers(cx: &mut Context, link: LinkId) {
    let flow = cx.links.get_mut(&link).and_then(|it| it.flow.as_mut());
    for key in flow.map_or_else(Vec::new, |flow| flow.expire(cx.now)) {
        if let Some(transfer) = transfer_mut(cx, link, key) {
            // A part was not acknowledged in time, so pause this transfer until the receiver answers.
            transfer.granted = transfer.sent.max(1);
        }
    }
    let mut left = STEP_PARTS * cx.config.limits.part_bytes.max(1);
    while let Some(key) = next_transfer(cx, link).filter(|_| left > 0) {
        let Some(answered) = send_part(cx, link, key) else {
            return;
        };
        left = left.saturating_sub(answered);
    }
}

/// Picks the next transfer to send: first those that have not started, then the one with the fewest remaining bytes.
fn next_transfer(cx: &Context, link: LinkId) -> Option<DocumentKey> {
    let session = cx.links.get(&link)?;
    let transfers = running(cx, link);
    let free = transfers.filter(|&(key, _)| !session.is_busy_with(key));
    let ranks = free.filter_map(|(key, transfer)| Some((transfer.rank()?, key)));
    ranks.min().map(|(_, key)| key)
}

/// Sends one part of a large delta. Returns the number of bytes that it adds to the congestion window, or `None` if the
/// window is full.
fn send_part(cx: &mut Context, link: LinkId, key: DocumentKey) -> Option<usize> {
    let session = cx.links.get_mut(&link)?;
    let peer = cx.documents.get_mut(key)?.peers.get_mut(&link)?;
    let (transfer, flow) = (peer.transfer.as_mut()?, session.flow());
    let (start, total) = (transfer.sent, transfer.bytes.len());
    let most = match start {
        0 => OFFER_BYTES,
        _ => flow.room()?,
    };
    let end = total.min(start + most.min(cx.config.limits.part_bytes.max(1)));
    let part = Part {
        channel: key,
        hash: transfer.hash,
        total: total as u64,
        offset: start as u64,
        bytes: transfer.bytes[start..end].into(),
    };
    cx.outputs.send(link, &Message::Part(part));
    transfer.sent = end;
    if end < total {
        // The small first part of a transfer does not count towards the congestion window, because the receiver
        // may never answer it.
        let len = if start == 0 { 0 } else { end - start };
        flow.sent(key, (end, len), cx.now);
        return Some(len);
    }
    let transfer = peer.transfer.take()?;
    peer.sent(&transfer.to, session.is_mesh());
    session.transfers.remove(&key);
    acks::send_owed(cx, key);
    catch_up::schedule(cx, link, key);
    catch_up::start_loads(cx, link);
    Some(0)
}

/// Handles a `Want` message, in which the receiver of a large delta requests the bytes from `offset` on.
pub(crate) fn on_want(cx: &mut Context, link: LinkId, channel: Channel, hash: u64, offset: u64) {
    let Some(key) = cx.key_of(link, channel) else {
        return;
    };
    let offset = usize::try_from(offset).unwrap_or(usize::MAX);
    if let Some(session) = cx.links.get_mut(&link) {
        session.flow().answered(key, offset, cx.now);
    }
    let granted = offset.saturating_add(cx.config.limits.window_bytes);
    let transfer = transfer_mut(cx, link, key);
    // The transfer may have been cancelled.
    if let Some(transfer) = transfer.filter(|transfer| transfer.hash == hash) {
        // Clamp the offset to the last byte: a receiver that has the whole delta does not request more.
        let offset = offset.min(transfer.bytes.len() - 1);
        transfer.sent = transfer.sent.max(offset);
        transfer.granted = transfer.granted.max(granted);
    }
    resume_transfers(cx, link);
}

/// Cancels a document's outgoing transfer, and frees its share of the congestion window for other transfers.
pub(crate) fn end_transfer(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let document = cx.documents.get_mut(key);
    if let Some(peer) = document.and_then(|document| document.peers.get_mut(&link)) {
        peer.transfer = None;
    }
    let Some(session) = cx.links.get_mut(&link) else {
        return;
    };
    session.transfers.remove(&key);
    if let Some(flow) = &mut session.flow {
        flow.forget(key);
        resume_transfers(cx, link);
        catch_up::start_loads(cx, link);
    }
}
