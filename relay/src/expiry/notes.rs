//! Since when each document has been deleted, and each file unused.
//!
//! The notes are kept in `expiry.json` in a data folder, or in a table of a shared database. Losing them only delays expiry, so a
//! failure to read or write them is logged. They hold the hash of a document's name, and never the name. Every function here blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{ensure, Context as _, Result};
use driftwood_store::postgres::PostgresStore;
use driftwood_sync::PurgeId;
use serde::{Deserialize, Serialize};

use crate::attachments::{Disuse, Sha256};
use crate::builds::set_aside::Place;

const FILE: &str = "expiry.json";
const FORMAT: u32 = 1;

pub(crate) type Notes = BTreeMap<PurgeId, Note>;

/// The running retention periods of one document. Times are in Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Note {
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
    pub(crate) since_ms: u64,
    pub(crate) due_ms: u64,
}

impl Note {
    /// When the next period ends.
    pub(super) fn next_ms(&self) -> Option<u64> {
        let files = self.unused.values().map(|it| it.due_ms);
        let times = files.chain(self.freed.values().copied());
        times.chain(self.deleted.map(|it| it.due_ms)).min()
    }

    pub(super) fn disuse(&self) -> BTreeMap<Sha256, Disuse> {
        let unused = self.unused.iter().map(|(&hash, it)| {
            let states = [Disuse::Waiting, Disuse::Released];
            (hash, states[usize::from(it.is_released)])
        });
        let freed = self.freed.keys().map(|&hash| (hash, Disuse::Freed));
        unused.chain(freed).collect()
    }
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
    ensure!(format == FORMAT, "{FILE} has the unknown format {format}");
    let read = |(id, note): (String, Note)| {
        let id = u128::from_str_radix(&id, 16).context(FILE)?;
        Ok((PurgeId(id.to_be_bytes()), note))
    };
    file.documents.into_iter().map(read).collect()
}

pub(crate) fn read_database(store: &PostgresStore, only: Option<PurgeId>) -> Result<Notes> {
    let rows = store.expiry_notes(only)?.into_iter();
    rows.map(|(id, note)| Ok((id, serde_json::from_str(&note)?)))
        .collect()
}

/// The notes in memory, and where they are stored.
pub(crate) struct Notebook {
    place: Place,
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
        if state.notes.remove(&id).unwrap_or_default() != note {
            state.unsaved.insert(id);
        }
        if note != Note::default() {
            state.notes.insert(id, note);
        }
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
                let (format, new) = (FORMAT, folder.join(format!("{FILE}.new")));
                fs::write(&new, serde_json::to_vec(&File { format, documents })?)?;
                fs::rename(new, folder.join(FILE))?;
            }
            Place::Database(store) => {
                for &id in ids {
                    let note = self.read(|all| all.get(&id).map(serde_json::to_string));
                    store.write_expiry_note(id, note.transpose()?.as_deref())?;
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
            tracing::warn!(error, "cannot read or store since when data is unused; its retention periods may start again");
        }
        *has_failed = error.is_some();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
