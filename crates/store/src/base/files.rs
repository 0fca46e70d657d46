//! File system helpers that hide differences between platforms.

use std::fs::File;
use std::io;
use std::path::Path;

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
