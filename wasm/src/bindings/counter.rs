//! Counters.

use driftwood_crdt::{CounterEdit, Kind, NodeEdit};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// Adds `n`, which must be a safe integer.
    ///
    /// # Errors
    /// `LIMIT_COUNTER`, `DELETED`.
    #[wasm_bindgen(js_name = counterAdd)]
    pub fn counter_add(&self, handle: Handle, n: f64) -> Result<f64, Failure> {
        let edit = |node: NodeEdit<'_>| CounterEdit::from(node).add(n as i64);
        self.write(handle, Kind::Counter, edit)
    }

    /// The counter's value, rounded to the nearest JavaScript number.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = counterValue)]
    pub fn counter_value(&self, handle: Handle) -> Result<f64, Failure> {
        self.0.handles.borrow_mut().take_snapshot(handle);
        self.read(handle, Kind::Counter, |node| {
            node.as_counter().value() as f64
        })
    }
}
