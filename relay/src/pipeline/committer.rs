//! Group commit: all deltas that arrive during one fsync are appended together and share the next fsync.
//!
//! The store blocks, so separate threads append, load, find tombstones, write checkpoints, purge, measure logs, run
//! trial merges and judge writes. A read is answered only after every write that it may have seen is durable. Otherwise readers could
//! hold changes that the relay loses in a power failure.

mod append;
mod groups;
#[cfg(feature = "simulation")]
pub(crate) mod inline;
mod load;
mod maintenance;
mod recent;
mod trial;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc as blocking};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentLog, DocumentName, ErrorCode, LinkId, PurgeId, PurgeRecord};
use tokio::sync::mpsc;

use self::append::{ReadQueues, append};
use self::groups::{Ending, Groups};
use self::load::load;
pub(crate) use self::load::{shorten, with_anchors};
pub(crate) use self::maintenance::rest_after;
use self::maintenance::{checkpoint, scrub};
use self::recent::Recent;
use self::trial::run_trials;
pub(crate) use self::trial::{Trial, run_trial};
use super::judging::{Job, Judged};
use crate::builds::Builds;
use crate::telemetry::metrics::Metrics;

/// A request to the store. Requests take effect in order.
pub(crate) enum Task {
    /// Append a delta.
    Append {
        document: DocumentName,
        delta: Arc<[u8]>,
        from: VersionVector,
        to: VersionVector,
        taken: Instant,
    },
    /// Store a replica ID's owner.
    Bind {
        document: DocumentName,
        replica: ReplicaId,
        principal: Arc<str>,
    },
    /// Store a purge record.
    PurgeRecord { mark: PurgeRecord },
    /// Erase these documents.
    Purge { ids: Vec<PurgeId> },
    /// Measure how much a write near a size limit would grow its document, after all earlier appends.
    Try(Box<Trial>),
    /// Judge a write, or build a document for that. Only a build waits for the earlier appends.
    Judge(Box<Job>),
    /// Read whole documents for a workspace download.
    Fetch {
        link: LinkId,
        documents: Vec<DocumentName>,
    },
    /// Report the stored sizes of `documents`. If a write's size check is waiting for these sizes, `trial` holds that
    /// check, and is returned unchanged with the answer.
    Sizes {
        documents: Vec<DocumentName>,
        trial: Option<Box<Trial>>,
    },
    /// Read the changes that a peer lacks.
    Load {
        link: LinkId,
        document: DocumentName,
        since: VersionVector,
        extra: Extra,
    },
}

/// The additions to the log in a [`Task::Load`].
pub(crate) enum Extra {
    None,
    /// The garbage-collected tombstones that the peer needs again. See [`driftwood_sync::Output::Load`].
    Anchors(Vec<Dot>),
    /// The peer may be a new reader, which must get no deleted content. See [`Builds::first_download`].
    FirstDownload {
        wanted: VersionVector,
        is_quick: bool,
    },
}

impl Extra {
    /// Allows a first download to wait for memory.
    pub(crate) fn slow(mut self) -> Self {
        if let Self::FirstDownload { is_quick, .. } = &mut self {
            *is_quick = false;
        }
        self
    }

    /// Whether the read may wait for memory and merge a large document.
    pub(crate) fn is_slow(&self) -> bool {
        matches!(
            self,
            Self::Anchors(_)
                | Self::FirstDownload {
                    is_quick: false,
                    ..
                }
        )
    }
}

/// A result from the store.
pub(crate) enum Done {
    /// These document versions are now durable. `bytes` is the size of the processed deltas, including refused ones.
    /// `taken` holds the arrival times of the stored deltas.
    Flushed {
        versions: Vec<(DocumentName, VersionVector)>,
        bytes: usize,
        taken: Vec<Instant>,
    },
    /// The purge of these documents is durable.
    Deleted { documents: Vec<DocumentName> },
    /// A document could not be written or read.
    Failed {
        document: DocumentName,
        code: ErrorCode,
    },
    /// A corrupt document was reset to empty.
    Lost { document: DocumentName },
    /// The answer to [`Task::Load`].
    Loaded {
        link: LinkId,
        document: DocumentName,
        deltas: Vec<Arc<[u8]>>,
    },
    /// The document of a [`Task::Load`] is too large to merge within the memory budget. An empty [`Done::Loaded`] follows.
    LoadTooLarge {
        link: LinkId,
        document: DocumentName,
    },
    /// A [`Task::Load`] must be repeated among the slow reads.
    Deferred(Box<Task>),
    /// The purge is complete: no data of these documents remains on disk, and all earlier reads have been answered.
    Purged { ids: Vec<PurgeId> },
    /// A checkpoint has changed the stored size of a document.
    Checkpointed { document: DocumentName },
    /// The answer to [`Task::Try`].
    Tried(Box<Trial>),
    /// The answer to [`Task::Judge`].
    Judged(Box<Judged>),
    /// The answer to [`Task::Fetch`].
    Fetched {
        link: LinkId,
        documents: Vec<DocumentLog>,
    },
    /// The answer to [`Task::Sizes`].
    Sizes {
        sizes: Vec<(DocumentName, u64)>,
        trial: Option<Box<Trial>>,
    },
    /// A result from a shared database.
    Database(super::database::Answer),
    /// The store has failed permanently.
    Broken(StoreError),
}

type Body = Box<dyn FnOnce(&dyn Store, &Results) + Send>;

/// A callback that forwards the IDs of purged documents to the next store thread.
type PassOn = Box<dyn Fn(Vec<PurgeId>) + Send>;

type Results = mpsc::UnboundedSender<Done>;

/// Indexed by [`Job::is_large`].
type JobQueues = [blocking::Sender<Box<Job>>; 2];

/// The threads that perform all blocking operations on a store.
pub(crate) struct Committer {
    /// The queue of the appending thread, and those of the judging threads.
    tasks: Option<(blocking::Sender<Task>, JobQueues)>,
    threads: Vec<JoinHandle<()>>,
    stopping: Arc<AtomicBool>,
}

impl Committer {
    /// Starts the threads. The receiver yields their results and closes when they exit.
    pub(crate) fn start(
        store: &Arc<dyn Store>,
        builds: &Arc<Builds>,
        metrics: &Arc<Metrics>,
        has_rules: bool,
        purge_attachments: impl Fn(&[PurgeId]) -> std::io::Result<()> + Send + 'static,
    ) -> std::io::Result<(Self, mpsc::UnboundedReceiver<Done>)> {
        let (done, results) = mpsc::unbounded_channel();
        let (tasks, to_append) = blocking::channel();
        let (loads, to_load) = blocking::channel();
        let (wake, woken) = blocking::sync_channel(1);
        let (scrubs, to_scrub) = blocking::channel();
        let (tombstones, to_build) = blocking::channel();
        let (measurements, to_measure) = blocking::channel();
        let (trials, to_try) = blocking::channel();
        let [(small_jobs, small), (large_jobs, large)] = [(); 2].map(|()| blocking::channel());
        let jobs = [small_jobs, large_jobs];
        let queues = ReadQueues {
            jobs: jobs.clone(),
            loads: loads.clone(),
            tombstones,
            measurements,
            trials,
        };
        let stopping = Arc::new(AtomicBool::new(false));
        let groups = Arc::new(Groups::default());
        let recent = Arc::new(Recent::default());
        let mut threads = Vec::new();
        let mut spawn = |name: &str, body: Body| {
            let (store, done) = (Arc::clone(store), done.clone());
            let body = move || {
                // A storage engine may panic on corrupt files.
                let ended = catch_unwind(AssertUnwindSafe(|| body(&*store, &done)));
                if ended.is_err() {
                    let reason = "the storage engine panicked".to_owned();
                    let _ = done.send(Done::Broken(StoreError::Engine(reason)));
                }
            };
            threads.push(thread::Builder::new().name(name.into()).spawn(body)?);
            Ok::<(), std::io::Error>(())
        };
        let metrics = Arc::clone(metrics);
        let (synced, known) = (Arc::clone(&groups), Arc::clone(&recent));
        spawn(
            "store-append",
            Box::new(move |store, done| {
                // This guard wakes the threads that wait for a commit, even if this thread fails or panics.
                let groups = Ending(&groups);
                let ended = append(
                    (store, &recent),
                    &to_append,
                    &queues,
                    &wake,
                    (done, &metrics, groups.0),
                );
                if let Err(error) = ended {
                    let _ = done.send(Done::Broken(error));
                }
            }),
        )?;
        // A purge is passed through the tombstone-read queue and then the load queue, so that it completes after all
        // earlier reads.
        let after_tombstones: PassOn = Box::new(move |ids| drop(loads.send(Task::Purge { ids })));
        let after_loads: PassOn = Box::new(move |ids| drop(scrubs.send(ids)));
        for (name, tasks, pass_on) in [
            ("store-tombstones", to_build, after_tombstones),
            ("store-load", to_load, after_loads),
        ] {
            let (synced, known, builds) = (synced.clone(), known.clone(), builds.clone());
            spawn(
                name,
                Box::new(move |store, done| {
                    load((store, &known, &builds), &tasks, &synced, &pass_on, done);
                }),
            )?;
        }
        spawn(
            "store-purge",
            Box::new(move |store, done| scrub(store, &to_scrub, purge_attachments, done)),
        )?;
        let (stop, budget) = (Arc::clone(&stopping), Arc::clone(builds));
        spawn(
            "store-checkpoint",
            Box::new(move |store, done| checkpoint((store, &budget), &woken, &stop, done)),
        )?;
        for (name, trials) in [("store-measure", to_measure), ("store-trial", to_try)] {
            let (stop, builds) = (Arc::clone(&stopping), Arc::clone(builds));
            spawn(
                name,
                Box::new(move |store, done| {
                    run_trials((store, &builds), &trials, done, || {
                        stop.load(Ordering::Relaxed)
                    });
                }),
            )?;
        }
        for jobs in [small, large].into_iter().filter(|_| has_rules) {
            let (stop, builds) = (Arc::clone(&stopping), Arc::clone(builds));
            spawn(
                "store-judge",
                Box::new(move |store, done| run_jobs((store, &builds), &jobs, done, &stop)),
            )?;
        }
        Ok((
            Self {
                tasks: Some((tasks, jobs)),
                threads,
                stopping,
            },
            results,
        ))
    }

    /// Queues a task.
    pub(crate) fn ask(&self, task: Task) {
        // Sending fails only after `Done::Broken` was sent.
        match (&self.tasks, task) {
            (Some((_, jobs)), Task::Judge(job)) if job.question.is_some() => {
                drop(jobs[usize::from(job.is_large)].send(job));
            }
            (Some((tasks, _)), task) => drop(tasks.send(task)),
            (None, _) => {}
        }
    }

    /// Closes the task queue. Queued tasks still complete.
    pub(crate) fn finish(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.tasks = None;
    }

    /// Blocks until the threads have exited and released the store.
    pub(crate) fn join(mut self) {
        self.finish();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a store thread panicked");
            }
        }
    }
}

fn run_jobs(
    (store, builds): (&dyn Store, &Builds),
    jobs: &blocking::Receiver<Box<Job>>,
    done: &Results,
    stopping: &AtomicBool,
) {
    for job in (jobs.iter()).take_while(|_| !stopping.load(Ordering::Relaxed)) {
        let _ = done.send(Done::Judged(job.run(store, builds)));
    }
}

/// Returns the result to report for a failed read or write: `Lost` if the store resets the corrupt document, and
/// otherwise `Failed`.
fn failed(store: &dyn Store, recent: &Recent, document: DocumentName, code: ErrorCode) -> Done {
    if code == ErrorCode::StoreCorrupt && store.begins_anew() {
        recent.forget();
        return Done::Lost { document };
    }
    Done::Failed { document, code }
}

#[cfg(test)]
mod tests;
