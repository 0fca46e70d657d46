//! File system helpers that hide differences between platforms.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tempfile::{NamedTempFile, TempPath};

/// Whether the file system or a file manager creates this directory entry by itself. A folder with only such entries,
/// like the root of a new volume, counts as empty.
pub fn is_system_entry(name: &std::ffi::OsStr) -> bool {
    [
        "lost+found",
        ".snapshot",
        ".zfs",
        ".DS_Store",
        ".fseventsd",
        ".Spotlight-V100",
        ".Trashes",
        "System Volume Information",
        "$RECYCLE.BIN",
        "desktop.ini",
        "Thumbs.db",
    ]
    .iter()
    .any(|entry| name == *entry)
}

/// Creates a file that only its owner can read.
///
/// # Errors
/// If the file exists or cannot be created.
pub fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path)
}

/// Replaces a file atomically and durably, and returns it open for appending. The caller must be the file's only writer.
///
/// # Errors
/// If a file operation fails. The file then has its old content or the new one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<File> {
    replace_through(unfinished(path), path, bytes)
}

/// Like [`replace`], with another name for the file while it is being written.
///
/// # Errors
/// As [`replace`].
pub fn replace_through(new: PathBuf, path: &Path, bytes: &[u8]) -> io::Result<File> {
    replace_with((new, path), bytes, |it| File::create_new(it))
}

/// Like [`replace`], for a file that only its owner can read.
///
/// # Errors
/// As [`replace`].
pub fn replace_private(path: &Path, bytes: &[u8]) -> io::Result<File> {
    replace_with((unfinished(path), path), bytes, create_private)
}

/// The name of a file while it is being [replaced](replace). It is fixed, so that crashes leave at most one such file.
pub fn unfinished(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

fn replace_with(
    (new, path): (PathBuf, &Path),
    bytes: &[u8],
    create: fn(&Path) -> io::Result<File>,
) -> io::Result<File> {
    let _reported_by_create = fs::remove_file(&new);
    let mut file = NamedTempFile::from_parts(create(&new)?, TempPath::try_from_path(new)?);
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    let file = file.persist(path)?;
    sync_folder(&path.with_file_name("."))?;
    Ok(file)
}

/// Makes changes to a directory's entries durable.
///
/// # Errors
/// If a file operation fails.
pub fn sync_folder(path: &Path) -> std::io::Result<()> {
    // Only Unix can open a directory. Other platforms make directory entries durable without a sync.
    if cfg!(unix) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}

/// Opens a file in order to fsync another handle's writes. Windows requires write access for that.
///
/// # Errors
/// As [`File::open`].
pub fn open_to_sync(path: &Path) -> io::Result<File> {
    File::options().write(true).open(path)
}

/// Whether the error means that the process or system ran out of file descriptors.
#[cfg(unix)]
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let code = error.raw_os_error();
    [Errno::MFILE, Errno::NFILE]
        .map(|it| Some(it.raw_os_error()))
        .contains(&code)
}

#[cfg(not(unix))]
pub(crate) fn is_out_of_descriptors(_: &io::Error) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_a_file_removes_the_leftover_of_a_crash() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("list.json");
        replace(&path, b"old")?;
        fs::write(unfinished(&path), "half of something longer")?;
        replace_private(&path, b"new")?;
        assert_eq!(fs::read(&path)?, b"new");
        assert_eq!(fs::read_dir(&folder)?.count(), 1);
        Ok(())
    }

    #[test]
    fn failed_replacement_leaves_no_file() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("list.json");
        fs::create_dir(&path)?;
        replace(&path, b"new").expect_err("a folder is in the way");
        assert!(!unfinished(&path).exists());
        Ok(())
    }
}
