//! Runs the core's attachment transfers on the data folder and on Tokio, and connects them to the app.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::mem::take;
use std::sync::Arc;

use driftwood_client_core::Core;
use driftwood_client_core::attachments::{Content, Ending, References};
use driftwood_client_core::transfers::{self, Answer, Command, Link, Records, Request, Ticket};
use driftwood_crdt::Doc;
use driftwood_net::clock::now;
use driftwood_net::tls::Trust;
use driftwood_sync::{DocumentName, Level};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;

use super::uplink::Uplink;
use crate::attachment::TransferProgress;
use crate::error::{Error, Result};
use crate::event::{Event, Subscribers};
use crate::status::{Connection, DocumentStatus};
use crate::storage::Storage;
use crate::storage::attachments::AttachmentStore;
use crate::transfer::{Message, Relay, Route, Transfers, Update};

type Reply = oneshot::Sender<Result<()>>;

pub(crate) struct Attachments {
    pub(crate) transfers: Transfers,
    pub(super) machine: transfers::Transfers<Error>,
    route: watch::Sender<Route>,
    trust: Option<Trust>,
    messages: mpsc::UnboundedReceiver<Message>,
    running: BTreeMap<Ticket, AbortHandle>,
    tasks: BTreeMap<Ticket, mpsc::UnboundedSender<Update>>,
    waits: BTreeMap<u32, Reply>,
    /// The documents whose references the engine must pass to [`Self::start_prefetch`].
    pub(super) prefetches: Vec<DocumentName>,
    /// What the app learns at the end of the turn, once the status is current.
    replies: Vec<(Reply, Result<()>)>,
    events: Vec<Event>,
    /// The open documents whose status must be published.
    pub(super) touched: BTreeSet<DocumentName>,
}

impl Attachments {
    pub(super) fn new(storage: &Storage, trust: Option<Trust>) -> Self {
        let store = Arc::new(AttachmentStore::new(storage));
        let mut machine = transfers::Transfers::new(false);
        machine.rescan();
        // The first turn reports a store that cannot be read.
        let _ = store.remove_abandoned();
        store.has_changed();
        let (route, (engine, messages)) = (watch::Sender::default(), mpsc::unbounded_channel());
        Self {
            transfers: Transfers {
                store,
                route: route.subscribe(),
                engine,
            },
            machine,
            route,
            trust,
            messages,
            running: BTreeMap::new(),
            tasks: BTreeMap::new(),
            waits: BTreeMap::new(),
            prefetches: Vec::new(),
            replies: Vec::new(),
            events: Vec::new(),
            touched: BTreeSet::new(),
        }
    }

    pub(super) fn open(&mut self, name: &DocumentName) {
        self.machine.open(name);
        self.record(name);
    }

    pub(super) fn close(&mut self, name: &DocumentName) {
        self.machine.close(name);
    }

    pub(crate) fn reload(&mut self, name: &DocumentName) {
        self.machine.reload(name);
        self.record(name);
    }

    /// The folder answers at once, so that a reference is never stored before its file is queued.
    fn record(&mut self, name: &DocumentName) {
        self.machine
            .record_document(&mut self.transfers.store, name);
    }

    pub(super) fn note_local(&mut self, name: &DocumentName, delta: &[u8]) {
        self.machine.written(name).note(delta);
    }

    pub(super) fn to_review(&self) -> Vec<DocumentName> {
        self.machine.to_review()
    }

    pub(super) fn review(&mut self, name: &DocumentName, doc: &Doc) {
        let is_encrypted = self.transfers.store.coverage.is_encrypted(name);
        self.machine.review(name, doc, is_encrypted);
        self.record(name);
    }

    pub(super) fn review_stored(&mut self, name: &DocumentName, doc: &Doc) {
        self.machine.review_stored(name, Content::of(doc));
        self.record(name);
    }

    pub(crate) fn retry_prefetches(&mut self) {
        self.machine.retry_prefetches();
    }

    pub(super) fn start_prefetch(&mut self, name: &DocumentName, references: Result<References>) {
        self.machine.references_read(name, references);
    }

    pub(super) fn has_files(&self, name: &DocumentName) -> bool {
        Records::files(&self.transfers.store, name).is_ok_and(|files| !files.is_empty())
    }

    pub(super) fn withhold_erased(&mut self, name: &DocumentName, doc: &Doc) -> Result<()> {
        transfers::Transfers::withhold_erased(&mut self.transfers.store, name, doc)
    }

    pub(super) fn relay_lost_data(&mut self, core: &Core<Error>) {
        self.machine.relay_lost_data();
        self.machine.record_all(&mut self.transfers.store, core);
    }

    pub(super) fn queue_again(&mut self, name: &DocumentName, hashes: &[Arc<str>]) {
        self.machine.queue_again(name, hashes.to_vec());
        self.record(name);
    }

    pub(crate) fn rescan(&mut self) {
        self.machine.rescan();
    }

    pub(super) fn retry_all(&mut self) {
        self.machine.retry_all();
    }

    /// Checks for the writes of other processes, and repeats failed writes.
    pub(super) fn tick(&mut self) {
        if self.transfers.store.has_changed() || self.machine.has_unwritten_records() {
            self.rescan();
        }
    }

    /// Waits for the next message, or for the machine's deadline. This method is cancel safe.
    pub(super) async fn step(&mut self) {
        let deadline = self.machine.next_deadline();
        let due = async {
            match deadline {
                Some(deadline) => tokio::time::sleep(deadline - now()).await,
                None => std::future::pending().await,
            }
        };
        let mut messages = Vec::new();
        tokio::select! {
            _ = self.messages.recv_many(&mut messages, usize::MAX) => {}
            () = due => {}
        }
        for message in messages {
            match message {
                Message::Start(task, updates) => {
                    let ticket = self.machine.start(task);
                    self.tasks.insert(ticket, updates);
                }
                Message::Complete(ticket, result) => {
                    self.running.remove(&ticket);
                    self.machine.complete(ticket, result);
                }
            }
        }
    }

    /// Starts to wait for the files of an open document that are below `level`, if there are any.
    pub(crate) fn wait(
        &mut self,
        name: &DocumentName,
        level: Level,
    ) -> Result<Option<oneshot::Receiver<Result<()>>>> {
        let number = self.machine.wait(name, level)?;
        Ok(number.map(|number| {
            let (reply, result) = oneshot::channel();
            self.waits.insert(number, reply);
            result
        }))
    }

    pub(super) fn is_synced(&self, selects: &dyn Fn(&str) -> bool) -> Result<bool> {
        self.machine.is_synced(selects)
    }

    /// Adds a document's files to the status of its changes.
    pub(super) fn amend(&self, name: &DocumentName, status: &mut DocumentStatus) {
        let files = self.machine.status(name);
        status.saved = status.saved.min(files.saved);
        status.unsent += files.unsent;
        status.upload = files
            .upload
            .map(|(transferred, total)| TransferProgress { transferred, total });
        status.error = status.error.take().or(files.refusal);
    }

    /// Returns the documents under a prefix that have unsent files.
    pub(super) fn unsent<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a DocumentName> {
        let all = self.machine.unsent();
        all.filter(move |it| it.as_str().starts_with(prefix))
    }

    /// Passes on the state of the sync connection.
    pub(super) fn follow(&mut self, uplink: &Uplink, token: Option<&Vec<u8>>) {
        self.route.send_if_modified(|route| {
            let has_moved = route.relay.as_ref().map(|it| &it.url) != uplink.url.as_ref();
            if !has_moved && route.connection == uplink.state && route.token.as_ref() == token {
                return false;
            }
            if has_moved {
                let url = uplink.url.as_ref();
                route.relay = url
                    .and_then(|it| Relay::new(it, self.trust.clone()))
                    .map(Arc::new);
                self.machine.set_link(Link::Absent);
            }
            (route.connection, route.token) = (uplink.state.clone(), token.cloned());
            self.machine.set_link(match route.connection {
                Connection::Local => Link::Absent,
                Connection::Connecting => Link::Connecting,
                Connection::Online(_) => Link::Online,
                Connection::Offline { .. } => Link::Offline,
                Connection::Refused(error) => Link::Refused(Error::Protocol(error)),
            });
            if route.is_online() {
                self.machine.retry_all();
            }
            true
        });
    }

    /// Executes the machine's commands. `syncs` selects the closed documents whose files are uploaded.
    pub(super) fn advance(
        &mut self,
        core: &Core<Error>,
        uplink: &Uplink,
        syncs: impl Fn(&DocumentName) -> bool,
    ) {
        let machine = &mut self.machine;
        self.tasks.retain(|ticket, updates| {
            let is_abandoned = updates.is_closed();
            if is_abandoned {
                machine.cancel(*ticket);
            }
            !is_abandoned
        });
        machine.advance_with(now(), &mut self.transfers.store, core, &syncs);
        while let Some(command) = self.machine.poll() {
            self.execute(command);
        }
        for (number, reply) in take(&mut self.waits) {
            match uplink.check() {
                Ok(()) if !reply.is_closed() => drop(self.waits.insert(number, reply)),
                result => {
                    self.machine.cancel_wait(number);
                    self.replies.push((reply, result));
                }
            }
        }
    }

    pub(super) fn publish(&mut self, subscribers: &mut Subscribers<Event>) {
        for event in self.events.drain(..) {
            subscribers.send(&event);
        }
        for (reply, result) in self.replies.drain(..) {
            let _ = reply.send(result);
        }
    }

    fn execute(&mut self, command: Command<Error>) {
        match command {
            Command::Request(ticket, request, timeout) => {
                let route = self.route.borrow().clone();
                let transfers = self.transfers.clone();
                self.spawn(ticket, async move {
                    if let Request::Begin { file, copies, .. } = &request {
                        transfers.store.coverage.check_document(&file.document)?;
                        if !copies && transfers.store.coverage.is_encrypted(&file.document) {
                            let file = file.clone();
                            transfers
                                .with_store(move |store| store.check_sealed(&file))
                                .await?;
                        }
                    }
                    route.perform(request, timeout).await
                });
            }
            Command::Work(ticket, work) => {
                let transfers = self.transfers.clone();
                self.spawn(ticket, async move {
                    transfers.with_store(|store| store.perform(work)).await
                });
            }
            Command::Abort(ticket) => self
                .running
                .remove(&ticket)
                .iter()
                .for_each(AbortHandle::abort),
            Command::ReadReferences(name) => self.prefetches.push(name),
            Command::Progressed(task, received) => self.update(task, Update::Progressed(received)),
            Command::Finished(task, result) => {
                self.update(task, Update::Finished(result));
                self.tasks.remove(&task);
            }
            Command::Resolve(number, result) => {
                let reply = self.waits.remove(&number);
                self.replies.extend(reply.map(|reply| (reply, result)));
            }
            Command::Changed(name) => self.touched.extend([name]),
            Command::Ended(file, Ending::Done) if !self.machine.is_open(&file.document) => {
                self.events.push(Event::Status(file.document));
            }
            // Processes that share a folder may upload a file twice.
            Command::Ended(..) | Command::Release(_) => {}
            Command::Report(file, error) | Command::Warn(file, error) => {
                let document = Some(file.document);
                self.events.push(Event::Error { document, error });
            }
            Command::Unreadable(document, error) => {
                self.events.push(Event::Error { document, error });
            }
        }
    }

    fn update(&self, task: Ticket, update: Update) {
        if let Some(updates) = self.tasks.get(&task) {
            let _ = updates.send(update);
        }
    }

    fn spawn(
        &mut self,
        ticket: Ticket,
        work: impl Future<Output = Result<Answer>> + Send + 'static,
    ) {
        let engine = self.transfers.engine.clone();
        // The receiver is gone once the repo is closed.
        let task =
            tokio::spawn(async move { drop(engine.send(Message::Complete(ticket, work.await))) });
        self.running.insert(ticket, task.abort_handle());
    }
}
