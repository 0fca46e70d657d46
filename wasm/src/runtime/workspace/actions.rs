//! Deletes, restores, recovers or stores a workspace's document, which is opened in the background if necessary.

use std::rc::Rc;

use driftwood_client_core::{Action, Deletion, Goal, Purpose, Readiness};
use driftwood_crdt::Doc;
use driftwood_sync::deletion::Content;
use driftwood_sync::{expiry, DocumentName, ErrorCode};

use super::Workspace;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{background, opening};
use crate::runtime::document::Document;
use crate::runtime::workspace;

/// A task of [`Workspace::run`].
#[derive(Clone, Copy)]
pub(crate) enum Task {
    Store,
    /// Stores the relay's copy if the use needs it. Fails if the use must not proceed.
    Prepare(Purpose),
    Mark(Action, Content),
    Recover,
    /// Deletes duplicate recoveries, and removes a snapshot that has nothing left to recover.
    Settle,
}

impl Workspace {
    /// Runs a task, and waits until the document is stored. Returns whether the task has changed it.
    pub(crate) async fn run(&self, name: &DocumentName, task: Task) -> Result<bool, Failure> {
        let Task::Prepare(purpose) = task else {
            return self.run_on_document(name, task).await;
        };
        if self.wait_before(name, purpose).is_some() {
            self.run_on_document(name, task).await?;
        }
        let refusal = self.client.driver.core().edit_refusal(&self.prefix, name);
        match refusal.filter(|_| purpose == Purpose::Edit) {
            Some(error) if error.code == ErrorCode::Forbidden => Err(forbidden(name)),
            Some(error) => Err(error.into()),
            None => Ok(false),
        }
    }

    fn wait_before(&self, name: &DocumentName, purpose: Purpose) -> Option<Deletion> {
        let core = self.client.driver.core();
        core.wait_before((&self.prefix, name), purpose, self.store().is_none())
    }

    async fn run_on_document(&self, name: &DocumentName, task: Task) -> Result<bool, Failure> {
        let client = self.client.lifetime.retain();
        client.driver.core_mut().acquire(name, Goal::Upload);
        let result = loop {
            if let Some(result) = self.attempt(name, task).await.transpose() {
                break result;
            }
        };
        workspace::note_written(&client.workspaces, &client.siblings, &client.storage, name);
        client.update(|core| core.release(name));
        client.lifetime.release();
        result
    }

    /// Tries the task once. Returns `None` if other code opened or closed the document meanwhile, so that the caller retries.
    async fn attempt(&self, name: &DocumentName, task: Task) -> Result<Option<bool>, Failure> {
        self.check_open()?;
        let client = &self.client;
        let (document, is_ours) = match client.documents.get(name) {
            Some(document) => (document, false),
            None => match opening::load_document(client, name.clone(), None).await {
                Err(_) if client.documents.get(name).is_some() => return Ok(None),
                loaded => (loaded?, true),
            },
        };
        let result = self.apply(&document, task).await;
        if matches!(result, Ok(Some(true))) && document.is_background() && self.store().is_none() {
            // The process may end as soon as the call returns.
            opening::wait_for_upload(&document).await;
        }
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

    async fn apply(&self, document: &Rc<Document>, task: Task) -> Result<Option<bool>, Failure> {
        self.check_open()?;
        let name = document.name.clone();
        let deletion = match task {
            Task::Store | Task::Settle => None,
            Task::Mark(action, _) => {
                Some(Deletion::new(name, action, document.doc.borrow().version()))
            }
            Task::Prepare(purpose) => self.wait_before(&name, purpose),
            Task::Recover => Some(Deletion::after_sync(name)),
        };
        let mut has_changed = false;
        if let Some(deletion) = deletion {
            let mut copy = None;
            if self.wait_until_ready(document, &deletion).await? && matches!(task, Task::Recover) {
                copy = document.read_expired().await?;
            }
            if !self.client.documents.contains(document) {
                return Ok(None);
            }
            let (core, name) = (self.client.driver.core(), &document.name);
            if core.is_read_only(&self.prefix, name) && !matches!(task, Task::Prepare(_)) {
                return Err(forbidden(name));
            }
            drop(core);
            has_changed = edit(document, task, copy)?;
        }
        if matches!(task, Task::Recover | Task::Settle) {
            let (driver, name) = (&self.client.driver, &document.name);
            let may_write = !driver.core().is_read_only(&self.prefix, name);
            if may_write {
                edit(document, Task::Settle, None)?;
            }
            document.read_expired().await?;
        }
        if self.store().is_some() {
            background::finish_storing(document).await?;
        }
        Ok(Some(has_changed))
    }

    /// Waits until the action can be applied to the document. Returns `false` if the document was closed meanwhile.
    async fn wait_until_ready(
        &self,
        document: &Document,
        deletion: &Deletion,
    ) -> Result<bool, Failure> {
        let (client, name) = (&self.client, &document.name);
        loop {
            self.check_open()?;
            if !client.documents.contains(document) {
                return Ok(false);
            }
            let readiness = client
                .driver
                .core()
                .readiness(deletion, client.links.may_reach_relay());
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
        Ok(true)
    }
}

fn forbidden(name: &DocumentName) -> Failure {
    let message = format!("this user has no write access to \"{name}\"");
    Failure::new("FORBIDDEN", message)
}

/// Returns whether there was anything to do. `copy` is the state to recover from.
fn edit(document: &Document, task: Task, copy: Option<Doc>) -> Result<bool, Failure> {
    document.commit();
    if copy.is_some() || matches!(task, Task::Mark(_, Content::Discarded)) {
        document.remembers_ids.set(true);
        document.before_edit();
    }
    let (doc, now_ms) = (document.doc.borrow(), host::now_ms());
    let may_count = document.client.driver.node().may_count_deletions();
    let is_synced = document.client.driver.node().is_synced(&document.name);
    let delta = match (task, copy) {
        (Task::Mark(action, content), _) => {
            action.delta::<Failure>(&doc, content, may_count, now_ms)?
        }
        (Task::Settle, _) => expiry::remove_duplicates(&doc),
        (_, Some(copy)) => {
            expiry::recover_with::<Failure>(&doc, copy, (!is_synced).then_some(now_ms))?
        }
        _ => None,
    };
    drop(doc);
    let Some(delta) = delta else {
        return Ok(false);
    };
    // Merging the delta yields the change events.
    document.prepare_for_expiry(delta.to());
    let changes = document.doc.borrow_mut().merge(&delta)?;
    document.emit_changes(&changes);
    document.submit(&delta);
    Ok(true)
}
