//! Notices that a document was discarded since its newest version, even if a later edit has listed it again.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::deletion;

/// Whether a document's log has a discard that a history at the version `recorded` lacks.
pub(super) fn is_in(log: &[Arc<[u8]>], recorded: &VersionVector) -> bool {
    let mut version = recorded.clone();
    let mut raised = log.iter().filter_map(|it| Some(Delta::span(it).ok()?.1));
    // Each record is examined, because the next counted deletion hides a counted discard.
    raised.any(|to| {
        deletion::may_change_state(&to) && {
            version.merge(&to);
            deletion::was_discarded_between(recorded, &version)
        }
    })
}
