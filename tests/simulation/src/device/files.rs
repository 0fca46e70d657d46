//! Runs the core's attachment transfers on a simulated disk and network, for an app that shows the files of its open documents.
//!
//! Every file fits into one part. A browser's records answer after a delay, and those of the Rust client at once.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::sync::Arc;

use driftwood_client_core::attachments::{
    Content, FileId, FileState, OutboxEntry, Reference, Retry, StoredFile, references,
};
use driftwood_client_core::transfers::{
    self, Answer, Change, Command, Documents as _, Limits, Link, Record, Recorded, Records,
    RemoteStatus, Task, Ticket, TransferError, Transfers, Wait, Work,
};
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_relay::simulation::{FileRequest, FileResponse, sha256};
use driftwood_sync::{DocumentName, Level, Right, encryption};

use super::{Effect, Host, Shell};
use crate::story::{DiskFault, Profile};

/// The longest time that a request or a response travels.
const LATENCY_MAX_MS: u64 = 40;

/// The longest time from a browser's transaction on the records to its answer.
const RECORD_LATENCY_MAX_MS: u64 = 30;

const LIMITS: Limits = Limits {
    max_bytes: 1 << 30,
    part_bytes: 1 << 20,
};

/// An error code.
pub(crate) type Code = Arc<str>;

pub(super) type LateReferences = Vec<(DocumentName, Vec<Arc<str>>)>;

#[derive(Clone)]
pub(super) struct Error(Code, Retry);

impl TransferError for Error {
    fn new(code: &str, _: String, retry: Retry) -> Self {
        Self(code.into(), retry)
    }

    fn code(&self) -> &str {
        &self.0
    }

    fn message(&self) -> String {
        self.0.to_string()
    }

    fn retry(&self) -> Retry {
        self.1
    }
}

type Result<T> = std::result::Result<T, Error>;

/// An attachment on a device's disk.
#[derive(Clone)]
pub(crate) struct LocalFile {
    /// `None` for the file of a copied reference, which the relay is to copy from another document.
    pub(crate) content: Option<Vec<u8>>,
    size: u64,
    pub(crate) state: FileState,
    pub(crate) reference: Reference,
    /// Whether it came from the relay. The device then does not follow its replication.
    pub(crate) is_downloaded: bool,
    /// The token's grant when the file was queued. Only the browser stores this.
    right: Option<Right>,
}

impl LocalFile {
    fn describe(&self, id: &FileId) -> StoredFile {
        StoredFile {
            sha256: id.sha256.clone(),
            size: self.size,
            state: self.state,
            is_wanted: self.content.is_none(),
            reference: self.reference,
        }
    }
}

/// A request on its way to the relay.
pub(crate) struct Request {
    pub(crate) file: FileId,
    pub(crate) token: Vec<u8>,
    pub(crate) body: FileRequest,
    ticket: Ticket,
}

enum Message {
    Request(Request),
    /// `None` stands for a request that did not reach the relay.
    Response(Option<FileResponse>),
}

pub(crate) struct Files {
    transfers: Transfers<Error>,
    /// The answers of the records, with their arrival times and documents.
    answers: Vec<(u64, Option<DocumentName>, Recorded<Error>)>,
    was_reachable: bool,
    /// The version of each stored copy that the transfers have heard of.
    stored: BTreeMap<DocumentName, VersionVector>,
    /// The downloads that are not verified yet.
    partial: BTreeMap<FileId, Vec<u8>>,
    /// The messages in flight, with their arrival times.
    messages: BTreeMap<Ticket, (u64, Message)>,
    /// The file that each of the app's `saved()` calls waits for.
    waits: BTreeMap<u32, FileId>,
    /// The files that the app is downloading.
    pub(crate) downloads: BTreeMap<Ticket, FileId>,
    /// The last error that the app got for each file.
    errors: BTreeMap<FileId, Code>,
    /// The files about which the app has got an error, until the checks take them.
    pub(crate) reported: BTreeSet<FileId>,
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

    /// Returns whether the app's workspace keeps the files of all documents. Half of the workspaces do.
    pub(crate) fn keeps_files(&self) -> bool {
        self.setup.has_workspace && self.setup.has_narrow_window
    }

    pub(super) fn queue_again(&mut self, name: &DocumentName, hashes: &[Arc<str>]) {
        self.late_references.push((name.clone(), hashes.to_vec()));
    }

    fn check_disk(&self, writes: bool) -> Result<()> {
        match self.disk.fault(self.now) {
            Some(fault) if writes || fault == DiskFault::Broken => {
                Err(Error("STORAGE_FAILED".into(), Retry::Never))
            }
            _ => Ok(()),
        }
    }

    fn file(&self, id: &FileId) -> Result<Option<&LocalFile>> {
        self.check_disk(false)?;
        Ok(self.disk.files.get(&(self.user, id.clone())))
    }

    fn put_file(
        &mut self,
        id: &FileId,
        size: u64,
        content: Option<Vec<u8>>,
        reference: Reference,
    ) -> Result<&mut LocalFile> {
        self.check_disk(true)?;
        let (state, right) = (FileState::Unsent, self.right_of_token());
        let file = LocalFile {
            content,
            size,
            state,
            reference,
            is_downloaded: false,
            right,
        };
        let key = (self.user, id.clone());
        self.disk.files.insert(key.clone(), file);
        Ok(self
            .disk
            .files
            .get_mut(&key)
            .expect("it was inserted above"))
    }

    /// Makes the selected files unsent, except for removed ones. Returns whether there were any.
    fn make_unsent(&mut self, is_selected: impl Fn(&FileId) -> bool) -> Result<bool> {
        let (writable, mut has_any) = (self.check_disk(true), false);
        for ((user, id), file) in &mut self.disk.files {
            let is_sent = file.state != FileState::Unsent && file.reference != Reference::Removed;
            if *user == self.user && is_sent && is_selected(id) {
                writable.clone()?;
                (file.state, has_any) = (FileState::Unsent, true);
            }
        }
        Ok(has_any)
    }

    fn stored_copy(&self, name: &DocumentName) -> Option<Doc> {
        Some(self.disk.copy(self.user, name)?.load(ReplicaId::new(0)))
    }

    fn right_of_token(&self) -> Option<Right> {
        self.last_login.as_ref()?.right
    }

    fn has_other_grants(&self, file: &LocalFile) -> bool {
        self.setup.profile == Profile::Browser && file.right != self.right_of_token()
    }
}

impl Records<Error> for Host {
    fn files(&self, name: &DocumentName) -> Result<Vec<StoredFile>> {
        self.check_disk(false)?;
        Ok(self.files(name).map(|(id, it)| it.describe(id)).collect())
    }

    fn outbox(&self, found: &mut Vec<OutboxEntry>) -> Result<()> {
        self.check_disk(false)?;
        let all = self.notebook().notes.iter().flat_map(|it| self.files(it));
        let unsent = all.filter(|(_, file)| file.state == FileState::Unsent);
        found.extend(unsent.map(|(id, file)| OutboxEntry {
            file: id.clone(),
            has_other_grants: self.has_other_grants(file),
        }));
        Ok(())
    }

    fn carry(&mut self, id: &FileId, size: u64) -> Result<()> {
        self.check_disk(true)?;
        if self
            .file(id)?
            .is_some_and(|it| it.state == FileState::Unsent)
        {
            return Ok(());
        }
        let all = self
            .notebook()
            .notes
            .iter()
            .flat_map(|it| Self::files(self, it));
        let mut same = all.filter(|(other, _)| other.sha256 == id.sha256);
        let content = same.find_map(|(_, it)| it.content.clone());
        drop(same);
        self.put_file(id, size, content, Reference::Present)
            .map(drop)
    }

    fn change(&mut self, id: &FileId, change: Change) -> Result<()> {
        self.check_disk(true)?;
        let key = (self.user, id.clone());
        match (change, self.disk.files.get_mut(&key)) {
            (Change::EndWant(_) | Change::State(FileState::Settled), Some(file))
                if file.content.is_none() =>
            {
                self.disk.files.remove(&key);
            }
            (Change::State(state), Some(file)) => file.state = state,
            (Change::Reference(new), Some(file)) => {
                let old = replace(&mut file.reference, new);
                if old == Reference::Removed && new == Reference::Present {
                    file.state = FileState::Unsent;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn abandon_if_removed(&mut self, id: &FileId) -> Result<bool> {
        if self
            .file(id)?
            .is_none_or(|it| it.reference != Reference::Removed)
        {
            return Ok(false);
        }
        self.change(id, Change::State(FileState::Settled))
            .map(|()| true)
    }

    fn requeue(&mut self, name: &DocumentName, hashes: &[Arc<str>]) -> Result<bool> {
        self.make_unsent(|id| id.document == *name && hashes.contains(&id.sha256))
    }

    fn requeue_all(&mut self, skips: &dyn Fn(&DocumentName) -> bool) -> Result<()> {
        self.make_unsent(|id| !skips(&id.document)).map(drop)
    }
}

/// The app's calls.
impl Files {
    pub(super) fn new(host: &Host) -> Self {
        let mut transfers = Transfers::new(host.setup.profile == Profile::Browser);
        transfers.rescan();
        Self {
            transfers,
            answers: Vec::new(),
            was_reachable: false,
            stored: BTreeMap::new(),
            partial: BTreeMap::new(),
            messages: BTreeMap::new(),
            waits: BTreeMap::new(),
            downloads: BTreeMap::new(),
            errors: BTreeMap::new(),
            reported: BTreeSet::new(),
        }
    }

    /// Stores a file of an open document and waits for its upload. Returns `false` if it cannot be stored.
    pub(super) fn attach(&mut self, host: &mut Host, id: FileId, content: Vec<u8>) -> bool {
        if host
            .put_file(&id, content.len() as u64, Some(content), Reference::Unseen)
            .is_err()
        {
            return false;
        }
        self.transfers.reload(&id.document);
        self.await_records(host, &id.document);
        if let Ok(Some(number)) = self.transfers.wait(&id.document, Level::Relay) {
            self.waits.insert(number, id);
        }
        true
    }

    /// Answers the requests about a document without delay, because a call of the app waits for them.
    pub(super) fn await_records(&mut self, host: &mut Host, name: &DocumentName) {
        for (_, _, answer) in self
            .answers
            .extract_if(.., |it| it.1.as_ref() == Some(name))
        {
            self.transfers.recorded(Some(name), answer);
        }
        self.transfers.record_document(host, name);
    }

    /// Starts to download the files that a document refers to.
    pub(crate) fn download(&mut self, name: &DocumentName, doc: &Doc) {
        for (sha256, size) in references(doc) {
            let id = FileId {
                document: name.clone(),
                sha256,
            };
            let task = Task::Download(id.clone(), size, Wait::Forever);
            self.downloads.insert(self.transfers.start(task), id);
        }
    }

    /// Returns whether the status of an open document confirms this level for its files.
    pub(crate) fn is_saved(&self, name: &DocumentName, level: Level) -> bool {
        self.transfers.is_open(name) && self.transfers.status(name).saved >= Some(level)
    }

    /// Returns whether the files let the app's `synced()` succeed.
    pub(crate) fn is_synced(&self, host: &Host) -> bool {
        let selects = |name: &str| name.starts_with(host.notebook().prefix);
        matches!(self.transfers.is_synced(&selects), Ok(true))
    }

    /// Returns whether a failing disk has kept the client from recording that files are unsent.
    pub(crate) fn has_unwritten_records(&self) -> bool {
        self.transfers.has_unwritten_records()
    }

    /// Returns whether a `saved()` of the app is still pending.
    pub(crate) fn is_awaited(&self, name: &DocumentName) -> bool {
        self.waits.values().any(|id| id.document == *name)
    }

    /// Returns the error that tells the app why a file is not uploaded.
    pub(crate) fn refusal(&self, host: &Host, id: &FileId, file: &LocalFile) -> Option<Code> {
        // The queue does not report a refusal of a file that was attached under other grants, because it is expected.
        let is_expected = host.has_other_grants(file) && host.right() != Some(Right::Write);
        let expected = is_expected.then(|| "FORBIDDEN".into());
        expected.or(self.errors.get(id).cloned())
    }
}

/// The shell.
impl Files {
    pub(super) fn next_wake(&self, host: &Host) -> Option<u64> {
        let deadline = self.transfers.next_deadline().map(|it| host.true_time(it));
        let arrivals = self.messages.values().map(|(at, _)| *at);
        let answers = self.answers.iter().map(|it| it.0);
        arrivals.chain(answers).chain(deadline).min()
    }

    /// Sends the relay's response back to the client.
    pub(super) fn respond(&mut self, host: &Host, to: &Request, response: Option<FileResponse>) {
        self.post(host, to.ticket, Message::Response(response));
    }

    /// Tells the transfers what has happened in the shell, and executes their commands. Call it after each event.
    pub(super) fn drive(&mut self, host: &mut Host, shell: &Shell) {
        let (transfers, is_reachable) = (&mut self.transfers, shell.can_transfer());
        if replace(&mut self.was_reachable, is_reachable) != is_reachable || self.stored.is_empty()
        {
            transfers.set_link(if is_reachable {
                Link::Online
            } else {
                Link::Offline
            });
            host.retries_files |= is_reachable;
        }
        if take(&mut host.retries_files) {
            transfers.retry_all();
        }
        if take(&mut host.has_lost_data) {
            for name in host.notebook().notes.clone() {
                if let Some(doc) = host.stored_copy(&name) {
                    // After a failure of the disk, the files are offered.
                    let _ = Transfers::withhold_erased(host, &name, &doc);
                }
            }
            transfers.relay_lost_data();
        }
        for (name, hashes) in take(&mut host.late_references) {
            transfers.queue_again(&name, hashes);
        }
        // A browser tries again with its next upload round.
        if transfers.has_unwritten_records() && host.setup.profile == Profile::Native {
            transfers.rescan();
        }
        for name in host.notebook().notes.clone() {
            self.follow(host, &name, shell.document(&name).as_deref());
        }
        loop {
            self.transfers
                .advance(host.time(), &*shell.core(), &|_| true);
            let has_recorded = self.record(host, shell);
            while let Some(command) = self.transfers.poll() {
                self.execute(host, command);
            }
            self.deliver(host);
            if !has_recorded
                && self
                    .transfers
                    .next_deadline()
                    .is_none_or(|due| due > host.time())
            {
                break;
            }
        }

        self.errors.retain(|id, _| {
            let file = host.disk.files.get(&(host.user, id.clone()));
            file.is_some_and(|it| it.state == FileState::Unsent)
        });
    }

    /// Performs the requests for records, and passes on the answers that have arrived. Returns whether there were any.
    fn record(&mut self, host: &mut Host, shell: &Shell) -> bool {
        for record in self.transfers.take_records() {
            let answer = host.answer(&record, &|name| shell.core().is_purged(name));
            let latency = match host.setup.profile {
                // Drawing from the device's generator would change the stories without files too.
                Profile::Browser => {
                    1 + (host.now + 7 * self.answers.len() as u64) % RECORD_LATENCY_MAX_MS
                }
                Profile::Native => 0,
            };
            self.answers.push((
                host.now + latency,
                Record::document(&record).cloned(),
                answer,
            ));
        }
        let count = self.answers.len();
        for (_, document, answer) in self.answers.extract_if(.., |it| it.0 <= host.now) {
            self.transfers.recorded(document.as_ref(), answer);
        }
        self.answers.len() < count
    }

    /// Reports the changes of a document and its stored copy. `open` is its content while the app has it open.
    fn follow(&mut self, host: &mut Host, name: &DocumentName, open: Option<&Doc>) {
        let written = host.written.remove(name).unwrap_or_default();
        if let Some(doc) = open {
            if !self.transfers.is_open(name) {
                self.transfers.open(name);
                self.await_records(host, name);
            }
            *self.transfers.written(name) = written;
            let is_encrypted = encryption::is_reserved(name.as_str());
            self.transfers.review(name, doc, is_encrypted);
        } else if self.transfers.is_open(name) {
            self.transfers.close(name);
        }
        let known = self.stored.entry(name.clone()).or_default();
        let copy = host
            .disk
            .copy(host.user, name)
            .filter(|it| it.version != *known);
        if let Some(copy) = copy.filter(|_| host.disk.is_idle()) {
            known.clone_from(&copy.version);
            if self.transfers.needs_stored_review(name) {
                let doc = copy.load(ReplicaId::new(0));
                self.transfers.review_stored(name, Content::of(&doc));
            }
            if host.keeps_files() {
                self.transfers.prefetch(name.clone());
            }
        }
    }

    fn execute(&mut self, host: &mut Host, command: Command<Error>) {
        match command {
            Command::Request(ticket, request, _) => self.request(host, ticket, request),
            Command::Work(ticket, work) => {
                let result = self.perform(host, &work);
                self.transfers.complete(ticket, result);
            }
            Command::Abort(ticket) => drop(self.messages.remove(&ticket)),
            Command::ReadReferences(name) => {
                let found = host.stored_copy(&name).as_ref().map(references);
                let found = host.check_disk(false).map(|()| found.unwrap_or_default());
                self.transfers.references_read(&name, found);
            }
            Command::Finished(task, _) => drop(self.downloads.remove(&task)),
            Command::Resolve(number, result) => {
                let id = self.waits.remove(&number).expect("the app waits");
                let file = host.disk.files.get(&(host.user, id.clone()));
                if result.is_ok() && file.is_none_or(|it| it.reference != Reference::Removed) {
                    host.effects.push(Effect::FileSaved(id));
                }
            }
            Command::Report(id, Error(code, _)) | Command::Warn(id, Error(code, _)) => {
                self.reported.insert(id.clone());
                self.errors.insert(id, code);
            }
            Command::Progressed(..)
            | Command::Changed(_)
            | Command::Unreadable(..)
            | Command::Release(_)
            | Command::Ended(..) => {}
        }
    }

    fn perform(&mut self, host: &mut Host, work: &Work) -> Result<Answer> {
        let complete = |id| Ok(host.file(id)?.filter(|it| it.content.is_some()));
        Ok(match work {
            Work::Claim(id) => Answer::File(host.file(id)?.map(|it| it.describe(id))),
            Work::WasWanted(_) => Answer::Flag(false),
            Work::Describe(id) => Answer::File(complete(id)?.map(|it| it.describe(id))),
            Work::Verify(id) => {
                let content = complete(id)?.and_then(|it| it.content.as_ref());
                Answer::Flag(content.is_some_and(|it| sha256(it) == *id.sha256))
            }
            Work::Read { file, .. } => {
                let unsent = complete(file)?.filter(|it| it.state == FileState::Unsent);
                Answer::Part(unsent.and_then(|it| it.content.clone()))
            }
            Work::Received { file, .. } => {
                let length = self.partial.get(file).map_or(0, Vec::len) as u64;
                Answer::Length(complete(file)?.is_none().then_some(length))
            }
            Work::Append { file, part, .. } => {
                self.partial.insert(file.clone(), part.clone());
                Answer::Done
            }
            Work::Complete { file, size } => {
                let (content, is_new) = (self.partial.remove(file), complete(file)?.is_none());
                if content.is_some() && is_new {
                    let reference = host
                        .file(file)?
                        .map_or(Reference::Unseen, |it| it.reference);
                    let stored = host.put_file(file, *size, content, reference)?;
                    (stored.state, stored.is_downloaded) = (FileState::Settled, true);
                }
                Answer::Flag(true)
            }
            _ => unreachable!("no file is damaged or evicted: {work:?}"),
        })
    }

    fn request(&mut self, host: &Host, ticket: Ticket, request: transfers::Request) {
        use transfers::Request::{Begin, Limits, List, Receive, Send, Status};

        let (file, body) = match request {
            Limits => return self.transfers.complete(ticket, Ok(Answer::Limits(LIMITS))),
            List(_) => unreachable!("the app neither evicts nor prefetches"),
            Begin { file, size, copies } if copies => (file, FileRequest::Copy(size)),
            Begin { file, size, .. } => (file, FileRequest::Begin(size)),
            Send { file, part, .. } => (file, FileRequest::Send(part)),
            Receive { file, .. } => (file, FileRequest::Receive),
            Status { file, .. } => (file, FileRequest::Status),
        };
        let login = host.last_login.as_ref();
        let token = login.expect("a connection needs a token").token.clone();
        self.post(
            host,
            ticket,
            Message::Request(Request {
                file,
                token,
                body,
                ticket,
            }),
        );
    }

    fn post(&mut self, host: &Host, ticket: Ticket, message: Message) {
        let arrival = host.now + host.rng.within(1..=LATENCY_MAX_MS);
        self.messages.insert(ticket, (arrival, message));
    }

    fn deliver(&mut self, host: &mut Host) {
        for (ticket, (at, message)) in take(&mut self.messages) {
            match message {
                message if at > host.now => drop(self.messages.insert(ticket, (at, message))),
                Message::Request(request) => host.effects.push(Effect::Request(request)),
                Message::Response(response) => {
                    let lost = Error("TRANSFER_FAILED".into(), Retry::WithBackoff);
                    self.transfers
                        .complete(ticket, response.map(answer).ok_or(lost));
                }
            }
        }
    }
}

fn answer(response: FileResponse) -> Answer {
    let status = |is_stored, is_replicated| {
        Answer::Status(RemoteStatus {
            is_stored,
            is_replicated,
            offset: 0,
        })
    };
    match response {
        FileResponse::Missing => status(false, false),
        FileResponse::Stored { is_replicated } => status(true, is_replicated),
        FileResponse::Content(content) => Answer::Range(content, true),
        FileResponse::Refused(status, code) => Answer::Refused {
            status,
            retry_after_s: 0,
            code: Some(code.into()),
            message: String::new(),
        },
    }
}
