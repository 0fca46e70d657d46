//! A client's token callback: called before each connection attempt and before the token expires.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use driftwood_client_core::{Settings, renewal_delay};
use driftwood_sync::{Input, Time, Token};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};

use super::Links;

const CALLBACK_TIME_MAX: Duration = Duration::from_secs(30);

/// A callback that supplies access tokens.
#[derive(Clone)]
pub struct TokenSource {
    callback: Arc<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>,
    /// Whether a connection renews its token before the expiry.
    renews: bool,
}

impl TokenSource {
    /// Wraps an asynchronous callback. A call may take up to 30 seconds.
    pub fn new<F, E>(callback: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: std::fmt::Display,
    {
        Self {
            callback: Arc::new(move || {
                let token = callback();
                Box::pin(async { token.await.map_err(|error| error.to_string()) })
            }),
            renews: true,
        }
    }

    /// Leaves it to the caller to [`renew`](Self::renew) the token of an open connection.
    #[doc(hidden)]
    #[must_use]
    pub fn without_renewal(self) -> Self {
        Self {
            renews: false,
            ..self
        }
    }

    /// Passes a new token to the sync `Node`, and returns its expiry time. Returns `None` after a failure, which it logs.
    #[doc(hidden)]
    pub async fn renew(&self, links: &Links) -> Option<Option<Time>> {
        let result = self.refresh(links).await;
        let warn = |error: &String| tracing::warn!(error, "token renewal failed; retrying");
        result.inspect_err(warn).ok()
    }

    /// Fetches a token from the callback and passes it to the sync `Node`. Returns the expiry time if the token is
    /// a JWT with one.
    pub(crate) async fn refresh(&self, links: &Links) -> Result<Option<Time>, String> {
        let call = AssertUnwindSafe(async { (self.callback)().await }).catch_unwind();
        let token = timeout(CALLBACK_TIME_MAX, call)
            .await
            .map_err(|_| "the token callback timed out".to_owned())?
            .map_err(|_| "the token callback panicked".to_owned())?
            .map_err(|error| format!("the token callback failed: {error}"))?;
        let expires = expiry(&token);
        let token = Token(token.into_bytes());
        links.downgrade().send(Input::Token { token }).await;
        Ok(expires)
    }

    /// Renews the token before each expiry. If that keeps failing, the relay closes the connection
    /// and the next connection attempt reports the callback's error.
    pub(crate) async fn keep_fresh(&self, links: &Links, mut expires: Option<Time>) {
        while let Some(at) = expires.filter(|_| self.renews) {
            sleep(renewal_delay(
                crate::util::clock::system(),
                at,
                &Settings::NATIVE,
            ))
            .await;
            expires = self.renew(links).await.unwrap_or(expires);
        }
    }
}

fn claims(token: &str) -> Option<serde_json::Map<String, serde_json::Value>> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    serde_json::from_slice(&payload).ok()
}

/// Returns a token's unverified claims, without those that every renewal changes.
#[doc(hidden)]
pub fn grants(token: &str) -> Option<String> {
    let mut claims = claims(token)?;
    claims.retain(|name, _| !["exp", "iat", "nbf", "jti"].contains(&name.as_str()));
    Some(serde_json::Value::Object(claims).to_string())
}

/// Reads `exp` without verifying the token: only the relay needs to trust it. The result is by this device's clock, which is slow
/// if `iat` lies in its future.
#[doc(hidden)]
pub fn expiry(token: &str) -> Option<Time> {
    let claims = claims(token)?;
    let time = |name| Duration::try_from_secs_f64(claims.get(name)?.as_f64()?).ok();
    let issued = Time::default() + time("iat").unwrap_or_default();
    Some(Time::default() + time("exp")?.saturating_sub(issued.since(crate::util::clock::system())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::clock::system;

    #[test]
    fn a_slow_clock_does_not_extend_a_token() {
        let of = |claims| expiry(&format!("e30.{}.", URL_SAFE_NO_PAD.encode(claims))).unwrap();
        assert_eq!(of(r#"{"iat":100,"exp":160}"#), Time::from_millis(160_000));
        let (before, minute) = (system(), Duration::from_secs(60));
        let expires = of(r#"{"iat":9000000000,"exp":9000000060}"#);
        assert!((before + minute..=system() + minute).contains(&expires));
    }
}
