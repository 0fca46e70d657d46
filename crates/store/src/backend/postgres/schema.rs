//! Start-up checks, and the creation and migration of the schema.
//!
//! The schema has two numbers. Its *revision* counts the migrations. Its *version* rises only with a
//! migration or with records that older relays cannot work with, because they refuse to start on a higher one.

use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::problem::describe;
use super::{Database, LONG, Result, SHORT, StoreError};

/// The SQL migration for each schema revision, starting at revision 1. Never edit a migration that has been released.
const MIGRATIONS: [&str; 7] = [
    include_str!("schema.sql"),
    include_str!("revision2.sql"),
    include_str!("revision3.sql"),
    include_str!("revision4.sql"),
    include_str!("revision5.sql"),
    include_str!("revision6.sql"),
    include_str!("revision7.sql"),
];

/// The schema's compatibility version, stored in `meta.version`. A relay refuses to start on a higher version than its own.
const VERSION: usize = 3;

/// The oldest revision that has everything that this relay's statements use.
const REVISION_MIN: usize = 1;

/// The first schema revision in which the SQL function `driftwood.durably` can accept `fsync = off`.
const REVISION_WITHOUT_FSYNC: usize = 2;

/// The schema revision is stored after this prefix in the SQL comment on the `meta` table. A new column or table would stop
/// logical replication until it was also added to every subscriber database.
const REVISION_PREFIX: &str = "Driftwood schema revision ";

/// Limits how long a migration waits for a lock, for example during `pg_dump`. A waiting migration blocks later statements.
const LOCK_TIMEOUT: &str = "set local lock_timeout = '2s'";

/// Takes an advisory lock that serializes migrations. The lock's key is "driftwoo" in ASCII.
const LOCK: &str = "select pg_advisory_xact_lock(x'6472696674776f6f'::bigint)";

/// `plan_cache_mode` needs PostgreSQL 12.
const SERVER_VERSION_MIN: i32 = 120_000;

/// The state of a database's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaState {
    /// No schema, or one that is too old to use. [`Database::migrate`] changes that.
    Outdated,
    /// A usable schema, with the data of an interrupted or running `restore` or `migrate`.
    Importing,
    /// A usable schema. It may still [have an upgrade](Database::has_upgrade).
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
        // The second column repeats the fsync check of the SQL function `driftwood.durably`, which may not be installed yet.
        let sql = "select current_setting('server_version_num')::int,
            current_setting('fsync') = 'on' or (coalesce(current_setting('neon.timeline_id', true), '') <> ''
                and current_setting('synchronous_standby_names') = 'walproposer'),
            current_setting('default_transaction_isolation')";
        let row = self.query_one(sql, &[], SHORT).await;
        let row = row.map_err(|error| self.at_start(error))?;
        if row.get::<_, i32>(0) < SERVER_VERSION_MIN {
            return Err(self.unusable("PostgreSQL 12 or later is required"));
        }
        if !row.get::<_, bool>(1) && !self.settings.ignore_fsync {
            return Err(self.unusable(
                "the server has fsync = off, so a power cut would lose acknowledged changes; set fsync = on, \
                 or pass --database-ignore-fsync if its storage makes commits durable in another way",
            ));
        }
        // At a stricter isolation level, every append that is concurrent with another relay's append would fail.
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
        let installed = self.installed().await?;
        if installed.version > VERSION {
            return Err(self.unusable(format!(
                "the schema has version {}, but this relay supports up to {VERSION}; upgrade the relay",
                installed.version
            )));
        }
        if installed.revision < REVISION_MIN
            || (!installed.has_fsync && installed.revision < REVISION_WITHOUT_FSYNC)
        {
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

    /// Whether [`migrate`](Self::migrate) would change the schema.
    ///
    /// # Errors
    /// As [`schema_state`](Self::schema_state).
    pub async fn has_upgrade(&self) -> Result<bool> {
        let installed = self.installed().await?;
        Ok(installed.revision < MIGRATIONS.len() || installed.version < VERSION)
    }

    async fn installed(&self) -> Result<Installed> {
        let connection = self.connection().await.map_err(|it| self.at_start(it))?;
        self.explain(installed(&connection.client)).await
    }

    /// Creates or upgrades the schema. Several relays may call this at once. If the schema is usable as it
    /// is, a failed migration only logs a warning. The version must rise in any case.
    ///
    /// # Errors
    /// As [`check_schema`](Self::check_schema), and if a necessary upgrade fails.
    pub async fn migrate(&self) -> Result<()> {
        let state = self.schema_state().await?;
        if self.has_upgrade().await? {
            // Take the connection out of the pool. If the upgrade fails, dropping the connection rolls back its transaction.
            let connection = self.connection().await.map_err(|it| self.at_start(it))?;
            let connection = deadpool::managed::Object::take(connection);
            match self.explain(upgrade(&connection.client)).await {
                Ok(()) => {}
                Err(error) if state == SchemaState::Outdated => return Err(error),
                Err(error) => {
                    self.raise_version().await?;
                    tracing::warn!(%error, "cannot upgrade the schema; continuing on its older revision");
                }
            }
        }
        self.check_schema().await
    }

    /// Checks that the schema can be used as it is, without changing it.
    ///
    /// # Errors
    /// As [`schema_state`](Self::schema_state), and if the state is not [`SchemaState::Ready`].
    pub async fn check_schema(&self) -> Result<()> {
        let state = self.schema_state().await?;
        if state == SchemaState::Outdated {
            return Err(self.unusable(
                "it has no current Driftwood schema; check the URL, or start a relay on it first",
            ));
        }
        if state == SchemaState::Importing {
            return Err(self.unusable(
                "a `restore` or `migrate` into it is running or was interrupted; \
                 wait for it, or run `DROP SCHEMA driftwood CASCADE` and repeat it",
            ));
        }
        Ok(())
    }

    /// Keeps earlier releases, which cannot read this one's deltas, from starting on the database. The commit of the first append
    /// makes this one durable too.
    async fn raise_version(&self) -> Result<()> {
        if self.installed().await?.version < VERSION {
            let sql =
                format!("update driftwood.meta set version = {VERSION} where version < {VERSION}");
            self.query(&sql, &[], SHORT).await.map_err(|error| {
                self.unusable(format!(
                    "cannot raise the schema's version to {VERSION} ({error}); \
                     GRANT the user UPDATE on driftwood.meta, or start a relay once as the owner of its tables"
                ))
            })?;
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

    /// Records the URL of the bucket that holds this database's attachments, unless one is recorded already.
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
            let remedy = match error.code() {
                Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                    "; to create the schema, GRANT the user CREATE on the database, or make it the owner of the \
                     schema `driftwood`; to upgrade it, start a relay once as the owner of its tables"
                }
                Some(&SqlState::LOCK_NOT_AVAILABLE) => {
                    "; start a relay again when the dump or transaction that uses the schema has ended"
                }
                _ => "",
            };
            self.unusable(describe(&error) + remedy)
        })
    }
}

/// The version and revision of the installed schema. Both are 0 if no schema is installed.
struct Installed {
    version: usize,
    revision: usize,
    has_fsync: bool,
}

async fn installed(client: &Client) -> std::result::Result<Installed, tokio_postgres::Error> {
    let sql = "select obj_description(c.oid, 'pg_class'), current_setting('fsync') = 'on'
        from pg_class c join pg_namespace n on n.oid = c.relnamespace
        where n.nspname = 'driftwood' and c.relname = 'meta'";
    let Some(table) = client.query_typed(sql, &[]).await?.pop() else {
        return Ok(Installed {
            version: 0,
            revision: 0,
            has_fsync: true,
        });
    };
    let sql = "select version from driftwood.meta";
    let rows = client.query_typed(sql, &[]).await?;
    let version = rows.first().map(|row| row.try_get::<_, i32>(0));
    let version = version
        .transpose()?
        .map_or(0, |it| it.unsigned_abs() as usize);
    let comment: Option<&str> = table.try_get(0)?;
    let revision = comment.and_then(|it| it.strip_prefix(REVISION_PREFIX)?.parse().ok());
    Ok(Installed {
        version,
        // Schema revision 1 did not record its number in the SQL comment on the `meta` table.
        revision: revision.unwrap_or(version.min(1)),
        has_fsync: table.try_get(1)?,
    })
}

async fn upgrade(client: &Client) -> std::result::Result<(), tokio_postgres::Error> {
    let begin = format!("begin isolation level read committed; {LOCK}; {LOCK_TIMEOUT}");
    client.batch_execute(&begin).await?;
    // Check first, because `create schema if not exists` needs the `CREATE` privilege even if the schema exists.
    let sql = "select 1 from pg_namespace where nspname = 'driftwood'";
    if client.query_typed(sql, &[]).await?.is_empty() {
        client.batch_execute("create schema driftwood").await?;
    }
    let installed = installed(client).await?;
    for (index, migration) in MIGRATIONS.iter().enumerate().skip(installed.revision) {
        client.batch_execute(migration).await?;
        let done = format!(
            "comment on table driftwood.meta is '{REVISION_PREFIX}{}'",
            index + 1
        );
        client.batch_execute(&done).await?;
    }
    // Update the version after the migrations. Before revision 2, `meta` has no replica identity, so it rejects
    // updates if it is published for logical replication.
    if installed.version < VERSION {
        let done = format!("update driftwood.meta set version = {VERSION}");
        client.batch_execute(&done).await?;
    }
    client.batch_execute("commit").await
}
