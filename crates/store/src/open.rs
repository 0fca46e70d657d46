//! Opens a data folder with the backend that wrote it.

use std::path::Path;

use crate::backend::log::LogStore;
#[cfg(feature = "redb")]
use crate::backend::redb::RedbStore;
use crate::base::error::StoreError;
use crate::base::folder::{self, Kind};
use crate::store::{Store, StoreOptions};

/// Opens the store in a folder, creating it if the folder is empty or missing. `kind` defaults to the folder's
/// backend, or [`Kind::Log`] for a new one. A folder of an earlier release gets the current format, which that release refuses.
///
/// # Errors
/// If the folder is locked or unreadable, or holds unrelated files, an unsupported format or another backend.
pub fn open(path: &Path, kind: Option<Kind>) -> Result<Box<dyn Store>, StoreError> {
    open_with(path, kind, &StoreOptions::default())
}

/// Like [`open`], for a caller that only reads. The folder keeps its format, so the release that wrote it can still open it.
///
/// # Errors
/// As [`open`].
pub fn open_to_read(path: &Path, kind: Option<Kind>) -> Result<Box<dyn Store>, StoreError> {
    let options = StoreOptions {
        raises_format: false,
        ..StoreOptions::default()
    };
    open_with(path, kind, &options)
}

fn open_with(
    path: &Path,
    kind: Option<Kind>,
    options: &StoreOptions,
) -> Result<Box<dyn Store>, StoreError> {
    let kind = match (kind, kind_of(path)?) {
        (Some(kind), _) | (None, Some(kind)) => kind,
        (None, None) => Kind::Log,
    };
    let opened: Result<Box<dyn Store>, StoreError> = match kind {
        Kind::Log => LogStore::open_with(path, options).map(|store| Box::new(store) as _),
        #[cfg(not(feature = "redb"))]
        Kind::Redb => Err(StoreError::Engine(
            "this folder needs the `redb` feature of driftwood-store".to_owned(),
        )),
        #[cfg(feature = "redb")]
        Kind::Redb => RedbStore::open_with(path, options).map(|store| Box::new(store) as _),
    };
    opened.map_err(|error| error.in_folder(path))
}

/// Returns a folder's backend, or `None` if the folder is empty or missing.
///
/// # Errors
/// If the folder is unreadable, or holds unrelated files or an unsupported format.
pub fn kind_of(path: &Path) -> Result<Option<Kind>, StoreError> {
    folder::kind_of(path).map_err(|error| error.in_folder(path))
}
