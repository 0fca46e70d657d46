//! Shares the [key history](driftwood_sync::Node::key_history) through the storage, and with the other tabs.

use std::cell::RefCell;

use driftwood_client_core::storage::removal::Removal;
use driftwood_sync::KeyUse;

use crate::net::tabs::Notice;
use crate::runtime::client::Client;

thread_local! {
    /// The entries of clients without storage, by database. Their copies stay in the page's memory too.
    static UNSTORED: RefCell<Vec<(String, KeyUse)>> = const { RefCell::new(Vec::new()) };
}

/// Merges the stored entries, and stores those that they lack.
pub(crate) fn on_read(client: &Client, stored: &[KeyUse]) {
    let mut all = stored.to_vec();
    UNSTORED.with_borrow(|unstored| {
        for (database, entry) in unstored {
            if *database == client.setup().database {
                all.push(*entry);
            }
        }
    });
    client.merge_key_history(&all, true);
    publish(client, stored);
}

/// Queues and announces all entries but the `known` ones, ahead of any later change.
pub(crate) fn publish(client: &Client, known: &[KeyUse]) {
    let mut entries = client.node().key_history().to_vec();
    entries.retain(|it| !known.contains(it));
    for entry in &entries {
        let text = entry.to_string();
        if let Some(store) = client.store() {
            store.queue_key_use(entry);
            store.commit();
        } else {
            let item = (client.setup().database.clone(), *entry);
            UNSTORED.with_borrow_mut(|all| {
                if !all.contains(&item) {
                    all.push(item);
                }
            });
        }
        if let Some(tabs) = client.tabs() {
            tabs.notify(&Notice::KeyUse(text));
        }
    }
}

/// Forgets the entries that the page keeps for a database, if the removal wipes it.
pub(crate) fn on_removal(database: &str, removal: &Removal) {
    if removal.is_wipe() {
        UNSTORED.with_borrow_mut(|all| all.retain(|(other, _)| other != database));
    }
}
