//! The gauges of the disk, backups and expiry, which background tasks keep current.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_net::clock;

use super::snapshot::{Data, Metric, Point};

/// The disk of the data folder.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) free_bytes: u64,
    pub(crate) size_bytes: u64,
    /// Whether the store refuses writes.
    pub(crate) is_full: bool,
}

/// The latest readings. One that is `None` does not apply or is unknown, and has no metric.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Readings {
    pub(crate) disk: Option<Disk>,
    /// The Unix time at which the last complete backup began. One in the future counts as old, so that it cannot silence an alert.
    pub(crate) last_backup_s: Option<u64>,
    /// The documents in a shared database.
    pub(crate) documents: Option<u64>,
    pub(crate) history_bytes: Option<u64>,
    pub(crate) is_expiry_paused: bool,
    pub(crate) unheard_peers: usize,
    pub(crate) is_expiry_failing: bool,
    /// The difference between the system clock and the date by which histories are thinned.
    pub(crate) clock_doubt: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct Health(Mutex<Readings>);

impl Health {
    pub(crate) fn readings(&self) -> MutexGuard<'_, Readings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `documents` is their number in the relay's own store, if it has one.
    pub(super) fn metrics(&self, documents: Option<u64>) -> impl Iterator<Item = Metric> {
        let (readings, now_s) = (*self.readings(), clock::system().as_millis() / 1_000);
        let disk = readings.disk;
        #[rustfmt::skip]
        let table = [
            ("documents", "Stored documents", documents.or(readings.documents)),
            ("disk_free_bytes", "Free space on the disk of the data folder", disk.map(|it| it.free_bytes)),
            ("disk_size_bytes", "Size of the disk of the data folder", disk.map(|it| it.size_bytes)),
            ("disk_full", "Whether writes are refused for lack of disk space", disk.map(|it| it.is_full.into())),
            ("backup_age_seconds", "Time since the last complete backup began", readings.last_backup_s.map(|it| now_s.abs_diff(it))),
            ("history_stored_bytes", "Size of stored histories", readings.history_bytes),
            ("expiry_paused", "Whether an operator has paused expiry", Some(readings.is_expiry_paused.into())),
            ("expiry_unheard_peers", "Peers that expiry waits for", Some(readings.unheard_peers as u64)),
            ("expiry_failing", "Whether the expiry clock cannot be read or written", Some(readings.is_expiry_failing.into())),
            ("clock_doubt_seconds", "Difference between the system clock and the date that the relay trusts", readings.clock_doubt.map(|it| it.as_secs())),
        ];
        table.into_iter().filter_map(|(name, help, value)| {
            let data = Data::Gauge(vec![Point {
                label: None,
                value: value?,
            }]);
            Some(Metric { name, help, data })
        })
    }
}
