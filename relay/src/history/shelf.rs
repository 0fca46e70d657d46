//! Where the histories are stored: one file for each in the `history` folder, or one row in a shared database.
//!
//! ```text
//! history = "DWH\x1a" ‖ format (1) ‖ crc32 of the head (4) ‖ bytes head ‖ timeline
//! head    = str document ‖ u64 ID of the newest version ‖ varint decoded size ‖ varint time of the next thinning
//!           ‖ varint checksum of the schedule ‖ varint crc32 of the timeline
//! ```
//!
//! Every function here blocks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::Timeline;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_store::files::{self, replace_private};
use driftwood_store::postgres::{HistoryTicket, PostgresStore};
use driftwood_store::{make_folder, sync_folder};
use driftwood_sync::{DocumentName, PurgeId};

use super::error::{HistoryError, Result};
use crate::pipeline::siblings::{self, Rules};

const MAGIC: &[u8; 4] = b"DWH\x1a";
/// Format 1 has the same layout, and its deltas have no deletion markers or generations.
const FORMAT: u8 = 2;
const HEAD_BYTES_MAX: usize = 512;

/// The file with the prefixes under which all histories in the folder lie, so that a start need not read them all.
const PREFIXES_FILE: &str = "prefixes.json";

/// The facts about a history that the relay reads without decoding it.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) name: DocumentName,
    pub(super) newest: u64,
    pub(super) decoded_bytes: u64,
    /// When the history must next be examined; 0 if its newest version is open.
    pub(super) due_ms: u64,
    pub(super) schedule: u32,
    /// Changes with the content.
    pub(super) checksum: u32,
}

impl Head {
    /// Returns the head and the rest of the bytes.
    pub(super) fn split(bytes: &[u8]) -> Result<(Self, &[u8])> {
        let damaged = || HistoryError::Damaged("its header does not match its checksum".into());
        let rest = bytes.strip_prefix(MAGIC).ok_or_else(damaged)?;
        let (&[format, a, b, c, d], rest) = rest.split_first_chunk().ok_or_else(damaged)?;
        if format > FORMAT {
            return Err(HistoryError::FormatTooNew(format));
        }
        let mut input = Reader::new(rest);
        let head = input
            .bytes()
            .ok()
            .filter(|it| format > 0 && crc32fast::hash(it) == u32::from_le_bytes([a, b, c, d]));
        let mut fields = Reader::new(head.ok_or_else(damaged)?);
        let mut read = || {
            Some(Self {
                name: DocumentName::new(fields.str().ok()?).ok()?,
                newest: fields.u64_le().ok()?,
                decoded_bytes: fields.varint().ok()?,
                due_ms: fields.varint().ok()?,
                schedule: fields.varint().ok()? as u32,
                checksum: fields.varint().ok()? as u32,
            })
        };
        Ok((
            read().ok_or_else(damaged)?,
            &rest[rest.len() - input.remaining()..],
        ))
    }

    /// Checks a whole history, and returns its head and its timeline.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, Timeline)> {
        let (head, timeline) = Self::split(bytes)?;
        if crc32fast::hash(timeline) != head.checksum {
            return Err(HistoryError::Damaged(
                "its content does not match its checksum".into(),
            ));
        }
        Ok((head, Timeline::from_bytes(timeline)?))
    }

    pub(super) fn encode(
        name: &DocumentName,
        timeline: &Timeline,
        due_ms: u64,
        schedule: u32,
    ) -> Vec<u8> {
        let (content, mut head, mut out) = (timeline.to_bytes(), Writer::new(), Writer::new());
        head.str(name.as_str());
        head.u64_le(timeline.versions().last().map_or(0, |it| it.id));
        for number in [
            timeline.decoded_bytes(),
            due_ms,
            schedule.into(),
            crc32fast::hash(&content).into(),
        ] {
            head.varint(number);
        }
        let head = head.into_vec();
        out.raw(MAGIC);
        out.byte(FORMAT);
        out.raw(&crc32fast::hash(&head).to_le_bytes());
        out.bytes(&head);
        out.raw(&content);
        out.into_vec()
    }
}

type Files = BTreeMap<PurgeId, Vec<u8>>;

/// The state of a history when it was read.
#[derive(Clone, Copy, Default)]
pub(crate) struct Ticket(HistoryTicket);

#[derive(Clone)]
pub(crate) enum Shelf {
    Memory(Arc<Mutex<Files>>),
    Folder(PathBuf),
    Database(Arc<PostgresStore>),
}

fn lock(files: &Mutex<Files>) -> MutexGuard<'_, Files> {
    files.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Replaces a file durably and atomically.
fn replace(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    if !folder.exists() {
        // A data folder that was deleted must not reappear.
        let data = folder.with_file_name(".");
        fs::metadata(&data)?;
        make_folder(folder)?;
        sync_folder(&data)?;
    }
    replace_private(&folder.join(name), bytes).map(drop)
}

impl Shelf {
    pub(crate) fn in_memory() -> Self {
        Self::Memory(Arc::default())
    }

    pub(crate) fn in_folder(data: &Path) -> Self {
        Self::Folder(data.join("history"))
    }

    /// Returns an independent copy of a shelf in memory.
    #[cfg(feature = "simulation")]
    pub(crate) fn fork(&self) -> Self {
        match self {
            Self::Memory(files) => Self::Memory(Arc::new(Mutex::new(lock(files).clone()))),
            _ => self.clone(),
        }
    }

    fn start(&self, id: PurgeId, bytes_max: usize) -> Result<(Ticket, Option<Vec<u8>>)> {
        let bytes = match self {
            Self::Memory(files) => lock(files)
                .get(&id)
                .map(|it| it[..it.len().min(bytes_max)].to_vec()),
            Self::Folder(folder) => {
                unless_missing(File::open(folder.join(id.to_string())).and_then(|file| {
                    let mut bytes = Vec::new();
                    file.take(bytes_max as u64)
                        .read_to_end(&mut bytes)
                        .map(|_| bytes)
                }))?
            }
            Self::Database(store) => {
                let (ticket, bytes) = store.history(id, bytes_max)?;
                return Ok((Ticket(ticket), bytes));
            }
        };
        Ok((Ticket::default(), bytes))
    }

    pub(crate) fn head(&self, id: PurgeId) -> Result<(Ticket, Option<Head>)> {
        let (ticket, bytes) = self.start(id, HEAD_BYTES_MAX)?;
        Ok((
            ticket,
            bytes
                .map(|it| Head::split(&it).map(|it| it.0))
                .transpose()?,
        ))
    }

    pub(crate) fn read(&self, id: PurgeId) -> Result<Option<Vec<u8>>> {
        Ok(self.start(id, usize::MAX)?.1)
    }

    /// Returns `false` if another relay has written the history, or purged its document, since `ticket` was read.
    pub(crate) fn write(&self, name: &DocumentName, ticket: Ticket, bytes: &[u8]) -> Result<bool> {
        let id = PurgeId::of(name);
        match self {
            Self::Memory(files) => drop(lock(files).insert(id, bytes.to_vec())),
            Self::Folder(folder) => replace(folder, &id.to_string(), bytes)?,
            Self::Database(store) => return Ok(store.put_history(name, ticket.0, bytes)?),
        }
        Ok(true)
    }

    pub(crate) fn remove(&self, id: PurgeId) -> Result<()> {
        match self {
            Self::Memory(files) => drop(lock(files).remove(&id)),
            Self::Folder(folder) => {
                let unfinished = files::unfinished(&folder.join(id.to_string()));
                let unfinished = unless_missing(fs::remove_file(unfinished))?;
                if unless_missing(fs::remove_file(folder.join(id.to_string())))?
                    .or(unfinished)
                    .is_some()
                {
                    sync_folder(folder)?;
                }
            }
            Self::Database(store) => store.delete_history(id)?,
        }
        Ok(())
    }

    /// Returns the IDs of all documents with a history.
    pub(crate) fn ids(&self) -> Result<Vec<PurgeId>> {
        match self {
            Self::Memory(files) => Ok(lock(files).keys().copied().collect()),
            Self::Folder(folder) => {
                let mut ids = Vec::new();
                for entry in unless_missing(fs::read_dir(folder))?.into_iter().flatten() {
                    let name = entry?.file_name();
                    let id = name
                        .to_str()
                        .filter(|it| it.len() == 32)
                        .and_then(|it| u128::from_str_radix(it, 16).ok());
                    ids.extend(id.map(|it| PurgeId(it.to_be_bytes())));
                }
                ids.sort_unstable();
                Ok(ids)
            }
            Self::Database(store) if !store.history_table()?.1 => Ok(Vec::new()),
            Self::Database(store) => {
                Ok(store.history_names(&[])?.iter().map(PurgeId::of).collect())
            }
        }
    }

    /// Returns the size of all histories. In a folder, it is O(histories).
    pub(crate) fn stored_bytes(&self) -> Result<u64> {
        match self {
            Self::Memory(files) => Ok(lock(files).values().map(|it| it.len() as u64).sum()),
            Self::Folder(folder) => {
                let mut bytes = 0;
                for id in self.ids()? {
                    let file = unless_missing(fs::metadata(folder.join(id.to_string())))?;
                    bytes += file.map_or(0, |it| it.len());
                }
                Ok(bytes)
            }
            Self::Database(store) => Ok(store.history_bytes()?),
        }
    }

    /// Returns the rules of the relays that are running on a shared database.
    pub(super) fn rules_of_relays(&self) -> Result<Vec<Rules>> {
        match self {
            Self::Database(store) => Ok(siblings::read(store)?),
            Self::Memory(_) | Self::Folder(_) => Ok(Vec::new()),
        }
    }

    /// Returns the documents that have a history although they are under none of the `prefixes`.
    pub(super) fn outside(&self, prefixes: &[&str]) -> Result<Vec<DocumentName>> {
        let is_covered = |name: &str| prefixes.iter().any(|it| name.starts_with(it));
        match self {
            Self::Database(store) if store.history_table()?.1 => {
                return Ok(store.history_names(prefixes)?);
            }
            Self::Folder(folder) => {
                let earlier = fs::read(folder.join(PREFIXES_FILE)).ok();
                let earlier =
                    earlier.and_then(|it| serde_json::from_slice::<Vec<String>>(&it).ok());
                if earlier.is_some_and(|all| all.iter().all(|it| is_covered(it))) {
                    return Ok(Vec::new());
                }
            }
            Self::Memory(_) | Self::Database(_) => {}
        }
        let mut names = Vec::new();
        for id in self.ids()? {
            match self.head(id) {
                Ok((_, head)) => {
                    names.extend(head.map(|it| it.name).filter(|it| !is_covered(it.as_str())));
                }
                Err(error) if error.is_unreadable() => {
                    tracing::error!(%id, %error, "cannot read a history");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(names)
    }

    /// Records that every history lies under `prefixes`, and checks that more can be written.
    pub(super) fn prepare(&self, prefixes: &[&str]) -> Result<()> {
        match self {
            Self::Folder(folder) if !prefixes.is_empty() || folder.exists() => {
                let text = serde_json::to_vec(prefixes).expect("strings serialize to JSON");
                if fs::read(folder.join(PREFIXES_FILE)).ok().as_ref() != Some(&text) {
                    replace(folder, PREFIXES_FILE, &text)?;
                }
                Ok(())
            }
            _ => self.check_rights(prefixes),
        }
    }

    /// Checks that a database can store the histories under `prefixes`.
    pub(crate) fn check_rights(&self, prefixes: &[&str]) -> Result<()> {
        match self {
            Self::Database(store) if !prefixes.is_empty() => match store.history_table()? {
                (true, true) => Ok(()),
                (true, false) => Err(HistoryError::Setup("GRANT the user SELECT, INSERT, UPDATE and DELETE on driftwood.histories".into())),
                (false, _) => Err(HistoryError::Setup("the database has no table for histories; start a relay once as the owner of its tables".into())),
            },
            _ => Ok(()),
        }
    }
}
