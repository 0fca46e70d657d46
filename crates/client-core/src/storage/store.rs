//! A client's write queue in front of the database.
//!
//! Writes use group commit: changes queued during a transaction go into the next one. A failed write stays queued until
//! the driver retries it. A version is reported as durable only after its transaction and all earlier ones complete.

use std::cell::{Cell, Ref, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use super::backend::{Error, FENCED, Key, Loss, Pending, Range, Result, Value, Write};
use super::changes::{Changes, CopyChanges, Rewrite};
use super::database::{Database, Freshness};
use super::layout::CopyId;
use super::queries::Content;
use super::removal::{self, Removal};
use super::view::View;
use super::{replica_pool, set_aside};
use crate::code;
use crate::driver::io::Replacement;
use crate::driver::{Owner, Removal as _};

/// A large write gets a longer timeout, as if the disk wrote this many bytes per millisecond.
const SLOW_DISK_BYTES_PER_MS: usize = 1_000;
/// Each failure doubles the time that the next attempt gets, within these bounds.
const PATIENCE_MIN: Duration = Duration::from_millis(500);
const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// The most summaries that wait for a transaction.
const SUMMARIES_MAX: usize = 256;

/// An event for the store's owner.
pub enum StoreEvent {
    /// These versions are durable now.
    Flushed(Vec<(DocumentName, VersionVector)>),
    /// A write failed, and will be tried again.
    Failed(Error),
    /// The failed writes have now succeeded.
    Recovered,
    /// The connection was lost, so nothing counts as stored until [`Store::is_intact`].
    Disconnected,
    /// A later release upgrades the database, so this is the last chance to write. `Failed` follows when the writes have ended.
    Upgrading,
    /// The host has deleted the database. `Emptied` follows, and then `Recovered`.
    Cleared(Error),
    /// Damaged rows were set aside. `Emptied` follows.
    Damaged(Error),
    /// Stored documents may be missing, because rows were lost or a user adopted a guest copy. Everything must be written again.
    Emptied,
    /// A tab has deleted stored copies. Any queued changes to those copies were dropped.
    Removed(Removal),
    /// Follows the removals that have replaced a selected copy; see [`Driver::on_copy_replaced`](crate::driver::Driver::on_copy_replaced).
    Replaced(Box<Replacement<Content>>),
}

/// A part of the removal log, and the selected copies that it has replaced, from one state of the database.
#[derive(Default)]
struct Log {
    entries: Vec<(usize, Removal)>,
    copies: Vec<Replacement<Content>>,
}

#[derive(Clone, Default)]
struct Batch {
    changes: Changes,
    /// The total number of changes that had been queued when this batch's transaction began.
    count: u64,
    /// How much of the removal log this tab had applied then.
    removals_seen: usize,
    /// The replica ID that this batch returns to the pool. A failure drops it, because the ID may be retired by then.
    returned_id: Option<ReplicaId>,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.returned_id.is_none()
    }

    fn put_before(&mut self, mut earlier: Changes) {
        earlier.append(std::mem::take(&mut self.changes));
        self.changes = earlier;
    }

    fn versions(&self) -> impl Iterator<Item = (&CopyId, &VersionVector)> {
        let copies = self.changes.copies.iter();
        copies.filter_map(|(id, it)| (!it.version.is_empty()).then_some((id, &it.version)))
    }
}

fn drop_removed(changes: &mut Changes, removal: &Removal) {
    // An edit of an evicted copy stays, and can be loaded again after a download.
    changes.copies.retain(|id, copy| {
        let (name, owner) = (&id.name, id.owner.as_deref());
        !(removal.covers(name, owner) || removal.evicts(name, owner) && copy.outbox_key.is_none())
    });
    if removal.is_wipe() {
        changes.rows.clear();
    } else if removal.plan.is_none() {
        (changes.rows).retain(|it| !set_aside::is_removed_entry(it, removal));
    }
}

/// Queues the writes to a database, and reconnects if the database is closed or cleared.
pub struct Store {
    me: Weak<Self>,
    database: Rc<Database>,
    /// Whether the connection or some rows were lost, and the documents have not been queued again yet.
    is_stale: Cell<bool>,
    /// Whether a write has been repeated without a report since the last one that succeeded.
    is_repeating: Cell<bool>,
    /// The number of changes that must be written before the open documents are whole again.
    whole_at: Cell<u64>,
    next: RefCell<Batch>,
    /// Summaries are a cache, so they wait for a transaction that has other work.
    summaries: RefCell<Changes>,
    /// Copies of the batches whose transactions still wait for their fence. A closing page writes them again.
    uncommitted: RefCell<Vec<Batch>>,
    is_page_closing: Cell<bool>,
    is_held: Cell<bool>,
    /// The replica ID that returns to the pool with the next transaction that does not overlap an earlier one.
    returning_id: Cell<Option<ReplicaId>>,
    /// Whose copy of each document this store reads and writes.
    owners: RefCell<BTreeMap<DocumentName, Owner>>,
    /// Documents that were removed since they were opened. Their late writes are ignored.
    removed: RefCell<BTreeSet<DocumentName>>,
    /// The entries of the removal log that this store has applied.
    removals: RefCell<Vec<Removal>>,
    /// The log's stamps when the store last read the removal log, and when it last knew its guest copies to be in place.
    removal_stamp: Cell<Option<u64>>,
    adoption_stamp: Cell<u64>,
    /// `queued` is the number of changes that were ever queued. The first `written` of them are durable.
    queued: Cell<u64>,
    written: Cell<u64>,
    /// The number of transactions in progress.
    running: Cell<u32>,
    /// The error of the last failed write, until a retry succeeds.
    last_failure: RefCell<Option<Error>>,
    /// The number of failed writes. A transaction that started before the last failure must not report its versions as durable,
    /// because records that they depend on may be missing.
    failures: Cell<u32>,
    patience: Cell<Duration>,
    emit: Box<dyn Fn(StoreEvent)>,
}

impl Store {
    /// Returns a store that writes to `database` and reports to `emit`.
    pub fn new(database: Rc<Database>, emit: Box<dyn Fn(StoreEvent)>) -> Rc<Self> {
        Rc::new_cyclic(|me: &Weak<Self>| {
            let observer = me.clone();
            database.observe(Box::new(move |loss| {
                observer.upgrade().inspect(|it| it.on_loss(loss));
            }));
            Self {
                me: me.clone(),
                is_stale: Cell::new(false),
                is_repeating: Cell::new(false),
                whole_at: Cell::new(0),
                next: RefCell::default(),
                summaries: RefCell::default(),
                uncommitted: RefCell::default(),
                is_page_closing: Cell::new(false),
                is_held: Cell::new(false),
                returning_id: Cell::new(None),
                owners: RefCell::default(),
                removed: RefCell::default(),
                removals: RefCell::default(),
                removal_stamp: Cell::new(None),
                adoption_stamp: Cell::new(database.stamps().adoption),
                queued: Cell::new(0),
                written: Cell::new(0),
                running: Cell::new(0),
                last_failure: RefCell::default(),
                failures: Cell::new(0),
                patience: Cell::new(PATIENCE_MIN),
                database,
                emit,
            }
        })
    }

    /// Returns the database.
    pub fn database(&self) -> &Rc<Database> {
        &self.database
    }

    fn spawn<F: Future<Output = ()> + 'static>(&self, task: impl FnOnce(Rc<Self>) -> F) {
        let me = self.me.upgrade().expect("a store lives in an Rc");
        self.database.environment.spawn(Box::pin(task(me)));
    }

    /// Returns whether the database is known to hold what this store has reported as durable.
    pub fn is_intact(&self) -> bool {
        !self.is_stale.get() && self.has_written(self.whole_at.get())
    }

    fn on_loss(&self, loss: Loss) {
        if loss == Loss::Upgrade {
            (self.emit)(StoreEvent::Upgrading);
            return self.spawn(async |store| store.start());
        }
        self.is_stale.set(true);
        if loss == Loss::Data {
            self.whole_at.set(u64::MAX);
            self.removals.take();
            self.removal_stamp.take();
            (self.emit)(StoreEvent::Cleared(cleared()));
        }
        if let Some(damage) = self.database.damage().filter(|_| loss == Loss::Rows) {
            (self.emit)(StoreEvent::Damaged(damage));
        }
        // A lost connection can be reported in the middle of a write.
        self.spawn(async |store| {
            (store.emit)(StoreEvent::Disconnected);
            store.commit();
        });
    }

    /// Selects whose copy of a document is read and written from now on.
    pub fn set_owner(&self, name: &DocumentName, owner: Owner) {
        self.removed.borrow_mut().remove(name);
        self.owners.borrow_mut().insert(name.clone(), owner);
    }

    /// Returns the selected copy of a document.
    pub fn copy_of(&self, name: &DocumentName) -> CopyId {
        let owner = self.owners.borrow().get(name).cloned().flatten();
        CopyId::new(owner.as_deref(), name)
    }

    /// Queues changes to the selected copy of a document, unless that was removed. [`Self::commit`] starts writing them.
    pub fn queue(&self, name: &DocumentName, change: impl FnOnce(&mut CopyChanges)) {
        if !self.removed.borrow().contains(name) {
            self.queue_for(&self.copy_of(name), change);
        }
    }

    /// Queues changes to any copy, selected or not.
    pub fn queue_for(&self, id: &CopyId, change: impl FnOnce(&mut CopyChanges)) {
        change(self.next.borrow_mut().changes.copy(id));
        self.queued.set(self.queued.get() + 1);
    }

    /// Queues a row that belongs to no copy.
    pub fn queue_row(&self, key: Key, bytes: &[u8]) {
        self.queue_value(key, Some(bytes.into()));
    }

    pub(super) fn queue_value(&self, key: Key, value: Option<Value>) {
        self.next.borrow_mut().changes.set_row(key, value);
        self.queued.set(self.queued.get() + 1);
    }

    pub(super) fn queue_deletion(&self, rows: Range) {
        self.next.borrow_mut().changes.push(Write::Delete(rows));
        self.queued.set(self.queued.get() + 1);
    }

    /// Adds a workspace's summary of a copy at `version` to some changes.
    pub fn add_summary(
        &self,
        changes: &mut Changes,
        (id, version): (&CopyId, &VersionVector),
        (prefix, summary): (&str, &[u8]),
    ) {
        let stamp = self.database.stamps().repair;
        (changes.copy(id)).set_summary(prefix, (version, stamp), summary);
    }

    /// Lets changes that have only summaries share the next transaction. They were made after `removals_seen` removals.
    pub fn queue_summaries(&self, mut changes: Changes, removals_seen: usize) {
        for removal in self.removals.borrow().iter().skip(removals_seen) {
            drop_removed(&mut changes, removal);
        }
        self.summaries.borrow_mut().append(changes);
        if self.summaries.borrow().copies.len() > SUMMARIES_MAX {
            drop(self.store_summaries());
        }
    }

    /// Begins to write the waiting summaries. After a failure they are computed again on the next visit.
    pub fn store_summaries(&self) -> Pending<Result<()>> {
        let summaries = self.summaries.take();
        if summaries.is_empty() {
            return Box::pin(async { Ok(()) });
        }
        (self.database).write(&summaries, Some(self.fence()), Duration::ZERO)
    }

    /// Queues the return of a replica ID to the pool, behind all earlier changes.
    pub fn return_id(&self, replica: ReplicaId) {
        self.returning_id.set(Some(replica));
    }

    /// Removes an ID from the pool, and cancels its queued return. Returns whether that succeeded.
    pub async fn retire(&self, replica: ReplicaId) -> bool {
        let is_other = |it: &ReplicaId| *it != replica;
        (self.returning_id).set(self.returning_id.get().filter(is_other));
        self.next
            .borrow_mut()
            .returned_id
            .take_if(|it| *it == replica);
        for batch in self.uncommitted.borrow_mut().iter_mut() {
            batch.returned_id = batch.returned_id.filter(is_other);
        }
        replica_pool::retire(&self.database, replica).await.is_ok()
    }

    /// Returns whether the next transaction adds this outbox entry.
    pub fn is_entry_queued(&self, name: &DocumentName, key: &Rc<str>) -> bool {
        let next = self.next.borrow();
        let copy = next.changes.copies.get(&self.copy_of(name));
        copy.is_some_and(|it| it.outbox_key.as_ref() == Some(key))
    }

    /// Returns whether the next transaction changes a copy of this document.
    pub fn has_queued(&self, name: &DocumentName) -> bool {
        let copies = &self.next.borrow().changes.copies;
        copies.keys().any(|it| it.name == *name)
    }

    /// Returns the key whose existence shows a removal that this store has not applied.
    pub(super) fn fence(&self) -> Key {
        removal::key(self.removals_seen())
    }

    /// Returns the number of entries of the removal log that this store has applied.
    pub fn removals_seen(&self) -> usize {
        self.removals.borrow().len()
    }

    /// Returns the entries of the removal log that this store has applied.
    pub(super) fn removals(&self) -> Ref<'_, Vec<Removal>> {
        self.removals.borrow()
    }

    /// Returns whether an entry of the removal log from `index` on has deleted a copy.
    pub fn is_removed_since(&self, index: u64, name: &DocumentName, owner: Option<&str>) -> bool {
        let (removals, index) = (self.removals.borrow(), index.try_into());
        let mut later = removals.iter().skip(index.unwrap_or(usize::MAX));
        later.any(|removal| removal.covers(name, owner))
    }

    /// Returns the number of changes that were queued so far. Pass it to [`Self::has_written`].
    pub fn queued(&self) -> u64 {
        self.queued.get()
    }

    /// Returns whether the first `count` queued changes are durable.
    pub fn has_written(&self, count: u64) -> bool {
        self.written.get() >= count
    }

    /// Begins a separate transaction on the selected copy of a document, after all queued changes. A failure is not retried, and
    /// blocks nothing.
    pub fn write_best_effort(
        &self,
        name: &DocumentName,
        rewrite: Rewrite,
        change: impl FnOnce(&mut CopyChanges),
    ) -> Pending<Result<()>> {
        self.commit_now();
        let mut changes = Changes::default();
        if !self.removed.borrow().contains(name) {
            changes.rewrite = rewrite;
            change(changes.copy(&self.copy_of(name)));
        }
        if rewrite == Rewrite::Erasure {
            // It may show the erased content.
            (self.summaries.borrow_mut().copies).retain(|id, _| id.name != *name);
        }
        self.write_fenced(changes, self.removals_seen())
    }

    fn write_fenced(&self, changes: Changes, removals_seen: usize) -> Pending<Result<()>> {
        let fence = removal::key(removals_seen);
        if changes.rewrite == Rewrite::Later {
            return self.database.write(&changes, Some(fence), Duration::ZERO);
        }
        self.database
            .update(move |view| match view.row(fence.clone()) {
                Some(_) => Err(Error::new(FENCED, "a copy was removed meanwhile")),
                None => Ok(changes.clone()),
            })
    }

    /// Begins a write without the queue and without retries. It fails with [`FENCED`] if the removal log has more than `removals_seen`
    /// entries.
    pub fn write_unqueued(&self, changes: Changes, removals_seen: usize) -> Pending<Result<()>> {
        let store = self.me.upgrade().expect("a store lives in an Rc");
        let mut changes = Some(changes);
        let begun = changes.take_if(|_| self.database.is_open());
        let begun = begun.map(|it| self.write_fenced(it, removals_seen));
        Box::pin(async move {
            let result = if let Some(begun) = begun {
                begun.await
            } else {
                store.database.reconnect(Duration::ZERO).await?;
                (store.write_fenced(changes.unwrap_or_default(), removals_seen)).await
            };
            if result.is_err() {
                // Every write checks for removals, so a failure to read them is harmless.
                store.removal_stamp.take();
                let _ = store.apply_removals().await;
            }
            result
        })
    }

    /// Starts a transaction with the queued changes. If one is running or a retry is scheduled, they go into the next one instead.
    pub fn commit(&self) {
        if self.running.get() == 0 && self.last_failure.borrow().is_none() && !self.is_held.get() {
            self.start();
        }
    }

    /// Postpones [`Self::commit`] while more changes are about to be queued, or commits them.
    pub fn hold(&self, is_held: bool) {
        self.is_held.set(is_held);
        self.commit();
    }

    /// Starts a transaction at once, even if another is running.
    pub fn commit_now(&self) {
        self.start();
    }

    /// Starts the queued writes, because a read sees only the transactions that began before it.
    pub fn commit_before_reading(&self) {
        if self.failure().is_none() {
            self.start();
        }
    }

    /// Sets whether the page is closing. A closing page cannot wait for the check that no other tab has deleted a document. It
    /// skips that check where it would delay the commit, and repeats the uncommitted batches, so that its last edits are kept.
    pub fn set_page_closing(&self, is_closing: bool) {
        self.is_page_closing.set(is_closing);
        let mut next = self.next.borrow_mut();
        for batch in self.uncommitted.take().into_iter().rev() {
            next.returned_id = next.returned_id.or(batch.returned_id);
            next.put_before(batch.changes);
        }
        next.put_before(self.summaries.take());
    }

    /// Returns why the last write failed, until one succeeds again.
    pub fn failure(&self) -> Option<Error> {
        self.last_failure.borrow().clone()
    }

    /// Returns whether nothing is queued or under way.
    pub fn is_idle(&self) -> bool {
        self.running.get() == 0
            && self.next.borrow().is_empty()
            && self.returning_id.get().is_none()
    }

    fn start(&self) {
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
        (batch.count, batch.removals_seen) = (self.queued.get(), self.removals_seen());
        let mut changes = self.summaries.take();
        changes.append(batch.changes.clone());
        if let Some(replica) = batch.returned_id {
            replica_pool::add(&self.database, &mut changes, replica);
        }
        let slowness = Duration::from_millis((changes.size() / SLOW_DISK_BYTES_PER_MS) as u64);
        let extra_time = self.patience.get().saturating_sub(PATIENCE_MIN) + slowness;
        let delays_commit = self.database.environment.fence_delays_commit();
        let fence = (!self.is_page_closing.get() || !delays_commit).then(|| self.fence());
        let (is_listed, failures) = (fence.is_some() && delays_commit, self.failures.get());
        if is_listed {
            self.uncommitted.borrow_mut().push(batch.clone());
        }
        self.running.set(self.running.get() + 1);
        let written = self.database.write(&changes, fence, extra_time);
        self.spawn(async move |store| {
            let result = written.await;
            let mut uncommitted = store.uncommitted.take();
            let listed = uncommitted.len();
            uncommitted.retain(|other| other.count != batch.count);
            let was_repeated = is_listed && uncommitted.len() == listed;
            store.uncommitted.replace(uncommitted);
            store.running.set(store.running.get() - 1);
            match result {
                // Queuing it once more would override the newer values that were written with it.
                Err(error) if was_repeated && error.code == FENCED => store.retry_after_removals(),
                result => store.finish(batch, failures, result),
            }
        });
    }

    fn finish(&self, mut batch: Batch, failures: u32, result: Result<()>) {
        for removal in self.removals.borrow().iter().skip(batch.removals_seen) {
            drop_removed(&mut batch.changes, removal);
        }
        match result {
            Ok(()) if failures == self.failures.get() => {
                if self.last_failure.take().is_some() {
                    self.patience.set(PATIENCE_MIN);
                    (self.emit)(StoreEvent::Recovered);
                }
                self.is_repeating.set(false);
                self.written.set(batch.count);
                let stamp = self.database.stamps().adoption;
                if batch.changes.extends_guest_copy() && self.adoption_stamp.replace(stamp) != stamp
                {
                    self.failures.set(failures + 1);
                    self.next.borrow_mut().put_before(batch.changes);
                    (self.emit)(StoreEvent::Emptied);
                } else {
                    // The next user's document of the same name must not take these changes for its own.
                    let is_selected =
                        |id: &CopyId| id.owner.is_none() || self.copy_of(&id.name) == *id;
                    let versions = batch.versions().filter(|it| is_selected(it.0));
                    let versions = versions.map(|it| (it.0.name.clone(), it.1.clone()));
                    (self.emit)(StoreEvent::Flushed(versions.collect()));
                }
            }
            Ok(()) => {
                for (id, version) in batch.versions() {
                    (self.next.borrow_mut().changes.copy(id).version).merge(version);
                }
                if self.last_failure.borrow().is_some() {
                    // The last retry may have done nothing because this transaction was still running. The driver schedules another.
                    (self.emit)(StoreEvent::Flushed(Vec::new()));
                }
            }
            Err(error) => {
                self.next.borrow_mut().put_before(batch.changes);
                if error.code == FENCED {
                    return self.retry_after_removals();
                }
                // A lost connection is a failure only if the next connection fails too.
                let is_first = failures != self.failures.get() || !self.is_repeating.replace(true);
                if self.is_stale.get() && is_first && self.last_failure.borrow().is_none() {
                    self.failures.set(self.failures.get() + 1);
                } else {
                    self.fail(error);
                }
            }
        }
        self.commit();
    }

    fn retry_after_removals(&self) {
        self.failures.set(self.failures.get() + 1);
        self.running.set(self.running.get() + 1);
        self.spawn(async |store| {
            store.removal_stamp.take();
            let read = store.apply_removals().await;
            store.running.set(store.running.get() - 1);
            match read {
                Ok(()) => {
                    store.start();
                    // Wake the callers that wait for a flush: if all queued changes were dropped, no transaction will do so.
                    (store.emit)(StoreEvent::Flushed(Vec::new()));
                }
                Err(error) => store.fail(error),
            }
        });
    }

    fn fail(&self, error: Error) {
        let error = self.database.check_version().err().unwrap_or(error);
        self.last_failure.replace(Some(error.clone()));
        self.failures.set(self.failures.get() + 1);
        (self.patience).set((self.patience.get() * 2).min(PATIENCE_MAX));
        (self.emit)(StoreEvent::Failed(error));
    }

    /// Reconnects to the database, and asks the client to store every document again, because the database may have been cleared.
    fn reopen(&self) {
        if self.running.get() > 0 {
            // Transactions on the old connection are still running. When they finish, the next write calls this method again.
            return;
        }
        self.running.set(1);
        self.spawn(async |store| {
            let opened = async {
                store.database.reconnect(store.patience.get()).await?;
                store.database.read(|view| store.read_log(view, 0)).await
            };
            let opened = opened.await;
            store.running.set(store.running.get() - 1);
            let log = match opened {
                Ok(log) => log,
                Err(error) => return store.fail(error),
            };
            store.is_stale.set(false);
            // If the host has cleared the database, its removal log is shorter than the part that was applied.
            store.removals.borrow_mut().truncate(log.entries.len());
            store.apply(log);
            store.adoption_stamp.set(store.database.stamps().adoption);
            (store.emit)(StoreEvent::Emptied);
            if store.whole_at.get() == u64::MAX {
                store.whole_at.set(store.queued());
                // The next write then reports `Recovered`, even if it is empty.
                store.last_failure.replace(Some(cleared()));
            }
            store.start();
        });
    }

    /// Runs a query, and applies the entries that the removal log has in the same state.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn read<T>(&self, freshness: Freshness, query: impl Fn(&View<'_>) -> T) -> Result<T> {
        let mut result = None;
        let query = &mut |view: &View<'_>| result = Some(query(view));
        self.run(freshness, query).await?;
        Ok(result.expect("the query has run"))
    }

    async fn run(&self, freshness: Freshness, query: &mut dyn FnMut(&View<'_>)) -> Result<()> {
        let (mut log, mut stamp) = (Log::default(), None);
        let query = &mut |view: &View<'_>| {
            query(view);
            stamp = Some(view.log.directory.stamps.removal);
            log = Log::default();
            if stamp != self.removal_stamp.get() {
                log = self.read_log(view, self.removals_seen());
            }
        };
        self.database.run(freshness, query).await?;
        self.removal_stamp.set(stamp);
        self.apply(log);
        Ok(())
    }

    /// Applies the removals that other tabs have logged.
    ///
    /// # Errors
    /// The backend's failure.
    pub async fn apply_removals(&self) -> Result<()> {
        self.run(Freshness::Latest, &mut |_| {}).await
    }

    fn read_log(&self, view: &View<'_>, first: usize) -> Log {
        let (entries, mut copies) = (removal::read_log(view, first), Vec::new());
        let is_new = |it: &&(usize, Removal)| it.0 >= self.removals_seen() && it.1.plan.is_some();
        let replacing: Vec<_> = entries.iter().filter(is_new).collect();
        for (name, owner) in &*self.owners.borrow() {
            if replacing
                .iter()
                .any(|it| it.1.covers(name, owner.as_deref()))
            {
                copies.push(set_aside::read(view, &CopyId::new(owner.as_deref(), name)));
            }
        }
        Log { entries, copies }
    }

    fn apply(&self, mut log: Log) {
        for (index, removal) in log.entries {
            if index != self.removals_seen() {
                continue;
            }
            self.removals.borrow_mut().push(removal.clone());
            drop_removed(&mut self.next.borrow_mut().changes, &removal);
            drop_removed(&mut self.summaries.borrow_mut(), &removal);
            for batch in &mut *self.uncommitted.borrow_mut() {
                drop_removed(&mut batch.changes, &removal);
            }
            for (name, owner) in &*self.owners.borrow() {
                if removal.covers(name, owner.as_deref()) {
                    self.removed.borrow_mut().insert(name.clone());
                }
            }
            for it in &mut log.copies {
                match (
                    removal.covers(&it.name, it.copy.owner.as_deref()),
                    &removal.plan,
                ) {
                    (true, Some(plan)) => it.plans.push(plan.clone()),
                    (true, None) => it.plans.clear(),
                    (false, _) => {}
                }
            }
            (self.emit)(StoreEvent::Removed(removal));
        }
        for replacement in log.copies.into_iter().filter(|it| !it.plans.is_empty()) {
            (self.emit)(StoreEvent::Replaced(Box::new(replacement)));
        }
    }
}

fn cleared() -> Error {
    let message = "the browser has deleted this site's storage; open documents are stored again, but closed documents and attachments that no relay has are lost";
    Error::new(code::STORAGE_CLEARED, message)
}
