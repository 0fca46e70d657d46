//! The stored copy of a workspace's listing. It is a cache: losing it costs one full listing from the relay.
//!
//! Digests do not compress, so a row omits those that the copies' acknowledgements repeat. A digest that is derived wrongly shows as
//! a difference on the next connection.
//!
//! A listing with fields is large, so its entries are in numbered parts, which follow its first row and have the same layout.
//!
//! ```text
//! listing = bytes cursor, byte is filled, str selection, entries
//! value   = byte form, bytes entry, fields
//! ```

use driftwood_crdt::VersionVector;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::{DocumentName, DocumentState, WorkspaceEntry};

use super::backend::{Key, Part, Range, Write};
use super::block::{self, Entry};
use super::changes::Changes;
use super::copy::{self, HEAD};
use super::layout::{self, CopyId, LISTINGS};
use super::record::{self, Kind};
use super::view::View;
use crate::driver::io::{FoundListing, Shell};
use crate::driver::{Workspace, part_of};

/// The forms of a value. A digest is never omitted beside fields, which would then pass for those of a later version.
const PLAIN: u8 = 0;
const OMITS_DIGEST: u8 = 1;
const HAS_FIELDS: u8 = 2;
const HAS_FIELDS_OF_COPY: u8 = 3;
/// A transaction ends after this many bytes, so that compressing them does not block the page.
const TRANSACTION_BYTES: usize = 256 << 10;

fn key(owner: Option<&str>, prefix: &str, relays: &[String]) -> Key {
    Key::new(&[&layout::section(LISTINGS, owner), prefix, &relays.join(" ")])
}

fn encode(entry: &WorkspaceEntry, is_downloading: bool) -> Entry {
    let (fields, mut stored, mut out) = (entry.stored_fields(), entry.clone(), Writer::new());
    let is_derived = if entry.is_stored() {
        entry.listed_digest() == Some(entry.digest())
    } else {
        is_downloading && entry.state() == DocumentState::Live
    };
    // The workspace learns of the copies from their heads.
    stored.set_stored(&VersionVector::new());
    out.byte(match fields {
        Some(_) if is_derived && entry.is_stored() => HAS_FIELDS_OF_COPY,
        Some(_) => HAS_FIELDS,
        None if is_derived => {
            stored.set_listed_digest(0);
            OMITS_DIGEST
        }
        None => PLAIN,
    });
    out.bytes(&stored.encode());
    out.raw(fields.map_or(&[], |it| it.as_bytes()));
    (entry.name().as_str().into(), out.into_vec())
}

/// Returns the transactions that store a workspace's current listing. They must be written in order.
pub fn changes<S: Shell>(workspace: &Workspace<S>) -> impl Iterator<Item = Changes> + use<S> {
    let (client, prefix) = (&workspace.client, &workspace.prefix);
    let (is_downloading, is_filled) = (workspace.downloads_all(), workspace.is_filled());
    let (selection, due) = (workspace.selection(), workspace.take_changed_parts());
    let (node, user) = (client.node(), workspace.user());
    let key = key(user.as_deref(), prefix, &client.setup().relays);
    let (mut entries, mut parts) = (Vec::new(), vec![Vec::new(); u128::BITS as usize]);
    for entry in node.workspace_entries(prefix) {
        match selection.as_ref().map(|_| part_of(entry.name())) {
            None => entries.push(encode(entry, is_downloading)),
            Some(part) if due >> part & 1 == 1 => parts[part].push(encode(entry, is_downloading)),
            Some(_) => {}
        }
    }
    let data = |cursor: &[u8], entries: &[Entry]| {
        let mut out = Writer::new();
        out.bytes(cursor);
        out.byte(is_filled.into());
        out.str(selection.as_deref().unwrap_or_default());
        block::write_entries(&mut out, entries);
        out.into_vec()
    };
    let part_key = |part| key.clone().with(part);
    // The rows are taken from the end.
    let mut rows = vec![(key.clone(), data(&workspace.stored_cursor(), &entries))];
    let mut first = Changes::default();
    if selection.is_none() {
        first.push(Write::Delete(Range::new(
            part_key(Part::Number(0)),
            part_key(Part::End),
        )));
    }
    for (part, entries) in parts.iter().enumerate() {
        if selection.is_some() && due >> part & 1 == 1 {
            let data = if entries.is_empty() {
                Vec::new()
            } else {
                data(&[], entries)
            };
            rows.push((part_key(Part::Number(part as u64)), data));
        }
    }
    std::iter::from_fn(move || {
        let (mut changes, mut bytes) = (first.take(), 0);
        while bytes < TRANSACTION_BYTES
            && let Some((key, data)) = rows.pop()
        {
            bytes += data.len();
            let row = (!data.is_empty()).then(|| block::pack(Kind::Listing, &data));
            changes.set_row(key, row.map(|it| (*it).into()));
        }
        (!changes.is_empty()).then_some(changes)
    })
}

/// Reads an owner's listing of a prefix on some relays, unless it is missing or damaged.
pub fn read(
    view: &View<'_>,
    owner: Option<&str>,
    prefix: &str,
    relays: &[String],
) -> Option<FoundListing> {
    let key = key(owner, prefix, relays);
    let rows = view.rows(Range::under(key.clone()));
    // The heads then arrive together with the rows, and those are decoded only once.
    view.scan(&copy::key_prefix(HEAD, owner, prefix), &mut |_, _| {});
    let (first, parts) = rows
        .split_first()
        .filter(|it| it.0.0 == key && view.is_complete())?;
    let digest_of =
        |name: &DocumentName| copy::acknowledged(view, &CopyId::new(owner, name)).digest();
    let mut found = decode(&first.1.bytes(), &digest_of)?;
    for (_, value) in parts {
        let mut part = decode(&value.bytes(), &digest_of)?.listing;
        // A crash or another tab may have left a part whose fields follow other rules.
        if part.selection == found.listing.selection {
            found.listing.entries.append(&mut part.entries);
        }
    }
    Some(found)
}

pub(super) fn decode(row: &[u8], digest_of: &dyn Fn(&DocumentName) -> u64) -> Option<FoundListing> {
    let mut found = FoundListing::default();
    let listing = &mut found.listing;
    if let (Kind::PlainListing, payload) = record::decode(row).ok()? {
        let mut input = Reader::new(payload);
        while let Ok(name) = input.str() {
            let name = DocumentName::new(name).ok()?;
            (listing.entries).push(WorkspaceEntry::decode(name, input.bytes().ok()?).ok()?);
        }
        found.is_filled = true;
        return Some(found);
    }
    let data = block::unpack(Kind::Listing, row).ok()?;
    let mut input = Reader::new(&data);
    listing.cursor = input.bytes().ok()?.to_vec();
    found.is_filled = input.byte().ok()? == 1;
    listing.selection = Some(input.str().ok()?)
        .filter(|it| !it.is_empty())
        .map(Into::into);
    for (name, value) in block::read_entries(&mut input)? {
        let name = DocumentName::new(str::from_utf8(&name).ok()?).ok()?;
        let mut input = Reader::new(&value);
        let form = input.byte().ok()?;
        let mut entry = WorkspaceEntry::decode(name, input.bytes().ok()?).ok()?;
        match form {
            OMITS_DIGEST => entry.set_listed_digest(digest_of(entry.name())),
            HAS_FIELDS | HAS_FIELDS_OF_COPY => {
                let fields = str::from_utf8(input.raw(input.remaining()).ok()?).ok()?;
                entry.set_fields(fields, form == HAS_FIELDS_OF_COPY);
            }
            _ => {}
        }
        listing.entries.push(entry);
    }
    Some(found)
}
