//! Documents come, are stored, and go.

use std::rc::Rc;

use driftwood_sync::{DocumentName, Input, Level};
use js_sys::Promise;
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

use crate::client::Client;
use crate::document::Document;
use crate::error::Failure;
use crate::host;
use crate::identity::Left;
use crate::loading::{self, About, Records};
use crate::replica_pool::Lease;
use crate::store::{News, Store};
use crate::telling::{Event, Face};

impl Client {
    /// Opens a document. It is not open yet.
    pub(crate) async fn open(
        self: &Rc<Self>,
        name: DocumentName,
        face: Face,
    ) -> Result<Rc<Document>, Failure> {
        let mut trouble = self.storeless.borrow().clone();
        let mut found = None;
        if let Some(store) = self.store() {
            match self.read(&store, &name).await {
                Ok(read) => found = Some(read),
                Err(failure) => trouble = Some(failure),
            }
        }
        let persistent = found.is_some();
        let (about, records) = found.unwrap_or_default();
        let about = About::decode(about.as_deref());
        // An id of the pool may have been used before, by records that could not be read here.
        let leased = self.leased(about.salt);
        let own = Lease::for_session().replica;
        let mut loaded = loading::load(leased.filter(|_| persistent).unwrap_or(own), &records)?;
        let damaged = loaded.damaged.len();
        let left = Left::take(&name, loaded.doc.version());
        if damaged > 0 || left.is_none() {
            loaded = loading::load(own, &records)?;
        }
        let has_erased = loaded.has_erased;
        let document = Document::new(name.clone(), self.clone(), loaded, about, persistent, face);
        if self.documents.borrow().contains(&name) {
            return Err(Failure::argument("the document is open"));
        }
        if let Some(left) = &left {
            document.take_up(left);
        }
        self.documents.borrow_mut().insert(name, document.clone());
        self.announce(&document);
        if let Some(failure) = trouble {
            document.tell(Event::Storage(failure));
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

    /// As [`Store::read`]; a connection that was lost is made again, once.
    async fn read(
        &self,
        store: &Rc<Store>,
        name: &DocumentName,
    ) -> Result<(Option<Vec<u8>>, Records), Failure> {
        let mut failures = None;
        loop {
            let read = store.read(name).await;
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
        let read = store.read(&document.name).await;
        let Ok(loaded) = read.and_then(|(_, records)| loading::load(document.replica(), &records))
        else {
            return false;
        };
        let version = loaded.doc.version().clone();
        let is_taken = self.has_open(document) && document.absorb(loaded);
        if is_taken {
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
        let store = self.store().filter(|_| document.persistent.get());
        let mut result = Ok(());
        if let Some(store) = &store {
            result = self.finish_storing(store, document).await;
        }
        self.put_acks();
        if let Some(store) = store.filter(|store| store.failure().is_none()) {
            // What came from others meanwhile: who opens it next reads behind this.
            store.commit_now();
        }
        document.leave();
        document.compaction.cancel();
        self.input(Input::Shut {
            document: document.name.clone(),
        });
        self.documents.borrow_mut().remove(&document.name);
        self.let_go();
        result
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
            if let Some(failure) = store.failure_since(failures) {
                return Err(failure);
            }
            self.store_has_news().await;
        }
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
            }
            News::Recovered => {
                let recovered = Failure::new(
                    "STORAGE_RECOVERED",
                    "what could not be stored is stored now",
                );
                self.tell_all(&|| Event::Storage(recovered.clone()));
            }
            News::Emptied => {
                let mut documents = self.all_documents();
                documents.retain(|document| document.persistent.get());
                for document in &documents {
                    document.put_whole();
                }
                // This begins a transaction, in which no change may be without what it follows.
                for document in &documents {
                    document.put_journal();
                }
            }
        }
        let waiting = self.waiting.take();
        for resolve in waiting {
            let _ = resolve.call0(&JsValue::UNDEFINED);
        }
        self.settle_suspension();
    }
}

/// What to say about records that could not be read.
fn corrupt(count: usize) -> Failure {
    let mut message = count.to_string();
    message.push_str(" stored records of this document are damaged and were left out");
    Failure::new("STORE_CORRUPT", message)
}
