//! Handles `pagehide`, `pageshow` and network events.
//!
//! A page in the back/forward cache must hold no lock or connection, and WebKit takes its locks away.

use driftwood_client_core::driver::io::Content as _;
use wasm_bindgen::JsValue;

use crate::net::socket::Socket;
use crate::platform::host::{self, Listener};
use crate::runtime::client::{connections, siblings, stashing, Client};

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
    let listeners = [
        listen("pagehide", |client, _| suspend(client)),
        listen("pageshow", |client, event| {
            if host::member(event, "persisted").is_truthy() {
                resume(client);
            }
        }),
        listen("storage", stashing::on_storage_event),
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
    // The stash protects the previous replica ID from here on, if changes under it are still unstored.
    client.resume();
    stashing::resume(client);
}
