//! A peer's version vector, stored as a shared base plus a difference.
//!
//! A vector takes 16 bytes per replica, so 1,000 readers of a document with 10,000 replicas would need
//! 160 MB. Most readers are nearly current and can share one base.

use std::sync::{Arc, Weak};

use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::config::RELAY;

/// The fewest entries for which a version vector uses a shared base vector.
const SHARED_MIN: usize = 32;

/// A version vector with an optional shared base.
#[derive(Debug, Default)]
pub(crate) struct PeerVersion {
    shared: Option<Arc<VersionVector>>,
    /// The version entries that are higher than those of the shared base vector.
    own: VersionVector,
}

impl From<VersionVector> for PeerVersion {
    fn from(own: VersionVector) -> Self {
        Self { shared: None, own }
    }
}

impl PeerVersion {
    /// The shared base vector. Always `None` in a client build, so that the compiler removes the sharing code.
    fn shared(&self) -> Option<&VersionVector> {
        self.shared.as_deref().filter(|_| RELAY)
    }

    /// The number of entries that are not shared.
    pub(crate) fn own_len(&self) -> usize {
        self.own.len()
    }

    /// The highest sequence number of a replica.
    pub(crate) fn get(&self, replica: ReplicaId) -> u64 {
        let shared = self.shared().map_or(0, |it| it.get(replica));
        shared.max(self.own.get(replica))
    }

    pub(crate) fn includes(&self, version: &VersionVector) -> bool {
        match self.shared() {
            None => self.own.includes(version),
            Some(shared) => {
                let mut more = version.difference(shared);
                more.all(|(replica, seq)| seq <= self.own.get(replica))
            }
        }
    }

    pub(crate) fn merge(&mut self, version: &VersionVector) {
        match &self.shared {
            Some(shared) if RELAY => {
                let more = version.difference(shared);
                more.for_each(|(replica, seq)| self.own.advance(replica, seq));
            }
            _ => self.own.merge(version),
        }
    }

    pub(crate) fn version(&self) -> VersionVector {
        let mut version = self.own.clone();
        if let Some(shared) = self.shared() {
            version.merge(shared);
        }
        version
    }

    /// Saves memory by storing this version as its difference from the shared base vector `known`. Does nothing unless
    /// this version is large and includes the document's current version `now`. If `known` is too far from this
    /// version, `now` becomes the new base.
    pub(crate) fn share(&mut self, known: &mut Weak<VersionVector>, now: &VersionVector) {
        if self.own.len() < SHARED_MIN || !self.includes(now) {
            return;
        }
        let version = self.version();
        let beyond = |known: Arc<VersionVector>| {
            let own: VersionVector = version.difference(&known).collect();
            (known, own)
        };
        let near = known.upgrade().filter(|known| version.includes(known));
        let near = near.map(beyond).filter(|(_, own)| own.len() < SHARED_MIN);
        let (shared, own) = near.unwrap_or_else(|| beyond(Arc::new(now.clone())));
        *known = Arc::downgrade(&shared);
        self.shared = Some(shared);
        self.own = own;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    fn version(entries: &[(u64, u64)]) -> VersionVector {
        let entries = entries.iter();
        entries
            .map(|&(replica, seq)| (ReplicaId::new(replica), seq))
            .collect()
    }

    fn entries() -> impl Strategy<Value = Vec<(u64, u64)>> {
        prop::collection::vec((0u64..80, 1u64..5), 0..80)
    }

    proptest! {
        #[test]
        fn peer_version_behaves_like_a_plain_version_vector(steps in prop::collection::vec((entries(), any::<bool>()), 1..12)) {
            let mut now = VersionVector::new();
            let mut known = Weak::new();
            let mut held = [PeerVersion::default(), PeerVersion::default()];
            let mut models = [VersionVector::new(), VersionVector::new()];
            for (step, (entries, all)) in steps.iter().enumerate() {
                let more = version(entries);
                let who = step % 2;
                prop_assert_eq!(held[who].includes(&more), models[who].includes(&more));
                held[who].merge(&more);
                models[who].merge(&more);
                now.merge(&more);
                if *all {
                    held[who].merge(&now);
                    models[who].merge(&now);
                    held[who].share(&mut known, &now);
                    prop_assert!(held[who].own.len() < SHARED_MIN);
                }
                for (held, model) in held.iter().zip(&models) {
                    prop_assert_eq!(&held.version(), model);
                    let replicas = (0..80).map(ReplicaId::new);
                    prop_assert!(replicas.clone().all(|replica| held.get(replica) == model.get(replica)));
                }
            }
        }
    }
}
