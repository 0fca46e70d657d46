//! Selects the records of a log that a reader lacks.

use std::borrow::Borrow;
use std::sync::Arc;

use driftwood_crdt::VersionVector;

use super::catch_up::CatchUp;
use super::StoredDelta;

/// Collects the deltas that a reader lacks, up to a size limit.
pub(crate) struct MissingDeltas<'a> {
    held: &'a VersionVector,
    bytes_left: usize,
    pub(crate) deltas: Vec<Arc<[u8]>>,
}

impl<'a> MissingDeltas<'a> {
    pub(crate) fn new(held: &'a VersionVector, bytes_max: usize) -> Self {
        Self {
            held,
            bytes_left: bytes_max,
            deltas: Vec::new(),
        }
    }

    /// Returns the deltas in `pieces` that a reader at `held` lacks, stopping once they reach `bytes_max`.
    pub(crate) fn of<P: Borrow<StoredDelta>>(
        held: &'a VersionVector,
        bytes_max: usize,
        pieces: impl IntoIterator<Item = P>,
    ) -> Vec<Arc<[u8]>> {
        let mut missing = Self::new(held, bytes_max);
        for piece in pieces {
            if missing.is_full() {
                break;
            }
            let piece = piece.borrow();
            missing.take(&piece.to, Arc::clone(&piece.bytes));
        }
        missing.deltas
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes_left == 0
    }

    /// Adds the log's next record, unless the reader already has it.
    pub(crate) fn take(&mut self, to: &VersionVector, record: impl AsRef<[u8]> + Into<Arc<[u8]>>) {
        if self.held.includes(to) {
            return;
        }
        let catch_up = CatchUp::read(record.as_ref());
        if catch_up.delta.len() == record.as_ref().len() {
            return self.push(record.into());
        }
        let deltas = catch_up.from(self.held);
        // Add all the deltas needed from this checkpoint, even beyond the size limit. A second request would have
        // to read the whole checkpoint again.
        for delta in deltas.unwrap_or_else(|| vec![catch_up.delta]) {
            self.push(delta.into());
        }
    }

    fn push(&mut self, delta: Arc<[u8]>) {
        self.bytes_left = self.bytes_left.saturating_sub(delta.len());
        self.deltas.push(delta);
    }
}
