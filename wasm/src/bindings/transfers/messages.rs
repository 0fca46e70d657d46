//! Converts the commands of the transfers and their answers. Each travels as an array that begins with its kind.

use std::sync::Arc;
use std::time::Duration;

use driftwood_client_core::attachments::{
    Ending, FileId, FileState, OutboxEntry, Reference, References, Retry, StoredFile,
};
use driftwood_client_core::transfers::{
    Answer, Change, Command, Limits, Record, Recorded, RemoteStatus, Request, TransferError, Work,
};
use driftwood_sync::DocumentName;
use js_sys::{Array, Uint8Array};
use wasm_bindgen::{JsCast as _, JsValue};

use crate::bindings::attachments::pair;
use crate::platform::error::Failure;
use crate::platform::host::member;

/// The code, the message and the retry rule. A relay can send any code.
#[derive(Clone)]
pub(super) struct Error(Arc<(String, String, Retry)>);

impl TransferError for Error {
    fn new(code: &str, message: String, retry: Retry) -> Self {
        Self(Arc::new((code.to_owned(), message, retry)))
    }

    fn code(&self) -> &str {
        &self.0.0
    }

    fn message(&self) -> String {
        self.0.1.clone()
    }

    fn retry(&self) -> Retry {
        self.0.2
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code, failure.message, Retry::Never)
    }
}

impl Error {
    /// Reads a code, a message, and a rule as [`retry_rule_of`](crate::bindings::attachments::retry_rule_of) returns it.
    fn from_js(answer: &Array) -> Self {
        let retry = match answer.get(3).as_f64().unwrap_or(-1.0) {
            ..0.0 => Retry::Never,
            0.0 => Retry::WithBackoff,
            ms => Retry::After(Duration::from_millis(ms as u64)),
        };
        Self::new(
            &text(&answer.get(1)),
            text(&answer.get(2)).to_string(),
            retry,
        )
    }

    pub(super) fn to_js(&self) -> JsValue {
        Array::of2(&self.code().into(), &self.0.1.as_str().into()).into()
    }
}

pub(super) fn text(value: &JsValue) -> Arc<str> {
    value.as_string().unwrap_or_default().into()
}

pub(super) fn number(value: &JsValue) -> u64 {
    value.as_f64().unwrap_or(0.0) as u64
}

#[inline(never)]
fn array(items: &[JsValue]) -> Array {
    items.iter().collect()
}

fn items(list: &JsValue) -> impl Iterator<Item = JsValue> {
    list.unchecked_ref::<Array>().iter()
}

/// Returns `None` for an invalid name, which only a damaged outbox entry can have.
pub(super) fn file(file: &JsValue) -> Option<FileId> {
    Some(FileId {
        document: DocumentName::new(&text(&member(file, "document"))).ok()?,
        sha256: text(&member(file, "sha256")),
    })
}

fn stored_file(file: &JsValue) -> StoredFile {
    let is_wanted = member(file, "isWanted").is_truthy();
    StoredFile {
        sha256: text(&member(file, "sha256")),
        size: number(&member(file, "size")),
        state: match &*text(&member(file, "state")) {
            _ if is_wanted => FileState::Unsent,
            "local" => FileState::Unsent,
            "relay" => FileState::Unreplicated,
            _ => FileState::Settled,
        },
        is_wanted,
        reference: match &*text(&member(file, "reference")) {
            "present" => Reference::Present,
            "removed" => Reference::Removed,
            _ => Reference::Unseen,
        },
    }
}

pub(super) fn stored_files(files: &JsValue) -> Vec<StoredFile> {
    items(files).map(|it| stored_file(&it)).collect()
}

pub(super) fn answer(answer: &Array) -> Result<Answer, Error> {
    let value = answer.get(1);
    let (field, given) = (
        |name| member(&value, name),
        (!value.is_undefined()).then_some(&value),
    );
    let bytes = |it: &JsValue| it.unchecked_ref::<Uint8Array>().to_vec();
    Ok(match &*text(&answer.get(0)) {
        "done" => Answer::Done,
        "flag" => Answer::Flag(value.is_truthy()),
        "file" => Answer::File(given.map(stored_file)),
        "part" => Answer::Part(given.map(bytes)),
        "length" => Answer::Length(given.map(number)),
        "range" => Answer::Range(bytes(&value), answer.get(2).is_truthy()),
        "listing" => Answer::Listing(references(answer)?),
        "limits" => Answer::Limits(Limits {
            max_bytes: number(&field("max_bytes")),
            part_bytes: number(&field("part_bytes")),
        }),
        "status" => Answer::Status(RemoteStatus {
            is_stored: field("stored").is_truthy(),
            is_replicated: field("replicated").is_truthy(),
            offset: number(&field("offset")),
        }),
        _ => return Err(Error::from_js(answer)),
    })
}

pub(super) fn references(answer: &Array) -> Result<References, Error> {
    if &*text(&answer.get(0)) != "listing" {
        return Err(Error::from_js(answer));
    }
    let mut all = References::new();
    for file in stored_files(&answer.get(1)) {
        all.insert(file.sha256, file.size);
    }
    Ok(all)
}

pub(super) fn recorded(answer: &Array) -> Recorded<Error> {
    let value = answer.get(1);
    let entry = |it: JsValue| {
        let has_other_grants = member(&it, "hasOtherGrants").is_truthy();
        file(&it).map(|file| OutboxEntry {
            file,
            has_other_grants,
        })
    };
    match &*text(&answer.get(0)) {
        "files" => Recorded::Files(stored_files(&value)),
        "outbox" => Recorded::Outbox(items(&value).filter_map(entry).collect(), None),
        "done" | "flag" => Recorded::Done(value.is_truthy()),
        _ => Recorded::Failed(Error::from_js(answer)),
    }
}

/// Returns a kind, a ticket, a document, a hash, a value and some numbers.
#[inline(never)]
fn message(
    kind: &str,
    ticket: u64,
    (document, sha256): (&str, &str),
    value: JsValue,
    numbers: &[u64],
) -> Array {
    let fields = array(&[
        kind.into(),
        (ticket as f64).into(),
        document.into(),
        sha256.into(),
        value,
    ]);
    for number in numbers {
        fields.push(&(*number as f64).into());
    }
    fields
}

const NONE: JsValue = JsValue::UNDEFINED;
const NOWHERE: (&str, &str) = ("", "");

fn of(file: &FileId) -> (&str, &str) {
    (file.document.as_str(), &file.sha256)
}

fn of_document(name: &DocumentName) -> (&str, &str) {
    (name.as_str(), "")
}

fn hashes(all: &[Arc<str>]) -> JsValue {
    all.iter()
        .map(|it| JsValue::from(&**it))
        .collect::<Array>()
        .into()
}

fn bytes(part: &[u8]) -> JsValue {
    Uint8Array::from(part).into()
}

pub(super) fn command(command: &Command<Error>) -> Array {
    match command {
        Command::Request(ticket, it, timeout) => request(ticket.0, it, timeout.as_millis() as u64),
        Command::Work(ticket, it) => work(ticket.0, it),
        Command::Abort(ticket) => message("abort", ticket.0, NOWHERE, NONE, &[]),
        Command::Release(file) => message("release", 0, of(file), NONE, &[]),
        Command::Ended(file, ending) => {
            let ending = match ending {
                Ending::Done => "done",
                Ending::Interrupted => "interrupted",
                Ending::Failed => "failed",
            };
            message("ended", 0, of(file), ending.into(), &[])
        }
        Command::ReadReferences(name) => message("references", 0, of_document(name), NONE, &[]),
        Command::Progressed(task, bytes) => message("progressed", task.0, NOWHERE, NONE, &[*bytes]),
        Command::Finished(task, Ok(answer)) => {
            let value = match answer {
                Answer::Length(Some(length)) => (*length as f64).into(),
                Answer::Listing(files) => files
                    .iter()
                    .map(|it| pair(it.0, *it.1))
                    .collect::<Array>()
                    .into(),
                _ => NONE,
            };
            message("finished", task.0, NOWHERE, value, &[])
        }
        Command::Finished(task, Err(error)) => {
            message("failed", task.0, NOWHERE, error.to_js(), &[])
        }
        Command::Resolve(wait, result) => {
            let error = result.as_ref().err().map_or(NONE, Error::to_js);
            message("resolve", (*wait).into(), NOWHERE, error, &[])
        }
        Command::Changed(name) => message("changed", 0, of_document(name), NONE, &[]),
        Command::Report(file, error) => message("report", 0, of(file), error.to_js(), &[]),
        Command::Warn(file, error) => message("warn", 0, of(file), error.to_js(), &[]),
        Command::Unreadable(name, error) => message(
            "unreadable",
            0,
            name.as_ref().map_or(NOWHERE, of_document),
            error.to_js(),
            &[],
        ),
    }
}

fn request(ticket: u64, request: &Request, timeout_ms: u64) -> Array {
    let (kind, target, value, size, offset) = match request {
        Request::Limits => ("limits", NOWHERE, NONE, 0, 0),
        Request::List(name) => ("listRemote", of_document(name), NONE, 0, 0),
        Request::Begin { file, size, copies } => ("begin", of(file), (*copies).into(), *size, 0),
        Request::Send {
            file,
            size,
            offset,
            part,
        } => ("send", of(file), bytes(part), *size, *offset),
        Request::Receive {
            file,
            offset,
            length,
        } => ("receive", of(file), NONE, *length, *offset),
        Request::Status { file, wait } => ("status", of(file), (*wait).into(), 0, 0),
    };
    message(kind, ticket, target, value, &[size, offset, timeout_ms])
}

fn work(ticket: u64, work: &Work) -> Array {
    let (kind, target, value, size, offset) = match work {
        Work::Claim(file) => ("claim", of(file), NONE, 0, 0),
        Work::WasWanted(file) => ("wasWanted", of(file), NONE, 0, 0),
        Work::Describe(file) => ("describe", of(file), NONE, 0, 0),
        Work::Verify(file) => ("verify", of(file), NONE, 0, 0),
        Work::Read {
            file,
            offset,
            length,
        } => ("read", of(file), NONE, *length, *offset),
        Work::Received { file, size } => ("received", of(file), NONE, *size, 0),
        Work::Append {
            file,
            size,
            offset,
            part,
        } => ("append", of(file), bytes(part), *size, *offset),
        Work::Complete { file, size } => ("complete", of(file), NONE, *size, 0),
        Work::DeletePartial { file, .. } => ("deletePartial", of(file), NONE, 0, 0),
        Work::Delete(file) => ("delete", of(file), NONE, 0, 0),
        Work::Evict {
            document,
            kept,
            requeues,
        } => (
            "evict",
            of_document(document),
            hashes(kept),
            (*requeues).into(),
            0,
        ),
    };
    message(kind, ticket, target, value, &[size, offset])
}

pub(super) fn record(record: &Record) -> Array {
    let (kind, target, value) = match record {
        Record::List(name) => ("list", of_document(name), NONE),
        Record::Outbox { is_thorough } => ("outbox", NOWHERE, (*is_thorough).into()),
        Record::Carry(name, files) => {
            let files: Array = files.iter().map(|it| pair(&it.0, it.1)).collect();
            ("carry", of_document(name), files.into())
        }
        Record::Change(file, change) => {
            let (kind, flag) = match *change {
                Change::State(FileState::Unsent) => ("enqueue", false),
                Change::State(state) => ("acknowledge", state == FileState::Settled),
                Change::Reference(it) => ("reference", it == Reference::Present),
                Change::EndWant(is_stored) => ("endWant", is_stored),
            };
            (kind, of(file), flag.into())
        }
        Record::AbandonIfRemoved(file) => ("abandon", of(file), NONE),
        Record::Requeue(name, all) => ("requeue", of_document(name), hashes(all)),
        Record::RequeueAll => ("requeueAll", NOWHERE, NONE),
    };
    message(kind, 0, target, value, &[])
}
