//! Connects the driver's workspaces to `ts/workspace/`, which keeps the index and elects the leading tab.

pub(crate) mod copies;
mod updates;

use std::ops::Deref;
use std::rc::Rc;

use driftwood_client_core::driver::{self, io};
use driftwood_sync::{ChangeKind, WorkspaceEntry};
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::runtime::client::Client;
use crate::storage::store::Store;
use crate::storage::{layout, listing};

#[wasm_bindgen]
extern "C" {
    /// The receiver of a workspace's events; see `WorkspaceSink` in `ts/core.d.ts`.
    pub type WorkspaceSink;
    #[wasm_bindgen(method, js_name = wake)]
    fn on_wake(this: &WorkspaceSink);
    #[wasm_bindgen(method, js_name = entry)]
    fn on_entry(this: &WorkspaceSink, name: &str, state: &str, change: Option<&str>);
    #[wasm_bindgen(method, js_name = written)]
    fn on_written(this: &WorkspaceSink, name: &str);
    #[wasm_bindgen(method, js_name = needsCopy)]
    pub(crate) fn needs_copy(this: &WorkspaceSink, name: &str) -> Option<bool>;
    #[wasm_bindgen(method)]
    pub(crate) fn closing(this: &WorkspaceSink, copy: js_sys::Array);
    #[wasm_bindgen(method)]
    pub(crate) fn expired(this: &WorkspaceSink, name: &str);
    #[wasm_bindgen(method)]
    pub(crate) fn content(this: &WorkspaceSink, len: usize) -> JsValue;
    #[wasm_bindgen(method, js_name = rescan)]
    fn on_rescan(this: &WorkspaceSink);
    #[wasm_bindgen(method, js_name = error)]
    fn on_error(this: &WorkspaceSink, error: JsValue, is_fatal: bool);
}

impl io::Listener<Failure> for WorkspaceSink {
    fn wake(&self) {
        self.on_wake();
    }

    fn entry(&self, entry: &WorkspaceEntry, change: Option<ChangeKind>) {
        // The wrapper lists a discarded document neither as live nor as deleted.
        let state = if entry.is_discarded() {
            "discarded"
        } else {
            entry.state().as_str()
        };
        self.on_entry(entry.name().as_str(), state, change.map(ChangeKind::as_str));
    }

    fn written(&self, name: &str) {
        self.on_written(name);
    }

    fn rescan(&self) {
        self.on_rescan();
    }

    fn error(&self, error: Failure, is_fatal: bool) {
        self.on_error(error.into(), is_fatal);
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

    /// The database key and value that store the workspace's current list of documents.
    pub(crate) fn listing_record(&self) -> (JsValue, Vec<u8>) {
        let (user, setup) = (self.user.borrow(), self.client.setup.borrow());
        (
            layout::listing_key(user.as_deref(), &self.prefix, &setup.relays),
            listing::encode(self.client.node().workspace_entries(&self.prefix)),
        )
    }

    /// Unsubscribes and releases the client.
    pub(crate) fn close(&self) {
        self.0.close();
        let mut copies = self.client.memory_copies.borrow_mut();
        copies.retain(|name, _| self.client.workspace_for(name).is_some());
    }
}
