//! The write queue in front of the database.
//!
//! Writes use group commit: records queued during a transaction go into the next one. A failed write stays queued until
//! the driver retries it. A version is reported as durable only after its transaction and all earlier ones
//! complete.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_client_core::driver::Removal as _;
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::DocumentName;
use js_sys::Uint8Array;
use wasm_bindgen::prelude::*;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::Owner;
use crate::storage::copy_reads::CopyReads;
use crate::storage::database::{Database, FENCED, Loss, Operation, Rows, only};
use crate::storage::fence::Fence;
use crate::storage::layout::{self, Key, StoredCopy, bytes_of};
use crate::storage::removal::{self, Removal};
use crate::storage::replica_pool;
use crate::util::sorted_map::SortedMap;

/// A large write gets a longer timeout, as if the disk wrote this many bytes per millisecond.
const SLOW_DISK_BYTES_PER_MS: f64 = 1_000.0;
/// Each failure doubles the time that the next attempt gets, within these bounds.
const PATIENCE_MS_MIN: f64 = 500.0;
const PATIENCE_MS_MAX: f64 = 30_000.0;

/// An event for the store's owner.
pub(crate) enum StoreEvent {
    /// These versions are durable now.
    Flushed(SortedMap<DocumentName, VersionVector>),
    /// A write failed, and will be tried again.
    Failed(Failure),
    /// The failed writes have now succeeded.
    Recovered,
    /// The connection was lost, so nothing counts as stored until [`Store::is_intact`].
    Disconnected,
    /// A later release upgrades the database, so this is the last chance to write. `Failed` follows when the writes have ended.
    Upgrading,
    /// The browser has deleted the database. `Emptied` follows, and then `Recovered`.
    Cleared(Failure),
    /// Stored documents may be missing, because the browser cleared the database or a user adopted a guest copy.
    /// Everything must be written again.
    Emptied,
    /// A tab has deleted stored copies. Any queued records of those copies were dropped.
    Removed(Removal),
}

#[derive(Clone, Default)]
struct Batch {
    /// The latest value of each record. `None` deletes it.
    records: SortedMap<(Key, Owner), Option<Rc<[u8]>>>,
    /// The versions that are durable once this batch and all earlier ones are.
    versions: SortedMap<DocumentName, VersionVector>,
    /// The documents that this batch stores in full. The records of all other documents depend on earlier records.
    whole: SortedMap<DocumentName, ()>,
    /// The total number of records that had been queued when this batch's transaction began.
    count: u64,
    /// The number of logged deletions of stored copies that this tab had applied when this batch's transaction began.
    removals_seen: usize,
    /// The replica ID that this batch returns to the pool. A failure drops it, because the ID may be retired by then.
    returned_id: Option<ReplicaId>,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.records.is_empty() && self.versions.is_empty() && self.returned_id.is_none()
    }

    /// Merges an earlier batch into this one. If both write the same key, this batch's value wins.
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

    /// The metadata keys of the documents to which this batch only adds records. If such a key is missing, the document's earlier
    /// records were lost.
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

/// Queues the writes to a database, and reconnects if the database is closed or cleared.
pub(crate) struct Store {
    database: Rc<Database>,
    /// Whether the connection was lost, and the documents have not been queued again yet.
    is_stale: Cell<bool>,
    /// Whether a write has been repeated without a report since the last one that succeeded.
    is_repeating: Cell<bool>,
    /// The number of records that must be written before the open documents are whole again.
    whole_at: Cell<u64>,
    next: RefCell<Batch>,
    /// Copies of the batches whose transactions have not been told to commit yet. A closing page writes them again; see
    /// [`Fence::delays_commit`].
    uncommitted: RefCell<Vec<Batch>>,
    is_page_closing: Cell<bool>,
    is_held: Cell<bool>,
    /// The replica ID that returns to the pool with the next transaction that does not overlap an earlier one.
    returning_id: Cell<Option<ReplicaId>>,
    /// Whose copy of each document this store reads and writes.
    owners: RefCell<SortedMap<DocumentName, Owner>>,
    /// Documents that were removed since they were opened. Their late writes are ignored.
    removed: RefCell<SortedMap<DocumentName, ()>>,
    /// The entries that this store has applied from the log of deleted copies.
    removals: RefCell<Vec<Removal>>,
    /// `queued` is the number of records that were ever queued. The first `written` of them are durable.
    queued: Cell<u64>,
    written: Cell<u64>,
    /// The number of transactions in progress.
    running: Cell<u32>,
    /// The error of the last failed write, until a retry succeeds.
    last_failure: RefCell<Option<Failure>>,
    /// The number of failed writes. A transaction that started before the last failure must not report its versions as durable,
    /// because records that they depend on may be missing.
    failures: Cell<u32>,
    patience_ms: Cell<f64>,

    emit: Box<dyn Fn(StoreEvent)>,
    pub(super) copy_reads: CopyReads,
}

impl Store {
    /// A store that writes to `database` and reports to `emit`.
    pub(crate) fn new(database: Database, emit: impl Fn(StoreEvent) + 'static) -> Rc<Self> {
        Rc::new_cyclic(|weak: &std::rc::Weak<Self>| {
            let observer = weak.clone();
            database.observe(Box::new(move |loss| {
                if let Some(store) = observer.upgrade() {
                    store.on_loss(loss);
                }
            }));
            Self {
                database: Rc::new(database),
                is_stale: Cell::new(false),
                is_repeating: Cell::new(false),
                whole_at: Cell::new(0),
                next: RefCell::default(),
                uncommitted: RefCell::default(),
                is_page_closing: Cell::new(false),
                is_held: Cell::new(false),
                returning_id: Cell::new(None),
                owners: RefCell::default(),
                removed: RefCell::default(),
                removals: RefCell::default(),
                queued: Cell::new(0),
                written: Cell::new(0),
                running: Cell::new(0),
                last_failure: RefCell::default(),
                failures: Cell::new(0),
                patience_ms: Cell::new(PATIENCE_MS_MIN),
                emit: Box::new(emit),
                copy_reads: CopyReads::default(),
            }
        })
    }

    pub(crate) fn database(&self) -> Rc<Database> {
        self.database.clone()
    }

    /// Whether the database is known to hold what this store has reported as durable.
    pub(crate) fn is_intact(&self) -> bool {
        !self.is_stale.get() && self.has_written(self.whole_at.get())
    }

    fn on_loss(self: Rc<Self>, loss: Loss) {
        if loss == Loss::Upgrade {
            (self.emit)(StoreEvent::Upgrading);
            return host::spawn(async move { self.start() });
        }
        self.is_stale.set(true);
        if loss == Loss::Data {
            self.whole_at.set(u64::MAX);
            self.removals.take();
            (self.emit)(StoreEvent::Cleared(cleared()));
        }
        // A lost connection can be reported in the middle of a write.
        host::spawn(async move {
            (self.emit)(StoreEvent::Disconnected);
            self.commit();
        });
    }

    /// Queues a record. [`Self::commit`] starts writing it.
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

    /// Queues a record of an owner, or its deletion, whoever has its document open.
    pub(crate) fn queue_for(&self, owner: Owner, key: Key, bytes: Option<Vec<u8>>) {
        let bytes = bytes.map(Rc::from);
        self.next.borrow_mut().records.insert((key, owner), bytes);
        self.queued.set(self.queued.get() + 1);
    }

    /// Queues the return of a replica ID to the pool, behind all earlier records.
    pub(crate) fn return_id(&self, replica: ReplicaId) {
        self.returning_id.set(Some(replica));
    }

    /// Cancels that return, unless its transaction has started.
    pub(crate) fn keep_id(&self, replica: ReplicaId) {
        let is_other = |it: &ReplicaId| *it != replica;
        self.returning_id
            .set(self.returning_id.get().filter(is_other));
        let (mut next, mut uncommitted) = (self.next.borrow_mut(), self.uncommitted.borrow_mut());
        for batch in uncommitted.iter_mut().chain([&mut *next]) {
            batch.returned_id = batch.returned_id.filter(is_other);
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

    /// Whether the next transaction writes or deletes a record of this document.
    pub(crate) fn has_queued(&self, name: &DocumentName) -> bool {
        let next = self.next.borrow();
        let mut records = next.records.iter();
        records.any(|((key, _), _)| key.document() == name)
    }

    /// Selects whose copy of a document is read and written from now on.
    pub(crate) fn set_owner(&self, name: &DocumentName, owner: Owner) {
        self.removed.borrow_mut().remove(name);
        self.owners.borrow_mut().insert(name.clone(), owner);
    }

    pub(crate) fn owner(&self, name: &DocumentName) -> Owner {
        self.owners.borrow().get(name).cloned().flatten()
    }

    pub(crate) fn fence(&self) -> JsValue {
        removal::key(self.removals_seen())
    }

    /// The number of entries of the removal log that this store has applied.
    pub(crate) fn removals_seen(&self) -> usize {
        self.removals.borrow().len()
    }

    /// Whether an entry of the removal log from `index` on has deleted a copy.
    pub(crate) fn is_removed_since(
        &self,
        index: u64,
        name: &DocumentName,
        owner: Option<&str>,
    ) -> bool {
        let removals = self.removals.borrow();
        let mut later = removals
            .iter()
            .skip(usize::try_from(index).unwrap_or(usize::MAX));
        later.any(|removal| removal.covers(name, owner))
    }

    /// Records that the queued records contain the whole document, so they do not depend on any stored record.
    pub(crate) fn note_whole(&self, document: &DocumentName) {
        self.next.borrow_mut().whole.insert(document.clone(), ());
    }

    /// The number of records that were queued so far. Pass it to [`Self::has_written`].
    pub(crate) fn queued(&self) -> u64 {
        self.queued.get()
    }

    /// Whether the first `count` queued records are durable.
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
            .database
            .write_fenced(&operations, &[], Some(&self.fence()))?;
        queued.complete().await.map(drop)
    }

    /// Writes directly, without the queue and without retries. Fails with [`FENCED`] if a tab has deleted a stored copy since the
    /// caller obtained `fence`.
    pub(crate) async fn write_unqueued(
        self: &Rc<Self>,
        operations: &[Operation],
        fence: &JsValue,
    ) -> Result<(), Failure> {
        self.database.reconnect(0.0).await?;
        let result = self
            .database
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

    /// The version of a document that will be durable once the queue is written.
    #[cfg(test)]
    pub(crate) fn queued_version(&self, document: &DocumentName) -> Option<VersionVector> {
        self.next.borrow().versions.get(document).cloned()
    }

    /// Starts a transaction with the queued records. If one is running or a retry is scheduled, the records go into the next
    /// transaction instead.
    pub(crate) fn commit(self: &Rc<Self>) {
        if self.running.get() == 0 && self.last_failure.borrow().is_none() && !self.is_held.get() {
            self.start();
        }
    }

    /// Postpones [`Self::commit`] while more records are about to be queued, or commits them.
    pub(crate) fn hold(self: &Rc<Self>, is_held: bool) {
        self.is_held.set(is_held);
        self.commit();
    }

    /// Starts a transaction at once, even if another is running.
    pub(crate) fn commit_now(self: &Rc<Self>) {
        self.start();
    }

    /// Starts the queued writes, because a read sees only the transactions that began before it.
    pub(crate) fn commit_before_reading(self: &Rc<Self>) {
        if self.failure().is_none() {
            self.start();
        }
    }

    /// Sets whether the page is closing. A closing page cannot wait for the check that no other tab has deleted a document. It
    /// skips that check where it would delay the commit, and repeats the uncommitted batches, so that its last edits are kept.
    pub(crate) fn set_page_closing(&self, is_closing: bool) {
        self.is_page_closing.set(is_closing);
        for batch in self.uncommitted.take().into_iter().rev() {
            let mut next = self.next.borrow_mut();
            next.returned_id = next.returned_id.or(batch.returned_id);
            next.put_before(batch);
        }
    }

    /// Why the last write failed, until one succeeds again.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.last_failure.borrow().clone()
    }

    /// Whether nothing is queued or under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.get() == 0
            && self.next.borrow().is_empty()
            && self.returning_id.get().is_none()
    }

    fn start(self: &Rc<Self>) {
        if self.running.get() == 0 && self.returning_id.get().is_some() {
            self.next.borrow_mut().returned_id = self.returning_id.take();
        }
        // After a failure, continue even with an empty queue: the failure may have been in connecting, which must be retried.
        let has_work = !self.next.borrow().is_empty() || self.last_failure.borrow().is_some();
        let is_outdated = self.database.check_version().is_err();
        if self.is_stale.get() || is_outdated || has_work && !self.database.is_open() {
            return self.reopen();
        }
        if !has_work {
            return;
        }
        let mut batch = self.next.take();
        batch.count = self.queued.get();
        batch.removals_seen = self.removals.borrow().len();
        let size: usize = batch.records.values().flatten().map(|it| it.len()).sum();
        let extra_ms =
            self.patience_ms.get() - PATIENCE_MS_MIN + size as f64 / SLOW_DISK_BYTES_PER_MS;
        let records = batch.records.iter();
        let operations: Vec<_> = records
            .map(|((key, owner), bytes)| operation(key, owner.as_deref(), bytes.as_deref()))
            .chain((batch.returned_id).map(|it| replica_pool::entry(&self.database, it)))
            .collect();
        let failures = self.failures.get();
        let fence = (!self.is_page_closing.get() || !Fence::delays_commit()).then(|| self.fence());
        match self
            .database
            .write_fenced(&operations, &batch.required(), fence.as_ref())
        {
            Ok(queued) => {
                let is_listed = fence.is_some() && Fence::delays_commit();
                if is_listed {
                    self.uncommitted.borrow_mut().push(batch.clone());
                }
                self.running.set(self.running.get() + 1);
                let store = self.clone();
                host::spawn(async move {
                    let result = queued.complete_with_extra_time(extra_ms).await;
                    let mut uncommitted = store.uncommitted.take();
                    let listed = uncommitted.len();
                    uncommitted.retain(|other| other.count != batch.count);
                    let was_repeated = is_listed && uncommitted.len() == listed;
                    store.uncommitted.replace(uncommitted);
                    store.running.set(store.running.get() - 1);
                    match result {
                        // Queuing it once more would overwrite the newer values that were written with it.
                        Err(failure) if was_repeated && failure.code == FENCED => {
                            store.retry_after_removals();
                        }
                        result => store.finish(batch, failures, result),
                    }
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
                    self.patience_ms.set(PATIENCE_MS_MIN);
                    (self.emit)(StoreEvent::Recovered);
                }
                self.is_repeating.set(false);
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
                    // The last retry may have done nothing because this transaction was still running. The driver schedules another.
                    (self.emit)(StoreEvent::Flushed(SortedMap::new()));
                }
            }
            Err(failure) => {
                self.next.borrow_mut().put_before(batch);
                if failure.code == FENCED {
                    return self.retry_after_removals();
                }
                // A lost connection is a failure only if the next connection fails too.
                let is_first = failures != self.failures.get() || !self.is_repeating.replace(true);
                if self.is_stale.get() && is_first && self.last_failure.borrow().is_none() {
                    self.failures.set(self.failures.get() + 1);
                } else {
                    self.fail(failure);
                }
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
                    // Wake the callers that wait for a flush: if all queued records were dropped, no transaction will do so.
                    (store.emit)(StoreEvent::Flushed(SortedMap::new()));
                }
                Err(failure) => store.fail(failure),
            }
        });
    }

    fn fail(&self, failure: Failure) {
        let failure = self.database.check_version().err().unwrap_or(failure);
        *self.last_failure.borrow_mut() = Some(failure.clone());
        self.failures.set(self.failures.get() + 1);
        self.patience_ms
            .set((self.patience_ms.get() * 2.0).min(PATIENCE_MS_MAX));
        (self.emit)(StoreEvent::Failed(failure));
    }

    /// Reconnects to the database, and asks the client to store every document again, because the database may have been cleared.
    fn reopen(self: &Rc<Self>) {
        if self.running.get() > 0 {
            // Transactions on the old connection are still running. When they finish, the next write calls this method again.
            return;
        }
        self.running.set(1);
        let store = self.clone();
        host::spawn(async move {
            let opened = store.reconnect().await;
            store.running.set(store.running.get() - 1);
            match opened {
                Ok(log) => {
                    store.is_stale.set(false);
                    // If the browser has cleared the database, its log of deleted copies is shorter than the part that was
                    // applied.
                    store.removals.borrow_mut().truncate(log.len());
                    store.apply_removals(&log);
                    (store.emit)(StoreEvent::Emptied);
                    if store.whole_at.get() == u64::MAX {
                        store.whole_at.set(store.queued());
                        // The next write then reports `Recovered`, even if it is empty.
                        store.last_failure.replace(Some(cleared()));
                    }
                    store.start();
                }
                Err(failure) => store.fail(failure),
            }
        });
    }

    /// Reconnects, and reads the removal log.
    async fn reconnect(&self) -> Result<Rows, Failure> {
        self.database.reconnect(self.patience_ms.get()).await?;
        self.database.read(&[removal::range_from(0)?]).await
    }

    /// The key range of the removal log's entries that this store has not applied.
    pub(crate) fn unapplied_removals(&self) -> Result<IdbKeyRange, Failure> {
        removal::range_from(self.removals.borrow().len())
    }

    /// Reads some key ranges, and applies the new entries of the removal log as of the same transaction.
    pub(crate) async fn read_rows(&self, mut ranges: Vec<IdbKeyRange>) -> Result<Rows, Failure> {
        ranges.push(self.unapplied_removals()?);
        let rows = self.database.read(&ranges).await?;
        self.apply_removals(&rows);
        Ok(rows)
    }

    /// Applies the deletions of stored copies that other tabs have logged. A failure to read them is harmless, because every
    /// write also checks for them.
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
        let found = self.database.read(&[only(&key)]).await?;
        Ok(found.first().and_then(|(_, value)| bytes_of(value)))
    }

    pub(crate) async fn read_copy(
        &self,
        name: &DocumentName,
        owner: Owner,
    ) -> Result<StoredCopy, Failure> {
        let mut ranges = StoredCopy::ranges(owner.as_deref(), name)?;
        ranges.append(&mut layout::batch_ranges(owner.as_deref())?);
        let rows = self.read_rows(ranges).await?;
        Ok(StoredCopy::from_rows(owner, &rows).with_batches(name, &layout::batches(&rows)))
    }

    /// Reads the metadata and the content records of an open document.
    #[cfg(test)]
    pub(crate) async fn read(
        &self,
        name: &DocumentName,
    ) -> Result<(Option<Vec<u8>>, crate::storage::loading::Records), Failure> {
        let copy = self.read_copy(name, self.owner(name)).await?;
        Ok((copy.metadata, copy.records))
    }
}

fn cleared() -> Failure {
    let message = "the browser has deleted this site's storage; open documents are stored again, but closed documents and attachments that no relay has are lost";
    Failure::new("STORAGE_CLEARED", message)
}

fn operation(key: &Key, owner: Option<&str>, bytes: Option<&[u8]>) -> Operation {
    (
        key.to_js(owner),
        bytes.map(|bytes| Uint8Array::from(bytes).into()),
    )
}
