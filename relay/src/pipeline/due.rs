//! The documents that the expiry task must examine before its next pass over the whole store.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use driftwood_sync::DocumentName;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Due {
    names: Mutex<BTreeSet<DocumentName>>,
    wake: Notify,
}

impl Due {
    pub(crate) fn add(&self, name: &DocumentName) {
        self.names().insert(name.clone());
        self.wake.notify_one();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names().is_empty()
    }

    pub(crate) fn take(&self) -> BTreeSet<DocumentName> {
        std::mem::take(&mut self.names())
    }

    /// Waits until a document was added since the last wait.
    pub(crate) async fn wait(&self) {
        self.wake.notified().await;
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<DocumentName>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
