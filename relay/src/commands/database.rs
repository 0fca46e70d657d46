//! Opens a PostgreSQL database for a command. Commands use it directly, whether or not relays are running.

use std::io::Write;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use driftwood_net::{clock, random};
use driftwood_store::postgres::{Bus, Database, PostgresStore};
use driftwood_sync::{DocumentName, NodeId, PurgeId};
use tokio::runtime::Runtime;

use super::print_line;
use crate::admin::revocations::RevocationStore;
use crate::attachments::{AttachmentStore, location};
use crate::builds::set_aside::Place;
use crate::history::shelf::Shelf;
use crate::pipeline::database::purged;
use crate::settings::Options;

/// A database with the runtime that drives its connections.
pub(super) struct OpenDatabase {
    pub(super) database: Database,
    pub(super) store: Arc<PostgresStore>,
    pub(super) runtime: Runtime,
}

impl OpenDatabase {
    /// Connects without looking at the schema.
    pub(super) fn connect(url: &str, options: &Options) -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let database =
            runtime.block_on(Database::connect_with(url, options.database_settings()))?;
        Ok(Self {
            store: Arc::new(PostgresStore::new(
                database.clone(),
                runtime.handle().clone(),
            )),
            database,
            runtime,
        })
    }

    /// Opens an already initialized database without upgrading its schema. Fails on an uninitialized one, so that a
    /// mistyped database name cannot produce an empty backup.
    pub(super) fn existing(url: &str, options: &Options) -> anyhow::Result<Self> {
        let this = Self::connect(url, options)?;
        this.runtime.block_on(this.database.check_schema())?;
        Ok(this)
    }

    pub(super) fn revocations(&self) -> RevocationStore<'_> {
        RevocationStore::Database(&self.database, &self.runtime)
    }

    pub(super) fn place(&self) -> Place {
        Place::Database(Arc::clone(&self.store))
    }

    pub(super) fn shelf(&self) -> Shelf {
        Shelf::Database(Arc::clone(&self.store))
    }

    /// The attachments that belong to the database; an empty store if it has none.
    pub(super) fn attachments(&self, options: &Options) -> anyhow::Result<AttachmentStore> {
        let check = location::check_database(&self.database, options, false);
        self.runtime.block_on(check)?;
        location::open_bucket_or_empty(options)
    }

    /// Fills an empty database. Relays refuse to start on it until `fill` has succeeded.
    pub(super) fn import<T>(
        url: &str,
        options: &Options,
        has_attachments: bool,
        fill: impl FnOnce(&Self, &AttachmentStore) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        ensure!(
            !has_attachments || options.attachments.is_some(),
            "the source has attachments, which a database cannot hold; pass --attachments s3://BUCKET"
        );
        let files = location::open_bucket_or_empty(options)?;
        let this = Self::connect(url, options)?;
        let (database, runtime) = (&this.database, &this.runtime);
        runtime.block_on(database.migrate())?;
        runtime.block_on(location::check_database(database, options, true))?;
        ensure!(
            runtime.block_on(database.begin_import())?,
            "database {} has documents; choose an empty one",
            database.address()
        );
        let filled = fill(&this, &files)?;
        runtime.block_on(database.finish_import())?;
        Ok(filled)
    }

    /// Marks the database as restored, so that relays expect clients to have changes that the database lacks.
    pub(super) fn mark_restored(&self) -> anyhow::Result<()> {
        Ok(self.runtime.block_on(self.database.mark_restored())?)
    }

    /// Purges a document or lifts its purge, and notifies the running relays.
    pub(super) fn purge(
        &self,
        options: &Options,
        name: &DocumentName,
        lift: bool,
        out: &mut dyn Write,
    ) -> anyhow::Result<()> {
        let files = self.attachments(options)?;
        if !lift {
            crate::pipeline::purge_status::warn_if_unknown(&*self.store, name, out)?;
        }
        let purge = self.database.purge(name, lift, clock::system());
        let record = self.runtime.block_on(purge)?.record;
        let record = record.with_context(|| format!("`{name}` was not purged"))?;
        ensure!(
            record.is_purged() != lift,
            "a concurrent command has reversed this one; run it again"
        );
        let told = self.runtime.block_on(async {
            let url = options.bus_url.as_deref();
            let bus = Bus::connect(&self.database, url, NodeId(random())).await?;
            bus.send(purged(name));
            bus.flush().await
        });
        if !lift {
            files.remove_document(PurgeId::of(name))?;
        }
        let state = if lift { "lifted" } else { "purged" };
        print_line(
            out,
            &format!("{state:<16} database {}", self.database.address()),
        )?;
        if let Err(error) = told {
            print_line(
                out,
                &format!("relays will notice it at their next poll: {error}"),
            )?;
        }
        if !lift {
            print_line(
                out,
                "the rows are deleted; PostgreSQL's files, WAL, standbys and backups keep the bytes until those are overwritten or expire; clients keep their local copies but cannot upload them",
            )?;
        }
        Ok(())
    }
}
