//! Tokens, and which user's copy of a document a client works on.
//!
//! Without a namespace, a client with a token uses the copies of the token's `sub`, and adopts a guest copy when it opens
//! one. A client without a token uses the last user's copy if there is one, and the guest copy otherwise. No change ever
//! moves from one user's copy to another's.

use std::rc::Rc;

use driftwood_client_core::account::Handover;
use driftwood_client_core::Core;
use driftwood_sync::{DocumentName, Input, Time, Token};
use js_sys::{Function, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::net::socket::Socket;
use crate::net::tabs::Notice;
use crate::platform::convert;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::Client;
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::setup::{Login, Owner};
use crate::storage::layout::{self, StoredCopy};
use crate::storage::store::Store;

pub(crate) fn account_changed() -> Failure {
    let message = "the document was closed because this copy belongs to another user; open it again to get the current user's copy";
    Failure::new("ACCOUNT_CHANGED", message)
}

impl Client {
    /// Considers the token with which another document was opened. It replaces the current token if it expires later, or if the
    /// connection is being refused.
    pub(crate) fn offer_login(&self, login: Login) {
        let expires = self
            .setup
            .borrow()
            .login
            .as_ref()
            .and_then(|it| it.expires_ms);
        if login.expires_ms > expires || self.refusal().is_some() {
            self.set_login(login);
        }
    }

    /// Uses another token from now on, for all documents of this client.
    pub(crate) fn set_login(&self, login: Login) {
        let before = self.setup.borrow().clone();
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
            self.all_documents().iter().for_each(|it| it.commit());
            self.disconnect_relays();
        }
        let (token, identity) = (
            Token(login.token.clone().into_bytes()),
            login.identity.clone(),
        );
        self.setup.borrow_mut().login = Some(login);
        if identity != before.identity() {
            self.emit_all(&|| Event::Identity(identity.clone()));
        }
        let owner = self.setup.borrow().owner();
        if owner != before.owner() {
            self.rejoin_tabs();
            self.remember_user();
            self.workspaces.on_owner_changed(&owner);
            for document in self.all_documents() {
                self.reconcile(&document, owner.clone());
            }
        }
        self.input(Input::Token { token });
        self.dial();
        self.sockets.borrow().iter().for_each(Socket::retry);
        self.schedule_renewal();
        self.update(Core::retry_all);
    }

    /// Sets the function that supplies a token before each connection attempt, and before the current token expires.
    pub(crate) fn set_token_provider(&self, provider: Function) {
        self.token_provider.replace(Some(provider));
        self.schedule_renewal();
    }

    fn schedule_renewal(&self) {
        let expires = self
            .setup
            .borrow()
            .login
            .as_ref()
            .and_then(|it| it.expires_ms);
        let expires = expires.filter(|_| self.token_provider.borrow().is_some());
        #[allow(
            clippy::cast_sign_loss,
            reason = "a negative time saturates to 0, which is also in the past"
        )]
        self.update(|core| core.renew_token_before(expires.map(|ms| Time::from_millis(ms as u64))));
    }

    /// Asks the app for a token. If that fails, the error is reported and the present token stays.
    pub(crate) async fn renew_token(&self) {
        let Some(provider) = self.token_provider.borrow().clone() else {
            return;
        };
        let promise = provider.call0(&JsValue::UNDEFINED).unwrap_or_default();
        let login = JsFuture::from(Promise::resolve(&promise)).await;
        if self.ended.get() {
            return;
        }
        let login = login.map_err(|error| Failure::from_js(&error));
        let login = login.and_then(convert::deserialize);
        match login.and_then(|login| self.check_same_account(login)) {
            Ok(login) => self.set_login(login),
            Err(failure) => self.emit_all(&|| Event::Error(failure.clone())),
        }
        self.schedule_renewal();
    }

    /// When another user signs in from another tab, the token function starts to return that user's tokens. They must
    /// not be used for this namespace's documents.
    fn check_same_account(&self, login: Login) -> Result<Login, Failure> {
        let setup = self.setup.borrow();
        if setup.namespace.is_some()
            && setup.user().is_some()
            && setup.user() != login.user.as_deref()
        {
            let message = "the token function returned another user's token; open the documents in that user's namespace";
            return Err(Failure::new("TOKEN_FAILED", message));
        }
        Ok(login)
    }

    /// Stores who is signed in, so that a later `open` without a token finds this user's copies.
    pub(crate) fn remember_user(&self) {
        let setup = self.setup.borrow();
        let database = self.store().and_then(|store| store.database());
        let (Some(user), Some(database)) = (setup.owner(), database) else {
            return;
        };
        let queued = database.write(&layout::set_last_user(&user, &setup.relays), &[]);
        let client = self.shared();
        host::spawn(async move {
            let is_stored = match queued {
                Ok(queued) => queued.complete().await.is_ok(),
                Err(_) => false,
            };
            if !is_stored {
                client.schedule_recovery();
            }
        });
    }

    /// Reads the stored copy of a document that belongs to this client's user.
    ///
    /// If a guest copy cannot be adopted, its records are returned all the same, together with the failure.
    pub(crate) async fn read_copy(
        &self,
        store: &Rc<Store>,
        name: &DocumentName,
    ) -> Result<(StoredCopy, Option<Failure>), Failure> {
        let setup = self.setup.borrow().clone();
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
    pub(crate) fn reconcile(&self, document: &Rc<Document>, owner: Owner) {
        let handover = Handover::of(document.owner.borrow().as_deref(), owner.as_deref());
        if handover == Handover::Keep {
            return;
        }
        document.commit();
        document.put_journal();
        let store = self.store().filter(|_| document.persistent.get());
        if let Some(store) = &store {
            store.commit_now();
        }
        let (Handover::Adopt, Some(user)) = (handover, owner) else {
            if store.is_none_or(|store| store.failure().is_some()) {
                crate::runtime::retained::keep(document);
            }
            return self.evict(document, account_changed());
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
        Self::spawn_merge_stored(document.clone());
    }

    /// Tells the other tabs which user owns this tab's copy of a document, before it syncs with them. Tabs without a token are
    /// all linked, but may hold copies of different users, which must not merge. If the copy was not read from storage, this asks
    /// the other tabs for its owner instead.
    pub(crate) fn declare_owner(&self, document: &Document) {
        let setup = self.setup.borrow();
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
        if let Some(tabs) = &*self.tabs.borrow() {
            tabs.notify(&notice);
        }
    }

    pub(crate) fn notice(&self, notice: Notice) {
        let tokenless_copy = |name: &str| {
            let document = self.document(&DocumentName::new(name).ok()?);
            document.filter(|_| self.setup.borrow().user().is_none())
        };
        match notice {
            Notice::Written(names) => {
                for name in names {
                    self.workspaces.on_written(&name);
                }
            }
            Notice::Removed(removal) => self.removal_announced(&removal),
            Notice::Owner(name, owner) => {
                if let Some(document) = tokenless_copy(&name) {
                    self.reconcile(&document, owner.map(Rc::from));
                }
            }
            Notice::AskOwner(name) => {
                if let Some(it) = tokenless_copy(&name).filter(|it| it.owner.borrow().is_some()) {
                    self.declare_owner(&it);
                }
            }
        }
    }
}
