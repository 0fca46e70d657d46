//! Reads options and messages from JavaScript objects. Deserialising with serde would add its error messages to the module, and
//! with them 7 KB of float formatting.

use js_sys::Array;
use wasm_bindgen::{JsCast, JsValue};

use crate::platform::error::Failure;
use crate::platform::host;
use driftwood_client_core::code;

/// A type that can be read from a JavaScript value.
pub(crate) trait FromJs: Sized {
    /// Returns `None` if the value has another shape.
    fn from_js(value: &JsValue) -> Option<Self>;
}

impl FromJs for String {
    fn from_js(value: &JsValue) -> Option<Self> {
        value.as_string()
    }
}

impl FromJs for bool {
    fn from_js(value: &JsValue) -> Option<Self> {
        value.as_bool()
    }
}

impl FromJs for f64 {
    fn from_js(value: &JsValue) -> Option<Self> {
        value.as_f64()
    }
}

impl FromJs for Vec<String> {
    fn from_js(value: &JsValue) -> Option<Self> {
        let mut strings = Self::new();
        for item in value.dyn_ref::<Array>()?.iter() {
            strings.push(item.as_string()?);
        }
        Some(strings)
    }
}

impl<T: FromJs> FromJs for Option<T> {
    fn from_js(value: &JsValue) -> Option<Self> {
        if value.is_undefined() || value.is_null() {
            return Some(None);
        }
        T::from_js(value).map(Some)
    }
}

/// Reads a property. Returns `None` if it has another shape.
pub(crate) fn field<T: FromJs>(object: &JsValue, name: &str) -> Option<T> {
    T::from_js(&host::member(object, name))
}

/// Reads a property of an argument.
///
/// # Errors
/// `INVALID_ARGUMENT` if it has another shape.
pub(crate) fn option<T: FromJs>(options: &JsValue, name: &str) -> Result<T, Failure> {
    field(options, name).ok_or_else(|| wrong_type(name))
}

/// Reads an argument.
///
/// # Errors
/// `INVALID_ARGUMENT` if it has another shape.
#[allow(clippy::needless_pass_by_value, reason = "exports own their arguments")]
pub(crate) fn argument<T: FromJs>(value: JsValue, name: &str) -> Result<T, Failure> {
    T::from_js(&value).ok_or_else(|| wrong_type(name))
}

fn wrong_type(name: &str) -> Failure {
    Failure::new(code::INVALID_ARGUMENT, format!("{name} has the wrong type"))
}
