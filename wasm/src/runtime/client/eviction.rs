//! Closes or resets open documents whose stored copy was removed, in this tab or in another.

use std::rc::Rc;

use driftwood_client_core::{Goal, LocalCopy};
use driftwood_crdt::{Doc, Journal};
use driftwood_sync::DocumentName;

use crate::net::tabs::{self, Notice};
use crate::platform::error::Failure;
use crate::runtime::client::documents::Documents;
use crate::runtime::client::{lifetime, opening, recovery, siblings, Client};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::runtime::status::{self, State};
use crate::setup::Setup;
use crate::storage::removal::Removal;
use crate::storage::stash;

/// Closes a document although the app still holds it, and reports why.
pub(crate) fn evict(document: &Document, reason: Failure) {
    opening::detach(document);
    document.persistent.set(false);
    document.commit();
    document.emit(Event::Evicted(reason));
}

/// Applies the deletion of stored copies to the open documents. `persistent` selects either the stored documents or those
/// that exist only in memory.
pub(crate) fn apply_removal(client: &Client, removal: &Removal, persistent: bool) {
    client.workspaces.on_removal(removal, persistent);
    let mut documents = documents_under(&client.documents, removal);
    documents.retain(|document| document.persistent.get() == persistent);
    if documents.is_empty() {
        return;
    }
    siblings::rejoin(client);
    for document in documents {
        if removal.is_discard {
            reset(&document);
        } else {
            let message =
                "the document was closed because destroy() or wipe() deleted it from this device";
            evict(&document, Failure::new("DESTROYED", message));
        }
    }
}

fn documents_under(documents: &Documents, removal: &Removal) -> Vec<Rc<Document>> {
    let mut covered = documents.all();
    covered.retain(|it| removal.covers(&it.name, it.owner.borrow().as_deref()));
    covered
}

/// Handles another tab's announcement that it has deleted stored copies. The announcement is applied directly only to
/// documents in memory. Stored documents follow the log of deletions in the database, which is ordered with their writes.
pub(crate) fn removal_announced(client: &Client, removal: &Removal) {
    retained::remove(&client.setup.borrow().database(), removal);
    apply_removal(client, removal, false);
    if !documents_under(&client.documents, removal).is_empty() || !client.workspaces.is_empty() {
        siblings::rejoin(client);
    }
}

/// Downloads the relay's state of a document over a connection of its own.
async fn download(client: &Client, name: &DocumentName) -> Result<Vec<u8>, Failure> {
    let offline = || {
        Failure::new(
            "OFFLINE",
            "discardUnsent() needs a relay connection; nothing was discarded",
        )
    };
    match status::connectivity(&client.driver, &client.links).0 {
        State::Local => {
            return Err(Failure::new(
                "NO_RELAY",
                "this document was opened without a relay",
            ))
        }
        _ if client.links.is_offline() => return Err(offline()),
        _ => {}
    }
    let setup = Setup {
        memory: true,
        isolated: true,
        ..client.setup.borrow().clone()
    };
    let client = lifetime::find_or_start(setup).await?;
    let copy = opening::load_document(&client, name.clone(), None).await?;
    let state = loop {
        if copy.progress().is_loaded {
            break Ok(copy.doc.borrow().encode_whole());
        }
        match (
            copy.refusal(),
            status::connectivity(&client.driver, &client.links).0,
        ) {
            (Some(refusal), _) => break Err(refusal),
            (None, State::Connecting | State::Online) => client.activity.next().await,
            (None, _) => break Err(client.links.refusal().unwrap_or_else(offline)),
        }
    };
    opening::detach(&copy);
    client.lifetime.release();
    state
}

/// Replaces a document with the relay's state, here and in all other tabs.
pub(crate) async fn discard_unsent(document: &Rc<Document>) -> Result<(), Failure> {
    let client = &document.client;
    let state = download(client, &document.name).await?;
    recovery::attach_storage(document).await?;
    if !client.documents.contains(document) {
        return Err(Failure::new(
            "CLOSED",
            "the document was closed; nothing was discarded",
        ));
    }
    let owner = document.owner.borrow().clone();
    let removal = Removal::of(&document.name, owner.as_deref(), true);
    document.replacement.set(Some(state));
    let store = client.storage.store().filter(|_| document.persistent.get());
    if let Some(store) = &store {
        let copy = Some((&document.name, owner.as_deref()));
        removal.execute(&store.database(), copy).await?;
    }
    let database = client.setup.borrow().database();
    announce(&database, &removal);
    match store {
        Some(store) => store.read_rows(Vec::new()).await.map(drop),
        None => Ok(()),
    }
}

/// Empties a document in place and syncs it again. The app's container handles stay valid.
fn reset(document: &Rc<Document>) {
    let client = &document.client;
    // The core forgets a closed document that nothing holds, and would then never close a background document again.
    client
        .driver
        .core_mut()
        .acquire(&document.name, Goal::Upload);
    opening::detach(document);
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
    opening::attach(document, &copy);
    if let Some(store) = client.storage.store().filter(|_| document.persistent.get()) {
        // The relay's state is in memory, and the store has nothing yet.
        document.open_in_core(&LocalCopy::default());
        store.set_owner(&document.name, document.owner.borrow().clone());
        document.put_snapshot();
    }
    client.update(|core| core.release(&document.name));
    document.emit(Event::Status);
}

/// Tells every client of a database, in this tab and in others, that stored copies were deleted.
pub(crate) fn announce(database: &str, removal: &Removal) {
    retained::remove(database, removal);
    stash::remove(database, removal);
    tabs::broadcast(database, &Notice::Removed(removal.clone()));
    for client in lifetime::clients_of(database) {
        removal_announced(&client, removal);
    }
}
