//! The crate's error type.

mod attachment;
mod encryption;
mod history;
mod update;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use driftwood_client_core::code;
use driftwood_client_core::driver;
use driftwood_crdt::{EditError, JournalError, MergeError};
use driftwood_net::dialer::DialError;
use driftwood_store::StoreError;
use driftwood_sync::{DocumentName, ErrorCode, NameError, ProtocolError, Reporter};

pub use self::attachment::AttachmentError;
pub use self::encryption::EncryptionError;
pub use self::history::HistoryError;
pub use self::update::UpdateResult;

/// The result of a client operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed client operation. It is cloneable, because one failure can affect many callers.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file operation failed.
    #[error("cannot {action} {}: {cause}", .path.display())]
    Io {
        /// The operation, such as "lock".
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        cause: Arc<io::Error>,
    },
    /// The document log cannot be read or written.
    #[error("cannot use the documents in {}: {cause}", .path.display())]
    Store {
        /// The data folder.
        path: PathBuf,
        /// The store's error.
        cause: Arc<StoreError>,
    },
    /// A stored document is corrupt. Remove it with
    /// [`Transaction::force_remove`](crate::storage::Transaction::force_remove) and download it again.
    #[error("the stored document `{document}` is damaged: {reason}")]
    Damaged {
        /// The document.
        document: DocumentName,
        /// The check that failed.
        reason: String,
    },
    /// Another transaction has held the data folder's lock for five seconds.
    #[error("the data folder is in use by {holder}; wait for it to finish, or stop it")]
    Busy {
        /// The label and process ID of the lock's holder.
        holder: String,
    },
    /// The folder holds a relay's data.
    #[error("{} is the folder of a relay; choose another one", .0.display())]
    RelayFolder(PathBuf),
    /// A document name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A relay URL is invalid.
    #[error(transparent)]
    Address(#[from] DialError),
    /// An edit is invalid or exceeds a limit.
    #[error(transparent)]
    Edit(#[from] EditError),
    /// A delta cannot be merged.
    #[error(transparent)]
    Merge(#[from] MergeError),
    /// The scopes of a new undo manager overlap those of an existing one.
    #[error(
        "the scopes overlap those of another undo manager of `{0}`; drop that manager first, or share it"
    )]
    UndoScope(DocumentName),
    /// An undo manager was given a depth of 0.
    #[error("an undo manager with a depth of 0 cannot undo anything; use a depth of at least 1")]
    UndoDepth,
    /// The journal does not have the requested version.
    #[error(
        "the journal of `{document}` has no {}; `Journal::names` lists the named versions",
        .label.as_ref().map_or("such version".to_owned(), |label| format!("version named `{label}`"))
    )]
    NotRecorded {
        /// The document.
        document: DocumentName,
        /// The requested label, or `None` if a version vector was requested.
        label: Option<String>,
    },
    /// A journal refused an operation, such as a label that is too long.
    #[error(transparent)]
    Journal(JournalError),
    /// A stored journal is corrupt. The document is unaffected.
    #[error(
        "cannot read the journal of `{document}` in {}: {reason}; restore that file from a backup, or delete it with `Transaction::remove_journal`",
        .path.display()
    )]
    JournalDamaged {
        /// The document.
        document: DocumentName,
        /// The journal's file.
        path: PathBuf,
        /// The check that failed.
        reason: String,
    },
    /// A later version of Driftwood has stored the journal.
    #[error(
        "the journal of `{document}` in {} has format {format}, which this program cannot read; upgrade the program",
        .path.display()
    )]
    JournalTooNew {
        /// The document.
        document: DocumentName,
        /// The journal's file.
        path: PathBuf,
        /// The format version of the file.
        format: u8,
    },
    /// A stored journal has changes that its document lacks, for example after a partial restore of the data folder.
    #[error(
        "the journal of `{0}` has changes that the document lacks; sync the document, or delete the journal with `Transaction::remove_journal`"
    )]
    JournalAhead(DocumentName),
    /// The relay refused a login, document or change, or a protocol limit was exceeded.
    #[error("{} ({})", .0.explanation(), .0.code)]
    Protocol(ProtocolError),
    /// The relay has refused an edit, which has left its document. [`Repo::refused`](crate::Repo::refused) lists it.
    #[error("{message} ({code})")]
    Refused {
        /// The relay's error.
        code: ErrorCode,
        /// The rule's message, or the explanation of the code.
        message: String,
    },
    /// An entry of refused work no longer exists.
    #[error("that refused work of `{0}` was already retried or dropped; list the entries again")]
    NoRefusedWork(DocumentName),
    /// Refused work cannot be retried, because it writes in a list element or tree node that the document lacks.
    #[error(
        "that refused work changes a part of `{0}` that was deleted; copy what you need, and discard it"
    )]
    RetryInDeleted(DocumentName),
    /// Refused work stays in its document, because the relay has not sent its own state of it.
    #[error("cannot take the refused work out of `{0}` without the relay; connect and try again")]
    NotSetAside(DocumentName),
    /// An attachment cannot be stored, transferred or read.
    #[error(transparent)]
    Attachment(AttachmentError),
    /// A request to the relay's history failed.
    #[error(transparent)]
    History(HistoryError),
    /// A vault is missing, or an operation on it has failed.
    #[error(transparent)]
    Encryption(EncryptionError),
    /// [`Workspace::reseal`](crate::Workspace::reseal) has failed for a document.
    #[error("cannot reseal `{document}`: {cause}")]
    Reseal {
        /// The first document that failed.
        document: DocumentName,
        /// Its error.
        cause: Arc<Error>,
    },
    /// [`Workspace::update`](crate::Workspace::update) has failed for at least one document. The other documents are edited.
    #[error("{}", .0.describe_failures())]
    Update(Arc<UpdateResult>),
    /// [`Transaction::remove`](crate::storage::Transaction::remove) would delete the only copy of some changes or attachments.
    #[error(
        "`{0}` has changes or attachments that no relay has acknowledged; sync it and retry or drop its refused work, or delete them with `Transaction::force_remove`"
    )]
    Unsent(DocumentName),
    /// A name lacks the workspace's prefix.
    #[error("`{document}` is outside the workspace; names must start with `{prefix}`")]
    OutsideWorkspace {
        /// The name.
        document: DocumentName,
        /// The workspace's prefix.
        prefix: String,
    },
    /// The operation needs a document's content.
    #[error("`{0}` does not exist, or is not on this device while the relay is unreachable")]
    NotFound(DocumentName),
    /// A deleted document has no content to restore.
    #[error("`{0}` has expired, so there is nothing to restore; edit it to start a new document")]
    Discarded(DocumentName),
    /// The operation needs a relay.
    #[error("no relay is configured; call `Repo::connect` first")]
    NoRelay,
    /// The repo has been closed.
    #[error("the repo is closed")]
    Closed,
}

impl Error {
    /// Returns the protocol error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        let named = |code| {
            ErrorCode::ALL
                .iter()
                .copied()
                .find(|it| it.as_str() == code)
        };
        match self {
            Self::Protocol(error) => Some(error.code),
            Self::Refused { code, .. } => Some(*code),
            Self::Store { cause, .. } => cause.code(),
            Self::Reseal { cause, .. } => cause.code(),
            Self::Update(result) => result.failed.first()?.1.code(),
            Self::Damaged { .. } | Self::JournalDamaged { .. } => Some(ErrorCode::StoreCorrupt),
            Self::Attachment(error) => named(error.code()),
            Self::Encryption(error) => named(error.code()),
            _ => None,
        }
    }

    /// Returns whether an upload exceeded a size limit or quota. The document still downloads.
    pub fn is_over_capacity(&self) -> bool {
        self.code()
            .is_some_and(driftwood_client_core::is_over_capacity)
    }

    pub(crate) fn io<'a>(action: &'static str, path: &'a Path) -> impl Fn(io::Error) -> Self + 'a {
        move |cause| Self::Io {
            action,
            path: path.to_owned(),
            cause: Arc::new(cause),
        }
    }
}

impl From<ProtocolError> for Error {
    fn from(error: ProtocolError) -> Self {
        Self::Protocol(error)
    }
}

#[doc(hidden)]
impl From<driver::Error<Self>> for Error {
    fn from(error: driver::Error<Self>) -> Self {
        use driver::Error as E;
        match error {
            E::NotDownloaded(name) | E::NoAnswer(name) => Self::NotFound(name),
            E::Expired(name) => Self::Discarded(name),
            E::Forbidden(_) | E::Revoked(_) => Self::Protocol(ProtocolError {
                code: ErrorCode::Forbidden,
                value: 0,
                reporter: Reporter::Here,
            }),
            E::UnrelatedRelay(_) => Self::Protocol(ProtocolError {
                code: ErrorCode::UNRELATED_RELAY,
                value: 0,
                reporter: Reporter::Here,
            }),
            E::SetAside(code, message) => Self::Refused { code, message },
            E::NoRefusedWork(name) => Self::NoRefusedWork(name),
            E::RetryInDeleted(name) => Self::RetryInDeleted(name),
            E::NotSetAside(name) => Self::NotSetAside(name),
            E::Unreadable(cause)
            | E::OutboxUnreadable(cause)
            | E::UploadFailed(_, cause)
            | E::DownloadFailed(_, cause) => cause,
            E::NotEncrypted => Self::encryption(
                code::INVALID_ARGUMENT,
                "a plain document cannot be resealed; use a name that contains `.e2ee/`",
            ),
            // A repo has one user, no asynchronous edits and no documents in memory, and no other client removes its open documents.
            E::WorkspaceClosed
            | E::Blocked(_)
            | E::Closed
            | E::AlreadyOpen
            | E::AccountChanged
            | E::OtherUsersToken
            | E::Destroyed
            | E::Incomplete
            | E::Unsent(..)
            | E::Wiped => Self::Closed,
        }
    }
}
