//! Keeps the log open between transactions that follow each other closely, because opening it reads the metadata of every document.
//!
//! The data folder stays locked meanwhile, so the open log cannot become outdated. A thread closes it after a short time.

use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use driftwood_store::LogStore;

use super::lock::FolderLock;
use super::sync_state::SyncState;

/// An unused log stays open for this multiple of the time that opening it took, up to `IDLE_MAX`. A small folder is therefore
/// unlocked almost at once.
const IDLE_FACTOR: u32 = 10;
const IDLE_MAX: Duration = Duration::from_millis(300);
/// The log is not reused once it has been open for this long, so that other processes get the lock.
const AGE_MAX: Duration = Duration::from_secs(1);
/// The time that a waiting process needs to take the lock.
const FAIRNESS_PAUSE: Duration = Duration::from_millis(15);

/// What one transaction passes on to the next.
pub(super) struct OpenLog {
    // Fields drop in order: the log closes before the lock is released.
    pub(super) store: Arc<LogStore>,
    pub(super) sync_state: SyncState,
    pub(super) may_be_restored: bool,
    pub(super) time_to_open: Duration,
    pub(super) lock: Arc<FolderLock>,
}

#[derive(Default)]
pub(super) struct LogKeeper {
    state: Mutex<State>,
    turn_ended: Condvar,
}

#[derive(Default)]
struct State {
    is_in_use: bool,
    log: Option<OpenLog>,
    opened: Option<Instant>,
    /// The number of turns so far.
    turns: u64,
}

/// The right to use the log. Only one thread has it at a time.
pub(super) struct Turn(Arc<LogKeeper>);

impl LogKeeper {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the current transaction to end, and returns the log if it is still open. Returns `None` after a timeout.
    pub(super) fn take(self: &Arc<Self>, wait: Duration) -> Option<(Turn, Option<OpenLog>)> {
        let (mut state, _) = self
            .turn_ended
            .wait_timeout_while(self.state(), wait, |it| it.is_in_use)
            .unwrap_or_else(PoisonError::into_inner);
        if state.is_in_use {
            return None;
        }
        if state.log.is_some() && state.opened.is_some_and(|it| it.elapsed() > AGE_MAX) {
            state.log = None;
            thread::sleep(FAIRNESS_PAUSE);
        }
        if state.log.is_none() {
            state.opened = Some(Instant::now());
        }
        (state.is_in_use, state.turns) = (true, state.turns + 1);
        Some((Turn(Arc::clone(self)), state.log.take()))
    }
}

impl Turn {
    /// Leaves the log open for the next turn, if that begins soon.
    pub(super) fn keep(&self, log: OpenLog) {
        let mut state = self.0.state();
        let (keeper, turns) = (Arc::downgrade(&self.0), state.turns);
        let idle = IDLE_MAX.min(log.time_to_open * IDLE_FACTOR);
        let close = move || {
            thread::sleep(idle);
            if let Some(keeper) = keeper.upgrade() {
                let mut state = keeper.state();
                if state.turns == turns {
                    state.log = None;
                }
            }
        };
        if thread::Builder::new().spawn(close).is_ok() {
            state.log = Some(log);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.state().is_in_use = false;
        self.0.turn_ended.notify_one();
    }
}

impl fmt::Debug for LogKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogKeeper").finish_non_exhaustive()
    }
}
