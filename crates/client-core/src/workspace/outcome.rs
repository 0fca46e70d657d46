//! Whether all documents under a prefix are in sync.

use driftwood_sync::{DocumentName, DocumentState, ErrorCode, ProtocolError};

use crate::progress::Fault;
use crate::scheduler::Scheduler;
use crate::session::Session;
use crate::status::{Goal, Status};

/// The state of all documents under a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Everything is downloaded and uploaded.
    Synced,
    /// Everything else is done, but this many downloads have failed and wait for a retry.
    DownloadsFailed(usize),
    /// Everything else is done, but this document cannot sync.
    Failed(DocumentName),
    /// Work remains.
    Pending,
    /// The relay provides no listing.
    Refused(ProtocolError),
}

impl Outcome {
    /// Combines two outcomes into the one that a caller must know.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        if other.rank() > self.rank() {
            other
        } else {
            self
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Synced => 0,
            Self::DownloadsFailed(_) => 1,
            Self::Failed(_) => 2,
            Self::Pending => 3,
            Self::Refused(_) => 4,
        }
    }

    /// The outcome of a workspace's listing and downloads. It is `Synced` if no workspace has this prefix.
    pub(crate) fn of_listing(session: &Session, prefix: &str) -> Self {
        let Some(listing) = session.node.workspace_status(prefix) else {
            return Self::Synced;
        };
        match listing.error {
            Some(error) => Self::Refused(error),
            None if !listing.listed || listing.awaits_rows || listing.pending > 0 => Self::Pending,
            None if listing.failed > 0 => Self::DownloadsFailed(listing.failed),
            None => Self::Synced,
        }
    }

    /// The outcome of the documents that are open, sync in the background or are in the outbox.
    pub(crate) fn of_documents(session: &Session, scheduler: &Scheduler, prefix: &str) -> Self {
        // The listing counts only the refreshes that the protocol node has requested.
        if scheduler.is_busy_with(session, prefix) {
            return Self::Pending;
        }
        let mut outcome = Self::Synced;
        for (name, goal, status) in scheduler.statuses(session, prefix) {
            if !status.is_settled(goal) {
                return Self::Pending;
            }
            // A document that the user may no longer read has left the workspace, unless it has changes to upload.
            let has_left = || {
                let entry = session.node.workspace_entry(prefix, name);
                let is_forbidden = match entry {
                    Some(entry) => entry.state() == DocumentState::Forbidden,
                    // An earlier session may have removed the copy.
                    None => {
                        status.fault.is_some_and(Fault::is_forbidden)
                            && session.node.workspace_status(prefix).is_some()
                    }
                };
                status.unsent == 0 && (is_forbidden || session.revoked.contains(name))
            };
            if has_failed(goal, &status) && !has_left() {
                outcome = outcome.and(Self::Failed(name.clone()));
            }
        }
        for (name, unsent) in &scheduler.outbox.closed {
            if session.covers(prefix, name) {
                if unsent.is_due() {
                    return Self::Pending;
                }
                outcome = outcome.and(Self::Failed(name.clone()));
            }
        }
        outcome
    }
}

/// Returns whether a settled document has missed its goal.
fn has_failed(goal: Goal, status: &Status) -> bool {
    match (goal, status.fault) {
        (Goal::Upload | Goal::Exchange, _) => status.unsent > 0,
        // A purged document can never sync again, so it must not fail every later call.
        (_, Some(Fault::Protocol(error))) => error.code != ErrorCode::Purged,
        (_, fault) => fault.is_some(),
    }
}
