//! Marks replica IDs as retired in `localStorage`, for when IndexedDB cannot take them out of the pool.

use driftwood_crdt::ReplicaId;

use crate::platform::{host, local_storage};
use crate::setup::{Setup, has_adapter};

/// The prefix of the keys. The value is empty, unless the ID only awaits a replay.
const RETIRED: &str = "driftwood-retired:";

fn key(replica: ReplicaId) -> String {
    format!("{RETIRED}{replica}")
}

/// Whether an ID is marked. A worker cannot tell.
pub(super) fn contains(replica: ReplicaId) -> Option<bool> {
    local_storage::exists().then(|| local_storage::get(&key(replica)).is_some())
}

/// Retires an ID without IndexedDB, which may be hanging. Returns whether changes may now be sent unstored.
///
/// Workers have no `localStorage`. They have their own pool instead, and always check its IDs against a relay before
/// they write under them; see [`driftwood_client_core::identity`].
///
/// An adapter's pool is trusted without that check, so its IDs can only be retired through the adapter.
pub(crate) fn retire(setup: &Setup, replica: ReplicaId) -> bool {
    !has_adapter(setup) && (!local_storage::exists() || local_storage::set(&key(replica), ""))
}

/// Keeps IDs from being leased until [`end_replay`]; see [`crate::storage::stash`].
pub(super) fn retire_until_replay(database: &str, replicas: &[ReplicaId]) {
    for key in replicas.iter().map(|&replica| key(replica)) {
        if local_storage::get(&key).is_none() {
            local_storage::set(&key, &host::fingerprint(&[database]));
        }
    }
}

/// Returns the IDs of [`retire_until_replay`] to the pool, or retires them permanently if the stash lacks some of their changes.
pub(super) fn end_replay(database: &str, is_complete: bool) {
    for (key, value) in local_storage::entries(RETIRED) {
        if value != host::fingerprint(&[database]) {
            continue;
        }
        if is_complete {
            local_storage::remove(&key);
        } else {
            local_storage::set(&key, "");
        }
    }
}
