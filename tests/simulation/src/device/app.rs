//! An app on the driver: what it does when a story tells it to, and what it sees of the client's state.

mod calls;
mod handles;
mod page;

use std::cell::{Cell, Ref};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::driver::io::{Content as _, Storage as _};
use driftwood_client_core::driver::{self, Backlog, Partial, State, SyncState, Workspace};
use driftwood_client_core::storage::comparison;
use driftwood_client_core::{Core, Fault, LocalCopy};
use driftwood_crdt::{Doc, Journal, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Input, Keep, Level, LinkId, Time};

use super::client::{Client, Content, Failure, Index, login};
use super::{Effect, Host};
use crate::content::Edit;
use crate::story::Profile;

/// The delay before the app opens a document again that the disk has failed.
const RETRY_MS: u64 = 5_000;
/// The time for which the app keeps a document open to get the relay's answer.
const ANSWER_MS: u64 = 1_000;

/// A running app.
pub(crate) struct Shell {
    client: Rc<Client>,
    /// The documents that the app has open.
    handles: BTreeMap<DocumentName, Rc<Content>>,
    workspace: Option<Rc<Workspace<Client>>>,
    /// Whether the app has wiped its storage, or has closed everything. It then opens nothing.
    pub(super) is_signed_out: bool,
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.client.tasks.clear();
        self.client.abandon();
    }
}

/// Opens the unsent copies that do not belong to the client's relay, as the manual tells an app to. They may have been meant
/// to stay on the device.
async fn open_foreign_copies(client: Rc<Client>) {
    let (user, connection) = (client.user(), client.setup().destination());
    let opens_all = !client.host().setup.has_workspace && !connection.is_local();
    let find = || {
        let host = client.host();
        let (disk, mut names) = (&host.disk, host.disk.names(user));
        names.retain(|name| {
            let copy = disk.copy(user, name).expect("it is listed");
            let is_own = |it: &Destination| it.shares_relay_with(&connection);
            let is_local = driver::has_local_changes(copy.origin.as_ref(), &copy.acks);
            let is_foreign = is_local && copy.outbox.is_empty() || !copy.outbox.iter().all(is_own);
            let is_unknown = copy.acks.relay.is_empty() || host.address > 0;
            disk.has_unsent_of_first_release(user, name) && is_unknown && !connection.is_local()
                || opens_all && is_foreign
        });
        names
    };
    while client.user() == user && !client.has_ended() && !find().is_empty() {
        for name in find() {
            if let Ok(document) = client.acquire(&name).await {
                if !document.has_unsent() {
                    // Only the relay's answer shows that the first release has added to a downloaded copy.
                    let due = client.host().now + ANSWER_MS;
                    client.sleep_until(due).await;
                }
                document.give_up().await;
            }
        }
        let due = client.host().now + RETRY_MS;
        client.sleep_until(due).await;
    }
}

impl Shell {
    pub(super) fn start(host: &mut Host) -> Self {
        let mut shell = Self {
            client: Client::new(host),
            handles: BTreeMap::new(),
            workspace: None,
            is_signed_out: false,
        };
        shell.call(host, |shell| {
            let client = shell.client.retain();
            shell
                .hurry(async move { client.start().await })
                .and_then(Result::ok)
                .expect("the client starts");
            shell.client.schedule_renewal();
            shell.start_app();
        });
        shell
    }

    /// Closes the documents and the workspace, so that the client ends when its work does.
    pub(super) fn close_everything(&mut self, host: &mut Host) {
        self.call(host, |shell| {
            for name in shell.handles.keys().cloned().collect::<Vec<_>>() {
                shell.close_document(&name);
            }
            if let Some(workspace) = shell.workspace.take() {
                shell.spawn(async move { drop(workspace.finish().await) });
            }
            shell.client.release();
        });
    }

    /// Returns the true time at which another client uploads what this one has left.
    pub(super) fn next_restart(&self) -> Option<u64> {
        Some(self.client.next.borrow().as_ref()?.0)
    }

    /// Starts that client if it is due, and returns whether it was.
    pub(super) fn restart(&mut self, host: &mut Host) -> bool {
        let ended = self.client.clone();
        let Some((_, setup)) = ended.next.borrow_mut().take_if(|it| it.0 <= host.now) else {
            return false;
        };
        if !host.disk.is_idle() {
            // A tab has only one connection here, and the ended client still writes to it.
            ended.next.replace(Some((host.now + RETRY_MS, setup)));
            return false;
        }
        ended.tasks.clear();
        ended.abandon();
        self.client = Client::with_setup(host, setup, ended.process.clone());
        self.call(host, |shell| {
            let client = shell.client.retain();
            client.install_keys();
            shell.spawn(async move {
                client.start().await.expect("the client starts");
                client.upload_outbox().await;
                client.release();
            });
        });
        host.effects.push(Effect::Restarted);
        true
    }

    /// Calls the client, and then lets it do what follows without a delay.
    fn call<R>(&mut self, host: &mut Host, call: impl FnOnce(&mut Self) -> R) -> R {
        let client = self.client.clone();
        client.with_host(host, || {
            let result = call(self);
            loop {
                client.run_tasks();
                for name in client.unreadable.take() {
                    client.update(|core| core.fail(&name));
                }
                self.close_evicted();
                if let Some(workspace) = &self.workspace {
                    workspace.index.serve(workspace);
                }
                if !client.tasks.has_due() {
                    client.run_tasks();
                    return result;
                }
            }
        })
    }

    /// Closes the documents and the workspace that the driver has ended.
    fn close_evicted(&mut self) {
        let evicted = self.handles.iter().filter(|(_, it)| !it.is_open());
        for name in evicted.map(|it| it.0.clone()).collect::<Vec<_>>() {
            self.close_document(&name);
        }
        if let Some(workspace) = self.workspace.take_if(|it| it.index.is_evicted.get()) {
            workspace.close();
        }
    }

    /// Starts an operation, and returns the place where its result will be.
    fn spawn<T: 'static>(
        &self,
        operation: impl Future<Output = T> + 'static,
    ) -> Rc<Cell<Option<T>>> {
        let result = Rc::new(Cell::new(None));
        let slot = result.clone();
        let task = async move { slot.set(Some(operation.await)) };
        self.client.tasks.spawn(Box::pin(task));
        result
    }

    /// Runs an operation whose result the next step needs, on a disk that answers at once. Returns `None` if it has to wait.
    fn hurry<T: 'static>(&self, operation: impl Future<Output = T> + 'static) -> Option<T> {
        let (client, result) = (&self.client, self.spawn(operation));
        client.run_tasks();
        loop {
            let result = result.take();
            if result.is_some() || !client.hurry_disk() {
                return result;
            }
        }
    }

    /// Opens the workspace. A browser's app without one shows a home page, because a client without documents ends.
    fn start_app(&mut self) {
        self.client.install_keys();
        let (client, user) = (self.client.clone(), self.client.user());
        let host = client.host();
        let (prefix, has_workspace) = (host.notebook().prefix, host.setup.has_workspace);
        let copy = |name: DocumentName| (host.disk.copy(user, &name).expect("it is listed"), name);
        let is_native = client.profile == Profile::Native;
        let names = host.disk.names(user).into_iter().filter(|_| is_native);
        let copies: Vec<_> = names.map(copy).collect();
        drop(host);
        if has_workspace {
            self.open_workspace();
        } else if client.profile == Profile::Browser {
            self.open_document(&DocumentName::new(&format!("{prefix}home")).expect("a valid name"));
        }
        for (copy, name) in copies {
            let local = LocalCopy {
                version: copy.version.clone(),
                acks: copy.acks.clone(),
                is_volatile: false,
            };
            client.found_copy(&name, &local);
        }
        if !is_native {
            client
                .tasks
                .spawn(Box::pin(open_foreign_copies(client.clone())));
        }
    }

    fn open_workspace(&mut self) {
        let (client, prefix) = (&self.client, self.client.host().notebook().prefix);
        let workspace = Workspace::new(client.retain(), prefix.to_owned(), Index::new(client));
        if client.host().is_partial {
            workspace.set_partial(Partial {
                has_rows: true,
                cache_bytes: Some(0),
            });
        }
        self.workspace = Some(workspace.clone());
        let started = self.hurry(async move {
            workspace.load(false).await;
            workspace.start();
            match workspace.client.profile {
                Profile::Browser if workspace.has_rows() => {
                    workspace.run_loop(Keep::Opened);
                }
                Profile::Browser => workspace.run_loop(Keep::All),
                Profile::Native => workspace.set_leading(Some(Keep::All)),
            }
        });
        started.expect("starting waits only for the disk");
    }

    /// Returns the text that the app's list shows for a document.
    pub(crate) fn row(&self, name: &DocumentName) -> Option<String> {
        self.workspace
            .as_ref()?
            .index
            .rows
            .borrow()
            .get(name)
            .cloned()
    }

    pub(crate) fn core(&self) -> Ref<'_, Core<Failure>> {
        self.client.core()
    }

    /// Passes an input to the protocol.
    pub(crate) fn input(&mut self, host: &mut Host, input: Input) {
        self.call(host, |it| it.client.input(input));
    }

    /// Asks the app for a token, which precedes each connection attempt.
    pub(crate) fn renew_token(&mut self, host: &mut Host) {
        self.call(host, |Self { client, .. }| match client.profile {
            Profile::Browser => client.dialling(0),
            Profile::Native => {
                let login = login(&mut client.host());
                client.on_login(Ok(Some(login)));
            }
        });
        let is_allowed = self.client.may_dial.take() || self.client.profile == Profile::Native;
        assert!(is_allowed, "the token function answers at once");
    }

    /// Reports the result of a connection attempt.
    pub(crate) fn dialled(&mut self, host: &mut Host, link: Option<LinkId>) {
        self.call(host, |Self { client, .. }| {
            client.link.set(link);
            client.early_dial.take();
            if let Some(link) = link {
                return client.connected(link, Some(0));
            }
            client.is_first_attempt.set(false);
            client.input(Input::Tick);
        });
    }

    pub(crate) fn disconnected(&mut self, host: &mut Host, link: LinkId) {
        let now = host.now;
        self.call(host, |Self { client, .. }| {
            if client.link.take().is_some() {
                client.is_first_attempt.set(false);
            } else if client.is_dialling.get() && client.is_first_attempt.get() {
                // The driver has hung up and dialled again. That is no failure, so a real socket connects at once.
                client.early_dial.set(Some(now));
            }
            client.disconnected(link);
        });
    }

    /// Returns whether the connection's state allows requests about attachments.
    pub(crate) fn can_transfer(&self) -> bool {
        match self.client.profile {
            Profile::Browser => self.client.may_reach_relay(),
            Profile::Native => self.client.connectivity().0 == State::Online,
        }
    }

    /// Returns the true time of the next timer or disk event.
    pub(crate) fn next_timer(&self, host: &Host) -> Option<u64> {
        let timer = self.client.timer.get().map(|due: Time| host.true_time(due));
        timer.into_iter().chain(self.client.next_disk_event()).min()
    }

    pub(crate) fn run_timers(&mut self, host: &mut Host) {
        let (now, time) = (host.now, host.time());
        self.call(host, |Self { client, .. }| {
            if client.timer.get().is_some_and(|due| due <= time) {
                client.timer.set(None);
                client.on_timer();
            }
            client.run_disk(now);
            if client.profile == Profile::Native {
                client.update(Core::evict);
            }
        });
    }

    /// Continues as the user of `host`. Returns `false` if that takes a new client.
    pub(crate) fn switch_user(&mut self, host: &mut Host) -> bool {
        self.client.profile == Profile::Browser
            && !self.is_signed_out
            && self.call(host, |shell| {
                let client = shell.client.clone();
                let login = login(&mut client.host());
                client.set_login(login);
                client.calls.forget_changes();
                for name in shell.handles.keys().cloned().collect::<Vec<_>>() {
                    shell.close_document(&name);
                }
                if let Some(workspace) = shell.workspace.take() {
                    workspace.index.is_evicted.set(true);
                    workspace.close();
                }
                client.errors.0.take();
                shell.start_app();
                true
            })
    }

    /// Begins to write the queue of a client that is about to end.
    pub(super) fn commit_before_exit(&self, host: &mut Host) {
        self.client.with_host(host, || self.client.commit_now());
    }

    /// Gives an app without a login the user of `host`. Its documents and its workspace stay open.
    pub(super) fn sign_in(&mut self, host: &mut Host) {
        self.call(host, |Self { client, .. }| {
            let login = login(&mut client.host());
            client.has_token_source.set(true);
            client.calls.forget_changes();
            client.set_login(login);
        });
    }

    fn open_document(&mut self, name: &DocumentName) {
        let (client, opened) = (self.client.clone(), name.clone());
        if self.handles.contains_key(name) || self.is_signed_out {
            return;
        }
        if client.profile == Profile::Browser {
            // The app's `open()` waits for its own `close()`.
            client.run_tasks();
            while client.is_changing_hands(name) && client.hurry_disk() {}
        }
        if client.is_changing_hands(name) {
            return;
        }
        let document = self.hurry(async move { client.acquire(&opened).await });
        if let Ok(document) = document.expect("opening waits only for the disk") {
            self.handles.insert(name.clone(), document.clone());
            if document.version().is_empty() {
                self.spawn(document.wait_for_content());
            }
        }
    }

    fn close_document(&mut self, name: &DocumentName) {
        if let Some(document) = self.handles.remove(name) {
            self.spawn(document.give_up());
        }
    }

    /// Opens a document for the app, unless it is being opened or closed.
    pub(crate) fn open(&mut self, host: &mut Host, name: &DocumentName) {
        self.call(host, |it| it.open_document(name));
    }

    pub(crate) fn close(&mut self, host: &mut Host, name: &DocumentName) {
        self.call(host, |it| it.close_document(name));
    }

    /// Returns the replica ID that an open document shows to the app.
    pub(crate) fn show_replica(
        &mut self,
        host: &mut Host,
        name: &DocumentName,
    ) -> Option<ReplicaId> {
        self.call(host, |it| {
            let document = it.handles.get(name)?;
            if it.client.profile == Profile::Browser {
                document.pin_id();
            }
            Some(document.doc.borrow().replica())
        })
    }

    /// Starts the app's wait until a relay has saved an open document.
    pub(crate) fn request_ack(&mut self, host: &mut Host, name: &DocumentName) {
        self.call(host, |it| it.client.update(|core| core.request_ack(name)));
    }

    /// Edits a document, if the app has it open.
    pub(crate) fn edit(&mut self, host: &mut Host, name: &DocumentName, edit: Edit) {
        self.call(host, |it| {
            it.handles.get(name).map(|document| document.edit(edit))
        });
    }

    pub(crate) fn set_keys(&mut self, host: &mut Host) {
        self.call(host, |it| it.client.install_keys());
    }

    /// Starts to reseal a document, if the app has it open.
    pub(crate) fn reseal(&mut self, host: &mut Host, name: &DocumentName) {
        self.call(host, |shell| {
            if let Some(document) = shell.handles.get(name).cloned() {
                shell.spawn(async move { document.reseal().await });
            }
        });
    }

    /// Returns whether a document that the app has open works with its stored copy.
    pub(crate) fn is_persistent(&self, name: &DocumentName) -> bool {
        self.handles.get(name).is_some_and(|it| it.is_persistent())
    }

    /// Returns whether the client has failed to open its storage or to read an open document, and has not succeeded since.
    pub(crate) fn lacks_storage(&self) -> bool {
        self.client.open_failure().is_some() || self.handles.values().any(|it| !it.is_persistent())
    }

    /// Returns whether the workspace has started without its stored listing, and has not read that since.
    pub(crate) fn lacks_listing(&self) -> bool {
        self.workspace.as_ref().is_some_and(|it| it.is_unreadable())
    }

    /// Returns whether a write has failed and waits for its retry, although a sibling tab may have written since.
    pub(crate) fn has_failed_write(&self) -> bool {
        self.client.write_failure().is_some()
    }

    pub(super) fn early_dial(&self) -> Option<u64> {
        self.client.early_dial.get()
    }

    pub(super) fn is_dialling(&self) -> bool {
        self.client.is_dialling.get()
    }

    /// Returns a document that the app has open.
    pub(crate) fn document(&self, name: &DocumentName) -> Option<Ref<'_, Doc>> {
        Some(self.handles.get(name)?.doc.borrow())
    }

    pub(crate) fn journal(&self, name: &DocumentName) -> Option<Ref<'_, Journal>> {
        Ref::filter_map(self.handles.get(name)?.journal.borrow(), Option::as_ref).ok()
    }

    /// Returns the changes for which the app's `saved()` or status would confirm this level.
    pub(crate) fn saved(&self, host: &Host, name: &DocumentName, level: Level) -> VersionVector {
        let (client, handle) = (&self.client, self.handles.get(name));
        if client.profile == Profile::Browser {
            // A document without its key has acknowledgements of changes that it does not hold.
            let common = |it: &Rc<Content>| {
                let (progress, version) = (it.progress(), it.version());
                let saved = progress.saved(level).iter();
                let capped =
                    saved.map(|(replica, count)| (replica, count.min(version.get(replica))));
                capped.collect()
            };
            return handle.map_or_default(common);
        }
        let mut saved = handle.map_or_default(|_| client.node().saved(name, level));
        if client
            .core()
            .status(name)
            .is_some_and(|it| it.saved >= Some(level))
        {
            let open = client.document(name).map(|it| it.version().clone());
            saved.merge(&open.unwrap_or_else(|| host.disk.version(host.user, name)));
        }
        saved
    }

    /// Returns the result of the app's `unsent()`, which in a browser reads the storage.
    pub(crate) fn unsent(&self, host: &Host) -> Vec<DocumentName> {
        let client = &self.client;
        if client.profile == Profile::Native {
            return client.unsent(host.notebook().prefix);
        }
        let mut names = host.disk.contents().unsent(host.user).to_vec();
        names.extend(client.unsent_in_memory());
        names
    }

    /// Returns whether the app's `synced()` for all documents would succeed, or `None` if it has no such call.
    pub(crate) fn is_synced(&self, host: &Host) -> Option<bool> {
        let client = &self.client;
        let is_browser = client.profile == Profile::Browser;
        if is_browser && self.workspace.is_none() || !host.has_relay {
            return None;
        }
        client.read_clocks(host);
        let state = match &self.workspace {
            Some(workspace) if is_browser => workspace.sync_state(),
            _ => client.sync_state(host.notebook().prefix, &[], Backlog::default()),
        };
        Some(matches!(state, SyncState::Synced) && (is_browser || client.write_failure().is_none()))
    }

    /// Returns the documents that `unsent()` or the status counts as unsent, except during a device's first comparison.
    pub(crate) fn shown_as_unsent(&self, host: &Host) -> Vec<DocumentName> {
        let ((owner, connection), contents) = (self.client.account(), host.disk.contents());
        let comparison = contents.query(|view| comparison::read(view, owner, &connection));
        if comparison.is_none_or(|it| it.resume_at.is_some()) {
            return Vec::new();
        }
        [
            self.unsent(host),
            self.client.unsent(host.notebook().prefix),
        ]
        .concat()
    }

    /// Returns whether the client reports a refused login to the app.
    pub(crate) fn is_login_refused(&self) -> bool {
        self.client.connectivity().0 == State::Refused
    }

    /// Returns the error that tells the app why a document does not sync.
    pub(crate) fn refusal(&self, host: &Host, name: &DocumentName) -> Option<ErrorCode> {
        let client = &self.client;
        if client.profile == Profile::Native {
            return match client.core().status(name)?.fault? {
                Fault::Protocol(error) => Some(error.code),
                Fault::Storage => Some(ErrorCode::StorageFull),
            };
        }
        if let Some(document) = self.handles.get(name) {
            let Failure::Protocol(error) = document.refusal()? else {
                return None;
            };
            return Some(error.code);
        }
        let (code, told) = *client.errors.0.borrow().get(name)?;
        // The core does not report a refusal of changes that were made under other grants, because it is expected.
        let connection = client.setup().destination();
        let copy = host.disk.copy(host.user, name);
        let mut entries = copy.iter().flat_map(|it| &it.outbox);
        (told == Some(code) || entries.any(|it| it.has_other_grants(&connection))).then_some(code)
    }
}
