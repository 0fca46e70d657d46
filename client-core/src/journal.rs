//! Keeps a document's journal in step with the document, and reverts a document to a past version.
//!
//! A shell stores the journal as one record: when a version is named, after an erasure and on close. Changes that the stored
//! journal has missed are added as one step.
//!
//! A shell that is the only writer of a journal keeps it in memory, with [`resume`] and [`record`]. A shell that shares the
//! stored journal with other processes keeps only a [`Backlog`], and [adds](load) it to the stored journal under a lock.

use std::sync::Arc;

use driftwood_crdt::{
    Changes, Delta, Doc, EditError, Journal, JournalError, LoadError, MergeError,
};

/// The number of deltas in a [`Backlog`] at which a short journal is stored.
const BACKLOG_MIN: usize = 1_024;

/// Continues a stored journal, or starts a new one. If the stored one is damaged, the error is returned with a new journal.
///
/// # Errors
/// If a later version stored the journal. It must not be overwritten.
pub fn resume(
    stored: Option<&[u8]>,
    doc: &Doc,
) -> Result<(Journal, Option<JournalError>), JournalError> {
    match stored.map(|bytes| load(bytes, &[], doc)) {
        Some(Ok(journal)) => Ok((journal, None)),
        Some(Err(error @ JournalError::FormatTooNew { .. })) => Err(error),
        other => Ok((Journal::new(doc), other.and_then(Result::err))),
    }
}

/// Decodes a stored journal, and records each of the encoded `deltas` as a version. The changes of `doc` that are still
/// missing after that become one more version.
///
/// # Errors
/// If the stored journal is damaged, has a newer format, or conflicts with the document.
pub fn load(stored: &[u8], deltas: &[Arc<[u8]>], doc: &Doc) -> Result<Journal, JournalError> {
    let mut journal = Journal::from_bytes(stored)?;
    if !deltas.is_empty() {
        journal = with_deltas(&journal, deltas).unwrap_or(journal);
    }
    journal.catch_up(doc)?;
    Ok(journal)
}

/// Returns a copy of the journal with the deltas up to the first one that cannot be recorded. Returns `None` if that copy
/// cannot be replayed, because a delta needs garbage-collected tombstones that only the document has regained.
fn with_deltas(journal: &Journal, deltas: &[Arc<[u8]>]) -> Option<Journal> {
    let mut journal = journal.clone();
    for bytes in deltas {
        if !Delta::decode(bytes).is_ok_and(|delta| journal.record(&delta).is_ok()) {
            break;
        }
    }
    journal.at(journal.version()).is_ok().then_some(journal)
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

/// The encoded deltas that a document has applied since its journal was last stored, in order.
#[derive(Debug, Default)]
pub struct Backlog {
    deltas: Vec<Arc<[u8]>>,
    /// Whether one of the deltas erases content.
    erases: bool,
    /// The number of versions in the stored journal.
    stored_versions: usize,
}

impl Backlog {
    /// Adds a valid delta that the document has applied.
    pub fn push(&mut self, delta: Arc<[u8]>) {
        self.erases |= Delta::is_erasing(&delta);
        self.deltas.push(delta);
    }

    /// Returns the deltas, for [`load`].
    pub fn deltas(&self) -> &[Arc<[u8]>] {
        &self.deltas
    }

    /// Returns whether the journal must be stored now, because content was erased or the backlog is long. Storing rewrites
    /// the whole journal, so a longer journal waits for a longer backlog.
    pub fn is_due(&self) -> bool {
        self.erases || self.deltas.len() >= BACKLOG_MIN.max(self.stored_versions / 4)
    }

    /// Drops the first `count` deltas, after `journal` was stored with them.
    pub fn set_stored(&mut self, count: usize, journal: &Journal) {
        self.deltas.drain(..count.min(self.deltas.len()));
        self.erases = self.deltas.iter().any(|delta| Delta::is_erasing(delta));
        self.stored_versions = journal.versions().count();
    }
}

/// Why [`revert`] failed.
#[derive(Debug)]
pub enum RevertError {
    /// The edit would exceed a limit.
    Edit(EditError),
    /// The document could not be copied.
    Load(LoadError),
    /// The edit of the copy could not be merged into the document.
    Merge(MergeError),
}

/// Restores the content of `past` with one new edit, and returns that edit's delta and change events. `doc` must have no
/// uncommitted changes.
///
/// # Errors
/// See [`RevertError`]. The document is then unchanged.
pub fn revert(doc: &mut Doc, past: &Doc, now_ms: u64) -> Result<(Delta, Changes), RevertError> {
    // Editing a copy makes the revert atomic. Saving and loading needs less WebAssembly code than cloning.
    let mut copy = Doc::load(doc.replica(), &doc.save()).map_err(RevertError::Load)?;
    let delta = copy.revert_to(past, now_ms).map_err(RevertError::Edit)?;
    let changes = doc.merge(&delta).map_err(RevertError::Merge)?;
    Ok((delta, changes))
}
