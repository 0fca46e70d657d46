//! The default backend: an append-only log in segment files, with a rebuildable index.
//!
//! All documents share one log. Each record points to its document's previous record, so a read follows the chain
//! from the newest record back to the *base*. A base is one record that holds a [checkpoint](Store::checkpoint) and
//! the deltas after it. Memory holds only those two positions and the version.
//!
//! Records are never overwritten, and only an unsynced end of the log is ever truncated. Compaction appends a
//! segment's live records again and deletes the segment once they are durable.

mod compaction;
mod contents;
mod disk;
mod documents;
mod frame;
mod full_disk;
mod head;
mod index;
#[cfg(test)]
mod power_cut;
mod purge;
mod read_range;
mod recover;
mod segments;
#[cfg(any(test, feature = "simulation"))]
pub(crate) mod simulated;
mod sled_table;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use driftwood_crdt::{Delta as Change, Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord};

use self::compaction::Index;
use self::contents::Contents;
use self::disk::{Disk, Folder};
use self::documents::{Documents, Entry, State};
use self::frame::{Delta, OwnerRecord, Payload, Record};
use self::head::{Binding, Purged};
use self::index::Table;
use self::recover::{Indexed, recover};
use self::segments::{Log, Thresholds};
use self::sled_table::SledTable;
use crate::base::error::StoreError;
use crate::base::folder::{self, FolderLock, INDEX, Kind};
use crate::base::lock;
use crate::checkpoint::job::Compaction;
use crate::checkpoint::missing::MissingDeltas;
use crate::checkpoint::{ENCRYPTED, StoredDelta};
use crate::store::{Owner, Store, StoreOptions, Stored};

/// Free space is checked after this many bytes, and after each flush.
const SPACE_CHECK_BYTES: u64 = 4 << 20;

/// The space reserved for a record in addition to its delta.
const RECORD_BYTES_MORE: usize = 1024;

/// A [`Store`] that keeps an append-only log in a folder. Only one process can have it open.
pub struct LogStore {
    log: Log,
    documents: RwLock<Documents>,
    owners: Mutex<BTreeMap<(u32, u64), Indexed<Binding>>>,
    marks: Mutex<BTreeMap<PurgeId, Indexed<Purged>>>,
    /// The internal numbers (IDs) of purged documents. These numbers are never reused.
    gone: Mutex<BTreeSet<u32>>,
    due: Mutex<BTreeSet<DocumentName>>,
    /// The on-disk index. Its lock is also the maintenance lock: it serializes checkpoints and compaction, which
    /// hold whole documents in memory.
    index: Mutex<Index>,
    /// The log position up to which the index is current.
    indexed: AtomicU64,
    /// Whether the index needs an update although the log may not have grown, because a document was marked corrupt.
    stale: AtomicBool,
    /// After compaction finds no segment to compact, it is not retried until the log reaches this length.
    gave_up: AtomicU64,
    /// The bytes that may still be written before free space is checked again.
    room: AtomicU64,
    free_bytes_min: u64,
    sizes: Thresholds,
    hold: Option<FolderLock>,
}

impl LogStore {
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
        folder::make_or_check(path, Kind::Log)?;
        let hold = folder::lock(path, options.lock_wait)?;
        if options.raises_format {
            hold.raise_format(Kind::Log)?;
        }
        let disk = Box::new(Folder::open(path)?);
        let table = Box::new(SledTable::new(&path.join(INDEX)));
        let free_bytes_min = options.free_bytes_min;
        Self::on(
            disk,
            table,
            Thresholds::default(),
            free_bytes_min,
            Some(hold),
        )
    }

    fn on(
        disk: Box<dyn Disk>,
        mut table: Box<dyn Table>,
        sizes: Thresholds,
        free_bytes_min: u64,
        hold: Option<FolderLock>,
    ) -> Result<Self, StoreError> {
        let found = recover(&*disk, &mut *table)?;
        let mut documents = Documents::default();
        let mut doubtful = Vec::new();
        let mut due = BTreeSet::new();
        for (number, found) in found.documents {
            documents.last = number;
            let doubt = found.is_damaged() || found.head.damaged;
            let Some(name) = found.name else {
                // A log without a name cannot be assigned to a document. Peers and clients upload the document again.
                tracing::error!(number, "document name is missing; skipping its log");
                continue;
            };
            if found.head.is_due() {
                due.insert(name.clone());
            }
            let mut state = State {
                head: found.head,
                damaged: None,
                indexed: found.indexed,
                changed: found.changed,
                gone: false,
            };
            if std::mem::take(&mut state.head.damaged) {
                state.changed = true;
            }
            let entry = documents.add(number, name, state);
            doubtful.extend(doubt.then_some(entry));
        }
        let gone = found.gone.last().copied().unwrap_or(0);
        documents.last = documents.last.max(gone);
        let log = Log::open(
            disk,
            sizes.clone(),
            found.segments,
            found.active_segment,
            found.end,
        )?;
        let indexed = found.meta.as_ref().map_or(0, |meta| meta.upto);
        let store = Self {
            log,
            documents: RwLock::new(documents),
            owners: Mutex::new(found.owners),
            marks: Mutex::new(found.marks),
            gone: Mutex::new(found.gone),
            due: Mutex::new(due),
            index: Mutex::new(Index::new(table, found.meta)),
            indexed: AtomicU64::new(indexed),
            stale: AtomicBool::new(false),
            gave_up: AtomicU64::new(0),
            room: AtomicU64::new(0),
            free_bytes_min,
            sizes,
            hold,
        };
        for entry in doubtful {
            match store.contents(&entry) {
                Ok(contents) => store.merge_recovered(&entry, contents)?,
                // The document is now marked corrupt, and later reads report the error.
                Err(StoreError::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(store)
    }

    /// Handles a document log that was corrupt and has become readable again. If the document was given a new log in the
    /// meantime, appends the recovered deltas to the new log.
    fn merge_recovered(&self, entry: &Entry, contents: Contents) -> Result<(), StoreError> {
        let Some(current) = self.entry(&entry.name) else {
            return Ok(());
        };
        if current.number == entry.number || !current.is_intact() {
            return Ok(());
        }
        for delta in MissingDeltas::of(&VersionVector::new(), usize::MAX, contents.pieces) {
            let held = lock(&current.state).head.version.clone();
            let (from, to) = Change::span(&delta).unwrap_or_default();
            if held.includes(&from) && !held.includes(&to) {
                self.append(&entry.name, &delta, &to)?;
            }
        }
        Ok(())
    }

    fn entry(&self, document: &DocumentName) -> Option<Arc<Entry>> {
        let documents = read(&self.documents);
        documents.by_name.get(document).map(Arc::clone)
    }

    /// Returns the document's entry. Creates one with an empty log if the document is unknown or corrupt.
    fn intact_or_new(&self, document: &DocumentName) -> Arc<Entry> {
        if let Some(entry) = self.entry(document).filter(|entry| entry.is_intact()) {
            return entry;
        }
        let mut documents = (self.documents.write()).unwrap_or_else(PoisonError::into_inner);
        let known = documents.by_name.get(document);
        if let Some(entry) = known.filter(|entry| entry.is_intact()) {
            return Arc::clone(entry);
        }
        if known.is_some() {
            tracing::warn!(
                document = document.as_str(),
                "starting a new log for a damaged document"
            );
        }
        let number = documents.last + 1;
        documents.add(number, document.clone(), State::default())
    }

    /// Checks that `free_bytes_min` remain after writing `bytes`.
    fn reserve_space(&self, bytes: usize, free_bytes_min: u64) -> Result<(), StoreError> {
        let needed = bytes as u64;
        let take = |room: u64| room.checked_sub(needed);
        let order = Ordering::Relaxed;
        if self.room.try_update(order, order, take).is_ok() {
            return Ok(());
        }
        let available = self.log.disk().available_bytes()?;
        let spare = available.saturating_sub(free_bytes_min);
        take(spare).ok_or(StoreError::Full)?;
        let rest = available.saturating_sub(self.free_bytes_min.saturating_add(needed));
        self.room.store(rest.min(SPACE_CHECK_BYTES), order);
        Ok(())
    }

    /// Marks the document as corrupt.
    fn damaged(&self, entry: &Entry, reason: &'static str) -> StoreError {
        let document = entry.name.clone();
        tracing::error!(document = document.as_str(), reason, "document is damaged");
        let mut state = lock(&entry.state);
        state.damaged = Some(reason);
        state.head.damaged = true;
        state.changed = true;
        drop(state);
        self.stale.store(true, Ordering::Relaxed);
        let current = self.entry(&document);
        if current.is_none_or(|current| current.number == entry.number) {
            lock(&self.due).remove(&document);
        }
        StoreError::Corrupt { document, reason }
    }

    /// Returns the number and the size of the records that a document's next checkpoint could merge. Returns `None` if the document
    /// is unknown, or that checkpoint has erased content to remove.
    pub fn unmerged(&self, document: &DocumentName) -> Option<(u64, u64)> {
        let entry = self.entry(document)?;
        let head = &lock(&entry.state).head;
        (head.erasing == 0).then(|| (head.deltas(), head.bytes))
    }

    fn merge_log(&self, document: &DocumentName, compaction: Compaction) -> Result<(), StoreError> {
        let _alone = lock(&self.index);
        lock(&self.due).remove(document);
        let Some(entry) = self.entry(document) else {
            return Ok(());
        };
        self.merge(&entry, compaction)?;
        // Appends during the merge may have marked the document as due, based on its size before the merge.
        let state = lock(&entry.state);
        if !state.head.is_due() {
            lock(&self.due).remove(document);
        }
        drop(state);
        if entry.is_discarded() {
            self.reclaim()?;
        }
        Ok(())
    }
}

fn read<T>(shared: &RwLock<T>) -> std::sync::RwLockReadGuard<'_, T> {
    shared.read().unwrap_or_else(PoisonError::into_inner)
}

impl Store for LogStore {
    fn documents(&self) -> Result<Vec<Stored>, StoreError> {
        let documents = read(&self.documents);
        let all = documents.by_name.values();
        Ok(all.map(|entry| documents.stored(entry)).collect())
    }

    fn document(&self, name: &DocumentName) -> Result<Option<Stored>, StoreError> {
        let documents = read(&self.documents);
        let entry = documents.by_name.get(name);
        Ok(entry.map(|entry| documents.stored(entry)))
    }

    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>, StoreError> {
        let documents = read(&self.documents);
        let from = (Bound::Included(from), Bound::Unbounded);
        let all = documents.by_name.range::<str, _>(from);
        Ok(all.map(|(name, _)| name.clone()).take(max).collect())
    }

    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>, StoreError> {
        let Some(entry) = self.entry(document) else {
            return Ok(None);
        };
        let state = lock(&entry.state);
        state.check(document)?;
        Ok(Some(state.head.version.clone()))
    }

    fn append(
        &self,
        document: &DocumentName,
        delta: &[u8],
        to: &VersionVector,
    ) -> Result<(), StoreError> {
        self.reserve_for_delta(document, delta.len(), to)?;
        let entry = self.intact_or_new(document);
        let mut state = lock(&entry.state);
        let head = &mut state.head;
        let at = head.last + 1;
        let record = Record {
            document: entry.number,
            payload: Payload::Delta(Delta {
                name: (at == 1).then(|| document.clone()),
                at,
                before: (at > 1).then_some(head.last_place),
                piece: StoredDelta {
                    to: version_diff(to, &head.version),
                    bytes: delta.into(),
                },
            }),
        };
        let (place, _) = self.log.append(&record)?;
        let Payload::Delta(delta) = &record.payload else {
            unreachable!("the record was built with this payload above");
        };
        head.append(place, delta);
        let due = head.is_due();
        state.changed = true;
        drop(state);
        if due {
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
        // The owner of a stored document's replica may use the reserve, because its delta may be a discard.
        let share = self.entry(document).map_or(1, |_| compaction::FREE_SHARE);
        self.reserve_space(
            principal.len() + RECORD_BYTES_MORE,
            self.free_bytes_min / share,
        )?;
        let entry = self.intact_or_new(document);
        let mut owners = lock(&self.owners);
        let key = (entry.number, replica.get());
        if owners.contains_key(&key) {
            return Ok(());
        }
        let (place, _) = self.log.append(&Record {
            document: entry.number,
            payload: Payload::Owner(OwnerRecord {
                name: document.clone(),
                replica,
                principal: principal.to_owned(),
            }),
        })?;
        let binding = Binding {
            principal: principal.into(),
            place,
        };
        owners.insert(
            key,
            Indexed {
                it: binding,
                indexed: None,
                changed: true,
            },
        );
        drop(owners);
        lock(&entry.state).changed = true;
        Ok(())
    }

    fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        let documents = read(&self.documents);
        let owners = lock(&self.owners);
        let owner = |((number, replica), bound): (&(u32, u64), &Indexed<Binding>)| {
            let entry = documents.by_number.get(number)?;
            Some(Owner {
                document: entry.name.clone(),
                replica: ReplicaId::new(*replica),
                principal: Arc::clone(&bound.it.principal),
            })
        };
        let mut owners: Vec<Owner> = owners.iter().filter_map(owner).collect();
        owners.sort();
        Ok(owners)
    }

    fn owners_of(&self, document: &DocumentName) -> Result<Vec<Owner>, StoreError> {
        let Some(number) = read(&self.documents)
            .by_name
            .get(document)
            .map(|it| it.number)
        else {
            return Ok(Vec::new());
        };
        let owners = lock(&self.owners);
        let bound = owners.range((number, 0)..=(number, u64::MAX));
        let owners = bound.map(|(&(_, replica), bound)| Owner {
            document: document.clone(),
            replica: ReplicaId::new(replica),
            principal: Arc::clone(&bound.it.principal),
        });
        Ok(owners.collect())
    }

    fn flush(&self) -> Result<(), StoreError> {
        // Check free space at the next write: other processes may fill the disk, and a failed write is fatal.
        self.room.store(0, Ordering::Relaxed);
        self.log.flush()?;
        self.check_place()
    }

    fn check_place(&self) -> Result<(), StoreError> {
        self.hold.as_ref().map_or(Ok(()), FolderLock::check)
    }

    fn begins_anew(&self) -> bool {
        true
    }

    fn mark(&self, mark: &PurgeRecord) -> Result<(), StoreError> {
        self.add_mark(mark)
    }

    fn marks(&self) -> Result<Vec<PurgeRecord>, StoreError> {
        let marks = lock(&self.marks);
        Ok(marks.values().map(|it| it.it.marked.mark.clone()).collect())
    }

    fn purge(&self, ids: &BTreeSet<PurgeId>) -> Result<(), StoreError> {
        self.remove_documents(ids)
    }

    fn scrub(&self) -> Result<bool, StoreError> {
        let mut index = lock(&self.index);
        self.scrub_purged(&mut index)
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
        let _reading = read(&entry.gate);
        let contents = self.contents_beyond(&entry, version)?;
        Ok(MissingDeltas::of(version, bytes_max, contents.pieces))
    }

    fn merged(&self, document: &DocumentName) -> Result<Doc, StoreError> {
        let Some(entry) = self.entry(document) else {
            return Ok(crate::checkpoint::empty_document());
        };
        let contents = {
            let _reading = read(&entry.gate);
            self.contents(&entry)?
        };
        let deltas = contents.pieces.iter().map(|piece| &*piece.bytes);
        crate::checkpoint::document(deltas).map_err(|reason| match reason {
            ENCRYPTED => StoreError::Corrupt {
                document: document.clone(),
                reason,
            },
            _ => self.damaged(&entry, reason),
        })
    }

    fn due(&self) -> Vec<DocumentName> {
        lock(&self.due).iter().cloned().collect()
    }

    fn checkpoint(&self, document: &DocumentName) -> Result<(), StoreError> {
        self.merge_log(document, Compaction::Routine)
    }

    fn compact(&self, document: &DocumentName) -> Result<(), StoreError> {
        self.merge_log(document, Compaction::Full)
    }

    fn is_untidy(&self) -> bool {
        let end = self.log.end();
        !self.unscrubbed().is_empty()
            || end - self.indexed.load(Ordering::Relaxed) > self.sizes.index_step
            || end >= self.gave_up.load(Ordering::Relaxed) && self.log.is_untidy()
    }

    fn tidy(&self) -> Result<(), StoreError> {
        let mut index = lock(&self.index);
        self.scrub_purged(&mut index)?;
        self.compact_segments()?;
        if self.log.end() - self.indexed.load(Ordering::Relaxed) > self.sizes.index_step {
            self.write_index(&mut index)?;
        }
        Ok(())
    }
}

/// Returns the version vector entries of `to` that are ahead of `held`, or all of `to` if none is ahead.
fn version_diff(to: &VersionVector, held: &VersionVector) -> VersionVector {
    let news = |(replica, seq): &(ReplicaId, u64)| held.get(*replica) < *seq;
    let news: VersionVector = to.iter().filter(news).collect();
    if news.is_empty() { to.clone() } else { news }
}

impl Drop for LogStore {
    fn drop(&mut self) {
        if self.check_place().is_err() {
            return;
        }
        // Updating the index only speeds up the next start. Acknowledged changes are durable without it.
        let mut index = lock(&self.index);
        let behind = self.log.end() > self.indexed.load(Ordering::Relaxed);
        if (behind || self.stale.load(Ordering::Relaxed))
            && let Err(error) = self.write_index(&mut index)
        {
            tracing::warn!(%error, "cannot update the index; the next start replays the log");
        }
    }
}
