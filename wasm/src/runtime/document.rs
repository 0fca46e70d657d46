//! An open document: the CRDT in memory, with its storage, sync and event state.

pub(crate) mod compaction;
pub(crate) mod events;
pub(crate) mod gc;
pub(crate) mod handles;
pub(crate) mod journal;
pub(crate) mod merging;
pub(crate) mod outbox;
mod restore;
pub(crate) mod snapshot;
pub(crate) mod undo;
mod view;

use std::cell::{Cell, Ref, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_client_core::account::Destination;
use driftwood_client_core::attachments::Written;
use driftwood_client_core::identity::Identity;
use driftwood_client_core::restore::Restore;
use driftwood_client_core::undo::UndoManagers;
use driftwood_client_core::{LocalCopy, Progress};
use driftwood_crdt::{
    Delta, Doc, Edit, Journal, Kind, MergeError, NodeEdit, Path, ReplicaId, VersionVector,
};
use driftwood_sync::{DocumentName, Level};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::platform::memory;
use crate::runtime::client::{driver, Client};
use crate::runtime::document::events::{Event, Sink};
use crate::runtime::document::gc::Collector;
use crate::runtime::document::handles::{Handle, Handles};
use crate::runtime::status::Status;
use crate::setup::Owner;
use crate::storage::loading::{Backups, Loaded};
use crate::util::sorted_map::SortedMap;

/// Each edit returns a *receipt*, a number with which JavaScript can ask whether the edit is saved. It holds the sequence number
/// in its low 42 bits, and an index into the document's replica IDs above them.
const RECEIPT_SEQ: f64 = (1u64 << 42) as f64;
/// Added to the receipt of an edit that changed nothing.
const RECEIPT_UNCHANGED: f64 = 0.5;

thread_local! {
    /// The documents to commit at the end of the current task.
    static EDITED: RefCell<Vec<Weak<Document>>> = const { RefCell::new(Vec::new()) };
    /// One shared callback, because creating a closure costs more than an edit.
    static COMMIT: Closure<dyn FnMut()> = Closure::wrap(Box::new(|| {
        for document in EDITED.take() {
            if let Some(document) = document.upgrade() {
                document.commit();
            }
        }
    }));
}

/// The state of a document's stored records.
#[derive(Clone, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Stored {
    /// The records that the document in memory contains, and their sizes.
    pub(crate) records: SortedMap<Rc<str>, usize>,
    /// The random value that this tab last read or wrote as the stored copy's revision. Every write replaces it.
    pub(crate) revision: String,
    /// Whether that value comes from a local edit. A sibling writes the same value when it stores the same remote change.
    pub(crate) is_revision_local: bool,
    /// Records that could not be read.
    pub(crate) damaged: Vec<Rc<str>>,
    /// Whether the document has fully synced with a relay since the damaged records were found.
    pub(crate) repaired: bool,
    /// Whether the document's metadata record is stored, which makes it appear in the list of stored documents.
    pub(crate) listed: bool,
    /// The origin that this tab last read or wrote.
    pub(crate) origin: Option<Destination>,
    /// Whether the stored records may still contain content that was erased.
    pub(crate) has_erased: bool,
    /// The store's count of queued records after the last snapshot that does not build on stored records.
    pub(crate) whole_at: u64,
    /// The record count at the last compaction if it failed, otherwise 0.
    pub(crate) refused_at: usize,
}

/// An open document.
pub(crate) struct Document {
    pub(crate) name: DocumentName,
    pub(crate) client: Rc<Client>,
    pub(crate) doc: RefCell<Doc>,
    pub(crate) handles: RefCell<Handles>,
    pub(crate) stored: RefCell<Stored>,
    /// A copy of the storage and sync progress, taken from the client core when the document was closed.
    pub(crate) last_progress: RefCell<Option<Progress>>,
    /// Whether the document is stored on this device, rather than only in memory.
    pub(crate) persistent: Cell<bool>,
    pub(crate) ids: RefCell<Identity>,
    /// Whether the next open in this tab must learn which replica IDs were used. A background document rarely writes.
    pub(crate) remembers_ids: Cell<bool>,
    /// Whether the app waited for a sync before its first edit. If not, a borrowed ID would come too late, so the process keeps its own.
    pub(crate) can_borrow_id: Cell<bool>,
    pub(crate) owner: RefCell<Owner>,
    /// The keys of the stored outbox entries (markers of unsent changes) whose changes this document contains.
    pub(crate) outbox: RefCell<Vec<Rc<str>>>,
    /// The status that was last reported to JavaScript.
    pub(crate) reported: RefCell<Option<Status>>,
    /// The relay's state, while `discardUnsent` is removing the stored copy.
    pub(crate) replacement: Cell<Option<Vec<u8>>>,
    commit_due: Cell<bool>,
    /// The time of the first edit in the current JavaScript task, or 0 if there was none.
    edited_at: Cell<u64>,
    /// Whether there are unsubmitted changes besides `imported` and the uncommitted edits.
    behind: Cell<bool>,
    /// A delta that the app imported before the uncommitted edits. The next commit stores and sends it first.
    imported: RefCell<Option<Arc<[u8]>>>,
    /// Whether the wrapper listens for local deltas.
    emits_deltas: Cell<bool>,
    /// The attachment hashes that local changes have written. `None` unless the app uses attachments.
    pub(crate) written: RefCell<Option<Written>>,
    pub(crate) undo: RefCell<UndoManagers>,
    /// The restore that waits for the relay's admission.
    pub(crate) restore: RefCell<Option<Restore>>,
    /// The document's history, if the app has enabled the journal.
    pub(crate) journal: RefCell<Option<Journal>>,
    /// Whether a seed callback is running. `doc` is then a temporary empty document that receives the initial content.
    pub(super) seeding: Cell<bool>,
    /// The state of tombstone collection; see [`crate::runtime::document::gc`].
    pub(crate) collector: Collector,
    /// Whether there are relay acknowledgements that are not stored yet.
    pub(crate) acks_due: Cell<bool>,
    /// The timer that compacts the stored records; see [`crate::runtime::document::compaction`].
    pub(crate) compaction: Timer,
    pub(crate) compacting: Cell<bool>,
    pub(crate) weak: Weak<Document>,
    /// The receiver of the document's events in TypeScript. `None` if the document is open only for background sync.
    pub(crate) sink: Option<Sink>,
}

/// A type-erased edit.
type AnyEdit<'a> = &'a mut dyn FnMut(&mut Edit<'_>, &Path) -> Result<(), Failure>;

impl Document {
    /// Creates an open document from the result of loading its records.
    pub(crate) fn new(
        name: DocumentName,
        client: Rc<Client>,
        loaded: Loaded,
        ids: Identity,
        persistent: bool,
        sink: Option<Sink>,
    ) -> Rc<Self> {
        let Loaded {
            doc,
            merged,
            damaged,
            backups,
            ..
        } = loaded;
        let is_new = doc.version().is_empty();
        let stored = Stored {
            records: merged,
            damaged,
            ..Stored::default()
        };
        Rc::new_cyclic(|weak: &Weak<Self>| Self {
            name,
            client,
            ids: RefCell::new(ids),
            remembers_ids: Cell::new(sink.is_some()),
            can_borrow_id: Cell::new(false),
            doc: RefCell::new(doc),
            handles: RefCell::default(),
            stored: RefCell::new(stored),
            last_progress: RefCell::default(),
            persistent: Cell::new(persistent),
            owner: RefCell::default(),
            outbox: RefCell::default(),
            reported: RefCell::default(),
            replacement: Cell::new(None),
            commit_due: Cell::new(false),
            edited_at: Cell::new(0),
            behind: Cell::new(false),
            imported: RefCell::default(),
            emits_deltas: Cell::new(false),
            written: RefCell::default(),
            undo: RefCell::default(),
            restore: RefCell::default(),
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
            sink,
        })
    }

    /// Returns a background document that takes over this one's storage and sync state. This one must not be used for either again.
    /// It keeps its own content, because the app can still read a closed document, which must not change.
    pub(crate) fn split_off_background(&self) -> Rc<Self> {
        self.compaction.cancel();
        let progress = self.progress().clone();
        self.last_progress.replace(Some(progress));
        let loaded = Loaded {
            doc: self.doc.borrow().clone(),
            merged: SortedMap::new(),
            damaged: Vec::new(),
            has_erased: false,
            backups: Backups {
                keys: self.collector.backups.take(),
                are_needed: false,
            },
        };
        let (name, ids) = (self.name.clone(), self.ids.borrow().clone());
        let next = Self::new(name, self.client.clone(), loaded, ids, true, None);
        next.stored.replace(self.stored.borrow().clone());
        next.owner.replace(self.owner.borrow().clone());
        next.outbox.swap(&self.outbox);
        next.remembers_ids.set(true);
        let verified_ms = self.collector.verified_ms.get();
        next.collector.verified_ms.set(verified_ms);
        next
    }

    /// Registers the document with the client core. If it is registered already, reports a stored copy that was merged into it.
    pub(crate) fn open_in_core(&self, copy: &LocalCopy) {
        self.client
            .driver
            .core_mut()
            .open(&self.name, copy, Some(self.replica()));
    }

    /// How far the document is stored and synced.
    pub(crate) fn progress(&self) -> Ref<'_, Progress> {
        Ref::filter_map(self.last_progress.borrow(), Option::as_ref).unwrap_or_else(|_| {
            Ref::map(self.client.driver.core(), |core| {
                core.progress(&self.name)
                    .expect("the core has every open document")
            })
        })
    }

    /// The current replica ID. [`Self::before_edit`] may still replace it.
    pub(crate) fn replica(&self) -> ReplicaId {
        self.doc.borrow().replica()
    }

    /// Edits a container in memory. All edits of one JavaScript task are committed together. Returns the closure's result, and a
    /// receipt for [`Self::is_saved`].
    pub(crate) fn edit<R, E: Into<Failure>>(
        &self,
        handle: Handle,
        kind: Kind,
        edit: impl FnOnce(NodeEdit<'_>) -> Result<R, E>,
    ) -> Result<(R, f64), Failure> {
        self.edit_at(handle, Some(kind), |edits, path| edit(edits.at(path)))
    }

    /// Like [`Self::edit`], but the closure gets the whole edit and the container's path, for example to erase the container. If
    /// `kind` is `None`, the container may be of any kind.
    pub(crate) fn edit_at<R, E: Into<Failure>>(
        &self,
        handle: Handle,
        kind: Option<Kind>,
        edit: impl FnOnce(&mut Edit<'_>, &Path) -> Result<R, E>,
    ) -> Result<(R, f64), Failure> {
        let (mut edit, mut result) = (Some(edit), None);
        let receipt = self.edit_any(handle, kind, &mut |edits, path| {
            let edit = edit.take().expect("the edit closure is called only once");
            result = Some(edit(edits, path).map_err(Into::into)?);
            Ok(())
        })?;
        Ok((
            result.expect("a successful edit has set the result"),
            receipt,
        ))
    }

    /// The non-generic body of [`Self::edit_at`], which keeps the module small.
    fn edit_any(
        &self,
        handle: Handle,
        kind: Option<Kind>,
        edit: AnyEdit<'_>,
    ) -> Result<f64, Failure> {
        self.edit_inline(handle, kind, edit)
    }

    /// Applies an edit and returns its receipt. It is inlined so that a keystroke needs no dynamic call.
    #[inline(always)]
    pub(crate) fn edit_inline(
        &self,
        handle: Handle,
        kind: Option<Kind>,
        edit: impl FnOnce(&mut Edit<'_>, &Path) -> Result<(), Failure>,
    ) -> Result<f64, Failure> {
        let seeding = self.seeding.get();
        if !seeding {
            self.before_edit();
        }
        let mut doc = self.doc.borrow_mut();
        let handles = self.handles.borrow();
        let path = match kind {
            Some(kind) => handles.path_of(handle, kind)?,
            None => handles.path(handle)?,
        };
        let before = doc.version().get(doc.replica());
        let result = {
            // Initial content from a seed callback has timestamp 0, so every other write wins against it.
            let now_ms = if seeding { 0 } else { self.task_ms() };
            let mut undo = self.undo.borrow_mut();
            let manager = if seeding {
                None
            } else {
                undo.manager_for(path, now_ms)
            };
            let mut edits = match manager {
                Some(manager) => doc.edit_recorded(now_ms, manager),
                None => doc.edit(now_ms),
            };
            edits.keep_values();
            edit(&mut edits, path)
        };
        if !seeding {
            self.commit_soon();
        }
        memory::grow_ahead();
        let seq = doc.version().get(doc.replica());
        let index = self.ids.borrow().used().len() - 1;
        let unchanged = if seq == before {
            RECEIPT_UNCHANGED
        } else {
            0.0
        };
        result.map(|()| index as f64 * RECEIPT_SEQ + seq as f64 + unchanged)
    }

    /// The wall clock, read once per task because reading it is slow.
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

    /// Commits the pending edits and submits their delta.
    pub(crate) fn commit(&self) {
        self.edited_at.set(0);
        if !self.commit_due.replace(false) {
            return;
        }
        let (imported, is_behind) = (self.imported.take(), self.behind.replace(false));
        let is_alone = driver::can_skip_encoding(self);
        let is_emitted = self.emits_deltas.get();
        if (is_alone || is_behind) && !is_emitted && self.journal.borrow().is_none() {
            self.doc.borrow_mut().commit_without_delta();
        }
        let mut delta = Vec::new();
        let is_edited = self.encode_edits(&mut delta);
        if is_edited && is_emitted {
            self.emit(Event::Delta(delta.clone()));
        }
        if is_alone {
            driver::advance_version(self);
        } else if is_behind {
            let since = self.progress().queued.clone();
            let all = self.doc.borrow().encode_since(&since);
            self.submit_encoded(all.into());
        } else {
            if let Some(bytes) = imported {
                self.submit_encoded(bytes);
            }
            if is_edited {
                self.submit_encoded(delta.into());
            }
        }
        self.collect_garbage_if_due();
    }

    /// Encodes the uncommitted edits for the app. They are still stored and sent at the end of the task.
    pub(crate) fn take_delta(&self, out: &mut Vec<u8>) {
        if !self.seeding.get() && self.encode_edits(out) {
            self.behind.set(true);
        }
    }

    /// Commits the edits into `out`. Returns whether there were any.
    fn encode_edits(&self, out: &mut Vec<u8>) -> bool {
        let mut doc = self.doc.borrow_mut();
        if !doc.has_uncommitted() {
            return false;
        }
        if self.journal.borrow().is_none() {
            doc.commit_into(out);
        } else {
            // This edit writes nothing and only commits, so its time does not matter.
            let delta = doc.edit(0).commit();
            drop(doc);
            self.record_in_journal(&delta);
            delta.encode_into(out);
        }
        true
    }

    /// Takes a local delta that is already applied, records it in the journal, emits it to the app, and queues it to be stored
    /// and sent.
    pub(crate) fn submit(&self, delta: &Delta) {
        self.record_in_journal(delta);
        self.emit_delta(delta);
        if !delta.is_empty() {
            self.submit_encoded(delta.encode().into());
        }
    }

    fn submit_encoded(&self, delta: Arc<[u8]>) {
        let has_hashes = self.written.borrow_mut().as_mut().is_some_and(|written| {
            written.note(&delta);
            !written.is_empty()
        });
        driver::submit(&self.client, &self.name, delta);
        if has_hashes {
            self.emit(Event::Status);
        }
    }

    /// Enables or disables an event for each local delta.
    pub(crate) fn set_delta_events(&self, wanted: bool) {
        self.emits_deltas.set(wanted);
        if wanted {
            self.collector.note_custom_transport();
        }
    }

    fn emit_delta(&self, delta: &Delta) {
        if self.emits_deltas.get() && !delta.is_empty() {
            self.emit(Event::Delta(delta.encode()));
        }
    }

    /// Runs `fill` on a temporary empty document and merges the result. Returns the changes, unless the seed already
    /// exists.
    ///
    /// # Errors
    /// As for [`Doc::seed`], or the error that `fill` returns.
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
        self.submit(&delta);
        Ok(Some(self.changes_to_js(&changes)))
    }

    /// Merges a copy that was reread from the store. Returns whether it succeeded. The caller reports its version to the core.
    pub(crate) fn merge_loaded(&self, mut loaded: Loaded) -> bool {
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
        self.reconcile_tombstones(&mut loaded);
        let mut stored = self.stored.borrow_mut();
        stored.listed |= !loaded.merged.is_empty();
        for (key, size) in loaded.merged {
            stored.damaged.retain(|other| *other != key);
            stored.records.insert(key, size);
        }
        true
    }

    /// Whether the edit that returned the number `receipt` is saved at a durability level.
    pub(crate) fn is_saved(&self, level: Level, receipt: f64) -> bool {
        let Some((index, seq)) = parse_receipt(receipt) else {
            return false;
        };
        let Some(&replica) = self.ids.borrow().used().get(index) else {
            return false;
        };
        let saved = self.progress().saved(level).get(replica);
        seq <= if self.is_in_doubt(level) { 0 } else { saved }
    }

    /// Whether a version is saved at a level.
    pub(crate) fn is_version_saved(&self, level: Level, version: &VersionVector) -> bool {
        version.is_empty()
            || !self.is_in_doubt(level) && self.progress().saved(level).includes(version)
    }

    /// How many changes of the document are not saved at a level.
    pub(crate) fn unsaved(&self, level: Level) -> u64 {
        let doc = self.doc.borrow();
        if self.is_in_doubt(level) {
            return doc.version().ahead_of(&VersionVector::new());
        }
        doc.version().ahead_of(self.progress().saved(level))
    }

    /// Whether nothing counts as saved at a level, because the browser may have deleted the stored copy.
    fn is_in_doubt(&self, level: Level) -> bool {
        level == Level::Local
            && self.last_progress.borrow().is_none()
            && self
                .client
                .storage
                .store()
                .is_some_and(|it| !it.is_intact())
    }
}

/// Splits an edit's receipt into an index into the document's replica IDs and a sequence number.
#[allow(
    clippy::cast_sign_loss,
    reason = "a negative receipt is rejected first"
)]
fn parse_receipt(receipt: f64) -> Option<(usize, u64)> {
    (receipt >= 0.0).then(|| {
        (
            (receipt / RECEIPT_SEQ) as usize,
            (receipt % RECEIPT_SEQ) as u64,
        )
    })
}
