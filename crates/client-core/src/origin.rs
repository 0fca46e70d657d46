//! The record of the relays that a stored copy belongs to.

use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

use crate::account::Destination;
use crate::progress::Acks;

/// These take the place of the grants in a copy's origin. A client without a relay has changed the copy:
pub(crate) const EDITED: &str = "edited";
/// The document has synced while it was empty. Otherwise the copy counts as having no origin.
pub(crate) const EMPTY: &str = "empty";

/// Returns whether a stored origin only says that the document has once synced while it was empty.
pub fn marks_empty_copy(origin: &Destination) -> bool {
    origin.grants == EMPTY
}

/// Returns whether a stored copy has changes that were made without a relay, and thus without an outbox entry.
pub fn has_local_changes(origin: Option<&Destination>, acks: &Acks) -> bool {
    let origin = origin.filter(|it| !marks_empty_copy(it));
    origin.map_or(acks.relay.is_empty(), |it| it.grants == EDITED)
}

/// The relays that a user's copies may belong to. A string of addresses has the form of [`Destination::relays`].
#[derive(Default)]
pub struct KnownRelays {
    /// The addresses that have answered, with the [epochs](crate::ComparisonState::epochs) that they stated.
    pub met: Vec<(String, Vec<u64>)>,
    /// The prefix and the addresses of each stored listing.
    pub listings: Vec<(String, String)>,
    /// The addresses whose copies this client's relays may have.
    pub related: Vec<String>,
}

/// The stored facts that show which relays a copy belongs to.
pub struct CopyOrigin {
    /// The document.
    pub name: DocumentName,
    /// The relays that the copy was last synced with.
    pub origin: Option<Destination>,
    /// Where its unsent changes go.
    pub outbox: Vec<Destination>,
    /// The version that a relay has acknowledged.
    pub acknowledged: VersionVector,
}

impl CopyOrigin {
    pub(crate) fn recorded(&self) -> Option<&Destination> {
        (self.origin.as_ref()).filter(|it| !it.is_local() && !marks_empty_copy(it))
    }

    /// Returns the copy's home, unless that has an address of `own`. An address that never answered is no home, because it may be mistyped.
    pub(crate) fn home<'a>(&'a self, own: &Destination, known: &'a KnownRelays) -> Option<&'a str> {
        let is_foreign = |relays: &str| !relays.is_empty() && !own.has_any_of(relays);
        let was_met = |relays: &str| known.met.iter().any(|it| it.0 == relays);
        if let Some(Destination { relays, .. }) = self.recorded() {
            let has_synced = !self.acknowledged.is_empty() || was_met(relays);
            return Some(relays.as_str()).filter(|it| has_synced && is_foreign(it));
        }
        if !self.outbox.is_empty() {
            let mut addresses = self.outbox.iter().map(|it| it.relays.as_str());
            return addresses.find(|it| is_foreign(it) && was_met(it));
        }
        // A workspace's bulk download records no origin.
        let covering = (known.listings.iter()).filter(|it| self.name.as_str().starts_with(&it.0));
        let mut addresses = covering.map(|it| it.1.as_str());
        let is_own = addresses.clone().any(|it| own.has_any_of(it));
        addresses.find(|it| !is_own && is_foreign(it))
    }
}
