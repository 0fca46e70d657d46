//! Reads and writes under the data folder's exclusive lock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use driftwood_client_core::identity::salted;
use driftwood_crdt::{Changes, Delta, Doc, MergeError, ReplicaId, VersionVector};
use driftwood_net::clock::now;
use driftwood_store::{LogStore, Store as _, StoreOptions, Stored};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, RelayId, deletion};

use super::attachments::AttachmentStore;
use super::gc::TIME_BUDGET;
use super::journal::Rewrites;
use super::lock::FolderLock;
use super::open_log::{OpenLog, Turn};
use super::redo::Redo;
use super::sync_state::SyncState;
use super::{Lease, Storage, replica_pool};
use crate::error::{Error, Result};

const LOCK_WAIT: Duration = Duration::from_secs(5);

/// Up to this many unsent commits stay records of their own, because a relay refuses a combined record as a whole.
const SINGLE_RECORDS_MAX: u64 = 4_096;
/// The same limit for their size.
const SINGLE_RECORDS_BYTES_MAX: u64 = 1 << 20;

/// Exclusive access to a data folder, until dropped.
///
/// Appended deltas are durable after [`commit`](Self::commit). There is no rollback: each delta is atomic, but those
/// appended before a crash or an early return may remain.
pub struct Transaction {
    // Fields drop in order: the log closes before the lock is released.
    pub(super) store: Arc<LogStore>,
    pub(crate) sync_state: SyncState,
    pub(crate) rewrites: Rewrites,
    appended: bool,
    /// Whether a failure has interrupted a [`Redo`]. The transaction must then end, so that the next one finishes that.
    pub(crate) is_interrupted: bool,
    /// The documents with an appended delta that may have discarded them.
    maybe_discarded: BTreeSet<DocumentName>,
    /// Whether the folder may be a restored backup, whose replica IDs have been used since.
    may_be_restored: bool,
    pub(super) storage: Storage,
    lock: Arc<FolderLock>,
    /// `None` unless the storage keeps its log open.
    turn: Option<Turn>,
    time_to_open: Duration,
}

impl Drop for Transaction {
    fn drop(&mut self) {
        // With unwritten changes, the state in memory differs from what the next transaction would read.
        let is_written = !(self.appended || self.sync_state.dirty || self.is_interrupted);
        if let Some(turn) = self.turn.as_ref().filter(|_| is_written) {
            turn.keep(OpenLog {
                store: Arc::clone(&self.store),
                sync_state: std::mem::take(&mut self.sync_state),
                may_be_restored: self.may_be_restored,
                time_to_open: self.time_to_open,
                lock: Arc::clone(&self.lock),
            });
        }
    }
}

impl Transaction {
    pub(super) fn begin(storage: &Storage) -> Result<Self> {
        let (turn, kept) = match &storage.keeper {
            Some(keeper) => keeper
                .take(LOCK_WAIT)
                .map(|(turn, kept)| (Some(turn), kept))
                .ok_or_else(|| Error::Busy {
                    holder: "another thread of this process".to_owned(),
                })?,
            None => (None, None),
        };
        let log = kept.map_or_else(|| Self::lock_and_open(storage), Ok)?;
        Ok(Self::new(storage, log, turn))
    }

    fn new(storage: &Storage, log: OpenLog, turn: Option<Turn>) -> Self {
        Self {
            store: log.store,
            sync_state: log.sync_state,
            rewrites: Rewrites::default(),
            appended: false,
            is_interrupted: false,
            maybe_discarded: BTreeSet::new(),
            may_be_restored: log.may_be_restored,
            storage: storage.clone(),
            lock: log.lock,
            turn,
            time_to_open: log.time_to_open,
        }
    }

    fn lock_and_open(storage: &Storage) -> Result<OpenLog> {
        let lock = FolderLock::take(&storage.folder.join("lock"), &storage.label, LOCK_WAIT)?;
        let lock = Arc::new(lock);
        let options = StoreOptions {
            lock_wait: LOCK_WAIT,
            ..StoreOptions::default()
        };
        if let Some(redo) = Redo::find(storage)? {
            // Nothing can be read until this is done, so it may use the disk's reserve.
            let options = StoreOptions {
                free_bytes_min: 0,
                ..options
            };
            let log = Self::open_log(storage, Arc::clone(&lock), &options)?;
            let mut transaction = Self::new(storage, log, None);
            transaction.finish(&redo)?;
            transaction.flush()?;
        }
        Self::open_log(storage, lock, &options)
    }

    fn open_log(
        storage: &Storage,
        lock: Arc<FolderLock>,
        options: &StoreOptions,
    ) -> Result<OpenLog> {
        let began = Instant::now();
        let store = storage.check(LogStore::open_with(&storage.folder.join("store"), options))?;
        let sync_state = SyncState::read(&storage.sync_state_path());
        let changes = total_changes(&storage.check(store.documents())?);
        Ok(OpenLog {
            store: Arc::new(store),
            may_be_restored: !sync_state.matches(changes),
            sync_state,
            time_to_open: began.elapsed(),
            lock,
        })
    }

    /// Reserves a replica ID for writing. The lease can outlive the transaction.
    ///
    /// # Errors
    /// If the pool of IDs cannot be read or written.
    pub fn lease(&mut self) -> Result<Lease> {
        if self.may_be_restored {
            self.write_sync_state()?;
        }
        let folder = self.storage.replicas();
        replica_pool::lease(&folder).map_err(Error::io("acquire a replica ID in", &folder))
    }

    /// Lists the stored documents, sorted by name.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn documents(&self) -> Result<Vec<Stored>> {
        self.storage.check(self.store.documents())
    }

    /// Returns a document's stored version, which is empty for an unknown document.
    ///
    /// # Errors
    /// If the document is damaged.
    pub fn version(&self, name: &DocumentName) -> Result<VersionVector> {
        self.check_encryption(name)?;
        Ok(self
            .storage
            .check(self.store.version(name))?
            .unwrap_or_default())
    }

    /// Returns the version that relays have acknowledged.
    pub fn acknowledged(&self, name: &DocumentName) -> VersionVector {
        self.sync_state.acknowledged(name).relay
    }

    /// Returns when a document was last written on this device, in Unix milliseconds.
    pub fn changed_ms(&self, name: &DocumentName) -> Option<u64> {
        self.sync_state.changed_ms(name)
    }

    /// Returns the URL of the last relay that a repo on this folder reached.
    pub fn last_relay(&self) -> Option<&str> {
        self.sync_state.relay.as_deref()
    }

    /// Returns an opaque number that changes whenever a repo on this folder finds that the relay may have lost data.
    ///
    /// The repo then uploads the stored documents and attachments again. An app that keeps evicted attachments elsewhere should
    /// check them with [`Document::relay_has_attachment`](crate::Document::relay_has_attachment).
    pub fn refill_id(&self) -> u64 {
        self.sync_state.refill_id
    }

    /// Loads a document for reading. An unknown document is empty. To edit, use [`load`](Self::load).
    ///
    /// # Errors
    /// If the document is damaged or the log cannot be read.
    pub fn read(&self, name: &DocumentName) -> Result<Doc> {
        self.load_as(name, ReplicaId::new(0))
    }

    /// Loads a document as it was after the last stored change that `version` lacks.
    ///
    /// A delta lists all changes in its document as dependencies. With later downloads among them, its edits would seem to have been made
    /// in view of those, and no receiver could detect that they were concurrent.
    pub(crate) fn read_until_last_missing(
        &self,
        name: &DocumentName,
        version: &VersionVector,
    ) -> Result<Doc> {
        let mut records = self.records_since(name, &VersionVector::new())?;
        let is_known =
            |bytes: &mut Arc<[u8]>| Delta::span(bytes).is_ok_and(|(_, to)| version.includes(&to));
        while records.pop_if(is_known).is_some() {}
        self.replay(name, ReplicaId::new(0), &records)
    }

    /// Loads a document for editing. Keep the lease until you have appended the edits.
    ///
    /// # Errors
    /// If the document is damaged or the log cannot be read.
    pub fn load(&self, name: &DocumentName, lease: &Lease) -> Result<Doc> {
        self.load_as(name, salted(lease.replica(), self.storage.salt(name)?))
    }

    /// Returns the stored deltas of a document, each after those that it depends on. A checkpoint replaces the older ones with one delta.
    ///
    /// # Errors
    /// If the document is damaged or the log cannot be read.
    pub fn deltas(&self, name: &DocumentName) -> Result<Vec<Delta>> {
        let records = self.records_since(name, &VersionVector::new())?;
        let deltas = records.iter().map(|bytes| Delta::decode(bytes));
        deltas
            .collect::<Result<_, _>>()
            .map_err(|error| Error::Damaged {
                document: name.clone(),
                reason: error.to_string(),
            })
    }

    fn load_as(&self, name: &DocumentName, replica: ReplicaId) -> Result<Doc> {
        self.replay(
            name,
            replica,
            &self.records_since(name, &VersionVector::new())?,
        )
    }

    fn replay(
        &self,
        name: &DocumentName,
        replica: ReplicaId,
        records: &[Arc<[u8]>],
    ) -> Result<Doc> {
        let mut doc = Doc::new(replica);
        // Another process may store an edit after the erasure of its container.
        doc.keep_tombstones(true);
        self.merge_records(name, records, &mut doc)?;
        Ok(doc)
    }

    /// Merges the result of [`records_since`](Self::records_since) into `doc`.
    pub(crate) fn merge_records(
        &self,
        name: &DocumentName,
        records: &[Arc<[u8]>],
        doc: &mut Doc,
    ) -> Result<Changes> {
        let damaged = |reason: &dyn Display| Error::Damaged {
            document: name.clone(),
            reason: reason.to_string(),
        };
        let is_full_load = doc.version().is_empty();
        let mut changes = Changes::default();
        for bytes in records {
            if doc.version().is_empty() {
                // Only an encoded delta leaves its records and large texts packed.
                changes.extend(doc.merge_encoded(bytes).map_err(|error| damaged(&error))?);
                continue;
            }
            let delta = Delta::decode(bytes).map_err(|error| damaged(&error))?;
            let merged = match doc.merge(&delta) {
                // Another process restored collected tombstones, and only the full state has them.
                Err(MergeError::MissingAnchors { .. }) if !is_full_load => {
                    doc.merge(&self.read(name)?.whole())
                }
                merged => merged,
            };
            changes.extend(merged.map_err(|error| damaged(&error))?);
        }
        Ok(changes)
    }

    pub(crate) fn records_since(
        &self,
        name: &DocumentName,
        version: &VersionVector,
    ) -> Result<Vec<Arc<[u8]>>> {
        self.check_encryption(name)?;
        self.storage.check(self.store.load_since(name, version))
    }

    /// Appends a commit of a document that was loaded from this folder. An empty delta is ignored.
    ///
    /// # Errors
    /// If the disk is full, the delta depends on changes that are not stored, or [`check_name`](Self::check_name) fails.
    pub fn append(&mut self, name: &DocumentName, delta: &Delta) -> Result<()> {
        if delta.is_empty() {
            return Ok(());
        }
        let have = self.version(name)?;
        if !have.includes(delta.from()) {
            return Err(MergeError::Gap { have }.into());
        }
        self.append_encoded(name, &delta.encode(), delta.to())
    }

    pub(crate) fn append_encoded(
        &mut self,
        name: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<()> {
        self.record_encryption(name)?;
        self.append_unchecked(name, delta, to)
    }

    pub(super) fn append_unchecked(
        &mut self,
        name: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<()> {
        let is_erasing = Delta::is_erasing(delta);
        if is_erasing {
            self.mark_erased(name)?;
        }
        self.storage.check(self.store.append(name, delta, to))?;
        self.sync_state.touch(name, now().as_millis());
        self.appended = true;
        if is_erasing {
            self.rewrites.erased.insert(name.clone());
        }
        if deletion::may_change_state(to) {
            self.maybe_discarded.insert(name.clone());
        }
        Ok(())
    }

    /// Durably removes the local copy of a document, with its journal, attachments and refused work. Other devices keep
    /// their copies. A repo that has the document open keeps its content until the last handle is dropped, and reports
    /// [`Error::NotFound`](crate::Error::NotFound) for it. A change stores it again.
    ///
    /// # Errors
    /// [`Error::Unsent`] if no relay has acknowledged some of its changes or attachments, if it has [refused work](Storage::refused),
    /// or if it is too damaged to tell. Also if the folder cannot be written.
    pub fn remove(&mut self, document: &Stored) -> Result<()> {
        let name = &document.name;
        if document.damaged
            || !self.acknowledged(name).includes(&document.version)
            || self.storage.unsent_attachments()?.contains_key(name)
            || self.has_set_aside_work(name)?
        {
            return Err(Error::Unsent(name.clone()));
        }
        self.force_remove(document)
    }

    /// Like [`remove`](Self::remove), and also deletes unsent changes, unsent attachments and refused work.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn force_remove(&mut self, document: &Stored) -> Result<()> {
        let salt = self.remove_entries(&document.name)?;
        // In a new document of the same name, these IDs would repeat their sequence numbers.
        self.retire(|replica| document.version.get(salted(replica, salt)) > 0)?;
        // The journal and the files go first, because the removal can be repeated after a crash only while the document is listed.
        self.remove_journal(&document.name)?;
        self.remove_expired(&document.name)?;
        self.remove_files(&document.name)?;
        self.remove_log(&document.name)?;
        // The document is now durably removed. The remaining files are only caches, so failures to update them are ignored.
        self.sync_state.remove(&document.name);
        let _ = self.remove_plain_marker(&document.name);
        let _ = fs::remove_file(self.storage.ages_path(&document.name));
        let _ = self.write_sync_state();
        Ok(())
    }

    /// Durably removes all of a document's attachments.
    pub(crate) fn remove_files(&self, name: &DocumentName) -> Result<()> {
        AttachmentStore::new(&self.storage).delete(name, |_| true, false)
    }

    /// Durably removes a document's records.
    pub(super) fn remove_log(&self, name: &DocumentName) -> Result<()> {
        let record = PurgeRecord {
            id: PurgeId::of(name),
            // An odd count would mark the name as purged. An even one lets a new document use it.
            count: 2,
            time: now(),
            by: RelayId(0),
            relays: BTreeMap::new(),
        };
        self.storage.check(self.store.mark(&record))?;
        self.storage
            .check(self.store.purge(&BTreeSet::from([record.id])))?;
        self.storage.check(self.store.flush())
    }

    /// Rewrites the log files that still contain bytes of removed documents or erased content. A repo does this for
    /// erased content by itself.
    ///
    /// # Errors
    /// If the files cannot be rewritten.
    pub fn scrub(&mut self) -> Result<()> {
        self.storage.check(self.store.scrub())?;
        self.flush()?;
        self.scrub_erased()
    }

    /// Makes the appended deltas durable with one fsync, and releases the lock.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn commit(mut self) -> Result<()> {
        self.flush()
    }

    /// Like [`commit`](Self::commit), but keeps the lock.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn flush(&mut self) -> Result<()> {
        if self.appended {
            self.storage.check(self.store.flush())?;
            self.appended = false;
            // The changes are durable, so the remaining steps do not return errors. An error would make the caller repeat the
            // changes.
            let _ = self.write_sync_state();
            self.compact();
        } else if self.sync_state.dirty {
            self.write_sync_state()?;
            // An acknowledgement may have ended a checkpoint's wait.
            if !self.checkpoints_due().is_empty() {
                self.compact();
            }
        }
        Ok(())
    }

    /// Returns whether so many unsent commits may stay records of their own.
    pub(crate) fn may_stay_single(records: u64, bytes: u64) -> bool {
        records <= SINGLE_RECORDS_MAX && bytes <= SINGLE_RECORDS_BYTES_MAX
    }

    /// Lists the documents that need a checkpoint, without those whose checkpoint can wait for their upload.
    fn checkpoints_due(&self) -> Vec<DocumentName> {
        let awaits_upload = |name: &DocumentName| {
            let unmerged = self.store.unmerged(name);
            unmerged.is_some_and(|(records, bytes)| Self::may_stay_single(records, bytes))
                && (self.version(name)).is_ok_and(|it| !self.acknowledged(name).includes(&it))
        };
        let mut due = self.store.due();
        due.retain(|name| !awaits_upload(name));
        due
    }

    /// Merges long logs, and removes the content of discarded documents from theirs. Garbage collection catches up on the
    /// discarded documents that do not fit into the time budget.
    fn compact(&mut self) {
        let mut discarded = std::mem::take(&mut self.maybe_discarded);
        discarded.retain(|name| {
            self.version(name)
                .is_ok_and(|it| deletion::is_discarded(&it))
        });
        let due = self.checkpoints_due();
        let merged: Vec<_> = due.iter().chain(&discarded).cloned().collect();
        self.rewrite_journals(&merged);
        for document in due {
            let _ = self.store.checkpoint(&document);
        }
        let started = Instant::now();
        for document in discarded
            .iter()
            .take_while(|_| started.elapsed() <= TIME_BUDGET)
        {
            let _ = self.store.compact(document);
        }
        if self.store.is_untidy() {
            let _ = self.store.tidy();
        }
    }

    /// Writes `ledger.json`. That destroys the evidence that the folder was restored from a backup, so in that case all replica
    /// IDs are retired first.
    pub(super) fn write_sync_state(&mut self) -> Result<()> {
        if self.may_be_restored {
            self.retire(|_| true)?;
            self.may_be_restored = false;
        }
        let (path, changes) = (
            self.storage.sync_state_path(),
            total_changes(&self.documents()?),
        );
        self.sync_state
            .write(&path, changes)
            .map_err(Error::io("write", &path))
    }

    fn retire(&self, filter: impl Fn(ReplicaId) -> bool) -> Result<()> {
        let folder = self.storage.replicas();
        replica_pool::retire(&folder, filter)
            .map_err(Error::io("retire the replica IDs in", &folder))
    }
}

fn total_changes(documents: &[Stored]) -> u64 {
    let counts = documents
        .iter()
        .map(|it| it.version.ahead_of(&VersionVector::new()));
    counts.fold(0, u64::saturating_add)
}
