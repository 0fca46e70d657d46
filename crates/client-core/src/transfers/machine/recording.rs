//! Requests records, and acts on the answers.

use std::mem::take;
use std::sync::Arc;

use driftwood_sync::DocumentName;

use super::{Documents, Scan, Transfers, failure, not_copied};
use crate::attachments::{Attempt, FileId, FileState, Reference, StoredFile, Written};
use crate::transfers::records::{Lane, Sequel};
use crate::transfers::{Change, Command, Record, Recorded, Records, TransferError};

impl<E: TransferError> Transfers<E> {
    /// Returns the requests that can start now. Answer each through [`Self::recorded`].
    pub fn take_records(&mut self) -> Vec<Record> {
        self.begin_scan();
        let mut started = Vec::new();
        for (document, lane) in &mut self.lanes {
            if let Some(record) = lane.start(document.as_ref()) {
                started.push(record);
            }
        }
        started
    }

    /// Answers all requests that are due. Returns whether there were any.
    pub fn record_all(&mut self, records: &mut dyn Records<E>, documents: &dyn Documents) -> bool {
        let mut has_recorded = false;
        loop {
            let started = self.take_records();
            if started.is_empty() {
                return has_recorded;
            }
            for record in &started {
                let answer = records.answer(record, &|name| documents.is_purged(name));
                self.recorded(record.document(), answer);
            }
            has_recorded = true;
        }
    }

    /// Answers the requests about one document, so that the last call has taken effect.
    pub fn record_document(&mut self, records: &mut dyn Records<E>, name: &DocumentName) {
        let key = Some(name.clone());
        while let Some(record) = self.lanes.get_mut(&key).and_then(|it| it.start(Some(name))) {
            self.recorded(Some(name), records.answer(&record, &|_| false));
        }
    }

    /// Returns whether a request about a document is due or running.
    pub fn is_recording(&self, name: &DocumentName) -> bool {
        self.lane(name).is_some()
    }

    /// Answers the running request about a [document](Record::document).
    pub fn recorded(&mut self, document: Option<&DocumentName>, answer: Recorded<E>) {
        let key = document.cloned();
        let Some((record, sequel)) = self.lanes.get_mut(&key).and_then(|it| it.end()) else {
            return;
        };
        match (record, answer) {
            (Record::List(name), Recorded::Files(files)) => {
                self.on_listed(&name, Ok(files), sequel);
            }
            (Record::List(name), Recorded::Failed(error)) => {
                self.on_listed(&name, Err(error), sequel);
            }
            (Record::Outbox { .. }, Recorded::Outbox(found, error)) => {
                (self.found, self.scan_failure) = (Some(found), self.scan_failure.take().or(error));
            }
            (Record::Outbox { .. }, Recorded::Failed(error)) => {
                self.found = Some(Vec::new());
                self.scan_failure.get_or_insert(error);
            }
            (Record::RequeueAll, Recorded::Failed(error)) => {
                (self.has_lost_data, self.scan_failure) = (true, Some(error));
            }
            (Record::Carry(name, files), answer) => self.on_carried(&name, files, &answer),
            (Record::Requeue(name, _), Recorded::Done(true)) => self.on_queued(&name),
            (Record::Requeue(..), Recorded::Failed(_)) => self.relay_lost_data(),
            (Record::AbandonIfRemoved(file), answer) => {
                let attempt = match sequel {
                    Sequel::Refuse(error) if !matches!(answer, Recorded::Done(true)) => {
                        Attempt::Failed(failure(&file, "remains unsent", &error))
                    }
                    _ => Attempt::Done,
                };
                self.end_upload(file, attempt);
            }
            (Record::Change(file, change), Recorded::Failed(error)) => match (change, sequel) {
                (_, Sequel::EndUpload) => self.on_upload_failed(file, error),
                (Change::Reference(_), _) => self.report_unwritten(file, error),
                _ => self.checked(&file, Err(error)),
            },
            (Record::Change(file, change), answer) => {
                // The app may have attached the file meanwhile.
                let has_content = matches!(
                    (change, answer),
                    (Change::EndWant(_), Recorded::Done(false))
                );
                if matches!(change, Change::EndWant(false)) && !has_content {
                    let cause = "neither this device nor the relay has the file of its reference; attach the file to this document";
                    self.io.emit(not_copied(file.clone(), cause));
                }
                if has_content || matches!(change, Change::Reference(_)) {
                    // The file may be unsent, or its refusal may no longer count.
                    self.on_queued(&file.document);
                }
                self.reload(&file.document);
                if matches!(sequel, Sequel::EndUpload) {
                    self.end_upload(file, Attempt::Done);
                }
            }
            _ => {}
        }
        self.execute_commands();
        if (self.lanes.get(&key)).is_some_and(|it| !it.has_requests() && !it.needs_listing) {
            self.lanes.remove(&key);
            document.inspect(|it| self.touch(it));
        }
    }

    pub(super) fn lane(&self, name: &DocumentName) -> Option<&Lane<E>> {
        self.lanes.get(&Some(name.clone())).map(|it| &**it)
    }

    pub(super) fn lane_mut(&mut self, name: Option<&DocumentName>) -> &mut Lane<E> {
        self.lanes.entry(name.cloned()).or_default()
    }

    pub(super) fn request(&mut self, record: Record, sequel: Sequel<E>) {
        if let Some(name) = record.document() {
            self.touch(name);
        }
        self.lane_mut(record.document()).push(record, sequel);
    }

    fn on_listed(
        &mut self,
        name: &DocumentName,
        files: Result<Vec<StoredFile>, E>,
        sequel: Sequel<E>,
    ) {
        if !self.is_open(name) {
            if let (Ok(files), Sequel::Review(content)) = (files, sequel) {
                self.queue.set_files(name, files);
                self.queue
                    .review_content(name, content, &Written::default());
                self.queue.close(name);
            }
            return;
        }
        let lane = self.lane_mut(Some(name));
        if lane.has_requests() {
            // This listing would undo in the queue what those requests are about to store.
            lane.needs_listing = true;
            return;
        }
        lane.carried.clear();
        self.set_failure(Some(name), files.as_ref().err());
        let Ok(files) = files else { return };
        let is_pending = (files.iter())
            .any(|it| it.state != FileState::Settled || it.reference == Reference::Removed);
        self.reviewed.remove(name);
        if is_pending || self.pending.contains(name) || self.has_unsent(name) {
            self.queue.set_files(name, files);
            self.touch(name);
        }
        if is_pending {
            self.pending.insert(name.clone());
        } else {
            self.pending.remove(name);
            self.queue.close(name);
        }
    }

    /// Queues the files of added references.
    pub(super) fn carry(&mut self, name: &DocumentName, files: Vec<(Arc<str>, u64)>) {
        if !files.is_empty() {
            self.request(Record::Carry(name.clone(), files), Sequel::None);
        }
    }

    /// Tries again to queue the files of a document, or of all, that could not be recorded.
    pub(super) fn carry_again(&mut self, only: Option<&DocumentName>) {
        let mut due: Vec<(DocumentName, Vec<_>)> = Vec::new();
        for (FileId { document, sha256 }, size, _) in &self.unrecorded {
            match due.last_mut() {
                Some((name, files)) if name == document => files.push((sha256.clone(), *size)),
                _ if only.is_some_and(|it| it != document) => {}
                _ if self.lane(document).is_some_and(Lane::is_carrying) => {}
                _ => due.push((document.clone(), vec![(sha256.clone(), *size)])),
            }
        }
        for (name, files) in due {
            self.carry(&name, files);
        }
    }

    /// A failure is reported once.
    fn on_carried(
        &mut self,
        name: &DocumentName,
        files: Vec<(Arc<str>, u64)>,
        answer: &Recorded<E>,
    ) {
        for (sha256, size) in files {
            let cause = match answer {
                Recorded::Failed(error) => Some(error),
                Recorded::Carried(failed) => {
                    failed.iter().find(|it| it.0 == sha256).map(|it| &it.1)
                }
                _ => None,
            };
            let document = name.clone();
            let (file, count) = (FileId { document, sha256 }, self.unrecorded.len());
            self.unrecorded.retain(|it| it.0 != file);
            let Some(cause) = cause else {
                self.on_queued(name);
                continue;
            };
            let error = failure(&file, "was not copied", cause).error;
            if self.unrecorded.len() == count {
                self.report_unwritten(file.clone(), error.clone());
            }
            self.lane_mut(Some(name))
                .carried
                .retain(|it| *it != file.sha256);
            self.unrecorded.push((file, size, error));
        }
    }

    /// Reads the files that a request has made unsent.
    fn on_queued(&mut self, name: &DocumentName) {
        if self.is_open(name) {
            self.reload(name);
        } else {
            self.request_scan(Scan::Stale);
        }
    }

    /// Reports that a file's record could not be written. A refusal that outlasts this failure is reported again.
    fn report_unwritten(&mut self, file: FileId, error: E) {
        self.queue.forget_report(&file);
        self.io.emit(Command::Report(file, error));
    }

    fn begin_scan(&mut self) {
        if self.scan.is_some() {
            return;
        }
        let Some(mut scan) = self.due_scan.take() else {
            return;
        };
        let is_thorough = scan > Scan::Observe;
        if is_thorough {
            self.carry_again(None);
            if take(&mut self.has_lost_data) {
                scan = Scan::Loss;
                self.request(Record::RequeueAll, Sequel::None);
            }
        }
        self.scan = Some(scan);
        self.request(Record::Outbox { is_thorough }, Sequel::None);
    }

    pub(super) fn end_scan(&mut self, syncs: &dyn Fn(&DocumentName) -> bool) {
        let Some(mut found) = self.found.take() else {
            return;
        };
        let (scan, error) = (self.scan.take(), self.scan_failure.take());
        let is_listed = error.is_none() || !found.is_empty();
        found.retain(|entry| {
            let name = &entry.file.document;
            self.is_open(name) || syncs(name) || self.has_unsent(name)
        });
        if scan == Some(Scan::Observe) {
            // The next thorough listing reports a failure.
            if is_listed {
                self.queue.outbox_observed(found);
            }
            return;
        }
        self.set_failure(None, error.as_ref());
        let mut changed: Vec<_> = self.pending.iter().cloned().collect();
        changed.extend(self.failures.iter().filter_map(|it| it.0.clone()));
        for name in &changed {
            self.reload(name);
        }
        for name in found.iter().map(|it| &it.file.document) {
            if self.is_open(name) {
                let lane = self.lane_mut(Some(name));
                lane.needs_listing = true;
                lane.may_add_unsent |= scan >= Some(Scan::Stale);
                lane.has_changes |= scan >= Some(Scan::Stale);
            }
        }
        if is_listed {
            self.queue.outbox_read(found);
        }
        if scan == Some(Scan::Loss) {
            self.open.iter().for_each(|it| self.touch(it));
        }
    }

    /// Returns why the files of a document, or the outbox for `None`, could not be listed.
    pub(super) fn listing_failure(&self, document: Option<&DocumentName>) -> Option<&E> {
        let found = self.failures.iter().find(|it| it.0.as_ref() == document);
        found.map(|it| &it.1)
    }

    /// Records the result of a listing, and reports a new failure.
    fn set_failure(&mut self, document: Option<&DocumentName>, error: Option<&E>) {
        if self.listing_failure(document).map(E::message) == error.map(E::message) {
            return;
        }
        self.failures.retain(|it| it.0.as_ref() != document);
        if let Some(error) = error {
            self.failures.push((document.cloned(), error.clone()));
            self.io
                .emit(Command::Unreadable(document.cloned(), error.clone()));
        }
    }
}
