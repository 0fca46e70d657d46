//! The threads that run *trials*, which decide whether a write fits within a size limit or quota, or whether it can be merged.
//!
//! If the only limit exceeded is that on the estimated decoded size, a trial first measures the real decoded size of the
//! stored deltas, which is quick. Otherwise it compacts the document, and merges the write into a copy to measure the
//! real growth.

use std::sync::{Arc, mpsc as blocking};
use std::thread;
use std::time::{Duration, Instant};

use driftwood_crdt::codec::sealed;
use driftwood_crdt::{Delta, ImportError, MergeError};
use driftwood_store::Store;
use driftwood_sync::{AnchorCheck, DocumentName, Growth, counted_bytes};

use super::{Done, Results};
use crate::builds::{BuildError, Builds, Needs, sealed_log};
use crate::pipeline::handle::Commit;
use crate::pipeline::pending::Answer;

/// After each test merge of a write, the thread sleeps for as long as the merge took, but at most this long. Otherwise
/// clients that keep writing at a size limit could keep the disk busy.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The size check of a write that would exceed a limit if its whole delta were counted. The check measures how much the
/// document really grows.
pub(crate) struct Trial {
    pub(crate) document: DocumentName,
    pub(crate) delta: Arc<[u8]>,
    /// Whether to compact the document and merge the write into a copy, instead of only measuring the stored deltas.
    pub(crate) merges: bool,
    /// The documents to compact before the write is measured, to free up space for it.
    pub(crate) compact: Vec<DocumentName>,
    /// Set if the delta is already stored, so that the trial ends after the compaction.
    pub(crate) only_compacts: bool,
    /// How much the write grows the document. Until the trial merge has run, this is the delta's full size.
    pub(crate) growth: Growth,
    /// The decoded size of the document's stored deltas; `None` until it has been measured.
    pub(crate) decoded_bytes: Option<u64>,
    /// The running total of decoded bytes that the document had received when this size check started. See
    /// [`driftwood_sync::Node::decoded_counter`].
    pub(crate) decoded_counter: u64,
    /// The HTTP write that waits for this result; `None` if the delta came from a sync client.
    pub(crate) request: Option<(Commit, Answer)>,
    /// Set if the trial checks the delta's anchors and not its size. It receives the result.
    pub(crate) anchors: Option<AnchorCheck>,
}

impl Trial {
    pub(crate) fn new(document: DocumentName, delta: Arc<[u8]>) -> Self {
        Self {
            document,
            delta,
            merges: false,
            compact: Vec::new(),
            only_compacts: false,
            growth: Growth::default(),
            decoded_bytes: None,
            decoded_counter: 0,
            request: None,
            anchors: None,
        }
    }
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

/// Measures how much one write would grow its document, and sends the result to `done`. Blocks.
pub(crate) fn run_trial(
    (store, builds): (&dyn Store, &Builds),
    mut trial: Box<Trial>,
    done: &Results,
    is_stopping: &dyn Fn() -> bool,
) {
    if trial.anchors.is_some() {
        trial.anchors = Some(check_anchors(store, builds, &trial));
        let _ = done.send(Done::Tried(trial));
        return;
    }
    let (started, merges) = (Instant::now(), trial.merges);
    for document in trial.compact.iter().take_while(|_| !is_stopping()) {
        match builds.checkpoint(store, document, || store.compact(document)) {
            Ok(()) | Err(BuildError::SetAside | BuildError::TooLarge(_)) => {}
            Err(error) => tracing::warn!(document = document.as_str(), %error, "compaction failed"),
        }
    }
    if trial.only_compacts {
        let document = trial.document;
        let _ = done.send(Done::Checkpointed { document });
        return builds.tidy(store);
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

/// Merges the write into a copy of the document. Returns the decoded size before the write, and the growth that the
/// write causes; `None` if the merge fails or exceeds the memory budget.
fn merge(store: &dyn Store, builds: &Builds, trial: &Trial) -> Option<(u64, Growth)> {
    let (name, delta) = (&trial.document, &*trial.delta);
    let merged = builds.maintain(store, name, Some(delta), |size| {
        if sealed::is_sealed(delta) {
            return Ok(sealed_growth(&store.load(name)?, delta).map(|it| (size.log, it)));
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

/// How much a sealed record grows its compacted log. A state replaces the records that it covers.
fn sealed_growth(log: &[Arc<[u8]>], record: &[u8]) -> Option<Growth> {
    let after = sealed_log::compacted_bytes(log, Some(record))?;
    let bytes = after.saturating_sub(sealed_log::compacted_bytes(log, None)?);
    Some(Growth {
        bytes,
        decoded_bytes: bytes,
    })
}

/// Merges the write into a copy of the document, to find out whether it refers to tombstones that the log lacks.
fn check_anchors(store: &dyn Store, builds: &Builds, trial: &Trial) -> AnchorCheck {
    let needs = Needs {
        delta: Some(&trial.delta),
        ..Needs::default()
    };
    if builds.set_aside.contains(&trial.document, builds.budget()) {
        return AnchorCheck::Failed;
    }
    let build = match builds.load(store, &trial.document, needs) {
        Ok(build) => build,
        Err(BuildError::TooLarge(_)) => return AnchorCheck::Impossible,
        Err(_) => return AnchorCheck::Failed,
    };
    let mut doc = driftwood_store::empty_document();
    if build
        .log
        .iter()
        .any(|it| doc.merge_without_events(it).is_err())
    {
        return AnchorCheck::Impossible;
    }
    let elements = doc.whole().elements();
    match doc.merge_without_events(&trial.delta) {
        Err(ImportError::Merge(MergeError::MissingAnchors { anchors })) => {
            AnchorCheck::Missing(anchors)
        }
        _ => AnchorCheck::Present(elements),
    }
}
