//! One IndexedDB database as a backend.
//!
//! The requests of a read or a write are queued synchronously, and only the transaction's `complete` event is awaited. When a
//! later release raises the database's version, the connection closes permanently, so that it does not block the upgrade.
//!
//! A browser may close a connection at any time. Reads and updates then reconnect and run again. Writes fail instead, because
//! only their caller knows in which order to repeat them.

mod connection;
mod opening;
pub(crate) mod page_cache;
pub(crate) mod preloading;
mod requests;
pub(crate) mod timeout;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use driftwood_client_core::code;
use driftwood_client_core::storage::backend::{
    self, Backend, Decide, FENCED, Fetched, Key, LockResult, Loss, Pending, Range, Step, Write,
};
use driftwood_client_core::storage::preloading::Preloaded;
use js_sys::Promise;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbDatabase;

use self::connection::{Connection, Transaction};
pub(crate) use self::opening::{exists, is_denial};
use self::page_cache::{abort_on_hiding, commit};
use self::requests::{Reading, Stores, collect};
use crate::platform::error::{Failure, describe};
use crate::platform::{host, locks};
use crate::storage::fence::Fence;
use crate::storage::rows::{key_to_js, lock_result, value_to_js};

/// The names of the object stores.
const ROWS: &str = "records";
const COMMITS: &str = "commits";

/// The backend.
pub(crate) struct Handle(Rc<IndexedDb>);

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
    /// Opens or creates the database. It may take `extra_time` longer than usual.
    pub(crate) async fn open(name: &str, extra_time: Duration) -> Result<Handle, Failure> {
        page_cache::watch();
        let db = opening::open(name, extra_time.as_millis() as f64).await?;
        Ok(Self::wrap(name, db))
    }

    /// Takes over the connection that the page has opened while this module was loading, if there is one.
    pub(crate) async fn preloaded(name: &str) -> Option<(Handle, Preloaded)> {
        let (db, preloaded) = preloading::take(name).await?;
        page_cache::watch();
        Some((Self::wrap(name, db), preloaded))
    }

    fn wrap(name: &str, db: IdbDatabase) -> Handle {
        Handle(Rc::new_cyclic(|me| Self {
            name: name.to_owned(),
            connection: RefCell::new(Connection::new(db, on_lost(me.clone()))),
            reconnecting: RefCell::default(),
            is_outdated: Cell::new(false),
            observer: OnceCell::new(),
        }))
    }

    fn report(&self, loss: Loss) {
        self.observer.get().inspect(|observer| observer(loss));
        if loss == Loss::Upgrade {
            self.is_outdated.set(true);
        }
    }

    /// Fails with `FORMAT_TOO_NEW` once a later release has begun to upgrade the database.
    fn check_version(&self) -> Result<(), Failure> {
        if self.is_outdated.get() {
            return Err(opening::outdated());
        }
        Ok(())
    }

    fn connection(&self) -> Rc<Connection> {
        self.connection.borrow().clone()
    }

    /// Whether the connection is open, as far as the browser has reported.
    fn is_open(&self) -> bool {
        self.connection().is_open()
    }

    /// Replaces a closed connection. Concurrent callers share one attempt.
    async fn reconnect(self: &Rc<Self>, extra_ms: f64) -> Result<(), Failure> {
        self.check_version()?;
        if self.is_open() {
            return Ok(());
        }
        let me = self.clone();
        let attempt = async move {
            let opened = opening::open(&me.name, extra_ms).await;
            me.reconnecting.take();
            if opened
                .as_ref()
                .is_err_and(|it| it.code == code::FORMAT_TOO_NEW)
            {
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

    fn begin_write(
        &self,
        writes: &[Write],
        fence: Option<&Key>,
        then_read: Range,
    ) -> Result<(Transaction, Vec<Reading>), Failure> {
        self.check_version()?;
        let (mut transaction, stores) = self.connection().begin()?;
        let fence = fence.map(|key| Fence::new(&transaction.raw, &stores.rows, &key_to_js(key)));
        transaction.fence = fence.transpose().map_err(|error| failure(&error))?;
        // Skip the read only in Chromium. In WebKit, saves hang after a page enters the back/forward cache during a write without it.
        let readings = match stores.write(writes)?.filter(|_| !Fence::delays_commit()) {
            Some(appended) => vec![appended],
            None => stores.read(&[then_read]).unwrap_or_default(),
        };
        if matches!(transaction.fence, Some(Fence::Read(_))) {
            abort_on_hiding(&transaction.raw);
        } else {
            commit(&transaction.raw);
        }
        Ok((transaction, readings))
    }

    /// Reads in a *readwrite* transaction, which queues behind the earlier writes of all tabs, including a closing tab's last one.
    ///
    /// Chromium can complete an explicitly committed transaction before it has delivered a large result. The requests are then
    /// repeated in a transaction that commits by itself, which waits for them.
    async fn read(self: Rc<Self>, ranges: Vec<Range>) -> Result<Fetched, Failure> {
        let (mut commits, mut may_reconnect) = (true, true);
        loop {
            let connection = self.connection();
            let attempt = async {
                let (transaction, stores) = connection.begin()?;
                let readings = stores.read(&ranges)?;
                if commits {
                    commit(&transaction.raw);
                } else {
                    abort_on_hiding(&transaction.raw);
                }
                transaction.complete(0.0).await?;
                Ok(collect(&readings))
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

    /// Begins an update, and repeats it if it is interrupted.
    fn update(
        self: Rc<Self>,
        ranges: Vec<Range>,
        decide: Decide,
    ) -> impl Future<Output = Result<Fetched, Failure>> {
        let begin = move |connection: Rc<Connection>| {
            let transaction = connection.begin().and_then(|(transaction, stores)| {
                read_and_decide(stores, &ranges, Fetched::new(), decide.clone())?;
                abort_on_hiding(&transaction.raw);
                Ok(transaction)
            });
            (connection, transaction)
        };
        let (mut attempt, mut may_reconnect) = (begin(self.connection()), true);
        async move {
            loop {
                let (connection, transaction) = attempt;
                let Err(failure) = async { transaction?.complete(0.0).await }.await else {
                    return Ok(Fetched::new());
                };
                self.recover(failure, &connection, &mut may_reconnect)
                    .await?;
                attempt = begin(self.connection());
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

impl Backend for Handle {
    fn transact(&self, transaction: backend::Transaction) -> Pending<backend::Result<Fetched>> {
        let database = self.0.clone();
        match transaction {
            backend::Transaction::Read(ranges) => {
                Box::pin(async { Ok(database.read(ranges).await?) })
            }
            backend::Transaction::Write {
                writes,
                fence,
                then_read,
                extra_time,
            } => {
                let begun = database.begin_write(&writes, fence.as_ref(), then_read);
                Box::pin(async move {
                    let (transaction, readings) = begun?;
                    transaction.complete(extra_time.as_millis() as f64).await?;
                    Ok(collect(&readings).unwrap_or_default())
                })
            }
            backend::Transaction::Update(ranges, decide) => {
                let update = database.update(ranges, decide);
                Box::pin(async { Ok(update.await?) })
            }
        }
    }

    fn try_lock(&self, name: &str) -> Pending<LockResult> {
        let name = name.to_owned();
        Box::pin(async move { lock_result(locks::try_lock(&name).await) })
    }

    fn connection(&self) -> Option<&dyn backend::Connection> {
        Some(self)
    }
}

impl backend::Connection for Handle {
    fn is_open(&self) -> bool {
        self.0.is_open()
    }

    fn check_version(&self) -> backend::Result<()> {
        Ok(self.0.check_version()?)
    }

    fn reconnect(&self, extra_time: Duration) -> Pending<backend::Result<()>> {
        let database = self.0.clone();
        Box::pin(async move { Ok(database.reconnect(extra_time.as_millis() as f64).await?) })
    }

    fn observe(&self, observer: Box<dyn Fn(Loss)>) {
        let _ = self.0.observer.set(observer);
    }
}

/// Runs the next step of an update once its requests have their results.
fn read_and_decide(
    stores: Stores,
    ranges: &[Range],
    mut fetched: Fetched,
    decide: Decide,
) -> Result<(), Failure> {
    let readings = stores.read(ranges)?;
    let last = readings.last().expect("there is a range to read");
    last.request
        .clone()
        .set_onsuccess(Some(&host::once(move |_| {
            let transaction = stores.rows.transaction();
            let step = || {
                fetched.append(&mut collect(&readings)?);
                match decide(&fetched) {
                    Step::Read(ranges) => read_and_decide(stores, &ranges, fetched, decide)?,
                    Step::Commit(writes) => {
                        stores.write(&writes)?;
                        // WebKit needs the page to store a Blob, and would commit the other writes if that failed.
                        if !writes.iter().any(puts_blob) {
                            commit(&transaction);
                        }
                    }
                }
                Ok::<_, Failure>(())
            };
            if step().is_err() {
                let _ = transaction.abort();
            }
        })));
    Ok(())
}

fn puts_blob(write: &Write) -> bool {
    let Write::Put(_, value @ backend::Value::Host(_)) = write else {
        return false;
    };
    host::member(&value_to_js(value), "stream").is_function()
}

fn on_lost(database: Weak<IndexedDb>) -> Rc<dyn Fn(Loss)> {
    Rc::new(move |loss| {
        if let Some(database) = database.upgrade() {
            database.report(loss);
        }
    })
}

fn failure(error: &JsValue) -> Failure {
    if host::member(error, "name") == "QuotaExceededError" {
        Failure::new(
            code::STORAGE_FULL,
            "this site's storage quota is used up; free disk space or delete documents",
        )
    } else {
        Failure::new(code::STORAGE_FAILED, describe(error))
    }
}
