//! A version vector as its difference from another one, the *base*.

use std::sync::{Arc, Weak};

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, VersionVector};

use crate::base::config::RELAY;

/// A base shares the memory of another one from which it differs in fewer entries than this.
const SHARED_PATCH_MAX: usize = 64;

/// The difference between two version vectors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Patch {
    /// The entries of the base that are too high.
    dropped: VersionVector,
    /// The entries that are then too low or missing.
    raised: VersionVector,
}

impl Patch {
    pub(crate) fn between(base: &VersionVector, version: &VersionVector) -> Self {
        let dropped: VersionVector = base.difference(version).collect();
        let mut raised: VersionVector = version.difference(base).collect();
        for (replica, _) in dropped.iter() {
            raised.advance(replica, version.get(replica));
        }
        Self { dropped, raised }
    }

    pub(crate) fn apply(&self, base: &VersionVector) -> VersionVector {
        let mut version = VersionVector::new();
        for (replica, seq) in base.iter() {
            if self.dropped.get(replica) == 0 {
                version.advance(replica, seq);
            }
        }
        version.merge(&self.raised);
        version
    }

    pub(crate) fn len(&self) -> usize {
        self.dropped.len() + self.raised.len()
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        self.dropped.write(out);
        self.raised.write(out);
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            dropped: VersionVector::read(input)?,
            raised: VersionVector::read(input)?,
        })
    }
}

/// A version vector that both ends of a link know.
#[derive(Clone, Debug)]
pub(crate) struct Base {
    pub(crate) digest: u64,
    shared: Arc<VersionVector>,
    patch: Patch,
}

impl Base {
    /// Creates a base. It shares the memory of `known` if that is similar, and otherwise takes its place.
    pub(crate) fn new(version: &VersionVector, known: &mut Weak<VersionVector>) -> Self {
        let similar = known.upgrade().filter(|_| RELAY);
        let similar = similar.map(|it| (Patch::between(&it, version), it));
        let (patch, shared) = similar
            .filter(|(patch, _)| patch.len() < SHARED_PATCH_MAX)
            .unwrap_or_else(|| (Patch::default(), Arc::new(version.clone())));
        *known = Arc::downgrade(&shared);
        Self {
            digest: version.digest(),
            shared,
            patch,
        }
    }

    pub(crate) fn version(&self) -> VersionVector {
        self.patch.apply(&self.shared)
    }

    /// This base's share of the entries in memory.
    pub(crate) fn entries(&self) -> usize {
        self.patch.len() + self.shared.len() / Arc::strong_count(&self.shared)
    }
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;
    use proptest::prelude::*;

    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    fn versions() -> impl Strategy<Value = VersionVector> {
        let entry = (0u64..40, 1u64..4).prop_map(|(id, seq)| (ReplicaId::new(id), seq));
        prop::collection::vec(entry, 0..40).prop_map(VersionVector::from_iter)
    }

    proptest! {
        #[test]
        fn a_patch_and_a_shared_base_restore_the_version(base in versions(), version in versions()) {
            prop_assert_eq!(&Patch::between(&base, &version).apply(&base), &version);
            let mut known = Weak::new();
            let bases = [&base, &version].map(|it| Base::new(it, &mut known));
            prop_assert_eq!(bases.map(|it| it.version()), [base, version]);
        }
    }
}
