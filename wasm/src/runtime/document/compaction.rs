//! Decides when an open document's records are [compacted](driftwood_client_core::storage::compaction). The lock only avoids
//! duplicate work.

use std::rc::Rc;

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::storage::compaction::{
    self, KnownRecords, RECORDS_PATIENT_MAX, Snapshot,
};
use driftwood_client_core::storage::record::Kind;
use driftwood_client_core::storage::store::Store;
use driftwood_crdt::VersionVector;

use crate::platform::host;
use crate::platform::locks::{LockResult, try_lock};
use crate::runtime::client::stashing;
use crate::runtime::document::Document;

/// Compaction waits until the document has not been written for this long after opening or its last write.
const DELAY_MS: f64 = 2_000.0;
/// Above this record count, a tab compacts even though another one holds the lock. That tab is probably frozen.
const RECORDS_LOCKED_MAX: usize = 2 * RECORDS_PATIENT_MAX;
/// The retry delay when the compaction after an erasure fails.
const AGAIN_MS: f64 = 300_000.0;

impl Document {
    /// Queues a record.
    pub(crate) fn put(
        &self,
        store: &Store,
        kind: Kind,
        (from, to): (&VersionVector, &VersionVector),
        payload: &[u8],
    ) {
        let (has_erasures, mut is_erasing) = (self.doc.borrow().has_erasures(), false);
        store.queue(&self.name, |changes| {
            let record = (self.format, kind, payload);
            is_erasing = (self.stored.borrow_mut()).put(changes, record, (from, to), has_erasures);
        });
        if kind == Kind::Snapshot {
            self.collector.verified_ms.set(host::now_ms());
        } else if self.collector.needs_snapshot() {
            self.put_tombstones(store);
        }
        if is_erasing {
            self.note_erasure();
        }
    }

    /// Queues a snapshot, because another tab may have collected tombstones that this tab still references.
    pub(crate) fn put_tombstones(&self, store: &Store) {
        let doc = self.doc.borrow();
        let snapshot = doc.save_for(&self.progress().acks.relay);
        store.queue(&self.name, |changes| {
            let record = (self.format, &*snapshot);
            (self.stored.borrow_mut()).put_tombstones(changes, record, doc.version());
        });
        self.collector.verified_ms.set(host::now_ms());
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
        if self.is_persistent() && !is_seen_to && self.needs_compaction() {
            let is_late = self.stored.borrow().records.len() > RECORDS_PATIENT_MAX;
            self.compaction.set(if is_late { 0.0 } else { DELAY_MS });
        }
    }

    pub(crate) fn needs_compaction(&self) -> bool {
        self.stored.borrow().are_due()
    }

    pub(crate) fn awaits_upload(&self) -> bool {
        self.needs_single_commits() && self.stored.borrow().may_await_upload()
    }

    /// Compacts the records, unless another tab is doing so.
    pub(crate) fn compact(self: &Rc<Self>) {
        if self.is_open() && self.awaits_upload() {
            return self.compaction.set(DELAY_MS);
        }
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
        let journal_update =
            has_closed_journal.then(|| compaction::extend_journal(&store, &self.name, self.format));
        let snapshot = Snapshot {
            name: &self.name,
            format: self.format,
            bytes: snapshot,
            version,
            metadata: (self.progress().acks.clone(), self.ids.borrow().salt()),
            backups,
        };
        let is_written = KnownRecords::compact(&self.stored, &store, snapshot).await;
        if let Some(update) = journal_update {
            // After a failure, the journal records the replaced changes as one version when it is next opened.
            let _ = update.await;
        }
        is_written
    }
}
