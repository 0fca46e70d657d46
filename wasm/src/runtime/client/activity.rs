//! Lets tasks wait for the next storage or protocol event.

use std::cell::RefCell;

use js_sys::{Function, Promise};
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

/// The `resolve` functions of the promises that wait for the next event.
#[derive(Default)]
pub(crate) struct Activity(RefCell<Vec<Function>>);

impl Activity {
    /// Waits for the next storage or protocol event.
    pub(crate) async fn next(&self) {
        let event = Promise::new(&mut |resolve, _| self.0.borrow_mut().push(resolve));
        // The promise is never rejected.
        let _ = JsFuture::from(event).await;
    }

    /// Resumes all waiting tasks.
    pub(super) fn wake(&self) {
        for resolve in self.0.take() {
            let _ = resolve.call0(&JsValue::UNDEFINED);
        }
    }
}
