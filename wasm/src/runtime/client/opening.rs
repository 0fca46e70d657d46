//! Opens and closes documents, and handles the store's events.

use std::rc::Rc;

use driftwood_client_core::{Goal, LocalCopy};
use driftwood_sync::{DocumentName, Level};
use js_sys::Promise;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::account::account_changed;
use crate::runtime::client::{background, Client};
use crate::runtime::document::events::{Event, Sink};
use crate::runtime::document::Document;
use crate::runtime::identity;
use crate::runtime::retained;
use crate::storage::layout::StoredCopy;
use crate::storage::loading::{self, Metadata};
use crate::storage::replica_pool;
use crate::storage::store::{Store, StoreEvent};

/// How long `close` waits for a stalled upload of a document that is not stored.
const CLOSE_UPLOAD_MS: f64 = 5_000.0;

impl Client {
    /// Opens a document for the app. The document must not be open already.
    pub(crate) async fn open(
        self: &Rc<Self>,
        name: DocumentName,
        sink: Sink,
    ) -> Result<Rc<Document>, Failure> {
        self.load_document(name, Some(sink)).await
    }

    /// Opens a document for the app, or without a `sink` for a background upload.
    pub(crate) async fn load_document(
        self: &Rc<Self>,
        name: DocumentName,
        sink: Option<Sink>,
    ) -> Result<Rc<Document>, Failure> {
        self.commit_before_reading();
        let (copy, last_failure) = self.find_copy(&name).await?;
        match self.document(&name) {
            Some(open) if open.is_background() && sink.is_some() => background::close(&open),
            Some(_) => return Err(Failure::argument("the document is already open")),
            None => {}
        }
        let store = self.store().filter(|_| last_failure.is_none());
        let persistent = store.is_some();
        let metadata = Metadata::decode(copy.metadata.as_deref());
        let mut loaded = loading::load(identity::leased(self, metadata.salt), &copy.records)?;
        let (damaged, has_erased) = (loaded.damaged.len(), loaded.has_erased);
        let previous = sink.as_ref().and_then(|_| {
            identity::take_previous(&self.setup.borrow(), copy.owner.as_deref(), &name)
        });
        let ids = identity::open(
            self,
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
        let document = Document::new(name, self.clone(), loaded, ids, persistent, sink);
        document.stored.borrow_mut().listed = metadata.acks.is_some();
        document.owner.replace(copy.owner.clone());
        self.attach(&document, &local);
        if let Some(store) = store {
            store.set_owner(&document.name, copy.owner);
            document.inherit_outbox(copy.outbox, &local.version);
            document.stored.borrow_mut().revision = copy.revision;
        }
        self.declare_owner(&document);
        self.update(|_| ());
        retained::restore(&document);
        if let Some(failure) = last_failure {
            document.emit(Event::Storage(failure));
            self.schedule_recovery();
        }
        if let Some(failure) = self.refusal() {
            document.emit(Event::Error(failure));
        }
        if damaged > 0 {
            document.emit(Event::Storage(corrupt(damaged)));
        }
        if has_erased {
            document.note_erasure();
        }
        document.schedule_compaction();
        Ok(document)
    }

    /// Starts the queued writes, because a read sees only the transactions that began before it.
    pub(crate) fn commit_before_reading(&self) {
        if let Some(store) = self.store().filter(|store| store.failure().is_none()) {
            store.commit_now();
        }
    }

    /// The current user's stored copy, and the failure that keeps the document in memory, if there is one.
    async fn find_copy(
        &self,
        name: &DocumentName,
    ) -> Result<(StoredCopy, Option<Failure>), Failure> {
        loop {
            let owner = self.setup.borrow().owner();
            let empty = StoredCopy {
                owner: owner.clone(),
                ..StoredCopy::default()
            };
            let Some(store) = self.store() else {
                return Ok((
                    self.workspaces.memory_copy(name, owner),
                    self.store_failure.borrow().clone(),
                ));
            };
            let read = self.read(&store, name).await;
            if owner == self.setup.borrow().owner() {
                let unavailable =
                    |cause: Failure| Failure::new("STORAGE_UNAVAILABLE", cause.message);
                return Ok(read.unwrap_or_else(|cause| (empty, Some(unavailable(cause)))));
            }
            if owner.is_some() {
                return Err(account_changed());
            }
        }
    }

    /// Like [`Self::read_copy`], but reconnects to the database once if the connection was lost.
    pub(crate) async fn read(
        &self,
        store: &Rc<Store>,
        name: &DocumentName,
    ) -> Result<(StoredCopy, Option<Failure>), Failure> {
        let mut failures = None;
        loop {
            let read = self.read_copy(store, name).await;
            if read.is_ok() || failures.is_some() || store.database().is_some() {
                return read;
            }
            let failures = *failures.insert(store.try_again());
            while store.database().is_none() && store.failure_since(failures).is_none() {
                store.reopen();
                self.next_activity().await;
            }
        }
    }

    /// Runs [`Self::merge_stored`] in the background.
    pub(crate) fn spawn_merge_stored(document: Rc<Document>) {
        host::spawn(async move { _ = document.client.merge_stored(&document).await });
    }

    /// Merges the stored copy into an open document. Returns whether it succeeded.
    pub(crate) async fn merge_stored(&self, document: &Document) -> bool {
        let Some(store) = self.store().filter(|_| document.persistent.get()) else {
            return false;
        };
        let owner = document.owner.borrow().clone();
        let Ok(copy) = store.read_copy(&document.name, owner).await else {
            return false;
        };
        let Ok(loaded) = loading::load(document.replica(), &copy.records) else {
            return false;
        };
        let version = loaded.doc.version().clone();
        let is_taken = self.has_open(document) && document.merge_loaded(loaded);
        if is_taken {
            document.inherit_outbox(copy.outbox, &version);
            self.flushed(&document.name, &version);
        }
        is_taken
    }

    /// Whether this instance of a document is still open in the client.
    pub(crate) fn has_open(&self, document: &Document) -> bool {
        self.document(&document.name)
            .is_some_and(|open| std::ptr::eq(&raw const *open, document))
    }

    /// Starts syncing a document with the next [`Self::update`].
    pub(crate) fn attach(&self, document: &Rc<Document>, copy: &LocalCopy) {
        self.documents
            .borrow_mut()
            .insert(document.name.clone(), document.clone());
        document.last_progress.take();
        document.open_in_core(copy);
        if !document.is_background() {
            self.core.borrow_mut().acquire(&document.name, Goal::Upload);
        }
    }

    /// Stores a document's pending changes and closes it.
    pub(crate) async fn close(self: &Rc<Self>, document: &Rc<Document>) -> Result<(), Failure> {
        document.commit();
        self.update(|core| core.release_deferred(&document.name));
        if document.unsaved(Level::Local) > 0 {
            // Closing is the last chance to store the document. A failure is ignored here, because a `storage` event has already
            // reported it.
            let _ = self.attach_storage(document).await;
        }
        let store = self.store().filter(|_| document.persistent.get());
        let mut result = Ok(());
        if let Some(store) = &store {
            result = self.finish_storing(store, document).await;
        }
        let is_unstored = store.is_none() || result.is_err();
        if is_unstored {
            self.wait_for_upload(document).await;
        }
        self.put_acks();
        // Start writing the remote changes that arrived meanwhile, so that a client which opens the document next can read them.
        self.commit_before_reading();
        if self.has_open(document) {
            document.remember_ids();
            self.workspaces.keep_in_memory(document);
            if is_unstored {
                retained::keep(document);
            }
            self.detach(document);
        }
        self.release();
        result
    }

    /// Waits until a document is uploaded or refused, the connection is lost, or the upload stalls.
    async fn wait_for_upload(&self, document: &Document) {
        let (mut last, mut deadline) = (None, host::monotonic_ms() + CLOSE_UPLOAD_MS);
        while self.may_reach_relay()
            && self.has_open(document)
            && document.has_unsent()
            && document.refusal().is_none()
        {
            let progress = self.node().sending(&document.name);
            if progress != last {
                (last, deadline) = (progress, host::monotonic_ms() + CLOSE_UPLOAD_MS);
            }
            if host::monotonic_ms() >= deadline {
                return;
            }
            self.activity(deadline - host::monotonic_ms()).await;
        }
    }

    /// Stops syncing a document, if it is still open.
    pub(crate) fn detach(&self, document: &Document) {
        document.compaction.cancel();
        if !self.has_open(document) {
            return;
        }
        self.documents.borrow_mut().remove(&document.name);
        self.update(|core| {
            document.last_progress.replace(core.close(&document.name));
            if !document.is_background() {
                core.release(&document.name);
            }
        });
    }

    /// Waits until the current version is stored. Later remote changes do not extend the wait.
    pub(crate) async fn finish_storing(
        &self,
        store: &Rc<Store>,
        document: &Document,
    ) -> Result<(), Failure> {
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
            if !self.has_open(document) || !document.doc.borrow().version().includes(&version) {
                // Another tab removed the copy meanwhile.
                return Ok(());
            }
            if let Some(failure) = store.failure_since(failures) {
                return Err(failure);
            }
            self.next_activity().await;
        }
        document.finish_collection().await;
        if document.stored.borrow().has_erased {
            document.replace_records().await;
        }
        Ok(())
    }

    /// Stores what relays have acknowledged.
    pub(crate) fn put_acks(&self) {
        let Some(store) = self.store() else { return };
        for document in self.documents.borrow().values() {
            document.put_acks();
            document.clear_sent();
        }
        store.commit();
    }

    pub(crate) async fn next_activity(&self) {
        let news = Promise::new(&mut |resolve, _| self.waiting.borrow_mut().push(resolve));
        // The promise is never rejected.
        let _ = JsFuture::from(news).await;
    }

    pub(crate) fn on_store_event(&self, news: StoreEvent) {
        match news {
            StoreEvent::Flushed(versions) => {
                for (name, version) in versions {
                    self.flushed(&name, &version);
                }
            }
            StoreEvent::Failed(failure) => {
                self.emit_all(&|| Event::Storage(failure.clone()));
                let mut replicas = self.guarded_ids();
                replicas.extend(self.lease.borrow().as_ref().map(|lease| lease.replica));
                let is_blocked =
                    failure.code != "STORAGE_FULL" && !self.setup.borrow().relays.is_empty();
                for replica in replicas {
                    // The replica ID is retired only so that unstored changes can be sent. Without a link to a relay or tab, that
                    // is not needed yet.
                    if !self.links.borrow().is_empty() {
                        self.retire(replica);
                    }
                    if is_blocked
                        && replica_pool::retire_without_database(&self.setup.borrow(), replica)
                    {
                        self.retired(replica);
                    }
                }
            }
            StoreEvent::Removed(removal) => self.apply_removal(&removal, true),
            StoreEvent::Recovered => {
                let recovered = Failure::new(
                    "STORAGE_RECOVERED",
                    "storage works again, and all pending changes are stored",
                );
                self.emit_all(&|| Event::Storage(recovered.clone()));
            }
            StoreEvent::Emptied => {
                self.workspaces.rescan();
                self.remember_user();
                let mut documents = self.all_documents();
                documents.retain(|document| document.persistent.get());
                for document in &documents {
                    document.put_snapshot();
                    document.mark_all_unsent();
                }
                // Storing a journal starts a transaction, so all document snapshots must be queued before this loop.
                for document in &documents {
                    document.put_journal();
                }
            }
        }
        self.wake();
        self.settle_suspension();
    }
}

/// The failure that reports damaged records.
pub(crate) fn corrupt(count: usize) -> Failure {
    let mut message = count.to_string();
    message.push_str(" stored records of this document are damaged and were skipped");
    Failure::new("STORE_CORRUPT", message)
}
