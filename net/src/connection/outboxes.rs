//! The queues of all links that are up, as the task that owns the node has them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use driftwood_sync::{Channel, ErrorCode, Frame, Input, LinkId};
use tokio::sync::OwnedSemaphorePermit;

use super::outbox::{Backpressure, Close, Outbox, Transport};
use super::Event;

/// The queues of all links that are up, on the side of the task that owns the node.
#[derive(Default)]
pub struct Outboxes {
    outboxes: BTreeMap<LinkId, Outbox>,
    addresses: BTreeMap<LinkId, IpAddr>,
}

impl Outboxes {
    /// Takes note of an event. What the node is to hear of it, and what to drop after that.
    pub fn apply(&mut self, event: Event) -> (Input, Option<OwnedSemaphorePermit>) {
        match event {
            Event::Up { link, kind, outbox } => {
                self.outboxes.insert(link, outbox);
                (Input::Connected { link, kind }, None)
            }
            Event::Input { input, permit } => {
                if let Input::Address { link, address } = input {
                    self.addresses.insert(link, address);
                }
                (input, permit)
            }
            Event::Down { link } => {
                self.outboxes.remove(&link);
                self.addresses.remove(&link);
                (Input::Disconnected { link }, None)
            }
        }
    }

    /// Where who dialled us called from.
    pub fn address(&self, link: LinkId) -> Option<IpAddr> {
        self.addresses.get(&link).copied()
    }

    /// What waits in all queues, in bytes, and how many of them are congested.
    pub fn backlog(&self) -> (usize, usize) {
        let queues = self.outboxes.values().map(Outbox::backlog);
        queues.fold((0, 0), |(bytes, congested), (more, is_congested)| {
            (bytes + more, congested + usize::from(is_congested))
        })
    }

    /// How many links run over QUIC.
    pub fn over_quic(&self) -> usize {
        let all = self.outboxes.values();
        all.filter(|it| it.transport() == Transport::Quic).count()
    }

    /// Queues a frame. What the node must hear of it at once, if anything.
    pub fn send(&self, link: LinkId, channel: Option<Channel>, frame: Frame) -> Option<Input> {
        match self.outboxes.get(&link)?.push((channel, frame)) {
            Backpressure::None => None,
            Backpressure::Congested => Some(Input::Congested { link }),
            Backpressure::ChannelCongested(channel) => Some(Input::Crowded { link, channel }),
        }
    }

    /// Ends a link after what is queued for it.
    pub fn close(&mut self, link: LinkId, code: u16, reason: ErrorCode) {
        if let Some(outbox) = self.outboxes.remove(&link) {
            outbox.close(Close {
                code,
                reason: reason.as_str(),
            });
        }
    }
}
