//! Collects edits to several notes and to the notebook (the document that lists them), and stores them with one fsync.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use driftwood_client::storage::{Lease, Storage, Transaction};
use driftwood_client::{now, DocumentName};
use driftwood_crdt::{Delta, Doc};

use crate::markdown::Markdown;
use crate::names::Names;
use crate::note;

/// The maximum number of notes per transaction, so that other commands do not wait long for the store's lock.
pub(crate) const BATCH_NOTES: usize = 250;

pub(crate) struct Batch {
    // Declared first, so that the leased replica ID is released before the store's lock and the next command can reuse it.
    pub(crate) lease: Lease,
    pub(crate) transaction: Transaction,
    /// The note names as of the last call of `store`.
    pub(crate) names: Names,
    notebook: Doc,
    deltas: BTreeMap<DocumentName, Delta>,
}

impl Batch {
    pub(crate) fn begin(storage: &Storage) -> Result<Self> {
        let mut transaction = storage.transaction()?;
        let lease = transaction.lease()?;
        let notebook = transaction.load(&note::notebook(), &lease)?;
        Ok(Self {
            lease,
            transaction,
            names: Names::of(&notebook),
            notebook,
            deltas: BTreeMap::new(),
        })
    }

    /// Chooses an unused document name for a new note.
    pub(crate) fn allocate(&self, name: &str) -> DocumentName {
        self.names.allocate(name, |it| {
            !self.deltas.contains_key(it)
                && self.transaction.version(it).is_ok_and(|it| it.is_empty())
        })
    }

    /// Creates a note from a file and adds it to the note list. A deleted note with the same name and content is
    /// restored instead.
    ///
    /// The content is written deterministically with `Doc::seed`, so two devices that import the same file before
    /// syncing do not duplicate its text.
    pub(crate) fn import(&mut self, name: &str, file: &Markdown) -> Result<(DocumentName, Doc)> {
        let recorded = self
            .names
            .recorded
            .iter()
            .filter(|(_, it)| *it == name)
            .map(|(it, _)| it.clone());
        let deleted = recorded
            .chain(DocumentName::new(name))
            .filter(|it| note::is_markdown(it) && !self.names.listed.contains_key(it))
            .filter_map(|it| Some((it.clone(), self.transaction.read(&it).ok()?)))
            .find(|(_, doc)| {
                !doc.version().is_empty() && Markdown::of(doc).render() == file.render()
            });
        let (document, doc) = if let Some(found) = deleted {
            found
        } else {
            let (document, mut doc) = (self.allocate(name), Doc::new(self.lease.replica()));
            let seed = doc.seed("file", |edit| file.write(edit, &Markdown::default()))?;
            self.deltas.insert(
                document.clone(),
                seed.context("a file always records its encoding")?.0,
            );
            (document, doc)
        };
        self.list_as(&document, name)?;
        Ok((document, doc))
    }

    /// Edits a note and returns the edited document. Each note may be edited only once per batch.
    pub(crate) fn edit(
        &mut self,
        document: &DocumentName,
        edit: impl FnOnce(&mut Doc, u64) -> Result<()>,
    ) -> Result<Doc> {
        assert!(
            !self.deltas.contains_key(document),
            "a second edit would reuse the first one's dots"
        );
        let (mut doc, now_ms) = (
            self.transaction.load(document, &self.lease)?,
            now().as_millis(),
        );
        edit(&mut doc, now_ms)?;
        self.deltas
            .insert(document.clone(), doc.edit(now_ms).commit());
        Ok(doc)
    }

    /// Adds a note to the note list, in a way that wins over a concurrent deletion.
    pub(crate) fn list(&mut self, document: &DocumentName) -> Result<()> {
        Ok(note::relist(
            &mut self.notebook,
            document,
            now().as_millis(),
        )?)
    }

    pub(crate) fn list_as(&mut self, document: &DocumentName, name: &str) -> Result<()> {
        if name != document.as_str() || self.names.recorded.contains_key(document) {
            note::record_name(&mut self.notebook.edit(now().as_millis()), document, name)?;
        }
        self.list(document)
    }

    /// Removes a note from the note list. Its name stays recorded in the notebook, so that other devices do not reuse
    /// its document for a new file.
    pub(crate) fn unlist(&mut self, document: &DocumentName) -> Result<()> {
        let mut edit = self.notebook.edit(now().as_millis());
        if !self.names.recorded.contains_key(document) {
            note::record_name(&mut edit, document, document.as_str())?;
        }
        note::unlist(&mut edit, document)?;
        Ok(())
    }

    /// Makes the edits durable. The note list is written last, so after a crash it never names a note without content.
    pub(crate) fn store(&mut self) -> Result<()> {
        for (document, delta) in std::mem::take(&mut self.deltas) {
            self.transaction.append(&document, &delta)?;
        }
        if self.notebook.has_uncommitted() {
            self.transaction.append(
                &note::notebook(),
                &self.notebook.edit(now().as_millis()).commit(),
            )?;
            self.names = Names::of(&self.notebook);
        }
        Ok(self.transaction.flush()?)
    }
}
