//! PostgreSQL as a store that [several relays share](driftwood_sync::shared).
//!
//! Each operation is one statement without session state, so it also works through a pooler in
//! transaction mode. `postgres/schema.sql` has the tables and the functions that make writes atomic.

mod bases;
mod blocking;
mod bus;
mod catalog;
mod checkpoint;
mod connection;
mod exchange;
mod expiry;
mod history;
mod last_backup;
mod listing;
mod log;
mod pacing;
mod problem;
mod purge;
mod relays;
mod revocations;
mod rollback;
mod schema;
mod settings;
mod tls;
mod url;

use std::sync::atomic::Ordering;
use std::time::Duration;

use deadpool::managed::{Object, Pool, PoolError, QueueMode, WeakPool};
use tokio::time::{sleep, timeout};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};

pub use self::bases::{HeldState, Hold, HoldKey, HoldLimit, HoldTicket, Receipt};
pub use self::blocking::PostgresStore;
pub use self::bus::{Bus, BusEvent};
use self::connection::Endpoint;
pub use self::exchange::Exchanged;
pub use self::history::HistoryTicket;
pub use self::pacing::pause_after_batch;
use self::problem::describe;
pub use self::purge::PurgeResult;
pub use self::revocations::RevocationEntry;
pub use self::schema::SchemaState;
pub use self::settings::DatabaseSettings;
use crate::base::error::StoreError;

/// A pooled connection is closed after it has been unused for this long.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// The pause before a request asks the pool again, after the server has refused a further connection.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);

/// The SQL call that statements include to make their commit durable.
const DURABLY: &str = "driftwood.durably()";

/// Replaces [`DURABLY`], which fails for a relay that does not declare the schema's version.
const DURABLY_WITH_VERSION: &str =
    "case set_config('driftwood.version', '3', true) when '3' then driftwood.durably() end";

/// Used instead of [`DURABLY`] if [`DatabaseSettings::ignore_fsync`] is set. Each statement repeats the setting,
/// because a pooler does not keep session settings.
const DURABLY_WITHOUT_FSYNC: &str =
    "case set_config('driftwood.ignore_fsync', 'on', true) when 'on' then driftwood.durably() end";

/// The time limit of a statement that moves little data.
const SHORT: Duration = Duration::from_secs(10);

/// The time limit of a statement that may move a whole document or listing.
const LONG: Duration = Duration::from_secs(120);

type Result<T> = std::result::Result<T, StoreError>;

type Param<'a> = (&'a (dyn ToSql + Sync), Type);

/// A pool of connections to a database. Cheap to clone.
///
/// Once it is open, every failure is [`StoreError::Unavailable`]. A failed write may have been committed.
#[derive(Clone)]
pub struct Database {
    pool: Pool<Endpoint>,
    settings: DatabaseSettings,
}

impl Database {
    /// Connects to a `postgres://` URL, and checks that the server can store changes durably. It does not
    /// touch the schema; call [`migrate`](Self::migrate) next.
    ///
    /// # Errors
    /// [`StoreError::Unusable`], with the cause and never the password.
    pub async fn connect(url: &str) -> Result<Self> {
        Self::connect_with(url, DatabaseSettings::default()).await
    }

    /// Like [`connect`](Self::connect), with settings.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), and if a setting is invalid.
    pub async fn connect_with(url: &str, settings: DatabaseSettings) -> Result<Self> {
        let pool = Pool::builder(Endpoint::parse(url)?)
            .max_size(settings.pool_size().map_err(StoreError::Unusable)?)
            // FIFO order would keep every connection in use, even under a light load.
            .queue_mode(QueueMode::Lifo);
        let pool = pool.build().expect("a pool without timeouts is valid");
        tokio::spawn(close_idle_connections(pool.weak()));
        let database = Self { pool, settings };
        database.check_server().await?;
        Ok(database)
    }

    /// The user, hosts and database name, for messages.
    pub fn address(&self) -> String {
        self.pool.manager().to_string()
    }

    /// The settings that this database was opened with.
    pub fn settings(&self) -> DatabaseSettings {
        self.settings
    }

    /// Whether the connection crosses a network without a verified certificate.
    pub fn is_unverified(&self) -> bool {
        self.pool.manager().is_unverified()
    }

    /// Checks that the server would commit a change now.
    ///
    /// # Errors
    /// If it is unreachable, read-only, or waits in vain for its synchronous standby.
    pub async fn probe(&self) -> Result<()> {
        let probe = self.query("select driftwood.durably()", &[], SHORT / 4);
        probe.await.map(drop)
    }

    /// Whether PostgreSQL is configured to make commits wait for a synchronous standby server.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn has_synchronous_standby(&self) -> Result<bool> {
        let sql = "select current_setting('synchronous_standby_names') <> ''";
        Ok(self.query_one(sql, &[], SHORT).await?.get(0))
    }

    async fn query_one(&self, sql: &str, params: &[Param<'_>], limit: Duration) -> Result<Row> {
        let row = self.query(sql, params, limit).await?.pop();
        row.ok_or_else(|| StoreError::Unavailable("a query returned no row".into()))
    }

    /// Runs one statement in its own transaction.
    async fn query(&self, sql: &str, params: &[Param<'_>], limit: Duration) -> Result<Vec<Row>> {
        let mut sql = sql.replace(DURABLY, DURABLY_WITH_VERSION);
        if self.settings.ignore_fsync {
            sql = sql.replace(DURABLY, DURABLY_WITHOUT_FSYNC);
        }
        let connection = self.connection().await?;
        let result = timeout(limit, connection.client.query_typed(&sql, params)).await;
        let problem = match result {
            // If the wait for the synchronous standby is cancelled, PostgreSQL reports success with only a warning.
            // Treat that as a failure.
            Ok(Ok(_)) if connection.was_cut_short.load(Ordering::Relaxed) => {
                "the wait for the synchronous standby was cancelled".to_owned()
            }
            Ok(Ok(rows)) => return Ok(rows),
            Ok(Err(error)) => describe(&error),
            Err(_) => {
                // Cancel the timed-out statement, or the server would keep its locks and its connection slot.
                self.pool.manager().cancel(&connection);
                format!("no answer within {limit:?}")
            }
        };
        // Discard all pooled connections: if a failover caused the error, they all lead to the old primary.
        drop(Object::take(connection));
        self.pool.retain(|_, _| false);
        Err(StoreError::Unavailable(problem))
    }

    async fn connection(&self) -> Result<Object<Endpoint>> {
        let mut problem = format!("no connection within {:?}", 2 * SHORT);
        let get = async {
            loop {
                match self.pool.get().await {
                    Ok(connection) => return Some(connection),
                    Err(PoolError::Backend(failure)) => {
                        problem = failure.problem;
                        // If the server refused because of its connection limit, retry: one of the pool's existing
                        // connections may become free.
                        if !failure.was_refused || self.pool.status().size == 0 {
                            return None;
                        }
                        sleep(REFUSED_PAUSE).await;
                    }
                    Err(error) => {
                        problem = error.to_string();
                        return None;
                    }
                }
            }
        };
        let connection = timeout(2 * SHORT, get).await.ok().flatten();
        connection.ok_or(StoreError::Unavailable(problem))
    }
}

/// Periodically closes idle connections, until the pool is dropped.
async fn close_idle_connections(pool: WeakPool<Endpoint>) {
    loop {
        sleep(IDLE_TIME / 4).await;
        let Some(pool) = pool.upgrade() else {
            return;
        };
        pool.retain(|_, metrics| metrics.last_used() < IDLE_TIME);
    }
}

/// Casts to `i64`, because PostgreSQL has no unsigned integers. IDs, stamps and digests keep their bit pattern, and
/// counts are too small to turn negative.
fn signed(number: u64) -> i64 {
    number.cast_signed()
}

fn unsigned(row: &Row, column: &str) -> u64 {
    row.get::<_, i64>(column).cast_unsigned()
}

#[cfg(all(test, unix))]
mod tests;
