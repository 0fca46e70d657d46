//! The expected failures: faults that the product is known to have.
//!
//! Each must match only its own symptom, so that it hides no other fault. The tests require the search to find every one,
//! so a fix must remove its entry.

use driftwood_sync::ErrorCode;

use crate::story::Profile;
use crate::violation::{Claim, Kind, Lack, Violation};

/// A fault that does not fail the simulation.
pub struct KnownFault {
    /// A short name.
    pub name: &'static str,
    matches: fn(&Violation) -> bool,
}

/// All expected failures. The first that matches a violation explains it.
pub const KNOWN_FAULTS: &[KnownFault] = &[
    // The outbox trusts its stored acknowledgements. A workspace notices the difference, but gives up after a refusal,
    // and does not compare a copy that failing storage writes only after the listing has arrived.
    KnownFault {
        name: "restore-closed-documents",
        matches: |it| {
            let is_missed = is_outside_workspace(it)
                || it.history.had_restriction
                || is_browser(it) && it.history.had_disk_fault;
            it.kind == Kind::NotUploaded(Lack::Forgotten, None) && !it.is_open && is_missed
        },
    },
    // Acknowledgements still count after the relay has lost the changes. The status therefore claims too much, and the
    // acknowledgement of a second upload is no news, so it does not clear an error.
    KnownFault {
        name: "saved-after-restore",
        matches: |it| match it.kind {
            Kind::FalseClaim(_, Lack::Forgotten) => true,
            Kind::LingeringError => it.history.had_data_loss,
            _ => false,
        },
    },
    // A client never asks again about a file that a relay has acknowledged, except while it waits for the replication.
    KnownFault {
        name: "file-lost-after-restore",
        matches: |it| {
            matches!(
                it.kind,
                Kind::FalseFileClaim(_, Lack::Forgotten)
                    | Kind::FileNotUploaded(Lack::Forgotten, _)
            )
        },
    },
    // The npm package's workspace does not count attachments.
    KnownFault {
        name: "synced-without-file",
        matches: |it| {
            it.kind == Kind::FalseFileClaim(Claim::Synced, Lack::NeverReceived) && is_browser(it)
        },
    },
    // A relay that has lost one user's changes may refuse them from another user, and with them that user's later edits.
    // The client does not try again when the reason has ended.
    KnownFault {
        name: "lost-changes-of-others-refused",
        matches: |it| {
            let is_refused = matches!(
                it.kind,
                Kind::StaleRefusal(ErrorCode::Forbidden)
                    | Kind::NotUploaded(_, Some(ErrorCode::Forbidden))
                    | Kind::NotUploaded(Lack::Forgotten, None)
            );
            is_refused && it.history.had_data_loss && it.history.has_foreign_changes
        },
    },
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
    // The first release stored no outbox entries.
    KnownFault {
        name: "old-unsent-edits",
        matches: |it| match it.kind {
            Kind::FalseClaim(Claim::NotUnsent | Claim::Synced, Lack::FirstRelease) => {
                is_browser(it)
            }
            Kind::NotUploaded(Lack::FirstRelease, None) => {
                is_outside_workspace(it) || it.history.had_restriction
            }
            _ => false,
        },
    },
    // A document that is opened in the background has no journal.
    KnownFault {
        name: "journal-misses-changes",
        matches: |it| it.kind == Kind::JournalGap { was_open: false },
    },
];

/// The faults that are too rare for the gate's seeds, each with the seeds up to 100,000 that show it. All break only
/// [`Promise::NothingIsStuck`](crate::Promise::NothingIsStuck). A change to the stories or to the product's timing can move the seeds.
pub const RARE_FAULTS: &[(&str, &[u64])] = &[
    // After a refused login, a Rust client whose user has no access neither uploads nor reports the document.
    (
        "silent-after-refused-login",
        &[
            12_879, 35_311, 40_152, 43_752, 43_993, 47_772, 60_503, 94_383,
        ],
    ),
    // A relay tells all subscribers that its disk is full. The Rust client keeps that error until the next change.
    (
        "error-of-other-writer-lingers",
        &[20_931, 25_154, 47_376, 89_614],
    ),
    // A closed document stays unsent after a refusal, although the relay has accepted its changes since.
    (
        "unsent-although-accepted",
        &[30_273, 47_147, 55_926, 62_559, 87_897],
    ),
    // A document that first exceeds a quota and then becomes read-only does not count as refused.
    ("read-only-after-quota", &[28_641, 59_305, 89_510]),
    // Variants of `quota-freed` and `clock-corrected` that their rules do not match.
    ("quota-freed-later", &[41_746, 54_623]),
    ("clock-corrected-later", &[41_657, 58_551, 60_086, 62_836]),
];

fn is_browser(violation: &Violation) -> bool {
    violation
        .device
        .is_some_and(|(_, setup)| setup.profile == Profile::Browser)
}

/// Returns whether only the browser's outbox looks after the document.
fn is_outside_workspace(violation: &Violation) -> bool {
    let has_workspace = violation
        .device
        .is_some_and(|(_, setup)| setup.has_workspace);
    is_browser(violation) && !has_workspace && !violation.is_open
}

impl Violation {
    /// Returns the name of the known fault that explains this violation.
    pub fn known_as(&self) -> Option<&'static str> {
        let fault = KNOWN_FAULTS.iter().find(|fault| (fault.matches)(self))?;
        Some(fault.name)
    }
}
