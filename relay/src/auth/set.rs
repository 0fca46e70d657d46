//! The key set (RFC 7517 §5) of an identity provider, given by URL or found by OIDC discovery.

use std::path::Path;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use reqwest::Method;
use serde::Deserialize;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::key::{self, Key, KeyError};
use crate::util::http_client::{self, Endpoint, FetchError, Outbound};

const REFRESH_PERIOD: Duration = Duration::from_mins(5);

/// The minimum interval between fetches triggered by tokens with unknown keys, which anyone can send.
const COOLDOWN: Duration = Duration::from_secs(10);

pub(super) const NO_KEY: &str = "key set has no RS256, PS256, ES256 or Ed25519 signing key";

enum Source {
    Url(Endpoint),
    Discovery {
        document: Endpoint,
        outbound: Box<Outbound>,
    },
}

/// A provider's public keys. Empty until the first successful fetch.
pub(crate) struct KeySet {
    source: Source,
    issuer: Option<String>,
    keys: RwLock<Vec<Key>>,
    wanted: Notify,
    forced: Notify,
    attempted: watch::Sender<bool>,
}

impl KeySet {
    /// Uses `url` if given, and otherwise discovery at `issuer`. Returns `None` if both are missing.
    pub(crate) fn new(
        url: Option<&str>,
        issuer: Option<&str>,
        outbound: &Outbound,
    ) -> Result<Option<Self>, KeyError> {
        let endpoint = |base: &str, path: &str| {
            let invalid =
                || KeyError::new(Path::new(base), "invalid URL; expected https://host/path");
            let endpoint = outbound
                .endpoint(Method::GET, &format!("{base}{path}"))
                .ok_or_else(invalid)?;
            if endpoint.is_cleartext() {
                tracing::warn!(
                    "key set is fetched without TLS and can be forged in transit; use https"
                );
            }
            Ok::<_, KeyError>(endpoint)
        };
        let source = match (url, issuer) {
            (Some(url), _) => Source::Url(endpoint(url, "")?),
            (None, Some(issuer)) => Source::Discovery {
                document: endpoint(
                    issuer.trim_end_matches('/'),
                    "/.well-known/openid-configuration",
                )?,
                outbound: Box::new(outbound.clone()),
            },
            (None, None) => return Ok(None),
        };
        Ok(Some(Self {
            source,
            issuer: issuer.map(str::to_owned),
            keys: RwLock::default(),
            wanted: Notify::new(),
            forced: Notify::new(),
            attempted: watch::Sender::new(false),
        }))
    }

    pub(super) fn keys(&self) -> RwLockReadGuard<'_, Vec<Key>> {
        self.keys.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn issuer(&self) -> Option<&str> {
        self.issuer.as_deref()
    }

    /// Requests a refetch of the key set. It is delayed until `COOLDOWN` has passed since the last fetch.
    pub(super) fn want(&self) {
        self.wanted.notify_one();
    }

    /// Requests an immediate refetch of the key set.
    pub(crate) fn refresh(&self) {
        self.forced.notify_one();
    }

    /// Resolves once the first fetch has succeeded or failed.
    pub(crate) async fn first_attempt(&self) {
        let _ = self.attempted.subscribe().wait_for(|done| *done).await;
    }

    /// Keeps the keys current and calls `fetched` after each update. A failed fetch keeps the old keys.
    pub(crate) async fn follow(&self, fetched: impl Fn()) {
        let mut cooldown = Duration::ZERO;
        loop {
            match self.fetch().await {
                Ok(new) => {
                    tracing::debug!(keys = new.len(), "fetched the key set");
                    if new.is_empty() {
                        tracing::warn!("{NO_KEY}");
                    }
                    *self.keys.write().unwrap_or_else(PoisonError::into_inner) = new;
                    fetched();
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot fetch the key set; keeping the previous keys");
                    self.want();
                }
            }
            self.attempted.send_replace(true);
            let due = async move {
                sleep(cooldown).await;
                let _ = timeout(REFRESH_PERIOD, self.wanted.notified()).await;
            };
            tokio::select! {
                () = due => cooldown = COOLDOWN,
                () = self.forced.notified() => {}
            }
        }
    }

    /// Fetches the set once and counts its usable keys. An empty set is an error.
    pub(crate) async fn check(&self) -> Result<usize, FetchError> {
        let keys = self.fetch().await?;
        let count = keys.len();
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = keys;
        (count > 0)
            .then_some(count)
            .ok_or_else(|| FetchError(NO_KEY.into()))
    }

    async fn fetch(&self) -> Result<Vec<Key>, FetchError> {
        let endpoint = match &self.source {
            Source::Url(endpoint) => endpoint.clone(),
            Source::Discovery { document, outbound } => self
                .discover(document, outbound)
                .await
                .map_err(|error| FetchError(format!("OpenID discovery failed: {error}")))?,
        };
        key::public_set(&get(&endpoint).await?).map_err(|problem| FetchError(problem.into()))
    }

    async fn discover(
        &self,
        document: &Endpoint,
        outbound: &Outbound,
    ) -> Result<Endpoint, FetchError> {
        #[derive(Deserialize)]
        struct Metadata {
            issuer: String,
            jwks_uri: String,
        }
        let Metadata { issuer, jwks_uri } = serde_json::from_slice(&get(document).await?)
            .map_err(|_| FetchError("expected JSON with `issuer` and `jwks_uri`".into()))?;
        if !self.issuer().is_some_and(|ours| same_issuer(ours, &issuer)) {
            return Err(FetchError(format!(
                "the provider's issuer is {issuer:?}; pass that to --auth-issuer"
            )));
        }
        outbound
            .endpoint(Method::GET, &jwks_uri)
            .filter(|keys| document.is_cleartext() || !keys.is_cleartext())
            .ok_or_else(|| FetchError("`jwks_uri` is not an https URL".into()))
    }
}

/// Compares two issuer URLs. A trailing slash is ignored, because both spellings lead to the same discovery document.
pub(super) fn same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

async fn get(endpoint: &Endpoint) -> Result<Vec<u8>, FetchError> {
    let body = http_client::body(endpoint.request().send().await?).await?;
    Ok(body
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(&body)
        .to_vec())
}
