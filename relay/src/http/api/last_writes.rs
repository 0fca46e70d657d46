//! Remembers the HTTP API's last change to each document, so that the next change can reuse the same replica ID.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::Dot;
use driftwood_sync::{DocumentName, PurgeId};
use ring::digest::{SHA256, digest};

/// A bounded cache of the last dot that the HTTP API wrote to each document. Eviction is safe, but the document's next
/// write then needs a new replica ID.
pub(super) struct LastWrites {
    dots: Mutex<BTreeMap<PurgeId, Dot>>,
    capacity: usize,
}

impl LastWrites {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            dots: Mutex::default(),
            capacity,
        }
    }

    /// The key for a document, or for one user's writes to it.
    pub(super) fn key(document: &DocumentName, user: Option<&Arc<str>>) -> PurgeId {
        let mut key = PurgeId::of(document);
        if let Some(user) = user {
            let hash = digest(&SHA256, user.as_bytes());
            key.0
                .iter_mut()
                .zip(hash.as_ref())
                .for_each(|(byte, other)| *byte ^= other);
        }
        key
    }

    pub(super) fn get(&self, document: PurgeId) -> Option<Dot> {
        self.dots().get(&document).copied()
    }

    pub(super) fn set(&self, document: PurgeId, last: Option<Dot>) {
        let mut dots = self.dots();
        dots.remove(&document);
        let Some(last) = last else { return };
        if dots.len() >= self.capacity {
            // Evict the entry with the next key. The keys are hashes, so this picks a random document.
            let next = dots.range(document..).chain(dots.iter()).next();
            if let Some(evicted) = next.map(|(&id, _)| id) {
                dots.remove(&evicted);
            }
        }
        dots.insert(document, last);
    }

    fn dots(&self) -> MutexGuard<'_, BTreeMap<PurgeId, Dot>> {
        // A panic cannot leave the map half updated, so poisoning is ignored.
        self.dots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;

    use super::*;

    #[test]
    fn updating_a_cached_document_does_not_evict_another_entry() {
        let (writes, last) = (LastWrites::new(8), Some(Dot::new(ReplicaId::new(1), 1)));
        for number in 0..100 {
            let document = PurgeId([number * 2; 16]);
            writes.set(document, last);
            writes.set(document, last);
            assert_eq!(writes.get(document), last);
            assert_eq!(writes.dots().len(), usize::from(number + 1).min(8));
        }
    }
}
