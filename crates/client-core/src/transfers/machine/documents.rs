//! Follows the references of documents, and tells how far their files are saved.

use std::mem::take;
use std::sync::Arc;

use driftwood_crdt::Doc;
use driftwood_sync::{DocumentName, Level};

use super::{Scan, Transfers, closed, not_copied};
use crate::attachments::{
    Content, FileId, FileState, Reference, Written, hides_removed_files, references,
    sealed_references,
};
use crate::transfers::records::{Lane, Sequel};
use crate::transfers::{Change, Command, FileStatus, Record, Records, TransferError};

impl<E: TransferError> Transfers<E> {
    /// Reports that the app has opened a document.
    pub fn open(&mut self, name: &DocumentName) {
        if self.open.insert(name.clone()) {
            // Listing the files may repair the outbox.
            if self.listing_failure(None).is_some() {
                self.request_scan(Scan::Retry);
            }
            self.reload(name);
        }
    }

    /// Returns whether the app has a document open.
    pub fn is_open(&self, name: &DocumentName) -> bool {
        self.open.contains(name)
    }

    /// Ends a document's waits for a relay. Its uploads continue. Call [`Self::review`] first.
    pub fn close(&mut self, name: &DocumentName) {
        let has_unlisted_files = self.lane(name).is_some_and(|it| it.may_add_unsent);
        // A running listing of the outbox may be older than the document's own.
        if has_unlisted_files || self.scan.is_some() && self.has_unsent(name) {
            self.request_scan(Scan::Stale);
        }
        self.open.remove(name);
        self.reviewed.remove(name);
        self.pending.remove(name);
        self.failures.retain(|it| it.0.as_ref() != Some(name));
        self.queue.close(name);
    }

    /// Lists the files of a document again, if it is open. Call it after adding or deleting files.
    pub fn reload(&mut self, name: &DocumentName) {
        if self.is_open(name) {
            self.lane_mut(Some(name)).needs_listing = true;
        }
    }

    /// Records the removal of the uploaded and downloaded files that a document may have erased. Call it for each document with
    /// files before [`Self::relay_lost_data`].
    ///
    /// # Errors
    /// If the records cannot be read or written.
    pub fn withhold_erased(
        records: &mut dyn Records<E>,
        name: &DocumentName,
        doc: &Doc,
    ) -> Result<(), E> {
        if !hides_removed_files(doc) {
            return Ok(());
        }
        let current = references(doc);
        for file in records.files(name)? {
            if file.state != FileState::Unsent && !current.contains_key(&file.sha256) {
                let (document, sha256) = (name.clone(), file.sha256);
                records.change(
                    &FileId { document, sha256 },
                    Change::Reference(Reference::Removed),
                )?;
            }
        }
        Ok(())
    }

    /// Returns the hashes that local changes have written since a document's last review. Add each local delta to them.
    pub fn written(&mut self, name: &DocumentName) -> &mut Written {
        self.written.entry(name.clone()).or_default()
    }

    /// Returns the documents for which [`Self::review`] may be due.
    pub fn to_review(&self) -> Vec<DocumentName> {
        self.written.keys().chain(&self.pending).cloned().collect()
    }

    /// Records which files a document refers to, and queues the files of copied references, if either is due. Returns the latter.
    ///
    /// A crash must not separate a reference from its file. The shell therefore answers the requests before it stores the local
    /// changes, or else notes those files where its next start finds them.
    pub fn review(
        &mut self,
        name: &DocumentName,
        doc: &Doc,
        is_encrypted: bool,
    ) -> Vec<(Arc<str>, u64)> {
        let written = self.written.remove(name).unwrap_or_default();
        let is_current =
            !self.pending.contains(name) || self.reviewed.get(name) == Some(doc.version());
        if is_current && written.is_empty() {
            return Vec::new();
        }
        let found = self.queue.review(name, doc, &written);
        let sealed = (is_encrypted && !found.is_empty()).then(|| sealed_references(doc));
        let mut added = Vec::new();
        for (file, size) in found {
            if sealed
                .as_ref()
                .is_some_and(|it| !it.contains_key(&file.sha256))
            {
                // Nothing is stored about a plain file, so no other client can upload it either.
                let cause = "the document is encrypted, but the reference has no key; attach the file to this document";
                self.io.emit(not_copied(file, cause));
            } else if !self.queue.is_unsent(&file)
                || self.lane(name).is_some_and(|it| it.has_changes)
            {
                added.push((file.sha256, size));
            }
        }
        self.carry(name, added.clone());
        for (sha256, _) in &added {
            let is_counted = self.queue.unsent(name).any(|it| it.0.sha256 == *sha256);
            let carried = &mut self.lane_mut(Some(name)).carried;
            if !is_counted && !carried.contains(sha256) {
                carried.push(sha256.clone());
            }
        }
        self.execute_commands();
        self.reviewed.insert(name.clone(), doc.version().clone());
        added
    }

    /// Returns whether a document is closed and has unsent files. Its stored changes then need [`Self::review_stored`].
    pub fn needs_stored_review(&self, name: &DocumentName) -> bool {
        !self.is_open(name) && self.has_unsent(name)
    }

    /// Like [`Self::review`], for a closed document. Another device may have removed the reference to a refused file.
    pub fn review_stored(&mut self, name: &DocumentName, content: Content) {
        self.request(Record::List(name.clone()), Sequel::Review(content));
    }

    /// Starts to wait for the files of a document that are below `level` now. Refused uploads are tried once more.
    ///
    /// Returns the number that [`Command::Resolve`] will carry, or `None` if there is nothing to wait for.
    ///
    /// # Errors
    /// If the records of the document's files cannot be read or written.
    pub fn wait(&mut self, name: &DocumentName, level: Level) -> Result<Option<u32>, E> {
        self.carry_again(Some(name));
        if level != Level::Local && self.hiding_failure(Some(name)).is_some() {
            self.reload(name);
        }
        let number = self.queue.next_wait();
        if self.defers_wait(name, level) {
            self.deferred.push((number, name.clone(), level));
            return Ok(Some(number));
        }
        Ok(self.start_wait(number, name, level)?.then_some(number))
    }

    /// Abandons a wait.
    pub fn cancel_wait(&mut self, number: u32) {
        self.deferred.retain(|it| it.0 != number);
        self.queue.cancel(number);
    }

    fn defers_wait(&self, name: &DocumentName, level: Level) -> bool {
        match level {
            Level::Local => self.lane(name).is_some_and(Lane::is_carrying),
            _ => self.is_recording(name) || self.current_scan() == Some(Scan::Loss),
        }
    }

    /// Returns whether any file is pending.
    fn start_wait(&mut self, number: u32, name: &DocumentName, level: Level) -> Result<bool, E> {
        if let Some(error) = self.unrecorded_in(name).next() {
            return Err(error.clone());
        }
        if level == Level::Local {
            return Ok(false);
        }
        let unmarked = self.listing_failure(None).filter(|_| self.has_lost_data);
        match self.hiding_failure(Some(name)).or(unmarked) {
            Some(error) => Err(error.clone()),
            None => Ok(self.queue.wait_as(number, name, level)),
        }
    }

    pub(super) fn start_deferred_waits(&mut self) {
        for (number, name, level) in take(&mut self.deferred) {
            // The outbox shows whether a document that has closed meanwhile has unsent files.
            let is_closed = level != Level::Local && !self.is_open(&name);
            if self.defers_wait(&name, level)
                || is_closed && self.current_scan() >= Some(Scan::Stale)
            {
                self.deferred.push((number, name, level));
                continue;
            }
            let result = match self.start_wait(number, &name, level) {
                Ok(true) => continue,
                Ok(false) if is_closed && self.has_unsent(&name) => Err(closed()),
                result => result.map(drop),
            };
            self.io.emit(Command::Resolve(number, result));
        }
    }

    /// Returns the failure of a listing, if it may hide unsent files of the loaded content.
    fn hiding_failure(&self, document: Option<&DocumentName>) -> Option<&E> {
        self.listing_failure(document)
            .filter(|_| !self.outlives_storage)
    }

    /// Returns whether the relay has all files of the selected documents, and the kept ones are downloaded.
    ///
    /// # Errors
    /// The first refusal or storage failure, once all other files are transferred.
    pub fn is_synced(&self, selects: &dyn Fn(&str) -> bool) -> Result<bool, E> {
        let is_changing = |name: &DocumentName| {
            selects(name.as_str()) && self.lane(name).is_some_and(|it| it.has_changes)
        };
        if self.current_scan() >= Some(Scan::Stale)
            || self.lanes.keys().flatten().any(is_changing)
            || !self.queue.is_synced_where(selects).map_err(E::clone)?
        {
            return Ok(false);
        }
        let unrecorded = (self.unrecorded.iter()).find(|it| selects(it.0.document.as_str()));
        let failure = self.hiding_failure(None).or(unrecorded.map(|it| &it.2));
        failure.cloned().map_or(Ok(!self.has_lost_data), Err)
    }

    /// Returns how far the files of an open or closed document are saved.
    pub fn status(&self, name: &DocumentName) -> FileStatus<E> {
        let (summary, lane) = (self.queue.summary(name), self.lane(name));
        let queued =
            summary.map_or_else(|| self.queue.unsent(name).count(), |it| it.unsent as usize);
        let (carried, unrecorded) = (
            lane.map_or(0, |it| it.carried.len()),
            self.unrecorded_in(name).count(),
        );
        let is_unknown = self.current_scan() == Some(Scan::Loss)
            || lane.is_some_and(|it| it.may_add_unsent)
            || self.has_lost_data
            || self.hiding_failure(Some(name)).is_some();
        let saved = match summary {
            _ if queued > 0 || is_unknown => Level::Local,
            Some(summary) if summary.unreplicated > 0 => Level::Relay,
            _ => Level::Replicated,
        };
        let refusals = self.queue.unsent(name).filter_map(|(_, refusal)| refusal);
        FileStatus {
            saved: (unrecorded == 0).then_some(saved),
            unsent: (queued + carried + unrecorded) as u64,
            upload: summary
                .filter(|_| queued > 0)
                .map(|it| (it.sent_bytes, it.total_bytes)),
            refusal: refusals.chain(self.unrecorded_in(name)).next().cloned(),
        }
    }

    /// Returns the document of each unsent file.
    pub fn unsent(&self) -> impl Iterator<Item = &DocumentName> {
        let unrecorded = self.unrecorded.iter().map(|it| &it.0.document);
        self.queue.documents().chain(unrecorded)
    }

    /// Returns whether an upload of a document's files is queued or running.
    pub fn is_uploading(&self, name: &DocumentName) -> bool {
        self.queue.is_uploading(&|it| it == name)
    }

    pub(super) fn has_unsent(&self, name: &DocumentName) -> bool {
        self.queue.unsent(name).next().is_some()
    }

    fn unrecorded_in<'a>(&'a self, name: &'a DocumentName) -> impl Iterator<Item = &'a E> {
        let own = self
            .unrecorded
            .iter()
            .filter(move |it| it.0.document == *name);
        own.map(|it| &it.2)
    }
}
