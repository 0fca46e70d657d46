//! An open document: the CRDT in memory, with its storage, sync and event state.

pub(crate) mod collector;
pub(crate) mod compaction;
pub(crate) mod events;
mod expired;
pub(crate) mod gc;
pub(crate) mod handles;
mod hidden_edits;
pub(crate) mod journal;
pub(crate) mod merging;
pub(crate) mod observation;
mod parking;
mod restore;
mod savepoint;
pub(crate) mod sink;
pub(crate) mod snapshot;
pub(crate) mod undo;
mod view;

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_client_core::attachments::Written;
use driftwood_client_core::driver;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::restore::Restore;
use driftwood_client_core::storage::compaction::KnownRecords;
use driftwood_client_core::storage::loading::{self, Loaded};
use driftwood_client_core::storage::record::Format;
use driftwood_client_core::storage::store::Store;
use driftwood_client_core::undo::UndoManagers;
use driftwood_crdt::{Delta, Doc, Dot, Edit, Journal, Kind, MergeError, NodeEdit, Path, ReplicaId};
use driftwood_sync::Level;
use js_sys::Array;
use wasm_bindgen::prelude::*;

use crate::net::tabs;
use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::platform::memory;
use crate::runtime::client::Client;
use crate::runtime::document::collector::Collector;
use crate::runtime::document::handles::{Handle, Handles};
use crate::runtime::document::observation::Observation;
use crate::runtime::document::sink::{Event, Sink};

/// Each edit returns a *receipt*, a number with which JavaScript can ask whether the edit is saved. It holds the sequence number
/// in its low 42 bits, and an index into the document's replica IDs above them.
const RECEIPT_SEQ: f64 = (1u64 << 42) as f64;
/// Added to the receipt of an edit that changed nothing.
const RECEIPT_UNCHANGED: f64 = 0.5;
/// Enough for the delta of a keystroke.
const KEYSTROKE_BYTES: usize = 64;

thread_local! {
    /// The documents to commit at the end of the current task.
    static EDITED: RefCell<Vec<Weak<Document>>> = const { RefCell::new(Vec::new()) };
    /// One shared callback, because creating a closure costs more than an edit.
    static COMMIT: Closure<dyn FnMut()> = Closure::wrap(Box::new(|| {
        let edited = EDITED.take();
        // The first document would otherwise get a transaction of its own.
        let first = edited.first().filter(|_| edited.len() > 1).and_then(Weak::upgrade);
        let store = first.and_then(|it| it.client.store());
        let hold = |is_held| store.as_ref().map(|it| it.hold(is_held));
        hold(true);
        for document in edited {
            if let Some(document) = document.upgrade() {
                document.commit();
            }
        }
        hold(false);
    }));
}

/// The content with which a document opens, or which it merges.
pub(crate) struct Decoded {
    pub(crate) loaded: Loaded,
    /// What `loaded` does not tell about the stored records.
    pub(crate) stored: KnownRecords,
    /// See [`Collector::verified_ms`].
    pub(crate) verified_ms: Option<u64>,
    pub(crate) journal: Option<Vec<u8>>,
    /// The records from which `loaded` was read. They continue a journal.
    pub(crate) records: loading::Records,
}

/// The work that waits for the outermost [savepoint] to be released.
#[derive(Default)]
struct Savepoints {
    /// The number of held deltas, and `has_erased`, at each open savepoint.
    open: Vec<(usize, bool)>,
    /// The deltas that were committed meanwhile, in order.
    held: Vec<Delta>,
    /// Whether [`Document::forget_erased`] is due.
    has_erased: bool,
}

/// An open document.
pub(crate) struct Document {
    state: driver::Document<Client>,
    pub(crate) doc: RefCell<Doc>,
    pub(crate) format: Format,
    pub(crate) handles: RefCell<Handles>,
    pub(crate) observation: RefCell<Observation>,
    pub(crate) stored: RefCell<KnownRecords>,
    /// The status that was last reported to JavaScript.
    pub(crate) reported: RefCell<Option<driver::DocumentStatus<Failure>>>,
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
    /// Whether a merged change has had a hash, whose file another tab may be uploading.
    pub(crate) has_merged_hashes: Cell<bool>,
    pub(crate) undo: RefCell<UndoManagers>,
    /// The restore that waits for the relay's admission.
    pub(crate) restore: RefCell<Option<Restore>>,
    /// The document's history, if the app has enabled the journal.
    pub(crate) journal: RefCell<Option<Journal>>,
    /// Whether a seed callback is running. `doc` is then a temporary empty document that receives the initial content.
    pub(crate) seeding: Cell<bool>,
    /// Whether undo managers record the edits of that callback.
    records_seed: Cell<bool>,
    savepoints: RefCell<Savepoints>,
    /// The state of tombstone collection; see [`crate::runtime::document::gc`].
    pub(crate) collector: Collector,
    /// The timer that compacts the stored records; see [`crate::runtime::document::compaction`].
    pub(crate) compaction: Timer,
    pub(crate) compacting: Cell<bool>,
    pub(crate) weak: Weak<Document>,
    /// The receiver of the document's events in TypeScript. `None` if the document is open only for background sync.
    pub(crate) sink: Option<Sink>,
}

impl Deref for Document {
    type Target = driver::Document<Client>;

    fn deref(&self) -> &Self::Target {
        &self.state
    }
}

/// A type-erased edit.
type AnyEdit<'a> = &'a mut dyn FnMut(&mut Edit<'_>, &Path) -> Result<(), Failure>;

impl Document {
    pub(crate) fn new(
        weak: &Weak<Self>,
        state: driver::Document<Client>,
        decoded: Decoded,
        sink: Option<Sink>,
    ) -> Self {
        let timer = |run: fn(&Rc<Self>)| {
            let weak = weak.clone();
            Timer::new(move || weak.upgrade().iter().for_each(run))
        };
        let Loaded {
            mut doc,
            format: _,
            merged: records,
            damaged,
            has_erased,
            backups,
        } = decoded.loaded;
        let format = state.client.format_of(&state.name);
        doc.keep_tombstones(format == Format::Encrypted);
        let collect = sink
            .as_ref()
            .map(|_| timer(|it| it.collect_garbage_if_due()));
        let collector = Collector::new(backups, doc.version().is_empty(), collect);
        if let Some(verified_ms) = decoded.verified_ms {
            collector.verified_ms.set(verified_ms);
        }
        Self {
            state,
            doc: RefCell::new(doc),
            format,
            handles: RefCell::default(),
            observation: RefCell::default(),
            stored: RefCell::new(KnownRecords {
                records,
                damaged,
                has_erased,
                ..decoded.stored
            }),
            reported: RefCell::default(),
            commit_due: Cell::new(false),
            edited_at: Cell::new(0),
            behind: Cell::new(false),
            imported: RefCell::default(),
            emits_deltas: Cell::new(false),
            written: RefCell::default(),
            has_merged_hashes: Cell::new(false),
            undo: RefCell::default(),
            restore: RefCell::default(),
            journal: RefCell::default(),
            seeding: Cell::new(false),
            records_seed: Cell::new(false),
            savepoints: RefCell::default(),
            collector,
            compaction: timer(Self::compact),
            compacting: Cell::new(false),
            weak: weak.clone(),
            sink,
        }
    }

    /// The store, if the document has a copy in it.
    pub(crate) fn own_store(&self) -> Option<Rc<Store>> {
        self.client.store().filter(|_| self.is_persistent())
    }

    /// Switches to a safe replica ID if necessary.
    pub(crate) fn before_edit(&self) {
        self.choose_id(self);
    }

    /// Asks the other tabs to reread the document, because this tab will close before it can send its changes.
    pub(crate) fn hand_over_to_tabs(&self) {
        if self.is_open() && self.is_persistent() && self.unsaved(Level::Local) > 0 {
            let setup = self.client.setup();
            tabs::broadcast_stored(
                &setup.database,
                setup.owner().as_deref(),
                self.name.as_str(),
            );
        }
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
                let is_recorded = self.records_seed.get();
                is_recorded
                    .then(|| undo.manager_for(path, host::now_ms()))
                    .flatten()
            } else {
                undo.manager_for(path, now_ms)
            };
            // A seed's replica ID is a hash that covers its timestamps, so each of its writes keeps a timestamp of its own.
            if !seeding {
                doc.share_timestamp();
            }
            let mut edits = match manager {
                Some(manager) => doc.edit_recorded(now_ms, manager),
                None => doc.edit(now_ms),
            };
            edits.keep_values();
            edits.defer_copies();
            let is_observed = !seeding && self.is_observed();
            if is_observed {
                edits = edits.watch();
            }
            let result = edit(&mut edits, path);
            if is_observed {
                let changes = edits.into_changes();
                if doc.version().get(doc.replica()) > before {
                    self.observation.borrow_mut().note(&handles, &changes);
                }
            }
            result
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
    pub(crate) fn commit_edits(&self) {
        let edited_at = self.edited_at.take();
        self.release_savepoints(0);
        if !self.commit_due.replace(false) {
            return;
        }
        let (imported, is_behind) = (self.imported.take(), self.behind.replace(false));
        let is_alone = self.is_alone();
        let is_emitted = self.emits_deltas.get();
        if (is_alone || is_behind) && !is_emitted && self.journal.borrow().is_none() {
            self.doc.borrow_mut().commit_without_delta();
        }
        let has_edits = self.doc.borrow().has_uncommitted();
        let mut delta = Vec::with_capacity(if has_edits { KEYSTROKE_BYTES } else { 0 });
        let is_edited = self.encode_edits(&mut delta);
        if is_edited && is_emitted {
            self.tell(Event::Delta(delta[..].into()));
        }
        if is_alone {
            self.submit_version();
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
        // Using the edits' timestamp avoids a second call of the clock.
        if (edited_at == 0 || edited_at >= self.collector.due_ms.get()) && !self.is_draft() {
            self.collect_garbage_if_due();
        }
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
        if self.hold(delta) {
            return;
        }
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
        if has_hashes {
            // The transaction that queues a file must come before the one that stores its reference.
            self.tell(Event::Hashes);
        }
        self.submit_local(delta);
        if self.client.is_suspended() {
            self.hand_over_to_tabs();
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
            self.tell(Event::Delta(delta.encode()[..].into()));
        }
    }

    /// Runs `fill` on a temporary empty document and merges the result. Returns the changes, unless the seed already
    /// exists. With `is_undoable`, it is like an edit: undo managers record it, and under a deleted name it starts a new container.
    ///
    /// # Errors
    /// As for [`Doc::seed`], or the error that `fill` returns.
    pub(crate) fn seed(
        &self,
        (name, mask): (&str, u32),
        is_undoable: bool,
        mut fill: impl FnMut() -> Result<(), Failure>,
    ) -> Result<Option<Array>, Failure> {
        if self.seeding.replace(true) {
            return Err(Failure::argument(
                "seed() cannot be called inside a seed callback",
            ));
        }
        self.commit_or_hold();
        let (version, mut draft) = (self.version().clone(), None);
        let nothing = || Doc::new(ReplicaId::new(0));
        let mut doc = self.doc.replace(nothing());
        let seeded = doc.seed_masked(name, mask, is_undoable, |empty| {
            // Only the last run writes the final dots, under an ID of its own.
            let is_last = *draft.get_or_insert(empty.replica()) != empty.replica();
            let is_new = is_last && version.get(empty.replica()) == 0;
            self.records_seed.set(is_undoable && is_new);
            self.doc.replace(empty);
            fill()?;
            Ok::<_, Failure>(self.doc.replace(nothing()))
        });
        self.doc.replace(doc);
        self.seeding.set(false);
        self.records_seed.set(false);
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

        for (key, size) in loaded.merged {
            stored.damaged.retain(|other| *other != key);
            stored.records.insert(key, size);
        }
        true
    }

    /// Whether the edit that returned the number `receipt` is saved at a durability level. One that was set aside is stored with its entry.
    ///
    /// # Errors
    /// The refusal for which it was set aside, unless the level is `Local`.
    pub(crate) fn is_saved(&self, level: Level, receipt: f64) -> Result<bool, Failure> {
        match self.last_dot(receipt) {
            Some(Ok(Dot { replica, seq })) => {
                let saved = self.progress().saved(level).get(replica);
                Ok(seq <= if self.is_in_doubt(level) { 0 } else { saved })
            }
            Some(Err(_)) if level == Level::Local => Ok(self.is_persistent()),
            Some(Err(refusal)) => Err(refusal),
            None => Ok(false),
        }
    }

    /// Whether the document was replaced with a relay's state that lacks that edit.
    pub(crate) fn is_discarded(&self, receipt: f64) -> bool {
        let lacks = |dot: Dot| self.version().get(dot.replica) < dot.seq;
        !self.seeding.get()
            && self.last_dot(receipt).is_some_and(|it| it.is_ok_and(lacks))
            && self.progress().is_loaded
    }

    fn last_dot(&self, receipt: f64) -> Option<Result<Dot, Failure>> {
        let (index, seq) = parse_receipt(receipt)?;
        let replica = *self.ids.borrow().used().get(index)?;
        Some(self.locate(Dot { replica, seq }))
    }
}

/// Whether the edit that returned a receipt has changed the document.
pub(crate) fn is_change(receipt: f64) -> bool {
    receipt.fract() < RECEIPT_UNCHANGED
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
