//! The histories that this process cannot extend, or had to delete. Metrics and `doctor` read the list.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use driftwood_sync::{DocumentName, PurgeId};

type Causes = BTreeMap<DocumentName, String>;

#[derive(Default)]
pub(crate) struct StoppedHistories {
    stopped: Mutex<Causes>,
    deleted: Mutex<Causes>,
    deletions: AtomicU64,
    failures: AtomicU64,
}

fn lock(causes: &Mutex<Causes>) -> MutexGuard<'_, Causes> {
    causes.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StoppedHistories {
    pub(crate) fn stop(&self, name: &DocumentName, cause: &str) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        let earlier = lock(&self.stopped).insert(name.clone(), cause.into());
        if earlier.is_none() {
            tracing::error!(document = name.as_str(), cause, "a history has stopped");
        }
    }

    pub(crate) fn resume(&self, name: &DocumentName) {
        if lock(&self.stopped).remove(name).is_some() {
            tracing::info!(document = name.as_str(), "a history is up to date again");
        }
    }

    pub(crate) fn note_deletion(&self, name: &DocumentName, cause: &str) {
        lock(&self.deleted).insert(name.clone(), cause.into());
        self.deletions.fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            document = name.as_str(),
            cause,
            "deleted a history, because erased content cannot be removed from it"
        );
    }

    /// Removes the names of purged documents.
    pub(crate) fn forget(&self, ids: &[PurgeId]) {
        for causes in [&self.stopped, &self.deleted] {
            lock(causes).retain(|name, _| !ids.contains(&PurgeId::of(name)));
        }
    }

    pub(crate) fn stopped(&self) -> Causes {
        lock(&self.stopped).clone()
    }

    pub(crate) fn deleted(&self) -> Causes {
        lock(&self.deleted).clone()
    }

    pub(crate) fn contains(&self, name: &DocumentName) -> bool {
        lock(&self.stopped).contains_key(name)
    }

    pub(crate) fn count(&self) -> usize {
        lock(&self.stopped).len()
    }

    /// How often a version could not be recorded.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    pub(crate) fn deletions(&self) -> u64 {
        self.deletions.load(Ordering::Relaxed)
    }
}
