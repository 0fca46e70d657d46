//! Reads and atomically replaces the files of a data folder's subfolders. A writer must hold the data folder's lock.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::Reader;
use driftwood_store::files::replace_through;
use driftwood_store::{make_folder, sync_folder};

use crate::error::{Error, Result};

/// The extension of a file that is being written. The name is fixed so that a file left by a crash is replaced or removed.
const PARTIAL: &str = "partial";

/// Decodes the start of a file, unless it is missing.
pub(super) fn read_file<T>(
    path: &Path,
    bytes_max: u64,
    decode: impl FnOnce(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Option<T>> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|it| it.take(bytes_max).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read
            .and_then(|_| {
                let decoded = decode(&mut Reader::new(&bytes)).map(Some);
                decoded.map_err(|cause| io::Error::new(ErrorKind::InvalidData, cause))
            })
            .map_err(Error::io("read", path)),
    }
}

/// Replaces a file atomically and durably.
pub(super) fn write_file(path: &Path, bytes: &[u8]) -> Result<()> {
    let write = || -> io::Result<()> {
        let folder = path.parent().ok_or(ErrorKind::NotFound)?;
        if !path.exists() {
            make_folder(folder)?;
            folder.parent().map_or(Ok(()), sync_folder)?;
        }
        replace_through(path.with_extension(PARTIAL), path, bytes).map(drop)
    };
    write().map_err(Error::io("write", path))
}

/// Durably removes a file, if it exists.
pub(super) fn remove_file(path: &Path) -> Result<()> {
    for file in [&path.with_extension(PARTIAL), path] {
        match fs::remove_file(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed
                .and_then(|()| path.parent().map_or(Ok(()), sync_folder))
                .map_err(Error::io("remove", file))?,
        }
    }
    Ok(())
}
