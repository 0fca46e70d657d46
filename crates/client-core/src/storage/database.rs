//! Runs queries and changes as transactions of a backend.
//!
//! Each transaction also reads the commits that this connection has not seen. The log in memory is thus exact when a query runs, and
//! most reads need only that one request.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;

use super::backend::{
    Backend, COMMITS, Connection, Environment, Error, FULL, Fetched, Key, Loss, Pending, Range,
    Result, Step, Transaction, Write,
};
use super::changes::Changes;
use super::log::{BUCKETS, Log, Stamps};
use super::preloading::Preloaded;
use super::record::{self, Unreadable};
use super::view::{BucketCache, Needs, View};
use super::{fold, migration};
use crate::activity::Activity;
use crate::code;

/// The most reads at a time. With two, the backend runs one while the page handles the other.
const READS_MAX: u32 = 2;
/// The most queries that share a read. They all run in the task in which it completes.
const QUERIES_MAX: usize = 32;

/// How recent the state of a query must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// It includes the earlier transactions of all connections.
    Latest,
    /// It includes those of this connection. Such a query usually needs no transaction.
    Own,
}

/// Queries that wait for the same read.
#[derive(Default)]
struct SharedRead {
    ranges: RefCell<Vec<Range>>,
    queries: Cell<usize>,
    result: OnceCell<Result<(Fetched, Option<u64>)>>,
}

/// Derives writes from a view. It may run several times.
type Plan = Rc<dyn Fn(&View<'_>) -> Result<Vec<Write>>>;

/// A connection to the stored data of a namespace.
pub struct Database {
    me: Weak<Self>,
    pub(super) backend: Box<dyn Backend>,
    pub(super) environment: Rc<dyn Environment>,
    pub(super) log: RefCell<Log>,
    /// The entries that the migration will append once the disk has room. Queries see it, and only removals can write meanwhile.
    pub(super) unconverted: RefCell<BTreeMap<Vec<u8>, Vec<u8>>>,
    cache: BucketCache,
    pub(super) preloaded: RefCell<Preloaded>,
    /// How often the host has deleted all data. Results from before that do not belong to the log.
    resets: Cell<u32>,
    /// The number of writing transactions that have begun, and how many of them the log includes.
    begun: Cell<u64>,
    included: Cell<Option<u64>>,
    reads: Cell<u32>,
    next_read: RefCell<Option<Rc<SharedRead>>>,
    activity: Activity,
    is_folding: Cell<bool>,
    /// Multiplies the log's limits. It doubles with each failed fold, so that a full disk is not tried after every write.
    fold_patience: Cell<usize>,
    has_met_damage: Cell<bool>,
    observer: OnceCell<Box<dyn Fn(Loss)>>,
}

impl Database {
    /// Wraps a backend without reading it. Only a wipe may skip [`Self::migrate`].
    pub fn new(backend: Box<dyn Backend>, environment: Rc<dyn Environment>) -> Rc<Self> {
        Rc::new_cyclic(|me: &Weak<Self>| {
            if let Some(connection) = backend.connection() {
                let me = me.clone();
                connection.observe(Box::new(move |loss| {
                    me.upgrade().inspect(|it| it.report(loss));
                }));
            }
            Self {
                me: me.clone(),
                backend,
                environment,
                log: RefCell::default(),
                unconverted: RefCell::default(),
                cache: BucketCache::default(),
                preloaded: RefCell::default(),
                resets: Cell::new(0),
                begun: Cell::new(0),
                included: Cell::new(None),
                reads: Cell::new(0),
                next_read: RefCell::default(),
                activity: Activity::default(),
                is_folding: Cell::new(false),
                fold_patience: Cell::new(1),
                has_met_damage: Cell::new(false),
                observer: OnceCell::new(),
            }
        })
    }

    /// Converts the documents that earlier releases have stored. After a failure, the next call continues. On a full disk they
    /// become readable, and each write tries again.
    ///
    /// # Errors
    /// As [`Backend::transact`].
    pub async fn migrate(&self) -> Result<()> {
        migration::run(self).await
    }

    /// Returns a failing write if the migration waits for room. The write continues the migration, so its retry may succeed.
    fn refuse_before_migration(&self) -> Option<Pending<Result<()>>> {
        if self.unconverted.borrow().is_empty() {
            return None;
        }
        let me = self.shared();
        Some(Box::pin(async move {
            me.migrate().await?;
            let message = "the storage had no room to convert the documents of an earlier release";
            Err(Error::new(FULL, message))
        }))
    }

    fn shared(&self) -> Rc<Self> {
        self.me.upgrade().expect("a database lives in an Rc")
    }

    /// Sets the function that hears of losses. It may be called from within another method.
    pub(super) fn observe(&self, observer: Box<dyn Fn(Loss)>) {
        let _ = self.observer.set(observer);
    }

    fn report(&self, loss: Loss) {
        if loss == Loss::Data {
            self.log.take();
            self.unconverted.take();
            self.preloaded.take();
            self.included.take();
            self.resets.set(self.resets.get() + 1);
        }
        self.observer.get().inspect(|observer| observer(loss));
    }

    /// Returns the error that reports damaged rows, if this connection has set any aside.
    pub fn damage(&self) -> Option<Error> {
        let message = "damaged rows of the storage were set aside; their documents are downloaded again, and changes that no relay has may be lost";
        (self.has_met_damage.get()).then(|| Error::new(code::STORE_CORRUPT, message))
    }

    /// Returns whether the connection is open, as far as the host has reported.
    pub fn is_open(&self) -> bool {
        self.backend.connection().is_none_or(Connection::is_open)
    }

    /// Fails once a later release has begun to upgrade the database.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`.
    pub fn check_version(&self) -> Result<()> {
        (self.backend.connection()).map_or(Ok(()), Connection::check_version)
    }

    pub(super) async fn reconnect(&self, extra_time: Duration) -> Result<()> {
        match self.backend.connection() {
            Some(connection) => connection.reconnect(extra_time).await,
            None => Ok(()),
        }
    }

    pub(super) fn stamps(&self) -> Stamps {
        self.log.borrow().directory.stamps
    }

    /// Applies the commits in a result. Returns the last commit of that transaction, unless the result does not continue the log.
    pub(super) fn catch_up(&self, fetched: &Fetched) -> Result<Option<u64>> {
        let mut log = self.log.borrow_mut();
        for (range, rows) in fetched.iter().filter(|it| it.0.lower.text(0) == COMMITS) {
            let before = range.lower.number(1).unwrap_or(1) - 1;
            if before <= log.last {
                log.catch_up(rows)?;
                return Ok(rows.last().map_or(Some(before), |it| it.0.number(1)));
            }
        }
        Ok(None)
    }

    /// Begins a transaction that reads the log's tail.
    fn transact(&self, transaction: Transaction) -> Pending<Result<(Fetched, Option<u64>)>> {
        let (me, resets, begun) = (self.shared(), self.resets.get(), self.begun.get());
        let result = self.backend.transact(transaction);
        Box::pin(async move {
            let fetched = result.await?;
            if resets != me.resets.get() {
                return Ok((Fetched::new(), None));
            }
            let last = me.catch_up(&fetched)?;
            me.included.set(me.included.get().max(last.map(|_| begun)));
            Ok((fetched, last))
        })
    }

    /// Reads some ranges and the tail. While the backend is busy, several callers share a transaction.
    async fn fetch(&self, ranges: Vec<Range>, is_large: bool) -> Result<(Fetched, Option<u64>)> {
        let has_room = |it: &Rc<SharedRead>| !is_large && it.queries.get() < QUERIES_MAX;
        let joined = self.next_read.borrow().clone().filter(has_room);
        let read = joined.clone().unwrap_or_default();
        read.queries.set(read.queries.get() + 1);
        for range in &ranges {
            if !read.ranges.borrow().contains(range) {
                read.ranges.borrow_mut().push(range.clone());
            }
        }
        if joined.is_none() {
            if !is_large {
                self.next_read.replace(Some(read.clone()));
            }
            while self.reads.get() >= READS_MAX {
                self.activity.next().await;
            }
            (self.next_read.borrow_mut()).take_if(|it| Rc::ptr_eq(it, &read));
            let mut ranges = read.ranges.take();
            ranges.push(self.log.borrow().tail());
            self.reads.set(self.reads.get() + 1);
            let _ = (read.result).set(self.transact(Transaction::Read(ranges)).await);
            self.reads.set(self.reads.get() - 1);
            self.activity.wake();
        }
        loop {
            if let Some(result) = read.result.get() {
                let (fetched, last) = result.as_ref().map_err(Error::clone)?;
                let own = fetched.iter().filter(|it| ranges.contains(&it.0));
                return Ok((own.cloned().collect(), *last));
            }
            self.activity.next().await;
        }
    }

    pub(super) fn evaluate(
        &self,
        fetched: &Fetched,
        is_prediction: bool,
        query: &mut dyn FnMut(&View<'_>),
    ) -> Needs {
        let needs = Needs::default();
        query(&View {
            log: &self.log.borrow(),
            unconverted: &self.unconverted.borrow(),
            cache: &self.cache,
            fetched,
            needs: &needs,
            is_prediction,
        });
        needs
    }

    /// Runs a query on the latest state. It may run several times.
    ///
    /// # Errors
    /// As [`Backend::transact`].
    pub async fn read<T>(&self, query: impl Fn(&View<'_>) -> T) -> Result<T> {
        self.read_as(Freshness::Latest, query).await
    }

    /// As [`Self::read`], on a state that may be older.
    ///
    /// # Errors
    /// As [`Backend::transact`].
    pub async fn read_as<T>(
        &self,
        freshness: Freshness,
        query: impl Fn(&View<'_>) -> T,
    ) -> Result<T> {
        let mut result = None;
        let query = &mut |view: &View<'_>| result = Some(query(view));
        self.run(freshness, query).await?;
        Ok(result.expect("the query has run"))
    }

    /// Returns once the last run of `query` was complete and fresh enough.
    pub(super) async fn run(
        &self,
        freshness: Freshness,
        query: &mut dyn FnMut(&View<'_>),
    ) -> Result<()> {
        let is_fresh = freshness == Freshness::Own
            && self.included.get() == Some(self.begun.get())
            && self.is_open();
        let position = || (self.resets.get(), self.log.borrow().last);
        let (mut fetched, mut last) = (Fetched::new(), is_fresh.then(|| position().1));
        let mut may_repair = true;
        loop {
            let (needs, before) = (self.evaluate(&fetched, false, query), position());
            let (mut ranges, found) = (needs.missing.take(), needs.found.take());
            let is_damaged = !self.log.borrow().damaged.is_empty();
            match needs.unreadable.get() {
                Some(Unreadable::TooNew) => return Err(record::too_new()),
                unreadable if is_damaged || unreadable.is_some() => {
                    self.repair(std::mem::take(&mut may_repair)).await?;
                    // The log must not be judged again before it has the repair.
                    (fetched, last) = self.fetch(Vec::new(), false).await?;
                    continue;
                }
                _ => {}
            }
            let needs_only_log = ranges.is_empty() && found.is_empty();
            // A later transaction may have ended first, and the other rows then do not match the log.
            if ranges.is_empty() && last.is_some_and(|it| needs_only_log || it == before.1) {
                return Ok(());
            }
            ranges.extend(found);
            fetched.retain(|it| it.0.lower.text(0) == BUCKETS);
            let mut new;
            (new, last) = self.fetch(ranges, needs.is_large.get()).await?;
            if needs_only_log && last.is_some() && position() == before {
                return Ok(());
            }
            fetched.append(&mut new);
        }
    }

    async fn repair(&self, is_first: bool) -> Result<()> {
        if !is_first {
            return Err(Error::new(
                code::STORE_CORRUPT,
                "the storage returns damaged rows",
            ));
        }
        let environment = self.environment.clone();
        let plan = move |view: &View<'_>| Ok(fold::repair(view, &*environment));
        self.begin_update(Rc::new(plan), true).await?;
        self.has_met_damage.set(true);
        self.report(Loss::Rows);
        Ok(())
    }

    /// Begins a transaction that applies changes without reading, unless the key `fence` exists. It folds nothing.
    pub fn write(
        &self,
        changes: &Changes,
        fence: Option<Key>,
        extra_time: Duration,
    ) -> Pending<Result<()>> {
        if let Some(refusal) = self.refuse_before_migration() {
            return refusal;
        }
        self.begun.set(self.begun.get() + 1);
        let then_read = self.log.borrow().tail();
        let written = self.transact(Transaction::Write {
            writes: changes.appended(),
            fence,
            then_read,
            extra_time,
        });
        let (me, needs_stamps) = (self.shared(), changes.extends_guest_copy());
        Box::pin(async move {
            if written.await?.1.is_some() {
                me.fold_if_due();
                return Ok(());
            }
            let environment = me.environment.clone();
            let catch_up = Box::pin(async move {
                // The write has succeeded even if this read fails.
                let _ = me.fetch(Vec::new(), false).await;
                me.fold_if_due();
            });
            // Only the commits that were missed can show an adoption. Otherwise the next write need not wait for them.
            if needs_stamps {
                catch_up.await;
            } else {
                environment.spawn(catch_up);
            }
            Ok(())
        })
    }

    /// Begins a transaction that applies the changes which `change` derives from the latest state. The function may run several
    /// times. Its error ends the transaction, if its view [was complete](View::is_complete).
    pub fn update(
        &self,
        change: impl Fn(&View<'_>) -> Result<Changes> + 'static,
    ) -> Pending<Result<()>> {
        (self.refuse_before_migration()).unwrap_or_else(|| self.update_unconverted(change))
    }

    /// As [`Self::update`], for changes that take the rows of earlier releases into account.
    pub(super) fn update_unconverted(
        &self,
        change: impl Fn(&View<'_>) -> Result<Changes> + 'static,
    ) -> Pending<Result<()>> {
        let environment = self.environment.clone();
        self.update_with(Rc::new(move |view| {
            Ok(change(view)?.writes(view, &*environment))
        }))
    }

    fn update_with(&self, plan: Plan) -> Pending<Result<()>> {
        let (me, attempt) = (self.shared(), self.begin_update(plan.clone(), false));
        Box::pin(async move {
            if !attempt.await? {
                me.repair(true).await?;
                if !me.begin_update(plan, false).await? {
                    me.repair(false).await?;
                }
            }
            Ok(())
        })
    }

    /// The result is false if the update has met damaged rows, and has written nothing.
    fn begin_update(&self, plan: Plan, is_repair: bool) -> Pending<Result<bool>> {
        self.begun.set(self.begun.get() + 1);
        let prediction = self.evaluate(&Fetched::new(), true, &mut |view| drop(plan(view)));
        let mut ranges = prediction.missing.take();
        ranges.push(self.log.borrow().tail());
        let (me, outcome) = (self.shared(), Rc::new(Cell::new(Ok(true))));
        let result = outcome.clone();
        let decide = move |fetched: &Fetched| {
            let step = me.decide(fetched, &plan, is_repair);
            outcome.set(step.as_ref().map(Option::is_some).map_err(Error::clone));
            step.ok().flatten().unwrap_or(Step::Commit(Vec::new()))
        };
        let done = (self.backend).transact(Transaction::Update(ranges, Rc::new(decide)));
        Box::pin(async move { done.await.and_then(|_| result.replace(Ok(true))) })
    }

    fn decide(&self, fetched: &Fetched, plan: &Plan, is_repair: bool) -> Result<Option<Step>> {
        if self.catch_up(fetched)?.is_none() {
            return Ok(Some(Step::Read(vec![self.log.borrow().tail()])));
        }
        if !is_repair && !self.log.borrow().damaged.is_empty() {
            return Ok(None);
        }
        let mut writes = Ok(Vec::new());
        let needs = self.evaluate(fetched, false, &mut |view| writes = plan(view));
        match (needs.unreadable.get(), needs.missing.take()) {
            (Some(Unreadable::TooNew), _) => Err(record::too_new()),
            (Some(Unreadable::Damaged), _) => Ok(None),
            (None, missing) if missing.is_empty() => writes.map(|it| Some(Step::Commit(it))),
            (None, missing) => Ok(Some(Step::Read(missing))),
        }
    }

    /// Shortens the log in the background, a few buckets at a time. A failure leaves it as it is.
    fn fold_if_due(&self) {
        let is_due =
            |it: &Self| fold::is_due(&it.log.borrow(), &*it.environment, it.fold_patience.get());
        if !is_due(self) || self.is_folding.replace(true) {
            return;
        }
        let me = self.shared();
        self.environment.spawn(Box::pin(async move {
            while is_due(&me) {
                let environment = me.environment.clone();
                let folded = me.update_with(Rc::new(move |view| {
                    // Another tab may have folded the log meanwhile.
                    Ok(if fold::is_due(view.log, &*environment, 1) {
                        fold::fold(view, &*environment, (&[], &[]), view.log.directory.stamps)
                    } else {
                        Vec::new()
                    })
                }));
                let is_folded = folded.await.is_ok() && me.fetch(Vec::new(), false).await.is_ok();
                let doubled = me.fold_patience.get().saturating_mul(2);
                me.fold_patience.set(if is_folded { 1 } else { doubled });
            }
            me.is_folding.set(false);
        }));
    }
}
