//! Keeps a plain file out of an encrypted document when a copied reference pairs its hash with another file's key.

use std::collections::BTreeMap;
use std::sync::Arc;

use driftwood_client_core::attachments::{keyed_references, FileId, OutboxEntry, StoredFile};
use driftwood_client_core::transfers::{Change, Records};
use driftwood_client_core::vault::FileKey;
use driftwood_crdt::Doc;
use driftwood_sync::DocumentName;

use crate::error::{Error, Result};
use crate::event::Event;
use crate::storage::attachments::AttachmentStore;

type Keys = BTreeMap<Arc<str>, (u64, Arc<str>)>;

/// The store during the review of an encrypted document. It reports such a file instead of queueing it.
pub(super) struct KeyCheck<'a> {
    pub(super) store: &'a mut Arc<AttachmentStore>,
    pub(super) events: &'a mut Vec<Event>,
    pub(super) name: &'a DocumentName,
    pub(super) doc: &'a Doc,
    /// Read from the document on first use.
    pub(super) keys: Option<Keys>,
}

impl KeyCheck<'_> {
    fn has_wrong_key(&mut self, file: &FileId, size: u64) -> Result<bool> {
        let keys = self.keys.get_or_insert_with(|| keyed_references(self.doc));
        let key = keys.get(&file.sha256).and_then(|it| FileKey::parse(&it.1));
        self.store.is_wrong_key(&file.sha256, size, key.as_ref())
    }
}

impl Records<Error> for KeyCheck<'_> {
    fn change(&mut self, file: &FileId, change: Change) -> Result<()> {
        match change {
            Change::Carry(size)
                if file.document == *self.name && self.has_wrong_key(file, size)? =>
            {
                let message = format!("attachment {} was not copied, because the key in its reference does not open it; attach the file to this document", file.sha256);
                self.events.push(Event::Error {
                    document: Some(file.document.clone()),
                    error: Error::attachment("ATTACHMENT_MISSING", message),
                });
                Ok(())
            }
            _ => self.store.change(file, change),
        }
    }

    fn files(&self, document: &DocumentName) -> Result<Vec<StoredFile>> {
        self.store.files(document)
    }

    fn outbox(&self, found: &mut Vec<OutboxEntry>) -> Result<()> {
        self.store.outbox(found)
    }

    fn wanted(&self, file: &FileId) -> Result<Option<u64>> {
        self.store.wanted(file)
    }

    fn abandon_if_removed(&mut self, file: &FileId) -> Result<bool> {
        self.store.abandon_if_removed(file)
    }

    fn requeue(&mut self, document: &DocumentName, hashes: &[Arc<str>]) -> Result<bool> {
        self.store.requeue(document, hashes)
    }

    fn requeue_all(&mut self, skips: &dyn Fn(&DocumentName) -> bool) -> Result<()> {
        self.store.requeue_all(skips)
    }
}
