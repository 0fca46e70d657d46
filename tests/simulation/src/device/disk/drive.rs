//! The faulty backend under the real storage layer: one queue of transactions for all tabs of a device.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use driftwood_client_core::driver::Tasks;
use driftwood_client_core::storage::backend::{
    Backend, Environment, Error, Fetched, Limits, LockResult, Pending, Result, Transaction, Write,
};
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::memory::Memory;
use driftwood_crdt::ReplicaId;

use crate::rng::Rng;
use crate::story::{DiskFault, User};

/// The longest time from the start of a transaction until its tab has the result.
const LATENCY_MAX_MS: u64 = 50;
/// The room that a row takes besides its value.
const ROW_BYTES: usize = 16;

/// A transaction that has begun, and whose tab has not heard the result.
struct Running {
    commits_at: u64,
    replies_at: u64,
    /// Whether it comes from the Rust client.
    is_native: bool,
    transaction: Cell<Option<Transaction>>,
    result: Cell<Option<Result<Fetched>>>,
    has_replied: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

/// The rows of a device, and the transactions that wait for them.
pub(super) struct Drive {
    pub(super) memory: RefCell<Memory>,
    /// How often the rows have changed.
    pub(super) changes: Cell<u64>,
    /// The last fault and when it ends.
    pub(super) fault: Cell<Option<(DiskFault, u64)>>,
    /// The bytes that deletions have freed on a full disk.
    pub(super) room: Cell<usize>,
    /// The replica IDs that a browser has retired in `localStorage`.
    pub(super) retired: RefCell<BTreeSet<ReplicaId>>,
    /// The number of writes that have committed although they reported a failure.
    pub(super) false_failures: Cell<usize>,
    pub(super) rng: Rng,
    limits: Limits,
    now: Cell<u64>,
    queue: RefCell<VecDeque<Rc<Running>>>,
}

impl Drive {
    pub(super) fn new(rng: Rng) -> Self {
        let real = Limits::DEFAULT;
        Self {
            memory: RefCell::default(),
            changes: Cell::new(0),
            fault: Cell::new(None),
            room: Cell::new(0),
            retired: RefCell::default(),
            false_failures: Cell::new(0),
            limits: Limits {
                log_rows: rng.pick(&[1, 3, 8, 32, real.log_rows]),
                log_bytes_kept: rng.pick(&[0, 200, 1_000, real.log_bytes_kept]),
                bucket_bytes_min: rng.pick(&[1, 100, real.bucket_bytes_min]),
                bucket_bytes_max: rng.pick(&[50, 400, real.bucket_bytes_max]),
                migrated_documents: rng.pick(&[1, 2, real.migrated_documents]),
            },
            rng,
            now: Cell::new(0),
            queue: RefCell::default(),
        }
    }

    pub(super) fn fault_at(&self, time: u64) -> Option<DiskFault> {
        let (fault, until) = self.fault.get()?;
        (time < until).then_some(fault)
    }

    /// Runs the transactions that are due.
    pub(super) fn set_time(&self, now: u64) {
        self.now.set(now);
        self.run_while(|it| it.commits_at <= now);
    }

    /// Runs all transactions at once.
    pub(super) fn flush(&self) {
        self.run_while(|_| true);
    }

    /// Runs a transaction and all earlier ones at once.
    fn run_through(&self, last: &Rc<Running>) {
        self.run_while(|_| self.queue.borrow().iter().any(|it| Rc::ptr_eq(it, last)));
    }

    fn run_while(&self, is_due: impl Fn(&Running) -> bool) {
        let first = || self.queue.borrow().front().cloned();
        while let Some(running) = first().filter(|it| is_due(it)) {
            self.queue.borrow_mut().pop_front();
            let fault = self.fault_at(running.commits_at.min(self.now.get()));
            let result = (running.transaction.take()).map(|it| match fault {
                // The Rust client reads from its cache, and its app notices a failure when it needs content.
                Some(_) if running.is_native => self.execute(it, Some(DiskFault::Full)),
                _ => self.execute(it, fault),
            });
            running.result.set(result);
        }
    }

    fn execute(&self, transaction: Transaction, fault: Option<DiskFault>) -> Result<Fetched> {
        let broken = || Error::new("STORAGE_FAILED", "the disk fails");
        let is_broken = fault == Some(DiskFault::Broken);
        // A write that has timed out can still commit.
        if is_broken && !self.rng.one_in(8) {
            return Err(broken());
        }
        let is_blind = matches!(transaction, Transaction::Write { .. });
        let prepared = self.memory.borrow().prepare(transaction);
        let (writes, ranges) = prepared.map_err(|it| if is_broken { broken() } else { it })?;
        let has_appended = is_blind && writes.iter().any(|it| matches!(it, Write::Append(_)));
        if fault == Some(DiskFault::Full) {
            self.take_room(&writes)?;
        }
        if !writes.is_empty() {
            self.memory.borrow_mut().apply(writes);
            self.changes.update(|it| it + 1);
            (self.false_failures).update(|it| it + usize::from(is_broken));
        }
        if is_broken {
            return Err(broken());
        }
        let mut fetched = self.memory.borrow().read(ranges);
        if has_appended {
            // IndexedDB returns only the write's own commit.
            let (range, rows) = &mut fetched[0];
            rows.drain(..rows.len() - 1);
            range.lower = rows[0].0.clone();
        }
        Ok(fetched)
    }

    /// Admits writes to a full disk. Only a transaction that does nothing but delete makes room.
    fn take_room(&self, writes: &[Write]) -> Result<()> {
        let (mut added, mut deleted) = (0, Vec::new());
        for write in writes {
            match write {
                Write::Put(_, value) => added += ROW_BYTES + value.bytes().len(),
                Write::Append(bytes) => added += ROW_BYTES + bytes.len(),
                Write::Delete(range) => deleted.push(range.clone()),
            }
        }
        let mut room = (self.room.get().checked_sub(added))
            .ok_or_else(|| Error::new("STORAGE_FULL", "the disk is full"))?;
        if added == 0 {
            let rows = self.memory.borrow().read(deleted).into_iter();
            let sizes = (rows.flat_map(|it| it.1)).map(|it| ROW_BYTES + it.1.bytes().len());
            room += sizes.sum::<usize>();
        }
        self.room.set(room);
        Ok(())
    }
}

/// One process's use of a drive.
pub(in crate::device) struct Connection {
    drive: Rc<Drive>,
    /// The user whose data folder the Rust client has opened.
    pub(in crate::device) folder: Option<User>,
    /// The background tasks of the storage layer.
    tasks: Tasks,
    rng: Rng,
    running: RefCell<VecDeque<Rc<Running>>>,
}

impl Connection {
    pub(super) fn new(drive: Rc<Drive>, folder: Option<User>, rng: Rng) -> Rc<Self> {
        Rc::new(Self {
            drive,
            folder,
            tasks: Tasks::default(),
            rng,
            running: RefCell::default(),
        })
    }

    pub(in crate::device) fn database(self: &Rc<Self>) -> Rc<Database> {
        Database::new(Box::new(Link(self.clone())), self.clone())
    }

    /// Returns the number of transactions whose results are outstanding.
    pub(in crate::device) fn running(&self) -> usize {
        self.running.borrow().len()
    }

    /// Returns the true time of the next result.
    pub(in crate::device) fn next_reply(&self) -> Option<u64> {
        Some(self.running.borrow().front()?.replies_at)
    }

    /// Delivers the next result, even if it is not due. Returns whether there was one.
    pub(in crate::device) fn reply(&self) -> bool {
        let Some(running) = self.running.borrow_mut().pop_front() else {
            return false;
        };
        self.drive.run_through(&running);
        running.has_replied.set(true);
        running.waker.take().into_iter().for_each(Waker::wake);
        self.run_tasks();
        true
    }

    /// Runs the tasks of the storage layer, and returns whether any were due.
    pub(in crate::device) fn run_tasks(&self) -> bool {
        let has_due = self.tasks.has_due();
        while self.tasks.has_due() {
            self.tasks.run();
        }
        has_due
    }

    /// Runs an operation of the storage layer without latency. Returns `None` if it needs more than this many transactions.
    pub(super) fn run<T>(&self, transactions: usize, future: impl Future<Output = T>) -> Option<T> {
        let (mut future, mut context) = (pin!(future), Context::from_waker(Waker::noop()));
        for left in (0..=transactions).rev() {
            if let Poll::Ready(result) = future.as_mut().poll(&mut context) {
                return Some(result);
            }
            assert!(left == 0 || self.reply(), "the storage layer is stuck");
        }
        None
    }

    pub(in crate::device) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.run(usize::MAX, future).expect("the operation ends")
    }

    /// Ends the process. Its first `survivors` running transactions commit, and the others are lost unless they have committed.
    pub(super) fn close(&self, survivors: usize) {
        for (index, running) in self.running.take().iter().enumerate() {
            if index < survivors {
                self.drive.run_through(running);
            }
            running.transaction.take();
        }
        self.tasks.clear();
    }
}

impl Environment for Connection {
    fn spawn(&self, task: Pending<()>) {
        self.tasks.spawn(task);
    }

    fn random(&self) -> u64 {
        self.rng.next()
    }

    fn is_retired(&self, replica: ReplicaId) -> Option<bool> {
        Some(self.drive.retired.borrow().contains(&replica))
    }

    fn limits(&self) -> Limits {
        self.drive.limits
    }
}

struct Link(Rc<Connection>);

impl Backend for Link {
    fn transact(&self, transaction: Transaction) -> Pending<Result<Fetched>> {
        let Connection { drive, rng, .. } = &*self.0;
        let (now, is_native) = (drive.now.get(), self.0.folder.is_some());
        if is_native && matches!(transaction, Transaction::Read(_)) {
            // The Rust client's reads block.
            drive.flush();
            return Box::pin(std::future::ready(drive.execute(transaction, None)));
        }
        let (mut queue, mut own) = (drive.queue.borrow_mut(), self.0.running.borrow_mut());
        let end = now + rng.within(1..=LATENCY_MAX_MS);
        let commits_at = rng.pick(&[end, rng.within(now + 1..=end)]);
        let commits_at = commits_at.max(queue.back().map_or(0, |it| it.commits_at));
        let running = Rc::new(Running {
            commits_at,
            replies_at: (end.max(commits_at)).max(own.back().map_or(0, |it| it.replies_at)),
            is_native,
            transaction: Cell::new(Some(transaction)),
            result: Cell::new(None),
            has_replied: Cell::new(false),
            waker: Cell::new(None),
        });
        queue.push_back(running.clone());
        own.push_back(running.clone());
        Box::pin(poll_fn(move |context| {
            if running.has_replied.get() {
                return Poll::Ready(running.result.take().expect("the transaction has run"));
            }
            running.waker.set(Some(context.waker().clone()));
            Poll::Pending
        }))
    }

    fn try_lock(&self, name: &str) -> Pending<LockResult> {
        let result = self.0.drive.memory.borrow_mut().try_lock(name);
        Box::pin(std::future::ready(result))
    }

    /// Each data folder has a pool of its own, and detects that it was copied.
    fn epoch(&self) -> Option<String> {
        Some(self.0.folder?.name().to_owned())
    }
}
