//! Handles `pagehide`, `pageshow` and network events.
//!
//! A page in the back/forward cache must hold no lock or connection, and WebKit takes its locks away. Another tab may
//! therefore use its replica ID meanwhile. A suspended page stores its changes and gives up the ID. On resuming it leases an
//! ID and rereads the store before writing under it. Edits in between use a private ID.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::identity::salted;
use driftwood_sync::{DocumentName, Level};
use wasm_bindgen::JsValue;

use crate::net::socket::Socket;
use crate::net::tabs;
use crate::platform::host::{self, Listener};
use crate::runtime::client::documents::{self, Documents};
use crate::runtime::client::lifetime::Lifetime;
use crate::runtime::client::links::{self, Endpoint};
use crate::runtime::client::storage::Storage;
use crate::runtime::client::{durability, siblings, stashing, Client};
use crate::runtime::identity;
use crate::setup::Setup;
use crate::storage::indexeddb::page_cache;
use crate::storage::loading::{self, Metadata};
use crate::storage::replica_pool;

/// Registers the listeners for page lifecycle and network events. Dropping them removes them.
pub(crate) fn watch_page(client: &Client) -> Vec<Listener> {
    let listen = |event, handle: fn(&Client, &JsValue)| {
        let weak = client.lifetime.weak();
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
                .sockets()
                .iter()
                .for_each(Socket::drop_connection);
        }),
        listen("online", |client, _| {
            client
                .links
                .sockets()
                .iter()
                .for_each(Socket::reconnect_now);
        }),
    ];
    listeners.into_iter().flatten().collect()
}

pub(crate) fn suspend(client: &Client) {
    for document in client.documents.all() {
        document.commit();
        document.put_journal();
    }
    documents::put_acks(&client.documents, &client.storage);
    if let Some(store) = client.storage.store() {
        store.set_page_closing(true);
        // Start the transaction now, so that the next tab to lease this replica ID reads the changes made under it.
        store.commit_now();
    }
    client.lifetime.set_suspended(true);
    stashing::save(client);
    client.storage.expire_lease();
    identity::return_ids(client);
    links::disconnect_relays(client);
    for document in client.documents.all() {
        hand_over_to_tabs(&client.setup, &client.documents, &document.name);
    }
    siblings::leave(client);
    links::drop_links(client, &|endpoint| matches!(endpoint, Endpoint::Tab(_)));
    settle_suspension(&client.lifetime, &client.storage);
}

/// Asks the other tabs to reread a document, because this tab will close before it can send its changes.
pub(crate) fn hand_over_to_tabs(
    setup: &RefCell<Setup>,
    documents: &Documents,
    name: &DocumentName,
) {
    let document = documents
        .get(name)
        .filter(|document| document.persistent.get());
    if document.is_some_and(|document| document.unsaved(Level::Local) > 0) {
        let setup = setup.borrow();
        tabs::broadcast_stored(&setup.database(), setup.owner().as_deref(), name.as_str());
    }
}

/// Releases the replica ID once all of its changes are stored.
pub(crate) fn settle_suspension(lifetime: &Lifetime, storage: &Storage) {
    if lifetime.is_suspended() && storage.store().is_none_or(|store| store.is_idle()) {
        storage.set_lease(None);
        if lifetime.has_ended() {
            storage.disconnect();
        }
    }
}

pub(crate) fn resume(client: &Client) {
    if !client.lifetime.set_suspended(false) {
        return;
    }
    if let Some(store) = client.storage.store() {
        store.set_page_closing(false);
        // Retry failed writes now: space may have been freed, and the next scheduled retry may be far off.
        store.commit_now();
    }
    stashing::resume(client);
    siblings::rejoin(client);
    // The stash protects the previous ID from here on, if changes under it are still unstored.
    client.storage.set_lease(None);
    let client = client.lifetime.shared();
    host::spawn(async move { renew_lease(&client).await });
}

async fn renew_lease(client: &Client) {
    let Some(store) = client.storage.store() else {
        return;
    };
    let documents = client.documents.all();
    let wanted = documents.first();
    let wanted = wanted.map(|document| document.salted(document.replica()));
    let hidings = page_cache::hidings();
    let lease = replica_pool::lease(&store.database(), wanted).await;
    let mut loads = Vec::new();
    for document in documents
        .iter()
        .filter(|document| document.persistent.get())
    {
        let Ok((metadata, records)) = store.read(&document.name).await else {
            continue;
        };
        // The document may have been deleted and recreated with another salt.
        let Metadata { salt, .. } = Metadata::decode(metadata.as_deref());
        let Ok(loaded) = loading::load(salted(lease.replica, salt), &records) else {
            continue;
        };
        // A damaged record may hold changes under the leased ID, so a document that has one must not use that ID.
        if loaded.damaged.is_empty() {
            loads.push((document, salt, loaded));
        }
    }
    if client.lifetime.is_suspended() || hidings != page_cache::hidings() {
        return;
    }
    let mut stale = client.documents.all();
    stale.retain(|document| !document.ids.borrow().is_private());
    let replica = lease.replica;
    client.storage.set_lease(Some(lease));
    for (document, salt, loaded) in loads {
        let version = loaded.doc.version().clone();
        if client.documents.contains(document) && document.merge_loaded(loaded) {
            durability::flushed(client, &document.name, &version);
            document.use_lease(replica, salt);
            stale.retain(|other| !Rc::ptr_eq(other, document));
        }
    }
    // Another tab may have written under the previous ID of a document that could not be reread.
    for document in stale {
        document.use_private_id();
    }
}
