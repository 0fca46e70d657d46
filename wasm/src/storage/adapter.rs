//! A storage adapter as a backend. `ts/storage/bridge.ts` orders the calls and encodes keys and values.

use std::cell::RefCell;

use driftwood_client_core::storage::backend::{
    self, Backend, Fetched, LockResult, Pending, Range, Step, Transaction, Write,
};
use js_sys::{Array, Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::locks;
use crate::storage::rows::{self, key_from_js, key_to_js, value_to_js};

thread_local! {
    /// The function that opens an adapter's database. It takes a database name and returns a promise of a [`Bridge`].
    pub(crate) static OPENER: RefCell<Option<Function>> = const { RefCell::new(None) };
}

#[wasm_bindgen]
extern "C" {
    type Bridge;
    #[wasm_bindgen(method)]
    fn read(this: &Bridge, ranges: Array) -> Promise;
    #[wasm_bindgen(method)]
    fn write(this: &Bridge, writes: Array, fence: JsValue, then_read: JsValue) -> Promise;
    #[wasm_bindgen(method)]
    fn update(this: &Bridge, ranges: Array, decide: &JsValue) -> Promise;
    #[wasm_bindgen(method, js_name = keepLock)]
    fn keep_lock(this: &Bridge, name: &str) -> Promise;
    #[wasm_bindgen(method)]
    fn close(this: &Bridge);
    #[wasm_bindgen(method, getter)]
    fn epoch(this: &Bridge) -> Option<String>;
}

/// A connection to one namespace of an adapter.
pub(crate) struct Adapter(Bridge);

impl Adapter {
    pub(crate) async fn open(name: &str) -> Result<Self, Failure> {
        let opener = OPENER.with_borrow(Clone::clone);
        let opening = opener.and_then(|open| open.call1(&JsValue::UNDEFINED, &name.into()).ok());
        let opening = opening.ok_or_else(|| Failure::argument("unknown storage adapter"))?;
        let bridge = JsFuture::from(opening.unchecked_into::<Promise>()).await;
        let bridge = bridge.map_err(|error| Failure::from_js(&error))?;
        Ok(Self(bridge.unchecked_into()))
    }
}

impl Backend for Adapter {
    fn transact(&self, transaction: Transaction) -> Pending<backend::Result<Fetched>> {
        let (call, ranges) = match transaction {
            Transaction::Read(ranges) => (self.0.read(ranges_to_js(&ranges)), ranges),
            Transaction::Write {
                writes,
                fence,
                then_read,
                ..
            } => {
                let fence = fence.as_ref().map_or_default(key_to_js);
                let call = (self.0).write(writes_to_js(&writes), fence, range_to_js(&then_read));
                (call, vec![then_read])
            }
            Transaction::Update(mut ranges, decide) => {
                let (first, mut fetched) = (ranges_to_js(&ranges), Fetched::new());
                let step = Closure::<dyn FnMut(JsValue) -> Array>::new(move |results: JsValue| {
                    fetched.append(&mut zip(std::mem::take(&mut ranges), &results));
                    match decide(&fetched) {
                        Step::Read(more) => {
                            ranges = more;
                            Array::of1(&ranges_to_js(&ranges))
                        }
                        Step::Commit(writes) => Array::of2(&Array::new(), &writes_to_js(&writes)),
                    }
                });
                let call = self.0.update(first, step.as_ref());
                // The function must outlive the transaction, even if nothing awaits that.
                let done = crate::platform::host::promise(async move {
                    let result = JsFuture::from(call).await;
                    drop(step);
                    result.map_err(|error| Failure::from_js(&error))
                });
                (done, Vec::new())
            }
        };
        let call = JsFuture::from(call);
        Box::pin(async move {
            let results = call.await.map_err(|error| Failure::from_js(&error))?;
            Ok(zip(ranges, &results))
        })
    }

    fn try_lock(&self, name: &str) -> Pending<LockResult> {
        // The bridge has the `request` method of `navigator.locks`.
        let (manager, name) = ((*self.0).clone(), name.to_owned());
        Box::pin(async move { rows::lock_result(locks::try_lock_with(manager, &name).await) })
    }

    fn keep_lock(&self, name: &str) -> Pending<bool> {
        let answer = JsFuture::from(self.0.keep_lock(name));
        Box::pin(async { answer.await.is_ok_and(|it| it.is_truthy()) })
    }

    fn epoch(&self) -> Option<String> {
        self.0.epoch()
    }
}

impl Drop for Adapter {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Pairs ranges with their arrays of `[key, value]`.
fn zip(ranges: Vec<Range>, results: &JsValue) -> Fetched {
    let rows = |index| {
        let pairs = results.unchecked_ref::<Array>().get(index);
        let pairs = pairs.unchecked_ref::<Array>().iter();
        let pairs = pairs.map(JsCast::unchecked_into::<Array>);
        (pairs.map(|it| rows::row(key_from_js(&it.get(0)), it.get(1)))).collect()
    };
    ranges.into_iter().zip((0..).map(rows)).collect()
}

fn range_to_js(range: &Range) -> JsValue {
    let (lower, upper) = (key_to_js(&range.lower), key_to_js(&range.upper));
    Array::of3(&lower, &upper, &range.with_values.into()).into()
}

fn ranges_to_js(ranges: &[Range]) -> Array {
    ranges.iter().map(range_to_js).collect()
}

fn writes_to_js(writes: &[Write]) -> Array {
    let write = |write: &Write| match write {
        Write::Put(key, value) => Array::of3(&"put".into(), &key_to_js(key), &value_to_js(value)),
        Write::Delete(range) => Array::of2(&"delete".into(), &range_to_js(range)),
        Write::Append(bytes) => Array::of2(&"append".into(), &Uint8Array::from(&**bytes)),
    };
    writes.iter().map(write).collect()
}
