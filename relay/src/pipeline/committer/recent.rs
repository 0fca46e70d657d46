//! A cache of the newest deltas, which serves reconnecting clients without a disk read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{DocumentName, deletion};

/// The size of the cache, including overhead.
const BYTES_MAX: usize = 1 << 20;

/// The overhead of one entry, in bytes.
const COST: usize = 256;

/// The most recently appended deltas of all documents, within one shared size limit.
#[derive(Default)]
pub(super) struct Recent(Mutex<Tails>);

#[derive(Default)]
struct Tails {
    of: BTreeMap<DocumentName, Tail>,
    /// For each cached delta, oldest first, the name of its document.
    order: VecDeque<DocumentName>,
    bytes: usize,
}

/// The newest deltas of a document, in the order of its log.
struct Tail {
    /// The version before the first delta.
    base: VersionVector,
    deltas: VecDeque<(VersionVector, Arc<[u8]>)>,
}

impl Recent {
    /// Caches a delta that was appended at version `held`. If the delta erases content or may discard the document, the document's
    /// cached deltas are evicted instead.
    pub(super) fn note(
        &self,
        document: &DocumentName,
        held: VersionVector,
        delta: &Arc<[u8]>,
        to: &VersionVector,
    ) {
        let erases = Delta::is_erasing(delta) || deletion::may_change_state(to);
        let mut tails = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if erases {
            return tails.drop_all_of(document);
        }
        let tail = tails.of.entry(document.clone()).or_insert_with(|| Tail {
            base: held,
            deltas: VecDeque::new(),
        });
        tail.deltas.push_back((to.clone(), Arc::clone(delta)));
        tails.order.push_back(document.clone());
        tails.bytes += delta.len() + COST;
        while tails.bytes > BYTES_MAX {
            tails.drop_oldest();
        }
    }

    /// Clears the cache.
    pub(super) fn forget(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Tails::default();
    }

    /// Like [`Store::load_some`](driftwood_store::Store::load_some). Returns `None` unless the cache
    /// reaches back to `version`.
    pub(super) fn since(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Option<Vec<Arc<[u8]>>> {
        let tails = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let tail = tails.of.get(document)?;
        if !version.includes(&tail.base) {
            return None;
        }
        let lacked = tail.deltas.iter().filter(|(to, _)| !version.includes(to));
        let mut bytes = 0;
        let some = lacked.take_while(|(_, delta)| {
            let is_first = bytes == 0;
            bytes += delta.len();
            is_first || bytes <= bytes_max
        });
        Some(some.map(|(_, delta)| Arc::clone(delta)).collect())
    }
}

impl Tails {
    fn drop_all_of(&mut self, document: &DocumentName) {
        if let Some(tail) = self.of.remove(document) {
            let bytes = tail.deltas.iter().map(|(_, delta)| delta.len() + COST);
            self.bytes -= bytes.sum::<usize>();
            self.order.retain(|other| other != document);
        }
    }

    fn drop_oldest(&mut self) {
        let document = self
            .order
            .pop_front()
            .expect("a cache with a nonzero size has a delta");
        let tail = self
            .of
            .get_mut(&document)
            .expect("every document in `order` is cached");
        let (to, delta) = tail
            .deltas
            .pop_front()
            .expect("`order` has one entry per cached delta");
        tail.base.merge(&to);
        self.bytes -= delta.len() + COST;
        if tail.deltas.is_empty() {
            self.of.remove(&document);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftwood_crdt::ReplicaId;

    fn version(seq: u64) -> VersionVector {
        VersionVector::from_iter([(ReplicaId::new(1), seq)])
    }

    fn note(recent: &Recent, document: &DocumentName, seq: u64, bytes: usize) {
        let delta: Arc<[u8]> = vec![seq as u8; bytes].into();
        recent.note(document, version(seq - 1), &delta, &version(seq));
    }

    fn since(recent: &Recent, document: &DocumentName, seq: u64, bytes: usize) -> Option<Vec<u8>> {
        let deltas = recent.since(document, &version(seq), bytes)?;
        Some(deltas.iter().map(|delta| delta[0]).collect())
    }

    #[test]
    fn returns_deltas_since_a_version_only_if_all_are_cached() {
        let recent = Recent::default();
        let [trip, other] = ["trip", "other"].map(|name| DocumentName::new(name).expect("a name"));
        assert_eq!(since(&recent, &trip, 9, 1), None, "nothing is cached");
        for seq in 5..=8 {
            note(&recent, &trip, seq, 10);
        }
        assert_eq!(since(&recent, &trip, 3, 100), None, "delta 4 is not cached");
        assert_eq!(since(&recent, &trip, 4, 100), Some(vec![5, 6, 7, 8]));
        assert_eq!(since(&recent, &trip, 6, 100), Some(vec![7, 8]));
        assert_eq!(since(&recent, &trip, 8, 100), Some(vec![]));
        assert_eq!(since(&recent, &trip, 4, 25), Some(vec![5, 6]), "byte limit");
        assert_eq!(since(&recent, &trip, 4, 1), Some(vec![5]), "at least one");

        // Another document fills the cache, which evicts the oldest delta.
        note(&recent, &other, 1, BYTES_MAX - 4 * (10 + COST));
        assert_eq!(since(&recent, &trip, 4, 100), None);
        assert_eq!(since(&recent, &trip, 5, 100), Some(vec![6, 7, 8]));
        recent.forget();
        assert_eq!(since(&recent, &trip, 7, 100), None);
        note(&recent, &trip, 9, 10);
        assert_eq!(since(&recent, &trip, 8, 100), Some(vec![9]));
        note(&recent, &other, 2, BYTES_MAX);
        assert_eq!(since(&recent, &trip, 7, 100), None);
        assert_eq!(since(&recent, &other, 1, 100), None, "exceeds the cache");
    }
}
