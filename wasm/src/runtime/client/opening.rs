//! Documents come, are stored, and go.

use std::rc::Rc;

use driftwood_sync::{DocumentName, Input, Level};
use js_sys::Promise;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::account::account_changed;
use crate::runtime::client::Client;
use crate::runtime::document::events::{Event, Face};
use crate::runtime::document::Document;
use crate::runtime::identity::Left;
use crate::runtime::retained;
use crate::storage::layout::StoredCopy;
use crate::storage::loading::{self, About};
use crate::storage::replica_pool::{self, Lease};
use crate::storage::store::{News, Store};

/// How long `close` waits for a stalled upload of a document that is not stored.
const CLOSE_UPLOAD_MS: f64 = 5_000.0;

impl Client {
    /// Opens a document. It is not open yet.
    pub(crate) async fn open(
        self: &Rc<Self>,
        name: DocumentName,
        face: Face,
    ) -> Result<Rc<Document>, Failure> {
        self.load_document(name, Some(face)).await
    }

    /// Opens a document for the app, or without a `face` for a background upload.
    pub(crate) async fn load_document(
        self: &Rc<Self>,
        name: DocumentName,
        face: Option<Face>,
    ) -> Result<Rc<Document>, Failure> {
        let (copy, trouble) = self.find_copy(&name).await?;
        match self.document(&name) {
            Some(open) if open.is_background() && face.is_some() => self.detach(&open),
            Some(_) => return Err(Failure::argument("the document is already open")),
            None => {}
        }
        let store = self.store().filter(|_| trouble.is_none());
        let persistent = store.is_some();
        let about = About::decode(copy.about.as_deref());
        // An id of the pool may have been used before, by records that could not be read here.
        let leased = self.leased(about.salt);
        let own = Lease::for_session().replica;
        let mut loaded =
            loading::load(leased.filter(|_| persistent).unwrap_or(own), &copy.records)?;
        let (damaged, version) = (loaded.damaged.len(), loaded.doc.version().clone());
        let left = match face {
            Some(_) => Left::take(&self.setup.borrow(), copy.owner.as_deref(), &name),
            None => Left::default(),
        };
        if damaged > 0 || !left.is_within(&version) {
            loaded = loading::load(own, &copy.records)?;
        }
        let has_erased = loaded.has_erased;
        let is_loaded = about
            .acks
            .as_ref()
            .is_some_and(|acks| acks.shows_content_of(&version));
        let document = Document::new(name.clone(), self.clone(), loaded, about, persistent, face);
        document.sync.borrow_mut().is_loaded = is_loaded;
        document.take_up(&left);
        document.owner.replace(copy.owner.clone());
        if let Some(store) = store {
            store.set_owner(&name, copy.owner);
            document.inherit_outbox(copy.outbox, &version);
        }
        self.documents.borrow_mut().insert(name, document.clone());
        self.declare_owner(&document);
        self.announce(&document);
        retained::restore(&document);
        if let Some(failure) = trouble {
            document.tell(Event::Storage(failure));
            self.schedule_recovery();
        }
        if let Some(failure) = self.refusal() {
            document.tell(Event::Error(failure));
        }
        if damaged > 0 {
            document.tell(Event::Storage(corrupt(damaged)));
        }
        if has_erased {
            document.note_erasure();
        }
        document.schedule_compaction();
        Ok(document)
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
                return Ok((empty, self.storeless.borrow().clone()));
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

    /// As [`Self::read_copy`]; a connection that was lost is made again, once.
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
                self.store_has_news().await;
            }
        }
    }

    /// Has a document that is open take in what is stored of it, where that is more than it has and nobody else will tell.
    pub(crate) fn read_again(document: Rc<Document>) {
        host::spawn(async move { _ = document.client.take_stored(&document).await });
    }

    /// The same; whether it did.
    pub(crate) async fn take_stored(&self, document: &Document) -> bool {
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
        let is_taken = self.has_open(document) && document.absorb(loaded);
        if is_taken {
            document.inherit_outbox(copy.outbox, &version);
            self.flushed(&document.name, &version);
        }
        is_taken
    }

    /// Whether a document was not closed.
    pub(crate) fn has_open(&self, document: &Document) -> bool {
        self.document(&document.name)
            .is_some_and(|open| std::ptr::eq(&raw const *open, document))
    }

    /// Tells the node how far a document is and who writes it.
    pub(crate) fn announce(&self, document: &Document) {
        let version = if document.persistent.get() {
            document.saved.borrow().local.clone()
        } else {
            document.saved.borrow().queued.clone()
        };
        let own = Some(document.replica());
        self.input(Input::Open {
            document: document.name.clone(),
            version,
            own,
        });
    }

    /// Stores what is left of a document and lets go of it.
    pub(crate) async fn close(self: &Rc<Self>, document: &Rc<Document>) -> Result<(), Failure> {
        document.commit();
        if document.unsaved(Level::Local) > 0 {
            // This is the last chance to store it. A `storage` event has already reported the failure.
            let _ = self.attach_storage(document).await;
        }
        let store = self.store().filter(|_| document.persistent.get());
        let mut result = Ok(());
        if let Some(store) = &store {
            result = self.finish_storing(store, document).await;
        }
        let is_unstored = store.is_none() || result.is_err();
        if is_unstored {
            self.wait_for_upload(std::slice::from_ref(document), CLOSE_UPLOAD_MS)
                .await;
        }
        self.put_acks();
        if let Some(store) = store.filter(|store| store.failure().is_none()) {
            // What came from others meanwhile: who opens it next reads behind this.
            store.commit_now();
        }
        if self.has_open(document) {
            document.leave();
            if is_unstored {
                retained::keep(document);
            }
            let is_due = document.has_unsent() && document.refusal().is_none();
            self.detach(document);
            if is_due {
                self.uploader.refused.borrow_mut().remove(&document.name);
                self.upload_outbox();
            }
        }
        self.let_go();
        result
    }

    /// Stops syncing an open document.
    pub(crate) fn detach(&self, document: &Document) {
        document.compaction.cancel();
        self.documents.borrow_mut().remove(&document.name);
        self.loads
            .borrow_mut()
            .retain(|load| !load.is_of(&document.name));
        self.input(Input::Shut {
            document: document.name.clone(),
        });
    }

    /// Waits until a document is stored as it is now: others may go on writing for ever.
    async fn finish_storing(&self, store: &Rc<Store>, document: &Document) -> Result<(), Failure> {
        document.put_journal();
        let version = document.doc.borrow().version().clone();
        let journal = document
            .journal
            .borrow()
            .as_ref()
            .map_or(0, |_| store.queued());
        // What failed before is tried again first: there may be room by now.
        let failures = store.try_again();
        while !(document.is_version_saved(Level::Local, &version) && store.has_written(journal)) {
            if !self.has_open(document) || !document.doc.borrow().version().includes(&version) {
                // Another tab removed the copy meanwhile.
                return Ok(());
            }
            if let Some(failure) = store.failure_since(failures) {
                return Err(failure);
            }
            self.store_has_news().await;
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

    pub(crate) async fn store_has_news(&self) {
        let news = Promise::new(&mut |resolve, _| self.waiting.borrow_mut().push(resolve));
        // It is never rejected.
        let _ = JsFuture::from(news).await;
    }

    pub(crate) fn store_news(&self, news: News) {
        match news {
            News::Flushed(marks) => {
                for (name, version) in marks {
                    self.flushed(&name, &version);
                }
            }
            News::Failed(failure) => {
                self.tell_all(&|| Event::Storage(failure.clone()));
                let replica = self.lease.borrow().as_ref().map(|lease| lease.replica);
                // Where nobody is there, nothing can leave. It is tried again with the next failure.
                if let Some(replica) = replica.filter(|_| !self.links.borrow().is_empty()) {
                    self.retire(replica);
                }
                let is_blocked =
                    failure.code != "STORAGE_FULL" && !self.setup.borrow().relays.is_empty();
                if let Some(replica) = replica.filter(|_| is_blocked) {
                    if replica_pool::retire_without_database(replica) {
                        self.retired(replica);
                    }
                }
            }
            News::Removed(removal) => self.apply_removal(&removal, true),
            News::Recovered => {
                let recovered = Failure::new(
                    "STORAGE_RECOVERED",
                    "storage works again, and all pending changes are stored",
                );
                self.tell_all(&|| Event::Storage(recovered.clone()));
            }
            News::Emptied => {
                self.remember_user();
                let mut documents = self.all_documents();
                documents.retain(|document| document.persistent.get());
                for document in &documents {
                    document.put_whole();
                    document.mark_all_unsent();
                }
                // This begins a transaction, in which no change may be without what it follows.
                for document in &documents {
                    document.put_journal();
                }
            }
        }
        self.wake();
        self.settle_suspension();
    }
}

/// What to say about records that could not be read.
pub(crate) fn corrupt(count: usize) -> Failure {
    let mut message = count.to_string();
    message.push_str(" stored records of this document are damaged and were skipped");
    Failure::new("STORE_CORRUPT", message)
}
