//! Selects the records of a log that a reader lacks.

use std::borrow::{Borrow, Cow};
use std::sync::Arc;

use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_crdt::{Delta, VersionVector};

use super::StoredDelta;
use super::catch_up::CatchUp;

/// A reader gets a bundle in at most this many parts, even if they exceed the size limit, because each part reads the whole bundle.
const BUNDLE_PARTS_MAX: usize = 16;

/// Collects the deltas that a reader lacks, up to a size limit.
pub(crate) struct MissingDeltas<'a> {
    held: Cow<'a, VersionVector>,
    bytes_left: usize,
    pub(crate) deltas: Vec<Arc<[u8]>>,
}

impl<'a> MissingDeltas<'a> {
    pub(crate) fn new(held: &'a VersionVector, bytes_max: usize) -> Self {
        Self {
            held: Cow::Borrowed(held),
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
        let pieces: Vec<P> = pieces.into_iter().collect();
        missing.take_sealed_state(pieces.iter().map(Borrow::borrow));
        for piece in pieces {
            if missing.is_full() {
                break;
            }
            let piece = piece.borrow();
            missing.take(&piece.to, Arc::clone(&piece.bytes));
        }
        missing.deltas
    }

    /// Adds the newest sealed state that the reader lacks. The records that it covers are then left out even before their
    /// checkpoint, because their key may have been retired.
    fn take_sealed_state<'p>(&mut self, pieces: impl DoubleEndedIterator<Item = &'p StoredDelta>) {
        let is_state = |bytes| sealed::is_sealed(bytes) && Delta::is_erasing(bytes);
        let newest = pieces.rev().find(|it| is_state(&it.bytes));
        let Some(piece) = newest.filter(|it| !self.is_full() && !self.held.includes(&it.to)) else {
            return;
        };
        if let Ok(state) = Sealed::read(&piece.bytes) {
            self.held.to_mut().merge(&state.to);
            self.push(Arc::clone(&piece.bytes));
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes_left == 0
    }

    /// Adds the log's next record, unless the reader already has it.
    pub(crate) fn take(&mut self, to: &VersionVector, record: impl AsRef<[u8]> + Into<Arc<[u8]>>) {
        if self.held.includes(to) {
            return;
        }
        if sealed::is_sealed(record.as_ref()) {
            // A malformed bundle is passed on, and the reader reports the error.
            return match sealed::records(record.as_ref()) {
                Ok(records) if records.len() > 1 => self.take_bundle(&records),
                _ => self.push(record.into()),
            };
        }
        let catch_up = CatchUp::read(record.as_ref());
        if catch_up.delta.len() == record.as_ref().len() {
            return self.push(record.into());
        }
        let deltas = catch_up.from(&self.held);
        // Add all the deltas needed from this checkpoint, even beyond the size limit. A second request would have
        // to read the whole checkpoint again.
        for delta in deltas.unwrap_or_else(|| vec![catch_up.delta]) {
            self.push(delta.into());
        }
    }

    fn take_bundle(&mut self, records: &[&[u8]]) {
        let bytes: usize = records.iter().map(|it| it.len()).sum();
        self.bytes_left = self.bytes_left.max(bytes.div_ceil(BUNDLE_PARTS_MAX));
        for &record in records {
            if self.is_full() {
                break;
            }
            if !Delta::span(record).is_ok_and(|(_, to)| self.held.includes(&to)) {
                self.push(record.into());
            }
        }
    }

    fn push(&mut self, delta: Arc<[u8]>) {
        self.bytes_left = self.bytes_left.saturating_sub(delta.len());
        self.deltas.push(delta);
    }
}
