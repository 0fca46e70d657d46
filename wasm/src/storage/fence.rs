//! Aborts an IndexedDB transaction if a key exists; see [`driftwood_client_core::storage::removal`].
//!
//! Chromium aborts a transaction when a request fails, even after `commit()`. There the fence adds and deletes the key, and
//! the transaction commits without waiting for the page. Firefox ignores a failure after `commit()`, so all other browsers
//! read the key first and then commit or abort.

use std::cell::Cell;
use std::rc::Rc;

use js_sys::Array;
use wasm_bindgen::JsValue;
use web_sys::{IdbObjectStore, IdbRequest, IdbTransaction};

use crate::platform::host;
use crate::storage::indexeddb::page_cache::commit;

thread_local! {
    static IS_CHROMIUM: bool = host::member(&host::global("navigator"), "userAgentData").is_object();
}

pub(crate) enum Fence {
    /// A request that adds the key, and so fails if the key exists. The caller commits the transaction.
    Added(IdbRequest),
    /// A request that reads the key. The cell is set if the key was found. The request's callback commits or aborts the
    /// transaction.
    Read(Rc<Cell<bool>>),
}

impl Fence {
    /// Whether a fenced transaction commits only in a later task, which a closing page never runs.
    pub(crate) fn delays_commit() -> bool {
        !IS_CHROMIUM.with(|it| *it)
    }

    /// Queues the fence as the first request of a transaction.
    pub(crate) fn new(
        transaction: &IdbTransaction,
        store: &IdbObjectStore,
        key: &JsValue,
    ) -> Result<Self, JsValue> {
        if !Self::delays_commit() {
            let added = store.add_with_key(&JsValue::NULL, key)?;
            return store.delete(key).map(|_| Self::Added(added));
        }
        let (request, found) = (store.get_all_keys_with_key(key)?, Rc::new(Cell::new(false)));
        let decide = host::once({
            let (transaction, request, found) =
                (transaction.clone(), request.clone(), found.clone());
            move |_| {
                found.set(
                    request
                        .result()
                        .is_ok_and(|keys| Array::from(&keys).length() > 0),
                );
                if found.get() {
                    let _ = transaction.abort();
                } else {
                    commit(&transaction);
                }
            }
        });
        request.set_onsuccess(Some(&decide));
        Ok(Self::Read(found))
    }

    pub(crate) fn was_hit(&self) -> bool {
        match self {
            Self::Added(request) => {
                matches!(request.error(), Ok(Some(error)) if error.name() == "ConstraintError")
            }
            Self::Read(found) => found.get(),
        }
    }
}
