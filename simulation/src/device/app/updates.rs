//! A workspace's bulk edit. For each document it opens, prepares, edits and closes, as both real clients do.

use std::cell::Cell;
use std::rc::Rc;

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::driver::{Task, Workspace};
use driftwood_client_core::Purpose;
use driftwood_sync::{DocumentName, DocumentState};

use super::{open_in_browser, Shell};
use crate::content::Edit;
use crate::device::client::{Client, Content, Failure};
use crate::device::{Effect, Host};
use crate::story::Profile;

type Pending<T> = Rc<Cell<Option<Result<T, Failure>>>>;

enum Phase {
    Opening(Pending<Rc<Content>>),
    Preparing(Pending<bool>),
}

/// The work of a bulk edit on one document.
pub(super) struct Update {
    workspace: Rc<Workspace<Client>>,
    /// `None` once the app has given the edit up.
    edit: Option<Edit>,
    phase: Phase,
    /// Whether the workspace could read the storage, and that had a copy, when the edit began.
    had_copy: bool,
    /// Whether the document is closed afterwards, because the app has no other use for it.
    pub(super) closes: bool,
}

impl Update {
    pub(super) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Preparing(_))
    }

    pub(super) fn cancel(&mut self) {
        (self.edit, self.closes) = (None, true);
    }
}

impl Shell {
    /// Starts the bulk edit of a document, unless one is running.
    pub(crate) fn update(&mut self, host: &mut Host, name: &DocumentName, edit: Edit) {
        let is_free = !self.is_signed_out && !self.updates.contains_key(name);
        let Some(workspace) = self.workspace.clone().filter(|_| is_free) else {
            return;
        };
        let had_copy = workspace.is_stored() && !host.disk.version(host.user, name).is_empty();
        self.call(host, |shell| {
            let (client, closes) = (shell.client.clone(), !shell.handles.contains_key(name));
            if client.profile == Profile::Native {
                shell.open_document(name);
            }
            let phase = match client.profile {
                _ if shell.handles.contains_key(name) => shell.prepare(&workspace, name),
                Profile::Browser => {
                    Phase::Opening(shell.spawn(open_in_browser(client, name.clone())))
                }
                Profile::Native => return,
            };
            let update = Update {
                workspace,
                edit: Some(edit),
                phase,
                had_copy,
                closes,
            };
            shell.updates.insert(name.clone(), update);
        });
    }

    fn prepare(&self, workspace: &Rc<Workspace<Client>>, name: &DocumentName) -> Phase {
        let (workspace, name) = (workspace.clone(), name.clone());
        let task = Task::Prepare(Purpose::Edit);
        Phase::Preparing(self.spawn(async move { workspace.run(&name, task, &|| false).await }))
    }

    /// Continues the bulk edits whose last operation has ended.
    pub(super) fn continue_updates(&mut self) {
        for (name, mut update) in std::mem::take(&mut self.updates) {
            if update.workspace.listener.is_evicted.get() {
                update.cancel();
            }
            let has_ended = match &update.phase {
                Phase::Opening(result) => match result.take() {
                    Some(Ok(document)) => {
                        self.handles.insert(name.clone(), document);
                        if update.edit.is_some() {
                            update.phase = self.prepare(&update.workspace, &name);
                        }
                        update.edit.is_none()
                    }
                    Some(Err(_)) => continue,
                    None => false,
                },
                // The document was closed under the edit, which then fails.
                Phase::Preparing(_) if !self.handles.contains_key(&name) => continue,
                Phase::Preparing(result) => {
                    let result = result.take();
                    if let (Some(Ok(_)), Some(edit)) = (&result, update.edit) {
                        self.apply_update(&name, &update, edit);
                    }
                    result.is_some()
                }
            };
            if !has_ended {
                self.updates.insert(name, update);
            } else if update.closes {
                self.close_document(&name);
            }
        }
        if let Some(workspace) = &self.workspace {
            workspace.set_bulk_edits(self.updates.len());
        }
    }

    fn apply_update(&self, name: &DocumentName, update: &Update, edit: Edit) {
        let (client, document) = (&self.client, &self.handles[name]);
        let node = client.node();
        let entry = node.workspace_entry(&update.workspace.prefix, name);
        let is_listed = entry.is_some_and(|it| it.is_listed() && it.state() == DocumentState::Live);
        drop(node);
        let (user, mut host) = (client.user(), client.host());
        let has_copy = update.had_copy && !host.disk.version(user, name).is_empty();
        host.effects.push(Effect::Updated {
            name: name.clone(),
            was_hidden: document.version().is_empty() && (is_listed || has_copy),
        });
        drop(host);
        document.edit(edit);
    }
}
