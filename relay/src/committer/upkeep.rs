//! The threads that make checkpoints, and get rid of what was purged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as blocking;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use driftwood_sync::MarkId;

use super::{Done, Results};
use crate::store::{Store, StoreError};

/// A purge that found no room is tried again after this.
const SCRUB_AGAIN: Duration = Duration::from_secs(10);

pub(super) fn checkpoint(store: &dyn Store, woken: &blocking::Receiver<()>, stopping: &AtomicBool) {
    while let Ok(()) = woken.recv() {
        for document in store.due() {
            if stopping.load(Ordering::Relaxed) {
                return;
            }
            match store.checkpoint(&document) {
                Ok(()) => tracing::debug!(document = document.as_str(), "made a checkpoint"),
                // The log is whole without it; the next append asks again.
                Err(error) => {
                    tracing::warn!(document = document.as_str(), %error, "made no checkpoint");
                }
            }
        }
        if let Err(error) = store.tidy() {
            tracing::warn!(%error, "the store was not tidied up");
        }
    }
}

/// Gets rid of what was purged.
pub(super) fn scrub(store: &dyn Store, to_scrub: &blocking::Receiver<Vec<MarkId>>, done: &Results) {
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
        match store.scrub() {
            Ok(true) => {
                let ids = std::mem::take(&mut ids);
                let _ = done.send(Done::Purged { ids });
            }
            Ok(false) => {
                tracing::error!(
                    "something of what was purged may be left in a damaged piece of the store; \
                     `driftwood-relay migrate` puts all that is whole into a new folder"
                );
                ids.clear();
            }
            Err(StoreError::Full) => {
                tracing::warn!(
                    "what was purged stays on disk until there is room to write the rest anew"
                );
            }
            Err(error) if error.lacks_files() => {
                tracing::warn!(%error, "what was purged stays on disk for now");
            }
            Err(error) => {
                let _ = done.send(Done::Broken(error));
                return;
            }
        }
    }
}
