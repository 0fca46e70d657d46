//! Converts keys, values and results between the storage layer and JavaScript.

use std::any::Any;
use std::rc::Rc;

use driftwood_client_core::storage::backend::{self, HostValue, Key, Part, Row, Value};
use driftwood_client_core::storage::removal::{self, Removal};
use js_sys::{Array, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::platform::fields::field;
use crate::platform::locks;

struct Js(JsValue);

impl HostValue for Js {
    fn to_bytes(&self) -> Vec<u8> {
        match self.0.dyn_ref::<Uint8Array>() {
            Some(bytes) => bytes.to_vec(),
            None => self.0.as_string().unwrap_or_default().into_bytes(),
        }
    }

    fn convert_view(&self, revision: &[u8], version: &[u8]) -> Option<Value> {
        let row = self.0.dyn_ref::<Array>()?;
        let converted = Array::of2(&Uint8Array::from(version), &row.get(1));
        (row.get(0).as_string()?.as_bytes() == revision).then(|| value_from_js(converted.into()))
    }
}

pub(crate) fn value_from_js(value: JsValue) -> Value {
    Value::Host(Rc::new(Js(value)))
}

pub(crate) fn value_to_js(value: &Value) -> JsValue {
    if let Value::Host(value) = value
        && let Some(Js(value)) = (&**value as &dyn Any).downcast_ref()
    {
        return value.clone();
    }
    Uint8Array::from(&*value.bytes()).into()
}

pub(crate) fn key_to_js(key: &Key) -> JsValue {
    let part = |part: &Part| match part {
        Part::Number(number) => JsValue::from(*number as f64),
        Part::Text(text) => JsValue::from(&**text),
        // In IndexedDB keys, an array sorts after all numbers and strings.
        Part::End => Array::new().into(),
    };
    key.0.iter().map(part).collect::<Array>().into()
}

#[allow(clippy::cast_sign_loss, reason = "no key has a negative number")]
pub(crate) fn key_from_js(key: &JsValue) -> Key {
    let part = |part: JsValue| match part.as_f64() {
        Some(number) => Part::Number(number as u64),
        None if Array::is_array(&part) => Part::End,
        None => Part::Text(part.as_string().unwrap_or_default().into()),
    };
    Key(key.unchecked_ref::<Array>().iter().map(part).collect())
}

pub(super) fn row(key: Key, value: JsValue) -> Row {
    // Version 0.1 stored the entries of the removal log as objects.
    let entry = || {
        Some(Removal {
            all: field(&value, "all")?,
            copies: field(&value, "copies")?,
            is_discard: field(&value, "is_discard")?,
            is_eviction: false,
            plan: None,
        })
    };
    match (key.text(0) == removal::SECTION).then(entry).flatten() {
        Some(removal) => (key, (*removal.encode()).into()),
        None => (key, value_from_js(value)),
    }
}

pub(super) fn lock_result(result: locks::LockResult) -> backend::LockResult {
    match result {
        locks::LockResult::Held(lock) => backend::LockResult::Held(Box::new(lock)),
        locks::LockResult::Busy => backend::LockResult::Busy,
        locks::LockResult::Unsupported => backend::LockResult::Unsupported,
    }
}
