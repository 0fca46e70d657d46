//! Delays the forwarding of changes that came from a sibling tab.
//!
//! The sibling normally uploads its own changes, and the relay's echo then shows the node that there is nothing to send.
//! Without the delay, every tab would upload every keystroke. The node forwards only durable changes, so the delay
//! consists of reporting their durability late. Merging, storing and `saved()` do not wait.

use std::mem::{replace, take};
use std::time::Duration;

use driftwood_crdt::VersionVector;

/// A change is deferred for one to two of these periods.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

/// The deferred changes of a document.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The changes that arrived in the previous period.
    older: VersionVector,
    newer: VersionVector,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.older.is_empty() && self.newer.is_empty()
    }

    pub(super) fn add(&mut self, from: &VersionVector, to: &VersionVector) {
        self.newer.merge(&to.difference(from).collect());
    }

    /// Returns `version` without the replicas that have deferred changes.
    pub(super) fn filter(&self, version: &VersionVector) -> VersionVector {
        let is_free =
            |&(replica, _): &_| self.older.get(replica) == 0 && self.newer.get(replica) == 0;
        version.iter().filter(is_free).collect()
    }

    /// Starts the next period. Returns the part of `sendable` whose delay has ended.
    pub(super) fn end_period(&mut self, sendable: &VersionVector) -> VersionVector {
        let due = replace(&mut self.older, take(&mut self.newer));
        // `filter` has also withheld the later changes of these replicas that came from a relay.
        let released = |(replica, seq): (_, u64)| match self.older.get(replica) {
            0 => (replica, sendable.get(replica)),
            _ => (replica, sendable.get(replica).min(seq)),
        };
        due.iter().map(released).collect()
    }
}
