//! An in-memory backend, for tests and for relays that need no durability.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord};

use crate::base::error::StoreError;
use crate::base::lock;
use crate::checkpoint::job::Compaction;
use crate::checkpoint::missing::MissingDeltas;
use crate::checkpoint::record_bytes;
use crate::checkpoint::{StoredDelta, forces_checkpoint, is_due};
use crate::store::{Owner, Store, Stored};

/// A [`Store`] that keeps everything in memory. [`flush`](Store::flush) does nothing.
#[derive(Default)]
pub struct MemoryStore {
    logs: Mutex<BTreeMap<DocumentName, Log>>,
    owners: Mutex<BTreeMap<(DocumentName, ReplicaId), Arc<str>>>,
    marks: Mutex<BTreeMap<PurgeId, PurgeRecord>>,
}

#[derive(Default)]
struct Log {
    version: VersionVector,
    checkpoint: Option<StoredDelta>,
    records: Vec<StoredDelta>,
    bytes: u64,
    /// Whether one of the records erases content.
    erases: bool,
}

impl MemoryStore {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    fn logs(&self) -> MutexGuard<'_, BTreeMap<DocumentName, Log>> {
        // No critical section panics between two related writes, so the data behind a poisoned lock is consistent.
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn merge_log(&self, document: &DocumentName, compaction: Compaction) -> Result<(), StoreError> {
        let corrupt = |reason| StoreError::Corrupt {
            document: document.clone(),
            reason,
        };
        let mut logs = self.logs();
        let Some(log) = logs.get_mut(document) else {
            return Ok(());
        };
        let old =
            log.records.len() - compaction.tail(log.records.iter().map(|piece| &*piece.bytes));
        if old == 0 && !compaction.shrinks(log.checkpoint.as_ref()) {
            return Ok(());
        }
        let merged = log.checkpoint.iter().chain(&log.records[..old]);
        log.checkpoint = Some(
            compaction
                .merge(merged.map(|piece| piece.bytes.as_ref()))
                .map_err(corrupt)?,
        );
        log.records.drain(..old);
        log.erases = false;
        log.bytes = log
            .records
            .iter()
            .map(|piece| record_bytes(&piece.bytes))
            .sum();
        Ok(())
    }
}

fn stored((name, log): (&DocumentName, &Log)) -> Stored {
    let checkpoint = log.checkpoint.as_ref();
    Stored {
        name: name.clone(),
        version: log.version.clone(),
        bytes: log.bytes + checkpoint.map_or(0, |it| record_bytes(&it.bytes)),
        damaged: false,
        healing: false,
    }
}

impl Store for MemoryStore {
    fn documents(&self) -> Result<Vec<Stored>, StoreError> {
        Ok(self.logs().iter().map(stored).collect())
    }

    fn document(&self, name: &DocumentName) -> Result<Option<Stored>, StoreError> {
        Ok(self.logs().get_key_value(name).map(stored))
    }

    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>, StoreError> {
        let logs = self.logs();
        let names = logs.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        Ok(names.map(|(name, _)| name.clone()).take(max).collect())
    }

    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError> {
        Ok(self.logs().get(document).map(|log| log.version.clone()))
    }

    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError> {
        let mut logs = self.logs();
        let log = logs.entry(document.clone()).or_default();
        log.version.merge(to);
        log.bytes += record_bytes(delta);
        log.records.push(StoredDelta {
            to: to.clone(),
            bytes: delta.into(),
        });
        let at = log.records.len() + usize::from(log.checkpoint.is_some());
        log.erases |= forces_checkpoint(at as u64, delta);
        Ok(())
    }

    fn bind(
        &self,
        document: &DocumentName,
        replica: ReplicaId,
        principal: &str,
    ) -> Result<(), StoreError> {
        let mut owners = self.owners.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (document.clone(), replica);
        owners.entry(key).or_insert_with(|| principal.into());
        Ok(())
    }

    fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        let owners = self.owners.lock().unwrap_or_else(PoisonError::into_inner);
        let owner =
            |((document, replica), principal): (&(DocumentName, ReplicaId), &Arc<str>)| Owner {
                document: document.clone(),
                replica: *replica,
                principal: Arc::clone(principal),
            };
        Ok(owners.iter().map(owner).collect())
    }

    fn mark(&self, mark: &PurgeRecord) -> Result<(), StoreError> {
        lock(&self.marks).insert(mark.id, mark.clone());
        Ok(())
    }

    fn marks(&self) -> Result<Vec<PurgeRecord>, StoreError> {
        Ok(lock(&self.marks).values().cloned().collect())
    }

    fn purge(&self, ids: &BTreeSet<PurgeId>) -> Result<(), StoreError> {
        let stays = |document: &DocumentName| !ids.contains(&PurgeId::of(document));
        self.logs().retain(|document, _| stays(document));
        lock(&self.owners).retain(|(document, _), _| stays(document));
        Ok(())
    }

    fn flush(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>, StoreError> {
        let logs = self.logs();
        let Some(log) = logs.get(document) else {
            return Ok(Vec::new());
        };
        let pieces = log.checkpoint.iter().chain(&log.records);
        Ok(MissingDeltas::of(version, bytes_max, pieces))
    }

    fn due(&self) -> Vec<DocumentName> {
        let due = |log: &Log| {
            let checkpoint_bytes = log.checkpoint.as_ref().map_or(0, |piece| piece.bytes.len());
            log.erases || is_due(log.records.len() as u64, log.bytes, checkpoint_bytes as u64)
        };
        self.logs()
            .iter()
            .filter(|(_, log)| due(log))
            .map(|(name, _)| name.clone())
            .collect()
    }

    fn checkpoint(&self, document: &DocumentName) -> Result<(), StoreError> {
        self.merge_log(document, Compaction::Routine)
    }

    fn compact(&self, document: &DocumentName) -> Result<(), StoreError> {
        self.merge_log(document, Compaction::Full)
    }
}
