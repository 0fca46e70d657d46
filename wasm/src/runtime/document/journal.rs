//! A document's optional journal, which records its history and named versions.
//!
//! The journal is one record. It is written when it is started, when a version is named, after an erasure, with each compaction
//! and on close. Changes that it lacks are still among the document's records, so they are added when the journal is opened.
//! A tab that has not opened the journal adds them before it compacts those records.

use driftwood_client_core::code;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::journal::{self, RevertError};
use driftwood_client_core::storage::backend::Range;
use driftwood_client_core::storage::compaction::deltas;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::layout::JOURNALS;
use driftwood_client_core::storage::loading::Records;
use driftwood_client_core::storage::record::{Kind, Unreadable};
use driftwood_client_core::storage::view::View;
use driftwood_crdt::{Delta, Doc, Journal, JournalError, VersionVector};
use js_sys::Uint8Array;

use crate::net::tabs::{JournalChange, Notice};
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::document::Document;
use crate::runtime::document::sink::Event;

impl Document {
    /// Enables the journal. If one is stored, it is continued.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`, `STORAGE_UNAVAILABLE` or `STORAGE_FAILED`. The journal then stays disabled, so that it cannot overwrite
    /// the stored one.
    pub(crate) async fn open_journal(&self) -> Result<(), Failure> {
        let (mut stored, mut records) = (None, Records::new());
        let store = self.client.store();
        if let Some(store) = store.filter(|_| self.is_persistent() && !self.has_journal()) {
            // The read must see the changes that have arrived since the document was opened.
            if store.failure().is_none() {
                store.commit_now();
            }
            let id = store.copy_of(&self.name);
            let query = |view: &View<'_>| {
                let journal = view.row(id.row(JOURNALS)).map(|it| it.bytes().into_owned());
                (journal, StoredCopy::read(view, &id).records)
            };
            (stored, records) = store.database().read(query).await?;
        }
        if self.has_journal() {
            return Ok(());
        }
        self.start_journal(stored.as_deref(), None, &records)?;
        if stored.is_none() && self.is_open() {
            // Only a stored journal tells other tabs and later sessions to keep the history.
            self.put_journal();
        }
        Ok(())
    }

    fn has_journal(&self) -> bool {
        self.journal.borrow().is_some()
    }

    /// Whether storage has a journal that this tab has not opened.
    pub(crate) async fn has_closed_journal(&self) -> bool {
        let read = async {
            let store = self.client.store();
            let store = store.filter(|_| !self.has_journal())?;
            let range = Range::only(store.copy_of(&self.name).row(JOURNALS));
            let query = |view: &View<'_>| view.keys(range.clone()).next().map(drop);
            store.database().read(query).await.ok()?
        };
        read.await.is_some()
    }

    /// Continues a stored journal with the deltas among the document's `records`, or starts a new one. It keeps the
    /// versions of `own`, the journal from before the document merged those records.
    pub(crate) fn start_journal(
        &self,
        stored: Option<&[u8]>,
        own: Option<Journal>,
        records: &Records,
    ) -> Result<(), Failure> {
        self.commit();
        let (payload, failure) = match stored.map(|it| self.format.decode(it)) {
            None => (None, None),
            Some(Ok((Kind::Journal, payload))) => (Some(payload), None),
            Some(Err(Unreadable::TooNew)) => return Err(too_new()),
            Some(_) => (None, Some(damaged())),
        };
        let log = deltas(self.format, records);
        let (journal, error) = journal::resume_from(payload, own, &log, &self.doc.borrow())?;
        *self.journal.borrow_mut() = Some(journal);
        if let Some(failure) = failure.or(error.map(Failure::from)) {
            self.tell(Event::Storage(failure));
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

    /// Names a version, or without a label drops the history before it. The other tabs do the same.
    pub(crate) fn change_journal(
        &self,
        label: Option<&str>,
        version: &[u8],
    ) -> Result<(), Failure> {
        self.apply_journal_change(label, version)?;
        if let Some(tabs) = self.client.tabs().filter(|_| self.is_persistent()) {
            tabs.notify(&Notice::Journal(JournalChange {
                document: self.name.as_str().into(),
                owner: self.owner().as_deref().map(Into::into),
                label: label.map(Into::into),
                version: Uint8Array::from(version).into(),
            }));
        }
        Ok(())
    }

    pub(crate) fn repeat_journal_change(&self, change: &JournalChange) {
        if self.is_persistent() && self.owner().as_deref() == change.owner.as_deref() {
            let version = Uint8Array::new(&change.version).to_vec();
            // This fails if the journal is not open here. The tab then keeps the stored one.
            let _ = self.apply_journal_change(change.label.as_deref(), &version);
        }
    }

    fn apply_journal_change(&self, label: Option<&str>, version: &[u8]) -> Result<(), Failure> {
        let version = VersionVector::decode(version)?;
        self.with_journal(|journal| match label {
            Some(label) => journal.name_at(label, version, host::now_ms()),
            None => journal.compact(&version).map(drop),
        })??;
        self.put_journal();
        Ok(())
    }

    /// Queues the journal to be stored.
    pub(crate) fn put_journal(&self) {
        if let Some(journal) = self.journal.borrow().as_ref() {
            self.put_journal_of(journal);
        }
    }

    fn put_journal_of(&self, journal: &Journal) {
        if let Some(store) = self.own_store() {
            let bytes = self.format.encode(Kind::Journal, &journal.to_bytes());
            store.queue(&self.name, |it| it.set_row(JOURNALS, Some((*bytes).into())));
            store.commit();
        }
    }

    pub(crate) fn with_journal<R>(
        &self,
        act: impl FnOnce(&mut Journal) -> R,
    ) -> Result<R, Failure> {
        self.commit_or_hold();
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
        code::FORMAT_TOO_NEW,
        "a later version of driftwood-sync has stored this journal",
    )
}

fn damaged() -> Failure {
    Failure::new(
        code::STORE_CORRUPT,
        "the stored journal is damaged; a new journal was started",
    )
}

impl From<RevertError> for Failure {
    fn from(error: RevertError) -> Self {
        match error {
            RevertError::Edit(error) => error.into(),
            RevertError::Load(error) => Self::new(
                code::INTERNAL,
                format!("nothing was reverted, because the document could not be copied: {error}"),
            ),
            RevertError::Merge(error) => Self::new(code::INTERNAL, error.to_string()),
        }
    }
}

impl From<JournalError> for Failure {
    fn from(error: JournalError) -> Self {
        match error {
            JournalError::NotRecorded { .. } => Self::new(
                code::NOT_RECORDED,
                "the journal has no such version; pass a version name or a result of doc.version()",
            ),
            JournalError::LongLabel { .. } => Self::new(code::LIMIT_KEY, error.to_string()),
            JournalError::FormatTooNew { .. } => too_new(),
            _ => damaged(),
        }
    }
}
