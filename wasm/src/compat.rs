//! Rust functions of earlier releases that the TypeScript side does not call. They are not exported to JavaScript.

use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::driver::Backlog;
use driftwood_client_core::Core;
use driftwood_crdt::Doc;
use driftwood_sync::Keep;
use js_sys::{Array, Function, Object, Promise, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::bindings::device::{destroy_stored, list_stored};
use crate::bindings::document::{document_name, open, RawDocument};
use crate::bindings::workspace::{describe_state, RawWorkspace};
use crate::platform::error::Failure;
use crate::platform::{host, memory};
use crate::runtime::document::handles::Handle;
use crate::runtime::document::sink::Sink;
use crate::runtime::workspace::listing_record;
use crate::setup::{Login, Setup, DATABASE};

pub use crate::platform::shared_buffer::{
    shared_buffer_address as hatch, take_overflow as take_long,
};

/// As [`crate::open_with`], in the default namespace and without reading the token's claims.
pub fn open_document(
    name: String,
    relays: Vec<String>,
    token: Option<String>,
    memory: bool,
    sink: Sink,
) -> Promise {
    let login = token.map(Login::opaque);
    let setup = Setup {
        database: DATABASE.to_owned(),
        relays,
        login,
        memory,
        ..Setup::default()
    };
    host::promise(async move { open(&name, setup.into(), sink).await })
}

/// As [`list_stored`], for the default namespace.
pub fn list_documents() -> Promise {
    list_stored(Object::new().into())
}

/// As [`destroy_stored`], for the default namespace.
pub fn destroy_document(name: String) -> Promise {
    destroy_stored(name, Object::new().into())
}

#[doc(hidden)]
impl RawDocument {
    /// The former name of [`Self::set_delta_events`].
    pub fn tell_deltas(&self, wanted: bool) {
        self.set_delta_events(wanted);
    }

    /// As [`Self::seed_with`], outside undo.
    ///
    /// # Errors
    /// As that method.
    pub fn seed(&self, name: &str, fill: &Function) -> Result<Option<Array>, Failure> {
        self.seed_with(name, fill, false)
    }

    /// As [`Self::seed_masked`], without a mask.
    ///
    /// # Errors
    /// As that method.
    pub fn seed_with(
        &self,
        name: &str,
        fill: &Function,
        is_undoable: bool,
    ) -> Result<Option<Array>, Failure> {
        self.seed_masked(name, 0, fill, is_undoable)
    }

    /// Restores the content of an encoded earlier state, with an edit that undo managers record. Returns the changes.
    ///
    /// # Errors
    /// `BAD_BYTES`, `LIMIT_COUNTER`, `LIMIT_REPLICAS`. The document is then unchanged.
    pub fn revert_to(&self, state: &[u8]) -> Result<Array, Failure> {
        let document = self.document();
        memory::reserve_for(state.len());
        let mut past = Doc::new(document.replica());
        past.merge_encoded(state)
            .map_err(|error| Failure::new("BAD_BYTES", error.to_string()))?;
        document.commit();
        document.before_edit();
        let (now_ms, mut edits) = (host::now_ms(), Vec::new());
        {
            let mut doc = document.doc.borrow_mut();
            // A trial on a copy finds every error before the document changes.
            let copy = Doc::load(doc.replica(), &doc.save());
            let mut copy = copy.map_err(|error| Failure::new("BAD_BYTES", error.to_string()))?;
            copy.revert_to(&past, now_ms)?;
            let mut undo = document.undo.borrow_mut();
            undo.restore((&mut doc, &past), now_ms, &mut |delta, changes| {
                edits.push((delta, changes));
            })?;
        }
        let mut all = Array::new();
        for (delta, changes) in edits.iter().filter(|(delta, _)| !delta.is_empty()) {
            document.submit(delta);
            all = all.concat(&document.changes_to_js(changes));
        }
        Ok(all)
    }

    /// As [`Self::set_login`], without reading the token's claims.
    pub fn set_token(&self, token: String) {
        self.0.client.set_login(Login::opaque(token));
    }

    /// Returns the status as an array: `[state, peers, local, relay, replicated, unsaved, persistent]`.
    pub fn status(&self) -> Array {
        let status = self.0.status();
        let fields: [JsValue; 7] = [
            (status.state as u8).into(),
            status.peers.into(),
            status.saved[0].into(),
            status.saved[1].into(),
            status.saved[2].into(),
            (status.unsaved as f64).into(),
            status.persistent.into(),
        ];
        fields.into_iter().collect()
    }

    /// Returns a key's concurrently written values as a flat array of `value, replica, ms, id` groups.
    ///
    /// # Errors
    /// As [`Self::conflicts`].
    pub fn map_conflicts(&self, handle: Handle, key: &str) -> Result<Array, Failure> {
        Ok(flatten(&self.conflicts(handle, key)?))
    }

    /// Returns the authors of a text range as a flat array of `start, end, replica, ms` groups.
    ///
    /// # Errors
    /// As [`Self::blame`].
    pub fn text_blame(&self, handle: Handle, start: usize, end: usize) -> Result<Array, Failure> {
        Ok(flatten(&self.blame(handle, start, end)?))
    }

    /// Returns the named versions as a flat array of `label, version, ms` groups.
    ///
    /// # Errors
    /// As [`Self::named_versions`].
    pub fn journal_names(&self) -> Result<Array, Failure> {
        Ok(flatten(&self.named_versions()?))
    }

    /// Returns the document's content at a recorded version, without the IDs of tree nodes.
    ///
    /// # Errors
    /// As [`Self::journal_snapshot`].
    pub fn journal_at(&self, version: &[u8]) -> Result<JsValue, Failure> {
        let past = self.document().past(version)?;
        Ok(crate::platform::convert::to_js(&past.root().to_value()))
    }
}

#[doc(hidden)]
impl RawWorkspace {
    /// Connects to storage, and resolves to whether a stored listing was loaded.
    pub fn attach(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move { Ok(workspace.attach().await?.into()) })
    }

    /// Starts or stops downloading documents in this tab, without [`Self::run_loop`].
    pub fn set_leading(&self, is_leading: bool, keeps_all: bool) {
        let keep = if keeps_all { Keep::All } else { Keep::Opened };
        self.0.set_leading(is_leading.then_some(keep));
    }

    /// This was a hint about when to store acknowledgements, which the driver no longer needs.
    pub fn set_bulk_edits(&self, _: usize) {}

    /// The database `[key, value]` pair that stores the workspace's current list of documents.
    pub fn listing_record(&self) -> Array {
        let (key, bytes) = listing_record(&self.0);
        Array::of2(&key, &Uint8Array::from(&*bytes))
    }

    /// Reads the stored outbox, which other tabs change too, for [`Self::outcome`].
    pub fn observe_outbox(&self) -> Promise {
        let client = self.0.client.clone();
        host::promise(async move {
            client.observe_outbox().await;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// As [`Self::current_sync_state`], given the caller's own work.
    pub fn sync_state(&self, is_indexing: bool, has_transfers: bool) -> Array {
        let backlog = Backlog {
            is_indexing,
            has_transfers,
            is_unreadable: self.0.is_unreadable(),
        };
        describe_state(self.0.client.sync_state(&self.0.prefix, &[], backlog))
    }

    /// Starts uploading the stored documents that have unsent changes, if a relay is reachable.
    pub fn upload(&self) {
        self.0.client.update(Core::upload);
    }

    /// As [`Self::finish`], without waiting for anything.
    pub fn close(&self) {
        self.0.close();
        self.0.free();
    }

    /// Reports whether a document from [`Self::take_fetched`] was stored, after [`Self::set_stored`].
    ///
    /// # Errors
    /// `LIMIT_NAME`.
    pub fn fetch_done(&self, name: &str, is_stored: bool) -> Result<(), Failure> {
        let name = document_name(name)?;
        self.0
            .client
            .update(|core| core.fetch_done(&name, is_stored));
        Ok(())
    }

    /// Downloads a document from [`Self::take_fetched`] again, by opening it.
    ///
    /// # Errors
    /// `LIMIT_NAME`.
    pub fn refresh(&self, name: &str) -> Result<(), Failure> {
        let name = document_name(name)?;
        self.0.client.update(|core| core.refresh(name));
        Ok(())
    }

    /// The former name of [`Self::fetch_done`].
    ///
    /// # Errors
    /// `LIMIT_NAME`.
    pub fn job_done(&self, name: &str, is_ok: bool) -> Result<(), Failure> {
        self.fetch_done(name, is_ok)
    }

    /// Whether the local copy is missing or differs from the relay's.
    pub fn is_stale(&self, name: &str) -> bool {
        let node = self.0.client.node();
        let entry = document_name(name)
            .ok()
            .and_then(|name| node.workspace_entry(&self.0.prefix, &name));
        entry.is_some_and(|entry| entry.is_stale(Keep::All))
    }

    /// Resolves to `[name, is refused]` for each document with unsent changes.
    pub fn unsent(&self) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            workspace.client.observe_outbox().await;
            let core = workspace.client.core();
            let unsent = core.unsent(&workspace.prefix);
            let pairs = unsent
                .iter()
                .map(|name| Array::of2(&name.as_str().into(), &core.is_refused(name).into()));
            Ok(pairs.collect::<Array>().into())
        })
    }
}

fn flatten(objects: &Array) -> Array {
    objects
        .iter()
        .flat_map(|it| Object::values(it.unchecked_ref::<Object>()))
        .collect()
}
