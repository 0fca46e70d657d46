//! Owns the relay sockets, and maps the node's link IDs to those sockets and to sibling tabs.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use driftwood_sync::{ErrorCode, Input, LinkId, LinkKind};

use crate::net::socket::{self, Socket};
use crate::platform::error::Failure;
use crate::runtime::client::inbox::{self, Message};
use crate::runtime::client::lifetime::Lifetime;
use crate::runtime::client::siblings::Siblings;
use crate::runtime::client::{account, documents, early_changes, Client};
use crate::runtime::document::events::Event;
use crate::runtime::status::{self, State};
use crate::setup::Setup;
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

/// A client's relay sockets, and its open links to relays and tabs.
pub(crate) struct Links {
    sockets: Vec<Rc<Socket>>,
    endpoints: RefCell<SortedMap<LinkId, Endpoint>>,
    next_id: Cell<u64>,
    traffic: RefCell<Traffic>,
    offline: Cell<bool>,
    /// The connection state that the documents last reported.
    reported: Cell<Option<(State, usize)>>,
    /// See [`Setup::isolated`].
    is_isolated: bool,
}

impl Links {
    /// Creates a socket for each relay. They do not connect until [`dial`] is called.
    pub(super) fn new(setup: &Setup, client: &Weak<Client>) -> Self {
        let sockets = setup.relays.iter().enumerate().map(|(index, url)| {
            let weak = client.clone();
            let database = (!setup.isolated).then(|| setup.database());
            Socket::new(url, database, move |event| {
                if let Some(client) = weak.upgrade() {
                    socket_event(&client, index, event);
                }
            })
        });
        Self {
            sockets: sockets.collect(),
            endpoints: RefCell::default(),
            next_id: Cell::new(1),
            traffic: RefCell::default(),
            offline: Cell::new(false),
            reported: Cell::new(None),
            is_isolated: setup.isolated,
        }
    }

    pub(crate) fn sockets(&self) -> &[Rc<Socket>] {
        &self.sockets
    }

    /// The socket of a link to a relay.
    pub(crate) fn socket_of(&self, link: LinkId) -> Option<&Rc<Socket>> {
        match self.endpoints.borrow().get(&link)? {
            Endpoint::Relay(index) => self.sockets.get(*index),
            Endpoint::Tab(_) => None,
        }
    }

    /// Whether no link is open.
    pub(super) fn is_empty(&self) -> bool {
        self.endpoints.borrow().is_empty()
    }

    /// The first link whose endpoint matches.
    pub(super) fn find(&self, is: &dyn Fn(&Endpoint) -> bool) -> Option<LinkId> {
        self.endpoints
            .borrow()
            .iter()
            .find(|(_, endpoint)| is(endpoint))
            .map(|(link, _)| *link)
    }

    /// Whether the app has switched the relay connections off.
    pub(super) fn is_offline(&self) -> bool {
        self.offline.get()
    }

    /// Why a relay or the browser refused the last connection attempt.
    pub(crate) fn refusal(&self) -> Option<Failure> {
        self.sockets
            .iter()
            .find_map(|it| it.refusal.borrow().clone())
    }

    /// Records the connection state that is reported to the documents, and returns the previous one.
    pub(crate) fn report(&self, connectivity: (State, usize)) -> Option<(State, usize)> {
        self.reported.replace(Some(connectivity))
    }

    /// Whether, in the last state reported to the documents, a relay was connected or the first attempt was still in progress.
    pub(crate) fn may_reach_relay(&self) -> bool {
        matches!(
            self.reported.get(),
            Some((State::Connecting | State::Online, _))
        ) && !self.is_isolated
    }

    /// Whether closed documents can sync. A client without open documents never becomes `Online`, because the relay has
    /// nothing to answer.
    pub(super) fn is_reachable(&self) -> bool {
        let is_relay = |endpoint: &Endpoint| matches!(endpoint, Endpoint::Relay(_));
        self.may_reach_relay() && self.find(&is_relay).is_some()
    }

    pub(crate) fn traffic(&self) -> Traffic {
        *self.traffic.borrow()
    }

    pub(super) fn count_sent_to_tabs(&self, bytes: &[u8]) {
        self.traffic.borrow_mut().tabs.sent_bytes += bytes.len() as f64;
    }
}

/// Connects to the relays, unless the client is offline or suspended.
pub(crate) fn dial(links: &Links, lifetime: &Lifetime) {
    if !links.offline.get() && !lifetime.is_suspended() {
        links.sockets().iter().for_each(Socket::start);
    }
}

/// Disconnects from the relays.
pub(crate) fn disconnect_relays(client: &Client) {
    client
        .links
        .sockets()
        .iter()
        .for_each(|socket| socket.stop());
    drop_links(client, &|endpoint| matches!(endpoint, Endpoint::Relay(_)));
    status::publish_connectivity(client);
    client.activity.wake();
}

pub(crate) fn set_offline(client: &Client, off: bool) {
    client.links.offline.set(off);
    if off {
        disconnect_relays(client);
    } else {
        dial(&client.links, &client.lifetime);
        status::publish_connectivity(client);
    }
}

pub(crate) fn send(links: &Links, siblings: &Siblings, link: LinkId, frame: &[u8]) {
    match links.endpoints.borrow().get(&link) {
        Some(Endpoint::Relay(index)) => {
            if let Some(socket) = links.sockets.get(*index) {
                links.traffic.borrow_mut().relay.sent_bytes += frame.len() as f64;
                socket.send(frame);
            }
        }
        Some(Endpoint::Tab(tab)) => {
            if let Some(tabs) = siblings.channel() {
                links.count_sent_to_tabs(frame);
                tabs.send(tab, frame);
            }
        }
        None => {}
    }
}

pub(crate) fn disconnect(client: &Client, link: LinkId, code: u16, reason: ErrorCode) {
    let endpoint = client.links.endpoints.borrow_mut().remove(&link);
    match endpoint {
        Some(Endpoint::Relay(index)) => {
            if let Some(socket) = client.links.sockets().get(index) {
                socket.disconnect(code, reason.as_str());
            }
        }
        Some(Endpoint::Tab(tab)) => {
            if let Some(tabs) = client.siblings.channel() {
                tabs.drop_link(&tab);
            }
        }
        None => {}
    }
    client.input(Input::Disconnected { link });
}

/// Registers a new link.
pub(super) fn connected(client: &Client, endpoint: Endpoint) {
    // Messages of an earlier link must not be attributed to this one.
    inbox::drain(client);
    let link = LinkId(client.links.next_id.replace(client.links.next_id.get() + 1));
    let kind = match endpoint {
        Endpoint::Relay(_) => LinkKind::Up,
        Endpoint::Tab(_) => LinkKind::Tab,
    };
    client.links.endpoints.borrow_mut().insert(link, endpoint);
    client.input(Input::Connected { link, kind });
}

/// Forgets links that are down.
pub(crate) fn drop_links(client: &Client, is: &dyn Fn(&Endpoint) -> bool) {
    inbox::drain(client);
    while let Some(link) = client.links.find(is) {
        client.links.endpoints.borrow_mut().remove(&link);
        client.input(Input::Disconnected { link });
    }
}

/// Handles an event of the socket to the relay with this index.
fn socket_event(client: &Client, index: usize, event: socket::Event) {
    let endpoint = Endpoint::Relay(index);
    match event {
        socket::Event::Open => connected(client, endpoint),
        socket::Event::Closed => drop_links(client, &|other| *other == endpoint),
        // The failed attempt had no link to remove, so only the connection status may change.
        socket::Event::Failed => client.input(Input::Tick),
        socket::Event::Refused(failure) => {
            documents::emit_all(&client.documents, &client.workspaces, &|| {
                Event::Error(failure.clone())
            });
            client.input(Input::Tick);
        }
        socket::Event::Dialling(socket) => account::connect_with_token(client, socket),
        socket::Event::Message(bytes) => inbox::arrived(client, endpoint, Message::Binary(bytes)),
        socket::Event::Text => inbox::arrived(client, endpoint, Message::Text),
        socket::Event::Congested => {
            on_link(client, &endpoint, &mut |link| Input::Congested { link });
        }
        socket::Event::Drained => on_link(client, &endpoint, &mut |link| Input::Drained { link }),
    }
}

/// Passes a dequeued message to the node.
pub(crate) fn received(client: &Client, from: &Endpoint, message: Message) {
    let count = |bytes: &[u8]| {
        let traffic = &mut *client.links.traffic.borrow_mut();
        let counts = match from {
            Endpoint::Relay(_) => &mut traffic.relay,
            Endpoint::Tab(_) => &mut traffic.tabs,
        };
        counts.received_bytes += bytes.len() as f64;
    };
    match (message, from) {
        (Message::Binary(mut bytes), _) => {
            count(&bytes);
            on_link(client, from, &mut |link| Input::Received {
                link,
                bytes: std::mem::take(&mut bytes),
            });
        }
        (Message::Text, _) => on_link(client, from, &mut |link| Input::ReceivedText { link }),
        (Message::Early(change), Endpoint::Tab(tab)) => {
            count(&change.delta);
            early_changes::receive_early(client, tab, &change);
        }
        (Message::Early(_), Endpoint::Relay(_)) => {}
    }
    // Run overdue protocol timers now. Browsers delay the timers of hidden tabs by up to a minute, which would let presence
    // expire.
    if client.driver.is_overdue() {
        client.input(Input::Tick);
    }
}

/// Feeds the node an input for the link to `endpoint`, if there is one.
fn on_link(client: &Client, endpoint: &Endpoint, input: &mut dyn FnMut(LinkId) -> Input) {
    if let Some(link) = client.links.find(&|other| other == endpoint) {
        client.input(input(link));
    }
}
