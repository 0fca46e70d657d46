//! The links to relays and sibling tabs, as the node numbers them.

use std::rc::Rc;

use driftwood_sync::{DocumentName, ErrorCode, Input, LinkId, LinkKind};

use crate::net::socket::{self, Socket};
use crate::net::tabs;
use crate::platform::host;
use crate::runtime::client::inbox;
use crate::runtime::client::{Client, Far};
use crate::runtime::document::events::Event;

impl Client {
    /// The socket of a link to a relay.
    pub(crate) fn socket_of(&self, link: LinkId) -> Option<Rc<Socket>> {
        match self.links.borrow().get(&link)? {
            Far::Relay(index) => self.sockets.borrow().get(*index).cloned(),
            Far::Tab(_) => None,
        }
    }

    pub(crate) fn send(&self, link: LinkId, frame: &[u8]) {
        match self.links.borrow().get(&link) {
            Some(Far::Relay(index)) => {
                let socket = self.sockets.borrow().get(*index).cloned();
                if let Some(socket) = socket {
                    socket.send(frame);
                }
            }
            Some(Far::Tab(tab)) => {
                if let Some(tabs) = &*self.tabs.borrow() {
                    tabs.send(tab, frame);
                }
            }
            None => {}
        }
    }

    pub(crate) fn disconnect(&self, link: LinkId, code: u16, reason: ErrorCode) {
        let far = self.links.borrow_mut().remove(&link);
        match far {
            Some(Far::Relay(index)) => {
                if let Some(socket) = self.sockets.borrow().get(index) {
                    socket.disconnect(code, reason.as_str());
                }
            }
            Some(Far::Tab(tab)) => {
                if let Some(tabs) = &*self.tabs.borrow() {
                    tabs.drop_link(&tab);
                }
            }
            None => {}
        }
        self.input(Input::Disconnected { link });
    }

    /// A new link to `far`.
    fn connected(&self, far: Far) {
        // What an earlier link to it said must not be taken for what this one says.
        self.empty_inbox();
        let link = LinkId(self.next_link.replace(self.next_link.get() + 1));
        let kind = match far {
            Far::Relay(_) => LinkKind::Up,
            Far::Tab(_) => LinkKind::Tab,
        };
        self.links.borrow_mut().insert(link, far);
        self.input(Input::Connected { link, kind });
    }

    /// The link to what `is` says, if there is one.
    fn link(&self, is: &dyn Fn(&Far) -> bool) -> Option<LinkId> {
        self.links
            .borrow()
            .iter()
            .find(|(_, far)| is(far))
            .map(|(link, _)| *link)
    }

    /// Forgets links that are down.
    pub(crate) fn drop_links(&self, is: &dyn Fn(&Far) -> bool) {
        self.empty_inbox();
        while let Some(link) = self.link(is) {
            self.links.borrow_mut().remove(&link);
            self.input(Input::Disconnected { link });
        }
    }

    /// Something happened on the socket of this index.
    pub(crate) fn socket_event(&self, index: usize, event: socket::Event) {
        let far = Far::Relay(index);
        match event {
            socket::Event::Open => self.connected(far),
            socket::Event::Closed => self.drop_links(&|other| *other == far),
            // It had not been connected: only the status may change.
            socket::Event::Failed => self.input(Input::Tick),
            socket::Event::Refused(failure) => {
                self.tell_all(&|| Event::Error(failure.clone()));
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
            socket::Event::Message(bytes) => self.arrived(far, Some(bytes)),
            socket::Event::Text => self.arrived(far, None),
            socket::Event::Congested => self.on_link(&far, &mut |link| Input::Congested { link }),
            socket::Event::Drained => self.on_link(&far, &mut |link| Input::Drained { link }),
        }
    }

    /// Something happened between tabs.
    pub(crate) fn tab_event(&self, event: tabs::Event) {
        match event {
            tabs::Event::Joined(tab) => self.connected(Far::Tab(tab)),
            tabs::Event::Left(tab) => {
                let far = Far::Tab(tab);
                self.drop_links(&|other| *other == far);
            }
            tabs::Event::Message(tab, bytes) => self.arrived(Far::Tab(tab), Some(bytes)),
            tabs::Event::Notice(notice) => self.notice(notice),
            tabs::Event::Stored(name) => {
                let name = DocumentName::new(&name).ok();
                if let Some(document) = name.and_then(|name| self.document(&name)) {
                    Self::read_again(document);
                }
            }
        }
    }

    /// The message of a link has its turn.
    pub(crate) fn received(&self, from: &Far, mut message: inbox::Message) {
        self.on_link(from, &mut |link| match message.take() {
            Some(bytes) => Input::Received { link, bytes },
            None => Input::ReceivedText { link },
        });
        // Browsers delay the timers of hidden tabs by up to a minute, which would let presence expire.
        if self.deadline.get().is_some_and(|due| due <= self.now()) {
            self.input(Input::Tick);
        }
    }

    /// Tells the node of something on the link to `far`, if there is one.
    fn on_link(&self, far: &Far, input: &mut dyn FnMut(LinkId) -> Input) {
        if let Some(link) = self.link(&|other| other == far) {
            self.input(input(link));
        }
    }
}
