//! Writes an open document's records, and compacts them into a snapshot.
//!
//! Compaction writes a snapshot and deletes the records that it contains, in one transaction. Any tab may compact at
//! any time, because other tabs' records remain and overlapping records merge.
//!
//! Every erasure and discard needs a compaction, because older records hold the removed content. A marker is stored with the
//! erasing delta, so that a later client does that after a crash.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, deletion};

use super::backend::{Pending, Result};
use super::changes::{Changes, CopyChanges, Rewrite};
use super::copy::StoredCopy;
use super::layout::JOURNALS;
use super::loading::{self, Loaded, Records};
use super::record::{self, Format, Kind};
use super::store::Store;
use crate::journal;
use crate::progress::Acks;

/// The record count that triggers compaction of a small document.
const RECORDS_MAX: usize = 256;
/// A large document may have one record per this many snapshot bytes, because writing its snapshot blocks the page.
const BYTES_PER_RECORD: usize = 512;
/// Compaction also starts when the deltas exceed both this size and the snapshot's.
const BYTES_MAX: usize = 128 << 10;
/// No document may have more records. Above this count, compaction should not wait for a pause in the edits.
pub const RECORDS_PATIENT_MAX: usize = 4_096;
/// Deltas up to this size are kept while some are unsent.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The keys of some records, with their sizes.
pub type Sizes = BTreeMap<Rc<str>, usize>;

fn are_too_many(records: &Sizes) -> bool {
    let size = |snapshots: bool| -> usize {
        let records = records.iter();
        let own = records.filter(|(key, _)| key.starts_with(record::SNAPSHOT) == snapshots);
        own.map(|(_, size)| size).sum()
    };
    let snapshot = size(true);
    let records_max = (snapshot / BYTES_PER_RECORD).clamp(RECORDS_MAX, RECORDS_PATIENT_MAX);
    records.len() > records_max || size(false) > snapshot.max(BYTES_MAX)
}

/// Returns whether a copy needs no repair or compaction, which only an open document does.
pub fn is_plain(loaded: &Loaded) -> bool {
    let needs_repair = !loaded.damaged.is_empty() || loaded.doc.needs_repair();
    !(needs_repair
        || loaded.has_erased
        || loaded.backups.are_needed
        || are_too_many(&loaded.merged))
}

/// An open document's account of its stored records.
#[derive(Clone, Default)]
pub struct KnownRecords {
    /// The records that the document in memory contains.
    pub records: Sizes,
    /// Records that could not be read.
    pub damaged: Vec<Rc<str>>,
    /// Whether the document has fully synced with a relay since the damaged records were found.
    pub repaired: bool,
    /// Whether the stored records may still contain content that was erased.
    pub has_erased: bool,
    /// The store's count of queued changes after the last snapshot that does not build on stored records.
    pub whole_at: u64,
    /// The record count at the last compaction if it failed, otherwise 0.
    pub refused_at: usize,
}

/// The result of a compaction.
pub struct Snapshot<'a> {
    /// The document.
    pub name: &'a DocumentName,
    /// The format of its records.
    pub format: Format,
    /// The saved document.
    pub bytes: Vec<u8>,
    /// Its version.
    pub version: VersionVector,
    /// The acknowledgements and the salt.
    pub metadata: (Acks, u64),
    /// The backups to write or delete in the same transaction.
    pub backups: Vec<(Rc<str>, Option<Vec<u8>>)>,
}

impl KnownRecords {
    /// Adds a delta or a snapshot to a transaction. Returns whether it is a delta that erases, which can only be so with `has_erasures`
    /// or a change of the document's state. The caller then sets [`Self::has_erased`], and plans a compaction.
    pub fn put(
        &mut self,
        changes: &mut CopyChanges,
        (format, kind, payload): (Format, Kind, &[u8]),
        (from, to): (&VersionVector, &VersionVector),
        has_erasures: bool,
    ) -> bool {
        let (key, bytes) = (
            record::key(kind, from, to, payload),
            format.encode(kind, payload),
        );
        changes.put_record(&key, &bytes, to);
        self.records.insert(key.into(), bytes.len());
        let changes_state = deletion::may_change_state(to);
        let is_erasing = kind == Kind::Delta
            && (has_erasures || changes_state)
            && deletion::removes_stored_content(payload);
        if is_erasing {
            changes.set_erased(true);
        }
        // Every record outdates the view. These may also remove content that must not stay on the disk.
        if is_erasing || kind == Kind::Snapshot || changes_state {
            changes.delete_view();
        }
        is_erasing
    }

    /// Adds a snapshot that is needed only for its tombstones. Its changes are stored, and reported as durable, by their own records.
    pub fn put_tombstones(
        &mut self,
        changes: &mut CopyChanges,
        (format, snapshot): (Format, &[u8]),
        version: &VersionVector,
    ) {
        let (none, bytes) = (
            VersionVector::new(),
            format.encode(Kind::Snapshot, snapshot),
        );
        let key = record::key(Kind::Snapshot, &none, version, snapshot);
        changes.put_record(&key, &bytes, &none);
        self.records.insert(key.into(), bytes.len());
    }

    /// Returns the size of the records.
    pub fn bytes(&self) -> usize {
        self.records.values().sum()
    }

    /// Returns whether the records should be compacted, although none has erased content.
    pub fn are_due(&self) -> bool {
        let is_due = are_too_many(&self.records) || (self.repaired && !self.damaged.is_empty());
        is_due && self.records.len() > 2 * self.refused_at
    }

    /// Returns whether a compaction can wait for the upload of unsent changes. A relay that refuses one needs the others one by one.
    pub fn may_await_upload(&self) -> bool {
        let deltas = self
            .records
            .iter()
            .filter(|it| !it.0.starts_with(record::SNAPSHOT));
        // The largest delta does not count. Merging an oversized paste with later edits would make them share its refusal.
        let sizes = deltas.map(|it| *it.1);
        let (bytes, largest) = sizes.fold((0, 0), |(sum, max), it| (sum + it, it.max(max)));
        !self.has_erased
            && self.records.len() <= RECORDS_PATIENT_MAX
            && bytes - largest <= UNSENT_BYTES_MAX
    }

    /// Replaces the known records with a snapshot. Returns whether that has committed. It briefly needs room for both.
    pub async fn compact(known: &RefCell<Self>, store: &Store, snapshot: Snapshot<'_>) -> bool {
        let (bytes, version) = (snapshot.bytes, &snapshot.version);
        let key: Rc<str> =
            record::key(Kind::Snapshot, &VersionVector::new(), version, &bytes).into();
        let record = snapshot.format.encode(Kind::Snapshot, &bytes);
        drop(bytes);
        let gone = known.borrow_mut().replace(&key, record.len(), version);
        let rewrite = if gone.has_erased {
            Rewrite::Erasure
        } else {
            Rewrite::Later
        };
        let written = store.write_best_effort(snapshot.name, rewrite, |changes| {
            let whole = gone.records.iter().map(|(old, size)| (old, Some(*size)));
            for (old, size) in whole.chain(gone.damaged.iter().map(|it| (it, None))) {
                changes.delete_record(old, size);
            }
            // If nothing has changed since the last snapshot, this one has the same key, so it comes after the deletions.
            changes.put_record(&key, &record, version);
            changes.set_metadata(&snapshot.metadata.0, snapshot.metadata.1);
            for (key, backup) in &snapshot.backups {
                match backup {
                    Some(bytes) => changes.put_record(key, bytes, &VersionVector::new()),
                    None => changes.delete_record(key, None),
                }
            }
            if gone.has_erased {
                changes.set_erased(false);
            }
        });
        drop(record);
        let is_written = written.await.is_ok();
        if !is_written {
            known.borrow_mut().roll_back(&key, gone);
        }
        is_written
    }

    /// Replaces the known records with one snapshot. Returns the records to delete.
    fn replace(&mut self, snapshot: &Rc<str>, size: usize, version: &VersionVector) -> Self {
        let mut gone = Self {
            records: std::mem::take(&mut self.records),
            has_erased: std::mem::take(&mut self.has_erased),
            ..Self::default()
        };
        self.records.insert(snapshot.clone(), size);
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
    fn roll_back(&mut self, snapshot: &Rc<str>, mut gone: Self) {
        self.records.remove(snapshot);
        self.records.append(&mut gone.records);
        self.damaged.extend(gone.damaged);
        self.has_erased |= gone.has_erased;
        self.refused_at = self.records.len();
    }
}

/// Returns the encoded deltas and snapshots among a document's records, for [`journal::extend`].
pub fn deltas(format: Format, records: &Records) -> Vec<&[u8]> {
    let mut deltas = Vec::new();
    for (_, bytes) in records {
        if let Ok((Kind::Delta | Kind::Snapshot, payload)) = format.decode(bytes) {
            deltas.push(payload);
        }
    }
    deltas
}

/// Begins a transaction that adds a document's stored deltas to its stored journal, ahead of their compaction. It reads and writes
/// atomically, so it keeps the versions that other tabs have named. A journal that cannot be read is left as it is.
pub fn extend_journal(store: &Store, name: &DocumentName, format: Format) -> Pending<Result<()>> {
    store.commit_now();
    let id = store.copy_of(name);
    store.database().update(move |view| {
        let (stored, copy) = (view.row(id.row(JOURNALS)), StoredCopy::read(view, &id));
        let (stored, mut changes) = (stored.filter(|_| view.is_complete()), Changes::default());
        if let Some(journal) = stored.and_then(|it| extended(format, &it.bytes(), &copy)) {
            changes.copy(&id).set_row(JOURNALS, Some((*journal).into()));
        }
        Ok(changes)
    })
}

fn extended(format: Format, stored: &[u8], copy: &StoredCopy) -> Option<Vec<u8>> {
    let (Kind::Journal, payload) = format.decode(stored).ok()? else {
        return None;
    };
    let loaded = loading::load(ReplicaId::new(0), &copy.records, &copy.head.version).ok();
    let loaded = loaded.filter(|it| it.format.is_none_or(|it| it == format))?;
    let journal = journal::load(payload, &deltas(format, &copy.records), &loaded.doc).ok()?;
    Some(format.encode(Kind::Journal, &journal.to_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_large_delta_does_not_force_a_compaction_of_unsent_commits() {
        let with = |sizes: &[usize]| KnownRecords {
            records: (sizes.iter().enumerate())
                .map(|(index, size)| (format!("d{index}").into(), *size))
                .collect(),
            ..KnownRecords::default()
        };
        assert!(with(&[20, 5 << 20, 20]).may_await_upload());
        assert!(!with(&[2 << 20, 5 << 20]).may_await_upload());
        assert!(!with(&vec![20; RECORDS_PATIENT_MAX + 1]).may_await_upload());
    }
}
