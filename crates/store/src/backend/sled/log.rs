//! Reads and writes the records in sled's `log` tree.

use driftwood_crdt::VersionVector;

use super::folder::engine_error;
use super::record::{Record, RecordKey, Records};
use crate::base::error::StoreError;
use crate::base::seal::Fault;

/// The logs of all documents.
pub(super) struct Log {
    tree: sled::Tree,
}

impl Log {
    pub(super) fn new(tree: sled::Tree) -> Self {
        Self { tree }
    }

    /// Writes a record atomically.
    pub(super) fn write(
        &self,
        place: RecordKey,
        to: &VersionVector,
        delta: &[u8],
    ) -> Result<(), StoreError> {
        let mut chunks = Record::chunks(place, to, delta);
        if chunks.len() == 1 {
            let only = chunks.remove(0);
            self.tree.insert(place.key(0), only).map_err(engine_error)?;
            return Ok(());
        }
        let mut batch = sled::Batch::default();
        for (chunk, value) in chunks.into_iter().enumerate() {
            batch.insert(&place.key(chunk as u16), value);
        }
        self.tree.apply_batch(batch).map_err(engine_error)
    }

    /// Iterates over the records in `first..end`, including torn and corrupt ones.
    pub(super) fn raw(
        &self,
        first: RecordKey,
        end: RecordKey,
    ) -> impl Iterator<Item = Result<Result<Record, (RecordKey, Fault)>, StoreError>> {
        let range = self.tree.range(first.key(0)..end.key(0));
        Records::new(range).map(move |record| match record {
            // Report a corrupt sled page as damage to this document only, not as a failure of the whole store.
            Err(sled::Error::Corruption { .. }) => Ok(Err((
                first,
                Fault::Damaged("a page of the engine is damaged"),
            ))),
            record => record.map_err(engine_error),
        })
    }

    /// Iterates over a document's records from the checkpoint at position `checkpoint` (0 for none) up to `last`. The
    /// inner error reports a corrupt or missing record.
    pub(super) fn read(
        &self,
        document: u32,
        checkpoint: u64,
        last: u64,
    ) -> impl Iterator<Item = Result<Result<Record, &'static str>, StoreError>> {
        let place = move |position, checkpoint| RecordKey {
            document,
            position,
            checkpoint,
        };
        let mut expected = place(checkpoint.max(1), checkpoint > 0);
        let end = place(last + 1, false);
        let mut records = self.raw(expected, end);
        std::iter::from_fn(move || loop {
            let record = match records.next() {
                Some(Ok(record)) => record,
                Some(Err(error)) => return Some(Err(error)),
                None if expected == end => return None,
                None => {
                    expected = end;
                    return Some(Ok(Err("a record is missing")));
                }
            };
            return Some(Ok(match record {
                // Skip the leftovers of an interrupted checkpoint.
                Ok(Record { place, .. }) | Err((place, _))
                    if place.checkpoint && place.position != checkpoint =>
                {
                    continue;
                }
                Ok(record) if record.place == expected => {
                    expected = place(expected.position + 1, false);
                    Ok(record)
                }
                Ok(_) => Err("a record is missing"),
                Err((_, Fault::Torn)) => Err("a record's end is missing"),
                Err((_, Fault::Damaged(reason))) => Err(reason),
            }));
        })
    }

    /// Removes the records in `first..end`.
    pub(super) fn remove(&self, first: RecordKey, end: RecordKey) -> Result<(), StoreError> {
        for key in self.tree.range(first.key(0)..end.key(0)).keys() {
            let key = key.map_err(engine_error)?;
            self.tree.remove(key).map_err(engine_error)?;
        }
        Ok(())
    }
}
