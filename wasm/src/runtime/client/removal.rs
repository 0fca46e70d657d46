//! Removes a document's unsent changes, and tells all clients of a database about removed copies.

use std::rc::Rc;

use driftwood_client_core::code;
use driftwood_client_core::driver::State;
use driftwood_client_core::storage::record::Format;
use driftwood_client_core::storage::removal::Removal;
use js_sys::Uint8Array;

use crate::net::tabs::{self, Notice};
use crate::platform::error::Failure;
use crate::runtime::client::{
    encryption, key_history, offline_switch, registry, restarts, siblings,
};
use crate::runtime::document::Document;
use crate::setup::Setup;
use crate::storage::stash;

/// Downloads the relay's state of a document over a connection of its own.
async fn download(document: &Document) -> Result<Vec<u8>, Failure> {
    let (client, mut state) = (&document.client, None);
    if client.connectivity().0 == State::Local {
        return Err(Failure::new(
            code::NO_RELAY,
            "this document was opened without a relay",
        ));
    }
    if !client.is_switched_off() {
        let setup = Setup {
            memory: true,
            isolated: true,
            awaits_login: false,
            restart: None,
            ..Setup::clone(&client.setup())
        };
        let client =
            registry::find_or_start(setup.into(), &|it| encryption::inherit(it, document)).await?;
        let result = client.download(document.name.clone()).await;
        client.release();
        state = result?;
    }
    let message = "discardUnsent() needs a relay connection; nothing was discarded";
    state.ok_or_else(|| Failure::new(code::OFFLINE, message))
}

/// Replaces a document with the relay's state, here and in all other tabs.
pub(crate) async fn discard_unsent(document: &Document) -> Result<(), Failure> {
    document.hold_upload();
    let result = replace(document).await;
    document.resume_upload();
    result
}

async fn replace(document: &Document) -> Result<(), Failure> {
    let state = download(document).await?;
    document.attach_storage().await?;
    if !document.is_open() {
        return Err(Failure::new(
            code::CLOSED,
            "the document was closed; nothing was discarded",
        ));
    }
    let owner = document.owner();
    let removal = Removal::of(&document.name, owner.as_deref(), true);
    let (name, user) = (
        document.name.to_string(),
        owner.as_deref().map(str::to_owned),
    );
    let bytes = Uint8Array::from(&*state).into();
    let notice = match document.format {
        Format::Plain => Notice::Replacement(name, user, bytes),
        Format::Encrypted => Notice::EncryptedReplacement(name, user, bytes),
    };
    tabs::broadcast(&document.client.database(), &notice);
    document.set_replacement(state);
    let store = document.own_store();
    if let Some(store) = &store {
        let copy = Some((&document.name, owner.as_deref()));
        removal.execute(store.database(), copy, false).await?;
    }
    announce(&document.client.database(), &removal);
    match store {
        Some(store) => Ok(store.apply_removals().await?),
        None => Ok(()),
    }
}

/// Tells every client of a database, in this tab and in others, that stored copies were deleted.
pub(crate) fn announce(database: &str, removal: &Removal) {
    registry::process().remove(database, removal);
    stash::remove(database, removal);
    if removal.is_wipe() {
        restarts::cancel(&|it| it.database == database);
        offline_switch::on_wipe(database);
    }
    key_history::on_removal(database, removal);
    let plan = removal.plan.as_ref().map(|_| Rc::default());
    let entry = Removal {
        plan,
        ..removal.clone()
    }
    .encode();
    tabs::broadcast(
        database,
        &Notice::Removed(String::from_utf8(entry).unwrap_or_default()),
    );
    for client in registry::clients_of(database) {
        siblings::on_removal(&client, removal);
    }
}
