//! Connects the driver's workspaces to `ts/workspace/`, which derives the summaries and publishes the changes.

pub(crate) mod copies;
mod downloads;
pub(crate) mod editor;

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::rc::{Rc, Weak};

use driftwood_client_core::driver;
use driftwood_client_core::driver::io::{self, Candidacy, WorkspaceEvent};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::listing;
use driftwood_client_core::storage::store::Store;
use driftwood_sync::{ChangeKind, DocumentName};
use js_sys::{Array, Promise, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::runtime::client::Client;

#[wasm_bindgen]
extern "C" {
    /// The app's end of a workspace; see `WorkspaceSink` in `ts/core.d.ts`.
    pub type WorkspaceSink;
    #[wasm_bindgen(method, js_name = statusChanged)]
    fn status_changed(this: &WorkspaceSink);
    #[wasm_bindgen(method)]
    fn entry(this: &WorkspaceSink, name: &str, state: &str, change: Option<&str>);
    #[wasm_bindgen(method)]
    fn written(this: &WorkspaceSink, name: Option<&str>);
    #[wasm_bindgen(method, getter, js_name = needsContent)]
    pub(crate) fn needs_content(this: &WorkspaceSink) -> bool;
    #[wasm_bindgen(method)]
    pub(crate) fn closing(this: &WorkspaceSink, copy: Array, is_draft: bool);
    #[wasm_bindgen(method)]
    pub(crate) fn expired(this: &WorkspaceSink, name: &str);
    #[wasm_bindgen(method, js_name = editHidden)]
    pub(crate) fn edit_hidden(this: &WorkspaceSink, edit: &Array);
    #[wasm_bindgen(method)]
    pub(crate) fn content(this: &WorkspaceSink, len: usize) -> JsValue;
    #[wasm_bindgen(method)]
    pub(crate) fn error(this: &WorkspaceSink, error: JsValue, is_fatal: bool);
    #[wasm_bindgen(method)]
    fn update(this: &WorkspaceSink, names: Option<Array>) -> Promise;
    #[wasm_bindgen(method)]
    fn choose(this: &WorkspaceSink, names: Array, fields: &str) -> Promise;
    #[wasm_bindgen(method, js_name = storeDownloads)]
    fn store_downloads(this: &WorkspaceSink) -> Promise;
    #[wasm_bindgen(method, js_name = storeCaches)]
    fn store_caches(this: &WorkspaceSink, with_listing: bool) -> Promise;
    #[wasm_bindgen(method)]
    fn compete(this: &WorkspaceSink, candidacy: u8) -> bool;
    #[wasm_bindgen(method, getter, js_name = hasTransfers)]
    fn has_transfers(this: &WorkspaceSink) -> bool;
}

/// The batch of downloads that is being collected.
#[derive(Default)]
struct Downloads {
    /// The closed copies whose changes wait to be merged, last first. `None` if the read has failed.
    copies: Vec<(DocumentName, Option<StoredCopy>)>,
    changes: Changes,
    has_updates: bool,
    /// How much of the removal log was applied when the batch began, and the seed of its new copies' salts.
    start: Option<(usize, u64)>,
}

/// The driver's way to the app's end of a workspace.
pub(crate) struct Index {
    /// The sink, until the workspace closes. The sink refers to the workspace, so neither could be collected otherwise.
    sink: RefCell<Option<WorkspaceSink>>,
    client: Weak<Client>,
    /// Whether the app has been told that a later release has upgraded the database.
    is_outdated: Cell<bool>,
    downloads: RefCell<Downloads>,
}

impl Index {
    pub(crate) fn new(sink: WorkspaceSink, client: &Client) -> Self {
        Self {
            sink: RefCell::new(Some(sink)),
            client: client.weak(),
            is_outdated: Cell::new(false),
            downloads: RefCell::default(),
        }
    }

    pub(crate) fn with<T>(&self, call: impl FnOnce(&WorkspaceSink) -> T) -> Option<T> {
        self.sink.borrow().as_ref().map(call)
    }

    pub(crate) fn release(&self) {
        self.sink.take();
    }

    /// Every scan and download fails after an upgrade of the database. The app hears of that once, and the lock goes to a tab
    /// that can store.
    fn report(&self, sink: &WorkspaceSink, error: Failure) {
        let outdated = (self.client.upgrade()).and_then(|it| it.check_version().err());
        match outdated.filter(|it| it.code == error.code) {
            None => sink.error(error.into(), false),
            Some(_) if self.is_outdated.replace(true) => {}
            Some(outdated) => {
                sink.compete(Candidacy::Withdraw as u8);
                sink.error(outdated.into(), false);
            }
        }
    }
}

/// Waits for a promise of the TypeScript side.
pub(crate) async fn result_of(promise: Option<Promise>) -> Result<JsValue, Failure> {
    let Some(promise) = promise else {
        return Ok(JsValue::UNDEFINED);
    };
    (JsFuture::from(promise).await).map_err(|it| Failure::from_js(&it))
}

impl io::Index<Client> for Index {
    fn tell(&self, event: WorkspaceEvent<'_, Failure>) {
        self.with(|sink| match event {
            WorkspaceEvent::Status => sink.status_changed(),
            WorkspaceEvent::Entry(entry, change) => {
                // The wrapper lists a discarded document neither as live nor as deleted.
                let state = if entry.is_discarded() {
                    "discarded"
                } else {
                    entry.state().as_str()
                };
                sink.entry(entry.name().as_str(), state, change.map(ChangeKind::as_str));
            }
            WorkspaceEvent::Written(name) => sink.written(name),
            WorkspaceEvent::Error(error) => self.report(sink, error),
            WorkspaceEvent::Ended(error) => sink.error(error.into(), true),
        });
    }

    async fn update(
        &self,
        _: &driver::Workspace<Client>,
        names: Option<&[DocumentName]>,
    ) -> Result<(), Failure> {
        let names = names.map(|all| all.iter().map(|it| JsValue::from(it.as_str())).collect());
        result_of(self.with(|it| it.update(names))).await.map(drop)
    }

    async fn choose(
        &self,
        workspace: &driver::Workspace<Client>,
        names: &[DocumentName],
    ) -> Result<(), Failure> {
        // One text crosses into JavaScript, and is parsed there, much faster than one for each document.
        let (list, mut text) = (Array::new(), String::new());
        for name in names {
            let node = workspace.client.node();
            let entry = node.workspace_entry(&workspace.prefix, name);
            list.push(&name.as_str().into());
            text.push_str(match entry.and_then(|it| it.fields()) {
                Some(fields) if fields.is_empty() => "0",
                Some(fields) => fields,
                None => "null",
            });
            text.push(',');
        }
        text.pop();
        let kept = result_of(self.with(|it| it.choose(list, &text))).await?;
        let kept = Uint8Array::new(&kept)
            .to_vec()
            .into_iter()
            .map(|it| it == 1);
        workspace.set_kept(names.iter().cloned().zip(kept).collect());
        Ok(())
    }

    async fn store_downloads(&self, _: &driver::Workspace<Client>) -> Result<bool, Failure> {
        let result = result_of(self.with(WorkspaceSink::store_downloads)).await;
        result.map(|it| it.is_truthy())
    }

    async fn store_caches(
        &self,
        workspace: &driver::Workspace<Client>,
        with_listing: bool,
    ) -> bool {
        let Some(store) = workspace.client.store().filter(|_| workspace.is_stored()) else {
            return false;
        };
        let (summaries, mut is_stored) = (store.store_summaries(), with_listing);
        let (mut all, removals) = (
            with_listing.then(|| listing::changes(workspace)),
            store.removals_seen(),
        );
        while is_stored && let Some(changes) = all.as_mut().and_then(Iterator::next) {
            is_stored = store.write_unqueued(changes, removals).await.is_ok();
        }
        let _only_a_cache = summaries.await;
        let _only_caches = result_of(self.with(|it| it.store_caches(with_listing))).await;
        is_stored
    }

    fn compete(&self, candidacy: Candidacy) -> bool {
        !self.is_outdated.get() && self.with(|it| it.compete(candidacy as u8)) == Some(true)
    }

    fn has_transfers(&self) -> bool {
        self.with(WorkspaceSink::has_transfers) == Some(true)
    }
}

/// The state of one `workspace()` call.
#[derive(Clone)]
pub(crate) struct Workspace(pub(crate) Rc<driver::Workspace<Client>>);

impl Deref for Workspace {
    type Target = driver::Workspace<Client>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Workspace {
    pub(crate) fn store(&self) -> Option<Rc<Store>> {
        self.client.store().filter(|_| self.is_stored())
    }

    /// Frees what a closed workspace has kept in memory.
    pub(crate) fn free(&self) {
        self.index.release();
        let mut copies = self.client.memory_copies.borrow_mut();
        copies.retain(|name, _| self.client.workspace_for(name).is_some());
    }
}
