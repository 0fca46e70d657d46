//! The primitives on which `ts/workspace/` builds. `ts/core.d.ts` has their exact types.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::driver::{self, Call, DownloadResult, Partial, State, SyncState, Task};
use driftwood_client_core::storage::backend::{FENCED, Key};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::layout::{self, HIDDEN_NAMES};
use driftwood_client_core::{Action, Purpose};
use driftwood_crdt::VersionVector;
use driftwood_sync::deletion::Content;
use driftwood_sync::{DocumentName, Keep, WorkspaceEntry};
use js_sys::{Array, Function, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::client::configured_client;
use crate::bindings::document::{RawDocument, document_name};
use crate::platform::error::Failure;
use crate::platform::{convert, fields, host};
use crate::runtime::client::{Client, registry, tokens};
use crate::runtime::status;
use crate::runtime::workspace::editor::{BulkEditor, RawEditor};
use crate::runtime::workspace::{Index, Workspace, WorkspaceSink};
use crate::setup::Selection;
use crate::storage::rows::value_from_js;

#[derive(serde::Serialize)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Status {
    state: &'static str,
    #[serde(rename = "switchedOff")]
    switched_off: bool,
    refusal: Option<Failure>,
    listed: bool,
    loaded: bool,
    filled: bool,
    leader: bool,
    pending: u32,
    persistent: bool,
    unreadable: bool,
}

/// The documents that a workspace still has to upload, for JavaScript; see `RawOutcome` in `ts/core.d.ts`.
#[derive(serde::Serialize)]
struct RawOutcome<'a> {
    unsent: Vec<&'a str>,
    refusals: Vec<(&'a str, Failure)>,
}

/// Creates a [`RawWorkspace`]. The promise rejects with `FORMAT_TOO_NEW`.
#[wasm_bindgen(js_name = openWorkspace)]
pub fn open_workspace(prefix: String, setup: JsValue, sink: WorkspaceSink) -> Promise {
    host::promise(async move {
        let client = configured_client(Selection::read(&setup)?).await?;
        if let Err(outdated) = client.check_version() {
            client.release();
            return Err(outdated);
        }
        let index = Index::new(sink, &client);
        Ok(RawWorkspace(Workspace(driver::Workspace::new(client, prefix, index))).into())
    })
}

/// A workspace, as the TypeScript wrapper sees it.
#[wasm_bindgen]
pub struct RawWorkspace(pub(crate) Workspace);

#[wasm_bindgen]
impl RawWorkspace {
    /// Makes the workspace hold only some of its documents. Call it before [`Self::load`].
    #[allow(clippy::cast_sign_loss, reason = "the wrapper has checked it")]
    #[wasm_bindgen(js_name = setPartial)]
    pub fn set_partial(&self, has_rows: bool, cache_bytes: Option<f64>) {
        self.0.set_partial(Partial {
            has_rows,
            cache_bytes: cache_bytes.map(|it| it as u64),
        });
    }

    /// The relay's selection of fields, once it is known.
    pub fn selection(&self) -> Option<String> {
        self.0.selection().map(|it| (*it).to_owned())
    }

    /// Resolves when the wrapper has seen each row that has arrived or was stored.
    #[wasm_bindgen(js_name = updateRows)]
    pub fn update_rows(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move { workspace.update_rows().await.map(|()| JsValue::UNDEFINED) })
    }

    /// Reads the local state. A failure is reported and retried in the background.
    pub fn load(&self, expects_memory: bool) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            workspace.load(expects_memory).await;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Resolves to the names of all local copies.
    #[wasm_bindgen(js_name = storedNames)]
    pub fn stored_names(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move { Ok(workspace.stored_names().await?.into()) })
    }

    /// Resolves to the current index rows of some documents.
    #[wasm_bindgen(js_name = readIndex)]
    pub fn read_index(&self, names: Vec<String>) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move { Ok(workspace.read_index(&names).await?.into()) })
    }

    /// Whether a document is open. If so, its state in memory is newer than its stored entry in the workspace index.
    #[wasm_bindgen(js_name = isOpen)]
    pub fn is_open(&self, name: &str) -> bool {
        document_name(name).is_ok_and(|name| self.0.client.document(&name).is_some())
    }

    /// Whether a listed document is open, and has not been downloaded.
    #[wasm_bindgen(js_name = isFragment)]
    pub fn is_fragment(&self, name: &str) -> bool {
        let document = (document_name(name).ok()).and_then(|it| self.0.client.document(&it));
        document.is_some_and(|it| self.0.is_fragment(&it))
    }

    /// Whether the listing knows of a local copy. The index follows a moment later.
    #[wasm_bindgen(js_name = isStored)]
    pub fn is_stored(&self, name: &str) -> bool {
        let node = self.0.client.node();
        let entry = |name| node.workspace_entry(&self.0.prefix, &name);
        (document_name(name).ok().and_then(entry)).is_some_and(WorkspaceEntry::is_stored)
    }

    /// Whether an edit is on its way to storage. O(open documents).
    #[wasm_bindgen(js_name = isStoring)]
    pub fn is_storing(&self) -> bool {
        self.0.client.is_storing(&self.0.prefix)
    }

    /// Whether the user may not change a document.
    #[wasm_bindgen(js_name = isReadOnly)]
    pub fn is_read_only(&self, name: &str) -> bool {
        let core = self.0.client.core();
        document_name(name).is_ok_and(|name| core.is_read_only(&self.0.prefix, &name))
    }

    /// Resolves to a description of a local copy, or to `undefined`.
    pub fn inspect(&self, name: String, with_content: bool) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            Ok(workspace
                .inspect(&document_name(&name)?, with_content)
                .await?
                .into())
        })
    }

    /// Reads the next closed copies for which changes have arrived. Returns `undefined` if there are none.
    #[wasm_bindgen(js_name = readOutdated)]
    pub fn read_outdated(&self, max: usize) -> Option<Promise> {
        let read = self.0.read_outdated(max)?;
        Some(host::promise(async move {
            read.await;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Adds the next download to the batch, and describes its copy. Those of [`Self::read_outdated`] come first.
    #[wasm_bindgen(js_name = takeDownload)]
    pub fn take_download(&self, with_content: bool) -> Option<Array> {
        self.0.take_into_batch(with_content)
    }

    /// Stores the copies of the batch that have one of these index rows. Rejects with `FENCED` if a copy was removed meanwhile.
    #[wasm_bindgen(js_name = writeDownloads)]
    pub fn write_downloads(&self, rows: &Array) -> Promise {
        let written = self.0.write_batch(rows);
        host::promise(async move { written.await.map(|()| JsValue::UNDEFINED) })
    }

    /// Records that a local copy may differ from its index row.
    #[wasm_bindgen(js_name = markDirty)]
    pub fn mark_dirty(&self, name: &str) {
        if let Ok(name) = document_name(name) {
            self.0.mark_dirty(&name);
        }
    }

    /// Whether a local copy may differ from its index row.
    #[wasm_bindgen(js_name = isDirty)]
    pub fn is_dirty(&self, name: &str) -> bool {
        document_name(name).is_ok_and(|it| self.0.is_dirty(&it))
    }

    /// Takes the next turn for each valid name.
    pub fn call(&self, names: Vec<String>, is_write: bool) -> RawCall {
        let valid = names.into_iter().filter_map(|it| document_name(&it).ok());
        let call = Call::new(self.0.0.clone(), valid.collect(), is_write);
        RawCall(RefCell::new(Some(Rc::new(call))))
    }

    /// The number of removals of local copies that this tab has applied.
    pub fn removals(&self) -> usize {
        self.0.store().map_or(0, |it| it.removals_seen())
    }

    /// Queues index rows that were made after so many removals. The next transaction writes them.
    #[wasm_bindgen(js_name = queueRows)]
    pub fn queue_rows(&self, rows: &Array, removals: usize) {
        let mut changes = Changes::default();
        self.0.add_rows(&mut changes, rows);
        if let Some(store) = self.0.store() {
            store.queue_summaries(changes, removals);
        }
    }

    /// Stores the row that tells a preview which names to skip.
    #[wasm_bindgen(js_name = storeHiddenNames)]
    pub fn store_hidden_names(&self, row: JsValue) -> Promise {
        let section = layout::section(HIDDEN_NAMES, self.0.user().as_deref());
        let mut changes = Changes::default();
        changes.set_row(
            Key::new(&[&section, &self.0.prefix]),
            Some(value_from_js(row)),
        );
        let written = (self.0.store()).map(|it| it.write_unqueued(changes, it.removals_seen()));
        host::promise(async move {
            if let Some(written) = written {
                written.await?;
            }
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Records the version of a document's local copy. If `is_new` is set, other workspaces and tabs are notified.
    ///
    /// # Errors
    /// `LIMIT_NAME`, `BAD_BYTES`.
    #[wasm_bindgen(js_name = setStored)]
    pub fn set_stored(&self, name: &str, version: &[u8], is_new: bool) -> Result<(), Failure> {
        let name = document_name(name)?;
        self.0.set_stored(&name, &VersionVector::decode(version)?);
        if is_new {
            self.0.announce(&name);
        }
        Ok(())
    }

    /// Reports the result of writing a document from [`Self::take_download`]: its encoded version, or the code of the failure.
    ///
    /// # Errors
    /// `LIMIT_NAME`, `BAD_BYTES`.
    #[wasm_bindgen(js_name = downloadEnded)]
    pub fn download_ended(
        &self,
        name: &str,
        version: &[u8],
        failure: Option<String>,
    ) -> Result<(), Failure> {
        let version = VersionVector::decode(version)?;
        let result = match failure {
            None => DownloadResult::Stored(&version),
            Some(code) if code == FENCED => DownloadResult::Superseded,
            Some(_) => DownloadResult::Failed,
        };
        self.0.download_ended(&document_name(name)?, result);
        Ok(())
    }

    /// Deletes, discards, restores, recovers or stores a document, or prepares it for a use. Resolves to whether that has changed it.
    pub fn run(&self, name: String, action: &str) -> Promise {
        let task = match action {
            "delete" => Task::Mark(Action::Delete, Content::Kept),
            "discard" => Task::Mark(Action::Delete, Content::Discarded),
            "restore" => Task::Mark(Action::Restore, Content::Kept),
            "read" => Task::Prepare(Purpose::Read),
            "edit" => Task::Prepare(Purpose::Edit),
            "create" => Task::Create,
            "recover" => Task::Recover,
            "download" => Task::Exchange,
            _ => Task::Store,
        };
        let workspace = self.0.clone();
        host::promise(async move {
            Ok(workspace
                .run(&document_name(&name)?, task, &|| false)
                .await?
                .into())
        })
    }

    /// Resolves to the names of all documents that have a copy from before their expiry.
    #[wasm_bindgen(js_name = expiredNames)]
    pub fn expired_names(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move { Ok(workspace.expired_names().await?.into()) })
    }

    /// Subscribes to the relay's list of documents. Call it once, after calling [`Self::set_stored`] for each local copy.
    pub fn start(&self) {
        self.0.start();
    }

    /// Resolves when the first listing has arrived, or no relay answers. Returns `undefined` if this device has a list to show.
    #[wasm_bindgen(js_name = downloadListing)]
    pub fn download_listing(&self) -> Option<Promise> {
        let workspace = self.0.needs_listing().then(|| self.0.clone())?;
        Some(host::promise(async move {
            workspace.download_listing(&|| false).await;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Resolves when the list shows only what a server's caller may read. Returns `undefined` if there is nothing to check.
    #[wasm_bindgen(js_name = checkAccess)]
    pub fn check_access(&self) -> Option<Promise> {
        let workspace = self.0.needs_access_check().then(|| self.0.clone())?;
        Some(host::promise(async move {
            workspace.check_access().await;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Rejects if the relay refuses a stored copy to a server's caller. Returns `undefined` if there is nothing to check.
    #[wasm_bindgen(js_name = checkCopy)]
    pub fn check_copy(&self, name: String) -> Option<Promise> {
        let workspace = self.0.needs_access_check().then(|| self.0.clone())?;
        Some(host::promise(async move {
            workspace.check_copy(&document_name(&name)?).await?;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Whether a server's caller may not read a stored copy.
    pub fn withholds(&self, name: &str) -> bool {
        document_name(name).is_ok_and(|it| self.0.withholds(&it))
    }

    /// Resolves when the listed documents are downloaded, or no relay answers.
    #[wasm_bindgen(js_name = downloadDocuments)]
    pub fn download_documents(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            workspace.download_documents().await;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Passes the changed entries of the document list to the TypeScript wrapper, followed by all entries if `all` is set.
    #[wasm_bindgen(js_name = emitEntries)]
    pub fn emit_entries(&self, all: bool) {
        self.0.emit_changes();
        if all {
            self.0.emit_entries();
        }
    }

    /// Starts the election, the downloads and the updates of the index.
    #[wasm_bindgen(js_name = runLoop)]
    pub fn run_loop(&self, keeps_all: bool) {
        (self.0.0).run_loop(if keeps_all { Keep::All } else { Keep::Opened });
    }

    /// Reports whether this tab holds the leader's lock.
    #[wasm_bindgen(js_name = onLock)]
    pub fn on_lock(&self, is_held: bool) {
        self.0.on_lock(is_held);
    }

    /// Reports that the transfers of attachments have changed.
    pub fn wake(&self) {
        self.0.wake();
    }

    /// The state of the connection, of the document list and of the pending downloads.
    pub fn status(&self) -> JsValue {
        let client = &self.0.client;
        let listing = client
            .node()
            .workspace_status(&self.0.prefix)
            .unwrap_or_default();
        let refusal = client.workspace_refusal(&self.0.prefix);
        convert::serialize(&Status {
            state: status::name_of(if refusal.is_some() {
                State::Refused
            } else {
                client.connectivity().0
            }),
            switched_off: client.is_switched_off(),
            refusal,
            listed: listing.listed,
            loaded: self.0.is_loaded(),
            filled: self.0.is_filled(),
            leader: self.0.is_leader(),
            pending: self.0.shown_downloads() as u32,
            persistent: self.0.store().is_some() && client.outdated().is_none(),
            unreadable: self.0.is_unreadable(),
        })
    }

    /// The documents with unsent changes, and the refusals among them.
    pub fn outcome(&self) -> JsValue {
        let (client, prefix) = (&self.0.client, &self.0.prefix);
        let (unsent, refusals) = (client.unsent(prefix), client.core().refusals(prefix));
        let refusals = refusals
            .iter()
            .map(|(name, error)| (name.as_str(), Failure::from(*error)));
        convert::serialize(&RawOutcome {
            unsent: unsent.iter().map(DocumentName::as_str).collect(),
            refusals: refusals.collect(),
        })
    }

    /// Whether the workspace is synced now; see `SyncState` in `ts/core.d.ts`.
    #[wasm_bindgen(js_name = syncState)]
    pub fn current_sync_state(&self) -> Array {
        describe_state(self.0.sync_state())
    }

    /// Whether the only pending work is other users' latest changes.
    #[wasm_bindgen(js_name = isFollowing)]
    pub fn is_following(&self) -> bool {
        self.0.0.is_following(&self.0.sync_state())
    }

    /// Resolves to the result of the app's wait, in the same form.
    pub fn synced(&self) -> Promise {
        let workspace = self.0.0.clone();
        host::promise(async move { Ok(describe_state(workspace.synced().await?).into()) })
    }

    /// The number of documents with unsent changes. It is cheaper than [`Self::outcome`].
    #[wasm_bindgen(js_name = unsentCount)]
    pub fn unsent_count(&self) -> usize {
        self.0.client.unsent(&self.0.prefix).len()
    }

    /// The client's current token.
    pub fn token(&self) -> Option<String> {
        Some(self.0.client.setup().login.as_ref()?.token.clone())
    }

    /// Replaces the client's token.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = setLogin)]
    pub fn set_login(&self, login: JsValue) -> Result<(), Failure> {
        self.0
            .client
            .set_login(fields::argument(login, "the login")?);
        Ok(())
    }

    /// Sets the function that renews the client's token.
    #[wasm_bindgen(js_name = setTokenProvider)]
    pub fn set_token_provider(&self, provider: Function) {
        tokens::set_source(&self.0.client, provider);
    }

    /// Disconnects the client from its relays, or reconnects it.
    #[wasm_bindgen(js_name = setOffline)]
    pub fn set_offline(&self, off: bool, remember: bool) {
        registry::set_offline(&self.0.client, off, remember);
    }

    /// Resolves to whether a function of the app has itself called for the [`Self::finish`] that begins now.
    #[wasm_bindgen(js_name = blocksFunction)]
    pub fn blocks_function(&self) -> Promise {
        let answer = self.0.0.clone().blocks_function();
        host::promise(async move { Ok(answer.await.into()) })
    }

    /// Waits for the running calls, unsubscribes and releases the client. Call it once. The promise rejects with `UNSENT_CHANGES`
    /// or the storage's failure.
    pub fn finish(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            let result = workspace.finish().await;
            workspace.free();
            result.map(|()| JsValue::UNDEFINED)
        })
    }
}

pub(crate) fn describe_state(state: SyncState<Failure>) -> Array {
    let none = JsValue::UNDEFINED;
    let (state, detail) = match state {
        SyncState::Pending => ("pending", none),
        SyncState::Synced => ("synced", none),
        SyncState::Unconfirmed => ("unconfirmed", none),
        SyncState::Refused(failure) => ("refused", failure.into()),
        SyncState::Unreadable => ("unreadable", none),
        SyncState::Failed(name) => ("uploadFailed", name.as_str().into()),
        SyncState::DownloadsFailed(count) => ("downloadsFailed", count.into()),
    };
    Array::of2(&state.into(), &detail)
}

/// A call of the app on some documents, until it has ended.
#[doc(hidden)]
#[wasm_bindgen]
pub struct RawCall(RefCell<Option<Rc<Call<Client>>>>);

#[wasm_bindgen]
impl RawCall {
    /// Resolves once the earlier calls are done with the documents, or rejects with `CALL_BLOCKED`. Returns `undefined` if they are.
    pub fn turn(&self) -> Option<Promise> {
        let call = self.0.borrow().clone()?;
        call.names.iter().find(|it| !call.has_turn(it))?;
        Some(host::promise(async move {
            call.turn().await?;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Edits the documents, and resolves when all have ended.
    pub fn update(&self, editor: RawEditor) -> Option<Promise> {
        let call = self.0.borrow().clone()?;
        let editor = BulkEditor(editor, |draft| RawDocument(draft).into());
        Some(host::promise(async move {
            driver::Workspace::update(call, editor).await;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// The number of the client's last call.
    pub fn last(&self) -> f64 {
        let call = self.0.borrow();
        (call.as_ref()).map_or(0.0, |it| it.workspace.client.last_call() as f64)
    }

    /// Reports a function of the app that began after the call `before`, and has returned a promise. Returns the function that
    /// reports its end.
    #[allow(clippy::cast_sign_loss, reason = "it is a result of `last`")]
    #[wasm_bindgen(js_name = awaitFunction)]
    pub fn await_function(&self, before: f64) -> Option<Function> {
        let call = self.0.borrow().clone()?;
        let end = call.workspace.client.await_function(before as u64);
        Some(host::once(move |_| end()))
    }

    /// Lets later calls use the documents.
    pub fn end(&self) {
        self.0.take();
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// Commits the edits of a draft, and returns whether it can do without being opened.
    #[wasm_bindgen(js_name = staysDraft)]
    pub fn stays_draft(&self) -> bool {
        self.0.stays_draft()
    }

    /// Opens a draft, which must then be closed.
    #[wasm_bindgen(js_name = keepOpen)]
    pub fn keep_open(&self) {
        self.0.keep_open();
    }
}
