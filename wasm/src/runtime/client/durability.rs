//! Keeps open documents in step with the store: handles its events, rereads stored copies, and waits for writes.

use std::rc::Rc;

use driftwood_client_core::Core;
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Level};

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::siblings::Siblings;
use crate::runtime::client::storage::Storage;
use crate::runtime::client::{
    account, documents, driver, eviction, page_lifecycle, stashing, Client,
};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::workspace;
use crate::storage::replica_pool::{self, Lease};
use crate::storage::store::{Store, StoreEvent};
use crate::storage::{loading, stash};

/// Runs [`merge_stored`] in the background.
pub(crate) fn spawn_merge_stored(document: Rc<Document>) {
    host::spawn(async move { _ = merge_stored(&document).await });
}

/// Merges the stored copy into an open document. Returns whether it succeeded.
pub(crate) async fn merge_stored(document: &Document) -> bool {
    let client = &document.client;
    let Some(store) = client.storage.store().filter(|_| document.persistent.get()) else {
        return false;
    };
    // Stashed changes belong to the stored copy, and may hold content that is about to be erased.
    let database = client.setup.borrow().database();
    if stash::replay(&store.database(), &database).await.is_err() {
        return false;
    }
    let owner = document.owner.borrow().clone();
    let Ok(copy) = store.read_copy(&document.name, owner).await else {
        return false;
    };
    let Ok(loaded) = loading::load(document.replica(), &copy.records) else {
        return false;
    };
    let version = loaded.doc.version().clone();
    let is_taken = client.documents.contains(document) && document.merge_loaded(loaded);
    if is_taken {
        document.inherit_outbox(copy.outbox, &version);
        flushed(client, &document.name, &version);
    }
    is_taken
}

/// Waits until the current version is stored. Later remote changes do not extend the wait.
pub(crate) async fn finish_storing(store: &Rc<Store>, document: &Document) -> Result<(), Failure> {
    let client = &document.client;
    document.put_journal();
    let version = document.doc.borrow().version().clone();
    let journal = document
        .journal
        .borrow()
        .as_ref()
        .map_or(0, |_| store.queued());
    // Retry failed writes first, because space may have been freed since.
    let failures = store.try_again();
    while !(document.is_version_saved(Level::Local, &version) && store.has_written(journal)) {
        if !client.documents.contains(document)
            || !document.doc.borrow().version().includes(&version)
        {
            // Another tab removed the copy meanwhile.
            return Ok(());
        }
        if let Some(failure) = store.failure_since(failures) {
            return Err(failure);
        }
        client.activity.next().await;
    }
    document.finish_collection().await;
    if document.stored.borrow().has_erased {
        document.replace_records().await;
    }
    Ok(())
}

pub(crate) fn on_store_event(client: &Client, news: StoreEvent) {
    match news {
        StoreEvent::Flushed(versions) => {
            for (name, version) in versions {
                flushed(client, &name, &version);
            }
        }
        StoreEvent::Failed(failure) => {
            documents::emit_all(&client.documents, &client.workspaces, &|| {
                Event::Storage(failure.clone())
            });
            let mut replicas = client.siblings.guards().needed_ids(&client.storage);
            replicas.extend(client.storage.leased_id());
            let is_blocked =
                failure.code != "STORAGE_FULL" && !client.setup.borrow().relays.is_empty();
            for replica in replicas {
                // The replica ID is retired only so that unstored changes can be sent. Without a link to a relay or tab, that
                // is not needed yet.
                if !client.links.is_empty() {
                    retire(client, replica);
                }
                if is_blocked
                    && replica_pool::retire_without_database(&client.setup.borrow(), replica)
                {
                    retired(client, replica);
                }
            }
        }
        StoreEvent::Removed(removal) => eviction::apply_removal(client, &removal, true),
        StoreEvent::Disconnected => emit_status(client),
        StoreEvent::Cleared(cleared) => {
            documents::emit_all(&client.documents, &client.workspaces, &|| {
                Event::Storage(cleared.clone())
            });
        }
        StoreEvent::Recovered => {
            stashing::take_over(client, Vec::new());
            client.update(Core::storage_recovered);
            let recovered = Failure::new(
                "STORAGE_RECOVERED",
                "storage works again, and all pending changes are stored",
            );
            documents::emit_all(&client.documents, &client.workspaces, &|| {
                Event::Storage(recovered.clone())
            });
        }
        StoreEvent::Emptied => {
            // This also subscribes WebKit to `storage` events again, after it has lost its storage process.
            stashing::take_over(client, Vec::new());
            client.workspaces.rescan();
            account::remember_user(client);
            let mut documents = client.documents.all();
            documents.retain(|document| document.persistent.get());
            for document in &documents {
                document.put_snapshot();
                document.mark_all_unsent();
            }
            // Storing a journal starts a transaction, so all document snapshots must be queued before this loop.
            for document in &documents {
                document.put_journal();
            }
            emit_status(client);
        }
    }
    client.activity.wake();
    page_lifecycle::settle_suspension(&client.lifetime, &client.storage);
}

fn emit_status(client: &Client) {
    documents::emit_all(&client.documents, &client.workspaces, &|| Event::Status);
}

/// Handles a version that the store has made durable.
pub(crate) fn flushed(client: &Client, name: &DocumentName, version: &VersionVector) {
    workspace::note_written(&client.workspaces, &client.siblings, &client.storage, name);
    // A background document can close before the changes that it received are stored.
    let Some(document) = client.documents.get(name) else {
        return;
    };
    let mut version = version.clone();
    {
        let doc = document.doc.borrow();
        if !doc.version().includes(&version) {
            // The document was closed while these changes could not be stored, and was opened again without them.
            let held = |(replica, seq): (_, u64)| (replica, seq.min(doc.version().get(replica)));
            version = version.iter().map(held).collect();
            spawn_merge_stored(document.clone());
        }
    }
    client.driver.core_mut().stored(name, &version);
    document.emit(Event::Status);
    driver::pump(client);
    document.schedule_compaction();
}

/// Whether every replica ID under which this tab holds unstored changes is unavailable to later sessions. Those changes can
/// then be sent without being stored.
pub(super) fn has_retired_all(storage: &Storage, siblings: &Siblings) -> bool {
    let lease = storage.lease();
    lease.as_ref().is_some_and(Lease::is_for_session)
        && siblings.guards().needed_ids(storage).is_empty()
}

/// Removes a replica ID from the pool, because another writer has used it or storage is failing. Changes under that ID may
/// then be sent without being stored.
pub(crate) fn retire(client: &Client, replica: ReplicaId) {
    let Some(database) = client.storage.database() else {
        return;
    };
    let client = client.lifetime.weak();
    host::spawn(async move {
        // A failure can be ignored: if the ID stays in the pool, its next holder detects the same problem.
        let is_out = replica_pool::retire(&database, replica).await.is_ok();
        if let Some(client) = client.upgrade().filter(|_| is_out) {
            retired(&client, replica);
        }
    });
}

fn retired(client: &Client, replica: ReplicaId) {
    if !client.storage.retire_lease(replica) {
        client.siblings.guards().retire(replica);
    }
    driver::pump(client);
}
