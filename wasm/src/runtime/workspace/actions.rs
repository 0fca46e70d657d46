//! Deletes, restores or stores a workspace's document, which is opened in the background if necessary.

use std::rc::Rc;

use driftwood_client_core::{Action, Deletion, Goal, Readiness};
use driftwood_crdt::{Delta, Doc, ImportError};
use driftwood_sync::{deletion, DocumentName};

use super::Workspace;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{background, opening};
use crate::runtime::document::Document;
use crate::runtime::workspace;
use crate::storage::replica_pool::random_id;

impl Workspace {
    /// Applies an action, if there is one, and waits until the document is stored. `discards` first clears the content.
    pub(crate) async fn run(
        &self,
        name: &DocumentName,
        action: Option<Action>,
        discards: bool,
    ) -> Result<(), Failure> {
        let client = self.client.lifetime.retain();
        client.driver.core_mut().acquire(name, Goal::Upload);
        let result = loop {
            match self.attempt(name, action, discards).await {
                Ok(false) => {}
                result => break result.map(drop),
            }
        };
        workspace::note_written(&client.workspaces, &client.siblings, &client.storage, name);
        client.update(|core| core.release(name));
        client.lifetime.release();
        result
    }

    /// Tries to apply the action once. Returns `false` if other code opened or closed the document meanwhile, so that the caller
    /// retries.
    async fn attempt(
        &self,
        name: &DocumentName,
        action: Option<Action>,
        discards: bool,
    ) -> Result<bool, Failure> {
        self.check_open()?;
        let client = &self.client;
        let (document, is_ours) = match client.documents.get(name) {
            Some(document) => (document, false),
            None => match opening::load_document(client, name.clone(), None).await {
                Err(_) if client.documents.get(name).is_some() => return Ok(false),
                loaded => (loaded?, true),
            },
        };
        let result = self.apply(&document, action, discards).await;
        if is_ours && client.documents.contains(&document) {
            background::close(&document);
        }
        result
    }

    fn check_open(&self) -> Result<(), Failure> {
        if self.is_evicted.get() {
            return Err(Failure::new("CLOSED", "the workspace was closed"));
        }
        Ok(())
    }

    async fn apply(
        &self,
        document: &Rc<Document>,
        action: Option<Action>,
        discards: bool,
    ) -> Result<bool, Failure> {
        if let Some(action) = action {
            if !self.wait_until_ready(document, action).await? {
                return Ok(false);
            }
            edit(document, action, discards)?;
        }
        if self.store().is_some() {
            background::finish_storing(document).await?;
        }
        Ok(true)
    }

    /// Waits until the action can be applied to the document. Returns `false` if the document was closed meanwhile.
    async fn wait_until_ready(&self, document: &Document, action: Action) -> Result<bool, Failure> {
        let (client, name) = (&self.client, &document.name);
        let deletion = Deletion::new(name.clone(), action, document.doc.borrow().version());
        loop {
            self.check_open()?;
            if !client.documents.contains(document) {
                return Ok(false);
            }
            let readiness = client
                .driver
                .core()
                .readiness(&deletion, client.links.may_reach_relay());
            match readiness {
                Readiness::Ready => break,
                Readiness::Waiting => client.activity.next().await,
                Readiness::Failed(error) => return Err(error.into()),
                Readiness::Offline => {
                    let message =
                        format!("\"{name}\" must be downloaded first, and no relay is connected");
                    return Err(Failure::new("OFFLINE", message));
                }
            }
        }
        if client.driver.core().is_read_only(&self.prefix, name) {
            return Err(Failure::new(
                "FORBIDDEN",
                format!("this user has no write access to \"{name}\""),
            ));
        }
        Ok(true)
    }
}

fn edit(document: &Document, action: Action, discards: bool) -> Result<(), Failure> {
    document.commit();
    if discards {
        // Clearing a copy and merging the result yields the change events.
        let mut copy = Doc::new(random_id());
        copy.merge_without_events(&document.doc.borrow().encode_whole())?;
        deletion::clear(&mut copy, host::now_ms())?;
        submit(document, &copy.edit(0).commit())?;
    }
    let marker = action.marker(document.doc.borrow().version());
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
