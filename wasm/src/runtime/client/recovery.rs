//! Connects to IndexedDB, and retries in the background if it is slow or fails.
//!
//! Until it answers, documents work in memory under replica IDs of their own. Then the stored copy and the copy in memory
//! are merged.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_client_core::{Core, LocalCopy};

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::runtime::client::lifetime::Lifetime;
use crate::runtime::client::opening::corrupt;
use crate::runtime::client::storage::{self, Storage};
use crate::runtime::client::{account, documents, durability, Client};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::setup::Setup;
use crate::storage::database::has_backend;
use crate::storage::layout::Key;
use crate::storage::loading::{self, Metadata};

const RETRY_MIN_MS: f64 = 500.0;
const RETRY_MAX_MS: f64 = 30_000.0;
/// The extra time that a background attempt waits for the database. It blocks nothing, so it can wait longer than `open` does.
const EXTRA_PATIENCE_MS: f64 = 11_000.0;

/// The backoff state of the attempts to reach storage.
pub(crate) struct Recovery {
    timer: Timer,
    delay_ms: Cell<f64>,
    is_running: Cell<bool>,
}

impl Recovery {
    /// The timer must call [`recover`].
    pub(super) fn new(timer: Timer) -> Self {
        Self {
            timer,
            delay_ms: Cell::new(0.0),
            is_running: Cell::new(false),
        }
    }

    pub(super) fn cancel(&self) {
        self.timer.cancel();
    }
}

/// Whether a document should be stored, and is not yet.
pub(crate) fn awaits_storage(document: &Document) -> bool {
    let client = &document.client;
    !document.persistent.get()
        && !client.setup.borrow().memory
        && has_backend(&client.setup.borrow())
}

/// Schedules another attempt to reach storage, unless one is pending.
pub(crate) fn schedule(setup: &RefCell<Setup>, lifetime: &Lifetime, storage: &Storage) {
    let recovery = storage.recovery();
    if has_backend(&setup.borrow()) && !lifetime.has_ended() && !recovery.is_running.replace(true) {
        let delay = (recovery.delay_ms.get() * 2.0).clamp(RETRY_MIN_MS, RETRY_MAX_MS);
        recovery.delay_ms.set(delay);
        recovery.timer.set(delay);
    }
}

/// Tries to reach storage, and to store the documents that have worked in memory so far.
pub(crate) fn recover(client: &Client) {
    let client = client.lifetime.shared();
    host::spawn(async move {
        let patience = EXTRA_PATIENCE_MS + client.storage.recovery().delay_ms.get();
        let mut result = storage::connect(&client, patience).await.map(drop);
        for document in client.documents.all() {
            if result.is_ok() {
                result = attach_storage(&document).await;
            }
        }
        client.storage.recovery().is_running.set(false);
        match result {
            Err(failure) if failure.code == "FORMAT_TOO_NEW" => {
                documents::emit_all(&client.documents, &client.workspaces, &|| {
                    Event::Error(failure.clone())
                });
            }
            Ok(()) if !client.documents.all().iter().any(|it| awaits_storage(it)) => {
                account::remember_user(&client);
                client.workspaces.on_storage_recovered();
                client.update(Core::upload);
            }
            _ => schedule(&client.setup, &client.lifetime, &client.storage),
        }
    });
}

/// Merges the stored copy into a document that has worked in memory so far, and stores the result.
pub(crate) async fn attach_storage(document: &Rc<Document>) -> Result<(), Failure> {
    let client = &document.client;
    let is_due = || client.documents.contains(document) && awaits_storage(document);
    if !is_due() {
        return Ok(());
    }
    let user = client.setup.borrow().owner();
    let store = storage::connect(client, 0.0).await?;
    let (copy, failure) = account::read_copy(&client.setup, &store, &document.name).await?;
    failure.map_or(Ok(()), Err)?;
    let journal = Key::Journal(document.name.clone());
    let journal = store.get_of(&journal, copy.owner.as_deref()).await?;
    if !is_due() || user != client.setup.borrow().owner() {
        return Ok(());
    }
    account::reconcile(document, copy.owner.clone());
    if !client.documents.contains(document) {
        return Ok(());
    }
    let loaded = loading::load(document.replica(), &copy.records)?;
    let (version, damaged) = (loaded.doc.version().clone(), loaded.damaged.clone());
    if !document.merge_loaded(loaded) {
        let message = "the stored copy cannot be merged with the copy in memory";
        return Err(Failure::new("STORE_CORRUPT", message));
    }
    if let Some(bytes) = journal.filter(|_| document.journal.borrow().is_some()) {
        document.start_journal(Some(&bytes), &copy.records)?;
    }
    let Metadata { acks, salt } = Metadata::decode(copy.metadata.as_deref());
    document.open_in_core(&LocalCopy {
        version: version.clone(),
        acks: acks.unwrap_or_default(),
        is_volatile: false,
    });
    document.ids.borrow_mut().set_salt(salt);
    document.persistent.set(true);
    store.set_owner(&document.name, copy.owner);
    document.put_snapshot();
    document.inherit_outbox(copy.outbox, &version);
    document.mark_all_unsent();
    document.put_journal();
    account::declare_owner(document);
    durability::flushed(client, &document.name, &version);
    let message = "storage is available; the stored copy was merged";
    document.emit(Event::Storage(Failure::new("STORAGE_RECOVERED", message)));
    if let Some(failure) = corrupt(&damaged) {
        document.emit(Event::Storage(failure));
    }
    document.stored.borrow_mut().damaged = damaged;
    Ok(())
}
