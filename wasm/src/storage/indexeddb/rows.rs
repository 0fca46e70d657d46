//! Requests the rows of key ranges, and collects the results.

use js_sys::{Array, Object};
use wasm_bindgen::prelude::*;
use web_sys::{IdbKeyRange, IdbObjectStore, IdbRequest};

use crate::platform::error::Failure;
use crate::platform::host;
use crate::storage::database::Rows;
use crate::storage::indexeddb::failure;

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
    fn set_query(this: &RecordOptions, range: &IdbKeyRange);
    type Record;
    #[wasm_bindgen(method, getter)]
    fn key(this: &Record) -> JsValue;
    #[wasm_bindgen(method, catch, getter)]
    fn value(this: &Record) -> Result<JsValue, JsValue>;
}

/// The keys of a range that is being read.
#[derive(Clone)]
pub(super) enum Keys {
    /// The range has only this key.
    One(JsValue),
    Requested(IdbRequest),
    /// The request for the values returns the keys too.
    Included,
}

/// Requests the keys and the values of each range.
pub(super) fn request_rows(
    store: &IdbObjectStore,
    ranges: &[IdbKeyRange],
) -> Result<Vec<(Keys, IdbRequest)>, Failure> {
    // The records of a frame's `indexedDB` could not be cloned; see `result`.
    let has_records = store.is_instance_of::<IdbObjectStore>()
        && host::member(store, "getAllRecords").is_function();
    let request = |range: &IdbKeyRange| {
        if !range.is_instance_of::<IdbKeyRange>() {
            let key = range.lower()?;
            return store.get(&key).map(|value| (Keys::One(key), value));
        }
        if has_records {
            let options: RecordOptions = Object::new().unchecked_into();
            options.set_query(range);
            let records = (store.unchecked_ref::<RecordStore>()).get_all_records(&options)?;
            return Ok((Keys::Included, records));
        }
        let keys = Keys::Requested(store.get_all_keys_with_key(range)?);
        Ok((keys, store.get_all_with_key(range)?))
    };
    let requests: Result<_, JsValue> = ranges.iter().map(request).collect();
    requests.map_err(|error| failure(&error))
}

pub(super) fn rows(requests: &[(Keys, IdbRequest)]) -> Result<Rows, Failure> {
    let mut rows = Vec::new();
    for (keys, values) in requests {
        let values = result(values)?;
        match keys {
            Keys::One(_) if values.is_undefined() => {}
            Keys::One(key) => rows.push((key.clone(), values.into())),
            Keys::Requested(keys) => rows.extend(result(keys)?.iter().zip(values.iter())),
            Keys::Included => {
                for record in values.iter().map(JsCast::unchecked_into::<Record>) {
                    let value = record.value().map_err(|error| failure(&error))?;
                    rows.push((record.key(), value));
                }
            }
        }
    }
    Ok(rows)
}

/// The result of a request. One from a frame's `indexedDB` is cloned, because its values would fail `instanceof`.
pub(super) fn result(request: &IdbRequest) -> Result<Array, Failure> {
    let mut result = request.result();
    if !request.is_instance_of::<IdbRequest>() {
        result = result.and_then(|value| structured_clone(&value));
    }
    result
        .map(JsCast::unchecked_into)
        .map_err(|error| failure(&error))
}
