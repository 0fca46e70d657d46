//! Shares the [key history](driftwood_sync::Node::key_history) through the storage, and with the other tabs.

use std::cell::RefCell;

use driftwood_sync::{DocumentName, KeyUse};

use crate::net::tabs::Notice;
use crate::runtime::client::Client;
use crate::storage::database::Rows;
use crate::storage::layout::{KEY_HISTORY, Key, part};
use crate::storage::removal::Removal;

thread_local! {
    /// The entries of clients without storage, by database. Their copies stay in the page's memory too.
    static UNSTORED: RefCell<Vec<(String, KeyUse)>> = const { RefCell::new(Vec::new()) };
}

/// Merges a read that includes [`KEY_HISTORY`], and stores the entries that it lacks.
pub(crate) fn on_read(client: &Client, rows: &Rows) {
    let mut stored = Vec::new();
    for (key, _) in rows {
        if part(key, 0) == KEY_HISTORY {
            stored.extend(KeyUse::parse(&part(key, 1)));
        }
    }
    let mut all = stored.clone();
    UNSTORED.with_borrow(|unstored| {
        for (database, entry) in unstored {
            if *database == client.setup.borrow().database {
                all.push(*entry);
            }
        }
    });
    client.merge_key_history(&all, true);
    publish(client, &stored);
}

/// Queues and announces all entries but the `known` ones, ahead of any later change.
pub(crate) fn publish(client: &Client, known: &[KeyUse]) {
    let mut entries = client.node().key_history().to_vec();
    entries.retain(|it| !known.contains(it));
    for entry in &entries {
        let text = entry.to_string();
        if let (Some(store), Ok(name)) = (client.store(), DocumentName::new(&text)) {
            store.set_owner(&name, None);
            store.put(Key::History(name), Vec::new());
            store.commit();
        } else {
            let item = (client.setup.borrow().database.clone(), *entry);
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
