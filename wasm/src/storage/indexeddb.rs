//! One IndexedDB database as a key-value store.
//!
//! All requests of a transaction are queued synchronously (in `update`, from one callback), and only its `complete`
//! event is awaited. The single object store never changes, so an old tab cannot block a schema upgrade. Records carry
//! their own format version.

use std::cell::Cell;
use std::rc::Rc;

use js_sys::{Array, Function, Object, Promise, Reflect};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    DomException, IdbDatabase, IdbFactory, IdbKeyRange, IdbObjectStore, IdbOpenDbRequest,
    IdbRequest, IdbTransaction,
};

use crate::platform::error::{describe, Failure};
use crate::platform::host::{self, Listener, Timer};
use crate::storage::database::{Operation, Rows, FENCED};
use crate::storage::fence::Fence;

const STORE: &str = "records";
/// The timeout of an open request, which another tab can block indefinitely.
const OPEN_MS: f64 = 4_000.0;
/// A transaction times out when no transaction of its connection has completed for this long.
const TRANSACTION_MS: f64 = 10_000.0;
/// A timeout is split into this many timers, so that a long task on the page uses up only one of them.
const TURNS: u32 = 4;

#[wasm_bindgen]
extern "C" {
    // Declared here because web-sys offers the options argument of `transaction` only with its unstable APIs enabled.
    #[wasm_bindgen(js_name = IDBDatabase, extends = IdbDatabase)]
    type DurableDatabase;
    #[wasm_bindgen(method, catch)]
    fn transaction(
        this: &DurableDatabase,
        store: &str,
        mode: &str,
        options: &Object,
    ) -> Result<IdbTransaction, JsValue>;
}

/// A connection to the database.
pub(crate) struct IndexedDb {
    db: IdbDatabase,
    open: Rc<Cell<bool>>,
    /// The number of transactions that this connection has committed. Timeouts restart whenever it grows.
    committed: Rc<Cell<u32>>,
    _listeners: [Listener; 2],
}

/// A transaction whose requests are all queued.
pub(crate) struct Transaction {
    raw: IdbTransaction,
    done: Promise,
    committed: Rc<Cell<u32>>,
    /// The requests that check whether the records on which this write depends still exist.
    required: Vec<IdbRequest>,
    fence: Option<Fence>,
}

impl Transaction {
    /// Waits for the commit, with a timeout that is `extra_ms` longer. A transaction that timed out may still commit.
    pub(crate) async fn complete(self, extra_ms: f64) -> Result<bool, Failure> {
        let result = while_busy(TRANSACTION_MS + extra_ms, &self.done, &self.committed).await;
        if self.fence.as_ref().is_some_and(Fence::was_hit) {
            return Err(Failure::new(FENCED, "another tab removed a document"));
        }
        self.outcome(result)?;
        let is_there = |request| self::result(request).is_ok_and(|found| found.length() > 0);
        Ok(self.required.iter().all(is_there))
    }

    fn outcome(&self, result: Result<JsValue, JsValue>) -> Result<(), Failure> {
        match result {
            Ok(_) => {
                self.committed.set(self.committed.get().wrapping_add(1));
                Ok(())
            }
            Err(error) if error.is_null() => Err(Failure::new(
                "STORAGE_FAILED",
                "an IndexedDB transaction timed out; a frozen tab may be blocking it",
            )),
            Err(_) => Err(self.raw.error().map_or_else(
                || Failure::new("STORAGE_FAILED", "the transaction was aborted"),
                |error| failure(&error),
            )),
        }
    }
}

impl IndexedDb {
    /// Opens or creates the database, with a timeout that is `extra_ms` longer.
    pub(crate) async fn open(name: &str, extra_ms: f64) -> Result<Self, Failure> {
        if !exists() {
            return Err(Failure::new(
                "STORAGE_UNAVAILABLE",
                "this environment has no IndexedDB",
            ));
        }
        let factory: IdbFactory = host::global("indexedDB").unchecked_into();
        let request = factory
            .open_with_u32(name, 1)
            .map_err(|error| Failure::thrown("STORAGE_UNAVAILABLE", &error))?;
        let db = opened(&request, OPEN_MS + extra_ms).await?;

        let open = Rc::new(Cell::new(true));
        // Another tab wants to delete or upgrade the database. Close this connection, or it would block that tab.
        let on_version = Listener::new(&db, "versionchange", {
            let (db, open) = (db.clone(), open.clone());
            move |_| {
                open.set(false);
                db.close();
            }
        });
        // The browser closed the connection (storage cleared, backing store lost).
        let on_close = Listener::new(&db, "close", {
            let open = open.clone();
            move |_| open.set(false)
        });
        Ok(Self {
            db,
            open,
            committed: Rc::default(),
            _listeners: [on_version, on_close],
        })
    }

    /// Whether the connection is open, as far as the browser has reported.
    pub(crate) fn is_open(&self) -> bool {
        self.open.get()
    }

    fn begin(&self) -> Result<(IdbTransaction, IdbObjectStore), Failure> {
        let options = Object::new();
        let _ = Reflect::set(&options, &"durability".into(), &"strict".into());
        let transaction = self
            .db
            .unchecked_ref::<DurableDatabase>()
            .transaction(STORE, "readwrite", &options)
            .map_err(|error| self.thrown(&error))?;
        let store = transaction
            .object_store(STORE)
            .map_err(|error| self.thrown(&error))?;
        Ok((transaction, store))
    }

    fn thrown(&self, error: &JsValue) -> Failure {
        // The browser throws if the connection is closing. Its `close` event may arrive later or never, so mark it as closed now.
        self.open.set(false);
        failure(error)
    }

    /// Queues the operations in a transaction that aborts with [`FENCED`] if the key `fence` exists.
    pub(crate) fn write(
        &self,
        operations: &[Operation],
        required: &[JsValue],
        fence: Option<&JsValue>,
    ) -> Result<Transaction, Failure> {
        let (transaction, store) = self.begin()?;
        let fence = fence.map(|key| Fence::new(&transaction, &store, key));
        let fence = fence.transpose().map_err(|error| failure(&error))?;
        let required = required
            .iter()
            .flat_map(|key| store.get_all_keys_with_key(key))
            .collect();
        apply(&transaction, &store, operations)?;
        if !matches!(fence, Some(Fence::Read(_))) {
            commit(&transaction);
        }
        Ok(Transaction {
            required,
            fence,
            ..self.queued(transaction)
        })
    }

    /// Reads some ranges and applies the operations that `change` derives from their rows, in one transaction.
    pub(crate) fn update(
        &self,
        ranges: &[IdbKeyRange],
        change: Box<dyn FnOnce(Rows) -> Vec<Operation>>,
    ) -> Result<Transaction, Failure> {
        let (transaction, store) = self.begin()?;
        let requests = request_rows(&store, ranges)?;
        let (_, last) = requests.last().cloned().expect("there is a range to read");
        let queued = self.queued(transaction.clone());
        last.set_onsuccess(Some(&host::once(move |_| {
            let applied =
                rows(&requests).and_then(|rows| apply(&transaction, &store, &change(rows)));
            if applied.is_ok() {
                commit(&transaction);
            } else {
                let _ = transaction.abort();
            }
        })));
        Ok(queued)
    }

    /// All records in some ranges, by key in each. They are read in a *readwrite* transaction, which queues behind
    /// the earlier writes of all tabs, including a closing tab's last one.
    ///
    /// # Errors
    /// `STORAGE_FAILED`, also for a timeout.
    pub(crate) async fn read(&self, ranges: &[IdbKeyRange]) -> Result<Rows, Failure> {
        let start = |store: &IdbObjectStore| request_rows(store, ranges);
        self.query(start, |requests| rows(requests)).await
    }

    /// Runs the requests that `start` makes, and passes them to `finish` once they have their results.
    ///
    /// Chromium can complete an explicitly committed transaction before it has delivered a large result. The requests are then
    /// repeated in a transaction that commits by itself, which waits for them.
    async fn query<R, T>(
        &self,
        start: impl Fn(&IdbObjectStore) -> Result<R, Failure>,
        finish: impl Fn(&R) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut commits = true;
        loop {
            let (transaction, store) = self.begin()?;
            let requests = start(&store)?;
            if commits {
                commit(&transaction);
            }
            self.queued(transaction).complete(0.0).await?;
            match finish(&requests) {
                Err(_) if commits => commits = false,
                result => return result,
            }
        }
    }

    fn queued(&self, transaction: IdbTransaction) -> Transaction {
        let done = Promise::new(&mut |resolve, reject| {
            transaction.set_oncomplete(Some(&resolve));
            // An unhandled `error` aborts the transaction too.
            transaction.set_onabort(Some(&reject));
        });
        Transaction {
            raw: transaction,
            done,
            committed: self.committed.clone(),
            required: Vec::new(),
            fence: None,
        }
    }

    /// The keys in a range.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(crate) async fn keys(&self, range: &IdbKeyRange) -> Result<Vec<JsValue>, Failure> {
        let start = |store: &IdbObjectStore| {
            let keys = store.get_all_keys_with_key(range);
            keys.map_err(|error| failure(&error))
        };
        self.query(start, |keys| Ok(result(keys)?.iter().collect()))
            .await
    }
}

impl Drop for IndexedDb {
    fn drop(&mut self) {
        // Transactions that have begun still run to their end.
        self.db.close();
    }
}

/// Whether this environment has IndexedDB.
pub(crate) fn exists() -> bool {
    host::member(&host::global("indexedDB"), "open").is_function()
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

/// Without an explicit commit, a transaction waits for the page to handle each result. It then aborts if the page
/// closes, and blocks other tabs if the page freezes. Browsers without `commit` keep that behaviour.
pub(crate) fn commit(transaction: &IdbTransaction) {
    let commit: Function = host::member(transaction, "commit").unchecked_into();
    let _ = commit.call0(transaction);
}

/// The keys of a range that is being read.
#[derive(Clone)]
enum Keys {
    /// The range has only this key.
    One(JsValue),
    Requested(IdbRequest),
}

/// Requests the keys and the values of each range.
fn request_rows(
    store: &IdbObjectStore,
    ranges: &[IdbKeyRange],
) -> Result<Vec<(Keys, IdbRequest)>, Failure> {
    let factory: IdbFactory = host::global("indexedDB").unchecked_into();
    let request = |range: &IdbKeyRange| {
        let first = range.lower()?;
        if factory.cmp(&first, &range.upper()?)? == 0 {
            return Ok((Keys::One(first), store.get(range)?));
        }
        let keys = Keys::Requested(store.get_all_keys_with_key(range)?);
        Ok((keys, store.get_all_with_key(range)?))
    };
    let requests: Result<_, JsValue> = ranges.iter().map(request).collect();
    requests.map_err(|error| failure(&error))
}

fn rows(requests: &[(Keys, IdbRequest)]) -> Result<Rows, Failure> {
    let mut rows = Vec::new();
    for (keys, values) in requests {
        let values = result(values)?;
        match keys {
            Keys::One(_) if values.is_undefined() => {}
            Keys::One(key) => rows.push((key.clone(), values.into())),
            Keys::Requested(keys) => rows.extend(result(keys)?.iter().zip(values.iter())),
        }
    }
    Ok(rows)
}

fn result(request: &IdbRequest) -> Result<Array, Failure> {
    request
        .result()
        .map(JsCast::unchecked_into)
        .map_err(|error| failure(&error))
}

/// Waits for an open request, at most `ms` milliseconds.
async fn opened(request: &IdbOpenDbRequest, ms: f64) -> Result<IdbDatabase, Failure> {
    let result = |request: &IdbOpenDbRequest| -> Option<IdbDatabase> {
        request.result().ok().map(JsCast::unchecked_into)
    };
    let upgrade = host::once({
        let request = request.clone();
        move |_| {
            if let Some(db) = result(&request) {
                // This can fail only if the object store exists already.
                let _ = db.create_object_store(STORE);
            }
        }
    });
    request.set_onupgradeneeded(Some(&upgrade));
    let done = Promise::new(&mut |resolve, reject| {
        request.set_onsuccess(Some(&resolve));
        request.set_onerror(Some(&reject));
    });
    let unavailable = |message: &str| Failure::new("STORAGE_UNAVAILABLE", message);
    match within(ms, &done).await {
        Ok(_) => result(request).ok_or_else(|| unavailable("IndexedDB returned no database")),
        Err(error) if error.is_null() => {
            // Close the database if it opens after the timeout.
            let late = host::once({
                let request = request.clone();
                move |_| {
                    if let Some(db) = result(&request) {
                        db.close();
                    }
                }
            });
            request.set_onsuccess(Some(&late));
            Err(unavailable("opening IndexedDB timed out"))
        }
        Err(_) => Err(match request.error() {
            Ok(Some(error)) if error.name() == "VersionError" => Failure::new(
                "FORMAT_TOO_NEW",
                "a later version of driftwood-sync has changed the database",
            ),
            Ok(Some(error)) => unavailable(&describe(&error)),
            _ => unavailable("IndexedDB could not be opened"),
        }),
    }
}

/// Waits for a promise with a timeout, like [`within`], but restarts the timeout whenever `count` has changed.
pub(crate) async fn while_busy(
    ms: f64,
    promise: &Promise,
    count: &Cell<u32>,
) -> Result<JsValue, JsValue> {
    loop {
        let before = count.get();
        match within(ms, promise).await {
            Err(error) if error.is_null() && count.get() != before => {}
            result => return result,
        }
    }
}

/// Waits for a promise. On a timeout the error is null.
async fn within(ms: f64, promise: &Promise) -> Result<JsValue, JsValue> {
    for _ in 0..TURNS {
        let mut timer = None;
        let over = Promise::new(&mut |_, reject| {
            let clock = Timer::new(move || {
                let _ = reject.call1(&JsValue::UNDEFINED, &JsValue::NULL);
            });
            clock.set(ms / f64::from(TURNS));
            timer = Some(clock);
        });
        match JsFuture::from(Promise::race(&Array::of2(&over, promise))).await {
            Err(error) if error.is_null() => {}
            result => return result,
        }
    }
    Err(JsValue::NULL)
}

fn failure(error: &JsValue) -> Failure {
    let name = error
        .dyn_ref::<DomException>()
        .map(DomException::name)
        .unwrap_or_default();
    if name == "QuotaExceededError" {
        Failure::new(
            "STORAGE_FULL",
            "this site's storage quota is used up; free disk space or delete documents",
        )
    } else {
        Failure::new("STORAGE_FAILED", describe(error))
    }
}
