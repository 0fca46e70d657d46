//! The interface that a shell drives.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::Doc;
use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, Level, Time};

use super::prefetches::Prefetches;
use super::tracker::Tracker;
use super::uploads::Uploads;
use super::{
    Attempt, Command, Content, Failure, FileId, FileState, OutboxEntry, Reference, RemoteState,
    Retry, StoredFile, Summary, Written,
};
use crate::code;

/// The attachment queue of one client. `E` is the shell's error type.
#[derive(Debug)]
pub struct Queue<E> {
    uploads: Uploads<E>,
    prefetches: Prefetches<E>,
    open: BTreeMap<DocumentName, Tracker>,
    commands: VecDeque<Command<E>>,
    last_wait: u32,
}

impl<E: Clone> Default for Queue<E> {
    fn default() -> Self {
        Self {
            uploads: Uploads::new(),
            prefetches: Prefetches::new(),
            open: BTreeMap::new(),
            commands: VecDeque::new(),
            last_wait: 0,
        }
    }
}

impl<E: Clone> Queue<E> {
    /// Returns the next command. Call it after each event, until there is none.
    pub fn poll(&mut self, now: Time) -> Option<Command<E>> {
        if self.commands.is_empty() {
            self.uploads.advance(now, &mut self.commands);
            if self.uploads.is_reachable {
                self.prefetches.advance(&mut self.commands);
            }
            for (document, tracker) in &mut self.open {
                if let Some(sha256) = tracker.start_check(now) {
                    let document = document.clone();
                    self.commands
                        .push_back(Command::Check(FileId { document, sha256 }));
                }
            }
        }
        self.commands.pop_front()
    }

    /// Returns when [`Self::poll`] must be called again if no event occurs.
    pub fn next_deadline(&self) -> Option<Time> {
        let checks = self.open.values().filter_map(Tracker::next_check);
        let checks = checks.map(|(_, due)| due);
        checks.chain(self.uploads.next_deadline()).min()
    }

    /// Sets whether requests can reach a relay. Uploads start only while they can.
    pub fn set_reachable(&mut self, is_reachable: bool) {
        self.uploads.is_reachable = is_reachable;
    }

    /// Gives every unsent file another turn, and ends the pauses before retries. Call it for each new connection and
    /// token, and for each [`ReadOutbox`](crate::Command::ReadOutbox) of the core, which comes every 30 seconds.
    pub fn retry_all(&mut self) {
        self.uploads.retry_all();
        self.retry_prefetches();
        self.commands.push_back(Command::ReadOutbox);
    }

    /// Reports the unsent files of all documents, and queues them.
    pub fn outbox_read(&mut self, entries: Vec<OutboxEntry>) {
        self.list(entries, true);
    }

    /// As [`Self::outbox_read`], but queues only the files that are new. A shell may call it often, to follow other tabs.
    pub fn outbox_observed(&mut self, entries: Vec<OutboxEntry>) {
        self.list(entries, false);
    }

    fn list(&mut self, entries: Vec<OutboxEntry>, retries: bool) {
        self.uploads
            .unlist(&|file| !self.open.contains_key(&file.document));
        for entry in entries {
            if retries || !self.uploads.relist(&entry.file) {
                self.uploads
                    .request(entry.file, entry.has_other_grants, &mut self.commands);
            }
        }
        self.uploads.prune();
    }

    /// Reports all stored files of a document, and queues the unsent ones. The document is open from now on.
    pub fn set_files(&mut self, document: &DocumentName, files: Vec<StoredFile>) {
        let tracker = self.open.entry(document.clone()).or_default();
        tracker.set_files(files, &mut self.commands);
        self.uploads.unlist(&|file| file.document == *document);
        self.request_unsent(document);
        self.uploads.prune();
    }

    /// Compares the files of an open document with the references in its content. O(size of the document).
    ///
    /// Call it when a local change has written a hash, and when a document with unsent or removed files is opened, changed or
    /// closed. Returns the files, with their sizes, whose references local changes have added. The shell must queue them: those that
    /// the document lacks were copied from another one, and the relay may have freed the others.
    pub fn review(
        &mut self,
        document: &DocumentName,
        doc: &Doc,
        written: &Written,
    ) -> Vec<(FileId, u64)> {
        self.review_content(document, Content::of(doc), written)
    }

    pub(crate) fn review_content(
        &mut self,
        document: &DocumentName,
        content: Content,
        written: &Written,
    ) -> Vec<(FileId, u64)> {
        let (mut current, cancels_uploads) = (content.references, content.hides_removed_files);
        for file in self
            .open
            .get_mut(document)
            .map_or(&mut [][..], |it| &mut it.files)
        {
            let was_present =
                file.reference == Reference::Present || written.hashes.contains_key(&file.sha256);
            let reference = match current.get(&file.sha256) {
                Some(_) => Reference::Present,
                None if was_present => Reference::Removed,
                None => continue,
            };
            let matters = file.state == FileState::Unsent || file.reference == Reference::Removed;
            if matters && std::mem::replace(&mut file.reference, reference) != reference {
                self.commands
                    .push_back(Command::SetReference(id_of(document, file), reference));
            }
            if cancels_uploads && reference == Reference::Removed && file.state == FileState::Unsent
            {
                self.commands
                    .push_back(Command::SetState(id_of(document, file), FileState::Settled));
            }
        }
        let mut added = Vec::new();
        for sha256 in written.hashes.keys() {
            if let Some(size) = current.remove(sha256) {
                let (document, sha256) = (document.clone(), Arc::clone(sha256));
                added.push((FileId { document, sha256 }, size));
            }
        }
        added
    }

    /// Downloads the files of a stored document for offline use. Call it again when the document changes.
    pub fn prefetch(&mut self, document: DocumentName) {
        self.prefetches.request(document);
    }

    /// Answers [`Command::Prefetch`]. Pass `ATTACHMENT_MISSING` only if no file has failed in another way. A failure is retried later.
    pub fn prefetched(&mut self, document: &DocumentName, failure: Option<Failure<E>>) {
        self.prefetches.ended(document, failure);
    }

    /// Tries the failed prefetches again, because the app waits for them.
    pub fn retry_prefetches(&mut self) {
        self.prefetches.retry_all();
    }

    /// Reports whether an open document is connected, and whether all of its changes are replicated.
    pub fn set_changes(&mut self, document: &DocumentName, is_online: bool, are_replicated: bool) {
        if let Some(tracker) = self.open.get_mut(document) {
            tracker.set_changes(is_online, are_replicated);
        }
    }

    /// Ends a document's waits and its polling. Its uploads continue.
    pub fn close(&mut self, document: &DocumentName) {
        if let Some(mut tracker) = self.open.remove(document) {
            tracker.close(&mut self.commands);
        }
    }

    /// Reports how many bytes of a file the relay has.
    pub fn progressed(&mut self, file: &FileId, sent: u64) {
        self.uploads.progressed(file, sent);
    }

    /// Answers [`Command::Upload`].
    pub fn attempted(&mut self, now: Time, file: &FileId, attempt: Attempt<E>) {
        let (tracker, out) = (self.open.get_mut(&file.document), &mut self.commands);
        let refusal = self
            .uploads
            .attempted(now, file, attempt, tracker.is_some(), out);
        if let (Some(tracker), Some(error)) = (tracker, refusal) {
            tracker.refuse(&file.sha256, &error, out);
        }
    }

    /// Lets the next failure of an upload be reported again, because the app has since got another error for the file.
    pub(crate) fn forget_report(&mut self, file: &FileId) {
        if let Some(upload) = self.uploads.all.get_mut(file) {
            // `is_synced` recognizes the files of a purged document by this code.
            upload.reported.take_if(|code| &**code != code::PURGED);
        }
    }

    /// Answers [`Command::Check`]. A file that the relay has lost becomes unsent again.
    pub fn checked(&mut self, now: Time, file: &FileId, result: Result<RemoteState, Failure<E>>) {
        let Some(tracker) = self.open.get_mut(&file.document) else {
            return;
        };
        tracker.end_check(now, &file.sha256);
        let state = match result {
            Ok(remote) if !remote.is_stored => FileState::Unsent,
            Ok(remote) if remote.is_replicated => FileState::Settled,
            Err(failure) if failure.retry == Retry::Never => {
                return tracker.refuse(&file.sha256, &failure.error, &mut self.commands);
            }
            _ => return,
        };
        self.commands
            .push_back(Command::SetState(file.clone(), state));
    }

    /// Starts to wait for the files of an open document that are below `level` now. Refused uploads are tried once more.
    ///
    /// Returns the number that [`Command::Resolve`] will carry, or `None` if there is nothing to wait for.
    pub fn wait(&mut self, document: &DocumentName, level: Level) -> Option<u32> {
        let number = self.next_wait();
        self.wait_as(number, document, level).then_some(number)
    }

    pub(crate) fn next_wait(&mut self) -> u32 {
        self.last_wait = self.last_wait.wrapping_add(1);
        self.last_wait
    }

    /// Like [`Self::wait`], for a wait that has its number. Returns whether there is anything to wait for.
    pub(crate) fn wait_as(&mut self, number: u32, document: &DocumentName, level: Level) -> bool {
        let tracker = self
            .open
            .get_mut(document)
            .filter(|_| level != Level::Local);
        let is_needed = tracker.is_some_and(|it| it.wait(number, level == Level::Replicated));
        if is_needed {
            self.request_unsent(document);
        }
        is_needed
    }

    /// Returns whether an open document has a file as unsent.
    pub(crate) fn is_unsent(&self, file: &FileId) -> bool {
        let is_unsent = |it: &StoredFile| {
            it.sha256 == file.sha256 && it.state == FileState::Unsent && !it.is_wanted
        };
        (self.open.get(&file.document)).is_some_and(|it| it.files.iter().any(is_unsent))
    }

    /// Returns whether an upload for a selected document waits for a slot, runs, or pauses before a retry.
    pub(crate) fn is_uploading(&self, selects: &dyn Fn(&DocumentName) -> bool) -> bool {
        (self.uploads.all.iter()).any(|(file, it)| it.is_queued && selects(&file.document))
    }

    /// Abandons a wait.
    pub fn cancel(&mut self, number: u32) {
        for tracker in self.open.values_mut() {
            tracker.cancel(number);
        }
    }

    /// Returns how far the files of a document are saved, or `None` if it is closed.
    pub fn summary(&self, document: &DocumentName) -> Option<Summary> {
        let mut summary = Summary::default();
        for file in &self.open.get(document)?.files {
            summary.unreplicated += u32::from(file.state == FileState::Unreplicated);
            if file.state == FileState::Unsent {
                let upload = self.uploads.all.get(&id_of(document, file));
                summary.unsent += 1;
                summary.total_bytes += file.size;
                summary.sent_bytes += upload.map_or(0, |it| it.sent);
            }
        }
        Some(summary)
    }

    /// Returns the unsent files of an open or closed document, each with its refusal if no retry is due.
    pub fn unsent<'a>(
        &'a self,
        document: &'a DocumentName,
    ) -> impl Iterator<Item = (&'a FileId, Option<&'a E>)> {
        let first = FileId {
            document: document.clone(),
            sha256: "".into(),
        };
        let uploads = self.uploads.all.range(first..);
        uploads
            .take_while(move |(file, _)| file.document == *document)
            .filter(|(_, upload)| upload.is_listed)
            .map(|(file, upload)| (file, upload.refusal.as_ref()))
    }

    /// Returns the document of each unsent file, in order.
    pub fn documents(&self) -> impl Iterator<Item = &DocumentName> {
        let unsent = self.uploads.all.iter().filter(|(_, it)| it.is_listed);
        unsent.map(|(file, _)| &file.document)
    }

    /// Returns whether relays have all files of the documents under a prefix, and their prefetches have ended. O(pending files).
    ///
    /// # Errors
    /// The first refusal, once all other files are transferred. The files of a purged document are skipped.
    pub fn is_synced(&self, prefix: &str) -> Result<bool, &E> {
        self.is_synced_where(&|name| name.starts_with(prefix))
    }

    /// Like [`Self::is_synced`], for the documents that `selects` chooses.
    ///
    /// # Errors
    /// As for [`Self::is_synced`].
    pub fn is_synced_where(&self, selects: &dyn Fn(&str) -> bool) -> Result<bool, &E> {
        let mut result = self.prefetches.is_done(selects);
        if let Ok(false) = result {
            return result;
        }
        for (file, upload) in &self.uploads.all {
            if upload.is_listed && selects(file.document.as_str()) {
                match &upload.refusal {
                    None => return Ok(false),
                    Some(_) if upload.reported.as_deref() == Some(code::PURGED) => {}
                    Some(error) => result = result.and(Err(error)),
                }
            }
        }
        result
    }

    fn request_unsent(&mut self, document: &DocumentName) {
        for file in self.open.get(document).map_or(&[][..], |it| &it.files) {
            if file.state == FileState::Unsent {
                self.uploads
                    .request(id_of(document, file), false, &mut self.commands);
            }
        }
    }
}

fn id_of(document: &DocumentName, file: &StoredFile) -> FileId {
    FileId {
        document: document.clone(),
        sha256: Arc::clone(&file.sha256),
    }
}
