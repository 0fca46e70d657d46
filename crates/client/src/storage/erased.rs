//! Removes erased content from the log's files.
//!
//! A checkpoint only makes the earlier records obsolete. Removing them reads the whole log, so it is done later, for many erasures
//! at once. Until then, `erased/` has an empty marker for each document, named with a hash of the document's name.

use std::fs;
use std::path::PathBuf;

use driftwood_store::{Store as _, make_folder, sync_folder};
use driftwood_sync::{DocumentName, PurgeId};

use super::{Storage, Transaction};
use crate::error::{Error, Result};

const FOLDER: &str = "erased";

impl Storage {
    /// Returns whether the log's files may hold erased content, at the cost of one `stat` call.
    pub(crate) fn has_erased_bytes(&self) -> bool {
        self.folder.join(FOLDER).exists()
    }
}

impl Transaction {
    /// Durably marks a document, before an erasure is appended to it.
    pub(super) fn mark_erased(&self, name: &DocumentName) -> Result<()> {
        let (folder, path) = (self.storage.folder.join(FOLDER), self.erased_path(name));
        // A first download includes past erasures, but not their content.
        if path.exists() || self.version(name).is_ok_and(|it| it.is_empty()) {
            return Ok(());
        }
        make_folder(&folder)
            .and_then(|()| fs::write(&path, ""))
            .and_then(|()| sync_folder(&folder))
            .and_then(|()| sync_folder(&self.storage.folder))
            .map_err(Error::io("write", &path))
    }

    /// Rewrites the log files that have records of the marked documents. A damaged file stays, because no retry could rewrite it.
    pub(crate) fn scrub_erased(&mut self) -> Result<()> {
        if !self.storage.has_erased_bytes() {
            return Ok(());
        }
        let intact = self.documents()?.into_iter().filter(|it| !it.damaged);
        let mut names: Vec<_> = intact.map(|it| it.name).collect();
        names.retain(|it| self.erased_path(it).exists());
        // A crash or a full disk may have prevented the checkpoint that follows an erasure.
        for name in self.store.due().iter().filter(|it| names.contains(it)) {
            self.storage.check(self.store.checkpoint(name))?;
        }
        self.storage.check(self.store.scrub_replaced(&names))?;
        // A revoked copy is marked too, and is no longer among the documents.
        self.storage.check(self.store.scrub())?;
        let folder = self.storage.folder.join(FOLDER);
        fs::remove_dir_all(&folder).map_err(Error::io("delete", &folder))
    }

    fn erased_path(&self, name: &DocumentName) -> PathBuf {
        self.storage
            .folder
            .join(FOLDER)
            .join(PurgeId::of(name).to_string())
    }
}
