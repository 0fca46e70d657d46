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
    from_bytes(&crate::storage::layout::bytes_of(value)?)
}

pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Destination> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut lines = text.splitn(4, '\n').map(str::to_owned);
    lines.next().filter(|format| format == FORMAT)?;
    Some(Destination {
        grants: lines.next()?,
        relays: lines.next()?,
        user: lines.next()?,
    })
}
