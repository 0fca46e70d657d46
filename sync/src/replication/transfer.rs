//! Large deltas: sent in parts, as fast as the receiver asks for them.
//!
//! A delta is one step and cannot be made into smaller ones, so its bytes are cut. The sender offers
//! the first few and waits; the receiver says from where it wants more, which after a broken link is
//! further on; then so much is under way at any time as [the link carries](crate::flow). Small deltas pass by.

use std::sync::Arc;

use driftwood_crdt::VersionVector;

use crate::algo::peer_version::PeerVersion;
use crate::algo::reassembly::{Assembled, TransferId};
use crate::algo::timer::Alarm;
use crate::base::config::RELAY;
use crate::base::error::ErrorCode;
use crate::base::hash::fnv1a;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::node::ingest::Arrival;
use crate::node::Node;
use crate::protocol::input::LinkKind;
use crate::protocol::message::{Message, Part};

/// So many parts are sent at one time.
const STEP_PARTS: usize = 2;
/// The length of the first part. After each break it comes again, for all documents.
const OFFER_BYTES: usize = 64;

/// A large delta on its way to somebody.
#[derive(Debug)]
pub(crate) struct Transfer {
    bytes: Arc<[u8]>,
    hash: u64,
    /// What they will hold when all is sent.
    to: VersionVector,
    sent: usize,
    /// How far the receiver lets us send.
    granted: usize,
}

impl Transfer {
    /// An offer: the first part only, since they may hold more already.
    pub(crate) fn new(bytes: Arc<[u8]>, to: VersionVector) -> Self {
        let hash = fnv1a(&bytes);
        Self {
            bytes,
            hash,
            to,
            sent: 0,
            granted: 1,
        }
    }

    /// How many bytes are left to send, if some may be sent now. An offer counts as none.
    fn rank(&self) -> Option<usize> {
        let left = self.bytes.len() - self.sent;
        (self.sent < self.granted).then_some(if self.sent == 0 { 0 } else { left })
    }

    /// How many bytes were sent, and how many there are.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.sent as u64, self.bytes.len() as u64)
    }
}

/// A large delta that a client has begun to send to a relay. One that is made anew has other bytes as soon as somebody has
/// typed, and would begin again with each link; so this is kept until a relay has it.
#[derive(Debug)]
pub(crate) struct ResumableUpload {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
}

impl ResumableUpload {
    /// What to send to somebody who holds `theirs`: the delta that is `kept` if that does, or else this one, which is kept in its
    /// place unless it lacks something of `here`. That may be an erasure, and what is erased is not to be offered again.
    pub(crate) fn or_earlier(
        self,
        kept: &mut Option<Box<Self>>,
        theirs: &PeerVersion,
        here: &VersionVector,
    ) -> Transfer {
        kept.take_if(|kept| {
            let is_needed = theirs.includes(&kept.from) && !theirs.includes(&kept.to);
            !is_needed || kept.bytes.len() / 2 > self.bytes.len()
        });
        let chosen = kept.as_deref().unwrap_or(&self);
        let transfer = Transfer::new(Arc::clone(&chosen.bytes), chosen.to.clone());
        let mut all = theirs.version();
        all.merge(&self.to);
        if kept.is_none() && all.includes(here) {
            *kept = Some(Box::new(self));
        }
        transfer
    }
}

impl Node {
    /// The large delta of a document that is being sent on a link.
    fn transfer(&self, link: LinkId, key: DocumentKey) -> Option<&Transfer> {
        let peer = self.documents.get(key)?.peers.get(&link)?;
        peer.transfer.as_deref()
    }

    fn transfer_mut(&mut self, link: LinkId, key: DocumentKey) -> Option<&mut Transfer> {
        let peer = self.documents.get_mut(key)?.peers.get_mut(&link)?;
        peer.transfer.as_deref_mut()
    }

    /// All that are being sent on a link.
    fn transfers(&self, link: LinkId) -> impl Iterator<Item = (DocumentKey, &Transfer)> {
        let session = self.links.get(&link).into_iter();
        let keys = session.flat_map(|session| &session.transfers);
        keys.filter_map(move |&key| Some((key, self.transfer(link, key)?)))
    }

    /// Whether so much is held to be sent on a link that no more is to be loaded for it.
    pub(crate) fn has_backlog(&self, link: LinkId) -> bool {
        let each = self.transfers(link).map(|(_, it)| it.bytes.len());
        each.sum::<usize>() > self.config.limits.delta_bytes
    }

    /// Sends the parts that may be sent now. Not all that may be under way at once: what it does to the link is known
    /// afterwards. Every part but the last is answered, so this comes again.
    pub(crate) fn resume_transfers(&mut self, link: LinkId) {
        let flow = self.links.get_mut(&link).and_then(|it| it.flow.as_mut());
        for key in flow.map_or_else(Vec::new, |flow| flow.write_off(self.now)) {
            if let Some(transfer) = self.transfer_mut(link, key) {
                // Until they are heard of again.
                transfer.granted = transfer.sent.max(1);
            }
        }
        let mut left = STEP_PARTS * self.config.limits.part_bytes.max(1);
        while let Some(key) = self.next_transfer(link).filter(|_| left > 0) {
            let Some(answered) = self.send_part(link, key) else {
                return;
            };
            left = left.saturating_sub(answered);
        }
    }

    /// Whose turn it is: offers come first, then the delta of which least is left, so that one after the other is complete.
    fn next_transfer(&self, link: LinkId) -> Option<DocumentKey> {
        let session = self.links.get(&link)?;
        let transfers = self.transfers(link);
        let free = transfers.filter(|&(key, _)| !session.is_busy_with(key));
        let ranks = free.filter_map(|(key, transfer)| Some((transfer.rank()?, key)));
        ranks.min().map(|(_, key)| key)
    }

    /// Sends the next part of a document's delta. Gives how many bytes will be answered for that; none if the link has no room.
    fn send_part(&mut self, link: LinkId, key: DocumentKey) -> Option<usize> {
        let session = self.links.get_mut(&link)?;
        let peer = self.documents.get_mut(key)?.peers.get_mut(&link)?;
        let (transfer, flow) = (peer.transfer.as_mut()?, session.flow());
        let (start, total) = (transfer.sent, transfer.bytes.len());
        let most = match start {
            0 => OFFER_BYTES,
            _ => flow.room()?,
        };
        let end = total.min(start + most.min(self.config.limits.part_bytes.max(1)));
        let part = Part {
            channel: key,
            hash: transfer.hash,
            total: total as u64,
            offset: start as u64,
            bytes: transfer.bytes[start..end].into(),
        };
        self.outbox.send(link, &Message::Part(part));
        transfer.sent = end;
        if end < total {
            // Offers may get no answer, however many they are.
            let len = if start == 0 { 0 } else { end - start };
            flow.sent(key, (end, len), self.now);
            return Some(len);
        }
        let transfer = peer.transfer.take()?;
        peer.sent(&transfer.to, session.is_mesh());
        session.transfers.remove(&key);
        self.settle(key);
        self.catch_up(link, key);
        self.pump(link);
        Some(0)
    }

    /// The receiver has so much, and wants what follows.
    pub(crate) fn on_want(&mut self, link: LinkId, channel: Channel, hash: u64, offset: u64) {
        let Some(key) = self.key_of(link, channel) else {
            return;
        };
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        if let Some(session) = self.links.get_mut(&link) {
            session.flow().answered(key, offset, self.now);
        }
        let granted = offset.saturating_add(self.config.limits.window_bytes);
        let transfer = self.transfer_mut(link, key);
        // One that was given up meanwhile is no longer known.
        if let Some(transfer) = transfer.filter(|transfer| transfer.hash == hash) {
            // Who has all wants nothing.
            let offset = offset.min(transfer.bytes.len() - 1);
            transfer.sent = transfer.sent.max(offset);
            transfer.granted = transfer.granted.max(granted);
        }
        self.resume_transfers(link);
    }

    /// A large delta is not sent on; others take its room.
    pub(crate) fn end_transfer(&mut self, link: LinkId, key: DocumentKey) {
        let document = self.documents.get_mut(key);
        if let Some(peer) = document.and_then(|document| document.peers.get_mut(&link)) {
            peer.transfer = None;
        }
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        session.transfers.remove(&key);
        if let Some(flow) = &mut session.flow {
            flow.forget(key);
            self.resume_transfers(link);
            self.pump(link);
        }
    }

    /// A client offers on this link what it was bringing on another: that one is dead, though nobody may have told us.
    fn take_over(&mut self, link: LinkId, subject: &TransferId) {
        let client_of = |link| {
            self.links
                .get(&link)
                .filter(|it| it.kind == LinkKind::Down)?
                .remote
        };
        let is_theirs = |other| client_of(link).is_some_and(|it| client_of(other) == Some(it));
        self.assembly
            .release(subject, |other| other != link && is_theirs(other));
    }

    /// The longest delta that is accepted on a link. A client may always upload a whole document that is
    /// within the size limit or no larger than the stored one.
    fn incoming_bytes_max(&self, link: LinkId, name: &DocumentName) -> u64 {
        let limits = &self.config.limits;
        match self.links.get(&link) {
            Some(session) if !RELAY || session.kind != LinkKind::Down => {
                session.delta_bytes(limits) as u64
            }
            _ => {
                let document = self
                    .capacity()
                    .map_or(0, |it| it.document_bytes().max(self.size(name)));
                document.max(limits.delta_bytes as u64)
            }
        }
    }

    pub(crate) fn on_part(&mut self, link: LinkId, part: &Part) {
        let Some(key) = self.key_of(link, part.channel) else {
            return;
        };
        let Some(document) = self.documents.get(key) else {
            return;
        };
        if !document.open || document.failed_until.is_some() {
            return;
        }
        if !self.may_write(link, key) {
            return self.reject(link, key, ErrorCode::Forbidden, 0);
        }
        let max = self.incoming_bytes_max(link, &document.name);
        if part.total > max {
            return match self
                .capacity()
                .filter(|_| RELAY && !self.mesh.contains(&link))
            {
                Some(it) => self.reject_for_now(
                    link,
                    key,
                    ErrorCode::LIMIT_DOCUMENT_SIZE,
                    it.document_bytes(),
                ),
                None => self.reject(link, key, ErrorCode::LimitDelta, max),
            };
        }
        let document = document.name.clone();
        let subject = TransferId {
            document,
            hash: part.hash,
            total: part.total,
        };
        if RELAY && part.offset == 0 {
            self.take_over(link, &subject);
        }
        let limits = &self.config.limits;
        let from = (link, RELAY && self.mesh.contains(&link));
        match self
            .assembly
            .take(&subject, from, (part.offset, &part.bytes), self.now, limits)
        {
            Assembled::Continue { held } => {
                let want = Message::Want {
                    channel: key,
                    hash: part.hash,
                    offset: held,
                };
                self.outbox.send(link, &want);
                self.count_download(link, key, held, part.total);
            }
            Assembled::Whole(bytes) => {
                self.delta_arrived(link, part.channel, bytes.into(), Arrival::InParts);
                self.ask_waiting();
            }
            Assembled::Damaged => {
                self.ask_from_here(link, key);
                self.ask_waiting();
            }
            Assembled::Wait => self.assembly.wait(link, key),
            Assembled::Stray => {}
        }
        self.arm_assembly();
    }

    /// Those who had to wait send again what is still missing.
    fn ask_waiting(&mut self) {
        for (link, key) in self.assembly.waiting() {
            self.ask_from_here(link, key);
        }
    }

    fn ask_from_here(&mut self, link: LinkId, key: DocumentKey) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        if document.peers.contains_key(&link) && self.links.contains_key(&link) {
            self.send_gap(link, key);
        }
    }

    /// A link no longer brings anything for this document.
    pub(crate) fn transfers_lost(
        &mut self,
        link: LinkId,
        document: &DocumentName,
        key: DocumentKey,
    ) {
        if self.assembly.lose(link, document, key) {
            // Whoever waited for that link to finish brings it instead.
            self.ask_waiting();
            self.arm_assembly();
        }
    }

    pub(crate) fn assembly_alarm(&mut self) {
        let stalled = self.assembly.expire(self.now, &self.config.limits);
        if !stalled.is_empty() {
            self.ask_waiting();
        }
        for (link, document) in stalled {
            if let Some(key) = self.documents.key(&document) {
                self.ask_from_here(link, key);
            }
        }
        self.arm_assembly();
    }

    fn arm_assembly(&mut self) {
        let deadline = self.assembly.deadline(&self.config.limits);
        self.timers.set(Alarm::Reassembly, deadline);
    }
}
