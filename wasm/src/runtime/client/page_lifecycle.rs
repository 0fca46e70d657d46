//! Handles `pagehide`, `pageshow` and network events.
//!
//! A page in the back/forward cache must hold no lock or connection, so another tab may use its replica ID meanwhile. A
//! suspended page stores its changes and releases the ID. On resuming it leases an ID and rereads the store before
//! writing under it. Earlier edits use a private ID.

use std::rc::Rc;

use driftwood_client_core::identity::salted;
use driftwood_sync::{DocumentName, Level};

use crate::net::socket::Socket;
use crate::net::tabs;
use crate::platform::host::{self, Listener};
use crate::runtime::client::{Client, Endpoint};
use crate::storage::loading::{self, Metadata};
use crate::storage::replica_pool;

impl Client {
    /// Registers the listeners for page lifecycle and network events.
    pub(crate) fn watch_page(&self) {
        let listen = |event, handle: fn(&Rc<Client>, bool)| {
            let weak = self.weak();
            Listener::global(event, move |event| {
                if let Some(client) = weak.upgrade() {
                    handle(&client, host::member(&event, "persisted").is_truthy());
                }
            })
        };
        let listeners = [
            listen("pagehide", |client, _| client.suspend()),
            listen("pageshow", |client, persisted| {
                if persisted {
                    client.resume();
                }
            }),
            listen("offline", |client, _| {
                client
                    .sockets
                    .borrow()
                    .iter()
                    .for_each(Socket::drop_connection);
            }),
            listen("online", |client, _| {
                client
                    .sockets
                    .borrow()
                    .iter()
                    .for_each(Socket::reconnect_now);
            }),
        ];
        self.listeners
            .borrow_mut()
            .extend(listeners.into_iter().flatten());
    }

    pub(crate) fn suspend(self: &Rc<Self>) {
        for document in self.all_documents() {
            document.commit();
            document.put_journal();
        }
        self.put_acks();
        if let Some(store) = self.store() {
            store.set_page_closing(true);
            // Start the transaction now, so that the next tab to lease this replica ID reads the changes made under it.
            store.commit_now();
        }
        self.suspended.set(true);
        self.disconnect_relays();
        for document in self.all_documents() {
            self.hand_over_to_tabs(&document.name);
        }
        self.leave_tabs();
        self.drop_links(&|endpoint| matches!(endpoint, Endpoint::Tab(_)));
        self.settle_suspension();
    }

    /// Asks the other tabs to reread a document, because this tab will close before it can send its changes.
    pub(crate) fn hand_over_to_tabs(&self, name: &DocumentName) {
        let document = self
            .document(name)
            .filter(|document| document.persistent.get());
        if document.is_some_and(|document| document.unsaved(Level::Local) > 0) {
            let setup = self.setup.borrow();
            tabs::broadcast_stored(&setup.database(), setup.owner().as_deref(), name.as_str());
        }
    }

    /// Releases the replica ID once all of its changes are stored.
    pub(crate) fn settle_suspension(&self) {
        if self.suspended.get() && self.store().is_none_or(|store| store.is_idle()) {
            self.lease.take();
            if self.ended.get() {
                self.store.take();
            }
        }
    }

    pub(crate) fn resume(self: &Rc<Self>) {
        if !self.suspended.replace(false) {
            return;
        }
        if let Some(store) = self.store() {
            store.set_page_closing(false);
            // Retry failed writes now: space may have been freed, and the next scheduled retry may be far off.
            store.commit_now();
        }
        self.rejoin_tabs();
        // The page still has its replica ID if it resumed before its changes were stored. Otherwise it must lease one again.
        if self.lease.borrow().is_none() {
            let client = self.clone();
            host::spawn(async move { client.renew_lease().await });
        }
    }

    async fn renew_lease(self: &Rc<Self>) {
        let Some(store) = self.store() else { return };
        let Some(database) = store.database() else {
            return;
        };
        let documents = self.all_documents();
        let wanted = documents.first();
        let wanted = wanted.map(|document| document.salted(document.replica()));
        let lease = replica_pool::lease(&database, wanted).await;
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
        if self.suspended.get() {
            return;
        }
        let mut stale = self.all_documents();
        stale.retain(|document| !document.ids.borrow().is_private());
        let replica = lease.replica;
        *self.lease.borrow_mut() = Some(lease);
        for (document, salt, loaded) in loads {
            let version = loaded.doc.version().clone();
            if self.has_open(document) && document.merge_loaded(loaded) {
                self.flushed(&document.name, &version);
                document.use_lease(replica, salt);
                stale.retain(|other| !Rc::ptr_eq(other, document));
            }
        }
        // Another tab may have written under the previous ID of a document that could not be reread.
        for document in stale {
            document.use_private_id();
        }
    }
}
