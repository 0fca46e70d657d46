//! Closes or resets open documents whose stored copy was removed, in this tab or in another.

use std::rc::Rc;

use driftwood_client_core::{Goal, LocalCopy};
use driftwood_crdt::{Doc, Journal};
use driftwood_sync::DocumentName;

use crate::net::tabs::{self, Notice};
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{Client, Endpoint};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::runtime::status::State;
use crate::setup::Setup;
use crate::storage::removal::Removal;

impl Client {
    /// Closes a document although the app still holds it, and reports why.
    pub(crate) fn evict(&self, document: &Document, reason: Failure) {
        self.detach(document);
        document.persistent.set(false);
        document.commit();
        document.emit(Event::Evicted(reason));
    }

    /// Applies the deletion of stored copies to the open documents. `persistent` selects either the stored documents or those
    /// that exist only in memory.
    pub(crate) fn apply_removal(&self, removal: &Removal, persistent: bool) {
        self.workspaces.on_removal(removal, persistent);
        let mut documents = self.documents_under(removal);
        documents.retain(|document| document.persistent.get() == persistent);
        if documents.is_empty() {
            return;
        }
        self.rejoin_tabs();
        for document in documents {
            if removal.is_discard {
                self.reset(&document);
            } else {
                let message = "the document was closed because destroy() or wipe() deleted it from this device";
                self.evict(&document, Failure::new("DESTROYED", message));
            }
        }
    }

    fn documents_under(&self, removal: &Removal) -> Vec<Rc<Document>> {
        let mut documents = self.all_documents();
        documents.retain(|it| removal.covers(&it.name, it.owner.borrow().as_deref()));
        documents
    }

    /// Handles another tab's announcement that it has deleted stored copies. The announcement is applied directly only to
    /// documents in memory. Stored documents follow the log of deletions in the database, which is ordered with their writes.
    pub(crate) fn removal_announced(&self, removal: &Removal) {
        retained::remove(&self.setup.borrow().database(), removal);
        self.apply_removal(removal, false);
        if !self.documents_under(removal).is_empty() || !self.workspaces.is_empty() {
            self.rejoin_tabs();
        }
    }

    /// Disconnects from the other tabs until the logged deletions of stored copies are applied, so that no deleted change is sent
    /// between tabs.
    pub(crate) fn rejoin_tabs(&self) {
        self.leave_tabs();
        self.inbox.forget_tabs();
        self.drop_links(&|endpoint| matches!(endpoint, Endpoint::Tab(_)));
        let client = self.shared();
        host::spawn(async move {
            if let Some(store) = client.store() {
                store.check_removals().await;
            }
            if !client.suspended.get() && client.tabs.borrow().is_none() {
                client.join_tabs();
                client.dial();
            }
        });
    }

    /// Downloads the relay's state of a document over a connection of its own.
    async fn download(&self, name: &DocumentName) -> Result<Vec<u8>, Failure> {
        let offline = || {
            Failure::new(
                "OFFLINE",
                "discardUnsent() needs a relay connection; nothing was discarded",
            )
        };
        match self.connectivity().0 {
            State::Local => {
                return Err(Failure::new(
                    "NO_RELAY",
                    "this document was opened without a relay",
                ))
            }
            _ if self.offline.get() => return Err(offline()),
            _ => {}
        }
        let setup = Setup {
            memory: true,
            isolated: true,
            ..self.setup.borrow().clone()
        };
        let client = Self::get(setup).await?;
        let copy = client.load_document(name.clone(), None).await?;
        let state = loop {
            if copy.progress().is_loaded {
                break Ok(copy.doc.borrow().encode_whole());
            }
            match (copy.refusal(), client.connectivity().0) {
                (Some(refusal), _) => break Err(refusal),
                (None, State::Connecting | State::Online) => client.next_activity().await,
                (None, _) => break Err(client.refusal().unwrap_or_else(offline)),
            }
        };
        client.detach(&copy);
        client.release();
        state
    }

    /// Replaces a document with the relay's state, here and in all other tabs.
    pub(crate) async fn discard_unsent(&self, document: &Rc<Document>) -> Result<(), Failure> {
        let state = self.download(&document.name).await?;
        self.attach_storage(document).await?;
        if !self.has_open(document) {
            return Err(Failure::new(
                "CLOSED",
                "the document was closed; nothing was discarded",
            ));
        }
        let owner = document.owner.borrow().clone();
        let removal = Removal::of(&document.name, owner.as_deref(), true);
        document.replacement.set(Some(state));
        let store = self.store().filter(|_| document.persistent.get());
        if let Some(store) = &store {
            let copy = Some((&document.name, owner.as_deref()));
            removal.execute(&*store.connection()?, copy).await?;
        }
        let database = self.setup.borrow().database();
        announce(&database, &removal);
        match store {
            Some(store) => store.read_rows(Vec::new()).await.map(drop),
            None => Ok(()),
        }
    }

    /// Empties a document in place and syncs it again. The app's container handles stay valid.
    fn reset(&self, document: &Rc<Document>) {
        // The core forgets a closed document that nothing holds, and would then never close a background document again.
        self.core.borrow_mut().acquire(&document.name, Goal::Upload);
        self.detach(document);
        document.commit();
        document.emit(Event::Resetting);
        document.undo.borrow_mut().clear();
        document.doc.replace(Doc::new(document.replica()));
        // Another copy may have seen the discarded dots, so their replica IDs must not write again.
        document.restart_ids();
        document.stored.take();
        document.outbox.take();
        document.reported.take();
        let had_journal = document.journal.take().is_some();
        let mut copy = LocalCopy {
            is_volatile: true,
            ..LocalCopy::default()
        };
        if document
            .replacement
            .take()
            .is_some_and(|state| document.merge_bytes(&state).is_ok())
        {
            copy.version = document.doc.borrow().version().clone();
            copy.acks.relay = copy.version.clone();
        }
        if had_journal {
            *document.journal.borrow_mut() = Some(Journal::new(&document.doc.borrow()));
        }
        self.attach(document, &copy);
        if let Some(store) = self.store().filter(|_| document.persistent.get()) {
            // The relay's state is in memory, and the store has nothing yet.
            document.open_in_core(&LocalCopy::default());
            store.set_owner(&document.name, document.owner.borrow().clone());
            document.put_snapshot();
        }
        self.update(|core| core.release(&document.name));
        document.emit(Event::Status);
    }
}

/// Tells every client of a database, in this tab and in others, that stored copies were deleted.
pub(crate) fn announce(database: &str, removal: &Removal) {
    retained::remove(database, removal);
    tabs::broadcast(database, &Notice::Removed(removal.clone()));
    for client in Client::of_database(database) {
        client.removal_announced(removal);
    }
}
