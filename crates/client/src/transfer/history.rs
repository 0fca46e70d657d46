//! The requests to the relay's history routes.

use std::time::Duration;

use driftwood_client_core::code;
use driftwood_sync::DocumentName;
use reqwest::{Method, header};

use super::Transfers;
use super::http::{Problem, Route, exchange};
use crate::error::{Error, Result};
use crate::status::Connection;

/// A request fails if nothing arrives for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The largest document that a relay accepts.
const BODY_BYTES_MAX: u64 = 512 << 20;

fn offline(route: &Route) -> Error {
    match &route.connection {
        Connection::Local => Error::NoRelay,
        Connection::Refused(error) => Error::Protocol(*error),
        Connection::Offline { reason, .. } => Error::history(
            code::OFFLINE,
            format_args!("the history needs a connection to the relay: {reason}"),
        ),
        _ => Error::history(code::OFFLINE, "the connection to the relay was interrupted"),
    }
}

impl Transfers {
    /// Waits for a connection that is just starting. Fails if there is none.
    pub(crate) async fn online(&self) -> Result<Route> {
        let mut route = self.route.clone();
        let settled = route
            .wait_for(|it| it.connection != Connection::Connecting)
            .await;
        let route = settled.map_err(|_| Error::Closed)?.clone();
        if route.is_online() {
            Ok(route)
        } else {
            Err(offline(&route))
        }
    }

    /// Returns an error once the connection is lost.
    pub(crate) async fn lost(&self) -> Error {
        let mut route = self.route.clone();
        let lost = route.wait_for(|it| !it.is_online()).await;
        lost.map_or(Error::Closed, |it| offline(&it))
    }

    /// Returns the body of a successful response.
    pub(crate) async fn history_request(
        &self,
        document: &DocumentName,
        (method, path): (Method, &str),
        query: &[(&str, String)],
        body: Vec<u8>,
    ) -> Result<Vec<u8>> {
        let route = self.online().await?;
        let relay = route.relay.as_ref().ok_or(Error::NoRelay)?;
        let mut request = relay.request(method.clone(), &format!("/api/history{path}"));
        request = request
            .query(&[("document", document.as_str())])
            .query(query);
        if method != Method::GET {
            request = request
                .header(header::CONTENT_LENGTH, body.len())
                .body(body);
        }
        if let Some(token) = &route.token {
            request = request.bearer_auth(String::from_utf8_lossy(token).trim());
        }
        let exchanged = tokio::select! {
            exchanged = exchange(request, BODY_BYTES_MAX, STALL_TIMEOUT) => exchanged,
            error = self.lost() => return Err(error),
        };
        let (status, _, body) = exchanged.map_err(|error| {
            let cause = std::iter::successors(Some(&*error as &dyn std::error::Error), |it| it.source()).last();
            let (url, cause) = (&relay.url, cause.map_or_default(ToString::to_string));
            Error::history(code::TRANSFER_FAILED, format_args!("a request to /api/history of {url} failed ({cause}); check that proxies and firewalls allow it"))
        })?;
        if status.is_success() {
            return Ok(body);
        }
        let Problem { code, error } = serde_json::from_slice(&body).unwrap_or_default();
        let (url, status) = (&relay.url, status.as_u16());
        Err(match code {
            Some(code) => Error::history(&code, error.unwrap_or_default()),
            None if status >= 500 => Error::history(
                code::UNAVAILABLE,
                format_args!("{url} answered with status {status}; retry later"),
            ),
            None => Error::history(
                code::HISTORY_UNSUPPORTED,
                format_args!(
                    "{url} answered /api/history with status {status}; upgrade the relay or configure its proxy"
                ),
            ),
        })
    }
}
