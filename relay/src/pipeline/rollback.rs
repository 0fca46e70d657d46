//! Detects that the store was rolled back to an earlier state, and reports it to the sync node and the operator.

use std::io;
use std::path::Path;

use driftwood_net::clock;
use driftwood_sync::{Node, Output, RECOVERY_PERIOD, Time};

/// Checks whether the data folder was copied or restored, and returns the time of the latest such detection. A failure
/// is logged here. It must not stop the relay, which has to start on a full disk.
pub(crate) fn check_folder(folder: &Path) -> io::Result<Option<Time>> {
    let detected = driftwood_store::detect_rollback(folder, clock::now());
    detected.inspect_err(|error| {
        tracing::warn!(%error, folder = %folder.display(), "cannot renew the file `identity`, so a restored folder goes unnoticed; check the free space and the file's owner");
    })
}

/// Reports the state of a relay's own store at start-up. `detected` is the time of the store's last rollback.
///
/// The epoch changes with each rollback, and with the relay ID, which an emptied or restored folder gets anew.
pub(crate) fn report_at_start(node: &mut Node, detected: Option<Time>) {
    let epoch = node.config().relay.0 ^ detected.map_or(0, Time::as_millis);
    // There are no links yet, so there are no outputs.
    node.set_store_epoch(clock::now(), epoch).for_each(drop);
    if let Some(detected) = detected {
        report(node, detected).for_each(drop);
    }
}

/// Starts the recovery period after a rollback of the store, or resumes it after a restart. During this period, a client
/// may upload other users' changes that the store has lost.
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
