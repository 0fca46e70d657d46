//! The interface to a catalog's rows, in a data folder, in memory or in a database.

use std::time::Duration;

use driftwood_store::Store;
use driftwood_store::catalog::{Header, Lookup, Page, Row, Ticket};
use driftwood_sync::{DocumentName, PurgeId};

use super::Result;

/// Every method blocks. A number that [`header`](Self::header) or [`after`](Self::after) has returned is never assigned again.
pub(crate) trait Table: Send + Sync {
    /// Whether other relays write to the table too.
    fn is_shared(&self) -> bool;

    fn header(&self) -> Result<Header>;

    /// Whether a number was assigned in a part of the table's past that a restored snapshot has undone.
    fn has_lost(&self, _number: u64) -> bool {
        false
    }

    fn look_up(&self, names: &[DocumentName]) -> Result<Vec<Lookup>>;

    /// Stores rows, and numbers those that have changed. Returns the names that must be looked up again, because their tickets are outdated.
    fn put(&self, rows: &[(Row, Ticket)]) -> Result<Vec<DocumentName>>;

    /// Moves a row to the end.
    fn renumber(&self, name: &DocumentName) -> Result<()>;

    /// Returns up to `max` rows under a prefix that follow a number. A page may be short, or empty, without being the last.
    fn after(&self, number: u64, prefix: &str, max: usize) -> Result<Page>;

    /// Replaces the rows of purged documents. A database does that in the purge's own transaction.
    fn purge(&self, _ids: &[PurgeId]) -> Result<()> {
        Ok(())
    }

    /// Handles names that the store lacks.
    fn remove_missing(&self, _store: &dyn Store, _names: &[DocumentName]) -> Result<()> {
        Ok(())
    }

    /// Drops the names of purged documents that no reader needs. Returns documents whose rows may be wrong.
    fn sweep(&self, store: &dyn Store) -> Result<Vec<DocumentName>>;

    /// Sets [`Header::checked_rules`]. A relay's own table ignores that, because only the check finds the rows that a crash has left behind.
    fn set_checked_rules(&self, _checksum: u32) -> Result<()> {
        Ok(())
    }

    /// Sets [`Header::has_readers`].
    fn add_reader(&self) -> Result<()>;

    /// See [`PostgresStore::hold_webhook`](driftwood_store::postgres::PostgresStore::hold_webhook).
    fn hold_webhook(&self, holder: u64, lease: Duration, delivered: u64) -> Result<Option<u64>>;
}
