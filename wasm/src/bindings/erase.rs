//! Erasure: permanent deletion, which neither undo nor the journal can reverse.

use driftwood_crdt::{EditError, Kind, ListEdit, MapEdit, NodeEdit, SetEdit, TextEdit, TreeEdit};
use js_sys::JsString;
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// Whether anything in the document was ever erased.
    #[wasm_bindgen(js_name = hasErasures)]
    pub fn has_erasures(&self) -> bool {
        self.document().doc.borrow().has_erasures()
    }

    /// Erases a container and its content.
    ///
    /// # Errors
    /// `DELETED`.
    #[allow(
        clippy::redundant_closure_for_method_calls,
        reason = "the method path is not general enough over lifetimes"
    )]
    pub fn erase(&self, handle: Handle) -> Result<f64, Failure> {
        let erased = self
            .document()
            .edit_at(handle, None, |edits, path| edits.erase(path))?;
        self.document().forget_erased();
        Ok(erased.1)
    }

    /// Erases a map key and its content.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = mapErase)]
    pub fn map_erase(&self, handle: Handle, key: &JsString) -> Result<f64, Failure> {
        let key = convert::string(key)?;
        self.erase_in(handle, Kind::Map, |node| {
            MapEdit::from(node).erase(&key).map(drop)
        })
    }

    /// Erases `count` list elements, starting at `index`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `DELETED`.
    #[wasm_bindgen(js_name = listErase)]
    pub fn list_erase(&self, handle: Handle, index: usize, count: usize) -> Result<f64, Failure> {
        self.erase_in(handle, Kind::List, |node| {
            ListEdit::from(node).erase(index..index.saturating_add(count))
        })
    }

    /// Erases `count` UTF-16 code units of a text, starting at `at`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `DELETED`.
    #[wasm_bindgen(js_name = textErase)]
    pub fn text_erase(&self, handle: Handle, at: usize, count: usize) -> Result<f64, Failure> {
        self.erase_in(handle, Kind::Text, |node| {
            TextEdit::from(node).erase_utf16(at..at.saturating_add(count))
        })
    }

    /// Erases a value from a set.
    ///
    /// # Errors
    /// `INVALID_VALUE`, `DELETED`.
    #[wasm_bindgen(js_name = setErase)]
    pub fn set_erase(&self, handle: Handle, value: &JsValue) -> Result<f64, Failure> {
        let value = convert::set_element(value)?;
        self.erase_in(handle, Kind::Set, |node| {
            value
                .as_ref()
                .map_or(Ok(()), |it| SetEdit::from(node).erase(it).map(drop))
        })
    }

    /// Erases a node and its descendants.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = treeErase)]
    pub fn tree_erase(&self, handle: Handle, node: &str) -> Result<f64, Failure> {
        let node = crate::platform::convert::parse_dot(node)?;
        self.erase_in(handle, Kind::Tree, |tree| {
            TreeEdit::from(tree).erase(node).map(drop)
        })
    }
}

impl RawDocument {
    fn erase_in(
        &self,
        handle: Handle,
        kind: Kind,
        erase: impl FnOnce(NodeEdit<'_>) -> Result<(), EditError>,
    ) -> Result<f64, Failure> {
        let receipt = self.write(handle, kind, erase)?;
        self.document().forget_erased();
        Ok(receipt)
    }
}
