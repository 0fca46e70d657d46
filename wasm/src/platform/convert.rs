//! Converts values between Rust and JavaScript. Document values bypass serde, so that results are frozen and an error
//! names the part that cannot be stored.

use driftwood_crdt::limits::DEPTH_MAX;
use driftwood_crdt::{Dot, ReplicaId, Value};
use js_sys::{Array, BigInt, JsString, Object, Reflect, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const SAFE: i64 = (1 << 53) - 1;

/// Converts a JavaScript string, which must not contain a lone surrogate.
///
/// # Errors
/// `SPLIT_SURROGATE`.
pub(crate) fn string(js: &JsString) -> Result<String, Failure> {
    let text = String::from(js);
    // The conversion turns a lone surrogate into U+FFFD. The validity check in JavaScript is slow, so it runs only if that
    // character occurs. `str::contains` is avoided because it adds 1 KB of WebAssembly.
    let replaced = text.chars().any(|c| c == char::REPLACEMENT_CHARACTER);
    if replaced && !js.is_valid_utf16() {
        return Err(Failure::new(
            "SPLIT_SURROGATE",
            "the text contains half a surrogate pair",
        ));
    }
    Ok(text)
}

/// Converts a JavaScript value to a document value.
///
/// # Errors
/// `INVALID_VALUE` for functions, symbols, class instances and `undefined`, and if a getter or proxy throws. `LIMIT_DEPTH` if the
/// value is nested too deeply or is cyclic. `SPLIT_SURROGATE` for a lone surrogate.
pub(crate) fn value(js: &JsValue) -> Result<Value, Failure> {
    nested(js, 0)
}

/// Converts a JavaScript number: a safe integer becomes `Value::Int`, and any other number `Value::Float`.
pub(crate) fn number(number: f64) -> Value {
    let whole = number as i64;
    let exact = number.fract() == 0.0 && number.abs() <= SAFE as f64;
    // -0 must stay a float, because as an integer it would be read back as 0.
    let negative_zero = whole == 0 && number.is_sign_negative();
    if exact && !negative_zero {
        Value::Int(whole)
    } else {
        Value::Float(number)
    }
}

fn nested(js: &JsValue, depth: usize) -> Result<Value, Failure> {
    if depth > DEPTH_MAX {
        return Err(Failure::new(
            "LIMIT_DEPTH",
            "the value is nested deeper than 64 levels",
        ));
    }
    if let Some(text) = js.dyn_ref::<JsString>() {
        return string(text).map(Value::String);
    }
    if let Some(number) = js.as_f64() {
        return Ok(self::number(number));
    }
    if let Some(flag) = js.as_bool() {
        return Ok(Value::Bool(flag));
    }
    if js.is_null() {
        return Ok(Value::Null);
    }
    // Read the prototype first, because this call catches exceptions. A revoked proxy throws on every operation.
    let prototype = js.is_object().then(|| prototype_of(js)).transpose()?;
    if let Some(array) = js.dyn_ref::<Array>() {
        let items = array.iter().enumerate();
        let values: Result<_, _> = items
            .map(|(index, item)| part(&item, depth, &|| index.to_string()))
            .collect();
        return values.map(Value::List);
    }
    if let Some(bytes) = js.dyn_ref::<Uint8Array>() {
        return Ok(Value::Bytes(bytes.to_vec()));
    }
    if js.is_bigint() {
        let number = i64::try_from(js.clone())
            .map_err(|_| Failure::new("INVALID_VALUE", "the bigint does not fit in 64 bits"))?;
        return Ok(Value::Int(number));
    }
    if let Some(prototype) = prototype {
        if is_plain(&prototype)? {
            let mut map = Vec::new();
            let entries = Object::entries_typed::<JsValue>(js.unchecked_ref()).map_err(thrown)?;
            for entry in entries.iter() {
                let entry: Array = entry.unchecked_into();
                let item = entry.get(1);
                // Properties whose value is `undefined` are skipped, as in `JSON.stringify`.
                if !item.is_undefined() {
                    let key = string(&entry.get(0).unchecked_into())?;
                    let value = part(&item, depth, &|| key.clone())?;
                    map.push((key, value));
                }
            }
            return Ok(Value::Map(map.into_iter().collect()));
        }
    }
    Err(Failure::new(
        "INVALID_VALUE",
        "only null, booleans, numbers, bigints, strings, Uint8Array, arrays and plain objects can be \
         stored",
    ))
}

/// Converts a nested value. An error is prefixed with the first eight segments of its path.
fn part(js: &JsValue, depth: usize, name: &dyn Fn() -> String) -> Result<Value, Failure> {
    nested(js, depth + 1).map_err(|mut failure| {
        if depth < 8 {
            failure.message = name() + ": " + &failure.message;
        }
        failure
    })
}

/// Exceptions must be caught at the call. One that unwinds through WebAssembly leaks shadow stack space.
#[allow(
    clippy::needless_pass_by_value,
    reason = "`map_err` passes the error by value"
)]
fn thrown(error: JsValue) -> Failure {
    Failure::thrown("INVALID_VALUE", &error)
}

fn prototype_of(object: &JsValue) -> Result<Object, Failure> {
    Reflect::get_prototype_of(object).map_err(thrown)
}

/// Whether an object with this prototype is a plain object. A class instance is refused, because storing it would lose its class.
fn is_plain(prototype: &Object) -> Result<bool, Failure> {
    // An object from another realm, such as an iframe, has a different `Object.prototype`. Recognise it by its null prototype.
    Ok(prototype.is_null() || prototype_of(prototype)?.is_null())
}

/// Returns a value as a JavaScript number, if it is a float or a safe integer.
pub(crate) fn to_number(value: &Value) -> Option<f64> {
    match *value {
        Value::Int(number) => (number.unsigned_abs() <= SAFE as u64).then_some(number as f64),
        Value::Float(number) => Some(number),
        _ => None,
    }
}

/// Converts a document value to a deeply frozen JavaScript value. Byte arrays are not frozen, because typed arrays cannot be.
pub(crate) fn to_js(value: &Value) -> JsValue {
    match value {
        Value::Null => JsValue::NULL,
        Value::Bool(flag) => (*flag).into(),
        Value::Int(number) => {
            to_number(value).map_or_else(|| BigInt::from(*number).into(), JsValue::from_f64)
        }
        Value::Float(number) => (*number).into(),
        Value::String(text) => text.as_str().into(),
        Value::Bytes(bytes) => Uint8Array::from(&**bytes).into(),
        Value::List(values) => {
            let array: Array = values.iter().map(to_js).collect();
            Object::freeze(&array).into()
        }
        Value::Map(values) => {
            let entries: Array = values
                .iter()
                .map(|(key, value)| Array::of2(&key.as_str().into(), &to_js(value)))
                .collect();
            // Assigning to the key `__proto__` would set the prototype. `Object.fromEntries` creates an ordinary property
            // instead.
            let Ok(object) = Object::from_entries(&entries) else {
                unreachable!("every entry is a key-value pair")
            };
            Object::freeze(&object).into()
        }
    }
}

/// Converts a structured result for JavaScript.
pub(crate) fn serialize(value: &impl serde::Serialize) -> JsValue {
    serde_wasm_bindgen::to_value(value).expect("results hold no 64-bit integers and no maps")
}

/// Reads options or a message from JavaScript.
pub(crate) fn deserialize<T: serde::de::DeserializeOwned>(value: JsValue) -> Result<T, Failure> {
    serde_wasm_bindgen::from_value(value)
        .map_err(|error| Failure::thrown("INVALID_ARGUMENT", &error.into()))
}

/// Formats a dot as the string `replica:seq`, which is the ID that JavaScript sees.
pub(crate) fn format_dot(dot: Dot) -> String {
    format!("{}:{}", dot.replica, dot.seq)
}

/// Parses an ID that [`format_dot`] produced.
pub(crate) fn parse_dot(id: &str) -> Result<Dot, Failure> {
    let parts = id.split_once(':').and_then(|(replica, seq)| {
        let replica = u64::from_str_radix(replica, 16).ok()?;
        Some(Dot::new(ReplicaId::new(replica), seq.parse().ok()?))
    });
    parts.ok_or_else(|| Failure::argument("invalid tree node ID"))
}
