//! The options that select a client: namespace, relays, login and storage.

use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::Settings;
use serde::Deserialize;

use crate::platform::host;

/// The database of the default namespace.
pub(crate) const DATABASE: &str = "driftwood";
/// The prefix of every database name on a storage adapter.
pub(crate) const ADAPTER_PREFIX: &str = "driftwood-adapter:";

/// The user that a stored copy belongs to: the `sub` of a token, or `None` for a guest.
pub(crate) type Owner = Option<Rc<str>>;

/// A token and its unverified claims; see `ts/login.ts`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Login {
    pub(crate) token: String,
    pub(crate) user: Option<String>,
    /// A fingerprint of the token, which is equal for tokens that can replace each other on one connection.
    pub(crate) identity: String,
    pub(crate) expires_ms: Option<f64>,
}

/// The options of `open` that select a client; see `Setup` in `ts/core.d.ts`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Setup {
    pub(crate) namespace: Option<String>,
    /// Addresses of relays, sorted.
    pub(crate) relays: Vec<String>,
    pub(crate) login: Option<Login>,
    /// Whether documents are kept only in memory, and never stored.
    pub(crate) memory: bool,
    /// The registered name of the storage adapter that replaces IndexedDB.
    pub(crate) adapter: Option<String>,
    /// Whether the client is private to one caller, and connects to relays but not to other tabs.
    #[serde(skip)]
    pub(crate) isolated: bool,
}

impl Setup {
    /// The name of the namespace's database and `BroadcastChannel`.
    pub(crate) fn database(&self) -> String {
        if let Some(adapter) = &self.adapter {
            let namespace = self.namespace.as_deref().unwrap_or_default();
            return format!("{ADAPTER_PREFIX}{adapter}\n{namespace}");
        }
        match &self.namespace {
            Some(namespace) => format!("{DATABASE}:{namespace}"),
            None => DATABASE.to_owned(),
        }
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.login.as_ref()?.user.as_deref()
    }

    /// The user who owns the stored copies that this client writes. It is `None` if the app has set the `namespace` option.
    pub(crate) fn owner(&self) -> Owner {
        self.user()
            .filter(|_| self.namespace.is_none())
            .map(Rc::from)
    }

    pub(crate) fn identity(&self) -> &str {
        self.login.as_ref().map_or("", |login| &login.identity)
    }

    pub(crate) fn settings(&self) -> Settings {
        Settings {
            has_relay: !self.relays.is_empty(),
            ..Settings::BROWSER
        }
    }

    /// The relays to which this client sends changes, and the user and grants under which it sends them.
    pub(crate) fn destination(&self) -> Destination {
        Destination {
            relays: self.relays.join(" "),
            user: self.user().unwrap_or_default().to_owned(),
            grants: host::fingerprint(&[self.identity()]),
        }
    }

    pub(crate) fn shares_client_with(&self, other: &Self) -> bool {
        self.namespace == other.namespace
            && self.relays == other.relays
            && self.identity() == other.identity()
            && self.memory == other.memory
            && self.adapter == other.adapter
    }
}
