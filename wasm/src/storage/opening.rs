//! Opens the database of a namespace, on IndexedDB or on a storage adapter.

use std::rc::Rc;
use std::time::Duration;

use driftwood_client_core::storage::backend::{Backend, Environment, Pending};
use driftwood_client_core::storage::database::Database;
use driftwood_client_core::storage::namespace_move::{self, Source};
use driftwood_crdt::ReplicaId;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::setup::{ADAPTER_PREFIX, Setup, default_database, has_adapter};
use crate::storage::adapter::Adapter;
use crate::storage::fence::Fence;
use crate::storage::indexeddb::{self, IndexedDb};
use crate::storage::{retired_ids, stash};

/// The page, worker or process.
struct Host {
    has_adapter: bool,
}

impl Environment for Host {
    fn spawn(&self, task: Pending<()>) {
        host::spawn(task);
    }

    fn random(&self) -> u64 {
        host::random_u64()
    }

    fn is_retired(&self, replica: ReplicaId) -> Option<bool> {
        if self.has_adapter {
            return Some(false);
        }
        retired_ids::contains(replica)
    }

    fn fence_delays_commit(&self) -> bool {
        !self.has_adapter && Fence::delays_commit()
    }
}

/// Connects to the database that [`Setup::database`] names, without converting the data of earlier releases.
///
/// # Errors
/// `STORAGE_UNAVAILABLE` or `FORMAT_TOO_NEW`; from an adapter also `STORAGE_FULL` or `STORE_CORRUPT`.
pub(crate) async fn connect(name: &str, extra_time: Duration) -> Result<Rc<Database>, Failure> {
    let adapter = name.strip_prefix(ADAPTER_PREFIX);
    let backend: Box<dyn Backend> = match adapter {
        Some(name) => Box::new(Adapter::open(name).await?),
        None => Box::new(IndexedDb::open(name, extra_time).await?),
    };
    let has_adapter = adapter.is_some();
    Ok(Database::new(backend, Rc::new(Host { has_adapter })))
}

/// As [`connect`], for a client. It continues from the rows that the page has read while this module was loading.
pub(crate) async fn connect_client(
    name: &str,
    extra_time: Duration,
) -> Result<Rc<Database>, Failure> {
    let Some((backend, preloaded)) = IndexedDb::preloaded(name).await else {
        return connect(name, extra_time).await;
    };
    let database = Database::new(Box::new(backend), Rc::new(Host { has_adapter: false }));
    database.preload(preloaded);
    Ok(database)
}

/// Opens or creates a database for a call that needs no client.
pub(crate) async fn open(name: &str) -> Result<Rc<Database>, Failure> {
    let database = connect(name, Duration::ZERO).await?;
    database.migrate().await?;
    database.damage().inspect(|it| host::warn(&it.message));
    Ok(database)
}

/// Whether this environment has the backend that `setup` selects.
pub(crate) fn has_backend(setup: &Setup) -> bool {
    has_adapter(setup) || indexeddb::exists()
}

/// Whether a tab of an earlier release has stashed edits of the namespace's user, which it can do after the move.
fn has_late_edits(setup: &Setup) -> bool {
    let is_users = |it: &stash::Changes| it.owner.as_deref() == setup.namespace.as_deref();
    stash::documents(&default_database(setup))
        .iter()
        .any(is_users)
}

/// Moves the user's copies from the default namespace, if that is due.
pub(crate) async fn take_over_copies(target: &Database, setup: &Setup) -> Result<(), Failure> {
    let is_urgent = setup.namespace.is_some() && has_late_edits(setup);
    match move_source(target, setup).await? {
        Some(source) => Ok(source.move_to(target, is_urgent).await?),
        None => Ok(()),
    }
}

/// The copies that a namespace has yet to take over from the default one. `None` if the move is done, or the namespace is not the user's.
pub(crate) async fn move_source(
    target: &Database,
    setup: &Setup,
) -> Result<Option<Source>, Failure> {
    let is_users = |name: &&str| setup.user().is_none_or(|user| user == *name);
    let Some(user) = setup.namespace.as_deref().filter(is_users) else {
        return Ok(None);
    };
    let was_done = target.read_preloaded(namespace_move::is_done) == Some(true);
    let name = default_database(setup);
    if (was_done || target.read(namespace_move::is_done).await?) && !has_late_edits(setup) {
        return Ok(None);
    }
    let database = open(&name).await?;
    stash::replay(&database, &name).await?;
    Ok(Some(Source::read(database, user).await?))
}
