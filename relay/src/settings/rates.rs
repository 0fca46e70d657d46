//! How much clients may bring.

use driftwood_sync::{Allowance, Limits, Pace};
use serde::Serialize;

/// So many changes may always come at once. A token counts as 100 (docs/reference/protocol.md): where not even one had room, nobody could
/// log in.
const BURST_CHANGES_MIN: u64 = 500;

/// What clients may bring in a second, and five times as much at once, or 500 changes if that is more; 0 is no limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Rates {
    /// Changes of all clients of one principal.
    pub principal_changes: u64,
    /// Bytes of all clients of one principal.
    pub principal_bytes: u64,
    /// Changes of all clients of one address.
    pub address_changes: u64,
    /// Bytes of all clients of one address.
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
    /// The protocol's limits with these rates.
    pub(crate) fn limits(&self) -> Limits {
        let allowance = |changes, bytes| Allowance {
            changes: Pace {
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

fn pace(per_second: u64) -> Pace {
    Pace::of(if per_second == 0 {
        u64::MAX
    } else {
        per_second
    })
}
