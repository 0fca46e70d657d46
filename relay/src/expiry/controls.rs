//! Stores the [`Clock`], and the operator's commands. Every function here blocks.
//!
//! A command leaves a marker that the relay reads before it frees anything, so it works whether or not the relay is running.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};

use super::clock::Clock;
use crate::builds::set_aside::Place;

const CLOCK: &str = "expiry-clock.json";
const PAUSED: &str = "expiry-paused";

/// The message of a command that has carried a pause over to another store.
pub(crate) const PAUSE_KEPT: &str =
    "expiry stays paused; continue with `driftwood-relay expiry resume`";

/// The prefix of a marker's name. The ID of a decommissioned relay follows it.
const FORGET: &str = "expiry-forget-";

pub(crate) struct Controls {
    place: Place,
    /// The clock of [`Place::Memory`].
    clock: Mutex<Option<String>>,
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn set_marker(folder: &Path, name: &str, is_set: bool) -> Result<()> {
    let path = folder.join(name);
    let changed = if is_set {
        File::create(&path).map(drop)
    } else {
        unless_missing(fs::remove_file(&path)).map(drop)
    };
    changed.with_context(|| format!("cannot change {}", path.display()))?;
    Ok(driftwood_store::sync_folder(folder)?)
}

impl Controls {
    pub(crate) fn new(place: Place) -> Self {
        let clock = Mutex::default();
        Self { place, clock }
    }

    pub(crate) fn read_clock(&self) -> Result<Option<String>> {
        Ok(match &self.place {
            Place::Memory => self
                .clock
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone(),
            Place::Folder(folder) => {
                let bytes = unless_missing(fs::read(folder.join(CLOCK))).context(CLOCK)?;
                let text = bytes.as_deref().map(String::from_utf8_lossy);
                text.map(|it| it.trim_start_matches('\u{feff}').to_owned())
            }
            Place::Database(store) => store.expiry_clock()?,
        })
    }

    /// Reads the clock for a command, which does not replace a damaged one.
    pub(crate) fn clock(&self) -> Result<Option<Clock>> {
        let text = self.read_clock()?;
        text.as_deref().map(Clock::parse).transpose().with_context(|| {
            format!(
                "{} is damaged; delete it, or let a running relay replace it, which restarts the retention periods and keeps a pause",
                self.clock_location()
            )
        })
    }

    pub(super) fn clock_location(&self) -> String {
        match &self.place {
            Place::Memory => "the expiry clock".into(),
            Place::Folder(folder) => folder.join(CLOCK).display().to_string(),
            Place::Database(_) => "the row `clock` of the table driftwood.expiry".into(),
        }
    }

    /// Returns `false` if another relay has replaced `old` first.
    pub(crate) fn replace_clock(&self, old: Option<&str>, new: &str) -> Result<bool> {
        match &self.place {
            Place::Memory => {
                *self.clock.lock().unwrap_or_else(PoisonError::into_inner) = Some(new.to_owned());
            }
            Place::Folder(folder) => {
                driftwood_store::files::replace(&folder.join(CLOCK), new.as_bytes())
                    .context(CLOCK)?;
            }
            Place::Database(store) => return Ok(store.replace_expiry_clock(old, new)?),
        }
        Ok(true)
    }

    /// Returns the present epoch of a database, which can be restored while relays run. Any other store has `at_start`.
    pub(super) fn epoch(&self, at_start: u64) -> Result<u64> {
        let Place::Database(store) = &self.place else {
            return Ok(at_start);
        };
        let epoch = store.current_epoch()?;
        epoch.context("the database was emptied, or is being restored")
    }

    pub(crate) fn is_paused(&self) -> Result<bool> {
        Ok(match &self.place {
            Place::Memory => false,
            Place::Folder(folder) => folder.join(PAUSED).try_exists().context(PAUSED)?,
            Place::Database(store) => store.is_expiry_paused()?,
        })
    }

    pub(crate) fn set_paused(&self, is_paused: bool) -> Result<()> {
        match &self.place {
            Place::Memory => Ok(()),
            Place::Folder(folder) => set_marker(folder, PAUSED, is_paused),
            Place::Database(store) => Ok(store.set_expiry_paused(is_paused)?),
        }
    }

    /// Returns whether the operator has asked to forget a peer.
    pub(crate) fn is_forgotten(&self, relay: &str) -> bool {
        matches!(&self.place, Place::Folder(folder) if folder.join(format!("{FORGET}{relay}")).exists())
    }

    /// Makes that request, or removes it once it has been carried out.
    pub(crate) fn set_forgotten(&self, relay: &str, is_forgotten: bool) -> Result<()> {
        match &self.place {
            Place::Folder(folder) => set_marker(folder, &format!("{FORGET}{relay}"), is_forgotten),
            Place::Memory | Place::Database(_) => Ok(()),
        }
    }
}
