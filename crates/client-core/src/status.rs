//! A summary of a document's progress, and the goals that it is compared with.

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, ErrorCode, Level, Node, ProtocolError};

use crate::problem::is_over_capacity;
use crate::progress::{Access, Fault, Progress};

/// What a document must reach before the client closes it. Each goal includes the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Goal {
    /// A relay has acknowledged this device's changes, now or in an earlier session.
    #[default]
    Upload,
    /// The document also has the relay's changes.
    Exchange,
    /// All changes are also confirmed at this level, since the document was opened.
    Confirm(Level),
}

/// The sync progress of a document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Status {
    /// The highest level that is confirmed for all changes, since the document was opened. `None` until they are stored.
    pub saved: Option<Level>,
    /// Whether the download from a connected relay has caught up, or a workspace keeps the copy current.
    pub synced: bool,
    /// See [`Progress::is_loaded`].
    pub is_loaded: bool,
    /// The total number of changes.
    pub changes: u64,
    /// See [`Progress::unsent`].
    pub unsent: u64,
    /// See [`Progress::fault`].
    pub fault: Option<Fault>,
    /// Whether there is a fault, and no connected relay accepts the document's changes.
    pub is_refused: bool,
    /// See [`Progress::abandoned`].
    pub is_abandoned: bool,
}

impl Status {
    /// The part of the status that does not depend on a connection.
    pub(crate) fn offline(progress: &Progress) -> Self {
        Self {
            is_loaded: progress.is_loaded,
            changes: progress.queued.ahead_of(&VersionVector::new()),
            unsent: progress.unsent(),
            fault: progress.fault,
            is_abandoned: progress.abandoned.is_some(),
            ..Self::default()
        }
    }

    pub(crate) fn of(node: &Node, name: &DocumentName, progress: &Progress) -> Self {
        let is_confirmed = |level: &Level| {
            (*level == Level::Local || !progress.is_purged())
                && node.unsaved(name, *level, &progress.queued).is_empty()
        };
        let levels = [Level::Local, Level::Relay, Level::Replicated].into_iter();
        // The node may send again after these refusals, although nothing shows that their cause has ended.
        let is_retrying = match progress.fault {
            Some(Fault::Protocol(error)) if error.code == ErrorCode::Forbidden => {
                matches!(progress.access, Access::None | Access::Read)
            }
            Some(Fault::Protocol(error)) => error.code == ErrorCode::ClockAhead,
            _ => false,
        };
        Self {
            saved: levels.take_while(is_confirmed).last(),
            synced: node.is_synced(name),
            is_refused: progress.fault.is_some() && node.is_refused(name)
                || is_retrying && progress.unsent() > 0,
            ..Self::offline(progress)
        }
    }

    /// Returns the fault, if it is a protocol error.
    pub(crate) fn error(&self) -> Option<ProtocolError> {
        match self.fault? {
            Fault::Protocol(error) => Some(error),
            Fault::Storage => None,
        }
    }

    /// Returns whether the goal is reached, or a fault prevents further progress.
    pub fn is_settled(&self, goal: Goal) -> bool {
        match (goal, self.fault) {
            (_, Some(Fault::Storage)) => true,
            (Goal::Upload, _) => self.unsent == 0 || self.is_refused,
            (Goal::Exchange, None) => self.synced && self.unsent == 0,
            (Goal::Confirm(level), None) => {
                self.synced && (self.saved >= Some(level) || self.is_abandoned)
            }
            (_, Some(Fault::Protocol(error))) => {
                !is_over_capacity(error.code) || self.synced && self.saved.is_some()
            }
        }
    }
}
