//! The stored journal of each document.
//!
//! A file holds the output of `Journal::to_bytes`, which has a format version and a checksum, and then its own file name.
//! Documents share replica IDs, so without that name the journal of another document could pass for this one's.
//!
//! A file is read and replaced only under the data folder's lock. It must never have a change that the log lacks: after a
//! crash, a different change could get the same dot.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::mem::take;
use std::path::PathBuf;
use std::sync::Arc;

use driftwood_client_core::journal;
use driftwood_crdt::{Doc, Journal, JournalError};
use driftwood_sync::{DocumentName, PurgeId};

use super::Transaction;
use super::files::{remove_file, write_file};
use crate::error::{Error, Result};

const FOLDER: &str = "journals";

/// Tracks the stored journals that a flush must rewrite.
#[derive(Default)]
pub(crate) struct Rewrites {
    /// The documents with an appended erasure.
    pub(super) erased: BTreeSet<DocumentName>,
    /// The documents whose journal the engine has open and stores itself. The next flush leaves those journals alone.
    pub(crate) open: BTreeSet<DocumentName>,
    /// The journals that a flush could not rewrite.
    pub(crate) failures: Vec<(DocumentName, Error)>,
}

impl Transaction {
    /// Durably deletes a document's journal, with all of its named versions. The document is unchanged. Use this to
    /// stop keeping a journal, or to replace a damaged one. A [`Journal`](crate::Journal) that is open starts again.
    ///
    /// # Errors
    /// If the folder cannot be written.
    pub fn remove_journal(&mut self, name: &DocumentName) -> Result<()> {
        remove_file(&self.journal_path(name))
    }

    /// Returns the bytes of a document's journal, or `None` if it has no journal.
    pub(crate) fn read_journal(&self, name: &DocumentName) -> Result<Option<Vec<u8>>> {
        let path = self.journal_path(name);
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(Error::io("read", &path)),
        }
    }

    /// Decodes the bytes of a journal, and adds the changes of `doc` to it: those in `backlog`, those in the log, and the rest.
    pub(crate) fn load_journal(
        &self,
        name: &DocumentName,
        stored: &[u8],
        backlog: &[Arc<[u8]>],
        doc: &Doc,
    ) -> Result<Journal> {
        let damaged = |reason| Error::JournalDamaged {
            document: name.clone(),
            path: self.journal_path(name),
            reason,
        };
        let own = stored.strip_suffix(file_name(name).as_bytes());
        let journal = match (Journal::from_bytes(own.unwrap_or(stored)), own) {
            (Err(JournalError::FormatTooNew { found, .. }), _) => Err(Error::JournalTooNew {
                document: name.clone(),
                path: self.journal_path(name),
                format: found,
            }),
            (_, None) => Err(damaged(
                "it is incomplete or belongs to another document".to_owned(),
            )),
            (loaded, Some(_)) => loaded.map_err(|cause| damaged(cause.to_string())),
        }?;
        let log = self.records_since(name, journal.version())?;
        let deltas: Vec<&[u8]> = backlog.iter().chain(&log).map(|it| &**it).collect();
        journal::extend(journal, &deltas, doc).map_err(|cause| damaged(cause.to_string()))
    }

    /// Replaces a journal atomically and durably, unless it equals the `stored` bytes. The log must have been flushed.
    pub(crate) fn write_journal(
        &self,
        name: &DocumentName,
        journal: &Journal,
        stored: Option<&[u8]>,
    ) -> Result<()> {
        let bytes = encode(name, journal);
        if stored == Some(&bytes) {
            return Ok(());
        }
        self.write_journal_file(name, &bytes)
    }

    pub(super) fn write_journal_file(&self, name: &DocumentName, bytes: &[u8]) -> Result<()> {
        write_file(&self.journal_path(name), bytes)
    }

    /// Adds the flushed deltas to the journals that cannot wait: those that may hold erased content, and those whose log is about
    /// to be `compacted`. If this fails, the journal catches up when it is next opened.
    pub(super) fn rewrite_journals(&mut self, compacted: &[DocumentName]) {
        let (mut due, open) = (
            take(&mut self.rewrites.erased),
            take(&mut self.rewrites.open),
        );
        due.extend(compacted.iter().cloned());
        for name in due.difference(&open) {
            if let Err(error) = self.rewrite_journal(name) {
                self.rewrites.failures.push((name.clone(), error));
            }
        }
    }

    fn rewrite_journal(&self, name: &DocumentName) -> Result<()> {
        let Some(stored) = self.read_journal(name)? else {
            return Ok(());
        };
        let journal = self.load_journal(name, &stored, &[], &self.read(name)?)?;
        self.write_journal(name, &journal, Some(&stored))
    }

    fn journal_path(&self, name: &DocumentName) -> PathBuf {
        self.storage.folder.join(FOLDER).join(file_name(name))
    }
}

/// Returns the content of a journal's file.
pub(super) fn encode(name: &DocumentName, journal: &Journal) -> Vec<u8> {
    let mut bytes = journal.to_bytes();
    bytes.extend(file_name(name).bytes());
    bytes
}

fn file_name(name: &DocumentName) -> String {
    PurgeId::of(name).to_string()
}
