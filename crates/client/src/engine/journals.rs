//! Reads and stores the journals of open documents.
//!
//! The journal file is the only full copy. An open document keeps just a backlog of the deltas that it has applied since the
//! file was last stored. Every operation rereads the file under the data folder's lock, so it keeps the versions that other
//! processes have named.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use driftwood_client_core::journal::Backlog;
use driftwood_crdt::Journal;
use driftwood_sync::DocumentName;

use super::Engine;
use super::cache::Entry;
use crate::error::{Error, Result};
use crate::event::Event;

/// The delay before a journal that could not be stored in the background is tried again.
const STORE_RETRY: Duration = Duration::from_secs(5);

/// The documents whose changes are being recorded. The value is the time of the next attempt, after a failure to store.
pub(super) type Journals = BTreeMap<DocumentName, Option<Instant>>;

/// A journal that is up to date with its document, but not stored yet.
struct Current {
    journal: Journal,
    /// The content of the journal file, if there is one.
    stored: Option<Vec<u8>>,
    /// The number of deltas that were taken from the document's backlog.
    recorded: usize,
}

impl Engine {
    /// Starts recording an open document's changes, and stores its journal.
    pub(crate) fn open_journal(&mut self, name: &DocumentName) -> Result<()> {
        let replica = self.loaded(name).ok_or(Error::Closed)?;
        let mut locked = replica.lock();
        if locked.journal.is_none() {
            // The journal finds the earlier changes in the log, except those that are not written yet.
            let cache = self.shell.cache.borrow();
            let entry = cache.entries.get(name);
            let pending = entry.into_iter().flat_map(Entry::pending);
            let mut backlog = Backlog::default();
            for delta in pending.chain(&locked.outbox) {
                backlog.push(delta.clone());
            }
            locked.journal = Some(backlog);
        }
        drop(locked);
        let result = self.update_journal(name, |_| Ok(()));
        if result.is_ok() {
            self.journals.insert(name.clone(), None);
        } else if !self.journals.contains_key(name) {
            replica.lock().journal = None;
        }
        result
    }

    /// Returns a document's journal with all changes so far. It stores nothing, so it also works on a full disk.
    pub(crate) fn journal(&mut self, name: &DocumentName) -> Result<Journal> {
        Ok(self.current_journal(name)?.journal)
    }

    /// Brings a document's journal up to date, changes it, and stores it.
    pub(crate) fn update_journal<T>(
        &mut self,
        name: &DocumentName,
        update: impl FnOnce(&mut Journal) -> Result<T>,
    ) -> Result<T> {
        let mut current = self.current_journal(name)?;
        let result = update(&mut current.journal)?;
        self.store_journal(name, &current).map(|()| result)
    }

    fn current_journal(&mut self, name: &DocumentName) -> Result<Current> {
        // After a refresh under the folder's lock, the document has every change that another process could have recorded.
        self.lock_and_refresh()?;
        let replica = self.loaded(name).ok_or(Error::Closed)?;
        // The journal is built from copies, so that edits do not wait for it.
        let (doc, deltas) = {
            let replica = replica.lock();
            let backlog = replica.journal.as_ref().ok_or(Error::Closed)?;
            (replica.doc.clone(), backlog.deltas().to_vec())
        };
        self.collect_commits(name);
        let transaction = self.transaction()?;
        let stored = transaction.read_journal(name)?;
        let journal = match &stored {
            Some(stored) => transaction.load_journal(name, stored, &deltas, &doc)?,
            None => Journal::new(&doc),
        };
        if journal.version() != doc.version() {
            return Err(Error::JournalAhead(name.clone()));
        }
        Ok(Current {
            journal,
            stored,
            recorded: deltas.len(),
        })
    }

    /// Makes the document's changes durable, and only then its journal.
    fn store_journal(&mut self, name: &DocumentName, current: &Current) -> Result<()> {
        self.shell.write_back()?;
        let transaction = self.transaction()?;
        let durable = transaction.version(name)?;
        if !durable.includes(current.journal.version()) {
            // The stored document was removed while it was open.
            return Err(Error::NotFound(name.clone()));
        }
        transaction.write_journal(name, &current.journal, current.stored.as_deref())?;
        drop(transaction);
        self.trim_backlog(name, current);
        Ok(())
    }

    fn trim_backlog(&mut self, name: &DocumentName, current: &Current) {
        if let Some(replica) = self.loaded(name)
            && let Some(backlog) = &mut replica.lock().journal
        {
            backlog.set_stored(current.recorded, &current.journal);
        }
    }

    /// Adds a document's backlog to its journal file. If the app has removed the file, this does not recreate it.
    fn store_backlog(&mut self, name: &DocumentName) -> Result<()> {
        let is_empty = self.loaded(name).is_none_or(|replica| {
            let backlog = &replica.lock().journal;
            backlog.as_ref().is_none_or(|it| it.deltas().is_empty())
        });
        if is_empty {
            return Ok(());
        }
        let current = self.current_journal(name)?;
        if current.stored.is_some() {
            return self.store_journal(name, &current);
        }
        self.trim_backlog(name, &current);
        Ok(())
    }

    /// Stores the journals whose backlog is long or erases content. A failure is reported once and retried.
    pub(super) fn store_due_journals(&mut self) {
        let is_due = |name: &DocumentName, retry_at: &Option<Instant>| {
            retry_at.is_none_or(|at| at <= Instant::now())
                && self.loaded(name).is_some_and(|replica| {
                    let backlog = &replica.lock().journal;
                    backlog.as_ref().is_some_and(Backlog::is_due)
                })
        };
        let due = self.journals.iter().filter(|(name, at)| is_due(name, at));
        for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let failure = self.store_backlog(&name).err();
            let retry_at = failure.as_ref().map(|_| Instant::now() + STORE_RETRY);
            let has_failed_before = self.journals.insert(name.clone(), retry_at).flatten();
            if let (Some(error), None) = (failure, has_failed_before) {
                self.report_journal_failure(name, error);
            }
        }
    }

    /// Stores a document's journal and stops recording, after its last handle was dropped.
    pub(super) fn close_journal(&mut self, name: &DocumentName) -> Result<()> {
        if self.journals.remove(name).is_none() {
            return Ok(());
        }
        let result = self.store_backlog(name);
        if let Some(replica) = self.loaded(name) {
            replica.lock().journal = None;
        }
        result
    }

    /// Closes every journal, and returns the first failure.
    pub(super) fn close_journals(&mut self) -> Result<()> {
        let mut result = Ok(());
        for name in self.journals.keys().cloned().collect::<Vec<_>>() {
            result = result.and(self.close_journal(&name));
        }
        result
    }

    /// Reports the journals that a flush could not rewrite.
    pub(super) fn report_failed_rewrites(&mut self) {
        let failures = self.shell.cache.borrow_mut().disk.take_failed_rewrites();
        for (name, error) in failures {
            self.report_journal_failure(name, error);
        }
    }

    /// Sends an error event. The document's status is unchanged, because it is still stored and synced.
    pub(super) fn report_journal_failure(&mut self, name: DocumentName, error: Error) {
        self.events.send(&Event::Error {
            document: Some(name),
            error,
        });
    }
}
