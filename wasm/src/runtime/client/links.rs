//! Maps the node's link IDs to relay sockets and sibling tabs, and counts their traffic.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_sync::LinkId;

use crate::net::socket::Socket;
use crate::util::sorted_map::SortedMap;

/// Running totals of protocol frames, without transport overhead.
#[derive(Clone, Copy, Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct ByteCounts {
    sent_bytes: f64,
    received_bytes: f64,
}

/// A client's traffic, by the kind of link.
#[derive(Clone, Copy, Default, serde::Serialize)]
pub(crate) struct Traffic {
    relay: ByteCounts,
    tabs: ByteCounts,
}

/// The other end of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// A relay, identified by its index in the client's list of relay addresses.
    Relay(usize),
    /// A sibling tab.
    Tab(String),
}

impl Endpoint {
    pub(crate) fn relay(&self) -> Option<usize> {
        match self {
            Self::Relay(index) => Some(*index),
            Self::Tab(_) => None,
        }
    }
}

/// A client's relay sockets, and its open links to relays and tabs.
#[derive(Default)]
pub(crate) struct Links {
    pub(crate) sockets: Vec<Rc<Socket>>,
    pub(crate) endpoints: RefCell<SortedMap<LinkId, Endpoint>>,
    last_id: Cell<u64>,
    traffic: RefCell<Traffic>,
}

impl Links {
    pub(super) fn new(sockets: Vec<Rc<Socket>>) -> Self {
        Self {
            sockets,
            ..Self::default()
        }
    }

    pub(super) fn add(&self, endpoint: Endpoint) -> LinkId {
        let link = LinkId(self.last_id.get() + 1);
        self.last_id.set(link.0);
        self.endpoints.borrow_mut().insert(link, endpoint);
        link
    }

    /// The first link whose endpoint matches.
    pub(super) fn find(&self, is: &dyn Fn(&Endpoint) -> bool) -> Option<LinkId> {
        let endpoints = self.endpoints.borrow();
        endpoints
            .iter()
            .find(|(_, it)| is(it))
            .map(|(link, _)| *link)
    }

    pub(crate) fn traffic(&self) -> Traffic {
        *self.traffic.borrow()
    }

    /// Adds to the bytes that were sent to and received from a relay, or else a tab.
    pub(crate) fn count(&self, is_relay: bool, sent: usize, received: usize) {
        let traffic = &mut *self.traffic.borrow_mut();
        let counts = if is_relay {
            &mut traffic.relay
        } else {
            &mut traffic.tabs
        };
        counts.sent_bytes += sent as f64;
        counts.received_bytes += received as f64;
    }
}
