//! Tells the node and the operator that the store was rolled back.

use std::path::Path;

use driftwood_net::clock;
use driftwood_sync::{Node, Output, Time, RECOVERY_PERIOD};

/// Returns when the data folder was last detected to be a copy. A failure is only logged, so that a relay
/// starts on a full disk.
pub(crate) fn check_folder(folder: &Path) -> Option<Time> {
    let detected = driftwood_store::detect_rollback(folder, clock::now());
    detected.unwrap_or_else(|error| {
        tracing::warn!(%error, folder = %folder.display(), "cannot renew the file `identity`, so a restored folder goes unnoticed; check the free space and the file's owner");
        None
    })
}

/// Starts the recovery period of a rollback, or continues it after a restart.
pub(crate) fn report(node: &mut Node, detected: Time) -> impl Iterator<Item = Output> + '_ {
    let now = clock::now();
    let remaining = (detected + RECOVERY_PERIOD).since(now);
    if node.config().guarded && !remaining.is_zero() {
        tracing::warn!(
            remaining_hours = remaining.as_secs().div_ceil(3_600),
            "the store was restored, copied or failed over; writers may upload each other's lost changes for a limited time"
        );
    }
    node.store_rolled_back(now, detected)
}
