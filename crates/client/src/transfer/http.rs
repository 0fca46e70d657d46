//! The requests to the relay's attachment routes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use driftwood_client_core::attachments::{FileId, Retry};
use driftwood_client_core::code;
use driftwood_client_core::transfers::{self, Answer, BODY_BYTES_MAX, RemoteStatus, Request};
use driftwood_net::dialer::Address;
use driftwood_net::http;
use driftwood_net::tls::Trust;
use driftwood_sync::DocumentName;
use reqwest::{Client, Method, RequestBuilder, StatusCode, header};
use serde::Deserialize;
use serde_json::from_slice;
use tokio::time::timeout;

use crate::attachment::AttachmentRef;
use crate::error::{Error, Result};
use crate::status::Connection;

/// The longest wait for the response to a request with a body.
const SEND_TIMEOUT: Duration = Duration::from_secs(300);

/// A request without a body fails if nothing arrives for this long, however much of its timeout is left.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The sync connection's state, relay and token, which requests share.
#[derive(Clone, Default)]
pub(crate) struct Route {
    pub(crate) connection: Connection,
    pub(crate) relay: Option<Arc<Relay>>,
    pub(crate) token: Option<Vec<u8>>,
}

impl Route {
    pub(crate) fn is_online(&self) -> bool {
        matches!(self.connection, Connection::Online(_))
    }
}

pub(crate) struct Relay {
    pub(crate) url: String,
    address: Address,
    trust: Option<Trust>,
    /// It is created with the first request.
    client: OnceLock<Client>,
}

impl Relay {
    /// Returns `None` if the URL is malformed.
    pub(crate) fn new(url: &str, trust: Option<Trust>) -> Option<Self> {
        Some(Self {
            url: url.to_owned(),
            address: Address::parse(url).ok()?,
            trust,
            client: OnceLock::new(),
        })
    }

    fn base(&self) -> String {
        format!("{}/api/attachments", self.address.http_base())
    }

    /// Starts a request. `route` begins with `/api`.
    pub(super) fn request(&self, method: Method, route: &str) -> RequestBuilder {
        let client = self
            .client
            .get_or_init(|| http::client(&self.address, self.trust.clone()));
        client.request(method, format!("{}{route}", self.address.http_base()))
    }
}

#[derive(Deserialize)]
struct Limits {
    max_bytes: u64,
    part_bytes: u64,
}

#[derive(Deserialize)]
struct Status {
    stored: bool,
    replicated: bool,
    offset: u64,
}

#[derive(Deserialize)]
struct Listing {
    attachments: Vec<AttachmentRef>,
}

#[derive(Default, Deserialize)]
pub(super) struct Problem {
    pub(super) code: Option<String>,
    pub(super) error: Option<String>,
}

type Parse = fn(StatusCode, Vec<u8>) -> serde_json::Result<Answer>;

impl Route {
    /// Makes a request of the core.
    pub(crate) async fn perform(self, request: Request, timeout: Duration) -> Result<Answer> {
        let relay = self.relay.as_ref().ok_or(Error::NoRelay)?;
        let about = |method, path: &str, document: &DocumentName| {
            let request = relay.request(method, &format!("/api/attachments{path}"));
            let request = request.query(&[("document", document.as_str())]);
            match &self.token {
                Some(token) => request.bearer_auth(String::from_utf8_lossy(token).trim()),
                None => request,
            }
        };
        let on = |method, file: &FileId, suffix| {
            about(method, &format!("/{}{suffix}", file.sha256), &file.document)
        };
        let (mut limit, mut parse): (_, Parse) = (BODY_BYTES_MAX, |_, body| {
            let Status {
                stored: is_stored,
                replicated: is_replicated,
                offset,
            } = from_slice(&body)?;
            Ok(Answer::Status(RemoteStatus {
                is_stored,
                is_replicated,
                offset,
            }))
        });
        let request = match request {
            Request::Limits => {
                parse = |_, body| {
                    let Limits {
                        max_bytes,
                        part_bytes,
                    } = from_slice(&body)?;
                    Ok(Answer::Limits(transfers::Limits {
                        max_bytes,
                        part_bytes,
                    }))
                };
                relay.request(Method::GET, "/api/attachments")
            }
            Request::List(document) => {
                parse = |_, body| {
                    let files = from_slice::<Listing>(&body)?.attachments.into_iter();
                    Ok(Answer::Listing(
                        files.map(|it| (it.sha256().into(), it.size())).collect(),
                    ))
                };
                about(Method::GET, "", &document)
            }
            Request::Begin { file, size, copies } => on(Method::POST, &file, "")
                .query(&[("size", size)])
                .query(&[("copy", copies.then_some(true))])
                .header(header::CONTENT_LENGTH, 0),
            Request::Send {
                file,
                size,
                offset,
                part,
            } => on(Method::PUT, &file, "")
                .query(&[("size", size)])
                .header("upload-offset", offset)
                // An empty body would otherwise be sent without a length.
                .header(header::CONTENT_LENGTH, part.len())
                .body(part),
            Request::Receive {
                file,
                offset,
                length,
            } => {
                limit = length;
                parse =
                    |status, body| Ok(Answer::Range(body, status == StatusCode::PARTIAL_CONTENT));
                let range = format!("bytes={offset}-{}", offset + length - 1);
                on(Method::GET, &file, "").header(header::RANGE, range)
            }
            Request::Status { file, wait } => {
                on(Method::GET, &file, "/status").query(&[("wait", wait)])
            }
        };
        let exchanged = exchange(request.timeout(timeout), limit, STALL_TIMEOUT).await;
        let (status, retry_after, body) = exchanged.map_err(|error| failed(relay, &*error))?;
        if status.is_success() {
            return parse(status, body).map_err(|error| failed(relay, &error));
        }
        let (Problem { code, error }, status) =
            (from_slice(&body).unwrap_or_default(), status.as_u16());
        Ok(Answer::Refused {
            status,
            retry_after_s: retry_after.as_secs() as u32,
            code,
            message: error
                .unwrap_or_else(|| format!("{} answered with status {status}", relay.base())),
        })
    }
}

/// Returns a response's status, `Retry-After` and body. It stops reading a successful body that exceeds `limit`.
pub(super) async fn exchange(
    request: RequestBuilder,
    limit: u64,
    stall: Duration,
) -> Result<(StatusCode, Duration, Vec<u8>), Box<dyn std::error::Error + Send + Sync>> {
    let (client, request) = request.build_split();
    let request = request.map_err(reqwest::Error::without_url)?;
    // The progress of an upload cannot be observed.
    let first_wait = request.body().map_or(stall, |_| SEND_TIMEOUT);
    let response = timeout(first_wait, client.execute(request)).await?;
    let mut response = response.map_err(reqwest::Error::without_url)?;
    let (status, mut body) = (response.status(), Vec::new());
    let limit = if status.is_success() {
        limit
    } else {
        BODY_BYTES_MAX
    };
    while body.len() as u64 <= limit {
        let chunk = timeout(stall, response.chunk()).await?;
        match chunk.map_err(reqwest::Error::without_url)? {
            Some(chunk) => body.extend_from_slice(&chunk),
            None => break,
        }
    }
    Ok((status, http::retry_after(&response), body))
}

fn failed(relay: &Relay, error: &(dyn std::error::Error + 'static)) -> Error {
    let causes = std::iter::successors(Some(error), |it| it.source());
    let (base, cause) = (relay.base(), causes.last().unwrap_or(error));
    let message = format_args!(
        "a request to {base} failed ({cause}); check that proxies and firewalls allow this URL"
    );
    Error::retriable(code::TRANSFER_FAILED, message, Retry::WithBackoff)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::time::error::Elapsed;

    use super::*;

    #[tokio::test]
    async fn a_download_fails_if_it_stalls_before_or_within_its_body() {
        for sent in ["", "HTTP/1.1 206 OK\r\ncontent-length: 9\r\n\r\nabc"] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let relay =
                Relay::new(&format!("ws://{}", listener.local_addr().unwrap()), None).unwrap();
            let request = http::client(&relay.address, None).get(relay.base());
            let server = tokio::spawn(async move {
                let (mut socket, _) = listener.accept().await?;
                socket.read_u8().await?;
                socket.write_all(sent.as_bytes()).await?;
                socket.read_to_end(&mut Vec::new()).await
            });
            let result = exchange(request, 9, Duration::from_millis(100)).await;
            assert!(result.unwrap_err().is::<Elapsed>());
            server.abort();
        }
    }
}
