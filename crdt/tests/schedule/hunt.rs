//! Runs many schedules on all cores until one fails.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
// Only the harness reads the clock. The engine never does.
use std::time::Duration;
#[allow(clippy::disallowed_types)]
use std::time::Instant;

use super::steps::Schedule;
use super::world::{self, Care};

/// Which schedules to run.
pub(crate) struct Task {
    /// The seed of the first schedule. Later schedules count up from it.
    pub seed: u64,
    /// The number of schedules. Ignored if `time` is set.
    pub schedules: u64,
    pub time: Option<Duration>,
}

/// A schedule that failed.
pub(crate) struct Failure {
    /// The schedule's position in the run, starting at 1.
    pub number: u64,
    pub seed: u64,
    pub why: String,
}

/// A schedule that runs longer than this counts as hung.
const PATIENCE: Duration = Duration::from_secs(60);

thread_local! {
    static WHY: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Runs a schedule and returns its panic message, if any, without printing it.
pub(crate) fn quietly(
    schedule: &Schedule,
    care: Care,
    told: Option<&mut String>,
) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(|| world::run(schedule, care, told)))
        .map_err(|_| WHY.with(RefCell::take))
}

/// Installs a panic hook that stores the message for [`quietly`] instead of printing it.
pub(crate) fn hold_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let place = panic.location().map(ToString::to_string);
        let payload = panic.payload();
        let said = payload
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| payload.downcast_ref::<&str>().copied())
            .unwrap_or("a panic");
        let said = said.trim_start_matches("assertion `left == right` failed: ");
        let said = format!("{said}\n    ({})", place.unwrap_or_default());
        WHY.with(|why| *why.borrow_mut() = said);
    }));
}

struct Hunt<'t> {
    task: &'t Task,
    #[allow(clippy::disallowed_types)]
    started: Instant,
    next: AtomicU64,
    stop: AtomicBool,
    done: AtomicU64,
    /// Each worker's current seed and start time.
    #[allow(clippy::disallowed_types)]
    at_work: Vec<Mutex<Option<(u64, Instant)>>>,
    failure: Mutex<Option<Failure>>,
}

/// Runs the task's schedules. Returns how many ran, or the first failure. Calls `progress` every ten seconds.
#[allow(clippy::disallowed_types)]
pub(crate) fn hunt(task: &Task, progress: impl Fn(u64, Duration)) -> Result<u64, Failure> {
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let hunt = Hunt {
        task,
        started: Instant::now(),
        next: AtomicU64::new(0),
        stop: AtomicBool::new(false),
        done: AtomicU64::new(0),
        at_work: (0..workers).map(|_| Mutex::new(None)).collect(),
        failure: Mutex::new(None),
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..workers)
            .map(|worker| {
                scope.spawn({
                    let hunt = &hunt;
                    move || hunt.work(worker)
                })
            })
            .collect();
        let mut said = Duration::ZERO;
        while !threads
            .iter()
            .all(std::thread::ScopedJoinHandle::is_finished)
        {
            std::thread::park_timeout(Duration::from_millis(20));
            hunt.exit_if_hung();
            let now = hunt.started.elapsed();
            if now > said + Duration::from_secs(10) {
                said = now;
                progress(hunt.done.load(Ordering::Relaxed), now);
            }
        }
    });
    match hunt
        .failure
        .into_inner()
        .expect("the mutex is not poisoned")
    {
        Some(failure) => Err(failure),
        None => Ok(hunt.done.into_inner()),
    }
}

#[allow(clippy::disallowed_types)]
impl Hunt<'_> {
    fn work(&self, worker: usize) {
        while !self.stop.load(Ordering::Relaxed) && !self.is_over() {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if self.task.time.is_none() && number >= self.task.schedules {
                break;
            }
            let seed = self.task.seed.wrapping_add(number);
            self.note(worker, Some((seed, Instant::now())));
            let result = quietly(&Schedule::new(seed), Care::Quick, None);
            self.note(worker, None);
            self.done.fetch_add(1, Ordering::Relaxed);
            if let Err(why) = result {
                self.failed(number + 1, seed, why);
            }
        }
    }

    fn is_over(&self) -> bool {
        self.task
            .time
            .is_some_and(|time| self.started.elapsed() >= time)
    }

    fn note(&self, worker: usize, at: Option<(u64, Instant)>) {
        *self.at_work[worker]
            .lock()
            .expect("the mutex is not poisoned") = at;
    }

    /// Records a failure. Only the earliest failing schedule is kept, so that the result is the same on every machine.
    fn failed(&self, number: u64, seed: u64, why: String) {
        self.stop.store(true, Ordering::Relaxed);
        let mut failure = self.failure.lock().expect("the mutex is not poisoned");
        if failure.as_ref().is_none_or(|first| number < first.number) {
            *failure = Some(Failure { number, seed, why });
        }
    }

    fn exit_if_hung(&self) {
        for worker in &self.at_work {
            let at = *worker.lock().expect("the mutex is not poisoned");
            if let Some((seed, _)) = at.filter(|(_, since)| since.elapsed() > PATIENCE) {
                let number = seed.wrapping_sub(self.task.seed) + 1;
                println!("schedules: FAILED after {number}: does not end (seed {seed})");
                // A hung thread cannot be killed, so exit the process.
                std::process::exit(1);
            }
        }
    }
}
