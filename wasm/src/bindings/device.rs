//! `list`, `unsent`, `destroy` and `wipe`: the calls that work on a device's storage without an open document.

use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::Core;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::inventory;
use driftwood_client_core::storage::layout::{self, ATTACHMENTS};
use driftwood_client_core::storage::removal::Removal;
use driftwood_client_core::storage::set_aside;
use driftwood_client_core::storage::view::View;
use driftwood_sync::DocumentName;
use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::document::document_name;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::registry;
use crate::runtime::client::removal::announce;
use crate::setup::{Owner, Selection, Setup, default_database};
use crate::storage::opening::{self, has_backend, move_source};
use crate::storage::rows::value_to_js;
use crate::storage::stash;

/// Opens the database that `setup` selects. Also returns the token's user or, without a token, the user who signed in last, because
/// an app signs out after its token has gone.
async fn connect(setup: &Setup) -> Result<(Rc<Database>, Owner), Failure> {
    let database = opening::open(&setup.database).await?;
    // After a failure, the changes stay in the stash.
    let _ = stash::replay(&database, &setup.database).await;
    let user = match setup.owner() {
        None => database.read(inventory::last_user).await?,
        user => user,
    };
    Ok((database, user))
}

/// Deletes a document, or all of a namespace. With `keeps_unsent`, it stops if an outbox lists a copy, and returns those names.
pub(crate) async fn remove(
    name: Option<&DocumentName>,
    setup: &Setup,
    keeps_unsent: bool,
) -> Result<Vec<DocumentName>, Failure> {
    let (database, user) = if name.is_none() && !keeps_unsent {
        // A wipe must work even if a full disk prevents the migration.
        (
            opening::connect(&setup.database, Duration::ZERO).await?,
            None,
        )
    } else {
        connect(setup).await?
    };
    // A wipe deletes the record of the move, so the copies that have yet to move go first.
    if let Some(source) = move_source(&database, setup).await?
        && let Some((removal, unsent)) = source.remove(name, keeps_unsent).await?
    {
        if !unsent.is_empty() {
            return Ok(unsent);
        }
        announce(&default_database(setup), &removal);
    }
    let copy = name.map(|it| (it, user.as_deref()));
    let removal = copy.map_or_else(Removal::everything, |it| Removal::of(it.0, it.1, false));
    let unsent = removal.execute(&database, copy, keeps_unsent).await?;
    if unsent.is_empty() {
        announce(&setup.database, &removal);
    }
    Ok(unsent)
}

/// The names of the stored documents, possibly repeated. Rejects with `STORAGE_UNAVAILABLE` or `STORAGE_FAILED`.
#[wasm_bindgen(js_name = listStored)]
pub fn list_stored(setup: JsValue) -> Promise {
    host::promise(async move {
        let setup = Selection::read(&setup)?.setup;
        let ((database, _), user) = (connect(&setup).await?, setup.owner());
        let mut names = database
            .read(|view| inventory::documents(view, user.as_deref()))
            .await?;
        if let Some(mut source) = move_source(&database, &setup).await? {
            names.append(&mut source.documents);
        }
        Ok(names_to_js(&names))
    })
}

/// Deletes a document from this device, and resolves to the result of [`remove`]. Rejects with `STORAGE_UNAVAILABLE`,
/// `STORAGE_FAILED` or `LIMIT_NAME`.
#[wasm_bindgen(js_name = destroyStored)]
pub fn destroy_stored(name: String, setup: JsValue, keeps_unsent: bool) -> Promise {
    host::promise(async move {
        let (name, setup) = (document_name(&name)?, Selection::read(&setup)?.setup);
        // Copies outside the database are dropped first, so that this works even if IndexedDB is unavailable.
        let in_memory = Removal::of(&name, setup.owner().as_deref(), false);
        registry::process().remove(&setup.database, &in_memory);
        if !keeps_unsent {
            stash::remove(&setup.database, &in_memory);
        }
        Ok(names_to_js(
            &remove(Some(&name), &setup, keeps_unsent).await?,
        ))
    })
}

/// Deletes all documents of a namespace, and resolves to the result of [`remove`]. Rejects with `STORAGE_UNAVAILABLE` or
/// `STORAGE_FAILED`.
#[wasm_bindgen(js_name = wipeStored)]
pub fn wipe_stored(setup: JsValue, keeps_unsent: bool) -> Promise {
    host::promise(async move {
        let (setup, mut unsent) = (Selection::read(&setup)?.setup, Vec::new());
        if !keeps_unsent {
            stash::remove(&setup.database, &Removal::everything());
        }
        if has_backend(&setup) {
            unsent = remove(None, &setup, keeps_unsent).await?;
        } else {
            announce(&setup.database, &Removal::everything());
        }
        Ok(names_to_js(&unsent))
    })
}

/// The names of the documents with unsent changes, possibly repeated. With `of_all_users`, they are those that [`wipe_stored`] would
/// delete, and those of the workspace calls that it would end. Rejects as that function does.
#[wasm_bindgen(js_name = listUnsent)]
pub fn list_unsent(setup: JsValue, of_all_users: bool) -> Promise {
    host::promise(async move {
        let setup = Selection::read(&setup)?.setup;
        let clients = || registry::clients_of(&setup.database);
        // A call that ends during the read may store its changes too late for it.
        let mut pending = Vec::new();
        for client in clients() {
            if of_all_users {
                pending.append(&mut client.pending_writes());
            }
            client.documents().iter().for_each(|it| it.commit());
            client.store_acks();
            if let Some(store) = client.store() {
                store.commit_now();
            }
        }
        let (mut unsent, mut user) = (Vec::new(), setup.owner());
        if has_backend(&setup) {
            let database;
            (database, user) = connect(&setup).await?;
            unsent = stored_unsent(&setup, &database, user.as_deref()).await?;
            if of_all_users {
                for other in database.read(inventory::owners).await? {
                    if user != other {
                        unsent
                            .append(&mut stored_unsent(&setup, &database, other.as_deref()).await?);
                    }
                }
            }
            let source = move_source(&database, &setup).await?;
            if let Some(source) = source.filter(|it| !it.documents.is_empty()) {
                let names = stored_unsent(&setup, &source.database, Some(&source.user)).await?;
                unsent.extend(names.into_iter().filter(|it| source.documents.contains(it)));
            }
        }
        unsent.append(&mut pending);
        let is_visible = |owner: Option<&str>| {
            of_all_users || owner.zip(user.as_deref()).is_none_or(|(a, b)| a == b)
        };
        for (name, _) in registry::process().unsent_in(&setup.database, &is_visible) {
            unsent.push(name);
        }
        for changes in stash::documents(&setup.database) {
            if !changes.outbox.is_empty() && is_visible(changes.owner.as_deref()) {
                unsent.push(changes.name);
            }
        }
        for document in clients().iter().flat_map(|it| it.documents()) {
            document.commit();
            if document.has_unsent() && is_visible(document.owner().as_deref()) {
                unsent.push(document.name.clone());
            }
        }
        Ok(names_to_js(&unsent))
    })
}

/// The names of the documents with work that was set aside, possibly repeated. Otherwise as [`list_unsent`].
#[wasm_bindgen(js_name = listSetAside)]
pub fn list_set_aside(setup: JsValue, of_all_users: bool) -> Promise {
    host::promise(async move {
        let setup = Selection::read(&setup)?.setup;
        let (mut copies, mut user) = (Vec::new(), setup.owner());
        if has_backend(&setup) {
            let database;
            (database, user) = connect(&setup).await?;
            let stored = database.read(set_aside::copies).await?;
            copies.extend(stored.into_iter().map(|it| (it.owner, it.name)));
        }
        copies.append(&mut registry::process().set_aside_in(&setup.database));
        let mut names = Vec::new();
        for (owner, name) in copies {
            if of_all_users || owner.is_none() || user.is_none() || owner == user {
                names.push(name);
            }
        }
        Ok(names_to_js(&names))
    })
}

/// Starts an upload round in each of this page's clients that may be able to upload a document. Returns whether there is one, or a
/// call on the document has yet to end.
///
/// # Errors
/// `INVALID_ARGUMENT`.
#[wasm_bindgen(js_name = uploadUnsent)]
pub fn upload_unsent(setup: &JsValue, name: &str) -> Result<bool, Failure> {
    let (setup, name) = (Selection::read(setup)?.setup, document_name(name)?);
    let mut clients = registry::clients_of(&setup.database);
    let is_pending = (clients.iter()).any(|it| it.pending_writes().contains(&name));
    clients.retain(|it| !it.core().is_refused(&name));
    for client in &clients {
        client.end_backoff();
    }
    clients.retain(|it| it.may_reach_relay());
    for client in &clients {
        client.update(Core::upload);
    }
    Ok(is_pending || !clients.is_empty())
}

/// The names of a user's and the guest's stored documents with unsent changes or files, possibly repeated.
async fn stored_unsent(
    setup: &Setup,
    database: &Database,
    user: Option<&str>,
) -> Result<Vec<DocumentName>, Failure> {
    let query = |view: &View<'_>| {
        let mut names = inventory::unsent(view, user);
        // A file that was attached without a relay has no outbox entry.
        for owner in layout::visible_to(user) {
            for (key, file) in view.rows(layout::section_range(ATTACHMENTS, owner)) {
                let member = |name| host::member(&value_to_js(file), name);
                if member("state") == "local" || member("isWanted").is_truthy() {
                    names.extend(DocumentName::new(key.text(1)));
                }
            }
        }
        names
    };
    let mut names = database.read(query).await?;
    // While storage fails, only the running clients know what a relay has lost.
    for client in registry::clients_of(&setup.database) {
        let store = client.store();
        if store.is_some_and(|it| it.failure().is_some())
            && client.setup().owner().as_deref() == user
        {
            names.extend(client.core().doubted().cloned());
        }
    }
    Ok(names)
}

fn names_to_js(names: &[DocumentName]) -> JsValue {
    (names
        .iter()
        .map(|it| JsValue::from(it.as_str()))
        .collect::<Array>())
    .into()
}
