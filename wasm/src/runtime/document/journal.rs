//! A document's optional journal, which records its history and named versions.
//!
//! The journal is one record. It is written when a version is named, after an erasure, with each compaction and on
//! close. Changes that it missed in a crash are added as one step.

use driftwood_client_core::journal::{self, RevertError};
use driftwood_crdt::{Delta, Doc, Journal, JournalError, VersionVector};

use crate::platform::error::Failure;
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::storage::layout::Key;
use crate::storage::record::{self, Kind, Unreadable};

impl Document {
    /// Enables the journal. If one is stored, it is continued.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`, `STORAGE_UNAVAILABLE` or `STORAGE_FAILED`. The journal then stays disabled, so that it cannot overwrite
    /// the stored one.
    pub(crate) async fn open_journal(&self) -> Result<(), Failure> {
        let stored = match self
            .client
            .storage
            .store()
            .filter(|_| self.persistent.get())
        {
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
        let (payload, failure) = match stored.map(record::decode) {
            None => (None, None),
            Some(Ok((Kind::Journal, payload))) => (Some(payload), None),
            Some(Err(Unreadable::TooNew)) => return Err(too_new()),
            Some(_) => (None, Some(damaged())),
        };
        let (journal, error) = journal::resume(payload, &self.doc.borrow())?;
        *self.journal.borrow_mut() = Some(journal);
        if let Some(failure) = failure.or(error.map(Failure::from)) {
            self.emit(Event::Storage(failure));
        }
        Ok(())
    }

    /// Records a delta that is already applied.
    pub(crate) fn record_in_journal(&self, delta: &Delta) {
        if let Some(journal) = self.journal.borrow_mut().as_mut() {
            let must_store = journal::record(journal, delta, &self.doc.borrow());
            if must_store {
                self.put_journal_of(journal);
            }
        }
    }

    /// Queues the journal to be stored.
    pub(crate) fn put_journal(&self) {
        if let Some(journal) = self.journal.borrow().as_ref() {
            self.put_journal_of(journal);
        }
    }

    fn put_journal_of(&self, journal: &Journal) {
        if let Some(store) = self
            .client
            .storage
            .store()
            .filter(|_| self.persistent.get())
        {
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

fn too_new() -> Failure {
    Failure::new(
        "FORMAT_TOO_NEW",
        "a later version of driftwood-sync has stored this journal",
    )
}

fn damaged() -> Failure {
    Failure::new(
        "STORE_CORRUPT",
        "the stored journal is damaged; a new journal was started",
    )
}

impl From<RevertError> for Failure {
    fn from(error: RevertError) -> Self {
        match error {
            RevertError::Edit(error) => error.into(),
            RevertError::Load(error) => Self::new(
                "INTERNAL",
                format!("nothing was reverted, because the document could not be copied: {error}"),
            ),
            RevertError::Merge(error) => Self::new("INTERNAL", error.to_string()),
        }
    }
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
