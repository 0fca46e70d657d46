//! Requests the rows of key ranges, and collects the results.

use js_sys::Array;
use wasm_bindgen::prelude::*;
use web_sys::{IdbFactory, IdbKeyRange, IdbObjectStore, IdbRequest};

use crate::platform::error::Failure;
use crate::platform::host;
use crate::storage::database::Rows;
use crate::storage::indexeddb::failure;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(catch, js_name = structuredClone)]
    fn structured_clone(value: &JsValue) -> Result<JsValue, JsValue>;
}

/// The keys of a range that is being read.
#[derive(Clone)]
pub(super) enum Keys {
    /// The range has only this key.
    One(JsValue),
    Requested(IdbRequest),
}

/// Requests the keys and the values of each range.
pub(super) fn request_rows(
    store: &IdbObjectStore,
    ranges: &[IdbKeyRange],
) -> Result<Vec<(Keys, IdbRequest)>, Failure> {
    let factory: IdbFactory = host::global("indexedDB").unchecked_into();
    let request = |range: &IdbKeyRange| {
        let first = range.lower()?;
        if factory.cmp(&first, &range.upper()?)? == 0 {
            return Ok((Keys::One(first), store.get(range)?));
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
