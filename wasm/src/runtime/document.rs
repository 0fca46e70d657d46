//! One open document: the CRDT in memory, and what connects it with storage, peers and its face.

pub(crate) mod compaction;
pub(crate) mod events;
pub(crate) mod gc;
pub(crate) mod handles;
pub(crate) mod journal;
pub(crate) mod merging;
pub(crate) mod outbox;
pub(crate) mod undo;

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_crdt::{
    Delta, Doc, Dot, Edit, Journal, Kind, MergeError, NodeEdit, Path, ReplicaId, VersionVector,
};
use driftwood_sync::{DocumentName, Level};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::platform::memory;
use crate::runtime::client::Client;
use crate::runtime::document::events::{Event, Face};
use crate::runtime::document::gc::Collector;
use crate::runtime::document::handles::{Handle, Handles};
use crate::runtime::document::outbox::Outbox;
use crate::runtime::document::undo::Undo;
use crate::runtime::identity::salted;
use crate::runtime::status::SyncState;
use crate::setup::Owner;
use crate::storage::loading::{About, Acks, Loaded};
use crate::util::sorted_map::Table;

/// Marks carry which of the document's replica ids they mean above these bits, and a seq below: no
/// replica reaches 2^42 changes, and JavaScript's numbers hold 53 bits.
const MARK_SEQ: f64 = (1u64 << 42) as f64;
/// So much more is the mark of an edit that changed nothing.
const MARK_UNCHANGED: f64 = 0.5;

thread_local! {
    /// The documents whose deltas are to be made when the present task has run.
    static EDITED: RefCell<Vec<Weak<Document>>> = const { RefCell::new(Vec::new()) };
    /// Makes them. One for all: to make a function for JavaScript takes longer than an edit.
    static COMMIT: Closure<dyn FnMut()> = Closure::wrap(Box::new(|| {
        for document in EDITED.take() {
            if let Some(document) = document.upgrade() {
                document.commit();
            }
        }
    }));
}

/// What is stored of a document.
#[derive(Default)]
pub(crate) struct Stored {
    /// The records that the document in memory contains, and their sizes.
    pub(crate) records: Table<Rc<str>, usize>,
    /// Records that could not be read.
    pub(crate) damaged: Vec<Rc<str>>,
    /// Whether a relay has given us everything it had since.
    pub(crate) repaired: bool,
    /// Whether the document is in the list of documents.
    pub(crate) listed: bool,
    /// Whether something was erased that records may still have.
    pub(crate) has_erased: bool,
    /// How many records there were when they could not be made one; 0 unless that was so the last time.
    pub(crate) refused_at: usize,
}

/// How far a document is saved.
#[derive(Default)]
pub(crate) struct Saved {
    /// Everything that was handed to the store, without a gap.
    pub(crate) queued: VersionVector,
    /// What is durable on this device.
    pub(crate) local: VersionVector,
    pub(crate) acks: Acks,
}

/// An open document.
pub(crate) struct Document {
    pub(crate) name: DocumentName,
    pub(crate) client: Rc<Client>,
    pub(crate) doc: RefCell<Doc>,
    pub(crate) handles: RefCell<Handles>,
    pub(crate) stored: RefCell<Stored>,
    pub(crate) saved: RefCell<Saved>,
    /// Whether it is stored on this device, or lives in memory only.
    pub(crate) persistent: Cell<bool>,
    /// See [`salted`].
    pub(crate) salt: Cell<u64>,
    /// The ids that it has written under since it was opened.
    replicas: RefCell<Vec<ReplicaId>>,
    /// Whether its id is its own, for this session, and not leased from the pool.
    private_id: Cell<bool>,
    /// Whether nobody else can have written here under the leased id; see [`crate::runtime::identity`].
    pub(crate) is_sure_of_id: Cell<bool>,
    /// The leased id, and how many changes there were under it, when it was left for not being sure of it.
    pub(crate) left_leased_at: Cell<Option<(ReplicaId, u64)>>,
    /// One that was made for this document in this page, and is not in use.
    pub(crate) made_id: Cell<Option<ReplicaId>>,
    /// The last change of the ID that wrote this unstored document when it was open before.
    pub(crate) resumable: Cell<Option<Dot>>,
    /// Whether the app wrote too early to resume that ID; see [`crate::runtime::retained`].
    pub(crate) writes_before_sync: Cell<bool>,
    pub(crate) owner: RefCell<Owner>,
    pub(crate) outbox: RefCell<Outbox>,
    pub(crate) sync: RefCell<SyncState>,
    /// The relay's state, while `discardUnsent` is removing the stored copy.
    pub(crate) replacement: Cell<Option<Vec<u8>>>,
    commit_due: Cell<bool>,
    /// When the present task wrote first; 0 if it did not.
    edited_at: Cell<u64>,
    /// Whether there is more that was not handed on than what was imported and the edits since the last
    /// delta.
    behind: Cell<bool>,
    /// What was imported before these edits.
    imported: RefCell<Option<Arc<[u8]>>>,
    /// Whether the face wants the deltas that are made here.
    tells_deltas: Cell<bool>,
    pub(crate) undo: Undo,
    /// Its past, if it is kept; see [`crate::runtime::document::journal`].
    pub(crate) journal: RefCell<Option<Journal>>,
    /// Whether what is edited is a seed's empty document and not this one.
    seeding: Cell<bool>,
    /// See [`crate::runtime::document::gc`].
    pub(crate) collector: Collector,
    /// Whether acknowledgements of relays came that are not stored.
    pub(crate) acks_due: Cell<bool>,
    /// See [`crate::runtime::document::compaction`].
    pub(crate) compaction: Timer,
    pub(crate) compacting: Cell<bool>,
    weak: Weak<Document>,
    /// `None` if the document is open only for a background upload.
    pub(crate) face: Option<Face>,
}

/// What is done in an edit.
type AnyEdit<'a> = &'a mut dyn FnMut(&mut Edit<'_>, &Path) -> Result<(), Failure>;

impl Document {
    /// A document as it was loaded.
    pub(crate) fn new(
        name: DocumentName,
        client: Rc<Client>,
        loaded: Loaded,
        About { acks, salt }: About,
        persistent: bool,
        face: Option<Face>,
    ) -> Rc<Self> {
        let Loaded {
            doc,
            merged,
            damaged,
            backups,
            ..
        } = loaded;
        let version = doc.version().clone();
        let is_new = version.is_empty();
        let stored = Stored {
            records: merged,
            damaged,
            listed: acks.is_some(),
            ..Stored::default()
        };
        let private_id = client.leased(salt) != Some(doc.replica());
        let local = if persistent {
            version.clone()
        } else {
            VersionVector::new()
        };
        // Before its salt is stored nobody else can have one of its ids.
        let is_sure_of_id = acks.is_none() || client.is_sure_of_id(version.len());
        Rc::new_cyclic(|weak: &Weak<Self>| Self {
            name,
            client,
            salt: Cell::new(salt),
            replicas: RefCell::new(vec![doc.replica()]),
            doc: RefCell::new(doc),
            handles: RefCell::default(),
            stored: RefCell::new(stored),
            saved: RefCell::new(Saved {
                queued: version,
                local,
                acks: acks.unwrap_or_default(),
            }),
            persistent: Cell::new(persistent),
            private_id: Cell::new(private_id),
            is_sure_of_id: Cell::new(is_sure_of_id),
            left_leased_at: Cell::new(None),
            made_id: Cell::new(None),
            resumable: Cell::new(None),
            writes_before_sync: Cell::new(false),
            owner: RefCell::default(),
            outbox: RefCell::default(),
            sync: RefCell::default(),
            replacement: Cell::new(None),
            commit_due: Cell::new(false),
            edited_at: Cell::new(0),
            behind: Cell::new(false),
            imported: RefCell::default(),
            tells_deltas: Cell::new(false),
            undo: Undo::default(),
            journal: RefCell::default(),
            seeding: Cell::new(false),
            collector: Collector::new(weak.clone(), backups, is_new),
            acks_due: Cell::new(false),
            compaction: Timer::new({
                let weak = weak.clone();
                move || {
                    if let Some(document) = weak.upgrade() {
                        document.compact();
                    }
                }
            }),
            compacting: Cell::new(false),
            weak: weak.clone(),
            face,
        })
    }

    /// The leased id as this document has it, and the other way round.
    pub(crate) fn salted(&self, replica: ReplicaId) -> ReplicaId {
        salted(replica, self.salt.get())
    }

    /// The id that it writes under now.
    pub(crate) fn replica(&self) -> ReplicaId {
        self.doc.borrow().replica()
    }

    /// Edits a container of this kind, at once in memory; the delta is made when the present task has run, and
    /// has all its edits. Gives what the edit gave, and the mark of its last change.
    pub(crate) fn edit<R, E: Into<Failure>>(
        &self,
        handle: Handle,
        kind: Kind,
        edit: impl FnOnce(NodeEdit<'_>) -> Result<R, E>,
    ) -> Result<(R, f64), Failure> {
        self.edit_at(handle, Some(kind), |edits, path| edit(edits.at(path)))
    }

    /// As [`Self::edit`], for what is done to a container from outside, of whatever kind if none is named.
    pub(crate) fn edit_at<R, E: Into<Failure>>(
        &self,
        handle: Handle,
        kind: Option<Kind>,
        edit: impl FnOnce(&mut Edit<'_>, &Path) -> Result<R, E>,
    ) -> Result<(R, f64), Failure> {
        let (mut edit, mut result) = (Some(edit), None);
        let mark = self.edit_any(handle, kind, &mut |edits, path| {
            let edit = edit.take().expect("it is called once");
            result = Some(edit(edits, path).map_err(Into::into)?);
            Ok(())
        })?;
        Ok((result.expect("the edit gave it"), mark))
    }

    /// As [`Self::edit_at`], once for all edits.
    fn edit_any(
        &self,
        handle: Handle,
        kind: Option<Kind>,
        edit: AnyEdit<'_>,
    ) -> Result<f64, Failure> {
        self.edit_inline(handle, kind, edit)
    }

    /// The same with code of its own for each caller: that is worth its bytes for a keystroke.
    #[inline(always)]
    pub(crate) fn edit_inline(
        &self,
        handle: Handle,
        kind: Option<Kind>,
        edit: impl FnOnce(&mut Edit<'_>, &Path) -> Result<(), Failure>,
    ) -> Result<f64, Failure> {
        let seeding = self.seeding.get();
        if !seeding {
            self.client.before_edit(self);
        }
        let mut doc = self.doc.borrow_mut();
        let handles = self.handles.borrow();
        let path = match kind {
            Some(kind) => handles.path_of(handle, kind)?,
            None => handles.path(handle)?,
        };
        let before = doc.version().get(doc.replica());
        let result = {
            // A seed is written at the beginning of time: it wins over nothing.
            let now_ms = if seeding { 0 } else { self.task_ms() };
            let mut manager = if seeding {
                None
            } else {
                self.undo.manager_for(path, now_ms)
            };
            let mut edits = match &mut manager {
                Some(manager) => doc.edit_recorded(now_ms, manager),
                None => doc.edit(now_ms),
            };
            edits.keep_values();
            edit(&mut edits, path)
        };
        if !seeding {
            self.commit_soon();
        }
        memory::keep_ahead();
        let seq = doc.version().get(doc.replica());
        let index = self.replicas.borrow().len() - 1;
        let unchanged = if seq == before { MARK_UNCHANGED } else { 0.0 };
        result.map(|()| index as f64 * MARK_SEQ + seq as f64 + unchanged)
    }

    /// What time it is for the present task: asking for each keystroke takes longer than some of what it does.
    fn task_ms(&self) -> u64 {
        if self.edited_at.get() == 0 {
            self.edited_at.set(host::now_ms());
        }
        self.edited_at.get()
    }

    fn commit_soon(&self) {
        if !self.commit_due.replace(true) {
            EDITED.with_borrow_mut(|edited| {
                edited.push(self.weak.clone());
                if edited.len() == 1 {
                    COMMIT.with(host::microtask);
                }
            });
        }
    }

    /// Makes the delta of what was edited, to be stored and then sent.
    pub(crate) fn commit(&self) {
        self.edited_at.set(0);
        if !self.commit_due.replace(false) {
            return;
        }
        let (imported, is_behind) = (self.imported.take(), self.behind.replace(false));
        let is_alone = self.client.is_alone_with(self);
        let is_told = self.tells_deltas.get();
        if (is_alone || is_behind) && !is_told && self.journal.borrow().is_none() {
            self.doc.borrow_mut().commit_quietly();
        }
        let mut delta = Vec::new();
        let is_edited = self.encode_edits(&mut delta);
        if is_edited && is_told {
            self.tell(Event::Delta(delta.clone()));
        }
        if is_alone {
            self.client.hold(self);
        } else if is_behind {
            let since = self.saved.borrow().queued.clone();
            let all = self.doc.borrow().encode_since(&since);
            self.client.local_bytes(&self.name, all.into());
        } else {
            if let Some(bytes) = imported {
                self.client.local_bytes(&self.name, bytes);
            }
            if is_edited {
                self.client.local_bytes(&self.name, delta.into());
            }
        }
        self.reclaim_sometimes();
    }

    /// Puts the delta of what was edited since the last one, if there is something. What it says is stored and
    /// sent when the present task has run, with all else that the task made.
    pub(crate) fn take_delta(&self, out: &mut Vec<u8>) {
        if !self.seeding.get() && self.encode_edits(out) {
            self.behind.set(true);
        }
    }

    /// Puts the delta of what was edited since the last one; whether there is something.
    fn encode_edits(&self, out: &mut Vec<u8>) -> bool {
        let mut doc = self.doc.borrow_mut();
        if !doc.has_uncommitted() {
            return false;
        }
        if self.journal.borrow().is_none() {
            doc.commit_into(out);
        } else {
            // Nothing is written: it makes no difference when.
            let delta = doc.edit(0).commit();
            drop(doc);
            self.note(&delta);
            delta.encode_into(out);
        }
        true
    }

    /// Hands on a delta that was made here and is in the document.
    pub(crate) fn local(&self, delta: &Delta) {
        self.note(delta);
        self.tell_delta(delta);
        self.client.local(&self.name, delta);
    }

    /// Whether the face is to be told of each delta that is made here.
    pub(crate) fn tell_deltas(&self, wanted: bool) {
        self.tells_deltas.set(wanted);
        if wanted {
            self.collector.note_custom_transport();
        }
    }

    fn tell_delta(&self, delta: &Delta) {
        if self.tells_deltas.get() && !delta.is_empty() {
            self.tell(Event::Delta(delta.encode()));
        }
    }

    /// Has `fill` write a seed, to an empty document in the place of this one. What changed, unless
    /// the seed is there already.
    ///
    /// # Errors
    /// As [`Doc::seed`], and what `fill` fails with.
    pub(crate) fn seed(
        &self,
        name: &str,
        mut fill: impl FnMut() -> Result<(), Failure>,
    ) -> Result<Option<Array>, Failure> {
        if self.seeding.replace(true) {
            return Err(Failure::argument(
                "seed() cannot be called inside a seed callback",
            ));
        }
        self.commit();
        let nothing = || Doc::new(ReplicaId::new(0));
        let mut doc = self.doc.replace(nothing());
        let seeded = doc.seed_by(name, |empty| {
            self.doc.replace(empty);
            fill()?;
            Ok::<_, Failure>(self.doc.replace(nothing()))
        });
        self.doc.replace(doc);
        self.seeding.set(false);
        let Some((delta, changes)) = seeded? else {
            return Ok(None);
        };
        self.local(&delta);
        Ok(Some(self.changes_to_js(&changes)))
    }

    /// Whether nobody else can come to write under the id that it has.
    pub(crate) fn has_private_id(&self) -> bool {
        self.private_id.get()
    }

    /// How far it was written, under each id that it has or had here.
    pub(crate) fn written(&self) -> VersionVector {
        let doc = self.doc.borrow();
        let ids = self.replicas.borrow();
        let ids = ids.iter().copied().chain(self.made_id.get());
        ids.map(|id| (id, doc.version().get(id))).collect()
    }

    /// Goes on under another id.
    pub(crate) fn take_replica(&self, replica: ReplicaId, private: bool) {
        self.commit();
        if self.private_id.replace(private) && !private {
            self.made_id.set(Some(self.replica()));
        }
        if replica == self.replica() {
            return;
        }
        let rest = self.doc.borrow_mut().set_replica(replica);
        debug_assert!(rest.is_empty(), "everything was committed");
        self.replicas.borrow_mut().push(replica);
    }

    /// Joins what was read from the store again, which is durable. Whether the document took it.
    pub(crate) fn absorb(&self, mut loaded: Loaded) -> bool {
        self.commit();
        let since = self.doc.borrow().version().clone();
        let mut merged = self.merge(&loaded.doc.delta_since(&since));
        if let Err(MergeError::MissingAnchors { anchors }) = &merged {
            merged = self.merge(&loaded.doc.delta_with_anchors(&since, anchors));
        }
        if merged.is_err() {
            return false;
        }
        if loaded.has_erased {
            self.note_erasure();
        }
        let mut saved = self.saved.borrow_mut();
        saved.queued.merge(loaded.doc.version());
        saved.local.merge(loaded.doc.version());
        drop(saved);
        self.reconcile_tombstones(&mut loaded);
        let mut stored = self.stored.borrow_mut();
        stored.listed |= !loaded.merged.is_empty();
        for (key, size) in loaded.merged {
            stored.records.insert(key, size);
        }
        true
    }

    /// Whether the change of a mark is saved at a level.
    pub(crate) fn is_saved(&self, level: Level, mark: f64) -> bool {
        let Some((index, seq)) = unmark(mark) else {
            return false;
        };
        let Some(&replica) = self.replicas.borrow().get(index) else {
            return false;
        };
        self.with_saved(level, |saved| saved.get(replica) >= seq)
    }

    /// Whether a version is saved at a level.
    pub(crate) fn is_version_saved(&self, level: Level, version: &VersionVector) -> bool {
        self.with_saved(level, |saved| saved.includes(version))
    }

    fn with_saved<R>(&self, level: Level, look: impl FnOnce(&VersionVector) -> R) -> R {
        let saved = self.saved.borrow();
        look(match level {
            Level::Local => &saved.local,
            Level::Relay => &saved.acks.relay,
            Level::Replicated => &saved.acks.replicated,
        })
    }

    /// How many changes of the document are not saved at a level.
    pub(crate) fn unsaved(&self, level: Level) -> u64 {
        let doc = self.doc.borrow();
        self.with_saved(level, |saved| doc.version().ahead_of(saved))
    }
}

/// Which of the document's ids a mark means, and which seq.
#[allow(clippy::cast_sign_loss, reason = "checked first")]
fn unmark(mark: f64) -> Option<(usize, u64)> {
    (mark >= 0.0).then(|| ((mark / MARK_SEQ) as usize, (mark % MARK_SEQ) as u64))
}
