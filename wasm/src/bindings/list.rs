//! Lists.

use driftwood_client_core::code;
use driftwood_crdt::limits::DEPTH_MAX;
use driftwood_crdt::{Dot, EditError, Item, Kind, ListEdit, MapEdit, NodeEdit, Value, ValueMap};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::shared_buffer;
use crate::runtime::document::handles::{Handle, kind};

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

    /// Inserts a map for each plain object, atomically; see `insertMaps` in `ts/container-types.ts`.
    ///
    /// # Errors
    /// `OUT_OF_RANGE`, `INVALID_VALUE`, `LIMIT_*`, `DELETED`.
    #[allow(clippy::needless_pass_by_value, reason = "exports own their arguments")]
    #[wasm_bindgen(js_name = listInsertMaps)]
    pub fn list_insert_maps(
        &self,
        handle: Handle,
        index: usize,
        records: &Array,
        depth: usize,
        texts: Vec<String>,
    ) -> Result<f64, Failure> {
        let (mut converter, mut maps) = (convert::Converter::new(), Vec::new());
        let room = DEPTH_MAX.saturating_sub(self.0.handles.borrow().path(handle)?.segments().len());
        for record in records.iter() {
            let Value::Map(fields) = converter.record(&record, depth)? else {
                return Err(Failure::argument("insertMaps() takes plain objects"));
            };
            check_record(&fields, (depth, &texts), room)?;
            maps.push(fields);
        }
        let edit = |node: NodeEdit<'_>| {
            let mut list = ListEdit::from(node);
            check_index(&list, index)?;
            for (at, fields) in (index..).zip(maps) {
                write_record(list.insert_map(at)?, fields, (depth, &texts))?;
            }
            Ok::<_, EditError>(())
        };
        self.write(handle, Kind::List, edit)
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
            check_index(&list, index)?;
            // Check all values before inserting any, so that one oversized value leaves the list unchanged.
            values.iter().try_for_each(Value::check)?;
            for (done, value) in values.into_iter().enumerate() {
                list.insert(index + done, value)?;
            }
            Ok::<_, EditError>(())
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

fn check_index(list: &ListEdit<'_>, position: usize) -> Result<(), EditError> {
    let len = list.len();
    (position <= len)
        .then_some(())
        .ok_or(EditError::OutOfBounds { position, len })
}

/// The levels of objects that become child maps, and the keys whose strings become texts.
type Layout<'a> = (usize, &'a [String]);

/// Checks that [`write_record`] will succeed. `room` is the number of levels that containers may still have.
fn check_record(fields: &ValueMap, (depth, texts): Layout<'_>, room: usize) -> Result<(), Failure> {
    let message = "containers can be nested at most 64 deep";
    let enter =
        |room: usize| (room.checked_sub(1)).ok_or_else(|| Failure::new(code::LIMIT_DEPTH, message));
    let room = enter(room)?;
    for (key, value) in fields {
        driftwood_crdt::check_key(key)?;
        match value {
            Value::Map(inner) if depth > 0 => check_record(inner, (depth - 1, texts), room)?,
            Value::String(_) if texts.contains(key) => _ = enter(room)?,
            _ => value.check()?,
        }
    }
    Ok(())
}

fn write_record(
    mut map: MapEdit<'_>,
    fields: ValueMap,
    (depth, texts): Layout<'_>,
) -> Result<(), EditError> {
    for (key, value) in fields {
        match value {
            Value::Map(inner) if depth > 0 => {
                map.create(&key, Kind::Map)?;
                write_record(map.map(&key), inner, (depth - 1, texts))?;
            }
            Value::String(text) if texts.contains(&key) && text.is_empty() => {
                map.create(&key, Kind::Text)?;
            }
            Value::String(text) if texts.contains(&key) => map.text(&key).insert(0, &text)?,
            value => map.set(&key, value)?,
        }
    }
    Ok(())
}
