//! Large deltas: sent in parts, as fast as the receiver asks for them.
//!
//! A delta is one step and cannot be made into smaller ones, so its bytes are cut. The sender offers
//! the first few and waits; the receiver says from where it wants more, which after a broken link is
//! further on; then so much is under way at any time as [the link carries](crate::flow). Small deltas pass by.

use crate::base::ids::{Channel, DocumentKey, LinkId};
use crate::protocol::message::{Message, Part};
use crate::replication::{acks, catch_up};
use crate::state::context::Context;
use crate::state::outgoing::Transfer;

/// So many parts are sent at one time.
const STEP_PARTS: usize = 2;
/// The length of the first part. After each break it comes again, for all documents.
const OFFER_BYTES: usize = 64;

/// The large delta of a document that is being sent on a link.
fn transfer(cx: &Context, link: LinkId, key: DocumentKey) -> Option<&Transfer> {
    let peer = cx.documents.get(key)?.peers.get(&link)?;
    peer.transfer.as_deref()
}

fn transfer_mut(cx: &mut Context, link: LinkId, key: DocumentKey) -> Option<&mut Transfer> {
    let peer = cx.documents.get_mut(key)?.peers.get_mut(&link)?;
    peer.transfer.as_deref_mut()
}

/// All that are being sent on a link.
fn running(cx: &Context, link: LinkId) -> impl Iterator<Item = (DocumentKey, &Transfer)> {
    let session = cx.links.get(&link).into_iter();
    let keys = session.flat_map(|session| &session.transfers);
    keys.filter_map(move |&key| Some((key, transfer(cx, link, key)?)))
}

/// Whether so much is held to be sent on a link that no more is to be loaded for it.
pub(crate) fn has_backlog(cx: &Context, link: LinkId) -> bool {
    let each = running(cx, link).map(|(_, it)| it.bytes.len());
    each.sum::<usize>() > cx.config.limits.delta_bytes
}

/// Sends the parts that may be sent now. Not all that may be under way at once: what it does to the link is known
/// afterwards. Every part but the last is answered, so this comes again.
pub(crate) fn resume_transfers(cx: &mut Context, link: LinkId) {
    let flow = cx.links.get_mut(&link).and_then(|it| it.flow.as_mut());
    for key in flow.map_or_else(Vec::new, |flow| flow.write_off(cx.now)) {
        if let Some(transfer) = transfer_mut(cx, link, key) {
            // Until they are heard of again.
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

/// Whose turn it is: offers come first, then the delta of which least is left, so that one after the other is complete.
fn next_transfer(cx: &Context, link: LinkId) -> Option<DocumentKey> {
    let session = cx.links.get(&link)?;
    let transfers = running(cx, link);
    let free = transfers.filter(|&(key, _)| !session.is_busy_with(key));
    let ranks = free.filter_map(|(key, transfer)| Some((transfer.rank()?, key)));
    ranks.min().map(|(_, key)| key)
}

/// Sends the next part of a document's delta. Gives how many bytes will be answered for that; none if the link has no room.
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
    cx.outbox.send(link, &Message::Part(part));
    transfer.sent = end;
    if end < total {
        // Offers may get no answer, however many they are.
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

/// The receiver has so much, and wants what follows.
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
    // One that was given up meanwhile is no longer known.
    if let Some(transfer) = transfer.filter(|transfer| transfer.hash == hash) {
        // Who has all wants nothing.
        let offset = offset.min(transfer.bytes.len() - 1);
        transfer.sent = transfer.sent.max(offset);
        transfer.granted = transfer.granted.max(granted);
    }
    resume_transfers(cx, link);
}

/// A large delta is not sent on; others take its room.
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
