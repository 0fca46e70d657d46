//! Writes a document's records and compacts them into a snapshot.
//!
//! Compaction writes a snapshot and deletes the records that it contains, in one transaction. Any tab may compact at
//! any time, because other tabs' records remain and overlapping records merge. The lock only avoids duplicate work.
//!
//! Every erasure and discard triggers a compaction, because older records hold the removed content.

use std::rc::Rc;

use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::VersionVector;
use driftwood_sync::deletion;

use crate::platform::host;
use crate::platform::locks::{LockResult, try_lock};
use crate::runtime::client::stashing;
use crate::runtime::document::{Document, Stored};
use crate::storage::layout::Key;
use crate::storage::loading::Metadata;
use crate::storage::record::{self, Kind};
use crate::storage::store::Store;
use crate::util::sorted_map::SortedMap;

/// The record count that triggers compaction of a small document.
const RECORDS_MAX: usize = 256;
/// A large document may have one record per this many snapshot bytes, because writing its snapshot blocks the page.
const BYTES_PER_RECORD: usize = 512;
/// Compaction also starts when the deltas exceed both this size and the snapshot's.
const BYTES_MAX: usize = 128 << 10;
/// Compaction waits until the document has not been written for this long after opening or its last write.
const DELAY_MS: f64 = 2_000.0;
/// Above this record count, compaction does not wait for a pause in the edits.
const RECORDS_PATIENT_MAX: usize = 4_096;
/// Above this record count, a tab compacts even though another one holds the lock. That tab is probably frozen.
const RECORDS_LOCKED_MAX: usize = 2 * RECORDS_PATIENT_MAX;
/// The retry delay when the compaction after an erasure fails.
const AGAIN_MS: f64 = 300_000.0;

/// Whether the records with these keys and sizes are due for compaction.
fn are_too_many(records: &SortedMap<Rc<str>, usize>) -> bool {
    let is_snapshot = |key: &str| key.starts_with(record::SNAPSHOT);
    let size = |snapshots: bool| -> usize {
        (records.iter())
            .filter(|(key, _)| is_snapshot(key) == snapshots)
            .map(|(_, size)| size)
            .sum()
    };
    let snapshot = size(true);
    let records_max = (snapshot / BYTES_PER_RECORD).clamp(RECORDS_MAX, RECORDS_PATIENT_MAX);
    records.len() > records_max || size(false) > snapshot.max(BYTES_MAX)
}

/// Whether a copy needs no repair or compaction, which only an open document does.
pub(crate) fn is_plain(loaded: &crate::storage::loading::Loaded) -> bool {
    let needs_repair = !loaded.damaged.is_empty() || loaded.doc.needs_repair();
    !(needs_repair
        || loaded.has_erased
        || loaded.backups.are_needed
        || are_too_many(&loaded.merged))
}

impl Document {
    /// Queues a record.
    pub(crate) fn put(
        &self,
        store: &Store,
        kind: Kind,
        (from, to): (&VersionVector, &VersionVector),
        payload: &[u8],
    ) {
        self.put_record(store, kind, (from, to), payload);
        if kind == Kind::Delta && self.collector.needs_snapshot() {
            self.put_tombstones(store);
        }
        store.queue_version(&self.name, to);
        let may_erase = self.doc.borrow().has_erasures() || deletion::may_change_state(to);
        let is_erasing =
            kind == Kind::Delta && may_erase && deletion::removes_stored_content(payload);
        if is_erasing {
            store.put(Key::Erased(self.name.clone()), Vec::new());
            self.note_erasure();
        }
        // Every record invalidates the view. These may also remove content that must not stay on the disk.
        if is_erasing || kind == Kind::Snapshot || deletion::may_change_state(to) {
            store.delete(Key::View(self.name.clone()));
        }
    }

    fn put_record(
        &self,
        store: &Store,
        kind: Kind,
        (from, to): (&VersionVector, &VersionVector),
        payload: &[u8],
    ) {
        let key: Rc<str> = record::key(kind, from, to, payload).into();
        let bytes = self.format.encode(kind, payload);
        self.stored
            .borrow_mut()
            .records
            .insert(key.clone(), bytes.len());
        self.stored.borrow_mut().revision = key.to_string();
        self.stored.borrow_mut().is_revision_local =
            kind == Kind::Delta && to.get(self.replica()) > from.get(self.replica());
        store.put(Key::Revision(self.name.clone()), key.as_bytes().to_vec());
        store.put(Key::Record(self.name.clone(), key), bytes);
        if kind == Kind::Snapshot {
            self.collector.verified_ms.set(host::now_ms());
        }
    }

    /// Queues a snapshot, because another tab may have collected tombstones that this tab still references.
    pub(crate) fn put_tombstones(&self, store: &Store) {
        let doc = self.doc.borrow();
        let snapshot = doc.save_for(&self.progress().acks.relay);
        self.put_record(
            store,
            Kind::Snapshot,
            (&VersionVector::new(), doc.version()),
            &snapshot,
        );
    }

    pub(crate) fn metadata(&self) -> Vec<u8> {
        Metadata::encode(&self.progress().acks, self.ids.borrow().salt())
    }

    /// A snapshot and its version, unless the document is empty. Unsent changes can still be exported from it as a delta.
    fn snapshot(&self) -> Option<(Vec<u8>, VersionVector)> {
        self.commit();
        let doc = self.doc.borrow();
        let save = || doc.save_for(&self.progress().acks.relay);
        (!doc.version().is_empty()).then(|| (save(), doc.version().clone()))
    }

    /// Queues a snapshot of the whole document, because the database may have lost its records.
    pub(crate) fn put_snapshot(&self, store: &Store) {
        if let Some((snapshot, version)) = self.snapshot() {
            self.put(
                store,
                Kind::Snapshot,
                (&VersionVector::new(), &version),
                &snapshot,
            );
            self.stored.borrow_mut().whole_at = store.queued();
        }
    }

    /// After a sync with a relay, merges the records that lacked their predecessors, and allows compaction to delete the rest.
    pub(crate) fn repair(self: Rc<Self>) {
        host::spawn(async move {
            stashing::restore(&self);
            if !self.stored.borrow().damaged.is_empty() {
                self.client.commit_unless_failing();
                if !self.merge_stored().await {
                    return;
                }
            }
            if self.is_open() {
                self.stored.borrow_mut().repaired = true;
                self.schedule_compaction();
            }
        });
    }

    /// Schedules a compaction that further edits cannot postpone.
    pub(crate) fn note_erasure(&self) {
        if !std::mem::replace(&mut self.stored.borrow_mut().has_erased, true) {
            self.compaction.set(DELAY_MS);
        }
        stashing::on_erasure(self);
    }

    /// Schedules a compaction if one is needed.
    pub(crate) fn schedule_compaction(&self) {
        let is_seen_to = self.compacting.get() || self.stored.borrow().has_erased;
        if self.persistent.get() && !is_seen_to && self.needs_compaction() {
            let is_late = self.stored.borrow().records.len() > RECORDS_PATIENT_MAX;
            self.compaction.set(if is_late { 0.0 } else { DELAY_MS });
        }
    }

    pub(crate) fn needs_compaction(&self) -> bool {
        let stored = self.stored.borrow();
        let is_due =
            are_too_many(&stored.records) || (stored.repaired && !stored.damaged.is_empty());
        is_due && stored.records.len() > 2 * stored.refused_at
    }

    /// Compacts the records, unless another tab is doing so.
    pub(crate) fn compact(self: &Rc<Self>) {
        if self.compacting.replace(true) {
            return;
        }
        let document = self.clone();
        host::spawn(async move {
            let database = document.client.database();
            let name = format!("dw-compact:{database}:{}", document.name);
            let lock = try_lock(&name).await;
            // After an erasure, compact even if another tab is compacting: that tab may not have the erasure yet.
            let is_due = !matches!(lock, LockResult::Busy)
                || document.stored.borrow().has_erased
                || document.stored.borrow().records.len() > RECORDS_LOCKED_MAX;
            if is_due && document.is_open() {
                document.replace_records().await;
            }
            drop(lock);
            document.compacting.set(false);
            let stored = document.stored.borrow();
            if stored.has_erased && document.is_open() {
                let is_full = stored.refused_at > 0;
                document
                    .compaction
                    .set(if is_full { AGAIN_MS } else { DELAY_MS });
            }
        });
    }

    /// Replaces the stored records with one snapshot that contains them. This briefly needs space for both. If there is not
    /// enough, the records are kept.
    pub(crate) async fn replace_records(&self) {
        if self
            .client
            .store()
            .is_none_or(|store| store.failure().is_some())
        {
            return;
        }
        let has_closed_journal = self.has_closed_journal().await;
        if !self.is_open() {
            return;
        }
        // Records of other tabs may hold or reference the erased content.
        let has_erased = self.stored.borrow().has_erased;
        if has_erased && !self.merge_stored().await {
            let mut stored = self.stored.borrow_mut();
            stored.refused_at = stored.records.len();
            return;
        }
        // Backup snapshots from garbage collection also contain the erased content, so they are deleted too.
        let backups = if has_erased {
            self.collector.backups.take()
        } else {
            Vec::new()
        };
        let backups = backups.into_iter().map(|key| (key, None)).collect();
        self.write_snapshot(backups, has_closed_journal).await;
    }

    /// Replaces the known records with a snapshot, and writes or deletes `backups` in the same transaction. Returns whether it committed.
    /// The caller passes the result of [`Self::has_closed_journal`], because nothing may wait between its decision and the write.
    pub(crate) async fn write_snapshot(
        &self,
        backups: Vec<(Rc<str>, Option<Vec<u8>>)>,
        has_closed_journal: bool,
    ) -> bool {
        let (Some(store), Some((snapshot, version))) = (self.client.store(), self.snapshot())
        else {
            return false;
        };
        self.put_journal();
        // Transactions run in order, so this one still finds the records that the snapshot replaces.
        let journal_update = has_closed_journal.then(|| self.extend_closed_journal());
        let key: Rc<str> =
            record::key(Kind::Snapshot, &VersionVector::new(), &version, &snapshot).into();
        let bytes = self.format.encode(Kind::Snapshot, &snapshot);
        drop(snapshot);
        let gone = self
            .stored
            .borrow_mut()
            .replace(key.clone(), bytes.len(), &version);
        let mut records = vec![
            (Key::Document(self.name.clone()), Some(self.metadata())),
            (Key::Record(self.name.clone(), key.clone()), Some(bytes)),
        ];
        let whole = gone.records.iter().map(|(old, _)| old);
        for old in whole.chain(&gone.damaged) {
            // If nothing has changed since the last snapshot, the new one has the same key and must not be deleted.
            if *old != key {
                records.push((Key::Record(self.name.clone(), old.clone()), None));
            }
        }
        for (key, bytes) in backups {
            records.push((Key::Record(self.name.clone(), key), bytes));
        }
        if gone.has_erased {
            records.push((Key::Erased(self.name.clone()), None));
        }
        let is_written = store.write_best_effort(records).await.is_ok();
        if !is_written {
            self.stored.borrow_mut().roll_back(&key, gone);
        }
        if let Some(update) = journal_update.flatten() {
            // After a failure, the journal records the replaced changes as one version when it is next opened.
            let _ = update.complete().await;
        }
        is_written
    }
}

impl Stored {
    /// Replaces the known records with one snapshot. Returns the records to delete.
    fn replace(&mut self, snapshot: Rc<str>, size: usize, version: &VersionVector) -> Self {
        let mut gone = Self {
            records: std::mem::take(&mut self.records),
            has_erased: std::mem::take(&mut self.has_erased),
            ..Self::default()
        };
        self.records.insert(snapshot, size);
        self.refused_at = 0;
        for key in std::mem::take(&mut self.damaged) {
            let covered =
                record::last_of(&key).is_some_and(|(replica, seq)| version.get(replica) >= seq);
            if self.repaired && covered && !key.starts_with(record::AWAITS_RELAY) {
                gone.damaged.push(key);
            } else {
                self.damaged.push(key);
            }
        }
        gone
    }

    /// Reverts [`Self::replace`] after a failed write.
    fn roll_back(&mut self, snapshot: &Rc<str>, gone: Self) {
        self.records.remove(snapshot);
        for (key, size) in gone.records {
            self.records.insert(key, size);
        }
        self.damaged.extend(gone.damaged);
        self.has_erased |= gone.has_erased;
        self.refused_at = self.records.len();
    }
}
