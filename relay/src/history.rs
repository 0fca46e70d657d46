//! Keeps the past versions of the documents under `--history`.
//!
//! Each document has one [`Timeline`], which a *cut* extends by the document's current state. Sync never waits for a cut, and every
//! cut can be repeated. The functions of [`History`] block.

mod calendar;
mod cut;
mod discard;
pub(crate) mod erasure;
pub(crate) mod error;
pub(crate) mod health;
pub(crate) mod keeper;
mod limits;
mod refill;
mod restore;
pub(crate) mod shelf;
pub(crate) mod task;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::{Doc, Timeline, TimelineVersion, VersionVector};
use driftwood_net::clock;
use driftwood_store::Store;
use driftwood_sync::{Authors, Credit, DocumentName, PurgeId};

use self::calendar::Calendar;
use self::error::{HistoryError, Result};
use self::keeper::Keeper;
use self::refill::Refills;
use self::shelf::{Shelf, Ticket};
use crate::builds::{Builds, Reservation};
use crate::pipeline::edits::Edits;
use crate::pipeline::siblings::RUNNING_SECONDS;
use crate::settings::history::HistorySettings;

const NAMES_MAX: usize = 1_000;

/// How often to repeat a write that another relay's write has overtaken.
const ATTEMPTS: usize = 8;

/// Whether an operation first records the changes since the newest version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    /// They become a version.
    Final,
    /// Like `Final`, but if the history has stopped, the operation continues without them.
    IfPossible,
    /// They are recorded, but the next cut extends their version.
    Open,
    /// Like `Open`, if they erase content. Otherwise they are ignored.
    IfErased,
}

impl Cut {
    fn ends_version(self) -> bool {
        matches!(self, Self::Final | Self::IfPossible)
    }
}

/// A history in memory, with the reservation that covers an operation on it.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) timeline: Timeline,
    /// Why the history lacks the latest changes, if it has stopped.
    pub(crate) stopped: Option<String>,
    ticket: Ticket,
    is_changed: bool,
    /// Whether the cut has recorded changes.
    is_extended: bool,
    /// The result of [`Timeline::append`], while it is valid.
    newest: Option<Doc>,
    _reservation: Option<Reservation>,
}

impl Loaded {
    /// Returns the index of the version with an ID, as the HTTP routes write it.
    pub(crate) fn find(&self, id: &str) -> Result<usize> {
        let number = u64::from_str_radix(id, 16).ok().filter(|_| id.len() == 16);
        let index = self
            .timeline
            .versions()
            .iter()
            .position(|it| Some(it.id) == number);
        index.ok_or_else(|| HistoryError::UnknownVersion(id.chars().take(32).collect()))
    }

    fn retain(&mut self, keep: &[bool]) -> Result<()> {
        let count = self.timeline.versions().len();
        self.newest.take_if(|_| keep.contains(&false));
        self.timeline = std::mem::take(&mut self.timeline).retain(keep)?;
        self.is_changed |= self.timeline.versions().len() < count;
        Ok(())
    }

    fn times(&self) -> Vec<u64> {
        self.timeline
            .versions()
            .iter()
            .map(|it| it.time_ms)
            .collect()
    }

    /// The indexes of the versions that thinning may drop.
    fn unnamed(&self) -> Vec<usize> {
        let older = self
            .timeline
            .versions()
            .split_last()
            .map_or(&[][..], |it| it.1);
        (0..older.len())
            .filter(|&it| older[it].label.is_none())
            .collect()
    }
}

pub(crate) struct History {
    pub(crate) settings: Arc<HistorySettings>,
    pub(crate) edits: Arc<Edits>,
    pub(crate) calendar: Calendar,
    /// The relay that keeps the history, if it is not this one.
    pub(crate) keeper: Option<Keeper>,
    pub(crate) refills: Refills,
    store: Arc<dyn Store>,
    builds: Arc<Builds>,
    shelf: Shelf,
    bytes_max: u64,
    /// A document takes the lock that the first byte of its ID selects, and only then reserves memory.
    locks: [Mutex<()>; 256],
}

fn now_ms() -> u64 {
    clock::system().as_millis()
}

/// Returns the stored histories that a relay with these settings deletes at its start. Fails if the relay must not start, because no
/// erasure would reach them any more, or because another relay keeps them.
pub(crate) fn to_drop(settings: &HistorySettings, shelf: &Shelf) -> Result<Vec<DocumentName>> {
    let outside = shelf.outside(&settings.kept_prefixes())?;
    let Some(first) = outside.first() else {
        return Ok(outside);
    };
    let others = shelf.rules_of_relays()?;
    let is_kept = |name: &&DocumentName| others.iter().any(|it| it.history.covers(name));
    if let Some(name) = outside.iter().find(is_kept) {
        let name = name.as_str().escape_debug();
        return Err(HistoryError::Setup(format!(
            "another relay on this database keeps the history of `{name}`; pass the same --history, \
             or stop all those relays before you pass --history-drop; a killed relay counts for {RUNNING_SECONDS} seconds"
        )));
    }
    if settings.drops {
        return Ok(outside);
    }
    let (count, name) = (outside.len(), first.as_str().escape_debug());
    Err(HistoryError::Setup(format!(
        "{count} documents, such as `{name}`, have a history that this relay would not keep up to date; \
         pass --history with their prefix, or --history-drop to delete those histories"
    )))
}

impl History {
    /// Opens the histories, and deletes those of [`to_drop`].
    pub(crate) fn open(
        settings: HistorySettings,
        keeper: Option<Keeper>,
        (store, builds, shelf): (Arc<dyn Store>, &Arc<Builds>, Shelf),
        bytes_max: u64,
    ) -> Result<Arc<Self>> {
        let prefixes = settings.kept_prefixes();
        let outside = to_drop(&settings, &shelf)?;
        outside
            .iter()
            .try_for_each(|it| shelf.remove(PurgeId::of(it)))?;
        if !outside.is_empty() {
            tracing::warn!(
                documents = outside.len(),
                "deleted histories, because of --history-drop"
            );
        }
        shelf.prepare(&prefixes)?;
        let settings = Arc::new(settings);
        let history = Arc::new(Self {
            edits: Arc::new(Edits::new(Arc::clone(&settings))),
            calendar: Calendar::default(),
            settings,
            keeper,
            refills: Refills::default(),
            store,
            builds: Arc::clone(builds),
            shelf,
            bytes_max,
            locks: std::array::from_fn(|_| Mutex::default()),
        });
        let weak = Arc::downgrade(&history);
        builds.before_checkpoint.get_or_init(|| {
            Box::new(move |name| {
                if let Some(history) = weak.upgrade().filter(|it| it.keeps(name)) {
                    history.cut_or_warn(name, Cut::Open);
                }
            })
        });
        Ok(history)
    }

    /// Whether this relay stores the document's versions.
    pub(crate) fn keeps(&self, name: &DocumentName) -> bool {
        self.keeper.is_none() && self.settings.covers(name)
    }

    /// Returns the date for a store without a clock, such as a restored one. If it has versions, they must not age by one reading of the
    /// system clock. Blocks.
    pub(crate) fn first_date_ms(&self) -> u64 {
        match self.shelf.ids() {
            Ok(ids) if ids.is_empty() => now_ms(),
            _ => 0,
        }
    }

    fn lock(&self, id: PurgeId) -> MutexGuard<'_, ()> {
        self.locks[usize::from(id.0[0])]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the document's history after a cut.
    pub(crate) fn read(&self, name: &DocumentName, cut: Cut) -> Result<Loaded> {
        self.update(name, cut, |_| Ok(())).map(|it| it.0)
    }

    /// Returns the recorded versions that the schedule still keeps, without ending the current one.
    pub(crate) fn read_kept(&self, name: &DocumentName) -> Result<Loaded> {
        let (_, head) = self.shelf.head(PurgeId::of(name))?;
        let is_due = head.is_some_and(|it| (1..=self.calendar.certain_ms()).contains(&it.due_ms));
        let thin = |loaded: &mut Loaded| {
            loaded.is_changed |= !loaded.timeline.versions().is_empty();
            Ok(())
        };
        // On a full disk the versions stay readable, and the sweep thins them later.
        match is_due.then(|| self.update(name, Cut::IfErased, thin)) {
            Some(Ok((loaded, ()))) => Ok(loaded),
            _ => self.read(name, Cut::IfErased),
        }
    }

    /// Names a version or the present, or removes the name. Returns the version once that is durable.
    pub(crate) fn name(
        &self,
        name: &DocumentName,
        id: Option<&str>,
        label: Option<&str>,
    ) -> Result<TimelineVersion> {
        let cut = id.map_or(Cut::Final, |_| Cut::IfErased);
        let named = self.update(name, cut, |loaded| {
            let versions = loaded.timeline.versions();
            let newest = versions
                .len()
                .checked_sub(1)
                .ok_or(HistoryError::NoVersions);
            let index = id.map_or(newest, |id| loaded.find(id))?;
            // The caller cannot know whether the present is a version with a name. Renaming therefore takes an ID.
            if let (None, Some(new), Some(old)) = (id, label, &versions[index].label)
                && new != old
            {
                return Err(HistoryError::Named(old.clone()));
            }
            let is_new = label.is_some() && versions[index].label.is_none();
            if is_new && versions.iter().filter(|it| it.label.is_some()).count() >= NAMES_MAX {
                return Err(HistoryError::Full);
            }
            loaded.timeline.set_label(index, label.map(Into::into));
            loaded.is_changed = true;
            let version = loaded.timeline.versions()[index].clone();
            if is_new && !limits::fit(loaded, self.bytes_max, self.calendar.certain_ms())? {
                return Err(HistoryError::Full);
            }
            Ok(version)
        });
        named.map(|it| it.1)
    }

    /// Drops all versions before one, and returns their number.
    pub(crate) fn forget(&self, name: &DocumentName, before: &str) -> Result<usize> {
        let forgotten = self.update(name, Cut::IfErased, |loaded| {
            let count = loaded.find(before)?;
            loaded.retain(&vec![false; count]).map(|()| count)
        });
        let (_, count) = forgotten?;
        if self.builds.stopped_histories.contains(name) {
            // The history may have room again.
            self.edits.on_committed(name);
        }
        Ok(count)
    }

    /// Removes the histories of purged documents.
    pub(crate) fn purge(&self, ids: &[PurgeId]) -> Result<()> {
        self.builds.stopped_histories.forget(ids);
        // A database does so in the transaction of the purge.
        for &id in ids
            .iter()
            .filter(|_| !matches!(self.shelf, Shelf::Database(_)))
        {
            let _lock = self.lock(id);
            self.shelf.remove(id)?;
        }
        Ok(())
    }

    /// The limit on a response. Buffers have a quarter of the memory, and the rest of that is left to connections.
    pub(crate) fn response_bytes_max(&self) -> usize {
        usize::try_from(self.builds.memory() / 16 * 3).unwrap_or(usize::MAX)
    }

    /// Returns a number that changes with the document's history.
    pub(crate) fn checksum(&self, name: &DocumentName) -> Result<Option<u32>> {
        Ok(self.shelf.head(PurgeId::of(name))?.1.map(|it| it.checksum))
    }

    pub(crate) fn credits(&self, name: &DocumentName) -> Result<Vec<Credit>> {
        let owners = self.store.owners_of(name)?;
        Ok(owners
            .iter()
            .filter_map(|it| Credit::decode(&it.principal))
            .collect())
    }

    pub(crate) fn version(&self, name: &DocumentName) -> Result<VersionVector> {
        Ok(self.store.version(name)?.unwrap_or_default())
    }

    pub(crate) fn authors(&self, name: &DocumentName) -> Result<Authors> {
        // A credit is stored before its changes, so this order misses none.
        let version = self.version(name)?;
        Ok(Authors::from_credits(self.credits(name)?, &version))
    }

    /// Returns `false` if the cut has failed, and should be repeated after a pause.
    pub(crate) fn cut_or_warn(&self, name: &DocumentName, cut: Cut) -> bool {
        let result = self.read(name, cut);
        // A cut that the store has refused is due again.
        if result.as_ref().is_ok_and(|it| it.stopped.is_some()) && self.edits.period(name).is_some()
        {
            return false;
        }
        // A lasting failure is logged once, when the history stops.
        let error = result.err().filter(|it| !it.is_lasting());
        if let Some(error) = &error {
            tracing::warn!(document = name.as_str(), %error, "cannot record a version");
        }
        error.is_none()
    }

    /// Cuts, applies `change`, thins, and stores the history if it has changed. Erasures reach the history even if the cut fails.
    fn update<T>(
        &self,
        name: &DocumentName,
        cut: Cut,
        change: impl Fn(&mut Loaded) -> Result<T>,
    ) -> Result<(Loaded, T)> {
        let _lock = self.lock(PurgeId::of(name));
        let period = if cut.ends_version() {
            self.edits.take(name)
        } else {
            self.edits.period(name)
        };
        let attempt = |time_ms| {
            let mut loaded = self.load(name, cut, time_ms)?;
            let result = change(&mut loaded)?;
            let is_stored = !loaded.is_changed || self.store(name, &mut loaded)?;
            Ok(is_stored.then_some((loaded, result)))
        };
        let attempts = |time_ms| {
            let result = (0..ATTEMPTS).find_map(|_| attempt(time_ms).transpose());
            result.unwrap_or(Err(HistoryError::Contended))
        };
        let stopped = &self.builds.stopped_histories;
        let time_ms = period.map_or_else(now_ms, |it| it.last_ms);
        let mut has_store_failed = false;
        let result = match attempts(Some(self.calendar.stamp_ms(time_ms))) {
            Err(error) if error.is_lasting() => {
                let cause = error.to_string();
                stopped.stop(name, &cause);
                self.erase(name).and_then(|()| {
                    if matches!(cut, Cut::Final | Cut::Open) {
                        return Err(error);
                    }
                    let (mut loaded, result) = attempts(None)?;
                    loaded.stopped = Some(cause);
                    Ok((loaded, result))
                })
            }
            Err(HistoryError::Store(error)) if cut != Cut::IfErased => {
                let cause = error.to_string();
                stopped.stop(name, &cause);
                has_store_failed = true;
                // On a full disk, the stored versions can still be read, unless an erasure has not reached them.
                let is_readable = cut == Cut::IfPossible && self.erase(name).is_ok();
                let stored = is_readable.then(|| attempts(None).ok()).flatten();
                stored
                    .ok_or_else(|| error.into())
                    .map(|(mut loaded, result)| {
                        loaded.stopped = Some(cause);
                        (loaded, result)
                    })
            }
            Ok(done) if cut != Cut::IfErased => {
                stopped.resume(name);
                Ok(done)
            }
            result => result,
        };
        let is_transient = result.as_ref().is_err_and(|it| !it.is_lasting());
        if let Some(period) = period.filter(|_| is_transient || has_store_failed) {
            self.edits.put_back(name, period);
        }
        result
    }
}
