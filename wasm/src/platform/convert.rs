//! Converts values between Rust and JavaScript. Document values bypass serde, so that results are frozen and an error
//! names the part that cannot be stored.

use driftwood_client_core::code;
use driftwood_crdt::limits::{DEPTH_MAX, VALUE_BYTES_MAX};
use driftwood_crdt::{Dot, ReplicaId, Value};
use js_sys::{Array, BigInt, JsString, Object, Reflect, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const SAFE: i64 = (1 << 53) - 1;

/// What `Value::check` counts for each part of a value and for each key, in addition to its text or bytes.
const PART_BYTES: usize = 10;
/// The limit for all values of one call together. It is twice the size of the largest delta that can be sent.
const CALL_BYTES_MAX: usize = 128 << 20;
/// What an `undefined` property counts towards [`CALL_BYTES_MAX`]. It is not stored, but skipping it takes time.
const SKIPPED_BYTES: usize = 32;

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
            code::SPLIT_SURROGATE,
            "the text contains half a surrogate pair",
        ));
    }
    Ok(text)
}

/// Converts a JavaScript value to a document value.
///
/// # Errors
/// `INVALID_VALUE` for functions, symbols, class instances and `undefined`, and if a getter or proxy throws. `LIMIT_DEPTH` if the
/// value is nested too deeply or is cyclic. `LIMIT_VALUE` if it is too large. `SPLIT_SURROGATE` for a lone surrogate.
pub(crate) fn value(js: &JsValue) -> Result<Value, Failure> {
    Converter::new().value(js)
}

/// Converts a value that is looked up in a set. Returns `None` if it is too large to be in one.
///
/// # Errors
/// As [`value`], except for `LIMIT_VALUE`.
pub(crate) fn set_element(js: &JsValue) -> Result<Option<Value>, Failure> {
    // The limit for a peer's value applies to its encoding, in which a part can take a single byte.
    let mut converter = Converter {
        part_bytes: 1,
        ..Converter::new()
    };
    match converter.value(js) {
        Err(failure) if failure.code == code::LIMIT_VALUE => Ok(None),
        result => result.map(Some),
    }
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

/// Converts the values of one call, and stops as soon as they exceed a size limit. A value that refers to the same object
/// many times is small in JavaScript, but can be exponentially larger here.
pub(crate) struct Converter {
    /// The depth of the values to which [`VALUE_BYTES_MAX`] applies.
    value_depth: usize,
    part_bytes: usize,
    value_bytes: usize,
    call_bytes: usize,
}

impl Converter {
    pub(crate) fn new() -> Self {
        Self {
            value_depth: 0,
            part_bytes: PART_BYTES,
            value_bytes: 0,
            call_bytes: 0,
        }
    }

    /// Converts one of the call's values; see [`value`].
    pub(crate) fn value(&mut self, js: &JsValue) -> Result<Value, Failure> {
        self.value_depth = 0;
        self.nested(js, 0)
    }

    /// Converts an object whose properties are separate values, such as the attributes of a text.
    pub(crate) fn properties(&mut self, js: &JsValue) -> Result<Value, Failure> {
        self.record(js, 0)
    }

    /// As [`Self::properties`], if `depth` further levels of objects hold separate values too.
    pub(crate) fn record(&mut self, js: &JsValue, depth: usize) -> Result<Value, Failure> {
        self.value_depth = depth.saturating_add(1);
        self.nested(js, 0)
    }

    /// Counts bytes towards the limits of the current value and of the call.
    fn count(&mut self, in_value: usize, in_call: usize) -> Result<(), Failure> {
        self.value_bytes = self.value_bytes.saturating_add(in_value);
        self.call_bytes = self.call_bytes.saturating_add(in_call);
        let message = if self.value_bytes > VALUE_BYTES_MAX {
            "the value exceeds the limit of 512 KiB; split it, or store it as an attachment"
        } else if self.call_bytes > CALL_BYTES_MAX {
            "the values of this call exceed 128 MiB; write them in several calls"
        } else {
            return Ok(());
        };
        Err(Failure::new(code::LIMIT_VALUE, message))
    }

    fn count_stored(&mut self, bytes: usize) -> Result<(), Failure> {
        self.count(bytes, bytes)
    }

    fn nested(&mut self, js: &JsValue, depth: usize) -> Result<Value, Failure> {
        if depth > DEPTH_MAX {
            return Err(Failure::new(
                code::LIMIT_DEPTH,
                "the value is nested deeper than 64 levels",
            ));
        }
        if depth <= self.value_depth {
            self.value_bytes = 0;
        }
        self.count_stored(self.part_bytes)?;
        if let Some(text) = js.dyn_ref::<JsString>() {
            // The UTF-16 length is a lower bound that needs no copy. The engine checks the exact size.
            self.count_stored(text.length() as usize)?;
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
                .map(|(index, item)| self.part(&item, depth, &|| index.to_string()))
                .collect();
            return values.map(Value::List);
        }
        if let Some(bytes) = js.dyn_ref::<Uint8Array>() {
            self.count_stored(bytes.length() as usize)?;
            return Ok(Value::Bytes(bytes.to_vec()));
        }
        if js.is_bigint() {
            let number = i64::try_from(js.clone()).map_err(|_| {
                Failure::new(code::INVALID_VALUE, "the bigint does not fit in 64 bits")
            })?;
            return Ok(Value::Int(number));
        }
        match prototype {
            Some(prototype) if is_plain(&prototype)? => self.object(js.unchecked_ref(), depth),
            _ => Err(Failure::new(
                code::INVALID_VALUE,
                "only null, booleans, numbers, bigints, strings, Uint8Array, arrays and plain objects can be \
                 stored",
            )),
        }
    }

    fn object(&mut self, object: &Object, depth: usize) -> Result<Value, Failure> {
        let mut map = Vec::new();
        let entries = Object::entries_typed::<JsValue>(object).map_err(thrown)?;
        for entry in entries.iter() {
            let entry: Array = entry.unchecked_into();
            let item = entry.get(1);
            // Properties whose value is `undefined` are skipped, as in `JSON.stringify`.
            if item.is_undefined() {
                self.count(0, SKIPPED_BYTES)?;
                continue;
            }
            let key = string(&entry.get(0).unchecked_into())?;
            let bytes = key.len() + self.part_bytes;
            self.count(if depth < self.value_depth { 0 } else { bytes }, bytes)?;
            let value = self.part(&item, depth, &|| key.clone())?;
            map.push((key, value));
        }
        Ok(Value::Map(map.into_iter().collect()))
    }

    /// Converts a nested value. An error is prefixed with the first eight segments of its path.
    fn part(
        &mut self,
        js: &JsValue,
        depth: usize,
        name: &dyn Fn() -> String,
    ) -> Result<Value, Failure> {
        self.nested(js, depth + 1).map_err(|mut failure| {
            if depth < 8 {
                failure.message = name() + ": " + &failure.message;
            }
            failure
        })
    }
}

/// Exceptions must be caught at the call. One that unwinds through WebAssembly leaks shadow stack space.
#[allow(
    clippy::needless_pass_by_value,
    reason = "`map_err` passes the error by value"
)]
fn thrown(error: JsValue) -> Failure {
    Failure::thrown(code::INVALID_VALUE, &error)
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
