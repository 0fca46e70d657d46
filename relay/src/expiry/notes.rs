//! Since when each document has been deleted, and each file unused.
//!
//! The notes are kept in `expiry.json` in a data folder, or in a table of a shared database. Losing them only delays expiry, so a
//! failure to read or write them is logged. They hold the hash of a document's name, and never the name. Every function here blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use driftwood_store::postgres::PostgresStore;
use driftwood_sync::PurgeId;
use serde::{Deserialize, Serialize};

use super::controls::Controls;
use crate::attachments::{Disuse, Sha256};
use crate::builds::set_aside::Place;

const FILE: &str = "expiry.json";

/// Format 1 has Unix times and no clock, so its periods start again.
const FORMAT: u32 = 2;

/// A freed file is not copied from other relays for this long, or for its retention period if that is longer.
pub(super) const FREED_TIME: Duration = Duration::from_hours(30 * 24);

pub(crate) type Notes = BTreeMap<PurgeId, Note>;

/// The running retention periods of one document. Times are in milliseconds on a [`Clock`](super::clock::Clock).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
    /// The ID of that clock.
    #[serde(default)]
    pub(crate) clock: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deleted: Option<Deleted>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unused: BTreeMap<Sha256, Unused>,
    /// The deleted files, with the time until which they are not copied from other relays.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) freed: BTreeMap<Sha256, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deleted {
    /// The digest of the version at which the document is deleted.
    pub(crate) digest: u64,
    pub(crate) since_ms: u64,
    /// The end of the period under the latest settings.
    pub(crate) due_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unused {
    pub(crate) size: u64,
    /// Whether the document was discarded since the file was last used.
    pub(crate) is_released: bool,
    /// Whether another document referred to the file at the latest search.
    #[serde(default)]
    pub(crate) is_borrowed: bool,
    pub(crate) since_ms: u64,
    pub(crate) due_ms: u64,
}

impl Unused {
    /// Whether the file may leave the quotas.
    pub(super) fn is_exempt(&self) -> bool {
        self.is_released && !self.is_borrowed
    }

    pub(super) fn restart(&mut self, start_ms: u64) {
        restart((&mut self.since_ms, &mut self.due_ms), start_ms);
    }
}

fn restart((since_ms, due_ms): (&mut u64, &mut u64), start_ms: u64) {
    *due_ms = start_ms.saturating_add(due_ms.saturating_sub(*since_ms));
    *since_ms = start_ms;
}

impl Note {
    pub(super) fn is_empty(&self) -> bool {
        self.deleted.is_none() && self.unused.is_empty() && self.freed.is_empty()
    }

    /// The ends of the periods after which something is freed.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = u64> + '_ {
        let files = self.unused.values().map(|it| it.due_ms);
        files.chain(self.deleted.map(|it| it.due_ms))
    }

    /// When the next period ends, of those that have not ended at `now_ms`.
    pub(super) fn next_ms(&self, now_ms: u64) -> Option<u64> {
        let times = self.deadlines().chain(self.freed.values().copied());
        times.filter(|&it| it > now_ms).min()
    }

    /// Returns the note for the clock with this ID. If the periods began on another clock, they start again at `start_ms`.
    pub(crate) fn on_clock(mut self, id: u64, start_ms: u64) -> Self {
        if std::mem::replace(&mut self.clock, id) != id {
            if let Some(it) = &mut self.deleted {
                restart((&mut it.since_ms, &mut it.due_ms), start_ms);
            }
            self.unused.values_mut().for_each(|it| it.restart(start_ms));
            let until = start_ms.saturating_add(FREED_TIME.as_millis() as u64);
            self.freed.values_mut().for_each(|it| *it = until);
        }
        self
    }

    /// `is_charged` selects the released files that count towards quotas nevertheless.
    pub(super) fn disuse(&self, is_charged: impl Fn(Sha256) -> bool) -> BTreeMap<Sha256, Disuse> {
        let unused = self.unused.iter().map(|(&hash, it)| {
            let states = [Disuse::Waiting, Disuse::Released];
            (
                hash,
                states[usize::from(it.is_exempt() && !is_charged(hash))],
            )
        });
        let freed = self.freed.keys().map(|&hash| (hash, Disuse::Freed));
        unused.chain(freed).collect()
    }
}

/// A note in a database. A relay of format 1 reads it as an empty note, and so does not mistake its times for Unix times.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Row {
    Current { format: u32, note: Note },
    First(Note),
}

#[derive(Serialize, Deserialize)]
struct File<T> {
    format: u32,
    documents: T,
}

pub(crate) fn read_folder(folder: &Path) -> Result<Notes> {
    let text = match driftwood_net::text::read(folder.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Notes::new()),
        text => text.context(FILE)?,
    };
    let file: File<BTreeMap<String, Note>> = serde_json::from_str(&text).context(FILE)?;
    let format = file.format;
    ensure!(
        (1..=FORMAT).contains(&format),
        "{FILE} has the unknown format {format}"
    );
    let read = |(id, note): (String, Note)| {
        let id = u128::from_str_radix(&id, 16).context(FILE)?;
        Ok((PurgeId(id.to_be_bytes()), note))
    };
    file.documents.into_iter().map(read).collect()
}

pub(crate) fn read_database(store: &PostgresStore, only: Option<PurgeId>) -> Result<Notes> {
    let rows = store.expiry_notes(only)?.into_iter();
    let read = |(id, row): (PurgeId, String)| match serde_json::from_str(&row)? {
        Row::Current {
            format: FORMAT,
            note,
        }
        | Row::First(note) => Ok((id, note)),
        Row::Current { format, .. } => bail!("a note has the unknown format {format}"),
    };
    rows.map(read).collect()
}

/// The notes in memory, and where they are stored.
pub(crate) struct Notebook {
    place: Place,
    pub(crate) controls: Controls,
    state: Mutex<State>,
    /// Held during I/O, so that the notes are stored in the order of their changes.
    io: Mutex<bool>,
}

#[derive(Default)]
struct State {
    notes: Notes,
    unsaved: BTreeSet<PurgeId>,
}

impl Notebook {
    pub(crate) fn open(place: Place) -> Self {
        let notebook = Self {
            controls: Controls::new(place.clone()),
            place,
            state: Mutex::default(),
            io: Mutex::default(),
        };
        if let Place::Folder(folder) = &notebook.place {
            notebook.with_io(|| read_folder(folder).map(|it| notebook.state().notes = it));
        }
        notebook.reload(None);
        notebook
    }

    /// Returns an independent copy of a notebook in memory.
    #[cfg(feature = "simulation")]
    pub(crate) fn fork(&self) -> Result<Self> {
        let copy = Self::open(Place::Memory);
        copy.state().notes = self.read(Notes::clone);
        if let Some(clock) = self.controls.read_clock()? {
            copy.controls.replace_clock(None, &clock)?;
        }
        Ok(copy)
    }

    pub(super) fn database(&self) -> Option<&PostgresStore> {
        match &self.place {
            Place::Database(store) => Some(store),
            Place::Memory | Place::Folder(_) => None,
        }
    }

    /// Reads what other relays have noted about one document, or about all.
    pub(super) fn reload(&self, only: Option<PurgeId>) {
        let Some(store) = self.database() else { return };
        self.with_io(|| {
            let stored = read_database(store, only)?;
            let State { notes, unsaved } = &mut *self.state();
            match only {
                Some(id) if unsaved.contains(&id) => {}
                Some(id) => drop(notes.remove(&id)),
                None => notes.retain(|id, _| unsaved.contains(id)),
            }
            notes.extend(stored.into_iter().filter(|(id, _)| !unsaved.contains(id)));
            Ok(())
        });
    }

    /// Does not block.
    pub(super) fn read<T>(&self, read: impl FnOnce(&Notes) -> T) -> T {
        read(&self.state().notes)
    }

    /// Replaces a note until the next [`Self::save`]. Does not block.
    pub(super) fn set(&self, id: PurgeId, note: Note) {
        let mut state = self.state();
        let note = Some(note).filter(|it| !it.is_empty());
        if state.notes.remove(&id) != note {
            state.unsaved.insert(id);
        }
        state.notes.extend(note.map(|it| (id, it)));
    }

    /// Removes the notes of purged documents.
    pub(crate) fn forget(&self, ids: &[PurgeId]) {
        for &id in ids {
            self.reload(Some(id));
            self.set(id, Note::default());
        }
        self.save();
    }

    pub(super) fn save(&self) {
        self.with_io(|| {
            let unsaved = std::mem::take(&mut self.state().unsaved);
            let written = self.write(&unsaved);
            if written.is_err() {
                self.state().unsaved.extend(unsaved);
            }
            written
        });
    }

    fn write(&self, ids: &BTreeSet<PurgeId>) -> Result<()> {
        match &self.place {
            Place::Folder(folder) if !ids.is_empty() => {
                let notes = self.read(Notes::clone).into_iter();
                let documents: BTreeMap<_, _> =
                    notes.map(|(id, it)| (id.to_string(), it)).collect();
                let format = FORMAT;
                let bytes = serde_json::to_vec(&File { format, documents })?;
                driftwood_store::files::replace(&folder.join(FILE), &bytes)?;
            }
            Place::Database(store) => {
                for &id in ids {
                    let (format, note) = (FORMAT, self.read(|all| all.get(&id).cloned()));
                    let row =
                        note.map(|note| serde_json::to_string(&Row::Current { format, note }));
                    store.write_expiry_note(id, row.transpose()?.as_deref())?;
                }
            }
            Place::Folder(_) | Place::Memory => {}
        }
        Ok(())
    }

    /// Runs `task`, and logs the first of consecutive failures.
    fn with_io(&self, task: impl FnOnce() -> Result<()>) {
        let mut has_failed = self.io.lock().unwrap_or_else(PoisonError::into_inner);
        let error = task().err();
        if let Some(error) = error.as_ref().filter(|_| !*has_failed) {
            let error = format!("{error:#}");
            tracing::warn!(
                error,
                "cannot read or store since when data is unused; its retention periods may start again"
            );
        }
        *has_failed = error.is_some();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
