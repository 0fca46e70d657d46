//! A database behind the blocking [`Store`] trait, for HTTP reads, backups and migrations.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::shared::{Append, Exchange};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, deletion};
use tokio::runtime::Handle;
use tokio_postgres::types::Type;

use super::listing::name;
use super::log::corrupt;
use super::{Database, LONG, Param, Result, SHORT, StoreError, unsigned};
use crate::checkpoint::job::Compaction;
use crate::store::{Owner, Store, Stored};

/// The maximum number of documents that one SQL statement handles.
const PAGE: usize = 1_000;

/// Appended deltas are batched into one database row until the row reaches this size.
const RECORD_BYTES: usize = 1 << 20;

/// A [`Store`] on a [`Database`]. Its methods block, so they must not run on an async task.
///
/// Appends wait in memory until [`Store::flush`] or the next read. They are not announced to relays, and are
/// meant for filling a new database.
pub struct PostgresStore {
    pub(super) database: Database,
    runtime: Handle,
    unflushed: Mutex<BTreeMap<DocumentName, VecDeque<Record>>>,
}

#[derive(Default)]
struct Record {
    deltas: Vec<Arc<[u8]>>,
    bytes: usize,
    raises: VersionVector,
    owners: Vec<(ReplicaId, Arc<str>)>,
}

impl PostgresStore {
    /// Wraps a database whose connections run on `runtime`, which must have worker threads.
    pub fn new(database: Database, runtime: Handle) -> Self {
        Self {
            database,
            runtime,
            unflushed: Mutex::default(),
        }
    }

    /// Lists the documents whose checkpoint is running, was interrupted or is too large. Each has a note, which a relay stored
    /// with `write_set_aside`.
    ///
    /// # Errors
    /// If the database is unavailable, or its schema is older than revision 2.
    pub fn set_aside(&self) -> Result<Vec<(PurgeId, String)>> {
        let sql = "select id, record from driftwood.set_aside";
        let rows = self.run(self.database.query(sql, &[], SHORT))?;
        let entries = rows.iter().filter_map(|row| {
            let id = row.get::<_, &[u8]>("id").try_into().ok()?;
            Some((PurgeId(id), row.get("record")))
        });
        Ok(entries.collect())
    }

    /// The name of the document with this ID, unless it is unknown or purged.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn name_of(&self, id: PurgeId) -> Result<Option<DocumentName>> {
        let sql = "select name from driftwood.documents where id = $1 and name is not null";
        let params: [Param<'_>; 1] = [(&&id.0[..], Type::BYTEA)];
        let rows = self.run(self.database.query(sql, &params, SHORT))?;
        let name = rows
            .first()
            .and_then(|row| std::str::from_utf8(row.get("name")).ok());
        Ok(name.and_then(|it| DocumentName::new(it).ok()))
    }

    /// Stores the note on a document's running, interrupted or oversized checkpoint, which [`set_aside`](Self::set_aside)
    /// returns. Removes the note if `record` is `None`.
    ///
    /// # Errors
    /// As [`set_aside`](Self::set_aside).
    pub fn write_set_aside(&self, id: PurgeId, record: Option<&str>) -> Result<()> {
        let sql = "with removed as (delete from driftwood.set_aside where id = $1 and $2 is null)
            insert into driftwood.set_aside select $1, $2 where $2 is not null
            on conflict (id) do update set record = excluded.record";
        let params: [Param<'_>; 2] = [(&&id.0[..], Type::BYTEA), (&record, Type::TEXT)];
        self.run(self.database.query(sql, &params, SHORT)).map(drop)
    }

    fn unflushed(&self) -> MutexGuard<'_, BTreeMap<DocumentName, VecDeque<Record>>> {
        self.unflushed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, document: &DocumentName, change: impl FnOnce(&mut Record)) {
        let mut unflushed = self.unflushed();
        let records = unflushed.entry(document.clone()).or_default();
        if records.back().is_none_or(|it| it.bytes >= RECORD_BYTES) {
            records.push_back(Record::default());
        }
        records.back_mut().map(change);
    }

    /// Runs a query that sees all earlier appends.
    pub(super) fn run<T>(&self, query: impl Future<Output = Result<T>>) -> Result<T> {
        self.flush()?;
        self.runtime.block_on(query)
    }

    /// Writes the oldest queued record of each of up to [`PAGE`] documents. A record that conflicts with a
    /// concurrent write stays queued.
    async fn write_page(
        &self,
        unflushed: &mut BTreeMap<DocumentName, VecDeque<Record>>,
    ) -> Result<()> {
        let reads = unflushed.keys().take(PAGE).map(|name| Exchange {
            document: name.clone(),
            cursor: None,
            append: None,
            quotas: Vec::new(),
        });
        let mut batch: Vec<Exchange> = reads.collect();
        let found = self.database.exchange(&batch).await?;
        for (exchange, found) in batch.iter_mut().zip(found) {
            let (found, record) = (found.outcome?, &unflushed[&exchange.document][0]);
            let mut version = found.version;
            version.merge(&record.raises);
            exchange.cursor = Some(found.cursor);
            exchange.append = Some(Append {
                stamp: getrandom::u64().map_err(|error| StoreError::Engine(error.to_string()))?,
                deltas: record.deltas.clone(),
                raises: record.raises.clone(),
                owners: record.owners.clone(),
                erases: record
                    .deltas
                    .iter()
                    .any(|it| deletion::removes_stored_content(it)),
                exact: true,
                digest: version.digest(),
                deleted: deletion::is_deleted(&version),
            });
        }
        let written = self.database.exchange(&batch).await?;
        for (exchange, written) in batch.iter().zip(written) {
            let outcome = written.outcome?;
            let records = unflushed.get_mut(&exchange.document);
            let records = records.expect("the batch has only queued documents");
            if outcome.appended {
                records.pop_front();
            }
            if records.is_empty() || outcome.cursor.is_purged() {
                unflushed.remove(&exchange.document);
            }
        }
        Ok(())
    }
}

impl Store for PostgresStore {
    fn documents(&self) -> Result<Vec<Stored>> {
        let (mut all, mut from) = (Vec::new(), String::new());
        loop {
            let names = self.names(&from, PAGE)?;
            let Some(last) = names.last() else {
                return Ok(all);
            };
            from = format!("{last}\0");
            all.extend(self.describe(&names)?);
        }
    }

    fn document(&self, name: &DocumentName) -> Result<Option<Stored>> {
        Ok(self.describe(std::slice::from_ref(name))?.pop())
    }

    fn describe(&self, names: &[DocumentName]) -> Result<Vec<Stored>> {
        self.run(self.database.describe(names))
    }

    fn names(&self, from: &str, max: usize) -> Result<Vec<DocumentName>> {
        self.run(self.database.names(from, max))
    }

    fn version(&self, document: &DocumentName) -> Result<Option<VersionVector>> {
        match self.document(document)? {
            Some(it) if it.damaged => Err(corrupt(document, "a record's version does not decode")),
            stored => Ok(stored.map(|it| it.version)),
        }
    }

    fn append(&self, document: &DocumentName, delta: &[u8], to: &VersionVector) -> Result<()> {
        self.add(document, |record| {
            record.deltas.push(delta.into());
            record.bytes += delta.len();
            record.raises.merge(to);
        });
        Ok(())
    }

    fn bind(&self, document: &DocumentName, replica: ReplicaId, principal: &str) -> Result<()> {
        self.add(document, |it| it.owners.push((replica, principal.into())));
        Ok(())
    }

    fn owners(&self) -> Result<Vec<Owner>> {
        let sql = "select name, replica, principal from driftwood.owners join driftwood.documents using (id)";
        let rows = self.run(self.database.query(sql, &[], LONG))?;
        let owners = rows.iter().filter_map(|row| {
            Some(Owner {
                document: name(row)?,
                replica: ReplicaId::new(unsigned(row, "replica")),
                principal: String::from_utf8_lossy(row.get("principal")).into(),
            })
        });
        Ok(owners.collect())
    }

    fn owners_of(&self, document: &DocumentName) -> Result<Vec<Owner>> {
        let sql = "select replica, principal from driftwood.owners where id = $1";
        let id = &PurgeId::of(document).0[..];
        let rows = self.run(self.database.query(sql, &[(&id, Type::BYTEA)], LONG))?;
        let owners = rows.iter().map(|row| Owner {
            document: document.clone(),
            replica: ReplicaId::new(unsigned(row, "replica")),
            principal: String::from_utf8_lossy(row.get("principal")).into(),
        });
        Ok(owners.collect())
    }

    fn mark(&self, mark: &PurgeRecord) -> Result<()> {
        self.run(self.database.raise_purges(mark.id, mark.count))
            .map(drop)
    }

    fn marks(&self) -> Result<Vec<PurgeRecord>> {
        self.run(self.database.purge_records())
    }

    /// Does nothing: [`mark`](Store::mark) already deleted the documents in the transaction that recorded their purge.
    fn purge(&self, _: &BTreeSet<PurgeId>) -> Result<()> {
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        let mut unflushed = self.unflushed();
        while !unflushed.is_empty() {
            self.runtime.block_on(self.write_page(&mut unflushed))?;
        }
        Ok(())
    }

    fn load_some(
        &self,
        document: &DocumentName,
        version: &VersionVector,
        bytes_max: usize,
    ) -> Result<Vec<Arc<[u8]>>> {
        self.run(self.database.load(document, version, None, bytes_max))
    }

    /// Always empty. With PostgreSQL, relays schedule checkpoints from [`Exchanged::is_due`](super::Exchanged) instead.
    fn due(&self) -> Vec<DocumentName> {
        Vec::new()
    }

    fn checkpoint(&self, document: &DocumentName) -> Result<()> {
        self.run(self.database.checkpoint(document)).map(drop)
    }

    fn compact(&self, document: &DocumentName) -> Result<()> {
        self.run(self.database.compact(document, Compaction::Full))
            .map(drop)
    }
}
