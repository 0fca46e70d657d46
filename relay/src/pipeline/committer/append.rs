//! The thread that appends deltas to the store and fsyncs them in group commits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc as blocking};
use std::thread;
use std::time::{Duration, Instant};

use driftwood_crdt::VersionVector;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentName, PurgeId};

use super::groups::Groups;
use super::recent::Recent;
use super::{Done, JobQueues, Results, Task, Trial, failed};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::traces::{Operation, Parent, Timing};

/// The maximum number of tasks in one group commit.
const GROUP_MAX: usize = 4096;

/// The least time between fsyncs. A write after an idle period does not wait.
const SYNC_PERIOD: Duration = Duration::from_millis(5);

/// Runs group commits until the task queue closes or the store fails.
pub(super) fn append(
    (store, recent): (&dyn Store, &Recent),
    tasks: &blocking::Receiver<Task>,
    queues: &ReadQueues,
    wake: &blocking::SyncSender<()>,
    (done, metrics, groups): (&Results, &Metrics, &Groups),
) -> Result<(), StoreError> {
    let mut last_sync: Option<Instant> = None;
    while let Ok(first) = tasks.recv() {
        let early = last_sync.and_then(|at| SYNC_PERIOD.checked_sub(at.elapsed()));
        if let (Some(wait), Task::Append { .. }) = (early, &first) {
            thread::sleep(wait);
        }
        groups.change(|counts| counts.begun += 1);
        let started = Instant::now();
        let mut versions: BTreeMap<DocumentName, VersionVector> = BTreeMap::new();
        let mut reads = Vec::new();
        let mut bytes = 0;
        let mut moments = Vec::new();
        let mut marked = false;
        let mut deleted = Vec::new();
        for task in std::iter::once(first).chain(tasks.try_iter().take(GROUP_MAX - 1)) {
            let (document, kept) = match task {
                Task::Append {
                    document,
                    delta,
                    from,
                    to,
                    taken,
                } => {
                    bytes += delta.len();
                    let kept = keep(store, recent, &document, &delta, &from, &to);
                    if let Ok(true) = kept {
                        moments.push(taken);
                    }
                    (document, kept.map(|kept| kept.then_some(to)))
                }
                Task::Bind {
                    document,
                    replica,
                    principal,
                } => {
                    // Force a flush. The relay also uses `Bind` to record that the store has lost changes, and in that
                    // case no delta follows that would trigger the flush.
                    marked = true;
                    let bound = store.bind(&document, replica, &principal);
                    (document, bound.map(|()| None))
                }
                Task::PurgeRecord { mark } => {
                    marked = true;
                    store.mark(&mark)?;
                    continue;
                }
                Task::Purge { ref ids } => {
                    marked = true;
                    deleted.extend(purge(store, ids)?);
                    recent.forget();
                    versions.retain(|document, _| !ids.contains(&PurgeId::of(document)));
                    // Queue the purge behind the pending reads, so that it is reported as complete only after them.
                    reads.push(task);
                    continue;
                }
                Task::Sizes { documents, trial } => {
                    report_sizes(store, documents, trial, done)?;
                    continue;
                }
                Task::Load { .. } | Task::Fetch { .. } | Task::Try(_) | Task::Judge(_) => {
                    reads.push(task);
                    continue;
                }
            };
            match kept {
                Ok(Some(to)) => versions.entry(document).or_default().merge(&to),
                Ok(None) => {}
                Err(error) => {
                    let Some(code) = error.code() else {
                        return Err(error);
                    };
                    tracing::warn!(document = document.as_str(), %code, "a change was not stored");
                    let _ = done.send(failed(store, recent, document, code));
                }
            }
        }
        if !versions.is_empty() || marked {
            let begun = Instant::now();
            last_sync = Some(begun);
            store.flush()?;
            let group = (versions.len(), moments.len(), bytes);
            synced(metrics, started, begun, group);
        }
        groups.change(|counts| counts.synced = counts.begun);
        if !deleted.is_empty() {
            // Report the deletion before `Done::Flushed`, which may include later writes to documents with the same names.
            let _ = done.send(Done::Deleted { documents: deleted });
        }
        if bytes > 0 {
            let _ = done.send(Done::Flushed {
                versions: versions.into_iter().collect(),
                bytes,
                taken: moments,
            });
            if store.is_untidy() || !store.due().is_empty() {
                // A full channel means that a wake-up is pending.
                let _ = wake.try_send(());
            }
        }
        queues.hand_over(reads);
    }
    Ok(())
}

/// The task queues of the reading threads. Each kind of slow work has its own queue, so that it does not delay ordinary
/// loads and writes.
pub(super) struct ReadQueues {
    pub(super) loads: blocking::Sender<Task>,
    pub(super) tombstones: blocking::Sender<Task>,
    pub(super) measurements: blocking::Sender<Box<Trial>>,
    pub(super) trials: blocking::Sender<Box<Trial>>,
    pub(super) jobs: JobQueues,
}

impl ReadQueues {
    /// Passes reads to their threads, now that the appends before them are durable.
    fn hand_over(&self, reads: Vec<Task>) {
        for read in reads {
            match read {
                Task::Try(trial) if trial.merges => drop(self.trials.send(trial)),
                Task::Try(trial) => drop(self.measurements.send(trial)),
                Task::Judge(job) => drop(self.jobs[usize::from(job.is_large)].send(job)),
                Task::Load { ref extra, .. } if extra.is_slow() => {
                    drop(self.tombstones.send(read));
                }
                Task::Purge { .. } => drop(self.tombstones.send(read)),
                read => drop(self.loads.send(read)),
            }
        }
    }
}

fn report_sizes(
    store: &dyn Store,
    documents: Vec<DocumentName>,
    trial: Option<Box<Trial>>,
    done: &Results,
) -> Result<(), StoreError> {
    let mut sizes = Vec::new();
    for document in documents {
        let stored = store.document(&document)?.filter(|it| !it.damaged);
        sizes.push((document, stored.map_or(0, |it| it.bytes)));
    }
    let _ = done.send(Done::Sizes { sizes, trial });
    Ok(())
}

/// Purges documents, and returns the names of those that existed.
fn purge(store: &dyn Store, ids: &[PurgeId]) -> Result<Vec<DocumentName>, StoreError> {
    let ids: BTreeSet<PurgeId> = ids.iter().copied().collect();
    let names = store.documents()?.into_iter().map(|stored| stored.name);
    let names = names.filter(|name| ids.contains(&PurgeId::of(name)));
    let names = names.collect();
    store.purge(&ids)?;
    Ok(names)
}

/// Records the metrics and traces of a group commit.
fn synced(
    metrics: &Metrics,
    started: Instant,
    begun: Instant,
    (documents, changes, bytes): (usize, usize, usize),
) {
    let sync = Timing::since(begun);
    metrics.synced(sync.lasted());
    let (traces, group) = (metrics.traces(), Timing::since(started));
    let noted = traces.record(Operation::Commit, Parent::Root, group, || {
        [
            ("driftwood.documents", documents.into()),
            ("driftwood.changes", changes.into()),
            ("driftwood.bytes", bytes.into()),
        ]
    });
    if let Some(group) = noted {
        traces.record(Operation::Fsync, Parent::Span(group), sync, || []);
    }
}

/// Appends a delta. Returns `false` without appending if the delta depends on an earlier one that could not be stored.
/// The relay then requests both deltas again.
fn keep(
    store: &dyn Store,
    recent: &Recent,
    document: &DocumentName,
    delta: &Arc<[u8]>,
    from: &VersionVector,
    to: &VersionVector,
) -> Result<bool, StoreError> {
    let held = match store.version(document) {
        // If the store resets corrupt documents, a delta that starts at the empty version can replace the corrupt content.
        Err(StoreError::Corrupt { .. }) if store.begins_anew() && from.is_empty() => None,
        held => held?,
    };
    let held = held.unwrap_or_default();
    if !held.includes(from) {
        return Ok(false);
    }
    store.append(document, delta, to)?;
    recent.note(document, held, delta, to);
    Ok(true)
}
