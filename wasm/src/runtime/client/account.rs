//! Tokens, and which user's copy of a document a client works on.
//!
//! Without a namespace, a client with a token uses the copies of the token's `sub`, and adopts a guest copy when it opens
//! one. A client without a token uses the last user's copy if there is one, and the guest copy otherwise. No change ever
//! moves from one user's copy to another's.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::account::Handover;
use driftwood_client_core::Core;
use driftwood_sync::{DocumentName, Input, Time, Token};
use js_sys::{Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::net::socket::Socket;
use crate::net::tabs::Notice;
use crate::platform::error::Failure;
use crate::platform::{convert, host};
use crate::runtime::client::{documents, durability, eviction, links, recovery, siblings, Client};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::setup::{Login, Owner, Setup};
use crate::storage::layout::{self, StoredCopy};
use crate::storage::store::Store;

pub(crate) fn account_changed() -> Failure {
    let message = "the document was closed because this copy belongs to another user; open it again to get the current user's copy";
    Failure::new("ACCOUNT_CHANGED", message)
}

/// The app's function that supplies a new token. It returns a promise of a `Login`.
#[derive(Default)]
pub(crate) struct TokenProvider(RefCell<Option<Function>>);

impl TokenProvider {
    pub(super) fn is_set(&self) -> bool {
        self.0.borrow().is_some()
    }
}

/// Considers the token with which another document was opened. It replaces the current token if it expires later, or if the
/// connection is being refused.
pub(crate) fn offer_login(client: &Client, login: Login) {
    let expires = client
        .setup
        .borrow()
        .login
        .as_ref()
        .and_then(|it| it.expires_ms);
    if login.expires_ms > expires || client.links.refusal().is_some() {
        set_login(client, login);
    }
}

/// Uses another token from now on, for all documents of this client.
pub(crate) fn set_login(client: &Client, login: Login) {
    let before = client.setup.borrow().clone();
    if before
        .login
        .as_ref()
        .is_some_and(|it| it.token == login.token)
    {
        // An app that answers every refusal with the same token must not cause a reconnect loop.
        return;
    }
    let is_other_user = before.user() != login.user.as_deref();
    if is_other_user {
        client.documents.all().iter().for_each(|it| it.commit());
        links::disconnect_relays(client);
        client.driver.core_mut().reset_comparison();
    }
    let (token, identity) = (
        Token(login.token.clone().into_bytes()),
        login.identity.clone(),
    );
    client.setup.borrow_mut().login = Some(login);
    if identity != before.identity() {
        documents::emit_all(&client.documents, &client.workspaces, &|| {
            Event::Identity(identity.clone())
        });
    }
    let owner = client.setup.borrow().owner();
    if owner != before.owner() {
        siblings::rejoin(client);
        remember_user(client);
        client.workspaces.on_owner_changed(&owner);
        for document in client.documents.all() {
            reconcile(&document, owner.clone());
        }
    }
    client.input(Input::Token { token });
    links::dial(&client.links, &client.lifetime);
    client.links.sockets().iter().for_each(Socket::retry);
    schedule_renewal(client);
    client.update(Core::retry_all);
}

/// Sets the function that supplies a token before each connection attempt, and before the current token expires.
pub(crate) fn set_token_provider(client: &Client, provider: Function) {
    client.token_provider.0.replace(Some(provider));
    schedule_renewal(client);
}

fn schedule_renewal(client: &Client) {
    let expires = client
        .setup
        .borrow()
        .login
        .as_ref()
        .and_then(|it| it.expires_ms);
    let expires = expires.filter(|_| client.token_provider.is_set());
    #[allow(
        clippy::cast_sign_loss,
        reason = "a negative time saturates to 0, which is also in the past"
    )]
    client.update(|core| core.renew_token_before(expires.map(|ms| Time::from_millis(ms as u64))));
}

/// Asks the app for a token. If that fails, the error is reported and the present token stays.
pub(crate) async fn renew_token(client: &Client) {
    let Some(provider) = client.token_provider.0.borrow().clone() else {
        return;
    };
    let promise = provider.call0(&JsValue::UNDEFINED).unwrap_or_default();
    let login = JsFuture::from(Promise::resolve(&promise)).await;
    if client.lifetime.has_ended() {
        return;
    }
    let login = login.map_err(|error| Failure::from_js(&error));
    let login = login.and_then(convert::deserialize);
    match login.and_then(|login| check_same_account(&client.setup, login)) {
        Ok(login) => set_login(client, login),
        Err(failure) => documents::emit_all(&client.documents, &client.workspaces, &|| {
            Event::Error(failure.clone())
        }),
    }
    schedule_renewal(client);
}

/// When another user signs in from another tab, the token function starts to return that user's tokens. They must
/// not be used for this namespace's documents.
fn check_same_account(setup: &RefCell<Setup>, login: Login) -> Result<Login, Failure> {
    let setup = setup.borrow();
    if setup.namespace.is_some() && setup.user().is_some() && setup.user() != login.user.as_deref()
    {
        let message = "the token function returned another user's token; open the documents in that user's namespace";
        return Err(Failure::new("TOKEN_FAILED", message));
    }
    Ok(login)
}

/// Stores who is signed in, so that a later `open` without a token finds this user's copies.
pub(crate) fn remember_user(client: &Client) {
    let setup = client.setup.borrow();
    let database = client.storage.database();
    let (Some(user), Some(database)) = (setup.owner(), database) else {
        return;
    };
    let queued = database.write(&layout::set_last_user(&user, &setup.relays), &[]);
    let client = client.lifetime.shared();
    host::spawn(async move {
        let is_stored = match queued {
            Ok(queued) => queued.complete().await.is_ok(),
            Err(_) => false,
        };
        if !is_stored {
            recovery::schedule(&client.setup, &client.lifetime, &client.storage);
        }
    });
}

/// Reads the stored copy of a document that belongs to this client's user.
///
/// If a guest copy cannot be adopted, its records are returned all the same, together with the failure.
pub(crate) async fn read_copy(
    setup: &RefCell<Setup>,
    store: &Rc<Store>,
    name: &DocumentName,
) -> Result<(StoredCopy, Option<Failure>), Failure> {
    let setup = setup.borrow().clone();
    let signed_in = setup.owner();
    let mut ranges = StoredCopy::ranges(None, name)?;
    match &signed_in {
        Some(user) => ranges.extend(StoredCopy::ranges(Some(user), name)?),
        None => ranges.push(layout::users_range()?),
    }
    let rows = store.read_rows(ranges).await?;
    let guest = StoredCopy::from_rows(None, &rows);
    let (user, mut copy) = match (signed_in, layout::last_user(&rows, &setup.relays)) {
        (Some(user), _) => (user.clone(), StoredCopy::from_rows(Some(user), &rows)),
        (None, Some(user)) => match store.read_copy(name, Some(user.clone())).await? {
            copy if copy.exists() => (user, copy),
            _ => return Ok((store.read_copy(name, None).await?, None)),
        },
        (None, None) => return Ok((guest, None)),
    };
    if !guest.exists() {
        return Ok((copy, None));
    }
    let adoption = layout::adopt(&*store.connection()?, name, user)?;
    if let Err(failure) = adoption.complete().await {
        copy.records.extend(guest.records);
        return Ok((copy, Some(failure)));
    }
    Ok((store.read_copy(name, copy.owner).await?, None))
}

/// Makes sure that an open document may exchange changes with a copy of `owner`: a guest copy is adopted, and
/// another user's copy is closed.
pub(crate) fn reconcile(document: &Rc<Document>, owner: Owner) {
    let handover = Handover::of(document.owner.borrow().as_deref(), owner.as_deref());
    if handover == Handover::Keep {
        return;
    }
    document.commit();
    document.put_journal();
    let store = document
        .client
        .storage
        .store()
        .filter(|_| document.persistent.get());
    if let Some(store) = &store {
        store.commit_now();
    }
    let (Handover::Adopt, Some(user)) = (handover, owner) else {
        if store.is_none_or(|store| store.failure().is_some()) {
            retained::keep(document);
        }
        return eviction::evict(document, account_changed());
    };
    document.owner.replace(Some(user.clone()));
    let Some(store) = store else { return };
    if let Some(database) = store.database() {
        // If moving the guest copy fails, the next `open` moves it. The snapshot below stores its content for the user either
        // way.
        let _ = layout::adopt(&database, &document.name, user.clone());
    }
    store.set_owner(&document.name, Some(user));
    document.restart_ids();
    document.put_snapshot();
    document.mark_all_unsent();
    document.announce();
    durability::spawn_merge_stored(document.clone());
}

/// Tells the other tabs which user owns this tab's copy of a document, before it syncs with them. Tabs without a token are
/// all linked, but may hold copies of different users, which must not merge. If the copy was not read from storage, this asks
/// the other tabs for its owner instead.
pub(crate) fn declare_owner(document: &Document) {
    let client = &document.client;
    let setup = client.setup.borrow();
    if setup.namespace.is_some() || setup.user().is_some() {
        return;
    }
    let name = document.name.as_str().to_owned();
    let owner = document.owner.borrow().as_deref().map(str::to_owned);
    let notice = if owner.is_some() || document.persistent.get() {
        Notice::Owner(name, owner)
    } else {
        Notice::AskOwner(name)
    };
    if let Some(tabs) = client.siblings.channel() {
        tabs.notify(&notice);
    }
}
