//! Decides whether a workspace must download a document before the app reads or edits it.

use driftwood_sync::{DocumentName, DocumentState, ErrorCode, ProtocolError, Reporter};

use super::Deletion;
use crate::session::Session;

/// The state of a workspace's document, as far as this device can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Knowledge {
    /// The device has no copy, and its listing is not current. The document may exist.
    Unknown,
    /// The document did not exist when the relay last sent news of the listing.
    Absent,
    /// The relay has the document, and the device has no copy.
    Listed,
    /// The device has a copy.
    Present,
    /// The document is deleted, and can be restored.
    Deleted {
        /// Whether the device has a copy.
        is_stored: bool,
    },
    /// The document is deleted, and has no content.
    Discarded {
        /// Whether the device has a copy.
        is_stored: bool,
    },
    /// The user has lost access.
    Revoked,
    /// The relay has purged the document.
    Purged,
}

/// The app's use of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It reads the document without opening it.
    Read,
    /// It edits the document in a bulk edit, and cannot tell an empty copy from a missing one.
    Edit,
}

/// The step that precedes a use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    Nothing,
    /// The document syncs if a relay is reachable.
    Sync,
    /// The document syncs, or the use fails.
    Download,
}

impl Knowledge {
    pub(crate) fn of(session: &Session, prefix: &str, name: &DocumentName) -> Self {
        let is_listed = || {
            let status = session.node.workspace_status(prefix);
            status.is_some_and(|it| it.listed) || !session.settings.has_relay
        };
        let entry = session.node.workspace_entry(prefix, name);
        let is_stored = entry.is_some_and(driftwood_sync::WorkspaceEntry::is_stored);
        match entry.map(|it| (it.state(), it.is_discarded())) {
            None | Some((DocumentState::Absent, _)) if session.revoked.contains(name) => {
                Self::Revoked
            }
            None | Some((DocumentState::Absent, _)) if is_listed() => Self::Absent,
            None | Some((DocumentState::Absent, _)) => Self::Unknown,
            Some((DocumentState::Live, _)) if is_stored => Self::Present,
            Some((DocumentState::Live, _)) => Self::Listed,
            Some((DocumentState::Deleted, false)) => Self::Deleted { is_stored },
            Some((DocumentState::Deleted, true)) => Self::Discarded { is_stored },
            Some((DocumentState::Forbidden, _)) => Self::Revoked,
            Some((DocumentState::Purged, _)) => Self::Purged,
        }
    }

    fn need(self, purpose: Purpose) -> Need {
        use Purpose::{Edit, Read};
        match (self, purpose) {
            (Self::Listed, Edit) | (Self::Deleted { is_stored: false }, _) => Need::Download,
            // An offline device must be able to create documents. A revoked one may have been shared again.
            (Self::Unknown | Self::Discarded { is_stored: false }, _)
            | (Self::Listed, Read)
            | (Self::Revoked, Edit) => Need::Sync,
            (Self::Revoked, Read)
            | (
                Self::Absent
                | Self::Present
                | Self::Purged
                | Self::Deleted { is_stored: true }
                | Self::Discarded { is_stored: true },
                _,
            ) => Need::Nothing,
        }
    }

    /// Returns the wait that precedes a use. `edits_after_sync` is whether an edit of an existing copy waits for a reachable relay too.
    pub(crate) fn wait(
        self,
        name: &DocumentName,
        purpose: Purpose,
        edits_after_sync: bool,
    ) -> Option<Deletion> {
        let is_usable = !matches!(self, Self::Absent | Self::Purged);
        match self.need(purpose) {
            Need::Nothing if !(purpose == Purpose::Edit && edits_after_sync && is_usable) => None,
            Need::Nothing | Need::Sync => Some(Deletion::after_sync(name.clone())),
            Need::Download => Some(Deletion::after_download(name.clone())),
        }
    }

    /// Returns why a relay would refuse an edit.
    pub(crate) fn refusal(self, is_read_only: bool) -> Option<ProtocolError> {
        let code = match self {
            Self::Purged => ErrorCode::Purged,
            _ if is_read_only || self == Self::Revoked => ErrorCode::Forbidden,
            _ => return None,
        };
        Some(ProtocolError {
            code,
            value: 0,
            reporter: Reporter::Here,
        })
    }
}
