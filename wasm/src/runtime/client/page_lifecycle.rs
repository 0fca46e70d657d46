//! Handles the events of a hidden page, and those of the network.
//!
//! A page in the back/forward cache must hold no lock or connection, and WebKit takes its locks away.

use driftwood_client_core::driver::io::Content as _;
use wasm_bindgen::JsValue;

use crate::net::socket::Socket;
use crate::platform::host::{self, Listener};
use crate::runtime::client::{Client, connections, offline_switch, siblings, stashing};

/// Registers the listeners for page lifecycle and network events. Dropping them removes them.
pub(super) fn watch_page(client: &Client) -> Vec<Listener> {
    let listen = |event, handle: fn(&Client, &JsValue)| {
        let weak = client.weak();
        Listener::global(event, move |event| {
            if let Some(client) = weak.upgrade() {
                handle(&client, &event);
            }
        })
    };
    client.is_in_view.set(is_in_view());
    let listeners = [
        listen("pagehide", |client, _| suspend(client)),
        listen("pageshow", |client, event| {
            if host::member(event, "persisted").is_truthy() {
                resume(client);
            }
        }),
        listen("visibilitychange", |client, _| stash_if_hidden(client)),
        listen("storage", stashing::on_storage_event),
        listen("storage", offline_switch::on_storage_event),
        listen("offline", |client, _| {
            client
                .links
                .sockets
                .iter()
                .for_each(Socket::drop_connection);
        }),
        listen("online", |client, _| {
            client.links.sockets.iter().for_each(Socket::reconnect_now);
        }),
    ];
    listeners.into_iter().flatten().collect()
}

fn is_in_view() -> bool {
    host::member(&host::global("document"), "hidden") == JsValue::FALSE
}

/// A phone may end a hidden page without `pagehide`. The replay removes the entry again once the changes are stored.
fn stash_if_hidden(client: &Client) {
    let is_hidden = host::member(&host::global("document"), "hidden").is_truthy();
    client.is_in_view.set(is_in_view());
    if is_hidden && !client.is_suspended() {
        client.documents().iter().for_each(|it| it.commit());
        // This ends a burst.
        client.pump();
        client.commit_unless_failing();
        stashing::save(client);
        stashing::resume(client);
    }
}

pub(crate) fn suspend(client: &Client) {
    client.documents().iter().for_each(|it| it.commit());
    if let Some(store) = client.store() {
        store.set_page_closing(true);
    }
    client.suspend();
    for document in client.documents() {
        document.hand_over_to_tabs();
    }
    siblings::leave(client);
    connections::drop_links(client, &|endpoint| endpoint.relay().is_none());
}

pub(crate) fn resume(client: &Client) {
    if !client.is_suspended() {
        return;
    }
    if let Some(store) = client.store() {
        store.set_page_closing(false);
    }
    offline_switch::follow(client);
    // The stash protects the previous replica ID from here on, if changes under it are still unstored.
    client.resume();
    stashing::resume(client);
}
