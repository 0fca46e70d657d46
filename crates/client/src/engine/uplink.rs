//! The relay that a repo syncs with, and the state of its connection as the app sees it.

use crate::driver::LinkState;
use crate::error::{Error, Result};
use crate::status::Connection;

#[derive(Default)]
pub(super) struct Uplink {
    pub(super) url: Option<String>,
    pub(super) state: Connection,
    /// The last state that the connection task reported. While the login is refused, `state` shows the refusal instead.
    pub(super) link: Connection,
    /// Whether a call waits for the attempt that follows an offline `link`.
    pub(super) is_early: bool,
}

impl Uplink {
    /// Records a report of a connection task. Returns whether it has reached the current relay.
    pub(super) fn on_link(&mut self, url: &str, state: LinkState) -> bool {
        self.link = match state {
            _ if self.url.as_deref() != Some(url) => return false,
            LinkState::Connecting => return false,
            LinkState::Online { over } => Connection::Online(over),
            LinkState::Offline {
                reason, retry_in, ..
            } => Connection::Offline { reason, retry_in },
        };
        self.is_early = false;
        matches!(self.link, Connection::Online(_))
    }

    /// Brings `state` up to date with the link and the driver's refusal.
    pub(super) fn update(&mut self, refusal: Option<&Error>) {
        self.state = match refusal {
            Some(Error::Protocol(error)) if self.url.is_some() => Connection::Refused(*error),
            _ => self.link.clone(),
        };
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
