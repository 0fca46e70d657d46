//! The stored form of an outbox entry.

use driftwood_client_core::account::Destination;
use wasm_bindgen::JsValue;

/// The format version of an entry. It is 2 because the outbox was introduced with the second storage layout.
const FORMAT: &str = "2";

pub(crate) fn encode(entry: &Destination) -> Vec<u8> {
    [FORMAT, &entry.grants, &entry.relays, &entry.user]
        .join("\n")
        .into_bytes()
}

pub(crate) fn decode(value: &JsValue) -> Option<Destination> {
    let text = String::from_utf8(crate::storage::layout::bytes_of(value)?).ok()?;
    let mut lines = text.splitn(4, '\n').map(str::to_owned);
    lines.next().filter(|format| format == FORMAT)?;
    Some(Destination {
        grants: lines.next()?,
        relays: lines.next()?,
        user: lines.next()?,
    })
}
