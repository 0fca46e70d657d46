//! Maps the node's link IDs to relay sockets and sibling tabs.

use std::rc::Rc;

use driftwood_sync::{DocumentName, ErrorCode, Input, LinkId, LinkKind};

use crate::net::socket::{self, Socket};
use crate::net::tabs;
use crate::platform::host;
use crate::runtime::client::inbox::Message;
use crate::runtime::client::{Client, Endpoint};
use crate::runtime::document::events::Event;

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

impl Client {
    /// The socket of a link to a relay.
    pub(crate) fn socket_of(&self, link: LinkId) -> Option<Rc<Socket>> {
        match self.links.borrow().get(&link)? {
            Endpoint::Relay(index) => self.sockets.borrow().get(*index).cloned(),
            Endpoint::Tab(_) => None,
        }
    }

    pub(crate) fn send(&self, link: LinkId, frame: &[u8]) {
        match self.links.borrow().get(&link) {
            Some(Endpoint::Relay(index)) => {
                let socket = self.sockets.borrow().get(*index).cloned();
                if let Some(socket) = socket {
                    self.traffic.borrow_mut().relay.sent_bytes += frame.len() as f64;
                    socket.send(frame);
                }
            }
            Some(Endpoint::Tab(tab)) => {
                if let Some(tabs) = &*self.tabs.borrow() {
                    self.count_sent_to_tabs(frame);
                    tabs.send(tab, frame);
                }
            }
            None => {}
        }
    }

    pub(crate) fn count_sent_to_tabs(&self, bytes: &[u8]) {
        self.traffic.borrow_mut().tabs.sent_bytes += bytes.len() as f64;
    }

    pub(crate) fn disconnect(&self, link: LinkId, code: u16, reason: ErrorCode) {
        let endpoint = self.links.borrow_mut().remove(&link);
        match endpoint {
            Some(Endpoint::Relay(index)) => {
                if let Some(socket) = self.sockets.borrow().get(index) {
                    socket.disconnect(code, reason.as_str());
                }
            }
            Some(Endpoint::Tab(tab)) => {
                if let Some(tabs) = &*self.tabs.borrow() {
                    tabs.drop_link(&tab);
                }
            }
            None => {}
        }
        self.input(Input::Disconnected { link });
    }

    /// Registers a new link.
    fn connected(&self, endpoint: Endpoint) {
        // Messages of an earlier link must not be attributed to this one.
        self.drain_inbox();
        let link = LinkId(self.next_link.replace(self.next_link.get() + 1));
        let kind = match endpoint {
            Endpoint::Relay(_) => LinkKind::Up,
            Endpoint::Tab(_) => LinkKind::Tab,
        };
        self.links.borrow_mut().insert(link, endpoint);
        self.input(Input::Connected { link, kind });
    }

    /// The first link whose endpoint matches.
    pub(crate) fn link(&self, is: &dyn Fn(&Endpoint) -> bool) -> Option<LinkId> {
        self.links
            .borrow()
            .iter()
            .find(|(_, endpoint)| is(endpoint))
            .map(|(link, _)| *link)
    }

    /// Forgets links that are down.
    pub(crate) fn drop_links(&self, is: &dyn Fn(&Endpoint) -> bool) {
        self.drain_inbox();
        while let Some(link) = self.link(is) {
            self.links.borrow_mut().remove(&link);
            self.input(Input::Disconnected { link });
        }
    }

    /// Handles an event of the socket to the relay with this index.
    pub(crate) fn socket_event(&self, index: usize, event: socket::Event) {
        let endpoint = Endpoint::Relay(index);
        match event {
            socket::Event::Open => self.connected(endpoint),
            socket::Event::Closed => self.drop_links(&|other| *other == endpoint),
            // The failed attempt had no link to remove, so only the connection status may change.
            socket::Event::Failed => self.input(Input::Tick),
            socket::Event::Refused(failure) => {
                self.emit_all(&|| Event::Error(failure.clone()));
                self.input(Input::Tick);
            }
            socket::Event::Redialling(socket) if self.token_provider.borrow().is_some() => {
                let client = self.shared();
                host::spawn(async move {
                    client.renew_token().await;
                    socket.connect();
                });
            }
            socket::Event::Redialling(socket) => socket.connect(),
            socket::Event::Message(bytes) => self.arrived(endpoint, Message::Binary(bytes)),
            socket::Event::Text => self.arrived(endpoint, Message::Text),
            socket::Event::Congested => {
                self.on_link(&endpoint, &mut |link| Input::Congested { link });
            }
            socket::Event::Drained => self.on_link(&endpoint, &mut |link| Input::Drained { link }),
        }
    }

    /// Handles an event on the channel between tabs.
    pub(crate) fn tab_event(&self, event: tabs::Event) {
        match event {
            tabs::Event::Joined(tab) => self.connected(Endpoint::Tab(tab)),
            tabs::Event::Left(tab) => {
                let endpoint = Endpoint::Tab(tab);
                self.drop_links(&|other| *other == endpoint);
                // The tab may have left before it could upload its changes.
                for document in self.all_documents() {
                    self.update(|core| core.release_deferred(&document.name));
                }
            }
            tabs::Event::Message(tab, bytes) => {
                self.arrived(Endpoint::Tab(tab), Message::Binary(bytes));
            }
            tabs::Event::Early(tab, change) => {
                self.arrived(Endpoint::Tab(tab), Message::Early(change));
            }
            tabs::Event::Challenged(tab, challenge) => self.answer_challenge(&tab, challenge),
            tabs::Event::Confirmed(challenge) => self.confirm_guard(challenge),
            tabs::Event::Notice(notice) => self.notice(notice),
            tabs::Event::Stored(name) => {
                self.workspaces.on_written(&name);
                let name = DocumentName::new(&name).ok();
                if let Some(document) = name.and_then(|name| self.document(&name)) {
                    Self::spawn_merge_stored(document);
                }
            }
        }
    }

    /// Passes a dequeued message to the node.
    pub(crate) fn received(&self, from: &Endpoint, message: Message) {
        let count = |bytes: &[u8]| {
            let traffic = &mut *self.traffic.borrow_mut();
            let counts = match from {
                Endpoint::Relay(_) => &mut traffic.relay,
                Endpoint::Tab(_) => &mut traffic.tabs,
            };
            counts.received_bytes += bytes.len() as f64;
        };
        match (message, from) {
            (Message::Binary(mut bytes), _) => {
                count(&bytes);
                self.on_link(from, &mut |link| Input::Received {
                    link,
                    bytes: std::mem::take(&mut bytes),
                });
            }
            (Message::Text, _) => self.on_link(from, &mut |link| Input::ReceivedText { link }),
            (Message::Early(change), Endpoint::Tab(tab)) => {
                count(&change.delta);
                self.receive_early(tab, &change);
            }
            (Message::Early(_), Endpoint::Relay(_)) => {}
        }
        // Run overdue protocol timers now. Browsers delay the timers of hidden tabs by up to a minute, which would let presence
        // expire.
        if self
            .deadline
            .get()
            .is_some_and(|due| due <= self.clock.now())
        {
            self.input(Input::Tick);
        }
    }

    /// Feeds the node an input for the link to `endpoint`, if there is one.
    fn on_link(&self, endpoint: &Endpoint, input: &mut dyn FnMut(LinkId) -> Input) {
        if let Some(link) = self.link(&|other| other == endpoint) {
            self.input(input(link));
        }
    }
}
