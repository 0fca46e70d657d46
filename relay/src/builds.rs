//! The shared memory budget of document builds.
//!
//! A *build* merges a document's log in memory, for a checkpoint, an HTTP request, a write near a limit or a
//! request for tombstones. It first reserves four times the log's decoded size. Builds that do not fit wait
//! in order of arrival, and a document that can never fit is refused. Every function here blocks.

pub(crate) mod set_aside;

use std::sync::{Arc, Mutex, PoisonError};

use driftwood_crdt::codec::DECODED_PER_BYTE_MAX;
use driftwood_crdt::{Delta, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::DocumentName;
use futures_executor::block_on;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::set_aside::SetAside;

/// A build's peak memory as a multiple of the decoded size. `crdt/tests/bounds.rs` checks it.
const BUILD_FACTOR: u64 = 4;

/// A log is decoded to measure it if the upper bound on its memory exceeds this.
const UNMEASURED_BYTES_MAX: u64 = 16 << 20;

/// A merge of at least this many uncompressed bytes has a set-aside record while it runs, to detect a crash.
const RECORDED_BYTES_MIN: u64 = 256 << 10;

/// The bytes of one permit.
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
    /// Serializes checkpoints and trial merges, which share one set-aside record per document.
    maintenance: Mutex<()>,
    pub(crate) set_aside: SetAside,
}

/// A part of the budget. Dropping it returns the memory.
pub(crate) struct Reservation(OwnedSemaphorePermit);

/// A document's log, with the memory to merge it.
pub(crate) struct Build {
    pub(crate) log: Vec<Arc<[u8]>>,
    /// An upper bound unless [`Needs::exact`] was set.
    pub(crate) size: DecodedSize,
    pub(crate) reservation: Reservation,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct DecodedSize {
    /// The sum over the log's records.
    pub(crate) log: u64,
    /// The peak decoded size during a merge. It is lower than `log` if a full state repeats earlier records.
    pub(crate) merged: u64,
}

/// What a build needs besides its document.
#[derive(Clone, Copy, Default)]
pub(crate) struct Needs<'a> {
    /// A delta that is merged after the log.
    pub(crate) delta: Option<&'a [u8]>,
    pub(crate) extra_bytes: u64,
    /// The minimum number of bytes that stay reserved.
    pub(crate) bytes_min: u64,
    /// Whether to measure even a small log.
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
        }
    }

    pub(crate) fn budget(&self) -> u64 {
        self.budget
    }

    /// The largest decoded size that a build can hold.
    pub(crate) fn merged_max(&self) -> u64 {
        self.budget / BUILD_FACTOR
    }

    pub(crate) fn decoded_max(&self) -> u64 {
        self.decoded_max
    }

    /// Keeps enough reserved for a document of the largest size that clients can write.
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

    /// Waits for `bytes`, or for the whole budget if that is less. The caller must hold no other reservation.
    pub(crate) fn reserve(&self, bytes: u64) -> Reservation {
        let count = permits(bytes.min(self.budget));
        let permit = block_on(Arc::clone(&self.permits).acquire_many_owned(count));
        Reservation(permit.expect("the semaphore is never closed"))
    }

    /// Reserves the memory to merge a small log, unless that means waiting.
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

    /// Like [`Self::load`]. `before_decoding` receives the log's uncompressed length, and may be called again.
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
                // Waiting with a reservation could deadlock, so the log is read again after the wait.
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

    /// The decoded size of a document's log. For a document that is set aside, it is only a lower bound.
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

    /// Runs a merge that the relay starts by itself, and that would therefore repeat after a crash. A document
    /// that is too large, or whose merge the process did not survive, is set aside.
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
            // `merge` reads the log again, and clients may have filled the document by then.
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

    /// Runs [`Store::tidy`], which copies whole segments and documents.
    pub(crate) fn tidy(&self, store: &dyn Store) {
        let _reservation = store
            .is_untidy()
            .then(|| self.reserve(self.decoded_max * BUILD_FACTOR));
        if let Err(error) = store.tidy() {
            tracing::warn!(%error, "store maintenance failed");
        }
    }
}

/// Decodes one record at a time. Returns `None` as soon as a merge would hold more than `max`.
fn measure(log: &[Arc<[u8]>], delta: Option<&[u8]>, max: u64) -> Option<DecodedSize> {
    let (mut size, mut version) = (DecodedSize::default(), VersionVector::new());
    let records = log.iter().map(|it| (&**it, true));
    for (record, is_stored) in records.chain(delta.map(|it| (it, false))) {
        let bytes = match Delta::decode_within(record, usize::try_from(max).unwrap_or(usize::MAX)) {
            Ok(decoded) => {
                let (delta, bytes) = decoded?;
                if delta.from().is_empty() && delta.to().includes(&version) {
                    // A full state repeats the earlier content, which stays in memory but is not decoded or encoded again.
                    size.merged /= BUILD_FACTOR;
                }
                version.merge(delta.to());
                bytes
            }
            // The merge reports a corrupt record.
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
