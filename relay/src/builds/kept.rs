//! Built documents that stay in memory for a short time, so that the next HTTP write or version costs only its change.
//!
//! A document is taken out while it is used, so each has one user at a time. The store stays the source of truth: a document is used
//! only if the store has all of its changes.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_crdt::{Delta, Doc};
use driftwood_net::clock::monotonic;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{deletion, DocumentName, PurgeId};

use super::{merge, BuildError, Builds, Needs, Reservation, BUILD_FACTOR};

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
}

struct Entry {
    key: (PurgeId, State),
    merged: Merged,
    since: Duration,
}

pub(crate) struct Kept {
    /// The least recently used entry comes first.
    entries: Mutex<VecDeque<Entry>>,
    decoded_max: u64,
}

impl Kept {
    /// The documents may take a sixteenth of `memory`.
    pub(super) fn new(memory: u64) -> Self {
        Self {
            entries: Mutex::default(),
            decoded_max: memory / 16 / BUILD_FACTOR,
        }
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn take(&self, name: &DocumentName, state: State) -> Option<Merged> {
        let (key, mut entries) = ((PurgeId::of(name), state), self.entries());
        let index = entries.iter().position(|it| it.key == key)?;
        entries.remove(index).map(|it| it.merged)
    }

    pub(crate) fn put(&self, name: &DocumentName, state: State, merged: Merged) {
        if merged.decoded_bytes > self.decoded_max {
            return;
        }
        let (key, since) = ((PurgeId::of(name), state), monotonic());
        let mut entries = self.entries();
        entries.retain(|it| it.key != key);
        entries.push_back(Entry { key, merged, since });
        while entries.len() > DOCUMENTS_MAX || decoded_bytes(&entries) > self.decoded_max {
            entries.pop_front();
        }
    }

    pub(crate) fn forget(&self, ids: &[PurgeId]) {
        self.entries().retain(|it| !ids.contains(&it.key.0));
    }

    pub(crate) fn drop_idle(&self) {
        let now = monotonic();
        self.entries().retain(|it| now < it.since + IDLE_MAX);
    }

    pub(super) fn clear(&self) {
        self.entries().clear();
    }
}

fn decoded_bytes(entries: &VecDeque<Entry>) -> u64 {
    entries.iter().map(|it| it.merged.decoded_bytes).sum()
}

impl Merged {
    /// Merges further records. Returns `None` if they exceed a decoded size of `room`, or need a new build.
    fn catch_up(mut self, records: &[Arc<[u8]>], mut room: u64) -> Option<Self> {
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
        let (merged, _reservation) = if let Some(kept) = self.resume(store, name, memory)? {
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
        if !merged.doc.version().is_empty() {
            self.kept.put(name, State::Present, merged);
        }
        Ok(Some(result))
    }

    /// Returns a kept document at the store's version, and reserves the memory for it; see [`Needs::memory`](super::Needs::memory).
    /// Returns `None` if the document must be built. It never waits.
    pub(crate) fn resume(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        memory: &dyn Fn(u64) -> u64,
    ) -> Result<Option<(Merged, Reservation)>, StoreError> {
        // The version is read first. A kept document may hold a refused write, whose dots the next write uses again.
        let stored = store.document(name)?.filter(|it| !it.damaged);
        let Some((kept, stored)) = self.kept.take(name, State::Present).zip(stored) else {
            return Ok(None);
        };
        if !stored.version.includes(kept.doc.version()) {
            return Ok(None);
        }
        let room = NEWS_BYTES + kept.decoded_bytes / 4;
        let size = kept.decoded_bytes + room;
        let need = memory(size).max(size * BUILD_FACTOR + stored.bytes);
        let Some(reservation) = self.lanes.try_reserve(need) else {
            return Ok(None);
        };
        if *kept.doc.version() == stored.version {
            return Ok(Some((kept, reservation)));
        }
        let news = store.load_since(name, kept.doc.version())?;
        let kept = kept.catch_up(&news, room);
        let kept = kept.filter(|it| it.doc.version().includes(&stored.version));
        Ok(kept.map(|it| (it, reservation)))
    }
}
