//! Collects edits to several notes and to the notebook (the document that lists them), and stores them with one fsync.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use driftwood_client::storage::{Lease, Storage, Transaction};
use driftwood_client::{DocumentName, now};
use driftwood_crdt::{Delta, Doc, Edit, EditError, ReplicaId, VersionVector};
use driftwood_sync::deletion;

use crate::markdown::Markdown;
use crate::names::Names;
use crate::{note, prefix};

/// The maximum number of notes per transaction, so that other commands do not wait long for the store's lock.
pub(crate) const BATCH_NOTES: usize = 250;

/// For each claimed document, the mirrors that intend to create it, and the hash of their content.
pub(crate) type Claims = BTreeMap<DocumentName, Vec<(String, String)>>;

/// Exclusive access to the local documents, with a replica ID for writing. The mirror's simulation implements it in memory.
pub(crate) trait Store {
    fn version(&self, document: &DocumentName) -> Result<VersionVector>;
    fn load(&self, document: &DocumentName) -> Result<Doc>;
    /// See [`Transaction::deltas`].
    fn deltas(&self, document: &DocumentName) -> Result<Vec<Delta>>;
    fn append(&mut self, document: &DocumentName, delta: &Delta) -> Result<()>;
    /// See [`Transaction::check_name`].
    fn check_name(&self, _: &DocumentName) -> Result<()> {
        Ok(())
    }
    /// See [`Transaction::is_encrypted_name`].
    fn is_encrypted_name(&self, _: &str) -> bool {
        false
    }
    /// See [`Transaction::had_refusal`].
    fn had_refusal(&self, _: &DocumentName) -> bool {
        false
    }
    /// See [`Transaction::is_revoked`].
    fn is_revoked(&self, _: &DocumentName) -> bool {
        false
    }
    /// See [`Transaction::refill_id`].
    fn refill_id(&self) -> u64 {
        0
    }
    fn flush(&mut self) -> Result<()>;
    /// See [`Lease::set_reusable`].
    fn set_replica_reusable(&mut self, reusable: bool) -> Result<()>;
}

struct DataFolder {
    // Declared first, so that the leased replica ID is released before the store's lock and the next command can reuse it.
    lease: Lease,
    transaction: Transaction,
}

impl Store for DataFolder {
    fn version(&self, document: &DocumentName) -> Result<VersionVector> {
        Ok(self.transaction.version(document)?)
    }

    fn load(&self, document: &DocumentName) -> Result<Doc> {
        Ok(self.transaction.load(document, &self.lease)?)
    }

    fn deltas(&self, document: &DocumentName) -> Result<Vec<Delta>> {
        Ok(self.transaction.deltas(document)?)
    }

    fn append(&mut self, document: &DocumentName, delta: &Delta) -> Result<()> {
        Ok(self.transaction.append(document, delta)?)
    }

    fn check_name(&self, document: &DocumentName) -> Result<()> {
        Ok(self.transaction.check_name(document)?)
    }

    fn is_encrypted_name(&self, name: &str) -> bool {
        self.transaction.is_encrypted_name(name)
    }

    fn had_refusal(&self, document: &DocumentName) -> bool {
        self.transaction.had_refusal(document).unwrap_or(false)
    }

    fn is_revoked(&self, document: &DocumentName) -> bool {
        self.transaction.is_revoked(document).unwrap_or(false)
    }

    fn refill_id(&self) -> u64 {
        self.transaction.refill_id()
    }

    fn flush(&mut self) -> Result<()> {
        Ok(self.transaction.flush()?)
    }

    fn set_replica_reusable(&mut self, reusable: bool) -> Result<()> {
        Ok(self.lease.set_reusable(reusable)?)
    }
}

pub(crate) struct Batch {
    store: Box<dyn Store>,
    now_ms: u64,
    /// The note names as of the last call of `store` or `refresh_names`.
    pub(crate) names: Names,
    has_new_names: bool,
    notebook: Doc,
    deltas: BTreeMap<DocumentName, Delta>,
    /// The documents that a workspace has deleted, and that this batch lists again.
    restored: BTreeSet<DocumentName>,
}

impl Batch {
    pub(crate) fn begin(storage: &Storage) -> Result<Self> {
        let mut transaction = storage.transaction()?;
        let lease = transaction.lease()?;
        Self::on(
            Box::new(DataFolder { lease, transaction }),
            now().as_millis(),
        )
    }

    pub(crate) fn on(store: Box<dyn Store>, now_ms: u64) -> Result<Self> {
        let notebook = store.load(&note::notebook())?;
        let mut batch = Self {
            store,
            now_ms,
            names: Names::default(),
            has_new_names: true,
            notebook,
            deltas: BTreeMap::new(),
            restored: BTreeSet::new(),
        };
        batch.refresh_names();
        Ok(batch)
    }

    /// Returns a document's stored version, without this batch's edits.
    pub(crate) fn version(&self, document: &DocumentName) -> Result<VersionVector> {
        self.store.version(document)
    }

    /// Returns whether a workspace has deleted a document.
    pub(crate) fn is_deleted(&self, document: &DocumentName) -> bool {
        !self.restored.contains(document)
            && self
                .version(document)
                .is_ok_and(|it| deletion::is_deleted(&it))
    }

    /// Returns whether a document is deleted, and a workspace or an expiry has removed its content.
    pub(crate) fn is_discarded(&self, document: &DocumentName) -> bool {
        self.version(document)
            .is_ok_and(|it| deletion::is_discarded(&it))
    }

    pub(crate) fn had_refusal(&self, document: &DocumentName) -> bool {
        self.store.had_refusal(document)
    }

    /// Fails if a loss of access has removed the local copy of a document. Its empty content then says nothing about any file.
    pub(crate) fn check_not_revoked(&self, document: &DocumentName) -> Result<()> {
        anyhow::ensure!(
            !self.store.is_revoked(document),
            "the relay no longer lets this token read it; it stays as it is, and syncs again when the access returns (FORBIDDEN)"
        );
        Ok(())
    }

    /// Returns whether a document is empty because the relay has refused its first content.
    pub(crate) fn is_refused(&self, document: &DocumentName) -> bool {
        self.version(document).is_ok_and(|it| it.is_empty()) && self.had_refusal(document)
    }

    pub(crate) fn refill_id(&self) -> u64 {
        self.store.refill_id()
    }

    /// Loads a stored document, without this batch's edits.
    pub(crate) fn load(&self, document: &DocumentName) -> Result<Doc> {
        self.store.load(document)
    }

    /// Returns the stored deltas of a document in causal order, without this batch's edits.
    pub(crate) fn log(&self, document: &DocumentName) -> Result<Vec<Delta>> {
        self.store.deltas(document)
    }

    pub(crate) fn set_replica_reusable(&mut self, reusable: bool) -> Result<()> {
        self.store.set_replica_reusable(reusable)
    }

    pub(crate) fn refresh_names(&mut self) {
        if std::mem::take(&mut self.has_new_names) {
            self.names = Names::of(&self.notebook, |it| self.is_deleted(it));
        }
    }

    /// Fails if a new document would be encrypted. Storing it would fail the whole batch.
    pub(crate) fn check_name(&self, document: &DocumentName) -> Result<()> {
        self.store.check_name(document)
    }

    /// Fails if a note's name or path promises encryption, but its document would sync as plain text.
    pub(crate) fn check_alias(&self, document: &DocumentName, name: &str) -> Result<()> {
        ensure!(
            !self.store.is_encrypted_name(name) || self.store.is_encrypted_name(document.as_str()),
            "a name that contains `.e2ee/` marks an encrypted document, and the CLI has no keys; use another name, or pass --plain-prefix to sync it as plain text"
        );
        Ok(())
    }

    /// Chooses an unused document name for a new note.
    pub(crate) fn allocate(&self, name: &str) -> DocumentName {
        self.names.allocate(name, |it| {
            !self.deltas.contains_key(it) && self.version(it).is_ok_and(|it| it.is_empty())
        })
    }

    /// Creates a note from a file and adds it to the note list. A deleted note with the same name and content is
    /// restored instead.
    pub(crate) fn import(&mut self, name: &str, file: &Markdown) -> Result<()> {
        let document = if let Some((document, _)) = self.find_deleted(name, file) {
            document
        } else {
            let document = self.allocate(name);
            self.seed_note(&document, file)?;
            document
        };
        self.list_as(&document, name)
    }

    /// Finds a deleted note with this name and content.
    pub(crate) fn find_deleted(&self, name: &str, file: &Markdown) -> Option<(DocumentName, Doc)> {
        let recorded = self
            .names
            .recorded
            .iter()
            .filter(|(_, it)| *it == name)
            .map(|(it, _)| it.clone());
        recorded
            .chain(prefix::document(name))
            .filter(|it| note::is_markdown(it) && !self.names.listed.contains_key(it))
            .filter_map(|it| Some((it.clone(), self.load(&it).ok()?)))
            .find(|(_, doc)| {
                !doc.version().is_empty() && Markdown::of(doc).render() == file.render()
            })
    }

    /// Writes a new document's content deterministically, so that two devices that import the same file before syncing do not
    /// duplicate its text. Returns the document.
    pub(crate) fn seed(
        &mut self,
        document: &DocumentName,
        fill: impl Fn(&mut Edit<'_>) -> Result<(), EditError>,
    ) -> Result<Doc> {
        self.check_name(document)?;
        // A seed has a replica ID of its own, so this one is never used.
        let mut doc = Doc::new(ReplicaId::new(0));
        let (delta, _) = doc
            .seed("file", fill)?
            .context("a file always records its encoding")?;
        if !self.version(document)?.includes(delta.to()) {
            self.deltas.insert(document.clone(), delta);
        }
        Ok(doc)
    }

    /// Like [`seed`](Self::seed), for a file. Its encoding and line endings follow as an edit, so that they do not alter the seed.
    pub(crate) fn seed_note(&mut self, document: &DocumentName, file: &Markdown) -> Result<Doc> {
        let plain = file.normalized();
        let seeded = self.seed(document, |edit| plain.write(edit, &Markdown::default()))?;
        if file.is_normalized() {
            return Ok(seeded);
        }
        let mut doc = self.load(document)?;
        let stored = doc.version().clone();
        doc.merge(&seeded.whole())?;
        let mut edit = doc.edit(self.now_ms);
        file.write(&mut edit, &Markdown::of(&seeded))?;
        edit.commit();
        self.deltas
            .insert(document.clone(), doc.delta_since(&stored));
        Ok(doc)
    }

    /// Gives an unused document the content and the history of another.
    pub(crate) fn copy(&mut self, document: &DocumentName, original: &Doc) {
        self.deltas.insert(document.clone(), original.whole());
    }

    /// Edits a note and returns the edited document.
    pub(crate) fn edit(
        &mut self,
        document: &DocumentName,
        edit: impl FnOnce(&mut Doc, u64) -> Result<()>,
    ) -> Result<Doc> {
        let mut doc = self.load(document)?;
        edit(&mut doc, self.now_ms)?;
        self.commit(document, &mut doc);
        Ok(doc)
    }

    /// Adds the edits of a document from [`load`](Self::load) to the batch. Each note may be edited only once per batch.
    pub(crate) fn commit(&mut self, document: &DocumentName, doc: &mut Doc) {
        let previous = self
            .deltas
            .insert(document.clone(), doc.edit(self.now_ms).commit());
        assert!(
            previous.is_none(),
            "a second edit would reuse the first one's dots"
        );
    }

    /// Adds a note to the note list, in a way that wins over a concurrent deletion.
    pub(crate) fn list(&mut self, document: &DocumentName) -> Result<()> {
        self.has_new_names |= !self.names.contains(document);
        if self.is_deleted(document) {
            self.restored.insert(document.clone());
        }
        Ok(note::relist(&mut self.notebook, document, self.now_ms)?)
    }

    pub(crate) fn list_as(&mut self, document: &DocumentName, name: &str) -> Result<()> {
        self.has_new_names = true;
        if name != prefix::strip(document) || self.names.recorded.contains_key(document) {
            note::record_name(&mut self.notebook.edit(self.now_ms), document, name)?;
        }
        self.list(document)
    }

    /// Removes a note from the note list. Its name stays recorded in the notebook, so that other devices do not reuse
    /// its document for a new file.
    pub(crate) fn unlist(&mut self, document: &DocumentName) -> Result<()> {
        self.has_new_names = true;
        let mut edit = self.notebook.edit(self.now_ms);
        if !self.names.recorded.contains_key(document) {
            note::record_name(&mut edit, document, prefix::strip(document))?;
        }
        note::unlist(&mut edit, document)?;
        Ok(())
    }

    /// Takes back what this device has recorded about a document. Unlike `unlist`, it leaves concurrent records of others in effect.
    pub(crate) fn withdraw(&mut self, document: &DocumentName) -> Result<()> {
        self.has_new_names = true;
        let mut edit = self.notebook.edit(self.now_ms);
        note::unlist(&mut edit, document)?;
        Ok(note::forget_name(&mut edit, document)?)
    }

    pub(crate) fn claims(&self) -> Claims {
        let mut claims = Claims::new();
        for (document, claimant, content) in note::claims(&self.notebook) {
            claims
                .entry(document)
                .or_default()
                .push((claimant, content));
        }
        claims
    }

    /// Announces that a mirror intends to create a document with content of this hash, or withdraws the announcement.
    pub(crate) fn claim(
        &mut self,
        document: &DocumentName,
        claimant: &str,
        content: Option<&str>,
    ) -> Result<()> {
        Ok(note::set_claim(
            &mut self.notebook.edit(self.now_ms),
            document,
            claimant,
            content,
        )?)
    }

    /// Makes the edits durable. The note list is written last, so after a crash it never names a note without content.
    pub(crate) fn store(&mut self) -> Result<()> {
        for (document, delta) in std::mem::take(&mut self.deltas) {
            self.store.append(&document, &delta)?;
        }
        for document in std::mem::take(&mut self.restored) {
            // An edit may already have restored the document.
            if let Some(restoration) = deletion::restore(&self.version(&document)?) {
                self.store.append(&document, &restoration)?;
            }
        }
        if self.notebook.has_uncommitted() {
            let delta = self.notebook.edit(self.now_ms).commit();
            self.store.append(&note::notebook(), &delta)?;
            self.refresh_names();
        }
        self.store.flush()
    }
}
