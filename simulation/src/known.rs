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
