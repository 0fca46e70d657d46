//! Keeps the past versions of the documents under `--history`.
//!
//! Each document has one [`Timeline`], which a *cut* extends by the document's current state. Sync never waits for a cut, and every
//! cut can be repeated. The functions of [`History`] block.

mod discard;
pub(crate) mod error;
pub(crate) mod keeper;
mod refill;
pub(crate) mod shelf;
pub(crate) mod task;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::{Delta, Timeline, TimelineVersion, VersionVector};
use driftwood_net::clock;
use driftwood_store::{empty_document, Store, StoreError};
use driftwood_sync::{deletion, Authors, Credit, DocumentName, PurgeId};

use self::error::{HistoryError, Result};
use self::keeper::Keeper;
use self::refill::Refills;
use self::shelf::{Head, Shelf, Ticket};
use crate::builds::{Builds, Needs, Reservation};
use crate::pipeline::edits::Edits;
use crate::settings::history::HistorySettings;

const NAMES_MAX: usize = 1_000;
const UNNAMED_MAX: usize = 2_000;

/// The peak memory of an operation, as a multiple of the history's decoded size. Thinning and comparing build two documents.
const MEMORY_FACTOR: u64 = 8;

/// A history is thinned until an operation on it takes at most one part in this many of the budget for builds.
const BUDGET_PARTS: u64 = 3;

/// A document above this decoded size gets a reservation of its own for its copy in the newest version.
const LARGE_BYTES: u64 = 1 << 20;

/// How often to repeat a write that another relay's write has overtaken.
const ATTEMPTS: usize = 8;

/// Whether an operation first records the changes since the newest version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    /// They become a version.
    Final,
    /// They are recorded, but the next cut extends their version.
    Open,
    /// Like `Open`, if they erase content. Otherwise they are ignored.
    IfErased,
}

/// A history in memory, with the reservation that covers an operation on it.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) timeline: Timeline,
    ticket: Ticket,
    is_changed: bool,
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

impl History {
    /// Refuses stored histories that no erasure would reach any more, unless the settings say to delete them.
    pub(crate) fn open(
        settings: HistorySettings,
        keeper: Option<Keeper>,
        (store, builds, shelf): (Arc<dyn Store>, &Arc<Builds>, Shelf),
        bytes_max: u64,
    ) -> Result<Arc<Self>> {
        let prefixes = settings.kept_prefixes();
        let outside = shelf.outside(&prefixes)?;
        if let Some(name) = outside.first().filter(|_| !settings.drops) {
            let (count, name) = (outside.len(), name.as_str().escape_debug());
            return Err(HistoryError::Setup(format!(
                "{count} documents, such as `{name}`, have a history that this relay would not keep up to date; \
                 pass --history with their prefix, or --history-drop to delete those histories"
            )));
        }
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

    fn lock(&self, id: PurgeId) -> MutexGuard<'_, ()> {
        self.locks[usize::from(id.0[0])]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the document's history after a cut.
    pub(crate) fn read(&self, name: &DocumentName, cut: Cut) -> Result<Loaded> {
        self.update(name, cut, |_| Ok(())).map(|it| it.0)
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
            if let (None, Some(new), Some(old)) = (id, label, &versions[index].label) {
                if new != old {
                    return Err(HistoryError::Named(old.clone()));
                }
            }
            let is_new = label.is_some() && versions[index].label.is_none();
            if is_new && versions.iter().filter(|it| it.label.is_some()).count() >= NAMES_MAX {
                return Err(HistoryError::Full);
            }
            loaded.timeline.set_label(index, label.map(Into::into));
            loaded.is_changed = true;
            let version = loaded.timeline.versions()[index].clone();
            if is_new && !self.fit(loaded)? {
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
        forgotten.map(|it| it.1)
    }

    /// Removes the histories of purged documents.
    pub(crate) fn purge(&self, ids: &[PurgeId]) -> Result<()> {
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

    /// Returns whether the cut has succeeded.
    pub(crate) fn cut_or_warn(&self, name: &DocumentName, cut: Cut) -> bool {
        let Err(error) = self.read(name, cut) else {
            return true;
        };
        let document = name.as_str();
        if error.is_unreadable() && self.is_erased(name) {
            // Nothing can remove the erased content from these bytes.
            let removed = self.shelf.remove(PurgeId::of(name));
            tracing::error!(document, %error, deleted = removed.is_ok(), "deleting an unreadable history, because it may hold erased content");
        } else {
            tracing::warn!(document, %error, "cannot record a version");
        }
        false
    }

    /// Whether the log has an erasure that no checkpoint has processed.
    fn is_erased(&self, name: &DocumentName) -> bool {
        let build = self.builds.load(&*self.store, name, Needs::default());
        build.is_ok_and(|it| it.log.iter().skip(1).any(|it| Delta::is_erasing(it)))
    }

    /// Cuts, applies `change`, thins, and stores the history if it has changed.
    fn update<T>(
        &self,
        name: &DocumentName,
        cut: Cut,
        change: impl Fn(&mut Loaded) -> Result<T>,
    ) -> Result<(Loaded, T)> {
        let _lock = self.lock(PurgeId::of(name));
        let period = match cut {
            Cut::Final => self.edits.take(name),
            Cut::Open | Cut::IfErased => self.edits.period(name),
        };
        let attempt = || {
            let mut loaded = self.load(name, cut, period.map_or_else(now_ms, |it| it.last_ms))?;
            let result = change(&mut loaded)?;
            let is_stored = !loaded.is_changed || self.store(name, &mut loaded)?;
            Ok(is_stored.then_some((loaded, result)))
        };
        let result = (0..ATTEMPTS).find_map(|_| attempt().transpose());
        let result = result.unwrap_or(Err(HistoryError::Contended));
        let may_recover = |error: &HistoryError| {
            !error.is_unreadable() && !matches!(error, HistoryError::TooLarge(_))
        };
        if let Some(period) = period.filter(|_| result.as_ref().is_err_and(may_recover)) {
            self.edits.put_back(name, period);
        }
        result
    }

    /// Reads the history, and records the document's new changes in it.
    fn load(&self, name: &DocumentName, cut: Cut, time_ms: u64) -> Result<Loaded> {
        let id = PurgeId::of(name);
        let version = self.version(name)?;
        if deletion::is_discarded(&version) {
            self.shelf.remove(id)?;
        }
        if version.is_empty() || deletion::is_discarded(&version) {
            return Ok(Loaded::default());
        }
        let (ticket, head) = self.shelf.head(id)?;
        let extra_bytes = head
            .as_ref()
            .map_or(0, |it| it.decoded_bytes * MEMORY_FACTOR);
        let (log, reservation) = if head
            .as_ref()
            .is_some_and(|it| it.newest == version.digest())
        {
            (Vec::new(), self.builds.reserve_within(extra_bytes)?)
        } else {
            self.load_log(name, extra_bytes)?
        };
        let stored = self
            .shelf
            .read(id)?
            .map(|it| Head::decode(&it))
            .transpose()?;
        let mut timeline = stored.map(|it| it.1).unwrap_or_default();
        let is_reused =
            !timeline.versions().is_empty() && discard::is_in(&log, &timeline.version());
        if is_reused {
            timeline = Timeline::default();
        }
        let recorded = timeline.version();
        self.refills.note(name, &recorded, &version);
        let is_new =
            |record: &[u8]| Delta::span(record).map_or(true, |it| !recorded.includes(&it.1));
        let is_needed = |record: &Arc<[u8]>| {
            (cut != Cut::IfErased || Delta::is_erasing(record)) && is_new(record)
        };
        let mut is_changed = is_reused || log.iter().rev().any(is_needed);
        if is_changed {
            let mut doc = empty_document();
            for record in log {
                doc.merge_without_events(&record)
                    .map_err(|_| StoreError::Corrupt {
                        document: name.clone(),
                        reason: "a delta in the log cannot be merged",
                    })?;
            }
            // The first version removes nothing, so it needs no deltas.
            let news = if recorded.is_empty() {
                Vec::new()
            } else {
                self.store.load_since(name, &recorded)?
            };
            // A version must hold no change that a crash could still take from the document.
            self.store.flush()?;
            timeline = timeline.record(doc, &news, time_ms)?;
        }
        if cut == Cut::Final {
            let schedule = self.settings.schedule.checksum();
            is_changed |= head.is_some_and(|it| it.due_ms <= now_ms() || it.schedule != schedule);
            timeline.close();
        }
        Ok(Loaded {
            timeline,
            ticket,
            is_changed,
            _reservation: Some(reservation),
        })
    }

    fn load_log(
        &self,
        name: &DocumentName,
        extra_bytes: u64,
    ) -> Result<(Vec<Arc<[u8]>>, Reservation)> {
        let load = |extra_bytes| {
            let needs = Needs {
                extra_bytes,
                exact: true,
                ..Needs::default()
            };
            self.builds.load(&*self.store, name, needs)
        };
        let mut build = load(extra_bytes + LARGE_BYTES * MEMORY_FACTOR / 2)?;
        let size = build.size.merged;
        if size > LARGE_BYTES {
            drop(build);
            build = load(extra_bytes + size * MEMORY_FACTOR / 2)?;
        }
        Ok((build.log, build.reservation))
    }

    /// Thins a history and writes it. Returns `false` if another relay was faster.
    fn store(&self, name: &DocumentName, loaded: &mut Loaded) -> Result<bool> {
        let (schedule, now_ms) = (&self.settings.schedule, now_ms());
        let mut keep = schedule.keeps(&loaded.times(), now_ms);
        for (keep, version) in keep.iter_mut().zip(loaded.timeline.versions()) {
            *keep |= version.label.is_some();
        }
        // An open version is not listed yet, so it cannot take the place of the newest one that is.
        if let [.., newest_listed, _] = &mut keep[..] {
            *newest_listed |= loaded.timeline.is_open();
        }
        loaded.retain(&keep)?;
        self.fit(loaded)?;
        let due_ms = if loaded.timeline.is_open() {
            0
        } else {
            schedule.next_change_ms(&loaded.times(), now_ms)
        };
        let bytes = Head::encode(name, &loaded.timeline, due_ms, schedule.checksum());
        self.shelf.write(name, loaded.ticket, &bytes)
    }

    /// Drops unnamed versions until the history is within its limits, and returns whether it is.
    fn fit(&self, loaded: &mut Loaded) -> Result<bool> {
        let decoded_max = self.builds.budget() / MEMORY_FACTOR / BUDGET_PARTS;
        loop {
            let (unnamed, decoded) = (loaded.unnamed(), loaded.timeline.decoded_bytes());
            let is_small = decoded <= decoded_max
                && (decoded <= self.bytes_max
                    || loaded.timeline.to_bytes().len() as u64 <= self.bytes_max);
            if is_small && unnamed.len() < UNNAMED_MAX || unnamed.is_empty() {
                return Ok(is_small);
            }
            // Every second version of the older half goes, and the oldest one last.
            let mut keep = vec![true; loaded.timeline.versions().len()];
            let older = unnamed
                .iter()
                .take(unnamed.len() / 2 + 1)
                .skip(usize::from(unnamed.len() > 1));
            older.step_by(2).for_each(|&index| keep[index] = false);
            loaded.retain(&keep)?;
        }
    }
}
