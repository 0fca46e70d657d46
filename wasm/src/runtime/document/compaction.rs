//! How a document's records are written, and how many become one.
//!
//! Compaction writes a snapshot and deletes only the records that the snapshot contains, in one
//! transaction. It may happen at any time in any tab: what another tab writes meanwhile stays, and
//! records overlap harmlessly. The lock only saves work.
//!
//! It follows every erasure too, for older records have what was erased.

use std::rc::Rc;

use driftwood_crdt::{Delta, VersionVector};

use crate::platform::host;
use crate::platform::locks::{try_lock, Answer};
use crate::runtime::document::{Document, Stored};
use crate::storage::layout::Key;
use crate::storage::loading::About;
use crate::storage::record::{self, Kind};
use crate::storage::store::Store;

/// More records than this are made one, ...
const RECORDS_MAX: usize = 256;
/// ... or than one for so many bytes of the snapshot: writing a large one keeps the page from its work.
const BYTES_PER_RECORD: usize = 512;
/// So are fewer ones, when those beside the snapshot are longer than this and than the snapshot.
const BYTES_MAX: usize = 128 << 10;
/// Compaction waits for a quiet moment this long, after the document was opened or written.
const DELAY_MS: f64 = 2_000.0;
/// But where many write there may be none for hours: with more records than this it does not wait.
const RECORDS_PATIENT_MAX: usize = 4_096;
/// A compaction that is for an erasure and came to nothing is tried again after this.
const AGAIN_MS: f64 = 300_000.0;

impl Document {
    /// Queues a record.
    pub(crate) fn put(&self, kind: Kind, from: &VersionVector, to: &VersionVector, payload: &[u8]) {
        let Some(store) = self.client.store() else {
            return;
        };
        self.put_record(&store, kind, (from, to), payload);
        if kind == Kind::Delta && self.collector.needs_snapshot() {
            self.put_tombstones(&store);
        }
        self.put_initial_progress(&store);
        store.mark(&self.name, to);
        let may_erase = kind == Kind::Delta && self.doc.borrow().has_erasures();
        if may_erase && Delta::is_erasing(payload) {
            self.note_erasure();
        }
        // The first record brings the document into the list, in the same transaction.
        if !self.stored.borrow().listed {
            self.acks_due.set(true);
            self.put_acks();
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
        let bytes = record::encode(kind, payload);
        self.stored
            .borrow_mut()
            .records
            .insert(key.clone(), bytes.len());
        store.put(Key::Record(self.name.clone(), key), bytes);
        if kind == Kind::Snapshot {
            self.collector.verified_ms.set(host::now_ms());
        }
    }

    /// Queues a snapshot, because another tab may have collected tombstones that this tab still references.
    pub(crate) fn put_tombstones(&self, store: &Store) {
        let doc = self.doc.borrow();
        let snapshot = doc.save_for(&self.saved.borrow().acks.relay);
        self.put_record(
            store,
            Kind::Snapshot,
            (&VersionVector::new(), doc.version()),
            &snapshot,
        );
    }

    /// Queues what relays have acknowledged, if that is due.
    pub(crate) fn put_acks(&self) {
        if let Some(store) = self.client.store().filter(|_| self.acks_due.replace(false)) {
            store.put(Key::Document(self.name.clone()), self.about());
            if !std::mem::replace(&mut self.stored.borrow_mut().listed, true) {
                store.note_whole(&self.name);
            }
        }
    }

    fn about(&self) -> Vec<u8> {
        About::encode(&self.saved.borrow().acks, self.salt.get())
    }

    /// The whole document and its version, unless it is empty. What was written offline can be sent by itself from it.
    fn snapshot(&self) -> Option<(Vec<u8>, VersionVector)> {
        self.commit();
        let doc = self.doc.borrow();
        let save = || doc.save_for(&self.saved.borrow().acks.relay);
        (!doc.version().is_empty()).then(|| (save(), doc.version().clone()))
    }

    /// Queues all of the document, for a store that may have lost it.
    pub(crate) fn put_whole(&self) {
        let snapshot = self.snapshot();
        self.stored.borrow_mut().listed = false;
        if let Some((snapshot, version)) = snapshot {
            self.put(Kind::Snapshot, &VersionVector::new(), &version, &snapshot);
        }
    }

    /// A relay gave us what it had: damaged records that it made up for may go.
    pub(crate) fn forget_damaged(&self) {
        self.stored.borrow_mut().repaired = true;
        self.schedule_compaction();
    }

    /// Has the records made one soon, whatever is written meanwhile: they may have what was erased.
    pub(crate) fn note_erasure(&self) {
        if !std::mem::replace(&mut self.stored.borrow_mut().has_erased, true) {
            self.compaction.set(DELAY_MS);
        }
    }

    /// Has the records made one soon, if they are too many.
    pub(crate) fn schedule_compaction(&self) {
        let is_seen_to = self.compacting.get() || self.stored.borrow().has_erased;
        if self.persistent.get() && !is_seen_to && self.is_scattered() {
            let is_late = self.stored.borrow().records.len() > RECORDS_PATIENT_MAX;
            self.compaction.set(if is_late { 0.0 } else { DELAY_MS });
        }
    }

    pub(crate) fn is_scattered(&self) -> bool {
        let stored = self.stored.borrow();
        let is_snapshot = |key: &str| key.starts_with(record::SNAPSHOT);
        let size = |snapshots: bool| -> usize {
            let records = stored.records.iter();
            records
                .filter(|(key, _)| is_snapshot(key) == snapshots)
                .map(|(_, size)| size)
                .sum()
        };
        let snapshot = size(true);
        let records_max = (snapshot / BYTES_PER_RECORD).clamp(RECORDS_MAX, RECORDS_PATIENT_MAX);
        let are_many = stored.records.len() > records_max
            || size(false) > snapshot.max(BYTES_MAX)
            || (stored.repaired && !stored.damaged.is_empty());
        are_many && stored.records.len() > 2 * stored.refused_at
    }

    /// Makes the records one, if no other tab is at it.
    pub(crate) fn compact(self: &Rc<Self>) {
        if self.compacting.replace(true) {
            return;
        }
        let document = self.clone();
        host::spawn(async move {
            let database = document.client.setup.borrow().database();
            let name = format!("dw-compact:{database}:{}", document.name);
            let lock = try_lock(&name).await;
            // The other tab may not know of the erasure yet.
            let is_due = !matches!(lock, Answer::Busy) || document.stored.borrow().has_erased;
            if is_due && document.client.has_open(&document) {
                document.replace_records().await;
            }
            drop(lock);
            document.compacting.set(false);
            let stored = document.stored.borrow();
            if stored.has_erased && document.client.has_open(&document) {
                let is_full = stored.refused_at > 0;
                document
                    .compaction
                    .set(if is_full { AGAIN_MS } else { DELAY_MS });
            }
        });
    }

    /// Writes a snapshot in place of the records that are in it. That takes room for both at first; without it they stay.
    pub(crate) async fn replace_records(&self) {
        if self
            .client
            .store()
            .is_none_or(|store| store.failure().is_some())
        {
            return;
        }
        // Records of other tabs may have what was erased, or hang on it.
        let has_erased = self.stored.borrow().has_erased;
        if has_erased && !self.client.take_stored(self).await {
            let mut stored = self.stored.borrow_mut();
            stored.refused_at = stored.records.len();
            return;
        }
        // A backup holds erased content too.
        let backups = if has_erased {
            self.collector.backups.take()
        } else {
            Vec::new()
        };
        self.write_snapshot(backups.into_iter().map(|key| (key, None)).collect())
            .await;
    }

    /// Replaces the known records with a snapshot, and writes or deletes `backups` in the same transaction. Returns whether it committed.
    pub(crate) async fn write_snapshot(&self, backups: Vec<(Rc<str>, Option<Vec<u8>>)>) -> bool {
        let (Some(store), Some((snapshot, version))) = (self.client.store(), self.snapshot())
        else {
            return false;
        };
        self.put_journal();
        let key: Rc<str> =
            record::key(Kind::Snapshot, &VersionVector::new(), &version, &snapshot).into();
        let bytes = record::encode(Kind::Snapshot, &snapshot);
        drop(snapshot);
        let gone = self
            .stored
            .borrow_mut()
            .replace(key.clone(), bytes.len(), &version);
        let mut records = vec![
            (Key::Document(self.name.clone()), Some(self.about())),
            (Key::Record(self.name.clone(), key.clone()), Some(bytes)),
        ];
        let whole = gone.records.iter().map(|(old, _)| old);
        for old in whole.chain(&gone.damaged) {
            // Where nothing has changed since the last snapshot, this has the same key.
            if *old != key {
                records.push((Key::Record(self.name.clone(), old.clone()), None));
            }
        }
        for (key, bytes) in backups {
            records.push((Key::Record(self.name.clone(), key), bytes));
        }
        let is_written = store.rearrange(records).await.is_ok();
        if !is_written {
            self.stored.borrow_mut().take_back(&key, gone);
        }
        is_written
    }
}

impl Stored {
    /// Notes that there is only a snapshot of this size and version; gives what goes for it.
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
            if self.repaired && covered {
                gone.damaged.push(key);
            } else {
                self.damaged.push(key);
            }
        }
        gone
    }

    /// Nothing came of [`Self::replace`].
    fn take_back(&mut self, snapshot: &Rc<str>, gone: Self) {
        self.records.remove(snapshot);
        for (key, size) in gone.records {
            self.records.insert(key, size);
        }
        self.damaged.extend(gone.damaged);
        self.has_erased |= gone.has_erased;
        self.refused_at = self.records.len();
    }
}
