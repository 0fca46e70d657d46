//! Background maintenance of the log: checkpoints, segment compaction and index updates.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use driftwood_crdt::Doc;
use driftwood_sync::DocumentName;

use super::frame::{Base, OwnerRecord, Payload, Record};
use super::index::{Meta, Table, head_key, mark_key, owner_key};
use super::segments::{ScanItem, scan};
use super::{Contents, Entry, LogStore, RECORD_BYTES_MORE, lock, read};
use crate::base::error::StoreError;
use crate::checkpoint;
use crate::checkpoint::job::Compaction;
use crate::store::Store as _;

/// Checkpoints may use the disk reserve until `free_bytes_min / FREE_SHARE` bytes remain. The rest is for the writes that are
/// certain to free space.
pub(super) const FREE_SHARE: u64 = 4;

/// Compaction copies live records in batches of this size. After each batch, it syncs the log and switches reads to the copies.
const MOVED_BYTES: usize = 16 << 20;

/// The on-disk index of the log: its key-value table, and the metadata that validates the table.
pub(super) struct Index {
    table: Box<dyn Table>,
    /// The metadata that validates the index table; `None` if the whole index must be rewritten.
    pub(super) meta: Option<Meta>,
    /// Set after a failure; the index is then no longer written.
    pub(super) broken: bool,
}

impl Index {
    pub(super) fn new(table: Box<dyn Table>, meta: Option<Meta>) -> Self {
        Self {
            table,
            meta,
            broken: false,
        }
    }
}

/// A base record (a whole document in one log record) that has been written, but that reads do not use yet.
struct PendingBase {
    entry: Arc<Entry>,
    place: u64,
    base: Base,
    counted_bytes: u64,
}

impl LogStore {
    /// Merges a document's older deltas into a checkpoint and writes it. The caller holds the maintenance lock (`index`).
    pub(super) fn merge(
        &self,
        entry: &Arc<Entry>,
        compaction: Compaction,
    ) -> Result<(), StoreError> {
        let contents = {
            let _reading = read(&entry.gate);
            self.contents(entry)?
        };
        let deltas = contents.pieces[usize::from(contents.merged)..].iter();
        let deltas = deltas.map(|piece| &*piece.bytes);
        let count = contents.pieces.len() - compaction.tail(deltas.clone());
        if count <= usize::from(contents.merged) && !compaction.shrinks(contents.pieces.first()) {
            // There is nothing to merge: only an overestimated log size made the checkpoint due. Store the exact
            // size, or every append would trigger another attempt.
            let mut state = lock(&entry.state);
            if state.head.last == contents.at {
                state.head.bytes = deltas.map(checkpoint::record_bytes).sum();
            }
            return Ok(());
        }
        let (older, newer) = contents.pieces.split_at(count);
        let state = compaction
            .merge(older.iter().map(|piece| &*piece.bytes))
            .map_err(|reason| self.damaged(entry, reason))?;
        let pieces = std::iter::once(state)
            .chain(newer.iter().cloned())
            .collect();
        drop(contents.pieces);
        let contents = Contents {
            pieces,
            merged: true,
            ..contents
        };
        let moved = self.write_base(entry, contents, entry.is_discarded())?;
        self.log.flush()?;
        moved.into_iter().for_each(Self::activate_base);
        Ok(())
    }

    /// Atomically replaces a document's log with `state`, which may differ from the log in its tombstones. Does nothing
    /// if the log has changes that `state` lacks.
    ///
    /// This is for clients that merge each delta before they append it: later deltas must not reference tombstones
    /// that `state` lacks.
    ///
    /// # Errors
    /// [`StoreError::Full`] and [`StoreError::Corrupt`] leave the log unchanged; others are fatal.
    pub fn replace(&self, document: &DocumentName, state: &Doc) -> Result<(), StoreError> {
        let _alone = lock(&self.index);
        let Some(entry) = self.entry(document) else {
            return Ok(());
        };
        let contents = self.contents(&entry)?;
        let to = state.version().clone();
        if !contents.pieces.iter().all(|piece| to.includes(&piece.to)) {
            return Ok(());
        }
        let bytes = state.encode_whole().into();
        let contents = Contents {
            pieces: vec![checkpoint::StoredDelta { to, bytes }],
            merged: true,
            ..contents
        };
        let moved = self.write_base(&entry, contents, false)?;
        self.log.flush()?;
        moved.into_iter().for_each(Self::activate_base);
        Ok(())
    }

    /// Writes the whole document as one base record. Returns `None` if the document has been purged.
    fn write_base(
        &self,
        entry: &Arc<Entry>,
        contents: Contents,
        frees_space: bool,
    ) -> Result<Option<PendingBase>, StoreError> {
        let bytes = contents.pieces.iter();
        let bytes: usize = bytes
            .map(|piece| piece.bytes.len() + 12 * piece.to.len() + 16)
            .sum();
        if frees_space {
            self.reserve_to_free(bytes)?;
        } else {
            self.reserve_space(bytes + RECORD_BYTES_MORE, self.free_bytes_min / FREE_SHARE)?;
        }
        let record = Record {
            document: entry.number,
            payload: Payload::Base(Base {
                name: entry.name.clone(),
                at: contents.at,
                merged: contents.merged,
                replaced: contents.places.into_iter().collect(),
                pieces: contents.pieces,
            }),
        };
        // Hold the lock while appending, so that no record of the document can follow its purge record.
        let state = lock(&entry.state);
        if state.gone {
            return Ok(None);
        }
        let (place, _) = self.log.append(&record)?;
        drop(state);
        let Payload::Base(base) = record.payload else {
            unreachable!("the record was built with this payload above");
        };
        Ok(Some(PendingBase {
            entry: Arc::clone(entry),
            place,
            base,
            counted_bytes: contents.counted_bytes,
        }))
    }

    /// Makes reads of a document use its newly written base record. That record must already be durable.
    fn activate_base(moved: PendingBase) {
        let PendingBase {
            entry,
            place,
            base,
            counted_bytes,
        } = moved;
        // Wait for reads in progress to finish.
        let _switch = entry.gate.write().unwrap_or_else(PoisonError::into_inner);
        let mut state = lock(&entry.state);
        let appended_since = state.head.bytes.saturating_sub(counted_bytes);
        state.head.rebase(place, &base);
        // Recompute the size of the unmerged deltas: `rebase` only estimates it, and size limits need the exact value.
        let unmerged = base.pieces[usize::from(base.merged)..].iter();
        state.head.bytes = appended_since
            + unmerged
                .map(|it| checkpoint::record_bytes(&it.bytes))
                .sum::<u64>();
        state.changed = true;
    }

    /// Compacts the segment files with the highest share of obsolete records, until little space is left to reclaim.
    pub(super) fn compact_segments(&self) -> Result<(), StoreError> {
        // Segments with unreadable records, which cannot be relocated.
        let mut stuck = Vec::new();
        while self.log.is_untidy() {
            let Some(start) = self.log.compaction_candidate(&stuck) else {
                let later = self.log.end() + 4 * self.sizes.segment_min;
                self.gave_up.store(later, Ordering::Relaxed);
                return Ok(());
            };
            if self.relocate_live_records(start)? {
                self.log.remove(start)?;
            } else {
                stuck.push(start);
            }
        }
        Ok(())
    }

    /// Copies the records that are still in use from a segment to the end of the log. Returns `false` if some cannot be copied.
    pub(super) fn relocate_live_records(&self, start: u64) -> Result<bool, StoreError> {
        let bytes = self.log.segment_bytes(start)?;
        let mut live: BTreeMap<u32, Arc<Entry>> = BTreeMap::new();
        let mut all = true;
        for step in scan(start, &bytes) {
            let ScanItem::Record { place, record, .. } = step else {
                // These corrupt bytes may belong to any document, so the segment must stay.
                all = false;
                continue;
            };
            if let Payload::Purge(marked) = &record.payload {
                self.move_mark(place, marked.mark.id)?;
                continue;
            }
            if lock(&self.gone).contains(&record.document) {
                continue;
            }
            let entry = read(&self.documents)
                .by_number
                .get(&record.document)
                .map(Arc::clone);
            let Some(entry) = entry else {
                all = false;
                continue;
            };
            match record.payload {
                Payload::Delta(delta) if delta.at > lock(&entry.state).head.base => {
                    live.insert(entry.number, entry);
                }
                Payload::Base(_) if lock(&entry.state).head.base_place == place => {
                    live.insert(entry.number, entry);
                }
                Payload::Owner(owner) => self.move_owner(&entry, place, owner)?,
                _ => {}
            }
        }
        let mut moved = Vec::new();
        let mut moved_bytes = 0;
        for entry in live.into_values() {
            let contents = {
                let _reading = read(&entry.gate);
                self.contents(&entry)
            };
            let contents = match contents {
                Ok(contents) => contents,
                Err(StoreError::Corrupt { .. }) => {
                    all = false;
                    continue;
                }
                Err(error) => return Err(error),
            };
            moved_bytes += contents
                .pieces
                .iter()
                .map(|it| it.bytes.len())
                .sum::<usize>();
            let written = self.write_base(&entry, contents, true);
            // The copies so far also take effect on a full disk, so that the next attempt does not repeat them.
            let written = written.map(|base| moved.extend(base));
            if moved_bytes > MOVED_BYTES || matches!(written, Err(StoreError::Full)) {
                self.log.flush()?;
                moved.drain(..).for_each(Self::activate_base);
                moved_bytes = 0;
            }
            written?;
        }
        self.log.flush()?;
        moved.drain(..).for_each(Self::activate_base);
        Ok(all)
    }

    fn move_owner(&self, entry: &Entry, place: u64, owner: OwnerRecord) -> Result<(), StoreError> {
        let mut owners = lock(&self.owners);
        let key = (entry.number, owner.replica.get());
        let Some(bound) = owners.get_mut(&key).filter(|it| it.it.place == place) else {
            return Ok(());
        };
        self.reserve_to_free(owner.principal.len())?;
        let (place, _) = self.log.append(&Record {
            document: entry.number,
            payload: Payload::Owner(owner),
        })?;
        bound.it.place = place;
        bound.changed = true;
        Ok(())
    }

    /// Updates the on-disk index. The index never refers to log records that are not yet durable.
    pub(super) fn write_index(&self, index: &mut Index) -> Result<(), StoreError> {
        // Fail if the data folder was deleted, because writing the index would make sled recreate the folder.
        self.check_place()?;
        let (upto, segments) = self.log.extent();
        if index.broken {
            return Ok(self.log.flush()?);
        }
        let meta = index.meta.take().filter(|_| !index.table.needs_rewrite());
        let alone = meta.is_none();
        let mut meta = meta.unwrap_or_default();
        (meta.upto, meta.segments) = (upto, segments);
        let mut entries = Vec::new();
        let documents: Vec<_> = read(&self.documents).by_number.values().cloned().collect();
        for entry in documents {
            let mut state = lock(&entry.state);
            if state.changed || alone {
                let key = head_key(entry.number);
                let value = state.head.write(&entry.name);
                let old = if alone { None } else { state.indexed };
                state.indexed = Some(meta.count(&key, &value, old));
                state.changed = false;
                entries.push((key, value));
            }
        }
        for ((document, replica), bound) in &mut *lock(&self.owners) {
            if bound.changed || alone {
                let key = owner_key(*document, *replica);
                let value = bound.it.write();
                let old = if alone { None } else { bound.indexed };
                bound.indexed = Some(meta.count(&key, &value, old));
                bound.changed = false;
                entries.push((key, value));
            }
        }
        for (id, marked) in &mut *lock(&self.marks) {
            if marked.changed || alone {
                let key = mark_key(*id);
                let value = marked.it.write();
                let old = if alone { None } else { marked.indexed };
                marked.indexed = Some(meta.count(&key, &value, old));
                marked.changed = false;
                entries.push((key, value));
            }
        }
        entries.push(meta.entry());
        self.log.flush()?;
        if let Err(reason) = index.table.write(entries, alone) {
            tracing::warn!(reason, "cannot write the index; the next start rebuilds it");
            index.broken = true;
        }
        self.indexed.store(upto, Ordering::Relaxed);
        index.meta = Some(meta);
        Ok(())
    }
}
