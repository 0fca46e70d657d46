//! Error responses of the attachment routes, each with a stable code.

use axum::http::{HeaderValue, StatusCode, header};
use serde_json::json;

use super::{Answer, Problem, json_response};
use crate::attachments::AttachmentError;
use crate::telemetry::metrics::Metrics;

#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error(transparent)]
    Request(#[from] Problem),
    #[error(transparent)]
    Attachment(#[from] AttachmentError),
    #[error("method not allowed; use {0}")]
    Method(&'static str),
    #[error("the request body was interrupted or timed out; resume the upload")]
    IncompleteBody,
    #[error("the relay has not stored the upload yet; repeat the request")]
    NotStoredYet,
    #[error(
        "the document does not refer to this attachment; store its reference there, or use a token with `admin`"
    )]
    Unreferenced,
    #[error("the range is outside the attachment's {size} bytes")]
    Range { size: u64 },
    #[error("this relay has no storage for attachments; see --attachments")]
    Unsupported,
}

impl Rejection {
    pub(super) fn status_and_code(&self) -> (u16, &'static str) {
        match self {
            Self::Request(problem) => (
                problem.status().as_u16(),
                match problem {
                    Problem::Origin => "ORIGIN_REFUSED",
                    Problem::Login(_) => "UNAUTHENTICATED",
                    Problem::Forbidden => "FORBIDDEN",
                    Problem::Busy
                    | Problem::BuildQueue
                    | Problem::Authorizer
                    | Problem::Store(_)
                    | Problem::Buffers(_) => "UNAVAILABLE",
                    Problem::UserBuffers(_) => "RATE_LIMITED",
                    _ => "BAD_REQUEST",
                },
            ),
            Self::Attachment(error) => match error {
                AttachmentError::Missing => (404, "ATTACHMENT_MISSING"),
                AttachmentError::Offset(_) => (409, "OFFSET_MISMATCH"),
                AttachmentError::Purged => (410, "PURGED"),
                // Only a linked relay gets this answer, and it does not retry after a 410.
                AttachmentError::Freed => (410, "ATTACHMENT_MISSING"),
                AttachmentError::TooLarge { .. } => (413, "LIMIT_ATTACHMENT_SIZE"),
                AttachmentError::HashMismatch => (422, "HASH_MISMATCH"),
                AttachmentError::Unavailable | AttachmentError::Storage(_) => (503, "UNAVAILABLE"),
                AttachmentError::Quota(error) => (507, error.code.as_str()),
                AttachmentError::Full => (507, "STORAGE_FULL"),
            },
            Self::Method(_) => (405, "BAD_REQUEST"),
            Self::IncompleteBody => (408, "INCOMPLETE_BODY"),
            // 429 is the only status that released clients retry without a limit and without reporting an error.
            Self::NotStoredYet => (429, "NOT_STORED_YET"),
            Self::Unreferenced => (404, "ATTACHMENT_MISSING"),
            Self::Range { .. } => (416, "BAD_RANGE"),
            Self::Unsupported => (501, "ATTACHMENTS_UNSUPPORTED"),
        }
    }

    pub(super) fn into_response(self, metrics: &Metrics) -> Answer {
        let (status, code) = self.status_and_code();
        metrics.attachments.errors.inc(code);
        let mut body = json!({ "code": code, "error": self.to_string() });
        match &self {
            Self::Attachment(AttachmentError::Offset(offset)) => body["offset"] = json!(offset),
            Self::Attachment(AttachmentError::TooLarge { limit, .. }) => {
                body["limit"] = json!(limit);
            }
            Self::Attachment(AttachmentError::Quota(error)) => body["limit"] = json!(error.value),
            Self::Attachment(AttachmentError::Storage(error)) => {
                // The error can contain server paths.
                tracing::error!(%error, "attachment storage failed");
                body["error"] = json!("attachment storage failed; see the relay's log");
            }
            _ => {}
        }
        let mut response = json_response(&body, None);
        *response.status_mut() = StatusCode::from_u16(status).expect("a valid status");
        let (name, value) = match self {
            Self::Method(allowed) => (header::ALLOW, allowed.into()),
            Self::Range { size } => (header::CONTENT_RANGE, format!("bytes */{size}")),
            Self::NotStoredYet => (header::RETRY_AFTER, "1".into()),
            _ if status == 401 => (header::WWW_AUTHENTICATE, "Bearer".into()),
            _ if status == 429 => (header::RETRY_AFTER, "1".into()),
            _ if status == 503 => (header::RETRY_AFTER, "5".into()),
            _ => return response,
        };
        response
            .headers_mut()
            .insert(name, HeaderValue::try_from(value).expect("ASCII"));
        response
    }
}
