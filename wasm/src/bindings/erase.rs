//! Erasure: permanent deletion, which neither undo nor the journal can reverse.

use driftwood_client_core::code;
use driftwood_crdt::{EditError, Kind, ListEdit, MapEdit, NodeEdit, SetEdit, TextEdit, TreeEdit};
use js_sys::{Array, JsString};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::platform::{convert, host};
use crate::runtime::document::handles::Handle;
use crate::runtime::document::sink::Event;

#[wasm_bindgen]
impl RawDocument {
    /// Whether anything in the document was ever erased.
    #[wasm_bindgen(js_name = hasErasures)]
    pub fn has_erasures(&self) -> bool {
        self.document().doc.borrow().has_erasures()
    }

    /// Erases the live copies of what the last call has erased. Returns the changes, if there were any.
    ///
    /// # Errors
    /// If the document cannot take another change from this replica.
    #[wasm_bindgen(js_name = eraseCopies)]
    pub fn erase_copies(&self) -> Result<Option<Array>, Failure> {
        let document = self.document();
        let mut doc = document.doc.borrow_mut();
        if !doc.newly_needs_repair() {
            return Ok(None);
        }
        let mut edit = doc.edit(host::now_ms()).watch();
        edit.repair_copies()?;
        let changes = edit.into_changes();
        drop(doc);
        document.forget_erased();
        Ok(Some(document.changes_to_js(&changes)))
    }

    /// Repeats erasures and deletions in the copies that have just been merged, if that is due.
    #[wasm_bindgen(js_name = repairCopies)]
    pub fn repair_copies(&self) {
        self.document().repair_copies();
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
        let (is_found, receipt) = self
            .document()
            .edit_at(handle, None, |edits, path| edits.erase(path))?;
        self.after_erasing(is_found);
        Ok(receipt)
    }

    /// Erases a map key and its content.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = mapErase)]
    pub fn map_erase(&self, handle: Handle, key: &JsString) -> Result<f64, Failure> {
        let key = convert::string(key)?;
        self.erase_in(handle, Kind::Map, |node| MapEdit::from(node).erase(&key))
    }

    /// Erases `count` list elements, starting at `index`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `DELETED`.
    #[wasm_bindgen(js_name = listErase)]
    pub fn list_erase(&self, handle: Handle, index: usize, count: usize) -> Result<f64, Failure> {
        self.erase_in(handle, Kind::List, |node| {
            let range = index..index.saturating_add(count);
            ListEdit::from(node).erase(range).map(|()| count > 0)
        })
    }

    /// Erases `count` UTF-16 code units of a text, starting at `at`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `SPLIT_SURROGATE`, `DELETED`.
    #[wasm_bindgen(js_name = textErase)]
    pub fn text_erase(&self, handle: Handle, at: usize, count: usize) -> Result<f64, Failure> {
        self.erase_in(handle, Kind::Text, |node| {
            let range = at..at.saturating_add(count);
            TextEdit::from(node).erase_utf16(range).map(|()| count > 0)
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
                .map_or(Ok(false), |it| SetEdit::from(node).erase(it))
        })
    }

    /// Erases a node and its descendants.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = treeErase)]
    pub fn tree_erase(&self, handle: Handle, node: &str) -> Result<f64, Failure> {
        let node = crate::platform::convert::parse_dot(node)?;
        self.erase_in(handle, Kind::Tree, |tree| TreeEdit::from(tree).erase(node))
    }
}

impl RawDocument {
    fn erase_in(
        &self,
        handle: Handle,
        kind: Kind,
        erase: impl FnOnce(NodeEdit<'_>) -> Result<bool, EditError>,
    ) -> Result<f64, Failure> {
        let mut is_found = false;
        let receipt = self.write(handle, kind, |node| erase(node).map(|it| is_found = it))?;
        self.after_erasing(is_found);
        Ok(receipt)
    }

    fn after_erasing(&self, is_found: bool) {
        self.document().forget_erased();
        if !is_found {
            let message = "erase found nothing; content that was deleted earlier stays in the history until you call forget";
            let warning = Failure::new(code::NOTHING_ERASED, message);
            self.document().tell(Event::Warning(warning));
        }
    }
}
