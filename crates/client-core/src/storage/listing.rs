//! The stored copy of a workspace's listing. It is a cache: losing it costs one full listing from the relay.

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::{DocumentName, WorkspaceEntry};

use super::backend::Key;
use super::block;
use super::layout::{self, LISTINGS};
use super::record::{self, Kind};
use super::view::View;

/// Returns the key of an owner's listing of a prefix on some relays.
pub fn key(owner: Option<&str>, prefix: &str, relays: &[String]) -> Key {
    Key::new(&[&layout::section(LISTINGS, owner), prefix, &relays.join(" ")])
}

/// Encodes a listing's row.
pub fn encode<'a>(entries: impl Iterator<Item = &'a WorkspaceEntry>) -> Vec<u8> {
    let mut out = Writer::new();
    for entry in entries {
        out.str(entry.name().as_str());
        out.bytes(&entry.encode());
    }
    block::pack(Kind::Listing, &out.into_vec())
}

/// Reads a listing, unless it is missing or damaged.
pub fn read(view: &View<'_>, key: &Key) -> Option<Vec<WorkspaceEntry>> {
    decode(&view.row(key.clone())?.bytes())
}

pub(super) fn decode(row: &[u8]) -> Option<Vec<WorkspaceEntry>> {
    let data = match record::decode(row).ok()? {
        (Kind::PlainListing, payload) => payload.to_vec(),
        _ => block::unpack(Kind::Listing, row).ok()?,
    };
    let (mut input, mut listing) = (Reader::new(&data), Vec::new());
    while let Ok(name) = input.str() {
        let name = DocumentName::new(name).ok()?;
        listing.push(WorkspaceEntry::decode(name, input.bytes().ok()?).ok()?);
    }
    Some(listing)
}
