//! Stashes a hidden page's unstored changes, and takes over those of other pages; see [`crate::storage::stash`].

use std::cell::RefCell;

use driftwood_crdt::ReplicaId;
use driftwood_sync::Level;
use wasm_bindgen::JsValue;

use crate::platform::host;
use crate::runtime::client::{siblings, Client};
use crate::runtime::retained;
use crate::storage::stash::{self, Changes, ALL_REMOVALS};
use crate::storage::{indexeddb, outbox_entry};

/// What a client has stashed since its page was hidden.
#[derive(Default)]
pub(crate) struct Stashed(RefCell<Entry>);

#[derive(Default)]
struct Entry {
    key: String,
    documents: Vec<Changes>,
    replicas: Vec<ReplicaId>,
}

/// Brings the client's entry up to date. Call it after every change while the page is hidden.
pub(super) fn save(client: &Client) {
    let setup = client.setup.borrow();
    if setup.memory || setup.adapter.is_some() || !indexeddb::exists() {
        return;
    }
    let outbox = (!setup.relays.is_empty()).then(|| outbox_entry::encode(&setup.destination()));
    let mut documents = Vec::new();
    let mut add = |name, owner, removals_seen, revision: &str, delta| {
        documents.push(Changes {
            name,
            owner,
            removals_seen,
            revision: revision.into(),
            outbox: outbox.clone().unwrap_or_default(),
            delta,
        });
    };
    for document in client.documents.all() {
        let (doc, progress) = (document.doc.borrow(), document.progress());
        let is_saved = |level| progress.saved(level).includes(doc.version());
        if is_saved(Level::Local) || is_saved(Level::Relay) {
            continue;
        }
        let store = client.storage.store().filter(|_| document.persistent.get());
        add(
            document.name.clone(),
            document.owner.borrow().clone(),
            store.map_or(ALL_REMOVALS, |it| it.removals_seen() as u64),
            &document.stored.borrow().revision,
            doc.encode_since(progress.saved(Level::Local)),
        );
    }
    for (name, owner, state) in retained::unsent_states(&setup) {
        add(name, owner, ALL_REMOVALS, "", state.to_vec());
    }
    let entry = &mut *client.stashed.0.borrow_mut();
    if entry.documents != documents {
        let guarded = client.siblings.guards().needed_ids(&client.storage);
        entry.replicas.extend(guarded);
        entry.replicas.extend(client.storage.locked_id());
        entry.key = stash::write(&setup.database(), &entry.key, &documents, &entry.replicas);
        entry.documents = documents;
    }
}

/// Leaves the client's own entry to be replayed like any other, because the page is shown again.
pub(super) fn resume(client: &Client) {
    client.stashed.0.take();
    take_over(client, Vec::new());
}

/// Handles a `storage` event, with which the browser reports another tab's write to `localStorage`.
pub(super) fn on_storage_event(client: &Client, event: &JsValue) {
    let text = |name| host::member(event, name).as_string();
    let prefix = stash::key_prefix(&client.setup.borrow().database());
    if let Some(value) =
        text("newValue").filter(|_| text("key").is_some_and(|it| it.starts_with(&prefix)))
    {
        // Another tab may have replayed the entry already, and its documents must be reread all the same.
        take_over(client, stash::decode(&value).unwrap_or_default());
    }
}

/// Replays the stash, and rereads its documents and `documents`. After a failure, the entries stay for the next replay.
pub(super) fn take_over(client: &Client, mut documents: Vec<Changes>) {
    let Some(database) = client.storage.database() else {
        return;
    };
    let name = client.setup.borrow().database();
    documents.extend(stash::documents(&name));
    let (replay, client) = (stash::replay(&database, &name), client.lifetime.shared());
    host::spawn(async move {
        if replay.await.is_ok() && !documents.is_empty() && !client.lifetime.is_suspended() {
            for changes in documents {
                siblings::on_stored(&client, changes.name.as_str());
            }
            client.update(driftwood_client_core::Core::upload);
        }
    });
}
