//! The failures of an operation on a history.

use driftwood_crdt::JournalError;
use driftwood_store::StoreError;

use crate::builds::BuildError;

pub(crate) type Result<T, E = HistoryError> = std::result::Result<T, E>;

/// The limit at which a history has stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Limit {
    #[error(
        "the history needs {used} decoded bytes, and the relay's --memory allows {max}; raise --memory, or forget old versions"
    )]
    Memory { used: u64, max: u64 },
    #[error(
        "the named versions and those of the last day exceed {max} bytes; raise the relay's --max-document-bytes, or forget old versions"
    )]
    Stored { max: u64 },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum HistoryError {
    #[error(
        "the history has no version `{0}`; it may have been thinned or forgotten, so list the versions again"
    )]
    UnknownVersion(String),
    #[error("the document has never been edited, so it has no version to name")]
    NoVersions,
    #[error("the history has no room for another name; remove names, or forget old versions")]
    Full,
    #[error(
        "the document has not changed since the version named `{0}`; to rename that version, pass its ID"
    )]
    Named(String),
    #[error("{0}")]
    TooLarge(BuildError),
    #[error("{0}")]
    Stopped(Limit),
    #[error("the stored history is damaged: {0}; restore it from a backup, or delete it")]
    Damaged(String),
    #[error("the stored history has format {0}, which this relay cannot read; upgrade the relay")]
    FormatTooNew(u8),
    #[error("other relays are changing the history; retry later")]
    Contended,
    #[error("{0}")]
    Keeper(String),
    #[error("{0}")]
    Setup(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl HistoryError {
    /// Whether this relay can make no use of the stored bytes.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Damaged(_) | Self::FormatTooNew(_))
    }

    /// Whether repeating the operation cannot help.
    pub(crate) fn is_lasting(&self) -> bool {
        self.is_unreadable() || matches!(self, Self::TooLarge(_) | Self::Stopped(_))
    }
}

impl From<BuildError> for HistoryError {
    fn from(error: BuildError) -> Self {
        match error {
            BuildError::Store(error) => Self::Store(error),
            error => Self::TooLarge(error),
        }
    }
}

impl From<JournalError> for HistoryError {
    fn from(error: JournalError) -> Self {
        Self::Damaged(match error {
            JournalError::Merge(cause) => cause.to_string(),
            JournalError::Decode(cause) => cause.to_string(),
            _ => "a version does not decode".into(),
        })
    }
}

impl From<std::io::Error> for HistoryError {
    fn from(error: std::io::Error) -> Self {
        Self::Store(StoreError::Io(error))
    }
}
