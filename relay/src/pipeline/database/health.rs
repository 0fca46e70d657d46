//! Tracks whether the database accepts writes, for `/readyz` and the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use driftwood_store::StoreError;
use driftwood_store::postgres::Database;
use tokio::time::sleep;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Bit flags for the health checks that are failing. Both checks are needed: the periodic probe misses a full disk, and
/// an idle relay has no writes that could fail.
const PROBE: u8 = 1;
const WRITES: u8 = 2;

#[derive(Clone, Default)]
pub(crate) struct Health(Arc<AtomicU8>);

impl Health {
    pub(crate) fn is_available(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    /// Records the result of a write. A failed one is retried until it succeeds.
    pub(super) fn wrote(&self, error: Option<&StoreError>) {
        self.record(WRITES, error);
    }

    /// Probes the database periodically. Never returns.
    pub(super) async fn watch(&self, database: &Database) {
        loop {
            sleep(PROBE_INTERVAL).await;
            self.record(PROBE, database.probe().await.as_ref().err());
        }
    }

    fn record(&self, check: u8, error: Option<&StoreError>) {
        if let Some(error) = error {
            if self.0.fetch_or(check, Ordering::Relaxed) == 0 {
                tracing::error!(%error, "changes are not acknowledged until the database is back");
            }
        } else if self.0.fetch_and(!check, Ordering::Relaxed) == check {
            tracing::info!("the database is available again");
        }
    }
}
