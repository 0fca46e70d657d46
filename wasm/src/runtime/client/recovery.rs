//! Connects to IndexedDB, and retries in the background if it is slow or fails.
//!
//! Until it answers, documents work in memory under replica IDs of their own. Then the stored copy and the copy in memory
//! are merged.

use std::cell::Cell;
use std::rc::Rc;

use driftwood_client_core::{Core, LocalCopy};

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::runtime::client::Client;
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::storage::database::{has_backend, Database};
use crate::storage::layout::Key;
use crate::storage::loading::{self, Metadata};
use crate::storage::store::Store;

const RETRY_MIN_MS: f64 = 500.0;
const RETRY_MAX_MS: f64 = 30_000.0;
/// The extra time that a background attempt waits for the database. It blocks nothing, so it can wait longer than `open` does.
const EXTRA_PATIENCE_MS: f64 = 11_000.0;

/// The backoff state of the attempts to reach storage.
pub(crate) struct Recovery {
    pub(crate) timer: Timer,
    delay_ms: Cell<f64>,
    is_running: Cell<bool>,
}

impl Recovery {
    pub(crate) fn new(timer: Timer) -> Self {
        Self {
            timer,
            delay_ms: Cell::new(0.0),
            is_running: Cell::new(false),
        }
    }
}

impl Client {
    /// Opens the database, waiting `extra_ms` longer than usual.
    pub(crate) async fn connect_store(&self, extra_ms: f64) -> Result<Rc<Store>, Failure> {
        if let Some(store) = self.store() {
            return Ok(store);
        }
        let name = self.setup.borrow().database();
        let database = Database::open_with_extra_time(&name, extra_ms).await?;
        let weak = self.weak();
        let store = Store::new(&name, database, move |news| {
            if let Some(client) = weak.upgrade() {
                client.on_store_event(news);
            }
        });
        self.store_failure.take();
        Ok(self.store.borrow_mut().get_or_insert(store).clone())
    }

    /// Whether a document should be stored, and is not yet.
    pub(crate) fn awaits_storage(&self, document: &Document) -> bool {
        !document.persistent.get()
            && !self.setup.borrow().memory
            && has_backend(&self.setup.borrow())
    }

    pub(crate) fn schedule_recovery(&self) {
        if has_backend(&self.setup.borrow())
            && !self.ended.get()
            && !self.recovery.is_running.replace(true)
        {
            let delay = (self.recovery.delay_ms.get() * 2.0).clamp(RETRY_MIN_MS, RETRY_MAX_MS);
            self.recovery.delay_ms.set(delay);
            self.recovery.timer.set(delay);
        }
    }

    pub(crate) fn recover(self: Rc<Self>) {
        host::spawn(async move {
            let patience = EXTRA_PATIENCE_MS + self.recovery.delay_ms.get();
            let mut result = self.connect_store(patience).await.map(drop);
            for document in self.all_documents() {
                if result.is_ok() {
                    result = self.attach_storage(&document).await;
                }
            }
            self.recovery.is_running.set(false);
            match result {
                Err(failure) if failure.code == "FORMAT_TOO_NEW" => {
                    self.emit_all(&|| Event::Error(failure.clone()));
                }
                Ok(())
                    if !self
                        .all_documents()
                        .iter()
                        .any(|it| self.awaits_storage(it)) =>
                {
                    self.remember_user();
                    self.workspaces.on_storage_recovered();
                    self.update(Core::upload);
                }
                _ => self.schedule_recovery(),
            }
        });
    }

    /// Merges the stored copy into a document that has worked in memory so far, and stores the result.
    pub(crate) async fn attach_storage(&self, document: &Rc<Document>) -> Result<(), Failure> {
        let is_due = || self.has_open(document) && self.awaits_storage(document);
        if !is_due() {
            return Ok(());
        }
        let user = self.setup.borrow().owner();
        let store = self.connect_store(0.0).await?;
        let (copy, failure) = self.read(&store, &document.name).await?;
        failure.map_or(Ok(()), Err)?;
        let journal = Key::Journal(document.name.clone());
        let journal = store.get_of(&journal, copy.owner.as_deref()).await?;
        if !is_due() || user != self.setup.borrow().owner() {
            return Ok(());
        }
        self.reconcile(document, copy.owner.clone());
        if !self.has_open(document) {
            return Ok(());
        }
        let loaded = loading::load(document.replica(), &copy.records)?;
        let (version, damaged) = (loaded.doc.version().clone(), loaded.damaged.clone());
        if !document.merge_loaded(loaded) {
            let message = "the stored copy cannot be merged with the copy in memory";
            return Err(Failure::new("STORE_CORRUPT", message));
        }
        if let Some(bytes) = journal.filter(|_| document.journal.borrow().is_some()) {
            document.start_journal(Some(&bytes))?;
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
        self.declare_owner(document);
        self.flushed(&document.name, &version);
        let message = "storage is available; the stored copy was merged";
        document.emit(Event::Storage(Failure::new("STORAGE_RECOVERED", message)));
        if !damaged.is_empty() {
            document.emit(Event::Storage(crate::runtime::client::opening::corrupt(
                damaged.len(),
            )));
        }
        document.stored.borrow_mut().damaged = damaged;
        Ok(())
    }
}
