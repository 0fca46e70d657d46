//! The settings of a relay as plain data. `config` fills them from flags, the environment and a file.

pub(crate) mod capacity;
pub(crate) mod encryption;
pub(crate) mod expiry;
pub(crate) mod history;
pub(crate) mod memory;
mod options;
mod rates;

use std::path::PathBuf;

use driftwood_store::Kind;
use serde::Serialize;

pub use self::options::Options;
pub use self::rates::Rates;

/// The value of `quic` that disables QUIC.
pub(crate) const QUIC_OFF: &str = "off";

/// The basic settings of a relay. [`Options`] has the rest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Config {
    /// `host:port` to listen on; port 0 takes a free one.
    pub listen: String,
    /// The data folder.
    pub data: PathBuf,
    /// The storage backend. `None` uses the folder's existing backend, or the log for a new folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<Kind>,
    /// Addresses of other relays to link to.
    #[serde(rename = "peer")]
    pub peers: Vec<String>,
    /// Origins of web pages that may connect; empty allows pages served from this machine, `*`
    /// allows any.
    #[serde(rename = "allow-origin")]
    pub allow_origins: Vec<String>,
    /// Files with keys that verify tokens. Without any key source, authentication is off.
    #[serde(rename = "auth-key")]
    pub auth_keys: Vec<PathBuf>,
    /// The URL of a JSON Web Key Set. Its keys verify tokens, in addition to those in `auth_keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_keys_url: Option<String>,
    /// The required `aud` claim. Tokens without it, or for another audience, are refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_audience: Option<String>,
    /// The file with the token that authenticates this relay to its peers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_token: Option<PathBuf>,
    /// The PEM file with the TLS certificate chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_cert: Option<PathBuf>,
    /// The PEM file with the TLS private key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_key: Option<PathBuf>,
    /// The `host:port` for QUIC, or `off`. `None` uses `listen` if there is a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quic: Option<String>,
    /// A PEM file with the CA certificates for peers, which replace the public roots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_ca: Option<PathBuf>,
    /// The URL that receives the names of changed documents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
    /// The file with the webhook's signing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook_key: Option<PathBuf>,
    /// The OTLP/HTTP collector for metrics and traces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp_endpoint: Option<String>,
    /// Whether to serve remote clients although authentication is off.
    pub insecure_allow_anyone: bool,
    /// Rate limits for clients.
    #[serde(flatten)]
    pub rates: Rates,
    /// The log level (`error`, `warn`, `info`, `debug` or `trace`), or a filter in `RUST_LOG` syntax.
    pub log: String,
}

impl Config {
    /// Formats the settings as a `--config` file.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("settings are strings, numbers and lists")
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:4455".into(),
            data: "driftwood-data".into(),
            store: None,
            peers: Vec::new(),
            allow_origins: Vec::new(),
            auth_keys: Vec::new(),
            auth_keys_url: None,
            auth_audience: None,
            peer_token: None,
            tls_cert: None,
            tls_key: None,
            quic: None,
            peer_ca: None,
            webhook: None,
            webhook_key: None,
            otlp_endpoint: None,
            insecure_allow_anyone: false,
            rates: Rates::default(),
            log: "info".into(),
        }
    }
}
