//! Error responses of the history routes, each with a stable code.

use axum::http::{HeaderValue, StatusCode, header};
use driftwood_crdt::JournalError;
use driftwood_store::StoreError;
use driftwood_sync::Right;
use serde_json::json;

use super::{Answer, Problem, json_response};
use crate::history::error::HistoryError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error(transparent)]
    Request(#[from] Problem),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error("this request to the history needs the right `{}` on the document", name_of(*.0))]
    Forbidden(Right),
    #[error("no grant includes the document's history; it needs one with the `history` flag, or one with the right `{}` that does not turn the flag off", name_of(*.0))]
    NoHistoryRight(Right),
    #[error("this relay keeps no history for the document; start it with --history PREFIX")]
    Unsupported,
    #[error(
        "a document whose name contains `.e2ee/` is encrypted, so it has no shared history; for an existing plain document, start the relay with --plain-prefix PREFIX"
    )]
    Encrypted,
    #[error("the differences exceed {} MiB of JSON; compare versions that are closer together", .0 >> 20)]
    DiffTooLarge(usize),
    #[error("the response exceeds {} MiB; raise the relay's --memory", .0 >> 20)]
    ResponseTooLarge(usize),
    #[error("another restore or an erasure came first; sync, read the version, and restore again")]
    Overtaken,
    #[error("route not found; the routes of the history are listed in the manual")]
    NoRoute,
    #[error("method not allowed; use {0}")]
    Method(&'static str),
}

fn name_of(right: Right) -> &'static str {
    match right {
        Right::Read => "read",
        Right::Write => "write",
        Right::Admin => "admin",
    }
}

impl Rejection {
    pub(super) fn damaged(error: JournalError) -> Self {
        Self::History(error.into())
    }

    fn status_and_code(&self) -> (u16, &'static str) {
        match self {
            Self::Request(problem) => {
                let status = problem.status().as_u16();
                let code = match (problem, status) {
                    (Problem::Origin, _) => "ORIGIN_REFUSED",
                    (Problem::NotStored(error), _) => error.code.as_str(),
                    (_, 401) => "UNAUTHENTICATED",
                    (_, 403) => "HISTORY_FORBIDDEN",
                    (_, 410) => "PURGED",
                    (_, 429) => "RATE_LIMITED",
                    (_, 500) => "STORE_CORRUPT",
                    (_, 503) => "UNAVAILABLE",
                    (_, 507) => "HISTORY_TOO_LARGE",
                    _ => "BAD_REQUEST",
                };
                (status, code)
            }
            Self::History(error) => match error {
                HistoryError::UnknownVersion(_) | HistoryError::NoVersions => {
                    (404, "UNKNOWN_VERSION")
                }
                HistoryError::Full => (409, "HISTORY_FULL"),
                HistoryError::Named(_) => (409, "ALREADY_NAMED"),
                HistoryError::TooLarge(_) | HistoryError::Stopped(_) => (507, "HISTORY_TOO_LARGE"),
                HistoryError::Damaged(_) | HistoryError::Store(StoreError::Corrupt { .. }) => {
                    (500, "STORE_CORRUPT")
                }
                HistoryError::FormatTooNew(_) => (500, "FORMAT_TOO_NEW"),
                HistoryError::Contended
                | HistoryError::Keeper(_)
                | HistoryError::Setup(_)
                | HistoryError::Store(_) => (503, "UNAVAILABLE"),
            },
            Self::Forbidden(_) | Self::NoHistoryRight(_) => (403, "HISTORY_FORBIDDEN"),
            Self::Unsupported | Self::Encrypted => (501, "HISTORY_UNSUPPORTED"),
            Self::DiffTooLarge(_) | Self::ResponseTooLarge(_) => (507, "HISTORY_TOO_LARGE"),
            Self::Overtaken => (409, "RESTORE_OVERTAKEN"),
            Self::NoRoute => (404, "BAD_REQUEST"),
            Self::Method(_) => (405, "BAD_REQUEST"),
        }
    }

    pub(super) fn into_response(self) -> Answer {
        let (status, code) = self.status_and_code();
        // A problem's own response has the headers for its status.
        let mut response = match &self {
            Self::Request(problem @ Problem::Rule(_)) => return problem.answer(),
            Self::Request(problem) => problem.answer(),
            _ => json_response(&json!({}), None),
        };
        let message = if let Self::History(HistoryError::Store(error)) = &self {
            // The error can contain server paths.
            tracing::error!(%error, "history storage failed");
            "the relay cannot read or write the history; see its log".to_owned()
        } else {
            self.to_string()
        };
        *response.body_mut() =
            json_response(&json!({ "code": code, "error": message }), None).into_body();
        *response.status_mut() = StatusCode::from_u16(status).expect("a valid status");
        if let Self::Method(allowed) = self {
            response
                .headers_mut()
                .insert(header::ALLOW, HeaderValue::from_static(allowed));
        }
        response
    }
}
