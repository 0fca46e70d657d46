//! A write-back cache of documents between the driver and the data folder.
//!
//! Two invariants hold. A remote delta is merged before it is stored, so the log can always be loaded. Only durable
//! changes are sent, so a crash never causes a dot to be reused.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::driver::Download;
use driftwood_client_core::{Acks, ComparisonState, LocalCopy, MergeRefusal, Notice};
use driftwood_crdt::{Delta, Doc, Dot, HiddenEdit, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, deletion, expiry};

use crate::error::{Error, Result};
use crate::event::{Change, Origin, authors};
use crate::replica::SharedReplica;
use crate::storage::{Revision, Storage, Transaction};

/// A longer run of local commits is stored as one delta.
const SINGLE_RECORDS_MAX: usize = 64;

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
    pending: Vec<(Arc<[u8]>, VersionVector)>,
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

impl Entry {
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

    /// Appends the pending deltas. A retry after a failure stores nothing twice.
    fn write(&self, name: &DocumentName, transaction: &mut Transaction) -> Result<()> {
        let Some(replica) = self.replica.as_ref().filter(|_| !self.is_flushed()) else {
            return Ok(());
        };
        let mut stored = transaction.version(name)?;
        let restores_tombstones =
            self.restores_tombstones || self.has_first_download && !stored.is_empty();
        // If another process has removed the stored document, the earlier changes must be stored again, because the new ones
        // depend on them.
        let was_removed = !stored.includes(&self.stored);
        if was_removed || (!self.has_remote && self.pending.len() > SINGLE_RECORDS_MAX) {
            let delta = replica.lock().doc.delta_since(&stored);
            return transaction.append(name, &delta);
        }
        for (delta, to) in &self.pending {
            if !stored.includes(to) {
                transaction.append_encoded(name, delta, to)?;
                stored.merge(to);
            }
        }
        if restores_tombstones {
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
            let transaction = self.disk.open()?;
            let stored = transaction.version(name)?;
            let entry = Entry {
                version: stored.clone(),
                stored,
                acknowledged: transaction.sync_state.acknowledged(name),
                ..Entry::default()
            };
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

    pub(super) fn add_acks(&mut self, name: &DocumentName, acks: &Acks) {
        if let Some(entry) = self.entries.get_mut(name) {
            entry.acknowledged.relay.merge(&acks.relay);
            entry.acknowledged.replicated.merge(&acks.replicated);
            self.dirty.insert(name.clone());
        }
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
        let transaction = self.disk.open()?;
        for name in &self.dirty {
            if let Some(entry) = self.entries.get(name) {
                entry.write(name, transaction)?;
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
        for name in take(&mut self.dirty) {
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
        entry.has_remote = true;
        entry.has_first_download |= is_first_download;
        entry.received += delta.to().ahead_of(&entry.version);
        if !authors.is_empty() {
            replica.on_applied(bytes);
            let is_own = authors.iter().all(|it| replica.restoring.contains(it));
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
