//! Connects the core's workspaces to `ts/workspace/`, which keeps the index and elects the leading tab.
//!
//! Every tab subscribes to the listing itself. Only the leading tab downloads, and the other tabs learn of the stored
//! documents through [`Notice::Written`].

pub(crate) mod actions;
pub(crate) mod copies;
mod expired;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Keep, WorkspaceEntry};
use wasm_bindgen::prelude::*;

use crate::net::tabs::Notice;
use crate::platform::error::Failure;
use crate::platform::host::Timer;
use crate::runtime::client::account::account_changed;
use crate::runtime::client::siblings::Siblings;
use crate::runtime::client::storage::Storage;
use crate::runtime::client::Client;
use crate::runtime::document::events::Event;
use crate::setup::Owner;
use crate::storage::listing::{self, Listing};
use crate::storage::removal::Removal;
use crate::storage::store::Store;
use crate::storage::{indexeddb, layout};
use crate::util::sorted_map::SortedMap;

/// How long the names of written documents are collected before other tabs are notified.
const NOTICE_DELAY_MS: f64 = 100.0;

#[wasm_bindgen]
extern "C" {
    /// The receiver of a workspace's events; see `WorkspaceSink` in `ts/core.d.ts`.
    pub type WorkspaceSink;
    #[wasm_bindgen(method)]
    fn wake(this: &WorkspaceSink);
    #[wasm_bindgen(method)]
    fn entry(this: &WorkspaceSink, name: &str, state: &str, change: Option<&str>);
    #[wasm_bindgen(method)]
    fn written(this: &WorkspaceSink, name: &str);
    #[wasm_bindgen(method, js_name = needsCopy)]
    fn needs_copy(this: &WorkspaceSink, name: &str) -> Option<bool>;
    #[wasm_bindgen(method)]
    fn closing(this: &WorkspaceSink, copy: js_sys::Array);
    #[wasm_bindgen(method)]
    fn expired(this: &WorkspaceSink, name: &str);
    #[wasm_bindgen(method)]
    fn content(this: &WorkspaceSink, len: usize) -> JsValue;
    #[wasm_bindgen(method)]
    fn rescan(this: &WorkspaceSink);
    #[wasm_bindgen(method)]
    fn error(this: &WorkspaceSink, error: JsValue, is_fatal: bool);
}

/// The state of one `workspace()` call. Calls with the same client and prefix share one list of documents.
pub(crate) struct Workspace {
    pub(crate) client: Rc<Client>,
    pub(crate) prefix: String,
    sink: WorkspaceSink,
    /// The user whose stored copies the workspace lists, in addition to the guest copies.
    pub(crate) user: RefCell<Owner>,
    persistent: Cell<bool>,
    is_evicted: Cell<bool>,
    /// The list of documents while it is being read from storage. [`Self::start`] passes it to the protocol.
    staged: RefCell<Option<Listing>>,
    /// Which documents this tab downloads. `None` unless this tab was elected to download for the workspace.
    leads: Cell<Option<Keep>>,
}

impl Workspace {
    /// Registers a workspace. Closing the workspace releases `client`, so the caller must not.
    pub(crate) fn new(client: Rc<Client>, prefix: String, sink: WorkspaceSink) -> Rc<Self> {
        let user = RefCell::new(client.setup.borrow().owner());
        let workspace = Rc::new(Self {
            client,
            prefix,
            sink,
            user,
            persistent: Cell::new(false),
            is_evicted: Cell::new(false),
            staged: RefCell::new(Some(Listing::new())),
            leads: Cell::new(None),
        });
        workspace
            .client
            .workspaces
            .open
            .borrow_mut()
            .push(workspace.clone());
        workspace
    }

    pub(crate) fn covers(&self, name: &DocumentName) -> bool {
        name.as_str().starts_with(&self.prefix)
    }

    /// The documents with changes that this device still has to upload. The core learns of an edit only at the end of its task,
    /// so the open documents are checked too.
    pub(crate) fn unsent(&self) -> Vec<DocumentName> {
        let mut names = self.client.driver.core().unsent(&self.prefix);
        if !self.client.setup.borrow().relays.is_empty() {
            for document in self.client.documents.all() {
                if self.covers(&document.name) && document.unsent() > 0 && !document.has_unsent() {
                    names.push(document.name.clone());
                }
            }
        }
        names
    }

    pub(crate) fn store(&self) -> Option<Rc<Store>> {
        self.client
            .storage
            .store()
            .filter(|_| self.persistent.get() && !self.is_evicted.get())
    }

    /// Whether this device may have stored documents that the workspace cannot read yet.
    pub(crate) fn is_unreadable(&self) -> bool {
        let storage = &self.client.storage;
        let failure = storage.open_failure();
        !self.persistent.get()
            && (storage.store().is_some() || failure.is_some_and(|it| !indexeddb::is_denial(&it)))
    }

    /// Connects to the store if there is one. Returns whether a listing from an earlier visit was loaded.
    pub(crate) async fn attach(&self) -> Result<bool, Failure> {
        let Some(store) = self.client.storage.store() else {
            return self.client.storage.open_failure().map_or(Ok(false), Err);
        };
        // The first read applies all logged deletions of stored copies. Do it before the workspace counts as stored, so that old
        // deletions do not close it.
        let users = store.read_rows(vec![layout::users_range()?]).await?;
        self.persistent.set(true);
        let setup = self.client.setup.borrow().clone();
        self.user.replace(
            setup
                .owner()
                .or_else(|| layout::last_user(&users, &setup.relays)),
        );
        let stored = listing::read(&store, &self.listing_key()).await?;
        let mut staged = self.staged.borrow_mut();
        let is_loaded = stored.is_some() && staged.is_some();
        if is_loaded {
            *staged = stored;
        }
        Ok(is_loaded)
    }

    fn listing_key(&self) -> JsValue {
        layout::listing_key(
            self.user.borrow().as_deref(),
            &self.prefix,
            &self.client.setup.borrow().relays,
        )
    }

    /// The database key and value that store the workspace's current list of documents.
    pub(crate) fn listing_record(&self) -> (JsValue, Vec<u8>) {
        (
            self.listing_key(),
            listing::encode(self.client.driver.node().workspace_entries(&self.prefix)),
        )
    }

    /// Records the version of the local copy, which is empty if there is none.
    pub(crate) fn set_stored(&self, name: &DocumentName, version: &VersionVector) {
        if let Some(staged) = &mut *self.staged.borrow_mut() {
            staged
                .or_insert_with(name.clone(), || WorkspaceEntry::new(name.clone()))
                .set_stored(version);
            return;
        }
        self.client.update(|core| core.set_stored(name, version));
    }

    /// Subscribes to the relay's listing.
    pub(crate) fn start(&self) {
        let staged = self.staged.take().unwrap_or_default();
        self.configure(staged.into_iter().map(|(_, entry)| entry).collect());
    }

    /// Emits every entry of the listing.
    pub(crate) fn emit_entries(&self) {
        for entry in self.client.driver.node().workspace_entries(&self.prefix) {
            self.sink
                .entry(entry.name().as_str(), state_of(entry), None);
        }
    }

    /// Emits the changed entries to all workspaces that share the listing.
    pub(crate) fn emit_changes(&self) {
        let changes = self
            .client
            .driver
            .core_mut()
            .take_workspace_changes(&self.prefix);
        for workspace in self.sharing_listing() {
            for change in &changes {
                let kind = change.kind.map(driftwood_sync::ChangeKind::as_str);
                workspace
                    .sink
                    .entry(change.entry.name().as_str(), state_of(&change.entry), kind);
            }
        }
        if !changes.is_empty() {
            // A deletion may have made room for a refused upload, which the core retries when it next runs.
            self.client.update(|_| ());
        }
    }

    pub(crate) fn set_leading(&self, keep: Option<Keep>) {
        self.leads.set(keep);
        self.configure(Vec::new());
    }

    fn sharing_listing(&self) -> Vec<Rc<Self>> {
        let mut all = self.client.workspaces.all();
        all.retain(|it| it.prefix == self.prefix && it.staged.borrow().is_none());
        all
    }

    /// Opens, updates or closes the protocol's subscription to this prefix, to suit all workspaces that share it.
    fn configure(&self, entries: Vec<WorkspaceEntry>) {
        let sharing = self.sharing_listing();
        let keeps_all = sharing.iter().any(|it| it.leads.get() == Some(Keep::All));
        let keep = if keeps_all { Keep::All } else { Keep::Opened };
        let is_leading = sharing.iter().any(|it| it.leads.get().is_some());
        self.client.update(|core| {
            if sharing.is_empty() {
                core.close_workspace(&self.prefix);
            } else {
                core.open_workspace(&self.prefix, keep, is_leading, entries);
            }
        });
    }

    fn evict(&self, reason: Failure) {
        self.is_evicted.set(true);
        self.sink.error(reason.into(), true);
    }

    /// Unsubscribes and releases the client.
    pub(crate) fn close(self: &Rc<Self>) {
        let workspaces = &self.client.workspaces;
        workspaces
            .open
            .borrow_mut()
            .retain(|it| !Rc::ptr_eq(it, self));
        self.is_evicted.set(true);
        self.configure(Vec::new());
        workspaces
            .memory_copies
            .borrow_mut()
            .retain(|name, _| workspaces.worker_for(name).is_some());
        self.client.lifetime.release();
    }
}

/// The state that the wrapper sees. It lists a discarded document neither as live nor as deleted.
fn state_of(entry: &driftwood_sync::WorkspaceEntry) -> &'static str {
    if entry.is_discarded() {
        "discarded"
    } else {
        entry.state().as_str()
    }
}

/// The workspaces of a client.
pub(crate) struct Workspaces {
    open: RefCell<Vec<Rc<Workspace>>>,
    /// The encoded content of closed documents, for workspaces that have no persistent storage.
    memory_copies: RefCell<SortedMap<DocumentName, Box<layout::StoredCopy>>>,
    /// The snapshots of expired documents that are not stored, each as the only record of a copy.
    expired: RefCell<SortedMap<DocumentName, Box<layout::StoredCopy>>>,
    /// The names for the next [`Notice::Written`].
    written: RefCell<SortedMap<DocumentName, ()>>,
    notice: Timer,
}

impl Workspaces {
    /// Creates an empty set of workspaces. The timer `notice` must call [`announce_written`].
    pub(crate) fn new(notice: Timer) -> Self {
        Self {
            open: RefCell::default(),
            memory_copies: RefCell::default(),
            expired: RefCell::default(),
            written: RefCell::default(),
            notice,
        }
    }

    fn all(&self) -> Vec<Rc<Workspace>> {
        self.open.borrow().clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.borrow().is_empty()
    }

    /// Returns a workspace whose prefix covers a document, preferably one for which this tab downloads.
    fn worker_for(&self, name: &DocumentName) -> Option<Rc<Workspace>> {
        self.all()
            .into_iter()
            .filter(|it| it.covers(name))
            .max_by_key(|it| (it.leads.get().is_some(), it.staged.borrow().is_none()))
    }

    /// Signals that a listing or a status may have changed.
    pub(crate) fn wake(&self) {
        self.all().iter().for_each(|it| it.sink.wake());
    }

    /// Signals that any stored document may have appeared or disappeared.
    pub(crate) fn rescan(&self) {
        self.all().iter().for_each(|it| it.sink.rescan());
    }

    /// Forwards an event that concerns the whole client.
    pub(crate) fn emit(&self, event: &Event) {
        if let Event::Error(failure) | Event::Storage(failure) = event {
            if failure.code != "STORAGE_RECOVERED" {
                self.all()
                    .iter()
                    .for_each(|it| it.sink.error(failure.clone().into(), false));
            }
        }
        self.wake();
    }

    /// Reports that a document could not be downloaded.
    pub(crate) fn download_failed(&self, name: &DocumentName, cause: &Failure) {
        if let Some(workspace) = self.worker_for(name) {
            let message = format!("\"{name}\" could not be synced: {}", cause.message);
            workspace
                .sink
                .error(Failure::new(cause.code, message).into(), false);
        }
    }

    /// Signals that a local copy has changed, in this tab or another.
    pub(crate) fn on_written(&self, name: &str) {
        for workspace in &*self.open.borrow() {
            if name.starts_with(&workspace.prefix) {
                workspace.sink.written(name);
            }
        }
    }

    pub(crate) fn on_removal(&self, removal: &Removal, persistent: bool) {
        if !persistent {
            for copies in [&self.memory_copies, &self.expired] {
                copies
                    .borrow_mut()
                    .retain(|name, copy| !removal.covers(name, copy.owner.as_deref()));
            }
        }
        for workspace in self
            .all()
            .iter()
            .filter(|it| it.persistent.get() == persistent)
        {
            if removal.is_wipe() {
                workspace.evict(Failure::new(
                    "DESTROYED",
                    "the workspace was closed because wipe() deleted it from this device",
                ));
            } else {
                workspace.sink.rescan();
            }
        }
    }

    /// A guest's workspace passes to the user who signs in. Another user's workspace is closed.
    pub(crate) fn on_owner_changed(&self, owner: &Owner) {
        for workspace in self.all() {
            let previous = workspace.user.replace(owner.clone());
            if previous.is_some() && previous != *owner {
                self.memory_copies.take();
                self.expired.take();
                workspace.evict(account_changed());
            }
        }
    }
}

/// Reports a changed local copy to the workspaces of this tab now, and to those of other tabs shortly.
pub(crate) fn note_written(
    workspaces: &Workspaces,
    siblings: &Siblings,
    storage: &Storage,
    name: &DocumentName,
) {
    workspaces.on_written(name.as_str());
    if siblings.channel().is_some() && storage.store().is_some() {
        let mut written = workspaces.written.borrow_mut();
        if written.is_empty() {
            workspaces.notice.set(NOTICE_DELAY_MS);
        }
        written.insert(name.clone(), ());
    }
}

pub(crate) fn announce_written(workspaces: &Workspaces, siblings: &Siblings) {
    workspaces.notice.cancel();
    let names: Vec<_> = workspaces
        .written
        .take()
        .iter()
        .map(|(name, ())| name.as_str().to_owned())
        .collect();
    if let Some(tabs) = siblings.channel().filter(|_| !names.is_empty()) {
        tabs.notify(&Notice::Written(names));
    }
}
