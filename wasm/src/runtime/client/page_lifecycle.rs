//! The page's life: put away by the browser, taken out again, gone.
//!
//! A page in the back/forward cache must hold no lock and no connection, and its id may be used by
//! another page meanwhile. So a page that is put away stores what it has, lets go of all, and a page
//! that returns takes an id anew, reads what was stored in between, and only then writes under it. An
//! edit that does not wait for that gets an id of its own.

use std::rc::Rc;

use driftwood_sync::{DocumentName, Level};

use crate::net::socket::Socket;
use crate::net::tabs;
use crate::platform::host::{self, Listener};
use crate::runtime::client::{Client, Far};
use crate::runtime::identity::salted;
use crate::storage::loading::{self, About};
use crate::storage::replica_pool;

impl Client {
    /// Listens to what happens to the page.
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
                client.sockets.borrow().iter().for_each(Socket::lose);
            }),
            listen("online", |client, _| {
                client.sockets.borrow().iter().for_each(Socket::hurry);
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
            // Whoever leases our id next reads behind this transaction.
            store.commit_now();
        }
        self.suspended.set(true);
        self.hang_up();
        for document in self.all_documents() {
            self.leave_to_siblings(&document.name);
        }
        if let Some(tabs) = self.tabs.take() {
            tabs.leave();
        }
        self.drop_links(&|far| matches!(far, Far::Tab(_)));
        self.settle_suspension();
    }

    /// Has the other tabs read what is on its way to the store of a document: this one will not be there to send it.
    pub(crate) fn leave_to_siblings(&self, name: &DocumentName) {
        let document = self
            .document(name)
            .filter(|document| document.persistent.get());
        if document.is_some_and(|document| document.unsaved(Level::Local) > 0) {
            let setup = self.setup.borrow();
            tabs::tell_stored(&setup.database(), setup.owner().as_deref(), name.as_str());
        }
    }

    /// Lets go of the id once everything written under it is stored.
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
            // There may be room again, and it is long until the next try.
            store.commit_now();
        }
        self.rejoin_tabs();
        // It may not have come to letting go.
        if self.lease.borrow().is_none() {
            let client = self.clone();
            host::spawn(async move { client.take_id_again().await });
        }
    }

    async fn take_id_again(self: &Rc<Self>) {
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
            let Ok((about, records)) = store.read(&document.name).await else {
                continue;
            };
            // It may have been deleted since, and begun anew.
            let About { salt, .. } = About::decode(about.as_deref());
            let Ok(loaded) = loading::load(salted(lease.replica, salt), &records) else {
                continue;
            };
            // What could not be read may hold changes under this id.
            if loaded.damaged.is_empty() {
                loads.push((document, salt, loaded));
            }
        }
        if self.suspended.get() {
            return;
        }
        let replica = lease.replica;
        *self.lease.borrow_mut() = Some(lease);
        for (document, salt, loaded) in loads {
            if self.has_open(document) && document.absorb(loaded) {
                document.salt.set(salt);
                document.take_replica(document.salted(replica), false);
                self.announce(document);
            }
        }
    }
}
