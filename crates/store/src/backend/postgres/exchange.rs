//! Executes a batch of [`Exchange`]s in one SQL statement. An exchange reads a document's new records and may append one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::ReplicaId;
use driftwood_sync::shared::{Append, Cursor, Exchange, Outcome};
use driftwood_sync::{PurgeId, serial};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::log::{join_versions, pack, unpack};
use super::{Database, Param, Result, SHORT, signed, unsigned};
use crate::checkpoint;

const READ: &str = "select o.*, (select driftwood.durably()) as replicated
    from driftwood.read($1, $2, $3, $4) o";

const APPEND: &str = "select o.*, (select driftwood.durably()) as replicated from driftwood.append(
    $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18) o";

/// Replaces [`APPEND`] if the batch has [`serial`] changes, which `$19` flags. The first call takes their records as exact, and keeps the
/// rows of the refused ones locked. The second appends such a record after all, unless a missed record has the tag `$20` or `$21`. If those bytes
/// occur by chance, the relay only repeats the append. `offset 0` keeps the planner from repeating the call for each column.
const APPEND_SERIAL: &str = "select (r.o).*, (select driftwood.durably()) as replicated from (
    select n, case when $19[n] and not (o).appended and position($20 in (o).raises) + position($21 in (o).raises) = 0 then (
        select again from driftwood.append(
            $1[n:n], $2[n:n], $3[n:n], $4[n:n], $5[n:n], $6[n:n], $7[n:n], $8[n:n], $9[n:n], $10[n:n],
            $11[n:n], $12[n:n], array[false], $14[n:n], $15[n:n], $16, $17, $18) again
    ) else o end as o
    from (select o, (row_number() over ())::int as n from driftwood.append(
        $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18) o) tried
    offset 0) r order by r.n";

/// The result of one `Exchange`: a read of a document's new records, with an optional append.
#[derive(Debug)]
pub struct Exchanged {
    /// The result to pass to the sync `Node`, or [`StoreError::Corrupt`](crate::StoreError::Corrupt).
    pub outcome: Result<Outcome>,
    /// Whether the document needs a [checkpoint](Database::checkpoint) after this append.
    pub is_due: bool,
}

impl Database {
    /// Executes a batch of reads and appends, each for a different document, and returns their results in order.
    /// The appends are committed in one transaction.
    ///
    /// # Errors
    /// If the database is unavailable. The records may then have been appended or not.
    pub async fn exchange(&self, batch: &[Exchange]) -> Result<Vec<Exchanged>> {
        let mut sorted: Vec<_> = (batch.iter().enumerate())
            .map(|(index, it)| (PurgeId::of(&it.document), index, it))
            .collect();
        sorted.sort_unstable_by_key(|&(id, ..)| id);
        let ids: Vec<&[u8]> = sorted.iter().map(|(id, ..)| &id.0[..]).collect();
        let exchanges: Vec<&Exchange> = sorted.iter().map(|&(.., it)| it).collect();
        // If an exchange has no cursor (its position in the document's log), each cursor field is sent as -1. That matches no
        // document, so the database treats the cursor as stale and returns the document's full version and replica owners.
        let field = |get: fn(Cursor) -> u64| -> Vec<i64> {
            let cursors = exchanges.iter().map(|it| it.cursor);
            cursors
                .map(|it| it.map_or(-1, |it| signed(get(it))))
                .collect()
        };
        let (purges, seqs) = (field(|it| it.purges), field(|it| it.seq));
        let stamps = field(|it| it.stamp);
        let cursors: [Param<'_>; 4] = [
            (&ids, Type::BYTEA_ARRAY),
            (&purges, Type::INT8_ARRAY),
            (&seqs, Type::INT8_ARRAY),
            (&stamps, Type::INT8_ARRAY),
        ];
        let rows = if batch.iter().any(|it| it.append.is_some()) {
            self.append(&ids, &exchanges, &cursors).await?
        } else {
            self.query(READ, &cursors, SHORT).await?
        };
        // Check that a synchronous standby is still configured. If an operator removes it, waiting commits succeed
        // unreplicated and without a warning.
        let waited = rows.first().is_some_and(|row| row.get("replicated"));
        let replicated =
            self.settings.replicated_storage || (waited && self.has_synchronous_standby().await?);

        let prefixes: BTreeSet<&str> = (batch.iter())
            .flat_map(|it| it.quotas.iter().map(|prefix| &**prefix))
            .collect();
        let usage = self.usage(prefixes).await?;
        let mut results: Vec<_> = (sorted.iter().zip(&rows))
            .map(|(&(_, index, exchange), row)| {
                let outcome = outcome(exchange, row).map(|outcome| {
                    let asked = usage
                        .iter()
                        .filter(|it| exchange.quotas.contains(&it.prefix));
                    Outcome {
                        replicated,
                        usage: asked.cloned().collect(),
                        ..outcome
                    }
                });
                let is_due = row.get("appended") && is_due(row);
                (index, Exchanged { outcome, is_due })
            })
            .collect();
        results.sort_unstable_by_key(|&(index, _)| index);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    async fn append(
        &self,
        ids: &[&[u8]],
        exchanges: &[&Exchange],
        cursors: &[Param<'_>],
    ) -> Result<Vec<Row>> {
        let appends: Vec<&Append> = (exchanges.iter())
            .map(|it| {
                it.append
                    .as_ref()
                    .expect("a batch does not mix reads and writes")
            })
            .collect();
        let numbers = |get: fn(&Append) -> u64| -> Vec<i64> {
            appends.iter().map(|it| signed(get(it))).collect()
        };
        let flags =
            |get: fn(&Append) -> bool| -> Vec<bool> { appends.iter().map(|it| get(it)).collect() };
        let names: Vec<&[u8]> = (exchanges.iter())
            .map(|it| it.document.as_str().as_bytes())
            .collect();
        let raises: Vec<Vec<u8>> = appends.iter().map(|it| it.raises.encode()).collect();
        let deltas: Vec<Vec<u8>> = appends.iter().map(|it| pack(&it.deltas)).collect();
        let (mut owner_ids, mut replicas, mut principals) = (Vec::new(), Vec::new(), Vec::new());
        for (&id, append) in ids.iter().zip(&appends) {
            for (replica, principal) in &append.owners {
                owner_ids.push(id);
                replicas.push(signed(replica.get()));
                principals.push(principal.as_bytes());
            }
        }
        let exact = flags(|it| it.exact || serial::is_in(&it.raises));
        let records: [Param<'_>; 14] = [
            (&names, Type::BYTEA_ARRAY),
            (&numbers(|it| it.stamp), Type::INT8_ARRAY),
            (&raises, Type::BYTEA_ARRAY),
            (&deltas, Type::BYTEA_ARRAY),
            (&numbers(|it| it.deltas.len() as u64), Type::INT8_ARRAY),
            (&numbers(size), Type::INT8_ARRAY),
            (&flags(|it| it.erases), Type::BOOL_ARRAY),
            (&flags(|it| !it.owners.is_empty()), Type::BOOL_ARRAY),
            (&exact, Type::BOOL_ARRAY),
            (&numbers(|it| it.digest), Type::INT8_ARRAY),
            (&flags(|it| it.deleted), Type::BOOL_ARRAY),
            (&owner_ids, Type::BYTEA_ARRAY),
            (&replicas, Type::INT8_ARRAY),
            (&principals, Type::BYTEA_ARRAY),
        ];
        let mebibytes = appends.iter().map(|it| size(it)).sum::<u64>() >> 20;
        let limit = SHORT + Duration::from_secs(mebibytes);
        let only_serial = flags(|it| !it.exact && serial::is_in(&it.raises));
        let tags = serial::ENCODED_TAGS.map(Vec::from);
        let (mut sql, mut params) = (APPEND, [cursors, &records].concat());
        if only_serial.contains(&true) {
            sql = APPEND_SERIAL;
            params.push((&only_serial, Type::BOOL_ARRAY));
            for tag in &tags {
                params.push((tag, Type::BYTEA));
            }
        }
        self.query(sql, &params, limit).await
    }
}

fn size(append: &Append) -> u64 {
    append
        .deltas
        .iter()
        .map(|delta| crate::checkpoint::record_bytes(delta))
        .sum()
}

fn is_due(row: &Row) -> bool {
    let base_bytes = unsigned(row, "base_bytes");
    let tail_bytes = unsigned(row, "bytes").saturating_sub(base_bytes);
    row.get("has_erased")
        || checkpoint::is_due(unsigned(row, "tail_deltas"), tail_bytes, base_bytes)
}

fn outcome(exchange: &Exchange, row: &Row) -> Result<Outcome> {
    let bytes = |column| row.get::<_, Option<&[u8]>>(column).unwrap_or_default();
    let replicas: Option<Vec<i64>> = row.get("replicas");
    let principals: Option<Vec<&[u8]>> = row.get("principals");
    let owners = (replicas.into_iter().flatten()).zip(principals.into_iter().flatten());
    let owners = owners.map(|(replica, principal)| {
        let replica = ReplicaId::new(replica.cast_unsigned());
        (replica, String::from_utf8_lossy(principal).into())
    });
    let deltas = unpack(&exchange.document, bytes("deltas"))?;
    Ok(Outcome {
        appended: row.get("appended"),
        cursor: Cursor {
            purges: unsigned(row, "purges"),
            seq: unsigned(row, "head"),
            stamp: unsigned(row, "stamp"),
        },
        reset: row.get("reset"),
        version: join_versions(&exchange.document, bytes("raises"))?,
        deltas: deltas.into_iter().map(Arc::from).collect(),
        owners: owners.collect(),
        bytes: unsigned(row, "bytes"),
        ..Outcome::default()
    })
}
