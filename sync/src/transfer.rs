//! Large deltas: sent in parts, as fast as the receiver asks for them.
//!
//! A delta is one step and cannot be made into smaller ones, so its bytes are cut. The sender offers
//! the first few and waits; the receiver says from where it wants more, which after a broken link is
//! further on; then so much is under way at any time as [the link carries](crate::flow). Small deltas pass by.

use std::sync::Arc;

use driftwood_crdt::VersionVector;

use crate::assembly::{hash, Step, Subject};
use crate::config::RELAY;
use crate::document::{Key, Party};
use crate::gossip::Came;
use crate::held::Held;
use crate::message::{Message, Part};
use crate::node::Node;
use crate::timer::Alarm;
use crate::{Channel, DocumentName, ErrorCode, LinkId, LinkKind};

/// So many parts are sent at one time.
const STEP_PARTS: usize = 2;
/// The length of the first part. After each break it comes again, for all documents.
const OFFER_BYTES: usize = 64;
/// Of so many deltas that wait the shortest is found.
const COMPARED_MAX: usize = 256;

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
        let hash = hash(&bytes);
        Self {
            bytes,
            hash,
            to,
            sent: 0,
            granted: 1,
        }
    }

    /// How many bytes were sent, and how many there are.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.sent as u64, self.bytes.len() as u64)
    }
}

/// A large delta that a client has begun to send to a relay. One that is made anew has other bytes as soon as somebody has
/// typed, and would begin again with each link; so this is kept until a relay has it.
#[derive(Debug)]
pub(crate) struct Begun {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
}

impl Begun {
    /// Whether it may be sent in the place of a newer delta to somebody who holds this.
    pub(crate) fn does_for(&self, theirs: &Held, newer: &[u8]) -> bool {
        let is_needed = theirs.includes(&self.from) && !theirs.includes(&self.to);
        is_needed && self.bytes.len() / 2 <= newer.len()
    }
}

impl Node {
    /// The large delta of a document that is being sent on a link.
    fn transfer(&self, link: LinkId, key: Key) -> Option<&Transfer> {
        let party = self.documents.get(key)?.parties.get(&link)?;
        party.transfer.as_deref()
    }

    /// Has the large delta of a document sent, if there is one, as far as that may be now.
    pub(crate) fn push_parts(&mut self, link: LinkId, key: Key) {
        let is_there = self.transfer(link, key).is_some();
        if let Some(session) = self.links.get_mut(&link).filter(|_| is_there) {
            session.transfers.insert(key);
        }
        self.resume_transfers(link);
    }

    /// Sends the parts that may be sent now. Not all that may be under way at once: what it does to the link is known
    /// afterwards. Every part but the last is answered, so this comes again.
    pub(crate) fn resume_transfers(&mut self, link: LinkId) {
        let mut left = STEP_PARTS * self.config.limits.part_bytes.max(1);
        while let Some(key) = self.next_transfer(link).filter(|_| left > 0) {
            let Some(answered) = self.send_part(link, key) else {
                return;
            };
            left = left.saturating_sub(answered);
        }
    }

    /// Whose turn it is: offers come first, then the shortest delta, so that one after the other is complete.
    fn next_transfer(&self, link: LinkId) -> Option<Key> {
        let session = self.links.get(&link)?;
        let rank = |key: &Key| {
            let begun = self.transfer(link, *key).filter(|it| it.sent > 0);
            begun.map(|transfer| transfer.bytes.len())
        };
        let keys = session.transfers.iter().copied();
        let keys = keys.filter(|&key| !session.is_busy_with(key));
        keys.take(COMPARED_MAX).min_by_key(rank)
    }

    /// Sends the next part of a document's delta, or finds that it has none to send for now. Gives how many bytes will be
    /// answered for that; none if the link has no room.
    fn send_part(&mut self, link: LinkId, key: Key) -> Option<usize> {
        let session = self.links.get_mut(&link)?;
        let document = self.documents.get_mut(key);
        let party = document.and_then(|document| document.parties.get_mut(&link));
        let may_go_on = |party: &&mut Box<Party>| {
            let transfer = party.transfer.as_ref();
            transfer.is_some_and(|it| it.sent < it.granted)
        };
        let Some(party) = party.filter(may_go_on) else {
            session.transfers.remove(&key);
            return Some(0);
        };
        let (transfer, flow) = (party.transfer.as_mut()?, session.flow());
        let (start, total) = (transfer.sent, transfer.bytes.len());
        let most = match start {
            0 => OFFER_BYTES,
            _ => flow.room(self.now)?,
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
        let transfer = party.transfer.take()?;
        party.sent(&transfer.to, session.is_mesh());
        self.settle(key);
        self.catch_up(link, key);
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
        let document = self.documents.get_mut(key);
        let party = document.and_then(|document| document.parties.get_mut(&link));
        let transfer = party.and_then(|party| party.transfer.as_mut());
        // One that was given up meanwhile is no longer known.
        if let Some(transfer) = transfer.filter(|transfer| transfer.hash == hash) {
            // Who has all wants nothing.
            let offset = offset.min(transfer.bytes.len() - 1);
            transfer.sent = transfer.sent.max(offset);
            let granted = offset.saturating_add(self.config.limits.window_bytes);
            transfer.granted = transfer.granted.max(granted);
        }
        self.push_parts(link, key);
    }

    /// A large delta is not sent on; others take its room.
    pub(crate) fn end_transfer(&mut self, link: LinkId, key: Key) {
        let document = self.documents.get_mut(key);
        if let Some(party) = document.and_then(|document| document.parties.get_mut(&link)) {
            party.transfer = None;
        }
        let session = self.links.get_mut(&link);
        if let Some(flow) = session.and_then(|session| session.flow.as_mut()) {
            flow.forget(key);
            self.resume_transfers(link);
        }
    }

    /// They offer something on this link: then an earlier one of theirs is dead, though nobody may have told us.
    fn take_over(&mut self, link: LinkId, key: Key) {
        let client_of = |link| {
            self.links
                .get(&link)
                .filter(|it| it.kind == LinkKind::Down)?
                .remote
        };
        let (Some(document), Some(client)) = (self.documents.get(key), client_of(link)) else {
            return;
        };
        for &other in document.parties.keys() {
            if other != link && client_of(other) == Some(client) {
                self.assembly.lose(other, &document.name, key);
            }
        }
    }

    pub(crate) fn on_part(&mut self, link: LinkId, part: &Part) {
        let limits = &self.config.limits;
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
        let max = limits.delta_bytes as u64;
        if part.total > max {
            return self.reject(link, key, ErrorCode::LimitDelta, max);
        }
        let document = document.name.clone();
        if RELAY && part.offset == 0 {
            self.take_over(link, key);
        }
        let limits = &self.config.limits;
        let subject = Subject {
            document,
            hash: part.hash,
            total: part.total,
        };
        let from = (link, RELAY && self.mesh.contains(&link));
        match self
            .assembly
            .take(&subject, from, (part.offset, &part.bytes), self.now, limits)
        {
            Step::Continue { held } => {
                let want = Message::Want {
                    channel: key,
                    hash: part.hash,
                    offset: held,
                };
                self.outbox.send(link, &want);
            }
            Step::Whole(bytes) => {
                self.delta_arrived(link, part.channel, bytes.into(), Came::InParts);
                self.ask_waiting();
            }
            Step::Damaged => {
                self.ask_from_here(link, key);
                self.ask_waiting();
            }
            Step::Wait => self.assembly.wait(link, key),
            Step::Stray => {}
        }
        self.arm_assembly();
    }

    /// Those who had to wait send again what is still missing.
    fn ask_waiting(&mut self) {
        for (link, key) in self.assembly.waiting() {
            self.ask_from_here(link, key);
        }
    }

    fn ask_from_here(&mut self, link: LinkId, key: Key) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        if document.parties.contains_key(&link) && self.links.contains_key(&link) {
            self.send_gap(link, key);
        }
    }

    /// A link no longer brings anything for this document.
    pub(crate) fn transfers_lost(&mut self, link: LinkId, document: &DocumentName, key: Key) {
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
        self.timers.set(Alarm::Assembly, deadline);
    }
}
