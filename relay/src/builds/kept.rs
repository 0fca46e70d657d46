//! Built documents that stay in memory for a short time, so that the next HTTP write or version costs only its change.
//!
//! A document is taken out while it is used, so each has one user at a time. The store stays the source of truth: a document is used
//! only if the store has all of its changes.
//!
//! Kept documents have a share of `--memory` to themselves, and borrow what running builds leave of theirs. A build takes that back
//! when it states its real need with [`Kept::occupy`].

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_crdt::{Delta, Doc};
use driftwood_net::clock::monotonic;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentName, PurgeId, deletion};

use super::{BUILD_FACTOR, BuildError, Builds, Needs, Reservation, merge};

const DOCUMENTS_MAX: usize = 256;
const IDLE_MAX: Duration = Duration::from_secs(120);

/// A document is built anew if the changes that it lacks have more than this decoded size, plus a quarter of its own.
const NEWS_BYTES: u64 = 256 << 10;

/// A document with an upper bound on its decoded size.
pub(crate) struct Merged {
    pub(crate) doc: Doc,
    pub(crate) decoded_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// The merged log.
    Present,
    /// The newest version of the history with this checksum.
    Recorded(u32),
    /// The accepted changes of a document with rules. The store may lack the newest.
    Judged,
    /// The merged log, and an HTTP write that the rules may still refuse.
    Unconfirmed,
}

struct Entry {
    key: (PurgeId, State),
    merged: Merged,
    since: Duration,
}

pub(crate) struct Kept {
    /// The least recently used entry comes first.
    entries: Mutex<VecDeque<Entry>>,
    /// A sixteenth of `--memory`.
    share: u64,
    /// The memory that running builds occupy.
    occupied: AtomicU64,
}

/// Memory that kept documents leave to a running build until this is dropped.
pub(super) struct Occupied {
    kept: Arc<Kept>,
    bytes: u64,
}

impl Occupied {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for Occupied {
    fn drop(&mut self) {
        self.kept.occupied.fetch_sub(self.bytes, Ordering::Relaxed);
        self.kept.evict();
    }
}

impl Kept {
    pub(super) fn new(memory: u64) -> Self {
        Self {
            entries: Mutex::default(),
            share: memory / 16,
            occupied: AtomicU64::new(0),
        }
    }

    /// Drops the documents that do not fit beside a build of `bytes`.
    pub(super) fn occupy(self: &Arc<Self>, bytes: u64) -> Occupied {
        self.occupied.fetch_add(bytes, Ordering::Relaxed);
        self.evict();
        let kept = Arc::clone(self);
        Occupied { kept, bytes }
    }

    /// Drops the least recently used documents until the rest fit. Several documents borrow only the quarter of `--memory` that
    /// builds share. A single one borrows the 9/16 of a build that runs alone, so every document that accepts writes can be kept.
    fn evict(&self) {
        let (mut entries, mut evicted) = (self.entries(), Vec::new());
        let occupied = self.occupied.load(Ordering::Relaxed);
        loop {
            let sizes = (entries.iter()).map(|it| it.merged.decoded_bytes * BUILD_FACTOR);
            let (total, largest) = (sizes.clone().sum::<u64>(), sizes.max().unwrap_or(0));
            let borrowed = if total - largest <= self.share { 9 } else { 4 };
            if total <= self.share + (borrowed * self.share).saturating_sub(occupied) {
                break;
            }
            evicted.extend(entries.pop_front());
        }
        // Freeing a large document takes too long to hold the lock.
        drop(entries);
    }

    fn decoded_bytes(&self, name: &DocumentName, state: State) -> Option<u64> {
        let (key, entries) = ((PurgeId::of(name), state), self.entries());
        let entry = entries.iter().find(|it| it.key == key)?;
        Some(entry.merged.decoded_bytes)
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn take(&self, name: &DocumentName, state: State) -> Option<Merged> {
        let (key, mut entries) = ((PurgeId::of(name), state), self.entries());
        let index = entries.iter().position(|it| it.key == key)?;
        entries.remove(index).map(|it| it.merged)
    }

    /// Adds a document that the caller's reservation covers. The end of that reservation evicts what does not fit.
    pub(crate) fn put(&self, name: &DocumentName, state: State, merged: Merged) {
        // A large version would displace its own document, which is used far more often.
        if matches!(state, State::Recorded(_)) && merged.decoded_bytes * BUILD_FACTOR > self.share {
            return;
        }
        let (key, since) = ((PurgeId::of(name), state), monotonic());
        let mut entries = self.entries();
        entries.retain(|it| it.key != key);
        entries.push_back(Entry { key, merged, since });
        if entries.len() > DOCUMENTS_MAX {
            entries.pop_front();
        }
    }

    /// Makes the [unconfirmed](State::Unconfirmed) document the present one, because its write is stored.
    pub(crate) fn confirm(&self, name: &DocumentName) {
        if let Some(merged) = self.take(name, State::Unconfirmed) {
            self.put(name, State::Present, merged);
        }
    }

    pub(crate) fn forget(&self, ids: &[PurgeId]) {
        self.entries().retain(|it| !ids.contains(&it.key.0));
    }

    pub(crate) fn drop_idle(&self) {
        let now = monotonic();
        self.entries().retain(|it| now < it.since + IDLE_MAX);
    }
}

impl Merged {
    /// Merges further records. Returns `None` if they exceed a decoded size of `room`, or need a new build.
    pub(crate) fn catch_up(mut self, records: &[Arc<[u8]>], mut room: u64) -> Option<Self> {
        for record in records {
            // A checkpoint follows such a record, and may drop tombstones.
            if deletion::removes_stored_content(record) {
                return None;
            }
            let (_, size) = Delta::decode_within(record, usize::try_from(room).ok()?).ok()??;
            self.doc.merge_without_events(record).ok()?;
            self.decoded_bytes += size as u64;
            room = room.saturating_sub(size as u64);
        }
        Some(self)
    }
}

impl Builds {
    /// Calls `read` with the stored document, and keeps the document for the next call. Returns `None` if the log cannot be merged.
    pub(crate) fn inspect<T>(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        read: impl FnOnce(&Doc) -> T,
    ) -> Result<Option<T>, BuildError> {
        // The result of `read` may be as large as the document.
        let memory = &|size: u64| (size * (BUILD_FACTOR + 1)).min(self.budget);
        let (merged, reservation) = if let Some(kept) = self.resume(store, name, memory)? {
            kept
        } else {
            let needs = Needs {
                memory,
                exact: true,
                delta: None,
            };
            let build = self.load(store, name, needs)?;
            let Ok(doc) = merge(name, &build.log) else {
                return Ok(None);
            };
            let decoded_bytes = build.size.merged;
            (Merged { doc, decoded_bytes }, build.reservation)
        };
        let result = read(&merged.doc);
        self.keep(name, merged, reservation);
        Ok(Some(result))
    }

    /// Ends a build, and keeps its document for the next one.
    pub(crate) fn keep(&self, name: &DocumentName, merged: Merged, reservation: Reservation) {
        self.keep_as(name, State::Present, merged, reservation);
    }

    pub(crate) fn keep_as(
        &self,
        name: &DocumentName,
        state: State,
        merged: Merged,
        mut reservation: Reservation,
    ) {
        // Otherwise the document would count twice for a moment, and another build could evict it.
        reservation.occupied = None;
        if !merged.doc.version().is_empty() {
            self.kept.put(name, state, merged);
            self.kept.evict();
        }
    }

    /// Returns a kept document as it is, and reserves the memory that `need` gives for its decoded size. The caller must hold no
    /// other reservation.
    pub(crate) fn take_kept(
        &self,
        name: &DocumentName,
        state: State,
        need: impl FnOnce(u64) -> Option<u64>,
    ) -> Option<(Merged, Reservation)> {
        let (lanes, need) = (&self.lanes, need(self.kept.decoded_bytes(name, state)?)?);
        let mut reservation = (lanes.try_reserve(need)).unwrap_or_else(|| lanes.reserve(need));
        let kept = self.kept.take(name, state)?;
        self.occupy(&mut reservation, need);
        Some((kept, reservation))
    }

    /// Returns a kept document at the store's version, and reserves the memory for it; see [`Needs::memory`](super::Needs::memory).
    /// Returns `None` if the document must be built. The caller must hold no other reservation.
    pub(crate) fn resume(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        memory: &dyn Fn(u64) -> u64,
    ) -> Result<Option<(Merged, Reservation)>, StoreError> {
        let Some(size) = self.kept.decoded_bytes(name, State::Present) else {
            return Ok(None);
        };
        let stored_bytes = store.document(name)?.map_or(0, |it| it.bytes);
        let need = |size: u64| memory(size).max(size * BUILD_FACTOR + stored_bytes);
        let mut sizes = [size + NEWS_BYTES + size / 4, size + NEWS_BYTES].into_iter();
        let Some(size_max) = sizes.find(|&it| need(it) <= self.budget) else {
            drop(self.kept.take(name, State::Present));
            return Ok(None);
        };
        // The document is taken after the wait, so that the builds ahead of this one can still evict it.
        let (lanes, need) = (&self.lanes, need(size_max));
        let mut reservation = (lanes.try_reserve(need)).unwrap_or_else(|| lanes.reserve(need));
        // The version is read first. A kept document may hold a refused write, whose dots the next write uses again.
        let stored = store.document(name)?.filter(|it| !it.damaged);
        let Some((kept, stored)) = self.kept.take(name, State::Present).zip(stored) else {
            return Ok(None);
        };
        let room = size_max.checked_sub(kept.decoded_bytes);
        let Some(room) = room.filter(|_| stored.version.includes(kept.doc.version())) else {
            return Ok(None);
        };
        self.occupy(&mut reservation, need);
        if *kept.doc.version() == stored.version {
            return Ok(Some((kept, reservation)));
        }
        let news = store.load_since(name, kept.doc.version())?;
        let kept = kept.catch_up(&news, room);
        let kept = kept.filter(|it| it.doc.version().includes(&stored.version));
        Ok(kept.map(|it| (it, reservation)))
    }
}
