//! Connects a relay to its own store or to a shared database.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use driftwood_net::clock;
use driftwood_net::connection::BufferBudget;
use driftwood_store::{Store, StoreError};
use driftwood_sync::{Node, PurgeId};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::monitor::Monitor;
use super::{ServeError, setup};
use crate::access::Access;
use crate::attachments::{Attachments, location};
use crate::builds::set_aside::{self, SetAside};
use crate::builds::{Builds, sealed_log};
use crate::catalog::local::LocalTable;
use crate::catalog::slots::{Medium, MemoryFile};
use crate::catalog::{Catalog, DatabaseTable, Table, listings};
use crate::expiry::Parts;
use crate::expiry::notes::Notebook;
use crate::history::History;
use crate::history::keeper::Keeper;
use crate::history::shelf::Shelf;
use crate::pipeline::committer::{Committer, Done, Task};
use crate::pipeline::database::{Connections, Executor};
use crate::pipeline::event_loop::{Budgets, Shared, Storage};
use crate::pipeline::handle::Handle;
use crate::pipeline::siblings::Announcement;
use crate::pipeline::startup::{restore, warn_of_plain_documents};
use crate::pipeline::{rollback, runs};
use crate::settings::Options;
use crate::settings::history::HistorySettings;
use crate::settings::memory::Memory;
use crate::telemetry::metrics::Metrics;

/// Where the documents are stored.
pub(super) enum Place<'a> {
    /// A store, with its data folder if it has one.
    Store(Arc<dyn Store>, Option<&'a Path>),
    /// The URL of a shared database.
    Database(&'a str),
}

/// An opened store or database, whose metadata has been loaded into the sync node.
pub(super) enum Opened {
    /// A store, with the tasks that the previous process left unfinished.
    Store(Arc<dyn Store>, Vec<Task>),
    Database(Connections),
}

/// Executes the node's storage requests.
pub(super) enum Writer {
    Store(Committer),
    Database(Executor),
}

impl<'a> Place<'a> {
    pub(super) fn folder(&self) -> Option<&'a Path> {
        match self {
            Self::Store(_, folder) => *folder,
            Self::Database(_) => None,
        }
    }

    pub(super) async fn open(
        self,
        options: &Options,
        node: &mut Node,
        access: Option<&Access>,
    ) -> Result<Opened, ServeError> {
        let opened = match self {
            Self::Store(store, folder) => {
                let unfinished = restore(node, &*store)?;
                warn_of_plain_documents(node, &*store)?;
                match folder.map_or(Ok(None), rollback::check_folder) {
                    Ok(detected) => rollback::report_at_start(node, detected),
                    // The folder may be a copy, so a new epoch makes the clients compare their documents.
                    Err(_) => node
                        .set_store_epoch(clock::now(), driftwood_net::random())
                        .for_each(drop),
                }
                if let Some(folder) = folder {
                    node.set_store_runs(clock::now(), runs::begin(folder))
                        .for_each(drop);
                }
                Opened::Store(store, unfinished)
            }
            Self::Database(url) => {
                let connections = setup::database(url, options, node.config().node, access).await?;
                node.share_store(clock::now());
                if let Some(epoch) = connections.epoch {
                    node.set_store_epoch(clock::now(), epoch).for_each(drop);
                }
                let runs = connections.run.into_iter().collect();
                node.set_store_runs(clock::now(), runs).for_each(drop);
                if let Some(detected) = connections.rollback {
                    rollback::report(node, detected).for_each(drop);
                }
                Opened::Database(connections)
            }
        };
        opened.check_plain_prefixes(&options.plain_prefix).await?;
        Ok(opened)
    }
}

impl Opened {
    pub(super) fn store(&self) -> Arc<dyn Store> {
        match self {
            Self::Store(store, _) => Arc::clone(store),
            Self::Database(connections) => Arc::clone(&connections.store) as _,
        }
    }

    /// Where the relay keeps its own records.
    fn place(&self, folder: Option<&Path>) -> set_aside::Place {
        match (self, folder) {
            (Self::Database(it), _) => set_aside::Place::Database(Arc::clone(&it.store)),
            (Self::Store(..), Some(folder)) => set_aside::Place::Folder(folder.to_owned()),
            (Self::Store(..), None) => set_aside::Place::Memory,
        }
    }

    fn shelf(&self, folder: Option<&Path>) -> Shelf {
        match self.place(folder) {
            set_aside::Place::Database(store) => Shelf::Database(store),
            set_aside::Place::Folder(folder) => Shelf::in_folder(&folder),
            set_aside::Place::Memory => Shelf::in_memory(),
        }
    }

    /// Returns `None` for a caller's own store, of which the relay knows neither the disk nor the backups.
    pub(super) fn monitor(
        &self,
        folder: Option<&Path>,
        metrics: &Arc<Metrics>,
        announcement: Option<Announcement>,
    ) -> Option<Monitor> {
        let place =
            Some(self.place(folder)).filter(|it| !matches!(it, set_aside::Place::Memory))?;
        Some(Monitor::new(
            place,
            self.shelf(folder),
            metrics,
            announcement,
        ))
    }

    /// Refuses a `--plain-prefix` that covers an encrypted document, because one plain edit would make its log unreadable.
    async fn check_plain_prefixes(&self, prefixes: &[String]) -> Result<(), ServeError> {
        let (store, prefixes) = (self.store(), prefixes.to_vec());
        let search =
            tokio::task::spawn_blocking(move || sealed_log::find_under(&*store, &prefixes));
        let Some(name) = search.await.map_err(|_panic| ServeError::Opening)?? else {
            return Ok(());
        };
        let name = name.as_str().escape_debug();
        Err(ServeError::Setting {
            flag: "--plain-prefix",
            problem: format!("`{name}` is encrypted; remove or narrow the prefix that covers it"),
        })
    }

    /// Checks the stored histories against the settings.
    pub(super) async fn history(
        &self,
        folder: Option<&Path>,
        builds: &Arc<Builds>,
        (settings, keeper): (HistorySettings, Option<Keeper>),
        bytes_max: u64,
    ) -> Result<Arc<History>, ServeError> {
        let histories = self.shelf(folder);
        let (store, builds) = (self.store(), Arc::clone(builds));
        let open = move || History::open(settings, keeper, (store, &builds, histories), bytes_max);
        let opened = tokio::task::spawn_blocking(open).await;
        opened
            .map_err(|_panic| ServeError::Opening)?
            .map_err(|error| ServeError::Setting {
                flag: "--history",
                problem: format!("does not fit the store: {error}"),
            })
    }

    /// Opens the catalog. A relay starts without a usable one, unless webhooks need it.
    pub(super) async fn catalog(
        &self,
        folder: Option<&Path>,
        options: &Options,
        (node, budgets, handle): (&mut Node, &Budgets, &Handle),
        has_webhook: bool,
    ) -> Result<Arc<Catalog>, ServeError> {
        let (place, epoch) = (self.place(folder), node.store_epoch());
        let in_memory = Medium::in_memory(MemoryFile::default(), budgets.builds.memory());
        let open = move || {
            let mut key = [0; 32];
            getrandom::fill(&mut key).expect("the operating system has randomness");
            let local = |medium| LocalTable::open(medium, epoch.unwrap_or_default(), key);
            let table: Box<dyn Table> = match place {
                set_aside::Place::Database(store) => Box::new(DatabaseTable::new(store)),
                set_aside::Place::Memory => Box::new(local(in_memory)?),
                set_aside::Place::Folder(folder) => {
                    let opened = Medium::in_folder(&folder).and_then(local);
                    Box::new(opened.or_else(|error| {
                        tracing::warn!(%error, "cannot open the file `catalog`, so cursors of the change feed end with this process; check the free space and the file's owner");
                        // Purges and erasures would miss the file.
                        Medium::remove(&folder)?;
                        local(in_memory)
                    })?)
                }
            };
            let header = match table.header() {
                Err(error) if has_webhook => return Err(error),
                header => header.ok(),
            };
            // The webhook's cursor must exist before the first purge.
            if has_webhook {
                table.hold_webhook(0, Duration::ZERO, 0)?;
            }
            Ok::<_, StoreError>((table, header))
        };
        let opened = tokio::task::spawn_blocking(open).await;
        let (table, header) = opened.map_err(|_panic| ServeError::Opening)??;
        if let Some(header) = header {
            listings::set_head(node, (header.key, header.head));
        }
        let source = (self.store(), Arc::clone(&budgets.builds));
        let (encrypted, queue) = (setup::encrypted_names(options)?, &handle.catalog);
        Ok(Catalog::new(table, source, encrypted, Arc::clone(queue)))
    }

    /// Loads the notes on what may expire.
    pub(super) async fn expiry(
        &self,
        folder: Option<&Path>,
        builds: &Arc<Builds>,
        history: Arc<History>,
    ) -> Result<Parts, ServeError> {
        let place = self.place(folder);
        let (store, builds) = (self.store(), Arc::clone(builds));
        let open = move || Parts::open(store, builds, Arc::new(Notebook::open(place)), history);
        let opened = tokio::task::spawn_blocking(open).await;
        opened.map_err(|_panic| ServeError::Opening)
    }

    /// Creates the memory budgets, and loads the list of documents that earlier processes have excluded from background
    /// merges.
    pub(super) async fn budgets(
        &self,
        folder: Option<&Path>,
        memory: &Memory,
        buffers: BufferBudget,
    ) -> Result<Budgets, ServeError> {
        let place = self.place(folder);
        let set_aside = tokio::task::spawn_blocking(|| SetAside::open(place)).await;
        let set_aside = set_aside.map_err(|_panic| ServeError::Opening)?;
        let decoded_max = memory.limits.decoded_bytes;
        let builds = Builds::new(memory.total, decoded_max, set_aside);
        if let Self::Database(connections) = self {
            builds.bases.use_database(&connections.store);
        }
        Ok(Budgets {
            builds: Arc::new(builds),
            buffers,
            unstored_bytes: memory.unstored_bytes(),
        })
    }

    pub(super) async fn start(
        self,
        options: &Options,
        Parts {
            builds,
            notebook,
            history,
            ..
        }: &Parts,
        metrics: &Arc<Metrics>,
        (attachments, catalog): (Option<Arc<Attachments>>, Arc<Catalog>),
    ) -> Result<(Writer, mpsc::UnboundedReceiver<Done>), ServeError> {
        let (purged, notebook) = (Arc::clone(builds), Arc::clone(notebook));
        let history = Arc::clone(history);
        let purge = move |ids: &[PurgeId]| {
            history.purge(ids).map_err(std::io::Error::other)?;
            catalog.purge(ids)?;
            purged.kept.forget(ids);
            purged.bases.forget(ids);
            purged.set_aside.forget(ids);
            purged.first_downloads.forget();
            notebook.forget(ids);
            attachments.as_ref().map_or(Ok(()), |it| it.purge(ids))
        };
        match self {
            Self::Store(store, unfinished) => {
                let started =
                    Committer::start(&store, builds, metrics, options.rules.is_some(), purge);
                let (committer, done) = started.map_err(ServeError::Thread)?;
                for task in unfinished {
                    committer.ask(task);
                }
                Ok((Writer::Store(committer), done))
            }
            Self::Database(connections) => {
                // Record the bucket in the database only now that it has been opened, so that a mistyped bucket is
                // never recorded.
                let checked = location::check_database(&connections.database, options, true).await;
                checked.map_err(|error| ServeError::Attachments(format!("{error:#}")))?;
                let (executor, done) = Executor::new(
                    connections,
                    Arc::clone(builds),
                    Arc::clone(metrics),
                    Arc::new(purge),
                );
                Ok((Writer::Database(executor), done))
            }
        }
    }
}

impl Writer {
    /// Starts a database's background tasks.
    pub(super) fn into_storage(self, tasks: &mut JoinSet<()>) -> Storage {
        match self {
            Self::Store(committer) => Storage::Own(committer),
            Self::Database(executor) => {
                let heard = executor.start(tasks);
                Storage::Shared(Box::new(Shared::new(executor, heard)))
            }
        }
    }
}
