//! The crate's error type. JavaScript receives it as a `DriftwoodError` with a stable `code`.

use driftwood_client_core::code;
use driftwood_client_core::storage::backend;
use driftwood_client_core::{MergeRefusal, driver};
use driftwood_crdt::{
    DecodeError, DeltaError, EditError, ImportError, MergeError, SeedError, limits::Limit,
};
use driftwood_sync::ProtocolError;
use js_sys::{Error, Reflect};
use wasm_bindgen::JsValue;

/// An error with a stable code and a readable message.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Failure {
    /// The stable [`code`].
    pub code: &'static str,
    /// The explanation, which may change between versions. It holds no document content except the key path of a
    /// refused value.
    pub message: String,
}

impl Failure {
    /// A failure with this code and message.
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// An `INVALID_ARGUMENT` failure.
    pub(crate) fn argument(message: impl Into<String>) -> Self {
        Self::new(code::INVALID_ARGUMENT, message)
    }

    /// Prefixes the message with the index of the failed operation.
    pub(crate) fn of_operation(mut self, op: usize) -> Self {
        self.message = format!("operation {op}: {}", self.message);
        self
    }

    /// Recovers a failure that passed through JavaScript as an `Error`.
    pub(crate) fn from_js(error: &JsValue) -> Self {
        const CODES: [&str; 7] = [
            code::FENCED,
            code::FORMAT_TOO_NEW,
            code::STORAGE_FAILED,
            code::STORAGE_FULL,
            code::STORAGE_UNAVAILABLE,
            code::STORE_CORRUPT,
            code::TOKEN_FAILED,
        ];
        let code = crate::platform::host::member(error, "code").as_string();
        let known = CODES
            .into_iter()
            .find(|known| code.as_deref() == Some(*known));
        let message = crate::platform::host::member(error, "message").as_string();
        Self::new(known.unwrap_or(code::INTERNAL), message.unwrap_or_default())
    }

    /// Wraps a JavaScript exception in a failure with the given code.
    pub(crate) fn thrown(code: &'static str, error: &JsValue) -> Self {
        Self::new(code, describe(error))
    }
}

impl From<backend::Error> for Failure {
    fn from(error: backend::Error) -> Self {
        Self::new(error.code, error.message)
    }
}

impl From<Failure> for backend::Error {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code, failure.message)
    }
}

/// Formats a JavaScript exception from its `name` and `message`.
pub(crate) fn describe(error: &JsValue) -> String {
    let part = |name: &str| {
        crate::platform::host::member(error, name)
            .as_string()
            .unwrap_or_default()
    };
    let (name, message) = (part("name"), part("message"));
    match (name.is_empty(), message.is_empty()) {
        (true, true) => error
            .as_string()
            .unwrap_or_else(|| String::from("unknown error")),
        (false, true) => name,
        (true, false) => message,
        (false, false) => name + ": " + &message,
    }
}

impl From<Failure> for JsValue {
    fn from(failure: Failure) -> Self {
        let error = Error::new(&failure.message);
        error.set_name("DriftwoodError");
        // Setting a new property of a fresh object cannot fail.
        let _ = Reflect::set(&error, &"code".into(), &failure.code.into());
        error.into()
    }
}

impl From<EditError> for Failure {
    fn from(error: EditError) -> Self {
        let code = match &error {
            EditError::OutOfBounds { .. } | EditError::BadRange { .. } => code::OUT_OF_RANGE,
            EditError::SplitsCharacter { .. } => code::SPLIT_SURROGATE,
            EditError::WrongKind { .. } | EditError::ValueThere | EditError::OtherKind { .. } => {
                code::WRONG_KIND
            }
            EditError::Deleted => code::DELETED,
            EditError::Cycle => code::CYCLE,
            EditError::Limit { .. } => limit_code(error.exceeded()),
            _ => code::INVALID_ARGUMENT,
        };
        Self::new(code, error.to_string())
    }
}

impl From<SeedError> for Failure {
    fn from(error: SeedError) -> Self {
        let code = match error {
            SeedError::Edit(error) => return error.into(),
            SeedError::Changed => code::SEED_CHANGED,
            SeedError::NotTheSame => code::SEED_NOT_THE_SAME,
            _ => code::LIMIT,
        };
        Self::new(code, error.to_string())
    }
}

impl From<DeltaError> for Failure {
    fn from(error: DeltaError) -> Self {
        Self::from(error.error).of_operation(error.op)
    }
}

fn limit_code(limit: Option<Limit>) -> &'static str {
    match limit {
        Some(Limit::ContainerDepth | Limit::ValueDepth) => code::LIMIT_DEPTH,
        Some(Limit::KeyBytes) => code::LIMIT_KEY,
        Some(Limit::ValueBytes) => code::LIMIT_VALUE,
        Some(Limit::Counter) => code::LIMIT_COUNTER,
        Some(Limit::Replicas) => code::LIMIT_REPLICAS,
        _ => code::LIMIT,
    }
}

impl From<ImportError> for Failure {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Merge(error) => {
                let message = error.to_string();
                Self::new(MergeRefusal::from(error).code.as_str(), message)
            }
            ImportError::Decode(error) => error.into(),
            _ => Self::new(code::BAD_BYTES, error.to_string()),
        }
    }
}

impl From<MergeError> for Failure {
    fn from(error: MergeError) -> Self {
        ImportError::Merge(error).into()
    }
}

impl From<DecodeError> for Failure {
    fn from(error: DecodeError) -> Self {
        Self::new(code::BAD_BYTES, error.to_string())
    }
}

impl From<ProtocolError> for Failure {
    fn from(error: ProtocolError) -> Self {
        Self::new(error.code.as_str(), error.explanation())
    }
}

impl From<driver::Error<Self>> for Failure {
    #[expect(clippy::too_many_lines, reason = "one arm for each error")]
    fn from(error: driver::Error<Self>) -> Self {
        use driver::Error as E;
        let not_uploaded = |what: &str, cause: Self| {
            Self::new(
                code::UPLOAD_FAILED,
                format!("{what}: {} ({})", cause.message, cause.code),
            )
        };
        let (code, message) = match error {
            E::AlreadyOpen => (code::INVALID_ARGUMENT, "the document is already open"),
            E::AccountChanged => (
                code::ACCOUNT_CHANGED,
                "the document was closed because this copy belongs to another user; open it again to get the current user's copy",
            ),
            E::OtherUsersToken => (
                code::TOKEN_FAILED,
                "the token function returned another user's token; open the documents in that user's namespace",
            ),
            E::UnrelatedRelay(home) => {
                let message = format!(
                    "the stored documents belong to {home}, and this relay shares no history with it, so nothing was sent; use a namespace for each relay, or pass newRelay: true to move them"
                );
                return Self::new(code::UNRELATED_RELAY, message);
            }
            E::Destroyed => (
                code::DESTROYED,
                "the document was closed because destroy() or wipe() deleted it from this device",
            ),
            E::Wiped => (
                code::DESTROYED,
                "the workspace was closed because wipe() deleted it from this device",
            ),
            E::Incomplete => (
                code::STORAGE_UNAVAILABLE,
                "the documents on this device cannot be read, because IndexedDB is failing; try again later",
            ),
            E::Closed => (code::CLOSED, "the document was closed"),
            E::NotEncrypted => (
                code::INVALID_ARGUMENT,
                "reseal needs an encrypted document with a relay",
            ),
            E::WorkspaceClosed => (code::CLOSED, "the workspace was closed"),
            E::NotDownloaded(name) => {
                let message =
                    format!("\"{name}\" must be downloaded first, and no relay is connected");
                return Self::new(code::OFFLINE, message);
            }
            E::NoAnswer(name) => {
                let message =
                    format!("\"{name}\" must be downloaded first, and the relay does not answer");
                return Self::new(code::OFFLINE, message);
            }
            E::Blocked(name) => {
                let message = format!(
                    "the call on \"{name}\" has waited ten seconds for an asynchronous update() function, and has changed nothing; await that update first, and do not make the call inside its function"
                );
                return Self::new(code::CALL_BLOCKED, message);
            }
            E::Expired(name) => {
                let message = format!(
                    "\"{name}\" has expired, so there is nothing to restore; edit it to start a new document"
                );
                return Self::new(code::DISCARDED, message);
            }
            E::Forbidden(name) => {
                let message = format!("this user has no write access to \"{name}\"");
                return Self::new(code::FORBIDDEN, message);
            }
            E::Revoked(name) => {
                let message = format!(
                    "\"{name}\" was closed and removed from this device, because this user may no longer read it; refused() lists any unsent changes"
                );
                return Self::new(code::FORBIDDEN, message);
            }
            E::SetAside(code, message) => return Self::new(code.as_str(), message),
            E::NoRefusedWork(_) => (
                code::INVALID_ARGUMENT,
                "this refused work was already retried or dropped",
            ),
            E::RetryInDeleted(_) => (
                code::DELETED,
                "this refused work changes a list element or tree node that was deleted; copy what you need from its `changes`, and drop it",
            ),
            E::NotSetAside(name) => {
                let message = format!(
                    "the refused work stays in \"{name}\", because taking it out needs a relay connection"
                );
                return Self::new(code::OFFLINE, message);
            }
            E::Unreadable(cause) => return Self::new(code::STORAGE_UNAVAILABLE, cause.message),
            E::OutboxUnreadable(cause) => {
                return not_uploaded("the outbox could not be read", cause);
            }
            E::UploadFailed(name, cause) => {
                let what = format!("changes to the closed document \"{name}\" remain unsent");
                return not_uploaded(&what, cause);
            }
            E::Unsent(names, refusal) => {
                let first = names.first().map_or("", |it| it.as_str());
                let others = match names.len() {
                    0 | 1 => String::new(),
                    count => format!(" and {} more", count - 1),
                };
                let cause = refusal.map_or_else(
                    || "no relay has acknowledged them".to_owned(),
                    |it| format!("the relay refuses them: {} ({})", it.message, it.code),
                );
                let message = format!(
                    "changes to \"{first}\"{others} exist only in memory, and {cause}; they are lost when this process or page ends, unless you pass a `storage`"
                );
                return Self::new(code::UNSENT_CHANGES, message);
            }
            E::DownloadFailed(name, cause) => {
                let message = format!("\"{name}\" could not be synced: {}", cause.message);
                return Self::new(cause.code, message);
            }
        };
        Self::new(code, message)
    }
}
