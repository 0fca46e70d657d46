//! Has a relay verify a token before the token selects a user's copies; see [`Setup::verifies_logins`](super::Setup).
//!
//! Anyone can write a token with a user's claims. On a device that gains nothing, because its user can read the storage anyway. A
//! server holds the copies and connections of many users, and takes its tokens from its callers.

use std::time::Duration;

use super::io::Shell;
use super::{Driver, Login, State};

/// What became of a token that was shown to the relays.
#[derive(Clone, Debug)]
pub enum Verdict<E> {
    /// A relay has accepted it.
    Accepted,
    /// A relay or the host has refused the connection.
    Refused(E),
    /// No relay has answered.
    Unreachable,
}

impl<S: Shell> Driver<S> {
    /// Shows a token to the relays. The client must be [isolated](super::Setup::isolated), and is never [started](Self::start).
    pub async fn verify(&self, login: Login, patience: Duration) -> Verdict<S::Error> {
        let deadline = self.shell().now() + patience;
        self.inherit_switch();
        self.core_mut().connection.unverified = Some(login);
        self.dial_relays();
        loop {
            if self.unverified_token().is_none() {
                return Verdict::Accepted;
            }
            if let Some(refusal) = self.refusal() {
                return Verdict::Refused(refusal);
            }
            let is_offline =
                self.connectivity().0 == State::Offline && self.core().probes.is_empty();
            if is_offline || self.shell().now() >= deadline {
                return Verdict::Unreachable;
            }
            self.next_event_until(deadline).await;
        }
    }

    pub(super) fn unverified_token(&self) -> Option<String> {
        (self.core().connection.unverified.as_ref()).map(|it| it.token.clone())
    }

    /// Keeps a guest's client from a user's copies until a relay accepts the token. Returns whether the login must wait.
    ///
    /// Any other new token shows its caller nothing: the same user's selects the same copies, and another user's closes them.
    pub(super) fn holds_login(&self, login: &Login) -> bool {
        let setup = self.setup();
        let must_wait = setup.verifies_logins
            && !setup.relays.is_empty()
            && setup.namespace.is_none()
            && setup.user().is_none()
            && login.user.is_some();
        drop(setup);
        let before = self.unverified_token();
        self.core_mut().connection.unverified = must_wait.then(|| login.clone());
        if before != self.unverified_token() {
            if self.has_relay_link() || !self.core().probes.is_empty() {
                self.reconnect();
            } else {
                self.clear_refusals();
                self.shell().redial();
            }
        }
        must_wait
    }

    pub(super) fn on_token_accepted(&self, token: &str) {
        let accepted = self
            .core_mut()
            .connection
            .unverified
            .take_if(|it| it.token == token);
        if self.setup().isolated {
            self.disconnect_relays();
        } else if let Some(login) = accepted {
            self.use_login(login, true);
        }
    }
}
