//! Reads the free disk space, the time of the last backup and the amount of stored data, for `/metrics` and `/readyz`.
//! On a shared database it also repeats the relay's [`Announcement`].

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use driftwood_store::StoreOptions;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::admin::last_backup;
use crate::builds::set_aside::Place;
use crate::history::shelf::Shelf;
use crate::pipeline::siblings::Announcement;
use crate::telemetry::health::Disk;
use crate::telemetry::metrics::Metrics;

const INTERVAL: Duration = Duration::from_secs(1);

const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(5);

/// The interval of the readings that query a database or list a folder.
const SLOW_INTERVAL: Duration = Duration::from_secs(60);

/// The store refuses a write that would reach into its reserve, so a full disk has slightly more than that free.
const FULL_MARGIN_BYTES: u64 = 1 << 20;

pub(super) struct Monitor {
    place: Place,
    shelf: Shelf,
    metrics: Arc<Metrics>,
    announcement: Option<Announcement>,
    next_announcement: Instant,
    next_slow: Instant,
    /// The steps whose last attempt has failed. A failure is logged once.
    failing: BTreeSet<&'static str>,
}

fn read_disk(folder: &Path) -> Result<Disk> {
    let space = fs4::statvfs(folder)?;
    let free_bytes = space.available_space();
    Ok(Disk {
        free_bytes,
        size_bytes: space.total_space(),
        is_full: free_bytes < StoreOptions::default().free_bytes_min + FULL_MARGIN_BYTES,
    })
}

impl Monitor {
    /// Reads the disk at once, so that the first readiness check knows it.
    pub(super) fn new(
        place: Place,
        shelf: Shelf,
        metrics: &Arc<Metrics>,
        announcement: Option<Announcement>,
    ) -> Self {
        let mut this = Self {
            place,
            shelf,
            metrics: Arc::clone(metrics),
            announcement,
            next_announcement: Instant::now(),
            next_slow: Instant::now(),
            failing: BTreeSet::new(),
        };
        this.check_disk();
        this
    }

    /// Returns the blocking step that tells other relays that this one has stopped. If it fails, the announcement lapses.
    pub(super) fn withdrawal(&self) -> Option<impl FnOnce() + Send + 'static> {
        let (Place::Database(store), Some(it)) = (self.place.clone(), self.announcement.clone())
        else {
            return None;
        };
        Some(move || drop(it.withdraw(&store)))
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self) {
        while let Ok(this) = spawn_blocking(|| self.step()).await {
            self = this;
            sleep(INTERVAL).await;
        }
    }

    /// Blocks.
    fn step(mut self) -> Self {
        self.check_disk();
        let is_slow_due = Instant::now() >= self.next_slow;
        if let Place::Database(store) = self.place.clone() {
            if Instant::now() >= self.next_announcement {
                let sent = self
                    .announcement
                    .as_ref()
                    .map_or(Ok(()), |it| it.send(&store));
                let step = "tell other relays what this one keeps";
                if self.checked(step, sent.map_err(Into::into)).is_some() {
                    self.next_announcement = Instant::now() + ANNOUNCEMENT_INTERVAL;
                }
            }
            if is_slow_due {
                let count = store.document_count().map_err(Into::into);
                self.metrics.health.readings().documents =
                    self.checked("count the documents", count);
            }
        }
        if is_slow_due || matches!(self.place, Place::Folder(_)) {
            let time_s = last_backup::read(&self.place);
            // A database that is down has not lost its record.
            let time_s = self.checked("read the time of the last backup", time_s);
            if time_s.is_some() || matches!(self.place, Place::Folder(_)) {
                self.metrics.health.readings().last_backup_s = time_s.flatten();
            }
        }
        if is_slow_due {
            let bytes = self.shelf.stored_bytes().map_err(Into::into);
            let bytes = self.checked("measure the histories", bytes);
            self.metrics.health.readings().history_bytes = bytes;
            self.next_slow = Instant::now() + SLOW_INTERVAL;
        }
        self
    }

    fn check_disk(&mut self) {
        let Place::Folder(folder) = self.place.clone() else {
            return;
        };
        let ballast = driftwood_store::keep_ballast(&folder).map_err(Into::into);
        self.checked("create the file `ballast`", ballast);
        let disk = self.checked("read the free disk space", read_disk(&folder));
        let before = std::mem::replace(&mut self.metrics.health.readings().disk, disk);
        match [before, disk].map(|it| it.is_some_and(|it| it.is_full)) {
            [false, true] => {
                tracing::error!(folder = %folder.display(), "the disk is full; writes are refused until you add space, or discard or purge documents");
            }
            [true, false] => tracing::info!("the disk has space again"),
            _ => {}
        }
    }

    fn checked<T>(&mut self, step: &'static str, result: Result<T>) -> Option<T> {
        match &result {
            Ok(_) => drop(self.failing.remove(step)),
            Err(error) if self.failing.insert(step) => {
                tracing::warn!(error = format!("{error:#}"), "cannot {step}");
            }
            Err(_) => {}
        }
        result.ok()
    }
}
