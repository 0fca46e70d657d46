//! Reads which relays the stored copies belong to, for the driver's check of a relay with a new address.

use driftwood_crdt::ordered::BTreeMap;

use super::backend::{Key, Range};
use super::copy::Head;
use super::layout::{LISTINGS, RELATED, section_range, visible_to};
use super::store::Store;
use super::view::View;
use super::{comparison, inventory};
use crate::driver::fingerprint;
use crate::driver::io::{CopyOrigin, KnownRelays};

/// Queues the record that `relays` may have the copies that belong to `home`.
pub(super) fn put_related(store: &Store, relays: &str, home: &str) {
    store.queue_row(Key::new(&[RELATED, &fingerprint(&[relays]), home]), &[]);
}

/// Returns the relays that the copies of `user` and of the guest may belong to, for a client of `relays`.
pub fn known_relays(view: &View<'_>, user: Option<&str>, relays: &str) -> KnownRelays {
    let mut known = KnownRelays::default();
    for owner in visible_to(user) {
        for (connection, state) in comparison::states(view, owner) {
            known.met.push((connection.relays, state.epochs));
        }
        for key in view
            .keys(section_range(LISTINGS, owner))
            .filter(|it| it.number(3).is_none())
        {
            (known.listings).push((key.text(1).to_owned(), key.text(2).to_owned()));
        }
    }
    for key in view.keys(Range::under(Key::new(&[RELATED, &fingerprint(&[relays])]))) {
        known.related.push(key.text(2).to_owned());
    }
    known
}

/// Returns whether any of an owner's copies has synced with a relay, or waits for one.
pub fn has_had_relay(view: &View<'_>, owner: Option<&str>) -> bool {
    let mut listings = view.keys(section_range(LISTINGS, owner));
    let mut outbox = inventory::outbox(view, owner).into_iter();
    let mut has_relay = !comparison::states(view, owner).is_empty()
        || listings.any(|key| !key.text(2).is_empty())
        || outbox.any(|it| !it.destination.is_local() && !it.destination.user.is_empty());
    if !has_relay {
        Head::scan(view, owner, "", &mut |_, head| {
            has_relay |= head.origin.is_some_and(|it| !it.is_local());
        });
    }
    has_relay
}

/// Returns the copies of `user` and of the guest whose names begin with `prefix`.
pub fn origins(view: &View<'_>, user: Option<&str>, prefix: &str) -> Vec<CopyOrigin> {
    let mut copies = BTreeMap::new();
    // The user's copy replaces the guest's, with which it is merged when it opens.
    for owner in visible_to(user) {
        Head::scan(view, owner, prefix, &mut |name, head| {
            if head.metadata.is_some() {
                let copy = CopyOrigin {
                    name: name.clone(),
                    acknowledged: head.acknowledged(),
                    origin: head.origin,
                    outbox: Vec::new(),
                };
                copies.insert(name, copy);
            }
        });
    }
    for row in inventory::outbox(view, user) {
        if let Some(copy) = copies.get_mut(&row.name) {
            copy.outbox.push(row.destination);
        }
    }
    copies.into_values().collect()
}
