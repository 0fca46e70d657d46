//! The documents that the expiry task must examine before its next pass over the whole store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use driftwood_crdt::codec;
use driftwood_sync::DocumentName;
use tokio::sync::Notify;

const HASH_DIGITS: usize = 64;

/// A larger delta is not searched, and counts as a reference to every unused file of its document.
const SEARCHED_BYTES_MAX: usize = 64 << 10;

/// The hexadecimal hashes of a document's unused files, each with whether a change has contained it.
type Hashes = BTreeMap<Vec<u8>, bool>;

#[derive(Default)]
pub(crate) struct Due {
    names: Mutex<BTreeSet<DocumentName>>,
    unused: Mutex<BTreeMap<DocumentName, Hashes>>,
    has_callers: AtomicBool,
    wake: Notify,
}

impl Due {
    pub(crate) fn add(&self, name: &DocumentName) {
        self.names().insert(name.clone());
        self.wake.notify_one();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names().is_empty() && !self.has_callers.load(Ordering::Relaxed)
    }

    pub(crate) fn take(&self) -> BTreeSet<DocumentName> {
        std::mem::take(&mut self.names())
    }

    /// Wakes the task, so that it records a relay which has connected.
    pub(crate) fn announce_callers(&self) {
        if !self.has_callers.swap(true, Ordering::Relaxed) {
            self.wake.notify_one();
        }
    }

    pub(crate) fn take_announcement(&self) -> bool {
        self.has_callers.swap(false, Ordering::Relaxed)
    }

    /// Replaces the hashes that [`Self::search`] looks for in a document.
    pub(crate) fn watch(&self, name: &DocumentName, hashes: impl Iterator<Item = String>) {
        let mut unused = self.unused();
        let before = unused.remove(name).unwrap_or_default();
        let hashes = hashes.map(String::into_bytes).map(|hash| {
            let is_mentioned = before.get(&hash) == Some(&true);
            (hash, is_mentioned)
        });
        let hashes: Hashes = hashes.collect();
        if !hashes.is_empty() {
            unused.insert(name.clone(), hashes);
        }
    }

    /// Looks for references to unused files in a change. They restart a period, even if they are gone again by the next pass.
    pub(crate) fn search(&self, name: &DocumentName, delta: &[u8]) {
        // Compression halves a hash at best.
        if delta.len() < HASH_DIGITS / 2 {
            return;
        }
        let mut unused = self.unused();
        let Some(hashes) = unused.get_mut(name) else {
            return;
        };
        if delta.len() > SEARCHED_BYTES_MAX {
            for is_found in hashes.values_mut() {
                *is_found = true;
            }
        } else {
            let mut bytes = codec::unpacked(delta).unwrap_or_else(|| delta.to_vec());
            bytes.make_ascii_lowercase();
            let runs = bytes.split(|it| !it.is_ascii_hexdigit());
            for hash in runs.flat_map(|it| it.windows(HASH_DIGITS)) {
                if let Some(is_mentioned) = hashes.get_mut(hash) {
                    *is_mentioned = true;
                }
            }
        }
        if hashes.values().any(|it| *it) {
            self.add(name);
        }
    }

    /// Returns whether [`Self::search`] has found a hash since the last call.
    pub(crate) fn take_mention(&self, name: &DocumentName, hash: &str) -> bool {
        let mut unused = self.unused();
        let entry = unused
            .get_mut(name)
            .and_then(|it| it.get_mut(hash.as_bytes()));
        entry.is_some_and(std::mem::take)
    }

    fn unused(&self) -> MutexGuard<'_, BTreeMap<DocumentName, Hashes>> {
        self.unused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a document was added since the last wait.
    pub(crate) async fn wait(&self) {
        self.wake.notified().await;
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<DocumentName>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
