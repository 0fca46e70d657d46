//! Opens a data folder with the backend that wrote it.

use std::path::Path;

use crate::backend::log::LogStore;
#[cfg(feature = "redb")]
use crate::backend::redb::RedbStore;
#[cfg(feature = "legacy-sled")]
use crate::backend::sled::SledStore;
use crate::base::error::StoreError;
use crate::base::folder::{self, Kind};
use crate::store::Store;

/// Opens the store in a folder, creating it if the folder is empty or missing. `kind` defaults to the folder's
/// backend, or [`Kind::Log`] for a new one.
///
/// # Errors
/// If the folder is locked or unreadable, or holds unrelated files, a newer format or another backend.
pub fn open(path: &Path, kind: Option<Kind>) -> Result<Box<dyn Store>, StoreError> {
    let kind = match (kind, kind_of(path)?) {
        (Some(kind), _) | (None, Some(kind)) => kind,
        (None, None) => Kind::Log,
    };
    if kind == Kind::Sled {
        return Err(StoreError::OtherKind {
            path: path.to_owned(),
            found: kind,
            wanted: Kind::Log,
        });
    }
    open_any(path, kind)
}

/// Opens an existing store of any backend, including the legacy one. Returns `None` if the folder is empty or
/// missing.
///
/// # Errors
/// As [`open`].
pub fn open_existing(path: &Path) -> Result<Option<Box<dyn Store>>, StoreError> {
    let kind = kind_of(path)?;
    kind.map(|kind| open_any(path, kind)).transpose()
}

/// Returns a folder's backend, or `None` if the folder is empty or missing.
///
/// # Errors
/// If the folder is unreadable, or holds unrelated files or a newer format.
pub fn kind_of(path: &Path) -> Result<Option<Kind>, StoreError> {
    folder::kind_of(path).map_err(|error| error.in_folder(path))
}

fn open_any(path: &Path, kind: Kind) -> Result<Box<dyn Store>, StoreError> {
    let opened: Result<Box<dyn Store>, StoreError> = match kind {
        #[cfg(not(feature = "legacy-sled"))]
        Kind::Sled => Err(missing_feature("legacy-sled")),
        #[cfg(feature = "legacy-sled")]
        Kind::Sled => SledStore::open(path).map(|store| Box::new(store) as _),
        Kind::Log => LogStore::open(path).map(|store| Box::new(store) as _),
        #[cfg(not(feature = "redb"))]
        Kind::Redb => Err(missing_feature("redb")),
        #[cfg(feature = "redb")]
        Kind::Redb => RedbStore::open(path).map(|store| Box::new(store) as _),
    };
    opened.map_err(|error| error.in_folder(path))
}

#[cfg(not(all(feature = "redb", feature = "legacy-sled")))]
fn missing_feature(feature: &str) -> StoreError {
    StoreError::Engine(format!(
        "this folder needs the `{feature}` feature of driftwood-store"
    ))
}
