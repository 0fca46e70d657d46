//! Converts between document values and JSON.

use driftwood_crdt::Value;
use serde_json::Value as Json;

/// Converts a value to JSON. Bytes become an array of numbers, and numbers that are not finite become `null`.
pub fn from_value(value: &Value) -> Json {
    serde_json::to_value(value).expect("all keys are strings")
}

/// Converts JSON to a value. Unlike deserializing a [`Value`], it cannot fail: an integer beyond `i64` becomes a float, as in JavaScript.
pub fn to_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(number) => match number.as_i64() {
            Some(whole) => Value::Int(whole),
            None => Value::Float(number.as_f64().unwrap_or_default()),
        },
        Json::String(text) => Value::String(text.clone()),
        Json::Array(values) => Value::List(values.iter().map(to_value).collect()),
        Json::Object(values) => Value::Map(
            values
                .iter()
                .map(|(key, value)| (key.clone(), to_value(value)))
                .collect(),
        ),
    }
}
