//! Fingerprints of recent compact deltas, for fork detection.

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, ReplicaId, VersionVector};

use crate::base::config::RELAY;
use crate::base::hash::fnv1a;

/// Whether a delta uses the compact encoding and removes at most one run of elements. With several runs, their
/// order can vary, so equal changes could have different bytes.
fn is_compact(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| first & 0x80 != 0)
}

/// The sequence number range and hash of a delta in the compact encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    seq: u64,
    from: u64,
    bytes: u64,
}

/// The fingerprint of each replica's last compact delta.
#[derive(Debug, Default)]
pub(crate) struct Fingerprints(BTreeMap<ReplicaId, Fingerprint>);

impl Fingerprints {
    /// The author and fingerprint of a delta, if it is compact.
    fn read(delta: &Delta, bytes: &[u8]) -> Option<(ReplicaId, Fingerprint)> {
        if !RELAY || !is_compact(bytes) {
            return None;
        }
        let (replica, seq) = delta.to().iter().next()?;
        let step = Fingerprint {
            seq,
            // Only some senders of one change can tell that it implies its dependencies, and the bytes differ by that.
            from: delta.from().digest() ^ u64::from(delta.has_heads()),
            bytes: fnv1a(bytes),
        };
        Some((replica, step))
    }

    /// Records a new delta.
    pub(crate) fn note(&mut self, delta: &Delta, bytes: &[u8]) {
        if let Some((replica, step)) = Self::read(delta, bytes) {
            self.0.insert(replica, step);
        }
    }

    /// Drops the fingerprints of the replicas in these versions.
    pub(crate) fn forget<'a>(&mut self, versions: impl Iterator<Item = &'a VersionVector>) {
        for (replica, _) in versions.flat_map(VersionVector::iter) {
            self.0.remove(&replica);
        }
    }

    /// The replica whose last recorded delta has the same version range as this delta but different bytes, if any.
    pub(crate) fn contradicted(&self, delta: &Delta, bytes: &[u8]) -> Option<ReplicaId> {
        let (replica, step) = Self::read(delta, bytes)?;
        let known = self.0.get(&replica)?;
        let same = (known.seq, known.from) == (step.seq, step.from);
        (same && known.bytes != step.bytes).then_some(replica)
    }
}
