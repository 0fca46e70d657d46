//! An open document of a simulated client.

use std::cell::{Cell, Ref, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::driver::Document;
use driftwood_client_core::driver::io::{self, Event, MakeChange, Stage, Write as DriverWrite};
use driftwood_client_core::{MergeRefusal, journal};
use driftwood_crdt::{Delta, Doc, Dot, ImportError, Journal, MergeError, ReplicaId, VersionVector};
use driftwood_sync::deletion;
use driftwood_sync::{ErrorCode, Level};

use super::{Client, Failure, Handle};
use crate::content::{Edit, Shown};
use crate::device::Effect;
use crate::device::disk::{StoredCopy, Write};
use crate::secrets::Editor;
use crate::story::{DiskFault, Profile, User};

pub(in crate::device) struct Content {
    state: Document<Client>,
    pub(in crate::device) doc: RefCell<Doc>,
    pub(in crate::device) journal: RefCell<Option<Journal>>,
    editor: RefCell<Editor>,
    /// How many parts of the app have the document open.
    pub(in crate::device) users: Cell<usize>,
}

impl Content {
    pub(super) fn new(state: Document<Client>, copy: &StoredCopy, handle: Option<Handle>) -> Self {
        let (mut doc, mut host) = (copy.load(ReplicaId::new(0)), state.client.host());
        // The copy may have grown since it was read.
        let is_current = host.disk.version(host.owner(), &state.name) == copy.version;
        if is_current && handle != Some(Handle::Draft) {
            host.collect_garbage(&state.name, &mut doc);
        }
        drop(host);
        Self {
            state,
            doc: RefCell::new(doc),
            journal: RefCell::default(),
            editor: RefCell::default(),
            users: Cell::new(0),
        }
    }

    /// Opens the journal as the npm package does after `open()`: it reads the records again, after the queued writes.
    pub(in crate::device) fn open_journal(&self) {
        let (user, host) = (self.user(), self.client.host());
        let copy = self
            .is_stored()
            .then(|| host.disk.upcoming(user, &self.name));
        let copy = copy.unwrap_or_default();
        drop(host);
        let resumed = journal::resume(copy.journal.as_deref(), &copy.log(), &self.doc.borrow());
        self.journal
            .replace(Some(resumed.expect("a known format").0));
        if copy.journal.is_none() {
            io::Content::store_journal(self);
        }
    }

    fn user(&self) -> User {
        self.client.user_of(&self.owner.borrow())
    }

    fn put(&self, write: Write) {
        let user = self.user();
        if self.is_stored() {
            self.client.host().disk.put(user, &self.name, write);
        }
    }

    fn prepare_for_expiry(&self, delta: &Delta) {
        let (user, doc) = (self.user(), self.doc.borrow());
        if self.is_stored() {
            (self.client.host()).prepare_for_expiry(user, &self.name, &doc, delta.to());
        }
    }

    /// Returns whether the content would have to come from a disk that fails. The native client keeps it in memory only while
    /// the document is held or has unflushed changes.
    fn is_unreadable(&self) -> bool {
        let (client, host) = (&self.client, self.client.host());
        let is_broken = host.disk.fault(host.now) == Some(DiskFault::Broken);
        drop(host);
        let is_unreadable = is_broken
            && client.profile == Profile::Native
            && !client.core().is_held(&self.name)
            && self.unsaved(Level::Local) == 0;
        if is_unreadable {
            client.unreadable.borrow_mut().push(self.name.clone());
        }
        is_unreadable
    }

    fn merge(&self, delta: &Delta) -> Result<(), MergeError> {
        self.prepare_for_expiry(delta);
        self.doc.borrow_mut().merge_as_writer(delta)?;
        self.record(delta);
        Ok(())
    }

    /// Records a delta that the document has applied.
    fn record(&self, delta: &Delta) {
        let doc = self.doc.borrow();
        let reached = Effect::Reached(self.name.clone(), Shown::of(&doc));
        self.client.host().effects.push(reached);
        let must_store =
            (self.journal.borrow_mut().as_mut()).is_some_and(|it| journal::record(it, delta, &doc));
        if must_store {
            io::Content::store_journal(self);
        }
    }

    pub(in crate::device) fn edit(&self, edit: Edit) {
        self.choose_id(self);
        let delta = self.client.host().edit(
            &self.name,
            (&mut self.doc.borrow_mut(), &mut self.editor.borrow_mut()),
            edit,
        );
        if let Some(delta) = delta {
            self.record(&delta);
            self.submit_local(delta.encode().into());
        }
    }
}

impl Deref for Content {
    type Target = Document<Client>;

    fn deref(&self) -> &Self::Target {
        &self.state
    }
}

impl io::Content<Client> for Content {
    fn version(&self) -> Ref<'_, VersionVector> {
        Ref::map(self.doc.borrow(), Doc::version)
    }

    /// Each edit is committed at once.
    fn commit(&self) {}

    fn set_replica(&self, replica: ReplicaId) {
        let _nothing_uncommitted = self.doc.borrow_mut().set_replica(replica);
    }

    fn merge_remote(&self, delta: &Arc<[u8]>) -> Result<(), MergeRefusal> {
        if self.is_unreadable() {
            return Err(ErrorCode::StorageFull.into());
        }
        Ok(self.merge(&Delta::decode(delta).map_err(ImportError::from)?)?)
    }

    fn with_doc<T>(&self, ask: impl FnOnce(&mut Doc) -> T) -> Option<T> {
        Some(ask(&mut self.doc.borrow_mut()))
    }

    fn merge_decoded(&self, copy: StoredCopy) -> Result<(), Failure> {
        let is_new = !self.version().includes(&copy.version);
        let stored = copy.journal.as_deref().filter(|_| !self.persistent.get());
        let own = (is_new || stored.is_some()).then(|| self.journal.borrow().clone());
        if is_new {
            self.merge(&copy.load(ReplicaId::new(0)).whole())?;
        }
        if let Some(own) = own.flatten() {
            let resumed = journal::resume_from(stored, Some(own), &copy.log(), &self.doc.borrow());
            self.journal
                .replace(Some(resumed.expect("a known format").0));
        }
        Ok(())
    }

    fn merge_retained(&self, state: &[u8]) -> Result<(), Failure> {
        self.merge(&Delta::decode(state).expect("the state was encoded here"))?;
        self.submit_local(state.into());
        Ok(())
    }

    fn change(&self, make: MakeChange<'_, Failure>) -> Result<bool, Failure> {
        let Some(delta) = make(&self.doc.borrow())? else {
            return Ok(false);
        };
        // One in 65,536 deletions has a marker that starts like that of a reseal.
        let mut after = self.version().clone();
        after.merge(delta.to());
        let state = |it: &VersionVector| (deletion::is_deleted(it), deletion::is_discarded(it));
        let unread = self.client.node().unreadable_version(&self.name).cloned();
        let unread = unread.filter(|it| after.includes(it) && !self.version().includes(it));
        let is_reseal = deletion::reseals(&after.difference(&self.version()).collect());
        let mark = if is_reseal && unread.is_none() && state(&after) == state(&self.version()) {
            Edit::Reseal
        } else if delta.erases() && !deletion::may_change_state(delta.to()) {
            let is_deleted = deletion::is_deleted(&self.version());
            assert!(!is_deleted, "a repair lists a deleted document again");
            Edit::Repair
        } else {
            self.client.calls.mark(self)
        };
        self.prepare_for_expiry(&delta);
        self.client.host().mark(
            &self.name,
            &mut self.doc.borrow_mut(),
            (mark, &delta),
            unread.as_ref(),
        );
        self.record(&delta);
        self.submit_local(delta.encode().into());
        Ok(true)
    }

    fn export(&self, since: &VersionVector, anchors: &[Dot]) -> (VersionVector, Vec<Arc<[u8]>>) {
        if self.is_unreadable() {
            return (VersionVector::new(), Vec::new());
        }
        let doc = self.doc.borrow();
        let delta = doc.delta_with_anchors(since, anchors);
        let deltas = Vec::from_iter((!delta.is_empty()).then(|| delta.encode().into()));
        (doc.version().clone(), deltas)
    }

    fn encode_whole(&self) -> Vec<u8> {
        self.doc.borrow().encode_whole()
    }

    fn copy_for_upload(&self) -> Option<StoredCopy> {
        Some(StoredCopy::of(&self.name, &self.doc.borrow()))
    }

    fn store(&self, write: DriverWrite<'_>) {
        match write {
            DriverWrite::Delta { delta, to, .. } => {
                self.put(Write::Delta(delta.clone(), to.clone()));
            }
            DriverWrite::Snapshot => self.put(Write::Delta(
                self.encode_whole().into(),
                self.version().clone(),
            )),
            DriverWrite::Metadata { .. } => {
                self.put(Write::Salt(self.ids.borrow().salt()));
                self.put(Write::Acks(self.progress().acks.clone()));
            }
            DriverWrite::Outbox(key, entry) => {
                self.put(Write::Outbox(key.to_string(), entry.cloned()));
            }
            DriverWrite::Origin(origin) => self.put(Write::Origin(origin.clone())),
            DriverWrite::Owner => {}
        }
    }

    fn store_journal(&self) -> u64 {
        if let Some(journal) = &*self.journal.borrow() {
            self.put(Write::Journal(journal.to_bytes()));
            io::Storage::commit(&*self.client);
        }
        0
    }

    fn is_entry_queued(&self, key: &Rc<str>) -> bool {
        self.client.host().disk.has_queued_entry(key)
    }

    async fn read_expired(&self) -> Result<Option<Doc>, Failure> {
        unreachable!("the checks recover expired documents, and the app does not")
    }

    fn emit(&self, event: Event<Failure>) {
        match event {
            Event::Error(failure) => self.client.errors.tell(&failure),
            Event::StorageRecovered(true) => self.client.host().effects.push(Effect::Reattached),
            _ => {}
        }
    }

    fn on(&self, stage: Stage) {
        let client = &self.client;
        match stage {
            Stage::Closing => {
                let version = (self.name.clone(), self.doc.borrow().version().clone());
                client
                    .replaced
                    .replace(self.is_background().then_some(version));
            }
            Stage::DraftStored => client.host().effects.push(Effect::EditedInBatch),
            _ => {}
        }
    }
}
