//! Store errors, and which of them are fatal.

use std::path::{Path, PathBuf};

use driftwood_sync::{DocumentName, ErrorCode};

use super::folder::Kind;
use super::{files, folder};

/// An error from a store operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Free disk space is below the reserve. Nothing was written, and the call can be retried.
    #[error("free disk space is below the store's reserve (64 MiB by default)")]
    Full,
    /// A record of this document is damaged.
    #[error("a record of the document is damaged: {reason}")]
    Corrupt {
        /// The affected document.
        document: DocumentName,
        /// The check that failed.
        reason: &'static str,
    },
    /// The folder has a newer format than this version supports. It was not modified.
    #[error("{} has store format {found}, but this version supports up to {}; upgrade it", .path.display(), folder::NEWEST)]
    FormatTooNew {
        /// The folder.
        path: PathBuf,
        /// The format number in the folder.
        found: String,
    },
    /// The folder has format 1, which only builds before 0.1.0 wrote. It was not modified.
    #[error(
        "{} has store format 1, which this version cannot read; convert it with version 0.1.4: \
         `driftwood-relay migrate --from {} --to NEW-FOLDER`",
        .path.display(), .path.display()
    )]
    FormatTooOld {
        /// The folder.
        path: PathBuf,
    },
    /// The folder uses another backend than the requested one.
    #[error(
        "{} uses the storage engine `{}`, not `{}`; `driftwood-relay migrate --from {} --to NEW-FOLDER` \
         converts it",
        .path.display(), .found.name(), .wanted.name(), .path.display()
    )]
    OtherKind {
        /// The folder.
        path: PathBuf,
        /// The folder's backend.
        found: Kind,
        /// The requested backend.
        wanted: Kind,
    },
    /// Another process has the folder open.
    #[error("{} is in use by another process; stop that process, or choose another folder", .path.display())]
    InUse {
        /// The folder.
        path: PathBuf,
    },
    /// The folder holds files, but no store.
    #[error("{} holds files that are not a Driftwood store; choose an empty folder", .path.display())]
    Foreign {
        /// The folder.
        path: PathBuf,
    },
    /// A restore or migration into the folder was interrupted.
    #[error(
        "{} holds an incomplete `restore` or `migrate`; delete the folder and run the command again",
        .path.display()
    )]
    Unfinished {
        /// The folder.
        path: PathBuf,
    },
    /// The folder cannot be opened.
    #[error(
        "{} cannot be used: {error}; check that it is a folder owned by the current user",
        .path.display()
    )]
    Folder {
        /// The folder.
        path: PathBuf,
        /// The underlying error.
        error: std::io::Error,
    },
    /// The folder was deleted, moved or replaced while open. Unflushed writes are lost.
    #[error(
        "{} was deleted, moved or replaced while in use; put it \
         back, or start with an empty one: peers and clients upload their copies again",
        .path.display()
    )]
    Gone {
        /// The folder's original path.
        path: PathBuf,
    },
    /// The backend's files are corrupt. A relay with a new, empty folder gets the documents back from peers and clients.
    #[error("the store in {} is damaged: {reason}; move the folder away to start with an empty one", .path.display())]
    Damaged {
        /// The folder.
        path: PathBuf,
        /// The backend's error message.
        reason: String,
    },
    /// A read, write or fsync failed. The state on disk is unknown, so the process must restart.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The backend failed. The state on disk is unknown, so the process must restart.
    #[error("storage engine: {0}")]
    Engine(String),
    /// The database did not answer or refused a statement. A write may have been committed. It can be retried.
    #[error("the database is unavailable: {0}")]
    Unavailable(String),
    /// The database's address, settings, rights or schema prevent its use.
    #[error("{0}")]
    Unusable(String),
}

impl StoreError {
    /// Adds the folder's path to an I/O error that occurred while opening it.
    #[must_use]
    pub fn in_folder(self, path: &Path) -> Self {
        match self {
            StoreError::Io(error) => StoreError::Folder {
                path: path.to_owned(),
                error,
            },
            other => other,
        }
    }

    /// The error code to send to peers, if the protocol has one for this error.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            StoreError::Full => Some(ErrorCode::StorageFull),
            error if error.is_out_of_descriptors() => Some(ErrorCode::StorageFull),
            StoreError::Corrupt { .. } => Some(ErrorCode::StoreCorrupt),
            StoreError::FormatTooNew { .. } => Some(ErrorCode::FormatTooNew),
            _ => None,
        }
    }

    /// Whether the process must stop: after a failed sync the kernel may have dropped the pages, so
    /// trying again could report success for data that is gone.
    pub fn is_fatal(&self) -> bool {
        let fatal = matches!(
            self,
            StoreError::Io(_) | StoreError::Engine(_) | StoreError::Gone { .. }
        );
        fatal && !self.is_out_of_descriptors()
    }

    /// Whether the process ran out of file descriptors. This is temporary and leaves the disk in a known state.
    pub fn is_out_of_descriptors(&self) -> bool {
        matches!(self, StoreError::Io(error) if files::is_out_of_descriptors(error))
    }
}
