//! Lists.

use driftwood_crdt::{Dot, EditError, Item, Kind, ListEdit, NodeEdit, Value};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::shared_buffer;
use crate::runtime::document::handles::{kind, Handle};

#[wasm_bindgen]
impl RawDocument {
    /// Inserts values before an index, atomically.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = listInsert)]
    pub fn list_insert(
        &self,
        handle: Handle,
        index: usize,
        values: &Array,
    ) -> Result<f64, Failure> {
        let mut converter = convert::Converter::new();
        let values: Result<Vec<_>, _> =
            values.iter().map(|value| converter.value(&value)).collect();
        self.list_insert_all(handle, index, values?)
    }

    /// As [`Self::list_insert`], for one value in the shared buffer. Returns -1 on failure.
    #[wasm_bindgen(js_name = listInsertShort)]
    pub fn list_insert_short(&self, handle: Handle, index: usize, tag: u8, number: f64) -> f64 {
        let value = shared_buffer::value(0, tag, number);
        let inserted = value.map(|value| self.list_insert_all(handle, index, vec![value]));
        inserted.and_then(Result::ok).unwrap_or(-1.0)
    }

    /// Inserts an empty container before an index and returns its handle.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = listInsertContainer)]
    pub fn list_insert_container(
        &self,
        handle: Handle,
        index: usize,
        kind: u8,
    ) -> Result<Handle, Failure> {
        let kind = self::kind(kind)?;
        let edit = |node: NodeEdit<'_>| ListEdit::from(node).insert_child(index, kind);
        let (dot, _) = self.document().edit(handle, Kind::List, edit)?;
        self.child_in(handle, dot, kind)
    }

    /// Deletes elements.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `DELETED`.
    #[wasm_bindgen(js_name = listDelete)]
    pub fn list_delete(&self, handle: Handle, index: usize, count: usize) -> Result<f64, Failure> {
        let edit =
            |node: NodeEdit<'_>| ListEdit::from(node).delete(index..index.saturating_add(count));
        self.write(handle, Kind::List, edit)
    }

    /// Moves the element at `from` so that it is at `to` afterwards.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `DELETED`.
    #[wasm_bindgen(js_name = listMove)]
    pub fn list_move(&self, handle: Handle, from: usize, to: usize) -> Result<f64, Failure> {
        let edit = |node: NodeEdit<'_>| ListEdit::from(node).move_to(from, to);
        self.write(handle, Kind::List, edit)
    }

    /// The element at an index as `[tag, value]`, or `undefined` past the end.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = listEntry)]
    pub fn list_entry(&self, handle: Handle, index: usize) -> Result<Option<Array>, Failure> {
        let found = self.read(handle, Kind::List, |node| {
            let list = node.as_list();
            let item = list.get(index)?;
            let dot = matches!(item, Item::Container(_))
                .then(|| list.id(index))
                .flatten();
            Some((item, dot))
        })?;
        let Some((item, dot)) = found else {
            return Ok(None);
        };
        let [tag, value] = self.list_item(handle, &item, dot)?;
        Ok(Some(Array::of2(&tag, &value)))
    }

    /// The number of elements.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = listLength)]
    pub fn list_length(&self, handle: Handle) -> Result<usize, Failure> {
        self.read(handle, Kind::List, |node| node.as_list().len())
    }
}

impl RawDocument {
    fn list_insert_all(
        &self,
        handle: Handle,
        index: usize,
        values: Vec<Value>,
    ) -> Result<f64, Failure> {
        let edit = |node: NodeEdit<'_>| {
            let mut list = ListEdit::from(node);
            if index > list.len() {
                return Err(EditError::OutOfBounds {
                    position: index,
                    len: list.len(),
                });
            }
            // Check all values before inserting any, so that one oversized value leaves the list unchanged.
            values.iter().try_for_each(Value::check)?;
            for (done, value) in values.into_iter().enumerate() {
                list.insert(index + done, value)?;
            }
            Ok(())
        };
        self.write(handle, Kind::List, edit)
    }

    fn list_item(
        &self,
        list: Handle,
        item: &Item,
        dot: Option<Dot>,
    ) -> Result<[JsValue; 2], Failure> {
        Self::entry(item, |kind| {
            let dot = dot.ok_or_else(|| Failure::argument("the list element was deleted"))?;
            self.child_in(list, dot, kind)
        })
    }
}
