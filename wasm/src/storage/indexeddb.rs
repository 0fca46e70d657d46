//! One IndexedDB database as a key-value store.
//!
//! All requests of a transaction are queued synchronously (in `update`, from one callback), and only its `complete`
//! event is awaited. Records carry their own format version. When a later release raises the database's version, the
//! connection closes permanently, so that it does not block the upgrade.
//!
//! A browser may close a connection at any time. Reads and updates then reconnect and run again. Writes fail instead, because
//! only their caller knows in which order to repeat them.

mod connection;
mod opening;
pub(crate) mod page_cache;
mod rows;
pub(crate) mod timeout;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};

use js_sys::Promise;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{IdbKeyRange, IdbObjectStore, IdbTransaction};

use self::connection::Connection;
pub(crate) use self::connection::Transaction;
pub(crate) use self::opening::{exists, is_denial};
use self::page_cache::{abort_on_hiding, commit};
use self::rows::{request_rows, result, rows};
use crate::platform::error::{Failure, describe};
use crate::platform::host;
use crate::storage::database::{Change, FENCED, Loss, Operation, Rows};
use crate::storage::fence::Fence;

const STORE: &str = "records";

/// A database, and the current connection to it.
pub(crate) struct IndexedDb {
    name: String,
    connection: RefCell<Rc<Connection>>,
    /// The running attempt to reconnect.
    reconnecting: RefCell<Option<Promise>>,
    is_outdated: Cell<bool>,
    observer: OnceCell<Box<dyn Fn(Loss)>>,
}

impl IndexedDb {
    /// Opens or creates the database, with a timeout that is `extra_ms` longer.
    pub(crate) async fn open(name: &str, extra_ms: f64) -> Result<Rc<Self>, Failure> {
        page_cache::watch();
        let db = opening::open(name, extra_ms).await?;
        Ok(Rc::new_cyclic(|me| Self {
            name: name.to_owned(),
            connection: RefCell::new(Connection::new(db, on_lost(me.clone()))),
            reconnecting: RefCell::default(),
            is_outdated: Cell::new(false),
            observer: OnceCell::new(),
        }))
    }

    pub(crate) fn observe(&self, observer: Box<dyn Fn(Loss)>) {
        let _ = self.observer.set(observer);
    }

    fn report(&self, loss: Loss) {
        self.observer.get().inspect(|observer| observer(loss));
        if loss == Loss::Upgrade {
            self.is_outdated.set(true);
        }
    }

    /// Fails with `FORMAT_TOO_NEW` once a later release has begun to upgrade the database.
    pub(crate) fn check_version(&self) -> Result<(), Failure> {
        if self.is_outdated.get() {
            return Err(opening::outdated());
        }
        Ok(())
    }

    fn connection(&self) -> Rc<Connection> {
        self.connection.borrow().clone()
    }

    /// Whether the connection is open, as far as the browser has reported.
    pub(crate) fn is_open(&self) -> bool {
        self.connection().is_open()
    }

    /// Replaces a closed connection. Concurrent callers share one attempt.
    pub(crate) async fn reconnect(self: &Rc<Self>, extra_ms: f64) -> Result<(), Failure> {
        self.check_version()?;
        if self.is_open() {
            return Ok(());
        }
        let me = self.clone();
        let attempt = async move {
            let opened = opening::open(&me.name, extra_ms).await;
            me.reconnecting.take();
            if opened.as_ref().is_err_and(|it| it.code == "FORMAT_TOO_NEW") {
                me.report(Loss::Upgrade);
            }
            let connection = Connection::new(opened?, on_lost(Rc::downgrade(&me)));
            if me.connection.replace(connection).identity != me.connection().identity {
                me.report(Loss::Data);
            }
            Ok(JsValue::UNDEFINED)
        };
        let running = self.reconnecting.take();
        let running = running.unwrap_or_else(|| host::promise(attempt));
        self.reconnecting.replace(Some(running.clone()));
        let result = JsFuture::from(running).await;
        result.map(drop).map_err(|error| Failure::from_js(&error))
    }

    /// Queues the operations in a transaction that aborts with [`FENCED`] if the key `fence` exists.
    pub(crate) fn write(
        &self,
        operations: &[Operation],
        required: &[JsValue],
        fence: Option<&JsValue>,
    ) -> Result<Transaction, Failure> {
        self.check_version()?;
        let (mut transaction, store) = self.connection().begin()?;
        let fence = fence.map(|key| Fence::new(&transaction.raw, &store, key));
        transaction.fence = fence.transpose().map_err(|error| failure(&error))?;
        transaction.required = required.iter().flat_map(|key| store.get(key)).collect();
        apply(&transaction.raw, &store, operations)?;
        if matches!(transaction.fence, Some(Fence::Read(_))) {
            abort_on_hiding(&transaction.raw);
        } else {
            commit(&transaction.raw);
        }
        Ok(transaction)
    }

    /// Reads some ranges and applies the operations that `change` derives from their rows, in one transaction.
    pub(crate) fn update(self: &Rc<Self>, ranges: &[IdbKeyRange], change: Change) -> Update {
        let connection = self.connection();
        Update {
            attempt: begin_update(&connection, ranges, change.clone()),
            connection,
            database: self.clone(),
            ranges: ranges.to_vec(),
            change,
        }
    }

    /// All records in some ranges, by key in each. They are read in a *readwrite* transaction, which queues behind
    /// the earlier writes of all tabs, including a closing tab's last one.
    ///
    /// # Errors
    /// `STORAGE_FAILED`, also for a timeout, or as [`Self::open`].
    pub(crate) async fn read(self: &Rc<Self>, ranges: &[IdbKeyRange]) -> Result<Rows, Failure> {
        self.query(&|store| {
            let requests = request_rows(store, ranges)?;
            Ok(Box::new(move || rows(&requests)))
        })
        .await
    }

    /// The keys in a range, as rows without values.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(crate) async fn keys(self: &Rc<Self>, range: &IdbKeyRange) -> Result<Rows, Failure> {
        self.query(&|store| {
            let keys = store.get_all_keys_with_key(range);
            let keys = keys.map_err(|error| failure(&error))?;
            let row = |key| (key, JsValue::UNDEFINED);
            Ok(Box::new(move || {
                Ok(result(&keys)?.iter().map(row).collect())
            }))
        })
        .await
    }

    /// Runs the requests that `start` makes, and collects their results.
    ///
    /// Chromium can complete an explicitly committed transaction before it has delivered a large result. The requests are then
    /// repeated in a transaction that commits by itself, which waits for them.
    async fn query(
        self: &Rc<Self>,
        start: &dyn Fn(&IdbObjectStore) -> Result<Collect, Failure>,
    ) -> Result<Rows, Failure> {
        let (mut commits, mut may_reconnect) = (true, true);
        loop {
            let connection = self.connection();
            let attempt = async {
                let (transaction, store) = connection.begin()?;
                let collect = start(&store)?;
                if commits {
                    commit(&transaction.raw);
                } else {
                    abort_on_hiding(&transaction.raw);
                }
                transaction.complete(0.0).await?;
                Ok(collect())
            };
            match attempt.await {
                Ok(Err(_)) if commits => commits = false,
                Ok(result) => return result,
                Err(failure) => {
                    self.recover(failure, &connection, &mut may_reconnect)
                        .await?;
                }
            }
        }
    }

    /// Succeeds if an unfenced transaction that failed on `connection` should run again. It reconnects at most once.
    async fn recover(
        self: &Rc<Self>,
        failure: Failure,
        connection: &Connection,
        may_reconnect: &mut bool,
    ) -> Result<(), Failure> {
        if failure.code == FENCED {
            Ok(())
        } else if !connection.is_open() && std::mem::take(may_reconnect) {
            self.reconnect(0.0).await
        } else {
            Err(failure)
        }
    }
}

/// Collects the results of a completed transaction's requests.
type Collect = Box<dyn Fn() -> Result<Rows, Failure>>;

/// A queued [`IndexedDb::update`].
pub(crate) struct Update {
    database: Rc<IndexedDb>,
    ranges: Vec<IdbKeyRange>,
    change: Change,
    connection: Rc<Connection>,
    attempt: Result<Transaction, Failure>,
}

impl Update {
    /// Waits for the commit, and repeats the transaction if it was interrupted.
    pub(crate) async fn complete(mut self) -> Result<bool, Failure> {
        let mut may_reconnect = true;
        loop {
            let Err(failure) = async { self.attempt?.complete(0.0).await }.await else {
                return Ok(true);
            };
            let database = self.database;
            let recovery = database.recover(failure, &self.connection, &mut may_reconnect);
            recovery.await?;
            self = database.update(&self.ranges, self.change);
        }
    }
}

fn begin_update(
    connection: &Rc<Connection>,
    ranges: &[IdbKeyRange],
    change: Change,
) -> Result<Transaction, Failure> {
    let (transaction, store) = connection.begin()?;
    let requests = request_rows(&store, ranges)?;
    let (_, last) = requests.last().cloned().expect("there is a range to read");
    let raw = transaction.raw.clone();
    last.set_onsuccess(Some(&host::once(move |_| {
        let operations = rows(&requests).map(&*change);
        match operations.and_then(|it| apply(&raw, &store, &it).map(|()| it)) {
            // WebKit needs the page to store a Blob, and would commit the other operations if that failed.
            Ok(operations) if operations.iter().any(is_blob) => {}
            Ok(_) => commit(&raw),
            Err(_) => drop(raw.abort()),
        }
    })));
    abort_on_hiding(&transaction.raw);
    Ok(transaction)
}

fn is_blob((_, value): &Operation) -> bool {
    value
        .as_ref()
        .is_some_and(|value| host::member(value, "stream").is_function())
}

fn on_lost(database: Weak<IndexedDb>) -> Rc<dyn Fn(Loss)> {
    Rc::new(move |loss| {
        if let Some(database) = database.upgrade() {
            database.report(loss);
        }
    })
}

/// Queues operations, and aborts the transaction if one is refused.
fn apply(
    transaction: &IdbTransaction,
    store: &IdbObjectStore,
    operations: &[Operation],
) -> Result<(), Failure> {
    for (key, value) in operations {
        let request = match value {
            Some(value) => store.put_with_key(value, key),
            None => store.delete(key),
        };
        if let Err(error) = request {
            let _ = transaction.abort();
            return Err(failure(&error));
        }
    }
    Ok(())
}

fn failure(error: &JsValue) -> Failure {
    if host::member(error, "name") == "QuotaExceededError" {
        Failure::new(
            "STORAGE_FULL",
            "this site's storage quota is used up; free disk space or delete documents",
        )
    } else {
        Failure::new("STORAGE_FAILED", describe(error))
    }
}
