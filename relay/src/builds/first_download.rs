//! Answers a new reader with a document's merged state, because its log holds deleted content and is often much larger.
//!
//! A log is sent as it is only if none of its records removes anything that the reader would receive. A large state leaves out old
//! tombstones. The store keeps them all, and a client that later needs one requests it, like any client that has collected garbage.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_crdt::{Delta, DotSet, VersionVector};
use driftwood_net::clock;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentName, FETCH_DELTAS_MAX, Time, deletion};

use super::{BuildError, Builds, Needs, Reservation};

/// A tombstone stays if it was inserted within this time, or deleted within it by a delta that no checkpoint has merged yet.
const GRACE: Duration = Duration::from_hours(7 * 24);

/// A longer log is merged only to leave out deleted content, because merging delays the download.
const LOG_BYTES_MAX: u64 = 8 << 20;

/// A log up to this size is merged among the ordinary reads, if memory is free at once.
pub(crate) const QUICK_BYTES_MAX: u64 = 64 << 10;

/// The limits on searching records for removals: their total length, and the decoded size of each. Larger ones are merged.
const SEARCHED_BYTES_MAX: usize = 256 << 10;
const SEARCHED_DECODED_MAX: usize = 2 << 20;

/// The cache takes this fraction of `--memory`, and at least the minimum.
const CACHE_SHARE: u64 = 32;
const CACHE_BYTES_MIN: u64 = 8 << 20;

/// The overhead of a cache entry besides its version vector.
const ENTRY_BYTES: usize = 512;

/// A cached result is computed again after this time, because further tombstones may have become old.
const CACHE_TIME: Duration = Duration::from_hours(1);

type Log = Vec<Arc<[u8]>>;

/// The answer for a reader that may be new.
pub(crate) enum Download {
    Deltas(Log),
    /// The reader gets the stored records, as in any catch-up.
    Stored,
    /// The request must be repeated where it may wait for memory.
    Slow,
}

/// Whether a reader at `since` may never have downloaded a document that has reached `version`. Before its first download, a reader can
/// have only seeds and its own edits, so it has all of each writer's changes or none.
pub(crate) fn may_be_new(since: &VersionVector, version: &VersionVector) -> bool {
    since.iter().all(|(id, seq)| version.get(id) <= seq)
}

/// Whether these records may remove content that a reader at `since` lacks. `held` is the version that they continue.
fn may_remove_unseen(records: &[Arc<[u8]>], since: &VersionVector, held: &VersionVector) -> bool {
    if bytes_of(records) > SEARCHED_BYTES_MAX {
        return true;
    }
    let mut held = held.clone();
    records.iter().any(|record| {
        let Ok(Some((delta, _))) = Delta::decode_within(record, SEARCHED_DECODED_MAX) else {
            return true;
        };
        // A delta that overlaps earlier ones removes whatever it omits.
        let overlaps = (delta.to().iter()).any(|(id, _)| delta.from().get(id) < held.get(id));
        held.merge(delta.to());
        let removed = delta.removed_since(0);
        let mut runs = removed.runs();
        overlaps
            || delta.erases()
            || runs.any(|run| run.start.seq + run.len - 1 > since.get(run.start.replica))
    })
}

/// Whether the records that a reader at `since` lacks may hold deleted content. A single record never does.
fn may_hold_deleted(log: &[Arc<[u8]>], since: &VersionVector) -> bool {
    let [first, later @ ..] = log else {
        return false;
    };
    !later.is_empty()
        && Delta::span(first).map_or(true, |(_, to)| may_remove_unseen(later, since, &to))
}

/// The result of merging a log.
#[derive(Clone)]
struct Merged {
    version: Arc<VersionVector>,
    /// `None` if the log holds no deleted content, and is not much larger.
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
    cache_bytes_max: usize,
    /// The entries, and their memory.
    cache: Mutex<(BTreeMap<DocumentName, Merged>, usize)>,
}

fn bytes_of(log: &[Arc<[u8]>]) -> usize {
    log.iter().map(|delta| delta.len()).sum()
}

impl FirstDownloads {
    pub(super) fn new(memory: u64) -> Self {
        let cache_bytes_max = (memory / CACHE_SHARE).max(CACHE_BYTES_MIN);
        Self {
            saving_min: 1 << 10,
            cache_bytes_max: usize::try_from(cache_bytes_max).unwrap_or(usize::MAX),
            cache: Mutex::default(),
        }
    }

    /// Replaces every log that can shrink at all, because simulated documents are tiny.
    #[cfg(feature = "simulation")]
    pub(crate) fn make_eager(&mut self) {
        self.saving_min = 0;
    }

    /// Whether merging this whole log may save much. A single record can shrink only by its tombstones.
    fn may_shrink(&self, log: &[Arc<[u8]>]) -> bool {
        let bytes_min = self.saving_min * if log.len() == 1 { 4 } else { 1 };
        !log.is_empty() && (bytes_min as u64..=LOG_BYTES_MAX).contains(&(bytes_of(log) as u64))
    }

    /// Empties the cache, after a purge.
    pub(crate) fn forget(&self) {
        *self.cache() = Default::default();
    }

    /// Returns `None` if the log cannot be merged. Sending it reports that. With `is_needed`, the result always has a state.
    fn merge(&self, log: &[Arc<[u8]>], is_needed: bool) -> Option<Merged> {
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
        let replaces_log = is_needed || is_worth(bytes_of(log), state.len(), self.saving_min);
        let state = replaces_log.then_some(state);
        Some(Merged {
            version: Arc::new(doc.version().clone()),
            bytes: state.as_ref().map_or_else(|| bytes_of(log), Vec::len),
            state: state.map(Arc::from),
            time,
        })
    }

    /// Answers a reader without a copy from the cache, if it can. `wanted` is the document's version at the time of the request.
    /// The cached state takes in later deltas if they are many, or remove content.
    fn cached(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        wanted: &VersionVector,
        reserve: impl FnOnce(&[Arc<[u8]>]) -> Option<Reservation>,
    ) -> Result<Option<Download>, StoreError> {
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
        // Content that was visible at the request is no secret, so readers that arrive together share one merge.
        let is_usable = bytes_of(&later) <= bytes_max
            && (merged.version.includes(wanted)
                || !may_remove_unseen(&later, &VersionVector::new(), &merged.version));
        let Some(state) = merged.state.clone() else {
            return Ok(is_usable.then_some(Download::Stored));
        };
        let log = [vec![state], later].concat();
        if is_usable {
            return Ok(Some(Download::Deltas(log)));
        }
        let extended = reserve(&log).and_then(|_held| merged.extend(&log[1..]));
        Ok(extended.map(|it| self.answer(name, it)))
    }

    fn answer(&self, name: &DocumentName, merged: Merged) -> Download {
        let state = merged.state.clone();
        self.remember(name, merged);
        state.map_or(Download::Stored, |it| Download::Deltas(vec![it]))
    }

    fn remember(&self, name: &DocumentName, merged: Merged) {
        let cost = |it: &Merged| {
            ENTRY_BYTES + 16 * it.version.len() + it.state.as_ref().map_or(0, |it| it.len())
        };
        let (entries, bytes) = &mut *self.cache();
        *bytes -= entries.remove(name).as_ref().map_or(0, cost);
        if cost(&merged) > self.cache_bytes_max {
            return;
        }
        if *bytes + cost(&merged) > self.cache_bytes_max {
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
    /// Returns the changes for a reader at `since` that [may be new](may_be_new). `wanted` is the document's version at the time of
    /// the request. `is_quick` forbids waiting for memory. A document that cannot be built is sent as it is stored.
    pub(crate) fn first_download(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        (since, wanted): (&VersionVector, &VersionVector),
        is_quick: bool,
    ) -> Result<Download, StoreError> {
        let this = &self.first_downloads;
        if since.is_empty()
            && let Some(found) = this.cached(store, name, wanted, |it| self.try_reserve(it))?
        {
            return Ok(found);
        }
        if self.set_aside.contains(name, self.budget) {
            return Ok(Download::Stored);
        }
        let log = store.load_since(name, since)?;
        let must_merge = may_hold_deleted(&log, since);
        if !(must_merge || since.is_empty() && this.may_shrink(&log)) {
            return Ok(Download::Deltas(log));
        }
        if is_quick {
            let held = since.is_empty().then(|| self.try_reserve(&log)).flatten();
            return Ok(match held {
                Some(_held) => (this.merge(&log, must_merge))
                    .map_or(Download::Stored, |it| this.answer(name, it)),
                None if must_merge => Download::Slow,
                None => Download::Stored,
            });
        }
        drop(log);
        let built = if since.is_empty() {
            let build = self.load(store, name, Needs::default());
            // The log may have grown during the wait for memory.
            let merged = build.map(|it| this.merge(&it.log, may_hold_deleted(&it.log, since)));
            merged.map(|it| it.map(|it| this.answer(name, it)))
        } else {
            self.inspect(store, name, |doc| {
                Download::Deltas(vec![doc.delta_since(since).encode().into()])
            })
        };
        match built {
            Ok(download) => Ok(download.unwrap_or(Download::Stored)),
            Err(BuildError::Store(error)) => Err(error),
            Err(BuildError::TooLarge(_) | BuildError::SetAside) => Ok(Download::Stored),
        }
    }

    /// Prepares a whole log for a workspace's bulk download. Returns `None` if it must be merged, and that fails or no memory is free.
    pub(crate) fn condense(&self, log: Log) -> Option<Log> {
        let this = &self.first_downloads;
        let is_long = log.len() > FETCH_DELTAS_MAX;
        let must_merge = is_long || may_hold_deleted(&log, &VersionVector::new());
        if !must_merge && !this.may_shrink(&log) {
            return Some(log);
        }
        let merged = self
            .try_reserve(&log)
            .and_then(|_held| this.merge(&log, must_merge));
        match merged.and_then(|it| it.state) {
            Some(state) => Some(vec![state]),
            None => (!must_merge).then_some(log),
        }
    }
}
