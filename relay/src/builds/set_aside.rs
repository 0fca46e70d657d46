//! Tracks the documents that are *set aside*: the relay does not merge them automatically, because the merge needs too
//! much memory or has crashed a process.
//!
//! A record is written before each large merge and removed after it, so a record that remains shows that the process
//! died. Records are kept in `set-aside.json` in a data folder, or in a table of a shared database. They hold the
//! hash of a document's name, so a purge leaves no name behind.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::ensure;
use driftwood_net::clock;
use driftwood_store::postgres::PostgresStore;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentName, PurgeId};
use serde::{Deserialize, Serialize};

const FILE: &str = "set-aside.json";
const FORMAT: u32 = 1;

/// The delay before an interrupted merge is retried once. The interruption may have had another cause, such as a deploy.
const RETRY_AFTER: Duration = Duration::from_hours(1);

/// A merge that has not finished after this long is reported as interrupted.
const MERGE_TIME_MAX: Duration = Duration::from_mins(5);

/// How long the list of documents excluded from merges is cached before it is read from the shared database again.
const COPY_LIFETIME: Duration = Duration::from_secs(60);

/// The records of documents that are being merged or are excluded from merges, keyed by the hexadecimal hash of the name.
type Records = BTreeMap<String, Record>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    state: State,
    /// The number of merges of this document that started and did not finish.
    attempts: u32,
    since_ms: u64,
    /// The merge memory budget, in bytes, of the relay that wrote the record.
    budget: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    Merging,
    Interrupted,
    TooLarge,
}

#[derive(Serialize, Deserialize)]
struct File {
    format: u32,
    documents: Records,
}

impl Record {
    fn age(&self) -> Duration {
        Duration::from_millis(clock::system().as_millis().saturating_sub(self.since_ms))
    }

    /// Whether this record prevents a relay with this memory budget from merging the document.
    fn blocks(&self, budget: u64) -> bool {
        match self.state {
            State::TooLarge => budget <= self.budget,
            _ => budget == self.budget && (self.attempts > 1 || self.age() < RETRY_AFTER),
        }
    }

    /// Whether the merge may still be running.
    pub(crate) fn is_recent_merge(&self) -> bool {
        self.state == State::Merging && self.age() < MERGE_TIME_MAX
    }

    /// Explains to an operator why the document is excluded from background merges, and how to fix that.
    pub(crate) fn explanation(&self) -> String {
        let cause = match self.state {
            State::TooLarge => format!(
                "its checkpoint needs more than the {} MiB for builds; raise --memory, or purge the document",
                self.budget >> 20
            ),
            _ if self.attempts > 1 => "a relay died twice while it built the checkpoint; set --memory to the memory that the relay really has, which retries it, or purge the document".into(),
            _ => "a relay stopped while it built the checkpoint; it is retried after an hour, or when --memory changes".into(),
        };
        let state = if self.is_recent_merge() {
            "is being merged now, or is set aside because"
        } else {
            "is set aside:"
        };
        format!(
            "{state} {cause}. Its log is still served, but is not compacted and keeps erased content"
        )
    }
}

/// Where the list of documents that are excluded from background merges is stored.
#[derive(Clone)]
pub(crate) enum Place {
    /// The list is not persisted, and is lost when the process exits.
    Memory,
    Folder(PathBuf),
    Database(Arc<PostgresStore>),
}

impl Place {
    /// Reads the stored records of all documents that are being merged or are excluded from merges. Blocks.
    pub(crate) fn read(&self) -> anyhow::Result<Records> {
        match self {
            Self::Memory => Ok(Records::new()),
            Self::Folder(folder) => read_file(&folder.join(FILE)),
            Self::Database(store) => {
                let rows = store.set_aside()?.into_iter();
                rows.map(|(id, record)| Ok((id.to_string(), serde_json::from_str(&record)?)))
                    .collect()
            }
        }
    }

    fn write(&self, id: PurgeId, all: Records) -> anyhow::Result<()> {
        match self {
            Self::Memory => Ok(()),
            Self::Folder(folder) => write_file(folder, all),
            Self::Database(store) => {
                let record = all.get(&id.to_string()).map(serde_json::to_string);
                Ok(store.write_set_aside(id, record.transpose()?.as_deref())?)
            }
        }
    }
}

fn read_file(path: &Path) -> anyhow::Result<Records> {
    let text = match driftwood_net::text::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Records::new()),
        text => text?,
    };
    let File { format, documents } = serde_json::from_str(&text)?;
    ensure!(format == FORMAT, "{FILE} has the unknown format {format}");
    Ok(documents)
}

fn write_file(folder: &Path, documents: Records) -> anyhow::Result<()> {
    let path = folder.join(FILE);
    if documents.is_empty() {
        return Ok(fs::remove_file(path)?);
    }
    let format = FORMAT;
    let bytes = serde_json::to_vec(&File { format, documents })?;
    driftwood_store::files::replace(&path, &bytes)?;
    Ok(())
}

/// The in-memory list of documents that are excluded from background merges. A failure to persist the list is logged,
/// and does not stop a merge.
pub(crate) struct SetAside {
    place: Place,
    copy: Mutex<(Records, Instant)>,
    /// Held during I/O on `place`. It is separate from the lock on `copy`, so that the event loop never waits for I/O.
    io: Mutex<()>,
}

impl SetAside {
    /// Loads the list of documents that earlier processes excluded from background merges. Blocks.
    pub(crate) fn open(place: Place) -> Self {
        let mut records = place.read().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read which documents are set aside; all are merged again");
            Records::new()
        });
        if let Place::Folder(folder) = &place {
            // No other process uses this folder, so a merge that is recorded as running was interrupted.
            for record in records.values_mut().filter(|it| it.state == State::Merging) {
                record.state = State::Interrupted;
            }
            if !records.is_empty() {
                log_failure(write_file(folder, records.clone()));
            }
        }
        let this = Self {
            place,
            copy: Mutex::new((records, Instant::now())),
            io: Mutex::default(),
        };
        let documents = this.count();
        if documents > 0 {
            tracing::error!(
                documents,
                "some documents are set aside; `driftwood-relay doctor` names them"
            );
        }
        this
    }

    fn copy(&self) -> MutexGuard<'_, (Records, Instant)> {
        self.copy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of documents that are excluded from background merges. Does not block.
    pub(crate) fn count(&self) -> usize {
        let copy = self.copy();
        copy.0.values().filter(|it| !it.is_recent_merge()).count()
    }

    /// With a shared database, reloads the list of excluded documents if the in-memory copy is older than `age`.
    fn refresh(&self, age: Duration) {
        if matches!(self.place, Place::Database(_)) && self.copy().1.elapsed() >= age {
            let _io = self.io.lock().unwrap_or_else(PoisonError::into_inner);
            match self.place.read() {
                Ok(records) => *self.copy() = (records, Instant::now()),
                Err(error) => log_failure(Err(error)),
            }
        }
    }

    fn get(&self, id: PurgeId) -> Option<Record> {
        self.copy().0.get(&id.to_string()).copied()
    }

    fn blocking(&self, name: &DocumentName, budget: u64) -> Option<Record> {
        if self.copy().0.is_empty() {
            return None;
        }
        let id = PurgeId::of(name);
        self.get(id)?;
        self.refresh(COPY_LIFETIME);
        self.get(id).filter(|it| it.blocks(budget))
    }

    pub(crate) fn contains(&self, name: &DocumentName, budget: u64) -> bool {
        self.blocking(name, budget).is_some()
    }

    pub(super) fn is_too_large(&self, name: &DocumentName, budget: u64) -> bool {
        let record = self.blocking(name, budget);
        record.is_some_and(|it| it.state == State::TooLarge)
    }

    pub(super) fn is_interrupted(&self, name: &DocumentName, budget: u64) -> bool {
        let record = self.blocking(name, budget);
        record.is_some_and(|it| it.state != State::TooLarge && !it.is_recent_merge())
    }

    /// Returns the documents that were excluded from background merges, but whose checkpoint may now be retried with this
    /// memory budget. Blocks.
    pub(crate) fn due_again(&self, store: &dyn Store, budget: u64) -> Vec<DocumentName> {
        let is_due = |record: &Record| !record.blocks(budget) && !record.is_recent_merge();
        let records = self.copy().0.clone();
        let due = records.iter().filter(|(_, record)| is_due(record));
        let ids = due.filter_map(|(id, _)| u128::from_str_radix(id, 16).ok());
        let mut names = Vec::new();
        for id in ids.map(|id| PurgeId(id.to_be_bytes())) {
            match self.name_of(store, id) {
                Ok(Some(name)) => names.push(name),
                Ok(None) => self.set(id, None),
                Err(error) => log_failure(Err(error.into())),
            }
        }
        names
    }

    fn name_of(&self, store: &dyn Store, id: PurgeId) -> Result<Option<DocumentName>, StoreError> {
        if let Place::Database(database) = &self.place {
            return database.name_of(id);
        }
        let mut names = store.documents()?.into_iter().map(|it| it.name);
        Ok(names.find(|name| PurgeId::of(name) == id))
    }

    /// Removes purged documents from the list of documents that are excluded from background merges.
    pub(crate) fn forget(&self, ids: &[PurgeId]) {
        self.refresh(Duration::ZERO);
        for &id in ids {
            self.set(id, None);
        }
    }

    fn set(&self, id: PurgeId, record: Option<Record>) {
        let _io = self.io.lock().unwrap_or_else(PoisonError::into_inner);
        let mut copy = self.copy();
        let before = match record {
            Some(record) => copy.0.insert(id.to_string(), record),
            None => copy.0.remove(&id.to_string()),
        };
        let all = copy.0.clone();
        drop(copy);
        if before != record {
            log_failure(self.place.write(id, all));
        }
    }

    pub(super) fn attempt<'a>(&'a self, name: &'a DocumentName, budget: u64) -> Attempt<'a> {
        Attempt {
            set_aside: self,
            name,
            budget,
            is_recorded: false,
            keeps_record: false,
        }
    }
}

fn log_failure(result: anyhow::Result<()>) {
    if let Err(error) = result {
        tracing::warn!(%error, "cannot store or read which documents are set aside");
    }
}

/// A guard for one merge of a document. Dropping it removes the record that marks the merge as running.
pub(super) struct Attempt<'a> {
    set_aside: &'a SetAside,
    name: &'a DocumentName,
    budget: u64,
    is_recorded: bool,
    keeps_record: bool,
}

impl Attempt<'_> {
    /// Records that the merge has started. Returns `false` if another relay is merging the document or has excluded it
    /// from background merges.
    pub(super) fn record(&mut self) -> bool {
        if !self.is_recorded {
            self.set_aside.refresh(Duration::ZERO);
            self.keeps_record = self.set_aside.contains(self.name, self.budget);
            self.is_recorded = !self.keeps_record;
            if self.is_recorded {
                self.write(State::Merging);
            }
        }
        self.is_recorded
    }

    pub(super) fn too_large(&mut self) {
        let record = self.write(State::TooLarge);
        tracing::error!(
            document = self.name.as_str(),
            "the document {}",
            record.explanation()
        );
        self.keeps_record = true;
    }

    fn write(&self, state: State) -> Record {
        let id = PurgeId::of(self.name);
        let earlier = self.set_aside.get(id).filter(|it| it.budget == self.budget);
        let record = Record {
            state,
            attempts: earlier.map_or(0, |it| it.attempts) + 1,
            since_ms: clock::system().as_millis(),
            budget: self.budget,
        };
        self.set_aside.set(id, Some(record));
        record
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !thread::panicking() {
            if !self.keeps_record && !self.set_aside.copy().0.is_empty() {
                self.set_aside.set(PurgeId::of(self.name), None);
            }
        } else if !self.is_recorded && matches!(self.set_aside.place, Place::Folder(_)) {
            // The merge panicked, which will end the process. Record the interruption now, because a small merge is not
            // recorded before it starts.
            self.write(State::Interrupted);
        }
    }
}
