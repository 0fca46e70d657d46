//! The threads that decide whether a write near a limit fits.
//!
//! If only the node's estimate of the decoded size exceeds a limit, the log is measured, which is quick. Otherwise
//! it is compacted, and the write is merged into a copy.

use std::sync::{mpsc as blocking, Arc};
use std::thread;
use std::time::{Duration, Instant};

use driftwood_crdt::Delta;
use driftwood_store::Store;
use driftwood_sync::{counted_bytes, DocumentName, Growth};

use super::{Done, Results};
use crate::builds::{BuildError, Builds};
use crate::pipeline::handle::Commit;
use crate::pipeline::pending::Answer;

/// The thread pauses after each merge for as long as it took, up to this bound, so that writers
/// at a limit cannot keep the disk busy.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A write that does not fit at its full size.
pub(crate) struct Trial {
    pub(crate) document: DocumentName,
    pub(crate) delta: Arc<[u8]>,
    /// Whether to compact and merge, instead of only measuring the log.
    pub(crate) merges: bool,
    /// The documents to compact first.
    pub(crate) compact: Vec<DocumentName>,
    /// How much the write adds. The delta's full size until it has been merged.
    pub(crate) growth: Growth,
    /// The decoded size of the log, once it has been measured.
    pub(crate) decoded_bytes: Option<u64>,
    /// See [`driftwood_sync::Node::decoded_counter`].
    pub(crate) decoded_counter: u64,
    /// The HTTP request that waits; `None` if the node holds a client's delta.
    pub(crate) request: Option<(Commit, Answer)>,
}

pub(super) fn run_trials(
    (store, builds): (&dyn Store, &Builds),
    trials: &blocking::Receiver<Box<Trial>>,
    done: &Results,
    is_stopping: impl Fn() -> bool,
) {
    for trial in trials.iter().take_while(|_| !is_stopping()) {
        run_trial((store, builds), trial, done, &is_stopping);
    }
}

/// Runs one trial and sends its result. Blocks.
pub(crate) fn run_trial(
    (store, builds): (&dyn Store, &Builds),
    mut trial: Box<Trial>,
    done: &Results,
    is_stopping: &dyn Fn() -> bool,
) {
    let (started, merges) = (Instant::now(), trial.merges);
    for document in trial.compact.iter().take_while(|_| !is_stopping()) {
        match builds.maintain(store, document, None, |_| store.compact(document)) {
            Ok(()) | Err(BuildError::SetAside | BuildError::TooLarge(_)) => {}
            Err(error) => tracing::warn!(document = document.as_str(), %error, "compaction failed"),
        }
    }
    match merges.then(|| merge(store, builds, &trial)).flatten() {
        Some((before, growth)) => (trial.decoded_bytes, trial.growth) = (Some(before), growth),
        None => trial.decoded_bytes = builds.decoded_size(store, &trial.document).ok(),
    }
    let _ = done.send(Done::Tried(trial));
    if merges {
        builds.tidy(store);
        thread::sleep(started.elapsed().min(PAUSE_MAX));
    }
}

/// The log's decoded size and the write's real growth. `None` if they cannot be merged within the budget.
fn merge(store: &dyn Store, builds: &Builds, trial: &Trial) -> Option<(u64, Growth)> {
    let (name, delta) = (&trial.document, &*trial.delta);
    let merged = builds.maintain(store, name, Some(delta), |size| {
        // Until its next checkpoint the log holds the delta in full, and deletions may add another eighth.
        if size.merged > builds.decoded_max() + builds.decoded_max() / 8 {
            return Ok(None);
        }
        let mut doc = store.merged(name)?;
        let before = if doc.version().is_empty() {
            0
        } else {
            counted_bytes(&doc.encode_whole())
        };
        if doc.merge_without_events(delta).is_err() {
            return Ok(None);
        }
        let state = doc.encode_whole();
        drop(doc);
        let decoded = Delta::decode_within(&state, usize::MAX).ok().flatten();
        Ok(decoded.map(|(_, decoded)| {
            let growth = Growth {
                bytes: counted_bytes(&state).saturating_sub(before),
                decoded_bytes: (decoded as u64).saturating_sub(size.log),
            };
            (size.log, growth)
        }))
    });
    merged.ok().flatten()
}
