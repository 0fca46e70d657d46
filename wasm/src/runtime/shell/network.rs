//! The driver's links, on relay sockets and a `BroadcastChannel`.

use driftwood_client_core::driver::io::Network;
use driftwood_sync::{Channel, ErrorCode, Frame, LinkId};

use crate::net::socket::Socket;
use crate::platform::host;
use crate::runtime::client::links::Endpoint;
use crate::runtime::client::{Client, connections, siblings};

impl Network for Client {
    fn send(&self, link: LinkId, _: Option<Channel>, frame: Frame) {
        match (self.links.endpoints.borrow().get(&link), self.tabs()) {
            (Some(Endpoint::Relay(index)), _) => {
                self.links.count(true, frame.len(), 0);
                self.links.sockets[*index].send(&frame);
            }
            (Some(Endpoint::Tab(tab)), Some(tabs)) => {
                self.links.count(false, frame.len(), 0);
                tabs.send(tab, &frame);
            }
            _ => {}
        }
    }

    fn flush_links(&self) {
        if let Some(tabs) = self.tabs() {
            tabs.flush();
        }
    }

    fn disconnect(&self, link: LinkId, code: u16, reason: ErrorCode) {
        let endpoint = self.links.endpoints.borrow_mut().remove(&link);
        match (endpoint, self.tabs()) {
            (Some(Endpoint::Relay(index)), _) => {
                self.links.sockets[index].disconnect(code, reason.as_str());
            }
            (Some(Endpoint::Tab(tab)), Some(tabs)) => {
                tabs.drop_link(&tab);
                // The tab may have crashed before it announced its last writes.
                let client = self.shell();
                host::spawn(async move { client.rescan_workspaces() });
            }
            _ => {}
        }
    }

    fn dial(&self) {
        self.links.sockets.iter().for_each(Socket::start);
    }

    fn connect(&self, relay: usize) {
        let socket = &self.links.sockets[relay];
        if socket.is_attempt_due() {
            self.on_first_attempt();
        }
        socket.connect();
    }

    fn is_attempt_due(&self) -> bool {
        self.links.sockets.iter().any(|it| it.is_attempt_due())
    }

    fn redial(&self) {
        self.links.sockets.iter().for_each(Socket::retry);
    }

    fn dial_early(&self, skips_delay: bool) -> bool {
        for socket in &self.links.sockets {
            socket.dial_early(skips_delay);
        }
        self.is_first_attempt()
    }

    fn hang_up(&self) {
        self.links.sockets.iter().for_each(|socket| socket.stop());
        connections::drop_links(self, &|endpoint| endpoint.relay().is_some());
    }

    fn is_first_attempt(&self) -> bool {
        self.links.sockets.iter().any(|it| it.is_first_attempt())
    }

    fn rejoin_tabs(&self) {
        siblings::rejoin(self);
    }
}
