//! A document's optional journal, which records its history and named versions.
//!
//! The journal is one record. It is written when a version is named, after an erasure, with each compaction and on
//! close. Changes that it missed in a crash are added as one step.

use driftwood_crdt::{Delta, Doc, Journal, JournalError, VersionVector};

use crate::platform::error::Failure;
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::storage::layout::Key;
use crate::storage::record::{self, Kind, Unreadable};

impl Document {
    /// Begins to keep a journal, with the one that is stored if there is one.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`, `STORAGE_UNAVAILABLE`, `STORAGE_FAILED`: an older one must not be written over.
    pub(crate) async fn open_journal(&self) -> Result<(), Failure> {
        let stored = match self.client.store().filter(|_| self.persistent.get()) {
            Some(store) => store.get(&Key::Journal(self.name.clone())).await?,
            None => None,
        };
        if self.journal.borrow().is_some() {
            return Ok(());
        }
        self.start_journal(stored.as_deref())
    }

    /// Continues a stored journal, or starts a new one.
    pub(crate) fn start_journal(&self, stored: Option<&[u8]>) -> Result<(), Failure> {
        self.commit();
        let mut damaged = None;
        let caught_up = |bytes: &[u8]| -> Result<Journal, Failure> {
            let mut journal = read(bytes)?;
            journal.catch_up(&self.doc.borrow())?;
            Ok(journal)
        };
        let journal = match stored.map(caught_up).transpose() {
            Ok(journal) => journal,
            Err(failure) if failure.code == "FORMAT_TOO_NEW" => return Err(failure),
            Err(failure) => {
                damaged = Some(failure);
                None
            }
        };
        let journal = journal.unwrap_or_else(|| Journal::new(&self.doc.borrow()));
        *self.journal.borrow_mut() = Some(journal);
        if let Some(failure) = damaged {
            self.emit(Event::Storage(failure));
        }
        Ok(())
    }

    /// Records a delta that is already applied.
    pub(crate) fn record_in_journal(&self, delta: &Delta) {
        let mut journal = self.journal.borrow_mut();
        let Some(journal) = journal.as_mut() else {
            return;
        };
        let mut erases = delta.erases();
        match journal.record(delta) {
            Ok(true) => {}
            Ok(false) => return,
            Err(_) => {
                erases = true;
                let doc = self.doc.borrow();
                if journal.catch_up(&doc).is_err() {
                    // The journal cannot catch up, so it restarts from the current state.
                    *journal = Journal::new(&doc);
                }
            }
        }
        // Erased content must not remain in the stored journal.
        if erases {
            self.put_journal_of(journal);
        }
    }

    /// Queues the journal to be stored.
    pub(crate) fn put_journal(&self) {
        if let Some(journal) = self.journal.borrow().as_ref() {
            self.put_journal_of(journal);
        }
    }

    fn put_journal_of(&self, journal: &Journal) {
        if let Some(store) = self.client.store().filter(|_| self.persistent.get()) {
            let bytes = record::encode(Kind::Journal, &journal.to_bytes());
            store.put(Key::Journal(self.name.clone()), bytes);
            store.commit();
        }
    }

    pub(crate) fn with_journal<R>(
        &self,
        act: impl FnOnce(&mut Journal) -> R,
    ) -> Result<R, Failure> {
        self.commit();
        let mut journal = self.journal.borrow_mut();
        let journal = journal.as_mut().ok_or_else(|| {
            Failure::argument("the document was not opened with { journal: true }")
        })?;
        Ok(act(journal))
    }

    pub(crate) fn past(&self, version: &[u8]) -> Result<Doc, Failure> {
        let version = VersionVector::decode(version)?;
        Ok(self.with_journal(|journal| journal.at(&version))??)
    }
}

fn read(bytes: &[u8]) -> Result<Journal, Failure> {
    match record::decode(bytes) {
        Ok((Kind::Journal, payload)) => Ok(Journal::from_bytes(payload)?),
        Err(Unreadable::TooNew) => Err(too_new()),
        _ => Err(damaged()),
    }
}

fn too_new() -> Failure {
    Failure::new(
        "FORMAT_TOO_NEW",
        "a later version of driftwood-sync has stored this journal",
    )
}

pub(crate) fn damaged() -> Failure {
    Failure::new(
        "STORE_CORRUPT",
        "the stored journal is damaged; a new journal was started",
    )
}

impl From<JournalError> for Failure {
    fn from(error: JournalError) -> Self {
        match error {
            JournalError::NotRecorded { .. } => Self::new(
                "NOT_RECORDED",
                "the journal has no such version; pass a version name or a result of doc.version()",
            ),
            JournalError::LongLabel { .. } => Self::new("LIMIT_KEY", error.to_string()),
            JournalError::FormatTooNew { .. } => too_new(),
            _ => damaged(),
        }
    }
}
