//! Keeps the local copies of encrypted documents from programs that would upload them as they are.
//!
//! The first such copy creates `plain/FORMAT`. From then on, a copy with a reserved name counts as encrypted
//! unless `plain/` has an empty marker for it, which is named with a hash of the document's name. A lost marker
//! therefore reveals nothing, and an encrypted copy costs no extra write.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use driftwood_store::{Store as _, make_folder, sync_folder};
use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, PurgeId};

use super::Transaction;
use crate::error::{Error, Result};

const FOLDER: &str = "plain";
const FORMAT: &str = "driftwood client plain documents 1\n";

impl Transaction {
    /// Returns whether a name stands for an encrypted document: it contains `.e2ee/`, and no plain prefix covers it.
    pub fn is_encrypted_name(&self, name: &str) -> bool {
        !self.storage.coverage.is_plain(name)
    }

    /// Checks that [`append`](Self::append) accepts a name. That matters only if the name contains `.e2ee/`.
    ///
    /// # Errors
    /// `KEY_MISSING` for a new document that has neither a [plain prefix](super::Storage::with_plain_prefix) nor a vault, and for
    /// an encrypted copy under a plain prefix. Only [`Repo::storage`](crate::Repo::storage) has vaults.
    /// `DECRYPTION_FAILED` for a plain copy in the scope of a vault.
    pub fn check_name(&self, name: &DocumentName) -> Result<()> {
        let coverage = &self.storage.coverage;
        if coverage.is_encrypted(name)
            && !coverage.is_in_scope(name.as_str())
            && !self.has_copy(name)?
        {
            return Err(Error::no_vault(name.as_str()));
        }
        self.check_encryption(name)
    }

    /// Fails if a plain prefix covers an encrypted copy, or a vault covers a plain one, whose content a relay could have forged.
    /// Every read and write of a document passes here.
    pub(super) fn check_encryption(&self, name: &DocumentName) -> Result<()> {
        if !is_reserved(name.as_str()) {
            return Ok(());
        }
        let coverage = &self.storage.coverage;
        let is_plain = exists(&self.marker_path(name))? || !exists(&self.format_path())?;
        if is_plain && coverage.is_in_scope(name.as_str()) && self.has_copy(name)? {
            return Err(Error::stored_as_plain(name));
        }
        if !is_plain && !coverage.is_encrypted(name) && self.has_copy(name)? {
            return Err(Error::stored_as_encrypted(name));
        }
        Ok(())
    }

    /// Durably records whether a document is encrypted, before a delta is appended. Without a vault or a plain prefix, a copy
    /// stays what it is.
    pub(super) fn record_encryption(&self, name: &DocumentName) -> Result<()> {
        if !is_reserved(name.as_str()) {
            return Ok(());
        }
        self.check_name(name)?;
        let coverage = &self.storage.coverage;
        if !coverage.is_encrypted(name) {
            return self.create(&self.marker_path(name), "");
        }
        if !coverage.is_in_scope(name.as_str()) {
            return Ok(());
        }
        self.storage.store_key_history()?;
        if !exists(&self.format_path())? {
            for stored in self.documents()? {
                if is_reserved(stored.name.as_str()) {
                    self.create(&self.marker_path(&stored.name), "")?;
                }
            }
            self.create(&self.format_path(), FORMAT)?;
        }
        self.remove_plain_marker(name)
    }

    pub(super) fn remove_plain_marker(&self, name: &DocumentName) -> Result<()> {
        let path = self.marker_path(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result
                .and_then(|()| sync_folder(&self.storage.folder.join(FOLDER)))
                .map_err(Error::io("delete", &path)),
        }
    }

    fn has_copy(&self, name: &DocumentName) -> Result<bool> {
        let version = self.storage.check(self.store.version(name))?;
        Ok(version.is_some_and(|it| !it.is_empty()))
    }

    fn create(&self, path: &Path, content: &str) -> Result<()> {
        if exists(path)? {
            return Ok(());
        }
        let folder = self.storage.folder.join(FOLDER);
        make_folder(&folder)
            .and_then(|()| sync_folder(&self.storage.folder))
            .and_then(|()| fs::write(path, content))
            .and_then(|()| sync_folder(&folder))
            .map_err(Error::io("write", path))
    }

    fn format_path(&self) -> PathBuf {
        self.storage.folder.join(FOLDER).join("FORMAT")
    }

    fn marker_path(&self, name: &DocumentName) -> PathBuf {
        self.storage
            .folder
            .join(FOLDER)
            .join(PurgeId::of(name).to_string())
    }
}

fn exists(path: &Path) -> Result<bool> {
    path.try_exists().map_err(Error::io("read", path))
}
