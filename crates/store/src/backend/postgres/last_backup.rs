//! The time of the last backup. Its row is in `owners`, under an ID that no document has, so it needs no schema revision.

use tokio_postgres::types::Type;

use super::{Param, PostgresStore, Result, SHORT};

impl PostgresStore {
    /// Returns the value of [`set_last_backup`](Self::set_last_backup).
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn last_backup(&self) -> Result<Option<u64>> {
        let sql = "select seq from driftwood.owners where id = 'last backup'";
        let row = self.run(self.database.query(sql, &[], SHORT))?.pop();
        Ok(row.and_then(|it| it.get::<_, i64>(0).try_into().ok()))
    }

    /// Records the Unix time, in seconds, at which the last complete backup began.
    ///
    /// # Errors
    /// If the database is unavailable or read-only.
    pub fn set_last_backup(&self, time_s: u64) -> Result<()> {
        let sql = "insert into driftwood.owners (id, replica, seq, principal) values ('last backup', 0, $1, '')
            on conflict (id, replica) do update set seq = excluded.seq";
        let time_s = time_s.cast_signed();
        let params: [Param<'_>; 1] = [(&time_s, Type::INT8)];
        self.run(self.database.query(sql, &params, SHORT)).map(drop)
    }
}
