//! The attachment queue of the client core. `ts/attachments/` executes its commands.
//!
//! A retry rule travels as a number: -1 for none, 0 for backoff, or the milliseconds that the relay has asked for.

#![allow(clippy::cast_sign_loss, reason = "times and sizes are not negative")]

use std::sync::Arc;
use std::time::Duration;

use driftwood_client_core::attachments::{
    Attempt, Command, Failure, FileId, FileState, OutboxEntry, POLL_PAUSE, Queue, Reference,
    RemoteState, Retry, StoredFile, Verdict, Written, keyed_references, references,
};
use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::Doc;
use driftwood_sync::{DocumentName, Level, Time};
use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::document::{RawDocument, document_name};
use crate::bindings::workspace::RawWorkspace;
use crate::platform::host::{self, member};

/// Returns the retry rule for an HTTP error status.
#[wasm_bindgen(js_name = retryRuleOf)]
pub fn retry_rule_of(status: u16, retry_after_s: f64) -> f64 {
    match Retry::of_response(status, retry_after_s as u32) {
        Retry::Never => -1.0,
        Retry::WithBackoff => 0.0,
        Retry::After(pause) => millis(pause),
    }
}

/// Returns the milliseconds before the next attempt, or -1 to give up.
#[wasm_bindgen(js_name = retryDelay)]
pub fn retry_delay(rule: f64, failures: u32) -> f64 {
    retry(rule).delay(failures).map_or(-1.0, millis)
}

/// Returns the milliseconds between two polls for a file.
#[wasm_bindgen(js_name = pollPause)]
pub fn poll_pause() -> f64 {
    millis(POLL_PAUSE)
}

/// See [`Queue`], and `ts/core.d.ts` for the shapes of the arrays.
#[wasm_bindgen]
#[derive(Default)]
pub struct RawQueue(Queue<JsValue>);

#[wasm_bindgen]
impl RawQueue {
    /// Creates an empty queue.
    #[wasm_bindgen(constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns all commands that are due.
    pub fn poll(&mut self, now_ms: f64) -> Array {
        let commands = Array::new();
        while let Some(command) = self.0.poll(time(now_ms)) {
            let none = JsValue::UNDEFINED;
            let of_document = |document| FileId {
                document,
                sha256: "".into(),
            };
            let (kind, file, number, error) = match command {
                Command::Queued(file) => ("queued", Some(file), 0, none),
                Command::Upload(file) => ("upload", Some(file), 0, none),
                Command::Ended(file, ending) => ("ended", Some(file), ending as u32, none),
                Command::Report(file, error) => ("report", Some(file), 0, error),
                Command::ReadOutbox => ("readOutbox", None, 0, none),
                Command::Check(file) => ("check", Some(file), 0, none),
                Command::SetState(file, state) => ("setState", Some(file), state as u32, none),
                Command::SetReference(file, it) => ("setReference", Some(file), it as u32, none),
                Command::Prefetch(document) => ("prefetch", Some(of_document(document)), 0, none),
                Command::Resolve(wait, Verdict::Saved) => ("saved", None, wait, none),
                Command::Resolve(wait, Verdict::Discarded) => ("discarded", None, wait, none),
                Command::Resolve(wait, Verdict::Closed) => ("closed", None, wait, none),
                Command::Resolve(wait, Verdict::Refused(error)) => ("refused", None, wait, error),
            };
            let (document, sha256) = file
                .as_ref()
                .map_or(("", ""), |it| (it.document.as_str(), &it.sha256));
            let fields = Array::new();
            for field in [
                kind.into(),
                document.into(),
                sha256.into(),
                number.into(),
                error,
            ] {
                fields.push(&field);
            }
            commands.push(&fields);
        }
        commands
    }

    /// See [`Queue::next_deadline`]. Returns -1 if there is none.
    #[wasm_bindgen(js_name = nextDeadline)]
    pub fn next_deadline(&self) -> f64 {
        self.0
            .next_deadline()
            .map_or(-1.0, |it| it.as_millis() as f64)
    }

    /// See [`Queue::set_reachable`].
    #[wasm_bindgen(js_name = setReachable)]
    pub fn set_reachable(&mut self, is_reachable: bool) {
        self.0.set_reachable(is_reachable);
    }

    /// See [`Queue::retry_all`].
    #[wasm_bindgen(js_name = retryAll)]
    pub fn retry_all(&mut self) {
        self.0.retry_all();
    }

    /// See [`Queue::outbox_read`], or without `retries` [`Queue::outbox_observed`].
    #[wasm_bindgen(js_name = outboxRead)]
    pub fn outbox_read(&mut self, entries: &Array, retries: bool) {
        let mut outbox = Vec::new();
        for entry in entries.iter() {
            if let Some(file) = file_id(&entry) {
                let has_other_grants = member(&entry, "hasOtherGrants").is_truthy();
                outbox.push(OutboxEntry {
                    file,
                    has_other_grants,
                });
            }
        }
        if retries {
            self.0.outbox_read(outbox);
        } else {
            self.0.outbox_observed(outbox);
        }
    }

    /// See [`Queue::set_files`].
    #[wasm_bindgen(js_name = setFiles)]
    pub fn set_files(&mut self, document: &str, files: &Array) {
        let mut stored = Vec::new();
        for file in files.iter() {
            stored.push(StoredFile {
                sha256: text(&file, "sha256"),
                size: member(&file, "size").as_f64().unwrap_or(0.0) as u64,
                state: match &*text(&file, "state") {
                    "local" => FileState::Unsent,
                    "relay" => FileState::Unreplicated,
                    _ => FileState::Settled,
                },
                is_wanted: member(&file, "isWanted").is_truthy(),
                reference: match &*text(&file, "reference") {
                    "present" => Reference::Present,
                    "removed" => Reference::Removed,
                    _ => Reference::Unseen,
                },
            });
        }
        if let Ok(document) = DocumentName::new(document) {
            self.0.set_files(&document, stored);
        }
    }

    /// See [`Queue::review`]. Returns pairs of a hash and a size.
    pub fn review(&mut self, document: &RawDocument) -> Array {
        let document = &document.0;
        let written = document
            .written
            .replace(Some(Written::default()))
            .unwrap_or_default();
        let added = Array::new();
        for (file, size) in self
            .0
            .review(&document.name, &document.doc.borrow(), &written)
        {
            added.push(&pair(&file.sha256, size));
        }
        added
    }

    /// See [`Queue::prefetch`].
    pub fn prefetch(&mut self, document: &str) {
        if let Ok(document) = DocumentName::new(document) {
            self.0.prefetch(document);
        }
    }

    /// See [`Queue::prefetched`]. `result` is a failure or `undefined`.
    pub fn prefetched(&mut self, document: &str, result: &JsValue) {
        if let Ok(document) = DocumentName::new(document) {
            self.0
                .prefetched(&document, (!result.is_undefined()).then(|| failure(result)));
        }
    }

    /// See [`Queue::retry_prefetches`].
    #[wasm_bindgen(js_name = retryPrefetches)]
    pub fn retry_prefetches(&mut self) {
        self.0.retry_prefetches();
    }

    /// Returns the documents of a workspace that have unsent files, the result of [`Queue::is_synced`], and the refusals of files.
    #[wasm_bindgen(js_name = outcome)]
    pub fn workspace_outcome(&self, workspace: &RawWorkspace) -> Array {
        self.outcome_where(&|name| workspace.covers(name))
    }

    fn outcome_where(&self, covers: &dyn Fn(&str) -> bool) -> Array {
        let (unsent, refusals) = (Array::new(), Array::new());
        let mut previous = None;
        for document in self.0.documents() {
            if covers(document.as_str()) && previous.replace(document) != Some(document) {
                let name = document.as_str().into();
                unsent.push(&name);
                if let Some(error) = self.0.unsent(document).find_map(|(_, it)| it) {
                    refusals.push(&Array::of2(&name, error));
                }
            }
        }
        let is_synced = self.0.is_synced_where(covers);
        let is_synced = is_synced.map_or_else(JsValue::clone, JsValue::from);
        Array::of3(&unsent, &is_synced, &refusals)
    }

    /// See [`Queue::set_changes`].
    #[wasm_bindgen(js_name = setChanges)]
    pub fn set_changes(&mut self, document: &str, is_online: bool, are_replicated: bool) {
        if let Ok(document) = DocumentName::new(document) {
            self.0.set_changes(&document, is_online, are_replicated);
        }
    }

    /// See [`Queue::close`].
    pub fn close(&mut self, document: &str) {
        if let Ok(document) = DocumentName::new(document) {
            self.0.close(&document);
        }
    }

    /// See [`Queue::progressed`].
    pub fn progressed(&mut self, file: &JsValue, sent: f64) {
        if let Some(file) = file_id(file) {
            self.0.progressed(&file, sent as u64);
        }
    }

    /// See [`Queue::attempted`]. `result` is a failure, or whether the attempt is done rather than interrupted.
    pub fn attempted(&mut self, now_ms: f64, file: &JsValue, result: &JsValue) {
        let attempt = match result.as_bool() {
            Some(true) => Attempt::Done,
            Some(false) => Attempt::Interrupted,
            None => Attempt::Failed(failure(result)),
        };
        if let Some(file) = file_id(file) {
            self.0.attempted(time(now_ms), &file, attempt);
        }
    }

    /// See [`Queue::checked`]. `result` is a failure, or the relay's status of the file.
    pub fn checked(&mut self, now_ms: f64, file: &JsValue, result: &JsValue) {
        let result = if member(result, "rule").is_undefined() {
            Ok(RemoteState {
                is_stored: member(result, "stored").is_truthy(),
                is_replicated: member(result, "replicated").is_truthy(),
            })
        } else {
            Err(failure(result))
        };
        if let Some(file) = file_id(file) {
            self.0.checked(time(now_ms), &file, result);
        }
    }

    /// See [`Queue::wait`].
    pub fn wait(&mut self, document: &str, needs_replication: bool) -> Option<u32> {
        let level = if needs_replication {
            Level::Replicated
        } else {
            Level::Relay
        };
        self.0.wait(&DocumentName::new(document).ok()?, level)
    }

    /// See [`Queue::summary`].
    pub fn summary(&self, document: &str) -> Array {
        let document = DocumentName::new(document).ok();
        let summary = document
            .and_then(|it| self.0.summary(&it))
            .unwrap_or_default();
        let fields = Array::new();
        for field in [
            summary.unsent.into(),
            summary.unreplicated.into(),
            summary.sent_bytes,
            summary.total_bytes,
        ] {
            fields.push(&(field as f64).into());
        }
        fields
    }
}

impl RawQueue {
    /// As [`Self::workspace_outcome`], for all documents under a prefix.
    pub fn outcome(&self, prefix: &str) -> Array {
        self.outcome_where(&|name| name.starts_with(prefix))
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// Returns whether local changes have written hashes since the last [`RawQueue::review`]. The first call starts that watch.
    /// `commits` includes the edits of the current task.
    #[wasm_bindgen(js_name = hasWrittenHashes)]
    pub fn has_written_hashes(&self, commits: bool) -> bool {
        self.0.written.borrow_mut().get_or_insert_default();
        if commits {
            self.0.commit();
        }
        self.0
            .written
            .borrow()
            .as_ref()
            .is_some_and(|it| !it.is_empty())
    }

    /// Returns whether merged changes have had hashes since the last call.
    #[wasm_bindgen(js_name = takeMergedHashes)]
    pub fn take_merged_hashes(&self) -> bool {
        self.0.has_merged_hashes.take()
    }

    /// Returns the attachment references in the content: a hash, a size and, if it has one, a key for each.
    pub fn references(&self) -> Array {
        reference_list(&self.0.doc.borrow())
    }
}

#[wasm_bindgen]
impl RawWorkspace {
    /// Resolves to the attachment references in a local copy, like [`RawDocument::references`].
    pub fn references(&self, name: String) -> Promise {
        let workspace = self.0.clone();
        host::promise(async move {
            let name = document_name(&name)?;
            Ok(workspace.read_with(&name, reference_list).await?.into())
        })
    }
}

fn reference_list(doc: &Doc) -> Array {
    let (all, keyed) = (Array::new(), keyed_references(doc));
    for (sha256, size) in &references(doc) {
        let fields = pair(sha256, *size);
        if let Some((_, key)) = keyed.get(sha256) {
            fields.push(&(&**key).into());
        }
        all.push(&fields);
    }
    all
}

fn pair(sha256: &str, size: u64) -> Array {
    Array::of2(&sha256.into(), &(size as f64).into())
}

fn time(ms: f64) -> Time {
    Time::from_millis(ms as u64)
}

fn millis(duration: Duration) -> f64 {
    duration.as_millis() as u64 as f64
}

fn retry(rule: f64) -> Retry {
    match rule as u64 {
        _ if rule < 0.0 => Retry::Never,
        0 => Retry::WithBackoff,
        ms => Retry::After(Duration::from_millis(ms)),
    }
}

fn text(object: &JsValue, key: &str) -> Arc<str> {
    member(object, key).as_string().unwrap_or_default().into()
}

/// Returns `None` for an invalid name, which only a damaged outbox entry can have.
fn file_id(file: &JsValue) -> Option<FileId> {
    Some(FileId {
        document: DocumentName::new(&text(file, "document")).ok()?,
        sha256: text(file, "sha256"),
    })
}

fn failure(failure: &JsValue) -> Failure<JsValue> {
    let error = member(failure, "error");
    Failure {
        code: text(&error, "code"),
        retry: retry(member(failure, "rule").as_f64().unwrap_or(-1.0)),
        error,
    }
}
