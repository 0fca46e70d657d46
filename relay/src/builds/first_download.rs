//! Answers a new device with a document's merged state instead of its log, and without old tombstones, if that is much smaller.
//!
//! The store keeps every tombstone. A client that later needs one requests it, like any client that has collected garbage.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_crdt::{Delta, DotSet, VersionVector};
use driftwood_net::clock;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{deletion, DocumentName, Time};

use super::{BuildError, Builds, Needs};

/// A tombstone stays if it was inserted within this time, or deleted within it by a delta that no checkpoint has merged yet.
const GRACE: Duration = Duration::from_secs(7 * 86_400);

/// A longer log is sent as it is, because merging it would delay the download.
const LOG_BYTES_MAX: u64 = 8 << 20;

/// A log up to this size is merged among the ordinary reads, and only if memory is free at once.
pub(crate) const QUICK_BYTES_MAX: u64 = 64 << 10;

/// The size of the cache, and the overhead of one entry besides its version vector.
const CACHE_BYTES: usize = 8 << 20;
const ENTRY_BYTES: usize = 512;

/// A cached result is computed again after this time, because further tombstones may have become old.
const CACHE_TIME: Duration = Duration::from_secs(60 * 60);

type Log = Vec<Arc<[u8]>>;

/// The result of merging a log.
#[derive(Clone)]
struct Merged {
    version: Arc<VersionVector>,
    /// `None` if the log is not much larger.
    state: Option<Arc<[u8]>>,
    /// The size of the state, or else of the log.
    bytes: usize,
    time: Time,
}

impl Merged {
    /// Returns `None` if there is no state, or a delta needs a tombstone that it lacks.
    fn extend(&self, later: &[Arc<[u8]>]) -> Option<Self> {
        let mut doc = driftwood_store::empty_document();
        for bytes in [self.state.as_ref()?].into_iter().chain(later) {
            doc.merge_without_events(bytes).ok()?;
        }
        let state = doc.encode_whole();
        Some(Self {
            version: Arc::new(doc.version().clone()),
            bytes: state.len(),
            state: Some(state.into()),
            time: self.time,
        })
    }
}

pub(crate) struct FirstDownloads {
    /// The least saving for which a log is replaced. Dropping tombstones must save four times as much.
    saving_min: usize,
    /// The entries, and their memory.
    cache: Mutex<(BTreeMap<DocumentName, Merged>, usize)>,
}

impl Default for FirstDownloads {
    fn default() -> Self {
        Self {
            saving_min: 1 << 10,
            cache: Mutex::default(),
        }
    }
}

fn bytes_of(log: &[Arc<[u8]>]) -> usize {
    log.iter().map(|delta| delta.len()).sum()
}

impl FirstDownloads {
    /// Replaces every log that can shrink at all, because simulated documents are tiny.
    #[cfg(feature = "simulation")]
    pub(crate) fn eager() -> Self {
        Self {
            saving_min: 0,
            ..Self::default()
        }
    }

    /// Whether a log of this size may be worth merging.
    pub(crate) fn may_shrink(&self, bytes: u64) -> bool {
        (self.saving_min as u64..=LOG_BYTES_MAX).contains(&bytes)
    }

    /// Empties the cache, after a purge.
    pub(crate) fn forget(&self) {
        *self.cache() = Default::default();
    }

    /// Returns `None` if the log cannot be merged. Sending it reports that.
    fn merge(&self, log: &[Arc<[u8]>]) -> Option<Merged> {
        let time = clock::system();
        let old_ms = time.as_millis().saturating_sub(GRACE.as_millis() as u64);
        let (mut doc, mut recent) = (driftwood_store::empty_document(), DotSet::new());
        for (index, bytes) in log.iter().enumerate() {
            doc.merge_without_events(bytes).ok()?;
            if index > 0 {
                recent.extend(&Delta::decode(bytes).ok()?.removed_since(old_ms));
            }
        }
        let is_worth = |before: usize, after: usize, saving_min: usize| {
            let share = if saving_min == 0 { 1 } else { before / 4 };
            before.saturating_sub(after) >= saving_min.max(share)
        };
        let mut state = doc.encode_whole();
        if state.len() >= 4 * self.saving_min && doc.drop_tombstones_before(old_ms, recent) {
            let collected = doc.encode_whole();
            if is_worth(state.len(), collected.len(), 4 * self.saving_min) {
                state = collected;
            }
        }
        let state = is_worth(bytes_of(log), state.len(), self.saving_min).then_some(state);
        Some(Merged {
            version: Arc::new(doc.version().clone()),
            bytes: state.as_ref().map_or_else(|| bytes_of(log), Vec::len),
            state: state.map(Arc::from),
            time,
        })
    }

    /// Returns a cached result and the few deltas that follow it. More are merged into its state. Returns `None` if they are too many
    /// for that, or may erase or discard content.
    fn cached(
        &self,
        store: &dyn Store,
        name: &DocumentName,
    ) -> Result<Option<(Merged, Log)>, StoreError> {
        let merged = self.cache().0.get(name).cloned();
        let Some(merged) = merged.filter(|it| clock::system() - it.time < CACHE_TIME) else {
            return Ok(None);
        };
        if !store
            .version(name)?
            .is_some_and(|it| it.includes(&merged.version))
        {
            return Ok(None);
        }
        let bytes_max = merged.bytes / 4;
        let loaded_max = bytes_max.max(self.saving_min);
        let later = store.load_some(name, &merged.version, loaded_max + 1)?;
        let is_plain = |delta: &Arc<[u8]>| {
            !Delta::is_erasing(delta)
                && Delta::span(delta).is_ok_and(|(_, to)| !deletion::may_change_state(&to))
        };
        if bytes_of(&later) > loaded_max || !later.iter().all(is_plain) {
            return Ok(None);
        }
        if bytes_of(&later) <= bytes_max {
            return Ok(Some((merged, later)));
        }
        let extended = merged.extend(&later);
        Ok(extended
            .inspect(|it| self.remember(name, it.clone()))
            .map(|it| (it, Log::new())))
    }

    fn remember(&self, name: &DocumentName, merged: Merged) {
        let cost = |it: &Merged| {
            ENTRY_BYTES + 16 * it.version.len() + it.state.as_ref().map_or(0, |it| it.len())
        };
        let (entries, bytes) = &mut *self.cache();
        *bytes -= entries.remove(name).as_ref().map_or(0, cost);
        if *bytes + cost(&merged) > CACHE_BYTES {
            (*entries, *bytes) = Default::default();
        }
        *bytes += cost(&merged);
        entries.insert(name.clone(), merged);
    }

    fn cache(&self) -> MutexGuard<'_, (BTreeMap<DocumentName, Merged>, usize)> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Builds {
    /// Returns the deltas for a client without a copy; `None` if it should get the log. `is_quick` forbids waiting for memory.
    pub(crate) fn first_download(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        is_quick: bool,
    ) -> Result<Option<Log>, StoreError> {
        let this = &self.first_downloads;
        if let Some((merged, later)) = this.cached(store, name)? {
            return Ok(merged.state.map(|it| [vec![it], later].concat()));
        }
        if self.set_aside.contains(name, self.budget) {
            return Ok(None);
        }
        let merged = if is_quick {
            let log = store.load(name)?;
            self.try_reserve(&log).and_then(|_held| this.merge(&log))
        } else {
            match self.load(store, name, Needs::default()) {
                Ok(build) => this.merge(&build.log),
                Err(BuildError::Store(error)) => return Err(error),
                Err(BuildError::TooLarge(_) | BuildError::SetAside) => None,
            }
        };
        Ok(merged.and_then(|merged| {
            let state = merged.state.clone();
            this.remember(name, merged);
            Some(vec![state?])
        }))
    }

    /// Returns the state that replaces a log in a workspace's bulk download, if that is much smaller and memory is free.
    pub(crate) fn condense(&self, log: &[Arc<[u8]>]) -> Option<Arc<[u8]>> {
        let this = &self.first_downloads;
        // A single delta can shrink only by its tombstones.
        let bytes_min = this.saving_min * if log.len() == 1 { 4 } else { 1 };
        let _held = (bytes_of(log) > bytes_min).then(|| self.try_reserve(log))??;
        this.merge(log)?.state
    }
}
