//! The client: the driver, with the browser's storage, sockets and sibling tabs. Documents with the same [`Setup`] share one.
//!
//! [`crate::runtime::shell`] connects it to the driver, and [`registry`] creates it.
//!
//! [`Setup`]: crate::setup::Setup

pub(crate) mod connections;
pub(crate) mod encryption;
pub(crate) mod inbox;
pub(crate) mod key_history;
pub(crate) mod links;
pub(crate) mod offline_switch;
pub(crate) mod page_lifecycle;
pub(crate) mod registry;
pub(crate) mod removal;
pub(crate) mod restarts;
pub(crate) mod siblings;
pub(crate) mod stashing;
pub(crate) mod tokens;

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::driver::Driver;
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::record::Format;
use driftwood_client_core::storage::store::Store;
use driftwood_crdt::ReplicaId;
use driftwood_crdt::ordered::BTreeSet;
use driftwood_sync::DocumentName;
use driftwood_sync::encryption::Cipher;
use js_sys::{Array, Function, Promise, WeakSet};
use wasm_bindgen::JsValue;

use self::inbox::Inbox;
use self::links::Links;
use crate::net::tabs::Tabs;
use crate::platform::host::{Clock, Listener, Timer};
use crate::storage::stash::Changes;
use crate::util::sorted_map::SortedMap;

/// Copies of closed documents that are not stored.
type MemoryCopies = RefCell<SortedMap<DocumentName, Box<StoredCopy>>>;

/// The client's stash entry while its page is hidden, or its database is upgraded.
#[derive(Default)]
struct StashEntry {
    key: String,
    documents: Vec<Changes>,
    replicas: Vec<ReplicaId>,
    /// Asks the user before the page unloads, while the entry lacks changes that did not fit.
    unload_guard: Option<Listener>,
}

/// A driver and its environment.
pub(crate) struct Client {
    pub(crate) driver: Driver<Self>,
    pub(super) clock: Clock,
    pub(super) timer: Timer,
    /// `None` if storage is disabled or not available yet.
    pub(super) store: RefCell<Option<Rc<Store>>>,
    /// Whether the client runs in a visible page. A hidden page or a worker can end without notice.
    pub(super) is_in_view: Cell<bool>,
    /// Whether the client has an adapter, or the app has asked for `storeFirst`.
    pub(crate) stores_first: Cell<bool>,
    stashed: RefCell<StashEntry>,
    /// The content of closed documents, for workspaces that have no persistent storage.
    pub(super) memory_copies: MemoryCopies,
    /// The snapshots of expired documents that are not stored, each as the only record of a copy.
    pub(super) expired: MemoryCopies,
    /// The keys of each scope, for the isolated clients that this one starts.
    ciphers: RefCell<Vec<(String, Arc<dyn Cipher>)>>,
    /// The key rotations that this client or another tab has announced, as strings.
    pub(crate) rotations: Array,
    pub(crate) links: Links,
    inbox: Inbox,
    /// The channel between the tabs, while this client has joined it.
    tabs: RefCell<Option<Rc<Tabs>>>,
    /// The stored documents that the other tabs have yet to hear of, and the timer that tells them.
    written: (RefCell<BTreeSet<DocumentName>>, Timer),
    /// The function that supplies a new token. It returns a promise of a `Login`.
    pub(super) token_source: RefCell<Option<Function>>,
    /// Each token function that has selected this client.
    known_providers: WeakSet,
    /// Settles when the client has started.
    ready: RefCell<Option<Promise>>,
    /// The listeners for page lifecycle and network events.
    listeners: RefCell<Vec<Listener>>,
    /// The JavaScript object through which attachments are stored and uploaded.
    pub(crate) js_handle: OnceCell<JsValue>,
}

impl Deref for Client {
    type Target = Driver<Self>;

    fn deref(&self) -> &Driver<Self> {
        &self.driver
    }
}

impl Client {
    pub(crate) fn store(&self) -> Option<Rc<Store>> {
        self.store.borrow().clone()
    }

    /// The name of the database.
    pub(crate) fn database(&self) -> String {
        self.setup().database.clone()
    }

    /// The format in which this client stores a document.
    pub(crate) fn format_of(&self, name: &DocumentName) -> Format {
        if self.node().is_encrypted(name.as_str()) {
            Format::Encrypted
        } else {
            Format::Plain
        }
    }

    pub(crate) fn tabs(&self) -> Option<Rc<Tabs>> {
        self.tabs.borrow().clone()
    }

    /// Drops the unstored copies that `is_removed` selects.
    pub(crate) fn forget_copies(&self, is_removed: &dyn Fn(&DocumentName, Option<&str>) -> bool) {
        for copies in [&self.memory_copies, &self.expired] {
            (copies.borrow_mut()).retain(|name, copy| !is_removed(name, copy.owner.as_deref()));
        }
    }
}
