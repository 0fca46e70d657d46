//! Start-up checks, and the creation and migration of the schema.

use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::Client;

use super::connection::describe;
use super::{Database, Result, StoreError, LONG, SHORT};

/// The statements that lead to each schema version, from 1. Never edit one that has been released.
const MIGRATIONS: [&str; 1] = [include_str!("schema.sql")];

/// Serializes migrations. The value spells "driftwoo".
const LOCK: &str = "select pg_advisory_xact_lock(x'6472696674776f6f'::bigint)";

/// `plan_cache_mode` needs PostgreSQL 12.
const SERVER_VERSION_MIN: i32 = 120_000;

/// What a database holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaState {
    /// No schema, or an older one. [`Database::migrate`] changes that.
    Outdated,
    /// The current schema, with the data of an interrupted or running `restore` or `migrate`.
    Importing,
    /// The current schema.
    Ready,
}

impl Database {
    pub(super) fn unusable(&self, problem: impl std::fmt::Display) -> StoreError {
        StoreError::Unusable(format!("database {}: {problem}", self.address()))
    }

    /// Turns a failed start-up query into an error that names the database.
    fn at_start(&self, error: StoreError) -> StoreError {
        match error {
            StoreError::Unavailable(problem) => self.unusable(problem),
            other => other,
        }
    }

    pub(super) async fn check_server(&self) -> Result<()> {
        let sql = "select current_setting('server_version_num')::int, current_setting('fsync'),
            current_setting('default_transaction_isolation')";
        let row = self.query_one(sql, &[], SHORT).await;
        let row = row.map_err(|error| self.at_start(error))?;
        if row.get::<_, i32>(0) < SERVER_VERSION_MIN {
            return Err(self.unusable("PostgreSQL 12 or later is required"));
        }
        if row.get::<_, &str>(1) != "on" {
            return Err(self.unusable(
                "the server has fsync = off, so a power cut would lose acknowledged changes; set fsync = on",
            ));
        }
        // At a stricter level, every append that meets another relay's would fail.
        if matches!(row.get(2), "repeatable read" | "serializable") {
            return Err(self.unusable(
                "the isolation level must be `read committed`; run \
                 ALTER ROLE CURRENT_USER SET default_transaction_isolation = 'read committed'",
            ));
        }
        Ok(())
    }

    /// Inspects the schema without changing it.
    ///
    /// # Errors
    /// [`StoreError::Unusable`] if the schema is newer than this version, or the user lacks a right to it.
    pub async fn schema_state(&self) -> Result<SchemaState> {
        let connection = self.connection().await.map_err(|it| self.at_start(it))?;
        let version = self.explain(version(&connection.client)).await?;
        drop(connection);
        if version > MIGRATIONS.len() {
            return Err(self.unusable(format!(
                "the schema has version {version}, but this relay supports up to {}; upgrade the relay",
                MIGRATIONS.len()
            )));
        }
        if version < MIGRATIONS.len() {
            return Ok(SchemaState::Outdated);
        }
        let sql = "select importing, (
                select string_agg(r || ' on driftwood.' || t, ', ')
                from unnest(array['documents', 'records', 'owners', 'revocations']) t,
                     unnest(array['SELECT', 'INSERT', 'UPDATE', 'DELETE']) r
                where not has_table_privilege('driftwood.' || t, r))
            from driftwood.meta";
        let row = self.query_one(sql, &[], SHORT).await;
        let row = row.map_err(|error| self.at_start(error))?;
        match (row.get(0), row.get::<_, Option<&str>>(1)) {
            (_, Some(missing)) => Err(self.unusable(format!(
                "permission denied; GRANT the user these rights: {missing}"
            ))),
            (true, None) => Ok(SchemaState::Importing),
            (false, None) => Ok(SchemaState::Ready),
        }
    }

    /// Creates or upgrades the schema. Several relays may call this at once.
    ///
    /// # Errors
    /// As [`schema_state`](Self::schema_state), and if an import is unfinished.
    pub async fn migrate(&self) -> Result<()> {
        let mut state = self.schema_state().await?;
        if state == SchemaState::Outdated {
            // The connection leaves the pool, so that a failure ends its transaction.
            let connection = self.connection().await.map_err(|it| self.at_start(it))?;
            let connection = deadpool::managed::Object::take(connection);
            self.explain(upgrade(&connection.client)).await?;
            state = self.schema_state().await?;
        }
        if state == SchemaState::Importing {
            return Err(self.unusable(
                "a `restore` or `migrate` into it is running or was interrupted; \
                 wait for it, or run `DROP SCHEMA driftwood CASCADE` and repeat it",
            ));
        }
        Ok(())
    }

    /// Marks the start of an import, which keeps relays from starting on partial data. Returns `false` if
    /// the database has documents or another import.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn begin_import(&self) -> Result<bool> {
        let sql = "update driftwood.meta set importing = true
            where not importing and not exists (select from driftwood.documents) returning true";
        Ok(!self.query(sql, &[], SHORT).await?.is_empty())
    }

    /// Marks the end of an import.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn finish_import(&self) -> Result<()> {
        let sql = "update driftwood.meta set importing = $1 returning driftwood.durably()";
        self.query(sql, &[(&false, Type::BOOL)], SHORT)
            .await
            .map(drop)
    }

    /// The URL of the bucket that holds this database's attachments.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn attachments_url(&self) -> Result<Option<String>> {
        let sql = "select attachments from driftwood.meta";
        Ok(self.query_one(sql, &[], SHORT).await?.get(0))
    }

    /// Records the bucket, unless one is recorded already.
    ///
    /// # Errors
    /// If the database is unavailable.
    pub async fn record_attachments_url(&self, url: &str) -> Result<()> {
        let sql = "update driftwood.meta set attachments = $1 where attachments is null";
        self.query(sql, &[(&url, Type::TEXT)], SHORT)
            .await
            .map(drop)
    }

    async fn explain<T>(
        &self,
        work: impl std::future::Future<Output = std::result::Result<T, tokio_postgres::Error>>,
    ) -> Result<T> {
        let result = timeout(LONG, work).await;
        let result = result.map_err(|_| self.unusable(format!("no answer within {LONG:?}")))?;
        result.map_err(|error| {
            let remedy = if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
                "; GRANT the user CREATE on the database, or make it the owner of the schema `driftwood`"
            } else {
                ""
            };
            self.unusable(describe(&error) + remedy)
        })
    }
}

/// The schema version; 0 if there is no schema.
async fn version(client: &Client) -> std::result::Result<usize, tokio_postgres::Error> {
    let sql = "select 1 from pg_tables where schemaname = 'driftwood' and tablename = 'meta'";
    if client.query_typed(sql, &[]).await?.is_empty() {
        return Ok(0);
    }
    let sql = "select version from driftwood.meta";
    let rows = client.query_typed(sql, &[]).await?;
    let version = rows.first().map(|row| row.try_get::<_, i32>(0));
    Ok(version
        .transpose()?
        .map_or(0, |it| it.unsigned_abs() as usize))
}

async fn upgrade(client: &Client) -> std::result::Result<(), tokio_postgres::Error> {
    let begin = format!("begin isolation level read committed; {LOCK}");
    client.batch_execute(&begin).await?;
    // `create schema if not exists` needs the right to create one even if it exists.
    let sql = "select 1 from pg_namespace where nspname = 'driftwood'";
    if client.query_typed(sql, &[]).await?.is_empty() {
        client.batch_execute("create schema driftwood").await?;
    }
    for (index, migration) in MIGRATIONS.iter().enumerate().skip(version(client).await?) {
        client.batch_execute(migration).await?;
        let done = format!("update driftwood.meta set version = {}", index + 1);
        client.batch_execute(&done).await?;
    }
    client.batch_execute("commit").await
}
