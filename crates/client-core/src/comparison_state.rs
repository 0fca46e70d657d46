//! The stored progress of comparing a device's documents with a relay's.

use driftwood_sync::DocumentName;

/// The relay stores that a device's acknowledgements refer to, and how far it has checked them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComparisonState {
    /// The epochs of the relays that were connected when the last comparison started.
    pub epochs: Vec<u64>,
    /// The comparison continues with the documents from this name on. `None` once it has finished.
    pub resume_at: Option<String>,
}

impl ComparisonState {
    /// Returns whether a document has yet to be compared, so that its stored acknowledgements may be false.
    pub fn is_pending(&self, name: &DocumentName) -> bool {
        let first = self.resume_at.as_deref();
        first.is_some_and(|first| name.as_str() >= first)
    }
}
