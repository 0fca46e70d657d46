//! The stored copy of a workspace's listing. It is a cache: losing it costs one full listing from the relay.

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::{DocumentName, WorkspaceEntry};
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;
use crate::storage::database::only;
use crate::storage::layout::bytes_of;
use crate::storage::record::{self, Kind};
use crate::storage::store::Store;

pub(crate) fn encode<'a>(
    entries: impl Iterator<Item = &'a WorkspaceEntry>,
    cursor: &[u8],
) -> Vec<u8> {
    let mut out = Writer::new();
    for entry in entries {
        out.bytes(entry.name().as_str().as_bytes());
        out.bytes(&entry.encode());
    }
    // An empty name ends the entries.
    out.bytes(&[]);
    out.bytes(cursor);
    record::encode(Kind::Listing, &out.into_vec())
}

/// Reads a workspace's stored list of documents, unless it is missing or damaged.
pub(crate) async fn read(
    store: &Store,
    key: &JsValue,
) -> Result<Option<(Vec<WorkspaceEntry>, Vec<u8>)>, Failure> {
    let rows = store.database().read(&[only(key)]).await?;
    Ok(rows
        .first()
        .and_then(|(_, value)| decode(&bytes_of(value)?)))
}

pub(super) fn decode(bytes: &[u8]) -> Option<(Vec<WorkspaceEntry>, Vec<u8>)> {
    let (Kind::Listing, payload) = record::decode(bytes).ok()? else {
        return None;
    };
    let (mut input, mut listing) = (Reader::new(payload), Vec::new());
    while let Ok(name @ [_, ..]) = input.bytes() {
        let name = DocumentName::new(std::str::from_utf8(name).ok()?).ok()?;
        listing.push(WorkspaceEntry::decode(name, input.bytes().ok()?).ok()?);
    }
    Some((listing, input.bytes().unwrap_or_default().to_vec()))
}
