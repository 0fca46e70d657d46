//! Opens and closes documents.

use std::rc::Rc;

use driftwood_client_core::{Goal, LocalCopy};
use driftwood_sync::{DocumentName, Level};

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::runtime::client::account::{self, account_changed};
use crate::runtime::client::{background, driver, durability, recovery, stashing, Client};
use crate::runtime::document::events::{Event, Sink};
use crate::runtime::document::Document;
use crate::runtime::{identity, retained};
use crate::storage::layout::StoredCopy;
use crate::storage::loading::{self, Metadata};
use crate::storage::record;

/// How long `close` waits for a stalled upload of a document that is not stored.
const CLOSE_UPLOAD_MS: f64 = 5_000.0;

/// Opens a document for the app. The document must not be open already.
pub(crate) async fn open(
    client: &Client,
    name: DocumentName,
    sink: Sink,
) -> Result<Rc<Document>, Failure> {
    load_document(client, name, Some(sink)).await
}

/// Opens a document for the app, or without a `sink` for a background upload.
pub(crate) async fn load_document(
    client: &Client,
    name: DocumentName,
    sink: Option<Sink>,
) -> Result<Rc<Document>, Failure> {
    let (copy, last_failure) = find_copy(client, &name).await?;
    match client.documents.get(&name) {
        Some(open) if open.is_background() && sink.is_some() => background::close(&open),
        Some(_) => return Err(Failure::argument("the document is already open")),
        None => {}
    }
    let store = client.storage.store().filter(|_| last_failure.is_none());
    let persistent = store.is_some();
    let metadata = Metadata::decode(copy.metadata.as_deref());
    let mut loaded = loading::load(
        identity::leased(&client.storage, metadata.salt),
        &copy.records,
    )?;
    let (damage, has_erased) = (corrupt(&loaded.damaged), loaded.has_erased);
    let previous = identity::take_previous(&client.setup.borrow(), copy.owner.as_deref(), &name);
    let remembers_ids = sink.is_some() || previous.is_some();
    let ids = identity::open(
        client,
        &mut loaded,
        &metadata,
        persistent,
        &previous.unwrap_or_default(),
    );
    let local = LocalCopy {
        version: loaded.doc.version().clone(),
        acks: metadata.acks.clone().unwrap_or_default(),
        is_volatile: !persistent,
    };
    let document = Document::new(
        name,
        client.lifetime.shared(),
        loaded,
        ids,
        persistent,
        sink,
    );
    document.remembers_ids.set(remembers_ids);
    document.stored.borrow_mut().listed = metadata.acks.is_some();
    document.owner.replace(copy.owner.clone());
    attach(&document, &local);
    if let Some(store) = store {
        store.set_owner(&document.name, copy.owner);
        document.inherit_outbox(copy.outbox, &local.version);
        document.stored.borrow_mut().revision = copy.revision;
        document.stored.borrow_mut().origin = copy.origin;
    }
    account::declare_owner(&document);
    driver::pump(client);
    retained::restore(&document);
    stashing::restore(&document);
    if let Some(failure) = last_failure {
        document.emit(Event::Storage(failure));
        recovery::schedule(&client.setup, &client.lifetime, &client.storage);
    }
    if let Some(failure) = client.links.refusal() {
        document.emit(Event::Error(failure));
    }
    if let Some(failure) = damage {
        document.emit(Event::Storage(failure));
    }
    if has_erased {
        document.note_erasure();
    }
    document.schedule_compaction();
    Ok(document)
}

/// The current user's stored copy, and the failure that keeps the document in memory, if there is one.
async fn find_copy(
    client: &Client,
    name: &DocumentName,
) -> Result<(StoredCopy, Option<Failure>), Failure> {
    loop {
        let owner = client.setup.borrow().owner();
        let empty = StoredCopy {
            owner: owner.clone(),
            ..StoredCopy::default()
        };
        let Some(store) = client.storage.store() else {
            return Ok((
                client.workspaces.memory_copy(name, owner),
                client.storage.open_failure(),
            ));
        };
        let read = account::read_copy(&client.setup, &store, name).await;
        if owner == client.setup.borrow().owner() {
            let unavailable = |cause: Failure| Failure::new("STORAGE_UNAVAILABLE", cause.message);
            return Ok(read.unwrap_or_else(|cause| (empty, Some(unavailable(cause)))));
        }
        if owner.is_some() {
            return Err(account_changed());
        }
    }
}

/// Starts syncing a document with the next [`Client::update`].
pub(crate) fn attach(document: &Rc<Document>, copy: &LocalCopy) {
    let client = &document.client;
    client.documents.insert(document);
    document.last_progress.take();
    document.open_in_core(copy);
    if !document.is_background() {
        client
            .driver
            .core_mut()
            .acquire(&document.name, Goal::Upload);
    }
}

/// Stores a document's pending changes and closes it.
pub(crate) async fn close(document: &Rc<Document>) -> Result<(), Failure> {
    let client = &document.client;
    document.commit();
    client.update(|core| core.release_deferred(&document.name));
    if document.unsaved(Level::Local) > 0 {
        // Closing is the last chance to store the document. A failure is ignored here, because a `storage` event has already
        // reported it.
        let _ = recovery::attach_storage(document).await;
    }
    let store = client.storage.store().filter(|_| document.persistent.get());
    let mut result = Ok(());
    if let Some(store) = &store {
        result = durability::finish_storing(store, document).await;
    }
    let is_unstored = store.is_none() || result.is_err();
    if is_unstored {
        wait_for_upload(document).await;
    }
    if client.documents.contains(document) {
        document.put_acks();
        document.clear_sent();
    }
    // Start writing the remote changes and acknowledgements that arrived meanwhile, so that a client which opens the document next
    // can read them.
    if let Some(store) = store.filter(|it| it.has_queued(&document.name)) {
        store.commit_before_reading();
    }
    if client.documents.contains(document) {
        document.remember_ids();
        client.workspaces.on_closing(document);
        if is_unstored {
            retained::keep(document);
        }
        if is_unstored || !background::take_over(document) {
            detach(document);
        }
    }
    client.lifetime.release();
    result
}

/// Waits until a document is uploaded or refused, the connection is lost, or the upload stalls.
pub(crate) async fn wait_for_upload(document: &Document) {
    let client = &document.client;
    let (mut last, mut deadline) = (None, host::monotonic_ms() + CLOSE_UPLOAD_MS);
    while client.links.may_reach_relay()
        && client.documents.contains(document)
        && document.has_unsent()
        && document.refusal().is_none()
    {
        let progress = client.driver.node().sending(&document.name);
        if progress != last {
            (last, deadline) = (progress, host::monotonic_ms() + CLOSE_UPLOAD_MS);
        }
        if host::monotonic_ms() >= deadline {
            return;
        }
        let waiting = client.clone();
        let timeout = Timer::new(move || waiting.activity.wake());
        timeout.set(deadline - host::monotonic_ms());
        client.activity.next().await;
    }
}

/// Stops syncing a document, if it is still open.
pub(crate) fn detach(document: &Document) {
    let client = &document.client;
    document.compaction.cancel();
    if !client.documents.contains(document) {
        return;
    }
    client.documents.remove(&document.name);
    client.update(|core| {
        if let Some(last) = document.ids.borrow_mut().take_loan() {
            core.return_replica_id(&document.name, last);
        }
        document.last_progress.replace(core.close(&document.name));
        if !document.is_background() {
            core.release(&document.name);
        }
    });
}

/// The failure that reports the records which could not be loaded, unless they only wait for a relay.
pub(crate) fn corrupt(keys: &[Rc<str>]) -> Option<Failure> {
    let damaged = keys
        .iter()
        .filter(|it| !it.starts_with(record::AWAITS_RELAY));
    let count = damaged.count();
    let mut message = count.to_string();
    message.push_str(" stored records of this document are damaged and were skipped");
    (count > 0).then(|| Failure::new("STORE_CORRUPT", message))
}
