//! The stored state of the comparison with a relay, and which stored copies that comparison covers.
//!
//! One database can hold the documents of several relays, and documents that never leave the device. A copy therefore records
//! its *origin*, the relays that it was last synced with, and is offered to no other relay.

use driftwood_client_core::ComparisonState;
use driftwood_client_core::account::Destination;
use driftwood_client_core::driver::{has_local_changes, marks_empty_copy};
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, DocumentState};
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::Owner;
use crate::storage::database::Database;
use crate::storage::layout::{
    self, COMPARISONS, DOCUMENTS, Key, LISTINGS, ORIGINS, bytes_of, part, read_section,
};
use crate::storage::loading::Metadata;
use crate::storage::record::{self, Kind};
use crate::storage::store::Store;
use crate::storage::{first_release, listing, outbox_entry};
use crate::util::sorted_map::SortedMap;

/// Queues the state, so that it becomes durable no earlier than the writes before it.
pub(crate) fn put(store: &Store, owner: Owner, connection: &Destination, state: &ComparisonState) {
    let mut out = Writer::new();
    out.str(&connection.user);
    out.varint(state.epochs.len() as u64);
    for epoch in &state.epochs {
        out.u64_le(*epoch);
    }
    if let Some(name) = &state.resume_at {
        out.str(name);
    }
    if let Ok(user) = DocumentName::new(&host::fingerprint(&[&connection.user])) {
        store.set_owner(&user, owner);
        let key = Key::Comparison(user, connection.relays.as_str().into());
        store.put(key, record::encode(Kind::Comparison, &out.into_vec()));
    }
}

fn decode(key: &JsValue, value: &JsValue) -> Option<(Destination, ComparisonState)> {
    let bytes = bytes_of(value)?;
    let (Kind::Comparison, payload) = record::decode(&bytes).ok()? else {
        return None;
    };
    let mut input = Reader::new(payload);
    let connection = Destination {
        relays: part(key, 2),
        user: input.str().ok()?.to_owned(),
        grants: String::new(),
    };
    let mut state = ComparisonState::default();
    for _ in 0..input.varint().ok()? {
        state.epochs.push(input.u64_le().ok()?);
    }
    state.resume_at = input.str().ok().map(str::to_owned);
    Some((connection, state))
}

/// An owner's states, each with its user and relays.
pub(super) async fn states(
    database: &Database,
    owner: Option<&str>,
) -> Result<Vec<(Destination, ComparisonState)>, Failure> {
    let rows = read_section(database, COMPARISONS, owner).await?;
    Ok(rows
        .iter()
        .filter_map(|(key, it)| decode(key, it))
        .collect())
}

/// The state for a connection's user and relays.
pub(crate) async fn read(
    database: &Database,
    owner: Option<&str>,
    connection: &Destination,
) -> Result<Option<ComparisonState>, Failure> {
    let mut states = states(database, owner).await?.into_iter();
    let own = states.find(|(it, _)| it.relays == connection.relays && it.user == connection.user);
    Ok(own.map(|(_, state)| state))
}

/// The copies of `owner` that belong to a connection's relays, and the synced copies with unsent edits of version 0.1.0.
///
/// Earlier releases and a workspace's bulk download record no origin. Such a copy counts if a relay has acknowledged it, the
/// database has met no other relay, and there is a sign of loss, which `is_first` rules out.
pub(crate) async fn copies(
    database: &Database,
    owner: Option<&str>,
    connection: &Destination,
    is_first: bool,
) -> Result<Vec<DocumentName>, Failure> {
    let mut is_only_relay = true;
    for owner in layout::visible_to(owner) {
        let states = states(database, owner).await?;
        is_only_relay &= states.iter().all(|it| it.0.shares_relay_with(connection));
    }
    let mut belongs = SortedMap::new();
    if is_only_relay && !is_first {
        for (key, value) in read_section(database, DOCUMENTS, owner).await? {
            let acks = Metadata::decode(bytes_of(&value).as_deref()).map(|it| it.0);
            if let Ok(name) = DocumentName::new(&part(&key, 1)) {
                belongs.insert(name, acks.is_some_and(|it| !it.relay.is_empty()));
            }
        }
    }
    if is_only_relay {
        for copy in first_release::unsent(database, owner).await? {
            belongs.insert(copy.name, copy.was_synced);
        }
    }
    for (key, value) in read_section(database, ORIGINS, owner).await? {
        let origin = outbox_entry::decode(&value);
        let is_origin = !origin.as_ref().is_some_and(marks_empty_copy);
        if let (true, Ok(name)) = (is_origin, DocumentName::new(&part(&key, 1))) {
            belongs.insert(name, origin.is_some_and(|it| it.is_for(connection)));
        }
    }
    for name in purged(database, owner).await? {
        belongs.remove(&name);
    }
    let own = belongs.into_iter().filter(|(_, belongs)| *belongs);
    Ok(own.map(|(name, _)| name).collect())
}

/// The documents that the stored listing of a workspace shows as purged.
async fn purged(database: &Database, owner: Option<&str>) -> Result<Vec<DocumentName>, Failure> {
    // An entry shows a purge only while it has a local copy, which a stored listing does not record.
    let any_version: VersionVector = [(ReplicaId::new(0), 1)].into_iter().collect();
    let mut names = Vec::new();
    for (_, value) in read_section(database, LISTINGS, owner).await? {
        let entries = bytes_of(&value).and_then(|it| listing::decode(&it));
        for mut entry in entries.into_iter().flat_map(|it| it.0) {
            entry.set_stored(&any_version);
            if entry.state() == DocumentState::Purged {
                names.push(entry.name().clone());
            }
        }
    }
    Ok(names)
}

/// The copies with changes that were made without a relay.
pub(crate) async fn local_changes(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<DocumentName>, Failure> {
    let mut names = Vec::new();
    for owner in layout::visible_to(user) {
        // A copy gets its origin together with its first acknowledgement, so the origins are read last.
        let documents = read_section(database, DOCUMENTS, owner).await?;
        let mut origins = SortedMap::new();
        for (key, value) in read_section(database, ORIGINS, owner).await? {
            if let Ok(name) = DocumentName::new(&part(&key, 1)) {
                origins.insert(name, outbox_entry::decode(&value));
            }
        }
        for (key, value) in documents {
            let acks = Metadata::decode(bytes_of(&value).as_deref()).unwrap_or_default();
            let name = DocumentName::new(&part(&key, 1)).ok();
            let origin = name.as_ref().and_then(|it| origins.get(it)?.as_ref());
            if has_local_changes(origin, &acks.0) {
                names.extend(name);
            }
        }
    }
    Ok(names)
}

/// The copies that an unfinished comparison has yet to reach. This device may hold the only copy of their changes.
pub(crate) async fn pending(
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<DocumentName>, Failure> {
    let mut names = Vec::new();
    for owner in layout::visible_to(user) {
        for (connection, state) in states(database, owner).await? {
            if state.resume_at.is_some() {
                let copies = copies(database, owner, &connection, false).await?;
                names.extend(copies.into_iter().filter(|it| state.is_pending(it)));
            }
        }
    }
    Ok(names)
}
