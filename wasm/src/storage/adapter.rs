//! A storage adapter as a database backend. `ts/storage/bridge.ts` orders the calls and encodes keys and values.

use std::cell::RefCell;

use js_sys::{Array, Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::IdbKeyRange;

use crate::platform::error::Failure;
use crate::storage::database::{Change, Operation, Rows};

thread_local! {
    /// The function that opens an adapter's database. It takes a database name and returns a promise of a [`Bridge`].
    pub(crate) static OPENER: RefCell<Option<Function>> = const { RefCell::new(None) };
}

#[wasm_bindgen]
extern "C" {
    type Bridge;
    #[wasm_bindgen(method)]
    fn read(this: &Bridge, ranges: Array, with_values: bool) -> Promise;
    #[wasm_bindgen(method)]
    fn write(this: &Bridge, operations: Array, expected: Array, fence: JsValue) -> Promise;
    #[wasm_bindgen(method)]
    fn update(this: &Bridge, ranges: Array, change: JsValue) -> Promise;
    #[wasm_bindgen(method, js_name = keepLock)]
    fn keep_lock(this: &Bridge, name: &str) -> Promise;
    #[wasm_bindgen(method)]
    fn close(this: &Bridge);
    #[wasm_bindgen(method, getter)]
    fn epoch(this: &Bridge) -> Option<String>;
}

/// A connection to one namespace of an adapter. [`Database`](super::database::Database) documents the methods.
pub(crate) struct Adapter(Bridge);

impl Adapter {
    pub(crate) async fn open(name: &str) -> Result<Self, Failure> {
        let opener = OPENER.with_borrow(Clone::clone);
        let opening = opener.and_then(|open| open.call1(&JsValue::UNDEFINED, &name.into()).ok());
        let opening = opening.ok_or_else(|| Failure::argument("unknown storage adapter"))?;
        let bridge = settle(opening.unchecked_into::<Promise>().into()).await?;
        Ok(Self(bridge.unchecked_into()))
    }

    pub(crate) fn epoch(&self) -> Option<String> {
        self.0.epoch()
    }

    /// An object with the `request` method of `navigator.locks`.
    pub(crate) fn lock_manager(&self) -> JsValue {
        (*self.0).clone()
    }

    /// Keeps all later connections from a lock. Returns whether the adapter has done so.
    pub(crate) async fn keep_lock(&self, name: &str) -> bool {
        let answer = JsFuture::from(self.0.keep_lock(name)).await;
        answer.is_ok_and(|it| it.is_truthy())
    }

    pub(crate) async fn read(
        &self,
        ranges: &[IdbKeyRange],
        with_values: bool,
    ) -> Result<Rows, Failure> {
        let rows = settle(self.0.read(ranges.iter().collect(), with_values).into()).await?;
        Ok(rows_from_js(&rows))
    }

    pub(crate) fn write(
        &self,
        operations: &[Operation],
        expected: &[JsValue],
        fence: Option<&JsValue>,
    ) -> JsFuture {
        let fence = fence.cloned().unwrap_or_default();
        self.0
            .write(
                operations_to_js(operations),
                expected.iter().collect(),
                fence,
            )
            .into()
    }

    pub(crate) fn update(&self, ranges: &[IdbKeyRange], change: Change) -> JsFuture {
        let change = Closure::once_into_js(move |rows: JsValue| -> JsValue {
            operations_to_js(&change(rows_from_js(&rows))).into()
        });
        self.0.update(ranges.iter().collect(), change).into()
    }
}

impl Drop for Adapter {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Waits for a call to the adapter.
pub(crate) async fn settle(call: JsFuture) -> Result<JsValue, Failure> {
    call.await.map_err(|error| Failure::from_js(&error))
}

/// Reads an array of `[key, value]` pairs.
pub(crate) fn rows_from_js(rows: &JsValue) -> Rows {
    let pairs = rows
        .unchecked_ref::<Array>()
        .iter()
        .map(JsCast::unchecked_into::<Array>);
    pairs.map(|pair| (pair.get(0), pair.get(1))).collect()
}

fn operations_to_js(operations: &[Operation]) -> Array {
    let pair = |(key, value): &Operation| Array::of2(key, &value.clone().unwrap_or_default());
    operations.iter().map(pair).collect()
}
