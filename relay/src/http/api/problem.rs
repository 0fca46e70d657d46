//! Errors of the HTTP API and their responses.

use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use driftwood_net::connection::BufferLimit;
use driftwood_store::StoreError;
use driftwood_sync::{ErrorCode, ProtocolError, Reason};
use serde_json::json;

use super::base::BaseGone;
use super::{Answer, change, json_response};
use crate::builds::BuildError;
use crate::builds::bases::HoldError;
use crate::pipeline::pending::Refusal;

#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error("origin not allowed; see --allow-origin")]
    Origin,
    #[error("{0}")]
    Login(crate::auth::TokenError),
    #[error("the token does not grant this access to the document")]
    Forbidden,
    #[error(
        "web pages can only read documents over HTTP; write with the npm package, or from a backend"
    )]
    PageWrite,
    #[error("{0}")]
    Bad(String),
    #[error("route not found; documents are at /api/documents and /api/documents/NAME")]
    NoRoute,
    #[error("method not allowed; see the `Allow` header")]
    Method,
    #[error("no such document")]
    Unknown,
    #[error("the document is deleted; restore it, or read it with `deleted=show`")]
    Deleted,
    #[error(
        "the cursor is not from this relay and prefix, is from before a restore, or is over 30 days old; read again without `after`"
    )]
    CursorGone,
    #[error("{0}")]
    NoCatalog(String),
    #[error("the document was purged")]
    Gone,
    #[error(
        "a document whose name contains `.e2ee/` is encrypted, so only a sync client with its key can read or change it; for an existing plain document, start the relay with --plain-prefix PREFIX"
    )]
    Encrypted,
    #[error(
        "the document is encrypted, although a --plain-prefix covers it; remove or narrow that prefix"
    )]
    NotPlain,
    #[error(
        "the current version does not satisfy If-Match or If-None-Match; read the document again"
    )]
    Changed,
    #[error("{0}")]
    BaseGone(#[from] BaseGone),
    #[error("{0}")]
    Hold(#[from] HoldError),
    #[error("the request body is longer than {0} bytes; split it into several requests")]
    Body(usize),
    #[error("the request body was cut off or timed out")]
    IncompleteBody,
    #[error("the body must be JSON, sent with `Content-Type: application/json`")]
    Type,
    #[error("{0}")]
    Refused(#[from] change::Refused),
    #[error("{}", .0.message)]
    Rule(Reason),
    #[error("rate limit exceeded for this user or address; retry in {} s", seconds(.0))]
    RateLimited(Duration),
    #[error("this user's requests and connections hold its {} MiB of buffers; retry later, or raise the relay's --user-memory", .0 >> 20)]
    UserBuffers(u64),
    #[error("requests and connections hold all {} MiB of buffers; retry later, or raise the relay's --memory", .0 >> 20)]
    Buffers(u64),
    #[error("{0}")]
    TooLarge(BuildError),
    #[error("the texts with their marks exceed {} MiB of JSON; read the document without `texts=delta`, or with a sync client", .0 >> 20)]
    MarksTooLarge(u64),
    #[error(
        "the document has more than the {0} bytes of JSON that `max` allows; raise `max`, or open the document with a sync client"
    )]
    OverMax(u64),
    #[error("server overloaded or storage unavailable; retry later")]
    Busy,
    #[error(
        "server overloaded: the request timed out in the queue for builds, which runs two of a user's requests at a time; retry later"
    )]
    BuildQueue,
    #[error(
        "the change was not confirmed, because storage is unavailable; read the document before retrying"
    )]
    Unconfirmed,
    #[error("the authorization endpoint is unavailable; retry later")]
    Authorizer,
    #[error("not stored: {}: {}", .0.code, .0.explanation())]
    NotStored(ProtocolError),
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("the document cannot be read: {0:#}")]
    Damaged(anyhow::Error),
}

impl From<BufferLimit> for Problem {
    fn from(limit: BufferLimit) -> Self {
        match limit {
            BufferLimit::User(bytes) => Self::UserBuffers(bytes),
            BufferLimit::Total(bytes) => Self::Buffers(bytes),
        }
    }
}

impl From<Refusal> for Problem {
    fn from(Refusal { error, reason }: Refusal) -> Self {
        reason.map_or(Self::NotStored(error), Self::Rule)
    }
}

impl From<BuildError> for Problem {
    fn from(error: BuildError) -> Self {
        match error {
            BuildError::Store(error) => Self::Store(error),
            error => Self::TooLarge(error),
        }
    }
}

impl Problem {
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::Origin | Self::Forbidden | Self::PageWrite => StatusCode::FORBIDDEN,
            Self::Login(_) => StatusCode::UNAUTHORIZED,
            Self::Bad(_) => StatusCode::BAD_REQUEST,
            Self::Unknown | Self::Deleted | Self::NoRoute => StatusCode::NOT_FOUND,
            Self::Method => StatusCode::METHOD_NOT_ALLOWED,
            Self::Encrypted | Self::NotPlain | Self::BaseGone(_) => StatusCode::CONFLICT,
            Self::Gone | Self::CursorGone => StatusCode::GONE,
            Self::Changed => StatusCode::PRECONDITION_FAILED,
            Self::IncompleteBody => StatusCode::REQUEST_TIMEOUT,
            Self::Body(_) | Self::OverMax(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Type => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::Refused(_) | Self::Rule(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::RateLimited(_) | Self::UserBuffers(_) | Self::Hold(HoldError::User(_)) => {
                StatusCode::TOO_MANY_REQUESTS
            }
            Self::Busy
            | Self::BuildQueue
            | Self::Buffers(_)
            | Self::Hold(HoldError::Total(_))
            | Self::Unconfirmed
            | Self::Authorizer
            | Self::NoCatalog(_)
            | Self::Store(StoreError::Unavailable(_)) => StatusCode::SERVICE_UNAVAILABLE,
            Self::NotStored(_)
            | Self::TooLarge(_)
            | Self::MarksTooLarge(_)
            | Self::Hold(HoldError::TooLarge(_)) => StatusCode::INSUFFICIENT_STORAGE,
            Self::Store(_) | Self::Damaged(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    pub(super) fn answer(&self) -> Answer {
        let mut body = json!({ "error": self.to_string() });
        if let Self::Refused(refused) = self {
            body["change"] = refused.number.into();
        }
        if let Self::BaseGone(_) = self {
            body["code"] = "BASE_GONE".into();
        }
        if let Self::Rule(reason) = self {
            body["code"] = ErrorCode::RULE_REFUSED.as_str().into();
            body["paths"] = json!(reason.paths);
        }
        if matches!(self, Self::CursorGone) {
            body["code"] = "CURSOR_GONE".into();
        }
        let mut answer = json_response(&body, None);
        *answer.status_mut() = self.status();
        if matches!(self, Self::Login(_)) {
            let scheme = HeaderValue::from_static("Bearer");
            answer
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, scheme);
        }
        if let Self::RateLimited(wait) = self {
            let headers = answer.headers_mut();
            headers.insert(header::RETRY_AFTER, seconds(wait).into());
        }
        if matches!(self, Self::UserBuffers(_) | Self::Buffers(_)) {
            answer.headers_mut().insert(header::RETRY_AFTER, 1.into());
        }
        answer
    }
}

/// Converts a wait to the smallest whole number of seconds that exceeds it.
fn seconds(wait: &Duration) -> u64 {
    wait.as_secs() + 1
}
