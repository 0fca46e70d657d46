//! The data folder: its format file, its lock and its relay ID.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use driftwood_sync::RelayId;
use serde::{Deserialize, Serialize};

use super::error::StoreError;
use super::files::{is_system_entry, replace, sync_folder, unfinished};

/// The name of the file that holds a data folder's format number. It is created first.
pub const FORMAT_FILE: &str = "FORMAT";
const FORMAT_PREFIX: &str = "driftwood-store ";

/// The lock file.
const LOCK: &str = "LOCK";

/// The name of a marker file that exists while a restore or migration is in progress.
const UNFINISHED: &str = "UNFINISHED";

/// The name of the file that holds the relay ID.
const RELAY: &str = "relay-id";

/// The subfolder that holds the log's index. The index can always be rebuilt from the log.
pub(crate) const INDEX: &str = "index";

/// The newest format that this program knows.
pub(crate) const NEWEST: u8 = 9;

/// A storage backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// An append-only log with a sled index.
    Log,
    /// A redb database.
    Redb,
}

impl Kind {
    const ALL: [Self; 2] = [Self::Log, Self::Redb];

    /// The backend's current format number, followed by the earlier ones, which it reads unchanged.
    fn formats(self) -> [u8; 4] {
        match self {
            Self::Log => [8, 6, 4, 2],
            Self::Redb => [9, 7, 5, 3],
        }
    }

    /// The backend's name in settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Redb => "redb",
        }
    }
}

/// Returns the folder's backend, or `None` if the folder is empty or missing.
///
/// # Errors
/// If it holds unrelated files or an unsupported format.
pub(crate) fn kind_of(path: &Path) -> Result<Option<Kind>, StoreError> {
    let foreign = || StoreError::Foreign {
        path: path.to_owned(),
    };
    match read_text(&path.join(FORMAT_FILE)) {
        Ok(mark) => {
            let found = mark.trim().strip_prefix(FORMAT_PREFIX.trim());
            let found = found.map(str::trim).ok_or_else(foreign)?;
            if found == "1" {
                let path = path.to_owned();
                return Err(StoreError::FormatTooOld { path });
            }
            let mut kinds = Kind::ALL.into_iter();
            let kind = kinds.find(|kind| kind.formats().iter().any(|it| found == it.to_string()));
            let too_new = || StoreError::FormatTooNew {
                path: path.to_owned(),
                found: found.to_owned(),
            };
            Ok(Some(kind.ok_or_else(too_new)?))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let entries = match fs::read_dir(path) {
                Ok(entries) => entries,
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            for entry in entries {
                // Ignore the leftovers of an interrupted creation, and an index that sled recreated after the
                // folder was deleted.
                let name = entry?.file_name();
                if name != unfinished(Path::new(FORMAT_FILE))
                    && !is_system_entry(&name)
                    && !(name == INDEX && is_index(&path.join(INDEX)))
                {
                    return Err(foreign());
                }
            }
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads a file that an editor may have saved with a byte order mark.
fn read_text(path: &Path) -> std::io::Result<String> {
    Ok(encoding_rs::UTF_8.decode(&fs::read(path)?).0.into_owned())
}

/// Checks the folder's backend, or initializes an empty or missing folder.
pub(crate) fn make_or_check(path: &Path, kind: Kind) -> Result<(), StoreError> {
    match kind_of(path)? {
        Some(_) if path.join(UNFINISHED).exists() => Err(StoreError::Unfinished {
            path: path.to_owned(),
        }),
        Some(found) if found == kind => Ok(()),
        Some(found) => Err(StoreError::OtherKind {
            path: path.to_owned(),
            found,
            wanted: kind,
        }),
        None => make(path, kind),
    }
}

/// Runs a bulk import into a store that the caller has open. If the import fails or is interrupted, the folder
/// cannot be opened again.
///
/// # Errors
/// If a file operation fails.
pub fn populate<T, E: From<std::io::Error>>(
    path: &Path,
    populate: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    File::create(path.join(UNFINISHED))?;
    sync_folder(path)?;
    let filled = populate()?;
    fs::remove_file(path.join(UNFINISHED))?;
    sync_folder(path)?;
    Ok(filled)
}

/// Whether a folder looks like the index's sled database.
fn is_index(path: &Path) -> bool {
    ["conf", "db"].iter().all(|name| path.join(name).is_file())
}

/// Creates a folder and its missing parents, accessible only to their owner. An existing folder is left unchanged.
///
/// # Errors
/// If a folder cannot be created.
pub fn make_folder(path: &Path) -> std::io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}

/// Writes the format file into an empty folder.
fn make(path: &Path, kind: Kind) -> Result<(), StoreError> {
    make_folder(path)?;
    let left_over = path.join(INDEX);
    if left_over.exists() {
        fs::remove_dir_all(left_over)?;
    }
    write_format(path, kind.formats()[0])
}

fn write_format(path: &Path, format: u8) -> Result<(), StoreError> {
    let line = format!("{FORMAT_PREFIX}{format}\n");
    replace(&path.join(FORMAT_FILE), line.as_bytes())?;
    Ok(())
}

/// Returns the folder's relay ID, generating it on first use. The caller must have the store open.
///
/// # Errors
/// If a file operation fails.
pub fn relay_id(path: &Path) -> std::io::Result<RelayId> {
    if let Some(relay) = read_relay_id(path) {
        return Ok(relay);
    }
    let relay = RelayId(getrandom::u64().map_err(std::io::Error::other)?);
    write_relay_id(path, relay)?;
    Ok(relay)
}

/// Copies the relay ID to another folder. The ID must be kept, because peer relays wait for that ID to confirm document purges.
///
/// # Errors
/// If a file operation fails.
pub fn copy_relay_id(from: &Path, to: &Path) -> std::io::Result<()> {
    read_relay_id(from).map_or(Ok(()), |relay| write_relay_id(to, relay))
}

fn read_relay_id(path: &Path) -> Option<RelayId> {
    let text = read_text(&path.join(RELAY)).ok()?;
    u64::from_str_radix(text.trim(), 16).ok().map(RelayId)
}

fn write_relay_id(path: &Path, relay: RelayId) -> std::io::Result<()> {
    replace(&path.join(RELAY), format!("{relay}\n").as_bytes()).map(drop)
}

/// An exclusive lock on a data folder.
pub(crate) struct FolderLock {
    folder: PathBuf,
    file: File,
    /// Whether the file system's link count shows that an open file was deleted.
    reports_deletion: bool,
}

impl FolderLock {
    /// Durably gives the folder the current format, so that earlier releases refuse it instead of taking new deltas for damage.
    pub(crate) fn raise_format(&self, kind: Kind) -> Result<(), StoreError> {
        let (line, format) = (
            read_text(&self.folder.join(FORMAT_FILE))?,
            kind.formats()[0],
        );
        let found = line.trim().trim_start_matches(FORMAT_PREFIX.trim());
        if !found.trim().parse().is_ok_and(|it: u8| it >= format) {
            write_format(&self.folder, format)?;
        }
        Ok(())
    }

    /// Checks that the folder still exists. Writes to open files would succeed even after its deletion.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        let there = fs::metadata(self.folder.join(LOCK));
        let gone = |error: std::io::Error| {
            matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
        };
        // Check the open lock file as well as its path, because a new folder may have replaced the deleted one.
        if there.is_err_and(gone) || (self.reports_deletion && is_deleted(&self.file)) {
            return Err(StoreError::Gone {
                path: self.folder.clone(),
            });
        }
        Ok(())
    }
}

/// Returns the free disk space. For a deleted folder it returns `u64::MAX`, so that the next flush reports the deletion instead
/// of a full disk.
pub(crate) fn available_bytes(folder: &Path) -> std::io::Result<u64> {
    match fs4::available_space(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(u64::MAX),
        available => available,
    }
}

#[cfg(unix)]
fn is_deleted(file: &File) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    file.metadata().is_ok_and(|meta| meta.nlink() == 0)
}

/// Always `false`, because an open file cannot be deleted on non-Unix platforms.
#[cfg(not(unix))]
fn is_deleted(_: &File) -> bool {
    false
}

/// Locks a folder until the result is dropped.
pub(crate) fn lock(path: &Path, wait: Duration) -> Result<FolderLock, StoreError> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join(LOCK))?;
    let give_up = Instant::now() + wait;
    while let Err(error) = file.try_lock() {
        if let TryLockError::Error(error) = error {
            return Err(error.into());
        }
        // The lock of a process that was killed can outlive it for a moment.
        if Instant::now() >= give_up {
            return Err(StoreError::InUse {
                path: path.to_owned(),
            });
        }
        thread::sleep(Duration::from_millis(25));
    }
    Ok(FolderLock {
        folder: path.to_owned(),
        reports_deletion: !is_deleted(&file),
        file,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_with_only_system_files_counts_as_empty() -> Result<(), StoreError> {
        for kind in [
            Kind::Log,
            #[cfg(feature = "redb")]
            Kind::Redb,
        ] {
            let folder = tempfile::tempdir()?;
            let path = folder.path();
            fs::create_dir(path.join("lost+found"))?;
            fs::write(path.join("thesis.txt"), "")?;
            assert!(matches!(kind_of(path), Err(StoreError::Foreign { .. })));
            fs::rename(path.join("thesis.txt"), path.join(".DS_Store"))?;
            drop(crate::open::open(path, Some(kind))?);
            assert_eq!(crate::open::open(path, None)?.documents()?, []);
            assert!(path.join("lost+found").is_dir());
        }
        Ok(())
    }

    #[test]
    fn folder_with_an_unfinished_import_is_refused() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path();
        make_or_check(path, Kind::Log).expect("created");
        populate(path, || Ok::<_, StoreError>(())).expect("imported");
        make_or_check(path, Kind::Log).expect("the import finished");
        populate(path, || Err::<(), _>(StoreError::Full)).expect_err("disk full");
        let refused = make_or_check(path, Kind::Log);
        assert!(matches!(refused, Err(StoreError::Unfinished { .. })));
    }
}
