//! Polls for replaced certificates, keys, tokens and rules, and for a deleted data folder.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use driftwood_store::{Store, StoreError};
use tokio::time::{Interval, MissedTickBehavior, interval};

/// How often files are checked for changes. Polling is used because it is cheap and works on every file system.
const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// A missing file counts as deleted after this many polls. Before that, it may be in the middle of a replacement.
const MISSING_POLLS_MAX: u32 = 3;

/// A file's modification time and length.
pub(crate) type FileStamp = (SystemTime, u64);

pub(crate) fn stamp(file: &Path) -> Option<FileStamp> {
    let meta = std::fs::metadata(file).ok()?;
    Some((meta.modified().ok()?, meta.len()))
}

/// Calls `changed` whenever a file is modified or deleted. Never returns.
pub(crate) async fn watch(files: Vec<PathBuf>, mut changed: impl AsyncFnMut()) {
    let stamps = || -> Vec<_> { files.iter().map(|file| stamp(file)).collect() };
    let mut known = stamps();
    let mut look = poll_timer();
    let mut missing_polls = 0;
    loop {
        look.tick().await;
        let now = stamps();
        let pairs = files.iter().zip(known.iter().zip(&now));
        let went = pairs.filter(|(_, (known, now))| known.is_some() && now.is_none());
        let went: Vec<&PathBuf> = went.map(|(file, _)| file).collect();
        missing_polls = if went.is_empty() {
            0
        } else {
            missing_polls + 1
        };
        if now == known || (1..MISSING_POLLS_MAX).contains(&missing_polls) {
            continue;
        }
        for file in went {
            tracing::warn!(file = %file.display(), "watched file was deleted");
        }
        known = now;
        changed().await;
    }
}

/// Resolves when a file differs from its stamp in `known`, and all have stayed the same for one poll. A file that is being
/// written is therefore not read.
pub(crate) async fn settled_change(known: &BTreeMap<PathBuf, Option<FileStamp>>) {
    let (mut look, mut previous) = (poll_timer(), Vec::new());
    loop {
        look.tick().await;
        let now: Vec<_> = known.keys().map(|file| stamp(file)).collect();
        if now == previous && !now.iter().eq(known.values()) {
            return;
        }
        previous = now;
    }
}

/// Resolves when the store's folder is deleted or moved, even if the store is idle.
pub(crate) async fn folder_removed(store: &dyn Store) -> StoreError {
    let mut look = poll_timer();
    loop {
        look.tick().await;
        if let Err(gone) = store.check_place() {
            return gone;
        }
    }
}

fn poll_timer() -> Interval {
    let mut poll_timer = interval(POLL_INTERVAL);
    poll_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    poll_timer
}
