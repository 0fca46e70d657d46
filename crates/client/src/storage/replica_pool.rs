//! A pool of random replica IDs, each used by one writer at a time.
//!
//! Documents keep every ID that ever wrote to them, so IDs are reused across runs. Each ID is a file that is synced
//! before its first use and locked during use.
//!
//! A copied or restored folder must not reuse its IDs. Each file therefore records its own inode and creation time, and
//! on Linux the boot ID, which also detects a disk rolled back across a reboot. The [sync state](super::sync_state)
//! detects a backup written over the existing files. Only a relay can detect a rollback that includes memory.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use driftwood_crdt::ReplicaId;
use driftwood_store::sync_folder;
use driftwood_sync::family;

use crate::error::{Error, Result};

/// The file extension of a retired ID.
const RETIRED: &str = "retired";

/// Exclusive use of a replica ID, until dropped.
#[derive(Debug)]
pub struct Lease {
    replica: ReplicaId,
    path: PathBuf,
    file: File,
}

impl Lease {
    /// Returns the ID. A document from which a refused commit was set aside is [loaded](super::Transaction::load) under another.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Sets whether the ID returns to the pool when this lease ends, even by a crash. The default is `true`.
    ///
    /// Turn it off while a file outside the data folder refers to changes that are not stored yet. No other writer
    /// can then reuse their dots, so the document's version tells whether they were stored.
    ///
    /// # Errors
    /// If the ID's file cannot be written.
    pub fn set_reusable(&self, reusable: bool) -> Result<()> {
        // To prevent reuse, append a byte. The file's content then differs from its `identity`, so the next attempt to lease the
        // ID retires it.
        identity(&self.file)
            .and_then(|it| self.file.set_len(it.len() as u64 + u64::from(!reusable)))
            .and_then(|()| self.file.sync_all())
            .map_err(Error::io("write", &self.path))
    }

    /// Removes the ID from the pool permanently.
    pub(crate) fn retire(self) -> Result<()> {
        if self.is_retired() {
            return Ok(());
        }
        fs::rename(&self.path, self.path.with_extension(RETIRED))
            .map_err(Error::io("retire the replica ID", &self.path))
    }

    /// Returns whether another transaction has retired the ID.
    pub(crate) fn is_retired(&self) -> bool {
        !self.path.exists()
    }
}

/// Leases the lowest free ID, or creates one.
pub(super) fn lease(folder: &Path) -> io::Result<Lease> {
    for (replica, path) in ids(folder)? {
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Ok(file) => file,
            // Another process has retired this ID since the folder was listed.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        if !try_lock(&file)? || !path.exists() {
            continue;
        }
        let lease = Lease {
            replica,
            path,
            file,
        };
        if io::read_to_string(&lease.file)? == identity(&lease.file)? {
            return Ok(lease);
        }
        lease.retire().map_err(io::Error::other)?;
    }
    make(folder)
}

/// Retires the IDs that match a filter.
pub(super) fn retire(folder: &Path, filter: impl Fn(ReplicaId) -> bool) -> io::Result<()> {
    let ids = ids(folder)?.into_iter();
    for (_, path) in ids.filter(|&(replica, _)| filter(replica)) {
        fs::rename(&path, path.with_extension(RETIRED))?;
    }
    sync_folder(folder)
}

/// Whether any process holds a lease.
pub(super) fn is_any_leased(folder: &Path) -> io::Result<bool> {
    for (_, path) in ids(folder)? {
        if !try_lock(&OpenOptions::new().write(true).open(path)?)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn make(folder: &Path) -> io::Result<Lease> {
    let new = ReplicaId::new(driftwood_net::random());
    let replica = relative(folder)?.map_or(new, |it| family::member(it, new));
    let path = folder.join(replica.to_string());
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .open(&path)?;
    if !try_lock(&file)? {
        // Another process locked the new file between its creation and this lock, so create a different ID.
        return make(folder);
    }
    file.write_all(identity(&file)?.as_bytes())?;
    file.sync_all()?;
    sync_folder(folder)?;
    Ok(Lease {
        replica,
        path,
        file,
    })
}

/// Returns the lowest ID of the pool. A retired one counts, because its changes may still be unsent.
fn relative(folder: &Path) -> io::Result<Option<ReplicaId>> {
    let names = fs::read_dir(folder)?.filter_map(|it| it.ok()?.file_name().into_string().ok());
    let ids = names.filter_map(|it| u64::from_str_radix(it.split('.').next()?, 16).ok());
    Ok(ids.min().map(ReplicaId::new))
}

/// Distinguishes a file from its copies by inode, creation time and boot ID.
pub(super) fn identity(file: &File) -> io::Result<String> {
    let about = file.metadata()?;
    let number = inode(&about);
    // Some file systems do not record a creation time.
    let made = about.created().unwrap_or(UNIX_EPOCH);
    let made = made.duration_since(UNIX_EPOCH).unwrap_or_default();
    // Only Linux has a boot ID. Elsewhere this is empty.
    let start = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    Ok(format!("{number} {} {}\n", made.as_nanos(), start.trim()))
}

#[cfg(unix)]
pub(super) fn inode(metadata: &fs::Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::ino(metadata)
}

#[cfg(not(unix))]
pub(super) fn inode(_: &fs::Metadata) -> u64 {
    0
}

/// Lists the usable IDs in ascending order.
fn ids(folder: &Path) -> io::Result<Vec<(ReplicaId, PathBuf)>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let number = name
            .filter(|name| name.len() == 16)
            .and_then(|name| u64::from_str_radix(name, 16).ok());
        if let Some(number) = number {
            ids.push((ReplicaId::new(number), path));
        }
    }
    ids.sort();
    Ok(ids)
}

fn try_lock(file: &File) -> io::Result<bool> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(false),
        tried => Ok(tried.map(|()| true)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_ids_are_leased_exclusively_and_reused_after_release() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let first = lease(folder.path()).expect("a replica ID can be leased");
        let second = lease(folder.path()).expect("a second replica ID can be leased");
        let (one, two) = (first.replica(), second.replica());
        assert_ne!(one, two);
        drop((first, second));
        let again = lease(folder.path()).expect("a replica ID can be leased");
        assert_eq!(again.replica(), one.min(two));
        assert_eq!(
            ids(folder.path())
                .expect("the stored data can be read")
                .len(),
            2
        );
    }

    #[test]
    fn a_copied_folder_does_not_reuse_the_original_replica_ids() {
        let [folder, copy] =
            [(); 2].map(|()| tempfile::tempdir().expect("a temporary folder can be created"));
        let lease_in = |folder: &Path| lease(folder).expect("a replica ID can be leased").replica();
        let replica = lease_in(folder.path());
        let name = replica.to_string();
        fs::copy(folder.path().join(&name), copy.path().join(&name))
            .expect("the file can be copied");
        assert_ne!(lease_in(copy.path()), replica);
        assert_eq!(lease_in(folder.path()), replica);
    }

    #[test]
    fn an_id_returns_to_the_pool_only_if_it_is_reusable() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        for reusable in [true, false] {
            let first = lease(folder.path())?;
            first.set_reusable(false)?;
            first.set_reusable(reusable)?;
            let replica = first.replica();
            drop(first);
            assert_eq!(lease(folder.path())?.replica() == replica, reusable);
        }
        Ok(())
    }

    #[test]
    fn a_retired_id_is_not_used_again() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let first = lease(folder.path()).expect("a replica ID can be leased");
        let retired = first.replica();
        first.retire().expect("the ID can be retired");
        assert_ne!(
            lease(folder.path())
                .expect("a replica ID can be leased")
                .replica(),
            retired
        );
    }
}
