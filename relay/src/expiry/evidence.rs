//! Advances the clock, and decides whether the relay knows enough to free anything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use driftwood_net::clock::{monotonic, system};
use driftwood_sync::{DocumentName, PeerLink, RelayId, Time};
use tokio::task::spawn_blocking;

use super::Parts;
use super::clock::Clock;
use super::controls::Controls;
use crate::pipeline::handle::Handle;
use crate::pipeline::purge_status::PeerStates;
use crate::telemetry::health::Readings;

/// The longest time between two readings of the clock.
const TICK_MAX: Duration = Duration::from_secs(30);

/// The latest reading of the stored clock, the peers and the pause.
pub(super) struct Evidence {
    parts: Arc<Parts>,
    handle: Handle,
    pub(super) dialled: PeerStates,
    pub(super) tick: Duration,
    /// The most time that one reading counts. A longer gap means that the relay was suspended, or could not reach its store.
    pub(super) step_max: Duration,
    /// The stored clock, and the monotonic time since which it has had that value.
    seen: Option<(Clock, Duration)>,
    is_paused: bool,
    /// The callers that the stored clock does not list yet.
    callers: BTreeSet<RelayId>,
    /// For each document with a period that has ended, the node's time when that was noticed.
    pub(super) due_since: BTreeMap<DocumentName, Time>,
}

/// The input of one reading.
struct Reading {
    /// The clock of the previous reading, and the time for which it has been known.
    seen: Option<(Clock, Duration)>,
    tick: Duration,
    step_max: Duration,
    /// Whether anything depends on the clock. An idle relay does not write it.
    is_needed: bool,
    system_ms: u64,
    /// The date of the histories' calendar.
    passed_ms: u64,
    epoch: u64,
    links: Vec<PeerLink>,
    callers: BTreeSet<RelayId>,
    unreached: Vec<String>,
}

impl Reading {
    /// Returns the clock, and whether expiry is paused. Blocks.
    fn take(self, controls: &Controls) -> Result<(Clock, bool)> {
        let epoch = controls.epoch(self.epoch)?;
        loop {
            let text = controls.read_clock()?;
            let stored = text.as_deref().map(Clock::parse).transpose();
            let stored = stored.unwrap_or_else(|error| {
                tracing::warn!(%error, clock = controls.clock_location(), "the expiry clock is damaged and is replaced; retention periods start again, and peers are known again once they connect");
                None
            });
            let mut clock = stored.clone().unwrap_or_else(|| self.unstored_clock(epoch));
            if clock.follow_epoch(epoch) && stored.is_some() && self.is_needed {
                tracing::warn!(
                    "the store was restored, copied or failed over; retention periods start again"
                );
            }
            self.count(&mut clock);
            let forgotten = self.list_peers(&mut clock, controls);
            let is_idle = text.is_none() && !self.is_needed && clock.callers.is_empty();
            if is_idle
                || stored.as_ref() == Some(&clock)
                || controls.replace_clock(text.as_deref(), &serde_json::to_string(&clock)?)?
            {
                for relay in forgotten {
                    controls.set_forgotten(&relay, false)?;
                }
                return Ok((clock, controls.is_paused()?));
            }
        }
    }

    /// Returns a clock for a store that has none. It keeps the calendar and the peers of one that was lost.
    fn unstored_clock(&self, epoch: u64) -> Clock {
        match &self.seen {
            Some((seen, _)) => seen.restarted(),
            None => Clock::new(epoch, self.passed_ms, self.system_ms),
        }
    }

    /// Adds the time since the previous reading, unless another relay has counted it.
    fn count(&self, clock: &mut Clock) {
        let Some((seen, elapsed)) = &self.seen else {
            return;
        };
        if self.is_needed && seen.time() == clock.time() && *elapsed >= self.tick / 2 {
            let counted = self.step_max.min(*elapsed);
            clock.now_ms = clock.now_ms.saturating_add(counted.as_millis() as u64);
            clock
                .calendar
                .advance(elapsed.as_millis() as u64, self.system_ms);
        }
    }

    /// Updates the known and the unheard peers. Returns those that the operator has asked to forget.
    fn list_peers(&self, clock: &mut Clock, controls: &Controls) -> Vec<String> {
        let ids = |is_selected: fn(&PeerLink) -> bool| -> BTreeSet<String> {
            let links = self.links.iter().filter(|it| is_selected(it));
            links.filter_map(|it| Some(it.relay?.to_string())).collect()
        };
        let (callers, mut forgotten) = (&mut clock.callers, Vec::new());
        callers.extend(self.callers.iter().map(ToString::to_string));
        forgotten.extend(
            callers
                .iter()
                .filter(|it| controls.is_forgotten(it))
                .cloned(),
        );
        callers.retain(|it| !forgotten.contains(it));
        callers.extend(ids(|it| !it.is_dialled));
        // A peer under `--peer` is known by its address, so that it can be replaced.
        let dialled = ids(|it| it.is_dialled);
        callers.retain(|it| !dialled.contains(it));

        let mut unheard = callers.clone();
        unheard.extend(ids(|it| !it.is_compared));
        let heard = ids(|it| it.is_compared);
        let unheard = unheard.difference(&heard).map(|it| format!("relay {it}"));
        clock.unheard = self.unreached.iter().cloned().chain(unheard).collect();
        forgotten
    }
}

impl Evidence {
    /// `interval` is the time between two passes.
    pub(super) fn new(parts: Arc<Parts>, handle: Handle, interval: Duration) -> Self {
        let tick = interval.min(TICK_MAX);
        Self {
            parts,
            handle,
            dialled: PeerStates::default(),
            tick,
            step_max: 2 * tick,
            seen: None,
            is_paused: false,
            callers: BTreeSet::new(),
            due_since: BTreeMap::new(),
        }
    }

    /// Reads the clock, the peers and the pause. `is_needed` is whether a period is running or about to start.
    pub(super) async fn refresh(&mut self, is_needed: bool) -> Result<()> {
        let node = self.handle.with_node(|node| {
            let epoch = node.store_epoch().unwrap_or_default();
            (epoch, node.peer_links(), node.take_callers())
        });
        let (epoch, links, callers) = node.await.context("the relay does not answer")?;
        self.callers.extend(callers);
        let dialled = links.iter().filter(|it| it.is_dialled && it.is_compared);
        let seen = self.seen.clone();
        let reading = Reading {
            seen: seen.map(|(clock, at)| (clock, monotonic().saturating_sub(at))),
            tick: self.tick,
            step_max: self.step_max,
            is_needed: is_needed || self.parts.thins_histories(),
            system_ms: system().as_millis(),
            passed_ms: self.parts.history.calendar.passed_ms(),
            epoch,
            unreached: self.dialled.unheard(dialled.count()),
            links,
            callers: self.callers.clone(),
        };
        let parts = Arc::clone(&self.parts);
        let read = spawn_blocking(move || reading.take(&parts.notebook.controls));
        let (clock, is_paused) = read.await??;
        let same = self.seen.take().filter(|it| it.0.time() == clock.time());
        let at = same.map_or_else(monotonic, |(_, at)| at);
        let calendar = &self.parts.history.calendar;
        calendar.set(clock.calendar.passed_ms, at);
        (self.seen, self.is_paused) = (Some((clock, at)), is_paused);
        self.callers.clear();
        Ok(())
    }

    /// The ID of the clock, and its time. Both are 0 before the first reading.
    pub(super) fn time(&self) -> (u64, u64) {
        self.seen.as_ref().map_or((0, 0), |it| it.0.time())
    }

    /// The start of a period that begins now. The clock's next step may count time that has passed already.
    pub(super) fn start_ms(&self) -> u64 {
        self.time()
            .1
            .saturating_add(2 * self.tick.as_millis() as u64)
    }

    /// Copies the latest reading into the gauges.
    pub(super) fn report(&self, readings: &mut Readings) {
        let Some((clock, at)) = &self.seen else {
            return;
        };
        let date =
            Duration::from_millis(clock.calendar.passed_ms) + monotonic().saturating_sub(*at);
        let doubt = date.abs_diff(Duration::from_millis(system().as_millis()));
        readings.is_expiry_paused = self.is_paused;
        readings.unheard_peers = clock.unheard.len();
        // Only histories depend on the date, and it stands still without them.
        readings.clock_doubt = self.parts.thins_histories().then_some(doubt);
    }

    /// Whether this relay dials another one, or has been dialled.
    pub(super) fn knows_peers(&self) -> bool {
        let has_callers = self
            .seen
            .as_ref()
            .is_some_and(|it| !it.0.callers.is_empty());
        has_callers || !self.dialled.unheard(0).is_empty()
    }

    /// Why nothing may be freed, as of the latest reading.
    pub(super) fn hold(&self) -> Option<String> {
        let Some((clock, _)) = &self.seen else {
            return Some("the expiry clock has not been read".into());
        };
        describe_hold(self.is_paused, &clock.unheard)
    }

    /// Whether each linked relay has been heard since the first such call after a document's period ended.
    pub(super) async fn has_heard_peers(&mut self, name: &DocumentName) -> bool {
        let mut since = self.due_since.get(name).copied();
        let answer = self
            .handle
            .with_node(move |node| (node.has_heard_peers(&mut since), since));
        let (is_heard, since) = answer.await.unwrap_or_default();
        self.due_since.extend(since.map(|it| (name.clone(), it)));
        is_heard
    }

    /// Whether a linked relay may have changes of a document that have not arrived.
    pub(super) async fn awaits_peer(&self, name: &DocumentName) -> bool {
        let name = name.clone();
        let awaits = self.handle.with_node(move |node| node.awaits_peer(&name));
        awaits.await != Some(false)
    }
}

/// Explains to the operator why nothing is freed, if that is so.
pub(crate) fn describe_hold(is_paused: bool, unheard: &[String]) -> Option<String> {
    if is_paused {
        return Some("expiry is paused; continue with `driftwood-relay expiry resume`".into());
    }
    (!unheard.is_empty()).then(|| {
        format!(
            "expiry waits for the changes of {}; if a peer is gone for good, remove its --peer or run `driftwood-relay expiry forget ID`",
            unheard.join(", ")
        )
    })
}
