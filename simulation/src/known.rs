//! The expected failures: faults that the product is known to have.
//!
//! Each must match only its own symptom, so that it hides no other fault. The tests require the search to find every one,
//! so a fix must remove its entry.

use driftwood_sync::ErrorCode;

use crate::story::Profile;
use crate::violation::{Kind, Lack, Violation};

/// A fault that does not fail the simulation.
pub struct KnownFault {
    /// A short name.
    pub name: &'static str,
    matches: fn(&Violation) -> bool,
}

/// All expected failures. The first that matches a violation explains it.
pub const KNOWN_FAULTS: &[KnownFault] = &[
    // The Rust client learns that a login has succeeded only from an answer about a document or a workspace.
    KnownFault {
        name: "login-refusal-lingers",
        matches: |it| {
            it.kind
                == Kind::LingeringLoginRefusal {
                    has_documents: false,
                }
                && !is_browser(it)
        },
    },
    // While any document cannot be stored, the Rust client answers a request for changes with nothing, and the relay does
    // not ask again. The document then keeps its place in the window, so others may wait too.
    KnownFault {
        name: "upload-dropped-while-storage-fails",
        matches: |it| {
            it.history.had_dropped_export
                && matches!(it.kind, Kind::NotUploaded(_, None) | Kind::NotDownloaded)
        },
    },
    // The outbox retries a refused document only with a new connection or token.
    KnownFault {
        name: "quota-freed",
        matches: |it| {
            it.kind == Kind::StaleRefusal(ErrorCode::QUOTA_BYTES) && is_browser(it) && !it.is_open
        },
    },
    // The deletion is itself an upload, which a full quota refuses.
    KnownFault {
        name: "refused-note-deleted",
        matches: |it| {
            matches!(
                it.kind,
                Kind::RefusedAfterDiscard(ErrorCode::QUOTA_DOCUMENTS | ErrorCode::QUOTA_BYTES)
            )
        },
    },
    // An edit keeps its timestamp from the future, and later edits depend on it.
    KnownFault {
        name: "clock-corrected",
        matches: |it| matches!(it.kind, Kind::NotUploaded(Lack::FromTheFuture, _)),
    },
    // An edit uses a private ID until a relay has confirmed the leased one.
    KnownFault {
        name: "replica-id-changes",
        matches: |it| it.kind == Kind::ReplicaIdChanged && is_browser(it),
    },
    // A relay acknowledges other clients' changes only with its periodic batch.
    KnownFault {
        name: "saved-after-remote-edit",
        matches: |it| {
            it.kind
                == Kind::SlowAcknowledgement {
                    are_own_changes: false,
                }
        },
    },
    // A document that is opened in the background has no journal.
    KnownFault {
        name: "journal-misses-changes",
        matches: |it| it.kind == Kind::JournalGap { was_open: false },
    },
];

fn is_browser(violation: &Violation) -> bool {
    violation
        .device
        .is_some_and(|(_, setup)| setup.profile == Profile::Browser)
}

impl Violation {
    /// Returns the name of the known fault that explains this violation.
    pub fn known_as(&self) -> Option<&'static str> {
        let fault = KNOWN_FAULTS.iter().find(|fault| (fault.matches)(self))?;
        Some(fault.name)
    }
}
