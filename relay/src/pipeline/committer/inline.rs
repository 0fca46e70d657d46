//! Runs the committer on the caller's thread, for the simulation.
//!
//! Each store thread is a function that returns when its queue is closed. Here it gets a closed queue with the tasks that
//! are waiting, so it processes them and returns.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};

use driftwood_store::Store;
use driftwood_sync::PurgeId;
use tokio::sync::mpsc;

use super::append::{ReadQueues, append};
use super::groups::Groups;
use super::load::load;
use super::maintenance::{checkpoint, scrub};
use super::recent::Recent;
use super::trial::run_trials;
use super::{Committer, Done, Job, PassOn, Results, Task, Trial, run_jobs};
use crate::builds::Builds;
use crate::telemetry::metrics::Metrics;

/// The queue of one store thread.
struct Queue<T> {
    sender: Sender<T>,
    receiver: Receiver<T>,
    waiting: Vec<T>,
}

impl<T> Queue<T> {
    fn new() -> Self {
        let (sender, receiver) = channel();
        let waiting = Vec::new();
        Self {
            sender,
            receiver,
            waiting,
        }
    }

    fn has_work(&mut self) -> bool {
        self.waiting.extend(self.receiver.try_iter());
        !self.waiting.is_empty()
    }

    /// Returns a closed queue with the waiting tasks.
    fn take(&mut self) -> Receiver<T> {
        let (sender, receiver) = channel();
        for task in self.waiting.drain(..).chain(self.receiver.try_iter()) {
            sender.send(task).expect("the receiver is alive");
        }
        receiver
    }
}

/// One of the store threads.
#[derive(Clone, Copy)]
pub(crate) enum Thread {
    Append,
    Tombstones,
    Load,
    Purge,
    Checkpoint,
    Measure,
    Trial,
    Judge { is_large: bool },
}

type PurgeHook = dyn Fn(&[PurgeId]) -> std::io::Result<()>;

/// The state of the store threads.
pub(crate) struct Inline {
    store: Arc<dyn Store>,
    builds: Arc<Builds>,
    metrics: Arc<Metrics>,
    /// Removes what the relay keeps about purged documents outside the store.
    pub(crate) on_purge: Box<PurgeHook>,
    recent: Recent,
    groups: Groups,
    done: Results,
    appends: Queue<Task>,
    tombstones: Queue<Task>,
    loads: Queue<Task>,
    scrubs: Queue<Vec<PurgeId>>,
    measurements: Queue<Box<Trial>>,
    trials: Queue<Box<Trial>>,
    jobs: [Queue<Box<Job>>; 2],
    checkpoints: Queue<()>,
}

impl Inline {
    /// The counterpart of [`Committer::start`].
    pub(crate) fn start(
        store: Arc<dyn Store>,
        builds: Arc<Builds>,
        metrics: Arc<Metrics>,
    ) -> (Self, Committer, mpsc::UnboundedReceiver<Done>) {
        let (done, results) = mpsc::unbounded_channel();
        let inline = Self {
            store,
            builds,
            metrics,
            on_purge: Box::new(|_| Ok(())),
            recent: Recent::default(),
            groups: Groups::default(),
            done,
            appends: Queue::new(),
            tombstones: Queue::new(),
            loads: Queue::new(),
            scrubs: Queue::new(),
            measurements: Queue::new(),
            trials: Queue::new(),
            jobs: [Queue::new(), Queue::new()],
            checkpoints: Queue::new(),
        };
        let jobs = inline.jobs.each_ref().map(|it| it.sender.clone());
        let committer = Committer {
            tasks: Some((inline.appends.sender.clone(), jobs)),
            threads: Vec::new(),
            stopping: Arc::default(),
        };
        (inline, committer, results)
    }

    /// Returns the threads that have tasks.
    pub(crate) fn runnable(&mut self) -> Vec<Thread> {
        let all = [
            (Thread::Append, self.appends.has_work()),
            (Thread::Tombstones, self.tombstones.has_work()),
            (Thread::Load, self.loads.has_work()),
            (Thread::Purge, self.scrubs.has_work()),
            (Thread::Checkpoint, self.checkpoints.has_work()),
            (Thread::Measure, self.measurements.has_work()),
            (Thread::Trial, self.trials.has_work()),
            (Thread::Judge { is_large: false }, self.jobs[0].has_work()),
            (Thread::Judge { is_large: true }, self.jobs[1].has_work()),
        ];
        let runnable = all.into_iter().filter(|(_, has_work)| *has_work);
        runnable.map(|(thread, _)| thread).collect()
    }

    pub(crate) fn wake_checkpoints(&mut self) {
        self.checkpoints.waiting.push(());
    }

    /// Runs a thread until its queue is empty.
    pub(crate) fn run(&mut self, thread: Thread) {
        let (store, builds, done) = (&*self.store, &*self.builds, &self.done);
        let reader = (store, &self.recent, builds);
        match thread {
            Thread::Append => self.group_commit(),
            Thread::Tombstones => {
                let loads = self.loads.sender.clone();
                let pass_on: PassOn = Box::new(move |ids| drop(loads.send(Task::Purge { ids })));
                load(
                    reader,
                    &self.tombstones.take(),
                    &self.groups,
                    &pass_on,
                    done,
                );
            }
            Thread::Load => {
                let scrubs = self.scrubs.sender.clone();
                let pass_on: PassOn = Box::new(move |ids| drop(scrubs.send(ids)));
                load(reader, &self.loads.take(), &self.groups, &pass_on, done);
            }
            Thread::Purge => scrub(store, &self.scrubs.take(), &self.on_purge, done),
            Thread::Checkpoint => {
                // Several wake-ups count as one. A second pass would wait for the real clock.
                self.checkpoints.waiting.truncate(1);
                let woken = self.checkpoints.take();
                checkpoint((store, builds), &woken, &AtomicBool::new(false), done);
            }
            Thread::Measure => {
                run_trials((store, builds), &self.measurements.take(), done, || false);
            }
            Thread::Trial => run_trials((store, builds), &self.trials.take(), done, || false),
            Thread::Judge { is_large } => {
                let jobs = self.jobs[usize::from(is_large)].take();
                run_jobs((store, builds), &jobs, done, &AtomicBool::new(false));
            }
        }
    }

    fn group_commit(&mut self) {
        let queues = ReadQueues {
            loads: self.loads.sender.clone(),
            tombstones: self.tombstones.sender.clone(),
            measurements: self.measurements.sender.clone(),
            trials: self.trials.sender.clone(),
            jobs: self.jobs.each_ref().map(|it| it.sender.clone()),
        };
        let (wake, woken): (SyncSender<()>, _) = sync_channel(1);
        let ended = append(
            (&*self.store, &self.recent),
            &self.appends.take(),
            &queues,
            &wake,
            (&self.done, &self.metrics, &self.groups),
        );
        self.checkpoints.waiting.extend(woken.try_iter());
        if let Err(error) = ended {
            let _ = self.done.send(Done::Broken(error));
        }
    }
}
