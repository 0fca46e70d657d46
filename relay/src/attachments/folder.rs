//! Operations on the attachments folder that `object_store` lacks. That crate does not report free space, does not sync
//! deletions, and hides the temporary files that a killed process leaves. All functions here block.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use driftwood_store::files::is_system_entry;
use driftwood_store::{make_folder, sync_folder};

use super::{AttachmentError, Result};

/// The disk space that attachments must leave free. It is twice the document store's reserve, so that documents stay
/// writable when attachments have filled the disk.
const FREE_BYTES_MIN: u64 = 128 << 20;

#[derive(Clone)]
pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    pub(super) fn create(data: &Path) -> io::Result<Self> {
        let path = data.join("attachments");
        make_folder(&path)?;
        sync_folder(data)?;
        Ok(Self(path))
    }

    /// Checks that `bytes` fit on the disk. Also fails if the folder was deleted, which a write would silently recreate.
    pub(super) fn check_space(&self, bytes: u64) -> Result<()> {
        if fs4::available_space(&self.0)? < bytes.saturating_add(FREE_BYTES_MIN) {
            return Err(AttachmentError::Full);
        }
        Ok(())
    }

    /// The names in a directory; none if it does not exist.
    pub(super) fn entries(
        &self,
        directory: &str,
    ) -> io::Result<impl Iterator<Item = io::Result<std::ffi::OsString>>> {
        let entries = match fs::read_dir(self.0.join(directory)) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => Some(entries?),
        };
        Ok(entries
            .into_iter()
            .flatten()
            .map(|entry| Ok(entry?.file_name())))
    }

    /// Durably deletes a directory, if it exists.
    pub(super) fn remove(&self, directory: &str) -> io::Result<()> {
        let path = self.0.join(directory);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_folder(&path.with_file_name("."))),
        }
    }

    /// Deletes unfinished writes, which `object_store` names `NAME#NUMBER`. No write may be in progress.
    pub(super) fn remove_temporary_files(&self) -> io::Result<()> {
        let mut directories = vec![self.0.clone()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory)? {
                let entry = entry?;
                let name = entry.file_name();
                let suffix = name.to_str().and_then(|name| name.rsplit_once('#'));
                if entry.file_type()?.is_dir() {
                    directories.extend((!is_system_entry(&name)).then(|| entry.path()));
                } else if suffix.is_some_and(|(_, number)| number.parse::<u64>().is_ok()) {
                    fs::remove_file(entry.path())?;
                }
            }
        }
        Ok(())
    }
}
