//! The options that select a client: namespace, relays, login and storage.

use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::Settings;
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;
use crate::platform::fields::{field, option, FromJs};
use crate::platform::host;

/// The database of the default namespace.
pub(crate) const DATABASE: &str = "driftwood";
/// The prefix of every database name on a storage adapter.
pub(crate) const ADAPTER_PREFIX: &str = "driftwood-adapter:";

/// The user that a stored copy belongs to: the `sub` of a token, or `None` for a guest.
pub(crate) type Owner = Option<Rc<str>>;

/// A token and its unverified claims; see `ts/login.ts`.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) token: String,
    pub(crate) user: Option<String>,
    /// A fingerprint of the token, which is equal for tokens that can replace each other on one connection.
    pub(crate) identity: String,
    pub(crate) expires_ms: Option<f64>,
}

impl FromJs for Login {
    fn from_js(login: &JsValue) -> Option<Self> {
        Some(Self {
            token: field(login, "token")?,
            user: field(login, "user")?,
            identity: field(login, "identity")?,
            expires_ms: field(login, "expiresMs")?,
        })
    }
}

/// The options of `open` that select a client; see `Setup` in `ts/core.d.ts`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Setup {
    pub(crate) namespace: Option<String>,
    /// Addresses of relays, sorted.
    pub(crate) relays: Vec<String>,
    pub(crate) login: Option<Login>,
    /// The app's token function if there is a namespace, and otherwise `undefined`. It selects the client while there is no login.
    pub(crate) provider: JsValue,
    /// A promise of the login, while the token function has not answered. It resolves to `undefined` if the function fails.
    pub(crate) late_login: JsValue,
    /// Whether documents are kept only in memory, and never stored.
    pub(crate) memory: bool,
    /// The registered name of the storage adapter that replaces IndexedDB.
    pub(crate) adapter: Option<String>,
    /// Only setups with the same scope share a client; see `ts/workerd.ts`.
    pub(crate) scope: Option<String>,
    /// Whether the client is private to one caller, and connects to relays but not to other tabs.
    pub(crate) isolated: bool,
}

impl Setup {
    /// # Errors
    /// `INVALID_ARGUMENT` if a property has the wrong type.
    pub(crate) fn read(setup: &JsValue) -> Result<Self, Failure> {
        Ok(Self {
            namespace: option(setup, "namespace")?,
            relays: option::<Option<_>>(setup, "relays")?.unwrap_or_default(),
            login: option(setup, "login")?,
            provider: host::member(setup, "provider"),
            late_login: host::member(setup, "lateLogin"),
            memory: option::<Option<_>>(setup, "memory")?.unwrap_or_default(),
            adapter: option(setup, "adapter")?,
            scope: option(setup, "scope")?,
            isolated: false,
        })
    }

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

    /// Whether the client has a namespace and a token function, but no token yet.
    pub(crate) fn lacks_login(&self) -> bool {
        self.login.is_none() && !self.provider.is_undefined()
    }

    /// Whether the first call of the token function is still running. The client does not connect meanwhile.
    pub(crate) fn awaits_login(&self) -> bool {
        !self.late_login.is_undefined()
    }

    /// Whether unsent changes are this client's to upload. A namespace belongs to one account, so its changes count before the
    /// first token names that account.
    pub(crate) fn uploads(&self, changes: &Destination) -> bool {
        let connection = self.destination();
        changes.is_for(&connection) || self.lacks_login() && changes.shares_relay_with(&connection)
    }

    /// Whether changes were made under other grants. Version 0.1.1 recorded only the first line of the identity.
    pub(crate) fn has_other_grants(&self, changes: &Destination) -> bool {
        let first_line = self.identity().lines().next().unwrap_or_default();
        changes.has_other_grants(&self.destination())
            && changes.grants != host::fingerprint(&[first_line])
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

    /// Whether two setups have the same namespace, relays, storage and scope.
    pub(crate) fn shares_route_with(&self, other: &Self) -> bool {
        self.namespace == other.namespace
            && self.relays == other.relays
            && self.memory == other.memory
            && self.adapter == other.adapter
            && self.scope == other.scope
    }
}
