//! A write-back cache of documents between the driver and the data folder.
//!
//! Two invariants hold. A remote delta is merged before it is stored, so the log can always be loaded. Only durable
//! changes are sent, so a crash never causes a dot to be reused.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::driver::Download;
use driftwood_client_core::journal::Backlog;
use driftwood_client_core::refused::BLOCKED;
use driftwood_client_core::{Acks, ComparisonState, LocalCopy, MergeRefusal, Notice};
use driftwood_crdt::{Changes, Delta, Doc, Dot, HiddenEdit, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, deletion, expiry};

use crate::error::{Error, Result};
use crate::event::{Change, Origin, authors};
use crate::refused::RefusedWork;
use crate::replica::SharedReplica;
use crate::storage::{EntryChanges, Record, Refusals, Revision, Storage, Transaction};

/// The engine's access to the data folder. One transaction serves a whole batch of work, and writes by other processes are
/// detected.
pub(super) struct Disk {
    pub(super) storage: Storage,
    transaction: Option<Result<Transaction>>,
    /// The data folder's revision when the cache last merged other processes' writes.
    pub(super) seen: Option<Revision>,
}

impl Disk {
    pub(super) fn open(&mut self) -> Result<&mut Transaction> {
        (self.transaction).take_if(|it| it.as_ref().is_ok_and(|it| it.is_interrupted));
        let transaction = self
            .transaction
            .get_or_insert_with(|| self.storage.transaction());
        transaction.as_mut().map_err(|error| error.clone())
    }

    /// Releases the data folder's lock. Returns whether it was held.
    pub(super) fn close(&mut self) -> bool {
        self.transaction.take().is_some()
    }

    /// Returns the journals that the open transaction could not rewrite.
    pub(super) fn take_failed_rewrites(&mut self) -> Vec<(DocumentName, Error)> {
        match &mut self.transaction {
            Some(Ok(transaction)) => take(&mut transaction.rewrites.failures),
            _ => Vec::new(),
        }
    }

    pub(super) fn is_stale(&self) -> bool {
        self.seen != Some(self.storage.revision())
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        self.open()?;
        let was_stale = self.is_stale();
        self.open()?.flush()?;
        self.seen = (!was_stale).then(|| self.storage.revision());
        Ok(())
    }
}

#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Entry {
    /// The document's content. It is loaded only while the document has a handle or unflushed changes.
    pub(super) replica: Option<SharedReplica>,
    /// The durable version.
    pub(super) stored: VersionVector,
    /// The version that will be durable once the `pending` deltas are written.
    pub(super) version: VersionVector,
    /// The copy's [salt](Refusals::salt). Nothing is written once the stored copy has another.
    pub(super) salt: u64,
    /// The copy that has replaced this one, while the driver moves the document there.
    successor: Option<Box<Successor>>,
    /// Whether the driver is merging the unstored commits that it has rewritten for a new copy.
    pub(super) is_replaying: bool,
    pending: Vec<Record>,
    /// Whether `pending` has a remote delta. Those are stored unchanged, because they may carry tombstones that a combined delta
    /// would omit.
    has_remote: bool,
    /// Whether garbage-collected tombstones were requested from the relay, and its answer is not stored yet.
    restores_tombstones: bool,
    /// Whether `pending` has a first download. Another process may have stored one that lacks some of its tombstones.
    has_first_download: bool,
    /// Whether the stored document was removed while it was open. That takes effect when its content leaves memory, unless an edit
    /// stores it again first.
    pub(super) is_removed: bool,
    pub(super) acknowledged: Acks,
    /// Whether the stored acknowledgements are invalid, because the relay has purged the document or may have lost it.
    replaces_acks: bool,
    pub(super) received: u64,
    pub(super) sent: u64,
}

struct Successor {
    entry: Entry,
    doc: Doc,
    /// The whole content, as changes to an empty document.
    changes: Changes,
}

impl Entry {
    fn read(name: &DocumentName, disk: &mut Disk) -> Result<Self> {
        let transaction = disk.open()?;
        let stored = transaction.version(name)?;
        Ok(Self {
            version: stored.clone(),
            stored,
            acknowledged: transaction.sync_state.acknowledged(name),
            salt: disk.storage.salt(name)?,
            ..Self::default()
        })
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns whether the content is only in memory, because its stored copy was removed. It then neither counts as saved nor is sent.
    pub(super) fn has_lost_copy(&self) -> bool {
        self.is_removed && !self.stored.is_empty()
    }

    /// Returns the deltas that are not written yet.
    pub(super) fn pending(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.pending.iter().map(|(delta, _)| delta)
    }

    fn has_open_journal(&self) -> bool {
        self.replica
            .as_ref()
            .is_some_and(|replica| replica.lock().journal.is_some())
    }

    /// Describes the durable copy.
    pub(super) fn copy(&self) -> LocalCopy {
        LocalCopy {
            version: self.stored.clone(),
            acks: self.acknowledged.clone(),
            is_volatile: false,
        }
    }

    /// Returns the pending deltas that a stored version lacks.
    fn unwritten(&self, mut stored: VersionVector) -> Vec<Record> {
        let Some(replica) = self.replica.as_ref().filter(|_| !self.is_flushed()) else {
            return Vec::new();
        };
        // If another process has removed the stored document, the earlier changes must be stored again, because the new ones
        // depend on them.
        let was_removed = !stored.includes(&self.stored);
        let bytes = self.pending.iter().map(|it| it.0.len() as u64);
        // The largest commit does not count, so that an oversized one takes no others with it.
        let bytes = bytes.clone().sum::<u64>() - bytes.max().unwrap_or(0);
        let is_short = Transaction::may_stay_single(self.pending.len() as u64, bytes);
        if was_removed || !(self.has_remote || is_short) {
            let delta = Some(replica.lock().doc.delta_since(&stored)).filter(|it| !it.is_empty());
            return Vec::from_iter(delta.map(|it| (it.encode().into(), it.to().clone())));
        }
        let mut records = self.pending.clone();
        records.retain(|(_, to)| {
            let is_new = !stored.includes(to);
            stored.merge(to);
            is_new
        });
        records
    }

    /// Appends the pending deltas, together with any changes to the refused work. A retry after a failure stores nothing twice.
    fn write(
        &self,
        name: &DocumentName,
        refused: Option<&EntryChanges>,
        transaction: &mut Transaction,
    ) -> Result<()> {
        if self.is_flushed() && refused.is_none() {
            return Ok(());
        }
        let stored = transaction.version(name)?;
        let restores_tombstones = !self.is_flushed()
            && (self.restores_tombstones || self.has_first_download && !stored.is_empty());
        let records = self.unwritten(stored);
        if let Some(changes) = refused {
            transaction.change_entries(name, changes, records)?;
        } else {
            for (delta, to) in &records {
                transaction.append_encoded(name, delta, to)?;
            }
        }
        if let Some(replica) = self.replica.as_ref().filter(|_| restores_tombstones) {
            let state = replica.lock().doc.whole();
            transaction.restore_tombstones(name, &state)?;
        }
        Ok(())
    }
}

/// How another process changed a stored document.
pub(super) enum External {
    Unchanged,
    Edited,
    /// A refused commit was set aside. The document has moved to the new copy.
    Replaced,
    Removed,
}

/// A message to the engine.
pub(super) enum Report {
    Notice(Notice),
    /// The driver retries its uploads.
    UploadRound,
    /// All documents have moved to another replica ID, because of a fork in this document or for another reason.
    ReplicaChanged(Option<DocumentName>),
    External(DocumentName, External),
    /// The stored copy was replaced, and the document has yet to move there.
    Replaced(DocumentName),
    Refused(RefusedWork),
    Error(Error),
    Failed(DocumentName, Error),
    /// Another transaction has removed the stored copy of a document whose content is in memory.
    RemovedWhileLoaded(DocumentName),
    Expired(DocumentName),
    EditHidden(DocumentName, HiddenEdit),
    /// The document has merged another device's recovery.
    Recovered(DocumentName),
}

pub(super) struct Cache {
    pub(super) disk: Disk,
    pub(super) entries: BTreeMap<DocumentName, Entry>,
    /// Documents with unwritten deltas or acknowledgements.
    dirty: BTreeSet<DocumentName>,
    /// The unwritten changes to refused work. Their documents are dirty.
    pub(super) refused: BTreeMap<DocumentName, EntryChanges>,
    /// A relay URL to record with the next write.
    pub(super) reached: Option<String>,
    /// The state of the comparison with the relay, to record with the next write.
    pub(super) comparison: Option<ComparisonState>,
    pub(super) reports: Vec<Report>,
    /// The error of the last failed write, until a write succeeds.
    pub(super) failure: Option<Error>,
    /// Whether a write has failed since the driver was last told.
    pub(super) has_new_failure: bool,
    /// Whether any deltas are unwritten.
    pub(super) has_pending: bool,
    /// The versions that have become durable since the driver was last told.
    pub(super) flushed: Vec<(DocumentName, VersionVector)>,
}

impl Cache {
    pub(super) fn new(storage: Storage) -> Self {
        Self {
            disk: Disk {
                storage,
                transaction: None,
                seen: None,
            },
            entries: BTreeMap::new(),
            dirty: BTreeSet::new(),
            refused: BTreeMap::new(),
            reached: None,
            comparison: None,
            reports: Vec::new(),
            failure: None,
            has_new_failure: false,
            has_pending: false,
            flushed: Vec::new(),
        }
    }

    /// Returns a document's metadata, which is read on first use.
    pub(super) fn entry(&mut self, name: &DocumentName) -> Result<&mut Entry> {
        if !self.entries.contains_key(name) {
            let entry = Entry::read(name, &mut self.disk)?;
            self.entries.insert(name.clone(), entry);
        }
        Ok(self
            .entries
            .get_mut(name)
            .expect("the entry was inserted above"))
    }

    /// Returns a document's content, which is loaded on first use.
    pub(super) fn replica(&mut self, name: &DocumentName) -> Result<SharedReplica> {
        if let Some(replica) = &self.entry(name)?.replica {
            return Ok(replica.clone());
        }
        let doc = self.disk.open()?.read(name)?;
        let entry = self.entry(name)?;
        if !doc.version().includes(&entry.stored) {
            // Another process removed the document since the last refresh.
            entry.is_removed = true;
            (entry.stored, entry.version) = (doc.version().clone(), doc.version().clone());
        }
        Ok(entry.replica.insert(SharedReplica::new(doc)).clone())
    }

    pub(super) fn is_dirty(&self, name: &DocumentName) -> bool {
        self.dirty.contains(name)
    }

    /// Replaces the acknowledgements of a cached document, instead of adding to them.
    pub(super) fn replace_acks(&mut self, name: &DocumentName, acks: Acks) {
        if let Some(entry) = self.entries.get_mut(name) {
            (entry.acknowledged, entry.replaces_acks) = (acks, true);
            self.dirty.insert(name.clone());
        }
    }

    /// See [`Acks::withdraw`].
    pub(super) fn withdraw_acks(&mut self, name: &DocumentName) {
        if let Some(mut acks) = self.entries.get(name).map(|it| it.acknowledged.clone()) {
            acks.withdraw();
            self.replace_acks(name, acks);
        }
    }

    pub(super) fn add_acks(&mut self, name: &DocumentName, acks: &Acks) {
        if let Some(entry) = self.entries.get_mut(name) {
            entry.acknowledged.merge(acks);
            self.dirty.insert(name.clone());
        }
    }

    pub(super) fn set_refused(&mut self, name: &DocumentName, id: u64, entry: Option<Vec<u8>>) {
        self.refused
            .entry(name.clone())
            .or_default()
            .insert(id, entry);
        self.dirty.insert(name.clone());
        self.has_pending = true;
    }

    /// If a document's stored copy was replaced, returns the cached copy's salt and what has happened since.
    pub(super) fn replacement(&mut self, name: &DocumentName) -> Result<Option<(u64, Refusals)>> {
        self.disk.open()?;
        let Some(entry) = self.entries.get_mut(name) else {
            return Ok(None);
        };
        if self.disk.storage.salt(name)? == entry.salt {
            return Ok(None);
        }
        let refusals = self.disk.open()?.refusals(name)?;
        if refusals.plans_since(entry.salt).next().is_none() {
            // The file was damaged or deleted, so the copy can only be treated as removed.
            entry.salt = refusals.salt;
            return Ok(None);
        }
        Ok(Some((entry.salt, refusals)))
    }

    /// Loads the copy that has replaced a document's, for [`Self::restart`].
    pub(super) fn read_new_copy(&mut self, name: &DocumentName) -> Result<LocalCopy> {
        let (entry, mut doc) = (
            Entry::read(name, &mut self.disk)?,
            Doc::new(ReplicaId::new(0)),
        );
        doc.keep_tombstones(true);
        let transaction = self.disk.open()?;
        let records = transaction.records_since(name, doc.version())?;
        let changes = transaction.merge_records(name, &records, &mut doc)?;
        doc.take_newly_hidden();
        let copy = entry.copy();
        self.entry(name)?.successor = Some(Box::new(Successor {
            entry,
            doc,
            changes,
        }));
        Ok(copy)
    }

    /// Gives a document the content of its new copy, and drops the writes to the old one. Returns the new version, unless there is no such copy.
    pub(super) fn restart(&mut self, name: &DocumentName) -> Option<VersionVector> {
        let old = self.entries.get_mut(name)?;
        let Successor {
            entry,
            mut doc,
            changes,
        } = *old.successor.take()?;
        let shared = old.replica.clone()?;
        let mut replica = shared.lock();
        let _empty = doc.set_replica(replica.doc.replica());
        replica.doc = doc;
        replica.outbox.clear();
        replica.undo.clear();
        replica.journal = replica.journal.take().map(|_| Backlog::default());
        replica.changes.push(Change {
            document: name.clone(),
            origin: Origin::Refusal,
            authors: authors(&VersionVector::new(), &entry.version),
            changes,
        });
        *old = Entry {
            replica: old.replica.take(),
            received: old.received,
            is_replaying: true,
            ..entry
        };
        if let Some(changes) = self.refused.get_mut(name) {
            changes.remove(&BLOCKED);
        }
        Some(old.version.clone())
    }

    /// Merges the changes that other processes stored.
    pub(super) fn refresh(&mut self, name: &DocumentName) -> Result<External> {
        let transaction = self.disk.open()?;
        let stored = transaction.version(name)?;
        let Some(entry) = self
            .entries
            .get_mut(name)
            .filter(|it| it.replica.is_some() || !it.is_removed && stored.includes(&it.stored))
        else {
            self.entries.remove(name);
            return Ok(External::Removed);
        };
        if !stored.includes(&entry.stored) && !std::mem::replace(&mut entry.is_removed, true) {
            self.reports.push(Report::RemovedWhileLoaded(name.clone()));
        }
        if entry.stored.includes(&stored) {
            return Ok(External::Unchanged);
        }
        if let Some(replica) = &entry.replica {
            let mut replica = replica.lock();
            let authors = authors(replica.doc.version(), &stored);
            if !authors.is_empty() {
                let raised = stored.difference(replica.doc.version()).collect();
                if transaction.prepare_for_expiry(name, &replica.doc, &raised)? {
                    self.reports.push(Report::Expired(name.clone()));
                }
                let records = transaction.records_since(name, replica.doc.version())?;
                let changes = transaction.merge_records(name, &records, &mut replica.doc)?;
                for record in &records {
                    replica.on_applied(record);
                }
                replica.changes.push(Change {
                    document: name.clone(),
                    origin: Origin::Storage,
                    authors,
                    changes,
                });
            }
        }
        entry.stored.merge(&stored);
        entry.version.merge(&stored);
        Ok(External::Edited)
    }

    /// Makes all pending deltas and acknowledgements durable.
    pub(super) fn write_back(&mut self) -> Result<()> {
        if self.dirty.is_empty() && self.reached.is_none() && self.comparison.is_none() {
            return Ok(());
        }
        let result = self.write_dirty();
        self.failure = result.clone().err();
        self.has_new_failure |= result.is_err();
        result
    }

    fn write_dirty(&mut self) -> Result<()> {
        let mut replaced = BTreeSet::new();
        for name in self.dirty.clone() {
            if self.replacement(&name)?.is_some() {
                self.reports.push(Report::Replaced(name.clone()));
                replaced.insert(name);
            }
        }
        let written = &self.dirty - &replaced;
        let transaction = self.disk.open()?;
        for name in &written {
            let refused = self.refused.get(name);
            if let Some(changes) = refused.filter(|_| !self.entries.contains_key(name)) {
                transaction.change_entries(name, changes, Vec::new())?;
            }
            if let Some(entry) = self.entries.get(name) {
                entry.write(name, refused, transaction)?;
                if entry.has_open_journal() {
                    // The engine removes erased content from an open journal, and keeps each change as its own version.
                    transaction.rewrites.open.insert(name.clone());
                } else {
                    transaction.rewrites.open.remove(name);
                }
                if entry.replaces_acks {
                    transaction.sync_state.clear_acknowledged(name);
                }
                transaction
                    .sync_state
                    .acknowledge(name, &entry.acknowledged);
            }
        }
        if let Some(url) = &self.reached {
            transaction.sync_state.set_relay(url);
        }
        if let Some(state) = &self.comparison {
            transaction.sync_state.set_comparison(state);
        }
        self.disk.flush()?;
        (self.reached, self.comparison, self.has_pending) = (None, None, false);
        self.dirty = replaced;
        for name in written {
            self.refused.remove(&name);
            if let Some(entry) = self.entries.get_mut(&name) {
                if !take(&mut entry.pending).is_empty() {
                    self.flushed.push((name, entry.version.clone()));
                }
                entry.stored.merge(&entry.version);
                entry.restores_tombstones &= !take(&mut entry.has_remote);
                (entry.replaces_acks, entry.has_first_download) = (false, false);
            }
        }
        Ok(())
    }

    /// Encodes the changes that a peer lacks, and returns them with the version that must be durable first.
    pub(super) fn export(
        &mut self,
        name: &DocumentName,
        since: &VersionVector,
        anchors: &[Dot],
    ) -> Result<(VersionVector, Vec<Arc<[u8]>>)> {
        let encode = |doc: &Doc| {
            let delta = doc.delta_with_anchors(since, anchors);
            Vec::from_iter((!delta.is_empty()).then(|| delta.encode().into()))
        };
        if self.disk.is_stale() && self.replacement(name).is_ok_and(|it| it.is_some()) {
            // The upload begins again once the document has moved to the new copy.
            self.reports.push(Report::Replaced(name.clone()));
            return Ok(Default::default());
        }
        let entry = self.entry(name)?;
        if entry.has_lost_copy() {
            return Err(Error::NotFound(name.clone()));
        }
        entry.sent = entry.sent.max(entry.version.ahead_of(since));
        let is_catch_up = anchors.is_empty() && !since.is_empty();
        if let Some(replica) = &entry.replica {
            let doc = &replica.lock().doc;
            let mut durable = since.clone();
            durable.merge(&entry.stored);
            // Only the log tells which of the loaded changes arrived after the unsent ones.
            let needs_log = is_catch_up
                && !entry.is_removed
                && !since.includes(doc.version())
                && durable.includes(doc.version());
            if !needs_log {
                return Ok((doc.version().clone(), encode(doc)));
            }
        }
        let transaction = self.disk.open()?;
        let mut records = transaction.records_since(name, since)?;
        if records.len() > 1 || !anchors.is_empty() {
            // Combine the deltas into one. If they were sent separately, an insertion above the relay's size limit would block a
            // later deletion of that content.
            records = encode(&if is_catch_up {
                transaction.read_until_last_missing(name, since)?
            } else {
                transaction.read(name)?
            });
        }
        Ok((VersionVector::new(), records))
    }

    pub(super) fn failed(&mut self, name: &DocumentName, error: Error) -> ErrorCode {
        let code = storage_code(&error);
        self.reports.push(Report::Failed(name.clone(), error));
        code
    }

    /// Merges a remote delta, which [`Self::append`] stores.
    pub(super) fn merge(
        &mut self,
        name: &DocumentName,
        bytes: &Arc<[u8]>,
    ) -> Result<(), MergeRefusal> {
        let replica = self
            .replica(name)
            .map_err(|error| self.failed(name, error))?;
        let entry = self.entries.entry(name.clone()).or_default();
        let delta = Delta::decode(bytes).map_err(|_| ErrorCode::BadFrame)?;
        // Open the folder first, because the replica's lock must not be held during that wait.
        let transaction = deletion::may_change_state(delta.to()).then(|| self.disk.open());
        let mut replica = replica.lock();
        match transaction.map(|it| it?.prepare_for_expiry(name, &replica.doc, delta.to())) {
            Some(Ok(true)) => {
                // A recovery writes the content anew, so the earlier steps would undo only parts of it.
                replica.undo.clear();
                self.reports.push(Report::Expired(name.clone()));
            }
            Some(Err(error)) => {
                let code = storage_code(&error);
                self.reports.push(Report::Failed(name.clone(), error));
                return Err(code.into());
            }
            _ => {}
        }
        if expiry::brings_recovery(replica.doc.version(), delta.to()) {
            self.reports.push(Report::Recovered(name.clone()));
        }
        let is_first_download = replica.doc.version().is_empty();
        let authors = authors(replica.doc.version(), delta.to());
        let changes = replica.doc.merge_as_writer(&delta).map_err(|error| {
            let refusal = MergeRefusal::from(error);
            entry.restores_tombstones |= refusal.code == ErrorCode::NeedSkeleton;
            refusal
        })?;
        let is_replayed = entry.is_replaying;
        if !is_replayed {
            entry.has_remote = true;
            entry.has_first_download |= is_first_download;
            entry.received += delta.to().ahead_of(&entry.version);
        }
        if !authors.is_empty() {
            replica.on_applied(bytes);
            let is_own = is_replayed || authors.iter().all(|it| replica.restoring.contains(it));
            replica.changes.push(Change {
                document: name.clone(),
                origin: if is_own { Origin::Local } else { Origin::Relay },
                authors,
                changes,
            });
        }
        Ok(())
    }

    pub(super) fn append(&mut self, name: &DocumentName, delta: &Arc<[u8]>, to: &VersionVector) {
        let entry = self.entries.entry(name.clone()).or_default();
        entry.pending.push((Arc::clone(delta), to.clone()));
        entry.is_removed = false;
        entry.version.merge(to);
        self.dirty.insert(name.clone());
        self.has_pending = true;
    }

    /// Adds a downloaded document, unless a local copy has appeared meanwhile.
    pub(super) fn add_download(&mut self, download: Download) -> Option<()> {
        let Download {
            name,
            doc,
            deltas,
            acks,
        } = download;
        let ends = deltas.iter().map(|it| Some(Delta::span(it).ok()?.1));
        let ends: Vec<_> = ends.collect::<Option<_>>()?;
        let entry = self.entry(&name).ok().filter(|it| it.version.is_empty())?;
        entry.received += doc.version().ahead_of(&entry.version);
        (entry.has_remote, entry.has_first_download) = (true, true);
        entry.replica = Some(SharedReplica::new(doc));
        for (delta, to) in deltas.iter().zip(&ends) {
            self.append(&name, delta, to);
        }
        self.add_acks(&name, &acks);
        Some(())
    }
}

fn storage_code(error: &Error) -> ErrorCode {
    error.code().unwrap_or(ErrorCode::StorageFull)
}
