//! Passes the events of relay sockets and tab links to the driver.

use driftwood_sync::{Input, LinkId};

use crate::net::socket;
use crate::runtime::client::Client;
use crate::runtime::client::inbox::Message;
use crate::runtime::client::links::Endpoint;

/// Registers a new link.
pub(super) fn connected(client: &Client, endpoint: Endpoint) {
    // Messages of an earlier link must not be attributed to this one.
    client.inbox.drain();
    let relay = endpoint.relay();
    client.connected(client.links.add(endpoint), relay);
}

/// Forgets links that are down.
pub(crate) fn drop_links(client: &Client, is: &dyn Fn(&Endpoint) -> bool) {
    client.inbox.drain();
    while let Some(link) = client.links.find(is) {
        client.links.endpoints.borrow_mut().remove(&link);
        client.disconnected(link);
    }
}

/// Handles an event of the socket to the relay with this index.
pub(super) fn on_socket_event(client: &Client, index: usize, event: socket::Event) {
    let endpoint = Endpoint::Relay(index);
    match event {
        socket::Event::Open => connected(client, endpoint),
        socket::Event::Closed => drop_links(client, &|other| *other == endpoint),
        // The failed attempt had no link to remove, so only the connection status may change.
        socket::Event::Failed => client.input(Input::Tick),
        socket::Event::Explained(refusal) => client.set_refusal(index, refusal),
        socket::Event::Dialling => client.dialling(index),
        socket::Event::Message(bytes) => client.inbox.push(endpoint, Message::Binary(bytes)),
        socket::Event::Text => client.inbox.push(endpoint, Message::Text),
        socket::Event::Congested => {
            on_link(client, &endpoint, &mut |link| Input::Congested { link });
        }
        socket::Event::Drained => on_link(client, &endpoint, &mut |link| Input::Drained { link }),
    }
}

/// Passes a dequeued message to the node.
pub(super) fn received(client: &Client, from: &Endpoint, message: Message) {
    match message {
        Message::Binary(mut bytes) => {
            client.links.count(from.relay().is_some(), 0, bytes.len());
            on_link(client, from, &mut |link| Input::Received {
                link,
                bytes: std::mem::take(&mut bytes),
            });
        }
        Message::Text => on_link(client, from, &mut |link| Input::ReceivedText { link }),
    }
    client.run_overdue_timer();
}

/// Feeds the node an input for the link to `endpoint`, if there is one.
fn on_link(client: &Client, endpoint: &Endpoint, input: &mut dyn FnMut(LinkId) -> Input) {
    if let Some(link) = client.links.find(&|other| other == endpoint) {
        client.input(input(link));
    }
}
