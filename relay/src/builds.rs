//! Builds, and their admission to the relay's memory.
//!
//! A *build* merges a document's stored deltas (its log) in memory, for a checkpoint, an HTTP request, a version, a write near a
//! size limit or a request for tombstones. It first measures the log, and reserves its memory in [`lanes`]. A document that can
//! never fit is refused. Every function here blocks.

pub(crate) mod bases;
pub(crate) mod first_download;
pub(crate) mod kept;
mod lanes;
mod measure;
pub(crate) mod sealed_log;
pub(crate) mod set_aside;
pub(crate) mod stopped_histories;

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use driftwood_crdt::codec::{DECODED_PER_BYTE_MAX, sealed};
use driftwood_crdt::{Delta, Doc};
use driftwood_store::{Store, StoreError};
use driftwood_sync::DocumentName;
use driftwood_sync::encryption::is_reserved;

use self::bases::Bases;
use self::first_download::FirstDownloads;
use self::kept::{Kept, Occupied};
use self::lanes::Lanes;
pub(crate) use self::lanes::Reservation;
use self::measure::{DecodedSize, measure};
use self::set_aside::SetAside;
use self::stopped_histories::StoppedHistories;

/// The peak memory of merging a document, as a multiple of its decoded size. `crdt/tests/bounds/estimate.rs` checks this factor.
pub(crate) const BUILD_FACTOR: u64 = 2;

/// The peak memory of compacting an encrypted document, as a multiple of its stored size: the log, its bundle and the written copy.
const SEALED_FACTOR: u64 = 3;

/// If the worst-case memory estimate for merging a document exceeds this, its deltas are decoded to measure the real size.
const UNMEASURED_BYTES_MAX: u64 = 16 << 20;

/// A merge of at least this many uncompressed bytes is recorded on disk while it runs. If the merge crashes the
/// process, the next process finds the record and skips the document.
const RECORDED_BYTES_MIN: u64 = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error("this needs more than the {} MiB that the relay has for building a document; split the document, or raise the relay's --memory", .0 >> 20)]
    TooLarge(u64),
    #[error("the document is set aside; `driftwood-relay doctor` has the reason")]
    SetAside,
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(crate) struct Builds {
    lanes: Lanes,
    /// The value of `--memory`.
    memory: u64,
    budget: u64,
    /// The limit on the decoded size of a document that clients write to.
    decoded_max: u64,
    /// Serializes checkpoints and trial merges, because both write the same crash-detection record for a document (see
    /// `set_aside`).
    maintenance: Mutex<()>,
    pub(crate) kept: Arc<Kept>,
    pub(crate) bases: Bases,
    pub(crate) set_aside: SetAside,
    pub(crate) first_downloads: FirstDownloads,
    pub(crate) stopped_histories: StoppedHistories,
    /// Runs before a checkpoint, which loses who deleted what.
    pub(crate) before_checkpoint: OnceLock<Box<CheckpointHook>>,
}

type CheckpointHook = dyn Fn(&DocumentName) + Send + Sync;

/// A document's stored deltas, together with the memory reserved for merging them.
pub(crate) struct Build {
    pub(crate) log: Vec<Arc<[u8]>>,
    /// The decoded size of `log`. It may be only an upper bound, unless [`Needs::exact`] was set.
    pub(crate) size: DecodedSize,
    pub(crate) reservation: Reservation,
}

/// Merges a document's log. The caller holds a reservation for it.
pub(crate) fn merge(name: &DocumentName, log: &[Arc<[u8]>]) -> Result<Doc, StoreError> {
    let mut doc = driftwood_store::empty_document();
    for record in log {
        doc.merge_without_events(record)
            .map_err(|_| StoreError::Corrupt {
                document: name.clone(),
                reason: "a delta in the log cannot be merged",
            })?;
    }
    Ok(doc)
}

/// The requirements of a build beyond merging the stored document.
#[derive(Clone, Copy)]
pub(crate) struct Needs<'a> {
    /// An additional delta that will be merged after the stored ones.
    pub(crate) delta: Option<&'a [u8]>,
    /// Returns the peak memory for a document of a decoded size, if that is more than the merge takes. It must not
    /// fall as the size grows.
    pub(crate) memory: &'a dyn Fn(u64) -> u64,
    /// Whether to always measure the decoded size, instead of using an upper bound for a small document.
    pub(crate) exact: bool,
}

impl Default for Needs<'_> {
    fn default() -> Self {
        Self {
            delta: None,
            memory: &|_| 0,
            exact: false,
        }
    }
}

fn uncompressed_bytes<'a>(records: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let lengths = records.into_iter().map(Delta::uncompressed_len);
    lengths.fold(0, |sum, len| sum.saturating_add(len as u64))
}

/// An upper bound on the decoded size of this many uncompressed bytes.
fn upper_bound(uncompressed: u64) -> u64 {
    uncompressed.min(u32::MAX.into()) * DECODED_PER_BYTE_MAX as u64
}

impl Builds {
    pub(crate) fn new(memory: u64, decoded_max: u64, set_aside: SetAside) -> Self {
        Self {
            lanes: Lanes::new(memory),
            memory,
            budget: memory / 16 * 9,
            decoded_max,
            maintenance: Mutex::default(),
            kept: Arc::new(Kept::new(memory)),
            bases: Bases::new(memory),
            set_aside,
            first_downloads: FirstDownloads::new(memory),
            stopped_histories: StoppedHistories::default(),
            before_checkpoint: OnceLock::new(),
        }
    }

    pub(crate) fn memory(&self) -> u64 {
        self.memory
    }

    /// The most memory that one build may take.
    pub(crate) fn budget(&self) -> u64 {
        self.budget
    }

    /// The largest decoded size of a document that can be merged within the memory budget.
    pub(crate) fn merged_max(&self) -> u64 {
        self.budget / BUILD_FACTOR
    }

    pub(crate) fn decoded_max(&self) -> u64 {
        self.decoded_max
    }

    /// Whether a background merge of the document is known to be too large, or to have crashed the process.
    pub(crate) fn is_set_aside(&self, name: &DocumentName) -> bool {
        self.set_aside.is_too_large(name, self.budget)
            || self.set_aside.is_interrupted(name, self.budget)
    }

    /// The bytes that are reserved now.
    pub(crate) fn reserved(&self) -> u64 {
        self.lanes.reserved()
    }

    /// Reserves `bytes`, capped at the budget, and waits until they are free. The caller must hold no other reservation.
    pub(crate) fn reserve(&self, bytes: u64) -> Reservation {
        let bytes = bytes.min(self.budget);
        let mut reservation = self.lanes.reserve(bytes);
        self.occupy(&mut reservation, bytes);
        reservation
    }

    /// Takes memory back from the kept documents, until they leave at least `bytes` to a reservation.
    fn occupy(&self, reservation: &mut Reservation, bytes: u64) {
        if reservation.occupied.as_ref().map_or(0, Occupied::bytes) < bytes {
            reservation.occupied = None;
            reservation.occupied = Some(self.kept.occupy(bytes));
        }
    }

    /// Reserves the worst-case memory for merging `log`. Returns `None` instead of waiting if that much is not free.
    pub(crate) fn try_reserve(&self, log: &[Arc<[u8]>]) -> Option<Reservation> {
        let bound = upper_bound(uncompressed_bytes(log.iter().map(|it| &**it)));
        let mut reservation = self.lanes.try_reserve(bound * BUILD_FACTOR)?;
        self.occupy(&mut reservation, bound * BUILD_FACTOR);
        Some(reservation)
    }

    /// Reads a document's log and reserves the memory to merge it.
    pub(crate) fn load(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        needs: Needs<'_>,
    ) -> Result<Build, BuildError> {
        if self.set_aside.is_too_large(name, self.budget) {
            return Err(BuildError::TooLarge(self.budget));
        }
        let mut build = self.load_with(store, name, needs, &mut |_| Ok(()))?;
        let bytes = build.reservation.bytes();
        self.occupy(&mut build.reservation, bytes);
        Ok(build)
    }

    /// Reads a document's log and reserves the memory to merge it, like [`Self::load`]. Before decoding the log, calls
    /// `before_decoding` with its uncompressed length, possibly more than once.
    ///
    /// The reservation occupies only what the merge itself takes, so that an estimate evicts no kept document.
    fn load_with(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        needs: Needs<'_>,
        before_decoding: &mut dyn FnMut(u64) -> Result<(), BuildError>,
    ) -> Result<Build, BuildError> {
        let stored = store.document(name)?.map_or(0, |it| it.bytes);
        if is_reserved(name.as_str()) && stored <= self.budget {
            // Only a log that strains the budget can cause a crash, because nothing is decoded.
            if stored * SEALED_FACTOR > self.budget {
                before_decoding(stored)?;
            }
            if let Some(build) = self.load_sealed(store, name, stored, needs)? {
                return Ok(build);
            }
        }
        if stored * BUILD_FACTOR > self.budget {
            return Err(BuildError::TooLarge(self.budget));
        }
        let need_beside = |size: u64, log: u64| (needs.memory)(size).max(size * BUILD_FACTOR + log);
        let mut wanted = need_beside(stored, stored).min(self.budget);
        let small_max = self.lanes.small_max();
        // Measuring takes memory too. Try it in the lane for small builds first, where no large build is waited for.
        let mut is_small = wanted <= small_max;
        loop {
            let mut reservation = self.lanes.reserve(wanted);
            self.occupy(&mut reservation, stored);
            let log = store.load(name)?;
            let uncompressed = uncompressed_bytes(log.iter().map(|it| &**it).chain(needs.delta));
            let held = held_bytes(&log, needs.delta).min(stored);
            let need = |size| need_beside(size, held);
            let bound = upper_bound(uncompressed);
            let room = if is_small { small_max } else { self.budget };
            wanted = wanted.max(need(bound).min(room));
            if wanted > reservation.bytes() {
                // Waiting for more memory while holding a reservation could deadlock. Release it, wait for the full
                // amount, and read the log again.
                let Some(larger) = self.lanes.try_reserve(wanted) else {
                    continue;
                };
                reservation = larger;
                self.occupy(&mut reservation, stored);
            }
            before_decoding(uncompressed)?;
            let size = if needs.exact || need(bound) > UNMEASURED_BYTES_MAX.min(small_max / 2) {
                let max = room.saturating_sub(held) / BUILD_FACTOR;
                let summed = measure(&log, needs.delta, max, false);
                if summed.is_none() && !is_small {
                    self.occupy(&mut reservation, room);
                    measure(&log, needs.delta, max, true)
                } else {
                    summed
                }
            } else {
                let (log, merged) = (bound, bound);
                Some(DecodedSize { log, merged })
            };
            if let Some(size) = size.filter(|it| need(it.merged) <= room) {
                // A checkpoint also holds the new log.
                reservation.shrink_to(need(size.merged) + stored);
                self.occupy(&mut reservation, size.merged * BUILD_FACTOR + held + stored);
                return Ok(Build {
                    log,
                    size,
                    reservation,
                });
            }
            if !std::mem::take(&mut is_small) {
                return Err(BuildError::TooLarge(self.budget));
            }
            wanted = need(bound).min(self.budget);
        }
    }

    /// Reads a log of `stored` bytes, whose decoded size is its length. Returns `None` if a record is plain.
    fn load_sealed(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        stored: u64,
        needs: Needs<'_>,
    ) -> Result<Option<Build>, StoreError> {
        let bytes = (needs.memory)(stored).max(stored * SEALED_FACTOR);
        let mut reservation = self.lanes.reserve(bytes.min(self.budget));
        self.occupy(&mut reservation, stored * SEALED_FACTOR);
        let log = store.load(name)?;
        let records = log.iter().map(|it| &**it);
        let size = DecodedSize {
            log: uncompressed_bytes(records.clone()),
            merged: uncompressed_bytes(records.clone().chain(needs.delta)),
        };
        let is_sealed = size.merged > 0 && records.chain(needs.delta).all(sealed::is_sealed);
        Ok(is_sealed.then_some(Build {
            log,
            size,
            reservation,
        }))
    }

    /// Returns the decoded size of a document's stored deltas. It exceeds [`Self::merged_max`] only if the document is too
    /// large to merge. It is a lower bound from there on, or if an earlier merge was interrupted.
    pub(crate) fn decoded_size(
        &self,
        store: &dyn Store,
        name: &DocumentName,
    ) -> Result<u64, StoreError> {
        if self.set_aside.is_interrupted(name, self.budget) {
            return Ok(store.document(name)?.map_or(0, |it| it.bytes));
        }
        let needs = Needs {
            exact: true,
            ..Needs::default()
        };
        match self.load(store, name, needs) {
            Ok(build) => Ok(build.size.log.min(self.merged_max())),
            Err(BuildError::Store(error)) => Err(error),
            Err(BuildError::TooLarge(_) | BuildError::SetAside) => Ok(self.budget),
        }
    }

    /// Runs a background merge, such as a checkpoint, which the relay would start again after a crash. To prevent a
    /// crash loop, a document is set aside (skipped by later background merges) if it is too large or the process died
    /// while merging it.
    pub(crate) fn maintain<T>(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        delta: Option<&[u8]>,
        merge: impl FnOnce(DecodedSize) -> Result<T, StoreError>,
    ) -> Result<T, BuildError> {
        let _alone = self
            .maintenance
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if self.set_aside.contains(name, self.budget) {
            return Err(BuildError::SetAside);
        }
        let needs = Needs {
            delta,
            exact: delta.is_some(),
            // Reserve enough for the largest allowed document, because `merge` reads the log again and it may have
            // grown by then.
            memory: &|_| self.decoded_max * BUILD_FACTOR,
        };
        let mut attempt = self.set_aside.attempt(name, self.budget);
        let build = self.load_with(store, name, needs, &mut |uncompressed| {
            let may_start = uncompressed < RECORDED_BYTES_MIN || attempt.record();
            may_start.then_some(()).ok_or(BuildError::SetAside)
        });
        if matches!(build, Err(BuildError::TooLarge(_))) && delta.is_none() {
            attempt.too_large();
        }
        let Build {
            log,
            size,
            reservation: _reservation,
        } = build?;
        drop(log);
        Ok(merge(size)?)
    }

    /// Like [`Self::maintain`], for a merge that replaces the document's log.
    pub(crate) fn checkpoint<T>(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        write: impl FnOnce() -> Result<T, StoreError>,
    ) -> Result<T, BuildError> {
        if let Some(hook) = self.before_checkpoint.get() {
            hook(name);
        }
        self.maintain(store, name, None, |_| write())
    }

    /// Runs [`Store::tidy`] under a memory reservation, because it copies whole log segments and documents.
    pub(crate) fn tidy(&self, store: &dyn Store) {
        let _reservation = store
            .is_untidy()
            .then(|| self.reserve(self.decoded_max * BUILD_FACTOR));
        if let Err(error) = store.tidy() {
            tracing::warn!(%error, "store maintenance failed");
        }
    }
}

/// The stored bytes that count towards a build. The largest delta does not count, whether it is arriving or already in the log.
/// Otherwise a whole state could pass the check of its size, and then make the log too large for the checkpoint that merges it.
fn held_bytes(log: &[Arc<[u8]>], delta: Option<&[u8]>) -> u64 {
    let lengths = log
        .iter()
        .map(|it| &**it)
        .chain(delta)
        .map(|it| it.len() as u64);
    lengths.clone().sum::<u64>() - lengths.skip(1).max().unwrap_or(0)
}

#[cfg(test)]
mod tests;
