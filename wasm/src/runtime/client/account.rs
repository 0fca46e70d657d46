//! Tokens, and which user's copy of a document a client works on.
//!
//! Without a namespace, a client with a token uses the copies of the token's `sub`, and adopts a guest copy when it opens
//! one. A client without a token uses the last user's copy if there is one, and the guest copy otherwise. No change ever
//! moves from one user's copy to another's.
//!
//! With a namespace, the copies do not depend on the token. A client therefore starts before the token function has answered,
//! and connects afterwards.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_client_core::account::Handover;
use driftwood_client_core::Core;
use driftwood_sync::{DocumentName, Input, Time, Token};
use js_sys::{Function, Promise, WeakSet};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::net::socket::Socket;
use crate::net::tabs::Notice;
use crate::platform::error::Failure;
use crate::platform::host::Timer;
use crate::platform::{fields, host};
use crate::runtime::client::{documents, durability, eviction, links, recovery, siblings, Client};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::setup::{Login, Owner, Setup};
use crate::storage::copy_reads;
use crate::storage::layout::{self, StoredCopy};
use crate::storage::store::Store;

/// How long a reconnect waits for the token function while the present token is still valid.
const RENEWAL_PATIENCE_MS: f64 = 1_000.0;

pub(crate) fn account_changed() -> Failure {
    let message = "the document was closed because this copy belongs to another user; open it again to get the current user's copy";
    Failure::new("ACCOUNT_CHANGED", message)
}

/// The app's token functions.
#[derive(Default)]
pub(crate) struct TokenProvider {
    /// The function that supplies a new token. It returns a promise of a `Login`.
    renew: RefCell<Option<Function>>,
    /// Each [`Setup::provider`] that has selected this client.
    known: WeakSet,
}

impl TokenProvider {
    fn is_set(&self) -> bool {
        self.renew.borrow().is_some()
    }
}

/// Finds the running client for a setup. Tokens with the same identity share a client. Without a token, a token function gets the
/// client that it was last used with, because another function may return other grants.
pub(super) fn select_client(clients: &[Rc<Client>], setup: &Setup) -> Option<Rc<Client>> {
    let mut selected = None;
    for client in clients.iter().rev() {
        let own = client.setup.borrow();
        if !own.shares_route_with(setup) {
            continue;
        }
        let lacks_login = own.lacks_login() || setup.lacks_login();
        let has_identity = !lacks_login && own.identity() == setup.identity();
        let knows_provider = client
            .token_provider
            .known
            .has(setup.provider.unchecked_ref());
        if knows_provider && (lacks_login || has_identity) {
            return Some(client.clone());
        }
        if has_identity {
            selected = Some(client);
        }
    }
    selected.cloned()
}

/// Gives a client the login of the setup that selected it, at once or when the token function answers.
pub(super) fn adopt_login(client: &Client, setup: Setup) {
    if !setup.provider.is_undefined() {
        client
            .token_provider
            .known
            .add(setup.provider.unchecked_ref());
    }
    if setup.awaits_login() {
        let client = client.lifetime.shared();
        host::spawn(async move {
            receive_login(&client, &setup.late_login).await;
            if client.setup.borrow().awaits_login() {
                // The function has failed. A relay without authentication needs no token.
                client.setup.borrow_mut().late_login = JsValue::UNDEFINED;
                client.links.sockets().iter().for_each(Socket::connect);
            }
        });
    } else if let Some(login) = setup.login {
        offer_login(client, login);
    }
}

/// Makes a connection attempt once the token function has answered. A valid token is used if the answer is slow.
pub(super) fn connect_with_token(client: &Client, socket: Rc<Socket>) {
    if client.setup.borrow().awaits_login() {
        return;
    }
    if !client.token_provider.is_set() {
        return socket.connect();
    }
    let is_unexpired = |login: &Login| login.expires_ms.is_none_or(|ms| ms > host::now_ms() as f64);
    let is_valid = client
        .setup
        .borrow()
        .login
        .as_ref()
        .is_some_and(is_unexpired)
        && client.links.refusal().is_none();
    let socket = Rc::new(Cell::new(Some(socket)));
    let connect_once = move || socket.take().iter().for_each(Socket::connect);
    let client = client.lifetime.shared();
    host::spawn(async move {
        let patience = Timer::new(connect_once.clone());
        if is_valid {
            patience.set(RENEWAL_PATIENCE_MS);
        }
        renew_token(&client).await;
        connect_once();
    });
}

/// Considers the token with which another document was opened. It replaces the current token if it expires later, or if the
/// connection has no token or is being refused.
pub(crate) fn offer_login(client: &Client, login: Login) {
    let expires = client
        .setup
        .borrow()
        .login
        .as_ref()
        .and_then(|it| it.expires_ms);
    let lacks_login = client.setup.borrow().lacks_login();
    if lacks_login || login.expires_ms > expires || client.links.refusal().is_some() {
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
    if is_other_user && !before.awaits_login() {
        client.documents.all().iter().for_each(|it| it.commit());
        links::disconnect_relays(client);
        client.driver.core_mut().reset_comparison();
    }
    let (token, identity) = (
        Token(login.token.clone().into_bytes()),
        login.identity.clone(),
    );
    client.setup.borrow_mut().login = Some(login);
    client.setup.borrow_mut().late_login = JsValue::UNDEFINED;
    if before.lacks_login() {
        // The outbox was read without knowing the user, and may list changes that this user must not upload.
        client.driver.core_mut().outbox_observed(Vec::new());
    }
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
    if before.awaits_login() {
        client.links.sockets().iter().for_each(Socket::connect);
    } else {
        links::dial(&client.links, &client.lifetime);
        client.links.sockets().iter().for_each(Socket::retry);
    }
    schedule_renewal(client);
    client.update(Core::retry_all);
}

/// Sets the function that supplies a token before each connection attempt, and before the current token expires.
pub(crate) fn set_token_provider(client: &Client, provider: Function) {
    client.token_provider.renew.replace(Some(provider));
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
    let Some(provider) = client.token_provider.renew.borrow().clone() else {
        return;
    };
    let promise = provider.call0(&JsValue::UNDEFINED).unwrap_or_default();
    receive_login(client, &promise).await;
}

/// Uses the login that a promise resolves to. The promise resolves to `undefined` if its failure is reported elsewhere.
async fn receive_login(client: &Client, promise: &JsValue) {
    let login = JsFuture::from(Promise::resolve(promise)).await;
    if client.lifetime.has_ended() || login.as_ref().is_ok_and(JsValue::is_undefined) {
        return;
    }
    let login = login.map_err(|error| Failure::from_js(&error));
    let login = login.and_then(|login| fields::argument(login, "the login"));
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
    let queued =
        layout::set_last_user(&user, &setup.relays).and_then(|it| database.write(&it, &[]));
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
    let mut ranges = StoredCopy::ranges(signed_in.as_deref(), name)?;
    if signed_in.is_some() {
        ranges.extend(StoredCopy::content_ranges(None, name)?);
    }
    let rows = copy_reads::read(store, name, ranges).await?;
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
    let adoption = layout::adopt(&store.database(), name, user)?;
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
    // If moving the guest copy fails, the next `open` moves it. The snapshot below stores its content for the user either way.
    let _ = layout::adopt(&store.database(), &document.name, user.clone());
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
