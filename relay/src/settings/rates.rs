//! Rate limits per user and per IP address.

use driftwood_sync::{Limits, Rate, RateLimit};
use serde::Serialize;

/// The minimum burst allowance, in changes. A login counts as 100 changes, so a much smaller allowance would refuse
/// every login.
const BURST_CHANGES_MIN: u64 = 500;

/// Rate limits per second; 0 disables a limit. A burst may use five seconds' allowance, and at least 500 changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Rates {
    /// The maximum changes per second for one user, across all connections.
    pub principal_changes: u64,
    /// The maximum bytes per second for one user, across all connections.
    pub principal_bytes: u64,
    /// The maximum changes per second for one IP address.
    pub address_changes: u64,
    /// The maximum bytes per second for one IP address.
    pub address_bytes: u64,
}

impl Default for Rates {
    fn default() -> Self {
        let Limits {
            principal, address, ..
        } = Limits::default();
        Self {
            principal_changes: principal.changes.per_second,
            principal_bytes: principal.bytes.per_second,
            address_changes: address.changes.per_second,
            address_bytes: address.bytes.per_second,
        }
    }
}

impl Rates {
    /// Returns the sync protocol's `Limits`, with these rate limits applied.
    pub(crate) fn limits(&self) -> Limits {
        let allowance = |changes, bytes| RateLimit {
            changes: Rate {
                burst: pace(changes).burst.max(BURST_CHANGES_MIN),
                ..pace(changes)
            },
            bytes: pace(bytes),
        };
        Limits {
            principal: allowance(self.principal_changes, self.principal_bytes),
            address: allowance(self.address_changes, self.address_bytes),
            ..Limits::default()
        }
    }
}

fn pace(per_second: u64) -> Rate {
    Rate::of(if per_second == 0 {
        u64::MAX
    } else {
        per_second
    })
}
