//! Converts between document values and JSON.

use driftwood_crdt::Value;

/// Converts a document value to JSON. Bytes become an array of numbers, and non-finite numbers become `null`.
pub(crate) fn from_value(value: &Value) -> serde_json::Value {
    serde_json::to_value(value).expect("all keys are strings")
}

/// Converts JSON to a document value. Integers that do not fit in an `i64` become floats.
pub(crate) fn to_value(json: &serde_json::Value) -> Value {
    use serde_json::Value as Json;
    match json {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(number) => number.as_i64().map_or_else(
            || Value::Float(number.as_f64().unwrap_or_default()),
            Value::Int,
        ),
        Json::String(text) => text.as_str().into(),
        Json::Array(items) => Value::List(items.iter().map(to_value).collect()),
        Json::Object(fields) => Value::Map(
            fields
                .iter()
                .map(|(key, value)| (key.clone(), to_value(value)))
                .collect(),
        ),
    }
}
