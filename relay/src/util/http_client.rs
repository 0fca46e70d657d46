//! Outgoing HTTP requests: key sets, authorization, webhooks and OTLP.
//!
//! Requests honour `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, except those to loopback. Errors
//! never contain the URL, which may hold a password.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use driftwood_net::is_loopback;
use driftwood_net::tls::{self, TlsError};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Client, Method, RequestBuilder, Response, Url};
use tokio_rustls::rustls::ClientConfig;

/// The limit for a whole request, including the response body.
const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 5;

/// Why a request failed, worded for the log.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct FetchError(pub(crate) String);

impl From<reqwest::Error> for FetchError {
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let causes = std::iter::successors(Some(&error as &dyn Error), |&it| it.source());
        let mut text = causes.last().map_or_default(ToString::to_string);
        if text.contains("UnknownIssuer") {
            text.push_str("; add the server's CA certificate with --outbound-ca");
        }
        Self(text)
    }
}

/// The TLS settings that endpoints are created with.
#[derive(Clone)]
pub(crate) struct Outbound(ClientConfig);

impl Default for Outbound {
    fn default() -> Self {
        Self::new([]).expect("no file is read")
    }
}

impl Outbound {
    /// Trusts Mozilla's roots and the certificates in `ca_files`.
    pub(crate) fn new<'a>(ca_files: impl IntoIterator<Item = &'a Path>) -> Result<Self, TlsError> {
        tls::outbound_config(ca_files).map(Self)
    }

    /// A client builder with the certificates and proxy rules for `url`.
    pub(crate) fn client(&self, url: &Url) -> reqwest::ClientBuilder {
        let client = Client::builder()
            .use_preconfigured_tls(self.0.clone())
            .user_agent(concat!("driftwood-relay/", env!("CARGO_PKG_VERSION")));
        if is_local(url) {
            client.no_proxy()
        } else {
            client
        }
    }

    /// Creates an `Endpoint`. Returns `None` unless `url` is an `http` or `https` URL.
    pub(crate) fn endpoint(&self, method: Method, url: &str) -> Option<Endpoint> {
        let url = Url::parse(url.trim()).ok();
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"))?;
        let has_body = method == Method::POST;
        let client = self
            .client(&url)
            .redirect(Policy::custom(move |attempt| redirect(attempt, has_body)))
            .referer(false)
            .timeout(TIMEOUT);
        let client = client.build().expect("reqwest uses our rustls version");
        Some(Endpoint {
            client,
            method,
            url,
        })
    }
}

fn is_local(url: &Url) -> bool {
    url.host_str()
        .is_some_and(|host| is_loopback(host.trim_matches(['[', ']'])))
}

/// Decides whether to follow a redirect. A POST follows only 307 and 308, because the other redirects drop its body. It never
/// follows a redirect to another host, because it carries credentials.
fn redirect(attempt: Attempt<'_>, has_body: bool) -> Action {
    let (previous, next) = (attempt.previous(), attempt.url());
    let keeps_body = matches!(attempt.status().as_u16(), 307 | 308);
    if previous.len() > REDIRECTS_MAX {
        attempt.error("too many redirects")
    } else if next.scheme() != "https" && previous.iter().any(|url| url.scheme() == "https") {
        attempt.error("refused a redirect from https to http")
    } else if has_body && !(keeps_body && previous.iter().all(|url| url.host() == next.host())) {
        attempt.stop()
    } else {
        attempt.follow()
    }
}

/// One URL and method, with a connection pool.
#[derive(Clone)]
pub(crate) struct Endpoint {
    client: Client,
    method: Method,
    url: Url,
}

impl Endpoint {
    /// Starts a request. A user and password in the URL become Basic authentication.
    pub(crate) fn request(&self) -> RequestBuilder {
        self.client.request(self.method.clone(), self.url.clone())
    }

    pub(crate) fn has_credentials(&self) -> bool {
        !self.url.username().is_empty() || self.url.password().is_some()
    }

    /// Whether requests cross the network unencrypted.
    pub(crate) fn is_cleartext(&self) -> bool {
        self.url.scheme() == "http" && !is_local(&self.url)
    }

    /// Checks that the server answers a HEAD request, with any status.
    pub(crate) async fn reach(&self) -> Result<(), FetchError> {
        self.client.head(self.url.clone()).send().await?;
        Ok(())
    }
}

/// The body of a successful response, up to 1 MiB.
pub(crate) async fn body(mut response: Response) -> Result<Vec<u8>, FetchError> {
    if !response.status().is_success() {
        return Err(FetchError(format!("HTTP {}", response.status())));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > BODY_BYTES_MAX {
            return Err(FetchError("response is larger than 1 MiB".into()));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(url: &str) -> Option<Endpoint> {
        Outbound::default().endpoint(Method::GET, url)
    }

    #[test]
    fn credentials_in_the_url_become_basic_authentication() {
        let endpoint = endpoint("http://Aladdin:open%20sesame@localhost/").expect("a URL");
        let request = endpoint.request().build().expect("a request");
        assert_eq!(
            request.headers()["authorization"],
            "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="
        );
    }

    #[test]
    fn only_http_urls_are_accepted() {
        for (url, cleartext) in [
            ("http://[::1]/", false),
            ("https://a.example", false),
            ("http://a.example", true),
        ] {
            assert_eq!(endpoint(url).expect(url).is_cleartext(), cleartext);
        }
        for url in [
            "",
            "a.example",
            "ftp://a.example",
            "https://",
            "/hook",
            "http://a:99999",
        ] {
            assert!(endpoint(url).is_none(), "{url}");
        }
    }
}
