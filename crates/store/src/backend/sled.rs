//! The legacy sled backend (store format 1). The relay opens it only to migrate it.
//!
//! The trees are `names` (number → name), `log` (see [`RecordKey`]), `owners` (number, replica → user) and `heads`
//! (number, position → metadata). A head lets start-up skip the log before it; without one, the whole log is read.
//! No key is written twice, because sled reclaims overwritten space poorly. A crash between any two writes leaves a
//! consistent log.

mod entry;
mod folder;
mod log;
mod owners;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::DocumentName;

use self::entry::{Entry, State};
use self::folder::{engine_error, Folder};
use self::log::Log;
use self::record::RecordKey;
use crate::base::error::StoreError;
use crate::base::lock;
use crate::base::seal::{seal, unseal};
use crate::checkpoint;
use crate::checkpoint::missing::MissingDeltas;
use crate::checkpoint::{forces_checkpoint, tail};
use crate::store::{Owner, Store, StoreOptions, Stored};

/// A document's metadata is saved after this many records, so that start-up can skip those records.
const HEAD_RECORDS: u64 = 64;

/// Free space is checked after this many bytes.
const SPACE_CHECK_BYTES: u64 = 4 << 20;

/// sled rewrites a whole page for each added record. It writes about four times the input size, measured with records
/// of 40 to 250,000 bytes.
const WRITE_AMPLIFICATION: u64 = 4;

/// The legacy [`Store`], backed by sled alone. Use [`LogStore`](crate::LogStore) for new data.
pub struct SledStore {
    folder: Folder,
    names: sled::Tree,
    log: Log,
    heads: sled::Tree,
    owners: sled::Tree,
    documents: RwLock<BTreeMap<DocumentName, Arc<Entry>>>,
    due: Mutex<BTreeSet<DocumentName>>,
    /// Serializes checkpoints, because each holds a whole document in memory.
    checkpointing: Mutex<()>,
    /// The number of records ever appended, including those that checkpoints have replaced.
    records: AtomicU64,
    /// The bytes that may still be written before free space is checked again.
    room: AtomicU64,
    free_bytes_min: u64,
}

impl SledStore {
    /// Opens the store in a folder, creating it if the folder is empty or missing.
    ///
    /// # Errors
    /// If the folder is locked or unreadable, or holds unrelated files, a newer format or another backend.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::open_with(path, &StoreOptions::default())
    }

    /// [`open`](Self::open) with options.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with(path: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        let folder = Folder::open(path, options.lock_wait)?;
        let tree = |name: &str| folder.engine.open_tree(name).map_err(engine_error);
        let (names, log, heads) = (tree("names")?, tree("log")?, tree("heads")?);
        let owners = tree("owners")?;
        let log = Log::new(log);
        let store = Self {
            folder,
            names,
            log,
            heads,
            owners,
            documents: RwLock::default(),
            due: Mutex::default(),
            checkpointing: Mutex::default(),
            records: AtomicU64::new(0),
            room: AtomicU64::new(0),
            free_bytes_min: options.free_bytes_min,
        };
        store.read_documents()?;
        Ok(store)
    }

    fn read_documents(&self) -> Result<(), StoreError> {
        let mut documents = BTreeMap::new();
        let mut records = 0;
        for pair in &self.names {
            let (key, value) = pair.map_err(engine_error)?;
            let name = unseal(&key, &value)
                .ok()
                .and_then(|body| std::str::from_utf8(body).ok())
                .and_then(|name| DocumentName::new(name).ok());
            let number = key.as_ref().try_into().map(u32::from_be_bytes);
            let (Some(name), Ok(number)) = (name, number) else {
                // A log without a name cannot be assigned to a document. Peers and clients upload the document again.
                tracing::error!("document name is damaged; skipping its log");
                continue;
            };
            let entry = Entry::read(number, &self.heads, &self.log)?;
            let mut state = lock(&entry.state);
            if let Some(reason) = state.damaged {
                tracing::error!(document = name.as_str(), reason, "document is damaged");
            } else if state.last > state.head {
                self.write_head(number, &mut state)?;
            }
            if state.is_due() {
                lock(&self.due).insert(name.clone());
            }
            records += state.last;
            drop(state);
            documents.insert(name, Arc::new(entry));
        }
        let safe = self.folder.watermark()?;
        if records < safe {
            let reason = format!("{} of {safe} records are missing", safe - records);
            return Err(self.folder.damaged(reason));
        }
        self.records.store(records, Ordering::Relaxed);
        *self
            .documents
            .write()
            .unwrap_or_else(PoisonError::into_inner) = documents;
        Ok(())
    }

    fn entry(&self, document: &DocumentName) -> Option<Arc<Entry>> {
        let documents = self
            .documents
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        documents.get(document).map(Arc::clone)
    }

    fn entry_or_new(&self, document: &DocumentName) -> Result<Arc<Entry>, StoreError> {
        if let Some(entry) = self.entry(document) {
            return Ok(entry);
        }
        let mut documents = self
            .documents
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(entry) = documents.get(document) {
            return Ok(Arc::clone(entry));
        }
        let last = self.names.last().map_err(engine_error)?;
        let last = last
            .and_then(|(key, _)| key.as_ref().try_into().ok())
            .map(u32::from_be_bytes);
        let number = last.map_or(1, |number| number + 1);
        let key = number.to_be_bytes();
        self.names
            .insert(key, seal(&key, document.as_str().as_bytes()))
            .map_err(engine_error)?;
        let entry = Arc::new(Entry::new(number));
        documents.insert(document.clone(), Arc::clone(&entry));
        Ok(entry)
    }

    /// Writes the document's metadata to the `heads` tree under a new key, and removes the previous entry.
    fn write_head(&self, number: u32, state: &mut State) -> Result<(), StoreError> {
        let key = state.next_head_key(number);
        if state.head_key == Some(key) {
            return Ok(());
        }
        self.heads
            .insert(key, seal(&key, &state.to_head()))
            .map_err(engine_error)?;
        if let Some(old) = state.head_key.replace(key) {
            self.heads.remove(old).map_err(engine_error)?;
        }
        state.head = state.last;
        Ok(())
    }

    /// Checks that the disk has space for `bytes`.
    fn reserve_space(&self, bytes: usize) -> Result<(), StoreError> {
        let needed = bytes as u64 * WRITE_AMPLIFICATION;
        let take = |room: u64| room.checked_sub(needed);
        if self
            .room
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .is_ok()
        {
            return Ok(());
        }
        let available = self.folder.available_bytes()?;
        let spare = available.saturating_sub(self.free_bytes_min);
        let rest = take(spare).ok_or(StoreError::Full)?;
        self.room
            .store(rest.min(SPACE_CHECK_BYTES), Ordering::Relaxed);
        Ok(())
    }

    /// Marks the document as corrupt.
    fn damaged(&self, document: &DocumentName, entry: &Entry, reason: &'static str) -> StoreError {
        tracing::error!(document = document.as_str(), reason, "document is damaged");
        lock(&entry.state).damaged = Some(reason);
        lock(&self.due).remove(document);
        StoreError::Corrupt {
            document: document.clone(),
            reason,
        }
    }
}

impl Store for SledStore {
    fn documents(&self) -> Result<Vec<Stored>, StoreError> {
        let documents = self
            .documents
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let stored = |(name, entry): (&DocumentName, &Arc<Entry>)| {
            let state = lock(&entry.state);
            Stored {
                name: name.clone(),
                version: state.version.clone(),
                bytes: state.bytes + state.checkpoint_bytes,
                damaged: state.damaged.is_some(),
                healing: false,
            }
        };
        Ok(documents.iter().map(stored).collect())
    }

    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError> {
        let Some(entry) = self.entry(document) else {
            return Ok(None);
        };
        let state = lock(&entry.state);
        state.check(document)?;
        Ok(Some(state.version.clone()))
    }

    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError> {
        self.reserve_space(delta.len() + 1024)?;
        let entry = self.entry_or_new(document)?;
        let mut state = lock(&entry.state);
        state.check(document)?;
        let place = RecordKey {
            document: entry.number,
            position: state.last + 1,
            checkpoint: false,
        };
        self.log.write(place, to, delta)?;
        self.records.fetch_add(1, Ordering::Relaxed);
        state.last += 1;
        state.bytes += delta.len() as u64;
        state.version.merge(to);
        if state.last - state.head >= HEAD_RECORDS {
            self.write_head(entry.number, &mut state)?;
        }
        if state.is_due() || forces_checkpoint(state.last, delta) {
            lock(&self.due).insert(document.clone());
        }
        Ok(())
    }

    fn bind(
        &self,
        document: &DocumentName,
        replica: ReplicaId,
        principal: &str,
    ) -> Result<(), StoreError> {
        self.reserve_space(principal.len() + 1024)?;
        let number = self.entry_or_new(document)?.number;
        owners::bind(&self.owners, number, replica, principal)
    }

    fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        let documents = self
            .documents
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        let names: BTreeMap<u32, &DocumentName> = documents
            .iter()
            .map(|(name, entry)| (entry.number, name))
            .collect();
        owners::all(&self.owners, &names)
    }

    fn flush(&self) -> Result<(), StoreError> {
        let records = self.records.load(Ordering::Relaxed);
        self.folder.sync()?;
        self.folder.set_watermark(records)
    }

    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>, StoreError> {
        let Some(entry) = self.entry(document) else {
            return Ok(Vec::new());
        };
        let _reading = entry.gate.read().unwrap_or_else(PoisonError::into_inner);
        let (checkpoint, last) = {
            let state = lock(&entry.state);
            state.check(document)?;
            (state.checkpoint, state.last)
        };
        let mut missing = MissingDeltas::new(version, bytes_max);
        for record in self.log.read(entry.number, checkpoint, last) {
            if missing.is_full() {
                break;
            }
            let record = record?.map_err(|reason| self.damaged(document, &entry, reason))?;
            missing.take(&record.to, record.delta());
        }
        Ok(missing.deltas)
    }

    fn due(&self) -> Vec<DocumentName> {
        lock(&self.due).iter().cloned().collect()
    }

    fn checkpoint(&self, document: &DocumentName) -> Result<(), StoreError> {
        let _alone = lock(&self.checkpointing);
        lock(&self.due).remove(document);
        let Some(entry) = self.entry(document) else {
            return Ok(());
        };
        let (old, last) = {
            let state = lock(&entry.state);
            state.check(document)?;
            (state.checkpoint, state.last)
        };
        let mut merged: Vec<Vec<u8>> = Vec::new();
        for record in self.log.read(entry.number, old, last) {
            let record = record?.map_err(|reason| self.damaged(document, &entry, reason))?;
            merged.push(record.delta().to_vec());
        }
        let first = usize::from(old > 0);
        let left = tail(merged.iter().skip(first).map(Vec::as_slice));
        let upto = last - left as u64;
        if upto <= old {
            return Ok(());
        }
        merged.truncate(merged.len() - left);
        let merged_bytes = merged.iter().skip(first).map(Vec::len).sum::<usize>() as u64;
        let whole = checkpoint::merge(merged.iter().map(Vec::as_slice))
            .map_err(|reason| self.damaged(document, &entry, reason))?;
        drop(merged);

        // Make the checkpoint durable before removing the records that it replaces.
        let place = |position, checkpoint| RecordKey {
            document: entry.number,
            position,
            checkpoint,
        };
        self.reserve_space(whole.bytes.len() + 1024)?;
        // An interrupted checkpoint at this position may have left more chunks than this one overwrites.
        self.log.remove(place(upto, true), place(upto + 1, false))?;
        self.log.write(place(upto, true), &whole.to, &whole.bytes)?;
        self.flush()?;
        {
            // Wait for reads that started from the old checkpoint to finish.
            let _switch = entry.gate.write().unwrap_or_else(PoisonError::into_inner);
            let mut state = lock(&entry.state);
            state.checkpoint = upto;
            state.checkpoint_bytes = whole.bytes.len() as u64;
            state.bytes = state.bytes.saturating_sub(merged_bytes);
            self.write_head(entry.number, &mut state)?;
        }
        self.flush()?;
        self.log.remove(place(0, false), place(upto, true))
    }
}
