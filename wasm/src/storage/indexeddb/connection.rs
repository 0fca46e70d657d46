//! One connection to a database, and the transactions on it.

use std::cell::Cell;
use std::rc::Rc;

use driftwood_client_core::code;
use driftwood_client_core::storage::backend::{FENCED, Loss};
use js_sys::{Array, Object, Promise, Reflect};
use wasm_bindgen::prelude::*;
use web_sys::{IdbDatabase, IdbTransaction};

use crate::platform::error::Failure;
use crate::platform::host::{self, Listener};
use crate::storage::fence::Fence;
use crate::storage::indexeddb::requests::Stores;
use crate::storage::indexeddb::timeout::while_busy;
use crate::storage::indexeddb::{COMMITS, ROWS, failure, opening, page_cache};

/// A transaction times out when no transaction of its connection has completed for this long.
const TRANSACTION_MS: f64 = 10_000.0;

#[wasm_bindgen]
extern "C" {
    // Declared here because web-sys offers the options argument of `transaction` only with its unstable APIs enabled.
    #[wasm_bindgen(js_name = IDBDatabase, extends = IdbDatabase)]
    type DurableDatabase;
    #[wasm_bindgen(method, catch)]
    fn transaction(
        this: &DurableDatabase,
        stores: &Array,
        mode: &str,
        options: &Object,
    ) -> Result<IdbTransaction, JsValue>;
}

pub(super) struct Connection {
    db: IdbDatabase,
    /// See [`opening::identity`].
    pub(super) identity: String,
    is_open: Cell<bool>,
    /// The number of transactions that this connection has committed. Timeouts restart whenever it grows.
    committed: Cell<u32>,
    on_lost: Rc<dyn Fn(Loss)>,
    _listeners: [Listener; 2],
}

impl Connection {
    /// Calls `on_lost` once if the browser closes the connection or a tab deletes or upgrades the database.
    pub(super) fn new(db: IdbDatabase, on_lost: Rc<dyn Fn(Loss)>) -> Rc<Self> {
        Rc::new_cyclic(|me: &std::rc::Weak<Self>| {
            let listen = |event| {
                let me = me.clone();
                Listener::new(&db, event, move |event| {
                    let Some(me) = me.upgrade() else { return };
                    // A deletion has no new version. An upgrade waits for the transactions that `on_lost` begins.
                    if host::member(&event, "newVersion").is_truthy() {
                        (me.on_lost)(Loss::Upgrade);
                        me.is_open.set(false);
                    }
                    me.lose();
                })
            };
            Self {
                identity: opening::identity(&db),
                is_open: Cell::new(true),
                committed: Cell::new(0),
                on_lost,
                _listeners: [listen("versionchange"), listen("close")],
                db,
            }
        })
    }

    /// Whether the connection is open, as far as the browser has reported.
    pub(super) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    /// Closes the connection, which would otherwise block a tab that deletes or upgrades the database.
    fn lose(&self) {
        self.db.close();
        if self.is_open.replace(false) {
            (self.on_lost)(Loss::Connection);
        }
    }

    /// Begins a transaction. The caller queues its requests, and then commits it or passes it to
    /// [`page_cache::abort_on_hiding`].
    pub(super) fn begin(self: &Rc<Self>) -> Result<(Transaction, Stores), Failure> {
        let options = Object::new();
        let _ = Reflect::set(&options, &"durability".into(), &"strict".into());
        let db = self.db.unchecked_ref::<DurableDatabase>();
        let begun = db.transaction(
            &Array::of2(&ROWS.into(), &COMMITS.into()),
            "readwrite",
            &options,
        );
        let begun = begun.and_then(|raw| {
            let (rows, commits) = (raw.object_store(ROWS)?, raw.object_store(COMMITS)?);
            Ok((Stores { rows, commits }, raw))
        });
        let (stores, raw) = begun.map_err(|error| {
            // The browser throws if the connection is closing. Its `close` event may arrive later or never.
            self.lose();
            failure(&error)
        })?;
        let done = Promise::new(&mut |resolve, _| {
            raw.set_oncomplete(Some(&resolve));
            // An unhandled `error` aborts the transaction too.
            raw.set_onabort(Some(&resolve));
        });
        let transaction = Transaction {
            raw,
            done,
            connection: self.clone(),
            fence: None,
        };
        Ok((transaction, stores))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // Transactions that have begun still run to their end.
        self.db.close();
    }
}

/// A transaction that has begun.
pub(super) struct Transaction {
    pub(super) raw: IdbTransaction,
    /// Resolves to the `complete` or `abort` event.
    done: Promise,
    connection: Rc<Connection>,
    pub(super) fence: Option<Fence>,
}

impl Transaction {
    /// Waits for the commit, with a timeout that is `extra_ms` longer. A transaction that timed out may still commit.
    pub(super) async fn complete(self, extra_ms: f64) -> Result<(), Failure> {
        let committed = &self.connection.committed;
        let event = while_busy(TRANSACTION_MS + extra_ms, &self.done, committed).await;
        let Ok(event) = event else {
            let message = "an IndexedDB transaction timed out; a frozen tab may be blocking it";
            return Err(Failure::new(code::STORAGE_FAILED, message));
        };
        let was_interrupted = page_cache::was_interrupted(&self.raw).await;
        if was_interrupted || self.fence.as_ref().is_some_and(Fence::was_hit) {
            return Err(Failure::new(FENCED, "the transaction must be repeated"));
        }
        if host::member(&event, "type") == "abort" {
            // A closing connection aborts its transactions before its `close` event. Beginning another one finds that out.
            if self.connection.db.transaction_with_str(ROWS).is_err() {
                self.connection.lose();
            }
            return Err(self.raw.error().map_or_else(
                || Failure::new(code::STORAGE_FAILED, "the transaction was aborted"),
                |error| failure(&error),
            ));
        }
        committed.set(committed.get().wrapping_add(1));
        Ok(())
    }
}
