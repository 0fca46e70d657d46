//! The stored state of the comparison with a relay, and which stored copies that comparison covers.
//!
//! One database can hold the documents of several relays, and documents that never leave the device. A copy therefore records
//! its *origin*, the relays that it was last synced with, and is offered to no other relay.

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::ordered::BTreeSet;
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, DocumentState};

use super::backend::{Key, Row};
use super::copy::{Head, Outstanding};
use super::layout::{self, COMPARISONS, CopyId, LISTINGS, section_range};
use super::listing;
use super::record::{self, Kind};
use super::store::Store;
use super::view::View;
use crate::account::Destination;
use crate::comparison_state::ComparisonState;
use crate::driver::{fingerprint, marks_empty_copy};

/// Queues the state, so that it becomes durable no earlier than the writes before it.
pub(super) fn put(
    store: &Store,
    owner: Option<&str>,
    connection: &Destination,
    state: &ComparisonState,
) {
    let mut out = Writer::new();
    out.str(&connection.user);
    out.varint(state.epochs.len() as u64);
    for epoch in &state.epochs {
        out.u64_le(*epoch);
    }
    if let Some(name) = &state.resume_at {
        out.str(name);
    }
    let section = layout::section(COMPARISONS, owner);
    let key = Key::new(&[
        &section,
        &fingerprint(&[&connection.user]),
        &connection.relays,
    ]);
    store.queue_row(key, &record::encode(Kind::Comparison, &out.into_vec()));
}

fn decode((key, value): &Row) -> Option<(Destination, ComparisonState)> {
    let bytes = value.bytes();
    let (Kind::Comparison, payload) = record::decode(&bytes).ok()? else {
        return None;
    };
    let mut input = Reader::new(payload);
    let connection = Destination {
        relays: key.text(2).to_owned(),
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

/// Returns an owner's states, each with its user and relays.
pub(super) fn states(view: &View<'_>, owner: Option<&str>) -> Vec<(Destination, ComparisonState)> {
    let rows = view.rows(section_range(COMPARISONS, owner));
    rows.iter().filter_map(decode).collect()
}

/// Returns the state for a connection's user and relays.
pub fn read(
    view: &View<'_>,
    owner: Option<&str>,
    connection: &Destination,
) -> Option<ComparisonState> {
    let mut states = states(view, owner).into_iter();
    let own = states.find(|(it, _)| it.relays == connection.relays && it.user == connection.user);
    own.map(|(_, state)| state)
}

/// Returns whether a copy may have unsent changes although the outbox does not list it. Version 0.1.0 stored such copies: it had
/// neither an outbox nor origins.
pub(super) fn has_unlisted_changes(head: &Head) -> bool {
    let acks = head.metadata.as_ref().filter(|_| head.origin.is_none());
    acks.is_some_and(|it| !it.0.relay.includes(&head.version))
}

/// Returns the copies of `owner` that belong to a connection's relays.
///
/// Earlier releases and a workspace's bulk download record no origin. Such a copy counts if a relay has acknowledged it, and the
/// database has met no other relay. With `is_first` there is no sign of loss, so it must also have changes that nothing else uploads.
pub fn copies(
    view: &View<'_>,
    owner: Option<&str>,
    connection: &Destination,
    is_first: bool,
) -> Vec<DocumentName> {
    let mut is_only_relay = true;
    for owner in layout::visible_to(owner) {
        is_only_relay &= (states(view, owner).iter()).all(|it| it.0.shares_relay_with(connection));
    }
    let (purged, mut names) = (purged(view, owner), BTreeSet::new());
    for visible in layout::visible_to(owner) {
        Head::scan(view, visible, "", &mut |name, head| {
            let has_no_entry = || {
                let work = Outstanding::read(view, &CopyId::new(visible, &name));
                work.outbox.is_empty()
            };
            let is_unlisted = has_unlisted_changes(&head) && has_no_entry();
            let belongs = match &head.origin {
                Some(origin) if !marks_empty_copy(origin) => {
                    visible == owner && origin.is_for(connection)
                }
                _ => {
                    let was_synced = is_only_relay && !head.acknowledged().is_empty();
                    was_synced && (is_unlisted || visible == owner && !is_first)
                }
            };
            if belongs && !purged.contains(&name) {
                names.insert(name);
            }
        });
    }
    names.into_iter().collect()
}

/// Returns the documents that the stored listing of a workspace shows as purged.
fn purged(view: &View<'_>, owner: Option<&str>) -> BTreeSet<DocumentName> {
    // An entry shows a purge only while it has a local copy, which a stored listing does not record.
    let any_version: VersionVector = [(ReplicaId::new(0), 1)].into_iter().collect();
    let mut names = BTreeSet::new();
    for (_, value) in view.rows(section_range(LISTINGS, owner)) {
        let found = listing::decode(&value.bytes(), &|_| 0).unwrap_or_default();
        for mut entry in found.listing.entries {
            entry.set_stored(&any_version);
            if entry.state() == DocumentState::Purged {
                names.insert(entry.name().clone());
            }
        }
    }
    names
}

/// Returns the copies that an unfinished comparison has yet to reach. This device may hold the only copy of their changes.
pub(super) fn pending(view: &View<'_>, owner: Option<&str>) -> Vec<DocumentName> {
    let mut names = Vec::new();
    for (connection, state) in states(view, owner) {
        if state.resume_at.is_some() {
            let copies = copies(view, owner, &connection, false);
            names.extend(copies.into_iter().filter(|it| state.is_pending(it)));
        }
    }
    names
}
