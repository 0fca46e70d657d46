//! Opens and syncs the sled database in a data folder.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use crate::base::error::StoreError;
use crate::base::files::open_to_sync;
use crate::base::folder::{self, sync_folder, Kind};
use crate::base::seal::{seal, unseal};

const ENGINE: &str = "log";
const TIDE: &str = "TIDE";

/// The size of sled's page cache, reduced from sled's default of a gigabyte.
const CACHE_BYTES: u64 = 64 << 20;

/// A data folder with an open sled database.
pub(super) struct Folder {
    pub(super) engine: sled::Db,
    path: PathBuf,
    /// A separate handle for fsync. On Linux, sled's `flush` starts the writeback but does not sync the file.
    file: File,
    /// A file with the number of records that were durable at the last sync. The file itself is never synced, so the number is
    /// a lower bound. It reveals lost records: sled silently drops everything after a corrupt byte in its log.
    watermark: File,
}

impl Folder {
    /// Checks the folder's format, initializes an empty or missing folder, and opens sled.
    pub(super) fn open(path: &Path, lock_wait: Duration) -> Result<Self, StoreError> {
        folder::make_or_check(path, Kind::Sled)?;
        let engine_path = path.join(ENGINE);
        let engine = open_engine(path, &engine_path, lock_wait)?;
        let file = open_to_sync(&engine_path.join("db"))?;
        file.sync_all()?;
        let watermark = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join(TIDE))?;
        sync_folder(&engine_path)?;
        sync_folder(path)?;
        Ok(Self {
            engine,
            path: path.to_owned(),
            file,
            watermark,
        })
    }

    /// Makes all earlier writes durable.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.engine.flush().map_err(engine_error)?;
        self.file.sync_all()?;
        Ok(())
    }

    /// Records the number of durable records.
    pub(super) fn set_watermark(&self, records: u64) -> Result<(), StoreError> {
        let mut watermark = &self.watermark;
        watermark.rewind()?;
        watermark.write_all(&seal(TIDE.as_bytes(), &records.to_le_bytes()))?;
        Ok(())
    }

    /// Returns a lower bound on the number of durable records.
    pub(super) fn watermark(&self) -> Result<u64, StoreError> {
        let mut bytes = Vec::new();
        let mut watermark = &self.watermark;
        watermark.rewind()?;
        watermark.read_to_end(&mut bytes)?;
        let records = unseal(TIDE.as_bytes(), &bytes).ok();
        let records = records
            .and_then(|body| body.try_into().ok())
            .map(u64::from_le_bytes);
        if records.is_none() && !bytes.is_empty() {
            tracing::warn!("the file {TIDE} is damaged; recreating it");
        }
        Ok(records.unwrap_or(0))
    }

    /// Builds a [`StoreError::Damaged`] for this folder.
    pub(super) fn damaged(&self, reason: String) -> StoreError {
        StoreError::Damaged {
            path: self.path.clone(),
            reason,
        }
    }

    /// The free disk space, in bytes.
    pub(super) fn available_bytes(&self) -> Result<u64, StoreError> {
        Ok(fs4::available_space(&self.path)?)
    }
}

/// Converts a sled error.
pub(super) fn engine_error(error: sled::Error) -> StoreError {
    match error {
        sled::Error::Io(error) => StoreError::Io(error),
        other => StoreError::Engine(other.to_string()),
    }
}

fn open_engine(
    path: &Path,
    engine_path: &Path,
    lock_wait: Duration,
) -> Result<sled::Db, StoreError> {
    let give_up = Instant::now() + lock_wait;
    loop {
        // sled asserts on the contents of its files, so corruption can cause a panic.
        let opened = std::panic::catch_unwind(|| {
            sled::Config::new()
                .path(engine_path)
                .cache_capacity(CACHE_BYTES)
                .open()
        });
        let damaged = |reason: String| StoreError::Damaged {
            path: path.to_owned(),
            reason,
        };
        match opened {
            Ok(Ok(engine)) => return Ok(engine),
            Ok(Err(sled::Error::Io(error))) if is_lock_error(&error) => {
                // The lock of a process that was killed can outlive it for a moment.
                if Instant::now() >= give_up {
                    return Err(StoreError::InUse {
                        path: path.to_owned(),
                    });
                }
                thread::sleep(Duration::from_millis(25));
            }
            Ok(Err(sled::Error::Io(error))) => return Err(StoreError::Io(error)),
            Ok(Err(error)) => return Err(damaged(error.to_string())),
            Err(_panic) => return Err(damaged("the storage engine cannot read its files".into())),
        }
    }
}

/// sled reports a lock failure as an error of kind `Other`, so only the message identifies it.
fn is_lock_error(error: &io::Error) -> bool {
    error.kind() == ErrorKind::WouldBlock || error.to_string().contains("could not acquire lock")
}
