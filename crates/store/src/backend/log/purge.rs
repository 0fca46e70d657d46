//! Purges documents in two steps. Removal hides them and is durable at the next sync. Scrubbing then rewrites every
//! segment that holds their records.
//!
//! A purge entry lists the document's numbers. Records with those numbers are ignored, even in a segment that
//! reappears after a power loss or in a stale index.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use driftwood_sync::{DocumentName, PurgeId, PurgeRecord};

use super::compaction::Index;
use super::frame::{Payload, PurgeEntry, Record};
use super::head::Purged;
use super::recover::Indexed;
use super::segments::{ScanItem, scan};
use super::{Entry, LogStore, lock, read};
use crate::base::error::StoreError;

impl LogStore {
    /// Stores a purge record, replacing any earlier one. It may use the disk reserve, because a purge must work on a
    /// full disk.
    pub(super) fn add_mark(&self, mark: &PurgeRecord) -> Result<(), StoreError> {
        // A purge record cannot be refused, so the write is tried even without space.
        let _ = self.reserve_to_free(0);
        self.change_mark(mark.id, |marked| marked.mark = mark.clone(), Some(mark))
    }

    /// Applies `change` to a purge entry and appends the result to the log. A missing entry is created from `new`, if
    /// given.
    fn change_mark(
        &self,
        id: PurgeId,
        change: impl FnOnce(&mut PurgeEntry),
        new: Option<&PurgeRecord>,
    ) -> Result<(), StoreError> {
        let mut marks = lock(&self.marks);
        let known = marks.get(&id);
        let indexed = known.and_then(|known| known.indexed);
        let fresh = |mark: &PurgeRecord| PurgeEntry {
            mark: mark.clone(),
            documents: Vec::new(),
            clean: true,
        };
        let marked = known.map(|known| known.it.marked.clone());
        let Some(mut marked) = marked.or_else(|| new.map(fresh)) else {
            return Ok(());
        };
        change(&mut marked);
        let record = Record {
            document: 0,
            payload: Payload::Purge(marked.clone()),
        };
        let (place, _) = self.log.append(&record)?;
        let purged = Indexed {
            it: Purged { marked, place },
            indexed,
            changed: true,
        };
        marks.insert(id, purged);
        Ok(())
    }

    /// Copies a purge entry to the end of the log during compaction, unless the record at position `place` has been superseded.
    pub(super) fn move_mark(&self, place: u64, id: PurgeId) -> Result<(), StoreError> {
        let known = lock(&self.marks).get(&id).map(|known| known.it.place);
        if known == Some(place) {
            self.reserve_to_free(0)?;
            self.change_mark(id, |_| {}, None)?;
        }
        Ok(())
    }

    /// Removes the documents with these IDs, which must have been recorded as purged. O(number of documents).
    pub(super) fn remove_documents(&self, ids: &BTreeSet<PurgeId>) -> Result<(), StoreError> {
        let meant: Vec<(PurgeId, Arc<Entry>)> = {
            let documents = read(&self.documents);
            let all = documents.by_number.values();
            let all = all.map(|entry| (PurgeId::of(&entry.name), Arc::clone(entry)));
            all.filter(|(id, _)| ids.contains(id)).collect()
        };
        for (id, entry) in meant {
            let number = entry.number;
            lock(&self.gone).insert(number);
            {
                let mut documents =
                    (self.documents.write()).unwrap_or_else(PoisonError::into_inner);
                documents.by_name.remove(&entry.name);
                documents.before.remove(&entry.name);
                documents.by_number.remove(&number);
            }
            lock(&self.due).remove(&entry.name);
            lock(&self.owners).retain(|(document, _), _| *document != number);
            lock(&entry.state).gone = true;
            let change = |marked: &mut PurgeEntry| {
                marked.documents.push(number);
                marked.clean = false;
            };
            self.change_mark(id, change, None)?;
        }
        Ok(())
    }

    /// The internal numbers of the purged documents whose records may still be on disk.
    pub(super) fn unscrubbed(&self) -> BTreeSet<u32> {
        let marks = lock(&self.marks);
        let unscrubbed = marks.values().map(|known| &known.it.marked);
        let unscrubbed = unscrubbed.filter(|marked| !marked.clean);
        unscrubbed.flat_map(|it| it.documents.clone()).collect()
    }

    /// Rewrites the index and every segment that holds records of purged documents. Returns `false` if a corrupt
    /// segment had to be skipped. O(size of the log).
    pub(super) fn scrub_purged(&self, index: &mut Index) -> Result<bool, StoreError> {
        loop {
            let gone = self.unscrubbed();
            if gone.is_empty() {
                return Ok(true);
            }
            let is_rewritten = match self.rewrite(&gone) {
                Err(StoreError::Full) => self.reclaim().and_then(|()| self.rewrite(&gone))?,
                rewritten => rewritten?,
            };
            if !is_rewritten {
                return Ok(false);
            }
            self.reclaim()?;
            (index.meta, index.broken) = (None, false);
            self.write_index(index)?;
            if index.broken {
                return Ok(false);
            }
            // Make the deletions durable, so that a power loss cannot restore the old segments or the old index.
            self.log.disk().sync_names()?;
            let all_of = |marked: &PurgeEntry| marked.documents.iter().all(|it| gone.contains(it));
            let done: Vec<PurgeId> = {
                let marks = lock(&self.marks);
                let unscrubbed = marks.iter().filter(|(_, known)| !known.it.marked.clean);
                let done = unscrubbed.filter(|(_, known)| all_of(&known.it.marked));
                done.map(|(id, _)| *id).collect()
            };
            for id in done {
                self.change_mark(id, |marked| marked.clean = true, None)?;
            }
        }
    }

    /// Removes from the disk the records of these documents that checkpoints have replaced. Returns `false` if a corrupt segment
    /// had to be skipped. O(size of the log).
    ///
    /// # Errors
    /// After [`StoreError::Full`], the call can be repeated; other errors are fatal.
    pub fn scrub_replaced(&self, documents: &[DocumentName]) -> Result<bool, StoreError> {
        let _alone = lock(&self.index);
        let entries = documents.iter().filter_map(|name| self.entry(name));
        let is_complete = self.rewrite(&entries.map(|it| it.number).collect())?;
        self.log.disk().sync_names()?;
        Ok(is_complete)
    }

    /// Compacts every segment that may hold records of the documents with these `numbers`. Returns `false` if a segment
    /// could not be deleted.
    fn rewrite(&self, numbers: &BTreeSet<u32>) -> Result<bool, StoreError> {
        let (mut all, mut result) = (true, Ok(()));
        self.reserve_to_free(0)?;
        for start in self.log.force_rotation()? {
            let bytes = self.log.segment_bytes(start)?;
            let touched = scan(start, &bytes).any(|step| match step {
                ScanItem::Record { record, .. } => numbers.contains(&record.document),
                ScanItem::Hole { .. } => true,
            });
            if !touched {
                continue;
            }
            match self.relocate_live_records(start) {
                Ok(true) => self.log.remove(start)?,
                Ok(false) => all = false,
                // A later segment may make room for the next attempt.
                Err(StoreError::Full) => result = Err(StoreError::Full),
                Err(error) => return Err(error),
            }
        }
        result.map(|()| all)
    }
}
