//! Conversions between document values and JSON.

use std::io;

use driftwood_crdt::{Doc, ItemRef, Kind, Value};
use serde::{Serialize, Serializer};
use serde_json::Value as Json;

/// Converts a value to JSON. Bytes become an array of numbers.
pub fn from_value(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(value) => Json::from(*value),
        Value::Int(value) => Json::from(*value),
        Value::Float(value) => Json::from(*value),
        Value::String(value) => Json::from(value.as_str()),
        Value::Bytes(bytes) => Json::from(bytes.as_slice()),
        Value::List(values) => values.iter().map(from_value).collect(),
        Value::Map(values) => Json::Object(
            values
                .iter()
                .map(|(key, value)| (key.clone(), from_value(value)))
                .collect(),
        ),
    }
}

/// Converts JSON to a value.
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

/// Writes a document as one line of JSON, equal to [`from_value`] of [`Doc::to_value`].
///
/// It builds no JSON tree, which takes 32 bytes for each byte of a binary value.
pub(crate) fn write_document(doc: &Doc, mut out: impl io::Write) -> io::Result<()> {
    let root = Borrowed(ItemRef::Container(doc.top().into(), Kind::Map));
    serde_json::to_writer(&mut out, &root)?;
    out.write_all(b"\n")
}

/// The length of [`write_document`]'s output.
pub(crate) fn document_len(doc: &Doc) -> u64 {
    let mut length = ByteCount(0);
    write_document(doc, &mut length).expect("all keys are strings");
    length.0 as u64
}

/// Serializes a value or container directly from the document. Only text and tree containers are copied first, one at a time.
struct Borrowed<'a>(ItemRef<'a>);

impl Serialize for Borrowed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            ItemRef::Value(value) => value.serialize(out),
            ItemRef::Container(node, Kind::Map) => {
                let entries = node.as_map().items().into_iter();
                out.collect_map(entries.map(|(key, item)| (key, Self(item))))
            }
            ItemRef::Container(node, Kind::List) => {
                out.collect_seq(node.as_list().items().map(Self))
            }
            ItemRef::Container(node, Kind::Set) => out.collect_seq(node.as_set().iter()),
            item => item.to_value().serialize(out),
        }
    }
}

struct ByteCount(usize);

impl io::Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streamed_json_equals_json_built_in_memory() -> anyhow::Result<()> {
        let mut doc = Doc::new(driftwood_crdt::ReplicaId::new(1));
        let mut edit = doc.edit(0);
        for kind in Kind::ALL {
            edit.map("empty").create(&format!("{kind:?}"), kind)?;
        }
        for value in [
            Value::Bytes(vec![0, 255]),
            Value::Float(f64::NAN),
            Value::Float(1.0),
            Value::Int(-7),
            to_value(&serde_json::json!({ "é": [null], "a": true })),
        ] {
            edit.list("list").insert(0, value.clone())?;
            edit.set("set").add(value)?;
        }
        edit.list("list").insert_map(0)?;
        edit.text("text").insert(0, "\"quoted\"\n")?;
        edit.counter("counter").add(3)?;
        edit.tree("tree").create(None, 0)?;
        drop(edit);
        let mut text = Vec::new();
        write_document(&doc, &mut text)?;
        assert_eq!(document_len(&doc), text.len() as u64);
        assert_eq!(
            String::from_utf8(text)?,
            format!("{}\n", from_value(&doc.to_value()))
        );
        Ok(())
    }
}
