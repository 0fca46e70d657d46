//! Writes checkpoints to the shared database: those that this relay's appends make due, and those that another relay
//! failed to write.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_store::StoreError;
use driftwood_sync::DocumentName;
use driftwood_sync::encryption::is_reserved;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::Connections;
use crate::builds::{BuildError, Builds};
use crate::pipeline::committer::rest_after;

/// How often to search the database for documents that need a checkpoint to remove erased content from storage.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The delay before retrying the checkpoint of a document whose deltas could not be merged.
const REST_CORRUPT: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Checkpoints {
    due: Mutex<BTreeSet<DocumentName>>,
    wake: Notify,
}

impl Checkpoints {
    pub(super) fn request(&self, document: &DocumentName) {
        self.due().insert(document.clone());
        self.wake.notify_one();
    }

    fn due(&self) -> MutexGuard<'_, BTreeSet<DocumentName>> {
        self.due.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes due checkpoints, and never returns. A skipped or failed checkpoint is requested again by the next append
    /// or periodic scan.
    pub(super) async fn run(&self, connections: &Connections, builds: &Arc<Builds>) {
        let database = &connections.database;
        let mut rests: BTreeMap<DocumentName, Instant> = BTreeMap::new();
        let mut next_sweep = Instant::now() + SWEEP_INTERVAL;
        let mut next = next_sweep;
        loop {
            let _ = timeout_at(next, self.wake.notified()).await;
            let now = Instant::now();
            if now >= next_sweep {
                next_sweep = now + SWEEP_INTERVAL;
                // An error is ignored here, because the health check reports database outages.
                let erased = database.with_erased_content().await.unwrap_or_default();
                self.due().extend(erased);
                if builds.set_aside.count() > 0 {
                    let (store, builds) = (Arc::clone(&connections.store), Arc::clone(builds));
                    let due = spawn_blocking(move || {
                        builds.set_aside.due_again(&*store, builds.budget())
                    });
                    let due = due.await.unwrap_or_default();
                    self.due().extend(due);
                }
            }
            rests.retain(|_, until| *until > now);
            let due = std::mem::take(&mut *self.due());
            next = next_sweep;
            for document in due {
                match rests.entry(document) {
                    Entry::Vacant(entry) => {
                        let rest = write(connections, builds, entry.key()).await;
                        entry.insert(Instant::now() + rest);
                    }
                    // A sealed state cannot wait for a scan, which takes only a sample.
                    Entry::Occupied(entry) if is_reserved(entry.key().as_str()) => {
                        next = next.min(*entry.get());
                        self.due().insert(entry.key().clone());
                    }
                    Entry::Occupied(_) => {}
                }
            }
        }
    }
}

/// Writes a document's checkpoint, and returns the delay before its next one.
async fn write(connections: &Connections, builds: &Arc<Builds>, name: &DocumentName) -> Duration {
    let (begun, document) = (Instant::now(), name.as_str());
    let (store, database) = (Arc::clone(&connections.store), connections.database.clone());
    let (builds, owned) = (Arc::clone(builds), name.clone());
    let written = spawn_blocking(move || {
        let checkpoint = || Handle::current().block_on(database.checkpoint(&owned));
        builds.checkpoint(&*store, &owned, checkpoint)
    });
    match written.await {
        Ok(Ok(won)) => tracing::debug!(document, won, "checkpoint written"),
        // No warning here: the reason was logged when the document was excluded from background merges.
        Ok(Err(BuildError::TooLarge(_) | BuildError::SetAside)) => return SWEEP_INTERVAL,
        Ok(Err(BuildError::Store(error))) => {
            tracing::warn!(document, %error, "checkpoint failed");
            if matches!(error, StoreError::Corrupt { .. }) {
                return REST_CORRUPT;
            }
        }
        Err(error) => {
            tracing::warn!(document, %error, "checkpoint failed");
            return REST_CORRUPT;
        }
    }
    rest_after(name, begun.elapsed())
}
