//! Opens a workspace's document in the background, to sync, delete or restore it.

use std::rc::Rc;

use driftwood_crdt::{Delta, Doc, ImportError};
use driftwood_sync::{deletion, DocumentName, Level, WorkspaceEntry};

use super::Workspace;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::storage::replica_pool::Lease;

/// See `WorkspaceAction` in `ts/core.d.ts`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Exchanges changes with the relay.
    Refresh,
    Delete,
    /// Deletes the document and its content.
    Discard,
    Restore,
}

impl Workspace {
    /// Applies an action to a document and waits until the result is stored.
    pub(crate) async fn run(&self, name: &DocumentName, action: Action) -> Result<(), Failure> {
        let client = self.client.retain();
        let result = loop {
            match self.attempt(name, action).await {
                Ok(false) => {}
                result => break result.map(drop),
            }
        };
        if action == Action::Refresh && result.is_ok() {
            // The copy may have been current already, if a tab stored it and crashed before its notice.
            client.note_written(name);
        }
        client.release();
        result
    }

    /// Returns `false` if another user of the document opened or closed it meanwhile.
    async fn attempt(&self, name: &DocumentName, action: Action) -> Result<bool, Failure> {
        self.check_open()?;
        let client = &self.client;
        let (document, is_ours) = match client.document(name) {
            Some(document) => (document, false),
            None => match client.load_document(name.clone(), None).await {
                Err(_) if client.document(name).is_some() => return Ok(false),
                loaded => (loaded?, true),
            },
        };
        let result = self.apply(&document, action).await;
        if is_ours && client.has_open(&document) {
            client.put_acks();
            retained::mark_sent(&document);
            if document.unsaved(Level::Local) > 0 {
                retained::keep(&document);
            }
            client.workspaces.keep_in_memory(&document);
            client.detach(&document);
            if let Some(store) = client.store().filter(|store| store.failure().is_none()) {
                store.commit_now();
            }
            if document.has_unsent() {
                client.upload_outbox();
            }
        }
        result
    }

    fn check_open(&self) -> Result<(), Failure> {
        if self.is_evicted.get() {
            return Err(Failure::new("CLOSED", "the workspace was closed"));
        }
        Ok(())
    }

    async fn apply(&self, document: &Rc<Document>, action: Action) -> Result<bool, Failure> {
        let (client, name) = (&self.client, &document.name);
        let lacks_state = || match action {
            Action::Refresh => true,
            Action::Delete | Action::Discard => document.doc.borrow().version().is_empty(),
            Action::Restore => !deletion::is_deleted(document.doc.borrow().version()),
        };
        let is_synced = || client.node.borrow().is_synced(name) && !document.has_unsent();
        let must_sync = lacks_state();
        loop {
            self.check_open()?;
            if !client.has_open(document) {
                return Ok(false);
            }
            if !must_sync || is_synced() || client.setup.borrow().relays.is_empty() {
                break;
            }
            document.refusal().map_or(Ok(()), Err)?;
            if !client.may_reach_relay() {
                return Err(Failure::new(
                    "OFFLINE",
                    format!("\"{name}\" must be downloaded first, and no relay is connected"),
                ));
            }
            client.next_activity().await;
        }
        if action != Action::Refresh {
            if client
                .node
                .borrow()
                .workspace_entry(&self.prefix, name)
                .is_some_and(WorkspaceEntry::is_read_only)
            {
                return Err(Failure::new(
                    "FORBIDDEN",
                    format!("this user has no write access to \"{name}\""),
                ));
            }
            edit(document, action)?;
        }
        if let Some(store) = self.store() {
            client.attach_storage(document).await?;
            client.finish_storing(&store, document).await?;
            // A background document closes before its compaction timer fires.
            if document.is_background() && client.has_open(document) && document.needs_compaction()
            {
                document.replace_records().await;
            }
        }
        Ok(true)
    }
}

fn edit(document: &Document, action: Action) -> Result<(), Failure> {
    document.commit();
    let version = || document.doc.borrow().version().clone();
    if action == Action::Discard {
        // Clearing a copy and merging the result yields the change events.
        let mut copy = Doc::new(Lease::for_session().replica);
        copy.merge_without_events(&document.doc.borrow().encode_whole())?;
        deletion::clear(&mut copy, host::now_ms())?;
        submit(document, &copy.edit(0).commit())?;
    }
    let marker = match action {
        Action::Restore => deletion::restore(&version()),
        _ => deletion::delete(&version()),
    };
    marker.map_or(Ok(()), |marker| submit(document, &marker))
}

fn submit(document: &Document, delta: &Delta) -> Result<(), Failure> {
    let changes = document
        .doc
        .borrow_mut()
        .merge(delta)
        .map_err(ImportError::Merge)?;
    document.emit_changes(&changes);
    document.submit(delta);
    Ok(())
}
