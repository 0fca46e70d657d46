//! Errors of attachment operations.

use std::io;

use driftwood_sync::{ErrorCode, ProtocolError};

pub(crate) type Result<T, E = AttachmentError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum AttachmentError {
    #[error("this relay does not have the attachment; it may still be uploading or replicating")]
    Missing,
    #[error("the document was purged")]
    Purged,
    #[error("the attachment has expired on this relay")]
    Freed,
    #[error(
        "the attachment has {size} bytes, but the limit is {limit}; see --max-attachment-bytes"
    )]
    TooLarge { size: u64, limit: u64 },
    #[error("the attachment does not fit: {}", .0.explanation())]
    Quota(ProtocolError),
    #[error("the upload continues at offset {0}")]
    Offset(u64),
    #[error("the content does not match its SHA-256 and size")]
    HashMismatch,
    #[error("the relay has too little free disk space for the attachment")]
    Full,
    #[error("the relay is shutting down or cannot reach its database; retry later")]
    Unavailable,
    #[error("attachment storage failed: {0}")]
    Storage(#[from] io::Error),
}

impl From<object_store::Error> for AttachmentError {
    fn from(error: object_store::Error) -> Self {
        match error {
            object_store::Error::NotFound { .. } => Self::Missing,
            error => Self::Storage(io::Error::other(error)),
        }
    }
}

impl From<tokio::task::JoinError> for AttachmentError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::Storage(error.into())
    }
}

impl From<ProtocolError> for AttachmentError {
    fn from(error: ProtocolError) -> Self {
        match error.code {
            ErrorCode::Purged => Self::Purged,
            _ => Self::Quota(error),
        }
    }
}
