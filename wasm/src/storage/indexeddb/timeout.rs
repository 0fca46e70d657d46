//! Timeouts for IndexedDB requests, which another tab can block indefinitely.

use std::cell::Cell;

use js_sys::{Array, Promise};
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

use crate::platform::host::Timer;

/// A timeout is split into this many timers, so that a long task on the page uses up only one of them.
const TURNS: u32 = 4;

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
pub(super) async fn within(ms: f64, promise: &Promise) -> Result<JsValue, JsValue> {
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
