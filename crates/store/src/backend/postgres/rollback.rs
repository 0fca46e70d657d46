//! Detects that the database is a restored copy or a promoted standby, which may lack acknowledged changes.
//!
//! One row describes the server and the transaction that wrote it. A restore or a failover preserves the
//! row's content, but makes that description false. The row is in `owners`, under an ID that no document
//! can have, because a new table would stop logical replication. Its `seq` is the time of the last detection.

use driftwood_sync::Time;

use super::{Database, Result, SHORT, unsigned};

const CREATE: &str = "insert into driftwood.owners (id, replica, seq, principal)
    values ('identity', 0, 0, '{}') on conflict (id, replica) do nothing";

const MARK_RESTORED: &str = r#"insert into driftwood.owners (id, replica, seq, principal)
    values ('identity', 0, 0, '{"xid": "restored"}')
    on conflict (id, replica) do update set principal = excluded.principal
    returning driftwood.durably()"#;

const COMPARE: &str = include_str!("rollback.sql");

const READ: &str = "select seq from driftwood.owners where id = 'identity' and seq > 0";

/// Whenever the row is written, its content changes, because it names the writing transaction.
pub(super) const EPOCH: &str = "select ('x' || left(encode(sha256(principal || int8send(seq)), 'hex'), 15))::bit(60)::bigint as epoch
    from driftwood.owners where id = 'identity'";

const STARTED: &str =
    "select (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint as started";

impl Database {
    /// Creates the row that identifies this database for rollback detection, unless it exists. Call this only at
    /// start-up: during a restore, the new row could collide with the restored one.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn track_identity(&self) -> Result<()> {
        self.query(CREATE, &[], SHORT).await.map(drop)
    }

    /// Compares the database with its recorded identity, and returns when a rollback was last detected. All
    /// relays get the same time.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn detect_rollback(&self) -> Result<Option<Time>> {
        self.query(COMPARE, &[], SHORT).await?;
        let row = self.query(READ, &[], SHORT).await?.pop();
        Ok(row.map(|row| Time::from_millis(unsigned(&row, "seq"))))
    }

    /// Returns a number that is the same for all relays, and differs for a new database and after each rollback that
    /// [`detect_rollback`](Self::detect_rollback) has found. It is `None` while the identifying row is missing.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn epoch(&self) -> Result<Option<u64>> {
        let row = self.query(EPOCH, &[], SHORT).await?.pop();
        Ok(row.map(|row| unsigned(&row, "epoch")))
    }

    /// Returns a number that differs after each start of the server. A restored disk snapshot leaves no other trace.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn server_run(&self) -> Result<u64> {
        let row = self.query_one(STARTED, &[], SHORT).await?;
        Ok(unsigned(&row, "started"))
    }

    /// Makes the next [`detect_rollback`](Self::detect_rollback) report a rollback.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn mark_restored(&self) -> Result<()> {
        self.query(MARK_RESTORED, &[], SHORT).await.map(drop)
    }
}
