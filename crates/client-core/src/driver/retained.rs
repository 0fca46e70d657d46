//! What a process remembers of the documents that it has closed: their replica IDs, and the content of those that are not stored.
//!
//! Content is kept while it has unsent changes; this is the outbox of a client without storage. It is also kept, within a budget,
//! if the process reopens the document and writes before it has synced. A replica ID can only continue from a state with all its
//! earlier changes, so each such open would otherwise add an ID to the document.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use driftwood_crdt::Dot;
use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_sync::{DocumentName, Level};

use super::io::{Content as _, Event, Shell, Stage};
use super::{Document, Owner, Removal, RemovalKind, Setup, fingerprint};
use crate::account::Destination;
use crate::client::lifetime::RECENT_IDS;
use crate::identity::PreviousIds;
use crate::refused::BLOCKED;

/// The total size of the kept documents that have no unsent changes. The oldest are dropped first.
const CACHE_BYTES: usize = 32 << 20;

struct Retained {
    setup: Setup,
    name: DocumentName,
    owner: Owner,
    /// The whole document, as a delta.
    state: Rc<[u8]>,
    is_unsent: bool,
    is_cached: bool,
    /// The [mark](super::Driver::mark) of the client that had the document open on its stored copy.
    writer: Weak<()>,
}

impl Retained {
    fn is_for(&self, setup: &Setup) -> bool {
        let is_local = self.setup.relays.is_empty() && setup.relays.is_empty();
        self.setup.database == setup.database
            && self.setup.memory == setup.memory
            && self.setup.scope == setup.scope
            && (setup.uploads(&self.entry()) || is_local && self.owner == setup.owner())
    }

    fn is_removed(&self, database: &str, removal: &dyn Removal) -> bool {
        removal.kind() != RemovalKind::SetAside
            && self.setup.database == database
            && removal.covers(&self.name, self.owner.as_deref())
    }

    fn entry(&self) -> Destination {
        let mut entry = self.setup.destination();
        if let Some(owner) = &self.owner {
            entry.user = owner.to_string();
        }
        entry
    }
}

/// The memory that all clients of a process or page share.
#[derive(Default)]
pub struct Process(RefCell<Memory>);

#[derive(Default)]
struct Memory {
    /// The IDs that must never be forgotten, the recent ones, and those before them.
    previous_ids: [BTreeMap<String, PreviousIds>; 3],
    retained: Vec<Retained>,
    /// The refused work of documents without storage. The `state` of each is an encoded entry.
    refused: Vec<(u64, Retained)>,
    /// The accounts that the app has switched offline.
    switched_off: Vec<Setup>,
}

fn key(setup: &Setup, owner: Option<&str>, name: &DocumentName) -> String {
    let storage = if setup.memory { "memory" } else { "stored" };
    let owner = owner.unwrap_or_default();
    fingerprint(&[&setup.database, storage, owner, name.as_str()])
}

impl Process {
    /// Removes and returns the replica IDs that this process used when it last had a document open.
    pub fn take_ids(
        &self,
        setup: &Setup,
        owner: Option<&str>,
        name: &DocumentName,
    ) -> Option<PreviousIds> {
        let key = key(setup, owner, name);
        let all = &mut self.0.borrow_mut().previous_ids;
        all.iter_mut().find_map(|it| it.remove(&key))
    }

    /// `lacks_changes` is whether the stored copy may lack changes under these IDs, whose dots must not be used again.
    pub(super) fn remember_ids(
        &self,
        (setup, owner, name): (&Setup, Option<&str>, &DocumentName),
        ids: PreviousIds,
        lacks_changes: bool,
    ) {
        self.take_ids(setup, owner, name);
        let [needed, recent, older] = &mut self.0.borrow_mut().previous_ids;
        if recent.len() >= RECENT_IDS {
            *older = std::mem::take(recent);
        }
        (if lacks_changes { needed } else { recent }).insert(key(setup, owner, name), ids);
    }

    /// See [`PreviousIds::surrender`].
    pub(super) fn surrender_id(&self, setup: &Setup, name: &DocumentName) -> Option<Dot> {
        let key = key(setup, setup.owner().as_deref(), name);
        let all = &mut self.0.borrow_mut().previous_ids;
        all.iter_mut().find_map(|it| it.get_mut(&key))?.surrender()
    }

    pub(super) fn is_switched_off(&self, setup: &Setup) -> bool {
        let all = &self.0.borrow().switched_off;
        !setup.isolated && all.iter().any(|it| it.is_same_account(setup))
    }

    /// Decides whether the next clients of an account start [switched off](super::Driver::set_offline).
    pub fn set_switch(&self, setup: &Setup, is_off: bool) {
        let all = &mut self.0.borrow_mut().switched_off;
        all.retain(|it| !it.is_same_account(setup));
        if is_off && setup.scope.is_none() {
            all.push(setup.clone());
        }
    }

    fn unsent_where(&self, wanted: &dyn Fn(&Retained) -> bool) -> Vec<(DocumentName, Destination)> {
        let all = &self.0.borrow().retained;
        let unsent = all.iter().filter(|it| it.is_unsent && wanted(it));
        unsent.map(|it| (it.name.clone(), it.entry())).collect()
    }

    /// Returns the kept documents that a client should upload.
    pub fn unsent_for(&self, setup: &Setup) -> Vec<(DocumentName, Destination)> {
        self.unsent_where(&|it| it.is_for(setup))
    }

    /// Returns the kept documents of a database that have unsent changes. `is_visible` filters them by owner.
    pub fn unsent_in(
        &self,
        database: &str,
        is_visible: &dyn Fn(Option<&str>) -> bool,
    ) -> Vec<(DocumentName, Destination)> {
        self.unsent_where(&|it| it.setup.database == database && is_visible(it.owner.as_deref()))
    }

    pub(super) fn has_retained(&self, setup: &Setup, name: &DocumentName) -> bool {
        (self.0.borrow().retained.iter()).any(|it| it.name == *name && it.is_for(setup))
    }

    fn drop_where(&self, is_dropped: &dyn Fn(&Retained) -> bool) {
        self.0.borrow_mut().retained.retain(|it| !is_dropped(it));
    }

    /// Drops some of the kept documents that have no unsent changes.
    pub(super) fn drop_sent(&self, setup: &Setup, selects: &dyn Fn(&DocumentName) -> bool) {
        self.drop_where(&|it| !it.is_unsent && it.is_for(setup) && selects(&it.name));
    }

    /// Drops the documents that were kept only until their failed writes succeeded. With a relay, they stay until their upload.
    pub(super) fn on_written(&self, setup: &Setup, names: &BTreeSet<DocumentName>) {
        if setup.relays.is_empty() {
            self.drop_where(&|it| it.is_for(setup) && names.contains(&it.name));
        }
    }

    /// Drops the documents of a client that has a scope of its own, because no later client can open them.
    pub(super) fn end_scope(&self, setup: &Setup) {
        if setup.scope.is_some() && !setup.isolated {
            self.drop_where(&|it| it.setup.scope == setup.scope);
            (self.0.borrow_mut().refused).retain(|it| it.1.setup.scope != setup.scope);
        }
    }

    /// Drops the kept content of removed copies. A wipe also resets the offline switch.
    pub fn remove(&self, database: &str, removal: &dyn Removal) {
        if removal.kind() == RemovalKind::Wipe {
            (self.0.borrow_mut().switched_off).retain(|it| it.database != database);
        }
        self.drop_where(&|it| it.is_removed(database, removal));
        (self.0.borrow_mut().refused).retain(|it| !it.1.is_removed(database, removal));
    }

    /// Drops the documents that a client has closed between the announcement of a removal and its reading of it. Other kept
    /// documents may be newer than the removal, because a new client reads the whole removal log.
    pub(super) fn remove_late(&self, database: &str, removal: &dyn Removal, mark: &Rc<()>) {
        let mark = Rc::downgrade(mark);
        self.drop_where(&|it| it.writer.ptr_eq(&mark) && it.is_removed(database, removal));
    }

    /// Keeps an encoded entry of refused work for the current user of a client, or with `None` drops it.
    pub(super) fn set_refused(
        &self,
        setup: &Setup,
        name: &DocumentName,
        id: u64,
        entry: Option<&[u8]>,
    ) {
        let all = &mut self.0.borrow_mut().refused;
        all.retain(|it| !(it.0 == id && it.1.name == *name && it.1.is_for(setup)));
        if let Some(entry) = entry {
            let kept = Retained {
                setup: setup.clone(),
                name: name.clone(),
                owner: setup.owner(),
                state: entry.into(),
                is_unsent: false,
                is_cached: false,
                writer: Weak::new(),
            };
            all.push((id, kept));
        }
    }

    /// Replaces each of a document's entries for which the function has a result.
    pub(super) fn update_refused(
        &self,
        setup: &Setup,
        name: &DocumentName,
        update: &dyn Fn(&[u8]) -> Option<Vec<u8>>,
    ) {
        for (_, it) in &mut self.0.borrow_mut().refused {
            if let Some(entry) = (it.name == *name && it.is_for(setup))
                .then(|| update(&it.state))
                .flatten()
            {
                it.state = entry.into();
            }
        }
    }

    /// Returns the owners and names of a database's documents whose set-aside work exists only in memory.
    pub fn set_aside_in(&self, database: &str) -> Vec<(Owner, DocumentName)> {
        let all = &self.0.borrow().refused;
        all.iter()
            .filter(|(id, it)| *id != BLOCKED && it.setup.database == database)
            .map(|(_, it)| (it.owner.clone(), it.name.clone()))
            .collect()
    }

    pub(super) fn refused(&self, setup: &Setup) -> Vec<(DocumentName, Vec<u8>)> {
        let all = &self.0.borrow().refused;
        let own = all.iter().map(|it| &it.1).filter(|it| it.is_for(setup));
        own.map(|it| (it.name.clone(), it.state.to_vec())).collect()
    }
}

impl<S: Shell> Document<S> {
    /// Keeps a closing document in memory if it has unsent changes, or if reopening it would otherwise add a replica ID.
    pub(super) fn keep_in_memory(&self) {
        let (content, setup) = (self.content(), self.client.setup());
        content.on(Stage::ClosingUnstored);
        let is_unsaved = self.unsaved(Level::Local) > 0;
        let is_unwritten =
            is_unsaved && self.is_persistent() && self.client.write_failure().is_some();
        let (is_unsent, is_cached) = if setup.relays.is_empty() {
            // The storage fails or has not answered yet. The next `open` stores these changes.
            (is_unwritten || is_unsaved && self.awaits_storage(), false)
        } else {
            (self.has_unsent(), self.ids.borrow().writes_before_sync)
        };
        if !(is_unsent || is_cached) || !self.client.options.outlives_storage {
            return;
        }
        if is_unwritten {
            (self.client.core_mut().storage.unwritten).insert(self.name.clone());
        }
        let all = &mut self.client.process.0.borrow_mut().retained;
        all.push(Retained {
            setup: Setup::clone(&setup),
            name: self.name.clone(),
            owner: self.owner(),
            state: content.encode_whole().into(),
            is_unsent,
            is_cached,
            writer: if self.is_persistent() {
                Rc::downgrade(&self.client.mark)
            } else {
                Weak::new()
            },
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
    }

    /// Merges the kept state into a document that was just opened. For a background document it stays kept until
    /// [`Self::forget_retained`].
    pub(super) fn restore_retained(&self) {
        let (content, memory) = (self.content(), &self.client.process.0);
        let mut all = std::mem::take(&mut memory.borrow_mut().retained);
        let setup = self.client.setup();
        all.retain(|it| {
            if it.name != self.name || !it.is_for(&setup) || setup.isolated {
                return true;
            }
            if self.lists_outdated_state(&it.state) {
                return false;
            }
            if let Err(error) = content.merge_retained(&it.state) {
                content.emit(Event::Error(error));
                return true;
            }
            content.commit();
            self.ids.borrow_mut().writes_before_sync = it.is_cached;
            self.is_background()
        });
        // The commits can have closed other documents.
        memory.borrow_mut().retained.splice(..0, all);
    }

    /// Drops the kept state, which this background document has merged.
    pub(super) fn forget_retained(&self) {
        let setup = self.client.setup();
        (self.client.process).drop_where(&|it| it.name == self.name && it.is_for(&setup));
    }
}
