//! Stashes unstored changes, and takes over those of other pages; see [`crate::storage::stash`].

use std::rc::Rc;

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::storage::destination;
use driftwood_client_core::storage::store::Store;
use driftwood_sync::Level;
use wasm_bindgen::{JsCast as _, JsValue};

use crate::platform::host::{self, Listener};
use crate::runtime::client::Client;
use crate::runtime::document::Document;
use crate::setup::has_adapter;
use crate::storage::indexeddb;
use crate::storage::stash::{self, ALL_REMOVALS, BYTES_MAX, Changes};

fn has_stash(client: &Client) -> bool {
    let setup = client.setup();
    !setup.memory && !has_adapter(&setup) && indexeddb::exists()
}

/// The stashed changes of the copies that `user` may open, without those that the removal log has deleted.
pub(crate) fn visible(client: &Client, user: Option<&str>) -> Vec<Changes> {
    if !has_stash(client) {
        return Vec::new();
    }
    let (mut documents, store) = (stash::documents(&client.database()), client.store());
    documents.retain(|it| {
        let is_removed = |store: &Rc<Store>| {
            store.is_removed_since(it.removals_seen, &it.name, it.owner.as_deref())
        };
        it.is_visible_to(user) && !store.as_ref().is_some_and(is_removed)
    });
    documents
}

fn stashed_of(document: &Document) -> Vec<Changes> {
    let mut documents = visible(&document.client, document.owner().as_deref());
    documents.retain(|it| it.name == document.name && it.format == document.format);
    documents
}

/// Whether a document has changes that neither the database nor a relay is known to hold.
fn is_at_risk(document: &Document) -> bool {
    let (doc, progress) = (document.doc.borrow(), document.progress());
    let is_saved = |level| progress.saved(level).includes(doc.version());
    (!is_saved(Level::Local) || may_lack_records(document)) && !is_saved(Level::Relay)
}

/// Whether the owner's copy may lack what was stored earlier, because it was cleared or a guest copy is still to be adopted.
fn may_lack_records(document: &Document) -> bool {
    let store = document.client.store();
    store.is_some_and(|it| !it.has_written(document.stored.borrow().whole_at))
}

fn unstored(document: &Document) -> Changes {
    let (client, doc, progress) = (&document.client, document.doc.borrow(), document.progress());
    let mut since = progress.saved(Level::Local).clone();
    let whole = may_lack_records(document).then(|| doc.encode_whole());
    let whole = whole.filter(|it| it.len() <= BYTES_MAX / 8);
    let mut delta = whole.unwrap_or_else(|| doc.encode_since(&since));
    // An unstored download must not crowd out the user's edits.
    let needs_relay = delta.len() > BYTES_MAX / 8 && !since.includes(progress.saved(Level::Relay));
    if needs_relay {
        since.merge(progress.saved(Level::Relay));
        delta = doc.encode_since(&since);
    }
    let (owner, mut destination) = (document.owner(), client.setup().destination());
    if let Some(owner) = &owner {
        destination.user = owner.to_string();
    }
    let store = client.store().filter(|_| document.is_persistent());
    let outbox = (!destination.is_local()).then(|| destination::encode(&destination));
    Changes {
        name: document.name.clone(),
        owner,
        removals_seen: store.map_or(ALL_REMOVALS, |it| it.removals_seen() as u64),
        extends_copy: !may_lack_records(document),
        outbox: outbox.unwrap_or_default(),
        delta,
        version: doc.version().clone(),
        needs_relay,
        format: document.format,
    }
}

/// Brings the client's entry up to date. Call it after every change while the page is hidden, or the client is outdated.
pub(crate) fn save(client: &Client) {
    if !has_stash(client) {
        return;
    }
    let open = client.documents();
    let documents: Vec<_> = open
        .iter()
        .filter(|it| is_at_risk(it))
        .map(|it| unstored(it))
        .collect();
    let entry = &mut *client.stashed.borrow_mut();
    if entry.documents != documents {
        let new = client.locked_id().filter(|it| !entry.replicas.contains(it));
        entry.replicas.extend(new);
        let written = stash::write(&client.database(), &entry.key, &documents, &entry.replicas);
        entry.key = written.key;
        entry.documents = documents;
        let is_only_copy = !written.is_whole && client.outdated().is_some();
        entry.unload_guard = is_only_copy.then(guard_unload).flatten();
    }
}

fn guard_unload() -> Option<Listener> {
    Listener::global("beforeunload", |event| {
        event.unchecked_into::<web_sys::Event>().prevent_default();
    })
}

/// Writes an entry for one document.
fn save_alone(document: &Document) {
    let (client, database) = (&document.client, document.client.database());
    let replica = client.locked_id();
    stash::write(&database, "", &[unstored(document)], replica.as_slice());
}

/// Stashes the changes of a document that closes while storage is failing.
pub(crate) fn on_closing(document: &Document) {
    let client = &document.client;
    let store = client.store().filter(|_| document.is_persistent());
    let is_failing = store.is_none_or(|it| it.failure().is_some());
    if has_stash(client) && is_failing && document.is_open() && is_at_risk(document) {
        save_alone(document);
    }
}

/// Replaces the document's stashed changes, which may hold the erased content.
pub(crate) fn on_erasure(document: &Document) {
    let document = document.weak.upgrade();
    host::spawn(async move {
        let open = document.filter(|it| it.is_open());
        if let Some(document) = open.filter(|it| !stashed_of(it).is_empty()) {
            document.commit();
            save_alone(&document);
        }
    });
}

/// Merges the stashed changes that could not be replayed into an open document, which then tries to store them itself.
pub(crate) fn restore(document: &Document) {
    let mut waiting = stashed_of(document);
    // Entries have no order, and one may build on another.
    for _ in 0..waiting.len() {
        waiting.retain(|it| {
            let is_due =
                document.is_open() && !document.doc.borrow().version().includes(&it.version);
            is_due && document.import(&it.delta).is_err()
        });
        document.commit();
    }
}

/// Leaves the client's own entry to be replayed like any other, because the page goes on running.
pub(super) fn resume(client: &Client) {
    // An outdated client cannot replay, and keeps its entry up to date instead.
    if client.outdated().is_none() {
        client.stashed.take();
    }
    take_over(client, Vec::new());
}

/// Handles a `storage` event, with which the browser reports another tab's write to `localStorage`.
pub(super) fn on_storage_event(client: &Client, event: &JsValue) {
    let text = |name| host::member(event, name).as_string();
    let prefix = stash::key_prefix(&client.database());
    if let Some(value) =
        text("newValue").filter(|_| text("key").is_some_and(|it| it.starts_with(&prefix)))
    {
        // Another tab may have replayed the entry already, and its documents must be reread all the same.
        take_over(client, stash::decode(&value).unwrap_or_default());
    }
}

/// Replays the stash, and rereads its documents and `documents`. After a failure, the entries stay for the next replay.
pub(crate) fn take_over(client: &Client, mut documents: Vec<Changes>) {
    let Some(database) = client.store().map(|it| it.database().clone()) else {
        return;
    };
    let name = client.database();
    documents.extend(stash::documents(&name));
    let (replay, client) = (stash::replay(&database, &name), client.shell());
    host::spawn(async move {
        let is_stored = replay.await.is_ok();
        if !documents.is_empty() && !client.is_suspended() {
            for changes in documents {
                if let Some(document) = client.document(&changes.name).filter(|_| !is_stored) {
                    restore(&document);
                }
                client.reread(&changes.name);
            }
            client.update(driftwood_client_core::Core::upload);
        }
    });
}
