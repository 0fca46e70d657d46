//! The redb backend.
//!
//! Appends are buffered in memory, and each flush is one transaction. The tables are `names` (number → name),
//! `records` (number, position → delta), `states` (number → checkpoint), `heads` (number → metadata), `owners`,
//! `marks` (purge records) and `gone`. An entry in `gone` means that the file must be rewritten, because free pages
//! still hold purged data. Each value has its own checksum, because redb verifies its checksums only after a crash.

#[cfg(test)]
mod power_cut;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::deletion::is_discarded;
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord};

use self::tables::{Head, Merged, Tables};
use crate::base::error::StoreError;
use crate::base::folder::{self, FolderLock, Kind};
use crate::base::lock;
use crate::base::space;
use crate::checkpoint::job::Compaction;
use crate::checkpoint::missing::MissingDeltas;
use crate::checkpoint::record_bytes;
use crate::checkpoint::{StoredDelta, forces_checkpoint, is_due};
use crate::store::{Owner, Store, StoreOptions, Stored, check_intact};

/// The database's file.
const FILE: &str = "documents.redb";

/// Free space is checked after this many bytes, and after each flush.
const SPACE_CHECK_BYTES: u64 = 4 << 20;

/// The extra disk space reserved per write, because redb rewrites whole B-tree pages even for a small record.
const WRITE_BYTES_MORE: u64 = 16 << 10;

/// A [`Store`] backed by a redb database in a folder. Only one process can have it open.
pub struct RedbStore {
    tables: RwLock<Tables>,
    documents: RwLock<BTreeMap<DocumentName, Arc<Entry>>>,
    /// The highest document number assigned so far.
    last: AtomicU32,
    owners: Mutex<Owners>,
    marks: Mutex<Marks>,
    due: Mutex<BTreeSet<DocumentName>>,
    /// The documents with changes to write at the next flush.
    unwritten: Mutex<BTreeMap<u32, Arc<Entry>>>,
    /// Serializes write transactions.
    writing: Mutex<()>,
    /// Held during a checkpoint, so that the stored state does not change between reading and replacing it.
    merging: Mutex<()>,
    room: Mutex<u64>,
    /// The folder, and the free bytes to reserve on its disk.
    place: Option<(PathBuf, u64)>,
    hold: Option<FolderLock>,
}

#[derive(Default)]
struct Owners {
    all: BTreeSet<Owner>,
    unwritten: Vec<Owner>,
}

#[derive(Default)]
struct Marks {
    all: BTreeMap<PurgeId, PurgeRecord>,
    unwritten: BTreeSet<PurgeId>,
}

struct Entry {
    number: u32,
    name: DocumentName,
    state: Mutex<State>,
}

impl Entry {
    fn stored(&self) -> Stored {
        let state = lock(&self.state);
        Stored {
            name: self.name.clone(),
            version: state.head.version.clone(),
            bytes: state.head.bytes + state.head.state_bytes,
            damaged: state.damaged.is_some(),
            healing: false,
        }
    }
}

#[derive(Default)]
struct State {
    head: Head,
    /// The newest records, up to `head.last`, which are buffered in memory until the next flush.
    waiting: Vec<StoredDelta>,
    damaged: Option<&'static str>,
    /// Whether the document was purged.
    gone: bool,
}

impl State {
    fn check(&self, document: &DocumentName) -> Result<(), StoreError> {
        check_intact(self.damaged, document)
    }

    /// The number of the last record that has been written to the database.
    fn written(&self) -> u64 {
        self.head.last - self.waiting.len() as u64
    }

    fn is_due(&self) -> bool {
        let Head {
            last,
            state,
            bytes,
            state_bytes,
            erasing,
            ..
        } = self.head;
        erasing > state || is_due(last - state, bytes, state_bytes)
    }
}

impl RedbStore {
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
        folder::make_or_check(path, Kind::Redb)?;
        let hold = folder::lock(path, options.lock_wait)?;
        if options.raises_format {
            hold.raise_format(Kind::Redb)?;
        }
        let damaged = |reason| StoreError::Damaged {
            path: path.to_owned(),
            reason,
        };
        // redb asserts on the contents of its file, so corruption can cause a panic.
        let opened = std::panic::catch_unwind(|| Tables::open(&path.join(FILE)));
        let tables = match opened {
            Ok(Err(StoreError::Engine(reason))) => return Err(damaged(reason)),
            Ok(opened) => opened?,
            Err(_panic) => return Err(damaged("the engine cannot read its file".into())),
        };
        crate::base::files::sync_folder(path)?;
        let place = (path.to_owned(), options.free_bytes_min);
        Self::on(tables, Some(place), Some(hold))
    }

    fn on(
        tables: Tables,
        place: Option<(PathBuf, u64)>,
        hold: Option<FolderLock>,
    ) -> Result<Self, StoreError> {
        let mut documents = BTreeMap::new();
        let mut due = BTreeSet::new();
        let mut names = BTreeMap::new();
        for (number, name, head) in tables.documents()? {
            let state = State {
                damaged: head.is_none().then_some("its metadata is damaged"),
                head: head.unwrap_or_default(),
                waiting: Vec::new(),
                gone: false,
            };
            if state.is_due() && state.damaged.is_none() {
                due.insert(name.clone());
            }
            names.insert(number, name.clone());
            let entry = Entry {
                number,
                name: name.clone(),
                state: Mutex::new(state),
            };
            documents.insert(name, Arc::new(entry));
        }
        let all = tables.owners(&names)?;
        let marks = Marks {
            all: tables.marks()?,
            ..Marks::default()
        };
        let last = names.last_key_value().map_or(0, |(&number, _)| number);
        Ok(Self {
            tables: RwLock::new(tables),
            marks: Mutex::new(marks),
            documents: RwLock::new(documents),
            last: AtomicU32::new(last),
            owners: Mutex::new(Owners {
                all,
                unwritten: Vec::new(),
            }),
            due: Mutex::new(due),
            unwritten: Mutex::default(),
            merging: Mutex::default(),
            writing: Mutex::default(),
            room: Mutex::new(0),
            place,
            hold,
        })
    }

    fn tables(&self) -> RwLockReadGuard<'_, Tables> {
        self.tables.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn entry(&self, document: &DocumentName) -> Option<Arc<Entry>> {
        let documents = self.documents.read();
        let documents = documents.unwrap_or_else(PoisonError::into_inner);
        documents.get(document).map(Arc::clone)
    }

    fn entry_or_new(&self, document: &DocumentName) -> Arc<Entry> {
        if let Some(entry) = self.entry(document) {
            return entry;
        }
        let documents = self.documents.write();
        let mut documents = documents.unwrap_or_else(PoisonError::into_inner);
        if let Some(entry) = documents.get(document) {
            return Arc::clone(entry);
        }
        let entry = Arc::new(Entry {
            // The `documents` lock is held, so relaxed ordering is enough.
            number: self.last.fetch_add(1, Ordering::Relaxed) + 1,
            name: document.clone(),
            state: Mutex::default(),
        });
        documents.insert(document.clone(), Arc::clone(&entry));
        entry
    }

    fn reserve_space(&self, bytes: usize) -> Result<(), StoreError> {
        let Some((path, free_bytes_min)) = &self.place else {
            return Ok(());
        };
        let needed = bytes as u64 * 2 + WRITE_BYTES_MORE;
        let mut room = lock(&self.room);
        if *room < needed {
            let available = folder::available_bytes(path)?;
            *room = available.saturating_sub(*free_bytes_min);
            *room = (*room).min(SPACE_CHECK_BYTES.max(needed));
        }
        *room = room.checked_sub(needed).ok_or(StoreError::Full)?;
        Ok(())
    }

    /// Like [`Self::reserve_space`], but a write that `frees` space may use the reserve.
    fn reserve_space_or(&self, bytes: usize, frees: impl Fn() -> bool) -> Result<(), StoreError> {
        match (self.reserve_space(bytes), &self.place) {
            (Err(StoreError::Full), Some((path, free_bytes_min))) if frees() => {
                // redb grows its file in large steps, so a quarter of the reserve stays.
                let needed = bytes as u64 * 2 + WRITE_BYTES_MORE + free_bytes_min / 4;
                let fits = folder::available_bytes(path)? >= needed;
                fits.then_some(()).ok_or(StoreError::Full)
            }
            (reserved, _) => reserved,
        }
    }

    fn damaged(&self, entry: &Entry, reason: &'static str) -> StoreError {
        let document = entry.name.clone();
        tracing::error!(document = document.as_str(), reason, "document is damaged");
        lock(&entry.state).damaged = Some(reason);
        lock(&self.due).remove(&document);
        StoreError::Corrupt { document, reason }
    }

    /// Returns the checkpoint, the stored records and the buffered records, in order.
    fn pieces(&self, entry: &Entry) -> Result<Vec<StoredDelta>, StoreError> {
        let (waiting, written) = {
            let state = lock(&entry.state);
            state.check(&entry.name)?;
            (state.waiting.clone(), state.written())
        };
        let mut pieces = (self.tables().pieces(entry.number, written)?)
            .map_err(|reason| self.damaged(entry, reason))?;
        pieces.extend(waiting);
        Ok(pieces)
    }

    /// Commits the buffered records and an optional checkpoint. The caller holds the write lock.
    fn write(&self, besides: Option<(&Entry, &Merged)>) -> Result<(), StoreError> {
        let entries = std::mem::take(&mut *lock(&self.unwritten));
        let owners = std::mem::take(&mut lock(&self.owners).unwritten);
        let marks = {
            let mut marks = lock(&self.marks);
            let unwritten = std::mem::take(&mut marks.unwritten);
            let marks = unwritten.iter().filter_map(|id| marks.all.get(id));
            marks.cloned().collect::<Vec<_>>()
        };
        if entries.is_empty() && owners.is_empty() && marks.is_empty() {
            return Ok(());
        }
        let mut counts = Vec::new();
        let mut change = self.tables().change()?;
        for mark in &marks {
            change.mark(mark)?;
        }
        let is_gone = |entry: &Entry| lock(&entry.state).gone;
        let entries: Vec<_> = entries.into_values().filter(|it| !is_gone(it)).collect();
        for entry in &entries {
            let state = lock(&entry.state);
            counts.push(state.waiting.len());
            let (waiting, head) = (state.waiting.clone(), state.head.clone());
            let first = state.written() + 1;
            drop(state);
            change.document(entry.number, &entry.name, &head)?;
            for (at, piece) in waiting.iter().enumerate() {
                change.record(entry.number, first + at as u64, piece)?;
            }
        }
        for owner in &owners {
            if let Some(entry) = self.entry(&owner.document) {
                change.owner(entry.number, owner)?;
            }
        }
        if let Some((entry, merged)) = besides.filter(|(entry, _)| !is_gone(entry)) {
            change.state(entry.number, merged)?;
        }
        change.commit()?;
        for (entry, count) in entries.iter().zip(counts) {
            lock(&entry.state).waiting.drain(..count);
        }
        Ok(())
    }

    fn merge_log(&self, document: &DocumentName, compaction: Compaction) -> Result<(), StoreError> {
        let _one_at_a_time = lock(&self.merging);
        lock(&self.due).remove(document);
        let Some(entry) = self.entry(document) else {
            return Ok(());
        };
        self.flush()?;
        let (old, written) = {
            let state = lock(&entry.state);
            state.check(document)?;
            (state.head.state, state.written())
        };
        let mut pieces = (self.tables().pieces(entry.number, written)?)
            .map_err(|reason| self.damaged(&entry, reason))?;
        let deltas = pieces.iter().skip(usize::from(old > 0));
        let upto =
            written.saturating_sub(compaction.tail(deltas.map(|piece| &*piece.bytes)) as u64);
        if upto <= old && !compaction.shrinks(pieces.first()) {
            return Ok(());
        }
        let count = usize::from(old > 0) + (upto - old) as usize;
        pieces.truncate(count);
        let deltas = &pieces[usize::from(old > 0)..];
        let merged_bytes: u64 = deltas.iter().map(|piece| record_bytes(&piece.bytes)).sum();
        let state = compaction
            .merge(pieces.iter().map(|piece| &*piece.bytes))
            .map_err(|reason| self.damaged(&entry, reason))?;
        self.reserve_space_or(state.bytes.len(), || is_discarded(&state.to))?;

        // Give up if another checkpoint of this document was written in the meantime.
        let _alone = lock(&self.writing);
        {
            let mut now = lock(&entry.state);
            if now.head.state != old {
                return Ok(());
            }
            now.head.state = upto;
            now.head.state_bytes = record_bytes(&state.bytes);
            now.head.bytes = now.head.bytes.saturating_sub(merged_bytes);
        }
        lock(&self.unwritten).insert(entry.number, Arc::clone(&entry));
        let merged = Merged { old, upto, state };
        self.write(Some((&entry, &merged)))
    }
}

impl Store for RedbStore {
    fn documents(&self) -> Result<Vec<Stored>, StoreError> {
        let documents = self.documents.read();
        let documents = documents.unwrap_or_else(PoisonError::into_inner);
        Ok(documents.values().map(|it| it.stored()).collect())
    }

    fn document(&self, name: &DocumentName) -> Result<Option<Stored>, StoreError> {
        let documents = self.documents.read();
        let documents = documents.unwrap_or_else(PoisonError::into_inner);
        Ok(documents.get(name).map(|it| it.stored()))
    }

    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>, StoreError> {
        let documents = self.documents.read();
        let documents = documents.unwrap_or_else(PoisonError::into_inner);
        let following = documents.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        Ok(following.map(|it| it.0.clone()).take(max).collect())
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
        self.reserve_space_or(delta.len(), || {
            let stored = self.document(document).ok().flatten();
            stored.is_some_and(|it| space::is_discard((&it.version, it.bytes), to, delta.len()))
        })?;
        let entry = self.entry_or_new(document);
        let mut state = lock(&entry.state);
        state.check(document)?;
        state.head.last += 1;
        state.head.bytes += record_bytes(delta);
        state.head.version.merge(to);
        if forces_checkpoint(state.head.last, delta) {
            state.head.erasing = state.head.last;
        }
        state.waiting.push(StoredDelta {
            to: to.clone(),
            bytes: delta.into(),
        });
        let due = state.is_due();
        drop(state);
        lock(&self.unwritten).insert(entry.number, entry);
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
        self.reserve_space_or(principal.len(), || self.entry(document).is_some())?;
        let entry = self.entry_or_new(document);
        let mut owners = lock(&self.owners);
        let first = |name: &str| Owner {
            document: document.clone(),
            replica,
            principal: name.into(),
        };
        let mut of_replica = owners.all.range(first("")..);
        let bound = of_replica.next();
        if bound.is_some_and(|it| it.document == *document && it.replica == replica) {
            return Ok(());
        }
        owners.all.insert(first(principal));
        owners.unwritten.push(first(principal));
        drop(owners);
        lock(&self.unwritten).insert(entry.number, entry);
        Ok(())
    }

    fn owners(&self) -> Result<Vec<Owner>, StoreError> {
        Ok(lock(&self.owners).all.iter().cloned().collect())
    }

    fn owners_of(&self, document: &DocumentName) -> Result<Vec<Owner>, StoreError> {
        let first = Owner {
            document: document.clone(),
            replica: ReplicaId::new(0),
            principal: "".into(),
        };
        let owners = lock(&self.owners);
        let own = owners
            .all
            .range(first..)
            .take_while(|it| it.document == *document);
        Ok(own.cloned().collect())
    }

    fn mark(&self, mark: &PurgeRecord) -> Result<(), StoreError> {
        let mut marks = lock(&self.marks);
        marks.unwritten.insert(mark.id);
        marks.all.insert(mark.id, mark.clone());
        Ok(())
    }

    fn marks(&self) -> Result<Vec<PurgeRecord>, StoreError> {
        Ok(lock(&self.marks).all.values().cloned().collect())
    }

    fn purge(&self, ids: &BTreeSet<PurgeId>) -> Result<(), StoreError> {
        let _alone = lock(&self.writing);
        self.write(None)?;
        let meant = |document: &DocumentName| ids.contains(&PurgeId::of(document));
        let documents = self.documents.write();
        let mut documents = documents.unwrap_or_else(PoisonError::into_inner);
        let gone = documents.values().filter(|entry| meant(&entry.name));
        let gone: Vec<Arc<Entry>> = gone.map(Arc::clone).collect();
        documents.retain(|name, _| !meant(name));
        drop(documents);
        if gone.is_empty() {
            return Ok(());
        }
        let mut change = self.tables().change()?;
        for entry in gone {
            lock(&entry.state).gone = true;
            lock(&self.due).remove(&entry.name);
            lock(&self.owners)
                .all
                .retain(|it| it.document != entry.name);
            change.purge(entry.number)?;
        }
        change.commit()
    }

    fn scrub(&self) -> Result<bool, StoreError> {
        let Some((folder, _)) = &self.place else {
            return Ok(true);
        };
        let _alone = lock(&self.writing);
        if !self.tables().needs_rewrite()? {
            return Ok(true);
        }
        let tables = self.tables().rewrite(&folder.join(FILE))?;
        *self.tables.write().unwrap_or_else(PoisonError::into_inner) = tables;
        Ok(true)
    }

    fn tidy(&self) -> Result<(), StoreError> {
        // Finish removing purged data from the file, in case the process stopped in the middle of that.
        self.scrub().map(drop)
    }

    fn flush(&self) -> Result<(), StoreError> {
        let _alone = lock(&self.writing);
        // Check free space at the next write: other processes may fill the disk, and a failed write is fatal.
        *lock(&self.room) = 0;
        self.write(None)?;
        self.check_place()
    }

    fn check_place(&self) -> Result<(), StoreError> {
        self.hold.as_ref().map_or(Ok(()), FolderLock::check)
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
        Ok(MissingDeltas::of(version, bytes_max, self.pieces(&entry)?))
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
}

impl Drop for RedbStore {
    fn drop(&mut self) {
        // Try to keep unflushed appends, as the other backends do.
        if let Err(error) = self.flush() {
            tracing::warn!(%error, "final flush failed; unacknowledged changes were not stored");
        }
    }
}
