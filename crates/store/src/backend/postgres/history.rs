//! The table of version histories. The relay defines their content.

use driftwood_sync::{DocumentName, PurgeId};
use tokio_postgres::types::Type;

use super::listing::names;
use super::{LONG, Param, PostgresStore, Result, SHORT};

/// The state of a history and its document when they were read. A write succeeds only while it is unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistoryTicket {
    purges: i64,
    stamp: i64,
}

impl PostgresStore {
    /// Returns whether the schema has the table of histories, and whether the user has the rights to write it.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn history_table(&self) -> Result<(bool, bool)> {
        let sql = "select t is not null, coalesce((select bool_and(has_table_privilege(t, r))
            from unnest(array['SELECT', 'INSERT', 'UPDATE', 'DELETE']) r), false)
            from to_regclass('driftwood.histories') t";
        let row = self.run(self.database.query_one(sql, &[], SHORT))?;
        Ok((row.get(0), row.get(1)))
    }

    /// Returns the size of the table of histories on disk, or 0 if there is none.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn history_bytes(&self) -> Result<u64> {
        let sql = "select coalesce(pg_total_relation_size(to_regclass('driftwood.histories')), 0)";
        let row = self.run(self.database.query_one(sql, &[], SHORT))?;
        Ok(row.get::<_, i64>(0).unsigned_abs())
    }

    /// Returns up to `bytes_max` bytes of a document's history, if it has one.
    ///
    /// # Errors
    /// If the database is unavailable, or its schema is older than revision 4.
    pub fn history(
        &self,
        id: PurgeId,
        bytes_max: usize,
    ) -> Result<(HistoryTicket, Option<Vec<u8>>)> {
        let sql = "select d.purges, coalesce(h.stamp, 0), substring(h.content for $2)
            from driftwood.documents d left join driftwood.histories h using (id) where id = $1";
        let bytes_max = i32::try_from(bytes_max).unwrap_or(i32::MAX - 1);
        let params: [Param<'_>; 2] = [(&&id.0[..], Type::BYTEA), (&bytes_max, Type::INT4)];
        let rows = self.run(self.database.query(sql, &params, LONG))?;
        Ok(rows.first().map_or_else(Default::default, |row| {
            let (purges, stamp) = (row.get(0), row.get(1));
            (HistoryTicket { purges, stamp }, row.get(2))
        }))
    }

    /// Durably replaces a history. Returns `false` if it was written, or its document was purged, since `ticket` was read.
    ///
    /// # Errors
    /// As [`history`](Self::history).
    pub fn put_history(
        &self,
        name: &DocumentName,
        ticket: HistoryTicket,
        content: &[u8],
    ) -> Result<bool> {
        // `ignore_fsync` takes effect only where a statement itself calls `durably`, so that call must come first.
        let sql = "select case when driftwood.durably() is not null
            then driftwood.put_history($1, $2, $3, $4, $5, $6) end";
        let (id, stamp) = (
            PurgeId::of(name).0,
            (driftwood_net::random() | 1).cast_signed(),
        );
        let params: [Param<'_>; 6] = [
            (&&id[..], Type::BYTEA),
            (&name.as_str().as_bytes(), Type::BYTEA),
            (&ticket.purges, Type::INT8),
            (&ticket.stamp, Type::INT8),
            (&stamp, Type::INT8),
            (&content, Type::BYTEA),
        ];
        Ok(self
            .run(self.database.query_one(sql, &params, LONG))?
            .get(0))
    }

    /// Durably deletes a history.
    ///
    /// # Errors
    /// As [`history`](Self::history).
    pub fn delete_history(&self, id: PurgeId) -> Result<()> {
        let sql = "delete from driftwood.histories where id = $1 returning driftwood.durably()";
        self.run(self.database.query(sql, &[(&&id.0[..], Type::BYTEA)], LONG))
            .map(drop)
    }

    /// Returns the documents that have a history, except those under the prefixes in `except`.
    ///
    /// # Errors
    /// As [`history`](Self::history).
    pub fn history_names(&self, except: &[&str]) -> Result<Vec<DocumentName>> {
        let sql = "select name from driftwood.histories
            where not exists (select from unnest($1) p where substring(name for octet_length(p)) = p) order by name";
        let except: Vec<&[u8]> = except.iter().map(|it| it.as_bytes()).collect();
        Ok(names(&self.run(self.database.query(
            sql,
            &[(&except, Type::BYTEA_ARRAY)],
            LONG,
        ))?))
    }
}
