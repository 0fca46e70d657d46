//! Frees the space of discarded documents, and under `--expire` that of deleted documents and unused attachments.
//!
//! One task examines a document when it is deleted or restored, when one of its periods ends, and in a periodic pass over the store.
//! Every step can be repeated, and several relays may take it at once. Periods run on the stored [`clock`], and nothing is freed
//! without current [`evidence`].

pub(crate) mod clock;
pub(crate) mod content;
pub(crate) mod controls;
mod elsewhere;
pub(crate) mod evidence;
pub(crate) mod notes;
mod visit;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use driftwood_net::clock::monotonic;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, PurgeId, deletion};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::clock::Clock;
use self::evidence::Evidence;
use self::notes::Notebook;
use crate::attachments::{Attachments, Sha256};
use crate::builds::Builds;
use crate::history::History;
use crate::pipeline::handle::Handle;
use crate::pipeline::purge_status::PeerStates;
use crate::pipeline::siblings::{self, Rules};
use crate::settings::expiry::{Periods, Retention};
use crate::telemetry::metrics::Metrics;

/// The longest time between two passes. There are at least four within the shortest retention period.
const PASS_INTERVAL_MAX: Duration = Duration::from_hours(24);

/// The longest wait for the first pass, before which no period ends. A relay that was down catches up with its peers and clients meanwhile.
const START_DELAY: Duration = Duration::from_mins(10);

/// The longest sleep. On a shared database, the notes of other relays are read at this interval.
const WAKE_INTERVAL: Duration = Duration::from_secs(30);

/// The files of discarded documents count towards no quota, as long as all of them together stay below this.
const RELEASED_BYTES_MAX: u64 = 1 << 30;

const PAGE_DOCUMENTS: usize = 256;

/// The shared state of the blocking steps.
pub(crate) struct Parts {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) builds: Arc<Builds>,
    pub(crate) notebook: Arc<Notebook>,
    pub(crate) history: Arc<History>,
}

pub(crate) struct Sweeper {
    parts: Arc<Parts>,
    retention: Retention,
    handle: Handle,
    attachments: Option<Arc<Attachments>>,
    interval: Duration,
    evidence: Evidence,
    metrics: Arc<Metrics>,
    /// The monotonic times of the next pass, and of the next reading of the clock.
    next_pass: Duration,
    next_tick: Duration,
    /// The monotonic time before which no period ends.
    caught_up: Duration,
    /// The rules of the relays on a shared database.
    siblings: Vec<Rules>,
    /// Whether the stored notes have been applied to the attachments.
    has_started: bool,
    /// Whether the latest reading has failed.
    has_failed: bool,
    /// Why something that is due has not been freed, as it was logged.
    postponed: Option<String>,
    /// The files of discarded documents that are due, unless another document refers to them.
    unsearched: BTreeMap<DocumentName, BTreeSet<Sha256>>,
    /// The released files beyond [`RELEASED_BYTES_MAX`].
    charged: BTreeSet<(PurgeId, Sha256)>,
    /// When each document must be examined again, on the stored clock.
    timers: BTreeMap<DocumentName, u64>,
    /// The documents to examine again after the next reading of the clock.
    retries: BTreeSet<DocumentName>,
    /// A hash of the version, the files, the periods and the note that each document had when it was last examined.
    seen: BTreeMap<PurgeId, u64>,
    /// The documents whose notes have been applied to their attachments.
    applied: BTreeSet<PurgeId>,
}

impl Parts {
    /// Starts the calendar of the histories, which must not wait for the task. Blocks.
    pub(crate) fn open(
        store: Arc<dyn Store>,
        builds: Arc<Builds>,
        notebook: Arc<Notebook>,
        history: Arc<History>,
    ) -> Self {
        // The task reports a failure, and no version is dropped for its age meanwhile.
        if let Ok(text) = notebook.controls.read_clock() {
            let stored = text.and_then(|it| Clock::parse(&it).ok());
            let passed_ms =
                stored.map_or_else(|| history.first_date_ms(), |it| it.calendar.passed_ms);
            history.calendar.set(passed_ms, monotonic());
        }
        Self {
            store,
            builds,
            notebook,
            history,
        }
    }

    fn thins_histories(&self) -> bool {
        !self.history.settings.kept_prefixes().is_empty()
    }

    /// Lists the deleted documents that may have something to free. Blocks.
    fn deleted(&self) -> Result<Vec<DocumentName>> {
        let (mut found, mut from) = (Vec::new(), String::new());
        loop {
            let names = match self.notebook.database() {
                Some(database) => database.maybe_deleted(&from, PAGE_DOCUMENTS)?,
                None => self.store.names(&from, PAGE_DOCUMENTS)?,
            };
            let Some(last) = names.last() else {
                return Ok(found);
            };
            from = format!("{last}\0");
            let stored = self.store.describe(&names)?.into_iter();
            found.extend(
                stored
                    .filter(|it| deletion::is_deleted(&it.version))
                    .map(|it| it.name),
            );
        }
    }
}

impl Sweeper {
    pub(crate) fn new(
        parts: Parts,
        retention: Retention,
        handle: Handle,
        attachments: Option<Arc<Attachments>>,
        metrics: &Arc<Metrics>,
    ) -> Self {
        let interval = retention.shortest().map_or(PASS_INTERVAL_MAX, |it| it / 4);
        let (interval, parts) = (interval.min(PASS_INTERVAL_MAX), Arc::new(parts));
        let caught_up = monotonic() + interval.min(START_DELAY);
        Self {
            evidence: Evidence::new(Arc::clone(&parts), handle.clone(), interval),
            parts,
            retention,
            handle,
            attachments,
            interval,
            metrics: Arc::clone(metrics),
            next_pass: caught_up,
            caught_up,
            siblings: Vec::new(),
            next_tick: monotonic(),
            has_started: false,
            has_failed: false,
            postponed: None,
            unsearched: BTreeMap::new(),
            charged: BTreeSet::new(),
            timers: BTreeMap::new(),
            retries: BTreeSet::new(),
            seen: BTreeMap::new(),
            applied: BTreeSet::new(),
        }
    }

    /// Sets the peers under `--peer`.
    pub(crate) fn waiting_for(mut self, dialled: PeerStates) -> Self {
        self.evidence.dialled = dialled;
        self
    }

    /// Counts a gap of any length between two steps as running time.
    #[cfg(feature = "simulation")]
    pub(crate) fn count_gaps(&mut self) {
        self.evidence.step_max = Duration::MAX;
    }

    /// Never returns.
    pub(crate) async fn run(mut self) {
        let mut reloaded = tokio::time::Instant::now();
        loop {
            let pause = self.next_step().saturating_sub(monotonic());
            let _ = timeout(pause.min(WAKE_INTERVAL), self.handle.due.wait()).await;
            let is_shared = self.attachments.is_some() && self.parts.notebook.database().is_some();
            if is_shared && reloaded.elapsed() >= WAKE_INTERVAL {
                reloaded = tokio::time::Instant::now();
                let notebook = Arc::clone(&self.parts.notebook);
                let _ = spawn_blocking(move || notebook.reload(None)).await;
                self.apply_notes().await;
            }
            self.step().await;
        }
    }

    /// The monotonic time at which [`Self::step`] next has work.
    pub(crate) fn next_step(&self) -> Duration {
        if !self.has_started || !self.handle.due.is_empty() {
            Duration::ZERO
        } else if self.has_periods()
            || self.parts.thins_histories()
            || self.has_failed
            || self.evidence.knows_peers()
            || !(self.retries.is_empty() && self.timers.is_empty())
        {
            self.next_pass.min(self.next_tick)
        } else {
            self.next_pass
        }
    }

    fn has_periods(&self) -> bool {
        self.parts.notebook.read(|all| !all.is_empty())
    }

    /// Examines the documents that are due.
    pub(crate) async fn step(&mut self) {
        if !std::mem::replace(&mut self.has_started, true) {
            self.apply_notes().await;
            // The rules may have changed, and `inspect` shows the stored deadlines.
            if self.has_periods() || self.retention.shortest().is_some() {
                let names = self.candidates().await.unwrap_or_default();
                self.timers.extend(names.into_iter().map(|it| (it, 0)));
            }
        }
        self.keep_time().await;
        if self.postponed.is_some() {
            self.postpone(self.evidence.hold());
        }
        let ((_, now), mut names) = (self.evidence.time(), self.handle.due.take());
        self.timers.retain(|name, time| {
            names.extend((*time <= now).then(|| name.clone()));
            *time > now
        });
        let is_pass = monotonic() >= self.next_pass;
        if is_pass {
            match self.list().await {
                Ok(all) => names.extend(all),
                Err(error) => tracing::warn!(%error, "cannot list the documents that may expire"),
            }
            self.next_pass = monotonic() + self.interval;
        }
        if names.is_empty() && !is_pass {
            return;
        }
        for name in &names {
            self.try_visit(name, None).await;
            // A long pass must not delay a discard.
            for name in self.handle.due.take() {
                self.try_visit(&name, None).await;
            }
        }
        // The search reads the whole store, so it runs once for all files of a pass.
        if is_pass && !self.unsearched.is_empty() {
            self.free_released().await;
        }
        self.limit_released().await;
        let notebook = Arc::clone(&self.parts.notebook);
        let _ = spawn_blocking(move || notebook.save()).await;
    }

    /// Advances the clock if that is due, and records new peers.
    async fn keep_time(&mut self) {
        if !self.handle.due.take_announcement() && monotonic() < self.next_tick {
            return;
        }
        let error = self.refresh(self.has_periods()).await.err();
        if let Some(error) = error.as_ref().filter(|_| !self.has_failed) {
            let error = format!("{error:#}");
            tracing::warn!(
                error,
                "cannot advance the expiry clock; nothing expires meanwhile"
            );
        }
        self.has_failed = error.is_some();
        self.metrics.health.readings().is_expiry_failing = self.has_failed;
        self.next_tick = monotonic() + self.evidence.tick;
        self.timers.extend(
            std::mem::take(&mut self.retries)
                .into_iter()
                .map(|it| (it, 0)),
        );
    }

    /// See [`Evidence::refresh`].
    async fn refresh(&mut self, is_needed: bool) -> Result<()> {
        let (before, _) = self.evidence.time();
        self.evidence.refresh(is_needed).await?;
        self.evidence.report(&mut self.metrics.health.readings());
        if self.retention.shortest().is_some() {
            let notebook = Arc::clone(&self.parts.notebook);
            let read = move || notebook.database().map(siblings::read).transpose();
            self.siblings = spawn_blocking(read).await??.unwrap_or_default();
        }
        // A crash of the database takes the notes as well as the clock.
        let had_periods = self.has_periods() || !self.timers.is_empty();
        if before > 0 && before != self.evidence.time().0 && had_periods {
            // A pass restarts the periods.
            self.next_pass = Duration::ZERO;
        }
        Ok(())
    }

    /// Reports why something that is due is kept. `None` ends the delay with a pass.
    fn postpone(&mut self, reason: Option<String>) {
        match &reason {
            _ if reason == self.postponed => {}
            Some(reason) => tracing::warn!("{reason}"),
            None => {
                tracing::info!("expiry continues");
                self.next_pass = Duration::ZERO;
            }
        }
        self.metrics.expiry_held.set(reason.is_some().into());
        self.postponed = reason;
    }

    /// Returns a document's periods. Of the relays on a database, the one with the longest period decides.
    fn periods(&self, name: &DocumentName) -> Periods {
        let others = self.siblings.iter().map(|it| it.retention.of(name));
        others.fold(self.retention.of(name), Periods::at_least)
    }

    /// Lists the documents that are deleted or have files.
    async fn candidates(&self) -> Result<BTreeSet<DocumentName>> {
        let parts = Arc::clone(&self.parts);
        let deleted = spawn_blocking(move || {
            parts.notebook.reload(None);
            parts.deleted()
        });
        let mut names = BTreeSet::from_iter(deleted.await??);
        names.extend(self.attachments.iter().flat_map(|it| it.documents()));
        Ok(names)
    }

    /// Lists the documents of a pass, and drops the notes of all others.
    async fn list(&mut self) -> Result<BTreeSet<DocumentName>> {
        let names = self.candidates().await?;
        let ids: BTreeSet<PurgeId> = names.iter().map(PurgeId::of).collect();
        self.seen.retain(|id, _| ids.contains(id));
        self.unsearched.clear();
        self.evidence.due_since.retain(|it, _| names.contains(it));
        let others: Vec<_> = self.parts.notebook.read(|all| {
            let others = all.iter().filter(|(id, _)| !ids.contains(id));
            others.map(|(&id, note)| (id, note.clone())).collect()
        });
        if !others.is_empty() {
            self.refresh(true).await?;
        }
        let (notebook, (clock, now)) = (&self.parts.notebook, self.evidence.time());
        for (id, note) in others {
            let mut note = note.on_clock(clock, self.evidence.start_ms());
            // A relay on a shared database may not have listed the bucket yet.
            let is_shared = notebook.database().is_some();
            let oldest = now.saturating_sub(PASS_INTERVAL_MAX.as_millis() as u64);
            note.unused.retain(|_, it| is_shared && it.due_ms > oldest);
            note.freed.retain(|_, until| *until > now);
            note.deleted = None;
            notebook.set(id, note);
        }
        self.apply_notes().await;
        Ok(names)
    }

    /// Tells the attachments which files are unused.
    async fn apply_notes(&mut self) {
        let Some(attachments) = &self.attachments else {
            return;
        };
        self.charged = self.excess();
        let mut all: BTreeMap<_, _> = self.parts.notebook.read(|all| {
            let files = all
                .iter()
                .map(|(&id, note)| (id, note.disuse(|it| self.charged.contains(&(id, it)))));
            files.filter(|(_, it)| !it.is_empty()).collect()
        });
        for id in std::mem::replace(&mut self.applied, all.keys().copied().collect()) {
            all.entry(id).or_default();
        }
        for (id, files) in all {
            attachments.set_unused(id, files).await;
        }
    }

    /// Returns the newest files of discarded documents, for which the older ones leave no room outside the quotas.
    fn excess(&self) -> BTreeSet<(PurgeId, Sha256)> {
        let mut released = Vec::new();
        self.parts.notebook.read(|all| {
            for (&id, note) in all {
                let files = note.unused.iter().filter(|(_, it)| it.is_exempt());
                released.extend(files.map(|(&hash, it)| (it.since_ms, it.size, (id, hash))));
            }
        });
        released.sort_unstable();
        let mut room = RELEASED_BYTES_MAX;
        released.retain(|&(_, size, _)| room.checked_sub(size).map(|it| room = it).is_none());
        released.into_iter().map(|(.., file)| file).collect()
    }

    async fn limit_released(&mut self) {
        if self.excess() != self.charged {
            self.apply_notes().await;
        }
    }

    /// Frees the files of discarded documents that are due, except those to which another document refers.
    async fn free_released(&mut self) {
        let due = std::mem::take(&mut self.unsearched);
        let files: BTreeSet<Sha256> = due.values().flatten().copied().collect();
        match self.search_all(files.clone()).await {
            Ok(unreferenced) => {
                let is_borrowed = files
                    .into_iter()
                    .map(|it| (it, !unreferenced.contains(&it)));
                let is_borrowed = is_borrowed.collect();
                for name in due.keys() {
                    self.try_visit(name, Some(&is_borrowed)).await;
                }
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(
                    error,
                    "keeping the attachments of discarded documents, because another document may refer to them"
                );
            }
        }
    }

    /// The next pass repeats a visit that fails.
    async fn try_visit(&mut self, name: &DocumentName, search: Option<&visit::Search>) {
        self.keep_time().await;
        if let Err(error) = self.visit(name, search).await {
            tracing::warn!(document = name.as_str(), %error, "cannot check what may expire in a document");
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        name: &DocumentName,
        work: impl FnOnce(&Parts, &DocumentName) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (parts, name) = (Arc::clone(&self.parts), name.clone());
        spawn_blocking(move || work(&parts, &name)).await?
    }
}
