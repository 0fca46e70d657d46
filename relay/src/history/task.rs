//! The background task that ends versions, and that examines every history at start-up and once a day.
//!
//! That sweep starts the history of existing documents, finishes the cuts that a restart has interrupted, and thins.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use driftwood_store::Stored;
use driftwood_sync::{PurgeId, deletion};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::error::Result;
use super::{Cut, History, limits};
use crate::pipeline::handle::Handle;

const SWEEP_INTERVAL: Duration = Duration::from_hours(24);

/// The pause after a step that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The number of checks for ended versions within one idle period.
const CHECKS_PER_PERIOD: u32 = 4;

const PAGE_DOCUMENTS: usize = 64;

/// The position of a sweep: each remaining prefix, with the name at which it continues.
pub(crate) type Sweep = VecDeque<(Arc<str>, String)>;

impl History {
    pub(crate) fn start_sweep(&self) -> Sweep {
        let prefixes = self.settings.prefixes.iter();
        prefixes
            .map(|it| (Arc::clone(it), it.to_string()))
            .collect()
    }

    /// Examines the next documents of a sweep. Blocks.
    pub(crate) fn continue_sweep(&self, sweep: &mut Sweep) -> Result<()> {
        let Some((prefix, from)) = sweep.front_mut() else {
            return Ok(());
        };
        let mut names = self.store.names(from, PAGE_DOCUMENTS)?;
        names.retain(|it| it.as_str().starts_with(&**prefix));
        for stored in self.store.describe(&names)? {
            // A document that is being edited gets its version when that editing pauses.
            if !stored.damaged
                && self.settings.covers(&stored.name)
                && self.edits.period(&stored.name).is_none()
                && self.needs_cut(&stored)?
            {
                self.cut_or_warn(&stored.name, Cut::IfPossible);
            }
        }
        match names.last() {
            Some(last) => *from = format!("{last}\0"),
            None => drop(sweep.pop_front()),
        }
        Ok(())
    }

    fn needs_cut(&self, stored: &Stored) -> Result<bool> {
        Ok(match self.shelf.head(PurgeId::of(&stored.name)) {
            Ok((_, Some(head))) => {
                head.newest != stored.version.digest()
                    || head.due_ms <= self.calendar.certain_ms()
                    || head.schedule != self.settings.schedule.checksum()
            }
            Ok((_, None)) => !stored.version.is_empty() && !deletion::is_discarded(&stored.version),
            Err(error) if error.is_unreadable() => true,
            Err(error) => return Err(error),
        })
    }

    /// Clears the stop of each history that another relay has brought up to date, or whose document is gone. Blocks.
    fn review_stops(&self) -> Result<()> {
        let stopped = &self.builds.stopped_histories;
        for name in stopped.stopped().into_keys() {
            let version = self.version(&name)?;
            let head = self.shelf.head(PurgeId::of(&name)).ok().and_then(|it| it.1);
            let is_current = head.is_some_and(|it| {
                it.newest == version.digest()
                    && limits::check_memory(&self.builds, it.decoded_bytes).is_ok()
            });
            if is_current || version.is_empty() {
                stopped.resume(&name);
            }
        }
        Ok(())
    }

    /// Runs the task of a relay with `--history`. Never returns.
    pub(crate) async fn run(self: Arc<Self>, handle: Handle) {
        if let Some(keeper) = &self.keeper {
            return keeper.report_for_ever(&self).await;
        }
        let (mut sweep, mut swept) = (self.start_sweep(), Instant::now());
        let mut reviewed = Instant::now();
        loop {
            let mut pause = self.settings.idle / CHECKS_PER_PERIOD;
            for name in self.edits.due() {
                let this = Arc::clone(&self);
                let cut = spawn_blocking(move || this.cut_or_warn(&name, Cut::IfPossible));
                if !cut.await.unwrap_or(false) {
                    pause = pause.max(RETRY_PAUSE);
                }
            }
            if self.builds.stopped_histories.count() > 0 && reviewed.elapsed() >= RETRY_PAUSE {
                let this = Arc::clone(&self);
                // The next cut reports a failure of the store.
                let _ = spawn_blocking(move || this.review_stops()).await;
                reviewed = Instant::now();
            }
            if !sweep.is_empty() {
                let (this, mut rest, begun) = (Arc::clone(&self), sweep.clone(), Instant::now());
                match spawn_blocking(move || this.continue_sweep(&mut rest).map(|()| rest)).await {
                    // The sweep takes at most half of one core.
                    Ok(Ok(rest)) => (sweep, pause) = (rest, begun.elapsed()),
                    Ok(Err(error)) => {
                        tracing::warn!(%error, "cannot list the documents that have a history");
                        pause = RETRY_PAUSE;
                    }
                    Err(_panicked) => sweep.clear(),
                }
            } else if swept.elapsed() >= SWEEP_INTERVAL {
                (sweep, swept) = (self.start_sweep(), Instant::now());
            }
            for name in self.refills.due() {
                self.refill(&handle, &name).await;
            }
            sleep(pause).await;
        }
    }
}
