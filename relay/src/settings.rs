//! The settings of a relay as plain data. `config` fills them from flags, the environment and a file.

pub(crate) mod capacity;
mod options;
mod rates;

use std::path::PathBuf;

use driftwood_store::Kind;
use serde::Serialize;

pub use self::options::Options;
pub use self::rates::Rates;

/// What `quic` says where it is not wanted.
pub(crate) const QUIC_OFF: &str = "off";

/// How to run a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Config {
    /// `host:port` to listen on; port 0 takes a free one.
    pub listen: String,
    /// The folder of the store.
    pub data: PathBuf,
    /// How the store keeps documents; `None` as the folder does, or else in a log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<Kind>,
    /// Addresses of other relays to link to.
    #[serde(rename = "peer")]
    pub peers: Vec<String>,
    /// Origins of web pages that may connect; empty allows pages served from this machine, `*`
    /// allows any.
    #[serde(rename = "allow-origin")]
    pub allow_origins: Vec<String>,
    /// Files of the keys that tokens are checked with; without any, everybody may do everything.
    #[serde(rename = "auth-key")]
    pub auth_keys: Vec<PathBuf>,
    /// Where more keys are published, as a JSON Web Key Set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_keys_url: Option<String>,
    /// By which name this relay goes in the claim `aud`. Tokens that have it are refused where it is not this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_audience: Option<String>,
    /// The file of the token that other relays are shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_token: Option<PathBuf>,
    /// The files of the certificate, with its chain, and of its key, both in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_cert: Option<PathBuf>,
    /// See `tls_cert`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_key: Option<PathBuf>,
    /// `host:port` to listen on for QUIC, or `off`; `None` as `listen`, where there is a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quic: Option<String>,
    /// The certificates in PEM that peers are believed by, in place of the public ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_ca: Option<PathBuf>,
    /// Where to tell which documents have changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
    /// The file of the key that this is signed with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook_key: Option<PathBuf>,
    /// Where to send numbers and traces (OTLP over HTTP).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp_endpoint: Option<String>,
    /// Listen beyond this machine although nobody has to log in.
    pub insecure_allow_anyone: bool,
    /// What clients may bring.
    #[serde(flatten)]
    pub rates: Rates,
    /// What to log: `error`, `warn`, `info`, `debug`, `trace`, or per module as in `RUST_LOG`.
    pub log: String,
}

impl Config {
    /// As a file for `--config`.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("settings are texts, numbers and lists")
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
