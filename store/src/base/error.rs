//! Why a store could not do what it was asked.

use std::path::{Path, PathBuf};

use driftwood_sync::{DocumentName, ErrorCode};

use super::folder::Kind;
use super::{files, folder};

/// Why a store could not do what it was asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The disk is (almost) full. Nothing was written; the same call succeeds once there is room.
    #[error("free disk space is below the store's reserve (64 MiB by default)")]
    Full,
    /// A record of this document is damaged.
    #[error("a record of the document is damaged: {reason}")]
    Corrupt {
        /// The document that is refused from now on.
        document: DocumentName,
        /// What did not fit.
        reason: &'static str,
    },
    /// The folder was written by a newer program; nothing in it was changed.
    #[error("{} has store format {found}, but this version supports up to {}; upgrade it", .path.display(), folder::NEWEST)]
    FormatTooNew {
        /// The folder.
        path: PathBuf,
        /// The format it says it has.
        found: String,
    },
    /// The folder keeps its documents in another way.
    #[error(
        "{} uses the storage engine `{}`, not `{}`; `driftwood-relay migrate --from {} --to NEW-FOLDER` \
         converts it",
        .path.display(), .found.name(), .wanted.name(), .path.display()
    )]
    OtherKind {
        /// The folder.
        path: PathBuf,
        /// How it keeps them.
        found: Kind,
        /// How it was to be opened.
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
    /// A restore or a migration into the folder did not come to its end.
    #[error(
        "{} holds an incomplete `restore` or `migrate`; delete the folder and run the command again",
        .path.display()
    )]
    Unfinished {
        /// The folder.
        path: PathBuf,
    },
    /// The operating system does not let the folder be opened.
    #[error(
        "{} cannot be used: {error}; check that it is a folder owned by the current user",
        .path.display()
    )]
    Folder {
        /// The folder.
        path: PathBuf,
        /// Why.
        error: std::io::Error,
    },
    /// The folder is not there any more. Nothing that was not flushed before is safe.
    #[error(
        "{} was deleted, moved or replaced while in use; put it \
         back, or start with an empty one: peers and clients upload their copies again",
        .path.display()
    )]
    Gone {
        /// Where it was.
        path: PathBuf,
    },
    /// The engine cannot open its files. The documents come back from other relays and from clients
    /// into a new folder.
    #[error("the store in {} is damaged: {reason}; move the folder away to start with an empty one", .path.display())]
    Damaged {
        /// The folder.
        path: PathBuf,
        /// What the engine says.
        reason: String,
    },
    /// The operating system refused a read, a write or a sync. What is on disk is unknown: stop and
    /// start again.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The storage engine failed. What is on disk is unknown: stop and start again.
    #[error("storage engine: {0}")]
    Engine(String),
}

impl StoreError {
    /// What went wrong while this folder was opened.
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

    /// The code that peers are told, if the trouble is one of the document or passes by itself.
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

    /// Whether a file could not be opened because too many are. No write ends so: what is on disk is known.
    pub fn is_out_of_descriptors(&self) -> bool {
        matches!(self, StoreError::Io(error) if files::is_out_of_descriptors(error))
    }
}
