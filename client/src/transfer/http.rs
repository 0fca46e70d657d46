//! The requests to the relay's attachment routes.

use std::fmt::Display;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use driftwood_client_core::attachments::{FileId, Retry};
use driftwood_net::dialer::Address;
use driftwood_net::http;
use driftwood_net::tls::Trust;
use driftwood_sync::DocumentName;
use reqwest::{header, Client, Method, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde::Deserialize;
use tokio::time::timeout;

use super::Transfers;
use crate::attachment::AttachmentRef;
use crate::error::{Error, Result};
use crate::status::Connection;

/// The relay answers a long poll within 20 seconds.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
const PART_TIMEOUT: Duration = Duration::from_secs(300);

/// A request without a body fails if nothing arrives for this long, however much of its timeout is left.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The limit for a part, and for a response in JSON.
const BODY_BYTES_MAX: u64 = 64 << 20;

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

    fn is_reachable(&self) -> bool {
        self.is_online() || self.connection == Connection::Connecting
    }
}

pub(crate) struct Relay {
    pub(crate) url: String,
    address: Address,
    trust: Option<Trust>,
    /// It is created with the first request.
    client: OnceLock<Client>,
    limits: Mutex<Option<Limits>>,
}

impl Relay {
    /// Returns `None` if the URL is malformed.
    pub(crate) fn new(url: &str, trust: Option<Trust>) -> Option<Self> {
        Some(Self {
            url: url.to_owned(),
            address: Address::parse(url).ok()?,
            trust,
            client: OnceLock::new(),
            limits: Mutex::default(),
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

#[derive(Clone, Copy, Deserialize)]
pub(super) struct Limits {
    pub(super) max_bytes: u64,
    pub(super) part_bytes: u64,
}

#[derive(Deserialize)]
pub(super) struct RemoteStatus {
    pub(super) stored: bool,
    pub(super) replicated: bool,
    pub(super) offset: u64,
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

/// A request whose response has not been read yet.
struct Call {
    relay: Arc<Relay>,
    request: RequestBuilder,
}

impl Call {
    fn with(self, change: impl FnOnce(RequestBuilder) -> RequestBuilder) -> Self {
        Self {
            request: change(self.request),
            ..self
        }
    }
}

impl Transfers {
    /// Returns the limits that the current relay stated last.
    pub(super) fn known_limits(&self) -> Option<Limits> {
        let relay = self.route.borrow().relay.clone()?;
        let limits = relay.limits.lock().unwrap_or_else(PoisonError::into_inner);
        *limits
    }

    pub(super) async fn fetch_limits(&self) -> Result<Limits> {
        let call = self.call(Method::GET, "", None)?;
        let relay = Arc::clone(&call.relay);
        let limits: Limits = self.json(call).await?;
        if !(1..=BODY_BYTES_MAX).contains(&limits.part_bytes) {
            return Err(unsupported(&relay, "states an invalid part size"));
        }
        *relay.limits.lock().unwrap_or_else(PoisonError::into_inner) = Some(limits);
        Ok(limits)
    }

    pub(super) async fn list(&self, document: &DocumentName) -> Result<Vec<AttachmentRef>> {
        let call = self.call(Method::GET, "", Some(document))?;
        Ok(self.json::<Listing>(call).await?.attachments)
    }

    /// Starts or resumes an upload. The relay checks rights, size and quota before any content is sent.
    /// With `copies`, the relay takes the content from another document, if the user may read one that has it.
    pub(super) async fn begin(
        &self,
        file: &FileId,
        size: u64,
        copies: bool,
    ) -> Result<RemoteStatus> {
        let call = self.file_call(Method::POST, file, "")?.with(|it| {
            it.query(&[("size", size)])
                .query(&[("copy", copies.then_some(true))])
                .header(header::CONTENT_LENGTH, 0)
        });
        match self.json(call).await {
            // A user who may only read can still learn that no upload is needed.
            Err(error) if error.has_attachment_code("FORBIDDEN") => {
                let status = self
                    .json(self.file_call(Method::GET, file, "/status")?)
                    .await;
                status
                    .ok()
                    .filter(|it: &RemoteStatus| it.stored)
                    .ok_or(error)
            }
            result => result,
        }
    }

    pub(super) async fn send(
        &self,
        file: &FileId,
        size: u64,
        offset: u64,
        part: Vec<u8>,
    ) -> Result<RemoteStatus> {
        let call = self.file_call(Method::PUT, file, "")?.with(|request| {
            let request = request
                .query(&[("size", size)])
                .header("upload-offset", offset);
            // An empty body would otherwise be sent without a length.
            request
                .header(header::CONTENT_LENGTH, part.len())
                .body(part)
                .timeout(PART_TIMEOUT)
        });
        self.json(call).await
    }

    /// Downloads a range. The result has another length if the file has another size.
    pub(super) async fn receive(
        &self,
        file: &FileId,
        size: u64,
        offset: u64,
        length: u64,
    ) -> Result<Vec<u8>> {
        let range = format!("bytes={offset}-{}", offset + length - 1);
        let call = self.file_call(Method::GET, file, "")?;
        let relay = Arc::clone(&call.relay);
        let call = call.with(|it| it.header(header::RANGE, range).timeout(PART_TIMEOUT));
        let (status, part) = self.execute(call, length).await?;
        if status != StatusCode::PARTIAL_CONTENT && length < size {
            return Err(unsupported(&relay, "ignores Range headers"));
        }
        Ok(part)
    }

    /// Returns a file's status once it is `stored` or `replicated`, as `wait` says, or after 20 seconds.
    pub(super) async fn poll(&self, file: &FileId, wait: &str) -> Result<RemoteStatus> {
        let call = self.file_call(Method::GET, file, "/status")?;
        self.json(call.with(|it| it.query(&[("wait", wait)]))).await
    }

    fn file_call(&self, method: Method, file: &FileId, suffix: &str) -> Result<Call> {
        self.call(
            method,
            &format!("/{}{suffix}", file.sha256),
            Some(&file.document),
        )
    }

    fn call(&self, method: Method, path: &str, document: Option<&DocumentName>) -> Result<Call> {
        let route = self.route.borrow().clone();
        let relay = route
            .relay
            .clone()
            .filter(|_| route.is_reachable())
            .ok_or_else(offline)?;
        let mut request = relay
            .request(method, &format!("/api/attachments{path}"))
            .timeout(QUERY_TIMEOUT);
        if let Some(document) = document {
            request = request.query(&[("document", document.as_str())]);
            if let Some(token) = &route.token {
                request = request.bearer_auth(String::from_utf8_lossy(token).trim());
            }
        }
        Ok(Call { relay, request })
    }

    async fn json<T: DeserializeOwned>(&self, call: Call) -> Result<T> {
        let relay = Arc::clone(&call.relay);
        let (_, body) = self.execute(call, BODY_BYTES_MAX).await?;
        serde_json::from_slice(&body).map_err(|error| failed(&relay, &error))
    }

    /// Returns a successful response. It stops reading a body that exceeds `limit`.
    async fn execute(
        &self,
        Call { relay, request }: Call,
        limit: u64,
    ) -> Result<(StatusCode, Vec<u8>)> {
        // The sync connection has a heartbeat, so it notices a dead network long before a request times out.
        let mut route = self.route.clone();
        let is_lost = |route: &Route| {
            !route.is_reachable()
                || route
                    .relay
                    .as_ref()
                    .is_none_or(|it| !Arc::ptr_eq(it, &relay))
        };
        let (status, retry_after, body) = tokio::select! {
            result = exchange(request, limit, STALL_TIMEOUT) => result.map_err(|error| failed(&relay, &*error))?,
            _ = route.wait_for(is_lost) => return Err(offline()),
        };
        if status.is_success() {
            Ok((status, body))
        } else {
            Err(refusal(&relay, status, retry_after, &body))
        }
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
    let first_wait = request.body().map_or(stall, |_| PART_TIMEOUT);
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

pub(super) fn offline() -> Error {
    let message = "the attachment cannot be transferred, because no relay is connected";
    Error::retriable("OFFLINE", message, Retry::WithBackoff)
}

fn failed(relay: &Relay, error: &(dyn std::error::Error + 'static)) -> Error {
    let causes = std::iter::successors(Some(error), |it| it.source());
    let (base, cause) = (relay.base(), causes.last().unwrap_or(error));
    let message = format_args!(
        "a request to {base} failed ({cause}); check that proxies and firewalls allow this URL"
    );
    Error::retriable("TRANSFER_FAILED", message, Retry::WithBackoff)
}

fn unsupported(relay: &Relay, problem: impl Display) -> Error {
    let message = format!(
        "{} {problem}; upgrade the relay or configure its proxy",
        relay.base()
    );
    Error::attachment("ATTACHMENTS_UNSUPPORTED", message)
}

fn refusal(relay: &Relay, status: StatusCode, retry_after: Duration, body: &[u8]) -> Error {
    let Problem { code, error } = serde_json::from_slice(body).unwrap_or_default();
    let retry = Retry::of_response(status.as_u16(), retry_after.as_secs() as u32);
    let answer = format!("answered with status {}", status.as_u16());
    match (code, retry) {
        (None, Retry::Never) if status == StatusCode::PAYLOAD_TOO_LARGE => {
            unsupported(relay, "refuses request bodies of 1 MiB")
        }
        (None, Retry::Never) => unsupported(relay, answer),
        (code, retry) => Error::retriable(
            code.as_deref().unwrap_or("TRANSFER_FAILED"),
            error.unwrap_or_else(|| format!("{} {answer}", relay.base())),
            retry,
        ),
    }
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
