//! What is stored on this device, and the one way to write to it.
//!
//! Group commit: what comes while a transaction runs goes into the next one. A write that failed stays
//! queued, is retried together with what came since, and nothing is reported as durable before the
//! transaction that holds it, and every one before it, has completed.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::IdbKeyRange;

use crate::error::Failure;
use crate::host::{self, Timer};
use crate::indexeddb::{prefix, Database, Operation};
use crate::table::Table;

/// The first part of a record's key: what it belongs to.
pub(crate) const DOCUMENTS: &str = "doc";
const RECORDS: &str = "rec";
const JOURNALS: &str = "log";
/// See [`crate::replica_pool`].
pub(crate) const REPLICAS: &str = "id";

const RETRY_MS_MIN: f64 = 500.0;
const RETRY_MS_MAX: f64 = 30_000.0;

/// The name of a record: a document's, or of the document itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// What is known about a document beside its content.
    Document(DocumentName),
    /// A piece of its content.
    Record(DocumentName, Rc<str>),
    /// Its past.
    Journal(DocumentName),
}

impl Key {
    fn to_js(&self) -> JsValue {
        match self {
            Self::Document(name) => Array::of2(&DOCUMENTS.into(), &name.as_str().into()).into(),
            Self::Journal(name) => Array::of2(&JOURNALS.into(), &name.as_str().into()).into(),
            Self::Record(name, key) => {
                Array::of3(&RECORDS.into(), &name.as_str().into(), &(&**key).into()).into()
            }
        }
    }
}

/// What the store tells its owner.
pub(crate) enum News {
    /// These versions are durable now.
    Flushed(Table<DocumentName, VersionVector>),
    /// A write failed, and will be tried again.
    Failed(Failure),
    /// What had failed has been written.
    Recovered,
    /// The connection had been lost and is a new one, perhaps to an emptied database, or another tab has destroyed a
    /// document that is written here: write everything again.
    Emptied,
}

#[derive(Default)]
struct Batch {
    /// The last word on each record; the order among different ones does not matter, since a
    /// transaction is all or nothing.
    records: Table<Key, Rc<[u8]>>,
    /// What is durable when this batch is, and all before it.
    marks: Table<DocumentName, VersionVector>,
    /// The documents of which this has all. What it has of others is worth nothing where the rest is gone.
    whole: Table<DocumentName, ()>,
    /// How many records had been queued when it began.
    count: u64,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.records.is_empty() && self.marks.is_empty()
    }

    /// Puts an earlier batch under this one.
    fn put_before(&mut self, earlier: Batch) {
        for (key, bytes) in earlier.records {
            self.records.or_insert_with(key, || bytes);
        }
        for (name, ()) in earlier.whole {
            self.whole.insert(name, ());
        }
        for (name, version) in earlier.marks {
            self.marks
                .or_insert_with(name, VersionVector::new)
                .merge(&version);
        }
    }

    /// The records that must be there before this is written: a document is in the list for as long as it is stored.
    fn sought(&self) -> Vec<JsValue> {
        let listed = self.records.iter().filter_map(|(key, _)| match key {
            Key::Document(name) => Some(name),
            _ => None,
        });
        let mut sought = Vec::new();
        for name in listed.chain(self.marks.iter().map(|(name, _)| name)) {
            if !self.whole.contains(name) {
                sought.push(Key::Document(name.clone()).to_js());
            }
        }
        sought
    }
}

/// The writing side of a database that may fail, vanish and return.
pub(crate) struct Store {
    name: String,
    database: RefCell<Option<Rc<Database>>>,
    next: RefCell<Batch>,
    /// How many records were ever queued, and how many of the first of them are durable.
    queued: Cell<u64>,
    written: Cell<u64>,
    /// Transactions that run now.
    running: Cell<u32>,
    /// Why a write failed that has not been made up for.
    trouble: RefCell<Option<Failure>>,
    /// How many writes have failed, or were in vain. A transaction that began before the last failure holds less than
    /// its marks say, even when it completes.
    failures: Cell<u32>,
    delay_ms: Cell<f64>,
    retry: Timer,
    tell: Box<dyn Fn(News)>,
}

impl Store {
    /// A store that writes to `database` and tells its news to `tell`.
    pub(crate) fn new(name: &str, database: Database, tell: impl Fn(News) + 'static) -> Rc<Self> {
        Rc::new_cyclic(|weak: &std::rc::Weak<Self>| {
            let weak = weak.clone();
            Self {
                name: name.to_owned(),
                database: RefCell::new(Some(Rc::new(database))),
                next: RefCell::default(),
                queued: Cell::new(0),
                written: Cell::new(0),
                running: Cell::new(0),
                trouble: RefCell::default(),
                failures: Cell::new(0),
                delay_ms: Cell::new(RETRY_MS_MIN),
                retry: Timer::new(move || {
                    if let Some(store) = weak.upgrade() {
                        store.start();
                    }
                }),
                tell: Box::new(tell),
            }
        })
    }

    /// The connection, unless it was lost.
    pub(crate) fn database(&self) -> Option<Rc<Database>> {
        self.database
            .borrow()
            .as_ref()
            .filter(|database| database.is_open())
            .cloned()
    }

    /// Queues a record. [`Self::commit`] sends it off.
    pub(crate) fn put(&self, key: Key, bytes: Vec<u8>) {
        self.next.borrow_mut().records.insert(key, bytes.into());
        self.queued.set(self.queued.get() + 1);
    }

    /// Says that what is queued of a document needs nothing that was stored before.
    pub(crate) fn note_whole(&self, document: &DocumentName) {
        self.next.borrow_mut().whole.insert(document.clone(), ());
    }

    /// How many records were queued so far: for [`Self::has_written`].
    pub(crate) fn queued(&self) -> u64 {
        self.queued.get()
    }

    /// Whether so many of the first records are durable.
    pub(crate) fn has_written(&self, count: u64) -> bool {
        self.written.get() >= count
    }

    /// Writes and deletes records in a transaction of their own, behind all that is queued. It is for what can be done without:
    /// it is not tried again, and its failure holds up nothing else.
    ///
    /// # Errors
    /// As [`Database::write`].
    pub(crate) async fn rearrange(
        self: &Rc<Self>,
        records: Vec<(Key, Option<Vec<u8>>)>,
    ) -> Result<(), Failure> {
        self.commit_now();
        let operations = records.into_iter();
        let operations = operations.map(|(key, bytes)| operation(&key, bytes.as_deref()));
        let queued = self
            .connection()?
            .write(&operations.collect::<Vec<_>>(), &[])?;
        queued.complete().await.map(drop)
    }

    /// Says what will be durable when all that is queued is.
    pub(crate) fn mark(&self, document: &DocumentName, version: &VersionVector) {
        self.next
            .borrow_mut()
            .marks
            .or_insert_with(document.clone(), VersionVector::new)
            .merge(version);
    }

    /// What will be durable of a document when all that is queued is.
    #[cfg(test)]
    pub(crate) fn marked(&self, document: &DocumentName) -> Option<VersionVector> {
        self.next.borrow().marks.get(document).cloned()
    }

    /// Begins a transaction with what is queued, unless one is running or a retry is due: then it
    /// goes along with that.
    pub(crate) fn commit(self: &Rc<Self>) {
        if self.running.get() == 0 && self.trouble.borrow().is_none() {
            self.start();
        }
    }

    /// Begins a transaction at once, as a page must that is about to be put away.
    pub(crate) fn commit_now(self: &Rc<Self>) {
        self.start();
    }

    /// Begins the next try at once, where a write has failed. Returns how many have, before it.
    pub(crate) fn try_again(self: &Rc<Self>) -> u32 {
        let failures = self.failures.get();
        if self.trouble.borrow().is_some() {
            self.start();
        }
        failures
    }

    /// Why the last write failed, until one succeeds again.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.trouble.borrow().clone()
    }

    /// The same, unless no more writes have failed than there were at [`Self::try_again`].
    pub(crate) fn failure_since(&self, failures: u32) -> Option<Failure> {
        self.failure().filter(|_| self.failures.get() > failures)
    }

    /// Whether nothing is queued or under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.get() == 0 && self.next.borrow().is_empty()
    }

    fn start(self: &Rc<Self>) {
        // What failed may have been to connect, with nothing to write.
        if self.next.borrow().is_empty() && self.trouble.borrow().is_none() {
            return;
        }
        let Some(database) = self.database() else {
            self.reopen();
            return;
        };
        let mut batch = self.next.take();
        batch.count = self.queued.get();
        let records = batch.records.iter();
        let operations: Vec<_> = records
            .map(|(key, bytes)| operation(key, Some(bytes)))
            .collect();
        let failures = self.failures.get();
        match database.write(&operations, &batch.sought()) {
            Ok(queued) => {
                self.running.set(self.running.get() + 1);
                let store = self.clone();
                host::spawn(async move {
                    let result = queued.complete().await;
                    store.running.set(store.running.get() - 1);
                    store.finish(batch, failures, result);
                });
            }
            Err(failure) => self.finish(batch, failures, Err(failure)),
        }
    }

    fn finish(self: &Rc<Self>, batch: Batch, failures: u32, result: Result<bool, Failure>) {
        match result {
            Ok(is_whole) if failures == self.failures.get() => {
                if self.trouble.take().is_some() {
                    self.delay_ms.set(RETRY_MS_MIN);
                    (self.tell)(News::Recovered);
                }
                self.written.set(batch.count);
                (self.tell)(if is_whole {
                    News::Flushed(batch.marks)
                } else {
                    self.failures.set(failures + 1);
                    News::Emptied
                });
            }
            Ok(_) => {
                let marks = Batch {
                    marks: batch.marks,
                    ..Batch::default()
                };
                self.next.borrow_mut().put_before(marks);
                if self.trouble.borrow().is_some() {
                    // The last try may have come to nothing, as this was still running.
                    self.retry.set(self.delay_ms.get());
                }
            }
            Err(failure) => {
                self.next.borrow_mut().put_before(batch);
                self.fail(failure);
            }
        }
        self.commit();
    }

    fn fail(&self, failure: Failure) {
        *self.trouble.borrow_mut() = Some(failure.clone());
        self.failures.set(self.failures.get() + 1);
        let delay = self.delay_ms.get();
        self.delay_ms.set((delay * 2.0).min(RETRY_MS_MAX));
        self.retry.set(delay);
        (self.tell)(News::Failed(failure));
    }

    /// Gets a new connection, then has everything written again: the database may be another one.
    pub(crate) fn reopen(self: &Rc<Self>) {
        if self.running.get() > 0 {
            // Transactions of the old connection still run; what follows them comes back here.
            return;
        }
        self.running.set(1);
        let store = self.clone();
        host::spawn(async move {
            let opened = Database::open(&store.name).await;
            store.running.set(store.running.get() - 1);
            match opened {
                Ok(database) => {
                    *store.database.borrow_mut() = Some(Rc::new(database));
                    (store.tell)(News::Emptied);
                    store.start();
                }
                Err(failure) => store.fail(failure),
            }
        });
    }

    fn connection(&self) -> Result<Rc<Database>, Failure> {
        self.database()
            .ok_or_else(|| Failure::new("STORAGE_UNAVAILABLE", "the connection was lost"))
    }

    /// One record.
    ///
    /// # Errors
    /// As [`Database::read`].
    pub(crate) async fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, Failure> {
        let found = self.connection()?.read(&[exactly(key)?]).await?;
        Ok(found.first().and_then(|(_, value)| bytes_of(value)))
    }

    /// All records of a document: its own first, if it has one, then the pieces of its content with
    /// their keys, in order of key.
    ///
    /// # Errors
    /// As [`Database::read`].
    pub(crate) async fn read(
        &self,
        document: &DocumentName,
    ) -> Result<(Option<Vec<u8>>, Vec<(Rc<str>, Vec<u8>)>), Failure> {
        let database = self.connection()?;
        let ranges = [
            exactly(&Key::Document(document.clone()))?,
            prefix(&[RECORDS, document.as_str()])?,
        ];
        let (mut about, mut records) = (None, Vec::new());
        for (key, value) in database.read(&ranges).await? {
            let (key, bytes) = (Array::from(&key), bytes_of(&value));
            if key.get(0) == DOCUMENTS {
                about = bytes;
                continue;
            }
            let key = key.get(2).as_string().unwrap_or_default();
            // What is not bytes cannot be ours; as no bytes at all it counts as damaged.
            records.push((key.into(), bytes.unwrap_or_default()));
        }
        Ok((about, records))
    }
}

/// Removes everything stored of a document.
///
/// # Errors
/// As [`Database::read`].
pub(crate) async fn destroy(database: &Database, document: &DocumentName) -> Result<(), Failure> {
    let records = prefix(&[RECORDS, document.as_str()])?.into();
    let [journal, about] = [Key::Journal, Key::Document].map(|key| key(document.clone()).to_js());
    // At once: a tab that has it open either finds all of it or nothing.
    let gone = [records, journal, about].map(|keys| (keys, None));
    database.write(&gone, &[])?.complete().await.map(drop)
}

/// The names of all documents stored here.
///
/// # Errors
/// As [`Database::read`].
pub(crate) async fn list(database: &Database) -> Result<Vec<JsValue>, Failure> {
    let keys = database.keys(&prefix(&[DOCUMENTS])?).await?;
    Ok(keys.iter().map(|key| Array::from(key).get(1)).collect())
}

fn operation(key: &Key, bytes: Option<&[u8]>) -> Operation {
    (
        key.to_js(),
        bytes.map(|bytes| Uint8Array::from(bytes).into()),
    )
}

fn exactly(key: &Key) -> Result<IdbKeyRange, Failure> {
    IdbKeyRange::only(&key.to_js()).map_err(|error| Failure::thrown("STORAGE_FAILED", &error))
}

fn bytes_of(value: &JsValue) -> Option<Vec<u8>> {
    value.dyn_ref::<Uint8Array>().map(Uint8Array::to_vec)
}
