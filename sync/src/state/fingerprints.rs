//! TODO

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, ReplicaId};

use crate::base::config::RELAY;
use crate::base::hash::fnv1a;

/// Whether these are the bytes of a step that removes one run at most: see docs/reference/encoding.md. Of what
/// removes several, nobody promises the order.
fn is_compact(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| first & 0x80 != 0)
}

/// The last step of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fingerprint {
    seq: u64,
    from: u64,
    bytes: u64,
}

/// The last step of each replica of a document.
#[derive(Debug, Default)]
pub(crate) struct Fingerprints(BTreeMap<ReplicaId, Fingerprint>);

impl Fingerprints {
    /// Whose step it is, and which; none where it is not a step.
    fn read(delta: &Delta, bytes: &[u8]) -> Option<(ReplicaId, Fingerprint)> {
        if !RELAY || !is_compact(bytes) {
            return None;
        }
        let (replica, seq) = delta.to().iter().next()?;
        let step = Fingerprint {
            seq,
            from: delta.from().digest(),
            bytes: fnv1a(bytes),
        };
        Some((replica, step))
    }

    /// Remembers a step that is news.
    pub(crate) fn note(&mut self, delta: &Delta, bytes: &[u8]) {
        if let Some((replica, step)) = Self::read(delta, bytes) {
            self.0.insert(replica, step);
        }
    }

    /// Whose known step this contradicts.
    pub(crate) fn contradicted(&self, delta: &Delta, bytes: &[u8]) -> Option<ReplicaId> {
        let (replica, step) = Self::read(delta, bytes)?;
        let known = self.0.get(&replica)?;
        let same = (known.seq, known.from) == (step.seq, step.from);
        (same && known.bytes != step.bytes).then_some(replica)
    }
}
