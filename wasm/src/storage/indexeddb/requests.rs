//! Makes the requests of a transaction, and collects their results.
//!
//! The commits lie in an object store of their own, whose key generator numbers them. A tab thus appends without reading.

use std::rc::Rc;

use driftwood_client_core::storage::backend::{COMMITS, Fetched, Key, Part, Range, Value, Write};
use js_sys::{Array, Object, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::{IdbKeyRange, IdbObjectStore, IdbRequest};

use crate::platform::error::Failure;
use crate::platform::host;
use crate::storage::indexeddb::failure;
use crate::storage::rows::{self, key_from_js, key_to_js, value_to_js};

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(catch, js_name = structuredClone)]
    fn structured_clone(value: &JsValue) -> Result<JsValue, JsValue>;

    // web-sys offers `getAllRecords` only with its unstable APIs enabled.
    type RecordStore;
    #[wasm_bindgen(method, catch, js_name = getAllRecords)]
    fn get_all_records(this: &RecordStore, options: &RecordOptions) -> Result<IdbRequest, JsValue>;
    type RecordOptions;
    #[wasm_bindgen(method, setter)]
    fn set_query(this: &RecordOptions, range: &JsValue);
    type Record;
    #[wasm_bindgen(method, getter)]
    fn key(this: &Record) -> JsValue;
    #[wasm_bindgen(method, catch, getter)]
    fn value(this: &Record) -> Result<JsValue, JsValue>;
}

/// The result type of a range's last request.
enum Shape {
    /// The value of its only key.
    Value,
    Keys,
    /// The values, whose keys the other request returns.
    Values(IdbRequest),
    Records,
    /// The number of the commit that was appended with these bytes.
    Appended(Rc<[u8]>),
}

/// A range that is being read.
pub(super) struct Reading {
    range: Range,
    shape: Shape,
    pub(super) request: IdbRequest,
}

/// The object stores of a transaction.
#[derive(Clone)]
pub(super) struct Stores {
    pub(super) rows: IdbObjectStore,
    pub(super) commits: IdbObjectStore,
}

impl Stores {
    /// The store that has a range, and the query for it. A bare key is cheaper than a range.
    fn locate(&self, range: &Range) -> Result<(&IdbObjectStore, JsValue), JsValue> {
        if range.lower.text(0) == COMMITS {
            let first = range.lower.number(1).unwrap_or(0) as f64;
            let last = range.upper.number(1).unwrap_or(u64::MAX) as f64;
            let query = IdbKeyRange::bound(&first.into(), &last.into())?;
            return Ok((&self.commits, query.into()));
        }
        let mut query = key_to_js(&range.lower);
        if range.lower != range.upper {
            query = IdbKeyRange::bound(&query, &key_to_js(&range.upper))?.into();
        }
        Ok((&self.rows, query))
    }

    pub(super) fn read(&self, ranges: &[Range]) -> Result<Vec<Reading>, Failure> {
        // The records of a frame's `indexedDB` could not be cloned; see `result`.
        let has_records = self.rows.is_instance_of::<IdbObjectStore>()
            && host::member(&self.rows, "getAllRecords").is_function();
        let read = |range: &Range| {
            let (store, query) = self.locate(range)?;
            let (shape, request) = if !range.with_values {
                (Shape::Keys, store.get_all_keys_with_key(&query)?)
            } else if Array::is_array(&query) {
                (Shape::Value, store.get(&query)?)
            } else if has_records {
                let options: RecordOptions = Object::new().unchecked_into();
                options.set_query(&query);
                let store = store.unchecked_ref::<RecordStore>();
                (Shape::Records, store.get_all_records(&options)?)
            } else {
                let keys = store.get_all_keys_with_key(&query)?;
                (Shape::Values(keys), store.get_all_with_key(&query)?)
            };
            Ok(Reading {
                range: range.clone(),
                shape,
                request,
            })
        };
        let readings: Result<_, JsValue> = ranges.iter().map(read).collect();
        readings.map_err(|error| failure(&error))
    }

    /// Queues writes, and aborts the transaction if one is refused. The result gives the last appended commit, without another request.
    pub(super) fn write(&self, writes: &[Write]) -> Result<Option<Reading>, Failure> {
        let mut appended = None;
        for write in writes {
            let request = match write {
                Write::Put(key, value) => {
                    self.rows.put_with_key(&value_to_js(value), &key_to_js(key))
                }
                Write::Delete(range) => self.locate(range).and_then(|it| it.0.delete(&it.1)),
                Write::Append(bytes) => self.commits.add(&Uint8Array::from(&**bytes)),
            };
            let request = request.map_err(|error| {
                let _ = self.rows.transaction().abort();
                failure(&error)
            })?;
            if let Write::Append(bytes) = write {
                appended = Some(Reading {
                    range: Range::numbered_from(COMMITS, 0),
                    shape: Shape::Appended(bytes.clone()),
                    request,
                });
            }
        }
        Ok(appended)
    }
}

/// Converts a key of either object store.
#[allow(clippy::cast_sign_loss, reason = "commits are numbered from 1")]
pub(super) fn stored_key(key: &JsValue) -> Key {
    match key.as_f64() {
        Some(number) => Key::new(&[COMMITS]).with(Part::Number(number as u64)),
        None => key_from_js(key),
    }
}

pub(super) fn collect(readings: &[Reading]) -> Result<Fetched, Failure> {
    let mut fetched = Fetched::new();
    for reading in readings {
        let (results, mut found) = (result(&reading.request)?, Vec::new());
        let mut range = reading.range.clone();
        let mut add = |key: JsValue, value| found.push(rows::row(stored_key(&key), value));
        match &reading.shape {
            Shape::Appended(bytes) => {
                range.lower = stored_key(&results);
                found.push((range.lower.clone(), Value::Bytes(bytes.clone())));
            }
            Shape::Value if results.is_undefined() => {}
            Shape::Value => add(key_to_js(&reading.range.lower), results.into()),
            Shape::Keys => results.iter().for_each(|key| add(key, JsValue::UNDEFINED)),
            Shape::Values(keys) => {
                (result(keys)?.iter().zip(results.iter())).for_each(|(key, value)| add(key, value));
            }
            Shape::Records => {
                for record in results.iter().map(JsCast::unchecked_into::<Record>) {
                    add(record.key(), record.value().map_err(|it| failure(&it))?);
                }
            }
        }
        fetched.push((range, found));
    }
    Ok(fetched)
}

/// The result of a request. One from a frame's `indexedDB` is cloned, because its values would fail `instanceof`.
fn result(request: &IdbRequest) -> Result<Array, Failure> {
    let mut result = request.result();
    if !request.is_instance_of::<IdbRequest>() {
        result = result.and_then(|value| structured_clone(&value));
    }
    result
        .map(JsCast::unchecked_into)
        .map_err(|error| failure(&error))
}
