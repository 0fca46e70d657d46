//! The threads that write checkpoints and erase purged data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as blocking;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use driftwood_store::{Store, StoreError};
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, ErrorCode, PurgeId};

use super::{Done, Results};
use crate::builds::{BuildError, Builds};

/// The retry delay for a purge on a full disk.
const SCRUB_AGAIN: Duration = Duration::from_secs(10);

/// The delay before a document's next checkpoint, as a multiple of the previous checkpoint's duration. Checkpoints need
/// a rate limit, because every delta that erases content requests one.
const REST: u32 = 20;

/// The maximum delay between a document's checkpoints. The delay is proportional to the last checkpoint's duration, which
/// lock contention can inflate.
const REST_MAX: Duration = Duration::from_secs(30);

/// The maximum delay for an encrypted document, unless its checkpoint took longer. Records under a retired key must go soon.
const REST_ENCRYPTED_MAX: Duration = Duration::from_secs(2);

/// How often to check whether a document whose merge was too large or was interrupted can be retried.
const SET_ASIDE_CHECK: Duration = Duration::from_secs(60);

/// The minimum delay after a failed checkpoint.
const REST_FAILED: Duration = Duration::from_secs(1);

pub(super) fn checkpoint(
    (store, builds): (&dyn Store, &Builds),
    woken: &blocking::Receiver<()>,
    stopping: &AtomicBool,
    done: &Results,
) {
    let mut rests: BTreeMap<DocumentName, Instant> = BTreeMap::new();
    // Failed checkpoints are retried, because the log may still hold erased content.
    let mut failed: BTreeSet<DocumentName> = BTreeSet::new();
    let has_set_aside = || builds.set_aside.count() > 0;
    let mut next = (!store.due().is_empty() || has_set_aside()).then(Instant::now);
    while wait(woken, next) {
        let now = Instant::now();
        rests.retain(|_, until| *until > now);
        let mut due = failed.clone();
        due.extend(store.due());
        due.extend(builds.set_aside.due_again(store, builds.budget()));
        due.retain(|document| !builds.set_aside.contains(document, builds.budget()));
        next = has_set_aside().then(|| now + SET_ASIDE_CHECK);
        for document in due {
            if stopping.load(Ordering::Relaxed) {
                return;
            }
            if !rests.contains_key(&document) {
                let rest = make((store, builds), &document, &mut failed);
                let _ = done.send(Done::Checkpointed {
                    document: document.clone(),
                });
                rests.insert(document.clone(), Instant::now() + rest);
                if !failed.contains(&document) {
                    continue;
                }
            }
            next = next.into_iter().chain([rests[&document]]).min();
        }
        builds.tidy(store);
    }
}

/// Returns the delay before a document's next checkpoint, given how long the previous checkpoint took.
pub(crate) fn rest_after(name: &DocumentName, duration: Duration) -> Duration {
    let rest = (duration * REST).min(REST_MAX);
    if is_reserved(name.as_str()) {
        return rest.min(REST_ENCRYPTED_MAX.max(duration));
    }
    rest
}

/// Writes a checkpoint or schedules a retry. Returns the delay before the document's next one.
fn make(
    (store, builds): (&dyn Store, &Builds),
    name: &DocumentName,
    failed: &mut BTreeSet<DocumentName>,
) -> Duration {
    let begun = Instant::now();
    let made = builds.checkpoint(store, name, || store.checkpoint(name));
    let rest = rest_after(name, begun.elapsed());
    let (document, had_failed) = (name.as_str(), failed.remove(name));
    let error = match made {
        Ok(()) => {
            tracing::debug!(document, "checkpoint written");
            return rest;
        }
        Err(BuildError::Store(error)) => error,
        // No warning here: the reason was logged when the document was excluded from background merges.
        Err(BuildError::TooLarge(_) | BuildError::SetAside) => return rest,
    };
    if !had_failed {
        tracing::warn!(document, %error, "checkpoint failed");
    }
    if error.code() == Some(ErrorCode::StorageFull) {
        failed.insert(name.clone());
    }
    rest.max(REST_FAILED)
}

/// Waits for a wake-up or a deadline; `false` once the sender is gone.
fn wait(woken: &blocking::Receiver<()>, until: Option<Instant>) -> bool {
    let Some(until) = until else {
        return woken.recv().is_ok();
    };
    let time = until.saturating_duration_since(Instant::now());
    woken.recv_timeout(time) != Err(RecvTimeoutError::Disconnected)
}

/// Erases purged data from disk.
pub(super) fn scrub(
    store: &dyn Store,
    to_scrub: &blocking::Receiver<Vec<PurgeId>>,
    purge_attachments: impl Fn(&[PurgeId]) -> std::io::Result<()>,
    done: &Results,
) {
    let mut ids = Vec::new();
    loop {
        let more = if ids.is_empty() {
            to_scrub.recv().map_err(|_| RecvTimeoutError::Disconnected)
        } else {
            to_scrub.recv_timeout(SCRUB_AGAIN)
        };
        match more {
            Ok(more) => ids.extend(more),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        ids.extend(to_scrub.try_iter().flatten());
        if let Err(error) = purge_attachments(&ids) {
            tracing::warn!(%error, "cannot remove purged attachments yet; retrying");
            continue;
        }
        match store.scrub() {
            Ok(true) => {
                let ids = std::mem::take(&mut ids);
                let _ = done.send(Done::Purged { ids });
            }
            Ok(false) => {
                tracing::error!(
                    "purged data may remain in a damaged log segment; \
                     `driftwood-relay migrate` copies the intact documents to a new folder"
                );
                ids.clear();
            }
            Err(StoreError::Full) => {
                tracing::warn!(
                    "purged data stays on disk until there is enough free space to rewrite its segments"
                );
            }
            Err(error) if error.is_out_of_descriptors() => {
                tracing::warn!(%error, "cannot remove purged data yet; retrying");
            }
            Err(error) => {
                let _ = done.send(Done::Broken(error));
                return;
            }
        }
    }
}
