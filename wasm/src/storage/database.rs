//! A transactional key-value store with array keys, on IndexedDB or on a storage adapter.
//!
//! On both backends, transactions run in the order in which they were queued, across all connections of a thread.

use std::rc::Rc;

use js_sys::{Array, Object};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::platform::locks::{self, LockResult};
use crate::setup::{ADAPTER_PREFIX, Setup, has_adapter};
use crate::storage::adapter::{self, Adapter};
use crate::storage::indexeddb::{self, IndexedDb, Transaction, Update};

/// The error code of a write that was aborted and must be repeated: another tab had deleted stored copies (see
/// [`super::removal`]), or the page was hidden (see [`indexeddb::page_cache`]). Apps never see it.
pub(crate) const FENCED: &str = "FENCED";

#[wasm_bindgen]
extern "C" {
    type PlainRange;
    #[wasm_bindgen(method, setter)]
    fn set_lower(this: &PlainRange, key: &JsValue);
    #[wasm_bindgen(method, setter)]
    fn set_upper(this: &PlainRange, key: &JsValue);
}

/// A key and its new value. `None` deletes the key, which may then be a range.
pub(crate) type Operation = (JsValue, Option<JsValue>);

/// Keys and their values.
pub(crate) type Rows = Vec<(JsValue, JsValue)>;

/// Derives operations from the rows that a transaction has read. It runs again if the transaction is repeated.
pub(crate) type Change = Rc<dyn Fn(Rows) -> Vec<Operation>>;

/// A loss of storage that the browser or another tab has caused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The connection. Whether the data is intact shows after reconnecting.
    Connection,
    /// The whole database.
    Data,
    /// The access, permanently, because a later release upgrades the database. The observer can still begin transactions, unless the
    /// connection was lost earlier.
    Upgrade,
}

/// A connection to the database of a namespace.
pub(crate) enum Database {
    IndexedDb(Rc<IndexedDb>),
    Adapter(Adapter),
}

/// A queued transaction. It runs whether or not it is awaited.
pub(crate) enum Queued {
    IndexedDb(Transaction),
    Update(Update),
    Adapter(JsFuture),
}

impl Queued {
    /// Waits until the transaction is durable. Returns whether all expected keys existed.
    pub(crate) async fn complete(self) -> Result<bool, Failure> {
        self.complete_with_extra_time(0.0).await
    }

    /// As [`Self::complete`], with an IndexedDB timeout that is `extra_ms` longer. Adapters apply their own timeouts.
    pub(crate) async fn complete_with_extra_time(self, extra_ms: f64) -> Result<bool, Failure> {
        match self {
            Self::IndexedDb(transaction) => transaction.complete(extra_ms).await,
            Self::Update(update) => update.complete().await,
            Self::Adapter(call) => Ok(adapter::settle(call).await? != JsValue::FALSE),
        }
    }
}

impl Database {
    /// Opens or creates the database that [`Setup::database`] names.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE` or `FORMAT_TOO_NEW`; from an adapter also `STORAGE_FULL` or `STORE_CORRUPT`.
    pub(crate) async fn open(name: &str) -> Result<Self, Failure> {
        Self::open_with_extra_time(name, 0.0).await
    }

    /// As [`Self::open`], with an IndexedDB timeout that is `extra_ms` longer.
    pub(crate) async fn open_with_extra_time(name: &str, extra_ms: f64) -> Result<Self, Failure> {
        match name.strip_prefix(ADAPTER_PREFIX) {
            Some(name) => Adapter::open(name).await.map(Self::Adapter),
            None => IndexedDb::open(name, extra_ms).await.map(Self::IndexedDb),
        }
    }

    /// False once the browser has closed the connection.
    pub(crate) fn is_open(&self) -> bool {
        match self {
            Self::IndexedDb(database) => database.is_open(),
            Self::Adapter(_) => true,
        }
    }

    /// Fails with `FORMAT_TOO_NEW` after a [`Loss::Upgrade`].
    pub(crate) fn check_version(&self) -> Result<(), Failure> {
        match self {
            Self::IndexedDb(database) => database.check_version(),
            Self::Adapter(_) => Ok(()),
        }
    }

    /// Replaces a closed connection, with a timeout that is `extra_ms` longer. Reads and updates do this by themselves.
    pub(crate) async fn reconnect(&self, extra_ms: f64) -> Result<(), Failure> {
        match self {
            Self::IndexedDb(database) => database.reconnect(extra_ms).await,
            Self::Adapter(_) => Ok(()),
        }
    }

    /// Sets the function that hears of losses. It may be called from within another method.
    pub(crate) fn observe(&self, observer: Box<dyn Fn(Loss)>) {
        if let Self::IndexedDb(database) = self {
            database.observe(observer);
        }
    }

    /// A value that changes when the data is copied or restored, if the backend can detect that.
    pub(crate) fn epoch(&self) -> Option<String> {
        match self {
            Self::IndexedDb(_) => None,
            Self::Adapter(adapter) => adapter.epoch(),
        }
    }

    /// Takes a lock that is exclusive among all users of this database, if it is free.
    pub(crate) async fn try_lock(&self, name: &str) -> LockResult {
        match self {
            Self::IndexedDb(_) => locks::try_lock(name).await,
            Self::Adapter(adapter) => locks::try_lock_with(adapter.lock_manager(), name).await,
        }
    }

    /// Queues a transaction that checks whether the `expected` keys exist, and applies the operations either way.
    ///
    /// # Errors
    /// `STORAGE_FULL` or `STORAGE_FAILED`. Nothing is written then.
    pub(crate) fn write(
        &self,
        operations: &[Operation],
        expected: &[JsValue],
    ) -> Result<Queued, Failure> {
        self.write_fenced(operations, expected, None)
    }

    /// As [`Self::write`], but the transaction aborts with [`FENCED`] if the key `fence` exists.
    pub(crate) fn write_fenced(
        &self,
        operations: &[Operation],
        expected: &[JsValue],
        fence: Option<&JsValue>,
    ) -> Result<Queued, Failure> {
        Ok(match self {
            Self::IndexedDb(database) => {
                Queued::IndexedDb(database.write(operations, expected, fence)?)
            }
            Self::Adapter(adapter) => Queued::Adapter(adapter.write(operations, expected, fence)),
        })
    }

    /// Reads some ranges and applies the operations that `change` derives from their rows, in one transaction.
    pub(crate) fn update(
        &self,
        ranges: &[IdbKeyRange],
        change: impl Fn(Rows) -> Vec<Operation> + 'static,
    ) -> Queued {
        let change: Change = Rc::new(change);
        match self {
            Self::IndexedDb(database) => Queued::Update(database.update(ranges, change)),
            Self::Adapter(adapter) => Queued::Adapter(adapter.update(ranges, change)),
        }
    }

    /// The rows of each range, in key order.
    ///
    /// # Errors
    /// `STORAGE_FAILED`, also for a timeout.
    pub(crate) async fn read(&self, ranges: &[IdbKeyRange]) -> Result<Rows, Failure> {
        match self {
            Self::IndexedDb(database) => database.read(ranges).await,
            Self::Adapter(adapter) => adapter.read(ranges, true).await,
        }
    }

    /// As [`Self::read`], without the values.
    pub(crate) async fn keys(&self, range: &IdbKeyRange) -> Result<Vec<JsValue>, Failure> {
        let rows = match self {
            Self::IndexedDb(database) => database.keys(range).await?,
            Self::Adapter(adapter) => adapter.read(std::slice::from_ref(range), false).await?,
        };
        Ok(rows.into_iter().map(|(key, _)| key).collect())
    }
}

/// Whether this environment has the backend that `setup` selects.
pub(crate) fn has_backend(setup: &Setup) -> bool {
    has_adapter(setup) || indexeddb::exists()
}

/// The range of all keys that begin with these parts.
pub(crate) fn prefix(parts: &[&str]) -> Result<IdbKeyRange, Failure> {
    starting_with(&parts.iter().map(|part| JsValue::from_str(part)).collect())
}

/// As [`prefix`], for parts in a JavaScript array.
pub(crate) fn starting_with(lower: &Array) -> Result<IdbKeyRange, Failure> {
    // In IndexedDB keys, an array sorts after all numbers and strings, so appending one gives an upper bound for the prefix.
    let upper = lower.slice(0, lower.length());
    upper.push(&Array::new());
    between(lower, &upper)
}

/// The range from `lower` to `upper`, both included.
pub(crate) fn between(lower: &JsValue, upper: &JsValue) -> Result<IdbKeyRange, Failure> {
    if indexeddb::exists() {
        return IdbKeyRange::bound(lower, upper)
            .map_err(|error| Failure::thrown("STORAGE_FAILED", &error));
    }
    Ok(plain_range(lower, upper))
}

/// The range of one key, for reading only. IndexedDB gets the bare key, which is cheaper than a range.
pub(crate) fn only(key: &JsValue) -> IdbKeyRange {
    plain_range(key, key)
}

/// An object with the two properties that an adapter reads of a range.
fn plain_range(lower: &JsValue, upper: &JsValue) -> IdbKeyRange {
    let range: PlainRange = Object::new().unchecked_into();
    range.set_lower(lower);
    range.set_upper(upper);
    range.unchecked_into()
}
