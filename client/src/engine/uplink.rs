//! The connection to the relay, and the policy for refused logins.

use driftwood_sync::{Denial, ErrorCode, Input, ProtocolError, Token};

use super::cache::Cache;
use crate::driver::{Client, LinkState};
use crate::error::{Error, Result};
use crate::status::Connection;

#[derive(Default)]
pub(super) struct Uplink {
    pub(super) url: Option<String>,
    pub(super) state: Connection,
    /// Whether a callback supplies a new token for each attempt.
    has_token_callback: bool,
    /// Whether to ignore the next refused login, which may still concern the token that was just replaced. A relay also ends the
    /// connection if the new token is for another user.
    tolerates_refusal: bool,
    /// The last state that the connection task reported. While the login is refused, `state` shows the refusal instead.
    link: Connection,
}

impl Uplink {
    pub(super) fn new(has_token_callback: bool) -> Self {
        Self {
            has_token_callback,
            ..Self::default()
        }
    }

    pub(super) fn connect(&mut self, client: &mut Client<Cache>, url: &str) -> Result<()> {
        client.dial(url)?;
        if self.url.as_deref() != Some(url) {
            self.disconnect(client);
            self.url = Some(url.to_owned());
        }
        if matches!(self.state, Connection::Local | Connection::Refused(_)) {
            self.state = Connection::Connecting;
        }
        Ok(())
    }

    pub(super) fn disconnect(&mut self, client: &mut Client<Cache>) {
        if let Some(url) = self.url.take() {
            client.hang_up(&url);
        }
        self.state = Connection::Local;
    }

    pub(super) fn set_token(&mut self, client: &mut Client<Cache>, token: String) {
        client.handle(Input::Token {
            token: Token(token.into_bytes()),
        });
        self.tolerates_refusal = true;
        if let Some(url) = self.url.clone() {
            self.connect(client, &url)
                .expect("the URL was valid before");
        }
    }

    pub(super) fn on_link(&mut self, cache: &mut Cache, url: String, state: LinkState) {
        if self.url.as_ref() != Some(&url) {
            return;
        }
        self.link = match state {
            LinkState::Connecting => return,
            LinkState::Online { over } => {
                cache.reached = Some(url);
                Connection::Online(over)
            }
            LinkState::Offline { reason, retry_in } => Connection::Offline { reason, retry_in },
        };
        if !matches!(self.state, Connection::Refused(_)) {
            self.state = self.link.clone();
        }
    }

    /// The relay answered a request, so it has accepted the login.
    pub(super) fn on_accepted(&mut self) {
        self.tolerates_refusal |= self.has_token_callback;
        if matches!(self.state, Connection::Refused(_)) {
            self.state = self.link.clone();
        }
    }

    pub(super) fn on_refused(&mut self, client: &mut Client<Cache>, error: ProtocolError) {
        let is_login = error.code == ErrorCode::Unauthenticated;
        let Some(url) = &self.url else { return };
        if is_login && std::mem::take(&mut self.tolerates_refusal) {
            return;
        }
        let may_recover =
            is_login && (self.has_token_callback || error.denial() == Some(Denial::UnknownKey));
        if !may_recover {
            client.hang_up(url);
        }
        self.state = Connection::Refused(error);
    }

    /// Returns an error if no relay is configured or the login was refused, because waiting for the relay would never end.
    pub(super) fn check(&self) -> Result<()> {
        match self.state {
            Connection::Local => Err(Error::NoRelay),
            Connection::Refused(error) => Err(Error::Protocol(error)),
            _ => Ok(()),
        }
    }
}
