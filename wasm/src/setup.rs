//! The options that select a client: namespace, relays, login and storage.

use std::time::Duration;

use driftwood_client_core::address::{self, Endpoint, RelayAddress};
pub(crate) use driftwood_client_core::driver::{Login, Owner, Setup};
use driftwood_sync::Time;
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::platform::fields::{FromJs, field, option};
use crate::platform::host;

/// The database of the default namespace.
pub(crate) const DATABASE: &str = "driftwood";

/// The prefix of every database name on a storage adapter.
pub(crate) const ADAPTER_PREFIX: &str = "driftwood-adapter:";

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_name = URL)]
    type Url;
    #[wasm_bindgen(constructor, catch, js_class = URL)]
    fn new(text: &str) -> Result<Url, JsValue>;
}

/// Returns where the WebSocket of the relay with this address may be.
pub(crate) fn endpoints(text: &str) -> Result<Vec<Endpoint>, Failure> {
    let serialize = |url: &str| host::member(&Url::new(url).ok()?.into(), "href").as_string();
    match RelayAddress::parse(text, &serialize) {
        Some(address) => Ok(address.endpoints()),
        None => Err(Failure::argument(format!(
            "relay \"{text}\" {}",
            address::MALFORMED
        ))),
    }
}

/// See `ts/login.ts`.
impl FromJs for Login {
    #[allow(
        clippy::cast_sign_loss,
        reason = "a negative time saturates to 0, which is also in the past"
    )]
    fn from_js(login: &JsValue) -> Option<Self> {
        let expires_ms: Option<f64> = field(login, "expiresMs")?;
        let lag_ms: Option<f64> = field(login, "clockLagMs")?;
        Some(Self {
            token: field(login, "token")?,
            user: field(login, "user")?,
            identity: field(login, "identity")?,
            expires: expires_ms.map(|ms| Time::from_millis(ms as u64)),
            clock_lag: Duration::from_millis(lag_ms.unwrap_or(0.0) as u64),
        })
    }
}

/// The options of `open` that select a client; see `Setup` in `ts/core.d.ts`.
pub(crate) struct Selection {
    pub(crate) setup: Setup,
    /// The app's token function if there is a namespace, and otherwise `undefined`. It selects the client while there is no login.
    pub(crate) provider: JsValue,
    /// A promise of the login, while the token function has not answered. It resolves to `undefined` if the function fails.
    pub(crate) late_login: JsValue,
    /// Whether the token function has just failed.
    pub(crate) has_token_failed: bool,
    /// The function that applies the options `vault` and `plain` to the client, or `undefined`.
    pub(crate) configure: JsValue,
}

impl Selection {
    /// # Errors
    /// `INVALID_ARGUMENT` if a property has the wrong type, or a relay's address is malformed.
    pub(crate) fn read(options: &JsValue) -> Result<Self, Failure> {
        let namespace: Option<String> = option(options, "namespace")?;
        let flag = |name| option::<Option<bool>>(options, name).map(Option::unwrap_or_default);
        let provider = host::member(options, "provider");
        let late_login = host::member(options, "lateLogin");
        // This is also the name of the `BroadcastChannel`.
        let database = match (option::<Option<String>>(options, "adapter")?, &namespace) {
            (Some(adapter), _) => {
                let namespace = namespace.as_deref().unwrap_or_default();
                format!("{ADAPTER_PREFIX}{adapter}\n{namespace}")
            }
            (None, Some(namespace)) => format!("{DATABASE}:{namespace}"),
            (None, None) => DATABASE.to_owned(),
        };
        let setup = Setup {
            database,
            namespace,
            relays: option::<Option<_>>(options, "relays")?.unwrap_or_default(),
            login: option(options, "login")?,
            expects_login: !provider.is_undefined(),
            awaits_login: !late_login.is_undefined(),
            memory: flag("memory")?,
            scope: option(options, "scope")?,
            verifies_logins: flag("verifiesLogins")?,
            new_relay: flag("newRelay")?,
            ..Setup::default()
        };
        for relay in &setup.relays {
            endpoints(relay)?;
        }
        Ok(Self {
            setup,
            provider,
            late_login,
            has_token_failed: flag("hasTokenFailed")?,
            configure: host::member(options, "configure"),
        })
    }
}

impl From<Setup> for Selection {
    fn from(setup: Setup) -> Self {
        Self {
            setup,
            provider: JsValue::UNDEFINED,
            late_login: JsValue::UNDEFINED,
            has_token_failed: false,
            configure: JsValue::UNDEFINED,
        }
    }
}

/// The database of the default namespace, on the same backend.
pub(crate) fn default_database(setup: &Setup) -> String {
    match setup.database.split_once('\n') {
        Some((adapter, _)) if has_adapter(setup) => format!("{adapter}\n"),
        _ => DATABASE.to_owned(),
    }
}

/// Whether a storage adapter replaces IndexedDB.
pub(crate) fn has_adapter(setup: &Setup) -> bool {
    setup.database.starts_with(ADAPTER_PREFIX)
}
