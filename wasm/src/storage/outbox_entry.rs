//! The stored form of an outbox entry.

use wasm_bindgen::JsValue;

use crate::platform::host;
use crate::setup::Setup;
use crate::storage::layout::bytes_of;

/// The storage layout that introduced this encoding.
const FORMAT: &str = "2";

/// Where unsent changes must go, and as whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// A fingerprint of the token's user and grants.
    identity: String,
    /// Relay addresses, separated by spaces.
    relays: String,
    /// Empty for a guest.
    pub(crate) user: String,
}

impl Entry {
    pub(crate) fn new(setup: &Setup) -> Self {
        Self {
            identity: host::fingerprint(&[setup.identity()]),
            relays: setup.relays.join(" "),
            user: setup.user().unwrap_or_default().to_owned(),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let lines = [FORMAT, &self.identity, &self.relays, &self.user];
        lines.join("\n").into_bytes()
    }

    pub(crate) fn decode(value: &JsValue) -> Option<Self> {
        let text = String::from_utf8(bytes_of(value)?).ok()?;
        let mut lines = text.splitn(4, '\n').map(str::to_owned);
        lines.next().filter(|format| format == FORMAT)?;
        Some(Self {
            identity: lines.next()?,
            relays: lines.next()?,
            user: lines.next()?,
        })
    }

    pub(crate) fn shares_relay_with(&self, setup: &Setup) -> bool {
        let mut relays = self.relays.split(' ');
        relays.any(|relay| setup.relays.iter().any(|other| other == relay))
    }

    /// Whether the changes wait for storage rather than for a relay.
    pub(crate) fn is_local(&self) -> bool {
        self.relays.is_empty()
    }

    /// Whether a connection may upload these changes in the background.
    pub(crate) fn is_for(&self, setup: &Setup) -> bool {
        let is_same_user = self.user.is_empty() || setup.user() == Some(&self.user);
        is_same_user && self.shares_relay_with(setup)
    }

    /// Whether the changes were made under a token with other grants, which explains a refusal.
    pub(crate) fn has_other_grants(&self, setup: &Setup) -> bool {
        !self.user.is_empty() && self.identity != Self::new(setup).identity
    }
}
