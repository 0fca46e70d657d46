//! Checkpoints in PostgreSQL. Any relay may merge a document's log, and does so outside a transaction. If several relays do so
//! at once, only the first to finish stores its checkpoint.

use std::sync::Arc;

use driftwood_sync::{DocumentName, PurgeId};
use tokio::task::spawn_blocking;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::listing::{bounds, names};
use super::log::{corrupt, pack, unpack};
use super::{Database, LONG, Param, Result, SHORT, signed, unsigned};
use crate::checkpoint::job::Compaction;
use crate::checkpoint::{StoredDelta, record_bytes};

/// A checkpoint that is ready to replace a document's log records up to sequence number `seq`.
pub(super) struct Merged {
    purges: i64,
    checkpoints: i64,
    seq: i64,
    stamp: i64,
    state: StoredDelta,
    /// `bytes` is the size of the replaced records. `deltas` counts their deltas, excluding the previous checkpoint.
    bytes: u64,
    deltas: u64,
}

impl Database {
    /// Replaces the older part of a document's log with its merged state. Returns `false` if there was
    /// nothing to merge, or another checkpoint or a purge came first.
    ///
    /// # Errors
    /// If the database is unavailable, or the log cannot be merged.
    pub async fn checkpoint(&self, document: &DocumentName) -> Result<bool> {
        self.compact(document, Compaction::Routine).await
    }

    pub(super) async fn compact(&self, document: &DocumentName, how: Compaction) -> Result<bool> {
        match self.merge_log(document, how).await? {
            Some(merged) => self.replace_log(document, merged).await,
            None => Ok(false),
        }
    }

    pub(super) async fn merge_log(
        &self,
        document: &DocumentName,
        how: Compaction,
    ) -> Result<Option<Merged>> {
        let sql = "select d.purges, d.checkpoints, d.bytes, r.seq = d.base as is_base, r.seq, r.stamp, r.deltas
            from driftwood.documents d join driftwood.records r using (id) where id = $1 order by r.seq";
        let id = &PurgeId::of(document).0[..];
        let rows = self.query(sql, &[(&id, Type::BYTEA)], LONG).await?;
        let name = document.clone();
        let merged = spawn_blocking(move || merge(&name, &rows, how)).await;
        merged.map_err(|_| corrupt(document, "merging the log was interrupted"))?
    }

    pub(super) async fn replace_log(&self, document: &DocumentName, it: Merged) -> Result<bool> {
        let sql = "select driftwood.checkpoint($1, $2, $3, $4, $5, $6, $7, $8, $9, $10), driftwood.durably()";
        let id = &PurgeId::of(document).0[..];
        let params: [Param<'_>; 10] = [
            (&id, Type::BYTEA),
            (&it.purges, Type::INT8),
            (&it.checkpoints, Type::INT8),
            (&it.seq, Type::INT8),
            (&it.stamp, Type::INT8),
            (&it.state.to.encode(), Type::BYTEA),
            (&pack(std::slice::from_ref(&it.state.bytes)), Type::BYTEA),
            (&signed(record_bytes(&it.state.bytes)), Type::INT8),
            (&signed(it.bytes), Type::INT8),
            (&signed(it.deltas), Type::INT8),
        ];
        Ok(self.query_one(sql, &params, LONG).await?.get(0))
    }

    /// A random sample of the documents whose logs still hold erased content.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn with_erased_content(&self) -> Result<Vec<DocumentName>> {
        let sql =
            "select name from driftwood.documents where erased > base order by random() limit 64";
        Ok(names(&self.query(sql, &[], SHORT).await?))
    }

    /// The documents under a prefix that have changed since their last checkpoint, largest first.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn compactable(&self, prefix: &str) -> Result<Vec<DocumentName>> {
        let sql = "select name from driftwood.documents
            where name >= $1 and name < $2 and tail_deltas > 0 order by bytes desc limit 256";
        let (start, end) = bounds(prefix);
        let params: [Param<'_>; 2] = [(&start, Type::BYTEA), (&end, Type::BYTEA)];
        Ok(names(&self.query(sql, &params, LONG).await?))
    }
}

fn merge(document: &DocumentName, rows: &[Row], how: Compaction) -> Result<Option<Merged>> {
    let records = rows.iter().map(|row| unpack(document, row.get("deltas")));
    let mut records = records.collect::<Result<Vec<_>>>()?;
    let bases = usize::from(rows.first().is_some_and(|row| row.get("is_base")));
    // The newest deltas stay out of the checkpoint. Round their number down to whole records, because a record is never split.
    let mut tail = how.tail(records[bases..].iter().flatten().copied());
    let mut tail_bytes = 0;
    while records.len() > bases && records.last().is_some_and(|it| it.len() <= tail) {
        let record = records.pop().unwrap_or_default();
        tail -= record.len();
        tail_bytes += record.into_iter().map(record_bytes).sum::<u64>();
    }
    let deltas = records.concat();
    let base = deltas.first().filter(|_| records.len() == bases);
    let shrinks = base.is_some_and(|&bytes| {
        how.shrinks(Some(&StoredDelta {
            to: driftwood_crdt::VersionVector::new(),
            bytes: Arc::from(bytes),
        }))
    });
    if records.len() == bases && !shrinks {
        return Ok(None);
    }
    let state = how.merge(deltas.iter().copied());
    let last = &rows[records.len() - 1];
    Ok(Some(Merged {
        purges: last.get("purges"),
        checkpoints: last.get("checkpoints"),
        seq: last.get("seq"),
        stamp: last.get("stamp"),
        state: state.map_err(|reason| corrupt(document, reason))?,
        // Derive the size from the total in the document's row instead of summing the records, because older relays
        // count highly compressed records differently.
        bytes: unsigned(last, "bytes").saturating_sub(tail_bytes),
        deltas: (deltas.len() - bases) as u64,
    }))
}
