//! Reads a document's log by following the back pointers from its newest record to its base (snapshot) record.

use std::collections::BTreeMap;

use driftwood_crdt::{Delta as Change, VersionVector};

use super::LogStore;
use super::documents::Entry;
use super::frame::Payload;
use super::read_range::ReadRange;
use crate::base::error::StoreError;
use crate::base::lock;
use crate::checkpoint::StoredDelta;

/// A document's stored deltas, and the segments that hold them.
pub(super) struct Contents {
    pub(super) pieces: Vec<StoredDelta>,
    /// Whether `pieces[0]` is a checkpoint (a merged state) rather than a plain delta.
    pub(super) merged: bool,
    /// The per-document sequence number of the last record included.
    pub(super) at: u64,
    /// The total size of the document's unmerged deltas (`Head::bytes`) when these contents were read.
    pub(super) counted_bytes: u64,
    /// The size of the document's records in each segment, keyed by the segment's start.
    pub(super) places: BTreeMap<u64, u64>,
}

impl Contents {
    fn add(&mut self, segment: u64, bytes: u64) {
        *self.places.entry(segment).or_default() += bytes;
    }
}

impl LogStore {
    /// Reads all of a document's deltas in order. The caller holds `entry.gate` or the maintenance lock (`index`).
    pub(super) fn contents(&self, entry: &Entry) -> Result<Contents, StoreError> {
        self.contents_beyond(entry, &VersionVector::new())
    }

    /// Reads a document's deltas in order, omitting the older records that a reader at `version` already has.
    pub(super) fn contents_beyond(
        &self,
        entry: &Entry,
        version: &VersionVector,
    ) -> Result<Contents, StoreError> {
        let head = {
            let state = lock(&entry.state);
            state.check(&entry.name)?;
            state.head.clone()
        };
        // With an empty `version`, every record is read. Checkpoints and compaction rely on that.
        let mut wanted = (!version.is_empty()).then(|| ReadRange::new(version, &head.version));
        let mut contents = Contents {
            pieces: Vec::new(),
            merged: false,
            at: head.last,
            counted_bytes: head.bytes,
            places: BTreeMap::new(),
        };
        let mut place = head.last_place;
        for at in (head.base + 1..=head.last).rev() {
            if wanted.as_ref().is_some_and(ReadRange::is_complete) {
                break;
            }
            let (payload, length) = self.record(entry, place)?;
            let Payload::Delta(delta) = payload else {
                return Err(self.damaged(entry, "a record is missing"));
            };
            if delta.at != at {
                return Err(self.damaged(entry, "a record is missing"));
            }
            // A reader is not sent a record if it has the changes that the record added to the log. A whole state also
            // repeats older changes, so these must then come from their own records.
            if let Some(wanted) = wanted
                .as_mut()
                .filter(|_| !version.includes(&delta.piece.to))
            {
                // A delta that does not decode is passed on, and the reader reports the error.
                let (from, to) = Change::span(&delta.piece.bytes).unwrap_or_default();
                wanted.read(&from, &to);
            }
            contents.add(self.log.segment_of(place), length);
            contents.pieces.push(delta.piece);
            place = delta.before.unwrap_or(0);
        }
        if head.base > 0 && !wanted.is_some_and(|wanted| wanted.is_complete()) {
            let (payload, length) = self.record(entry, head.base_place)?;
            let Payload::Base(base) = payload else {
                return Err(self.damaged(entry, "a record is missing"));
            };
            contents.add(self.log.segment_of(head.base_place), length);
            contents.merged = base.merged;
            contents.pieces.extend(base.pieces.into_iter().rev());
        }
        contents.pieces.reverse();
        Ok(contents)
    }

    fn record(&self, entry: &Entry, place: u64) -> Result<(Payload, u64), StoreError> {
        match self.log.read(place)? {
            Some((record, length)) if record.document == entry.number => {
                Ok((record.payload, length))
            }
            _ => Err(self.damaged(entry, "a record cannot be read")),
        }
    }
}
