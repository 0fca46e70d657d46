//! Renames that cannot destroy a file that an editor saves at the same moment.
//!
//! Linux and macOS do this atomically on most file systems. Elsewhere a check precedes a plain rename.

use std::path::Path;
use std::{fs, io};

/// Renames a file, unless the target exists.
pub(crate) fn without_replacing(from: &Path, to: &Path) -> io::Result<()> {
    atomically(from, to, false).unwrap_or_else(|| match fs::symlink_metadata(to) {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(_) => fs::rename(from, to),
    })
}

/// Puts `staged` in the place of `target`, and leaves the displaced content at `staged`.
pub(crate) fn exchange(staged: &Path, target: &Path) -> io::Result<()> {
    atomically(staged, target, true).unwrap_or_else(|| {
        let displaced = staged.with_extension("old");
        if fs::hard_link(target, &displaced).is_err() {
            fs::copy(target, &displaced)?;
        }
        fs::rename(staged, target)?;
        fs::rename(displaced, staged)
    })
}

/// Returns `None` if the file system does not support the operation.
#[cfg(any(target_os = "linux", target_os = "macos"))]
fn atomically(from: &Path, to: &Path, exchange: bool) -> Option<io::Result<()>> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    use rustix::io::Errno;
    let flags = if exchange {
        RenameFlags::EXCHANGE
    } else {
        RenameFlags::NOREPLACE
    };
    match renameat_with(CWD, from, CWD, to, flags) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => None,
        result => Some(result.map_err(Into::into)),
    }
}

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn atomically(_: &Path, _: &Path, _: bool) -> Option<io::Result<()>> {
    None
}
