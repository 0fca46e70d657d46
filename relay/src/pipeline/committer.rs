//! Group commit: everything that arrived while the disk was syncing is appended together and synced
//! once.
//!
//! Five threads, for the store blocks: one appends and syncs, one reads, one makes checkpoints, one gets
//! rid of what was purged, one tests writes near a storage limit.
//! An answer comes only after the sync that makes it true; so what was read waits
//! for the group that may be part of it. Else a power cut could leave with readers what the relay itself
//! has lost.

mod append;
mod groups;
mod load;
mod maintenance;
mod recent;
mod trial;

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{mpsc as blocking, Arc};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentLog, DocumentName, ErrorCode, LinkId, Mark, MarkId};
use tokio::sync::mpsc;

use self::append::append;
use self::groups::{Ending, Groups};
use self::load::load;
use self::maintenance::{checkpoint, scrub};
use self::recent::Recent;
use self::trial::run_trials;
pub(crate) use self::trial::Trial;
use crate::telemetry::metrics::Metrics;

/// What the store is asked to do. Done in this order.
pub(crate) enum Task {
    /// Keep a delta.
    Append {
        document: DocumentName,
        delta: Arc<[u8]>,
        from: VersionVector,
        to: VersionVector,
        taken: Instant,
    },
    /// Remember whose a replica id is.
    Bind {
        document: DocumentName,
        replica: ReplicaId,
        principal: Arc<str>,
    },
    /// Remember what became of a document that was purged.
    Mark { mark: Mark },
    /// Delete these, so that nothing is left.
    Purge { ids: Vec<MarkId> },
    /// Measure a write against everything appended so far.
    Try(Box<Trial>),
    /// Read whole documents for a workspace download.
    Fetch {
        link: LinkId,
        documents: Vec<DocumentName>,
    },
    /// Report the stored sizes of documents, and hand back the trial that waits for them.
    Sizes {
        documents: Vec<DocumentName>,
        trial: Option<Box<Trial>>,
    },
    /// Read what a link lacks.
    Load {
        link: LinkId,
        document: DocumentName,
        since: VersionVector,
        /// See [`driftwood_sync::Output::Load`].
        anchors: Vec<Dot>,
    },
}

/// What the store has done.
pub(crate) enum Done {
    /// These versions are on disk. `bytes` of deltas, refused ones included, are off the queue. What
    /// was kept came at these moments.
    Flushed {
        versions: Vec<(DocumentName, VersionVector)>,
        bytes: usize,
        taken: Vec<Instant>,
    },
    /// These were purged, and that will stay so.
    Deleted { documents: Vec<DocumentName> },
    /// A delta could not be kept.
    Failed {
        document: DocumentName,
        code: ErrorCode,
    },
    /// A document is damaged, and is begun anew.
    Lost { document: DocumentName },
    /// The answer to [`Task::Load`].
    Loaded {
        link: LinkId,
        document: DocumentName,
        deltas: Vec<Arc<[u8]>>,
    },
    /// Nothing is left of these, and all loads that were asked for before were answered.
    Purged { ids: Vec<MarkId> },
    /// A checkpoint has changed the stored size of a document.
    Checkpointed { document: DocumentName },
    /// The answer to [`Task::Try`].
    Tried(Box<Trial>),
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
    /// The store cannot go on. Nothing more is acknowledged.
    Broken(StoreError),
}

type Body = Box<dyn FnOnce(&dyn Store, &Results) + Send>;

type Results = mpsc::UnboundedSender<Done>;

/// The threads around a store.
pub(crate) struct Committer {
    tasks: Option<blocking::Sender<Task>>,
    threads: Vec<JoinHandle<()>>,
    stopping: Arc<AtomicBool>,
}

impl Committer {
    /// Starts the threads. What they have done comes out of the receiver, which ends with them.
    pub(crate) fn start(
        store: &Arc<dyn Store>,
        metrics: &Arc<Metrics>,
    ) -> std::io::Result<(Self, mpsc::UnboundedReceiver<Done>)> {
        let (done, results) = mpsc::unbounded_channel();
        let (tasks, to_append) = blocking::channel();
        let (loads, to_load) = blocking::channel();
        let (wake, woken) = blocking::sync_channel(1);
        let (scrubs, to_scrub) = blocking::channel();
        let (trials, to_try) = blocking::channel();
        let stopping = Arc::new(AtomicBool::new(false));
        let groups = Arc::new(Groups::default());
        let recent = Arc::new(Recent::default());
        let mut threads = Vec::new();
        let mut spawn = |name: &str, body: Body| {
            let (store, done) = (Arc::clone(store), done.clone());
            let body = move || {
                // The engine asserts what it finds in its files.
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
                // However this ends, nobody waits for it any longer.
                let groups = Ending(&groups);
                let ended = append(
                    (store, &recent),
                    &to_append,
                    (&loads, &trials),
                    &wake,
                    (done, &metrics, groups.0),
                );
                if let Err(error) = ended {
                    let _ = done.send(Done::Broken(error));
                }
            }),
        )?;
        spawn(
            "store-load",
            Box::new(move |store, done| load((store, &known), &to_load, &synced, &scrubs, done)),
        )?;
        spawn(
            "store-purge",
            Box::new(move |store, done| scrub(store, &to_scrub, done)),
        )?;
        let stop = Arc::clone(&stopping);
        spawn(
            "store-checkpoint",
            Box::new(move |store, done| checkpoint(store, &woken, &stop, done)),
        )?;
        let stop = Arc::clone(&stopping);
        spawn(
            "store-trial",
            Box::new(move |store, done| {
                run_trials(store, &to_try, done, || stop.load(Ordering::Relaxed));
            }),
        )?;
        Ok((
            Self {
                tasks: Some(tasks),
                threads,
                stopping,
            },
            results,
        ))
    }

    /// Queues a task.
    pub(crate) fn ask(&self, task: Task) {
        if let Some(tasks) = &self.tasks {
            // Fails only when the store is broken, which has been said.
            let _ = tasks.send(task);
        }
    }

    /// No further tasks: what is queued is done, then the results end.
    pub(crate) fn finish(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.tasks = None;
    }

    /// Waits for the threads, so that the store is let go of. Blocks.
    pub(crate) fn join(mut self) {
        self.finish();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a store thread panicked");
            }
        }
    }
}

/// What became of a document that cannot be written or read.
fn failed(store: &dyn Store, recent: &Recent, document: DocumentName, code: ErrorCode) -> Done {
    if code == ErrorCode::StoreCorrupt && store.begins_anew() {
        recent.forget();
        return Done::Lost { document };
    }
    Done::Failed { document, code }
}

#[cfg(test)]
mod tests;
