//! The crate's error type. JavaScript receives it as a `DriftwoodError` with a stable `code`.

use driftwood_client_core::MergeRefusal;
use driftwood_crdt::{
    limits::Limit, DecodeError, DeltaError, EditError, ImportError, MergeError, SeedError,
};
use driftwood_sync::ProtocolError;
use js_sys::{Error, Reflect};
use wasm_bindgen::JsValue;

/// An error with a stable code and a readable message.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Failure {
    /// The stable code, as listed in `docs/reference/errors.md`.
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
        Self::new("INVALID_ARGUMENT", message)
    }

    /// Prefixes the message with the index of the failed operation.
    pub(crate) fn of_operation(mut self, op: usize) -> Self {
        self.message = format!("operation {op}: {}", self.message);
        self
    }

    /// Recovers a failure that passed through JavaScript as an `Error`.
    pub(crate) fn from_js(error: &JsValue) -> Self {
        const CODES: [&str; 7] = [
            "FENCED",
            "FORMAT_TOO_NEW",
            "STORAGE_FAILED",
            "STORAGE_FULL",
            "STORAGE_UNAVAILABLE",
            "STORE_CORRUPT",
            "TOKEN_FAILED",
        ];
        let code = crate::platform::host::member(error, "code").as_string();
        let known = CODES
            .into_iter()
            .find(|known| code.as_deref() == Some(*known));
        let message = crate::platform::host::member(error, "message").as_string();
        Self::new(known.unwrap_or("INTERNAL"), message.unwrap_or_default())
    }

    /// Wraps a JavaScript exception in a failure with the given code.
    pub(crate) fn thrown(code: &'static str, error: &JsValue) -> Self {
        Self::new(code, describe(error))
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
            EditError::OutOfBounds { .. } | EditError::BadRange { .. } => "OUT_OF_RANGE",
            EditError::SplitsCharacter { .. } => "SPLIT_SURROGATE",
            EditError::WrongKind { .. } | EditError::ValueThere => "WRONG_KIND",
            EditError::Deleted => "DELETED",
            EditError::Cycle => "CYCLE",
            EditError::Limit { .. } => limit_code(error.exceeded()),
            _ => "INVALID_ARGUMENT",
        };
        Self::new(code, error.to_string())
    }
}

impl From<SeedError> for Failure {
    fn from(error: SeedError) -> Self {
        let code = match error {
            SeedError::Edit(error) => return error.into(),
            SeedError::Changed => "SEED_CHANGED",
            SeedError::NotTheSame => "SEED_NOT_THE_SAME",
            _ => "LIMIT",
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
        Some(Limit::ContainerDepth | Limit::ValueDepth) => "LIMIT_DEPTH",
        Some(Limit::KeyBytes) => "LIMIT_KEY",
        Some(Limit::ValueBytes) => "LIMIT_VALUE",
        Some(Limit::Counter) => "LIMIT_COUNTER",
        Some(Limit::Replicas) => "LIMIT_REPLICAS",
        _ => "LIMIT",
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
            _ => Self::new("BAD_BYTES", error.to_string()),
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
        Self::new("BAD_BYTES", error.to_string())
    }
}

impl From<ProtocolError> for Failure {
    fn from(error: ProtocolError) -> Self {
        Self::new(error.code.as_str(), error.explanation())
    }
}
