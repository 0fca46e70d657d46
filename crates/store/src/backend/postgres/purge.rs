//! Purges (permanently deletes) documents. A purge raises a counter in the document's row, which makes appends and
//! checkpoints that started before the purge fail.

use std::collections::BTreeMap;

use driftwood_sync::{DocumentName, PurgeId, PurgeRecord, RelayId, Time};
use tokio_postgres::types::Type;

use super::{Database, LONG, Param, Result, SHORT, signed, unsigned};

/// The state after [`Database::purge`].
#[derive(Clone, Debug)]
pub struct PurgeResult {
    /// The document's purge record; `None` if it was never purged.
    pub record: Option<PurgeRecord>,
    /// Whether this call deleted any content.
    pub existed: bool,
}

/// Builds a `PurgeRecord` from a document's purge counter, which is all that the database stores. The counter is
/// derived from the clock, so it also gives the time. The list of relays that must confirm the purge is empty.
fn record(id: PurgeId, count: u64) -> Option<PurgeRecord> {
    (count > 0).then(|| PurgeRecord {
        id,
        count,
        time: Time::from_millis(count / 2),
        by: RelayId(0),
        relays: BTreeMap::new(),
    })
}

impl Database {
    /// A document's purge record, if it was ever purged.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn purge_record(&self, document: &DocumentName) -> Result<Option<PurgeRecord>> {
        let (sql, id) = (
            "select purges from driftwood.documents where id = $1",
            PurgeId::of(document),
        );
        let rows = self.query(sql, &[(&&id.0[..], Type::BYTEA)], SHORT).await?;
        Ok(rows
            .first()
            .and_then(|row| record(id, unsigned(row, "purges"))))
    }

    /// Deletes a document's rows and blocks its name from reuse. With `lift`, unblocks the name instead. Other relays notice the
    /// change on a [`Broadcast::Changed`](driftwood_sync::shared::Broadcast), or at their next poll.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn purge(
        &self,
        document: &DocumentName,
        lift: bool,
        now: Time,
    ) -> Result<PurgeResult> {
        let known = self.purge_record(document).await?;
        let count = known.as_ref().map_or(0, |it| it.count);
        if (count % 2 == 1) != lift {
            // The document is already in the requested state. Still wait for a durable commit, because an earlier
            // attempt may have committed without reaching the standby.
            self.query("select driftwood.durably()", &[], SHORT).await?;
            return Ok(PurgeResult {
                record: known,
                existed: false,
            });
        }
        let count = PurgeRecord::count_after(count, now);
        self.raise_purges(PurgeId::of(document), count).await
    }

    pub(super) async fn raise_purges(&self, id: PurgeId, count: u64) -> Result<PurgeResult> {
        let sql = "select p.*, driftwood.durably() from driftwood.purge($1, $2) p";
        let params: [Param<'_>; 2] = [(&&id.0[..], Type::BYTEA), (&signed(count), Type::INT8)];
        let row = self.query_one(sql, &params, LONG).await?;
        Ok(PurgeResult {
            record: record(id, unsigned(&row, "count")),
            existed: row.get("existed"),
        })
    }

    pub(super) async fn purge_records(&self) -> Result<Vec<PurgeRecord>> {
        let sql = "select id, purges from driftwood.documents where purges > 0 order by id";
        let rows = self.query(sql, &[], LONG).await?;
        let records = rows.iter().filter_map(|row| {
            let id = row.get::<_, &[u8]>("id").try_into().ok()?;
            record(PurgeId(id), unsigned(row, "purges"))
        });
        Ok(records.collect())
    }
}
