//! Connections that deliver messages in order after a random delay, until they are cut.

use std::collections::BTreeMap;

use driftwood_sync::{Frame, LinkId};

use crate::rng::Rng;

const LATENCY_MAX_MS: u64 = 40;

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Device(usize),
    /// A device's end of the link to its sibling tab.
    Tab(usize),
    Relay(usize),
    Visitor(usize),
}

pub(crate) struct Packet {
    pub(crate) link: LinkId,
    pub(crate) to: End,
    /// `None` reports that the connection has closed.
    pub(crate) frame: Option<Frame>,
}

struct Connection {
    /// The dialling end comes first.
    ends: [End; 2],
    /// When the last packet reaches each end.
    arrivals: [u64; 2],
}

pub(crate) struct Network {
    rng: Rng,
    connections: BTreeMap<LinkId, Connection>,
    /// The packets in flight, by arrival time and then in the order of sending.
    packets: BTreeMap<(u64, u64), Packet>,
    sent: u64,
    opened: u64,
}

impl Network {
    pub(crate) fn new(rng: Rng) -> Self {
        Self {
            rng,
            connections: BTreeMap::new(),
            packets: BTreeMap::new(),
            sent: 0,
            opened: 0,
        }
    }

    pub(crate) fn open(&mut self, from: End, to: End) -> LinkId {
        self.opened += 1;
        let (link, ends, arrivals) = (LinkId(self.opened), [from, to], [0; 2]);
        self.connections.insert(link, Connection { ends, arrivals });
        link
    }

    pub(crate) fn is_open(&self, link: LinkId) -> bool {
        self.connections.contains_key(&link)
    }

    /// Returns the connections of an end.
    pub(crate) fn links_of(&self, end: End) -> Vec<LinkId> {
        let all = self.connections.iter();
        let own = all.filter(|(_, connection)| connection.ends.contains(&end));
        own.map(|(link, _)| *link).collect()
    }

    /// Sends a message, or with `None` closes the connection after the earlier messages.
    pub(crate) fn send(&mut self, now: u64, link: LinkId, from: End, frame: Option<Frame>) {
        let Some(connection) = self.connections.get_mut(&link) else {
            return;
        };
        let side = usize::from(connection.ends[0] == from);
        let arrival = &mut connection.arrivals[side];
        *arrival = (*arrival).max(now + self.rng.within(1..=LATENCY_MAX_MS));
        let (arrival, to) = (*arrival, connection.ends[side]);
        if frame.is_none() {
            self.connections.remove(&link);
        }
        self.enqueue(arrival, Packet { link, to, frame });
    }

    /// Drops a connection with its messages in flight. If the cut is silent, only a timeout tells its ends.
    pub(crate) fn cut(&mut self, now: u64, link: LinkId, is_silent: bool) {
        let Some(connection) = self.connections.remove(&link) else {
            return;
        };
        self.packets.retain(|_, packet| packet.link != link);
        for to in connection.ends.into_iter().filter(|_| !is_silent) {
            let (arrival, frame) = (now + self.rng.within(1..=LATENCY_MAX_MS), None);
            self.enqueue(arrival, Packet { link, to, frame });
        }
    }

    fn enqueue(&mut self, arrival: u64, packet: Packet) {
        self.sent += 1;
        self.packets.insert((arrival, self.sent), packet);
    }

    pub(crate) fn next_arrival(&self) -> Option<u64> {
        Some(self.packets.first_key_value()?.0.0)
    }

    pub(crate) fn take(&mut self) -> Option<Packet> {
        Some(self.packets.pop_first()?.1)
    }
}
