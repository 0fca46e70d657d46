//! An open document of a simulated client.

use std::cell::{Cell, Ref, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::driver::Document;
use driftwood_client_core::driver::io::{self, Event, Host as _, MakeChange, Stage, Write};
use driftwood_client_core::storage::compaction::{self, KnownRecords};
use driftwood_client_core::storage::copy::StoredCopy;
use driftwood_client_core::storage::layout::{EXPIRED, JOURNALS};
use driftwood_client_core::storage::loading::{Backups, Loaded, Records};
use driftwood_client_core::storage::queries;
use driftwood_client_core::storage::record::{Format, Kind};
use driftwood_client_core::storage::view::View;
use driftwood_client_core::{MergeRefusal, journal};
use driftwood_crdt::{Delta, Doc, Dot, ImportError, Journal, MergeError, ReplicaId, VersionVector};
use driftwood_sync::expiry::{self, Precaution};
use driftwood_sync::{DocumentName, ErrorCode, Level, deletion, encryption};

use super::{Client, Failure};
use crate::content::{self, Edit, Shown};
use crate::device::Effect;
use crate::secrets::Editor;
use crate::story::{DiskFault, Profile, User};

pub(in crate::device) fn format_of(name: &DocumentName) -> Format {
    if encryption::is_reserved(name.as_str()) {
        Format::Encrypted
    } else {
        Format::Plain
    }
}

/// The content with which a document opens, or which it merges.
pub(in crate::device) struct Decoded {
    pub(super) loaded: Loaded,
    /// What `loaded` does not tell about the stored records.
    pub(super) known: KnownRecords,
    pub(super) copy: queries::Content,
}

pub(in crate::device) struct Content {
    state: Document<Client>,
    pub(in crate::device) doc: RefCell<Doc>,
    pub(in crate::device) journal: RefCell<Option<Journal>>,
    editor: RefCell<Editor>,
    /// How many parts of the app have the document open.
    pub(in crate::device) users: Cell<usize>,
    pub(super) format: Format,
    pub(super) known: RefCell<KnownRecords>,
    /// The keys of the snapshots from before garbage collections.
    pub(super) backups: RefCell<Vec<Rc<str>>>,
    pub(super) is_compaction_planned: Cell<bool>,
    /// The number of running compactions.
    pub(super) compactions: Cell<usize>,
}

impl Content {
    pub(super) fn new(state: Document<Client>, Decoded { loaded, known, .. }: Decoded) -> Self {
        let (mut doc, format) = (loaded.doc, format_of(&state.name));
        doc.keep_tombstones(format == Format::Encrypted);
        Self {
            state,
            doc: RefCell::new(doc),
            journal: RefCell::default(),
            editor: RefCell::default(),
            users: Cell::new(0),
            format,
            known: RefCell::new(KnownRecords {
                records: loaded.merged,
                damaged: loaded.damaged,
                has_erased: loaded.has_erased,
                ..known
            }),
            backups: RefCell::new(loaded.backups.keys),
            is_compaction_planned: Cell::new(false),
            compactions: Cell::new(0),
        }
    }

    /// Opens the journal as the npm package does after `open()`: it reads the records again, after the queued writes.
    pub(in crate::device) async fn open_journal(&self) -> Result<(), Failure> {
        let (mut stored, mut records) = (None, Records::new());
        if let Some(store) = self.own_store() {
            store.commit_before_reading();
            let id = store.copy_of(&self.name);
            let query = |view: &View<'_>| {
                let journal = view.row(id.row(JOURNALS)).map(|it| it.bytes().into_owned());
                (journal, StoredCopy::read(view, &id).records)
            };
            (stored, records) = store.database().read(query).await?;
        }
        self.resume_journal(stored.as_deref(), None, &records);
        if stored.is_none() && self.is_open() {
            io::Content::store_journal(self);
        }
        Ok(())
    }

    fn resume_journal(&self, stored: Option<&[u8]>, own: Option<Journal>, records: &Records) {
        let stored = stored.map(|it| self.format.decode(it).expect("the row is intact").1);
        let log = compaction::deltas(self.format, records);
        let resumed = journal::resume_from(stored, own, &log, &self.doc.borrow());
        self.journal
            .replace(Some(resumed.expect("a known format").0));
    }

    pub(super) fn user(&self) -> User {
        self.client.user_of(&self.owner())
    }

    /// Queues or removes the snapshot from before an expiry, before the document merges a delta.
    fn prepare_for_expiry(&self, delta: &Delta) {
        let doc = self.doc.borrow();
        if let Some(precaution) = expiry::precaution(&doc, delta.to()).filter(|_| self.is_stored())
        {
            let saved = (precaution == Precaution::KeepCopy).then(|| expiry::snapshot(&doc));
            self.queue(|it| it.set_row(EXPIRED, saved.as_deref().map(Into::into)));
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
        let delta = Delta::decode(delta).map_err(ImportError::from)?;
        if self.client.is_restarting.get() {
            let changes = content::replayed(&mut self.doc.borrow().clone(), &delta);
            let effect = Effect::Replayed(self.user(), self.name.clone(), changes);
            self.client.host().effects.push(effect);
        }
        Ok(self.merge(&delta)?)
    }

    fn with_doc<T>(&self, ask: impl FnOnce(&mut Doc) -> T) -> Option<T> {
        Some(ask(&mut self.doc.borrow_mut()))
    }

    fn merge_decoded(&self, Decoded { loaded, copy, .. }: Decoded) -> Result<(), Failure> {
        let (since, stored) = (self.version().clone(), &loaded.doc);
        let is_new = !since.includes(stored.version());
        let own = (is_new || copy.journal.is_some()).then(|| self.journal.borrow().clone());
        if is_new {
            match self.merge(&stored.delta_since(&since)) {
                Err(MergeError::MissingAnchors { anchors }) => {
                    self.merge(&stored.delta_with_anchors(&since, &anchors))?;
                }
                result => result?,
            }
        }
        self.adopt_records(loaded);
        if let Some(own) = own.flatten() {
            self.resume_journal(copy.journal.as_deref(), Some(own), &copy.records);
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

    fn replace(&self, state: Option<&[u8]>) -> bool {
        let mut empty = Doc::new(self.doc.borrow().replica());
        empty.keep_tombstones(self.format == Format::Encrypted);
        let is_merged = state.is_some_and(|it| empty.merge_without_events(it).is_ok());
        self.doc.replace(empty);
        drop((self.known.take(), self.backups.take(), self.editor.take()));
        is_merged
    }

    fn restart(&self, decoded: Decoded) -> Result<(), Failure> {
        let (had_journal, copy) = (self.journal.take().is_some(), decoded.copy.clone());
        self.replace(None);
        self.merge_decoded(decoded)?;
        if had_journal {
            self.resume_journal(copy.journal.as_deref(), None, &copy.records);
        }
        let restarted = Effect::Replayed(self.user(), self.name.clone(), Vec::new());
        self.client.host().effects.push(restarted);
        Ok(())
    }

    fn copy_for_upload(&self) -> Option<Decoded> {
        let mut known = (self.compactions.get() == 0).then(|| self.known.borrow().clone())?;
        let loaded = Loaded {
            doc: self.doc.borrow().clone(),
            format: Some(self.format),
            merged: std::mem::take(&mut known.records),
            damaged: std::mem::take(&mut known.damaged),
            has_erased: known.has_erased,
            backups: Backups {
                keys: self.backups.take(),
                are_needed: false,
            },
        };
        let copy = queries::Content::default();
        Some(Decoded {
            loaded,
            known,
            copy,
        })
    }

    fn store(&self, write: Write<'_>) {
        let (client, name) = (&self.client, &self.name);
        match write {
            Write::Delta { delta, from, to } => self.put(Kind::Delta, (from, to), delta),
            Write::Snapshot => {
                if let Some((snapshot, version)) = self.snapshot() {
                    self.put(Kind::Snapshot, (&VersionVector::new(), &version), &snapshot);
                }
            }
            Write::Metadata { is_first, .. } => self.queue(|changes| {
                if is_first {
                    changes.note_whole();
                }
                let acks = self.progress().acks.clone();
                changes.set_metadata(&acks, self.ids.borrow().salt());
                if client.profile == Profile::Native {
                    client.cached_acks.borrow_mut().insert(name.clone(), acks);
                }
            }),
            Write::Outbox(key, entry) => self.queue(|it| it.set_outbox_entry(key, entry)),
            Write::Origin(origin) => self.queue(|it| it.set_origin(origin)),
            Write::Owner => {
                let owner = self.user().owner().map(Into::into);
                client.store().inspect(|it| it.set_owner(name, owner));
            }
        }
    }

    fn store_journal(&self) -> u64 {
        let bytes = self.journal.borrow().as_ref().map(Journal::to_bytes);
        let Some((store, bytes)) = self.own_store().zip(bytes) else {
            return 0;
        };
        let row = self.format.encode(Kind::Journal, &bytes);
        self.queue(|it| it.set_row(JOURNALS, Some((*row).into())));
        store.commit();
        store.queued()
    }

    fn is_entry_queued(&self, key: &Rc<str>) -> bool {
        (self.own_store()).is_some_and(|it| it.is_entry_queued(&self.name, key))
    }

    fn holds_removed_content(&self) -> bool {
        self.known.borrow().has_erased
    }

    async fn tidy(&self) {
        let is_due = self.is_background() && self.needs_compaction();
        if self.is_open() && (is_due || self.holds_removed_content()) {
            self.compact().await;
        }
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
            Stage::Opened => {
                let document = self.content();
                client.spawn_task(Box::pin(async { _ = document.collect_garbage().await }));
                self.plan_compaction();
            }
            Stage::Stored => self.plan_compaction(),
            Stage::Synced if !self.known.borrow().damaged.is_empty() => {
                client.spawn_task(Box::pin(self.content().repair_records()));
            }
            Stage::Closing => {
                // A client that opens the document next must read the changes and acknowledgements that arrived meanwhile.
                let has_queued = self.own_store().is_some_and(|it| it.has_queued(&self.name));
                if has_queued && !self.is_background() {
                    client.commit_unless_failing();
                }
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
