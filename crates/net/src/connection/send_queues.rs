//! Routes the outgoing frames of the sync `Node` to the send queues of its connections.

use std::collections::BTreeMap;
use std::net::IpAddr;

use driftwood_sync::{Channel, ErrorCode, Frame, Input, LinkId, Rights};
use tokio::sync::OwnedSemaphorePermit;

use super::Event;
use super::send_queue::{Backpressure, Close, SendQueue, Transport};

/// The send queues of all open connections. Owned by the task that runs the sync `Node`.
#[derive(Default)]
pub struct SendQueues {
    send_queues: BTreeMap<LinkId, SendQueue>,
    addresses: BTreeMap<LinkId, IpAddr>,
}

impl SendQueues {
    /// Adds or removes a send queue if the event opens or closes a connection. Returns the event as an input for
    /// the sync `Node`, with a memory permit to drop after processing the input.
    pub fn apply(&mut self, event: Event) -> (Input, Option<OwnedSemaphorePermit>) {
        match event {
            Event::Up { link, kind, outbox } => {
                self.send_queues.insert(link, outbox);
                (Input::Connected { link, kind }, None)
            }
            Event::Input { input, permit } => {
                if let Input::Address { link, address } = input {
                    self.addresses.insert(link, address);
                }
                (input, permit)
            }
            Event::Down { link } => {
                self.send_queues.remove(&link);
                self.addresses.remove(&link);
                (Input::Disconnected { link }, None)
            }
        }
    }

    /// Counts a connection's buffers towards the memory limit of the user who has logged in on it. Peer relays are exempt.
    pub fn admit(&self, link: LinkId, rights: &Rights) {
        if let Some(outbox) = self.send_queues.get(&link) {
            outbox.charge_to((!rights.relay).then_some(&rights.principal));
        }
    }

    /// The remote address of an accepted link.
    pub fn address(&self, link: LinkId) -> Option<IpAddr> {
        self.addresses.get(&link).copied()
    }

    /// The total queued bytes and the number of congested links.
    pub fn backlog(&self) -> (usize, usize) {
        let queues = self.send_queues.values().map(SendQueue::backlog);
        queues.fold((0, 0), |(bytes, congested), (more, is_congested)| {
            (bytes + more, congested + usize::from(is_congested))
        })
    }

    /// The number of QUIC links.
    pub fn over_quic(&self) -> usize {
        let all = self.send_queues.values();
        all.filter(|it| it.transport() == Transport::Quic).count()
    }

    /// Queues a frame. If that causes congestion, returns an input that the caller must pass to the sync `Node` immediately.
    pub fn send(&self, link: LinkId, channel: Option<Channel>, frame: Frame) -> Option<Input> {
        match self.send_queues.get(&link)?.push((channel, frame)) {
            Backpressure::None => None,
            Backpressure::Congested => Some(Input::Congested { link }),
            Backpressure::ChannelCongested(channel) => Some(Input::Crowded { link, channel }),
        }
    }

    /// Closes a link after its queued frames.
    pub fn close(&mut self, link: LinkId, code: u16, reason: ErrorCode) {
        if let Some(outbox) = self.send_queues.remove(&link) {
            outbox.close(Close {
                code,
                reason: reason.as_str(),
            });
        }
    }
}
