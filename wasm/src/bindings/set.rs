//! Sets.

use driftwood_crdt::{Kind, NodeEdit, SetEdit};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// Adds a value.
    ///
    /// # Errors
    /// `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = setAdd)]
    pub fn set_add(&self, handle: Handle, value: &JsValue) -> Result<f64, Failure> {
        let value = convert::value(value)?;
        let edit = |node: NodeEdit<'_>| SetEdit::from(node).add(value);
        self.write(handle, Kind::Set, edit)
    }

    /// Removes a value.
    ///
    /// # Errors
    /// `INVALID_VALUE`, `DELETED`.
    #[wasm_bindgen(js_name = setDelete)]
    pub fn set_delete(&self, handle: Handle, value: &JsValue) -> Result<f64, Failure> {
        let value = convert::set_element(value)?;
        let edit = |node: NodeEdit<'_>| value.map(|it| SetEdit::from(node).delete(&it)).transpose();
        self.write(handle, Kind::Set, edit)
    }

    /// The number of values.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = setSize)]
    pub fn set_size(&self, handle: Handle) -> Result<usize, Failure> {
        self.read(handle, Kind::Set, |node| node.as_set().len())
    }

    /// Whether the set contains a value.
    ///
    /// # Errors
    /// `INVALID_VALUE`.
    #[wasm_bindgen(js_name = setHas)]
    pub fn set_has(&self, handle: Handle, value: &JsValue) -> Result<bool, Failure> {
        let value = convert::set_element(value)?;
        self.read(handle, Kind::Set, |node| {
            value.is_some_and(|it| node.as_set().has(&it))
        })
    }
}
