//! The rows of a relay's catalog, which has the latest state of each document, in the order of their changes.
//!
//! A change number is at least the Unix time in milliseconds times [`NUMBERS_PER_MS`]. A catalog that is restored from a disk
//! snapshot therefore repeats no number.

use std::sync::Arc;

use driftwood_sync::DocumentName;

/// The factor between a Unix time in milliseconds and the lowest change number at that time.
pub const NUMBERS_PER_MS: u64 = 1024;

/// The longest time for which a purged document's name waits for readers: 30 days.
pub const PURGED_KEPT_MS: u64 = 30 * 24 * 3_600_000;

/// Whether a document exists. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The document exists.
    Live = 0,
    /// The document is deleted or discarded.
    Deleted = 1,
    /// The document was purged. Its row has only a name and a number.
    Purged = 2,
}

impl State {
    /// Decodes a stored state.
    pub fn from_number(number: u8) -> Option<Self> {
        let all = [Self::Live, Self::Deleted, Self::Purged];
        all.get(usize::from(number)).copied()
    }
}

/// A document's entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The document's name.
    pub name: DocumentName,
    /// The change number, which the catalog assigns when the row's content changes.
    pub number: u64,
    /// The digest of the document's version.
    pub digest: u64,
    /// The state at that version.
    pub state: State,
    /// A checksum of the names of the roots that make up `fields`; 0 if there are none.
    pub selection: u32,
    /// A JSON object with those roots.
    pub fields: Option<Arc<str>>,
}

/// The state of a document before it was read. It keeps a slow writer from replacing a newer row, or a purge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ticket {
    /// Changes with a purge.
    pub purges: u64,
    /// Rises with newer rows.
    pub head: u64,
    /// Identifies the document's newest record in a database.
    pub stamp: u64,
}

/// The result of looking up a name.
#[derive(Clone, Debug, Default)]
pub struct Lookup {
    /// The stored row.
    pub row: Option<Row>,
    /// The ticket for writing the next row.
    pub ticket: Ticket,
    /// Whether the row must be written even if its content is right, so that sweeps stop finding it.
    pub is_behind: bool,
}

/// The state of a whole catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The secret that encrypts cursors. It changes with the store's epoch.
    pub key: [u8; 32],
    /// The highest change number.
    pub head: u64,
    /// The highest number of a purged document whose row was dropped.
    pub horizon: u64,
    /// The checksum of the rules against which all rows were last checked, if that check need not be repeated.
    pub checked_rules: Option<u32>,
    /// Whether a cursor was ever handed out.
    pub has_readers: bool,
}

/// Rows in the order of their numbers.
#[derive(Debug)]
pub struct Page {
    /// The rows.
    pub rows: Vec<Row>,
    /// The number after which the next page starts.
    pub upto: u64,
    /// Whether no row follows.
    pub is_last: bool,
}
