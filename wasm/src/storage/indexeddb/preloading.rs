//! Takes over the connection, the lock and the rows that `ts/storage/preload.ts` has obtained while this module was loading.

use std::cell::RefCell;

use driftwood_client_core::storage::backend::{Lock, Range};
use driftwood_client_core::storage::preloading::Preloaded;
use driftwood_client_core::storage::replica_pool;
use js_sys::{Array, Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbDatabase;

use super::requests::stored_key;
use crate::platform::{host, locks};
use crate::storage::rows::{self, key_from_js};

thread_local! {
    /// `takePreloaded` of that file.
    pub(crate) static TAKE: RefCell<Option<Function>> = const { RefCell::new(None) };
}

pub(super) async fn take(name: &str) -> Option<(IdbDatabase, Preloaded)> {
    let take = TAKE.with_borrow(Clone::clone)?;
    let taken = take.call1(&JsValue::UNDEFINED, &name.into()).ok()?;
    let taken = JsFuture::from(taken.dyn_into::<Promise>().ok()?).await;
    let taken = taken.ok().filter(JsValue::is_object)?;
    let list = |of: &JsValue, name| host::member(of, name).unchecked_into::<Array>();
    let mut preloaded = Preloaded::default();
    for read in list(&taken, "reads").iter() {
        let values = list(&read, "values");
        let range = Range {
            lower: key_from_js(&list(&read, "lower")),
            upper: key_from_js(&list(&read, "upper")),
            with_values: host::member(&read, "withValues").is_truthy(),
        };
        let mut found = Vec::new();
        for (key, index) in list(&read, "keys").iter().zip(0..) {
            found.push(rows::row(stored_key(&key), values.get(index)));
        }
        preloaded.fetched.push((range, found));
    }
    let locked = list(&taken, "locked");
    if locked.is_object() {
        let lock: Lock = Box::new(locks::Lock::new(locked.get(1).unchecked_into()));
        preloaded.locked = replica_pool::id_of(&key_from_js(&locked.get(0))).zip(Some(lock));
    }
    Some((host::member(&taken, "database").unchecked_into(), preloaded))
}
