//! The failures of a request to the relay's history.

use std::fmt::Display;
use std::sync::Arc;

use super::Error;

/// A request to the relay's history failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message} ({code})")]
pub struct HistoryError {
    code: Arc<str>,
    message: String,
}

impl HistoryError {
    /// Returns the stable code, such as `UNKNOWN_VERSION`, `HISTORY_FORBIDDEN`, `HISTORY_UNSUPPORTED`, `HISTORY_FULL` or `OFFLINE`.
    /// The npm package uses the same codes.
    pub fn code(&self) -> &str {
        &self.code
    }
}

impl Error {
    pub(crate) fn history(code: &str, message: impl Display) -> Self {
        Self::History(HistoryError {
            code: code.into(),
            message: message.to_string(),
        })
    }
}
