//! Shows the attachment queue the references in a document's content.

use std::mem::take;

use driftwood_client_core::attachments::{references, References};
use driftwood_sync::DocumentName;

use super::Engine;
use crate::error::Result;
use crate::event::Event;

impl Engine {
    /// Handles new changes in a document's stored copy.
    pub(super) fn on_stored(&mut self, name: DocumentName) {
        if self.workspaces.keeps_attachments_of(&name) {
            self.attachments.prefetch(name.clone());
        }
        if self.attachments.needs_stored_review(&name) {
            let found = self.references_in(&name);
            if let Err(error) = found.and_then(|it| self.attachments.review_stored(&name, &it)) {
                let document = Some(name.clone());
                self.events.send(&Event::Error { document, error });
            }
        }
        self.events.send(&Event::Stored(name));
    }

    /// Compares an open document's files with its references, if that is due.
    pub(crate) fn review_attachments(&mut self, name: &DocumentName) {
        if let Some(replica) = self.loaded(name) {
            self.attachments.review(name, &replica);
        }
    }

    pub(crate) fn keep_attachments(&mut self, prefix: &str) {
        let Some(workspace) = self.workspaces.open.get_mut(prefix) else {
            return;
        };
        workspace.keeps_attachments = true;
        for entry in self.shell.node().workspace_entries(prefix) {
            self.attachments.prefetch(entry.name().clone());
        }
    }

    pub(super) fn start_prefetches(&mut self) {
        for name in take(&mut self.attachments.prefetches) {
            let references = self.references_to_keep(&name);
            self.attachments.start_prefetch(name, references);
        }
    }

    fn references_to_keep(&mut self, name: &DocumentName) -> Result<References> {
        if !self.workspaces.keeps_attachments_of(name) {
            return Ok(References::new());
        }
        self.references_in(name)
    }

    fn references_in(&mut self, name: &DocumentName) -> Result<References> {
        Ok(match self.loaded(name) {
            Some(replica) => references(&replica.lock().doc),
            None => references(&self.transaction()?.read(name)?),
        })
    }
}
