//! Closed documents that are kept in memory because they are not stored.
//!
//! A document is kept while it has unsent changes; this is the outbox of Node and of `storage: "memory"`. It is also kept,
//! within a budget, if the process reopens it and writes before it has synced. A replica ID can only continue from a state
//! with all its earlier changes, so each such open would otherwise add an ID to the document.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::account::Destination;
use driftwood_sync::{DocumentName, Level};

use crate::runtime::client::{recovery, stashing};
use crate::runtime::document::Document;
use crate::setup::{Owner, Setup};
use crate::storage::removal::Removal;

/// The total size of the kept documents that have no unsent changes. The oldest are dropped first.
const CACHE_BYTES: usize = 32 << 20;

thread_local! {
    static RETAINED: RefCell<Vec<Retained>> = const { RefCell::new(Vec::new()) };
}

struct Retained {
    setup: Setup,
    name: DocumentName,
    owner: Owner,
    /// The whole document, as a delta.
    state: Rc<[u8]>,
    is_unsent: bool,
    is_cached: bool,
}

impl Retained {
    fn is_for(&self, setup: &Setup) -> bool {
        let is_local = self.setup.relays.is_empty() && setup.relays.is_empty();
        self.setup.database() == setup.database()
            && self.setup.memory == setup.memory
            && self.setup.scope == setup.scope
            && (setup.uploads(&self.entry()) || is_local && self.owner == setup.owner())
    }

    fn entry(&self) -> Destination {
        let mut entry = self.setup.destination();
        if let Some(owner) = &self.owner {
            entry.user = owner.to_string();
        }
        entry
    }
}

/// Keeps a closing document in memory if it has unsent changes, or if reopening it would otherwise add a replica ID.
pub(crate) fn keep(document: &Document) {
    stashing::on_closing(document);
    let setup = document.client.setup.borrow().clone();
    let (is_unsent, is_cached) = if setup.relays.is_empty() {
        // IndexedDB has not answered yet. The next `open` stores these changes.
        (
            recovery::awaits_storage(document) && document.unsaved(Level::Local) > 0,
            false,
        )
    } else {
        (
            document.has_unsent(),
            document.ids.borrow().writes_before_sync,
        )
    };
    if !(is_unsent || is_cached) {
        return;
    }
    RETAINED.with_borrow_mut(|all| {
        all.push(Retained {
            setup,
            name: document.name.clone(),
            owner: document.owner.borrow().clone(),
            state: document.doc.borrow().encode_whole().into(),
            is_unsent,
            is_cached,
        });
        let sent = all.iter().filter(|it| !it.is_unsent);
        let mut total: usize = sent.map(|it| it.state.len()).sum();
        all.retain(|it| {
            let is_dropped = !it.is_unsent && total > CACHE_BYTES;
            if is_dropped {
                total -= it.state.len();
            }
            !is_dropped
        });
    });
}

/// Merges the kept state into a document that was just opened. After a background open it stays kept until [`forget`].
pub(crate) fn restore(document: &Document) {
    let setup = document.client.setup.borrow().clone();
    let mut all = RETAINED.take();
    all.retain(|it| {
        if it.name != document.name || !it.is_for(&setup) || setup.isolated {
            return true;
        }
        if let Err(error) = document.import(&it.state) {
            document.emit(crate::runtime::document::events::Event::Error(error.into()));
            return true;
        }
        document.commit();
        document.ids.borrow_mut().writes_before_sync = it.is_cached;
        document.is_background()
    });
    RETAINED.set(all);
}

/// Drops the in-memory state of a closed document, after a copy that was opened for background sync has merged it.
pub(crate) fn forget(document: &Document) {
    let setup = document.client.setup.borrow();
    RETAINED.with_borrow_mut(|all| all.retain(|it| it.name != document.name || !it.is_for(&setup)));
}

fn unsent_where(wanted: &dyn Fn(&Retained) -> bool) -> Vec<(DocumentName, Destination)> {
    RETAINED.with_borrow(|all| {
        let unsent = all.iter().filter(|it| it.is_unsent && wanted(it));
        unsent.map(|it| (it.name.clone(), it.entry())).collect()
    })
}

/// The kept documents that a connection should upload.
pub(crate) fn unsent_for(setup: &Setup) -> Vec<(DocumentName, Destination)> {
    unsent_where(&|it| it.is_for(setup))
}

/// The closed documents of a database that are kept in memory with unsent changes. `is_visible` filters them by owner.
pub(crate) fn unsent_in(
    database: &str,
    is_visible: &dyn Fn(Option<&str>) -> bool,
) -> Vec<(DocumentName, Destination)> {
    unsent_where(&|it| it.setup.database() == database && is_visible(it.owner.as_deref()))
}

/// Drops the documents of a client that has a scope of its own, because no later client can open them.
pub(crate) fn end_scope(setup: &Setup) {
    if setup.scope.is_some() && !setup.isolated {
        RETAINED.with_borrow_mut(|all| all.retain(|it| it.setup.scope != setup.scope));
    }
}

pub(crate) fn remove(database: &str, removal: &Removal) {
    RETAINED.with_borrow_mut(|all| {
        all.retain(|it| {
            it.setup.database() != database || !removal.covers(&it.name, it.owner.as_deref())
        });
    });
}
