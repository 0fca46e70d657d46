//! The routes under `/api/attachments`. `docs/relay/attachments.md` specifies them.

mod download;
mod references;
mod rejection;
#[cfg(feature = "simulation")]
pub(crate) mod simulated;
mod upload;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use axum::body::Body;
use axum::extract::{Extension, Query};
use axum::http::{Method, Request, request};
use driftwood_sync::{DocumentName, RateLimiter, Right};
use http_body_util::BodyExt as _;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use self::references::References;
use self::rejection::Rejection;
use super::caller::Caller;
use super::problem::Problem;
use super::{
    Answer, BODY_BYTES_MAX, cors, document_body, json_body_response, json_response, request_body,
};
use crate::attachments::replication::{PEER_HEADER, Replicator};
use crate::attachments::{
    Attachment, Attachments, PART_BYTES, POLL_TIMEOUT, Sha256, Status, Upload,
};
use crate::http::proxy::Remote;
use crate::http::{HttpState, Progress};

/// The bytes that one download buffers at a time, including those in the bucket's client.
const DOWNLOAD_BUFFER_BYTES: u64 = 512 << 10;

/// State shared by all attachment requests.
pub(crate) struct AttachmentApi {
    pub(crate) replicator: Arc<Replicator>,
    /// The rate limiter for attachments. It is separate from those for edits, so that an upload does not delay the
    /// user's edits.
    rate_limiter: Mutex<RateLimiter>,
    references: Arc<References>,
}

impl AttachmentApi {
    pub(crate) fn new(replicator: Arc<Replicator>) -> Self {
        Self {
            replicator,
            rate_limiter: Mutex::default(),
            references: Arc::default(),
        }
    }
}

#[derive(Deserialize)]
struct Parameters {
    document: Option<String>,
    size: Option<u64>,
    wait: Option<Wait>,
    #[serde(default)]
    copy: bool,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Wait {
    Stored,
    Replicated,
}

/// An authenticated request.
struct Call<'a> {
    state: &'a HttpState,
    api: &'a AttachmentApi,
    attachments: &'a Arc<Attachments>,
    caller: Caller,
    address: IpAddr,
    head: &'a request::Parts,
    parameters: Parameters,
    progress: Progress,
}

/// Handles every attachment request, so that every response has the CORS and sandbox headers.
pub(crate) async fn handle(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    request: Request<Body>,
) -> Answer {
    let (head, body) = request.into_parts();
    let routed = route(&state, remote, &head, body).await;
    let mut response = routed.unwrap_or_else(|rejection| rejection.into_response(&state.metrics));
    cors::allow_any_origin(&mut response);
    response
}

async fn route(
    state: &HttpState,
    remote: Remote,
    head: &request::Parts,
    body: Body,
) -> Result<Answer, Rejection> {
    if head.method == Method::OPTIONS {
        return Ok(cors::preflight("GET, HEAD, POST, PUT"));
    }
    let api = state.attachments.as_deref().ok_or(Rejection::Unsupported)?;
    let attachments = &api.replicator.attachments;
    let Query(parameters) = Query::<Parameters>::try_from_uri(&head.uri)
        .map_err(|error| Problem::Bad(error.body_text()))?;
    let path: Vec<_> = head.uri.path().split('/').skip(3).collect();
    let mut limits = json!({ "max_bytes": attachments.max_bytes, "part_bytes": PART_BYTES });
    if head.method == Method::GET && path.is_empty() && parameters.document.is_none() {
        return Ok(json_response(&limits, None));
    }
    let call = Call {
        state,
        api,
        attachments,
        caller: Caller::authenticate(state, remote, &head.headers)?,
        address: remote.address,
        head,
        parameters,
        progress: head.extensions.get().cloned().unwrap_or_default(),
    };
    let buffered = match (head.method.as_str(), &path[..]) {
        ("PUT", _) => PART_BYTES.min(call.parameters.size.unwrap_or(0)),
        ("POST", _) if call.parameters.copy => PART_BYTES,
        ("GET", [_]) => DOWNLOAD_BUFFER_BYTES,
        _ => 0,
    };
    let charge = state.api.charge(&call.caller, buffered)?;
    let reply = match (head.method.as_str(), &path[..]) {
        ("GET", []) => {
            limits["attachments"] = call.list().await?;
            limits
        }
        ("POST", ["exchange"]) => call.exchange(body).await?,
        ("GET" | "HEAD", [hash]) => {
            let response = download::respond(&call, parse_hash(hash)?).await?;
            // Move the memory reservation (`charge`) into the body, so that it is held until the download ends.
            let keep_charge = move |error| (error, &charge).0;
            return Ok(response.map(|body| Body::new(body.map_err(keep_charge))));
        }
        ("POST", [hash]) if call.parameters.copy => {
            json!(call.copy(&call.upload(hash).await?).await?)
        }
        ("POST", [hash]) => {
            json!(upload::in_time(attachments.resume(&call.upload(hash).await?)).await?)
        }
        ("PUT", [hash]) => json!(upload::receive(&call, &call.upload(hash).await?, body).await?),
        ("GET", [hash, "status"]) => json!(call.status(parse_hash(hash)?).await?),
        (_, [] | [_, "status"]) => return Err(Rejection::Method("GET")),
        (_, [_]) => return Err(Rejection::Method("GET, HEAD, POST, PUT")),
        _ => return Err(Problem::NoRoute.into()),
    };
    let body = document_body::charged(format!("{reply}\n").into_bytes(), charge)?;
    Ok(json_body_response(body, None))
}

impl Call<'_> {
    /// The request's document, if the caller has `right` on it.
    async fn document(&self, right: Right) -> Result<DocumentName, Problem> {
        let name = super::document(
            self.parameters
                .document
                .as_deref()
                .ok_or_else(|| required("document"))?,
        )?;
        self.caller.require(self.state, &name, right).await?;
        Ok(name)
    }

    async fn upload(&self, hash: &str) -> Result<Upload, Problem> {
        let file = Attachment {
            sha256: parse_hash(hash)?,
            size: self.parameters.size.ok_or_else(|| required("size"))?,
            document: self.document(Right::Write).await?,
        };
        if self.head.headers.contains_key(PEER_HEADER) {
            self.require_relay()?;
            return Ok(Upload::by_peer(file));
        }
        Ok(Upload::by_user(
            file,
            self.caller.principal().map_or("", |user| user),
        ))
    }

    /// Completes an upload with the same file of another document, if the caller may get it there.
    async fn copy(&self, upload: &Upload) -> Result<Status, Rejection> {
        let status = upload::in_time(self.attachments.resume(upload)).await?;
        if status.stored {
            return Ok(status);
        }
        // The answers are cached, so the retry after a timeout continues the search.
        let search = timeout(POLL_TIMEOUT, self.find_source(&upload.file));
        let Some(source) = search.await.map_err(|_| Rejection::NotStoredYet)?? else {
            return Ok(status);
        };
        let admit = |bytes| upload::throttle(self, bytes);
        upload::in_time(self.attachments.copy(upload, source, status, admit)).await
    }

    /// Returns a document from which the caller may copy a file. A writer may have just cut the file's reference from it.
    async fn find_source(&self, file: &Attachment) -> Result<Option<DocumentName>, Problem> {
        let (caller, mut holders) = (&self.caller, self.attachments.holders(file));
        loop {
            let search = caller.find_readable(self.state, holders.clone(), &file.document);
            let Some(source) = search.await? else {
                return Ok(None);
            };
            if caller.may(&source, Right::Write)
                || self.may_download(&source, file.sha256).await?
                || caller.has(self.state, &source, Right::Write).await?
            {
                return Ok(Some(source));
            }
            holders.retain(|it| *it != source);
        }
    }

    async fn list(&self) -> Result<serde_json::Value, Rejection> {
        let document = self.document(Right::Read).await?;
        self.attachments.check_document(&document).await?;
        let files = self.attachments.store.files(&document).await?;
        let hashes = files.iter().map(|it| it.sha256).collect();
        let hidden = self.unreferenced(&document, hashes).await?;
        Ok(files
            .iter()
            .filter(|file| !hidden.contains(&file.sha256))
            .map(|file| json!({ "sha256": file.sha256.to_string(), "size": file.size }))
            .collect())
    }

    async fn status(&self, sha256: Sha256) -> Result<Status, Rejection> {
        let document = self.document(Right::Read).await?;
        let done: fn(Status) -> bool = match self.parameters.wait {
            None => |_| true,
            Some(Wait::Stored) => |status| status.stored,
            Some(Wait::Replicated) => |status| status.replicated || !status.stored,
        };
        let status = self.attachments.wait(&document, sha256, done).await?;
        // A client that waits for a file downloads it next.
        let is_awaited = matches!(self.parameters.wait, Some(Wait::Stored));
        if is_awaited && status.stored && !self.may_download(&document, sha256).await? {
            return Ok(Status::default());
        }
        Ok(status)
    }

    async fn exchange(&self, body: Body) -> Result<serde_json::Value, Problem> {
        self.require_relay()?;
        let body = request_body::read(body, BODY_BYTES_MAX).await?;
        let request =
            serde_json::from_slice(&body).map_err(|error| Problem::Bad(error.to_string()))?;
        Ok(json!(self.api.replicator.answer(request).await))
    }

    fn require_relay(&self) -> Result<(), Problem> {
        let is_relay = self
            .caller
            .0
            .as_ref()
            .is_none_or(|login| login.rights.relay);
        is_relay.then_some(()).ok_or(Problem::Forbidden)
    }
}

fn parse_hash(text: &str) -> Result<Sha256, Problem> {
    text.parse()
        .map_err(|error: &str| Problem::Bad(error.into()))
}

fn required(parameter: &str) -> Problem {
    Problem::Bad(format!("the query parameter `{parameter}` is required"))
}
