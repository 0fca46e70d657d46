//! Converts the changes since a version to plain JavaScript objects.

use driftwood_crdt::{Difference, Item, ReplicaId, VersionVector};
use js_sys::{Array, Object};
use serde::Serialize;
use wasm_bindgen::{JsCast, JsValue};

use crate::platform::convert::{self, format_dot};
use crate::runtime::document::Document;

/// Returns the changes since a version as a flat array: `[complete, handle, differences, handle, differences, …]`.
pub(crate) fn to_js(document: &Document, since: &VersionVector) -> Array {
    let found = document.doc.borrow().changes_since(since);
    let mut handles = document.handles.borrow_mut();
    let flat = Array::of1(&found.complete.into());
    for (path, differences) in &found.containers {
        flat.push(&handles.of(path).into());
        let differences: Array = differences.iter().map(one).collect();
        flat.push(&Object::freeze(&differences));
    }
    flat
}

/// A document value that is already converted to JavaScript. Serde passes it through unchanged.
#[derive(Serialize)]
struct Converted(#[serde(with = "serde_wasm_bindgen::preserve")] JsValue);

/// One difference as a plain JavaScript object; see `Difference` in `ts/types.ts`.
#[derive(Default, Serialize)]
struct Plain<'a> {
    r#type: &'a str,
    replica: String,
    time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shown: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Converted>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
}

fn one(difference: &Difference) -> JsValue {
    use Difference as D;
    let converted = |value| Some(Converted(convert::to_js(value)));
    let value_of = |item: &Item| match item {
        Item::Value(value) => Some(Converted(convert::to_js(value))),
        Item::Container(_) => None,
    };
    let mut plain = Plain::default();
    let (kind, by, ms): (_, &ReplicaId, _) = match difference {
        D::Set {
            key,
            item,
            shown,
            by,
            stamp,
        } => {
            (plain.key, plain.shown, plain.value) = (Some(key), Some(*shown), value_of(item));
            ("set", by, stamp.millis())
        }
        D::Deleted { key, by, minute } => {
            plain.key = Some(key);
            ("delete", by, minute.millis())
        }
        D::TextInserted {
            start,
            text,
            by,
            minute,
        } => {
            (plain.at, plain.text) = (Some(start.utf16 as f64), Some(text));
            ("insert", by, minute.millis())
        }
        D::Removed {
            at,
            count,
            by,
            minute,
        } => {
            (plain.at, plain.count) = (Some(at.utf16 as f64), Some(*count as f64));
            ("remove", by, minute.millis())
        }
        D::Marked {
            start,
            end,
            name,
            value,
            by,
            stamp,
        } => {
            (plain.start, plain.end) = (Some(start.utf16 as f64), Some(end.utf16 as f64));
            (plain.name, plain.value) = (Some(name), converted(value));
            ("mark", by, stamp.millis())
        }
        D::Inserted {
            index,
            item,
            by,
            minute,
        } => {
            (plain.at, plain.value) = (Some(*index as f64), value_of(item));
            ("insert", by, minute.millis())
        }
        D::Moved { index, by, stamp } => {
            plain.at = Some(*index as f64);
            ("move", by, stamp.millis())
        }
        D::Added { value, by, stamp } => {
            plain.value = converted(value);
            ("add", by, stamp.millis())
        }
        D::TakenOut { value, by, minute } => {
            plain.value = converted(value);
            ("delete", by, minute.millis())
        }
        D::Counted { by, minute } => ("count", by, minute.millis()),
        D::NodeCreated { node, by, minute } => {
            plain.node = Some(format_dot(*node));
            ("create", by, minute.millis())
        }
        D::NodeMoved { node, by, stamp } => {
            plain.node = Some(format_dot(*node));
            ("move", by, stamp.millis())
        }
        D::NodeDeleted { node, by, minute } => {
            plain.node = Some(format_dot(*node));
            ("delete", by, minute.millis())
        }
        _ => return JsValue::UNDEFINED,
    };
    (plain.r#type, plain.replica, plain.time) = (kind, by.to_string(), ms as f64);
    Object::freeze(convert::serialize(&plain).unchecked_ref::<Object>()).into()
}
