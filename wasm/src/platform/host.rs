//! Clocks, timers, randomness, tasks and event listeners, for pages, workers and Node.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;

pub(crate) use driftwood_client_core::driver::fingerprint;
use js_sys::{Function, Promise, Reflect, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::EventTarget;

use crate::platform::error::Failure;

#[wasm_bindgen]
extern "C" {
    // A timer's handle is a number in browsers and an object in Node.
    #[wasm_bindgen(js_name = setTimeout)]
    fn set_timeout(callback: &Function, ms: f64) -> JsValue;
    #[wasm_bindgen(catch, js_name = clearTimeout)]
    fn clear_timeout(handle: &JsValue) -> Result<(), JsValue>;
    /// A promise whose `then` takes a callback without an argument.
    type Resolved;
    #[wasm_bindgen(method)]
    fn then(this: &Resolved, callback: &Function);
    #[wasm_bindgen(js_namespace = crypto, js_name = getRandomValues)]
    fn get_random_values(array: &Uint8Array);
    /// Monotonic milliseconds since the page or process started.
    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    pub(crate) fn monotonic_ms() -> f64;
    #[wasm_bindgen(js_namespace = console)]
    pub(crate) fn warn(message: &str);
}

/// Returns a property of the global object. Returns `undefined` if it is missing, or if the host throws to forbid access.
pub(crate) fn global(name: &str) -> JsValue {
    Reflect::get(&js_sys::global(), &name.into()).unwrap_or(JsValue::UNDEFINED)
}

/// A property of an object, or `undefined` if it cannot be read.
pub(crate) fn member(of: &JsValue, name: &str) -> JsValue {
    if of.is_object() {
        Reflect::get(of, &name.into()).unwrap_or(JsValue::UNDEFINED)
    } else {
        JsValue::UNDEFINED
    }
}

/// Milliseconds since the Unix epoch. Not monotonic.
#[allow(clippy::cast_sign_loss, reason = "a time before 1970 saturates to 0")]
pub(crate) fn now_ms() -> u64 {
    js_sys::Date::now() as u64
}

/// A clock that never runs backwards. It holds the last time that it returned, and the host's monotonic time at that moment.
#[derive(Default)]
pub(crate) struct Clock(Cell<(f64, f64)>);

impl Clock {
    /// Returns Unix milliseconds. After the system clock is set back, this clock runs an eighth slower until the two agree.
    #[allow(clippy::cast_sign_loss, reason = "the time is never negative")]
    pub(crate) fn now_ms(&self) -> u64 {
        let (last, before) = self.0.get();
        let moment = monotonic_ms();
        let now = (now_ms() as f64).max(last + (moment - before) * 0.875);
        self.0.set((now, moment));
        now as u64
    }
}

/// 64 bits from the host's cryptographic source.
pub(crate) fn random_u64() -> u64 {
    let array = Uint8Array::new_with_length(8);
    get_random_values(&array);
    let mut bytes = [0; 8];
    array.copy_to(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// A callback that JavaScript may call once. Closures and futures are boxed here, because each instantiation would add
/// about a kilobyte of WebAssembly.
pub(crate) fn once(callback: impl FnOnce(JsValue) + 'static) -> Function {
    let callback: Box<dyn FnOnce(JsValue)> = Box::new(callback);
    Closure::once_into_js(callback).unchecked_into()
}

/// Runs a future in the background.
pub(crate) fn spawn(future: impl Future<Output = ()> + 'static) {
    let future: Pin<Box<dyn Future<Output = ()>>> = Box::pin(future);
    wasm_bindgen_futures::spawn_local(future);
}

/// Runs a future and returns a promise of its result.
pub(crate) fn promise(future: impl Future<Output = Result<JsValue, Failure>> + 'static) -> Promise {
    let future: Pin<Box<dyn Future<Output = Result<JsValue, Failure>>>> = Box::pin(future);
    settle(future)
}

fn settle(future: Pin<Box<dyn Future<Output = Result<JsValue, Failure>>>>) -> Promise {
    wasm_bindgen_futures::future_to_promise(async move { future.await.map_err(JsValue::from) })
}

/// Queues `callback` as a microtask. `queueMicrotask` takes several times as long as a promise.
pub(crate) fn microtask(callback: &Closure<dyn FnMut()>) {
    thread_local! {
        static RESOLVED: Resolved = Promise::resolve(&JsValue::UNDEFINED).unchecked_into();
    }
    RESOLVED.with(|resolved| resolved.then(callback.as_ref().unchecked_ref()));
}

/// A timer with one callback, which can be set again and again. Dropping it cancels it.
pub(crate) struct Timer {
    /// The callback, until the first [`Self::set`] wraps it. Most timers of a briefly opened document are never set.
    unwrapped: Cell<Option<Box<dyn FnMut()>>>,
    callback: RefCell<Option<Closure<dyn FnMut()>>>,
    handle: RefCell<Option<JsValue>>,
}

impl Timer {
    /// Creates a timer. It does not run until [`Self::set`] is called.
    pub(crate) fn new(callback: impl FnMut() + 'static) -> Self {
        Self {
            unwrapped: Cell::new(Some(Box::new(callback))),
            callback: RefCell::new(None),
            handle: RefCell::new(None),
        }
    }

    /// Schedules the callback in `ms` milliseconds, replacing any earlier schedule.
    pub(crate) fn set(&self, ms: f64) {
        self.cancel();
        if let Some(callback) = self.unwrapped.take() {
            self.callback.replace(Some(Closure::wrap(callback)));
        }
        // `setTimeout` fires at once for delays above 2^31 ms, so the delay is capped.
        let set = |it: &Closure<_>| set_timeout(it.as_ref().unchecked_ref(), ms.clamp(0.0, 2e9));
        self.handle
            .replace(self.callback.borrow().as_ref().map(set));
    }

    /// Lets a Node process exit before the callback that is scheduled now.
    pub(crate) fn unref(&self) {
        let handle = self.handle.borrow().clone().unwrap_or_default();
        if let Some(unref) = member(&handle, "unref").dyn_ref::<Function>() {
            let _ = unref.call0(&handle);
        }
    }

    pub(crate) fn cancel(&self) {
        self.try_cancel();
    }

    fn try_cancel(&self) -> bool {
        let handle = self.handle.take();
        handle.is_none_or(|handle| clear_timeout(&handle).is_ok())
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // workerd refuses to cancel a timer from a finalizer. The timer may then fire, so JavaScript must own its callback.
        if !self.try_cancel() {
            drop(self.callback.take().map(Closure::into_js_value));
        }
    }
}

/// An event listener. Dropping it removes it.
pub(crate) struct Listener {
    target: EventTarget,
    event: &'static str,
    callback: Closure<dyn FnMut(JsValue)>,
}

impl Listener {
    /// Listens to `event` of `target`.
    pub(crate) fn new(
        target: &EventTarget,
        event: &'static str,
        callback: impl FnMut(JsValue) + 'static,
    ) -> Self {
        let callback: Closure<dyn FnMut(JsValue)> = Closure::wrap(Box::new(callback));
        // Adding a listener fails only for a null callback.
        let _ = target.add_event_listener_with_callback(event, callback.as_ref().unchecked_ref());
        Self {
            target: target.clone(),
            event,
            callback,
        }
    }

    /// Listens to an event on the global object of a page or worker. Returns `None` if the host has no such events.
    pub(crate) fn global(
        event: &'static str,
        callback: impl FnMut(JsValue) + 'static,
    ) -> Option<Self> {
        let global = js_sys::global();
        // Node's global object is not an `EventTarget`.
        member(&global, "addEventListener")
            .is_function()
            .then(|| Self::new(global.unchecked_ref(), event, callback))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = self.target.remove_event_listener_with_callback(
            self.event,
            self.callback.as_ref().unchecked_ref(),
        );
    }
}
