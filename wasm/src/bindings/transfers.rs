//! The client core's attachment transfers. `ts/attachments/` executes their commands, whose shapes are in `ts/core.d.ts`.

#![allow(
    clippy::cast_sign_loss,
    reason = "times, sizes and tickets are not negative"
)]

mod messages;

use std::mem::discriminant;
use std::rc::Weak;

use driftwood_client_core::attachments::Written;
use driftwood_client_core::driver::State;
use driftwood_client_core::transfers::{Link, Task, Ticket, Transfers, Wait};
use driftwood_sync::{DocumentName, Level, Time};
use js_sys::Array;
use wasm_bindgen::prelude::*;

use self::messages::{Error, number};
use crate::bindings::attachments::pair;
use crate::bindings::client::{RawClient, request_state};
use crate::bindings::document::RawDocument;
use crate::bindings::workspace::RawWorkspace;
use crate::platform::convert::serialize;
use crate::platform::host::member;
use crate::runtime::client::Client;

#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct FileStatus {
    is_on_relay: bool,
    is_replicated: bool,
    unsent: f64,
    sent: f64,
    total: f64,
    is_recording: bool,
    is_uploading: bool,
}

/// See [`Transfers`]. Call [`Self::advance`] after each other method that changes it.
#[wasm_bindgen]
pub struct RawTransfers {
    machine: Transfers<Error>,
    client: Weak<Client>,
    link: Link<Error>,
    user: Option<String>,
}

#[wasm_bindgen]
impl RawTransfers {
    /// Creates the transfers of a client.
    #[wasm_bindgen(constructor)]
    pub fn new(client: &RawClient) -> Self {
        Self {
            machine: Transfers::new(true),
            client: client.weak(),
            link: Link::Absent,
            user: None,
        }
    }

    /// Returns the commands and the requests for records that are due, the next deadline or -1, and [`Transfers::is_busy`].
    pub fn advance(&mut self, now_ms: f64) -> Array {
        self.follow_link();
        let commands = Array::new();
        if let Some(client) = self.client.upgrade() {
            self.machine
                .advance(Time::from_millis(now_ms as u64), &*client.core(), &|_| true);
        }
        while let Some(command) = self.machine.poll() {
            commands.push(&messages::command(&command));
        }
        for record in &self.machine.take_records() {
            commands.push(&messages::record(record));
        }
        let deadline = self
            .machine
            .next_deadline()
            .filter(|_| self.client.strong_count() > 0);
        let deadline = deadline.map_or(-1.0, |it| it.as_millis() as f64);
        Array::of3(&commands, &deadline.into(), &self.machine.is_busy().into())
    }

    /// Answers a request or a piece of work.
    pub fn complete(&mut self, ticket: f64, answer: &Array) {
        self.machine
            .complete(Ticket(ticket as u64), messages::answer(answer));
    }

    /// Answers a request for the records of a document, or with an empty name for those of all.
    pub fn recorded(&mut self, document: &str, answer: &Array) {
        let document = DocumentName::new(document).ok();
        self.machine
            .recorded(document.as_ref(), messages::recorded(answer));
    }

    /// Reports an event that concerns all documents.
    #[wasm_bindgen(js_name = reportToAll)]
    pub fn report_to_all(&mut self, event: &str) {
        match event {
            "retry" => self.machine.retry_all(),
            "retryPrefetches" => self.machine.retry_prefetches(),
            "rescan" => self.machine.rescan(),
            "observe" => self.machine.observe(),
            _ => self.machine.relay_lost_data(),
        }
    }

    /// Reports an event of one document. `data` is the hashes of late references, or the answer to a request for references.
    pub fn report(&mut self, event: &str, document: &str, data: &Array) {
        let (machine, Ok(name)) = (&mut self.machine, DocumentName::new(document)) else {
            return;
        };
        match event {
            "open" => machine.open(&name),
            "close" => machine.close(&name),
            "reload" => machine.reload(&name),
            "prefetch" => machine.prefetch(name),
            "endPrefetch" => machine.cancel_prefetch(&name),
            "late" => {
                machine.queue_again(&name, data.iter().map(|it| messages::text(&it)).collect());
            }
            _ => machine.references_read(&name, messages::references(data)),
        }
    }

    /// See [`Transfers::review`]. Returns pairs of a hash and a size.
    pub fn review(&mut self, document: &RawDocument) -> Array {
        let (document, added) = (&document.0, Array::new());
        let written = document.written.replace(Some(Written::default()));
        *self.machine.written(&document.name) = written.unwrap_or_default();
        let doc = document.doc.borrow();
        for (sha256, size) in self
            .machine
            .review(&document.name, &doc, document.is_encrypted())
        {
            added.push(&pair(&sha256, size));
        }
        added
    }

    /// Starts a task, and returns its ticket.
    ///
    /// # Errors
    /// If the document's name is invalid.
    pub fn start(&mut self, task: &JsValue) -> Result<f64, JsValue> {
        let field = |name| member(task, name);
        let (kind, size) = (messages::text(&field("kind")), number(&field("size")));
        let wait = if field("wait").is_truthy() {
            Wait::Forever
        } else {
            Wait::Never
        };
        let file = || messages::file(task).ok_or(JsValue::UNDEFINED);
        let task = match &*kind {
            "download" => Task::Download(file()?, size, wait),
            "fetch" => Task::Fetch(file()?, size, wait),
            "list" => Task::List(file()?.document, wait),
            "evict" => Task::Evict(file()?.document, messages::stored_files(&field("files"))),
            _ => Task::SizeLimit(Some(size)),
        };
        Ok(self.machine.start(task).0 as f64)
    }

    /// See [`Transfers::cancel`].
    pub fn cancel(&mut self, ticket: f64) {
        self.machine.cancel(Ticket(ticket as u64));
    }

    /// See [`Transfers::wait`]. The level is 0 for this device, 1 for a relay, or 2 for two. A failure is returned too.
    pub fn wait(&mut self, document: &str, level: usize) -> JsValue {
        let Ok(name) = DocumentName::new(document) else {
            return JsValue::UNDEFINED;
        };
        let level = [Level::Local, Level::Relay, Level::Replicated][level];
        if level != Level::Local {
            self.follow_link();
        }
        (self.machine.wait(&name, level)).map_or_else(|it| it.to_js(), JsValue::from)
    }

    /// Returns how far a document's files are saved, and whether its records or its uploads are in progress.
    pub fn status(&self, document: &str) -> JsValue {
        let Ok(name) = DocumentName::new(document) else {
            return JsValue::UNDEFINED;
        };
        let status = self.machine.status(&name);
        let (sent, total) = status.upload.unwrap_or_default();
        serialize(&FileStatus {
            is_on_relay: status.saved >= Some(Level::Relay),
            is_replicated: status.saved == Some(Level::Replicated),
            unsent: status.unsent as f64,
            sent: sent as f64,
            total: total as f64,
            is_recording: self.machine.is_recording(&name),
            is_uploading: self.machine.is_uploading(&name),
        })
    }

    /// See [`Transfers::prefetching`].
    pub fn prefetching(&self) -> Array {
        self.machine
            .prefetching()
            .map(|it| JsValue::from(it.as_str()))
            .collect()
    }

    /// See [`Transfers::is_scanning`].
    #[wasm_bindgen(js_name = isScanning)]
    pub fn is_scanning(&self) -> bool {
        self.machine.is_scanning()
    }

    /// Returns the documents of a workspace that have unsent files, the result of [`Transfers::is_synced`], and the refusals of files.
    pub fn outcome(&self, workspace: &RawWorkspace) -> Array {
        let (unsent, refusals, mut previous) = (Array::new(), Array::new(), None);
        for document in self.machine.unsent() {
            if workspace.covers(document.as_str()) && previous.replace(document) != Some(document) {
                let name = document.as_str().into();
                unsent.push(&name);
                if let Some(error) = self.machine.status(document).refusal {
                    refusals.push(&Array::of2(&name, &error.to_js()));
                }
            }
        }
        let is_synced = self.machine.is_synced(&|name| workspace.covers(name));
        Array::of3(
            &unsent,
            &is_synced.map_or_else(|it| it.to_js(), JsValue::from),
            &refusals,
        )
    }
}

impl RawTransfers {
    /// A client without open documents never gets beyond connecting, because its relay has nothing to answer. It can make requests all the same.
    fn follow_link(&mut self) {
        let client = self.client.upgrade().filter(|it| !it.has_ended());
        let link = match client
            .as_deref()
            .map(|it| (request_state(it), it.refusal()))
        {
            Some((State::Local, _)) => Link::Absent,
            Some((State::Connecting | State::Online, _)) => Link::Online,
            Some((State::Refused, Some(refusal))) => Link::Refused(refusal.into()),
            _ => Link::Offline,
        };
        let setup = client.map(|it| it.setup());
        let user = setup.as_ref().and_then(|it| it.user());
        if user != self.user.as_deref() {
            // This ends the requests of the previous user, even if the connection has been replaced at once.
            self.machine.set_link(Link::Offline);
            (self.link, self.user) = (Link::Offline, user.map(Into::into));
        }
        if discriminant(&link) != discriminant(&self.link) {
            self.machine.set_link(link.clone());
            self.link = link;
        }
    }
}
