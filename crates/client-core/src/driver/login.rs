//! Tokens, and which user's copy of a document a client works on.
//!
//! Without a namespace, a client with a token uses the copies of the token's user, and adopts a guest copy when it opens
//! one, except [on a server](super::callers). A client without a token uses the guest copies. No change ever moves from one user's
//! copy to another's.
//!
//! With a namespace, the copies do not depend on the token. A client therefore starts before the token function has answered,
//! and connects afterwards.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use driftwood_sync::{DocumentName, Input, Token};

use super::io::{Content as _, Event, Found, Shell, StoredCopy, Write};
use super::{Document, Driver, Error, Login, Owner};
use crate::account::Handover;
use crate::client::Core;

/// How long a reconnect waits for the token function while the present token is still valid.
const RENEWAL_PATIENCE: Duration = Duration::from_secs(1);

/// A stored copy, and the failure that has kept it from being adopted.
type ReadCopy<S> = (
    StoredCopy<<S as super::io::Storage>::Records>,
    Option<<S as super::io::Host>::Error>,
);

impl<S: Shell> Driver<S> {
    /// Connects to a relay once the token function has answered. A valid token is used if the answer is slow.
    pub fn dialling(&self, relay: usize) {
        let (client, setup) = (self.shell(), self.setup());
        let (awaits_login, has_login) = (setup.awaits_login, setup.login.is_some());
        drop(setup);
        if awaits_login {
            return;
        }
        if !client.has_token_source() {
            return client.connect(relay);
        }
        let is_unexpired = self
            .core()
            .token_expiry()
            .is_none_or(|it| it > client.system_time());
        let is_valid = has_login && is_unexpired && self.refusal().is_none();
        let is_due = Rc::new(Cell::new(true));
        if is_valid {
            let (client, is_due) = (client.clone(), is_due.clone());
            let deadline = client.now() + RENEWAL_PATIENCE;
            self.spawn(async move {
                while is_due.get() && client.now() < deadline && !client.has_ended() {
                    client.next_event_until(deadline).await;
                }
                if is_due.take() {
                    client.connect(relay);
                }
            });
        }
        self.spawn(async move {
            client.renew_token().await;
            if is_due.take() {
                client.connect(relay);
            }
        });
    }

    /// Considers the token with which another document was opened. It replaces the current token if it expires later, or if the
    /// connection has no token or is being refused.
    pub fn offer_login(&self, login: Login) {
        let lacks_login = self.setup().lacks_login();
        let expires = self.setup().login.as_ref().and_then(|it| it.expires);
        if lacks_login || login.expires > expires || self.refusal().is_some() {
            self.set_login(login);
        }
    }

    /// Uses a token that the app has chosen from now on, for all documents of this client.
    pub fn set_login(&self, login: Login) {
        self.core_mut().connection.has_token_failed = false;
        if self.holds_login(&login) {
            return self.emit_all(&Event::Status);
        }
        self.core_mut().connection.tolerates_refusal = true;
        let is_new = (self.setup().login.as_ref()).is_none_or(|it| it.token != login.token);
        self.use_login(login, true);
        if is_new {
            // The relay may ask the app's server for the rights, so equal grants say nothing.
            self.update(|core| core.await_rights(false));
            self.emit_all(&Event::Status);
        }
    }

    pub(super) fn use_login(&self, login: Login, ends_refusals: bool) {
        let (shell, before) = (self.shell(), self.setup());
        if before
            .login
            .as_ref()
            .is_some_and(|it| it.token == login.token)
        {
            // An app that answers every refusal with the same token must not cause a reconnect loop.
            return;
        }
        if before.user() != login.user.as_deref() && !before.awaits_login {
            self.open_drafts();
            self.documents().iter().for_each(|it| it.commit());
            self.disconnect_relays();
            self.core_mut().reset_comparison();
            self.core_mut().forget_revoked();
        }
        let (token, identity) = (
            Token(login.token.clone().into_bytes()),
            login.identity.clone(),
        );
        let mut core = self.core_mut();
        let setup = core.setup_mut();
        (setup.login, setup.awaits_login) = (Some(login), false);
        setup.was_guest |= before.user().is_none();
        let owner = setup.owner();
        drop(core);
        if before.lacks_login() {
            // The outbox was read without knowing the user, and may list changes that this user must not upload.
            self.core_mut().outbox_observed(Vec::new());
        }
        if identity != before.identity() {
            self.emit_all(&Event::Identity(identity));
            self.store_grants();
            self.core_mut().revocations.spared.clear();
            if !self.has_relay_link() {
                self.core_mut().forget_access();
            }
        }
        if owner != before.owner() {
            self.process.set_switch(&before, false);
            (self.process).set_switch(&self.setup(), self.is_switched_off());
            shell.rejoin_tabs();
            self.store_user();
            self.core_mut().provenance.change_user();
            self.change_workspaces_user(&owner);
            for document in self.documents() {
                document.reconcile(owner.clone());
            }
        }
        self.input(Input::Token { token });
        if self.setup().identity() != before.identity() && self.setup().user().is_some() {
            self.update(|core| core.await_rights(true));
            self.emit_all(&Event::Status);
        }
        self.review_rights();
        if before.awaits_login {
            self.connect_all();
        } else if ends_refusals {
            self.dial_relays();
            self.core_mut().connection.clear_login_refusals();
            shell.redial();
        }
        self.schedule_renewal();
        self.update(Core::retry_all);
    }

    fn connect_all(&self) {
        let count = self.setup().relays.len();
        (0..count).for_each(|relay| self.shell().connect(relay));
    }

    /// Handles the first answer of the token function, which the client has waited for; see [`Setup::awaits_login`](super::Setup).
    pub fn on_first_login(&self, answer: Result<Option<Login>, S::Error>) {
        self.on_login(answer);
        if std::mem::take(&mut self.core_mut().setup_mut().awaits_login) {
            // The function has failed. A relay without authentication needs no token.
            self.connect_all();
        }
    }

    /// Uses an answer of the token function. After a failure, the present token stays.
    pub fn on_login(&self, answer: Result<Option<Login>, S::Error>) {
        let setup = self.setup();
        // When another user signs in from another tab, the function starts to return that user's tokens.
        let is_foreign = |login: &Login| {
            let user = setup.user().filter(|_| setup.namespace.is_some());
            user.is_some() && user != login.user.as_deref()
        };
        let answer = match answer.transpose().filter(|_| !self.has_ended()) {
            Some(Ok(login)) if is_foreign(&login) => Err(Error::OtherUsersToken.into()),
            Some(answer) => answer,
            None => return,
        };
        drop(setup);
        self.core_mut().connection.has_token_failed = answer.is_err();
        match answer {
            Ok(login) if self.holds_login(&login) => {}
            Ok(login) => self.use_login(login, !self.options.confirms_refusals),
            Err(error) => self.emit_all(&Event::Error(error)),
        }
        self.schedule_renewal();
    }

    /// Reports that the token function failed before this client was selected, so that the client has no token to show.
    pub fn note_token_failure(&self) {
        if self.setup().login.is_none() {
            self.core_mut().connection.has_token_failed = true;
        }
    }

    /// Plans the next call of the token function. Call it when the app has set that function.
    pub fn schedule_renewal(&self) {
        let expires = self.core().token_expiry();
        let expires = expires.filter(|_| self.shell().has_token_source());
        self.update(|core| core.renew_token_before(expires));
    }

    pub(super) async fn renew_token(&self) {
        let shell = self.shell();
        if shell.has_token_source() {
            self.on_login(shell.request_login().await);
        }
    }

    /// Stores who is signed in, so that the calls of a sign-out find this user's copies without a token.
    pub(super) fn store_user(&self) {
        let (client, user) = (self.shell(), self.setup().owner());
        // Another user may have signed in since the app closed its documents.
        let is_for_app = self.setup().restart.is_none();
        if let Some(user) = user.filter(|_| client.is_connected() && is_for_app) {
            let write = client.remember_user(&user);
            self.spawn(async move {
                if !write.await {
                    client.schedule_recovery();
                }
            });
        }
    }

    /// Reads the stored copy of a document that belongs to this client's user.
    ///
    /// If a guest copy cannot be adopted, its records are returned all the same, together with the failure.
    pub async fn read_own_copy(&self, name: &DocumentName) -> Result<ReadCopy<S>, S::Error> {
        let counts = || (self.core().storage.closings, self.core().storage.removals);
        let (read, before) = (self.find_own_copy(name).await?, counts());
        self.prepare_check(&read.0).await?;
        if counts() == before {
            return Ok(read);
        }
        // During that second read, the copy may have been removed, or changed through a document that has closed again.
        let read = self.find_own_copy(name).await?;
        self.prepare_check(&read.0).await?;
        Ok(read)
    }

    async fn find_own_copy(&self, name: &DocumentName) -> Result<ReadCopy<S>, S::Error> {
        let (shell, signed_in) = (self.shell(), self.setup().owner());
        let Found {
            own: mut copy,
            has_guest_copy,
        } = shell.find(name, signed_in.clone()).await?;
        let mut failure = None;
        let adopts = has_guest_copy && self.setup().takes_guest_copies();
        if let Some(user) = signed_in.filter(|_| adopts) {
            failure = shell.adopt(name, user).await.err();
            if failure.is_some() {
                S::combine(&mut copy.records, shell.read(name, None).await?.records);
            } else {
                copy = shell.read(name, copy.owner).await?;
            }
        }
        Ok((copy, failure))
    }
}

impl<S: Shell> Document<S> {
    /// Makes sure that the document may exchange changes with a copy of `owner`: a guest copy is adopted, and another user's copy
    /// is closed.
    pub fn reconcile(&self, owner: Owner) {
        let handover = Handover::of(self.owner().as_deref(), owner.as_deref());
        if handover == Handover::Keep {
            return;
        }
        let (content, client, is_stored) = (self.content(), &self.client, self.is_stored());
        content.commit();
        content.store_journal();
        if is_stored {
            client.commit_now();
        }
        let (Handover::Adopt, Some(user)) = (handover, owner) else {
            if !is_stored || client.write_failure().is_some() {
                self.keep_in_memory();
            }
            self.remember_ids();
            return self.evict(Error::AccountChanged);
        };
        self.state_mut().copy.owner = Some(user.clone());
        if !is_stored {
            return;
        }
        // If moving the guest copy fails, the next `open` moves it. The snapshot stores its content for the user either way.
        drop(client.adopt(&self.name, user));
        content.store(Write::Owner);
        self.restart_ids();
        self.store_snapshot();
        self.mark_all_unsent();
        self.announce();
        self.merge_stored_soon();
    }
}
