//! The app's calls on its workspace.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::{Future, Ready};
use std::rc::Rc;

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::driver::{self, Call, Editor, LoadDraft, Task, Workspace};
use driftwood_client_core::{Action, Purpose};
use driftwood_sync::deletion::Content as Kept;
use driftwood_sync::{DocumentName, DocumentState};

use super::Shell;
use crate::content::Edit;
use crate::device::client::{Client, Content, Failure, Handle};
use crate::device::{Effect, Host};
use crate::story::Profile;

/// How long an asynchronous function of the app takes.
const FUNCTION_MS: u64 = 100;
/// Every second one takes so long that later calls give up.
const SLOW_FUNCTION_MS: u64 = 13_000;

/// A bulk edit.
struct Update {
    workspace: Rc<Workspace<Client>>,
    call: u64,
    edit: Edit,
    /// The documents of which the workspace could read a copy when the call was made.
    had_copy: Vec<DocumentName>,
    /// The drafts that had to be opened.
    opened: RefCell<BTreeMap<DocumentName, Rc<Content>>>,
}

impl Update {
    fn apply(&self, document: &Content) {
        let (client, name) = (&self.workspace.client, &document.name);
        let node = client.node();
        let entry = node.workspace_entry(&self.workspace.prefix, name);
        let is_listed = entry.is_some_and(|it| it.is_listed() && it.state() == DocumentState::Live);
        drop(node);
        let (user, mut host) = (client.user(), client.host());
        let has_copy = self.had_copy.contains(name) && !host.disk.version(user, name).is_empty();
        host.effects.push(Effect::Updated {
            name: name.clone(),
            was_hidden: document.version().is_empty() && (is_listed || has_copy),
        });
        drop(host);
        client.calls.before_effect(self.call, document);
        document.edit(self.edit);
        client.calls.after_effect(document);
    }

    /// Returns whether the app's function waits for something before it edits.
    fn is_asynchronous(&self) -> bool {
        self.workspace.client.profile == Profile::Browser && self.call % 5 == 4
    }

    fn is_cancelled(&self) -> bool {
        self.workspace.index.is_evicted.get()
    }
}

impl Editor<Client> for Update {
    fn wants_draft(&self, name: &DocumentName) -> bool {
        !self.is_asynchronous() && !self.workspace.client.opening.borrow().contains(name)
    }

    fn is_fresh(&self, _: &DocumentName) -> bool {
        false
    }

    fn pause(&self) -> Option<impl Future<Output = ()>> {
        None::<Ready<()>>
    }

    fn edit(&self, name: &DocumentName, load: LoadDraft<'_, Client>) {
        let Some(draft) = self
            .wants_draft(name)
            .then(|| load(Handle::Draft))
            .flatten()
        else {
            return;
        };
        self.apply(&draft);
        if !draft.stays_draft() {
            draft.users.set(1);
            draft.keep_open();
            self.opened.borrow_mut().insert(name.clone(), draft);
        }
    }

    async fn edit_open(&self, name: &DocumentName) {
        let (workspace, opened) = (&self.workspace, self.opened.borrow_mut().remove(name));
        if let Some(document) = opened {
            return document.give_up().await;
        }
        if self.is_cancelled() {
            return;
        }
        let Ok(document) = workspace.client.acquire(name).await else {
            return;
        };
        let is_ready = run(workspace, name, Task::Prepare(Purpose::Edit)).await;
        if is_ready && self.is_asynchronous() {
            let client = &workspace.client;
            let is_slow = self.call.is_multiple_of(2);
            let duration_ms = [FUNCTION_MS, SLOW_FUNCTION_MS][usize::from(is_slow)];
            let (end, due) = (
                client.await_function(client.last_call()),
                client.host().now + duration_ms,
            );
            client.sleep_until(due).await;
            end();
        }
        if is_ready && document.is_open() && !self.is_cancelled() {
            self.apply(&document);
        }
        let is_shared = document.users.get() > 1;
        document.give_up().await;
        if is_shared && workspace.client.profile == Profile::Browser {
            run(workspace, name, Task::Store).await;
        }
    }

    fn on_ended(&self, _: &DocumentName, _: Result<(), Failure>) {}
}

/// Runs a task of a call, and returns whether it has succeeded. Closing the workspace must not end it.
async fn run(workspace: &Workspace<Client>, name: &DocumentName, task: Task) -> bool {
    let online_link = || {
        let client = &workspace.client;
        (client.link.get()).filter(|_| client.connectivity().0 == driver::State::Online)
    };
    let link = online_link();
    let result = workspace.run(name, task, &|| false).await;
    let lacks_download = matches!(&result, Err(Failure::Driver(it)) if matches!(**it, driver::Error::NotDownloaded(_)));
    if lacks_download && link.is_some() && link == online_link() {
        (workspace.client.host().effects).push(Effect::SkippedDownload(name.clone()));
    }
    let is_closed = matches!(&result, Err(Failure::Driver(it)) if matches!(**it, driver::Error::WorkspaceClosed));
    if is_closed && !workspace.index.is_evicted.get() {
        (workspace.client.host().effects).push(Effect::OutOfOrder(name.clone()));
    }
    result.is_ok()
}

impl Shell {
    fn call_on(&self, names: &[DocumentName]) -> Option<(Call<Client>, u64)> {
        let workspace = self.workspace.clone().filter(|_| !self.is_signed_out)?;
        Some((
            Call::new(workspace, names.to_vec(), true),
            self.client.calls.next(),
        ))
    }

    /// Starts a bulk edit.
    pub(crate) fn update(&mut self, host: &mut Host, names: &[DocumentName], edit: Edit) {
        let mut had_copy = names.to_vec();
        had_copy.retain(|name| !host.disk.version(host.user, name).is_empty());
        self.call(host, |shell| {
            let (call, number) = shell.call_on(names)?;
            had_copy.retain(|_| call.workspace.is_stored());
            let update = Update {
                workspace: call.workspace.clone(),
                call: number,
                edit,
                had_copy,
                opened: RefCell::default(),
            };
            Some(shell.spawn(async move {
                if call.workspace.client.profile == Profile::Browser {
                    return Workspace::update(Rc::new(call), update).await;
                }
                let turn = call.turn().await;
                turn.expect("a native app has no asynchronous functions");
                for name in &call.names {
                    update.edit_open(name).await;
                }
            }))
        });
    }

    /// Starts to delete or restore a document.
    pub(crate) fn act(&mut self, host: &mut Host, name: &DocumentName, action: Action, kept: Kept) {
        self.call(host, |shell| {
            let (call, number) = shell.call_on(std::slice::from_ref(name))?;
            Some(shell.spawn(async move {
                call.turn().await.ok()?;
                let (client, name) = (&call.workspace.client, &call.names[0]);
                let mut held = None;
                if client.profile == Profile::Native {
                    held = Some(client.acquire(name).await.ok()?);
                }
                let marks = &client.calls.marks;
                (marks.borrow_mut()).insert(name.clone(), (number, Edit::Mark(action, kept)));
                run(&call.workspace, name, Task::Mark(action, kept)).await;
                marks.borrow_mut().remove(name);
                held?.give_up().await;
                Some(())
            }))
        });
    }

    /// Closes a browser's workspace and opens it again at once, as a component does that is mounted again.
    pub(crate) fn reopen_workspace(&mut self, host: &mut Host) {
        self.call(host, |shell| {
            let may_reopen = shell.client.profile == Profile::Browser && !shell.is_signed_out;
            if let Some(old) = shell.workspace.take_if(|_| may_reopen) {
                shell.spawn(async move { drop(old.finish().await) });
                shell.open_workspace();
            }
        });
    }

    /// Returns whether the workspace's status says "synced" although other users' changes are arriving.
    pub(crate) fn is_following(&mut self, host: &mut Host) -> bool {
        self.call(host, |shell| {
            let workspace = shell.workspace.as_ref();
            workspace.is_some_and(|it| it.is_following(&it.sync_state()))
        })
    }

    /// Starts the app's `synced()`. The function returns whether that has succeeded.
    pub(crate) fn wait_until_synced(
        &mut self,
        host: &mut Host,
    ) -> Option<impl Fn() -> Option<bool> + use<>> {
        let result = self.call(host, |shell| {
            let workspace = shell.workspace.clone()?;
            Some(shell.spawn(async move {
                matches!(workspace.synced().await, Ok(driver::SyncState::Synced))
            }))
        })?;
        Some(move || result.get())
    }
}
