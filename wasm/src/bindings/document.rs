//! [`RawDocument`] and its document-wide methods. Sibling modules add the methods of each container type.

use std::cell::Cell;
use std::rc::Rc;

use driftwood_client_core::code;
use driftwood_crdt::{
    Doc, Dot, Item, Kind, LoadError, NodeEdit, NodeRef, PathSegment, VersionVector,
};
use driftwood_sync::{DocumentName, Input, Level};
use js_sys::{Array, Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;

use crate::bindings::client::configured_client;
use crate::platform::error::Failure;
use crate::platform::{convert, fields, host, memory, shared_buffer};
use crate::runtime::client::{registry, removal, tokens};
use crate::runtime::document::Document;
use crate::runtime::document::events::KeystrokeChange;
use crate::runtime::document::handles::{Handle, kind, number};
use crate::runtime::document::sink::Sink;
use crate::setup::Selection;

thread_local! {
    static PANIC: Cell<Option<Function>> = const { Cell::new(None) };
}

/// Registers a panic callback. After a panic the module's memory is in an unknown state, so no export may be called.
#[wasm_bindgen(js_name = onPanic)]
pub fn on_panic(report: Function) {
    PANIC.set(Some(report));
    std::panic::set_hook(Box::new(|panic| {
        if let Some(report) = PANIC.take() {
            // If the panic callback throws, there is nowhere left to report that.
            let _ = report.call1(&JsValue::UNDEFINED, &panic.to_string().into());
        }
    }));
}

/// Opens a document; see `ts/core.d.ts`. The promise rejects with `FORMAT_TOO_NEW`, `LIMIT_NAME` or `ACCOUNT_CHANGED`.
#[wasm_bindgen(js_name = openWith)]
pub fn open_with(name: String, setup: JsValue, sink: Sink) -> Promise {
    host::promise(async move { open(&name, Selection::read(&setup)?, sink).await })
}

pub(crate) async fn open(name: &str, selection: Selection, sink: Sink) -> Result<JsValue, Failure> {
    let name = document_name(name)?;
    let client = configured_client(selection).await?;
    let opened = client.open(name, Some(sink)).await;
    if opened.is_err() {
        client.release();
    }
    opened.map(|document| RawDocument(document).into())
}

pub(crate) fn document_name(name: &str) -> Result<DocumentName, Failure> {
    DocumentName::new(name).map_err(|error| Failure::new(code::LIMIT_NAME, error.to_string()))
}

fn level(number: u8) -> Level {
    match number {
        0 => Level::Local,
        1 => Level::Relay,
        _ => Level::Replicated,
    }
}

/// An open document, as the TypeScript wrapper sees it. Containers are addressed by integer handles. Most editing
/// methods return a receipt, a number to pass to [`Self::is_saved`].
#[wasm_bindgen]
pub struct RawDocument(pub(crate) Rc<Document>);

impl RawDocument {
    pub(crate) fn document(&self) -> &Document {
        &self.0
    }

    pub(crate) fn shared(&self) -> Rc<Document> {
        self.0.clone()
    }

    /// Reads the container that `handle` identifies. Fails if the container is not of the given kind.
    pub(crate) fn read<R>(
        &self,
        handle: Handle,
        kind: Kind,
        read: impl FnOnce(NodeRef<'_>) -> R,
    ) -> Result<R, Failure> {
        let doc = self.0.doc.borrow();
        let handles = self.0.handles.borrow();
        Ok(read(doc.at(handles.path_of(handle, kind)?)))
    }

    /// Edits the container that `handle` identifies, which must be of the given kind. Returns the edit's receipt, a number for
    /// [`Self::is_saved`].
    pub(crate) fn write<R, E: Into<Failure>>(
        &self,
        handle: Handle,
        kind: Kind,
        edit: impl FnOnce(NodeEdit<'_>) -> Result<R, E>,
    ) -> Result<f64, Failure> {
        self.0.edit(handle, kind, edit).map(|(_, receipt)| receipt)
    }

    /// The handle of the container at a key of a map.
    pub(crate) fn child_at(&self, map: Handle, key: &str, kind: Kind) -> Result<Handle, Failure> {
        let key = key.into();
        let mut handles = self.0.handles.borrow_mut();
        handles.inside(map, Kind::Map, &PathSegment { key, kind })
    }

    /// The handle of the container that is the list element with the ID `dot`.
    pub(crate) fn child_in(&self, list: Handle, dot: Dot, kind: Kind) -> Result<Handle, Failure> {
        let key = dot.into();
        let mut handles = self.0.handles.borrow_mut();
        handles.inside(list, Kind::List, &PathSegment { key, kind })
    }

    /// Converts a map entry or list element for JavaScript: `[-1, value]` for a plain value, and `[kind, handle]` for a
    /// container.
    pub(crate) fn entry(
        item: &Item,
        child: impl FnOnce(Kind) -> Result<Handle, Failure>,
    ) -> Result<[JsValue; 2], Failure> {
        Ok(match item {
            Item::Value(value) => [(-1.0).into(), convert::to_js(value)],
            Item::Container(kind) => [f64::from(number(*kind)).into(), child(*kind)?.into()],
        })
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// The handle of a root container.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn root(&self, name: &str, kind: u8) -> Result<Handle, Failure> {
        let path = driftwood_crdt::Path::root(name, self::kind(kind)?);
        Ok(self.0.handles.borrow_mut().of(&path))
    }

    /// The root containers as a flat array `[name, handle]*`, sorted by name.
    pub fn roots(&self) -> Array {
        self.0.handles.borrow_mut().see();
        let flat = Array::new();
        for (name, item) in self.0.doc.borrow().root().entries() {
            if let Item::Container(kind) = item {
                let path = driftwood_crdt::Path::root(&name, kind);
                flat.push(&name.into());
                flat.push(&self.0.handles.borrow_mut().of(&path).into());
            }
        }
        flat
    }

    /// The handle of the container at a key of a map.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn child(&self, map: Handle, key: &str, kind: u8) -> Result<Handle, Failure> {
        self.child_at(map, key, self::kind(kind)?)
    }

    /// The handle of the container at a list index, or -1 if the element is not a container of this kind.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn element(&self, list: Handle, index: usize, kind: u8) -> Result<f64, Failure> {
        let kind = self::kind(kind)?;
        let dot = self.read(list, Kind::List, |node| {
            let list = node.as_list();
            match list.get(index)? {
                Item::Container(found) if found == kind => list.id(index),
                _ => None,
            }
        })?;
        dot.map_or(Ok(-1.0), |dot| {
            self.child_in(list, dot, kind).map(f64::from)
        })
    }

    /// Describes a container: `[kind, parent or -1, key or undefined, whether an ancestor's snapshot may include it]`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn describe(&self, handle: Handle) -> Result<Array, Failure> {
        let described = self.0.handles.borrow_mut().describe(handle)?;
        described.push(&self.is_in_snapshot(handle).into());
        Ok(described)
    }

    /// A number that changes when a container, or one around it, is deleted from its map.
    pub fn generation(&self, handle: Handle) -> u32 {
        let handles = self.0.handles.borrow();
        let path = handles.path(handle);
        path.map_or(0, |path| self.0.doc.borrow().generation(path))
    }

    /// The index of a container in its parent list, or -1 if it was deleted.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = elementIndex)]
    pub fn element_index(&self, handle: Handle) -> Result<i32, Failure> {
        let handles = self.0.handles.borrow();
        let steps = handles.path(handle)?.segments();
        let Some(driftwood_crdt::Key::Element(dot)) = steps.last().map(|step| &step.key) else {
            return Ok(-1);
        };
        let list = handles.parent(handle)?;
        let doc = self.0.doc.borrow();
        let index = doc.at(handles.path(list)?).as_list().index_of(*dot);
        Ok(index
            .and_then(|index| i32::try_from(index).ok())
            .unwrap_or(-1))
    }

    /// The version vector, encoded.
    pub fn version(&self) -> Vec<u8> {
        // A journal records only committed versions, so commit first. The app can then pass the result to the journal.
        if self.0.journal.borrow().is_some() {
            self.0.commit_or_hold();
        }
        self.0.doc.borrow().version().encode()
    }

    /// The replica ID of the next edit, as 16 hexadecimal digits.
    pub fn replica(&self) -> String {
        if !self.0.seeding.get() {
            self.0.pin_id();
        }
        self.0.replica().to_string()
    }

    /// Diagnostics: `[stored bytes, traffic, local version, relay version, replicated version]`.
    pub fn stats(&self) -> Array {
        let bytes: usize = self.0.stored.borrow().records.values().sum();
        let bytes = if self.0.is_persistent() { bytes } else { 0 };
        let stats = Array::of2(
            &bytes.into(),
            &convert::serialize(&self.0.client.links.traffic()),
        );
        let saved = self.0.progress();
        for version in [&saved.local, &saved.acks.relay, &saved.acks.replicated] {
            stats.push(&Uint8Array::from(&*version.encode()));
        }
        stats
    }

    /// The encoded delta from `version` to the current state.
    ///
    /// # Errors
    /// `BAD_BYTES`.
    #[wasm_bindgen(js_name = exportChanges)]
    pub fn export_changes(&self, version: &[u8]) -> Result<Vec<u8>, Failure> {
        let since = VersionVector::decode(version)?;
        Ok(self.0.doc.borrow().encode_since(&since))
    }

    /// Writes the delta of the uncommitted edits to the shared buffer. Returns its length, or 0 if there are no edits.
    #[wasm_bindgen(js_name = takeDelta)]
    pub fn take_delta(&self) -> usize {
        shared_buffer::write_result(|out| self.0.take_delta(out))
    }

    /// Enables or disables an event for each local delta.
    #[wasm_bindgen(js_name = tellDeltas)]
    pub fn set_delta_events(&self, wanted: bool) {
        self.0.set_delta_events(wanted);
    }

    /// The edits that concurrent deletions hide.
    #[wasm_bindgen(js_name = hiddenEdits)]
    pub fn hidden_edits(&self) -> js_sys::Array {
        let edits = self.0.doc.borrow().hidden_edits();
        (edits.iter().map(|it| self.0.hidden_edit_to_js(it))).collect()
    }

    /// Merges a delta from [`Self::export_changes`].
    ///
    /// # Errors
    /// `BAD_BYTES`, `GAP`, `LIMIT_DELTA`.
    #[wasm_bindgen(js_name = importChanges)]
    pub fn import_changes(&self, bytes: &[u8]) -> Result<(), Failure> {
        let max = driftwood_sync::client_decoded_limit(bytes.len());
        if driftwood_crdt::codec::exceeds_decoded_size(bytes, max) {
            let message = format!("the imported data expands beyond the limit of {max} bytes");
            return Err(Failure::new(code::LIMIT_DELTA, message));
        }
        memory::reserve_for(bytes.len());
        match Doc::load_with(self.0.replica(), bytes, false, self.0.is_encrypted()) {
            Err(LoadError::NotADocument) => self.0.import(bytes)?,
            // Stores and peers take deltas, not the output of `Doc::save`.
            Ok(snapshot) => self.0.import(&snapshot.encode_whole())?,
            // A delta can start with the magic bytes of a snapshot by chance.
            Err(error) => self
                .0
                .import(bytes)
                .map_err(|_| Failure::new(code::BAD_BYTES, error.to_string()))?,
        }
        self.0.repair_copies();
        Ok(())
    }

    /// As [`Self::import_changes`], for `len` bytes in the shared buffer. Returns -1 on failure, and -2 if the change
    /// events were emitted. Any other result is the handle of the changed text, whose patch is in the shared buffer.
    #[wasm_bindgen(js_name = importShort)]
    pub fn import_short(&self, len: usize) -> f64 {
        match self.0.import_keystroke(len) {
            Some(KeystrokeChange::One(handle)) => return handle.into(),
            Some(KeystrokeChange::Other(changes)) => self.0.emit_changes(&changes),
            None if shared_buffer::with_bytes(len, |bytes| self.import_changes(bytes)).is_err() => {
                return -1.0;
            }
            None => {}
        }
        -2.0
    }

    /// Creates deterministic initial content by calling `fill` three times. Returns the changes, or `undefined` if the
    /// document already has this seed. With `is_undoable`, undo managers record it like an edit. `mask` hides the hash of the content.
    ///
    /// # Errors
    /// `SEED_CHANGED`, `SEED_NOT_THE_SAME`, or the error of an edit.
    #[wasm_bindgen(js_name = seed)]
    pub fn seed_masked(
        &self,
        name: &str,
        mask: u32,
        fill: &Function,
        is_undoable: bool,
    ) -> Result<Option<Array>, Failure> {
        self.0.seed((name, mask), is_undoable, || {
            match fill.call0(&JsValue::UNDEFINED) {
                Ok(_) => Ok(()),
                // The wrapper rethrows the original error.
                Err(error) => Err(Failure::thrown(code::INTERNAL, &error)),
            }
        })
    }

    /// The number of open savepoints. A commit releases them all.
    pub fn savepoints(&self) -> usize {
        self.0.doc.borrow().savepoints()
    }

    /// Starts holding back local edits, until [`Self::release_savepoints`] or [`Self::roll_back`]. Returns the number of savepoints.
    #[wasm_bindgen(js_name = openSavepoint)]
    pub fn open_savepoint(&self) -> usize {
        self.0.open_savepoint()
    }

    /// Ends all but the `kept` outermost savepoints, and keeps their edits.
    #[wasm_bindgen(js_name = releaseSavepoints)]
    pub fn release_savepoints(&self, kept: usize) {
        self.0.release_savepoints(kept);
    }

    /// Ends all but the `kept` outermost savepoints, and takes back their edits. Returns the changes, or `undefined` if the driver has
    /// committed the edits meanwhile.
    #[wasm_bindgen(js_name = rollBack)]
    pub fn roll_back(&self, kept: usize) -> Option<Array> {
        self.0.roll_back(kept)
    }

    /// The changes since a version, as `[complete, handle, differences, handle, differences, …]`.
    ///
    /// # Errors
    /// `BAD_BYTES`.
    pub fn differences(&self, version: &[u8]) -> Result<Array, Failure> {
        let since = VersionVector::decode(version)?;
        Ok(crate::bindings::differences::to_js(&self.0, &since))
    }

    /// Whether the edit that returned the number `receipt` is saved at a durability level: 0 local, 1 relay, 2 replicated.
    ///
    /// # Errors
    /// The refusal for which the edit was set aside.
    #[wasm_bindgen(js_name = isSaved)]
    pub fn is_saved(&self, level: u8, receipt: f64) -> Result<bool, Failure> {
        self.is_saved_at(level, &|level| self.0.is_saved(level, receipt))
    }

    /// Whether `discardUnsent` has dropped that edit.
    #[wasm_bindgen(js_name = isDiscarded)]
    pub fn is_discarded(&self, receipt: f64) -> bool {
        self.0.is_discarded(receipt)
    }

    /// Whether a version is saved at a level.
    ///
    /// # Errors
    /// `BAD_BYTES`, or the refusal for which one of its changes was set aside.
    #[wasm_bindgen(js_name = isVersionSaved)]
    pub fn is_version_saved(&self, level: u8, version: &[u8]) -> Result<bool, Failure> {
        let version = VersionVector::decode(version)?;
        if self::level(level) != Level::Local {
            self.0.check_version(&version)?;
        }
        self.is_saved_at(level, &|level| Ok(self.0.is_version_saved(level, &version)))
    }

    fn is_saved_at(
        &self,
        level: u8,
        is_saved: &dyn Fn(Level) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let level = self::level(level);
        Ok(is_saved(level)? && (!self.0.awaits_disk(level) || is_saved(Level::Local)?))
    }

    /// Starts the writes that wait for a retry. Returns the argument of [`Self::check_save`].
    #[wasm_bindgen(js_name = storeNow)]
    pub fn store_now(&self) -> u32 {
        self.0.client.begin_storage_wait()
    }

    /// Asks the relays to acknowledge other clients' changes before their next batch.
    #[wasm_bindgen(js_name = requestAck)]
    pub fn request_ack(&self) {
        self.0.client.update(|core| core.request_ack(&self.0.name));
    }

    /// Checks that changes can reach a level. A patient wait outlasts refusals and storage failures. `failures` is the result of
    /// [`Self::store_now`], once the wait has called that.
    ///
    /// # Errors
    /// `NOT_REPLICATED`, the relay's refusal, or the storage's failure.
    #[wasm_bindgen(js_name = checkSave)]
    pub fn check_save(
        &self,
        level: u8,
        is_patient: bool,
        failures: Option<u32>,
    ) -> Result<(), Failure> {
        let (document, level) = (&self.0, self::level(level));
        let failure = document.obstacle(level).or_else(|| match level {
            _ if is_patient => None,
            Level::Local => document.client.write_failure_since(failures?),
            _ => document.upload_refusal(),
        });
        failure.map_or(Ok(()), Err)
    }

    /// Asks the relays for everything that they have stored by now. Returns the argument of [`Self::has_answer`].
    #[wasm_bindgen(js_name = askRelays)]
    pub fn ask_relays(&self) -> f64 {
        self.0.client.ask_relays() as f64
    }

    /// Whether the relays have answered [`Self::ask_relays`].
    #[wasm_bindgen(js_name = hasAnswer)]
    #[allow(clippy::cast_sign_loss, reason = "probes are counted from 1")]
    pub fn has_answer(&self, probe: f64) -> bool {
        self.0.has_answer(probe as u64)
    }

    /// Whether an open workspace covers the document, and so reports its unsent changes when it closes.
    #[wasm_bindgen(js_name = hasWorkspace)]
    pub fn has_workspace(&self) -> bool {
        self.0.client.has_open_workspace_for(&self.0.name)
    }

    /// Checks that changes can still be stored.
    ///
    /// # Errors
    /// `FORMAT_TOO_NEW`.
    #[wasm_bindgen(js_name = checkStorage)]
    pub fn check_storage(&self) -> Result<(), Failure> {
        self.0.client.outdated().map_or(Ok(()), Err)
    }

    /// The status, or `undefined` if it is the same as at the last call.
    #[wasm_bindgen(js_name = changedStatus)]
    pub fn changed_status(&self) -> JsValue {
        self.0.changed_status().unwrap_or_default()
    }

    /// Disconnects from the relays or reconnects, for all documents of this account.
    #[wasm_bindgen(js_name = setOffline)]
    pub fn set_offline(&self, off: bool, remember: bool) {
        registry::set_offline(&self.0.client, off, remember);
    }

    /// Replaces the token for all documents of this client. With `if_newer`, a token that expires no later than the
    /// current one is ignored.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    #[wasm_bindgen(js_name = setLogin)]
    pub fn set_login(&self, login: JsValue, if_newer: bool) -> Result<(), Failure> {
        let login = fields::argument(login, "the login")?;
        if if_newer {
            self.0.client.offer_login(login);
        } else {
            self.0.client.set_login(login);
        }
        Ok(())
    }

    /// Sets the function that supplies a token before each later connection attempt, and before the current token expires.
    #[wasm_bindgen(js_name = setTokenProvider)]
    pub fn set_token_provider(&self, provider: Function) {
        tokens::set_source(&self.0.client, provider);
    }

    /// Replaces the document with the relay's state. The promise rejects with `NO_RELAY`, `OFFLINE`, the relay's
    /// refusal or a storage error.
    #[wasm_bindgen(js_name = discardUnsent)]
    pub fn discard_unsent(&self) -> Promise {
        let document = self.0.clone();
        host::promise(async move {
            removal::discard_unsent(&document).await?;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Resolves when the first download has ended, or no relay answers. Returns `undefined` if the document has content to show.
    pub fn download(&self) -> Option<Promise> {
        let document = self.0.needs_download().then(|| self.0.clone())?;
        Some(host::promise(async move {
            document.download(&|| false).await;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Rejects if a server's caller may not read the stored copy. Returns `undefined` if there is nothing to check.
    #[wasm_bindgen(js_name = checkAccess)]
    pub fn check_access(&self) -> Option<Promise> {
        let document = self.0.needs_access_check().then(|| self.0.clone())?;
        Some(host::promise(async move {
            document.check_access().await?;
            Ok(JsValue::UNDEFINED)
        }))
    }

    /// Stops syncing a removed document that has nothing to store, so that it neither uploads nor downloads while it closes.
    pub fn abandon(&self) {
        if !self.0.is_stored() || self.0.doc.borrow().version().is_empty() {
            self.0.detach();
        }
    }

    /// Stores pending changes and closes the document. The promise rejects if they cannot be stored.
    ///
    /// If unsent changes remain only in memory, it resolves to an array with the promise of their upload, which rejects with
    /// `UNSENT_CHANGES`. The app can open the document again meanwhile.
    pub fn close(&self) -> Promise {
        let document = self.0.clone();
        host::promise(async move {
            let client = document.client.retain();
            let result = document.close().await;
            if result.is_err() || !document.has_volatile_changes() {
                client.release();
                return result.map(|()| JsValue::UNDEFINED);
            }
            let name = document.name.clone();
            let upload = host::promise(async move {
                let result = client.upload_volatile(&|it| *it == name).await;
                client.release();
                result.map(|()| JsValue::UNDEFINED)
            });
            Ok(Array::of1(&upload).into())
        })
    }

    /// Frees the content of a closed document, and returns it for [`Self::unpark`]. Only the version and the status stay readable.
    pub fn park(&self) -> Option<Vec<u8>> {
        self.0.park()
    }

    /// Undoes [`Self::park`].
    ///
    /// # Errors
    /// `INTERNAL` if the bytes are not the result of that call.
    pub fn unpark(&self, saved: &[u8]) -> Result<(), Failure> {
        self.0.unpark(saved)
    }

    /// Frees a handle that JavaScript no longer has.
    #[wasm_bindgen(js_name = releaseHandle)]
    pub fn release_handle(&self, handle: Handle) {
        self.0.handles.borrow_mut().release(handle);
    }

    /// Publishes this tab's presence state, or withdraws it with `undefined`.
    #[wasm_bindgen(js_name = setPresence)]
    pub fn set_presence(&self, state: Option<Vec<u8>>) {
        let document = self.0.name.clone();
        self.0.client.input(Input::Presence {
            document,
            state: state.map(Into::into),
        });
    }
}
