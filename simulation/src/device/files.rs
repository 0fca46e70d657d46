//! Drives the attachment queue, as `wasm/ts/attachments` and `client/src/engine/attachments.rs` do.
//!
//! Every file fits into one part. An upload is therefore two requests, as in the real shells: one begins it, and one has the content.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::sync::Arc;

use driftwood_client_core::attachments::{
    Attempt, Command, Ending, Failure, FileId, FileState, OutboxEntry, Queue, Reference,
    RemoteState, Retry, StoredFile, Verdict,
};
use driftwood_relay::simulation::{FileRequest, FileResponse};
use driftwood_sync::{DocumentName, Level, Right};

use super::{Effect, Host, Shell};
use crate::story::{DiskFault, Profile};

/// The longest time that a request or a response travels.
const LATENCY_MAX_MS: u64 = 40;

/// An error code.
pub(crate) type Code = &'static str;

/// An attachment on a device's disk.
#[derive(Clone)]
pub(crate) struct LocalFile {
    /// `None` for the file of a copied reference, which the relay is to copy from another document.
    pub(crate) content: Option<Vec<u8>>,
    size: u64,
    pub(crate) state: FileState,
    pub(crate) reference: Reference,
    /// The token's grant when the file was queued. Only the browser stores this.
    right: Option<Right>,
}

/// A request on its way to the relay.
pub(crate) struct Request {
    pub(crate) file: FileId,
    pub(crate) token: Vec<u8>,
    pub(crate) body: FileRequest,
    /// Whether it belongs to a [`Command::Check`] instead of an upload.
    is_check: bool,
}

enum Message {
    Request(Request),
    /// `None` stands for a request that did not reach the relay.
    Response(Request, Option<FileResponse>),
}

#[derive(Default)]
pub(crate) struct Files {
    queue: Queue<Code>,
    /// The documents that the app has open.
    open: BTreeSet<DocumentName>,
    /// The open documents whose files could not be read.
    unread: BTreeSet<DocumentName>,
    has_read_outbox: bool,
    was_reachable: bool,
    /// Whether the stored files must still be made unsent, because the relay has lost data.
    pub(crate) has_lost_data: bool,
    /// The messages in flight, with their arrival times.
    messages: Vec<(u64, Message)>,
    /// The file that each of the app's `saved()` calls waits for.
    waits: BTreeMap<u32, FileId>,
    /// The last error that the app got for each file.
    errors: BTreeMap<FileId, Code>,
}

fn failure(code: Code, retry: Retry) -> Failure<Code> {
    Failure {
        code: code.into(),
        retry,
        error: code,
    }
}

/// Returns the relay's state of a file, or why there is none.
fn remote_state(response: Option<FileResponse>) -> Result<RemoteState, Failure<Code>> {
    let (is_stored, is_replicated) = match response {
        Some(FileResponse::Missing) => (false, false),
        Some(FileResponse::Stored { is_replicated }) => (true, is_replicated),
        Some(FileResponse::Refused(status, code)) => {
            return Err(failure(code, Retry::of_response(status, 0)));
        }
        None => return Err(failure("TRANSFER_FAILED", Retry::WithBackoff)),
    };
    Ok(RemoteState {
        is_stored,
        is_replicated,
    })
}

impl Host {
    /// Returns the current user's files of a document.
    pub(crate) fn files<'a>(
        &'a self,
        name: &'a DocumentName,
    ) -> impl Iterator<Item = (&'a FileId, &'a LocalFile)> {
        let all = self.disk.files.iter();
        all.filter(move |((user, id), _)| *user == self.user && id.document == *name)
            .map(|((_, id), file)| (id, file))
    }

    fn can_read(&self) -> bool {
        self.disk.fault(self.now) != Some(DiskFault::Broken)
    }

    /// Changes a stored file, unless it has been deleted.
    fn update_file(
        &mut self,
        id: &FileId,
        change: impl FnOnce(&mut LocalFile),
    ) -> Result<(), Failure<Code>> {
        if self.disk.fault(self.now).is_some() {
            return Err(failure("STORAGE_FAILED", Retry::Never));
        }
        if let Some(file) = self.disk.files.get_mut(&(self.user, id.clone())) {
            change(file);
        }
        Ok(())
    }

    /// Makes the files of late references unsent. If the disk fails, all files are checked later.
    pub(super) fn queue_again(&mut self, name: &DocumentName, hashes: &[Arc<str>]) {
        let late = self.files(name).filter(|(id, file)| {
            hashes.contains(&id.sha256)
                && file.reference != Reference::Removed
                && file.state != FileState::Unsent
        });
        for id in late.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let marked = self.update_file(&id, |it| it.state = FileState::Unsent);
            self.has_lost_data |= marked.is_err();
            self.has_requeued |= marked.is_ok();
        }
    }

    fn right_of_token(&self) -> Option<Right> {
        self.last_login.as_ref()?.right
    }

    fn has_other_grants(&self, file: &LocalFile) -> bool {
        self.setup.profile == Profile::Browser && file.right != self.right_of_token()
    }
}

impl Files {
    /// Stores a file of an open document and waits for its upload. Returns `false` if it cannot be stored.
    pub(super) fn attach(&mut self, host: &mut Host, id: FileId, content: Vec<u8>) -> bool {
        if host.disk.fault(host.now).is_some() {
            return false;
        }
        let file = LocalFile {
            size: content.len() as u64,
            content: Some(content),
            state: FileState::Unsent,
            reference: Reference::Unseen,
            right: host.right_of_token(),
        };
        host.disk.files.insert((host.user, id.clone()), file);
        self.reload(host, &id.document);
        let wait = self.queue.wait(&id.document, Level::Relay);
        self.waits.extend(wait.map(|number| (number, id)));
        true
    }

    /// Returns whether the status of an open document confirms this level for its files.
    pub(crate) fn is_saved(&self, name: &DocumentName, level: Level) -> bool {
        let summary = self.queue.summary(name).unwrap_or_default();
        self.open.contains(name)
            && !self.unread.contains(name)
            && !self.has_lost_data
            && summary.unsent == 0
            && (level == Level::Relay || summary.unreplicated == 0)
    }

    /// Returns whether the files let the app's `synced()` succeed.
    pub(crate) fn is_synced(&self, host: &Host) -> bool {
        self.has_read_outbox
            && !self.has_lost_data
            && self.queue.is_synced(host.notebook().prefix) == Ok(true)
    }

    /// Returns whether a `saved()` of the app is still pending.
    pub(crate) fn is_awaited(&self, name: &DocumentName) -> bool {
        self.waits.values().any(|id| id.document == *name)
    }

    /// Returns the error that tells the app why a file is not uploaded.
    pub(crate) fn refusal(&self, host: &Host, id: &FileId, file: &LocalFile) -> Option<Code> {
        // The queue does not report a refusal of a file that was attached under other grants, because it is expected.
        let is_expected = host.has_other_grants(file) && host.right() != Some(Right::Write);
        let expected = is_expected.then_some("FORBIDDEN");
        expected.or(self.errors.get(id).copied())
    }

    pub(super) fn next_wake(&self, host: &Host) -> Option<u64> {
        let deadline = self.queue.next_deadline().map(|it| host.true_time(it));
        let arrivals = self.messages.iter().map(|(at, _)| *at);
        arrivals.chain(deadline).min()
    }

    /// Sends the relay's response back to the client.
    pub(super) fn respond(&mut self, host: &Host, to: Request, response: Option<FileResponse>) {
        self.post(host, Message::Response(to, response));
    }

    /// Tells the queue what has happened in the shell, and executes its commands. Call it after each event.
    pub(super) fn drive(&mut self, host: &mut Host, shell: &Shell) {
        let is_reachable = shell.can_transfer();
        self.queue.set_reachable(is_reachable);
        let is_new_connection = !replace(&mut self.was_reachable, is_reachable);
        let is_native = host.setup.profile == Profile::Native;
        if take(&mut host.retries_files) || is_native && is_reachable && is_new_connection {
            self.queue.retry_all();
        }
        self.has_lost_data |= take(&mut host.has_lost_data);
        if take(&mut host.has_requeued) || self.has_lost_data && host.disk.fault(host.now).is_none()
        {
            self.read_outbox(host);
        }
        for name in take(&mut host.discarded) {
            self.cancel_uploads(host, &name);
        }
        let mut written = take(&mut host.written);
        for name in host.notebook().notes.clone() {
            let Some(doc) = shell.document(&name) else {
                if self.open.remove(&name) {
                    self.unread.remove(&name);
                    self.queue.close(&name);
                }
                continue;
            };
            if self.open.insert(name.clone()) {
                self.reload(host, &name);
            }
            let written = written.remove(&name).unwrap_or_default();
            if !written.is_empty() || host.files(&name).next().is_some() {
                for (id, size) in self.queue.review(&name, &doc, &written) {
                    self.carry(host, &id, size);
                }
            }
            let level = shell.core().status(&name).and_then(|it| it.saved);
            self.queue
                .set_changes(&name, is_reachable, level == Some(Level::Replicated));
        }
        for (at, message) in take(&mut self.messages) {
            match message {
                // Both shells abort their requests when the sync connection ends.
                Message::Request(request) | Message::Response(request, _) if !is_reachable => {
                    self.finish(host, &request, Err(failure("OFFLINE", Retry::WithBackoff)));
                }
                message if at > host.now => self.messages.push((at, message)),
                Message::Request(request) => host.effects.push(Effect::Request(request)),
                Message::Response(request, response) => self.on_response(host, &request, response),
            }
        }
        while let Some(command) = self.queue.poll(host.time()) {
            self.execute(host, command);
        }
    }

    /// Gives up the files of a discarded document. The queue does not review a document that the app has closed.
    fn cancel_uploads(&mut self, host: &mut Host, name: &DocumentName) {
        let ids: Vec<_> = host.files(name).map(|(id, _)| id.clone()).collect();
        let has_unsent = host
            .files(name)
            .any(|(_, it)| it.state == FileState::Unsent);
        let cancel = |it: &mut LocalFile| {
            (it.reference, it.state) = (Reference::Removed, FileState::Settled);
        };
        if ids.iter().all(|id| host.update_file(id, cancel).is_ok()) {
            self.reload(host, name);
            if has_unsent {
                self.queue.retry_all();
            }
        }
    }

    /// Queues the file of an added reference, with the content that any document has on this device.
    fn carry(&mut self, host: &mut Host, id: &FileId, size: u64) {
        let key = (host.user, id.clone());
        let is_unsent = |it: &LocalFile| it.state == FileState::Unsent;
        if host.disk.files.get(&key).is_some_and(is_unsent) || host.disk.fault(host.now).is_some() {
            return;
        }
        let all = host.notebook().notes.iter().flat_map(|it| host.files(it));
        let content = all
            .filter(|(other, _)| other.sha256 == id.sha256)
            .find_map(|(_, it)| it.content.clone());
        let file = LocalFile {
            content,
            size,
            state: FileState::Unsent,
            reference: Reference::Present,
            right: host.right_of_token(),
        };
        host.disk.files.insert(key, file);
        self.reload(host, &id.document);
    }

    fn execute(&mut self, host: &mut Host, command: Command<Code>) {
        match command {
            Command::Upload(id) => match host.disk.files.get(&(host.user, id.clone())) {
                _ if !host.can_read() => {
                    let attempt = Attempt::Failed(failure("STORAGE_FAILED", Retry::Never));
                    self.queue.attempted(host.time(), &id, attempt);
                }
                Some(file) if file.state == FileState::Unsent => {
                    let body = match file.content {
                        Some(_) => FileRequest::Begin(file.size),
                        None => FileRequest::Copy(file.size),
                    };
                    self.request(host, id, body, false);
                }
                _ => self.queue.attempted(host.time(), &id, Attempt::Done),
            },
            Command::Check(id) => self.request(host, id, FileRequest::Status, true),
            Command::Ended(id, Ending::Done) => {
                self.errors.remove(&id);
                self.reload(host, &id.document);
            }
            Command::Queued(_) | Command::Ended(..) => {}
            Command::Report(id, code) => drop(self.errors.insert(id, code)),
            Command::ReadOutbox => self.read_outbox(host),
            Command::SetState(id, state) => match host.update_file(&id, |it| it.state = state) {
                Ok(()) => self.reload(host, &id.document),
                Err(failure) => self.queue.checked(host.time(), &id, Err(failure)),
            },
            Command::SetReference(id, reference) => {
                let stored = host.update_file(&id, |file| {
                    if replace(&mut file.reference, reference) == Reference::Removed
                        && reference == Reference::Present
                    {
                        file.state = FileState::Unsent;
                    }
                });
                if stored.is_ok() {
                    self.reload(host, &id.document);
                }
            }
            Command::Prefetch(_) => unreachable!("no device keeps attachments"),
            Command::Resolve(number, verdict) => {
                let id = self.waits.remove(&number).expect("the app waits");
                let file = host.disk.files.get(&(host.user, id.clone()));
                if verdict == Verdict::Saved
                    && file.is_none_or(|it| it.reference != Reference::Removed)
                {
                    host.effects.push(Effect::FileSaved(id));
                }
            }
        }
    }

    /// Lists the files of a document again, if it is open.
    fn reload(&mut self, host: &Host, name: &DocumentName) {
        if !self.open.contains(name) {
            return;
        }
        if !host.can_read() {
            self.unread.insert(name.clone());
            return;
        }
        self.unread.remove(name);
        let stored = |(id, file): (&FileId, &LocalFile)| StoredFile {
            sha256: id.sha256.clone(),
            size: file.size,
            state: file.state,
            is_wanted: file.content.is_none(),
            reference: file.reference,
        };
        self.queue
            .set_files(name, host.files(name).map(stored).collect());
    }

    fn read_outbox(&mut self, host: &mut Host) {
        if self.has_lost_data && host.disk.fault(host.now).is_none() {
            self.has_lost_data = false;
            let own = host.disk.files.iter_mut().filter(|((user, _), file)| {
                *user == host.user && file.reference != Reference::Removed
            });
            own.for_each(|(_, file)| file.state = FileState::Unsent);
        }
        self.has_read_outbox = host.can_read();
        if !self.has_read_outbox {
            return;
        }
        let all = host.notebook().notes.iter().flat_map(|it| host.files(it));
        let unsent = all.filter(|(_, file)| file.state == FileState::Unsent);
        let entries = unsent.map(|(id, file)| OutboxEntry {
            file: id.clone(),
            has_other_grants: host.has_other_grants(file),
        });
        self.queue.outbox_read(entries.collect());
        for name in self.open.clone() {
            self.reload(host, &name);
        }
    }

    fn post(&mut self, host: &Host, message: Message) {
        let arrival = host.now + host.rng.within(1..=LATENCY_MAX_MS);
        self.messages.push((arrival, message));
    }

    fn request(&mut self, host: &Host, file: FileId, body: FileRequest, is_check: bool) {
        let request = Request {
            file,
            token: host
                .last_login
                .as_ref()
                .expect("a connection needs a token")
                .token
                .clone(),
            body,
            is_check,
        };
        self.post(host, Message::Request(request));
    }

    fn on_response(&mut self, host: &mut Host, request: &Request, response: Option<FileResponse>) {
        let (id, result) = (request.file.clone(), remote_state(response));
        let is_stored = result
            .as_ref()
            .map(|it| it.is_stored)
            .map_err(|it| it.error);
        let file = host.disk.files.get(&(host.user, id.clone()));
        match (
            &request.body,
            is_stored,
            file.and_then(|it| it.content.clone()),
        ) {
            _ if request.is_check => self.finish(host, request, result),
            (FileRequest::Begin(_), Ok(false), Some(content)) => {
                self.request(host, id, FileRequest::Send(content), false);
            }
            // A user who may only read can still learn that no upload is needed.
            (FileRequest::Begin(_) | FileRequest::Copy(_), Err("FORBIDDEN"), _) => {
                self.request(host, id, FileRequest::Status, false);
            }
            (FileRequest::Status, Ok(false) | Err(_), _) => {
                self.finish(host, request, Err(failure("FORBIDDEN", Retry::Never)));
            }
            _ => self.finish(host, request, result),
        }
    }

    /// Ends an upload or a check.
    fn finish(
        &mut self,
        host: &mut Host,
        request: &Request,
        result: Result<RemoteState, Failure<Code>>,
    ) {
        let (id, now) = (&request.file, host.time());
        if request.is_check {
            return self.queue.checked(now, id, result);
        }
        let stored = result.and_then(|remote| {
            let state = if remote.is_replicated {
                FileState::Settled
            } else {
                FileState::Unreplicated
            };
            host.update_file(id, |it| it.state = state)
        });
        let key = (host.user, id.clone());
        let is_removed = host
            .disk
            .files
            .get(&key)
            .is_some_and(|it| it.reference == Reference::Removed);
        let stored = match stored {
            Err(failure) if is_removed && failure.retry == Retry::Never => {
                host.update_file(id, |it| it.state = FileState::Settled)
            }
            stored => stored,
        };
        if stored.is_ok()
            && host
                .disk
                .files
                .get(&key)
                .is_some_and(|it| it.content.is_none())
        {
            // The relay has copied the file, or the app is warned that nobody has it.
            host.disk.files.remove(&key);
        }
        let attempt = match stored {
            Ok(()) => Attempt::Done,
            Err(failure) if failure.error == "OFFLINE" => Attempt::Interrupted,
            Err(failure) => Attempt::Failed(failure),
        };
        self.queue.attempted(now, id, attempt);
    }
}
