//! The edits and credits that the event loop collects for the history task.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_net::clock;
use driftwood_sync::{Credit, DocumentName};
use tokio::sync::Notify;

use crate::settings::history::HistorySettings;

/// A version ends after this many idle periods, even if the editing continues.
const IDLE_PERIODS_MAX: u64 = 10;

/// The first and the last arrival of a change since the document's newest version, in Unix milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct Period {
    pub(crate) first_ms: u64,
    pub(crate) last_ms: u64,
}

pub(crate) type Credits = BTreeMap<DocumentName, Vec<Credit>>;

pub(crate) struct Edits {
    settings: Arc<HistorySettings>,
    periods: Mutex<BTreeMap<DocumentName, Period>>,
    /// The credits that the keeper of the history may lack.
    unreported: Mutex<Credits>,
    pub(crate) has_credits: Notify,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Edits {
    pub(crate) fn new(settings: Arc<HistorySettings>) -> Self {
        Self {
            settings,
            periods: Mutex::default(),
            unreported: Mutex::default(),
            has_credits: Notify::new(),
        }
    }

    pub(crate) fn prefixes(&self) -> Vec<Arc<str>> {
        self.settings.prefixes.clone()
    }

    pub(crate) fn on_committed(&self, name: &DocumentName) {
        if self.settings.keeper.is_none() && self.settings.covers(name) {
            let now_ms = clock::system().as_millis();
            let (first_ms, last_ms) = (now_ms, now_ms);
            self.put_back(name, Period { first_ms, last_ms });
        }
    }

    /// Takes the text that is about to be stored as a replica ID's owner.
    pub(crate) fn on_bound(&self, name: &DocumentName, owner: &str) {
        if let Some(credit) = self
            .settings
            .keeper
            .as_ref()
            .and_then(|_| Credit::decode(owner))
        {
            self.report_later(name.clone(), vec![credit]);
            self.has_credits.notify_one();
        }
    }

    pub(crate) fn report_later(&self, name: DocumentName, credits: Vec<Credit>) {
        lock(&self.unreported)
            .entry(name)
            .or_default()
            .extend(credits);
    }

    pub(crate) fn take_credits(&self) -> Credits {
        std::mem::take(&mut lock(&self.unreported))
    }

    pub(crate) fn period(&self, name: &DocumentName) -> Option<Period> {
        lock(&self.periods).get(name).copied()
    }

    pub(crate) fn take(&self, name: &DocumentName) -> Option<Period> {
        lock(&self.periods).remove(name)
    }

    pub(crate) fn put_back(&self, name: &DocumentName, period: Period) {
        let mut periods = lock(&self.periods);
        match periods.get_mut(name) {
            Some(known) => {
                known.first_ms = known.first_ms.min(period.first_ms);
                known.last_ms = known.last_ms.max(period.last_ms);
            }
            None => drop(periods.insert(name.clone(), period)),
        }
    }

    /// The documents whose version has ended.
    pub(crate) fn due(&self) -> Vec<DocumentName> {
        let (now_ms, idle_ms) = (
            clock::system().as_millis(),
            self.settings.idle.as_millis() as u64,
        );
        // The difference is absolute, because the clock may have been set back.
        let is_due = |it: &Period| {
            now_ms.abs_diff(it.last_ms) >= idle_ms
                || now_ms.abs_diff(it.first_ms) >= IDLE_PERIODS_MAX * idle_ms
        };
        let periods = lock(&self.periods);
        let due = periods.iter().filter(|(_, it)| is_due(it));
        due.map(|(name, _)| name.clone()).collect()
    }
}
