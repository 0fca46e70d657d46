//! Reads which relays the stored copies belong to, for the driver's check of a relay with a new address.

use driftwood_client_core::driver::io::{CopyOrigin, KnownRelays};
use driftwood_sync::DocumentName;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::storage::database::{Database, prefix};
use crate::storage::layout::{
    self, DOCUMENTS, Key, LISTINGS, ORIGINS, RELATED, bytes_of, part, read_section, section,
};
use crate::storage::loading::Metadata;
use crate::storage::store::Store;
use crate::storage::{comparison, outbox_entry};
use crate::util::sorted_map::SortedMap;

/// Queues the record that `relays` may have the copies that belong to `home`.
pub(crate) fn put_related(store: &Store, relays: &str, home: &str) {
    if let Ok(relays) = DocumentName::new(&host::fingerprint(&[relays])) {
        store.queue_for(None, Key::Related(relays, home.into()), Some(Vec::new()));
    }
}

/// The relays that the copies of `user` and of the guest may belong to, for a client of `relays`.
pub(crate) async fn known_relays(
    database: &Database,
    user: Option<&str>,
    relays: &str,
) -> Result<KnownRelays, Failure> {
    let mut known = KnownRelays::default();
    for owner in layout::visible_to(user) {
        for (connection, state) in comparison::states(database, owner).await? {
            known.met.push((connection.relays, state.epochs));
        }
        for key in database
            .keys(&prefix(&[&section(LISTINGS, owner)])?)
            .await?
        {
            known.listings.push((part(&key, 1), part(&key, 2)));
        }
    }
    let related = prefix(&[RELATED, &host::fingerprint(&[relays])])?;
    for key in database.keys(&related).await? {
        known.related.push(part(&key, 2));
    }
    Ok(known)
}

/// Whether any of an owner's copies has synced with a relay, or waits for one.
pub(crate) async fn has_had_relay(
    database: &Database,
    owner: Option<&str>,
) -> Result<bool, Failure> {
    let listings = database
        .keys(&prefix(&[&section(LISTINGS, owner)])?)
        .await?;
    let origins = read_section(database, ORIGINS, owner).await?;
    let mut origins = origins.iter().filter_map(|it| outbox_entry::decode(&it.1));
    let outbox = layout::outbox(database, owner).await?;
    let mut outbox = outbox.iter().map(|it| &it.destination);
    Ok(listings.iter().any(|key| !part(key, 2).is_empty())
        || origins.any(|it| !it.is_local())
        || outbox.any(|it| !it.is_local() && !it.user.is_empty())
        || !comparison::states(database, owner).await?.is_empty())
}

/// The copies of `user` and of the guest whose names start with `start`.
pub(crate) async fn origins(
    database: &Database,
    user: Option<&str>,
    start: &str,
) -> Result<Vec<CopyOrigin>, Failure> {
    let mut copies = SortedMap::new();
    // The user's copy replaces the guest's, with which it is merged when it opens.
    for owner in layout::visible_to(user) {
        for (key, value) in read_section(database, DOCUMENTS, owner).await? {
            let name = DocumentName::new(&part(&key, 1)).ok();
            if let Some(name) = name.filter(|it| it.as_str().starts_with(start)) {
                let metadata = Metadata::decode(bytes_of(&value).as_deref());
                let copy = CopyOrigin {
                    name: name.clone(),
                    origin: None,
                    outbox: Vec::new(),
                    acknowledged: metadata.unwrap_or_default().0.relay,
                };
                copies.insert(name, copy);
            }
        }
        for (key, value) in read_section(database, ORIGINS, owner).await? {
            let name = DocumentName::new(&part(&key, 1)).ok();
            if let Some(copy) = name.and_then(|it| copies.get_mut(&it)) {
                copy.origin = outbox_entry::decode(&value);
            }
        }
    }
    for row in layout::outbox(database, user).await? {
        if let Some(copy) = copies.get_mut(&row.name) {
            copy.outbox.push(row.destination);
        }
    }
    Ok(copies.into_iter().map(|(_, copy)| copy).collect())
}
