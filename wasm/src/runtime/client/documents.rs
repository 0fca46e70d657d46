//! The open documents of a client.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_sync::DocumentName;

use crate::platform::host::Timer;
use crate::runtime::client::storage::Storage;
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::workspace::Workspaces;
use crate::util::sorted_map::SortedMap;

/// How long relay acknowledgements are collected before they are stored in one batch.
const ACKS_MS: f64 = 1_000.0;

/// The documents that are open, for the app or for background sync.
pub(crate) struct Documents {
    open: RefCell<SortedMap<DocumentName, Rc<Document>>>,
    acks: Timer,
}

impl Documents {
    /// Creates an empty set. The timer `acks` must call [`put_acks`].
    pub(super) fn new(acks: Timer) -> Self {
        Self {
            open: RefCell::default(),
            acks,
        }
    }

    pub(crate) fn get(&self, name: &DocumentName) -> Option<Rc<Document>> {
        self.open.borrow().get(name).cloned()
    }

    /// Whether this instance of a document is still open.
    pub(crate) fn contains(&self, document: &Document) -> bool {
        self.get(&document.name)
            .is_some_and(|open| std::ptr::eq(&raw const *open, document))
    }

    /// A copy of the list of open documents, so that the caller may close them while iterating.
    pub(crate) fn all(&self) -> Vec<Rc<Document>> {
        self.open.borrow().values().cloned().collect()
    }

    pub(super) fn insert(&self, document: &Rc<Document>) {
        self.open
            .borrow_mut()
            .insert(document.name.clone(), document.clone());
    }

    pub(super) fn remove(&self, name: &DocumentName) {
        self.open.borrow_mut().remove(name);
    }

    /// Schedules [`put_acks`].
    pub(super) fn schedule_acks(&self) {
        self.acks.set(ACKS_MS);
    }

    pub(super) fn cancel_acks(&self) {
        self.acks.cancel();
    }
}

/// Emits an event on every open document and workspace.
pub(crate) fn emit_all(documents: &Documents, workspaces: &Workspaces, event: &dyn Fn() -> Event) {
    for document in documents.all() {
        document.emit(event());
    }
    workspaces.emit(&event());
}

/// Stores what relays have acknowledged.
pub(crate) fn put_acks(documents: &Documents, storage: &Storage) {
    let Some(store) = storage.store() else { return };
    for document in documents.open.borrow().values() {
        document.put_acks();
        document.clear_sent();
    }
    store.commit();
}
