//! Maps.

use driftwood_crdt::ordered;
use std::cmp::Reverse;

use driftwood_crdt::{Kind, MapEdit, NodeEdit, Value};
use js_sys::{Array, JsString};
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::shared_buffer;
use crate::runtime::document::handles::Handle;
use crate::runtime::document::is_change;

/// One of the concurrently written values of a key; see `Conflict` in `ts/types.ts`.
#[derive(serde::Serialize)]
struct Conflict {
    #[serde(with = "serde_wasm_bindgen::preserve")]
    value: JsValue,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    replica: String,
    time: f64,
    id: String,
}

fn checked_entry(key: &JsString, value: &JsValue) -> Result<(String, Value), Failure> {
    let key = convert::string(key)?;
    driftwood_crdt::check_key(&key)?;
    let value = convert::value(value)?;
    value.check()?;
    Ok((key, value))
}

#[wasm_bindgen]
impl RawDocument {
    /// Writes a key.
    ///
    /// # Errors
    /// `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = mapSet)]
    pub fn map_set(&self, handle: Handle, key: &JsString, value: &JsValue) -> Result<f64, Failure> {
        self.map_put(handle, &convert::string(key)?, convert::value(value)?)
    }

    /// As [`Self::map_set`], for a key and a value in the shared buffer. Returns -1 on failure.
    #[wasm_bindgen(js_name = mapSetShort)]
    pub fn map_set_short(&self, handle: Handle, key: usize, tag: u8, number: f64) -> f64 {
        let value = shared_buffer::value(key, tag, number);
        let put = value
            .and_then(|value| shared_buffer::with_str(key, |key| self.map_put(handle, key, value)));
        put.and_then(Result::ok).unwrap_or(-1.0)
    }

    /// Writes each key with the value at the same index, as [`Self::map_set`] does. If one is invalid, it writes none.
    ///
    /// # Errors
    /// `INVALID_VALUE`, `SPLIT_SURROGATE`, `LIMIT_*`, `DELETED`.
    #[wasm_bindgen(js_name = mapSetAll)]
    pub fn map_set_all(
        &self,
        handle: Handle,
        keys: &Array,
        values: &Array,
    ) -> Result<f64, Failure> {
        let mut entries = Vec::new();
        for (key, value) in keys.iter().zip(values.iter()) {
            entries.push(checked_entry(key.unchecked_ref(), &value)?);
        }
        let (mut last, mut last_change) = (0.0, None);
        for (key, value) in entries {
            last = self.map_put(handle, &key, value)?;
            last_change = is_change(last).then_some(last).or(last_change);
        }
        Ok(last_change.unwrap_or(last))
    }

    /// Checks that a map could store this key and value.
    ///
    /// # Errors
    /// `INVALID_VALUE`, `SPLIT_SURROGATE`, `LIMIT_*`.
    #[wasm_bindgen(js_name = checkEntry)]
    #[allow(clippy::unused_self, reason = "the wrapper calls it like a write")]
    pub fn check_entry(&self, key: &JsString, value: &JsValue) -> Result<(), Failure> {
        checked_entry(key, value).map(drop)
    }

    /// Creates the container at `handle`, empty, unless it exists.
    ///
    /// # Errors
    /// `WRONG_KIND`, `LIMIT_*`, `DELETED`.
    pub fn create(&self, handle: Handle) -> Result<f64, Failure> {
        let created =
            (self.document()).edit_at(handle, None, |edits, path| edits.at(path).create());
        Ok(created?.1)
    }

    /// Removes a key.
    ///
    /// # Errors
    /// `DELETED`.
    #[wasm_bindgen(js_name = mapDelete)]
    pub fn map_delete(&self, handle: Handle, key: &JsString) -> Result<f64, Failure> {
        let key = convert::string(key)?;
        let edit = |node: NodeEdit<'_>| MapEdit::from(node).delete(&key);
        self.write(handle, Kind::Map, edit)
    }

    /// The entry at a key as `[tag, value]`, or `undefined` if the key is absent.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = mapEntry)]
    pub fn map_entry(&self, handle: Handle, key: &str) -> Result<Option<Array>, Failure> {
        let Some(item) = self.read(handle, Kind::Map, |node| node.as_map().get(key))? else {
            return Ok(None);
        };
        let [tag, value] = Self::entry(&item, |kind| self.child_at(handle, key, kind))?;
        Ok(Some(Array::of2(&tag, &value)))
    }

    /// The keys, in order.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = mapKeys)]
    pub fn map_keys(&self, handle: Handle) -> Result<Vec<String>, Failure> {
        self.read(handle, Kind::Map, |node| node.as_map().keys())
    }

    /// The number of keys.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = mapSize)]
    pub fn map_size(&self, handle: Handle) -> Result<usize, Failure> {
        self.read(handle, Kind::Map, |node| node.as_map().len())
    }

    /// The concurrently written values and containers of a key, starting with the visible one.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = mapConflicts)]
    pub fn conflicts(&self, handle: Handle, key: &str) -> Result<Array, Failure> {
        let mut siblings = self.read(handle, Kind::Map, |node| node.as_map().conflicts(key))?;
        ordered::sort_by_key(&mut siblings, |sibling| {
            Reverse((sibling.is_shown, sibling.stamp, sibling.dot))
        });
        let conflict = |driftwood_crdt::Conflict {
                            dot,
                            stamp,
                            value,
                            kind,
                            ..
                        }: &_| {
            convert::serialize(&Conflict {
                value: convert::to_js(value),
                kind: kind.map(|it| format!("{it:?}").to_lowercase()),
                replica: dot.replica.to_string(),
                time: stamp.millis() as f64,
                id: crate::platform::convert::format_dot(*dot),
            })
        };
        Ok(siblings.iter().map(conflict).collect())
    }
}

impl RawDocument {
    fn map_put(&self, handle: Handle, key: &str, value: Value) -> Result<f64, Failure> {
        let edit = |node: NodeEdit<'_>| {
            let mut map = MapEdit::from(node);
            map.omit_events();
            map.set(key, value)
        };
        let (receipt, document) = (self.write(handle, Kind::Map, edit)?, self.document());
        if document.is_observed() && is_change(receipt) && !document.seeding.get() {
            (document.observation.borrow_mut()).note_key(&document.handles.borrow(), handle, key);
        }
        Ok(receipt)
    }
}
