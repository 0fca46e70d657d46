//! The write queue in front of the database.
//!
//! Writes use group commit: records queued during a transaction go into the next one. A failed write stays queued and
//! is retried with later ones. A version is reported as durable only after its transaction and all earlier ones
//! complete.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;
use js_sys::Uint8Array;
use wasm_bindgen::prelude::*;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::setup::Owner;
use crate::storage::database::{between, Database, Operation, Rows, FENCED};
use crate::storage::fence::Fence;
use crate::storage::layout::{bytes_of, Key, StoredCopy};
use crate::storage::loading::Records;
use crate::storage::removal::{self, Removal};
use crate::util::sorted_map::SortedMap;

/// A large write gets a longer timeout, as if the disk wrote this many bytes per millisecond.
const SLOW_DISK_BYTES_PER_MS: f64 = 1_000.0;
const RETRY_MS_MIN: f64 = 500.0;
const RETRY_MS_MAX: f64 = 30_000.0;

/// An event for the store's owner.
pub(crate) enum StoreEvent {
    /// These versions are durable now.
    Flushed(SortedMap<DocumentName, VersionVector>),
    /// A write failed, and will be tried again.
    Failed(Failure),
    /// The failed writes have now succeeded.
    Recovered,
    /// Stored documents may be missing, because the browser cleared the database or a user adopted a guest copy.
    /// Everything must be written again.
    Emptied,
    /// The removal log has a new entry. Queued records that it covers were dropped.
    Removed(Removal),
}

#[derive(Clone, Default)]
struct Batch {
    /// The latest value of each record. `None` deletes it.
    records: SortedMap<(Key, Owner), Option<Rc<[u8]>>>,
    /// The versions that are durable once this batch and all earlier ones are.
    versions: SortedMap<DocumentName, VersionVector>,
    /// The documents that this batch stores in full. The others depend on earlier records.
    whole: SortedMap<DocumentName, ()>,
    /// How many records had been queued when it began.
    count: u64,
    /// How many entries of the removal log were known when it began.
    removals_seen: usize,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.records.is_empty() && self.versions.is_empty()
    }

    /// Puts an earlier batch under this one.
    fn put_before(&mut self, earlier: Batch) {
        for (key, bytes) in earlier.records {
            self.records.or_insert_with(key, || bytes);
        }
        for (name, ()) in earlier.whole {
            self.whole.insert(name, ());
        }
        for (name, version) in earlier.versions {
            self.versions
                .or_insert_with(name, VersionVector::new)
                .merge(&version);
        }
    }

    /// The records that must be there before this is written: a document is in the list for as long as it is stored.
    fn required(&self) -> Vec<JsValue> {
        let mut copies = SortedMap::new();
        for ((key, owner), bytes) in self.records.iter() {
            let is_content = matches!(key, Key::Document(_) | Key::Record(..)) && bytes.is_some();
            if is_content && !self.whole.contains(key.document()) {
                copies.insert(key.document().clone(), owner.clone());
            }
        }
        let key = |(name, owner): (_, Owner)| Key::Document(name).to_js(owner.as_deref());
        copies.into_iter().map(key).collect()
    }

    fn apply(&mut self, removal: &Removal) {
        self.records.retain(|(key, owner), _| {
            let is_removed = removal.covers(key.document(), owner.as_deref());
            if is_removed {
                self.versions.remove(key.document());
            }
            !is_removed
        });
    }
}

/// The writing side of a database that may fail, vanish and return.
pub(crate) struct Store {
    name: String,
    database: RefCell<Option<Rc<Database>>>,
    next: RefCell<Batch>,
    /// Copies of the running batches that a closing page would lose; see [`Fence::delays_commit`].
    uncommitted: RefCell<Vec<Batch>>,
    is_page_closing: Cell<bool>,
    /// Whose copy of each document this store reads and writes.
    owners: RefCell<SortedMap<DocumentName, Owner>>,
    /// Documents that were removed since they were opened. Their late writes are ignored.
    removed: RefCell<SortedMap<DocumentName, ()>>,
    /// The removal log, as far as it was applied.
    removals: RefCell<Vec<Removal>>,
    /// How many records were ever queued, and how many of the first of them are durable.
    queued: Cell<u64>,
    written: Cell<u64>,
    /// Transactions that run now.
    running: Cell<u32>,
    /// Why a write failed that has not been made up for.
    last_failure: RefCell<Option<Failure>>,
    /// The number of failed writes. A transaction that started before the last failure cannot vouch for its versions.
    failures: Cell<u32>,
    delay_ms: Cell<f64>,
    retry: Timer,
    emit: Box<dyn Fn(StoreEvent)>,
}

impl Store {
    /// A store that writes to `database` and reports to `emit`.
    pub(crate) fn new(
        name: &str,
        database: Database,
        emit: impl Fn(StoreEvent) + 'static,
    ) -> Rc<Self> {
        Rc::new_cyclic(|weak: &std::rc::Weak<Self>| {
            let weak = weak.clone();
            Self {
                name: name.to_owned(),
                database: RefCell::new(Some(Rc::new(database))),
                next: RefCell::default(),
                uncommitted: RefCell::default(),
                is_page_closing: Cell::new(false),
                owners: RefCell::default(),
                removed: RefCell::default(),
                removals: RefCell::default(),
                queued: Cell::new(0),
                written: Cell::new(0),
                running: Cell::new(0),
                last_failure: RefCell::default(),
                failures: Cell::new(0),
                delay_ms: Cell::new(RETRY_MS_MIN),
                retry: Timer::new(move || {
                    if let Some(store) = weak.upgrade() {
                        store.start();
                    }
                }),
                emit: Box::new(emit),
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
        self.queue(key, Some(bytes.into()));
    }

    /// Queues the deletion of a record.
    pub(crate) fn delete(&self, key: Key) {
        self.queue(key, None);
    }

    fn queue(&self, key: Key, bytes: Option<Rc<[u8]>>) {
        if !self.removed.borrow().contains(key.document()) {
            let owner = self.owner(key.document());
            self.next.borrow_mut().records.insert((key, owner), bytes);
            self.queued.set(self.queued.get() + 1);
        }
    }

    /// Whether the next transaction writes this record.
    pub(crate) fn is_queued(&self, key: Key) -> bool {
        let owner = self.owner(key.document());
        self.next
            .borrow()
            .records
            .get(&(key, owner))
            .is_some_and(Option::is_some)
    }

    /// Selects whose copy of a document is read and written from now on.
    pub(crate) fn set_owner(&self, name: &DocumentName, owner: Owner) {
        self.removed.borrow_mut().remove(name);
        self.owners.borrow_mut().insert(name.clone(), owner);
    }

    fn owner(&self, name: &DocumentName) -> Owner {
        self.owners.borrow().get(name).cloned().flatten()
    }

    pub(crate) fn fence(&self) -> JsValue {
        removal::key(self.removals.borrow().len())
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

    /// Writes and deletes records in a separate transaction, after all queued ones. A failure is not retried and blocks
    /// nothing.
    ///
    /// # Errors
    /// As [`Database::write`].
    pub(crate) async fn write_best_effort(
        self: &Rc<Self>,
        records: Vec<(Key, Option<Vec<u8>>)>,
    ) -> Result<(), Failure> {
        self.commit_now();
        let mut operations = Vec::new();
        for (key, bytes) in records {
            if !self.removed.borrow().contains(key.document()) {
                let owner = self.owner(key.document());
                operations.push(operation(&key, owner.as_deref(), bytes.as_deref()));
            }
        }
        let queued = self
            .connection()?
            .write_fenced(&operations, &[], Some(&self.fence()))?;
        queued.complete().await.map(drop)
    }

    /// Writes outside the queue, without retrying. Fails with [`FENCED`] if a copy was removed since `fence` was taken.
    pub(crate) async fn write_unqueued(
        self: &Rc<Self>,
        operations: &[Operation],
        fence: &JsValue,
    ) -> Result<(), Failure> {
        let database = self.connection().inspect_err(|_| self.reopen())?;
        let result = database
            .write_fenced(operations, &[], Some(fence))?
            .complete()
            .await;
        if result.is_err() {
            self.check_removals().await;
        }
        result.map(drop)
    }

    /// Records the version that will be durable once the queue is written.
    pub(crate) fn queue_version(&self, document: &DocumentName, version: &VersionVector) {
        self.next
            .borrow_mut()
            .versions
            .or_insert_with(document.clone(), VersionVector::new)
            .merge(version);
    }

    /// What will be durable of a document when all that is queued is.
    #[cfg(test)]
    pub(crate) fn queued_version(&self, document: &DocumentName) -> Option<VersionVector> {
        self.next.borrow().versions.get(document).cloned()
    }

    /// Begins a transaction with what is queued, unless one is running or a retry is due: then it
    /// goes along with that.
    pub(crate) fn commit(self: &Rc<Self>) {
        if self.running.get() == 0 && self.last_failure.borrow().is_none() {
            self.start();
        }
    }

    /// Starts a transaction at once, even if another is running.
    pub(crate) fn commit_now(self: &Rc<Self>) {
        self.start();
    }

    /// A closing page cannot wait for a fence that delays the commit. It writes without one, and repeats the running
    /// batches, so that its last edits are kept.
    pub(crate) fn set_page_closing(&self, is_closing: bool) {
        self.is_page_closing.set(is_closing);
        for batch in self.uncommitted.take().into_iter().rev() {
            self.next.borrow_mut().put_before(batch);
        }
    }

    /// Begins the next try at once, where a write has failed. Returns how many have, before it.
    pub(crate) fn try_again(self: &Rc<Self>) -> u32 {
        let failures = self.failures.get();
        if self.last_failure.borrow().is_some() {
            self.start();
        }
        failures
    }

    /// Why the last write failed, until one succeeds again.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.last_failure.borrow().clone()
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
        if self.next.borrow().is_empty() && self.last_failure.borrow().is_none() {
            return;
        }
        let Some(database) = self.database() else {
            self.reopen();
            return;
        };
        let mut batch = self.next.take();
        batch.count = self.queued.get();
        batch.removals_seen = self.removals.borrow().len();
        let size: usize = batch.records.values().flatten().map(|it| it.len()).sum();
        let extra_ms = self.delay_ms.get() - RETRY_MS_MIN + size as f64 / SLOW_DISK_BYTES_PER_MS;
        let records = batch.records.iter();
        let operations: Vec<_> = records
            .map(|((key, owner), bytes)| operation(key, owner.as_deref(), bytes.as_deref()))
            .collect();
        let failures = self.failures.get();
        let fence = (!self.is_page_closing.get() || !Fence::delays_commit()).then(|| self.fence());
        match database.write_fenced(&operations, &batch.required(), fence.as_ref()) {
            Ok(queued) => {
                if fence.is_some() && Fence::delays_commit() {
                    self.uncommitted.borrow_mut().push(batch.clone());
                }
                self.running.set(self.running.get() + 1);
                let store = self.clone();
                host::spawn(async move {
                    let result = queued.complete_with_extra_time(extra_ms).await;
                    store
                        .uncommitted
                        .borrow_mut()
                        .retain(|other| other.count != batch.count);
                    store.running.set(store.running.get() - 1);
                    store.finish(batch, failures, result);
                });
            }
            Err(failure) => self.finish(batch, failures, Err(failure)),
        }
    }

    fn finish(self: &Rc<Self>, mut batch: Batch, failures: u32, result: Result<bool, Failure>) {
        for removal in self.removals.borrow().iter().skip(batch.removals_seen) {
            batch.apply(removal);
        }
        match result {
            Ok(is_whole) if failures == self.failures.get() => {
                if self.last_failure.take().is_some() {
                    self.delay_ms.set(RETRY_MS_MIN);
                    (self.emit)(StoreEvent::Recovered);
                }
                self.written.set(batch.count);
                (self.emit)(if is_whole {
                    StoreEvent::Flushed(batch.versions)
                } else {
                    self.failures.set(failures + 1);
                    StoreEvent::Emptied
                });
            }
            Ok(_) => {
                let versions = Batch {
                    versions: batch.versions,
                    ..Batch::default()
                };
                self.next.borrow_mut().put_before(versions);
                if self.last_failure.borrow().is_some() {
                    // The last try may have come to nothing, as this was still running.
                    self.retry.set(self.delay_ms.get());
                }
            }
            Err(failure) => {
                self.next.borrow_mut().put_before(batch);
                if failure.code == FENCED {
                    return self.retry_after_removals();
                }
                self.fail(failure);
            }
        }
        self.commit();
    }

    fn retry_after_removals(self: &Rc<Self>) {
        self.failures.set(self.failures.get() + 1);
        self.running.set(self.running.get() + 1);
        let store = self.clone();
        host::spawn(async move {
            let read = store.read_rows(Vec::new()).await;
            store.running.set(store.running.get() - 1);
            match read {
                Ok(_) => {
                    store.start();
                    // There may be nothing left to write.
                    (store.emit)(StoreEvent::Flushed(SortedMap::new()));
                }
                Err(failure) => store.fail(failure),
            }
        });
    }

    fn fail(&self, failure: Failure) {
        *self.last_failure.borrow_mut() = Some(failure.clone());
        self.failures.set(self.failures.get() + 1);
        let delay = self.delay_ms.get();
        self.delay_ms.set((delay * 2.0).min(RETRY_MS_MAX));
        self.retry.set(delay);
        (self.emit)(StoreEvent::Failed(failure));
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
            let opened = store.reconnect().await;
            store.running.set(store.running.get() - 1);
            match opened {
                Ok((database, log)) => {
                    *store.database.borrow_mut() = Some(Rc::new(database));
                    // A database that the browser cleared has a shorter log.
                    store.removals.borrow_mut().truncate(log.len());
                    store.apply_removals(&log);
                    (store.emit)(StoreEvent::Emptied);
                    store.start();
                }
                Err(failure) => store.fail(failure),
            }
        });
    }

    async fn reconnect(&self) -> Result<(Database, Rows), Failure> {
        let database = Database::open_with_extra_time(&self.name, self.delay_ms.get()).await?;
        let log = database.read(&[removal::range_from(0)?]).await?;
        Ok((database, log))
    }

    pub(crate) fn connection(&self) -> Result<Rc<Database>, Failure> {
        self.database()
            .ok_or_else(|| Failure::new("STORAGE_UNAVAILABLE", "the IndexedDB connection was lost"))
    }

    /// The key range of the removal log's entries that this store has not applied.
    pub(crate) fn unapplied_removals(&self) -> Result<IdbKeyRange, Failure> {
        removal::range_from(self.removals.borrow().len())
    }

    /// Reads some key ranges, and applies the new entries of the removal log as of the same transaction.
    pub(crate) async fn read_rows(&self, mut ranges: Vec<IdbKeyRange>) -> Result<Rows, Failure> {
        ranges.push(self.unapplied_removals()?);
        let rows = self.connection()?.read(&ranges).await?;
        self.apply_removals(&rows);
        Ok(rows)
    }

    /// Applies the new entries of the removal log. If it cannot be read, the fence still stops stale writes.
    pub(crate) async fn check_removals(&self) {
        let _ = self.read_rows(Vec::new()).await;
    }

    fn apply_removals(&self, rows: &Rows) {
        for (index, removal) in rows.iter().filter_map(Removal::from_row) {
            if index != self.removals.borrow().len() {
                continue;
            }
            self.removals.borrow_mut().push(removal.clone());
            self.next.borrow_mut().apply(&removal);
            for batch in &mut *self.uncommitted.borrow_mut() {
                batch.apply(&removal);
            }
            for (name, owner) in self.owners.borrow().iter() {
                if removal.covers(name, owner.as_deref()) {
                    self.removed.borrow_mut().insert(name.clone(), ());
                }
            }
            (self.emit)(StoreEvent::Removed(removal));
        }
    }

    /// Reads one record of an open document.
    pub(crate) async fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, Failure> {
        self.get_of(key, self.owner(key.document()).as_deref())
            .await
    }

    pub(crate) async fn get_of(
        &self,
        key: &Key,
        owner: Option<&str>,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let key = key.to_js(owner);
        let found = self.connection()?.read(&[between(&key, &key)?]).await?;
        Ok(found.first().and_then(|(_, value)| bytes_of(value)))
    }

    pub(crate) async fn read_copy(
        &self,
        name: &DocumentName,
        owner: Owner,
    ) -> Result<StoredCopy, Failure> {
        let rows = self
            .read_rows(StoredCopy::ranges(owner.as_deref(), name)?)
            .await?;
        Ok(StoredCopy::from_rows(owner, &rows))
    }

    /// Reads the metadata and the content records of an open document.
    pub(crate) async fn read(
        &self,
        name: &DocumentName,
    ) -> Result<(Option<Vec<u8>>, Records), Failure> {
        let copy = self.read_copy(name, self.owner(name)).await?;
        Ok((copy.metadata, copy.records))
    }
}

fn operation(key: &Key, owner: Option<&str>, bytes: Option<&[u8]>) -> Operation {
    (
        key.to_js(owner),
        bytes.map(|bytes| Uint8Array::from(bytes).into()),
    )
}
