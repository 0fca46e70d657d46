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
