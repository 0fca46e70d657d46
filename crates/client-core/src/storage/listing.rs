//! The stored copy of a workspace's listing. It is a cache: losing it costs one full listing from the relay.
//!
//! Digests do not compress, so the row omits those that the copies' acknowledgements repeat. A digest that is derived wrongly shows as
//! a difference on the next connection.
//!
//! ```text
//! listing = bytes cursor, entries    each value is a byte for whether the digest is omitted, and an encoded entry
//! ```

use driftwood_crdt::VersionVector;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::{DocumentName, DocumentState, WorkspaceEntry};

use super::backend::Key;
use super::block;
use super::changes::Changes;
use super::copy::{self, HEAD};
use super::layout::{self, CopyId, LISTINGS};
use super::record::{self, Kind};
use super::view::View;
use crate::driver::Workspace;
use crate::driver::io::Shell;

/// The entries of a listing, and its cursor.
pub type Listing = (Vec<WorkspaceEntry>, Vec<u8>);

fn key(owner: Option<&str>, prefix: &str, relays: &[String]) -> Key {
    Key::new(&[&layout::section(LISTINGS, owner), prefix, &relays.join(" ")])
}

/// Returns the changes that store a workspace's current listing.
pub fn changes<S: Shell>(workspace: &Workspace<S>) -> Changes {
    let (client, prefix, mut changes) = (&workspace.client, &workspace.prefix, Changes::default());
    let is_downloading = workspace.downloads_all();
    let (node, user) = (client.node(), workspace.user.borrow());
    let mut entries = Vec::new();
    for entry in node.workspace_entries(prefix) {
        let is_omitted = if entry.is_stored() {
            entry.listed_digest() == Some(entry.digest())
        } else {
            is_downloading && entry.state() == DocumentState::Live
        };
        let mut stored = entry.clone();
        // The workspace learns of the copies from their heads.
        stored.set_stored(&VersionVector::new());
        if is_omitted {
            stored.set_listed_digest(0);
        }
        let value = [&[is_omitted.into()], &*stored.encode()].concat();
        entries.push((entry.name().as_str().into(), value));
    }
    let mut out = Writer::new();
    out.bytes(node.workspace_cursor(prefix));
    block::write_entries(&mut out, &entries);
    let row = block::pack(Kind::Listing, &out.into_vec());
    let key = key(user.as_deref(), prefix, &client.setup.borrow().relays);
    changes.set_row(key, Some((*row).into()));
    changes
}

/// Reads an owner's listing of a prefix on some relays, unless it is missing or damaged.
pub fn read(
    view: &View<'_>,
    owner: Option<&str>,
    prefix: &str,
    relays: &[String],
) -> Option<Listing> {
    let row = view.row(key(owner, prefix, relays));
    // The heads then arrive together with the row, and it is decoded only once.
    view.scan(&copy::key_prefix(HEAD, owner, prefix), &mut |_, _| {});
    decode(&row.filter(|_| view.is_complete())?.bytes(), &|name| {
        copy::acknowledged(view, &CopyId::new(owner, name)).digest()
    })
}

pub(super) fn decode(row: &[u8], digest_of: &dyn Fn(&DocumentName) -> u64) -> Option<Listing> {
    let mut listing = Vec::new();
    if let (Kind::PlainListing, payload) = record::decode(row).ok()? {
        let mut input = Reader::new(payload);
        while let Ok(name) = input.str() {
            let name = DocumentName::new(name).ok()?;
            listing.push(WorkspaceEntry::decode(name, input.bytes().ok()?).ok()?);
        }
        return Some((listing, Vec::new()));
    }
    let data = block::unpack(Kind::Listing, row).ok()?;
    let mut input = Reader::new(&data);
    let cursor = input.bytes().ok()?.to_vec();
    for (name, value) in block::read_entries(&mut input)? {
        let name = DocumentName::new(str::from_utf8(&name).ok()?).ok()?;
        let mut entry = WorkspaceEntry::decode(name, value.get(1..)?).ok()?;
        if value[0] == 1 {
            entry.set_listed_digest(digest_of(entry.name()));
        }
        listing.push(entry);
    }
    Some((listing, cursor))
}
