//! Tracks the failures of the client's storage, and schedules the retries.

use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::{DocumentName, Time};

use super::{Core, Timer};

/// The delay before the first repetition of a failed write or opening. It doubles with each failure.
const RETRY_MIN: Duration = Duration::from_millis(500);
/// The longest delay between two attempts to open the storage.
const RECOVERY_DELAY_MAX: Duration = Duration::from_secs(30);

pub(crate) struct StorageState<E> {
    /// Why the storage could not be opened.
    pub(crate) open_failure: Option<E>,
    /// The error of a client whose storage a later release has upgraded.
    pub(crate) outdated: Option<E>,
    /// The delay before the last attempt to open the storage, and whether an attempt is planned or running.
    pub(crate) recovery_delay: Duration,
    pub(crate) is_recovering: bool,
    /// Whether a failed read may have hidden unsent changes, since the outbox was last read.
    pub(crate) hides_unsent: bool,
    /// The documents that were closed without having read their copy, until a workspace reports that copy.
    pub(crate) unread: BTreeSet<DocumentName>,
    /// The documents that were closed while their writes were failing, until those succeed.
    pub(crate) unwritten: BTreeSet<DocumentName>,
    /// The documents that were stored while no other tab was linked, since the first suspension.
    pub(crate) unannounced: BTreeSet<DocumentName>,
    /// The number of times that a document has closed.
    pub(crate) closings: u64,
    /// The number of writes that have ever failed.
    pub(crate) failures: u32,
    /// The number of removals that the client has applied.
    pub(crate) removals: u32,
    /// The delay before the last failed write is repeated.
    retry_delay: Duration,
}

impl<E> StorageState<E> {
    pub(super) fn new() -> Self {
        Self {
            open_failure: None,
            outdated: None,
            recovery_delay: Duration::ZERO,
            is_recovering: false,
            hides_unsent: false,
            unread: BTreeSet::new(),
            unwritten: BTreeSet::new(),
            unannounced: BTreeSet::new(),
            closings: 0,
            failures: 0,
            removals: 0,
            retry_delay: Duration::ZERO,
        }
    }

    /// Returns whether a write has failed since the count was `failures`, and at least twice in a row.
    pub(crate) fn keeps_failing_since(&self, failures: u32) -> bool {
        self.failures > failures && self.retry_delay > RETRY_MIN
    }
}

/// Failing storage.
impl<E> Core<E> {
    /// Reports that a write has failed. [`Self::plan_write_retry`] follows.
    pub fn write_failed(&mut self) {
        let (storage, max) = (&mut self.storage, self.options.write_retry_max);
        storage.failures += 1;
        storage.retry_delay = (storage.retry_delay * 2).max(RETRY_MIN).min(max);
        self.timers.set(Timer::WriteRetry, None);
    }

    /// Sets [`Timer::WriteRetry`], unless it is set.
    pub fn plan_write_retry(&mut self, now: Time) {
        if !self.awaits_write_retry() {
            let due = now + self.storage.retry_delay.max(RETRY_MIN);
            self.timers.set(Timer::WriteRetry, Some(due));
        }
    }

    /// Returns whether [`Timer::WriteRetry`] is set.
    pub fn awaits_write_retry(&self) -> bool {
        self.timers.get(Timer::WriteRetry).is_some()
    }

    /// Reports that no write is failing, so that the next failure is retried after the shortest delay.
    pub fn write_succeeded(&mut self) {
        self.storage.retry_delay = Duration::ZERO;
    }

    /// Sets [`Timer::Recovery`], unless an attempt to open the storage is pending or cannot succeed. Returns whether it did.
    pub(crate) fn plan_recovery(&mut self, now: Time) -> bool {
        let storage = &mut self.storage;
        if storage.outdated.is_some() || storage.is_recovering || self.lifetime.has_ended {
            return false;
        }
        storage.recovery_delay = (storage.recovery_delay * 2).clamp(RETRY_MIN, RECOVERY_DELAY_MAX);
        storage.is_recovering = true;
        self.timers
            .set(Timer::Recovery, Some(now + storage.recovery_delay));
        true
    }
}
