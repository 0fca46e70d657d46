//! The shared memory budget for merging whole documents in memory.
//!
//! A *build* merges a document's stored deltas (its log) in memory, for a checkpoint, an HTTP request, a write near a
//! size limit or a request for tombstones. It first reserves four times the log's decoded size. Builds that do not fit
//! wait in order of arrival, and a document that can never fit is refused. Every function here blocks.

pub(crate) mod first_download;
pub(crate) mod set_aside;
pub(crate) mod stopped_histories;

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use driftwood_crdt::codec::DECODED_PER_BYTE_MAX;
use driftwood_crdt::{Delta, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::DocumentName;
use futures_executor::block_on;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::first_download::FirstDownloads;
use self::set_aside::SetAside;
use self::stopped_histories::StoppedHistories;

/// The peak memory of merging a document, as a multiple of its decoded size. `crdt/tests/bounds.rs` checks this factor.
pub(crate) const BUILD_FACTOR: u64 = 4;

/// If the worst-case memory estimate for merging a document exceeds this, its deltas are decoded to measure the real size.
const UNMEASURED_BYTES_MAX: u64 = 16 << 20;

/// A merge of at least this many uncompressed bytes is recorded on disk while it runs. If the merge crashes the
/// process, the next process finds the record and skips the document.
const RECORDED_BYTES_MIN: u64 = 256 << 10;

/// The number of bytes that one semaphore permit stands for.
const UNIT: u64 = 1 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error("this needs more than the {} MiB that the relay has for building documents; raise the relay's --memory", .0 >> 20)]
    TooLarge(u64),
    #[error("the document is set aside; `driftwood-relay doctor` has the reason")]
    SetAside,
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(crate) struct Builds {
    permits: Arc<Semaphore>,
    budget: u64,
    /// The limit on the decoded size of a document that clients write to.
    decoded_max: u64,
    /// Serializes checkpoints and trial merges, because both write the same crash-detection record for a document (see
    /// `set_aside`).
    maintenance: Mutex<()>,
    pub(crate) set_aside: SetAside,
    pub(crate) first_downloads: FirstDownloads,
    pub(crate) stopped_histories: StoppedHistories,
    /// Runs before a checkpoint, which loses who deleted what.
    pub(crate) before_checkpoint: OnceLock<Box<CheckpointHook>>,
}

type CheckpointHook = dyn Fn(&DocumentName) + Send + Sync;

/// Memory reserved from the merge budget. Dropping the reservation releases it.
pub(crate) struct Reservation(OwnedSemaphorePermit);

/// A document's stored deltas, together with the memory reserved for merging them.
pub(crate) struct Build {
    pub(crate) log: Vec<Arc<[u8]>>,
    /// The decoded size of `log`. It may be only an upper bound, unless [`Needs::exact`] was set.
    pub(crate) size: DecodedSize,
    pub(crate) reservation: Reservation,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct DecodedSize {
    /// The sum of the decoded sizes of all stored deltas.
    pub(crate) log: u64,
    /// The peak decoded size during a merge. It is lower than the sum over all deltas if a full-state delta repeats
    /// earlier ones.
    pub(crate) merged: u64,
}

/// The memory requirements of a merge, in addition to those of the stored document.
#[derive(Clone, Copy, Default)]
pub(crate) struct Needs<'a> {
    /// An additional delta that will be merged after the stored ones.
    pub(crate) delta: Option<&'a [u8]>,
    pub(crate) extra_bytes: u64,
    /// The minimum number of bytes to reserve for the merge, however small the document is.
    pub(crate) bytes_min: u64,
    /// Whether to always measure the decoded size, instead of using an upper bound for a small document.
    pub(crate) exact: bool,
}

impl Reservation {
    fn bytes(&self) -> u64 {
        self.0.num_permits() as u64 * UNIT
    }
}

fn permits(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX)
}

fn uncompressed_bytes<'a>(records: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let lengths = records.into_iter().map(Delta::uncompressed_len);
    lengths.fold(0, |sum, len| sum.saturating_add(len as u64))
}

/// An upper bound on the memory needed to merge this many uncompressed bytes.
fn upper_bound(uncompressed: u64) -> u64 {
    uncompressed.saturating_mul(DECODED_PER_BYTE_MAX as u64 * BUILD_FACTOR)
}

impl Builds {
    pub(crate) fn new(budget: u64, decoded_max: u64, set_aside: SetAside) -> Self {
        let count = permits(budget) as usize;
        Self {
            permits: Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS))),
            budget: count.min(Semaphore::MAX_PERMITS) as u64 * UNIT,
            decoded_max,
            maintenance: Mutex::default(),
            set_aside,
            first_downloads: FirstDownloads::default(),
            stopped_histories: StoppedHistories::default(),
            before_checkpoint: OnceLock::new(),
        }
    }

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

    /// Returns requirements that reserve enough memory to merge the largest document that clients can write.
    pub(crate) fn needs_for_any_document(&self) -> Needs<'static> {
        Needs {
            bytes_min: self.decoded_max * BUILD_FACTOR,
            ..Needs::default()
        }
    }

    /// The bytes that are reserved now.
    pub(crate) fn reserved(&self) -> u64 {
        self.budget - self.permits.available_permits() as u64 * UNIT
    }

    /// Reserves `bytes`, capped at the whole budget, and waits until they are free. The caller must hold no other
    /// reservation.
    pub(crate) fn reserve(&self, bytes: u64) -> Reservation {
        let count = permits(bytes.min(self.budget));
        let permit = block_on(Arc::clone(&self.permits).acquire_many_owned(count));
        Reservation(permit.expect("the semaphore is never closed"))
    }

    /// Reserves the worst-case memory for merging `log`. Returns `None` instead of waiting if that much is not free.
    pub(crate) fn try_reserve(&self, log: &[Arc<[u8]>]) -> Option<Reservation> {
        self.try_take(upper_bound(uncompressed_bytes(log.iter().map(|it| &**it))))
    }

    fn try_take(&self, bytes: u64) -> Option<Reservation> {
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(permits(bytes));
        permit.ok().map(Reservation)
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
        self.load_with(store, name, needs, &mut |_| Ok(()))
    }

    /// Reads a document's log and reserves the memory to merge it, like [`Self::load`]. Before decoding the log, calls
    /// `before_decoding` with its uncompressed length, possibly more than once.
    fn load_with(
        &self,
        store: &dyn Store,
        name: &DocumentName,
        needs: Needs<'_>,
        before_decoding: &mut dyn FnMut(u64) -> Result<(), BuildError>,
    ) -> Result<Build, BuildError> {
        let too_large = || BuildError::TooLarge(self.budget);
        let room = self
            .budget
            .checked_sub(needs.extra_bytes)
            .ok_or_else(too_large)?;
        let stored = store.document(name)?.map_or(0, |it| it.bytes);
        if stored.saturating_mul(BUILD_FACTOR) > room {
            return Err(too_large());
        }
        let mut wanted = needs
            .bytes_min
            .max(stored * BUILD_FACTOR + needs.extra_bytes);
        loop {
            let mut reservation = self.reserve(wanted);
            let log = store.load(name)?;
            let records = || log.iter().map(|it| &**it).chain(needs.delta);
            let uncompressed = uncompressed_bytes(records());
            let bound = upper_bound(uncompressed);
            wanted = wanted.max(bound.min(room) + needs.extra_bytes);
            if let Some(missing) = wanted.min(self.budget).checked_sub(reservation.bytes()) {
                // Waiting for more memory while holding a reservation could deadlock. Release it, wait for the full
                // amount, and read the log again.
                let Some(more) = self.try_take(missing) else {
                    continue;
                };
                reservation.0.merge(more.0);
            }
            before_decoding(uncompressed)?;
            let size = if needs.exact || bound > UNMEASURED_BYTES_MAX.min(room) {
                measure(&log, needs.delta, room / BUILD_FACTOR).ok_or_else(too_large)?
            } else {
                let (log, merged) = (bound / BUILD_FACTOR, bound / BUILD_FACTOR);
                DecodedSize { log, merged }
            };
            let kept = needs
                .bytes_min
                .max(size.merged * BUILD_FACTOR + needs.extra_bytes);
            let spare = reservation.bytes().saturating_sub(kept) / UNIT;
            drop(reservation.0.split(spare as usize));
            return Ok(Build {
                log,
                size,
                reservation,
            });
        }
    }

    /// Returns the decoded size of a document's stored deltas. It is only a lower bound if the document is too large to
    /// merge, or if an earlier merge of it was interrupted.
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
            Ok(build) => Ok(build.size.log),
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
            ..self.needs_for_any_document()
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

/// Measures the decoded size of `log` and `delta`, one record at a time. Returns `None` as soon as merging them would
/// exceed `max`.
fn measure(log: &[Arc<[u8]>], delta: Option<&[u8]>, max: u64) -> Option<DecodedSize> {
    let (mut size, mut version) = (DecodedSize::default(), VersionVector::new());
    let records = log.iter().map(|it| (&**it, true));
    for (record, is_stored) in records.chain(delta.map(|it| (it, false))) {
        let bytes = match Delta::decode_within(record, usize::try_from(max).unwrap_or(usize::MAX)) {
            Ok(decoded) => {
                let (delta, bytes) = decoded?;
                if delta.from().is_empty() && delta.to().includes(&version) {
                    // This full-state delta repeats the content of the earlier deltas. That content stays in memory, but
                    // is not decoded or encoded again, so the peak memory estimate counts it once instead of
                    // `BUILD_FACTOR` times.
                    size.merged /= BUILD_FACTOR;
                }
                version.merge(delta.to());
                bytes
            }
            // A corrupt record counts with its encoded length here. The merge itself reports the error.
            Err(_) => record.len(),
        } as u64;
        size.log += if is_stored { bytes } else { 0 };
        size.merged += bytes;
        if size.merged > max {
            return None;
        }
    }
    Some(size)
}

#[cfg(test)]
mod tests;
