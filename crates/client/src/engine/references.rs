//! Shows the attachment queue the references in a document's content.

use std::mem::take;

use driftwood_client_core::attachments::{References, references, sealed_references};
use driftwood_crdt::Doc;
use driftwood_sync::DocumentName;

use super::Engine;
use super::attachments::Attachments;
use crate::error::Result;
use crate::event::Event;

impl Engine {
    pub(crate) fn prefetch_if_kept(&mut self, name: &DocumentName) {
        if self.workspaces.keeps_attachments_of(name) {
            self.attachments.machine.prefetch(name.clone());
        }
    }

    /// Handles new changes in a document's stored copy.
    pub(super) fn on_stored(&mut self, name: DocumentName) {
        self.prefetch_if_kept(&name);
        if self.attachments.machine.needs_stored_review(&name)
            && let Err(error) = self.with_content(&name, |it, doc| it.review_stored(&name, doc))
        {
            let document = Some(name.clone());
            self.events.send(&Event::Error { document, error });
        }
        self.events.send(&Event::Stored(name));
    }

    /// Compares an open document's files with its references, if that is due. Call it before local changes are stored.
    pub(crate) fn review_attachments(&mut self, name: &DocumentName) {
        if let Some(replica) = self.loaded(name) {
            self.attachments.review(name, &replica.lock().doc);
        }
    }

    pub(crate) fn keep_attachments(&mut self, prefix: &str) {
        let Some(workspace) = self.workspaces.open.get_mut(prefix) else {
            return;
        };
        workspace.keeps_attachments = true;
        for entry in self.shell.node().workspace_entries(prefix) {
            self.attachments.machine.prefetch(entry.name().clone());
        }
    }

    pub(super) fn cancel_unwanted_prefetches(&mut self) {
        let machine = &mut self.attachments.machine;
        let running: Vec<_> = machine.prefetching().cloned().collect();
        for name in running {
            if !self.workspaces.keeps_attachments_of(&name) {
                machine.cancel_prefetch(&name);
            }
        }
    }

    /// Offers the stored files to a relay that has lost data, without the erased ones.
    pub(super) fn refill_attachments(&mut self) {
        let renewed = self
            .transaction()
            .map(|mut it| it.sync_state.renew_refill_id());
        if let Err(error) = renewed.and_then(|()| self.shell.cache.borrow_mut().disk.flush()) {
            self.events.send(&Event::Error {
                document: None,
                error,
            });
        }
        let stored = self.transaction().and_then(|it| it.documents());
        for name in stored.into_iter().flatten().map(|it| it.name) {
            if self.attachments.has_files(&name) {
                let result = self.with_content(&name, |it, doc| it.withhold_erased(&name, doc));
                if let Err(error) | Ok(Err(error)) = result {
                    let document = Some(name);
                    self.events.send(&Event::Error { document, error });
                }
            }
        }
        self.attachments.relay_lost_data(&self.shell.core());
    }

    pub(super) fn start_prefetches(&mut self) {
        for name in take(&mut self.attachments.prefetches) {
            let references = self.references_to_keep(&name);
            self.attachments.start_prefetch(&name, references);
        }
    }

    fn references_to_keep(&mut self, name: &DocumentName) -> Result<References> {
        if !self.workspaces.keeps_attachments_of(name) {
            return Ok(References::new());
        }
        if self.node().is_encrypted(name.as_str()) {
            return self.with_content(name, |_, doc| sealed_references(doc));
        }
        self.with_content(name, |_, doc| references(doc))
    }

    /// Runs an action on a document, which is read from the folder unless it is loaded.
    fn with_content<T>(
        &mut self,
        name: &DocumentName,
        action: impl FnOnce(&mut Attachments, &Doc) -> T,
    ) -> Result<T> {
        if let Some(replica) = self.loaded(name) {
            return Ok(action(&mut self.attachments, &replica.lock().doc));
        }
        let doc = self.transaction()?.read(name)?;
        Ok(action(&mut self.attachments, &doc))
    }
}
