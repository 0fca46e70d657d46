//! Web Locks: named locks that are exclusive within an origin. The browser releases them when a tab closes or crashes.

use js_sys::{Array, Function, Object, Promise, Reflect};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::platform::host;

#[wasm_bindgen]
extern "C" {
    type LockManager;
    #[wasm_bindgen(method, catch)]
    fn request(
        this: &LockManager,
        name: &str,
        options: &Object,
        callback: &JsValue,
    ) -> Result<Promise, JsValue>;
    #[wasm_bindgen(method, catch)]
    fn query(this: &LockManager) -> Result<Promise, JsValue>;
}

/// A lock that is held until this is dropped.
#[derive(Debug)]
pub(crate) struct Lock {
    release: Function,
}

impl Lock {
    /// Wraps the function that releases a lock.
    pub(crate) fn new(release: Function) -> Self {
        Self { release }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Resolving a promise cannot fail.
        let _ = self.release.call0(&JsValue::UNDEFINED);
    }
}

fn on_rejection(promise: &Promise, callback: &JsValue) {
    let then: Function = host::member(promise, "then").unchecked_into();
    let _ = then.call2(promise, &JsValue::UNDEFINED, callback);
}

/// The result of a lock request.
#[derive(Debug)]
pub(crate) enum LockResult {
    /// The lock was granted.
    Held(Lock),
    /// Another holder has the lock.
    Busy,
    /// This host has no Web Locks (an insecure origin, a sandboxed frame).
    Unsupported,
}

/// Returns whether a lock whose name starts with `prefix` is held. Without Web Locks, none is.
pub(crate) async fn is_any_held(prefix: &str) -> bool {
    let manager: LockManager = host::member(&host::global("navigator"), "locks").unchecked_into();
    let Ok(query) = manager.query() else {
        return false;
    };
    let state = JsFuture::from(query).await.unwrap_or_default();
    let held: Array = host::member(&state, "held").dyn_into().unwrap_or_default();
    let name_of = |lock| host::member(&lock, "name").as_string();
    held.iter()
        .filter_map(name_of)
        .any(|name| name.starts_with(prefix))
}

/// Takes the lock `name` if it is free, without waiting.
pub(crate) async fn try_lock(name: &str) -> LockResult {
    try_lock_with(host::member(&host::global("navigator"), "locks"), name).await
}

/// As [`try_lock`], on any object with the `request` method of `navigator.locks`.
pub(crate) async fn try_lock_with(manager: JsValue, name: &str) -> LockResult {
    if !host::member(&manager, "request").is_function() {
        return LockResult::Unsupported;
    }
    let manager: LockManager = manager.unchecked_into();
    let options = Object::new();
    let _ = Reflect::set(&options, &"ifAvailable".into(), &JsValue::TRUE);

    // This promise resolves to a function that releases the lock, or to null if another holder has the lock.
    let answer = Promise::new(&mut |resolve, reject| {
        let granted: Closure<dyn FnMut(JsValue) -> JsValue> = {
            let resolve = resolve.clone();
            Closure::wrap(Box::new(move |lock: JsValue| {
                if lock.is_null() || lock.is_undefined() {
                    let _ = resolve.call1(&JsValue::UNDEFINED, &JsValue::NULL);
                    return JsValue::UNDEFINED;
                }
                // The lock is held for as long as the promise returned from here is pending.
                let hold = Promise::new(&mut |release, _| {
                    let _ = resolve.call1(&JsValue::UNDEFINED, &release);
                });
                hold.into()
            }))
        };
        match manager.request(name, &options, &granted.into_js_value()) {
            Ok(request) => {
                let refused = host::once(move |error| {
                    let _ = reject.call1(&JsValue::UNDEFINED, &error);
                });
                // The request's promise resolves only after the lock is released, so only its rejection is handled.
                on_rejection(&request, &refused);
            }
            Err(error) => {
                let _ = reject.call1(&JsValue::UNDEFINED, &error);
            }
        }
    });
    match JsFuture::from(answer).await {
        Ok(release) if release.is_function() => {
            LockResult::Held(Lock::new(release.unchecked_into()))
        }
        Ok(_) => LockResult::Busy,
        Err(_) => LockResult::Unsupported,
    }
}
