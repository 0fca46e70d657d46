//! The catalog of relays that share a database.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use driftwood_store::Store;
use driftwood_store::catalog::{Header, Lookup, Page, Row, Ticket};
use driftwood_store::postgres::PostgresStore;
use driftwood_sync::DocumentName;

use super::{Result, Table};

pub(crate) struct DatabaseTable {
    store: Arc<PostgresStore>,
    is_checked: AtomicBool,
}

impl DatabaseTable {
    pub(crate) fn new(store: Arc<PostgresStore>) -> Self {
        let is_checked = AtomicBool::new(false);
        Self { store, is_checked }
    }

    /// Runs a query if the schema has a catalog. A statement that fails would close all pooled connections.
    fn query<T>(&self, query: impl FnOnce(&PostgresStore) -> Result<T>) -> Result<T> {
        if !self.is_checked.load(Ordering::Relaxed) {
            self.store.check_catalog()?;
        }
        let result = query(&self.store);
        self.is_checked.store(result.is_ok(), Ordering::Relaxed);
        result
    }
}

impl Table for DatabaseTable {
    fn is_shared(&self) -> bool {
        true
    }

    fn header(&self) -> Result<Header> {
        self.query(PostgresStore::catalog_header)
    }

    fn look_up(&self, names: &[DocumentName]) -> Result<Vec<Lookup>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        self.query(|it| it.look_up_rows(names))
    }

    /// A skipped row needs no repeat, because the database skips only what is older than its own.
    fn put(&self, rows: &[(Row, Ticket)]) -> Result<Vec<DocumentName>> {
        if !rows.is_empty() {
            self.query(|it| it.put_rows(rows))?;
        }
        Ok(Vec::new())
    }

    fn renumber(&self, name: &DocumentName) -> Result<()> {
        self.query(|it| it.renumber_row(name))
    }

    fn after(&self, number: u64, prefix: &str, max: usize) -> Result<Page> {
        self.query(|it| it.rows_after(number, prefix, max))
    }

    fn sweep(&self, _: &dyn Store) -> Result<Vec<DocumentName>> {
        self.query(PostgresStore::sweep_catalog)
    }

    fn set_checked_rules(&self, checksum: u32) -> Result<()> {
        self.query(|it| it.set_checked_rules(checksum))
    }

    fn add_reader(&self) -> Result<()> {
        self.query(PostgresStore::add_catalog_reader)
    }

    fn hold_webhook(&self, holder: u64, lease: Duration, delivered: u64) -> Result<Option<u64>> {
        self.query(|it| it.hold_webhook(holder, lease, delivered))
    }
}
