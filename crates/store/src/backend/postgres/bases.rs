//! The tables for HTTP writes against a base: the held versions, and the receipts of the writes. Both are unlogged.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Dot, ReplicaId};
use driftwood_sync::PurgeId;
use tokio_postgres::types::Type;

use super::{LONG, Param, PostgresStore, Result, SHORT, StoreError, signed, unsigned};

/// A version of a document that one user holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HoldKey {
    /// The document.
    pub document: PurgeId,
    /// The digest of the version.
    pub digest: u64,
    /// The user; empty without authentication.
    pub user: Arc<str>,
}

/// The content of a held version.
#[derive(Clone, Debug)]
pub struct HeldState {
    /// The whole state as one delta, with its tombstones.
    pub bytes: Arc<[u8]>,
    /// An upper bound on its decoded size.
    pub decoded_bytes: u64,
}

/// A request to hold a version.
#[derive(Clone, Debug)]
pub struct Hold {
    /// What is held, and by whom.
    pub key: HoldKey,
    /// The content.
    pub state: HeldState,
    /// How long the hold lasts.
    pub lifetime: Duration,
    /// The bytes that it counts towards the limits.
    pub bytes: u64,
    /// The limit on the bytes of this user's holds.
    pub user_bytes_max: u64,
    /// The limit on the bytes of all holds.
    pub bytes_max: u64,
}

/// The limit that has refused a [`Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldLimit {
    /// [`Hold::user_bytes_max`].
    User,
    /// [`Hold::bytes_max`].
    Total,
}

/// A value that changes with each erasure, discard and purge of a document.
#[derive(Clone, Copy, Debug, Default)]
pub struct HoldTicket(i64);

/// The dots that a write against a base has taken.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    /// The write's first dot.
    pub first: Dot,
    /// Its last dot, which has the same replica ID.
    pub last: Dot,
    /// A hash of the user and the request.
    pub request: u64,
    /// The digest of the base together with the write.
    pub digest: u64,
}

impl PostgresStore {
    /// Checks that the user can use the tables of holds and receipts. Unlike a statement on them, a failure closes no connections.
    ///
    /// # Errors
    /// If the database is unavailable, its schema lacks the tables, or the user lacks a right to them.
    pub fn check_base_tables(&self) -> Result<()> {
        let sql = "select bool_and(coalesce(has_table_privilege(to_regclass(t), r), false))
            from unnest(array['driftwood.holds', 'driftwood.receipts']) t,
                 unnest(array['SELECT', 'INSERT', 'UPDATE', 'DELETE']) r";
        if self.run(self.database.query_one(sql, &[], SHORT))?.get(0) {
            return Ok(());
        }
        Err(StoreError::Unavailable(
            "`hold` and `base` need the tables driftwood.holds and driftwood.receipts; start a relay once as the \
             owner of the schema, and GRANT this user all rights on them"
                .into(),
        ))
    }

    /// Returns the ticket for a hold. Call it before reading the state that is to be held.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub fn hold_ticket(&self, document: PurgeId) -> Result<HoldTicket> {
        let sql = "select erased + purges from driftwood.documents where id = $1";
        let params: [Param<'_>; 1] = [(&&document.0[..], Type::BYTEA)];
        let rows = self.run(self.database.query(sql, &params, SHORT))?;
        Ok(HoldTicket(rows.first().map_or(0, |row| row.get(0))))
    }

    /// Stores or extends a hold, unless that would exceed a limit. Holds that were [used](Self::use_hold) make room for it.
    ///
    /// # Errors
    /// If the database is unavailable, or lacks the table of holds.
    pub fn hold(&self, hold: &Hold, ticket: HoldTicket) -> Result<Option<HoldLimit>> {
        let sql = "select driftwood.hold(
            ($1, $2, $3, $4, now() + make_interval(secs => $5), false, $6, $7, $8)::driftwood.holds, $9, $10)";
        let params: [Param<'_>; 10] = [
            (&&hold.key.document.0[..], Type::BYTEA),
            (&signed(hold.key.digest), Type::INT8),
            (&hold.key.user.as_bytes(), Type::BYTEA),
            (&ticket.0, Type::INT8),
            (&hold.lifetime.as_secs_f64(), Type::FLOAT8),
            (&signed(hold.bytes), Type::INT8),
            (&signed(hold.state.decoded_bytes), Type::INT8),
            (&&*hold.state.bytes, Type::BYTEA),
            (&signed(hold.user_bytes_max), Type::INT8),
            (&signed(hold.bytes_max), Type::INT8),
        ];
        let row = self.run(self.database.query_one(sql, &params, LONG))?;
        Ok(row.get::<_, Option<&str>>(0).map(|limit| match limit {
            "user" => HoldLimit::User,
            _ => HoldLimit::Total,
        }))
    }

    /// Returns a version that any user holds, and marks the key's own hold as used.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn use_hold(&self, key: &HoldKey) -> Result<Option<HeldState>> {
        let sql = "with marked as (update driftwood.holds set used = true where id = $1 and digest = $2 and principal = $3)
            select state, decoded_bytes from driftwood.holds where id = $1 and digest = $2 and expires > now() limit 1";
        let params: [Param<'_>; 3] = [
            (&&key.document.0[..], Type::BYTEA),
            (&signed(key.digest), Type::INT8),
            (&key.user.as_bytes(), Type::BYTEA),
        ];
        let rows = self.run(self.database.query(sql, &params, LONG))?;
        Ok(rows.first().map(|row| HeldState {
            bytes: row.get::<_, &[u8]>("state").into(),
            decoded_bytes: unsigned(row, "decoded_bytes"),
        }))
    }

    /// Stores a receipt. It replaces one with the same first dot, whose write was refused.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn add_receipt(&self, document: PurgeId, receipt: Receipt) -> Result<()> {
        let sql = "insert into driftwood.receipts values ($1, $2, $3, $4, $5, $6, now())
            on conflict (id, replica, first_seq) do update set last_seq = $4, request = $5, digest = $6, written = now()";
        let params: [Param<'_>; 6] = [
            (&&document.0[..], Type::BYTEA),
            (&signed(receipt.first.replica.get()), Type::INT8),
            (&signed(receipt.first.seq), Type::INT8),
            (&signed(receipt.last.seq), Type::INT8),
            (&signed(receipt.request), Type::INT8),
            (&signed(receipt.digest), Type::INT8),
        ];
        self.run(self.database.query(sql, &params, SHORT)).map(drop)
    }

    /// Returns up to `max` of a document's newest receipts.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn receipts(&self, document: PurgeId, max: usize) -> Result<Vec<Receipt>> {
        let sql = "select * from driftwood.receipts where id = $1 order by written desc limit $2";
        let params: [Param<'_>; 2] = [
            (&&document.0[..], Type::BYTEA),
            (&signed(max as u64), Type::INT8),
        ];
        let rows = self.run(self.database.query(sql, &params, SHORT))?;
        let receipts = rows.iter().map(|row| {
            let replica = ReplicaId::new(unsigned(row, "replica"));
            Receipt {
                first: Dot::new(replica, unsigned(row, "first_seq")),
                last: Dot::new(replica, unsigned(row, "last_seq")),
                request: unsigned(row, "request"),
                digest: unsigned(row, "digest"),
            }
        });
        Ok(receipts.collect())
    }

    /// Deletes the holds that have expired or precede an erasure, discard or purge, and the receipts that are older than `age`.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn sweep_bases(&self, age: Duration) -> Result<()> {
        // Locked rows are left to the next sweep, so that concurrent statements cannot deadlock.
        let sql = "with holds as (delete from driftwood.holds where (id, digest, principal) in (
                select id, digest, principal from driftwood.holds h where expires <= now()
                    or removals is distinct from (select erased + purges from driftwood.documents d where d.id = h.id)
                for update of h skip locked))
            delete from driftwood.receipts where (id, replica, first_seq) in (
                select id, replica, first_seq from driftwood.receipts where written < now() - make_interval(secs => $1)
                for update skip locked)";
        let params: [Param<'_>; 1] = [(&age.as_secs_f64(), Type::FLOAT8)];
        self.run(self.database.query(sql, &params, SHORT)).map(drop)
    }
}
