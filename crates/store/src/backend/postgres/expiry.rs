//! The queries with which a relay frees deleted documents and unused attachments.

use driftwood_sync::{DocumentName, PurgeId, deletion};
use tokio_postgres::types::Type;

use super::listing::{RAISES, names};
use super::log::join_versions;
use super::{LONG, Param, PostgresStore, Result, SHORT};

/// Holds for a discarded document that counts towards no quota. Any other document has a checkpoint with a size or a later delta, so
/// every write ends the condition, even one by an older relay.
pub(super) const IS_RELEASED: &str = "(base_bytes = 0 and tail_deltas = 0)";

impl PostgresStore {
    /// Returns the number of stored documents. O(documents).
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn document_count(&self) -> Result<u64> {
        let sql = "select count(name) from driftwood.documents";
        let row = self.run(self.database.query_one(sql, &[], LONG))?;
        Ok(row.get::<_, i64>(0).unsigned_abs())
    }

    /// Returns up to `max` names in ascending order, starting at `from`. They include every deleted document that is not
    /// [released](Self::release_discarded).
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn maybe_deleted(&self, from: &str, max: usize) -> Result<Vec<DocumentName>> {
        let sql = format!(
            "select name from driftwood.documents
            where name >= $1 and (deleted or digest is null) and not {IS_RELEASED} order by name limit $2"
        );
        let (from, max) = (from.as_bytes(), i64::try_from(max).unwrap_or(i64::MAX));
        let params: [Param<'_>; 2] = [(&from, Type::BYTEA), (&max, Type::INT8)];
        Ok(names(&self.run(self.database.query(&sql, &params, LONG))?))
    }

    /// Takes a document out of its quotas until its next write, if it is discarded and compacted.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn release_discarded(&self, name: &DocumentName) -> Result<()> {
        let id = &PurgeId::of(name).0[..];
        let sql = format!("select stamp, {RAISES} from driftwood.documents d where id = $1");
        for row in self.run(self.database.query(&sql, &[(&id, Type::BYTEA)], SHORT))? {
            let (stamp, raises): (i64, Option<&[u8]>) = (row.get(0), row.get(1));
            if deletion::is_discarded(&join_versions(name, raises.unwrap_or_default())?) {
                let sql = "update driftwood.documents set base_bytes = 0
                    where id = $1 and stamp = $2 and tail_deltas = 0 and base_bytes > 0";
                let params: [Param<'_>; 2] = [(&id, Type::BYTEA), (&stamp, Type::INT8)];
                self.run(self.database.query(sql, &params, SHORT))?;
            }
        }
        Ok(())
    }

    /// Returns what [`write_expiry_note`](Self::write_expiry_note) has stored for one document, or for all.
    ///
    /// # Errors
    /// If the database is unavailable, or its schema is older than revision 3.
    pub fn expiry_notes(&self, only: Option<PurgeId>) -> Result<Vec<(PurgeId, String)>> {
        let sql = "select id, note from driftwood.expiry where id between $1 and $2";
        let [first, last] = only.map_or([[0; 16], [0xff; 16]], |it| [it.0; 2]);
        let params: [Param<'_>; 2] = [(&&first[..], Type::BYTEA), (&&last[..], Type::BYTEA)];
        let rows = self.run(self.database.query(sql, &params, LONG))?;
        let notes = rows.iter().filter_map(|row| {
            let id = row.get::<_, &[u8]>("id").try_into().ok()?;
            Some((PurgeId(id), row.get("note")))
        });
        Ok(notes.collect())
    }

    /// Returns the text of [`replace_expiry_clock`](Self::replace_expiry_clock).
    ///
    /// # Errors
    /// As [`expiry_notes`](Self::expiry_notes).
    pub fn expiry_clock(&self) -> Result<Option<String>> {
        let sql = "select note from driftwood.expiry where id = 'clock'";
        let row = self.run(self.database.query(sql, &[], SHORT))?.pop();
        Ok(row.map(|it| it.get("note")))
    }

    /// Stores the clock on which the relays' retention periods run, if it is still `old`. Returns whether it was.
    ///
    /// # Errors
    /// As [`expiry_notes`](Self::expiry_notes).
    pub fn replace_expiry_clock(&self, old: Option<&str>, new: &str) -> Result<bool> {
        let sql = "insert into driftwood.expiry as e values ('clock', $2)
            on conflict (id) do update set note = excluded.note where e.note = $1 returning 1";
        let params: [Param<'_>; 2] = [(&old, Type::TEXT), (&new, Type::TEXT)];
        let rows = self.run(self.database.query(sql, &params, SHORT))?;
        Ok(!rows.is_empty())
    }

    /// Returns the value of [`set_expiry_paused`](Self::set_expiry_paused).
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn is_expiry_paused(&self) -> Result<bool> {
        let sql = "select 1 from driftwood.owners where id = 'expiry paused'";
        Ok(!self.run(self.database.query(sql, &[], SHORT))?.is_empty())
    }

    /// Pauses expiry on all relays, or ends the pause. The row is in `owners`, because a crash empties the table `expiry`.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn set_expiry_paused(&self, is_paused: bool) -> Result<()> {
        let sql = if is_paused {
            "insert into driftwood.owners (id, replica, seq, principal) values ('expiry paused', 0, 0, '')
            on conflict (id, replica) do nothing returning driftwood.durably()"
        } else {
            "delete from driftwood.owners where id = 'expiry paused'"
        };
        self.run(self.database.query(sql, &[], SHORT)).map(drop)
    }

    /// Checks for a rollback, and returns the [epoch](super::Database::epoch).
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn current_epoch(&self) -> Result<Option<u64>> {
        self.run(async {
            self.database.detect_rollback().await?;
            self.database.epoch().await
        })
    }

    /// Stores the relays' note on what may expire in a document, or removes it.
    ///
    /// # Errors
    /// As [`expiry_notes`](Self::expiry_notes).
    pub fn write_expiry_note(&self, id: PurgeId, note: Option<&str>) -> Result<()> {
        let sql = "with removed as (delete from driftwood.expiry where id = $1 and $2 is null)
            insert into driftwood.expiry select $1, $2 where $2 is not null
            on conflict (id) do update set note = excluded.note";
        let params: [Param<'_>; 2] = [(&&id.0[..], Type::BYTEA), (&note, Type::TEXT)];
        self.run(self.database.query(sql, &params, SHORT)).map(drop)
    }
}
