//! Keeps a document's journal in step with the document.
//!
//! A shell stores the journal as one record: when a version is named, after an erasure and on close. Changes that the stored
//! journal has missed are added as one step.

use driftwood_crdt::{Delta, Doc, Journal, JournalError};

/// Continues a stored journal, or starts a new one. If the stored one is damaged, the error is returned with a new journal.
///
/// # Errors
/// If a later version stored the journal. It must not be overwritten.
pub fn resume(
    stored: Option<&[u8]>,
    doc: &Doc,
) -> Result<(Journal, Option<JournalError>), JournalError> {
    let caught_up = |bytes| {
        let mut journal = Journal::from_bytes(bytes)?;
        journal.catch_up(doc).map(|_| journal)
    };
    match stored.map(caught_up) {
        Some(Ok(journal)) => Ok((journal, None)),
        Some(Err(error @ JournalError::FormatTooNew { .. })) => Err(error),
        other => Ok((Journal::new(doc), other.and_then(Result::err))),
    }
}

/// Records a delta that `doc` has applied. Returns whether the journal must be stored now, because the stored one may hold
/// content that was erased.
pub fn record(journal: &mut Journal, delta: &Delta, doc: &Doc) -> bool {
    if let Ok(is_new) = journal.record(delta) {
        return is_new && delta.erases();
    }
    if journal.catch_up(doc).is_err() {
        *journal = Journal::new(doc);
    }
    true
}
