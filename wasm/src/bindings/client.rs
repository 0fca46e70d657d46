//! Gives TypeScript access to a client's storage and login. `ts/attachments/` stores files through it.

use std::rc::{Rc, Weak};

use driftwood_client_core::attachments::{hides_removed_files, references};
use driftwood_client_core::code;
use driftwood_client_core::driver::State;
use driftwood_client_core::driver::io::Storage as _;
use driftwood_client_core::storage::backend::{Range, Row, Write};
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::comparison;
use driftwood_client_core::storage::database::Freshness;
use driftwood_client_core::storage::removal;
use driftwood_client_core::storage::store::Store;
use driftwood_client_core::storage::view::View;
use driftwood_crdt::{Doc, ReplicaId};
use js_sys::{Array, Function, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::document::{RawDocument, document_name};
use crate::bindings::workspace::RawWorkspace;
use crate::net::socket;
use crate::platform::convert::serialize;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::restarts::INHERIT_VAULTS;
use crate::runtime::client::{Client, registry};
use crate::runtime::shell::host::UPLOAD_LISTENER;
use crate::runtime::status;
use crate::setup::{Selection, has_adapter};
use crate::storage::adapter;
use crate::storage::indexeddb::preloading;
use crate::storage::opening::has_backend;
use crate::storage::rows::{key_from_js, key_to_js, value_from_js, value_to_js};

/// Registers the function that connects to storage adapters.
#[wasm_bindgen(js_name = setAdapterOpener)]
pub fn set_adapter_opener(open: Function) {
    adapter::OPENER.set(Some(open));
}

/// Registers the function that hands over the rows which were read while this module was loading.
#[wasm_bindgen(js_name = setPreloader)]
pub fn set_preloader(take: Function) {
    preloading::TAKE.set(Some(take));
}

/// Registers the function that opens a relay connection for all tabs.
#[wasm_bindgen(js_name = setSharedSocketOpener)]
pub fn set_shared_socket_opener(open: Function) {
    socket::SHARED_OPENER.set(Some(open));
}

/// Checks all relay connections, because the page may have slept.
#[wasm_bindgen(js_name = checkLinks)]
pub fn check_links() {
    registry::check_links();
}

/// Calls `listener` with a [`RawClient`] whenever that client starts to upload its outbox. The second argument is whether the
/// relay has lost data. If it may have freed some files, the third is their document and their concatenated hashes.
#[wasm_bindgen(js_name = onUpload)]
pub fn on_upload(listener: Function) {
    UPLOAD_LISTENER.set(Some(Box::new(move |client, has_lost_data, files| {
        let files = files.map_or(JsValue::UNDEFINED, |(name, hashes)| {
            Array::of2(&name.into(), &hashes.into()).into()
        });
        let _ = listener.call3(
            &JsValue::UNDEFINED,
            &RawClient::of(client),
            &has_lost_data.into(),
            &files,
        );
    })));
}

/// Calls `inherit` with a client that uploads what another has left, and with that other one.
#[wasm_bindgen(js_name = onRestart)]
pub fn on_restart(inherit: Function) {
    INHERIT_VAULTS.set(Some(Box::new(move |client, previous| {
        let _ = inherit.call2(&JsValue::UNDEFINED, &RawClient::of(client), previous);
    })));
}

/// A client's options and connection state, for JavaScript; see `ClientInfo` in `ts/core.d.ts`.
#[derive(serde::Serialize)]
struct ClientInfo<'a> {
    namespace: Option<&'a str>,
    relays: &'a [String],
    token: Option<&'a str>,
    user: Option<&'a str>,
    guests: bool,
    state: &'static str,
    stored: bool,
    adapter: bool,
}

/// Returns the connection's state for HTTP requests. One would be refused without the token, and must not take files to a relay that is
/// being probed.
pub(super) fn request_state(client: &Client) -> State {
    match client.connectivity().0 {
        State::Connecting if client.setup().awaits_login || client.probes_relays() => {
            State::Offline
        }
        state => state,
    }
}

/// Finds or starts a client, and applies the encryption options to it. The caller must release it.
pub(super) async fn configured_client(selection: Selection) -> Result<Rc<Client>, Failure> {
    let configure = selection.configure.clone();
    registry::find_or_start(selection, &|client| {
        if let Some(configure) = configure.dyn_ref::<Function>() {
            // It throws only after a trap, which has been reported.
            let _ = configure.call1(&JsValue::UNDEFINED, &RawClient::of(client));
        }
    })
    .await
}

/// A weak reference to the client that some documents share. Each client has one such JavaScript object.
#[wasm_bindgen]
pub struct RawClient(Weak<Client>);

impl RawClient {
    pub(super) fn of(client: &Client) -> JsValue {
        let create = || Self(client.weak()).into();
        client.js_handle.get_or_init(create).clone()
    }

    pub(super) fn weak(&self) -> Weak<Client> {
        self.0.clone()
    }

    pub(super) fn running(&self) -> Option<Rc<Client>> {
        self.0.upgrade().filter(|client| !client.has_ended())
    }

    fn store(&self) -> Result<Rc<Store>, Failure> {
        let store = self.running().and_then(|client| client.store());
        store.ok_or_else(|| Failure::new(code::STORAGE_UNAVAILABLE, "storage is not connected"))
    }
}

#[wasm_bindgen]
impl RawClient {
    /// The stored documents that belong to other relays, whose files this client must not upload.
    #[wasm_bindgen(js_name = foreignDocuments)]
    pub fn foreign_documents(&self) -> Promise {
        let client = self.running();
        host::promise(async move {
            let names = js_sys::Array::new();
            if let Some(client) = client {
                for (name, _) in client.foreign_copies("").await? {
                    names.push(&name.as_str().into());
                }
            }
            Ok(names.into())
        })
    }

    /// Applies the option `newRelay`.
    #[wasm_bindgen(js_name = allowNewRelay)]
    pub fn allow_new_relay(&self) {
        if let Some(client) = self.running() {
            client.allow_new_relay();
        }
    }

    /// Makes the client store every later change before it sends it.
    #[wasm_bindgen(js_name = storeFirst)]
    pub fn store_first(&self) {
        if let Some(client) = self.running() {
            client.stores_first.set(true);
            client.pump();
        }
    }

    /// The client's options and connection state, or `undefined` once it has ended.
    pub fn info(&self) -> JsValue {
        let Some(client) = self.running() else {
            return JsValue::UNDEFINED;
        };
        let setup = client.setup();
        serialize(&ClientInfo {
            namespace: setup.namespace.as_deref(),
            relays: &setup.relays,
            token: setup.login.as_ref().map(|login| &*login.token),
            user: setup.user(),
            guests: setup.takes_guest_copies(),
            state: status::name_of(request_state(&client)),
            stored: !setup.memory && has_backend(&setup),
            adapter: has_adapter(&setup),
        })
    }

    /// The [`Liveness`](driftwood_sync::Liveness) of the relay connections, as a number.
    pub fn liveness(&self) -> u8 {
        self.running().map_or(0, |it| it.liveness() as u8)
    }

    /// Resolves to the joined hashes that a document refers to, if it [hides](hides_removed_files) the other files.
    ///
    /// # Errors
    /// If the name is invalid. The promise rejects if the stored copy cannot be read.
    #[wasm_bindgen(js_name = unerasedHashes)]
    pub fn unerased_hashes(&self, name: &str) -> Result<Promise, Failure> {
        let (name, client) = (document_name(name)?, self.running());
        let hashes = |doc: &Doc| {
            let mut all = String::new();
            references(doc).keys().for_each(|hash| all.push_str(hash));
            Ok(hides_removed_files(doc).then_some(all).into())
        };
        Ok(host::promise(async move {
            let Some(client) = client else {
                return Ok(JsValue::UNDEFINED);
            };
            if let Some(open) = client.document(&name) {
                return hashes(&open.doc.borrow());
            }
            if !client.is_connected() {
                return Ok(JsValue::UNDEFINED);
            }
            let owner = client.setup().owner();
            let copy = client.find(&name, owner).await?.own;
            hashes(
                &client
                    .decode(ReplicaId::new(0), copy.records)?
                    .content
                    .loaded
                    .doc,
            )
        }))
    }

    /// Resolves to the names of the stored documents that were synced with this client's relays, without the purged ones.
    ///
    /// # Errors
    /// As [`Self::read`].
    #[wasm_bindgen(js_name = syncedDocuments)]
    pub fn synced_documents(&self) -> Result<Promise, Failure> {
        let database = self.store()?.database().clone();
        let client = self.running();
        Ok(host::promise(async move {
            let names = Array::new();
            if let Some(client) = client {
                let setup = client.setup();
                let (owner, connection) = (setup.owner(), setup.destination());
                let query = |view: &View<'_>| {
                    comparison::copies(view, owner.as_deref(), &connection, false)
                };
                for name in database.read(query).await? {
                    if !client.core().is_listed_as_purged(&name) {
                        names.push(&name.as_str().into());
                    }
                }
            }
            Ok(names.into())
        }))
    }

    /// Reports that attachments stay unsent because no relay can be reached.
    #[wasm_bindgen(js_name = noteUnsentFiles)]
    pub fn note_unsent_files(&self) {
        self.running().inspect(|it| it.note_unsent_files());
    }

    /// Keeps the client running without open documents, until [`Self::release`].
    pub fn retain(&self) {
        if let Some(client) = self.running() {
            client.retain();
        }
    }

    /// Undoes one [`Self::retain`].
    pub fn release(&self) {
        if let Some(client) = self.running() {
            client.release();
        }
    }

    /// Reads the database rows under some key prefixes. It also applies any deletions of stored documents that other tabs have
    /// logged.
    ///
    /// # Errors
    /// `STORAGE_UNAVAILABLE` or `STORAGE_FAILED`.
    pub fn read(&self, prefixes: &Array) -> Result<Promise, Failure> {
        let (store, ranges) = (self.store()?, ranges(prefixes));
        Ok(host::promise(async move {
            let rows = store.read(Freshness::Latest, |view| rows_in(view, &ranges));
            Ok(rows_to_js(&rows.await?))
        }))
    }

    /// Passes the database rows under some prefixes to `change`, together with the logged deletions of stored documents that this
    /// tab has not applied yet. Writes the rows that `change` returns in the same transaction. A returned row without a value
    /// deletes all keys with that prefix.
    ///
    /// # Errors
    /// As [`Self::read`], or `STORAGE_FULL`.
    pub fn update(&self, prefixes: &Array, change: Function) -> Result<Promise, Failure> {
        let (store, mut ranges) = (self.store()?, ranges(prefixes));
        ranges.push(Range::numbered_from(
            removal::SECTION,
            store.removals_seen() as u64,
        ));
        let queued = store.database().update(move |view| {
            let (rows, mut changes) = (rows_in(view, &ranges), Changes::default());
            if view.is_complete()
                && let Ok(changed) = change.call1(&JsValue::UNDEFINED, &rows_to_js(&rows))
            {
                for row in changed.unchecked_ref::<Array>().iter() {
                    changes.push(write_of(row.unchecked_ref()));
                }
            }
            Ok(changes)
        });
        Ok(host::promise(async move {
            queued.await?;
            Ok(JsValue::UNDEFINED)
        }))
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// The [`RawClient`] of this document.
    pub fn client(&self) -> JsValue {
        RawClient::of(&self.0.client)
    }

    /// The user who owns this stored copy of the document. It is `None` for a guest, and if the app has set the `namespace`
    /// option.
    pub fn owner(&self) -> Option<String> {
        self.0.owner().as_deref().map(str::to_owned)
    }

    /// A text that changes when the view must be stored again, unless the document is not stored.
    pub fn revision(&self) -> Option<String> {
        self.0.revision()
    }

    /// Replaces the stored view. `undefined` deletes it.
    #[wasm_bindgen(js_name = storeView)]
    pub fn store_view(&self, value: &JsValue) {
        self.0.store_view(value);
    }
}

#[wasm_bindgen]
impl RawWorkspace {
    /// The [`RawClient`] of this workspace.
    pub fn client(&self) -> JsValue {
        RawClient::of(&self.0.client)
    }

    /// The user whose stored copies this workspace lists.
    pub fn owner(&self) -> Option<String> {
        self.0.user().as_deref().map(str::to_owned)
    }
}

fn ranges(prefixes: &Array) -> Vec<Range> {
    (prefixes.iter().map(|it| Range::under(key_from_js(&it)))).collect()
}

fn rows_in(view: &View<'_>, ranges: &[Range]) -> Vec<Row> {
    (ranges.iter().flat_map(|it| view.rows(it.clone())).cloned()).collect()
}

fn rows_to_js(rows: &[Row]) -> JsValue {
    let pair = |(key, value): &Row| Array::of2(&key_to_js(key), &value_to_js(value));
    rows.iter().map(pair).collect::<Array>().into()
}

fn write_of(row: &Array) -> Write {
    let (key, value) = (key_from_js(&row.get(0)), row.get(1));
    if value.is_undefined() {
        Write::Delete(Range::under(key))
    } else {
        Write::Put(key, value_from_js(value))
    }
}
