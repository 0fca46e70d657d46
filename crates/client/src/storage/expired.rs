//! The copies from which [expired](driftwood_sync::expiry) documents can be recovered, in `expired/` of the data folder.
//!
//! A file holds a snapshot, followed by its own name, which is a hash of the document's name.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::PathBuf;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_store::{make_folder, sync_folder};
use driftwood_sync::expiry::{self, Precaution};
use driftwood_sync::{DocumentName, PurgeId};

use super::Transaction;
use crate::error::{Error, Result};

const FOLDER: &str = "expired";

impl Transaction {
    /// Stores or removes the copy, before `doc` merges a delta that raises the entries in `to`. Returns whether it was stored.
    pub(crate) fn prepare_for_expiry(
        &self,
        name: &DocumentName,
        doc: &Doc,
        to: &VersionVector,
    ) -> Result<bool> {
        match expiry::precaution(doc, to) {
            Some(Precaution::KeepCopy) => self.write_expired(name, doc).map(|()| true),
            Some(Precaution::DropCopy) => self.remove_expired(name).map(|()| false),
            None => Ok(false),
        }
    }

    fn write_expired(&self, name: &DocumentName, doc: &Doc) -> Result<()> {
        let (folder, path) = (self.storage.folder.join(FOLDER), self.expired_path(name));
        let write = || -> io::Result<()> {
            make_folder(&folder)?;
            sync_folder(&self.storage.folder)?;
            let mut file = tempfile::NamedTempFile::new_in(&folder)?;
            file.write_all(&expiry::snapshot(doc))?;
            file.write_all(file_name(name).as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            sync_folder(&folder)
        };
        write().map_err(Error::io("write", &path))
    }

    pub(crate) fn remove_expired(&self, name: &DocumentName) -> Result<()> {
        let path = self.expired_path(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map_err(Error::io("delete", &path)),
        }
    }

    pub(crate) fn read_expired(&self, name: &DocumentName) -> Result<Option<Doc>> {
        let path = self.expired_path(name);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            result => result.map_err(Error::io("read", &path))?,
        };
        let damaged = |cause: &dyn std::fmt::Display| Error::Damaged {
            document: name.clone(),
            reason: format!(
                "its expired copy {} cannot be read: {cause}",
                path.display()
            ),
        };
        let snapshot = bytes.strip_suffix(file_name(name).as_bytes());
        let snapshot =
            snapshot.ok_or_else(|| damaged(&"it is incomplete or belongs to another document"))?;
        let copy = Doc::load(ReplicaId::new(0), snapshot);
        copy.map(Some).map_err(|cause| damaged(&cause))
    }

    /// Lists the documents under a prefix that have a copy. O(documents) if there is any.
    pub(crate) fn expired(&self, prefix: &str) -> Result<Vec<DocumentName>> {
        if !self.storage.folder.join(FOLDER).exists() {
            return Ok(Vec::new());
        }
        let names = self.documents()?.into_iter().map(|it| it.name);
        Ok(names
            .filter(|it| it.as_str().starts_with(prefix) && self.expired_path(it).exists())
            .collect())
    }

    fn expired_path(&self, name: &DocumentName) -> PathBuf {
        self.storage.folder.join(FOLDER).join(file_name(name))
    }
}

fn file_name(name: &DocumentName) -> String {
    PurgeId::of(name).to_string()
}
