//! What each error means for a client.

use driftwood_crdt::limits::Limit;
use driftwood_crdt::{Dot, ImportError, MergeError};
use driftwood_sync::{ErrorCode, ProtocolError, Reporter};

/// The consequence of a protocol error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impact {
    /// The protocol recovers by itself, or the shell has caused the error and reports it with more detail.
    None,
    /// Syncing continues.
    Warning,
    /// The document cannot sync for now. The error becomes its [`Fault`](crate::Fault).
    Document,
    /// The relay refuses the token or the protocol version.
    Login,
    /// Another user has written under this client's replica ID.
    ReplicaId,
}

impl Impact {
    pub(crate) fn of(error: ProtocolError, names_document: bool) -> Self {
        match error.code {
            ErrorCode::Unauthenticated | ErrorCode::UnsupportedVersion => Self::Login,
            ErrorCode::ForgedReplica => Self::ReplicaId,
            ErrorCode::Gap | ErrorCode::NeedSkeleton | ErrorCode::Timeout => Self::None,
            ErrorCode::StorageFull | ErrorCode::StoreCorrupt
                if error.reporter == Reporter::Here =>
            {
                Self::None
            }
            ErrorCode::RateLimited | ErrorCode::LimitPresence => Self::Warning,
            _ if names_document => Self::Document,
            _ => Self::Warning,
        }
    }
}

/// Returns whether an upload exceeded a size limit or quota. The document still downloads.
pub fn is_over_capacity(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::LIMIT_DOCUMENT_SIZE | ErrorCode::QUOTA_BYTES | ErrorCode::QUOTA_DOCUMENTS
    )
}

/// Returns whether an upload was refused for a reason that waiting cannot end. `is_from_link` is whether the error concerns a link.
pub(crate) fn leaves_document(error: ProtocolError, is_from_link: bool) -> bool {
    use ErrorCode as E;
    let is_final = matches!(
        error.code,
        E::RULE_REFUSED
            | E::LimitDelta
            | E::LimitDepth
            | E::LimitKey
            | E::LimitValue
            | E::LimitCounter
    );
    // A client reports the limits that a download exceeds with the same codes.
    is_final && (error.reporter == Reporter::Peer || !is_from_link)
}

/// Returns whether an upload was refused for a reason that may end, so that its changes stay until the app gives them up.
pub(crate) fn stays_in_document(code: ErrorCode) -> bool {
    is_over_capacity(code)
        || matches!(
            code,
            ErrorCode::Forbidden | ErrorCode::Purged | ErrorCode::LimitReplicas
        )
}

/// Why a document rejected a delta, in the protocol's terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeRefusal {
    /// The reason.
    pub code: ErrorCode,
    /// With [`ErrorCode::NeedSkeleton`], the garbage-collected elements that the delta references.
    pub anchors: Vec<Dot>,
}

impl From<ErrorCode> for MergeRefusal {
    fn from(code: ErrorCode) -> Self {
        let anchors = Vec::new();
        Self { code, anchors }
    }
}

impl From<MergeError> for MergeRefusal {
    fn from(error: MergeError) -> Self {
        Self::from(match (error.exceeded(), error) {
            (_, MergeError::MissingAnchors { anchors }) => {
                let code = ErrorCode::NeedSkeleton;
                return Self { code, anchors };
            }
            (_, MergeError::Gap { .. }) => ErrorCode::Gap,
            (_, MergeError::DotConflict { .. }) => ErrorCode::DotConflict,
            (Some(Limit::Replicas), _) => ErrorCode::LimitReplicas,
            (Some(Limit::Siblings), _) => ErrorCode::LimitSiblings,
            _ => ErrorCode::LimitDelta,
        })
    }
}

impl From<ImportError> for MergeRefusal {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Merge(error) => error.into(),
            _ => ErrorCode::BadFrame.into(),
        }
    }
}
