//! The description of changes that a relay has refused.

use driftwood_client_core::driver;
pub use driftwood_client_core::refused::Action as RefusedAction;
use driftwood_client_core::refused::{BLOCKED, Entry};
use driftwood_crdt::{SetAside, Value};
use driftwood_sync::{DocumentName, ErrorCode};

/// Changes that a relay has refused. The data folder keeps them until the app retries or drops their [entry](crate::RefusedEntry).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RefusedWork {
    /// The document.
    pub name: DocumentName,
    /// Identifies the entry within its document.
    pub id: u64,
    /// When the refusal arrived, in Unix milliseconds.
    pub time_ms: u64,
    /// The relay's error.
    pub code: ErrorCode,
    /// The rule's message, or the explanation of the code.
    pub message: String,
    /// The paths that the relay has objected to, such as `meta.author`.
    pub paths: Vec<String>,
    /// A list of maps, in the JSON form of a history's differences. Text offsets are in UTF-16 code units.
    pub changes: Value,
    /// Whether the work also deletes or restores the document.
    pub action: RefusedAction,
    /// Whether the changes are still in the document, because the refusal may end, as with a full quota. They then block its later edits.
    pub applied: bool,
}

impl RefusedWork {
    /// Describes a stored entry, unless its work is still in the document.
    pub(crate) fn decode(name: DocumentName, entry: &[u8]) -> Option<Self> {
        let entry = Entry::decode(entry).ok().filter(|it| it.id != BLOCKED)?;
        Some(Self::new(driver::RefusedWork {
            name,
            changes: SetAside::decode(&entry.work).ok()?.changes().clone(),
            id: entry.id,
            time_ms: entry.time_ms,
            code: entry.code,
            reason: entry.reason,
            action: entry.action,
        }))
    }

    pub(crate) fn new(work: driver::RefusedWork) -> Self {
        Self {
            name: work.name,
            id: work.id,
            time_ms: work.time_ms,
            code: work.code,
            message: work.reason.message,
            paths: work.reason.paths,
            changes: work.changes,
            action: work.action,
            applied: work.id == BLOCKED,
        }
    }
}
