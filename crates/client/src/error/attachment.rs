//! The failures that are specific to attachments.

use std::fmt::Display;
use std::sync::Arc;

use driftwood_client_core::attachments::Retry;
use driftwood_client_core::code;
use driftwood_client_core::transfers::TransferError;

use super::Error;

/// An attachment cannot be stored, transferred or read.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message} ({code})")]
pub struct AttachmentError {
    pub(crate) code: Arc<str>,
    pub(crate) message: String,
    pub(crate) retry: Retry,
}

impl AttachmentError {
    /// Returns the stable code, such as `HASH_MISMATCH` or `QUOTA_BYTES`. The npm package uses the same codes.
    pub fn code(&self) -> &str {
        &self.code
    }
}

impl Error {
    /// Creates an attachment error that a retry would not overcome.
    pub(crate) fn attachment(code: &str, message: impl Display) -> Self {
        Self::retriable(code, message, Retry::Never)
    }

    pub(crate) fn retriable(code: &str, message: impl Display, retry: Retry) -> Self {
        Self::Attachment(AttachmentError {
            code: code.into(),
            message: message.to_string(),
            retry,
        })
    }

    pub(crate) fn oversized_attachment(limit: u64) -> Self {
        Self::attachment(
            code::LIMIT_ATTACHMENT_SIZE,
            format_args!(
                "the file exceeds the relay's limit of {limit} bytes for an attachment; see --max-attachment-bytes"
            ),
        )
    }

    pub(crate) fn has_attachment_code(&self, code: &str) -> bool {
        matches!(self, Self::Attachment(error) if error.code() == code)
    }
}

impl TransferError for Error {
    fn new(code: &str, message: String, retry: Retry) -> Self {
        match code {
            code::CLOSED => Self::Closed,
            _ => Self::retriable(code, message, retry),
        }
    }

    fn code(&self) -> &str {
        match self {
            Self::Attachment(error) => error.code(),
            Self::Encryption(error) => error.code(),
            Self::Protocol(error) => error.code.as_str(),
            _ => code::STORAGE_FAILED,
        }
    }

    fn message(&self) -> String {
        match self {
            Self::Attachment(error) => error.message.clone(),
            Self::Encryption(error) => error.message.clone(),
            _ => self.to_string(),
        }
    }

    fn retry(&self) -> Retry {
        match self {
            Self::Attachment(error) => error.retry,
            Self::Busy { .. } => Retry::WithBackoff,
            _ => Retry::Never,
        }
    }
}
