//! The thread that decides whether a write near a storage limit fits, by merging it into a copy.

use std::sync::{mpsc as blocking, Arc};
use std::thread;
use std::time::{Duration, Instant};

use driftwood_store::Store;
use driftwood_sync::DocumentName;

use super::{Done, Results};
use crate::pipeline::handle::Commit;
use crate::pipeline::pending::Answer;

/// The thread pauses after each trial for as long as the trial took, up to this bound, so that writers
/// at a limit cannot keep the disk busy.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A write that does not fit at its full length.
pub(crate) struct Trial {
    pub(crate) document: DocumentName,
    pub(crate) delta: Arc<[u8]>,
    /// The documents to compact first.
    pub(crate) compact: Vec<DocumentName>,
    /// How many bytes the write adds. The delta's length until it has been measured.
    pub(crate) growth: u64,
    /// The HTTP request that waits; `None` if the node holds a client's delta.
    pub(crate) request: Option<(Commit, Answer)>,
}

pub(super) fn run_trials(
    store: &dyn Store,
    trials: &blocking::Receiver<Box<Trial>>,
    done: &Results,
    is_stopping: impl Fn() -> bool,
) {
    for trial in trials.iter().take_while(|_| !is_stopping()) {
        run_trial(store, trial, done, &is_stopping);
    }
}

/// Compacts, measures and answers, and then pauses. Blocks.
pub(crate) fn run_trial(
    store: &dyn Store,
    mut trial: Box<Trial>,
    done: &Results,
    is_stopping: &dyn Fn() -> bool,
) {
    let started = Instant::now();
    for document in trial.compact.iter().take_while(|_| !is_stopping()) {
        if let Err(error) = store.compact(document) {
            tracing::warn!(document = document.as_str(), %error, "compaction failed");
        }
    }
    trial.growth = growth(store, &trial).unwrap_or(trial.growth);
    let _ = done.send(Done::Tried(trial));
    if let Err(error) = store.tidy() {
        tracing::warn!(%error, "store maintenance failed");
    }
    thread::sleep(started.elapsed().min(PAUSE_MAX));
}

/// `None` if the document cannot be read or the delta does not merge.
fn growth(store: &dyn Store, trial: &Trial) -> Option<u64> {
    let mut doc = store.merged(&trial.document).ok()?;
    let before = if doc.version().is_empty() {
        0
    } else {
        doc.encode_whole().len()
    };
    doc.merge_quietly(&trial.delta).ok()?;
    Some(doc.encode_whole().len().saturating_sub(before) as u64)
}
