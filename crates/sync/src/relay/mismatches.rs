//! Limits how often a relay reports peers of another protocol version.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::config::Role;
use crate::base::protocol_version::{PROTOCOL_VERSION_MAX, VersionMismatch};
use crate::base::time::Time;

const REPORT_PERIOD: Duration = Duration::from_secs(3_600);

/// When each kind of mismatch may be reported again, by the peer's version and whether it is a relay.
#[derive(Debug, Default)]
pub(crate) struct Mismatches(BTreeMap<(u64, bool), Time>);

impl Mismatches {
    /// Records a mismatch, and returns whether to report it.
    pub(crate) fn note(&mut self, now: Time, mismatch: VersionMismatch) -> bool {
        // A peer chooses its version before it logs in, so all later versions share one entry.
        let version = mismatch.version.min(PROTOCOL_VERSION_MAX);
        let kind = (version, mismatch.peer == Some(Role::Relay));
        let is_due = self.0.get(&kind).is_none_or(|&due| now >= due);
        if is_due {
            self.0.insert(kind, now + REPORT_PERIOD);
        }
        is_due
    }
}
