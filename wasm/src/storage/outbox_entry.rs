//! The stored form of an outbox entry.

use driftwood_client_core::account::Destination;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::DocumentName;
use wasm_bindgen::JsValue;

use crate::storage::record::{self, Kind};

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

/// Encodes the entry of many documents.
pub(crate) fn encode_batch(names: &[DocumentName], entry: &Destination) -> Vec<u8> {
    let mut out = Writer::new();
    out.bytes(&encode(entry));
    for name in names {
        out.str(name.as_str());
    }
    record::encode(Kind::Batch, &out.into_vec())
}

pub(crate) fn decode_batch(value: &JsValue) -> Option<(Vec<DocumentName>, Destination)> {
    let bytes = crate::storage::layout::bytes_of(value)?;
    let (Kind::Batch, payload) = record::decode(&bytes).ok()? else {
        return None;
    };
    let (mut input, mut names) = (Reader::new(payload), Vec::new());
    let entry = from_bytes(input.bytes().ok()?)?;
    while let Ok(name) = input.str() {
        names.push(DocumentName::new(name).ok()?);
    }
    Some((names, entry))
}
